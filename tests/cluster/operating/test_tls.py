"""Real processes with TLS, as their users reach them. `make tls` has the change to TLS and rotation under load."""

import json

import boto3
import grpc
import pytest
from botocore.exceptions import ClientError

from cli.main import main as command
from quorate import dynamodb_pb2, dynamodb_pb2_grpc
from quorate.client import Credentials, signed_channel, tls_credentials
from runtime.process.channels import open_blocking_channel
from tests.cluster.harness import CREDENTIALS, http_get, running_cluster
from tests.local.process import running_local
from tests.upgrade.load import create_table, numbers

ROOT_KEY = ("AKIAROOTFORTLSTESTS0", "the-secret-of-this-test")


@pytest.fixture
def certs(tmp_path, monkeypatch):
    assert command(["certs", "create", str(tmp_path / "certs")]) == 0
    monkeypatch.setenv("AWS_CA_BUNDLE", str(tmp_path / "certs/ca.crt"))
    return tmp_path / "certs"


def grpc_status(address, credentials, key=ROOT_KEY):
    with open_blocking_channel(address, (), credentials) as channel:
        stub = dynamodb_pb2_grpc.DynamoDBStub(signed_channel(channel, Credentials(*key)))
        try:
            stub.ListTables(dynamodb_pb2.ListTablesRequest(), timeout=30)
        except grpc.RpcError as error:
            return error.code().name
    return "OK"


def test_a_cluster_with_tls_everywhere(tmp_path, certs, capsys):
    with running_cluster(tmp_path / "data", f"--tls={certs}", f"--cluster-tls={certs}") as cluster:
        client, item = cluster.client(), numbers(pk=1, sk=1) | {"text": {"S": "x" * 300_000}}
        create_table(client, "things")
        client.put_item(TableName="things", Item=item)
        assert client.scan(TableName="things", ConsistentRead=True)["Items"] == [item]
        assert grpc_status(cluster.grpc, tls_credentials()) == "OK"

        assert grpc_status(cluster.grpc, None) == "UNAVAILABLE"
        plain = cluster.http.replace("https", "http")
        with pytest.raises(ClientError, match="requires TLS"):
            boto3.client("dynamodb", endpoint_url=plain, **CREDENTIALS).list_tables()

        assert command(["scrub", "--data-dir", str(cluster.data_dir)]) == 0
        status = ["status", "--admin", cluster.process("admin-0")["grpc"]]
        assert command([*status, f"--cluster-tls={certs}/operator"]) == 0
        assert command(status) == 1
        assert command([*status, f"--cluster-tls={certs}/router"]) == 1
        assert "is for another role" in capsys.readouterr().err
        for process in cluster.processes():
            assert 'quorate_tls_required{use="cluster"} 1' in http_get(process["metrics"], 30)[1]
    assert "Traceback" not in cluster.log_path.read_text(errors="replace")


def test_policies_see_transport_and_address_on_ports_that_serve_both(certs):
    def client(service, url, key):
        return boto3.Session(*key, region_name="us-east-1").client(service, endpoint_url=url)

    condition = {
        "Bool": {"aws:SecureTransport": "true"},
        "IpAddress": {"aws:SourceIp": "127.0.0.1/32"},
    }
    statement = {"Effect": "Allow", "Action": "dynamodb:*", "Resource": "*", "Condition": condition}
    policy = json.dumps({"Version": "2012-10-17", "Statement": [statement]})
    root = ("--root-access-key-id", ROOT_KEY[0], "--root-secret-access-key", ROOT_KEY[1])
    with running_local(f"--tls={certs}", "--tls-mode=allow", "--auth=enforce", *root) as server:
        iam = client("iam", server.http, ROOT_KEY)
        iam.create_user(UserName="app")
        iam.put_user_policy(UserName="app", PolicyName="secure", PolicyDocument=policy)
        made = iam.create_access_key(UserName="app")["AccessKey"]
        key = made["AccessKeyId"], made["SecretAccessKey"]
        assert client("dynamodb", server.http, key).list_tables()["TableNames"] == []
        with pytest.raises(ClientError, match="not authorized"):
            client("dynamodb", server.http.replace("https", "http"), key).list_tables()
        assert grpc_status(server.grpc, tls_credentials(), key) == "OK"
        assert grpc_status(server.grpc, None, key) == "PERMISSION_DENIED"
        assert grpc_status(server.grpc, None) == "OK"

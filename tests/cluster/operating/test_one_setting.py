"""Commands on data need only QUORATE_ADMIN, and sign as whom the user has chosen."""

import json
import os
import socket

import boto3
import pytest

from cli.connecting.connection import AdminTarget, admin_stub
from cli.main import main
from proto.admin_pb2 import EndpointsRequest
from proto.admin_pb2_grpc import DiscoveryStub
from runtime.process.key_files import read_access_key
from tests.cluster.harness import running_cluster
from tests.conformance.tables import create_request

DELETE = ["items", "delete", "orders", "--all-items", "--yes", "--max-items", "1"]


@pytest.fixture(autouse=True)
def _clean_shell(tmp_path, monkeypatch):
    for name in [name for name in os.environ if name.startswith(("AWS_", "QUORATE_"))]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.chdir(tmp_path)


def test_a_secured_cluster_is_reached_past_a_dead_admin_and_a_hanging_node(
    tmp_path, monkeypatch, capsys
):
    certs, data = tmp_path / "certs", tmp_path / "data"
    assert main(["certs", "create", str(certs)]) == 0
    monkeypatch.setenv("AWS_CA_BUNDLE", str(certs / "ca.crt"))  # for the harness
    flags = f"--tls={certs}", f"--cluster-tls={certs}", "--auth=enforce", "--region=eu-west-1"
    with running_cluster(data, *flags) as cluster, socket.socket() as dead:
        root = read_access_key(data / "root.key")
        session = boto3.Session(root.key_id, root.secret, region_name="eu-west-1")
        db, iam = (session.client(name, endpoint_url=cluster.http) for name in ("dynamodb", "iam"))
        db.create_table(**create_request("orders", "S"))
        db.get_waiter("table_exists").wait(
            TableName="orders", WaiterConfig={"Delay": 0.1, "MaxAttempts": 300}
        )
        db.update_continuous_backups(
            TableName="orders",
            PointInTimeRecoverySpecification={"PointInTimeRecoveryEnabled": True},
        )
        db.put_item(TableName="orders", Item={"pk": {"S": "a"}})
        iam.create_user(UserName="reader")
        reads = "arn:aws:iam::aws:policy/AmazonDynamoDBReadOnlyAccess"
        iam.attach_user_policy(UserName="reader", PolicyArn=reads)
        key = iam.create_access_key(UserName="reader")["AccessKey"]
        (tmp_path / ".aws").mkdir()
        (tmp_path / ".aws/credentials").write_text(
            f"[reader]\naws_access_key_id={key['AccessKeyId']}\n"
            f"aws_secret_access_key={key['SecretAccessKey']}\n"
        )

        def run(*words):
            capsys.readouterr()
            return main(words), *capsys.readouterr()

        def count():
            return db.scan(TableName="orders", ConsistentRead=True)["Count"]

        monkeypatch.setenv("AWS_PROFILE", "reader")
        code, _, err = run(*DELETE, "--data-dir", str(data))
        assert (code, "user/reader is not authorized" in err, count()) == (1, True, 1), err

        dead.bind(("127.0.0.1", 0))
        admins = f"127.0.0.1:{dead.getsockname()[1]},{cluster.process('admin-0')['grpc']}"
        monkeypatch.delenv("AWS_CA_BUNDLE")
        monkeypatch.setenv("QUORATE_ADMIN", admins)
        monkeypatch.setenv("QUORATE_CLUSTER_TLS", str(certs))
        monkeypatch.setenv("QUORATE_ROOT_KEY_FILE", str(data / "root.key"))
        code, out, err = run("items", "count", "orders", "--json")
        assert (code, json.loads(out)["matched"]) == (0, 1), err
        code, _, err = run(*DELETE)
        assert (code, "user/reader is not authorized" in err, count()) == (1, True, 1), err

        monkeypatch.delenv("AWS_PROFILE")
        code, out, err = run("history", "orders", '{"pk": {"S": "a"}}')
        assert code == 0, err
        code, out, err = run("rewind", "orders", "--to", "0s", "--dry-run")
        assert code == 0, err
        code, _, err = run(*DELETE)
        assert (code, "(eu-west-1)" in err, count()) == (0, True, 0), err

        cluster.pause(cluster.processes("storagenode")[0]["name"])
        port = cluster.http.rpartition(":")[2]
        consoles = [f"https://{host}:{port}/console/\n" for host in ("localhost", "127.0.0.1")]
        assert run("console", "--no-browser")[1] in consoles


def test_an_open_cluster_tells_its_endpoint_while_one_router_hangs(tmp_path, capsys):
    with running_cluster(tmp_path / "data", "--routers=2") as cluster:
        admin = cluster.process("admin-0")["grpc"]
        assert main(["console", "--no-browser", "--admin", admin]) == 0
        assert capsys.readouterr().out == f"{cluster.http}/console/\n"

        cluster.pause(cluster.processes("router")[0]["name"])
        with admin_stub(AdminTarget(admin), (), DiscoveryStub) as stub:
            assert stub.Endpoints(EndpointsRequest(), timeout=30).urls == [cluster.http]

"""`quorate local --regions` serves a request in the region that it is signed for, whichever port it came to."""

import gzip
import json
from contextlib import closing

import grpc
import pytest
from botocore.auth import SigV4Auth, SigV4QueryAuth
from botocore.awsrequest import AWSRequest
from botocore.httpsession import URLLib3Session

from datamodel.signatures.regions import signed_region
from quorate import dynamodb_pb2 as messages
from quorate._local.flags import parse_flags
from quorate.client import Client, bearer_token, signed_channel
from quorate.dynamodb_pb2_grpc import DynamoDBStub
from quorate.testing import Database
from tests.conformance.tables import create_request
from tests.local.database import HERE, STREAM, THERE
from tests.local.process import running_local
from tests.support.dax import BareClient, DaxRefusal, create_cluster, first_of_free_ports
from tests.support.enforcing import KEY_FLAGS, ROOT_KEY, Server

ITEM = {"pk": {"S": "one"}}


@pytest.fixture(scope="module", params=["open", "enforce"])
def ports(request):
    """The ports of the two regions. Each region has one table, which has the region's name."""
    flags = f"--regions={HERE},{THERE}", f"--dax-ports={first_of_free_ports(2)}"
    with running_local(f"--auth={request.param}", *KEY_FLAGS, *flags) as local:
        servers = [Server(*each) for each in local.regions]
        for server, region in zip(servers, (HERE, THERE), strict=True):
            with closing(server.client("dynamodb", region_name=region)) as client:
                client.create_table(**create_request(region, "S", **STREAM))
                client.put_item(TableName=region, Item=ITEM)
        yield servers


def send(request):
    with closing(URLLib3Session()) as session:
        return session.send(request.prepare()).text


def test_one_endpoint_serves_the_clients_of_all_regions(ports):
    for server in ports:
        for region in (HERE, THERE):
            with closing(server.client("dynamodb", region_name=region)) as client:
                assert client.list_tables()["TableNames"] == [region]
            with closing(server.client("kms", region_name=region)) as kms:
                assert f":{region}:" in kms.create_key()["KeyMetadata"]["Arn"]


def test_grpc_calls_and_followed_streams_go_to_their_region(ports):
    with grpc.insecure_channel(ports[0].grpc) as channel:
        anywhere = DynamoDBStub(signed_channel(channel, ROOT_KEY))
        assert list(anywhere.ListTables(messages.ListTablesRequest()).table_names) == [HERE]
        there = DynamoDBStub(signed_channel(channel, ROOT_KEY, THERE))
        table = there.DescribeTable(messages.DescribeTableRequest(table_name=THERE)).table
        request = messages.FollowStreamRequest(stream_arn=table.latest_stream_arn)
        batches = there.FollowStream(request, timeout=60)
        assert next(batches).records[0].aws_region == THERE
        batches.cancel()


@pytest.mark.parametrize("ports", ["enforce"], indirect=True)
def test_a_bearer_token_counts_only_in_the_region_that_it_names(ports):
    with Client(ports[0].grpc, ROOT_KEY, region=THERE) as client:
        assert client.list_tables()["TableNames"] == [THERE]
        with client.watch(THERE, start="TRIM_HORIZON") as watch:
            assert next(each for changes in watch for each in changes.records)["awsRegion"] == THERE
    with grpc.insecure_channel(ports[0].grpc) as channel:
        stub = DynamoDBStub(channel)
        token = bearer_token(ROOT_KEY, stub.Hello(messages.HelloRequest()).cluster_id, THERE)
        with pytest.raises(grpc.RpcError, match="for another cluster"):
            stub.ListTables(
                messages.ListTablesRequest(), metadata=[("authorization", f"Bearer {token}")]
            )


def test_a_compressed_request_is_screened_by_its_own_region(ports):
    headers = {
        "Content-Type": "application/x-amz-json-1.0",
        "Content-Encoding": "gzip",
        "X-Amz-Target": "DynamoDB_20120810.DescribeTable",
    }
    body = gzip.compress(json.dumps({"TableName": THERE}).encode())
    request = AWSRequest("POST", ports[0].http, headers, body)
    SigV4Auth(ROOT_KEY, "dynamodb", THERE).add_auth(request)
    assert f":{THERE}:" in json.loads(send(request))["Table"]["TableArn"]


def test_users_stay_in_the_region_of_their_port_and_presigned_urls_find_them(ports):
    key = ports[1].new_user("ann")  # signed for us-east-1, as SDKs sign IAM everywhere
    with closing(ports[0].client("iam")) as iam:
        assert iam.list_users()["Users"] == []
    request = AWSRequest("GET", f"{ports[0].http}/?Action=GetCallerIdentity&Version=2011-06-15")
    SigV4QueryAuth(key, "sts", THERE).add_auth(request)
    assert ":user/ann</Arn>" in send(request)


def test_faults_and_the_request_log_are_those_of_the_clients_region(ports):
    with closing(Database(ports[0].http, region=THERE, root_key=ROOT_KEY)) as there:
        with (
            there.faults.error(operation="GetItem") as fault,
            pytest.raises(Exception, match="Internal"),
        ):
            there.client(retries=0).get_item(TableName=THERE, Key=ITEM)
        assert fault.hits == 1
        assert there.requests()[-1].operation == "GetItem"


def test_each_region_has_dax_ports_which_serve_only_it(ports):
    urls = []
    for region in (HERE, THERE):
        with closing(ports[0].client("dax", region_name=region)) as control:
            urls.append(create_cluster(control))
    first, second = (int(url.rpartition(":")[2]) for url in urls)
    assert second == first + 1
    with closing(BareClient(second)) as client:
        assert client.sign_in(region=THERE).call("DefineKeySchema", THERE.encode()) == {"pk": "S"}
        with pytest.raises(
            DaxRefusal, match=f"serves {THERE}, and the request is signed for {HERE}"
        ):
            client.sign_in(region=HERE).call("DefineKeySchema", THERE.encode())


@pytest.mark.parametrize(
    ("flags", "complaint"),
    [
        ("--dax-ports=65535", "ports end at 65535"),
        ("--dax-ports=7999 --http-port=8000", "--dax-ports and --http-port overlap"),
    ],
)
def test_dax_ports_must_have_room_for_all_regions(flags, complaint, capsys):
    with pytest.raises(SystemExit):
        parse_flags([f"--regions={HERE},{THERE}", *flags.split()])
    assert complaint in capsys.readouterr().err


@pytest.mark.parametrize(
    "header", [b"", b"Bearer x", b"AWS4-HMAC-SHA256 Credential=a/b", b"Credential=" * 1400]
)
def test_a_malformed_signature_names_no_region(header):
    assert signed_region(header, b"/?%") == ""

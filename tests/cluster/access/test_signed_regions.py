"""Regions of real processes refuse what is signed for one another, and say where to send it."""

from contextlib import closing

import grpc
import pytest

from quorate import dynamodb_pb2 as messages
from quorate.client import signed_channel
from quorate.dynamodb_pb2_grpc import DynamoDBStub
from tests.cluster.regions import HERE, ONE_NODE, THERE, running_regions
from tests.conformance.tables import create_request
from tests.support.dax import BareClient, create_cluster, first_of_free_ports
from tests.support.enforcing import ROOT_KEY, Server
from tests.support.triggers import refusal
from tests.support.waiting import wait_until


def test_a_request_for_the_other_region_is_refused_with_its_url(region_pair):
    here, there = (Server(each.http, each.grpc) for each in region_pair)
    advice = f"serves {HERE}, and the request is signed for {THERE}. Send it to {there.http},"
    with closing(here.client("dynamodb", region_name=THERE)) as misdirected:
        wait_until(lambda: THERE in region_pair[0].run("regions").stdout, 60, "the other region")
        text = refusal(misdirected.create_table, **create_request("misdirected", "S"))
    assert "InvalidSignatureException" in text
    assert advice in text
    for service, operation in (("kms", "list_keys"), ("sts", "get_caller_identity")):
        with closing(here.client(service, region_name=THERE)) as client:
            assert advice in refusal(getattr(client, operation))
    with grpc.insecure_channel(here.grpc) as channel, pytest.raises(grpc.RpcError) as raised:
        DynamoDBStub(signed_channel(channel, ROOT_KEY, THERE)).ListTables(
            messages.ListTablesRequest()
        )
    assert advice in raised.value.details()

    # An open cluster still takes any other region, and the one for which SDKs sign IAM.
    with closing(here.client("dynamodb", region_name="local")) as anywhere:
        assert "misdirected" not in anywhere.list_tables()["TableNames"]
    with closing(there.client("iam", region_name=HERE)) as iam:
        assert iam.list_users()["Users"] == []


def test_each_region_of_up_serves_dax_at_its_own_port(tmp_path):
    first = first_of_free_ports(2)
    with running_regions(tmp_path, flags=(*ONE_NODE, f"--dax-ports={first}")) as regions:
        for port, region in enumerate(regions, first):
            assert create_cluster(region.region_client("dax")).endswith(f":{port}")
            region.region_client().create_table(**create_request(region.name, "S"))
            region.region_client().get_waiter("table_exists").wait(
                TableName=region.name, WaiterConfig={"Delay": 1, "MaxAttempts": 90}
            )
            with closing(BareClient(port).sign_in(region=region.name)) as client:
                assert client.call("DefineKeySchema", region.name.encode()) == {"pk": "S"}

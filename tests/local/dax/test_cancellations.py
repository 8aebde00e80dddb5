"""A cancelled transaction tells a DAX client the reason for each of its actions."""

from contextlib import closing

import boto3
import pytest

from quorate.testing import local
from tests.support.dax import BareClient, DaxRefusal, create_cluster
from tests.support.keyed_tables import definition
from tests.support.ports import free_ports

SCARCE = {
    "BillingMode": "PROVISIONED",
    "ProvisionedThroughput": {"ReadCapacityUnits": 1, "WriteCapacityUnits": 1},
}


def test_a_throttled_read_transaction_has_a_reason_for_each_item():
    (port,) = free_ports(1)
    with (
        local(f"--dax-ports={port}", "--throughput=enforce") as database,
        closing(boto3.client("dax", **database.client_options)) as control,
        closing(database.client()) as tables,
        closing(BareClient(port)) as client,
    ):
        create_cluster(control)
        tables.create_table(**definition("ample"))
        tables.create_table(**definition("scarce") | SCARCE)
        tables.put_item(TableName="scarce", Item={"pk": {"S": "a"}, "v": {"S": "x" * 400_000}})
        read = "TransactGetItems", [b"ample", b"scarce"], [b"a", b"a"], None, None
        client.call(*read)  # this uses up the read units of three minutes
        with pytest.raises(DaxRefusal, match="Transaction cancelled") as refused:
            client.call(*read)
    _, _, _, reasons = refused.value.details
    assert reasons[0::3] == ["None", "ProvisionedThroughputExceeded"]
    assert reasons[2::3] == [None, None]

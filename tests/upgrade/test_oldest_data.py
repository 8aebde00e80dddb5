"""Data of the oldest commit whose formats are kept. It had neither streams nor global indexes."""

import msgspec
import pytest

from datamodel.items.items import item_size
from tests.cluster.harness import LocalCluster, are_together, scrub, wait_until
from tests.damage.old_data import KEPT, ORDERS, create_orders, in_order
from tests.upgrade.rolling import STEP_S
from tests.upgrade.samples import opened, serving

pytestmark = pytest.mark.timeout(600)

TAGS = [{"Key": "team", "Value": "shop"}]


def make(source, data):
    old = LocalCluster(data, "--no-restart", source=source)
    old.start(STEP_S)
    try:
        client = old.client()
        create_orders(client)
        client.get_waiter("table_exists").wait(TableName="orders", WaiterConfig={"Delay": 1})
        for order in (*ORDERS, *KEPT):
            client.put_item(TableName="orders", Item=order)
        client.delete_item(
            TableName="orders", Key={k: ORDERS[4][k] for k in ("customer", "number")}
        )
        for node in old.processes("storagenode"):
            old.kill(node["name"])
    finally:
        old.stop()
    return {}


def test_items_index_and_tags_are_whole(tmp_path):
    with opened("oldest_data", "0f7c50c", data := tmp_path / "data"), serving(data) as cluster:
        client = cluster.api("dynamodb")
        wait_until(lambda: are_together(cluster), STEP_S, "partitions in shared groups", 0.3)
        for index in ({}, {"IndexName": "by_day"}):
            items = client.scan(TableName="orders", ConsistentRead=True, **index)["Items"]
            assert in_order(items) == in_order(KEPT)
        table = client.describe_table(TableName="orders")["Table"]
        # Updates, indexes and streams rely on the stored sizes, of which this is the sum.
        assert table["TableSizeBytes"] == sum(map(item_size, msgspec.to_builtins(KEPT)))
        arn = table["TableArn"]
        assert client.list_tags_of_resource(ResourceArn=arn)["Tags"] == TAGS
        client.put_item(TableName="orders", Item=ORDERS[4])
        code, report = scrub(cluster)
        assert code == 0, report

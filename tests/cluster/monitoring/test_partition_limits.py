"""What storage nodes show of a partition's limits: of its writes, and of its item collections."""

import re

import pytest

from tests.cluster.harness import http_get, running_cluster

KEYS = [{"AttributeName": "pk", "KeyType": "HASH"}, {"AttributeName": "sk", "KeyType": "RANGE"}]


def create_table(client):
    keys = [KEYS[0], {"AttributeName": "n", "KeyType": "RANGE"}]
    client.create_table(
        TableName="items",
        KeySchema=KEYS,
        AttributeDefinitions=[
            {"AttributeName": name, "AttributeType": "S"} for name in ("pk", "sk", "n")
        ],
        LocalSecondaryIndexes=[
            {"IndexName": "by_n", "KeySchema": keys, "Projection": {"ProjectionType": "ALL"}}
        ],
        BillingMode="PAY_PER_REQUEST",
    )
    client.get_waiter("table_exists").wait(TableName="items", WaiterConfig={"Delay": 1})


def put(client, size):
    item = {"pk": {"S": "a"}, "sk": {"S": "a"}, "v": {"S": "x" * (size - 7)}}
    client.put_item(TableName="items", Item=item)


def shown(cluster, name):
    text = "".join(http_get(each["metrics"], 30)[1] for each in cluster.processes("storagenode"))
    return sum(map(float, re.findall(rf"^quorate_storagenode_{name}\S* (\S+)", text, re.M)))


def test_an_item_collection_shows_while_it_is_near_its_limit(tmp_path, monkeypatch):
    monkeypatch.setenv("QUORATE_ITEM_COLLECTION_SIZE_MAX", "1000")
    with running_cluster(tmp_path) as cluster:
        create_table(client := cluster.client())
        for size, ratio in ((499, 0), (800, 0.8), (100, 0)):
            put(client, size)
            assert shown(cluster, "item_collection_used_ratio") == ratio


@pytest.mark.parametrize("flags", [(), ("--throughput=enforce",)])
def test_a_local_cluster_only_counts_writes_beyond_the_limit_unless_it_enforces(tmp_path, flags):
    with running_cluster(tmp_path, "--partition-write-units=5", *flags) as cluster:
        create_table(client := cluster.client(retries={"total_max_attempts": 1}))
        put(client, 400_000)  # the units of over a minute
        if flags:
            with pytest.raises(
                client.exceptions.ClientError, match=r"Throttling|ThroughputExceeded"
            ):
                put(client, 100)
        else:
            put(client, 100)
        assert shown(cluster, "writes_beyond_partition_limit_total") >= 1

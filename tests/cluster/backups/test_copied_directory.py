"""Copies of the data directory of `quorate up`, started beside the running original. Real processes."""

import shutil
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import boto3

from tests.cluster.harness import LocalCluster


def client_of(cluster: LocalCluster) -> Any:
    return boto3.client(
        "dynamodb",
        endpoint_url=cluster.http,
        region_name=cluster.region,
        aws_access_key_id="any",
        aws_secret_access_key="any",
    )


def put(cluster: LocalCluster, key: str) -> set[str]:
    """Write an item; the keys of all."""
    client = client_of(cluster)
    client.put_item(TableName="songs", Item={"pk": {"S": key}})
    items = client.scan(TableName="songs", ConsistentRead=True)["Items"]
    return {item["pk"]["S"] for item in items}


def test_a_copy_that_only_its_nodes_can_recognise_runs_beside_its_original(tmp_path: Path) -> None:
    with ExitStack() as stack:

        def started(name: str) -> LocalCluster:
            cluster = LocalCluster(tmp_path / name)
            stack.callback(cluster.stop)
            cluster.start()
            return cluster

        first = started("first")
        client_of(first).create_table(
            TableName="songs",
            BillingMode="PAY_PER_REQUEST",
            KeySchema=[{"AttributeName": "pk", "KeyType": "HASH"}],
            AttributeDefinitions=[{"AttributeName": "pk", "AttributeType": "S"}],
        )
        client_of(first).get_waiter("table_exists").wait(
            TableName="songs", WaiterConfig={"Delay": 1}
        )
        put(first, "old")
        cluster_id = first.status()["cluster_id"]
        first.stop()
        # Nothing is left where both directories say that they were.
        shutil.copytree(tmp_path / "first", tmp_path / "copy")
        (tmp_path / "first").rename(tmp_path / "moved")

        moved = started("moved")
        copied = started("copy")
        assert "is a copy of another cluster" in copied.log_path.read_text()
        assert put(copied, "copy") == {"old", "copy"}
        assert put(moved, "moved") == {"old", "moved"}
        ours, theirs = moved.status(), copied.status()
        assert ours["cluster_id"] == cluster_id
        assert theirs["cluster_id"].startswith("copy-")
        assert not {n["address"] for n in ours["nodes"]} & {n["address"] for n in theirs["nodes"]}

"""A region comes back with older data, on real processes."""

import shutil
from contextlib import ExitStack
from pathlib import Path

from tests.cluster.backups.test_copied_directory import client_of, put
from tests.cluster.encryption.operating import quorate
from tests.cluster.harness import LocalCluster, are_together
from tests.support.waiting import wait_until


def keys(cluster: LocalCluster) -> set[str]:
    items = client_of(cluster).scan(TableName="songs", ConsistentRead=True)["Items"]
    return {item["pk"]["S"] for item in items}


def test_a_copy_of_a_region_waits_for_the_operator_and_is_brought_up_to_date(
    tmp_path: Path,
) -> None:
    with ExitStack() as stack:

        def started(name: str, region: str) -> LocalCluster:
            cluster = LocalCluster(tmp_path / name, "--region", region)
            stack.callback(cluster.stop)
            cluster.start()
            return cluster

        def is_settled() -> bool:
            table = client.describe_table(TableName="songs")["Table"]
            replicas = {each["ReplicaStatus"] for each in table.get("Replicas", ())}
            return {table["TableStatus"], *replicas} == {"ACTIVE"}

        east, west = started("east", "us-east-1"), started("west", "eu-west-1")
        quorate(east, "regions", "add", "eu-west-1", west.grpc)
        quorate(west, "regions", "add", "us-east-1", east.grpc)
        client = client_of(east)
        client.create_table(
            TableName="songs",
            BillingMode="PAY_PER_REQUEST",
            KeySchema=[{"AttributeName": "pk", "KeyType": "HASH"}],
            AttributeDefinitions=[{"AttributeName": "pk", "AttributeType": "S"}],
        )
        wait_until(is_settled, 60, "a table")
        client.update_table(
            TableName="songs", ReplicaUpdates=[{"Create": {"RegionName": "eu-west-1"}}]
        )
        wait_until(is_settled, 60, "a replica")
        # A partition that changes its group sends its last changes again. The copy would then get the deletion
        # that way, and leave nothing for its repair to remove.
        wait_until(lambda: are_together(east), 60, "partitions in a shared group", every_s=0.3)
        put(east, "stays")
        put(east, "deleted")
        wait_until(lambda: keys(west) == {"stays", "deleted"}, 60, "replication")
        west.stop()
        shutil.copytree(west.data_dir, tmp_path / "copy")
        west = started("west", "eu-west-1")
        put(west, "own")
        put(east, "theirs")
        client.delete_item(TableName="songs", Key={"pk": {"S": "deleted"}})
        expected = {"stays", "own", "theirs"}
        wait_until(lambda: keys(west) == keys(east) == expected, 60, "replication")
        west.stop()

        copied = started("copy", "eu-west-1")
        assert f"is a copy of {west.data_dir}" in copied.log()
        quorate(east, "regions", "add", "eu-west-1", copied.grpc)
        assert put(copied, "since") == {"stays", "deleted", "since"}
        assert "this cluster is a copy" in quorate(copied, "status")
        assert "left alone by this copy" in quorate(copied, "regions")
        assert keys(east) == expected

        assert "is eu-west-1 from now on" in quorate(copied, "regions", "take-over")
        expected.add("since")
        wait_until(lambda: keys(copied) == keys(east) == expected, 90, "both are up to date", 0.5)
        wait_until(
            lambda: quorate(copied, "regions").count("up to date") == 2, 60, "it says so", 1.0
        )
        print(quorate(copied, "regions"), quorate(east, "regions"))
        assert "eu-west-1 was restored from an older copy" in quorate(east, "regions")
        assert "this region was restored from an older copy" in copied.log()
        assert "identical" in quorate(east, "regions", "compare", "songs")

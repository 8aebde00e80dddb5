"""Regions that come back with older data: all directed simulations, their planted bugs, and real processes."""

import shutil
import subprocess
import sys
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.cluster.backups.test_copied_directory import client_of, put
from tests.cluster.harness import ROOT, LocalCluster, are_together, wait_until
from tests.simulation.clusters.world import Violation
from tests.simulation.patching import mutated
from tests.simulation.regions.restores import BUGS, SCRIPTS, Scene, play


@pytest.mark.parametrize("script", SCRIPTS)
def test_regions_end_alike(script: Callable[[Scene], None]) -> None:
    play(script, 1)


@pytest.mark.parametrize("bug", BUGS)
def test_a_planted_bug_is_found(bug: str) -> None:
    script, patch = BUGS[bug]
    with (
        mutated([patch]),
        pytest.raises(Violation, match=r"unnoticed|regions-differ|written-by-a-copy"),
    ):
        play(script, 0)


def quorate(cluster: LocalCluster, *words: str) -> str:
    command = [sys.executable, "-m", "admin", *words, "--data-dir", str(cluster.data_dir)]
    return subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=True).stdout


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
        # that way, and leave nothing for its sweep to remove.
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
        wait_until(lambda: keys(copied) == keys(east) == expected, 90, "both are up to date")
        wait_until(lambda: "up to date; 1 items" in quorate(copied, "regions"), 60, "it says so")
        print(quorate(copied, "regions"), quorate(east, "regions"))
        assert "eu-west-1 was restored from an older copy" in quorate(east, "regions")
        assert "this region was restored from an older copy" in copied.log()
        assert "identical" in quorate(east, "regions", "compare", "songs")

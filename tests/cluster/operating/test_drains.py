"""Storage nodes that come, are emptied and leave, under the load of clients with the retries of an SDK."""

import time
from pathlib import Path
from typing import Any

from tests.cluster.fault_table import TABLE, create_table
from tests.cluster.harness import LocalCluster, is_whole, running_cluster
from tests.cluster.operators import Writers, quorate, start_node
from tests.support.waiting import wait_until

PARTITIONS = 6


def held(status: dict[str, Any]) -> dict[str, int]:
    """Replicas that the catalog has on each node, by name."""
    return {node["name"]: node["assigned_replicas"] for node in status["nodes"]}


def is_balanced(cluster: LocalCluster) -> bool:
    """In each zone, nodes that may hold replicas hold as many, but for the catalog's; the others lead nothing."""
    status = cluster.status()
    nodes = [node for node in status["nodes"] if not node["order"]]
    catalog = {r["node_id"] for p in status["catalog"] for r in p["replicas"]}
    for az in {node["az"] for node in nodes}:
        counts = [n["assigned_replicas"] for n in nodes if n["az"] == az]
        if max(counts) - min(counts) > 1:
            return False
    if sum(node["leaders"] for node in nodes) != PARTITIONS + 1:
        return False
    return bool(catalog) and not status["jobs"] and status["is_healthy"]


def test_nodes_join_are_drained_and_decommissioned_under_load(tmp_path: Path):
    with running_cluster(tmp_path / "data", "--storage-nodes", "4") as cluster:
        create_table(cluster, partitions=PARTITIONS)
        status, text = quorate(cluster, "drain", "storage-az2-0")
        assert (status, "add a storage node in az2 first" in text) == (1, True)
        with Writers(cluster) as writers:
            began = time.monotonic()
            joined = start_node(cluster, "another", "az2")
            try:
                drain_in_turn(cluster, began)
            finally:
                joined.terminate()
                joined.wait(30)
        print(f"{writers.requests} requests, the slowest pair took {writers.slowest_s:.2f} s")
        assert writers.failures == []
        assert writers.requests > 200


def drain_in_turn(cluster: LocalCluster, began: float) -> None:
    """The node that has just joined gets its share; one is drained, one is decommissioned."""
    wait_until(lambda: held(cluster.status()).get("another"), 60, "it joined", 1.0)
    wait_until(lambda: is_balanced(cluster), 120, "it has its share", 1.0)
    print(f"a new node has its share after {time.monotonic() - began:.1f} s")

    assert quorate(cluster, "balancing", "pause")[0] == 0
    assert "balancing is paused" in quorate(cluster, "status")[1]
    began = time.monotonic()
    status, text = quorate(cluster, "drain", "storage-az1-0", "--wait")
    print(f"drained after {time.monotonic() - began:.1f} s:\n{text}")
    assert status == 0
    assert "storage-az1-0: drained" in text
    (drained,) = (node for node in cluster.status()["nodes"] if node["name"] == "storage-az1-0")
    assert (drained["assigned_replicas"], drained["leaders"]) == (0, 0)
    assert "last storage node in az3" in quorate(cluster, "drain", "storage-az3-0")[1]

    assert quorate(cluster, "balancing", "resume")[0] == 0
    assert quorate(cluster, "undrain", "storage-az1-0")[0] == 0
    status, text = quorate(cluster, "decommission", "another", "--wait")
    assert status == 0
    assert "another: decommissioned" in text
    assert "another" not in held(cluster.status())
    wait_until(lambda: is_balanced(cluster), 120, "balanced again", 1.0)
    assert is_whole(cluster, set())


def test_a_cluster_of_one_node_grows_to_three_replicas(tmp_path: Path):
    with running_cluster(tmp_path / "data", "--storage-nodes", "1") as cluster:
        create_table(cluster, partitions=2)
        client = cluster.client()
        for number in range(50):
            client.put_item(TableName=TABLE, Item={"pk": {"S": f"k{number}"}})
        cluster.stop()
        cluster.flags = ("--storage-nodes", "3")
        cluster.start()
        wait_until(lambda: is_whole(cluster, set()), 90, "three replicas everywhere", 1.0)
        client = cluster.client()
        assert client.scan(TableName=TABLE, ConsistentRead=True)["Count"] == 50

"""Followers that get their entries in batches (`raft.pacing`), as the rest of a cluster sees them."""

from raft.group import Settings
from storagenode.groups.generations import slot_of
from tests.simulation.clusters import processes
from tests.simulation.scenes.calm import calm_cluster
from tests.simulation.scenes.counters import Counters, addition, place


def test_a_busy_partition_changes_groups_without_a_gap(tmp_path, monkeypatch):
    """The last entries of the partition's own group must reach each follower before the shared group's first."""
    monkeypatch.setattr(processes, "SETTINGS", Settings())
    with calm_cluster(tmp_path, 0.0) as (world, cluster):
        for node in cluster.nodes:
            node.disk_delay = lambda: 0.0002
        counters = Counters(world, cluster)
        logs = [node.replicas[counters.group("a")].status.group for node in cluster.nodes]
        slot, homes = slot_of(logs[0].generation), [log.home for log in logs]
        counters.leader("a")[0].post(counters.replica("a").status.group.depart)
        counters.wait(lambda: counters.is_shared("a") is False)
        world.run(world.now + 0.1)
        for _ in range(3):
            assert counters.call("UpdateItem", addition("a"))[0] == 200
        node, replica = counters.leader("a")
        node.post(lambda: replica.status.group.own.end_log(slot))
        counters.wait(lambda: replica.status.group.home)
        for each, home in zip(cluster.nodes, homes, strict=True):
            each.post(home.ask_commit)  # as a read of another partition does
        assert not world.run(world.now + 2, lambda: any(log.has_gap for log in logs))
        assert counters.is_shared("a")
        assert counters.call("GetItem", place("a"))[1]["Item"]["n"] == {"N": "4"}

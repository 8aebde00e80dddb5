"""A replica is moved away while its node is down. When the node is back, that replica may be the last copy."""

import pytest

from admin.control.moves.mover import Moves
from admin.control.moves.replica_jobs import leave_job
from admin.control.placing.lost_disks import LostReplica
from catalog.rows import CATALOG_GROUP
from tests.simulation.clusters.copies import contents, create, put
from tests.simulation.groups.recovery.operator import Operator
from tests.simulation.groups.recovery.scenes import await_whole, view_of
from tests.simulation.parts import finish, wait
from tests.simulation.scenes.calm import calm_cluster
from tests.simulation.scenes.test_lost_zones import TABLE, skipped

ITEMS = {f"k{number}": number for number in range(20)}
REPAIRS_S = 25.0
"""In this time the admin compares the catalog with the nodes at least twice."""


@pytest.fixture
def moved(tmp_path, monkeypatch):
    """Yield the cluster, a group, its stopped former member, and its members. None of these has the catalog."""
    monkeypatch.setattr(Moves, "reconcile", skipped)
    with calm_cluster(tmp_path, 0.0005) as (world, cluster):
        world.run(2.0)
        for number, node in enumerate(cluster.nodes[:3]):
            cluster.add_node(f"t{number}", node.az)
        wait(world, lambda: len(view_of(cluster).nodes) < 6, "not-joined")
        world.run(world.now + 2.0)
        create(cluster, TABLE, Tags=[{"Key": "quorate:partitions", "Value": "2"}])
        put(cluster, TABLE, **ITEMS)
        nodes, view = {node.node_id: node for node in cluster.nodes}, view_of(cluster)
        (row,) = (
            row
            for row in view.partitions(view.tables[TABLE].table_id)
            if not any(CATALOG_GROUP in nodes[each.node_id].replicas for each in row.replicas)
        )
        old, *staying = (nodes[each.node_id] for each in row.replicas)
        new = cluster.add_node("new", old.az)
        wait(world, lambda: len(view_of(cluster).nodes) < 7, "not-joined")
        assert old.replicas[row.group].item_count
        lost = LostReplica(row.group, row.replicas[0].replica_id, old.node_id)
        old.end(machine=False)
        admin = cluster.admins[0]
        assert finish(admin, leave_job(admin.product.catalog, lost, row.table_id, new.node_id))
        wait(world, lambda: lost.node_id in cluster.homes()[row.group], "not-moved")
        await_whole(cluster)
        yield cluster, row.group, old, [*staying, new]


def test_it_is_closed_while_its_partition_has_a_leader(moved):
    cluster, group, old, _ = moved
    old.restart()
    wait(cluster.world, lambda: group not in old.replicas, "not-opened", poll_s=0.001)
    cluster.world.run(cluster.world.now + REPAIRS_S)
    assert group not in old.replicas
    assert contents(cluster, TABLE) == ITEMS


def test_it_is_kept_for_a_recovery_when_all_members_are_lost(moved, monkeypatch):
    cluster, group, old, members = moved
    command = Operator(cluster)
    command.lost = {node.node_id for node in members}
    for node in members:
        node.end(machine=True)
        node.machine.wipe()
    for node in (*members, old):
        node.restart()
    cluster.world.run(cluster.world.now + REPAIRS_S)
    assert group in old.replicas
    monkeypatch.undo()  # moves give the survivor its further replicas
    command.recover()
    assert command.shown[0].survivors[group].copy.node_id == old.node_id
    await_whole(cluster)
    assert contents(cluster, TABLE) == ITEMS

"""A request to split arrives after its job has ended with a refusal, and succeeds. No item may be lost."""

from admin.control.nodes import StorageNodes
from admin.control.splits.split_jobs import leave_split
from tests.simulation.clusters.copies import contents, create, put
from tests.simulation.groups.recovery.scenes import await_whole, view_of
from tests.simulation.parts import finish, wait
from tests.simulation.scenes.calm import calm_cluster

TABLE = "songs"
ITEMS = {f"k{number}": number for number in range(20)}
REPAIRS_S = 25.0
"""In this time the admin compares the catalog with the nodes at least twice."""


def test_the_child_keeps_its_items_and_enters_the_catalog(tmp_path, monkeypatch):
    calls, split_group = [], StorageNodes.split_group

    def recorded(*arguments):
        calls.append(arguments)
        return split_group(*arguments)

    monkeypatch.setattr(StorageNodes, "split_group", recorded)
    with calm_cluster(tmp_path, 0.0005) as (world, cluster):
        world.run(2.0)
        create(cluster, TABLE)
        put(cluster, TABLE, k0=0)
        await_whole(cluster)
        admin, table_id = cluster.admins[0], view_of(cluster).tables[TABLE].table_id
        (row,) = view_of(cluster).partitions(table_id).rows
        child = finish(admin, leave_split(admin.product.catalog, row, 0, reason="test"))
        wait(world, lambda: not calls or view_of(cluster).jobs, "not-refused")
        assert not any(child in node.replicas for node in cluster.nodes)

        put(cluster, TABLE, **ITEMS)
        assert finish(admin, split_group(*calls[-1])).child.group == child
        world.run(world.now + REPAIRS_S)
        assert contents(cluster, TABLE) == ITEMS
        rows = view_of(cluster).partitions(table_id).rows
        assert [each.group for each in rows] == [row.group, child]
        assert not view_of(cluster).jobs

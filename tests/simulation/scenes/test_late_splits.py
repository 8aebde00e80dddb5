"""A request to split is delayed until a later one was refused, and by then the partition can be split.

If it succeeded after its job has ended, the catalog would lack the child, which would be deleted with its items.
"""

import asyncio
from contextlib import suppress

import pytest

from admin.control.nodes import NodeRefused, NodeUnreachable, StorageNodes
from admin.control.splits.split_jobs import leave_split
from catalog.rows import REFUSED_SPLITS
from storagenode.serving.splitting import ONE_ITEM, SETTLE_S
from tests.simulation.clusters.copies import contents, create, put
from tests.simulation.groups.recovery.scenes import await_whole, view_of
from tests.simulation.parts import finish, spawn, wait
from tests.simulation.scenes.calm import calm_cluster

TABLE = "songs"
ITEMS = {f"k{number}": number for number in range(20)}
REPAIRS_S = 25.0
"""In this time the admin compares the catalog with the nodes at least twice."""
SPLIT_GROUP = StorageNodes.split_group


class Scene:
    """A partition whose split was refused for its single item. It has more now, and the job's next call waits."""

    def __init__(self, world, cluster):
        self.world, self.cluster, (self.admin,) = world, cluster, cluster.admins
        self.calls, self.is_held = [], True

    def begin(self):
        self.world.run(2.0)
        create(self.cluster, TABLE)
        put(self.cluster, TABLE, k0=0)
        await_whole(self.cluster)
        (self.row,) = self.rows()
        job = leave_split(self.admin.product.catalog, self.row, 0, reason="test")
        self.child = finish(self.admin, job)
        wait(self.world, lambda: len(self.calls) < 2 and self.jobs(), "not-refused")
        put(self.cluster, TABLE, **ITEMS)

    async def split_group(self, *arguments):
        self.calls.append(arguments)
        while self.is_held and len(self.calls) > 1:  # noqa: ASYNC110
            await asyncio.sleep(0.001)
        return await SPLIT_GROUP(*arguments)

    async def deliver_again(self):
        """Let the first request arrive a second time."""
        with suppress(NodeRefused, NodeUnreachable):
            await SPLIT_GROUP(*self.calls[0])

    def rows(self):
        view = view_of(self.cluster)
        return view.partitions(view.tables[TABLE].table_id).rows

    def jobs(self):
        return not self.calls or view_of(self.cluster).jobs

    def end_job(self):
        self.is_held = False
        wait(self.world, self.jobs, "not-ended")

    def leader(self):
        nodes = self.cluster.nodes
        leading = (n for n in nodes if n.is_running and self.row.group in n.replicas)
        return next((n for n in leading if n.replicas[self.row.group].status.is_leading), None)

    def check(self, *, is_split):
        """Check that the catalog and the nodes agree on the child, and that no item is lost."""
        assert any(self.child in node.replicas for node in self.cluster.nodes) == is_split
        self.world.run(self.world.now + REPAIRS_S)
        assert contents(self.cluster, TABLE) == ITEMS
        assert [row.group for row in self.rows()] == [self.row.group, *[self.child] * is_split]
        assert not self.jobs()


@pytest.fixture
def scene(tmp_path, monkeypatch):
    with calm_cluster(tmp_path, 0.0005) as (world, cluster):
        scene = Scene(world, cluster)
        monkeypatch.setattr(StorageNodes, "split_group", lambda *each: scene.split_group(*each))
        scene.begin()
        yield scene


def test_after_the_end_of_its_job_it_splits_nothing(scene):
    scene.end_job()
    finish(scene.admin, scene.deliver_again())
    assert ONE_ITEM in view_of(scene.cluster).settings[REFUSED_SPLITS].values[str(scene.row.group)]
    scene.check(is_split=False)


def test_nor_at_a_node_that_has_restarted_and_leads_again(scene):
    scene.end_job()
    asked, group = scene.leader(), scene.row.group
    asked.end(machine=False)
    asked.restart()
    await_whole(scene.cluster)
    wait(scene.world, lambda: scene.leader() is None, "no-leader")
    if scene.leader() is not asked:
        leading = scene.leader()
        raft = leading.replicas[group].status.group
        leading.post(lambda: raft.transfer_leadership(asked.replicas[group].replica_id))
    wait(scene.world, lambda: scene.leader() is not asked, "not-leading")
    finish(scene.admin, scene.deliver_again())
    scene.check(is_split=False)


def test_before_the_withdrawal_it_splits_and_the_catalog_gets_the_child(scene):
    finish(scene.admin, scene.deliver_again())
    scene.end_job()
    scene.check(is_split=True)


def test_a_withdrawal_stops_it_while_it_is_being_prepared(scene):
    spawn(scene.admin, scene.deliver_again)
    scene.world.run(scene.world.now + SETTLE_S / 2)
    assert scene.leader().replicas[scene.row.group].splitting.tally is not None
    scene.end_job()
    scene.world.run(scene.world.now + 2 * SETTLE_S)
    scene.check(is_split=False)


def test_a_later_job_splits_the_partition(scene):
    scene.end_job()
    job = leave_split(scene.admin.product.catalog, scene.row, 0, reason="test")
    scene.child = finish(scene.admin, job)
    wait(scene.world, lambda: len(scene.rows()) < 2, "not-split")
    scene.check(is_split=True)

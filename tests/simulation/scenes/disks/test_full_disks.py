"""Replicas keep off full disks and leave them, and an operator pauses balancing."""

import pytest

from admin.control.moves import mover, repair
from cli.operating.status import render_status
from proto import admin_pb2
from runtime.settings.general import DISK_RESERVE
from tests.simulation.clusters.copies import contents, create, delete, put
from tests.simulation.clusters.processes import StorageProcess
from tests.simulation.parts import spawn
from tests.simulation.scenes.calm import calm_cluster

RESERVE = DISK_RESERVE.default
FULL, EXHAUSTED = 900 << 20, 400 << 20
ITEMS = {f"k{number}": number for number in range(8)}


class Scene:
    """Three nodes with the table `old`, which has four partitions in a shared group."""

    def __init__(self, world, cluster):
        self.world, self.cluster, self.admin = world, cluster, cluster.admins[0]
        self.first = list(cluster.nodes)
        for node in self.first:
            node.send_at_once()
        create(cluster, "old", Tags=[{"Key": "quorate:partitions", "Value": "4"}])
        put(cluster, "old", **ITEMS)
        self.until(lambda: all(map(self.first[0].product.node.groups.shared_group_of, self.groups)))

    @property
    def view(self):
        return self.admin.product.catalog.view

    @property
    def groups(self):
        return [row.group for row in self.view.groups()]

    def until(self, condition, timeout_s=40.0):
        assert self.world.run(self.world.now + timeout_s, condition), self.view.jobs

    def join(self, *zones, free_bytes=None):
        nodes = [self.cluster.add_node(f"s{len(self.cluster.nodes)}", zone) for zone in zones]
        for node in nodes:
            node.send_at_once()
            node.set_free_space(free_bytes or node.machine.SIZE_BYTES)
        self.until(lambda: all(node.node_id in self.view.nodes for node in nodes))
        return nodes

    def held_by(self, *nodes):
        node_ids = {node.node_id for node in nodes}
        return sum(r.node_id in node_ids for row in self.view.groups() for r in row.replicas)

    def targets(self):
        """The nodes to which replicas of tables are moving."""
        return {job.args["target"] for job in self.view.jobs.values() if job.args.get("group")}

    def assert_nothing_moves(self):
        self.until(lambda: not self.view.jobs)
        assert not self.world.run(self.world.now + 5 * mover.INTERVAL_S, self.targets)

    def ask(self, method, request):
        answers = []

        async def call():
            answers.append(await getattr(self.admin.product.api, method)(request, None))

        spawn(self.admin, call)
        self.until(answers.__len__)
        return answers[0]

    def pause(self, is_paused=True):
        self.ask("SetBalancing", admin_pb2.SetBalancingRequest(is_paused=is_paused))

    def status(self):
        return render_status(self.ask("ClusterStatus", admin_pb2.ClusterStatusRequest()))

    def write_once(self, table):
        """Return the HTTP status of one PutItem."""
        answers = []
        request = {"TableName": table, "Item": {"pk": {"S": "k0"}, "v": {"N": "0"}}}
        self.cluster.routers[0].call("PutItem", request, lambda status, _: answers.append(status))
        self.until(answers.__len__)
        return answers[0]


@pytest.fixture
def scene(tmp_path, monkeypatch):
    monkeypatch.setattr(repair, "INTERVAL_S", 1.0)
    monkeypatch.setattr(mover, "INTERVAL_S", 1.0)
    monkeypatch.setattr(StorageProcess, "scrubs", False)
    with calm_cluster(tmp_path, 0.0005) as stage:
        yield Scene(*stage)


def test_neither_balancing_nor_repair_chooses_a_full_disk(scene):
    (full,) = scene.join("az0", free_bytes=FULL)
    scene.assert_nothing_moves()
    (roomy,) = scene.join("az0")
    scene.cluster.remove_node(scene.first[0])
    scene.until(lambda: full.node_id in scene.targets() or not scene.held_by(scene.first[0]))
    assert scene.held_by(roomy) == 4
    assert not full.replicas


@pytest.mark.parametrize("is_underrated", [False, True])
def test_a_repair_whose_target_has_no_room_after_all_chooses_another(scene, is_underrated):
    scene.pause()
    target, other = scene.join("az0", "az0")
    scene.cluster.remove_node(scene.first[0])
    scene.until(lambda: target.node_id in scene.targets())
    if is_underrated:  # as with large local indexes, which only the receiver counts
        core = target.product.core
        core.receiver._has_room = lambda group, *_: core.reserve.admits_snapshot(group, 0, 1 << 40)
    else:
        target.set_free_space(FULL)
    scene.until(lambda: scene.held_by(other) == 4 and not any(target.replicas))
    scene.assert_nothing_moves()
    assert all(len(each.configuration.members) == 3 for each in other.replicas.values())
    assert contents(scene.cluster, "old") == ITEMS


@pytest.mark.parametrize("free_bytes", [FULL, EXHAUSTED])
def test_three_empty_nodes_take_the_new_tables_and_relieve_three_full_ones(scene, free_bytes):
    for node in scene.first:
        node.set_free_space(free_bytes)
    scene.assert_nothing_moves()
    assert scene.write_once("old") == 503
    assert "short of disk space: s0, s1, s2;" in scene.status()
    assert "FAULT: the disks of s0, s1, s2 are full" in scene.status()
    scene.join("az0", "az1", "az2")
    for number in range(6):
        create(scene.cluster, f"new{number}", Tags=[{"Key": "quorate:partitions", "Value": "1"}])
        assert scene.write_once(f"new{number}") == 200
    scene.until(lambda: not scene.held_by(*scene.first))
    scene.assert_nothing_moves()
    assert scene.write_once("old") == 200
    assert ": healthy" in scene.status()
    assert contents(scene.cluster, "old") == ITEMS


@pytest.mark.parametrize("order", [1, -1], ids=["full first", "full last"])
def test_a_transaction_that_meets_full_disks_says_so_at_once_and_leaves_nothing(scene, order):
    """The other table has space, so its partition may have prepared when the full one refuses."""
    for node in scene.first:
        node.set_free_space(FULL)
    scene.assert_nothing_moves()
    roomy = scene.join("az0", "az1", "az2", free_bytes=int(1.05 * RESERVE))  # too little for a move
    create(scene.cluster, "new", Tags=[{"Key": "quorate:partitions", "Value": "1"}])
    assert (scene.held_by(*roomy), scene.write_once("new")) == (3, 200)
    item, answers, began = {"pk": {"S": "k0"}, "v": {"N": "7"}}, [], scene.world.now
    puts = [{"Put": {"TableName": name, "Item": item}} for name in ("old", "new")[::order]]
    scene.cluster.routers[0].call(
        "TransactWriteItems", {"TransactItems": puts}, lambda *answer: answers.append(answer)
    )
    scene.until(answers.__len__)
    assert answers[0][0] == 503
    assert "disks of the storage nodes are full" in str(answers[0][1])
    assert scene.world.now - began < 0.5
    assert (contents(scene.cluster, "old"), contents(scene.cluster, "new")) == (ITEMS, {"k0": 0})
    assert scene.write_once("new") == 200, "its item is not locked"


def test_a_lost_replica_is_replaced_although_another_one_is_on_an_exhausted_disk(scene):
    scene.pause()
    exhausted, lost, _ = sorted(
        scene.first, key=lambda node: node.replicas[scene.groups[0]].status.is_leading
    )
    exhausted.set_free_space(EXHAUSTED)
    put(scene.cluster, "old", missed=1)
    (new,) = scene.join(lost.az)
    scene.cluster.remove_node(lost)
    delete(scene.cluster, "old", "missed")
    scene.until(lambda: scene.held_by(new) == 4 and not scene.held_by(lost))
    assert scene.write_once("old") == 200
    assert contents(scene.cluster, "old") == ITEMS


def test_a_pause_outlasts_the_admin_and_holds_back_only_balancing(scene):
    scene.pause()
    assert scene.view.settings["balancing"].values == {"format": 1, "paused": 1}
    scene.admin.end(machine=False)
    scene.admin.restart()
    old, (new,) = scene.first[0], scene.join("az0")
    scene.until(lambda: "copysets" in scene.view.settings)
    scene.assert_nothing_moves()
    assert "balancing is paused" in scene.status()

    old.set_free_space(int(1.4 * RESERVE))
    scene.until(lambda: not scene.held_by(old), 15.0)
    old.set_free_space(int(1.9 * RESERVE))
    scene.pause(False)
    scene.assert_nothing_moves()
    assert "balancing is paused" not in scene.status()
    old.set_free_space(3 * RESERVE)
    scene.until(lambda: scene.held_by(new) < 4, 15.0)

"""Disks go back in time: one, two, or all of them to different moments."""

from collections.abc import Callable, Iterator

import pytest

from storagenode.joining import rollbacks
from tests.simulation.clusters.cluster import Cluster, Site
from tests.simulation.clusters.copies import Image, call, contents, create, image_of, put
from tests.simulation.clusters.processes import REGION, StorageProcess
from tests.simulation.clusters.rollbacks import roll_back
from tests.simulation.clusters.workload import stage
from tests.simulation.groups.recovery.operator import Operator, lose_and_recover

STORED_S = rollbacks.STORE_S + 3 * rollbacks.REPORT_S
"""After this long, every peer has stored a watermark."""
DECIDED_S = 5 * rollbacks.REPORT_S


class Scene:
    """A cluster with one table, and the items that it has acknowledged."""

    def __init__(self, cluster: Cluster, errors: list[tuple[str, str]]) -> None:
        self.errors = errors
        self.cluster, self.world, self.nodes = cluster, cluster.world, cluster.nodes
        self.items: dict[str, int] = {}
        for node in self.nodes:
            node.scrubs = False
            node.send_at_once()
        create(cluster, "songs")
        self.write()
        self.wait(1.0)

    def write(self, count: int = 3) -> None:
        items = {f"item{len(self.items) + number}": number for number in range(count)}
        put(self.cluster, "songs", **items)
        self.items |= items

    def wait(self, seconds: float) -> None:
        self.world.run(self.world.now + seconds)

    def until(self, condition: Callable[[], bool]) -> None:
        deadline = self.world.now + 60.0
        while not condition():
            assert self.world.now < deadline
            self.wait(0.1)

    def stop(self, node: StorageProcess) -> None:
        node.stop_planned(lambda: None)
        self.until(lambda: not node.is_running)

    def copy(self, node: StorageProcess, *, is_stopped: bool = False) -> Image:
        """Copy a node's disk, and let the node run on."""
        if is_stopped:
            self.stop(node)
        image = image_of(node.machine)
        node.restart()
        self.write()
        self.wait(2 * rollbacks.REPORT_S)
        return image

    def answers(self, *, is_strong: bool) -> bool:
        statuses = []
        request = {"TableName": "songs", "ConsistentRead": is_strong}
        self.cluster.routers[0].call("Scan", request, lambda status, _: statuses.append(status))
        self.wait(DECIDED_S)
        return statuses == [200]

    def is_whole(self) -> bool:
        """Whether every partition has three equal replicas that know their leader."""
        for group, homes in self.cluster.homes().items():
            replicas = [n.replicas.get(group) for n in self.nodes if n.node_id in homes]
            applied = [each.applied_index for each in replicas if each and each.status.leader]
            if len(homes) != 3 or len(applied) != 3 or len(set(applied)) != 1:
                return False
        return not any(map(is_suspended, self.nodes))

    def check(self, *rebuilt: StorageProcess) -> None:
        """The cluster becomes whole with all items, and exactly these nodes have new disks."""
        self.until(self.is_whole)
        self.write()
        assert contents(self.cluster, "songs") == self.items
        assert [n.machine.wipes for n in self.nodes] == [n in rebuilt for n in self.nodes]

    def restore_all(self, token: str = "") -> None:
        """Copy the running nodes one after the other, and start the whole cluster from these copies."""
        images = []
        for node in self.nodes:
            self.write()
            self.wait(STORED_S if images else 0.0)
            images.append(image_of(node.machine))
            create(self.cluster, f"after-{node.name}")
        for process in self.cluster.processes:
            process.end(machine=True)
        for node, image in zip(self.nodes, images, strict=True):
            roll_back(node, image, token)
        for process in (*self.cluster.routers, *self.cluster.admins):
            process.restart()


def is_suspended(node: StorageProcess) -> bool:
    return node.is_running and node.product.core.peers.is_suspended


@pytest.fixture
def scene(request) -> Iterator[Scene]:
    with stage(0) as (world, directory, error_log):
        site = Site(REGION, "", {}, getattr(request, "param", 3), 1)
        yield Scene(Cluster(world, directory, site), error_log.found)
        assert not error_log.found


@pytest.mark.parametrize("is_stopped", [True, False], ids=["copied stopped", "copied running"])
def test_an_old_disk_forms_no_majority_with_one_that_lags(scene, is_stopped):
    first, second, third = scene.nodes
    image = scene.copy(second, is_stopped=is_stopped)
    scene.stop(third)
    scene.write(50)
    first.end(machine=False)
    roll_back(second, image)
    third.restart()
    second.restart()
    assert not scene.answers(is_strong=True)
    assert not second.machine.wipes, "it stays until the others have shown that they can do without"
    first.restart()
    scene.check(second)


def test_an_old_disk_in_a_running_cluster_gets_a_younger_partition(scene):
    node = scene.nodes[1]
    image = scene.copy(node, is_stopped=True)
    create(scene.cluster, "younger")
    put(scene.cluster, "younger", one=1)
    roll_back(node, image)
    node.restart()
    scene.check(node)


def test_an_old_disk_that_nobody_notices_gets_a_younger_partition(monkeypatch, scene):
    monkeypatch.setattr(rollbacks, "has_gone_back", lambda *_: False)
    node = scene.nodes[1]
    image = scene.copy(node, is_stopped=True)
    create(scene.cluster, "younger")
    scene.wait(2.0)
    put(scene.cluster, "younger", one=1)
    (admin,) = scene.cluster.admins
    admin.end(machine=False)
    roll_back(node, image)
    node.restart()
    scene.wait(2.0)
    admin.restart()
    scene.check()


def test_an_old_disk_that_nobody_notices_gets_a_partition_that_has_moved_there(monkeypatch, scene):
    monkeypatch.setattr(rollbacks, "has_gone_back", lambda *_: False)
    node = scene.nodes[1]
    node.end(machine=True)
    node.machine.wipe()
    node.restart()
    scene.until(lambda: node.has_cluster)
    assert 1 not in node.replicas
    image = image_of(node.machine)
    scene.check(node)
    create(scene.cluster, "second")  # one partition alone shares no group
    scene.until(lambda: bool(node.product.node.groups.shared_group_of(1)))
    scene.wait(3.0)
    for each in scene.nodes:
        each.end(machine=True)
    roll_back(node, image)
    for each in scene.nodes:
        each.restart()
    scene.check(node)


def test_the_loss_of_one_acknowledged_write_is_noticed(monkeypatch, scene):
    monkeypatch.setattr(rollbacks, "REPORT_S", 60.0)
    scene.wait(2.0)
    scene.stop(scene.nodes[0])
    node = scene.nodes[1]
    image = image_of(node.machine)
    scene.write(1)
    scene.wait(0.1)
    roll_back(node, image)
    node.restart()
    scene.wait(DECIDED_S)
    assert is_suspended(node)


def test_a_suspended_disk_serves_nothing_even_after_a_restart_alone(scene):
    first, second, third = scene.nodes
    image = scene.copy(second)
    first.end(machine=False)
    roll_back(second, image)
    second.restart()
    scene.wait(DECIDED_S)
    third.end(machine=False)
    second.end(machine=True)
    second.restart()
    assert not scene.answers(is_strong=False)
    assert not second.product._is_ready()


@pytest.mark.parametrize("keeps_earlier", [True, False])
def test_after_a_late_notice_the_operator_chooses_a_history(scene, keeps_earlier):
    first, second, third = scene.nodes
    scene.stop(third)
    before = dict(scene.items)
    image = scene.copy(second)
    scene.stop(first)
    roll_back(second, image)
    second.restart()
    # Their logs will contradict each other, so the one that loses the election ends.
    first._exit, third._exit = first.exit, third.exit
    third.restart()
    assert contents(scene.cluster, "songs") == before, "neither of the two can know"
    first.restart()
    scene.wait(2 * DECIDED_S)
    assert is_suspended(second)
    assert not any(node.machine.wipes for node in scene.nodes)
    first.end(machine=False)
    scene.errors.clear()
    if keeps_earlier:
        lose_and_recover(scene.cluster, [second, third])
        scene.check(second, third)
    else:
        first.machine.wipe()
        # Their copies of the catalog may have followed the other history.
        for process in scene.cluster.processes:
            process.end(machine=False)
            process.restart()
        scene.items = before
        scene.check(first)


def test_power_loss_is_no_rollback(scene):
    for number in range(6):
        item = {"pk": {"S": "item0"}, "v": {"N": "0"}}
        call(scene.cluster, "PutItem", TableName="songs", Item=item)
        scene.cluster.routers[0].call(
            "PutItem", {"TableName": "songs", "Item": item}, lambda *_: None
        )
        scene.wait(0.002 * number)
        for node in scene.nodes[number % 3 :]:
            node.end(machine=True)
            node.restart()
    scene.check()


def test_a_lost_file_and_an_outdated_one_are_no_rollback(monkeypatch, scene):
    node = scene.nodes[1]
    scene.stop(node)
    with monkeypatch.context() as older:
        older.setattr(type(node.product), "_build_rollbacks", lambda _: None)
        node.restart()
        node.product.core.peers.own_batch = lambda: 0
    scene.check()
    for stored in (node.machine.watermarks, None):
        scene.stop(node)
        node.machine.watermarks = stored
        node.restart()
        scene.check()


def test_a_cluster_from_copies_of_different_moments_keeps_what_the_latest_has(scene):
    scene.restore_all()
    oldest, middle, latest = scene.nodes
    oldest.restart()
    middle.restart()
    assert not scene.answers(is_strong=True)
    latest.restart()
    scene.check(oldest)
    middle.end(machine=True)
    middle.restart()
    scene.check(oldest)


@pytest.mark.parametrize("scene", [6], indirect=True)
def test_a_larger_cluster_starts_from_copies_of_different_moments(scene):
    before = dict(scene.items)
    scene.restore_all()
    for node in scene.nodes:
        node.restart()
    assert before.items() <= contents(scene.cluster, "songs").items()
    scene.until(scene.is_whole)


def test_a_new_identity_takes_the_disks_as_they_are(scene):
    scene.restore_all("drill")
    oldest, middle, latest = scene.nodes
    oldest.restart()
    latest.restart()
    scene.write()
    middle.restart()
    scene.check()


def test_two_old_disks_beside_a_running_one_wait_for_a_recovery(scene):
    _, *old = scene.nodes
    for node, image in [(node, scene.copy(node)) for node in old]:
        roll_back(node, image)
    for node in old:
        node.restart()
    assert not scene.answers(is_strong=True)
    assert all(map(is_suspended, old))
    operator = Operator(scene.cluster)
    operator.lost = {node.node_id for node in old}
    for node in old:
        scene.stop(node)
    operator.recover()
    for node in old:
        node.restart()
    scene.check(*old)


def test_a_recovery_can_go_on_from_a_suspended_disk(scene):
    first, second, third = scene.nodes
    # This node keeps running, and knows of the later state.
    scene.cluster.add_node("s3", first.az).send_at_once()
    before = dict(scene.items)
    image = scene.copy(second)
    first.end(machine=False)
    roll_back(second, image)
    second.restart()
    scene.until(lambda: is_suspended(second))
    lose_and_recover(scene.cluster, [first, third])
    # The fourth node has the later items if the partition has moved there in time.
    assert contents(scene.cluster, "songs") in (before, scene.items)
    scene.items = contents(scene.cluster, "songs")
    scene.check(first, third)
    # The recovered catalog is from before that node registered.
    scene.until(lambda: scene.cluster.routers[0].product.catalog.view.current_node("s3"))

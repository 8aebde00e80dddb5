"""All disks are put back or replaced, while routers and admins go on running."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Any

import pytest

from admin.control.lease import LEASE_S
from catalog.rows import CATALOG_GROUP
from proto.wire.messages import Unavailable
from runtime.access.secret_cipher import MasterKey
from runtime.cluster import continuity
from runtime.process.access import AccessOptions
from runtime.settings.stretch import StretchOptions
from storagenode.replicas import replica
from storagenode.serving.requests import Requests
from tests.simulation.clusters.cluster import Cluster, Site
from tests.simulation.clusters.copies import Image, call, contents, create, images_of, put
from tests.simulation.clusters.processes import REGION
from tests.simulation.clusters.rollbacks import roll_back
from tests.simulation.clusters.workload import stage
from tests.simulation.clusters.world import Process

LONG_S = 1000.0


class Scene:
    """A cluster with two routers and two admins. Clients use the first router; the second one is left behind."""

    def __init__(self, cluster: Cluster, errors: list[tuple[str, str]]) -> None:
        self.cluster, self.world, self.nodes = cluster, cluster.world, cluster.nodes
        self.errors = errors
        self.router = cluster.routers[1]
        self.stateless = [*cluster.routers, *cluster.admins]
        for node in self.nodes:
            node.scrubs = False
            node.send_at_once()

    def wait(self, seconds: float) -> None:
        self.world.run(self.world.now + seconds)

    def copy_and_go_on(self) -> list[Image]:
        """Return copies of the running nodes that have the table `songs`, and lack the table `later`."""
        create(self.cluster, "songs")
        put(self.cluster, "songs", before=1)
        self.wait(2.0)
        images = images_of(self.cluster)
        create(self.cluster, "later")
        put(self.cluster, "later", lost=1)
        self.wait(0.2)
        return images

    def put_back(self, images: Sequence[Image], token: str = "") -> None:
        for node, image in zip(self.nodes, images, strict=False):
            roll_back(node, image, token)
        for node in self.nodes:
            node.restart()

    def cut_off(self, process: Process) -> None:
        for node in self.nodes:
            self.cluster.network.block(process, node, LONG_S)
            self.cluster.network.block(node, process, LONG_S)

    def statuses(self, seconds: float, operation: str, **members: Any) -> set[int]:
        """Send a request to the second router 20 times a second, and return the statuses so far."""
        found: set[int] = set()
        for _ in range(round(seconds * 20)):
            self.router.call(operation, members, lambda status, _: found.add(status))
            self.wait(0.05)
        return found

    def check_later_is_gone(self, seconds: float = 8.0) -> None:
        item = {"pk": {"S": "stale"}, "v": {"N": "1"}}
        statuses = self.statuses(seconds, "PutItem", TableName="later", Item=item)
        assert 200 not in statuses
        assert 400 in statuses

    def starts(self) -> list[int]:
        return [(process.life + 1) // 2 for process in self.stateless]


@pytest.fixture
def scene(request) -> Iterator[Scene]:
    with stage(0) as (world, directory, error_log):
        site = Site(REGION, "", {}, getattr(request, "param", 3), 2, admins=2)
        yield Scene(Cluster(world, directory, site), error_log.found)
        assert not error_log.found


@pytest.mark.parametrize("token", ["", "drill"], ids=["same identity", "new identity"])
def test_running_processes_start_again_once_when_copies_are_put_back(scene, token):
    scene.put_back(scene.copy_and_go_on(), token)
    scene.check_later_is_gone()
    create(scene.cluster, "fresh")
    assert contents(scene.cluster, "fresh") == {}
    assert contents(scene.cluster, "songs") == {"before": 1}
    assert scene.starts() == [2, 2, 2, 2]
    assert all(process.product.is_ready for process in scene.stateless)


def test_a_region_notices_that_the_stretch_cluster_went_back(scene, tmp_path):
    region = Cluster(scene.world, tmp_path, Site(REGION, "a.", {}, 1, 1), scene.cluster.network)
    users = [*region.routers, *region.admins]
    for process in users:
        process.options = replace(
            process.options, stretch=StretchOptions(catalog=scene.router.options.catalog)
        )

    def know_later() -> set[bool]:
        assert all(each.product.stretch.catalog.is_ready for each in users)
        return {"later" in each.product.stretch.catalog.view.tables for each in users}

    images = scene.copy_and_go_on()
    assert know_later() == {True}
    scene.put_back(images)
    scene.wait(8.0)
    assert know_later() == {False}


def test_running_processes_join_a_cluster_that_is_founded_anew(scene):
    scene.copy_and_go_on()
    for node in scene.nodes:
        node.end(machine=True)
        node.machine.wipe()
    for node in scene.nodes:
        node.restart()
    scene.check_later_is_gone()
    create(scene.cluster, "fresh")
    assert call(scene.cluster, "ListTables")["TableNames"] == ["fresh"]
    assert scene.starts() == [2, 2, 2, 2]


@pytest.mark.parametrize("evidence", ["disks", "feed"])
def test_a_router_that_was_cut_off_notices_a_catalog_that_has_overtaken_it(
    monkeypatch, scene, evidence
):
    if evidence == "feed":  # as when the copies are younger than all that it has heard of the disks
        monkeypatch.setattr(continuity, "disk_state", lambda *_: continuity.DiskState.RESTARTED)
    # The stage puts the product's value back.
    replica.RECORDS_KEPT = 10_000 if evidence == "feed" else 3
    images = scene.copy_and_go_on()
    stale = scene.router.product.catalog
    scene.cut_off(scene.router)
    scene.put_back(images)
    create(scene.cluster, "fresh")
    create(scene.cluster, "another")
    current = scene.cluster.routers[0].product.catalog
    assert current.position > stale.position
    assert current.view.tables["fresh"].table_id == stale.view.tables["later"].table_id
    scene.cluster.network.heal()
    scene.check_later_is_gone()
    assert contents(scene.cluster, "fresh") == {}


def test_the_catalog_is_not_written_before_it_has_confirmed_the_copy(monkeypatch, scene):
    scene.copy_and_go_on()
    with monkeypatch.context() as silence:
        silence.setattr(continuity.Continuity, "take", lambda *_: None)
        scene.nodes[0].end(machine=False)
        scene.nodes[0].restart()
        scene.wait(2 * LEASE_S)
        assert not any(admin.product.lease.is_held for admin in scene.cluster.admins)
    create(scene.cluster, "fresh")


def test_no_order_of_an_admin_reaches_restored_nodes_before_it_notices(monkeypatch, scene):
    images = scene.copy_and_go_on()
    admin = scene.cluster.admins[0]
    view, nodes = admin.product.catalog.view, admin.product._nodes
    songs, later = (view.partitions(view.tables[n].table_id).rows[0] for n in ("songs", "later"))
    monkeypatch.setattr(continuity.Continuity, "take", lambda *_: None)
    scene.put_back(images)
    scene.wait(2.0)
    held = [set(node.replicas) for node in scene.nodes]
    orders = [
        nodes.close_replica(view.nodes[r.node_id], songs.group, r.replica_id)
        for r in songs.replicas
    ]
    orders += [
        nodes.open_replica(
            view.nodes[r.node_id], later, view.addresses(later), r.replica_id, campaign=False
        )
        for r in later.replicas
    ]
    tasks = []
    admin.post(lambda: tasks.extend(map(admin.loop.create_task, orders)))
    scene.wait(4.0)
    assert [set(node.replicas) for node in scene.nodes] == held
    assert ["has started again" in str(task.exception()) for task in tasks] == [True] * 6


@pytest.mark.parametrize("disk", ["their own", "copies", "of another cluster"])
def test_without_the_catalog_restarted_nodes_serve_only_from_their_own_disks(
    monkeypatch, scene, disk
):
    images = scene.copy_and_go_on()
    scene.wait(6.0)
    answer = Requests._answer

    def answer_but_for_catalog(requests, link, message, is_due):
        if getattr(message, "group", None) == CATALOG_GROUP and hasattr(message, "id"):
            link.send(Unavailable(message.id, "no leader"))
        else:
            answer(requests, link, message, is_due)

    monkeypatch.setattr(Requests, "_answer", answer_but_for_catalog)
    for node in scene.nodes:
        node.end(machine=False)
    if disk == "of another cluster":  # one seed of three is too few to move to that cluster
        roll_back(scene.nodes[0], images[0], "drill")
        scene.nodes[0].restart()
    else:
        scene.put_back(images if disk == "copies" else [])
    statuses = scene.statuses(6.0, "PutItem", TableName="songs", Item={"pk": {"S": "after"}})
    assert (200 in statuses) == (disk == "their own")
    assert [each.product.is_ready for each in scene.stateless] == [disk == "their own"] * 4
    assert scene.starts() == [1, 1, 1, 1]


def test_a_node_that_dies_just_after_it_has_joined_is_still_the_same_disk(scene):
    node = scene.nodes[0]
    assert scene.world.run(30.0, lambda: node.has_cluster)
    before = node.product._rollbacks.hello()
    node.end(machine=False)
    assert not node.machine.watermarks.cluster_id
    node.restart()
    scene.wait(3.0)
    after = node.product._rollbacks.hello()
    assert continuity.disk_state(before, after) is continuity.DiskState.RESTARTED


def test_a_lagging_replica_a_power_cut_and_one_old_disk_restart_nothing(scene):
    images = scene.copy_and_go_on()
    lagging, *others = scene.nodes
    lagging.end(machine=True)
    create(scene.cluster, "missed")
    for node in others:
        node.end(machine=True)
    for node in scene.nodes:
        node.restart()
        scene.wait(3.0)
    scene.put_back(images[:1])
    scene.wait(10.0)
    assert lagging.machine.wipes == 1
    assert contents(scene.cluster, "later") == {"lost": 1}
    assert scene.starts() == [1, 1, 1, 1]


@pytest.mark.parametrize("scene", [6], indirect=True)
def test_a_new_table_gets_nothing_from_nodes_with_later_copies_than_the_catalog(scene):
    images = scene.copy_and_go_on()
    put(scene.cluster, "later", **{f"lost{n}": n for n in range(20)})
    view = scene.router.product.catalog.view
    table_id, homes = view.tables["later"].table_id, scene.cluster.homes()
    orphans = {row.group for row in view.partitions(table_id) if homes[row.group] - homes[0]}
    assert orphans
    pairs = zip(scene.nodes, images, images_of(scene.cluster), strict=True)
    scene.put_back([old if node.node_id in homes[0] else new for node, old, new in pairs], "drill")
    create(scene.cluster, "fresh")
    assert contents(scene.cluster, "fresh") == {}
    view = scene.cluster.routers[0].product.catalog.view
    assert view.tables["fresh"].table_id == table_id
    assert orphans.isdisjoint(row.group for row in view.partitions(table_id))


@pytest.mark.parametrize("scene", [4], indirect=True)
def test_a_storage_node_that_kept_running_drops_its_copy_of_the_catalog(scene):
    images = scene.copy_and_go_on()
    (kept,) = (node for node in scene.nodes if CATALOG_GROUP not in node.replicas)
    kept.post(kept.product._cluster.reach)
    scene.wait(1.0)
    assert "later" in kept.product._cluster.view().tables
    # Otherwise the others hear from it that they went back, and suspend themselves.
    kept.product._rollbacks._seen.clear()
    life = kept.life
    for node, image in zip(scene.nodes, images, strict=True):
        if node is not kept:
            roll_back(node, image)
            node.restart()
    scene.wait(8.0)
    assert kept.life == life + 2


@pytest.mark.parametrize("is_first", [True, False], ids=["before the keyring", "after it"])
def test_an_admin_with_another_master_key_does_nothing_until_it_has_the_right_one(scene, is_first):
    right, given = [MasterKey.from_text("r" * 32)], [MasterKey.from_text("w" * 32)]
    own, stray = scene.cluster.admins
    for node in scene.nodes:
        node.encrypts, node.master_keys = True, right.copy
    for process in scene.stateless:
        keys = given if process in (stray, scene.router) else right
        process.options = replace(process.options, access=AccessOptions(master_keys=keys.copy))
    own.is_removed = is_first
    scene.wait(5.0)
    own.end(machine=False)
    call(
        scene.cluster,
        "CreateTable",
        TableName="waiting",
        BillingMode="PAY_PER_REQUEST",
        KeySchema=[{"AttributeName": "pk", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": "pk", "AttributeType": "S"}],
    )
    scene.wait(2 * LEASE_S)
    assert (stray.product.secret_cipher.keyring is None) == is_first
    assert (
        call(scene.cluster, "DescribeTable", TableName="waiting")["Table"]["TableStatus"]
        == "CREATING"
    )
    assert not stray.product.lease.is_held
    assert not stray.product.is_ready
    assert not scene.router.product.is_ready
    assert ["cannot open the keyring" in text for _, text in scene.errors] == [True, True]
    scene.errors.clear()
    given[:] = right
    assert contents(scene.cluster, "waiting") == {}
    scene.wait(3.0)
    assert stray.product.is_ready
    assert scene.router.product.is_ready

"""The cluster version rises only when no older process is left, and then keeps such processes out."""

import asyncio
from contextlib import contextmanager

import pytest
from msgspec import UNSET
from msgspec.structs import replace

from admin.control.upgrading import INTERVAL_S, UPGRADED_S_MIN
from catalog.cluster_version import NEWEST, OLDEST, SETTING, raised
from catalog.rows import SettingRow
from proto.wire import link
from proto.wire.releases import PREVIOUS_RELEASE, RELEASE
from runtime.cluster.catalog import remove, update
from storagenode.assembly import core
from storagenode.encryption.engine import EncryptingEngine
from storagenode.joining import registration
from tests.simulation.clusters.copies import contents, create, put
from tests.simulation.scenes.calm import calm_cluster

MARGIN_S = 3 * INTERVAL_S


@pytest.fixture
def old(monkeypatch):
    """The names of the processes whose next links say that they are of the previous release."""
    names = set()

    def introduced(hello, **own):
        older = {"release": PREVIOUS_RELEASE, "newest": OLDEST}
        return replace(hello, **(older if hello.name in names else own))

    monkeypatch.setattr(link, "replace", introduced)
    return names


@contextmanager
def half_upgraded(directory, old):
    """Yield a cluster that the previous release has founded, whose router is still of that release."""
    with calm_cluster(directory, 0.0) as (world, cluster):
        old.add(cluster.routers[0].name)
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(registration, "raised", lambda _: raised(None, OLDEST))
            create(cluster, "songs")
        yield world, cluster


def on_disk(node):
    return node.product.core.disk.directory.identity.cluster_version


def versions(cluster):
    """Return the version in the catalog, and those on the disks of the nodes that run."""
    on_disks = {on_disk(node) for node in cluster.nodes if node.product is not None}
    return cluster.admins[0].product.catalog.view.cluster_version, on_disks


def restart(process):
    process.end(machine=False)
    process.restart()


def test_a_new_cluster_has_the_newest_version_before_its_first_table(tmp_path):
    with calm_cluster(tmp_path, 0.0) as (world, cluster):
        create(cluster, "songs")
        assert versions(cluster)[0] == NEWEST
        world.run(world.now + 2 * registration.RETRY_S)
        assert versions(cluster) == (NEWEST, {NEWEST})


def test_it_rises_a_minute_after_the_last_older_process_and_then_refuses_it(tmp_path, old, caplog):
    caplog.set_level("INFO", "admin.control.upgrading")
    with half_upgraded(tmp_path, old) as (world, cluster):
        (router,) = cluster.routers
        world.run(world.now + UPGRADED_S_MIN + MARGIN_S)
        assert versions(cluster) == (OLDEST, {OLDEST})

        # A restart of the older router does not end the upgrade.
        router.end(machine=False)
        world.run(world.now + UPGRADED_S_MIN - MARGIN_S)
        router.restart()
        world.run(world.now + 2 * MARGIN_S)
        put(cluster, "songs", one=1)
        assert versions(cluster) == (OLDEST, {OLDEST})

        old.clear()
        restart(router)
        world.run(world.now + UPGRADED_S_MIN - MARGIN_S)
        assert versions(cluster) == (OLDEST, {OLDEST})
        world.run(world.now + 2 * MARGIN_S)
        assert versions(cluster) == (NEWEST, {NEWEST})
        assert contents(cluster, "songs") == {"one": 1}
        assert "refused the" not in caplog.text
        assert f"version is now {NEWEST}. Requests go on, new features work, and" in caplog.text

        old.add(router.name)
        restart(router)
        world.run(world.now + MARGIN_S)
        assert f"refused the router {router.name}: it runs {PREVIOUS_RELEASE}" in caplog.text
        assert not router.product.catalog.is_ready


def test_it_waits_for_a_node_that_is_down_and_a_later_node_adopts_it(tmp_path, old, caplog):
    with half_upgraded(tmp_path, old) as (world, cluster):
        old.clear()
        restart(cluster.routers[0])
        cluster.nodes[2].end(machine=False)
        world.run(world.now + UPGRADED_S_MIN + MARGIN_S)
        assert versions(cluster) == (OLDEST, {OLDEST})
        cluster.nodes[2].restart()
        world.run(world.now + UPGRADED_S_MIN + 2 * MARGIN_S)
        assert versions(cluster) == (NEWEST, {NEWEST})

        old.add("older")
        newer, older = cluster.add_node("newer", "az0"), cluster.add_node("older", "az1")
        world.run(world.now + MARGIN_S)
        assert on_disk(newer) == NEWEST
        assert "refused the storagenode older" in caplog.text
        assert not older.has_cluster


def test_the_catalog_gets_it_only_after_the_nodes(tmp_path, old):
    with half_upgraded(tmp_path, old) as (world, cluster):
        old.clear()
        restart(cluster.routers[0])
        gate = cluster.nodes[2].product.core.peers.gate
        gate.raise_to = lambda version: asyncio.sleep(0)
        world.run(world.now + UPGRADED_S_MIN + MARGIN_S)
        assert versions(cluster) == (OLDEST, {OLDEST, NEWEST})

        # There is no way back now, so the node's restart is not followed by another wait.
        restart(cluster.nodes[2])
        world.run(world.now + 2 * MARGIN_S)
        assert versions(cluster) == (NEWEST, {NEWEST})


def test_leaders_and_disks_get_the_version_and_the_release_that_knows_it(tmp_path, old):
    def known():
        return {
            (each.product.node._context.cluster_version(), each.machine.identity.needs_release)
            for each in cluster.nodes
        }

    with half_upgraded(tmp_path, old) as (world, cluster):
        assert known() == {(OLDEST, PREVIOUS_RELEASE)}
        old.clear()
        restart(cluster.routers[0])
        world.run(world.now + UPGRADED_S_MIN + MARGIN_S)
        assert known() == {(NEWEST, RELEASE)}


@pytest.mark.parametrize("stored", [UNSET, OLDEST - 1])
def test_a_disk_has_the_oldest_version_before_its_engine_is_opened(
    tmp_path, old, monkeypatch, stored
):
    with half_upgraded(tmp_path, old) as (world, cluster):
        node, at_opening = cluster.nodes[0], []
        node.end(machine=True)
        node.machine.identity = replace(node.machine.identity, cluster_version=stored)

        def opening(*arguments):
            at_opening.append(node.machine.identity.cluster_version)
            return EncryptingEngine(*arguments)

        monkeypatch.setattr(core, "EncryptingEngine", opening)
        node.restart()
        world.run(world.now + MARGIN_S)
        assert at_opening == [OLDEST]


@pytest.mark.parametrize("stored", [None, OLDEST - 1])
def test_a_lower_version_becomes_the_oldest_although_the_newest_must_wait(tmp_path, old, stored):
    """A catalog has one after a stop on an older release, or when it comes back from a copy."""
    with half_upgraded(tmp_path, old) as (world, cluster):
        (admin,), gate = cluster.admins, cluster.nodes[0].product.core.peers.gate
        cluster.nodes[2].end(machine=False)
        world.run(world.now + MARGIN_S)
        gate.version = 1  # as in a node of the previous release, whose upgrade has not ended
        catalog = admin.product.catalog
        row = catalog.view.settings[SETTING]
        lower = SettingRow(SETTING, {"value": stored}, row.version + 1)
        writing = admin.loop.create_task(catalog.write([update(lower) if stored else remove(row)]))
        world.run(world.now + MARGIN_S)
        writing.result()
        assert (catalog.view.cluster_version, gate.version) == (OLDEST, OLDEST)

"""A catalog goes back to before a recovery window or a table. What it has missed may be the last copy."""

import pytest

from catalog.backups import times
from catalog.rows import CATALOG_GROUP
from raft.turns import Turns
from runtime.objects.memory import MemoryStore
from runtime.objects.store import StoreRefused, StoreUnavailable
from tests.simulation.clusters.clients import definition
from tests.simulation.clusters.copies import images_of, replace_disks
from tests.simulation.groups.recovery.operator import Operator
from tests.simulation.patching import mutated
from tests.simulation.scenes.strong_tables.conversions import TABLE
from tests.simulation.scenes.strong_tables.test_last_copies import scene
from tests.simulation.strong.installation import A, B

OWN = f"{B}/"


@pytest.fixture
def it():
    """The scene's table in A only stands by. These tests have one of its name in B, with three encrypted disks."""
    with scene(nodes={B: 3}) as found:
        yield found


def create(it):
    it.regions.create(B, definition(TABLE, 2, has_indexes=False))


def back_up(it):
    """Give the table an `ArchiveRow`, though its recovery may be off."""
    made = it.regions.must(B, "CreateBackup", TableName=TABLE, BackupName="one")
    it.regions.run(10.0)
    it.regions.must(B, "DeleteBackup", BackupArn=made["BackupDetails"]["BackupArn"])
    it.regions.run(10.0)


def set_back(it, way):
    """Return a function that takes B back to now."""
    if way == "recover":
        it.at[B].switch_a_node_off()
        return it.at[B].recover
    cluster = it.regions.clusters[B]
    images = images_of(cluster)

    def go_back():
        replace_disks(cluster, images)
        it.at[B].restart_all()
        it.at[B].await_admin()

    return go_back


def archived(it):
    return [key for key in it.keys(OWN) if "/tables/" in key or "/archives/" in key]


def restored_elsewhere(it, name):
    it.at[A].key_file[1:] = it.at[B].key_file
    prefix = "/".join(archived(it)[0].split("/")[:2])
    return it.restored(A, name, "--from", prefix, "--without-protection")


@pytest.mark.parametrize("way", ["recover", "older directories"])
@pytest.mark.parametrize("before", ["no row", "a backup", "switched off", "on"])
def test_a_table_gets_back_the_window_that_its_catalog_has_missed(it, way, before):
    create(it)
    if before == "a backup":
        back_up(it)
    elif before != "no row":
        it.switch_recovery(B, is_on=True)
        it.write(B)
        it.switch_recovery(B, is_on=before == "on")
        it.regions.run(5.0)
    go_back = set_back(it, way)
    if before == "on":
        admin = it.regions.clusters[B].admins[0]
        table_id = it.regions.clusters[B].view.tables[TABLE].table_id
        it.regions.in_admin(admin, admin.product.backups.reconciler.begin_anew(table_id, "a gap"))
    else:
        it.switch_recovery(B, is_on=True)
    it.write(B)  # with a node away, the window can take seconds to begin
    lost_s = it.write(B, "lost", "secret")
    it.regions.run(3.0)
    go_back()
    it.regions.run(20.0)
    later_s = it.write(B, "later")
    it.restart_admins()
    assert it.restored(B, "lost", "--time", str(lost_s)) == {"lost", "secret"}
    assert it.restored(B, "later", "--time", str(later_s)) == {"later"}
    it.regions.run(10.0)  # the restored tables make their first copies
    assert not it.at[B].quorate("backups", "verify", patience_s=100).code
    assert it.erase(B, "secret").shown["erasures"]
    assert it.restored(B, "erased", "--time", str(lost_s)) == {"lost"}
    it.switch_recovery(B, is_on=False)
    it.restart_admins()
    assert not it.keys(it.regions.clusters[B].view.tables[TABLE].uuid)


def test_a_window_that_was_switched_off_stays_off_while_its_listing_cannot_be_deleted(it):
    async def refuse(*_):
        raise StoreRefused("no deletes")

    create(it)
    it.switch_recovery(B, is_on=True)
    it.write(B, "old")
    with mutated([(MemoryStore, "delete", refuse)]):
        it.switch_recovery(B, is_on=False)
        it.restart_admins()
        assert [key for key in archived(it) if "/archives/" in key]
    it.restart_admins()
    assert not archived(it)


def test_a_window_that_no_table_can_take_stays_for_its_period(it):
    create(it)
    back_up(it)
    go_back = set_back(it, "recover")
    it.switch_recovery(B, is_on=True)
    it.write(B, "lost")

    async def away(*_):
        raise StoreUnavailable("the test holds it")

    with mutated([(MemoryStore, "get", away)]):
        go_back()
        it.delete(B)
    it.restart_admins()
    assert restored_elsewhere(it, "kept") == {"lost"}
    with mutated([(times, "MS_PER_DAY", 1)]):
        it.restart_admins()
    assert not archived(it)


def test_a_table_that_the_catalog_has_missed_goes_only_with_consent_and_leaves_its_window(it):
    cluster = it.regions.clusters[B]
    it.at[B].await_all_copies()
    keeper, *others = sorted(
        cluster.nodes, key=lambda n: n.replicas[CATALOG_GROUP].status.is_leading
    )
    own, step = keeper.replicas[CATALOG_GROUP].replica_id, Turns._step

    def step_or_drop(turns, replica, node, message):
        if (message.group, message.target) != (CATALOG_GROUP, own):
            step(turns, replica, node, message)

    with mutated([(Turns, "_step", step_or_drop)]):
        it.regions.run(10.0)
        create(it)
        it.switch_recovery(B, is_on=True)
        it.write(B, "new", "secret")
        assert it.erase(B, "secret").shown["erasures"][0]["deleted"] == 1
        it.regions.run(3.0)
        for node in cluster.nodes:
            node.end(machine=True)
    command = Operator(cluster)
    it.regions.network.place([command], B)
    command.lost, command.discards_unknown = {node.node_id for node in others}, False
    for node in others:
        node.machine.wipe()
    it.at[B].restart_all()
    command.start()
    it.regions.until(lambda: command.outcome is not None)
    command.end(machine=False)
    assert "or give --discard-unknown" in command.outcome
    assert any("LAST COPY" in line for line in command.lines)
    it.regions.run(30.0)
    assert sum(r.item_count for group, r in keeper.replicas.items() if group != CATALOG_GROUP) == 1

    command.discards_unknown = True
    command.recover()
    it.restart_admins()
    assert TABLE not in cluster.view.tables
    assert restored_elsewhere(it, "kept") == {"new"}

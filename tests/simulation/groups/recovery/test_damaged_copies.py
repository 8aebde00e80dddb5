"""The only copy of a partition is damaged. The manual's steps lead to a whole cluster, and to the table's items."""

from contextlib import contextmanager

import pytest

from admin.control.backups import cuts
from catalog.backups.rows import RestoreRow
from datamodel.items.key_encoding import index_of_key
from storagenode.engines.engine import data_range
from tests.simulation.clusters.copies import put
from tests.simulation.groups.recovery.operator import Operator, lose_and_recover
from tests.simulation.groups.recovery.scenes import await_whole, view_of
from tests.simulation.scenes.clocks.site import TABLE, shop
from tests.support.memory_engine import MemoryEngine


def damage_and_recover(site, *, of_index=False):
    """Damage a record on the first node, and lose the other disks. Return the damaged replica and the plan."""
    keeper, *victims = site.nodes
    for node in victims:
        node.end(machine=True)
    machine = keeper.machine
    replica = next(
        each
        for _, each in site.replicas()
        if bool(index_of_key(each.start)) == of_index and each.item_count
    )
    key, record = next(iter(machine.engine.raw(*data_range(replica.start, replica.end))))
    wrong = record[:-1] + bytes([record[-1] ^ 1])
    machine.store.settle(machine.store.written)
    MemoryEngine.write(machine.engine, [(key, wrong)])
    machine.store.durable[key] = machine.flipped[key] = wrong
    machine.was_damaged = site.world.has_broken_disks = True
    keeper.run(lambda: replica.fail("a checksum is wrong"))
    return replica, lose_and_recover(site.cluster, victims)


@contextmanager
def damaged_table():
    """Yield a recovered site, its damaged replica, and the command that discards that."""
    with shop(partitions=2) as site:
        site.write(20)
        replica, plan = damage_and_recover(site)
        assert [each.held.partition.group for each in plan.damaged] == [replica.group_id]
        site.wait(10.0)
        command = Operator(site.cluster)
        command.lost, command.discards_damaged = plan.given_up, True
        yield site, replica, command


def latest_restorable_s(site):
    found = site.call("DescribeContinuousBackups", TableName=TABLE)["ContinuousBackupsDescription"]
    return found["PointInTimeRecoveryDescription"]["LatestRestorableDateTime"]


def test_the_table_is_restored_and_serves_again_once_the_copy_is_discarded():
    with damaged_table() as (site, replica, command):
        at_s, lost = latest_restorable_s(site), replica.item_count
        restore = "restore", "--table", TABLE, "--to", "new", "--time", str(at_s)
        assert (result := site.quorate(*restore, patience_s=60)).code == 0, result
        assert site.keys_in("new") == site.written
        command.recover()
        await_whole(site.cluster)
        assert len(site.written - site.keys_in(TABLE)) == lost
        assert site.restore(at_s) == site.written
        put(site.cluster, TABLE, **dict.fromkeys(sorted(site.written), 1))
        assert site.restore() == site.written


def test_a_deletion_that_waits_for_the_partition_ends_once_the_copy_is_discarded():
    with damaged_table() as (site, _, command):
        site.call("DeleteTable", TableName=TABLE)
        site.wait(5.0)
        assert TABLE in site.tables()
        command.recover()
        await_whole(site.cluster)
        assert not site.tables()


@pytest.mark.parametrize("discards", [False, True])
def test_a_restore_of_the_present_fails_and_gives_no_table_that_lacks_items(discards, monkeypatch):
    monkeypatch.setattr(cuts, "TIMEOUT_S", 600.0 if discards else 10.0)
    with damaged_table() as (site, _, command):
        names = {"SourceTableName": TABLE, "TargetTableName": "new"}
        site.call("RestoreTableToPointInTime", UseLatestRestorableTime=True, **names)
        if discards:
            site.wait(60.0)
            command.recover()
        site.until(lambda: "new" in site.tables(), "restore-goes-on")
        (row,) = view_of(site.cluster).rows(RestoreRow).values()
        assert ("has a gap" if discards else "It can be restored to") in row.failure


def test_a_partition_of_an_index_is_filled_again_from_its_table():
    with shop() as site:
        index = {
            "IndexName": "by-until",
            "KeySchema": [{"AttributeName": "until", "KeyType": "HASH"}],
            "Projection": {"ProjectionType": "KEYS_ONLY"},
        }
        site.call(
            "UpdateTable",
            TableName=TABLE,
            AttributeDefinitions=[{"AttributeName": "until", "AttributeType": "N"}],
            GlobalSecondaryIndexUpdates=[{"Create": index}],
        )
        site.write()
        await_whole(site.cluster)
        replica, plan = damage_and_recover(site, of_index=True)
        assert [hole.row.group for hole in plan.holes] == [replica.group_id]
        await_whole(site.cluster)
        site.write()
        entries = site.call("Scan", TableName=TABLE, IndexName="by-until")["Items"]
        assert {each["pk"]["S"] for each in entries} == site.written


def test_the_other_partitions_of_its_shared_group_keep_the_writes_in_their_log():
    with shop() as site:
        site.create("other")
        site.write()
        site.wait(5.0)
        (row,) = view_of(site.cluster).partitions(site.id_of("other"))
        site.nodes.sort(key=lambda node: node.replicas[row.group].status.is_leading)
        keeper, third, _ = site.nodes
        homes = {each.status.group.home for node, each in site.replicas() if node is keeper}
        assert homes == {keeper.replicas[row.group].status.group.home} != {None}
        third.end(machine=True)
        put(site.cluster, "other", last=1)
        assert not keeper.replicas[row.group].item_count
        damage_and_recover(site)
        assert site.keys_in("other") == {"last"}

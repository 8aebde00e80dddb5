"""Replicas of a global table come and go at awkward moments."""

import asyncio
from contextlib import asynccontextmanager

import pytest

from admin.control.regions.known import RegionRefused, accept_loss, remove_region
from admin.control.tables import region_jobs
from catalog.global_tables.members import State
from catalog.global_tables.membership import other_members
from catalog.global_tables.waiting import waiting_reason
from router.regions.service import RegionService
from tests.conformance.tables import create_request
from tests.local.database import HERE, STREAM, THERE, Refused, on_loop, started
from tests.local.encryption.locked_tables.keyed import encrypted, new_key, switch, until

FAR = "ap-south-1"


def gate(monkeypatch, method):
    """Return an event, set at first. Calls of a method from other regions wait while it is not."""
    real, is_open = getattr(RegionService, method), asyncio.Event()

    async def gated(*arguments):
        await is_open.wait()
        return await real(*arguments)

    monkeypatch.setattr(RegionService, method, gated)
    is_open.set()
    return is_open


@asynccontextmanager
async def with_item(*regions):
    async with started(f"--regions={','.join((HERE, THERE, *regions))}") as database:
        await database.create(**STREAM)
        await database.put("a")
        yield database


async def order(database, region, change, other, **members):
    updates = [{change: {"RegionName": other, **members}}]
    await database.on_table("UpdateTable", region, ReplicaUpdates=updates)


def is_regional(view):
    return view.tables["items"].replication is None and not view.jobs


def is_deleted(view):
    return "items" not in view.tables


def is_filling(view):
    return "items" in view.tables and view.tables["items"].awaits_copy


@on_loop
async def test_both_regions_delete_their_tables_at_once():
    async with with_item() as database:
        await database.replicate()
        await asyncio.gather(*(database.on_table("DeleteTable", each) for each in (HERE, THERE)))
        for region in (HERE, THERE):
            await until(database, is_deleted, region)


@on_loop
async def test_regions_that_drop_each_other_keep_their_tables_with_all_writes(monkeypatch):
    news, changes = gate(monkeypatch, "Exchange"), gate(monkeypatch, "Apply")
    async with with_item() as database:
        await database.replicate()
        monkeypatch.setattr("router.tables.management.HOLD_S", 0.0)
        news.clear()
        changes.clear()
        for region, other in ((HERE, THERE), (THERE, HERE)):
            await database.put(region, region)
            await order(database, region, "Delete", other)
        news.set()
        for region in (HERE, THERE):
            await until(database, is_regional, region)
            assert await database.keys(region) == ["a", THERE, HERE]


@on_loop
async def test_the_last_source_leaves_only_after_it_has_filled_a_new_replica(monkeypatch):
    pulls = gate(monkeypatch, "Pull")
    async with with_item(FAR) as database:
        await database.replicate()
        pulls.clear()
        await order(database, THERE, "Create", FAR)
        await until(database, is_filling, FAR)
        await remove_region(database.router(FAR).catalog, FAR, THERE, lambda: 5, is_gone=True)
        await until(database, lambda view: view.tables["items"].replication.peers == [FAR])
        deletion = asyncio.ensure_future(database.on_table("DeleteTable"))
        await until(
            database, lambda v: other_members(v.tables["items"].replication, State.LEAVING), FAR
        )
        await until(database, is_regional, THERE)
        pulls.set()
        await deletion
        await until(database, is_regional, FAR)
        assert await database.keys(FAR) == ["a"]


@pytest.mark.parametrize(("region", "removed"), [(HERE, THERE), (THERE, HERE)])
@on_loop
async def test_an_unfilled_replica_serves_only_when_its_loss_is_accepted(
    monkeypatch, region, removed
):
    gate(monkeypatch, "Pull").clear()
    async with with_item() as database:
        await order(database, HERE, "Create", THERE)
        await until(database, is_filling, THERE)
        there = database.router(THERE).catalog
        with pytest.raises(RegionRefused, match=f"can still be filled from {HERE}"):
            await accept_loss(there, "items", lambda: 5)
        catalog = database.router(region).catalog
        await remove_region(catalog, region, removed, lambda: 5, is_gone=True)
        await until(database, lambda view: not view.jobs, THERE)
        with pytest.raises(Refused, match="ResourceNotFound"):
            await database.keys(THERE)
        with pytest.raises(Refused, match="Table"):
            await database.on_table("CreateBackup", THERE, BackupName="part")
        assert await accept_loss(there, "items", lambda: 6)
        assert (await database.keys(), await database.keys(THERE)) == (["a"], [])
        with pytest.raises(RegionRefused, match="no replica of 'items' that refuses"):
            await accept_loss(there, "items", lambda: 7)


@pytest.mark.parametrize("is_all_sent", [True, False])
@pytest.mark.parametrize("locked", [HERE, THERE])
@on_loop
async def test_a_locked_key_on_either_side_holds_up_a_deletion_until_a_repair_is_possible(
    monkeypatch, locked, is_all_sent
):
    """An empty backlog is no proof that the other replica has everything."""
    monkeypatch.setattr(region_jobs, "QUIET_WAIT_S", 0.0)
    gate(monkeypatch, "Apply").clear()
    async with started(f"--regions={HERE},{THERE}") as database:
        keys = {region: await new_key(database, region) for region in (HERE, THERE)}
        await database.create(**encrypted(keys[HERE]))
        await database.put("a")
        await order(database, HERE, "Create", THERE, KMSMasterKeyId=keys[THERE])
        await until(database, lambda view: not view.jobs)
        if not is_all_sent:
            await database.put("b")
        await switch(database, keys[locked], is_on=False, region=locked)
        deletion = asyncio.ensure_future(database.on_table("DeleteTable"))
        await until(database, lambda v: "KMS key" in "".join(map(waiting_reason, v.jobs.values())))
        assert not is_deleted(database.router(HERE).catalog.view)
        await database.call("KMS.EnableKey", locked, KeyId=keys[locked])
        await until(database, is_deleted)
        await deletion
        await until(database, lambda v: is_regional(v) and not v.tables["items"].key_refusal, THERE)
        assert await database.keys(THERE) == (["a"] if is_all_sent else ["a", "b"])


@on_loop
async def test_a_table_of_version_2017_hands_its_writes_over_before_it_leaves(monkeypatch):
    gate(monkeypatch, "Apply").clear()
    async with started(f"--regions={HERE},{THERE}") as database:
        for region in (HERE, THERE):
            await database.call("CreateTable", region, **create_request("items", "S", **STREAM))
        group = [{"RegionName": HERE}, {"RegionName": THERE}]
        await database.call("CreateGlobalTable", GlobalTableName="items", ReplicationGroup=group)
        await until(database, lambda view: not view.jobs)
        await database.put("last")
        updates = [{"Delete": {"RegionName": HERE}}]
        await database.call("UpdateGlobalTable", GlobalTableName="items", ReplicaUpdates=updates)
        await until(database, is_regional)
        assert await database.keys() == await database.keys(THERE) == ["last"]


@on_loop
async def test_a_table_becomes_strong_after_its_replica_has_gone():
    async with with_item(FAR) as database:
        await database.replicate()
        await order(database, HERE, "Delete", THERE)
        await until(database, lambda view: view.tables["items"].status == "ACTIVE")
        updates = [{"Create": {"RegionName": each}} for each in (THERE, FAR)]
        await database.on_table(
            "UpdateTable", MultiRegionConsistency="STRONG", ReplicaUpdates=updates
        )
        await until(database, lambda v: not is_deleted(v) and v.tables["items"].serves_items, THERE)
        assert await database.keys(THERE, ConsistentRead=True) == ["a"]

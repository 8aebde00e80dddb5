"""Operations on a table whose conversion stands still, and on a replica whose stretch row is gone."""

import asyncio

import pytest

from admin.control.strong_tables.members import MemberReconciler
from catalog.job_kinds import BULK_PUT, MAKE_STRONG
from catalog.strong_tables.settings import belong_together
from runtime.cluster.catalog import CatalogUnavailable, insert, remove
from runtime.cluster.new_tables import with_secret
from tests.local.database import STREAM, Refused, on_loop
from tests.local.strong_tables.in_process import make_strong, three_regions
from tests.support.strong_tables import ACTIVE_S, HERE, THERE, THIRD, strong_request

ENDING = {"ReplicaUpdates": [{"Delete": {"RegionName": region}} for region in (THERE, THIRD)]}
EXPIRY = {"TimeToLiveSpecification": {"Enabled": True, "AttributeName": "t"}}
CHANGES = (
    ("UpdateTable", {"TableClass": "STANDARD_INFREQUENT_ACCESS"}),
    ("UpdateTable", STREAM),
    ("UpdateTimeToLive", EXPIRY),
    ("DeleteTable", {}),
)


async def described(db, region=HERE):
    return (await db.on_table("DescribeTable", region))["Table"]


def pause(monkeypatch, db, region):
    """Keep a region's admin from acting on what stretch rows want of it."""
    reconcilers = db._instance.regions[region].admin._reconcilers
    (paused,) = (each for each in reconcilers if isinstance(each, MemberReconciler))
    monkeypatch.setattr(paused, "reconcile", lambda: asyncio.sleep(0))


async def check_is_in_use(db):
    for operation, members in CHANGES:
        with pytest.raises(Refused, match="ResourceInUseException"):
            await db.on_table(operation, **members)
    with pytest.raises(Refused, match="ResourceInUseException"):
        await db.call("UpdateTable", **strong_request("items"))
    assert (await described(db))["TableStatus"] == "UPDATING"


@on_loop
async def test_a_conversion_that_waits_for_a_region_takes_no_changes_but_can_be_given_up(
    monkeypatch,
):
    async with three_regions() as db:
        await db.create()
        await db.put("a")
        pause(monkeypatch, db, THIRD)
        await db.call("UpdateTable", **strong_request("items"))
        await check_is_in_use(db)
        await db.on_table("UpdateTable", DeletionProtectionEnabled=True)
        with pytest.raises(Refused, match="only one table replica"):
            await db.on_table("UpdateTable", ReplicaUpdates=ENDING["ReplicaUpdates"][:1])
        answer = (await db.on_table("UpdateTable", **ENDING))["TableDescription"]
        assert {each["ReplicaStatus"] for each in answer["Replicas"]} == {"DELETING"}
        async with asyncio.timeout(ACTIVE_S):
            while (table := await described(db))["TableStatus"] != "ACTIVE":  # noqa: ASYNC110
                await asyncio.sleep(0.005)
        assert "MultiRegionConsistency" not in table
        assert table["DeletionProtectionEnabled"]
        assert await db.keys(ConsistentRead=True) == ["a"]


@on_loop
async def test_a_table_is_in_use_as_soon_as_its_stretch_row_is_leaving(monkeypatch):
    async with three_regions() as db:
        await db.create()
        await make_strong(db)
        pause(monkeypatch, db, HERE)
        await db.on_table("UpdateTable", **ENDING)
        for operation, members in (*CHANGES, ("UpdateTable", ENDING)):
            with pytest.raises(Refused, match="ResourceInUseException"):
                await db.on_table(operation, **members)
        assert (await described(db))["TableStatus"] == "UPDATING"


@on_loop
async def test_a_replica_without_a_stretch_row_is_described_and_can_be_deleted():
    async with three_regions() as db:
        await db.create()
        await make_strong(db)
        assert await db.router(HERE).catalog.wait_for(
            lambda view: not any(map(MAKE_STRONG.matches, view.jobs.values())), 60
        )
        catalog = db.router(THERE).services.stretch.catalog

        async def plan():
            return [remove(await catalog.fetch_table("items"))], None

        await catalog.change(plan, attempts=10)
        assert (await described(db, THERE))["MultiRegionConsistency"] == "STRONG"
        with pytest.raises(Refused, match="does not have the strong table items"):
            await db.on_table("UpdateTimeToLive", THERE, **EXPIRY)
        await db.on_table("UpdateTable", THERE, DeletionProtectionEnabled=True)
        with pytest.raises(Refused, match="protected against deletion"):
            await db.on_table("DeleteTable", THERE)
        await db.on_table("UpdateTable", THERE, DeletionProtectionEnabled=False)
        await db.on_table("DeleteTable", THERE)
        assert await db.router(THERE).catalog.wait_for(lambda view: "items" not in view.tables, 60)
        assert (await db.call("ListTables", THIRD))["TableNames"] == ["items"]


@on_loop
async def test_the_secret_reaches_all_rows():
    async with three_regions() as db:
        await db.create()
        catalogs = [db.router(each).catalog for each in (HERE, THERE, THIRD)]
        catalogs.append(db.router(HERE).services.stretch.catalog)
        await make_strong(db)
        rows = [await each.fetch_table("items") for each in catalogs]
        (secret,) = {each.key_schema.secret for each in rows}
        assert secret
        assert belong_together(rows[1], rows[3])
        assert not belong_together(with_secret(rows[1], b""), rows[3])


@on_loop
async def test_a_bulk_put_keeps_a_table_regional():
    async with three_regions() as db:
        await db.create()
        # Nothing may work on the job that is made up here.
        await db._instance.regions[HERE].admin._runner.stop()
        catalog = db.router(HERE).catalog
        table = catalog.view.tables["items"]
        job = BULK_PUT.new((table.table_id,), table.name, table.table_id, 1)
        await catalog.write([insert(job)])
        with pytest.raises(Refused, match="ResourceInUse"):
            await db.call("UpdateTable", **strong_request("items"))
        await catalog.write([remove(job)])
        await db.call("UpdateTable", **strong_request("items"))


@on_loop
async def test_without_the_stretch_cluster_a_replica_is_described_but_never_taken_for_lost(
    monkeypatch,
):
    async with three_regions() as db:
        await db.create()
        await make_strong(db)

        async def unanswered(*_):
            raise CatalogUnavailable

        monkeypatch.setattr(db.router(THERE).services.stretch.catalog, "fetch_table", unanswered)
        table, *refusals = await asyncio.gather(
            described(db, THERE),
            db.on_table("DeleteTable", THERE),
            db.on_table("UpdateTimeToLive", THERE, **EXPIRY),
            return_exceptions=True,
        )
        assert (table["TableStatus"], table["MultiRegionConsistency"]) == ("ACTIVE", "STRONG")
        assert ["ServiceUnavailable" in str(each) for each in refusals] == [True, True], refusals

"""A time is offered only when the admin has read it back: other stores, refused deletes, idle tables."""

import pytest

from admin.control.backups import cuts
from catalog.backups.rows import Moment, RestoreRow
from catalog.backups.times import restorable
from router.tables import management
from runtime.archive import listing
from runtime.archive.erasures import NOTHING_ERASED
from runtime.objects.memory import MemoryStore
from runtime.objects.store import StoreRefused
from storagenode.workers.archive.uploads import Uploads
from tests.conformance.tables import create_request
from tests.local.backups.operators import operated
from tests.local.backups.test_archives import (
    a_moment,
    admin_of,
    archive_of,
    metric,
    passes_until,
    restored,
    switch,
    take_away,
)
from tests.local.database import HERE, on_loop, started

RECOVERY = {"PointInTimeRecoverySpecification": {"PointInTimeRecoveryEnabled": True}}


@pytest.fixture
def nodes(monkeypatch):
    """The `Uploads` of the storage nodes that start in the test. Setting their `store` mounts another one."""
    made, create = [], Uploads.__init__

    def creating(self, *arguments):
        create(self, *arguments)
        made.append(self)

    monkeypatch.setattr(Uploads, "__init__", creating)
    return made


def answer_at_once(monkeypatch):
    """`quorate local` holds an answer back until its work is done, which here it never is."""
    monkeypatch.setattr(management, "HOLD_S", 0)


def latest_us(db):
    return max((window.latest_us for window in archive_of(db).windows), default=0)


async def rounds(db, count, apart_s=5):
    for _ in range(count):
        await db.advance(apart_s)


def record_writes(monkeypatch, store):
    keys, put = [], store.put

    async def putting(key, data):
        keys.append(key)
        await put(key, data)

    monkeypatch.setattr(store, "put", putting)
    return keys


def refuse(monkeypatch, store, call):
    async def refusing(*_):
        raise StoreRefused("403 AccessDenied")

    monkeypatch.setattr(store, call, refusing)


@on_loop
async def test_a_node_without_its_share_keeps_its_changes_until_that_is_mounted(monkeypatch, nodes):
    async with started() as db:
        nodes[0].store = own_disk = MemoryStore()
        await db.create()
        await db.put("a")
        answer_at_once(monkeypatch)
        await switch(db, True)
        await db.put("b")
        await rounds(db, 3, 100)
        assert latest_us(db) == 0
        assert "does not see the admin's backup store" in archive_of(db).trouble
        assert own_disk.content == {}
        nodes[0].store = db.archive_store
        assert await restored(db) == "ab"
        assert metric(db, "quorate_admin_archive_gaps_total") == 0


@on_loop
async def test_a_node_that_loses_its_share_later_keeps_its_changes_too(nodes):
    async with started() as db:
        await db.create()
        await switch(db, True)
        await db.put("a")
        await a_moment(db)
        nodes[0].store = own_disk = MemoryStore()
        await db.put("b")
        await rounds(db, 3, 100)
        assert "does not see the admin's backup store" in archive_of(db).trouble
        assert own_disk.content == {}
        nodes[0].store = db.archive_store
        assert await restored(db) == "ab"
        assert metric(db, "quorate_admin_archive_gaps_total") == 0


@on_loop
async def test_changes_that_the_admin_cannot_see_are_not_offered_and_end_the_window(nodes):
    async with started() as db:
        await db.create()
        await db.put("a")
        await switch(db, True)
        before = await a_moment(db)
        nodes[0].store = stale_copy = MemoryStore()
        stale_copy.content.update(db.archive_store.content)
        await db.put("b")
        written_us = db.now() * 1e6
        await rounds(db, 2)
        assert "the admin cannot read back" in archive_of(db).trouble
        # Later changes arrive again, but behind a hole.
        nodes[0].store = db.archive_store
        await db.put("c")
        await rounds(db, 2)
        assert latest_us(db) < written_us
        await db.advance(120)
        assert metric(db, "quorate_admin_archive_gaps_total") == 1
        assert (await restored(db, before), await restored(db)) == ("a", "abc")


@pytest.mark.parametrize("kind", ["parts", "bases"])
@on_loop
async def test_a_base_copy_counts_only_if_the_store_has_it(kind, monkeypatch):
    async with started() as db:
        put = db.archive_store.put

        async def losing(key, data):
            if f"/{kind}/" not in key:
                await put(key, data)

        monkeypatch.setattr(db.archive_store, "put", losing)
        await db.create()
        await db.put("a")
        answer_at_once(monkeypatch)
        await switch(db, True)
        await passes_until(db, lambda: archive_of(db).trouble or latest_us(db))
        assert latest_us(db) == 0
        assert f"/{kind}/" in archive_of(db).trouble


@pytest.mark.parametrize("fault", ["emptied", "unreadable"])
@on_loop
async def test_an_idle_table_stands_still_when_the_store_no_longer_gives_it(fault, monkeypatch):
    async with started() as db:
        await db.create()
        await switch(db, True)
        await rounds(db, 2)
        if fault == "emptied":
            db.archive_store.content.clear()
        else:
            refuse(monkeypatch, db.archive_store, "get")
        before_us = db.now() * 1e6
        await rounds(db, 2)
        assert latest_us(db) < before_us
        assert archive_of(db).trouble


@on_loop
async def test_a_store_that_refuses_deletes_holds_nothing_up(monkeypatch):
    async with started() as db:
        content = db.archive_store.content
        await db.create()
        await switch(db, True)
        with monkeypatch.context() as patch:
            refuse(patch, db.archive_store, "delete")
            for key in "abcde":
                await db.put(key)
                written_us = db.now() * 1e6
                await db.advance(5)
                assert (archive_of(db).trouble, latest_us(db) > written_us) == ("", True)
            await db.on_table("CreateBackup", BackupName="made")
            assert await restored(db) == "abcde"
            assert metric(db, "quorate_admin_archive_delete_failures_total") >= 1
        assert sum("/progress/" in key for key in content) > 5
        await rounds(db, 2, 3600)
        assert sum("/progress/" in key for key in content) == 2


@on_loop
async def test_the_latest_time_never_lacks_writes_without_a_word(monkeypatch):
    monkeypatch.setattr(cuts, "LATEST_TIMEOUT_S", 0)
    async with started() as db:
        admin = admin_of(db)
        await db.create()
        await db.put("a")
        await switch(db, True)
        await a_moment(db)
        take_away(monkeypatch, db.archive_store)
        answer_at_once(monkeypatch)
        await db.put("b")
        await db.call(
            "RestoreTableToPointInTime",
            SourceTableName="items",
            TargetTableName="copy",
            UseLatestRestorableTime=True,
        )
        lossy = Moment(archive_of(db).table_id, accepts_loss=True)
        lossy = await admin.backups.cuts.fix(lossy, int(db.now() * 1000) - 1)
        await db.advance(601)
        await passes_until(db, lambda: not admin.catalog.view.jobs)
        (row,) = admin.catalog.view.rows(RestoreRow).values()
        assert row.status == "FAILED"
        assert "no route. It can be restored to 20" in row.failure
        assert "has not archived them" in (await admin.backups.cuts.plan(lossy)).losses[0]


@on_loop
async def test_an_idle_table_moves_on_without_writes(monkeypatch):
    async with started() as db:
        await db.create()
        await switch(db, True)
        await db.put("a")
        await rounds(db, 3, 1)
        await db.advance(0)
        written = record_writes(monkeypatch, db.archive_store)
        await rounds(db, 8, 2)
        at = db.now()
        await rounds(db, 7, 2)
        assert written == []
        assert restorable(archive_of(db), int(db.now() * 1000)).latest_ms > at * 1000
        assert await restored(db, at) == "a"
        await db.advance(0)
        written.clear()  # the store has heard of the restored table
        await rounds(db, 3, 20)  # one step of a minute would be a leap, which the store is told of
        assert [key.rpartition("/")[2] for key in written] == ["idle"]


@on_loop
async def test_older_progress_does_not_stand_in_for_an_idle_time():
    async with started() as db:
        await db.create()
        await switch(db, True)
        await rounds(db, 2)
        content = db.archive_store.content
        older = {key: data for key, data in content.items() if "/progress/" in key}
        await db.put("a")
        await rounds(db, 3)
        row = archive_of(db)
        for key in [key for key in content if "/progress/" in key]:
            del content[key]
        content.update(older)
        moment = Moment(row.table_id, latest_us(db), row.windows[-1].folder)
        assert (await admin_of(db).backups.cuts.plan(moment)).losses


@on_loop
async def test_the_store_alone_has_an_idle_table_as_far_as_a_busy_one():
    async with started() as db:
        await db.create()
        await db.put("a")
        await db.call("CreateTable", **create_request("busy", "S"))
        for name in ("items", "busy"):
            await db.call("UpdateContinuousBackups", TableName=name, **RECOVERY)
        await rounds(db, 3)
        await db.call("PutItem", TableName="busy", Item={"pk": {"S": "b"}})
        written_us = int(db.now() * 1e6)
        await rounds(db, 2)
        (prefix,) = await listing.store_prefixes(db.archive_store, HERE)
        found = await listing.archives(db.archive_store, prefix, pytest.fail)
        assert len(found) == 2
        for listed in found:
            window = listed.row.windows[-1]
            assert window.latest_us > written_us
            moment = Moment(0, window.latest_us, window.folder)
            assert (
                len(
                    [each async for each in admin_of(db).backups.cuts.items(moment, NOTHING_ERASED)]
                )
                == 1
            )


@on_loop
async def test_a_lost_cluster_whose_newest_progress_is_damaged_is_restored_only_with_consent(
    tmp_path,
):
    async with operated(tmp_path) as lost:
        await lost.call("CreateTable", **create_request("orders", "S"))
        await lost.call("UpdateContinuousBackups", TableName="orders", **RECOVERY)
        for key in "ab":
            await lost.put("orders", key)
            await lost.done("backup", f"with-{key}")
    newest = max(tmp_path.glob("**/progress/*"))
    newest.write_bytes(newest.read_bytes()[:-1])
    async with operated(tmp_path) as new:
        for what in (("--latest",), ("--table", "orders")):
            assert f"{newest.name} is damaged" in await new.refused(
                "restore", "--from", lost.store_prefix, *what
            )
        await new.quorate(
            "restore", "--from", lost.store_prefix, "--table", "orders", "--accept-loss"
        )
        assert "a" in await new.keys("orders")

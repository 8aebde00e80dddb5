"""`quorate backups verify`, the verifications that the admin makes by itself, and where their failures show."""

import asyncio

import pytest

from admin.control.cluster_backups import holdings, verification_schedule
from admin.control.cluster_backups.verifying import Verifier
from catalog.backups.verifications import VerificationRow
from cli.operating.status import render_status
from proto import admin_pb2
from runtime.archive.formats import Part, decode_document, encode_document
from runtime.objects.memory import MemoryStore
from tests.local.backups.operators import operated, table_names
from tests.local.backups.test_archives import (
    DAY,
    admin_of,
    archive_of,
    metric,
    passes_until,
    restored,
    switch,
    take_away,
)
from tests.local.backups.test_read_back import nodes, refuse, rounds  # noqa: F401
from tests.local.database import on_loop, started

FAILURES = "quorate_backup_verification_failures"


def swapped(data):
    """A whole part with the same keys and sizes, and other values."""
    items = decode_document(data, Part, "").items
    return encode_document(
        Part([(key, body.replace(b"new", b"old"), size) for key, body, size in items])
    )


def verifications(db):
    return list(admin_of(db).catalog.view.rows(VerificationRow).values())


async def recoverable(db):
    await db.create()
    for key in "abc":
        await db.put(key, state={"S": "new"})
    await switch(db, True)


async def status_of(db):
    return render_status(
        await admin_of(db).api.ClusterStatus(admin_pb2.ClusterStatusRequest(), None)
    )


async def findings_of(db):
    kind, show = admin_of(db)._views.calls["Overview"]
    return [each for each in (await show(kind(), None))["findings"] if each.is_about_backups]


@on_loop
async def test_the_command_finds_a_swapped_part_and_its_repair(tmp_path):
    async with operated(tmp_path, "--backup-verify-interval=0") as site:
        db = site.database
        assert "no backups" in (await site.quorate("backups", "verify")).out
        await recoverable(db)
        await db.on_table("CreateBackup", BackupName="single")
        await site.done("backup", "whole")
        found = await site.done("backups", "verify")
        assert [(each["backup_name"], each["item_count"]) for each in found] == [
            ("", 3),
            ("single", 3),
            ("whole", 0),
            ("whole", 3),
        ]
        listing = await site.done("backups")
        kinds = "archives", "backups", "cluster_backups"
        assert all(listing[kind][0]["verified_ms"] for kind in kinds)

        (part,) = tmp_path.glob("*/*/tables/*/*/parts/*/*")
        whole = part.read_bytes()
        part.write_bytes(swapped(whole))
        for target in ("items", "single", "whole"):
            ran = await site.quorate("backups", "verify", target)
            assert (ran.code, "holds other items" in ran.out) == (1, True), ran
        await passes_until(db, lambda: metric(db, FAILURES) == 3)
        for text in (await status_of(db), (await site.quorate("backups")).out):
            assert "NOT RESTORABLE: the continuous backup of items" in text
            assert "NOT RESTORABLE: the backup single of items" in text
        assert table_names(site.admin.catalog.view) == {"items"}
        ran = await site.quorate("restore", "--table", "items", "--to", "copy")
        assert (ran.code, "holds other items" in ran.out) == (1, True), ran

        part.write_bytes(whole)
        await site.done("backups", "verify")
        await passes_until(db, lambda: metric(db, FAILURES) == 0)
        assert "NOT RESTORABLE" not in await status_of(db)


@pytest.mark.parametrize("named", [(), ("whole",)])
@pytest.mark.parametrize("is_deleted", [True, False])
@on_loop
async def test_a_backup_that_vanishes_under_the_command_is_damaged_unless_it_was_deleted(
    tmp_path, monkeypatch, is_deleted, named
):
    async with operated(tmp_path, "--backup-verify-interval=0") as site:
        await recoverable(site.database)
        await site.done("backup", "whole")
        (manifest,) = tmp_path.glob("*/*/clusters/*/manifest")
        read = Verifier._try_cluster

        async def read_too_late(*arguments):
            if is_deleted:
                request = admin_pb2.DeleteClusterBackupRequest(backup="whole")
                await site.admin.api.DeleteClusterBackup(request, None)
                await passes_until(site.database, lambda: not manifest.exists())
            else:
                manifest.unlink()
            return await read(*arguments)

        monkeypatch.setattr(Verifier, "_try_cluster", read_too_late)
        ran = await site.quorate("backups", "verify", *named)
        assert not manifest.exists()
        if named:
            assert (ran.code, "whole was deleted while" in ran.err) == (1, is_deleted)
            assert ("manifest" in ran.out) != is_deleted
        else:
            assert (ran.code, "backup whole" in ran.out) == (
                (0, False) if is_deleted else (1, True)
            )


@on_loop
async def test_the_admin_finds_damage_by_itself_and_later_copies_the_table_anew():
    async with started() as db:
        content = db.archive_store.content
        await recoverable(db)
        await passes_until(db, lambda: verifications(db))
        (key,) = (key for key in content if "/parts/" in key)
        content[key] = swapped(content[key])
        await rounds(db, 2, 3600)
        assert metric(db, FAILURES) == 0, "the next verification is a day away"
        await db.advance(DAY)
        await passes_until(db, lambda: metric(db, FAILURES) == 1)
        assert f"{key} holds other items" in await status_of(db)
        (finding,) = await findings_of(db)
        assert (finding.level, finding.table) == ("bad", "items")
        assert len(archive_of(db).windows) == 1

        await db.advance(3600)
        await passes_until(db, lambda: len(archive_of(db).windows) == 2)
        assert await restored(db) == "abc"
        await db.advance(3600)
        await passes_until(db, lambda: metric(db, FAILURES) == 0)


@on_loop
async def test_an_expired_object_of_an_earlier_time_is_found():
    async with started() as db:
        content = db.archive_store.content
        await recoverable(db)
        await db.put("d")
        await db.advance(1.1 * DAY)
        await passes_until(db, lambda: sum("/bases/" in key for key in content) == 2)
        del content[min(key for key in content if "/parts/" in key)]
        await rounds(db, 2, 1.1 * DAY)
        await passes_until(db, lambda: metric(db, FAILURES) == 1)
        assert "earlier times lack up to 3 items" in await status_of(db)


@pytest.mark.parametrize("fault", ["refused", "away", "swapped"])
@on_loop
async def test_a_backup_that_cannot_be_read_fails_until_it_is_deleted(fault, monkeypatch):
    monkeypatch.setattr(verification_schedule, "RETRY_S", (0.0,))
    async with started() as db:
        content = db.archive_store.content
        await db.create()
        made = [await db.on_table("CreateBackup", BackupName=name) for name in ("one", "two")]
        await passes_until(db, lambda: len(verifications(db)) == 2)
        with monkeypatch.context() as patch:
            if fault == "swapped":
                one, two = (key for key in content if "/backups/" in key)
                content[one], content[two] = content[two], content[one]
            else:
                (refuse if fault == "refused" else take_away)(patch, db.archive_store, "get")
            await db.advance(DAY)
            await passes_until(db, lambda: metric(db, FAILURES) == 2)
        for each in made:
            await db.call("DeleteBackup", BackupArn=each["BackupDetails"]["BackupArn"])
        await passes_until(db, lambda: not verifications(db))
        assert metric(db, FAILURES) == 0


@on_loop
async def test_a_short_outage_of_the_store_is_no_failure(monkeypatch):
    async with started("--backup-verify-interval=0") as db:
        await recoverable(db)
        take_away(monkeypatch, db.archive_store, "get")
        await db.put("d")
        await rounds(db, 3)
        assert ("no route" in archive_of(db).trouble, metric(db, FAILURES)) == (True, 0)


@on_loop
async def test_a_slow_verification_holds_up_no_pass_and_ends_with_the_lease():
    async with started("--backup-verify-rate=1") as db:
        schedule = admin_of(db).api.cluster_backups.schedule
        await recoverable(db)
        await passes_until(db, lambda: schedule._task)
        task = schedule._task
        await db.put("d")
        await rounds(db, 2)
        assert await restored(db) == "abcd"
        assert (task.done(), verifications(db)) == (False, [])
        schedule.forget()
        await asyncio.wait([task])
        assert task.cancelled()


@on_loop
async def test_a_failed_read_back_fails_the_command_and_shows_everywhere(tmp_path, nodes):  # noqa: F811
    async with operated(tmp_path) as site:
        db, shared = site.database, nodes[0].store
        await recoverable(db)
        own_disk = MemoryStore()  # like an older copy of the store, it passes for the store
        for path in tmp_path.rglob("sentinel"):
            own_disk.content[path.relative_to(tmp_path).as_posix()] = path.read_bytes()
        nodes[0].store = own_disk
        await db.put("d")
        await passes_until(db, lambda: metric(db, FAILURES) == 1 and archive_of(db).trouble)
        ran = await site.quorate("backups", "verify", "items")
        assert (ran.code, "LATER WRITES ARE NOT ARCHIVED" in ran.out) == (1, True), ran
        assert "the admin cannot read back" in await status_of(db)
        assert "the admin cannot read back" in (await findings_of(db))[0].remedy
        for key, data in own_disk.content.items():
            await shared.put(key, data)
        await passes_until(db, lambda: metric(db, FAILURES) == 0 and not archive_of(db).trouble)
        assert (await site.done("backups", "verify", "items"))[0]["item_count"] == 4


@pytest.mark.parametrize("named", [(), ("whole",)])
@pytest.mark.parametrize("moment", ["listing", "reading", "never"])
@on_loop
async def test_another_clusters_backup_is_not_damaged_by_its_deletion(
    tmp_path, monkeypatch, moment, named
):
    flag = "--backup-verify-interval=0"
    async with operated(tmp_path, flag) as site, operated(tmp_path, flag) as other:
        await recoverable(site.database)
        await site.done("backup", "whole")
        (part,) = tmp_path.glob("*/*/backups/*")
        owner, name = (
            (holdings.listing, "archives") if moment == "listing" else (Verifier, "_try_cluster")
        )
        read = getattr(owner, name)

        async def read_too_late(*arguments):
            monkeypatch.setattr(owner, name, read)
            if moment == "never":
                part.unlink()
            else:
                request = admin_pb2.DeleteClusterBackupRequest(backup="whole")
                await site.admin.api.DeleteClusterBackup(request, None)
                await passes_until(site.database, lambda: not part.exists())
            return await read(*arguments)

        monkeypatch.setattr(owner, name, read_too_late)
        ran = await other.quorate("backups", "verify", *named, "--from", site.store_prefix)
        assert getattr(owner, name) is read
        assert ("DAMAGED" in ran.out, ran.code) == (
            moment == "never",
            moment == "never" or bool(named),
        ), ran
        assert ("was deleted while" in ran.err) == (moment == "reading" and bool(named))

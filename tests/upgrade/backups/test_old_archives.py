"""What earlier releases have archived is restored by this one, from the store alone."""

import json
import tarfile

import pytest

from catalog.backups.rows import Moment
from catalog.json_rows import table_of_text
from runtime.archive import listing
from runtime.archive.erasures import NOTHING_ERASED
from runtime.archive.formats import store_prefix_in
from runtime.archive.overlay import Overlay
from tests.local.database import HERE, THERE, on_loop, started
from tests.upgrade.backups.old_archive import ENCRYPTED, STORED
from tests.upgrade.backups.undone_backup import ITEMS, UNDONE

ARCHIVES = sorted(STORED.glob("*.tar.xz"))


def objects_in(archive):
    with tarfile.open(archive) as file:
        return {m.name.removeprefix("./"): file.extractfile(m).read() for m in file if m.isfile()}


def key_text(item):
    return item["pk"]["S"], item["sk"]["N"]


async def restore(db, backup):
    arn = f"arn:aws:dynamodb:{HERE}:000000000000:table/items/backup/{backup.row.backup_id}"
    request = {"BackupArn": arn, "SSESpecificationOverride": {"Enabled": False}}
    await db.call("RestoreTableFromBackup", THERE, TargetTableName="items", **request)
    assert await db.router(THERE).catalog.wait_for(lambda view: not view.jobs, 60)


def trusting(objects):
    """Return the flag that vouches for these objects. They are plain, or their changes are not signed."""
    return f"--trust-plain-backups={store_prefix_in(min(objects))}"


def test_the_first_format_is_kept():
    assert STORED / "format-1.tar.xz" in ARCHIVES


@pytest.mark.parametrize("archive", ARCHIVES, ids=lambda path: path.name)
@on_loop
async def test_moments_and_backups_hold_what_they_held(archive):
    objects = objects_in(archive)
    expected = json.loads(objects.pop("expected.json"))
    async with started(f"--region={THERE}", *ENCRYPTED, trusting(objects)) as db:
        db.archive_store.content.update(objects)
        store = db._instance.regions[THERE].admin.encryption.store
        (prefix,) = await listing.store_prefixes(store, HERE)
        (listed,) = await listing.archives(store, prefix, pytest.fail)
        assert table_of_text(listed.table).local_indexes[0].name == "by-l"
        cuts = db._instance.regions[THERE].admin.backups.cuts
        assert len(expected["moments"]) == 3
        for at_us, items in expected["moments"].items():
            moment = Moment(0, int(at_us), listed.row.windows[0].folder)
            assert [
                json.loads(i.body)
                async for some in cuts.items(moment, NOTHING_ERASED)
                for i in some
            ] == items

        (backup,) = await listing.backups(store, prefix)
        await restore(db, backup)
        secret = table_of_text(backup.row.table).key_schema.secret
        assert bool(secret) == (archive.name >= "format-4")
        assert db.router(THERE).catalog.view.tables["items"].key_schema.secret == secret
        for index in ({}, {"IndexName": "by-l"}):
            items = (await db.on_table("Scan", THERE, **index))["Items"]
            assert items == expected["backup"], "a restore keeps its source's order"
        for item in expected["backup"]:
            key = {"pk": item["pk"], "sk": item["sk"]}
            assert (await db.on_table("GetItem", THERE, Key=key))["Item"] == item


@pytest.mark.parametrize("undoes", [True, False], ids=["as it is", "with undoing switched off"])
@on_loop
async def test_a_backup_whose_copy_began_again_holds_the_items_of_its_call(monkeypatch, undoes):
    if not undoes:
        monkeypatch.setattr(Overlay, "add_undone", lambda *_: None)
    objects = objects_in(UNDONE / "version-3.tar.xz")
    async with started(f"--region={THERE}", *ENCRYPTED, trusting(objects)) as db:
        db.archive_store.content.update(objects)
        store = db._instance.regions[THERE].admin.encryption.store
        (prefix,) = await listing.store_prefixes(store, HERE)
        (backup,) = await listing.backups(store, prefix)
        assert (await store.get(backup.row.manifest))[:4] == b"QRA\x03"
        await restore(db, backup)
        for index in ({}, {"IndexName": "by-l"}):
            items = (await db.on_table("Scan", THERE, **index))["Items"]
            assert (sorted(items, key=lambda item: item["pk"]["S"]) == ITEMS) == undoes

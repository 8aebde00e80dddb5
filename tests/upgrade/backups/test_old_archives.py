"""What earlier releases have archived is restored by this one, from the store alone."""

import json
import tarfile

import pytest

from datamodel.catalog.backups.rows import Moment
from datamodel.catalog.json_rows import table_of_text
from runtime.archive import listing
from tests.local.database import HERE, THERE, on_loop, started
from tests.upgrade.backups.old_archive import ENCRYPTED, STORED

ARCHIVES = sorted(STORED.glob("*.tar.xz"))


def test_the_first_format_is_kept():
    assert STORED / "format-1.tar.xz" in ARCHIVES


@pytest.mark.parametrize("archive", ARCHIVES, ids=lambda path: path.name)
@on_loop
async def test_moments_and_backups_hold_what_they_held(archive):
    with tarfile.open(archive) as file:
        objects = {
            m.name.removeprefix("./"): file.extractfile(m).read() for m in file if m.isfile()
        }
    expected = json.loads(objects.pop("expected.json"))
    async with started(f"--region={THERE}", *ENCRYPTED) as db:
        db.archive_store.content.update(objects)
        store = db._instance.regions[THERE].admin.encryption.store
        (home,) = await listing.homes(store, HERE)
        (listed,) = await listing.archives(store, home)
        assert table_of_text(listed.table).local_indexes[0].name == "by-l"
        cuts = db._instance.regions[THERE].admin.backups.cuts
        assert len(expected["moments"]) == 3
        for at_us, items in expected["moments"].items():
            moment = Moment(0, int(at_us), listed.row.windows[0].folder)
            assert [json.loads(i.body) async for some in cuts.items(moment) for i in some] == items

        (backup,) = await listing.backups(store, home)
        arn = f"arn:aws:dynamodb:{HERE}:000000000000:table/items/backup/{backup.row.backup_id}"
        request = {"BackupArn": arn, "SSESpecificationOverride": {"Enabled": False}}
        await db.call("RestoreTableFromBackup", THERE, TargetTableName="items", **request)
        assert await db.router(THERE).catalog.wait_for(lambda view: not view.jobs, 60)
        assert (await db.on_table("Scan", THERE))["Items"] == expected["backup"]
        assert (await db.on_table("Scan", THERE, IndexName="by-l"))["Items"] == expected["backup"]

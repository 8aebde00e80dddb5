"""Keeps a backup whose base copies are later than its moment: `python -m tests.upgrade.backups.undone_backup NAME`.

The table has `ITEMS` at the call. Its first copy begins again after updates, deletions, inserts and a split.
`test_old_archives.py` restores it.
"""

import asyncio
import io
import sys
import tarfile
from pathlib import Path
from unittest import mock

from admin.control.splits.split_jobs import leave_split
from storagenode.workers.archive.base_copies import BaseCopies
from tests.local.backups.bucket_jobs import admin_of, put_all, settle
from tests.local.database import on_loop, started
from tests.upgrade.backups.old_archive import ENCRYPTED, TABLE, item

UNDONE = Path(__file__).parent / "undone_backups"
ITEMS = [item(number, "first") for number in range(8)]


@on_loop
async def make(objects):
    released = asyncio.Event()

    async def cut_short(*_):
        await released.wait()
        return False

    async with started(*ENCRYPTED) as db:
        await db.call("CreateTable", **TABLE)
        await put_all(db, ITEMS)
        catalog = admin_of(db).catalog
        table_id = catalog.view.tables["items"].table_id
        with mock.patch.object(BaseCopies, "_copy_parts", cut_short):
            await db.on_table("CreateBackup", BackupName="kept")
            for text in ("second", "third"):
                await put_all(db, [item(number, text) for number in range(2, 12)])
            for number in range(3, 8, 2):
                key = {name: ITEMS[number][name] for name in ("pk", "sk")}
                await db.on_table("DeleteItem", Key=key)
            (partition,) = catalog.view.partitions(table_id)
            assert await leave_split(catalog, partition, 0, reason="test")
            assert await catalog.wait_for(lambda view: len(view.partitions(table_id)) == 2, 60)
        released.set()
        await settle(db)
        objects.update(db.archive_store.content)


def main():
    objects = {}
    make(objects)
    UNDONE.mkdir(exist_ok=True)
    with tarfile.open(UNDONE / f"{sys.argv[1]}.tar.xz", "w:xz") as file:
        for key, data in sorted(objects.items()):
            member = tarfile.TarInfo(key)
            member.size = len(data)
            file.addfile(member, io.BytesIO(data))


if __name__ == "__main__":
    main()

"""Keeps a small archive of this release for all later ones: `python -m tests.upgrade.backups.old_archive NAME`.

It has a KMS key, a local index, a split, a transaction over both parts, a deletion and a backup.
`expected.json` says what the table held at some moments. `test_old_archives.py` restores them.
"""

import asyncio
import json
import sys
import tarfile
import tempfile
from pathlib import Path

from admin.control.splits.split_jobs import leave_split
from tests.local.database import HERE, on_loop, started

STORED = Path(__file__).parent / "stored"
ENCRYPTED = "--encryption=on", "--master-key=the-master-key-of-the-stored-test-data"
KEY = [{"AttributeName": "pk", "KeyType": "HASH"}, {"AttributeName": "sk", "KeyType": "RANGE"}]
TABLE = {
    "TableName": "items",
    "BillingMode": "PAY_PER_REQUEST",
    "SSESpecification": {"Enabled": True},
    "KeySchema": KEY,
    "AttributeDefinitions": [
        {"AttributeName": name, "AttributeType": kind}
        for name, kind in (("pk", "S"), ("sk", "N"), ("l", "B"))
    ],
    "LocalSecondaryIndexes": [
        {
            "IndexName": "by-l",
            "KeySchema": [KEY[0], {"AttributeName": "l", "KeyType": "RANGE"}],
            "Projection": {"ProjectionType": "ALL"},
        }
    ],
}


def item(number, text):
    return {
        "pk": {"S": f"k{number}"},
        "sk": {"N": f"{number}.5"},
        "l": {"B": "AAE="},
        "m": {
            "M": {"text": {"S": f"{text} ü 字"}, "set": {"NS": ["1", "2"]}, "no": {"NULL": True}}
        },
    }


@on_loop
async def make(store):
    async with started(f"--backup-store={store}", *ENCRYPTED) as db:
        moments = {}

        async def note():
            await db.advance(5)
            moments[int(db.now() * 1000) * 1000] = items = (await db.on_table("Scan"))["Items"]
            await db.advance(5)
            return items

        await db.call("CreateTable", **TABLE)
        for number in range(8):
            await db.on_table("PutItem", Item=item(number, "first"))
        recovery = {"PointInTimeRecoveryEnabled": True}
        await db.on_table("UpdateContinuousBackups", PointInTimeRecoverySpecification=recovery)
        await note()
        await db.on_table("PutItem", Item=item(8, "second"))
        catalog = db._instance.regions[HERE].admin.catalog
        table_id = catalog.view.tables["items"].table_id
        (partition,) = catalog.view.partitions(table_id)
        assert await leave_split(catalog, partition, 0, reason="test")
        assert await catalog.wait_for(
            lambda view: len(view.partitions(table_id)) == 2 and not view.jobs, 60
        )
        await asyncio.sleep(0.1)
        puts = [{"Put": {"TableName": "items", "Item": item(n, "third")}} for n in range(6)]
        await db.call("TransactWriteItems", TransactItems=puts)
        backup = await note()
        await db.on_table("CreateBackup", BackupName="kept")
        await db.on_table("DeleteItem", Key={"pk": {"S": "k7"}, "sk": {"N": "7.5"}})
        await note()
        await db.advance(60)  # the last moment lies in a time in which the table was idle
    (store / "expected.json").write_text(json.dumps({"moments": moments, "backup": backup}))


def main():
    with tempfile.TemporaryDirectory() as folder:
        make(Path(folder))
        STORED.mkdir(exist_ok=True)
        with tarfile.open(STORED / f"{sys.argv[1]}.tar.xz", "w:xz") as file:
            file.add(folder, ".")


if __name__ == "__main__":
    main()

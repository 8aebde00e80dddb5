"""The item that is longest as JSON, 400 KB of numbers such as 1E-130, on every way out of a table and back."""

import asyncio
import io
import json

import pytest

from cli.client import exports
from cli.client.writing import put_request
from datamodel.limits import REQUEST_SIZE_BYTES_MAX
from tests.local.backups.bucket_jobs import export, recoverable, settle
from tests.local.backups.test_imports import imported, outcome
from tests.local.database import HERE, STREAM, THERE, Database, on_loop, started

pytestmark = pytest.mark.timed  # each step moves 19 MB within the deadline of a request

COUNT = 136_000
SENT = {"L": [{"N": "1.2E-130"}] * COUNT}
KEY = {"pk": {"S": "a"}}
ITEM = {**KEY, "v": {"L": [{"N": "0." + "0" * 129 + "12"}] * COUNT}}


async def has_item(db, name, **members):
    return (await db.call("GetItem", TableName=name, Key=KEY, **members)).get("Item") == ITEM


@pytest.mark.parametrize("is_copied", [True, False])
@on_loop
async def test_it_reaches_another_region_by_the_first_copy_or_as_a_change(is_copied):
    async with started(f"--regions={HERE},{THERE}") as db:
        await db.create(**STREAM)
        if not is_copied:
            await db.replicate()
        await db.put("a", v=SENT)
        if is_copied:
            await db.replicate()
        async with asyncio.timeout(60):
            while not await has_item(db, "items", region=THERE):  # noqa: ASYNC110
                await asyncio.sleep(0)


@pytest.mark.parametrize("prepare", [Database.create, recoverable])
@on_loop
async def test_it_is_restored_from_a_whole_copy_or_from_archived_changes(prepare):
    async with started() as db:
        await prepare(db)
        await db.put("a", v=SENT)
        made = await db.on_table("CreateBackup", BackupName="first")
        await settle(db)
        arn = made["BackupDetails"]["BackupArn"]
        await db.call("RestoreTableFromBackup", TargetTableName="restored", BackupArn=arn)
        await settle(db)
        assert await has_item(db, "restored", ConsistentRead=True)


@pytest.mark.parametrize("name", ["DYNAMODB_JSON", "ION"])
@on_loop
async def test_its_export_is_imported_and_is_written_back_by_the_commands(name):
    async with started() as db:
        await recoverable(db)
        await db.put("a", v=SENT)
        content = db.buckets.make("files").content
        await export(db, S3Bucket="files", ExportFormat=name)
        (key,) = (key for key in content if "/data/" in key)
        done = await imported(db, "imported", key, InputFormat=name, InputCompressionType="GZIP")
        assert outcome(done) == ("COMPLETED", 1, 1, 0)
        assert await has_item(db, "imported", ConsistentRead=True)

        (item,) = exports.items(io.BytesIO(content[key]), exports.DataFile(key, "", 1), name)
        request = bytes(put_request(item))
        assert len(request) < REQUEST_SIZE_BYTES_MAX < len(item)
        await db.on_table("DeleteItem", Key=KEY)
        await db.call("BatchWriteItem", RequestItems={"items": [json.loads(request)]})
        assert await has_item(db, "items", ConsistentRead=True)

"""Exports through the API of `quorate local`, with buckets in memory."""

import asyncio
import gzip
import json
import re
from base64 import b64encode
from hashlib import md5
from unittest import mock

import pytest

from admin.control.backups.exports import data_files
from router.tables import management
from runtime.archive.rounds import Rounds
from runtime.objects.store import StoreRefused, StoreUnavailable
from tests.local.backups.bucket_jobs import (
    TABLE_ARN,
    admin_of,
    ended_export,
    export,
    kill_jobs,
    lines_under,
    pause_at,
    put_all,
    recoverable,
    settle,
    since,
    start_export,
)
from tests.local.database import Refused, on_loop, started

DAY = 86_400
ITEMS = [{"pk": {"S": f"key{n}"}, "n": {"N": str(n)}} for n in range(100)]


@pytest.fixture
def small_files(monkeypatch):
    monkeypatch.setattr(data_files, "FILE_BYTES", 400)
    monkeypatch.setattr(data_files, "PIECE_BYTES", 150)
    monkeypatch.setattr(management, "HOLD_S", 0)


def items_in(bucket, part="/data/"):
    return sorted(
        (line["Item"] for line in lines_under(bucket, part)), key=lambda it: int(it["n"]["N"])
    )


def check_manifests(bucket, described):
    """Follow the manifests as a careful reader does; returns the lines of the data files."""
    summary = json.loads(bucket.content[described["ExportManifest"]])
    lines = []
    for entry in map(json.loads, bucket.content[summary["manifestFilesS3Key"]].splitlines()):
        data = bucket.content[entry["dataFileS3Key"]]
        assert entry["md5Checksum"] == b64encode(md5(data).digest()).decode()
        assert entry["etag"] == md5(md5(data).digest()).hexdigest() + "-1"
        own = gzip.decompress(data).splitlines()
        assert entry["itemCount"] == len(own)
        lines += own
    assert summary["itemCount"] == described["ItemCount"] == len(lines)
    assert summary["exportArn"] == described["ExportArn"]
    return lines


@on_loop
async def test_a_full_export_has_the_table_as_it_was_at_its_time():
    async with started() as database:
        bucket = database.buckets.make("out")
        await recoverable(database)
        empty = await export(database, S3Prefix="empty")
        assert check_manifests(bucket, empty) == []
        folder = empty["ExportManifest"].removesuffix("manifest-summary.json")
        sizes = {key.removeprefix(folder)[:5]: len(data) for key, data in bucket.content.items()}
        assert (len(bucket.content), sizes["_star"], sizes["data/"]) == (6, 0, 20)

        await put_all(database, ITEMS)
        first = await start_export(database, S3Prefix="now/")
        assert first["ExportStatus"] == "IN_PROGRESS"
        assert not first.keys() & {"EndTime", "ItemCount", "ExportType", "ExportManifest"}
        assert len(check_manifests(bucket, await ended_export(database, first))) == 100
        assert items_in(bucket, f"now/AWSDynamoDB/{first['ExportArn'][-23:]}/data/") == ITEMS

        await database.advance(10)
        await database.on_table("DeleteItem", Key={"pk": {"S": "key0"}})
        past = await export(database, ExportTime=database.now() - 5, ExportFormat="ION")
        assert b'$ion_1_0 {Item:{pk:"key0",n:0.}}' in check_manifests(bucket, past)

        chosen = {
            "KeyConditionExpression": "pk = :k",
            "ProjectionExpression": "n",
            "ExpressionAttributeValues": {":k": {"S": "key7"}},
        }
        one = await export(database, FilterSpecification=chosen)
        assert check_manifests(bucket, one) == [b'{"Item":{"n":{"N":"7"}}}']
        assert one["FilterSpecification"] == chosen


@on_loop
async def test_incremental_exports_carry_a_full_one_forward():
    async with started() as database:
        bucket = database.buckets.make("out")
        await recoverable(database)
        await put_all(database, ITEMS[:4])
        full = await export(database, S3Prefix="full")
        await database.advance(60)
        await database.put("key0", n={"N": "50"})
        await database.put("key0", n={"N": "51"})
        await put_all(database, [ITEMS[1], ITEMS[4], ITEMS[5]])
        for key in ("key2", "key5"):
            await database.on_table("DeleteItem", Key={"pk": {"S": key}})
        await database.advance(900)
        first = await export(database, **since(full["ExportTime"]))
        changes = {
            line["Keys"]["pk"]["S"]: [
                line.get(image, {}).get("n") for image in ("OldImage", "NewImage")
            ]
            for line in map(json.loads, check_manifests(bucket, first))
        }
        assert changes == {
            "key0": [{"N": "0"}, {"N": "51"}],
            "key2": [{"N": "2"}, None],
            "key4": [None, {"N": "4"}],
        }
        border = first["IncrementalExportSpecification"]["ExportToTime"]
        await database.advance(900)
        await database.put("key3")
        second = await export(database, **since(border, ExportViewType="NEW_IMAGE"))
        (line,) = map(json.loads, check_manifests(bucket, second))
        assert list(line) == ["Metadata", "Keys", "NewImage"]
        assert int(line["Metadata"]["WriteTimestampMicros"]["N"]) >= (border + 899) * 1e6
        assert len(lines_under(bucket, "AWSDynamoDB/data/")) == 4


@pytest.mark.parametrize("chooser", ["router", "admin"])
@on_loop
async def test_a_write_in_a_full_exports_millisecond_is_in_one_export_only(chooser, monkeypatch):
    async with started() as database:
        bucket = database.buckets.make("out")
        await recoverable(database)
        admin = admin_of(database)
        # Stamps that are ahead of the clock are a microsecond apart, so all that follows shares a millisecond.
        table_id = admin.catalog.view.tables["items"].table_id
        assert await admin.backups.reconciler.prompt(table_id, int(database.now() + 50) * 10**6)
        await database.put("before")
        if chooser == "router":
            monkeypatch.setattr(management, "HOLD_S", 0)
            await admin._runner.stop()
            begun = await start_export(database)
            await database.put("after")
            admin._runner.act(True)
            full = await ended_export(database, begun)
        else:
            monkeypatch.setattr(Rounds, "present_us", mock.AsyncMock(return_value=0))
            full = await export(database)
            await database.put("after")
        assert check_manifests(bucket, full) == [b'{"Item":{"pk":{"S":"before"}}}']

        await database.advance(1000)
        await database.on_table("DeleteItem", Key={"pk": {"S": "before"}})
        changes = check_manifests(bucket, await export(database, **since(full["ExportTime"])))
        exists = {line["Keys"]["pk"]["S"]: "NewImage" in line for line in map(json.loads, changes)}
        assert exists == {"before": False, "after": True}
        again = await export(database, ExportTime=full["ExportTime"])
        assert again["ExportTime"] == full["ExportTime"]
        assert check_manifests(bucket, again) == check_manifests(bucket, full)


@pytest.mark.usefixtures("small_files")
@on_loop
async def test_kills_and_outages_neither_lose_nor_double_an_item():
    async with started() as database:
        bucket = database.buckets.make("out")
        await recoverable(database)
        await put_all(database, ITEMS)
        upload, outages = bucket.upload, [StoreUnavailable("away")]

        async def unsteady(key, chunks):
            etag = await upload(key, chunks)
            if len(bucket.content) == 6 and outages:
                raise outages.pop()
            return etag

        bucket.upload = unsteady
        in_data = pause_at(bucket, "upload", 3)
        begun = await start_export(database)
        await in_data.wait()
        written = dict(bucket.content)
        await database.put("later")
        await kill_jobs(database)
        described = await ended_export(database, begun)
        assert not outages
        assert len(check_manifests(bucket, described)) == 100
        assert items_in(bucket) == ITEMS
        assert written.items() <= bucket.content.items(), "a late write would do no harm"


@pytest.mark.usefixtures("small_files")
@on_loop
async def test_failures_say_why_and_leave_no_data():
    async with started() as database:
        bucket = database.buckets.make("out")
        database.buckets.makes_buckets = False
        await recoverable(database)
        await put_all(database, ITEMS)
        missing = await export(database, S3Bucket="missing")
        assert (missing["ExportStatus"], missing["FailureCode"]) == ("FAILED", "S3NoSuchBucket")
        assert missing["FailureMessage"].startswith("The specified bucket does not exist")

        put = bucket.put

        async def full(key, data):
            if len(bucket.content) == 3:
                raise StoreRefused("no more")
            await put(key, data)

        bucket.put = full
        assert (await export(database))["FailureCode"] == "S3AccessDenied"
        del bucket.put
        assert [key[-8:] for key in bucket.content] == ["_started"]

        archive = database.archive_store.content
        archive |= {
            key: data[:-1]
            for key, data in archive.items()
            if "/parts/" in key or "/changes/" in key
        }
        damaged = await export(database)
        assert (damaged["ExportStatus"], damaged["FailureCode"]) == ("FAILED", "ArchiveDamaged")
        assert re.search("The archive has lost .*items.* is damaged", damaged["FailureMessage"])
        assert all(key.endswith("_started") for key in bucket.content)


@on_loop
async def test_a_folder_takes_no_export_that_asks_for_a_kms_key_and_shows_a_filter(tmp_path):
    (tmp_path / "files").mkdir()
    async with started("--buckets", str(tmp_path)) as database:
        await recoverable(database)
        await put_all(database, ITEMS)
        keyed = await export(database, S3Bucket="files", S3SseAlgorithm="KMS", S3SseKmsKeyId="k")
        assert (keyed["FailureCode"], list(tmp_path.glob("files/*"))) == (
            "KmsNotFoundException",
            [],
        )
        for members in {}, {"FilterSpecification": {"ProjectionExpression": "pk"}}:
            done = await export(database, S3Bucket="files", **members)
            summary = json.loads((tmp_path / "files" / done["ExportManifest"]).read_text())
            assert summary.get("hasFilter") == (True if members else None)


@on_loop
async def test_tokens_lists_and_the_life_of_records():
    async with started() as database:
        await recoverable(database)
        twins = await asyncio.gather(*(start_export(database, ClientToken="t") for _ in range(3)))
        (arn,) = {each["ExportArn"] for each in twins}
        with pytest.raises(Refused, match="ExportConflictException"):
            await start_export(database, ClientToken="t", S3Prefix="other")
        await database.advance(8 * 3600)
        newer = await export(database, ClientToken="t", S3Prefix="other")

        page = await database.call("ListExports", TableArn=TABLE_ARN, MaxResults=1)
        rest = await database.call("ListExports", NextToken=page["NextToken"])
        assert page["ExportSummaries"][0]["ExportArn"] == newer["ExportArn"]
        assert rest == {
            "ExportSummaries": [
                {"ExportArn": arn, "ExportStatus": "COMPLETED", "ExportType": "FULL_EXPORT"}
            ]
        }
        await database.on_table("DeleteTable")
        await settle(database)
        assert await database.call("ListExports", TableArn=TABLE_ARN) == {"ExportSummaries": []}
        await database.advance(90 * DAY - 3600)
        assert await ended_export(database, newer) == newer
        with pytest.raises(Refused, match="ExportNotFoundException"):
            await database.call("DescribeExport", ExportArn=arn)

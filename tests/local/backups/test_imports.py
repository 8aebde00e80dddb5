"""Imports on the database of `quorate local`: what arrives, what is told of errors, and what a crash changes."""

import asyncio
import gzip
import json
import random
import uuid

import pytest

from catalog.backups.bucket_jobs import RECORD_LIFE_MS
from datamodel.compression import zstd
from datamodel.items.items import item_size
from runtime.objects.store import StoreRefused, StoreUnavailable
from tests.conformance.tables import create_request
from tests.local.backups.bucket_jobs import (
    admin_of,
    export,
    kill_jobs,
    pause_at,
    put_all,
    recoverable,
    settle,
)
from tests.local.database import HERE, INDEX, Refused, on_loop, started

EVERY_TYPE = {
    "pk": {"S": "all"},
    "text": {"S": 'ü "\\\n\t\x00 😀'},
    "empty": {"S": ""},
    "n": {"N": "-" + "1234567890" * 3 + ".12345678"},
    "tiny": {"N": "0." + "0" * 129 + "1"},
    "b": {"B": "AP8="},
    "null": {"NULL": True},
    "a b'": {"BOOL": False},
    "ss": {"SS": ["a", "b"]},
    "ns": {"NS": ["-1", "2000"]},
    "bs": {"BS": ["AA==", "AQ=="]},
    "m": {"M": {"$10": {"L": [{"M": {}}, {"L": []}, {"N": "0"}]}}},
}


def lines(*items):
    return b"".join(json.dumps({"Item": item}).encode() + b"\n" for item in items)


def keyed(key, **texts):
    return {name: {"S": text} for name, text in {"pk": key, **texts}.items()}


async def start(database, name="items", prefix="data/", table=None, **members):
    members = {
        "ClientToken": str(uuid.uuid4()),
        "S3BucketSource": {"S3Bucket": "files", "S3KeyPrefix": prefix},
        "InputFormat": "DYNAMODB_JSON",
        "TableCreationParameters": create_request(name, "S", **(table or {})),
        **members,
    }
    return (await database.call("ImportTable", **members))["ImportTableDescription"]


async def ended(database, begun):
    await settle(database)
    answer = await database.call("DescribeImport", ImportArn=begun["ImportArn"])
    return answer["ImportTableDescription"]


async def imported(database, *arguments, **members):
    return await ended(database, await start(database, *arguments, **members))


def outcome(description):
    members = ("ImportStatus", "ProcessedItemCount", "ImportedItemCount", "ErrorCount")
    return tuple(description[member] for member in members)


async def scan(database, name="items"):
    found = await database.call("Scan", TableName=name)
    return sorted(found["Items"], key=lambda item: item["pk"]["S"])


def error_list(database, description):
    """The errors in the object that the FailureMessage names."""
    key = description["FailureMessage"].rpartition(" in the backup store at ")[2]
    content = database.archive_store.content
    assert [each for each in content if each.startswith(key.rpartition("/")[0])] == [key]
    return [json.loads(line) for line in content[key].splitlines()]


@on_loop
async def test_an_import_makes_a_table_with_its_items_and_indexes():
    async with started() as database:
        first = lines(
            EVERY_TYPE, keyed("twice", v="1"), keyed("twice", v="2"), keyed("again", v="1")
        )
        second = lines(keyed("again", v="2", g="x"))
        database.buckets.make("files").content |= {
            "data/": b"",
            "data/1": zstd.compress(first),
            "data2": zstd.compress(second),
            "other": b"not read",
        }
        begun = await start(database, prefix="data", table=INDEX, InputCompressionType="ZSTD")
        done = await ended(database, begun)

        assert outcome(begun) == ("IN_PROGRESS", 0, 0, 0)
        assert outcome(done) == ("COMPLETED", 5, 5, 0)
        assert done.keys() - begun.keys() == {"EndTime", "ProcessedSizeBytes"}
        assert done["ProcessedSizeBytes"] == len(first + second)
        assert done["TableCreationParameters"] == create_request("items", "S", **INDEX)
        assert await scan(database) == [
            keyed("again", v="2", g="x"),
            EVERY_TYPE,
            keyed("twice", v="2"),
        ]
        assert await database.keys(IndexName="byg") == ["again"]
        table = (await database.on_table("DescribeTable"))["Table"]
        assert (table["TableStatus"], table["TableId"]) == ("ACTIVE", begun["TableId"])
        await database.put("by a client")


@on_loop
async def test_rows_that_cannot_be_taken_are_listed_and_the_others_stay(caplog):
    async with started() as database:
        bad = [{"v": {"S": "x"}}, {"pk": {"N": "1"}}, keyed("b", g=""), keyed("c", v="x" * 409_600)]
        database.buckets.make("files").content |= {
            "data/1": lines(keyed("a"), *bad, keyed("d")) + b"no JSON\n" + lines(keyed("skipped")),
            "data/2": gzip.compress(lines(keyed("packed"))),
            "data/3": lines(keyed("e")),
        }
        done = await imported(database, table=INDEX)

        assert (*outcome(done), done["FailureCode"]) == ("FAILED", 9, 3, 6, "ItemValidationError")
        assert await database.keys() == ["a", "d", "e"]
        errors = error_list(database, done)
        assert errors[0] == {
            "itemS3Pointer": {"bucket": "files", "key": "data/1", "itemIndex": 1, "line": 2},
            "importArn": done["ImportArn"],
            "errorMessages": [
                "One or more parameter values were invalid: Missing the key pk in the item"
            ],
        }
        for item, error in zip(bad, errors, strict=False):
            with pytest.raises(Refused) as refusal:
                await database.on_table("PutItem", Item=item)
            assert error["errorMessages"][0] in str(refusal.value)
        assert [each["itemS3Pointer"].get("line") for each in errors] == [2, 3, 4, 5, 7, None]
        assert "Give InputCompressionType GZIP" in errors[5]["errorMessages"][0]
        assert [
            json.loads(each.error) for each in caplog.records if each.msg == "import error"
        ] == [each | {"errorMessages": []} for each in errors]
        told = done["FailureMessage"].splitlines()
        assert told[0].startswith(
            "Some of the items failed validation checks and were not imported."
        )
        assert told[1].startswith("data/1, line 2: One or more")
        assert told[6:8] == ["Further errors: 1.", "Objects that were not read to their end: 2."]


@pytest.mark.parametrize(
    ("flags", "table", "is_plain"),
    [
        ((), {}, True),
        (("--encryption=on",), {}, False),
        ((), {"SSESpecification": {"Enabled": True}}, False),
    ],
)
@on_loop
async def test_only_the_store_of_a_plain_table_and_no_log_quotes_a_value(
    flags, table, is_plain, caplog
):
    async with started(*flags) as database:
        database.buckets.make("files").content["data/1"] = lines(
            keyed("a") | {"n": {"N": "secret"}}
        )
        done = await imported(database, table=table)
        assert "secret" in done["FailureMessage"]
        (error,) = error_list(database, done)
        assert (error["itemS3Pointer"]["line"], "secret" in str(error)) == (1, is_plain)
        assert "import error" in caplog.messages
        assert "secret" not in str([vars(each) for each in caplog.records])


@on_loop
async def test_a_spreadsheet_is_imported():
    async with started() as database:
        text = 'sep=;\r\npk;rank;price\r\nä; +1,5 ;1.234,50\r\n;;\r\n"b;\r\nc";;\r\nd;1.234;\r\n'
        text += "e;2.5;\r\n"
        database.buckets.make("files").content["data/book.csv"] = text.encode("utf-16")
        table = json.loads(json.dumps(INDEX).replace('"g"', '"rank"'))
        table["AttributeDefinitions"][1]["AttributeType"] = "N"
        done = await imported(database, table=table, InputFormat="CSV")

        assert outcome(done) == ("FAILED", 4, 3, 1)
        assert (
            "data/book.csv, line 8: The number '2.5' needs a decimal point"
            in done["FailureMessage"]
        )
        assert await scan(database) == [
            keyed("b;\r\nc"),
            keyed("d") | {"rank": {"N": "1234"}},
            keyed("ä", price="1.234,50") | {"rank": {"N": "1.5"}},
        ]
        database.buckets.make("files").content["bare"] = b"a|b\n"
        options = {"Csv": {"Delimiter": "|", "HeaderList": ["v", "pk"]}}
        done = await imported(
            database, "bare", "bare", InputFormat="CSV", InputFormatOptions=options
        )
        assert (done["InputFormatOptions"], await scan(database, "bare")) == (
            options,
            [keyed("b", v="a")],
        )


@on_loop
async def test_the_shape_of_an_export_from_aws_is_imported():
    async with started() as database:
        root = "AWSDynamoDB/01700000000000-0123abcd/"
        header = bytes.fromhex("1f8b08000000000000ff")
        data = b'{"Item":{"sk":{"S":"1"},"pk":{"S":"a"}}}\n{"Item":{"pk":{"S":"b"}}}\n'
        database.buckets.make("files").content |= {
            f"{root}_started": b"",
            f"{root}data/{'a' * 26}.json.gz": header + gzip.compress(b"")[10:],
            f"{root}data/{'b' * 26}.json.gz": header + gzip.compress(data)[10:],
            f"{root}manifest-files.json": b'{"itemCount":2,"dataFileS3Key":"x"}\n',
            f"{root}manifest-files.md5": b"1B2M2Y8AsgTpgAmY7PhCfg==",
            f"{root}manifest-summary.json": b'{"version":"2020-06-30","manifestFilesS3Key":"x"}',
            f"{root}manifest-summary.md5": b"1B2M2Y8AsgTpgAmY7PhCfg==",
        }
        done = await imported(database, "items", f"{root}data/", InputCompressionType="GZIP")
        assert outcome(done) == ("COMPLETED", 2, 2, 0)
        assert await scan(database) == [keyed("a", sk="1"), keyed("b")]
        # As on AWS, each manifest is one error.
        done = await imported(database, "whole", root, InputCompressionType="GZIP")
        assert outcome(done) == ("FAILED", 6, 2, 4)


@on_loop
async def test_an_export_comes_back_as_it_was():
    async with started("--archive-interval", "0.1") as database:
        await recoverable(database)
        items = [EVERY_TYPE, *(keyed(f"k{number}") for number in range(10))]
        await put_all(database, items)
        for name in ("DYNAMODB_JSON", "ION"):
            made = await export(database, S3Bucket="files", ExportFormat=name)
            prefix = made["ExportManifest"].replace("manifest-summary.json", "data/")
            done = await imported(
                database, name, prefix, InputFormat=name, InputCompressionType="GZIP"
            )
            assert outcome(done) == ("COMPLETED", 11, 11, 0)
            assert await scan(database, name) == items


@on_loop
async def test_crashes_and_outages_change_neither_items_nor_counters(monkeypatch):
    monkeypatch.setattr("datamodel.files.reading.BATCH_ENTRIES_MAX", 7)
    monkeypatch.setattr("admin.control.backups.sorting.ROUND_BYTES_MIN", 1)
    monkeypatch.setattr("admin.control.backups.sorting.ROUND_GROWTH", 0)
    monkeypatch.setattr("admin.control.backups.imports.jobs.ERRORS_LISTED_MAX", 15)
    monkeypatch.setattr("router.tables.management.HOLD_S", 0)
    async with started() as database:
        rows = [
            keyed(f"k{n % 30}", v=str(n)) if n % 5 else {"v": {"S": "no key"}} for n in range(100)
        ]
        bucket, loads = database.buckets.make("files"), admin_of(database).backups.loads
        bucket.content |= {"data/1": lines(*rows[:60]), "data/2": lines(*rows[60:])}
        read, outages = bucket.read, [StoreUnavailable("away")]

        def read_after_outage(key, *rest):
            if key == "data/2" and outages:
                raise outages.pop()
            return read(key, *rest)

        bucket.read = read_after_outage
        reached = pause_at(loads, "put", 3)
        begun = await start(database)
        await reached.wait()
        with pytest.raises(Refused, match="ResourceNotFoundException"):
            await database.put("too early")
        # This time a part of the list is stored and its row is not. The next admin writes a longer part.
        reached = pause_at(database.archive_store, "put", 2)
        await kill_jobs(database)
        await reached.wait()
        monkeypatch.setattr("admin.control.backups.sorting.ROUND_BYTES_MIN", 1 << 20)
        await kill_jobs(database)
        done = await ended(database, begun)

        assert not outages
        assert outcome(done) == ("FAILED", 100, 80, 20)
        assert done["ProcessedSizeBytes"] == len(lines(*rows))
        last = {row["pk"]["S"]: row for row in rows if "pk" in row}
        assert await scan(database) == [last[key] for key in sorted(last)]
        listed = [each["itemS3Pointer"]["itemIndex"] for each in error_list(database, done)]
        assert listed == [*range(0, 60, 5), 0, 5, 10]


@pytest.mark.parametrize("crash_at", [2, 9, 30])
@on_loop
async def test_a_crash_in_a_round_that_was_sorted_on_disk_changes_nothing(monkeypatch, crash_at):
    monkeypatch.setattr("datamodel.files.reading.BATCH_ENTRIES_MAX", 7)
    for name in ("ROUND_BYTES_MIN", "RUN_BYTES"):
        monkeypatch.setattr(f"admin.control.backups.sorting.{name}", 3_000)
    for name, size in {"BLOCK_BYTES": 600, "PAGE_BYTES": 2_000}.items():
        monkeypatch.setattr(f"runtime.archive.sorted_runs.{name}", size)
    monkeypatch.setattr("router.tables.management.HOLD_S", 0)
    async with started() as database:
        rng = random.Random(crash_at)
        rows = [
            keyed(f"k{rng.randrange(300)}", g=f"g{n % 9}", v="x" * (n % 11)) for n in range(600)
        ]
        database.buckets.make("files").content["data/1"] = lines(*rows)
        loads = admin_of(database).backups.loads
        reached = pause_at(loads, "put", crash_at)
        begun = await start(database, table=INDEX if crash_at == 9 else None)
        await reached.wait()
        await kill_jobs(database)
        done = await ended(database, begun)

        assert outcome(done) == ("COMPLETED", 600, 600, 0)
        last = {row["pk"]["S"]: row for row in rows}
        wanted = [last[key] for key in sorted(last)]
        assert await scan(database) == wanted
        table = database.router(HERE).catalog.view.tables["items"]
        assert await loads.measure(table) == (len(wanted), sum(map(item_size, wanted)))
        for index in table.global_indexes:
            entries = (await database.on_table("Scan", IndexName=index.name))["Items"]
            assert sorted(entries, key=lambda item: item["pk"]["S"]) == wanted


@on_loop
async def test_an_outage_of_the_bucket_keeps_what_was_read():
    async with started() as database:
        bucket = database.buckets.make("files")
        bucket.content |= {f"data/{key}": lines(keyed(key)) for key in "ab"}
        read, asked = bucket.read, []

        def read_after_outage(key, *rest):
            asked.append(key)
            if len(asked) == 2:
                raise StoreUnavailable("away")
            return read(key, *rest)

        bucket.read = read_after_outage
        assert outcome(await imported(database)) == ("COMPLETED", 2, 2, 0)
        assert asked == ["data/a", "data/b", "data/b"]


@on_loop
async def test_an_import_stops_reading_when_its_table_is_deleted(monkeypatch):
    monkeypatch.setattr("admin.control.backups.imports.jobs.CHECKPOINT_S", 0)
    monkeypatch.setattr("router.operations.tables.delete_table.STUCK_MS", 0)
    monkeypatch.setattr("router.tables.management.HOLD_S", 0)
    async with started() as database:
        bucket = database.buckets.make("files")
        bucket.content |= {f"data/{key}": lines(keyed(key)) for key in "ab"}
        read, asked = bucket.read, []

        async def read_and_delete(key, *rest):
            asked.append(key)
            await database.on_table("DeleteTable")
            async for chunk in read(key, *rest):
                yield chunk

        bucket.read = read_and_delete
        assert (await imported(database))["FailureCode"] == "TableNotFound"
        assert asked == ["data/a"]


@on_loop
async def test_errors_are_listed_in_a_store_that_refuses_deletes():
    async def refuse(keys):
        raise StoreRefused("AccessDenied")

    async with started() as database:
        database.archive_store.delete = refuse
        database.buckets.make("files").content["data/1"] = lines(keyed("a"), {"v": {"S": "no key"}})
        done = await imported(database)
        key = done["FailureMessage"].rpartition(" in the backup store at ")[2]
        assert len(database.archive_store.content[key].splitlines()) == 1


@on_loop
async def test_a_bucket_that_fails_leaves_no_table(monkeypatch):
    monkeypatch.setattr("admin.control.backups.imports.jobs.OBJECTS_MAX", 2)
    async with started() as database:

        async def failure(**members):
            done = await imported(database, **members)
            assert done["ImportStatus"] == "FAILED"
            assert (await database.call("ListTables"))["TableNames"] == []
            return done["FailureCode"]

        assert await failure() == "S3NoSuchBucket"
        bucket = database.buckets.make("files")
        bucket.content |= {key: lines(keyed(key)) for key in ("data/1", "data/2", "more")}
        assert await failure(prefix="") == "S3ObjectsCountLimitExceeded"
        read = bucket.read

        def read_changed(key, *rest):
            bucket.content["data/2"] += b"\n" * (key == "data/2")
            return read(key, *rest)

        bucket.read = read_changed
        assert await failure() == "ObjectModifiedInS3DuringImport"
        assert outcome(await imported(database, prefix="nothing")) == ("COMPLETED", 0, 0, 0)


@on_loop
async def test_tokens_and_the_limit_of_imports(monkeypatch):
    monkeypatch.setattr("router.tables.management.HOLD_S", 0)
    monkeypatch.setattr("catalog.backups.import_requests.RUNNING_MAX", 1)
    async with started() as database:
        database.buckets.make("files").content["data/1"] = lines(keyed("a"))
        reached = pause_at(admin_of(database).backups.loads, "put", 1)
        begun, twin = await asyncio.gather(*(start(database, ClientToken="once") for _ in range(2)))
        await reached.wait()
        assert begun == twin == await start(database, ClientToken="once", InputFormat="CSV")
        with pytest.raises(Refused, match="ImportConflictException"):
            await start(database, "other", ClientToken="once")
        with pytest.raises(Refused, match="Table already exists: items"):
            await start(database)
        with pytest.raises(Refused, match="LimitExceededException"):
            await start(database, "other")
        await kill_jobs(database)
        done = await ended(database, begun)
        assert await start(database, ClientToken="once") == done
        monkeypatch.setattr("catalog.backups.import_requests.REPEAT_MS", 0)
        with pytest.raises(Refused, match="Table already exists: items"):
            await start(database, ClientToken="once")


@on_loop
async def test_imports_are_listed_for_90_days(monkeypatch):
    async with started() as database:
        database.buckets.make("files").content["data/1"] = b"no JSON"
        done = [await imported(database, name) for name in ("ccc", "aaa", "bbb")]
        first = await database.call("ListImports", PageSize=2)
        rest = await database.call("ListImports", NextToken=first["NextToken"])
        summaries = first["ImportSummaryList"] + rest["ImportSummaryList"]
        assert "NextToken" not in rest
        assert [len(each) for each in summaries] == [8] * 3
        assert all(a.items() <= b.items() for a, b in zip(summaries, done[::-1], strict=True))
        await database.call("DeleteTable", TableName="aaa")
        of_one = await database.call("ListImports", TableArn=done[1]["TableArn"])
        assert of_one == {"ImportSummaryList": summaries[1:2]}

        (old_records,) = (
            p for p in admin_of(database).backups.reconcilers if p.name == "old_records"
        )
        later = (done[0]["EndTime"] + done[1]["EndTime"]) / 2 + RECORD_LIFE_MS / 1000
        monkeypatch.setattr(old_records, "_deletion_clock", lambda: later)
        await old_records.reconcile()
        assert (await database.call("ListImports"))["ImportSummaryList"] == summaries[:2]
        assert len([key for key in database.archive_store.content if "/imports/" in key]) == 2
        with pytest.raises(Refused, match="ImportNotFoundException"):
            await ended(database, done[0])

"""Bulk puts through the API of `quorate local`, with buckets in memory."""

import asyncio
import gzip
import json
import time

import pytest

from admin.control.backups import loads
from admin.control.backups.bulk_puts import filling, jobs, output, puts
from admin.control.backups.loads import Loads
from catalog.rows import JobRow
from proto.wire.messages import Write
from runtime.cluster.catalog import WriteConflict
from runtime.cluster.client import ClusterClient
from runtime.objects.store import StoreUnavailable
from tests.conformance.tables import create_request
from tests.local.backups.bucket_jobs import admin_of, kill_jobs, lines_under, settle
from tests.local.database import INDEX, STREAM, Refused, on_loop, started

BOTH = ["ERROR", "CONDITION_CHECK_FAILURE"]
IS_NEW = {"ConditionExpression": "attribute_not_exists(pk)"}


def record(key, more=(), **attributes):
    return {"Item": {"pk": {"S": key}, **attributes}, **dict(more)}


def lines(*records):
    return "".join(json.dumps(each) + "\n" for each in records).encode()


async def start(database, source=(), sink=(), **members):
    answer = await database.on_table(
        "StartBulkPutItems",
        InputS3Configuration={"S3Bucket": "src", "InputFormat": "DYNAMODB_JSON", **dict(source)},
        OutputS3Configuration={"S3Bucket": "out", "OutputType": BOTH, **dict(sink)},
        **members,
    )
    return {"BulkOperationArn": answer["BulkOperationDescription"]["BulkOperationArn"]}


async def ended(database, named):
    await settle(database)
    return (await database.call("DescribeBulkOperation", **named))["BulkOperationDescription"]


def outcome(described):
    members = ("BulkOperationStatus", "ProcessedItemCount", "FailedItemCount", "FailureCode")
    return tuple(described[member] for member in members if member in described)


def manifest(bucket, named):
    operation_id = named["BulkOperationArn"].rpartition("/")[2]
    data = bucket.content[
        f"AWSDynamoDB/BulkOperation/000000000000:{operation_id}/manifest-files.json"
    ]
    found = map(json.loads, data.splitlines())
    return [(line["fileProcessingStatus"], line["processedRanges"]) for line in found]


class Gate:
    """Holds up one write (from 1) of items until it is opened. Slices have ten records and a checkpoint."""

    def __init__(self, monkeypatch, number):
        self.reached, self.opened, self.writes = asyncio.Event(), asyncio.Event(), 0
        real = Loads.write

        async def write(*arguments):
            self.writes += 1
            if self.writes == number:
                self.reached.set()
                await self.opened.wait()
            return await real(*arguments)

        monkeypatch.setattr(Loads, "write", write)
        monkeypatch.setattr(puts, "SLICE_ENTRIES_MAX", 10)
        monkeypatch.setattr(filling, "CHECKPOINT_S", 0)
        monkeypatch.setattr(loads, "LATE_S", 0)


@on_loop
async def test_records_are_put_in_order_and_the_rest_is_reported():
    async with started() as database:
        source, sink = database.buckets.make("src"), database.buckets.make("out")
        table = await database.create(**INDEX, **STREAM)
        await database.put("there", v={"N": "1"})
        counted = {
            "ConditionExpression": "attribute_not_exists(#v) OR #v < :v",
            "ExpressionAttributeNames": {"#v": "v"},
        }
        rising = [
            record(
                "up",
                counted | {"ExpressionAttributeValues": {":v": {"N": str(n)}}},
                v={"N": str(n)},
            )
            for n in range(20)
        ]
        source.content["a"] = lines(
            record("new", IS_NEW, g={"S": "x"}),
            record("there", IS_NEW),
            {"Item": {"other": {"S": "no key"}}},
            record("index", g={"N": "1"}),
            record("syntax", {"ConditionExpression": "a <"}),
            record("types", {"ConditionExpression": 5}),
            *rising,
        )
        source.content["b"] = lines(record("b1"), record("b2", {"Extra": 1}), record("b3"))
        source.content["c"] = b""
        named = await start(database)
        described = await ended(database, named)

        assert outcome(described) == ("COMPLETED_WITH_ERRORS", 28, 5)
        total = sum(map(len, source.content.values()))
        assert described["ProcessedInputBytes"] == described["TotalInputBytes"] == total
        (usage,) = described["BulkOperationUsage"]
        assert (usage["BulkPutBytes"], usage["GlobalSecondaryIndexes"]) == (
            24 * 1024,
            {"byg": {"BulkPutBytes": 1024}},
        )
        assert await database.keys() == ["b1", "new", "there", "up"]
        assert (await database.on_table("GetItem", Key={"pk": {"S": "up"}}))["Item"]["v"] == {
            "N": "19"
        }
        assert lines_under(sink, "-0/output/condition-check-failures/output-00000.json.gz") == [
            {
                "itemLocation": {"inputSourceArn": "arn:aws:s3:::src/a", "itemIndex": 1},
                "errorMessages": ["The conditional request failed"],
                "newImage": record("there"),
                "oldImage": record("there", v={"N": "1"}),
            }
        ]
        errors = lines_under(sink, "-0/output/errors/output-00000.json.gz")
        assert [line["itemLocation"].get("itemIndex") for line in errors] == [2, 3, 4, 5, None]
        assert errors[0]["errorMessages"][0].endswith("Missing the key pk in the item")
        assert errors[4]["errorMessages"][0].endswith(
            "Remainder of the file will not be processed."
        )
        assert manifest(sink, named) == [
            ("FULLY_PROCESSED", [[0, 25]]),
            ("PARTIALLY_PROCESSED", [[0, 0]]),
            ("FULLY_PROCESSED", []),
        ]

        stream = {"StreamArn": table["LatestStreamArn"]}
        (shard,) = (await database.call("DescribeStream", **stream))["StreamDescription"]["Shards"]
        place = await database.call(
            "GetShardIterator", **stream, ShardId=shard["ShardId"], ShardIteratorType="TRIM_HORIZON"
        )
        assert len((await database.call("GetRecords", **place))["Records"]) == 1 + 22
        await database.advance(1)
        assert await database.keys(IndexName="byg") == ["new"]
        assert not [key for key in database.archive_store.content if "/bulk-puts/" in key]


@on_loop
async def test_it_takes_ion_uses_no_capacity_and_keeps_its_own_rate():
    async with started() as database:
        little = {"ReadCapacityUnits": 1, "WriteCapacityUnits": 1}
        await database.create(BillingMode="PROVISIONED", ProvisionedThroughput=little)
        text = "".join(f'{{Item:{{pk:"k{n}",v:"{"x" * 102_000}"}}}}\n' for n in range(7))
        database.buckets.make("src").content["a"] = gzip.compress(text.encode())
        began = time.monotonic()
        source = {"InputFormat": "ION", "InputCompressionType": "GZIP"}
        named = await start(database, source, MaxWriteRequestUnits=1024)
        assert outcome(await ended(database, named)) == ("COMPLETED", 7, 0)
        assert time.monotonic() - began > 0.45, "500 units come before the last write"
        await database.put("a client's")
        assert [key[-19:] for key in database.buckets.make("out").content] == [
            "manifest-files.json"
        ]


@on_loop
async def test_a_kill_and_an_outage_change_neither_counts_nor_reports(monkeypatch):
    async with started() as database:
        source, sink = database.buckets.make("src"), database.buckets.make("out")
        await database.create()
        for name in "ab":
            records = [record(f"{name}{n}", IS_NEW) if n % 5 else {"Item": {}} for n in range(30)]
            source.content[name] = lines(*records)
        monkeypatch.setattr(output, "REPORT_FILE_BYTES", 1)
        monkeypatch.setattr(filling, "PAUSE_S", 0.001)
        gate = Gate(monkeypatch, 5)
        named = await start(database)
        await gate.reached.wait()
        source.content["added later"] = lines(record("late"))
        store, outages = database.archive_store, [StoreUnavailable("away")] * 2
        put = store.put

        async def unsteady(key, data):
            await put(key, data)
            if outages:
                raise outages.pop()

        store.put = unsteady
        await kill_jobs(database)
        assert outcome(await ended(database, named)) == ("COMPLETED_WITH_ERRORS", 60, 12)
        assert len(await database.keys()) == 48
        places = [line["itemLocation"]["itemIndex"] for line in lines_under(sink, "/output/")]
        assert places == [*range(0, 30, 5)] * 2
        assert any(key.endswith("output-00001.json.gz") for key in sink.content)
        assert manifest(sink, named) == [("FULLY_PROCESSED", [[0, 29]])] * 2


@on_loop
async def test_an_admin_that_has_lost_the_job_stops_after_the_write_under_way(monkeypatch):
    async with started() as database:
        await database.create()
        database.buckets.make("src").content["a"] = lines(*(record(f"k{n}") for n in range(50)))
        admin = admin_of(database)
        await admin._runner.stop()
        gate = Gate(monkeypatch, 2)
        named = await start(database)
        (job,) = await admin.catalog.fetch_all(JobRow)
        handle = admin._runner._handlers["bulk_put"]
        old = asyncio.create_task(handle(await handle(job)))
        await gate.reached.wait()
        admin._runner.act(True)
        described, writes = await ended(database, named), gate.writes
        gate.opened.set()
        with pytest.raises(WriteConflict):
            await old
        assert gate.writes == writes
        assert await ended(database, named) == described
        assert outcome(described) == ("COMPLETED", 50, 0)


@on_loop
async def test_cancelling_keeps_what_was_written_and_says_how_far_that_is(monkeypatch):
    async with started() as database:
        source, sink = database.buckets.make("src"), database.buckets.make("out")
        await database.create()
        source.content |= dict.fromkeys("ab", lines(*(record(f"k{n}") for n in range(50))))
        gate = Gate(monkeypatch, 2)
        named = await start(database, ClientToken="t")
        await gate.reached.wait()
        assert await start(database, ClientToken="t", PerformanceTier="STANDARD") == named
        with pytest.raises(Refused, match="IdempotentParameterMismatchException"):
            await start(database, ClientToken="t", PerformanceTier="ACCELERATED")
        with pytest.raises(Refused, match="Table has ongoing bulk operations"):
            await start(database)
        for _ in range(2):
            answer = await database.call("CancelBulkOperation", **named)
            assert answer == named | {"BulkOperationStatus": "CANCELLING"}
        gate.opened.set()
        assert outcome(await ended(database, named)) == ("CANCELLED", 20, 0, "RequestCancelled")
        assert len(await database.keys()) == 20
        assert manifest(sink, named) == [("PARTIALLY_PROCESSED", [[0, 19]]), ("NOT_PROCESSED", [])]
        with pytest.raises(Refused, match="Operation already in terminal state: CANCELLED"):
            await database.call("CancelBulkOperation", **named)
        again = await start(database)
        assert outcome(await ended(database, again)) == ("COMPLETED", 100, 0)
        listed = (await database.call("ListBulkOperations"))["BulkOperationsSummaryList"]
        assert [each["BulkOperationStatus"] for each in listed] == ["COMPLETED", "CANCELLED"]
        await database.advance(91 * 86_400)
        assert await database.call("ListBulkOperations") == {"BulkOperationsSummaryList": []}


@on_loop
async def test_what_fails_it(monkeypatch):
    async with started() as database:
        source, sink = database.buckets.make("src"), database.buckets.make("out")
        database.buckets.makes_buckets = False
        await database.create()
        source.content |= {name: lines(record(name)) for name in "abc"}

        async def failure(**members):
            return outcome(await ended(database, await start(database, **members)))

        assert await failure(source={"S3Bucket": "missing"}) == ("FAILED", 0, 0, "S3NoSuchBucket")
        assert await failure(sink={"S3Bucket": "missing"}) == ("FAILED", 3, 0, "S3NoSuchBucket")
        assert await failure(source={"InputCompressionType": "GZIP"}) == (
            "FAILED",
            3,
            3,
            "ValidationException",
        )
        for limit, value, code in (
            ("OBJECTS_MAX", 2, "S3ObjectsCountLimitExceeded"),
            ("OBJECT_BYTES_MAX", 10, "InputObjectTooLarge"),
            ("INPUT_BYTES_MAX", {"STANDARD": 50}, "SizeLimitExceeded"),
        ):
            with monkeypatch.context() as patch:
                patch.setattr(jobs, limit, value)
                assert await failure() == ("FAILED", 0, 0, code)

        async def disturbed(disturb):
            with monkeypatch.context() as patch:
                gate = Gate(patch, 1)
                named = await start(database)
                await gate.reached.wait()
                await disturb()
                gate.opened.set()
                described = await ended(database, named)
            return described["FailureCode"], [status[:5] for status, _ in manifest(sink, named)]

        assert await disturbed(lambda: source.put("b", lines(record("other")))) == (
            "ObjectModifiedInS3DuringImport",
            ["FULLY", "PARTI", "FULLY"],
        )
        assert await disturbed(lambda: source.delete(["b"])) == (
            "S3NoSuchKey",
            ["FULLY", "NOT_A", "NOT_P"],
        )
        code, _ = await disturbed(lambda: database.on_table("DeleteTable"))
        assert code == "DynamoDBResourceNotFoundException"


@on_loop
async def test_conditions_fail_one_by_one_beside_a_local_index():
    async with started() as database:
        keys = [
            {"AttributeName": "pk", "KeyType": "HASH"},
            {"AttributeName": "l", "KeyType": "RANGE"},
        ]
        local = {
            "AttributeDefinitions": [
                {"AttributeName": name, "AttributeType": "S"} for name in ("pk", "sk", "l")
            ],
            "LocalSecondaryIndexes": [
                {"IndexName": "byl", "KeySchema": keys, "Projection": {"ProjectionType": "ALL"}}
            ],
        }
        await database.call("CreateTable", **create_request("items", "SS", **local))
        await database.put("b", sk={"S": "1"})
        records = [record(key, IS_NEW, sk={"S": "1"}, l={"S": "x"}) for key in "abc"]
        database.buckets.make("src").content["a"] = lines(*records)
        assert outcome(await ended(database, await start(database))) == ("COMPLETED", 3, 0)
        assert await database.keys(IndexName="byl") == ["a", "c"]
        (line,) = lines_under(database.buckets.make("out"), "/output/")
        assert line["oldImage"] == record("b", sk={"S": "1"})


@on_loop
async def test_lost_progress_is_told(monkeypatch):
    async with started() as database:
        await database.create()
        database.buckets.make("src").content["a"] = lines(record("a"))
        gate = Gate(monkeypatch, 1)
        named = await start(database)
        await gate.reached.wait()
        content = database.archive_store.content
        for key in [key for key in content if "/bulk-puts/" in key]:
            del content[key]
        gate.opened.set()
        assert outcome(await ended(database, named)) == ("FAILED", 1, 0, "InternalServerError")


@pytest.mark.parametrize(("types", "most"), [(BOTH, (16, 64)), (["ERROR"], (0, 0))])
@on_loop
async def test_few_old_items_are_asked_for_at_once_and_only_for_a_report(monkeypatch, types, most):
    of_writes, of_slices = [0], [0]
    request, write = ClusterClient.request, filling.Filling._write

    def counting_request(client, message, *more, **named):
        if isinstance(message, Write) and len(message.actions) > 8:  # not the catalog's
            of_writes.append(sum(action.return_on_failure for action in message.actions))
        return request(client, message, *more, **named)

    def counting_write(self, part, arn):
        of_slices.append(sum(put.action.return_on_failure for put in part.entries))
        return write(self, part, arn)

    async with started() as database:
        await database.create()
        monkeypatch.setattr(ClusterClient, "request", counting_request)
        monkeypatch.setattr(filling.Filling, "_write", counting_write)
        database.buckets.make("out")
        records = [record(str(n), IS_NEW) for n in range(150)]
        database.buckets.make("src").content["a"] = lines(*records)
        named = await start(database, sink={"OutputType": types})
        assert outcome(await ended(database, named)) == ("COMPLETED", 150, 0)
    assert (max(of_writes), max(of_slices)) == most

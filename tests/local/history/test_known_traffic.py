"""Known traffic, and exactly its sums in DynamoDB's metrics."""

import asyncio
from collections import Counter
from contextlib import suppress

import pytest

from catalog.insight_rows import InsightRow
from proto.wire import messages
from router.admission import flows
from runtime.history.table import Record
from services.metrics.series import CLUSTER, DYNAMODB, Series, of_table, series_of
from services.metrics.summaries import merged
from tests.conformance.tables import create_request
from tests.local.database import HERE, INDEX, STREAM, THERE, Refused, on_loop, started
from tests.support.overloaded import refuse_for_overload

SHOWN = {"ReturnConsumedCapacity": "INDEXES"}
KEY = {"pk": {"S": "a"}}


async def stored(db, series, region=HERE):
    """The summary of all that a series has; None if it has nothing."""
    router = db.router(region)
    await router.write_history()
    found = await router.services.history.metrics.read(series, 0, 1 << 34)
    summaries = [each for points in found.values() for each in points.values()]
    return merged(summaries) if summaries else None


async def total(db, name, index="", table="items", **others):
    summary = await stored(db, of_table(name, table, index, **others))
    return summary and summary.sum


async def requests(db, operation, table="items", **others):
    series = of_table("SuccessfulRequestLatency", table, Operation=operation, **others)
    summary = await stored(db, series)
    return summary and summary.count


def item(name, size=10):
    return {"pk": {"S": name}, "g": {"S": "g"}, "text": {"S": "x" * size}}


@on_loop
async def test_consumed_units_are_what_the_answers_said_and_requests_are_counted():
    async with started() as db:
        await db.create(**INDEX)
        await db.call("CreateTable", **create_request("other", "S"))
        units, on = Counter(), {"TableName": "items"}
        puts = [{"PutRequest": {"Item": item(f"b{n}", 1500)}} for n in range(4)]
        by_index = {
            "IndexName": "byg",
            "KeyConditionExpression": "g = :g",
            "ExpressionAttributeValues": {":g": {"S": "g"}},
        }
        both = [{"Put": {"TableName": name, "Item": item("t")}} for name in ("items", "other")]
        for kind, operation, members in [
            ("Write", "PutItem", on | {"Item": item("a", 5000)}),
            ("Write", "PutItem", on | {"Item": item("large", 350_000)}),
            ("Write", "DeleteItem", on | {"Key": {"pk": {"S": "large"}}}),
            ("Write", "BatchWriteItem", {"RequestItems": {"items": puts, "other": puts}}),
            ("Write", "TransactWriteItems", {"TransactItems": both}),
            ("Write", "ExecuteStatement", {"Statement": "INSERT INTO items VALUE {'pk': 'q'}"}),
            ("Read", "GetItem", on | {"Key": KEY}),
            ("Read", "GetItem", on | {"Key": KEY, "ConsistentRead": True}),
            ("Read", "Scan", on | {"Limit": 3}),
            ("Read", "Query", on | by_index),
            ("Read", "BatchGetItem", {"RequestItems": {"items": {"Keys": [KEY]}}}),
            ("Read", "TransactGetItems", {"TransactItems": [{"Get": on | {"Key": KEY}}]}),
            ("Read", "ExecuteStatement", {"Statement": "SELECT * FROM items"}),
        ]:
            shown = (await db.call(operation, **members, **SHOWN))["ConsumedCapacity"]
            for each in shown if isinstance(shown, list) else [shown]:
                parts = {"": each.get("Table", {}), **each.get("GlobalSecondaryIndexes", {})}
                for index, part in parts.items():
                    units[kind, each["TableName"], index] += part.get("CapacityUnits", 0)
        assert len(+units) == 5
        for (kind, table, index), told in units.items():
            assert await total(db, f"Consumed{kind}CapacityUnits", index, table) == told
        assert await total(db, "ConsumedReadCapacityUnits", table="other") == 0
        assert await requests(db, "PutItem") == await requests(db, "GetItem") == 2
        assert await requests(db, "ExecuteStatement") == 2
        assert await requests(db, "ExecuteStatement", Verb="PartiQLInsert") == 1
        assert await requests(db, "BatchWriteItem", "other") == 1
        assert await requests(db, "TransactWriteItems") == 1
        assert await requests(db, "UpdateItem") is None
        returned = {"Scan": 3, "Query": 6, "ExecuteStatement": 7}
        for operation, count in returned.items():
            assert await total(db, "ReturnedItemCount", Operation=operation) == count
        assert (await stored(db, Series(CLUSTER, "Requests"))).sum == 13
        large = await stored(db, series_of(CLUSTER, "LargeItemWrites", TableName="items"))
        assert (large.count, large.maximum) == (1, pytest.approx(350_000, abs=50))


@on_loop
async def test_errors_are_counted_by_their_kind():
    async with started() as db:
        await db.create()
        await db.on_table("PutItem", Item=item("a", 2500))
        absent = {"ConditionExpression": "attribute_not_exists(pk)", "Item": KEY}
        for _ in range(12):
            with pytest.raises(Refused, match="ConditionalCheckFailed"):
                await db.on_table("PutItem", **absent)
        for operation, members in [
            ("GetItem", {"TableName": "nowhere", "Key": KEY}),
            ("GetItem", {"TableName": "items", "Key": {}}),
            ("TransactWriteItems", {"TransactItems": [{"Put": {"TableName": "items", **absent}}]}),
        ]:
            with pytest.raises(Refused):
                await db.call(operation, **members)
        assert await total(db, "ConditionalCheckFailedRequests") == 12
        assert (await stored(db, Series(DYNAMODB, "UserErrors"))).sum == 3
        assert await total(db, "ConsumedWriteCapacityUnits") == 3 + 12 * 3 + 2 * 3
        assert await total(db, "SystemErrors", Operation="PutItem") is None
        client = db.router(HERE).client
        call, client.call = client.call, None  # a bug of ours
        with pytest.raises(Refused, match="InternalServerError"):
            await db.put("b")
        client.call = call
        assert await total(db, "SystemErrors", Operation="PutItem") == 1
        assert await requests(db, "PutItem") == 1


@on_loop
async def test_conflicts_count_once_for_each_item():
    async with started() as db:
        await db.create()
        client, loop = db.router(HERE).client, asyncio.get_running_loop()
        call = client.call

        def answer_with(code, *reasons):
            def refuse(request, done, *_, **__):
                refusal = messages.Refused(request.id, code, "", [*map(messages.Reason, reasons)])
                loop.call_soon(done, refusal)

            client.call = refuse

        answer_with("TransactionConflictException", "TransactionConflictException")
        with pytest.raises(Refused, match="TransactionConflictException"):
            await db.put("a")
        answer_with(
            "TransactionCanceledException", "TransactionConflict", "None", "TransactionConflict"
        )
        puts = [{"Put": {"TableName": "items", "Item": item(name)}} for name in "abc"]
        with pytest.raises(Refused, match="TransactionConflict, None, TransactionConflict"):
            await db.call("TransactWriteItems", TransactItems=puts)
        client.call = call
        conflicts = await stored(db, of_table("TransactionConflict", "items"))
        assert (conflicts.sum, conflicts.count) == (3, 2)


@on_loop
async def test_overload_counts_for_its_table_but_not_against_its_limit(monkeypatch):
    async with started("--throughput", "enforce") as db:
        await db.create()
        await db.on_table("UpdateContributorInsights", ContributorInsightsAction="ENABLE")
        refuse_for_overload(monkeypatch, lambda call: call.operation == "GetItem")
        for _ in range(3):
            with pytest.raises(Refused, match="capacity of the cluster"):
                await db.on_table("GetItem", Key=KEY)
        for named in ({}, {"TableName": "items"}):
            assert (await stored(db, series_of(CLUSTER, "OverloadRefusals", **named))).sum == 3
        assert await total(db, "ThrottledRequests", Operation="GetItem") == 3
        assert await stored(db, Series(CLUSTER, "ThrottledRequests")) is None
        assert await total(db, "ReadThrottleEvents") is None
        assert await contributors(db, "PKT") == {}


@on_loop
async def test_a_refusal_by_admission_counts_for_its_table(monkeypatch):
    monkeypatch.setattr(flows, "REQUESTS_MAX", 2)
    async with started() as db:
        await db.create()
        scans = [db.on_table("Scan") for _ in range(20)]
        outcomes = await asyncio.gather(*scans, return_exceptions=True)
        refused = sum(isinstance(each, Refused) for each in outcomes)
        assert 0 < refused < 20
        counted = await stored(db, series_of(CLUSTER, "OverloadRefusals", TableName="items"))
        assert counted.sum == refused


@on_loop
async def test_throttled_requests_and_their_events():
    async with started("--throughput", "enforce") as db:
        units = {"ReadCapacityUnits": 1, "WriteCapacityUnits": 1}
        await db.create(BillingMode="PROVISIONED", ProvisionedThroughput=units)
        await db.on_table("UpdateContributorInsights", ContributorInsightsAction="ENABLE")
        refused = 0
        while refused < 5:
            try:
                await db.on_table("PutItem", Item=item("hot", 390_000))
            except Refused:
                refused += 1
        puts = [{"PutRequest": {"Item": item(name)}} for name in ("hot", "b", "c")]
        with pytest.raises(Refused, match="ProvisionedThroughputExceeded"):
            await db.call("BatchWriteItem", RequestItems={"items": puts})
        assert await total(db, "ThrottledRequests", Operation="PutItem") == 5
        assert await total(db, "ThrottledRequests", Operation="BatchWriteItem") == 1
        assert await total(db, "WriteThrottleEvents") == 8
        assert await total(db, "WriteProvisionedThroughputThrottleEvents") == 8
        assert await total(db, "ReadThrottleEvents") is None
        assert await stored(db, Series(DYNAMODB, "UserErrors")) is None
        assert await contributors(db, "PKT") == {("hot",): 6, ("b",): 1, ("c",): 1}


async def contributors(db, kind, index=""):
    router = db.router(HERE)
    await router.write_history()
    rows = router.catalog.view.rows(InsightRow).values()
    row = next(row for row in rows if row.index_name == index)
    return dict((await router.services.history.contributors.read(row, kind, 0, 1 << 34)).values)


async def written_by_others(db, region=HERE):
    parts = db._instance.regions[region]
    await asyncio.sleep(0.01)
    await parts.admin.history.journal.write()
    await parts.storage._counting._history.journal.write()


@on_loop
async def test_streams_expiry_replication_and_settings():
    async with started("--regions", f"{HERE},{THERE}") as db:
        made = await db.create(**STREAM)
        live = {"Enabled": True, "AttributeName": "until"}
        await db.on_table("UpdateTimeToLive", TimeToLiveSpecification=live)
        until = {"N": str(int(db.router(HERE).services.wall_clock()) + 100)}
        for name in "abcdefg":
            await db.put(name, until=until)
        arn, label = made["LatestStreamArn"], made["LatestStreamLabel"]
        (shard,) = (await db.call("DescribeStream", StreamArn=arn))["StreamDescription"]["Shards"]
        iterator = await db.call(
            "GetShardIterator",
            StreamArn=arn,
            ShardId=shard["ShardId"],
            ShardIteratorType="TRIM_HORIZON",
        )
        records = (await db.call("GetRecords", **iterator))["Records"]
        units = {"ReadCapacityUnits": 40, "WriteCapacityUnits": 8}
        provisioned = {"BillingMode": "PROVISIONED", "ProvisionedThroughput": units}
        await db.call("CreateTable", **create_request("other", "S", **provisioned))
        await db.advance(200)
        await db.replicate()
        await db.put("far")
        await db.advance(300)
        await written_by_others(db)
        named = {"Operation": "GetRecords", "StreamLabel": label}
        assert await total(db, "ReturnedRecordsCount", **named) == 7
        size = sum(record["dynamodb"]["SizeBytes"] for record in records)
        assert await total(db, "ReturnedBytes", **named) == size
        assert await requests(db, "GetRecords", StreamLabel=label) == 1
        assert await total(db, "TimeToLiveDeletedItemCount") == 7
        latency = await stored(db, of_table("ReplicationLatency", "items", ReceivingRegion=THERE))
        assert latency.count >= 1
        assert (await stored(db, of_table("ProvisionedReadCapacityUnits", "other"))).maximum == 40
        assert await total(db, "ProvisionedReadCapacityUnits") is None
        items = await stored(db, series_of(CLUSTER, "ItemCount", TableName="items"))
        assert items.maximum >= 1


@on_loop
async def test_an_index_that_is_filled_tells_how_far_it_is():
    async with started("--backfill-rate", "5") as db:
        await db.create()
        for number in range(12):
            puts = [{"PutRequest": {"Item": item(f"{number}-{n}")}} for n in range(25)]
            await db.call("BatchWriteItem", RequestItems={"items": puts})
        await db.on_table(
            "UpdateTable",
            AttributeDefinitions=INDEX["AttributeDefinitions"],
            GlobalSecondaryIndexUpdates=[{"Create": INDEX["GlobalSecondaryIndexes"][0]}],
        )
        progress = None
        while progress is None or not progress.maximum:
            await asyncio.sleep(0.05)
            await db._instance.regions[HERE].admin.reconcile_now()
            await db._instance.regions[HERE].admin.history.journal.write()
            progress = await stored(db, of_table("OnlineIndexPercentageProgress", "items", "byg"))
        assert 0 < progress.maximum < 100
        assert await total(db, "OnlineIndexConsumedWriteCapacity", "byg") == 0
        assert await total(db, "OnlineIndexThrottleEvents", "byg") == 0


@on_loop
async def test_history_ends_with_its_days_and_its_bytes():
    async with started("--history-days", "1", "--history-bytes", "100000") as db:
        await db.create()
        await db.put("a")
        assert await requests(db, "PutItem") == 1
        await db.advance(86_400 - 3600)
        assert await requests(db, "PutItem") == 1
        await db.advance(3 * 3600)
        assert await requests(db, "PutItem") is None
        services = db.router(HERE).services
        now_s, table = services.wall_clock(), services.history.table
        await table.write(
            [Record("t", f"{n:02}", bytes(10_000), now_s + 100 + n) for n in range(30)]
        )
        await db.advance(1)
        kept = [int(record.key) for record in await table.read("t")]
        assert kept in [list(range(first, 30)) for first in (22, 23, 24)]


@on_loop
async def test_nothing_is_counted_or_written_when_history_is_off():
    async with started("--history-days", "0") as db:
        await db.create()
        await db.put("a")
        with suppress(Refused):
            await db.on_table("GetItem", Key={})
        await db.advance(600)
        router = db.router(HERE)
        assert router.services.tables.get("items").usage.tally is None
        assert list(router.catalog.view.tables) == ["items"]
        assert await router.services.history.metrics.listed() == []

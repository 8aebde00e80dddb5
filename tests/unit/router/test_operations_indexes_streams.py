"""Indexes, streams and time to live through the table operations: rows and jobs written, answers, and waiting."""

import asyncio
from dataclasses import replace

import pytest

from catalog.rows import PartitionRow, ReplicaRow, job_key, stream_key, table_key
from datamodel.items.global_indexes import index_range
from runtime.cluster.catalog import insert, update
from tests.unit.router.table_operations_harness import ARN, CREATE, run

DEFINITIONS = [
    {"AttributeName": "g", "AttributeType": "S"},
    {"AttributeName": "pk", "AttributeType": "S"},
]
INDEX = {
    "IndexName": "gsi",
    "KeySchema": [{"AttributeName": "g", "KeyType": "HASH"}],
    "Projection": {"ProjectionType": "ALL"},
}
WITH_INDEX = CREATE | {"AttributeDefinitions": DEFINITIONS, "GlobalSecondaryIndexes": [INDEX]}
STREAM = {"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"}
LABEL = "2023-11-14T22:13:20.500"
NO_UNITS = {"NumberOfDecreasesToday": 0, "ReadCapacityUnits": 0, "WriteCapacityUnits": 0}
SHOWN = {
    "IndexName": "gsi",
    "KeySchema": INDEX["KeySchema"],
    "Projection": {"ProjectionType": "ALL"},
    "ProvisionedThroughput": NO_UNITS,
    "IndexSizeBytes": 0,
    "ItemCount": 0,
    "IndexArn": ARN + "orders/index/gsi",
}
WARM = {"ReadUnitsPerSecond": 12_000, "WriteUnitsPerSecond": 4_000, "Status": "ACTIVE"}
LIVE = {"Enabled": True, "AttributeName": "ttl"}
IN_USE = "Attempt to change a resource which is still in use: "


@pytest.fixture(autouse=True)
def _impatience(monkeypatch):
    monkeypatch.setattr("router.tables.management.HOLD_S", 0.2)


async def described(router):
    return (await router.ok("DescribeTable", TableName="orders"))["Table"]


async def created(router, **members):
    body = await router.ok("CreateTable", TableName="orders", **(CREATE | members))
    return body["TableDescription"]


async def updated(router, **members):
    body = await router.ok("UpdateTable", TableName="orders", **members)
    return body["TableDescription"]


def row(router):
    return router.cluster.row(table_key("orders"))


def test_a_table_with_an_index_and_a_stream():
    async def scenario(router):
        warm = INDEX | {"WarmThroughput": {"ReadUnitsPerSecond": 13_000}}
        answer = await created(
            router, **WITH_INDEX | {"GlobalSecondaryIndexes": [warm]}, StreamSpecification=STREAM
        )
        told = {"ReadUnitsPerSecond": 13_000, "Status": "UPDATING"}
        assert answer["GlobalSecondaryIndexes"] == [
            SHOWN | {"IndexStatus": "CREATING", "WarmThroughput": told}
        ]
        assert answer["StreamSpecification"] == STREAM
        assert answer["LatestStreamLabel"] == LABEL
        assert answer["LatestStreamArn"] == ARN + "orders/stream/" + LABEL
        shown = await described(router)
        assert shown["GlobalSecondaryIndexes"] == [
            SHOWN
            | {
                "IndexStatus": "ACTIVE",
                "WarmThroughput": WARM | {"ReadUnitsPerSecond": 13_000},
            }
        ]
        stream = router.cluster.row(stream_key(256, LABEL))
        assert (stream.status, stream.view, stream.table_name) == ("ENABLED", "NEW_IMAGE", "orders")
        assert stream.key_schema == row(router).key_schema

    run(scenario)


def test_the_row_of_a_stream_is_there_with_its_table():
    async def scenario(router):
        router.works = False
        await created(router, StreamSpecification=STREAM)
        assert router.cluster.row(stream_key(256, LABEL)).status == "ENABLING"
        assert router.cluster.row(job_key("create-table-256")).step == "place"

    run(scenario)


def test_an_index_is_added_backfills_and_is_cancelled():
    async def scenario(router):
        await created(router)
        change = {
            "AttributeDefinitions": DEFINITIONS[:1],
            "GlobalSecondaryIndexUpdates": [{"Create": INDEX}],
        }
        answer = await updated(router, **change)
        assert answer["TableStatus"] == "UPDATING"
        assert answer["AttributeDefinitions"] == DEFINITIONS
        assert answer["GlobalSecondaryIndexes"] == [
            SHOWN | {"IndexStatus": "CREATING", "Backfilling": False}
        ]
        shown = await described(router)
        assert shown["TableStatus"] == "ACTIVE", "the answer waited for that"
        assert shown["GlobalSecondaryIndexes"][0]["Backfilling"] is True
        assert await router.fails("DeleteTable", TableName="orders") == (
            400,
            "ResourceInUseException",
            IN_USE + "Cannot delete table while indexes are being created, updated, or deleted.",
        )
        drop = [{"Delete": {"IndexName": "gsi"}}]
        answer = await updated(router, GlobalSecondaryIndexUpdates=drop)
        kept = {name: SHOWN[name] for name in SHOWN.keys() - {"KeySchema", "Projection"}}
        assert answer["GlobalSecondaryIndexes"] == [kept | {"IndexStatus": "DELETING"}]
        assert "GlobalSecondaryIndexes" not in await described(router)
        assert (row(router).next_index_number, row(router).rules_version) == (2, 3)

    run(scenario)


def test_an_index_that_is_not_placed_yet():
    async def scenario(router):
        await created(router)
        router.works = False
        change = {
            "AttributeDefinitions": DEFINITIONS[:1],
            "GlobalSecondaryIndexUpdates": [{"Create": INDEX}],
        }
        await updated(router, **change)
        job = router.cluster.row(job_key("create-index-256-1"))
        assert (job.kind, job.step, dict(job.args)) == ("create_index", "place", {"number": 1})
        assert (await described(router))["TableStatus"] == "UPDATING"
        drop = {"GlobalSecondaryIndexUpdates": [{"Delete": {"IndexName": "gsi"}}]}
        status, code, message = await router.fails("UpdateTable", TableName="orders", **drop)
        assert (status, code) == (400, "ResourceInUseException")
        assert message.startswith(IN_USE + "Index creation is in resource allocation phase.")
        assert (await updated(router, DeletionProtectionEnabled=True))["TableStatus"] == "UPDATING"
        assert (await router.fails("DeleteTable", TableName="orders"))[
            1
        ] == "ResourceInUseException"

    run(scenario)


def test_two_that_add_an_index_at_once():
    async def scenario(router):
        await created(router)
        router.works = False
        outcomes = await asyncio.gather(
            *(
                router.call(
                    "UpdateTable",
                    TableName="orders",
                    AttributeDefinitions=DEFINITIONS[:1],
                    GlobalSecondaryIndexUpdates=[{"Create": INDEX | {"IndexName": name}}],
                )
                for name in ("one", "two", "three")
            )
        )
        assert sorted(status for status, _ in outcomes) == [200, 400, 400]
        assert {body["__type"].partition("#")[2] for status, body in outcomes if status == 400} == {
            "LimitExceededException"
        }
        assert len(row(router).global_indexes) == 1

    run(scenario)


def test_throughput_of_an_index_is_there_at_once():
    async def scenario(router):
        await created(router, **WITH_INDEX)
        for change, status, warm_status in (
            ({"OnDemandThroughput": {"MaxReadRequestUnits": 9}}, "UPDATING", "ACTIVE"),
            ({"WarmThroughput": {"ReadUnitsPerSecond": 12_001}}, "ACTIVE", "UPDATING"),
        ):
            updates = [{"Update": {"IndexName": "gsi", **change}}]
            answer = await updated(router, GlobalSecondaryIndexUpdates=updates)
            (index,) = answer["GlobalSecondaryIndexes"]
            assert (answer["TableStatus"], index["IndexStatus"]) == ("ACTIVE", status)
            assert index["WarmThroughput"] == WARM | {"Status": warm_status}
        (index,) = (await described(router))["GlobalSecondaryIndexes"]
        assert index["IndexStatus"] == "ACTIVE"
        assert index["OnDemandThroughput"] == {"MaxReadRequestUnits": 9}
        assert index["WarmThroughput"] == WARM | {"ReadUnitsPerSecond": 12_001}

    run(scenario)


@pytest.mark.parametrize(
    ("members", "message"),
    [
        (
            {"OnDemandThroughput": {"MaxReadRequestUnits": 40_001}},
            "Subscriber limit exceeded: Requested MaxReadRequestUnits for OnDemandThroughput for "
            "index : gsi exceeds TableMaxReadCapacityUnits of the account in region us-east-1. "
            "The quota table_read_units of the cluster is 40000. "
            "An operator can raise it with `quorate quota set --table-read-units`.",
        ),
        (
            {"WarmThroughput": {"WriteUnitsPerSecond": 40_001}},
            "Subscriber limit exceeded: Requested WriteUnitsPerSecond for WarmThroughput for "
            "index gsi exceeds TableMaxWriteCapacityUnits of the account in region us-east-1. "
            "The quota table_write_units of the cluster is 40000. "
            "An operator can raise it with `quorate quota set --table-write-units`.",
        ),
    ],
)
def test_quotas_of_an_index(members, message):
    async def scenario(router):
        asked = WITH_INDEX | {"GlobalSecondaryIndexes": [INDEX | members]}
        refusal = (400, "LimitExceededException", message)
        assert await router.fails("CreateTable", TableName="orders", **asked) == refusal
        await created(router, **WITH_INDEX)
        updates = [{"Update": {"IndexName": "gsi", **members}}]
        change = {"TableName": "orders", "GlobalSecondaryIndexUpdates": updates}
        assert await router.fails("UpdateTable", **change) == refusal

    run(scenario)


def test_sizes_of_an_index_are_those_of_its_partitions():
    async def scenario(router):
        await created(router, **WITH_INDEX)
        start, end = index_range(256, 1)
        index = PartitionRow(777, 256, start, end, 1, (ReplicaRow(1, "n"),))
        await router.catalog.write([insert(index)])
        router.cluster.stats = {256_000: (7, 70), 777: (3, 33)}
        shown = await described(router)
        assert (shown["ItemCount"], shown["TableSizeBytes"]) == (7, 70)
        (shown_index,) = shown["GlobalSecondaryIndexes"]
        assert (shown_index["ItemCount"], shown_index["IndexSizeBytes"]) == (3, 33)
        answer = await updated(router, DeletionProtectionEnabled=True)
        assert answer["GlobalSecondaryIndexes"][0]["ItemCount"] == 3
        assert answer["ItemCount"] == 7

    run(scenario)


def test_a_stream_goes_on_and_off_and_on():
    async def scenario(router):
        await created(router)
        assert "LatestStreamLabel" not in await described(router)
        answer = await updated(router, StreamSpecification=STREAM)
        assert (answer["TableStatus"], answer["LatestStreamLabel"]) == ("UPDATING", LABEL)
        assert router.cluster.row(stream_key(256, LABEL)).status == "ENABLED"
        shown = await described(router)
        assert (shown["TableStatus"], shown["StreamSpecification"]) == ("ACTIVE", STREAM)
        assert await router.fails(
            "UpdateTable", TableName="orders", StreamSpecification=STREAM
        ) == (400, "ValidationException", "Table already has an enabled stream: TableName: orders")
        answer = await updated(router, StreamSpecification={"StreamEnabled": False})
        assert "StreamSpecification" not in answer
        assert answer["LatestStreamArn"] == ARN + "orders/stream/" + LABEL
        assert router.cluster.row(stream_key(256, LABEL)).status == "DISABLED"
        shown = await described(router)
        assert "StreamSpecification" not in shown
        assert shown["LatestStreamLabel"] == LABEL
        answer = await updated(router, StreamSpecification=STREAM)
        assert answer["LatestStreamLabel"] == "2023-11-14T22:13:20.501"

    run(scenario)


def test_a_stream_that_ends_is_written_with_the_table():
    async def scenario(router):
        await created(router, StreamSpecification=STREAM)
        router.works = False
        await updated(router, StreamSpecification={"StreamEnabled": False})
        stream = router.cluster.row(stream_key(256, LABEL))
        assert (stream.status, stream.disabled_ms) == ("DISABLING", None)
        job = router.cluster.row(job_key("apply-rules-256-2"))
        assert (job.kind, job.step, job.table_name) == ("apply_rules", "configure", "orders")
        assert row(router).status == "UPDATING"

    run(scenario)


def test_a_row_of_a_stream_that_is_known_late():
    """The change of the row that the router has not heard of yet is read before it is written over."""

    async def scenario(router):
        await created(router, StreamSpecification=STREAM)
        stream = router.cluster.row(stream_key(256, LABEL))
        await router.catalog.write(
            [update(replace(stream, created_ms=9, version=stream.version + 1))]
        )
        router.catalog.view.apply(stream_key(256, LABEL), None)
        await updated(router, StreamSpecification={"StreamEnabled": False})
        assert router.cluster.row(stream_key(256, LABEL)).created_ms == 9

    run(scenario)


def test_a_table_that_is_deleted_ends_its_stream():
    async def scenario(router):
        await created(router, StreamSpecification=STREAM)
        router.works = False
        await router.ok("DeleteTable", TableName="orders")
        assert router.cluster.row(stream_key(256, LABEL)).status == "DISABLING"
        assert row(router).status == "DELETING"

    run(scenario)


async def time_to_live(router):
    return (await router.ok("DescribeTimeToLive", TableName="orders"))["TimeToLiveDescription"]


def test_time_to_live_goes_on_and_off():
    async def scenario(router):
        await created(router)
        assert await time_to_live(router) == {"TimeToLiveStatus": "DISABLED"}
        change = {"TableName": "orders", "TimeToLiveSpecification": LIVE}
        assert await router.ok("UpdateTimeToLive", **change) == {"TimeToLiveSpecification": LIVE}
        assert await time_to_live(router) == {"TimeToLiveStatus": "ENABLED", "AttributeName": "ttl"}
        assert row(router).rules_version == 2
        off = {"TableName": ARN + "orders", "TimeToLiveSpecification": LIVE | {"Enabled": False}}
        assert await router.fails("UpdateTimeToLive", **off) == (
            400,
            "ValidationException",
            "Time to live has been modified multiple times within a fixed interval",
        )
        router.time += 3_600
        await router.ok("UpdateTimeToLive", **off)
        assert await time_to_live(router) == {"TimeToLiveStatus": "DISABLED"}
        assert (await router.fails("UpdateTimeToLive", **off))[
            2
        ] == "TimeToLive is already disabled"

    run(scenario)


def test_time_to_live_on_its_way():
    async def scenario(router):
        await created(router)
        router.works = False
        change = {"TableName": "orders", "TimeToLiveSpecification": LIVE}
        await router.ok("UpdateTimeToLive", **change)
        assert await time_to_live(router) == {
            "TimeToLiveStatus": "ENABLING",
            "AttributeName": "ttl",
        }
        job = router.cluster.row(job_key("apply-rules-256-2"))
        assert (job.kind, job.step) == ("apply_rules", "configure")
        assert row(router).status == "ACTIVE"
        assert (await router.fails("UpdateTimeToLive", **change))[
            2
        ] == "TimeToLive is already enabled"

    run(scenario)


def test_time_to_live_of_no_table_and_of_one_in_the_making():
    async def scenario(router):
        change = {"TableName": "orders", "TimeToLiveSpecification": LIVE}
        missing = (
            400,
            "ResourceNotFoundException",
            "Requested resource not found: Table: orders not found",
        )
        assert await router.fails("UpdateTimeToLive", **change) == missing
        assert await router.fails("DescribeTimeToLive", TableName="orders") == missing
        router.works = False
        await created(router)
        assert await router.fails("UpdateTimeToLive", **change) == (
            400,
            "ResourceInUseException",
            IN_USE + "Table orders is being created",
        )
        assert await router.fails("DescribeTimeToLive", TableName="orders") == (
            400,
            "ValidationException",
            "Cannot describe time to live while table is in CREATING state: Current table state is CREATING",
        )

    run(scenario)


def test_time_to_live_of_a_table_that_is_going():
    async def scenario(router):
        await created(router)
        router.works = False
        await router.ok("DeleteTable", TableName="orders")
        before = row(router)
        answer = await router.ok(
            "UpdateTimeToLive", TableName="orders", TimeToLiveSpecification=LIVE
        )
        assert answer == {"TimeToLiveSpecification": LIVE}
        assert row(router) == before

    run(scenario)

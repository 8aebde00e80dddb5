"""What a key conversion means for `quorate items`, programs that page, and requests for replicas."""

import asyncio

import pytest

from admin.control.key_conversion import jobs
from cli.base.failures import CommandFailed
from cli.client import staging
from datamodel.api.table_names import TABLE_ID_HEADER
from datamodel.copy_marks import Mark
from tests.conformance.tables import create_request
from tests.local.database import HERE, Refused, on_loop
from tests.local.encryption.test_key_conversion import (
    ARN,
    allow_scans,
    begin,
    commit,
    page,
    with_orders,
)
from tests.local.items.served import Served, values
from tests.local.strong_tables.in_process import three_regions
from tests.simulation.patching import mutated
from tests.support.plain_keys import (
    begin_conversion,
    convert_keys,
    finishing_conversions,
    plain_keys,
)
from tests.support.strong_tables import THERE, strong_request


@on_loop
async def test_a_finished_update_is_not_repeated_after_a_conversion(tmp_path):
    async with with_orders(tmp_path, 3) as cluster:
        loop = asyncio.get_running_loop()
        served = Served(cluster, lambda work: asyncio.run_coroutine_threadsafe(work, loop).result())

        async def add(amount, *flags):
            words = ("--update-expression", "ADD n :n", "--all-items", *values(n=amount), *flags)
            return await asyncio.to_thread(served.items, "update", "orders", "--yes", *words)

        assert [(await add(1)).code, (await add(10, "--job=ten")).code] == [0, 0]
        await commit(cluster)
        assert "is not repeated" in (await add(1)).err
        ran = await add(10, "--job=ten")
        assert (ran.code, "was finished" in ran.err) == (0, True), ran
        assert (await add(100)).code == 0
        items = (await cluster.call("Scan", TableName="orders"))["Items"]
        assert [each["n"]["N"] for each in items] == ["111"] * 3


@on_loop
async def test_a_mark_outlasts_the_conversion_of_the_copy_and_of_its_source(tmp_path):
    async with with_orders(tmp_path, 3) as cluster:
        loop = asyncio.get_running_loop()
        served = Served(cluster, lambda work: asyncio.run_coroutine_threadsafe(work, loop).result())
        with plain_keys():
            await cluster.call("CreateTable", **create_request("staging", "S"))
        await cluster.until(lambda view: view.tables["staging"].status == "ACTIVE")
        await cluster.database.router(HERE).catalog.catch_up()

        def both():
            return (
                served.call("DescribeTable", TableName=e)["Table"] for e in ("orders", "staging")
            )

        def mark():
            source, copy = both()
            staging.write_mark(served.endpoint(), copy, Mark(source["TableId"], is_masked=True))

        def check():
            endpoint, (source, copy) = served.endpoint(), both()
            assert "FormerTableId" in source.keys() & copy.keys()
            assert staging.is_copy_of(staging.read_mark(endpoint, copy), source)
            with pytest.raises(CommandFailed, match="is a masked copy, which"):
                staging.refuse_masked(endpoint, copy)
            with pytest.raises(CommandFailed, match="is a masked copy of orders"):
                staging.refuse_original(endpoint, copy, endpoint, source)

        await asyncio.to_thread(mark)
        await commit(cluster)
        await commit(cluster, "staging")
        await asyncio.to_thread(check)


@on_loop
async def test_a_read_that_names_its_table_id_needs_no_mark_and_never_spans_a_conversion(tmp_path):
    async with with_orders(tmp_path, 20) as cluster:
        loop = asyncio.get_running_loop()
        served = Served(cluster, lambda work: asyncio.run_coroutine_threadsafe(work, loop).result())

        async def scan(table_id, **members):
            members |= {"TableName": "orders", TABLE_ID_HEADER: table_id}
            return await asyncio.to_thread(lambda: served.call("Scan", **members))

        await commit(cluster)
        table = (await cluster.call("DescribeTable", TableName="orders"))["Table"]
        for is_allowed in (False, True):
            if is_allowed:
                await allow_scans(cluster, "orders", "--yes")
            for later in (
                {"Segment": 1, "TotalSegments": 2},
                {"ExclusiveStartKey": {"pk": {"S": "0"}}},
            ):
                assert "Count" in await scan(table["TableId"], **later)
                with pytest.raises(Refused, match="Begin again"):
                    await scan(table["FormerTableId"], **later)


@pytest.mark.parametrize("is_strong", [False, True])
@on_loop
async def test_a_later_replica_refuses_an_old_position_too(is_strong):
    async with three_regions() as db:
        with plain_keys():
            await db.create()
        catalog = db.router(HERE).catalog
        await convert_keys(catalog, "items", db.now())
        assert await catalog.wait_for(lambda view: not view.jobs, 60)
        replica = {"TableName": "items", "ReplicaUpdates": [{"Create": {"RegionName": THERE}}]}
        await db.call("UpdateTable", **(strong_request("items") if is_strong else replica))
        assert await db.router(THERE).catalog.wait_for(
            lambda view: (
                (row := view.tables.get("items")) and row.status == "ACTIVE" and not row.awaits_copy
            ),
            60,
        )
        start = {"pk": {"S": "a"}}
        with pytest.raises(Refused, match="Begin again"):
            await db.call("Scan", THERE, TableName="items", ExclusiveStartKey=start)


@on_loop
async def test_a_position_survives_a_program_that_takes_all_its_values_for_strings(tmp_path):
    async with with_orders(tmp_path, 20) as cluster:
        await commit(cluster)
        last = (await page(cluster, "table"))["LastEvaluatedKey"]
        kept = {name: {"S": value["S"]} for name, value in last.items()}
        assert (await page(cluster, "table", {"LastEvaluatedKey": kept}))["Count"] == 7


@on_loop
async def test_a_query_of_an_index_without_equal_keys_goes_on_unmarked(tmp_path):
    keys = [{"AttributeName": "sk", "KeyType": "HASH"}, {"AttributeName": "pk", "KeyType": "RANGE"}]
    index = {"IndexName": "inverted", "KeySchema": keys, "Projection": {"ProjectionType": "ALL"}}
    query = {
        "TableName": "pairs",
        "IndexName": "inverted",
        "KeyConditionExpression": "sk = :x",
        "ExpressionAttributeValues": {":x": {"S": "x"}},
        "Limit": 2,
    }
    async with with_orders(tmp_path) as cluster:
        with plain_keys():
            request = create_request("pairs", "SS", GlobalSecondaryIndexes=[index])
            await cluster.call("CreateTable", **request)
        await cluster.put("pairs", *"abcde", sk={"S": "x"})
        last = (await cluster.call("Query", **query))["LastEvaluatedKey"]
        await commit(cluster, "pairs")
        second = await cluster.call("Query", **query, ExclusiveStartKey=last)
        assert [each["pk"]["S"] for each in second["Items"]] == ["c", "d"]
        assert second["LastEvaluatedKey"].keys() == {"pk", "sk"}


@on_loop
async def test_no_request_reaches_the_copy(tmp_path):
    async with with_orders(tmp_path, 3) as cluster:
        with finishing_conversions(), mutated([(jobs, "COPYING_MAX", 0)]):
            await begin(cluster)
            await cluster.until(lambda view: any(each.is_opened for each in view.tables.values()))
            await cluster.database.router(HERE).catalog.catch_up()
            (name,) = (each for each in cluster.admin.catalog.view.tables if "~" in each)
            arn, key = ARN.replace("orders", name), {"pk": {"S": "0"}}
            requests = [
                ("ExecuteStatement", {"Statement": f'SELECT * FROM "{name}"'}),
                ("ListTagsOfResource", {"ResourceArn": arn}),
                ("TagResource", {"ResourceArn": arn, "Tags": [{"Key": "a", "Value": "b"}]}),
                ("GetResourcePolicy", {"ResourceArn": arn}),
            ]
            for each in (name, arn):
                table = {"TableName": each}
                requests += [
                    *((verb, table) for verb in ("DescribeTable", "DeleteTable", "Scan")),
                    ("DescribeTimeToLive", table),
                    ("DescribeContinuousBackups", table),
                    ("CreateBackup", table | {"BackupName": "backup"}),
                    ("UpdateTable", table | {"DeletionProtectionEnabled": True}),
                    ("PutItem", table | {"Item": key}),
                    ("BatchGetItem", {"RequestItems": {each: {"Keys": [key]}}}),
                    ("TransactGetItems", {"TransactItems": [{"Get": table | {"Key": key}}]}),
                ]
            for operation, members in requests:
                with pytest.raises(Refused, match=r"Validation|NotFound|AccessDenied"):
                    await cluster.call(operation, **members)


@on_loop
async def test_a_table_gets_no_replica_until_its_conversion_has_ended():
    replica = {"TableName": "items", "ReplicaUpdates": [{"Create": {"RegionName": THERE}}]}
    async with three_regions() as db:
        with plain_keys():
            await db.create()
        catalog = db.router(HERE).catalog
        with finishing_conversions(), mutated([(jobs, "COPYING_MAX", 0)]):
            await begin_conversion(catalog, "items", db.now())
            for request in (replica, strong_request("items")):
                with pytest.raises(Refused, match=r"ResourceInUseException.*being converted"):
                    await db.call("UpdateTable", **request)
        assert await catalog.wait_for(lambda view: not view.jobs, 60)
        await db.call("UpdateTable", **replica)

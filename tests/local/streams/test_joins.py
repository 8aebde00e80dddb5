"""A table that joins others by CreateGlobalTable gets other keys, and no name that its clients hold shows that."""

import asyncio
import json
from contextlib import ExitStack, aclosing, asynccontextmanager, closing

import boto3
import pytest

from admin.control.key_conversion import jobs
from catalog.triggers.rows import MappingRow
from datamodel.errors import TrimmedDataAccessError
from quorate.testing import local
from router.context import RequestContext
from router.operations.global_tables import create_global_table
from tests.local.backups.bucket_jobs import settle
from tests.local.backups.everything import outside, served
from tests.local.backups.test_archives import DAY, passes_until
from tests.local.database import HERE, STREAM, THERE, Refused, on_loop
from tests.local.triggers.test_roles import policy, trust
from tests.simulation.patching import mutated
from tests.support import triggers
from tests.support.keyed_tables import definition
from tests.support.waiting import until, wait_until

REGIONS = f"--regions={HERE},{THERE}"
GROUP = {
    "GlobalTableName": "items",
    "ReplicationGroup": [{"RegionName": each} for each in (HERE, THERE)],
}
KEYS = "abcdefgh"


class Joiner:
    """The table `items` of `HERE`, whose namesake in `THERE` has another secret."""

    def __init__(self, cluster, world, described):
        self.cluster, self.world, self.db = cluster, world, cluster.database
        self.view = cluster.admin.catalog.view
        self.described, self.arn = described, described["LatestStreamArn"]

    async def put(self, number):
        for key in KEYS:
            await self.db.put(key, n={"N": str(number)})

    async def join(self):
        """Each item is written with 1 and deleted before the join, gets 2 during it, and 3 afterwards."""
        await self.put(1)
        for key in KEYS:
            await self.db.on_table("DeleteItem", Key={"pk": {"S": key}})
        with mutated([(jobs, "COPYING_MAX", 0)]):
            await self.db.call("CreateGlobalTable", THERE, **GROUP)
            await self.put(2)
        await self.converted()
        await self.put(3)

    async def converted(self):
        await self.cluster.until(lambda view: view.tables["items"].converted_from and not view.jobs)
        await self.db.router(HERE).catalog.catch_up()

    async def expire_old_part(self):
        await self.db.advance(DAY + 3600)
        await passes_until(self.db, lambda: len(self.view.streams) == 1)
        await self.db.router(HERE).catalog.catch_up()

    async def describe_stream(self, **members):
        found = await self.db.call("DescribeStream", StreamArn=self.arn, **members)
        return found["StreamDescription"]

    async def iterator(self, shard, kind="TRIM_HORIZON", **members):
        asked = {"StreamArn": self.arn, "ShardId": shard["ShardId"], "ShardIteratorType": kind}
        return (await self.db.call("GetShardIterator", **asked, **members))["ShardIterator"]

    async def records(self, iterator):
        found = []
        while iterator:
            page = await self.db.call("GetRecords", ShardIterator=iterator)
            found += page["Records"]
            iterator = page["Records"] and page.get("NextShardIterator")
        return found

    async def follow(self, positions, count, shard=None):
        """Follow the stream until so many records have come, and a position in `shard`. Moves `positions`."""
        found, context = [], RequestContext(b"")
        batches = self.db.router(HERE).follow_stream(
            self.arn, "TRIM_HORIZON", dict(positions), context
        )
        async with asyncio.timeout(120), aclosing(batches):
            async for batch in batches:
                found += batch.records
                positions |= {**batch.positions, batch.shard: batch.resume_after}
                if len(found) >= count and shard in (None, *positions):
                    break
        return found

    async def connect(self, name, **members):
        """Give the stream a function, and return the id of the mapping."""
        functions = self.cluster.client("lambda")
        await asyncio.to_thread(triggers.url_function, functions, self.world.url, name)
        return await asyncio.to_thread(triggers.connect, functions, self.arn, name, **members)


@asynccontextmanager
async def joiner(folder, partitions=1):
    tags = [{"Key": "quorate:partitions", "Value": str(partitions)}]
    with outside() as world:
        async with served(folder, world, REGIONS) as cluster:
            for region in (THERE, HERE):
                await cluster.call(
                    "CreateTable", region, **definition("items", **STREAM, Tags=tags)
                )
            yield Joiner(
                cluster, world, (await cluster.database.on_table("DescribeTable"))["Table"]
            )


def check_history(records, numbers=("1", None, "2", "3")):
    """Each item has exactly these changes in this order, and its sequence numbers ascend."""
    for key in KEYS:
        own = [each["dynamodb"] for each in records if each["dynamodb"]["Keys"]["pk"]["S"] == key]
        assert tuple(e["NewImage"]["n"]["N"] if "NewImage" in e else None for e in own) == numbers
        sequence = [int(each["SequenceNumber"]) for each in own]
        assert sequence == sorted(set(sequence))


@pytest.mark.parametrize("partitions", [1, 3])
@on_loop
async def test_a_reader_with_the_arn_goes_on_in_child_shards(tmp_path, partitions):
    async with joiner(tmp_path, partitions) as table:
        db, before = table.db, await table.describe_stream()
        iterators = [await table.iterator(each) for each in before["Shards"]]
        tags = [{"Key": "team", "Value": "shop"}]
        await db.call("TagResource", ResourceArn=table.arn, Tags=tags)
        await table.join()

        described, after = (
            (await db.on_table("DescribeTable"))["Table"],
            await table.describe_stream(),
        )
        for name in ("TableId", "FormerTableId", "LatestStreamArn", "LatestStreamLabel"):
            assert described.get(name) == table.described.get(name)
        assert after | {"Shards": []} == before | {"Shards": []}
        assert len(after["Shards"]) == 2 * partitions
        assert [e["StreamArn"] for e in (await db.call("ListStreams"))["Streams"]] == [table.arn]
        assert (await db.call("ListTagsOfResource", ResourceArn=table.arn))["Tags"] == tags

        records = [each for iterator in iterators for each in await table.records(iterator)]
        for parent in before["Shards"]:
            children = {"Type": "CHILD_SHARDS", "ShardId": parent["ShardId"]}
            (child,) = (await table.describe_stream(ShardFilter=children))["Shards"]
            records += await table.records(await table.iterator(child))
        check_history(records)
        again = [e for s in after["Shards"] for e in await table.records(await table.iterator(s))]
        assert sorted(again, key=str) == sorted(records, key=str)
        for shard in after["Shards"]:  # a checkpoint is good in both parts
            if own := await table.records(await table.iterator(shard)):
                number = {"SequenceNumber": own[0]["dynamodb"]["SequenceNumber"]}
                resumed = await table.iterator(shard, "AFTER_SEQUENCE_NUMBER", **number)
                assert await table.records(resumed) == own[1:]

        backup = (await db.on_table("CreateBackup", BackupName="later"))["BackupDetails"]
        shown = await db.call("DescribeBackup", BackupArn=backup["BackupArn"])
        assert shown["BackupDescription"]["SourceTableDetails"]["TableId"] == described["TableId"]


@on_loop
async def test_a_follower_gets_all_older_changes_first_wherever_it_resumes(tmp_path):
    async with joiner(tmp_path, 3) as table:
        running = asyncio.create_task(table.follow({}, 4 * len(KEYS)))
        await table.join()
        check_history(await running)
        check_history(await table.follow({}, 4 * len(KEYS)))
        positions, records = {}, []
        while len(records) < 4 * len(KEYS):
            records += await table.follow(positions, 1)
        check_history(records)
        await table.put(4)
        check_history(await table.follow(positions, len(KEYS)), ("4",))


@on_loop
async def test_a_follower_that_has_missed_the_expired_part_is_told(tmp_path):
    async with joiner(tmp_path) as table:
        behind, complete = {}, {}
        await table.db.put("early")
        await table.follow(behind, 1)
        await table.db.on_table("DeleteItem", Key={"pk": {"S": "early"}})
        await table.db.call("CreateGlobalTable", THERE, **GROUP)
        await table.converted()
        _, child = (await table.describe_stream())["Shards"]
        assert len(await table.follow(complete, 2, child["ShardId"])) == 2  # the child has none
        await table.expire_old_part()
        await table.put(1)
        with pytest.raises(TrimmedDataAccessError):
            await table.follow(behind, 1)
        check_history(await table.follow(complete, len(KEYS)), ("1",))


@on_loop
async def test_a_later_mapping_begins_in_the_older_part_and_is_the_only_one_of_its_function(
    tmp_path,
):
    async with joiner(tmp_path) as table:
        await table.join()
        functions, view = table.cluster.client("lambda"), table.view
        mapping = await table.connect("whole")
        await until(lambda: len(table.world.called) >= 4 * len(KEYS), 120)
        assert "".join(table.world.called) == KEYS * 4
        assert view.rows(MappingRow)[mapping].table_id == view.tables["items"].table_id
        refusal = await asyncio.to_thread(
            triggers.refusal, triggers.connect, functions, table.arn, "whole"
        )
        assert "mapping already exists" in refusal


@pytest.mark.parametrize("has_run", [False, True])
@on_loop
async def test_a_mapping_that_is_enabled_after_the_older_part_has_expired_goes_on(
    tmp_path, has_run
):
    async with joiner(tmp_path) as table:
        mapping = await table.connect("paused", Enabled=has_run)

        async def switch(is_enabled):
            update = table.cluster.client("lambda").update_event_source_mapping
            await asyncio.to_thread(update, UUID=mapping, Enabled=is_enabled)

        await switch(False)
        await table.join()
        await table.expire_old_part()
        await switch(True)
        await table.db.put("late")
        await until(lambda: "late" in table.world.called, 120)


def test_a_role_and_a_policy_that_name_the_arn_still_hold(tmp_path):
    flags = REGIONS, "--auth=enforce", f"--backup-store={tmp_path}"
    with outside() as world, local(*flags) as server, ExitStack() as stack:

        def client(name, **options):
            made = boto3.Session().client(name, **server.client_options | options)
            return stack.enter_context(closing(made))

        here, iam, streams = client("dynamodb"), client("iam"), client("dynamodbstreams")
        there = stack.enter_context(closing(server.regions[THERE].client()))
        triggers.create_table(there, "items")
        arn = triggers.create_table(here, "items")
        iam.create_role(RoleName="functions", AssumeRolePolicyDocument=trust("lambda"))
        reads = policy("dynamodb:*", Resource=arn)
        iam.put_role_policy(RoleName="functions", PolicyName="reads", PolicyDocument=reads)
        triggers.url_function(client("lambda"), world.url)
        triggers.connect(client("lambda"), arn)
        user = iam.create_user(UserName="reader")["User"]["Arn"]
        key = iam.create_access_key(UserName="reader")["AccessKey"]
        reader = client(
            "dynamodbstreams",
            aws_access_key_id=key["AccessKeyId"],
            aws_secret_access_key=key["SecretAccessKey"],
        )
        actions = [f"dynamodb:{each}" for each in ("GetShardIterator", "GetRecords")]
        document = policy(actions, Resource=arn, Principal={"AWS": user})
        revision = here.put_resource_policy(ResourceArn=arn, Policy=document)["RevisionId"]

        def shards():
            return streams.describe_stream(StreamArn=arn)["StreamDescription"]["Shards"]

        there.create_global_table(**GROUP)
        triggers.put(here, "a", "items")
        wait_until(lambda: len(shards()) == 2, what="the child shard")
        triggers.put(here, "b", "items")
        wait_until(lambda: world.called == ["a", "b"], what="both calls")
        shown = here.get_resource_policy(ResourceArn=arn)
        assert (json.loads(shown["Policy"]), shown["RevisionId"]) == (
            json.loads(document),
            revision,
        )
        iterators = [
            reader.get_shard_iterator(
                StreamArn=arn, ShardId=each["ShardId"], ShardIteratorType="TRIM_HORIZON"
            )["ShardIterator"]
            for each in shards()
        ]
        assert (
            "".join(triggers.keys_of(reader.get_records(ShardIterator=e)) for e in iterators)
            == "ab"
        )
        here.delete_resource_policy(ResourceArn=arn)
        for each in iterators:
            assert "AccessDenied" in triggers.refusal(reader.get_records, ShardIterator=each)


@on_loop
async def test_a_table_that_has_got_items_since_the_check_keeps_its_order_and_does_not_join(
    tmp_path,
):
    check_members, pages = create_global_table.check_members, []

    async def overtaken(*arguments):
        await check_members(*arguments)
        await table.put(1)
        pages.append(await table.db.on_table("Scan", Limit=4))

    async def has_failed():
        shown = await table.db.call("DescribeGlobalTable", THERE, GlobalTableName="items")
        return "CREATION_FAILED" in str(shown)

    async with joiner(tmp_path) as table:
        with mutated([(create_global_table, "check_members", overtaken)]):
            await table.db.call("CreateGlobalTable", THERE, **GROUP)
        await until(has_failed, 120)
        await settle(table.db)
        rest = await table.db.on_table("Scan", ExclusiveStartKey=pages[0]["LastEvaluatedKey"])
        assert sorted(each["pk"]["S"] for each in pages[0]["Items"] + rest["Items"]) == list(KEYS)
        assert table.view.tables["items"].replication is None


@on_loop
async def test_scans_are_refused_until_the_commit_point_and_then_have_only_keys(tmp_path):
    async with joiner(tmp_path) as table:
        db = table.db
        with mutated([(jobs, "_why_unsettled", lambda *_: "the test holds it")]):
            await db.call("CreateGlobalTable", THERE, **GROUP)
            await table.put(1)
            await table.cluster.until(lambda view: "the test holds it" in str(view.jobs))
            with pytest.raises(Refused, match="ServiceUnavailable"):
                await db.on_table("Scan", Limit=4)
        await table.converted()
        first = await db.on_table("Scan", Limit=4)
        assert first["LastEvaluatedKey"].keys() == {"pk"}
        rest = await db.keys(ExclusiveStartKey=first["LastEvaluatedKey"])
        assert sorted(rest + [each["pk"]["S"] for each in first["Items"]]) == list(KEYS)

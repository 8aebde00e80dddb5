"""A table with a stream, in a database on the test's own loop."""

from contextlib import asynccontextmanager
from unittest import mock

from datamodel.items.key_encoding import SECRET_SIZE
from proto import admin_pb2
from router.tables import management
from storagenode.replicas.leading.feed import LeaderFeed
from tests.local.database import HERE, STREAM, started

HOUR_S = 3600
SECRET = (41).to_bytes(SECRET_SIZE)
"""With it, the keys 0 to 2 are in the upper half of the hashes, and `IN_LOWER_HALF` is not."""
IN_LOWER_HALF = 6


def keys_in(records):
    return [int(each["dynamodb"]["Keys"]["pk"]["S"]) for each in records]


class StreamedTable:
    """The keys of its items count up from 0."""

    def __init__(self, database, arn):
        self.database, self.arn, self._count = database, arn, 0

    async def put(self, count):
        """Put new items, and return their keys."""
        keys = list(range(self._count, self._count + count))
        self._count += count
        for key in keys:
            await self.database.put(str(key))
        return keys

    async def split(self):
        """Split every partition."""
        catalog = self.database.router(HERE).catalog
        table_id = catalog.view.tables["items"].table_id
        wanted = 2 * len(catalog.view.partitions(table_id).rows)
        jobs = set(catalog.view.jobs)
        api = self.database._instance.regions[HERE].admin.api
        await api.SplitPartitions(admin_pb2.SplitPartitionsRequest(target="items"), None)
        assert await catalog.wait_for(
            lambda view: len(view.partitions(table_id).rows) == wanted and view.jobs.keys() <= jobs,
            60,
        )

    async def split_without_filler(self):
        """Split as releases up to 1.0.0rc1 do: an empty shard stays open, and gets a sibling."""
        with mock.patch.object(LeaderFeed, "_add_filler") as skipped:
            await self.split()
        assert skipped.called

    async def roll_over(self):
        """Close every shard that has records."""
        await self.database.advance(5 * HOUR_S)

    async def disable(self):
        await self.database.on_table("UpdateTable", StreamSpecification={"StreamEnabled": False})
        assert await self.database.router(HERE).catalog.wait_for(lambda view: not view.jobs, 60)

    async def shards(self, after=None):
        """Return the shards by id, from pages of three."""
        start = {"ExclusiveStartShardId": after} if after else {}
        answer = await self.database.call("DescribeStream", StreamArn=self.arn, Limit=3, **start)
        page = answer["StreamDescription"]
        found = {each["ShardId"]: each for each in page["Shards"]}
        last = page.get("LastEvaluatedShardId")
        return found | await self.shards(last) if last else found

    async def iterator(self, shard, kind, **members):
        answer = await self.database.call(
            "GetShardIterator", StreamArn=self.arn, ShardId=shard, ShardIteratorType=kind, **members
        )
        return answer["ShardIterator"]

    async def read(self, iterator):
        """Return a page's records, and the next iterator."""
        page = await self.database.call("GetRecords", ShardIterator=iterator)
        return page["Records"], page.get("NextShardIterator")


@asynccontextmanager
async def streamed_table(partitions=1, *flags):
    async with started(*flags) as database:
        tags = [{"Key": "quorate:partitions", "Value": str(partitions)}]
        with mock.patch.object(management, "new_secret", return_value=SECRET):
            made = await database.create(Tags=tags, **STREAM)
        yield StreamedTable(database, made["LatestStreamArn"])

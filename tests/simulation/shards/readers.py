"""Two readers of one stream. Each misses a shard that is not the child of one that it has read to its end."""

import math

from tests.simulation.clusters.streams import RecordingReader
from tests.support.clients.streams import Shard, is_open

RETRY_S = 0.3
SYNC_S = 15.0


class LineageReader(RecordingReader):
    """Reads one stream.

    Attributes:
        told: The `dynamodb` member of each record, in the order in which they came.
        placed_at: The reader is owed each change that the stream has of writes which were sent after this time.
    """

    def __init__(self, cluster, arn):
        super().__init__(cluster)
        self.told, self.placed_at, self._arn = [], math.inf, arn
        self._take = lambda _, record: self.told.append(record["dynamodb"])

    def _list(self, then, found=(), **members):
        """Pass the shards of all pages of a DescribeStream to `then`. A request that fails is repeated."""

        def described(status, body):
            if status != 200:
                self._judge_refusal("DescribeStream", status, body)
                self._env.after(RETRY_S, lambda: self._list(then, found, **members))
                return
            page = body["StreamDescription"]
            shards = (*found, *page["Shards"])
            if last := page.get("LastEvaluatedShardId"):
                self._list(then, shards, **members | {"ExclusiveStartShardId": last})
            else:
                then({each["ShardId"]: each for each in shards})

        self._ask("DescribeStream", {"StreamArn": self._arn, **members}, described)

    def _has(self, name):
        return (self._arn, name) in self.shards

    def _enter(self, name, parent):
        shard = self.shards[self._arn, name] = Shard(self._arn, name, parent)
        self._read(shard)


class ChildFollower(LineageReader):
    """Lists the shards once, reads each from its beginning, and asks for its `CHILD_SHARDS` when it has ended."""

    def _look(self):
        def listed(shards):
            if shards:
                self.placed_at = -math.inf
                self._enter_all(shards)
            else:
                self._env.after(0.01, self._look)

        self._list(listed, Limit=self._env.rng.choice((1, 3, 100)))

    def _enter_all(self, shards):
        for name, shard in shards.items():
            if not self._has(name):
                self._enter(name, shard.get("ParentShardId"))

    def _ended(self, shard):
        self._env.stats["shards ended" if shard.last else "shards ended without records"] += 1
        children = {"Type": "CHILD_SHARDS", "ShardId": shard.name}
        self._list(self._enter_all, ShardFilter=children, Limit=self._env.rng.choice((1, 100)))


class LatestAdapter(LineageReader):
    """Reads from `LATEST` by the rules of `DynamoDBStreamsShardSyncer` in AWS's DynamoDB Streams Kinesis Adapter.

    It lists all shards at intervals, and whenever one ends. An open shard that descends from one with a lease is
    read whole, after the shards between them. Any other is read from its end. One with an open parent waits.
    """

    def __init__(self, cluster, arn):
        super().__init__(cluster, arn)
        self._first_iterators = {}
        self._first_leases = set()

    def _look(self):
        self._list(self._sync)
        self._env.after(SYNC_S * (0.5 + self._env.rng.random()), self._look)

    def _ended(self, shard):
        self._list(self._sync)

    def _sync(self, shards):
        leased = {name for _, name in self.shards}
        for name in filter(lambda each: is_open(shards[each]), shards):
            line = [name]
            while line[-1] not in leased and shards[line[-1]].get("ParentShardId") in shards:
                line.append(shards[line[-1]]["ParentShardId"])
            if name in leased or (len(line) > 1 and is_open(shards[line[1]])):
                continue
            if line[-1] in leased:
                for parent, child in zip(line[:0:-1], line[-2::-1], strict=True):
                    if not self._has(child):
                        self._enter(child, parent)
            else:
                if not leased:
                    self._first_leases.add(name)
                self._enter(name, None)

    def _find_place(self, shard):
        """A lease at `LATEST` keeps its first iterator until it has a record, as a worker that stays up does."""
        if shard.parent or shard.last:
            super()._find_place(shard)
            return

        def found(status, body):
            if status == 200:
                shard.iterator = self._first_iterators[shard.name] = body["ShardIterator"]
                if self._first_leases <= self._first_iterators.keys():
                    self.placed_at = min(self.placed_at, self._env.now)
            else:
                self._judge_refusal("GetShardIterator", status, body)
            self._again(shard)

        if iterator := self._first_iterators.get(shard.name):
            shard.iterator = iterator
            self._again(shard)
        else:
            members = {"StreamArn": self._arn, "ShardId": shard.name, "ShardIteratorType": "LATEST"}
            self._ask("GetShardIterator", members, found)

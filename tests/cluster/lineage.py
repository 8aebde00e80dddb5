"""Readers of a stream with boto3, which find shards only by their lineage. The table's keys are numbers."""

from tests.local.streams.table import keys_in
from tests.support.clients.streams import is_open


def shards_of(streams, arn, **members):
    described = streams.describe_stream(StreamArn=arn, **members)["StreamDescription"]
    assert "LastEvaluatedShardId" not in described
    return {each["ShardId"]: each for each in described["Shards"]}


class ChildFollower:
    """Begins in the open shards, and asks for `CHILD_SHARDS` whenever a shard ends."""

    def __init__(self, streams, arn):
        self.keys, self.iterators = [], {}
        self._streams, self._arn = streams, arn
        for name, shard in shards_of(streams, arn).items():
            if is_open(shard):
                self._enter(name, "LATEST")

    def catch_up(self):
        """Read until no shard has more, and return all keys so far in their numerical order."""
        while any([self._read(name) for name, it in list(self.iterators.items()) if it]):  # noqa: C419
            pass
        return sorted(self.keys)

    def _enter(self, name, kind):
        found = self._streams.get_shard_iterator(
            StreamArn=self._arn, ShardId=name, ShardIteratorType=kind
        )
        self.iterators[name] = found["ShardIterator"]

    def _read(self, name):
        page = self._streams.get_records(ShardIterator=self.iterators[name])
        self.keys += keys_in(page["Records"])
        self.iterators[name] = page.get("NextShardIterator")
        if self.iterators[name] is None:
            self._ended(name)
        return page["Records"] or self.iterators[name] is None

    def _ended(self, name):
        children = {"Type": "CHILD_SHARDS", "ShardId": name}
        for child in shards_of(self._streams, self._arn, ShardFilter=children):
            self._enter(child, "TRIM_HORIZON")


class LatestAdapter(ChildFollower):
    """Lists all shards each time, as AWS's Kinesis adapter does. An open one without a known ancestor is read
    from its end.
    """

    def catch_up(self):
        shards = shards_of(self._streams, self._arn)
        for name in [name for name, shard in shards.items() if is_open(shard)]:
            ancestor = name
            while ancestor in shards and ancestor not in self.iterators:
                ancestor = shards[ancestor].get("ParentShardId")
            if ancestor not in self.iterators:
                self._enter(name, "LATEST")
        return super().catch_up()

    def _ended(self, name):
        for child, shard in shards_of(self._streams, self._arn).items():
            if shard.get("ParentShardId") == name and child not in self.iterators:
                self._enter(child, "TRIM_HORIZON")

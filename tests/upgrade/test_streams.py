"""Shard ids, iterators, positions, triggers and the tokens of watches and transactions outlive an upgrade."""

from itertools import count, islice

import grpc
import pytest

from proto.dynamodb_pb2 import FollowStreamRequest, WatchRequest
from proto.dynamodb_pb2_grpc import DynamoDBStub
from tests.cluster.harness import scrub, split_partitions, wait_until
from tests.local.streams.table import keys_in
from tests.support import triggers
from tests.upgrade.releases import python_of
from tests.upgrade.samples import commits_of, opened, serving
from tests.upgrade.test_all_features import quorate
from tests.upgrade.test_functions import FLAGS, await_lines, printed

pytestmark = pytest.mark.timeout(600)

BATCH = 20
PRINTS = """
def handler(event, context):
    for record in event["Records"]:
        print("got", record["dynamodb"]["Keys"]["pk"]["S"], event["shardId"])
    return {"state": {}}
"""


class Application:
    """Writes numbered items, and reads their stream in every way."""

    def __init__(self, cluster, arn, first=0, parents=()):
        self._cluster, self._arn, self._numbers = cluster, arn, count(first)
        self._streams = cluster.api("dynamodbstreams")
        self.parents = dict(parents)

    def put(self):
        keys = list(islice(self._numbers, BATCH))
        triggers.put(self._cluster.api("dynamodb"), map(str, keys))
        return keys

    def new_shards(self):
        """Return the ids that are new. The known shards must be as they were."""
        shards = self._streams.describe_stream(StreamArn=self._arn)["StreamDescription"]["Shards"]
        known, self.parents = self.parents, {s["ShardId"]: s.get("ParentShardId") for s in shards}
        assert known.items() <= self.parents.items()
        assert set(self.parents.values()) <= {None, *known}
        return [name for name in self.parents if name not in known]

    def iterator(self, shard, kind="TRIM_HORIZON", **members):
        return self._streams.get_shard_iterator(
            StreamArn=self._arn, ShardId=shard, ShardIteratorType=kind, **members
        )["ShardIterator"]

    def read(self, iterator):
        return keys_in(self._streams.get_records(ShardIterator=iterator)["Records"])

    def follow(self, done, messages=None):
        """Return the keys in so many messages, or in all, and move the positions in `done`."""
        keys = []
        with grpc.insecure_channel(self._cluster.grpc) as channel:
            request = FollowStreamRequest(stream_arn=self._arn, after=done)
            for batch in islice(DynamoDBStub(channel).FollowStream(request, timeout=60), messages):
                keys += [int(each.dynamodb.keys.attributes["pk"].s) for each in batch.records]
                done[batch.shard_id] = batch.resume_after
        return sorted(keys)

    def watch(self, records=None, **members):
        """Return the keys of so many records, or of all, and the token behind them."""
        keys = []
        with grpc.insecure_channel(self._cluster.grpc) as channel:
            request = WatchRequest(stream_arn=self._arn, **members)
            for message in DynamoDBStub(channel).Watch(request, timeout=60):
                keys += [int(each.dynamodb.keys.attributes["pk"].s) for each in message.records]
                if len(keys) == records:
                    break
        return sorted(keys), message.resume_token


def pay(client, amount="1"):
    """Count up in one transaction, always under the same token."""
    update = {
        "TableName": "totals",
        "Key": {"pk": {"S": "total"}},
        "UpdateExpression": "ADD n :one",
        "ExpressionAttributeValues": {":one": {"N": amount}},
    }
    client.transact_write_items(TransactItems=[{"Update": update}], ClientRequestToken="payment")


def make(source, data):
    with serving(data, *FLAGS, source=source) as old:
        client, functions, done = old.api("dynamodb"), old.api("lambda"), {}
        arn = triggers.create_table(client, Tags=[{"Key": "quorate:partitions", "Value": "1"}])
        app = Application(old, arn)
        assert app.put() == app.follow(done, 1)
        [root] = app.new_shards()
        expected = {
            "arn": arn,
            "root": root,
            "done": done,
            "iterator": app.iterator(root, "LATEST"),
        }
        if "rpc Watch" in (source / "proto/dynamodb.proto").read_text():
            expected["resume_token"] = app.watch(BATCH, start="TRIM_HORIZON")[1]
        triggers.zip_function(functions, PRINTS)
        # Only the events of tumbling windows name their shard.
        uuid = triggers.connect(
            functions, arn, StartingPosition="LATEST", TumblingWindowInSeconds=1
        )
        wait_until(
            lambda: functions.get_event_source_mapping(UUID=uuid)["State"] == "Enabled",
            60,
            "the mapping",
        )
        await_lines(old, "function", *(f"got {key} {root}" for key in app.put()))
        assert quorate(old, "split", "--wait", "orders", python=python_of(source))[0] == 0
        assert len(app.new_shards()) == 2
        triggers.create_table(client, "totals", None)
        pay(client)
        old.kill("admin-0")
        app.put()
    return expected | {"parents": app.parents}


@pytest.mark.parametrize("commit", commits_of("streams"))
def test_positions_tokens_and_triggers_go_on(tmp_path, commit):
    """Of three stored batches, the readers have had one and the trigger two. The third is behind a split."""
    with (
        opened("streams", commit, data := tmp_path / "data") as stored,
        serving(data, *FLAGS) as cluster,
    ):
        client, root, done = cluster.api("dynamodb"), stored["root"], stored["done"]
        pay(client)
        with pytest.raises(client.exceptions.IdempotentParameterMismatchException):
            pay(client, "2")
        totals = client.scan(TableName="totals", ConsistentRead=True)["Items"]
        assert totals == [{"pk": {"S": "total"}, "n": {"N": "1"}}]

        app = Application(cluster, stored["arn"], 3 * BATCH, stored["parents"])
        assert not app.new_shards()
        assert split_partitions(cluster, "orders")
        assert max(stored["parents"]) < min(app.new_shards())
        later = [*range(BATCH, 3 * BATCH), *app.put()]
        after_number = app.iterator(root, "AFTER_SEQUENCE_NUMBER", SequenceNumber=done[root])
        assert app.read(stored["iterator"]) == app.read(after_number) == later[:BATCH]
        children = app.parents.keys() - {root}
        rest = [(key, name) for name in children for key in app.read(app.iterator(name))]
        assert sorted(key for key, _ in rest) == later[BATCH:]

        backlog = {f"got {key} {name}" for key, name in rest}
        await_lines(cluster, "function", *backlog)
        # The trigger's last checkpoint may lie before the end of the second batch.
        assert printed(cluster, "function") - backlog <= {f"got {k} {root}" for k in later[:BATCH]}
        client.update_table(TableName="orders", StreamSpecification={"StreamEnabled": False})
        assert app.follow(done) == later
        if commit != "7246abae":  # it has no watches
            assert app.watch(resume_token=stored["resume_token"])[0] == later
        code, report = scrub(cluster)
        assert code == 0, report

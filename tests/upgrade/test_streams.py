"""Positions in streams, and triggers, of release 0.12.1 go on through a rolling upgrade."""

import re
import time
from contextlib import ExitStack, closing
from itertools import count, islice

import boto3
import grpc
import pytest

from proto.dynamodb_pb2 import FollowStreamRequest
from proto.dynamodb_pb2_grpc import DynamoDBStub
from quorate.client import Client
from quorate.errors import NotExecuted
from tests.cluster.harness import CREDENTIALS, scrub, split_partitions, wait_until
from tests.local.streams.table import keys_in
from tests.support import triggers
from tests.upgrade.releases import check_out
from tests.upgrade.rolling import UpgradedCluster

pytestmark = pytest.mark.timeout(600)

RELEASE = "7246abae"
BATCH = 20


class Application:
    """Writes numbered items, and reads their stream in every way."""

    def __init__(self, cluster, stack):
        self.cluster, self._stack = cluster, stack
        self.tables, self.functions = self._client("dynamodb"), self._client("lambda")
        self._streams = self._client("dynamodbstreams")
        self.arn = triggers.create_table(
            self.tables, Tags=[{"Key": "quorate:partitions", "Value": "1"}]
        )
        self.parents, self._numbers = {}, count()

    def _client(self, name):
        client = boto3.client(name, endpoint_url=self.cluster.http, **CREDENTIALS)
        return self._stack.enter_context(closing(client))

    def put(self):
        keys = list(islice(self._numbers, BATCH))
        triggers.put(self.tables, map(str, keys))
        return keys

    def new_shards(self):
        """Return the ids that are new. All routers must agree, and the known shards must be as they were."""
        # The routers share a port, and each new connection goes to any of them.
        one, *others = (
            self._client("dynamodbstreams").describe_stream(StreamArn=self.arn)[
                "StreamDescription"
            ]["Shards"]
            for _ in range(12)
        )
        assert all(other == one for other in others)
        known, self.parents = self.parents, {s["ShardId"]: s.get("ParentShardId") for s in one}
        assert known.items() <= self.parents.items()
        assert set(self.parents.values()) <= {None, *known}
        return [name for name in self.parents if name not in known]

    def split(self):
        assert split_partitions(self.cluster, "orders")
        return self.new_shards()

    def iterator(self, shard, kind="TRIM_HORIZON", **members):
        return self._streams.get_shard_iterator(
            StreamArn=self.arn, ShardId=shard, ShardIteratorType=kind, **members
        )["ShardIterator"]

    def read(self, iterator):
        return keys_in(self._streams.get_records(ShardIterator=iterator)["Records"])

    def follow(self, done, messages=None):
        """Return the keys in so many messages, or in all, and move the positions in `done`."""
        keys = []
        with grpc.insecure_channel(self.cluster.grpc) as channel:
            request = FollowStreamRequest(stream_arn=self.arn, after=done)
            for batch in islice(DynamoDBStub(channel).FollowStream(request, timeout=60), messages):
                keys += [int(each.dynamodb.keys.attributes["pk"].s) for each in batch.records]
                done[batch.shard_id] = batch.resume_after
        return sorted(keys)


def switch_ms(cluster):
    """Return the time from which shards get the new ids, once an admin has logged it."""
    found = re.search(r"from_ms\D+(\d+)", cluster.log_path.read_text())
    return found and int(found[1])


def test_positions_and_triggers_go_on(tmp_path):
    check_out(RELEASE, old := tmp_path / "old")
    cluster = UpgradedCluster(tmp_path / "data", "--no-restart", "--routers=2", source=old)
    events, done = [], {}

    def function(event):
        events.append(event)
        return 200, b'{"state": {}}'

    with ExitStack() as stack:
        url = stack.enter_context(triggers.http_function(function))
        stack.callback(cluster.stop)
        cluster.start(180)
        app = Application(cluster, stack)
        assert app.put() == app.follow(done, 1)
        [root] = app.new_shards()
        iterator, number = app.iterator(root, "LATEST"), done[root]
        triggers.url_function(app.functions, url)
        # Only the events of tumbling windows name their shard.
        uuid = triggers.connect(
            app.functions, app.arn, StartingPosition="LATEST", TumblingWindowInSeconds=1
        )
        wait_until(
            lambda: app.functions.get_event_source_mapping(UUID=uuid)["State"] == "Enabled",
            60,
            "the mapping",
        )
        later = app.put()

        nodes, admins, routers = (
            [each["name"] for each in cluster.processes(role)]
            for role in ("storagenode", "admin", "router")
        )
        client = stack.enter_context(Client(cluster.grpc, timeout=90))
        with pytest.raises(NotExecuted):  # the old routers lack its methods
            client.with_timeout(1).list_tables()
        cluster.replace(nodes[0])
        older = app.split()
        code, report = scrub(cluster)
        assert code == 0, report
        for name in (*nodes[1:], *admins, routers[0]):
            cluster.replace(name)
        watch = stack.enter_context(client.watch("orders"))  # it finds the one new router
        later += app.put()
        older += app.split()
        assert switch_ms(cluster) is None
        cluster.replace(routers[1])
        later += app.put()
        from_ms = wait_until(
            lambda: switch_ms(cluster), 90, "the admin finds no older process", 0.5
        )
        wait_until(lambda: time.time() * 1000 > from_ms, 60, "the time of the switch")
        newer = app.split()
        later += app.put()
        assert max(older) < f"shardId-{from_ms:020d}" < min(newer)

        assert app.read(iterator) == later[:BATCH]
        assert (
            app.read(app.iterator(root, "AFTER_SEQUENCE_NUMBER", SequenceNumber=number))
            == later[:BATCH]
        )
        rest = [(key, name) for name in older + newer for key in app.read(app.iterator(name))]
        assert sorted(key for key, _ in rest) == later[BATCH:]

        def delivered():
            return {
                (key, event["shardId"]) for event in events for key in keys_in(event["Records"])
            }

        wait_until(lambda: len(delivered()) >= len(later), 90, "the trigger")
        assert delivered() == {*rest, *((key, root) for key in later[:BATCH])}
        app.tables.update_table(TableName="orders", StreamSpecification={"StreamEnabled": False})
        assert app.follow(done) == later
        watched = [
            int(each["dynamodb"]["Keys"]["pk"]) for changes in watch for each in changes.records
        ]
        assert sorted(watched) == later[BATCH:]

"""A table with a stream, and clients that enter a router at its method `Watch`."""

import asyncio
from collections import Counter
from contextlib import contextmanager
from itertools import count
from types import SimpleNamespace

from admin.control.splits.split_jobs import leave_split
from datamodel.errors import DynamoDBError
from datamodel.items.key_encoding import hash_share, middle_bound
from proto.dynamodb_pb2 import WatchRequest, WatchResponse
from proto.wire.feed_messages import DescribeFeed, ReadFeed
from router.context import RequestContext
from router.transports.grpc_calls.execution import Executor
from router.transports.grpc_calls.following import watch
from tests.simulation import parts
from tests.simulation.clusters.cluster import Cluster, Site
from tests.simulation.clusters.processes import REGION
from tests.simulation.clusters.workload import collect
from tests.simulation.clusters.world import ErrorLog, World
from tests.simulation.scenes.counters import CREATE

KEYS = "abcdefghij"
TABLE = CREATE["TableName"]
STREAM = {"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"}


class _Context(RequestContext):
    def __init__(self, write):
        super().__init__(b"0" * 52)
        self.call = SimpleNamespace(rpc=SimpleNamespace(write=write))


class Watcher:
    """A client that keeps the token of each message.

    Attributes:
        changes: The key and the attribute `n` of each record.
        is_stalled: Whether it takes no message.
        error: What has ended its last call.
    """

    def __init__(self, arn, keys="", **members):
        self.keys, self.changes, self.messages = keys or KEYS, [], []
        self.is_stalled, self.error, self.router, self._tasks = False, None, None, []
        values = [{"s": key} for key in keys]
        self.request = WatchRequest(stream_arn=arn, partition_keys=values, **members)

    def call(self, router):
        """Lose the present call, and go on at this router."""
        self.leave()
        self.router, self.error = router, None
        data = self.request.SerializeToString()

        async def write(sent):
            while self.is_stalled:  # noqa: ASYNC110 - the test sets it from outside this loop
                await asyncio.sleep(0.05)
            if self._tasks is tasks:
                self._take(WatchResponse.FromString(sent))

        async def serve():
            executor = Executor(None, None, None, None)
            try:
                await watch(executor, router.product.follow_stream, data, _Context(write))
            except DynamoDBError as error:
                self.error = error

        tasks = self._tasks = parts.spawn(router, serve)
        return self

    def leave(self):
        tasks, self._tasks = self._tasks, []
        if self.router is not None:
            self.router.post(lambda: [each.cancel() for each in tasks])

    def _take(self, message):
        self.messages.append(message)
        self.request.resume_token = message.resume_token
        images = (each.dynamodb.new_image.attributes for each in message.records)
        self.changes += [(each["pk"].s, int(each["n"].n)) for each in images]

    def has(self, written):
        """Whether it has just these changes of its keys, each once, and those of a key in order."""
        owed = [each for each in written if each[0] in self.keys]
        return sorted(self.changes, key=lambda each: each[0]) == sorted(owed)


class Stage:
    """Three nodes, two routers and a table of two partitions.

    Attributes:
        written: The key and the number of each write that has begun. Numbers ascend.
        asked: How many requests for the table's feeds the first router has sent, by type.
    """

    def __init__(self, world, cluster):
        self.world, self.cluster, self.router = world, cluster, cluster.routers[0]
        self.written, self.asked, self._numbers, self._busy = [], Counter(), count(1), set()
        self.watchers = []
        self.run(4.0)
        parts.attempt(self.router, "CreateTable", **CREATE, StreamSpecification=STREAM)
        self.run(4.0)
        table = parts.attempt(self.router, "DescribeTable", TableName=TABLE)[1]["Table"]
        self.arn = table["LatestStreamArn"]
        client = self.router.product.client
        send = client.call

        def counted(request, *rest):
            if isinstance(request, ReadFeed | DescribeFeed) and request.group:
                self.asked[type(request)] += 1
            send(request, *rest)

        client.call = counted

    @property
    def cache(self):
        return self.router.product.follow_stream.keywords["readers"].cache

    def run(self, seconds):
        self.world.run(self.world.now + seconds)

    def until(self, is_done):
        deadline = self.world.now + 40
        while not is_done():
            assert self.world.now < deadline, "never"
            self.run(0.05)

    def watch(self, keys="", *, is_stalled=False, **members):
        """Open a watch at the first router, and wait for its first message unless it takes none."""
        self.until(lambda: not self._busy)  # a write under way may fall on either side of `LATEST`
        watcher = Watcher(self.arn, keys, **members).call(self.router)
        watcher.is_stalled = is_stalled
        self.watchers.append(watcher)
        self.until(lambda: watcher.messages or is_stalled)
        return watcher

    def write(self, seconds, step_s=0.05):
        """Begin a write at each step. Each is repeated until it is known to have happened, exactly once."""
        for _ in range(round(seconds / step_s)):
            if free := sorted(set(KEYS) - self._busy):
                change = self.world.rng.choice(free), next(self._numbers)
                self._busy.add(change[0])
                self.written.append(change)
                self._put(*change)
            self.run(step_s)

    def _put(self, key, number):
        def answered(status, body):
            if status == 200 or "ConditionalCheckFailed" in body.get("__type", ""):
                self._busy.remove(key)
            else:
                self.world.after(0.1, self._put, key, number)

        members = {
            "TableName": TABLE,
            "Item": {"pk": {"S": key}, "n": {"N": str(number)}},
            "ConditionExpression": "attribute_not_exists(n) OR n < :n",
            "ExpressionAttributeValues": {":n": {"N": str(number)}},
        }
        self.world.rng.choice(self.cluster.routers).call("PutItem", members, answered)

    def partitions(self):
        view = self.cluster.admins[0].product.catalog.view
        return view.partitions(view.tables[TABLE].table_id).rows

    def split(self):
        """Split the widest partition in its middle, under writes."""
        admin, before = self.cluster.admins[0], len(self.partitions())
        row = max(self.partitions(), key=lambda each: hash_share(each.start, each.end))
        middle = middle_bound(row.start, row.end)
        assert parts.finish(
            admin, leave_split(admin.product.catalog, row, 0, reason="test", at=middle)
        )
        self.until(lambda: self.write(0.05) or len(self.partitions()) > before)

    def cut_off(self, process, seconds):
        for node in self.cluster.nodes:
            if node is not process:
                self.cluster.network.block(process, node, seconds)
                self.cluster.network.block(node, process, seconds)


@contextmanager
def staged(directory, seed=2, *, is_calm=True):
    world = World(seed)
    try:
        with ErrorLog(world):
            cluster = Cluster(world, directory, Site(REGION, "", {}, 3, 2))
            if is_calm:
                cluster.network.delay = lambda: 0.002 + 0.002 * world.rng.random()
            stage = Stage(world, cluster)
            try:
                yield stage
            finally:
                # Only a running loop can close the generators of a call.
                for each in stage.watchers:
                    each.leave()
                stage.run(0.1)
    finally:
        world.end()
        collect()

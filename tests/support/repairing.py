"""Regions of real partitions that repair each other in memory, on a loop that never sleeps.

Unless a test adds senders, whatever reaches another region was pulled.
"""

import asyncio
import functools
import itertools
from contextlib import suppress
from dataclasses import replace
from types import SimpleNamespace

import grpc
from msgspec import structs

from catalog.global_tables.members import Member, State, with_member
from catalog.global_tables.repairs import with_horizon, with_repair_requested
from catalog.regions import Replication, TableReplica, region_number
from catalog.rows import PartitionRow
from catalog.stored_rows import row_key
from catalog.tables.table_descriptions import TableDescription
from datamodel.items.items import encode_item, item_size
from datamodel.items.key_encoding import (
    ITEMS_PART,
    KEYSPACE_SIZE,
    KeySchema,
    encode_key,
    part_of,
    partition_bounds,
    table_range,
)
from datamodel.items.stored_items import open_record, record_region, record_timestamp
from proto.replication_pb2 import ApplyResponse, PullRequest
from proto.wire.feed_messages import CAUSE_REGION
from proto.wire.messages import DELETE, PUT, Action, Stats, Write, Written
from router.regions.pulls import answer_pull
from runtime.cluster.item_versions import NotReadable, TableKeys
from runtime.cluster.proofs import proof_of
from runtime.cluster.table_rules import local_index_rules, table_rules
from storagenode.engines.engine import TOMBSTONES, data_range, tombstone_range
from storagenode.feed.feed_state import first_state
from storagenode.replicas.log_entries import STATE_VERSION, ReplicaState
from storagenode.workers.regions.pace import Pace
from storagenode.workers.regions.puller import RegionPuller
from storagenode.workers.regions.sender import RegionChannels
from storagenode.workers.regions.source import RepairSource
from storagenode.workers.regions.steps import Shared
from tests.support.modelled_cluster import Loop
from tests.support.partition import FakeLink, Partitions

NAMES = ("ap-south-1", "eu-west-1", "us-east-1")
SCHEMA = KeySchema("pk", "S", "sk", "S")
CREATED_MS = 1_800_000_000_000
DEFINITIONS = (("pk", "S"), ("sk", "S"))
TABLE = TableDescription("t", 0, "u", "ACTIVE", SCHEMA, DEFINITIONS, "PAY_PER_REQUEST", CREATED_MS)
ROUND_TRIP_S = 0.06
TURN_S = 0.01


def in_virtual_time(test):
    """Run a coroutine function as a test."""

    @functools.wraps(test)
    def run(*args, **kwargs):
        with asyncio.Runner(loop_factory=Loop) as runner:
            runner.run(test(*args, **kwargs))

    return run


def now():
    return asyncio.get_running_loop().time()


def _failure(code, details=""):
    return grpc.aio.AioRpcError(code, grpc.aio.Metadata(), grpc.aio.Metadata(), details)


class Way:
    """The link over which one region calls another.

    Attributes:
        is_cut: Calls run into their deadlines.
        bytes_per_s: What it carries. A message takes its time even if its call has given up.
        calls: Each answered request, with its answer.
        on_answer: Called while an answer is on its way.
    """

    def __init__(self, source):
        self.source = source
        self.is_cut = False
        self.bytes_per_s = float("inf")
        self.calls = []
        self.carried_bytes = 0
        self.on_answer = lambda response: None
        self._free_at = 0.0

    @property
    def pulled(self):
        return sum(len(response.versions) for _, response in self.calls)

    async def Pull(self, request, timeout):  # noqa: N802, ASYNC109
        source, copy = self.source, PullRequest.FromString(request.SerializeToString())
        with suppress(TimeoutError):
            async with asyncio.timeout(timeout):
                await self._carry(request)
                try:
                    response = await answer_pull(source, source, source.table, copy, source.wall)
                except NotReadable as error:
                    raise _failure(grpc.StatusCode.FAILED_PRECONDITION, str(error)) from error
                self.on_answer(response)
                await self._carry(response)
                self.calls.append((request, response))
                return response
        raise _failure(grpc.StatusCode.DEADLINE_EXCEEDED)

    async def Apply(self, request, **_):  # noqa: N802
        await asyncio.sleep(ROUND_TRIP_S)
        response = ApplyResponse()
        there, keys = self.source, TableKeys(self.source.table.table_id)
        for each in request.versions:
            key, versions = keys.full(each.key), [(each.timestamp, each.region)]
            action = (
                Action(DELETE, key, b"{}") if each.is_deleted else Action(PUT, key, each.body, 9)
            )
            group = there.owner(key).group_id
            write = Write(0, group, b"", [action], cause=CAUSE_REGION, versions=versions)
            if self.is_cut or not isinstance(answer := there.answers(write)[-1], Written):
                raise _failure(grpc.StatusCode.UNAVAILABLE)
            response.has_refused |= bool(answer.reasons)
        return response

    async def _carry(self, message):
        if self.is_cut:
            await asyncio.Event().wait()
        self.carried_bytes += message.ByteSize()
        self._free_at = max(self._free_at, now()) + message.ByteSize() / self.bytes_per_s
        await asyncio.sleep(self._free_at - now() + ROUND_TRIP_S / 2)


class Region(Partitions):
    """One node that leads all partitions of a replica."""

    def __init__(self, table, partitions, interval_s, copy_rate):
        super().__init__()
        self.name = table.replication.region
        self.view, self.ways, self.tasks = self._view, {}, []
        self.wall, self.skew_us = CREATED_MS * 1000, 0
        self.groups = itertools.count(1)
        peers = RegionChannels(lambda: SimpleNamespace(view=self.view), None, lambda: "c")
        peers.stub = self.ways.get
        self.peers = peers
        self.pace = Pace(now, copy_rate)
        self.shared = Shared(self.engine, self.round.flush, peers, self.pace, lambda *_: False)
        self.puller = RegionPuller(self.shared, lambda: self.wall, self.spawn, interval_s)
        self.source = RepairSource(self.engine, self.round.flush, self.pace, self.context.failures)
        self.consumers.join(self.puller)
        self.configure(table)
        for start, end in itertools.pairwise(partition_bounds(table.table_id, partitions)):
            self.begin_empty(start, end, awaits_items=False)

    def spawn(self, work):
        self.tasks.append(asyncio.ensure_future(work))

    def begin_empty(self, start, end, *, awaits_items=True):
        """Open a partition. Without `awaits_items` it serves, as one from before the table had replicas."""
        feed = first_state(table_rules(self.table), self.wall // 1000)
        if not awaits_items:
            feed = structs.replace(feed, repairs=structs.replace(feed.repairs, awaits_items=False))
        state = ReplicaState(STATE_VERSION, self.table.table_id, start, end, 1, False, feed=feed)
        self.lead(next(self.groups), state)
        self.publish()

    def lose(self, group):
        """Replace a partition by an empty one."""
        lost = self.replicas.pop(group)
        lost.stop()
        row = self.view.partitions(lost.table_id).find(lost.start)
        self.view.apply(row_key(row), None)
        for bounds in (data_range(lost.start, lost.end), tombstone_range(lost.start, lost.end)):
            self.engine.write([(key, None) for key, _ in self.engine.iterate(*bounds)])
        self.begin_empty(lost.start, lost.end)

    def publish(self):
        """Let the catalog name the partitions as they are."""
        for group, each in self.replicas.items():
            row = PartitionRow(group, each.table_id, each.start, each.end, each.epoch, ())
            self.view.apply(row_key(row), row)

    def configure(self, table):
        self.table = replace(table, rules_version=table.rules_version + 1)
        self.view.apply(row_key(self.table), self.table)
        for replica in self.replicas.values():
            replica.configure_rules(table_rules(self.table), lambda _: None)
        self._commit()

    def change(self, **fields):
        """Change fields of the table's replication."""
        self.configure(replace(self.table, replication=replace(self.table.replication, **fields)))

    def hear(self, region, member):
        self.change(settings=with_member(self.table.replication, region.name, member).settings)

    def turn(self):
        self.wall = CREATED_MS * 1000 + int(now() * 1e6) + self.skew_us
        self.environment.advance(TURN_S)
        self._commit()
        for task in [each for each in self.tasks if each.done()]:
            self.tasks.remove(task)
            task.result()

    async def refresh_table(self, _name):
        """As of the catalog, which has only what was published."""
        return self.table

    async def request(self, request, _timeout_s, _leader=True):
        link, replica = FakeLink(), self.replicas[request.group]
        self.source.answer(replica, link, request)
        self.environment.turn()
        replica.status.group.pass_barriers(confirmed=False)
        return link.sent[0]

    def key(self, name):
        return encode_key(self.table.table_id, SCHEMA, _key_of(name))

    def owner(self, key):
        return next(each for each in self.replicas.values() if each.start <= key < each.end)

    def action(self, name, value):
        item = _key_of(name)
        if value is None:
            return Action(DELETE, self.key(name), encode_item(item))
        item["v"] = {"S": value}
        return Action(PUT, self.key(name), encode_item(item), item_size(item))

    def write(self, name, value):
        """Put an item, or delete it for None. Return the write's version."""
        replica, indexes = self.owner(self.key(name)), local_index_rules(self.table)
        actions = [self.action(name, value)]
        request = Write(0, replica.group_id, self.next_request_id(), actions, 0, indexes)
        assert isinstance(self.answers(request)[-1], Written)
        return replica.timestamp, region_number(self.name)

    def fill(self, count, value="x"):
        for number in range(count):
            self.write(number, value)

    def split_at(self, name):
        """Split before an item's hash. The catalog hears of it with `publish`."""
        at = self.key(name)[: KEYSPACE_SIZE + 8]
        if (parent := self.owner(at)).start < at:
            self.split(parent.group_id, at, next(self.groups))

    def elect(self):
        """Give every partition a new leadership, which loses what was not committed."""
        self.environment.turn()
        for replica in self.replicas.values():
            replica.status.group.follow()
            replica.status.group.lead()

    def items(self):
        """Return the version and the body of each item, by its key without the table's number."""
        return {
            key[1 + KEYSPACE_SIZE :]: (
                (record_timestamp(record), record_region(record) or region_number(self.name)),
                open_record(record),
            )
            for key, record in self.engine.iterate(*data_range(*table_range(self.table.table_id)))
            if part_of(key, 1) == ITEMS_PART
        }

    def deletions(self):
        return len(list(self.engine.iterate(*tombstone_range(*table_range(self.table.table_id)))))

    def forget(self, name):
        self.engine.write([(TOMBSTONES + self.key(name), None)])

    def proof(self):
        rows = self.view.partitions(self.table.table_id)
        return proof_of(self.table, [self.answers(Stats(0, r.group))[0] for r in rows], self.wall)

    def waits_for(self):
        return "".join(each.waits_for for each in self.proof().sources)


def _key_of(name):
    """Three items share a partition key."""
    return {"pk": {"S": f"p{name // 3}"}, "sk": {"S": f"s{name % 3}"}}


class Regions(list):
    """Active replicas of one table, with so many partitions each. They begin to pull at the first `await`."""

    def __init__(self, *partitions, interval_s=0.0, copy_rate=0, **of_table):
        names = NAMES[: len(partitions)]
        for number, (name, count) in enumerate(zip(names, partitions, strict=True)):
            others = tuple(TableReplica(each, "ACTIVE") for each in names if each != name)
            replication = Replication("id", name, others)
            for each in names:
                replication = with_member(replication, each, Member(1, State.ACTIVE, 1))
            table = replace(TABLE, table_id=300 + number, replication=replication, **of_table)
            self.append(Region(table, count, interval_s, copy_rate))
        for region, other in itertools.permutations(self, 2):
            region.ways[other.name] = Way(other)
        self._causes = itertools.count()

    def request_repair(self, *told):
        """Begin a new epoch in these regions, or in all."""
        table = with_repair_requested(self[0].table, str(next(self._causes)), self[0].wall // 1000)
        for region in told or self:
            region.change(settings=table.replication.settings)

    def advance_horizon(self, upto_us, *told):
        for region in told or self:
            region.configure(with_horizon(region.table, upto_us // 1000))

    async def until(self, condition, seconds=120.0):
        """Go on until something is so; return the seconds that it took."""
        began = now()
        while not condition():
            assert now() < began + seconds, [each.waits_for() for each in self]
            for _ in range(1 if now() < began + 0.3 else 25):  # a condition costs more than a turn
                await asyncio.sleep(TURN_S)
                for region in self:
                    region.turn()
        return now() - began

    async def run(self, seconds):
        end = now() + seconds
        await self.until(lambda: now() >= end, seconds + 1)

    async def proven(self):
        """Wait until all say that they are current, and check that against their items."""
        seconds = await self.until(lambda: all(each.proof().is_current for each in self))
        assert all(each.items() == self[0].items() for each in self)
        return seconds

    async def repair(self):
        """Make one more pass everywhere. The ways then show only that."""
        for region in self:
            for way in region.ways.values():
                way.calls, way.carried_bytes = [], 0
        self.request_repair()
        return await self.proven()

"""Senders with backlogs on a modelled link, in virtual time. The link shares its rate among all calls."""

import asyncio
from collections import Counter
from types import SimpleNamespace

import grpc
import pytest
from msgspec.structs import replace
from prometheus_client import CollectorRegistry

from catalog.global_tables.members import Member, State, with_member
from catalog.regions import Replication, TableReplica
from proto.replication_pb2 import ApplyResponse
from proto.wire.feed_messages import TableRules
from proto.wire.region_messages import COPY_DONE, RegionRule, SentTo
from storagenode.feed.feed_state import FeedState
from storagenode.workers.regions import batches, window
from storagenode.workers.regions.sender import RegionChannels, RegionSender
from tests.unit.admin.access.world import in_virtual_time

MBIT = 125_000
THERE = "there"


@pytest.fixture(autouse=True)
def feeds_in_memory(monkeypatch):
    monkeypatch.setattr(batches, "feed_key", lambda *place: place)
    monkeypatch.setattr(batches, "decode_feed_record", lambda record: record)


def now():
    return asyncio.get_running_loop().time()


def failure(code):
    return grpc.aio.AioRpcError(code, grpc.aio.Metadata(), grpc.aio.Metadata(), "")


class Partition:
    """A leader with so many changes in its feed."""

    table_id, applied_index, start, end = 1, 0, b"", b"\xff"
    status = SimpleNamespace(is_leading=True, group=SimpleNamespace(term=1))

    def __init__(self, group, changes):
        self.group_id, self.flushed_feed_position, self.senders = group, changes, {}
        rules = TableRules(1, ["pk"], replication=RegionRule(1, [THERE]))
        self.feed = FeedState(rules, sent=[SentTo(THERE, 0, COPY_DONE, replica_id=1)])

    def change_feed(self, make):
        self.feed = replace(self.feed, sent=make(self.feed, 0, 0).sent)


class Link:
    """The link, the region behind it, and the feeds before it. Partitions in `down` refuse after five seconds."""

    def __init__(self, rate, *, round_trip_s=0.06, item_bytes=10_000, entry_items=1, down=()):
        self.rate, self.round_trip_s, self.down = rate, round_trip_s, down
        self.body, self.entry_items = bytes(item_bytes), entry_items
        self.sent_bytes, self.arrived, self.last_s = 0, {}, 0.0
        self.wire = asyncio.Lock()

    def iterate(self, start, end):
        for position in range(start[1], end[1]):
            key, time = b"%20d %d" % (start[0], position), 1 + (position - 1) // self.entry_items
            yield (
                None,
                SimpleNamespace(
                    position=position,
                    timestamp=time,
                    cause=None,
                    key=key,
                    new=self.body,
                    is_erased=False,
                ),
            )

    async def Apply(self, request, **options):  # noqa: N802
        left = len(request.versions) * len(self.body)
        try:
            async with asyncio.timeout(options["timeout"]):
                while packet := min(left, self.rate // 20):
                    async with self.wire:
                        self.sent_bytes += packet
                        await asyncio.sleep(packet / self.rate)
                    left -= packet
                await asyncio.sleep(self.round_trip_s)
        except TimeoutError:
            raise failure(grpc.StatusCode.DEADLINE_EXCEEDED) from None
        group = int(request.versions[0].key.split()[0])
        if group in self.down:
            await asyncio.sleep(5)
            raise failure(grpc.StatusCode.UNAVAILABLE)
        self.arrived.update({each.key: group for each in request.versions})
        self.last_s = now()
        return ApplyResponse()

    def node(self):
        replication = Replication("id", "here", (TableReplica(THERE, "ACTIVE"),))
        replication = with_member(replication, "here", Member(1, State.ACTIVE))
        schema = SimpleNamespace(secret=b"")
        table = SimpleNamespace(
            name="t", key_refusal="", replication=replication, key_schema=schema, erasing=()
        )
        view = SimpleNamespace(tables_by_id={1: table}, settings={})
        peers = RegionChannels(lambda: SimpleNamespace(view=view), None, lambda: "c")
        peers.stub = lambda _: self
        return RegionSender(None, self, peers, now, now, CollectorRegistry(), asyncio.ensure_future)

    def drain(self, nodes, partitions, changes, seconds):
        async def work():
            senders = [self.node() for _ in range(nodes)]
            for group in range(partitions):
                senders[group % nodes].changed(Partition(group, changes))
            await asyncio.sleep(seconds)

        in_virtual_time(work())
        return self


def unbound(monkeypatch):
    for name in ("BYTES_MIN", "FIRST_BYTES", "BYTES_MAX"):
        monkeypatch.setattr(window, name, 1 << 40)


@pytest.mark.parametrize("mbit", [8, 1])
@pytest.mark.parametrize(("nodes", "partitions"), [(1, 1), (1, 48), (12, 48)])
def test_a_backlog_drains_at_the_rate_of_the_link_and_nothing_is_sent_twice(
    mbit, nodes, partitions
):
    needed = 2400 * 10_000
    link = Link(mbit * MBIT).drain(
        nodes, partitions, 2400 // partitions, 1.2 * needed / mbit / MBIT
    )
    assert (len(link.arrived), link.sent_bytes) == (2400, needed)


def test_without_the_window_most_bytes_are_wasted(monkeypatch):
    unbound(monkeypatch)
    link = Link(MBIT).drain(1, 48, 50, 200)
    assert link.sent_bytes > 3 * len(link.arrived) * 10_000


def test_the_largest_items_in_large_log_entries_get_through():
    link = Link(MBIT, item_bytes=400_000, entry_items=10).drain(3, 6, 10, 200)
    assert (len(link.arrived), link.sent_bytes) == (60, 60 * 400_000)


def test_partitions_take_turns():
    counts = Counter(Link(8 * MBIT).drain(1, 48, 1000, 20).arrived.values())
    assert len(counts) == 48
    assert max(counts.values()) < 1.5 * min(counts.values())


def test_a_node_that_comes_late_gets_its_share():
    link = Link(MBIT)

    async def work():
        for first in (0, 8):
            node = link.node()
            for group in range(first, first + 8):
                node.changed(Partition(group, 1000))
            await asyncio.sleep(30)
        link.arrived.clear()
        await asyncio.sleep(30)

    in_virtual_time(work())
    late = sum(group >= 8 for group in link.arrived.values())
    assert 0.4 < late / len(link.arrived) < 0.6


@pytest.mark.parametrize("partitions", [1, 16])
def test_a_fat_and_distant_link_loses_only_the_first_round_trips(partitions, monkeypatch):
    def seconds():
        link = Link(1000 * MBIT, round_trip_s=0.3, item_bytes=50_000).drain(1, partitions, 330, 30)
        assert len(link.arrived) == partitions * 330
        return link.last_s

    bounded = seconds()
    unbound(monkeypatch)
    assert bounded < seconds() + 10 * 0.3


def test_partitions_that_are_down_there_hold_up_no_other():
    link = Link(100 * MBIT, down=range(16))

    async def work():
        node = link.node()
        for group in link.down:
            node.changed(Partition(group, 1000))
        await asyncio.sleep(120)
        node.changed(Partition(99, 100))
        await asyncio.sleep(1)

    in_virtual_time(work())
    assert len(link.arrived) == 100


@pytest.mark.parametrize(
    ("idle_s", "is_kept"), [(window.UNUSED_S - 1, True), (window.UNUSED_S + 1, False)]
)
def test_a_window_is_only_as_large_as_was_lately_used(idle_s, is_kept):
    async def work():
        own = window.Window(now)
        for size in (100, window.FIRST_BYTES):
            assert await own.turn() == window.FIRST_BYTES
            await asyncio.sleep(1)
            own.end(own.begin(size), size)
        await asyncio.sleep(idle_s)
        assert (await own.turn() > window.FIRST_BYTES) == is_kept

    in_virtual_time(work())

"""A feed is kept for destinations beyond the retention, and remembers what triggers need to count a loss."""

from unittest.mock import Mock

import msgspec
import pytest

from proto.wire.feed_messages import DescribeFeed, Hold, ReadFeed, StreamShard, TableRules
from storagenode.feed import holds
from storagenode.feed.feed_state import (
    ENDS_MAX,
    HIDDEN_RUNS_MAX,
    FeedChange,
    FeedState,
    changed,
    compared,
    divided,
    trimmed_to,
    with_hidden,
)
from storagenode.workers.streams.destinations import DestinationBacklogs
from storagenode.workers.streams.retention import StreamRetention
from storagenode.workers.streams.trimming import FeedTrimmer
from tests.unit.storagenode.feed.test_consumers import STREAM, put, world

FEEDS_BYTES = 1 << 30


class Held:
    """A partition with three changes that are past the retention, and one that is not."""

    def __init__(self):
        self.here = here = world(TableRules(1, ["pk"], [], STREAM))
        self.room_bytes, self.backlog_bytes = None, 0
        sizes = Mock(
            approximate_size_bytes=lambda start, _: (
                FEEDS_BYTES if start == holds.FEED else self.backlog_bytes
            )
        )
        streams = StreamRetention(here.engine, lambda: here.wall, 10.0)
        here.consumers.join(streams, DestinationBacklogs(sizes, lambda: self.room_bytes))
        here.lead()
        self.trimmer = FeedTrimmer(
            here, lambda: here.wall, lambda: here.wall, 10.0, retained_from=streams.needs_from
        )
        self.describe(Hold("kinesis", 0))
        for name in "bcd":
            here.written(put(name))
        here.wall += 20_000_000
        here.written(put("e"))

    def _settle(self):
        for _ in range(2):
            self.here.environment.turn()
            self.here.group.commit()

    def describe(self, hold=None):
        link = Mock()
        self.here.replica._feed_requests._describe(link, DescribeFeed(1, 7, True, hold))
        self._settle()
        return link.send.call_args.args[0]

    def read(self, *, is_holder):
        link = Mock()
        request = ReadFeed(1, 7, 0, 10, 0, STREAM.label, 1, is_holder)
        self.here.replica._feed_requests.read(link, request)
        return link.send.call_args.args[0]

    def trimmed(self):
        self.trimmer.keep(self.here.replica)
        self._settle()
        return self.here.replica.feed.trimmed


def test_only_a_holder_reads_what_is_past_the_retention():
    held = Held()
    assert held.trimmed() == 0
    assert (held.describe().oldest, held.describe(Hold("kinesis", 0)).oldest) == (4, 1)
    assert [each.position for each in held.read(is_holder=True).records] == [1, 2, 3, 4]
    page = held.read(is_holder=False)
    assert (page.trimmed, page.position, page.records) == (True, 3, [])


def test_the_slowest_holder_counts_until_it_lets_go():
    held = Held()
    held.describe(Hold("kafka", 2))
    held.describe(Hold("kinesis", 1))
    assert held.trimmed() == 1
    held.describe(Hold("kinesis", None))
    assert held.trimmed() == 2
    held.describe(Hold("kafka", 4))
    assert held.trimmed() == 3, "the retention keeps the last"


def test_a_new_leader_keeps_all_until_it_is_told():
    held = Held()
    held.describe(Hold("kinesis", 2))
    held.here.replica.feed_holds.clear()
    assert held.trimmed() == 0


@pytest.mark.parametrize(("silence_s", "holders"), [(0, ["kinesis"]), (1, [])])
def test_a_holder_that_stays_silent_is_forgotten(silence_s, holders):
    held = Held()
    replica = held.here.replica
    replica.feed_holds._now = lambda: 0
    held.describe(Hold("kinesis", 0))
    replica.feed_holds._now = lambda: holds.SILENCE_S_MAX + silence_s
    held.trimmed()
    assert replica.feed.holders == holders


@pytest.mark.parametrize(
    ("backlog_bytes", "room_bytes", "trimmed"),
    [
        (FEEDS_BYTES, None, 0),
        (FEEDS_BYTES, FEEDS_BYTES, 0),
        (holds.BACKLOG_BYTES_TIGHT, FEEDS_BYTES - 1, 0),
        (holds.BACKLOG_BYTES_TIGHT + 1, FEEDS_BYTES - 1, 3),
    ],
)
def test_a_backlog_that_crowds_the_disk_is_cut_to_the_retention(backlog_bytes, room_bytes, trimmed):
    held = Held()
    held.backlog_bytes, held.room_bytes = backlog_bytes, room_bytes
    assert held.trimmed() == trimmed


def test_an_expired_shard_is_shown_until_it_has_been_closed_for_the_retention():
    shards = [StreamShard("s", 1, 3, closed_ms=100), StreamShard("s", 4)]
    for expired, shown in (((2, 100), shards), ((3, 99), shards), ((3, 100), shards[1:])):
        assert FeedState(shards=shards, expired=expired).unexpired_shards == shown


def test_the_final_position_of_a_stream_outlives_its_shards():
    state = FeedState(shards=[StreamShard("old", 1, 3), StreamShard("old", 4, 9)])
    assert divided(state, 7, 12, 0)[1].ends == [("old", 12)], "the child has nothing of it"
    state = changed(state, trimmed_to(state, 3, 5, 1))
    assert state.ends == []
    state = changed(state, trimmed_to(state, 12, 5, 1))
    assert (state.shards, state.ends) == ([], [("old", 9)])
    for number in range(ENDS_MAX):
        assert state.ends[0] == ("old", 9)
        for shards in ([StreamShard(str(number), 13, 12)], []):
            state = changed(state, FeedChange(shards=shards))
    assert "old" not in dict(state.ends)


def test_the_newest_runs_of_hidden_records_are_remembered():
    state = with_hidden(with_hidden(FeedState(), 1, 2), 3, 3)
    for position in range(5, 5 + 2 * HIDDEN_RUNS_MAX, 2):
        assert state.hidden[0] == (1, 3)
        state = with_hidden(state, position, position)
    assert (state.hidden[0], len(state.hidden)) == ((5, 5), HIDDEN_RUNS_MAX)


def test_a_state_of_1_0_0rc1_opens_and_scrubs_alike():
    state = FeedState(trimmed=3, holders=["a"], expired=(5, 6), hidden=[(1, 1)], ends=[("s", 2)])
    stored = msgspec.msgpack.encode(state)
    assert msgspec.msgpack.decode(stored, type=FeedState) == state
    earlier = msgspec.msgpack.encode(msgspec.msgpack.decode(stored)[:13])
    opened = msgspec.msgpack.decode(earlier, type=FeedState)
    assert opened == FeedState(trimmed=3)
    assert compared(opened) == compared(state)

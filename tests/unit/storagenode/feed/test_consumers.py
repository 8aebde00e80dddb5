"""Who consumes the changes of partitions: a consumer of the tests' own joins, and nothing else knows of it."""

import itertools
from types import SimpleNamespace

import msgspec
import pytest
from prometheus_client import CollectorRegistry

from proto.wire.feed_messages import GlobalIndexRule, ReadFeed, StreamRule, TableRules
from proto.wire.messages import Refused
from proto.wire.region_messages import RegionRule, SentTo
from runtime.cluster.catalog_view import CatalogView
from storagenode.feed.consumers import Consumers, Images, Kind, united
from storagenode.feed.feed_state import first_state
from storagenode.feed.records import read_feed
from storagenode.replicas.log_entries import STATE_VERSION, ReplicaState, decode_entry
from storagenode.workers.global_indexes.feeder import IndexFeeder
from storagenode.workers.regions.sender import RegionSender
from storagenode.workers.streams.retention import StreamRetention
from storagenode.workers.streams.trimming import FeedTrimmer
from tests.support.partition import World, delete, put, recording, update

RULES = TableRules(1, ["pk"])
INDEX = GlobalIndexRule(1, "by-g", [("g", "S")], [], ["g", "pk"])
STREAM = StreamRule("label", "KEYS_ONLY")


class Mirror:
    """Copies items elsewhere, where it remembers how far it is."""

    def __init__(self, engine):
        self.engine = engine
        self.items = {}
        self.position = 0
        self.needed = None

    def images(self, rules):
        return Images(Kind.ITEM_CHANGE)

    def needs_from(self, replica):
        return self.position + 1 if self.needed is None else self.needed

    def changed(self, replica):
        upto = replica.flushed_feed_position
        for record in read_feed(self.engine, replica.group_id, self.position, upto):
            assert record.position == self.position + 1
            assert record.old == self.items.get(record.key)
            self.items[record.key] = record.new
            self.position = record.position


def world(rules=RULES, **more):
    state = ReplicaState(STATE_VERSION, 300, b"a", b"z", 1, False, feed=first_state(rules, 0))
    return World(state=state, **more)


def bodies(found):
    return {key: None if body is None else msgspec.json.decode(body) for key, body in found.items()}


def test_a_consumer_gets_every_change_once_and_in_order():
    here = world()
    mirror = Mirror(here.engine)
    here.consumers.join(mirror)
    here.lead()
    here.written(put("b", n={"N": "1"}))
    here.written(put("c"))
    here.written(put("c"))  # (The same item: no change.)
    here.written(update("b", "SET n = :n", {":n": {"N": "2"}}))
    here.group.follow()
    here.group.lead()
    here.written(delete("c"))
    assert mirror.position == 4
    assert bodies(mirror.items) == {b"b": {"pk": {"S": "b"}, "n": {"N": "2"}}, b"c": None}


def test_nothing_is_recorded_when_nobody_wants_it():
    here = world().lead()
    here.written(put("b"))
    assert here.replica.feed_position == 0
    assert decode_entry(here.group.log[-1][2]).outcomes[0].changes == []
    here.replica.on_feed(here.link, ReadFeed(1, 7, 0, 10, 0))
    (refused,) = here.link.take()
    assert isinstance(refused, Refused)


class Noting:
    def __init__(self, name, received, needed=None, images=None):
        self.name, self.received, self.needed = name, received, needed
        self.images = lambda rules: images

    def needs_from(self, source):
        return self.needed

    def changed(self, source):
        self.received.append((self.name, source))


@pytest.mark.parametrize("order", list(itertools.permutations(range(3))))
def test_the_order_in_which_consumers_join_does_not_matter(order):
    received = []
    names = frozenset("a"), frozenset("b")
    each = [
        Noting("index", received, 7, Images(Kind.INDEX_CHANGE, *names)),
        Noting("region", received, 5, Images(Kind.WRITE, frozenset("c"), None)),
        Noting("nobody", received),
    ]
    consumers = Consumers()
    for number in order:
        consumers.join(each[number])
    consumers.changed("source")
    assert sorted(received) == [("index", "source"), ("nobody", "source"), ("region", "source")]
    assert consumers.needs_from("source") == 5
    assert consumers.images(RULES) == Images(Kind.WRITE, frozenset("ac"), None)


@pytest.mark.parametrize("order", [(0, 1), (1, 0)])
def test_indexes_and_regions_are_notified_whoever_joins_first(order):
    rules = TableRules(1, ["pk"], [INDEX], replication=RegionRule(1, ["there"]))
    here = world(rules)
    asked, sending = [], []

    def connect():
        asked.append("where the index is")
        return SimpleNamespace(view=CatalogView())

    each = [
        IndexFeeder(here, here.engine, here.environment, connect),
        RegionSender(
            here, here.engine, None, here.environment.now, None, CollectorRegistry(), sending.append
        ),
    ]
    here.consumers.join(*(each[number] for number in order))
    here.lead()
    here.environment.turn()
    assert len(asked) == 1
    assert len(sending) == 1
    sending[0].close()


def test_nobody_joins_when_changes_are_recorded_already():
    consumers = Consumers()
    assert (consumers.images(RULES), consumers.needs_from(None)) == (None, None)
    with pytest.raises(AssertionError):
        consumers.join(Noting("late", []))


def test_what_serves_nobody_is_nothing():
    assert united([]) is None
    assert united([None, None]) is None


@pytest.mark.parametrize(
    ("rules", "expected"),
    [
        (TableRules(1, ["pk"]), None),
        (TableRules(1, ["pk"], expiry_attribute="e"), None),
        (
            TableRules(1, ["pk"], [INDEX]),
            Images(Kind.INDEX_CHANGE, frozenset("g"), frozenset(("g", "pk"))),
        ),
        (
            TableRules(1, ["pk"], [INDEX], STREAM),
            Images(Kind.ITEM_CHANGE, frozenset("g"), frozenset(("g", "pk"))),
        ),
        (
            TableRules(1, ["pk"], [], STREAM, replication=RegionRule(1, ["there"])),
            Images(Kind.WRITE, frozenset(), None),
        ),
    ],
)
def test_what_the_consumers_of_a_storage_node_need(rules, expected):
    assert recording().images(rules) == expected


class Trimming:
    """A partition whose feed is trimmed as its consumers say."""

    def __init__(self, rules):
        self.here = world(rules)
        self.mirror = Mirror(self.here.engine)
        streams = StreamRetention(self.here.engine, lambda: self.here.wall, 10.0)
        self.here.consumers.join(streams, self.mirror)
        self.here.lead()
        self.keeper = FeedTrimmer(self.here, lambda: self.here.wall, lambda: self.here.wall, 10.0)

    def keep(self):
        """Position up to which records are gone after a round."""
        self.keeper.keep(self.here.replica)
        self.here.environment.turn()
        self.here.group.commit()
        return self.here.replica.feed.trimmed


def test_records_stay_as_long_as_somebody_needs_them():
    trimming = Trimming(RULES)
    for name in "bcdef":
        trimming.here.written(put(name))
    trimming.mirror.needed = 3
    assert trimming.keep() == 2
    assert trimming.keep() == 2
    trimming.mirror.needed = None
    assert trimming.keep() == 5


def test_records_of_a_stream_stay_for_its_retention():
    trimming = Trimming(TableRules(1, ["pk"], [], STREAM))
    here = trimming.here
    for name in "bcd":
        here.written(put(name))
        here.wall += 4_000_000
    assert trimming.keep() == 1, "12 s old; the next has 8"
    assert trimming.keep() == 1
    here.wall += 3_000_000
    assert trimming.keep() == 2
    here.wall += 20_000_000
    assert trimming.keep() == 3
    here.written(put("e"))
    assert trimming.keep() == 3
    assert [r.position for r in read_feed(here.engine, 7, 3, 4)] == [4]


def test_records_that_a_wrong_time_has_found_old_stay_once_it_is_corrected():
    trimming = Trimming(TableRules(1, ["pk"], [], STREAM))
    trimming.here.written(put("b"))
    trimming.mirror.needed = 1
    trimming.here.wall += 20_000_000
    assert trimming.keep() == 0
    trimming.mirror.needed = None
    trimming.here.wall -= 20_000_000
    assert trimming.keep() == 0


def test_a_region_holds_what_it_does_not_have():
    rules = TableRules(1, ["pk"], replication=RegionRule(1, ["there", "elsewhere"]))
    here = world(rules).lead()
    replica = here.replica
    assert RegionSender.needs_from(None, replica) == 1
    sent = [SentTo("there", 4), SentTo("elsewhere", 2)]
    replica.feed = msgspec.structs.replace(replica.feed, sent=sent)
    assert RegionSender.needs_from(None, replica) == 3

"""Versions of items from other regions: whatever comes when, however often, all regions end with the same items."""

import json
from collections import deque

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from catalog.regions import region_number
from datamodel.items.key_encoding import KeySchema, encode_key, table_range
from datamodel.items.stored_items import open_record, record_region, record_timestamp
from proto.wire.feed_messages import CAUSE_REGION, StreamRule, TableRules
from proto.wire.messages import DELETE, PUT, Action, Refused, Write, Written
from proto.wire.region_messages import RegionRule
from storagenode.engines.engine import DATA, data_range, feed_range, tombstone_range
from storagenode.feed.feed_state import first_state
from storagenode.feed.records import decode_feed_record
from storagenode.replicas.leading.versions import AHEAD_MAX_US, LeaderVersions, Proposed
from storagenode.replicas.log_entries import STATE_VERSION, ReplicaState
from storagenode.replicas.versions import tombstone_version
from tests.support.partition import World

TABLE = 300
SCHEMA = KeySchema("pk", "S")
START, END = table_range(TABLE)
NAMES = ("ap-south-1", "eu-west-1", "us-east-1")


def key(name):
    return encode_key(TABLE, SCHEMA, {"pk": {"S": name}})


def put(name, value):
    return Action(
        PUT, key(name), json.dumps({"pk": {"S": name}, "v": {"N": str(value)}}).encode(), 9
    )


def delete(name):
    return Action(DELETE, key(name), json.dumps({"pk": {"S": name}}).encode())


class Region(World):
    """The leader of a table's only partition in one region."""

    def __init__(self, name=NAMES[0], stream=None, **more_rules):
        self.name = name
        self.number = region_number(name)
        peers = [other for other in NAMES if other != name]
        rules = TableRules(
            1, ["pk"], stream=stream, replication=RegionRule(self.number, peers), **more_rules
        )
        state = ReplicaState(STATE_VERSION, TABLE, START, END, 1, False, feed=first_state(rules, 0))
        super().__init__(state=state)
        self.sent = 0
        self.lead()

    def receive(self, versions, commit=True):
        """Take (action, (time stamp, region)) pairs of another region."""
        actions = [action for action, _ in versions]
        write = Write(
            self.next_id(),
            7,
            b"",
            actions,
            cause=CAUSE_REGION,
            versions=[v for _, v in versions],
        )
        self.replica.on_write(self.link, write)
        self.environment.turn()
        if commit:
            self.settle()
            (answer,) = self.link.take()
            return answer
        return None

    def settle(self):
        self.group.commit()
        self.group.pass_barriers()

    def feed(self):
        return [decode_feed_record(record) for _, record in self.engine.iterate(*feed_range(7))]

    def new_versions(self):
        """What this region has written itself since it was last asked."""
        records = [r for r in self.feed() if r.position > self.sent]
        self.sent = self.replica.feed_position
        return [
            (
                Action(DELETE, r.key, b"{}") if r.new is None else Action(PUT, r.key, r.new, 9),
                (r.timestamp, self.number),
            )
            for r in records
            if r.cause != CAUSE_REGION
        ]

    def items(self):
        """Value, time stamp and region of each item."""
        return {
            found[len(DATA) :]: (
                open_record(record),
                record_timestamp(record),
                record_region(record) or self.number,
            )
            for found, record in self.engine.iterate(*data_range(START, END))
        }

    def deletions(self):
        return [tombstone_version(r) for _, r in self.engine.iterate(*tombstone_range(START, END))]


def value(region, name):
    found = region.items().get(key(name))
    return None if found is None else int(msgspec.json.decode(found[0])["v"]["N"])


@pytest.mark.parametrize("ours", [put("a", 2), delete("a")])
def test_a_version_that_is_older_than_our_write_in_the_same_entry_is_none(ours):
    region = Region()

    def receive(number, timestamp):
        action, version = put("a", number), (timestamp, 9)
        write = Write(region.next_id(), 7, b"", [action], cause=CAUSE_REGION, versions=[version])
        region.replica.on_write(region.link, write)

    receive(1, 500)
    region.write(ours)
    receive(3, 501)
    region.environment.turn()
    region.settle()
    assert len(region.link.take()) == 3
    assert value(region, "a") == (2 if ours.kind == PUT else None)


def test_the_newer_version_stays_and_keeps_its_time_and_region():
    region = Region()
    assert isinstance(region.receive([(put("a", 1), (500, 9))]), Written)
    assert region.items()[key("a")][1:] == (500, 9)
    region.receive([(put("a", 2), (499, 10))])
    assert value(region, "a") == 1
    region.receive([(put("a", 3), (500, 10))])  # the higher region wins a tie
    assert value(region, "a") == 3
    region.receive([(put("a", 4), (500, 9))])
    assert value(region, "a") == 3
    assert region.replica.item_count == 1


def test_what_was_deleted_does_not_come_back():
    region = Region()
    region.receive([(delete("a"), (500, 9))])  # it was never here
    assert region.deletions() == [(500, 9)]
    region.receive([(put("a", 1), (400, 10))])
    assert value(region, "a") is None
    region.receive([(put("a", 2), (600, 10))])
    assert value(region, "a") == 2
    region.written(delete("a"))
    region.receive([(put("a", 3), (700, 10))])
    assert value(region, "a") is None, "our own deletion is of now"
    assert region.replica.item_count == 0


def test_versions_in_flight_are_known():
    region = Region()
    region.receive([(delete("a"), (500, 9))], commit=False)
    region.receive([(put("a", 1), (400, 9))], commit=False)
    region.receive([(put("b", 2), (500, 9))], commit=False)
    region.receive([(put("b", 1), (400, 9))], commit=False)
    region.write(put("c", 3))
    region.receive([(put("c", 1), (400, 9))], commit=False)
    region.settle()
    region.environment.turn()
    region.settle()
    assert len(region.link.take()) == 6
    assert [value(region, name) for name in "abc"] == [None, 2, 3]


def test_items_of_undecided_transactions_wait_and_others_do_not():
    region = Region()
    versions = LeaderVersions(region.replica, region.engine, {}, lambda: None)
    request = Write(
        1, 7, b"", [put("a", 1), put("b", 1)], cause=CAUSE_REGION, versions=[(5, 9), (5, 9)]
    )
    proposed = Proposed({}, {}, 1)
    effect, _ = versions.evaluate(
        request, proposed, lambda _: None, None, None, {key("a")}, lambda _: ()
    )
    assert [reason.code for reason in effect.reasons] == ["TransactionConflictException", "None"]
    assert [changed for changed, _, _ in effect.mutations] == [key("b")]
    assert effect.versions == [(key("b"), 5, 9)]


def test_a_write_is_newer_than_all_that_came():
    region = Region()
    ahead = region.wall + AHEAD_MAX_US
    region.receive([(put("a", 1), (ahead, 65535))])
    region.written(put("a", 2))
    assert value(region, "a") == 2
    assert region.items()[key("a")][1] > ahead


def test_a_clock_that_is_far_ahead_moves_nobody_elses():
    region = Region()
    ahead = region.wall + AHEAD_MAX_US + 1
    answer = region.receive([(put("a", 1), (ahead, 9))])
    assert isinstance(answer, Refused)
    assert value(region, "a") is None
    region.written(put("b", 1))
    assert region.items()[key("b")][1] < region.wall + 1000
    region.wall += 1
    assert isinstance(region.receive([(put("a", 1), (ahead, 9))]), Written), (
        "when its time has come"
    )


def test_streams_see_a_change_once_and_other_regions_every_write():
    region = Region(stream=StreamRule("s", "KEYS_ONLY"))
    region.receive([(put("a", 1), (500, 9))])
    region.receive([(put("a", 1), (500, 9))])
    region.receive([(put("a", 1), (600, 9))])  # nothing new but the time
    region.written(put("a", 1))
    region.written(put("a", 2))
    assert [(r.cause, r.is_same) for r in region.feed()] == [
        (CAUSE_REGION, False),
        (0, True),
        (0, False),
    ]


def test_deletions_are_forgotten_when_all_regions_have_passed_them():
    region = Region()
    region.receive([(delete("a"), (500, 9)), (delete("b"), (700, 9))])
    region.replica.leadership.versions.forget([(key("a"), (500, 9)), (key("b"), (600, 9))])
    region.environment.turn()
    region.settle()
    assert region.deletions() == [(700, 9)]


OPERATIONS = st.lists(
    st.tuples(
        st.sampled_from(("put", "delete", "deliver", "again", "tick")),
        st.integers(0, 2),  # region
        st.integers(0, 2),  # item, or who hears
        st.integers(0, 5),
    ),
    max_size=40,
)


@settings(max_examples=60, deadline=None)
@given(OPERATIONS, st.tuples(*[st.integers(-30_000_000, 30_000_000)] * 3))
def test_all_regions_end_with_the_newest_writes(operations, skews):
    regions = [Region(name) for name in NAMES]
    for region, skew in zip(regions, skews, strict=True):
        region.wall += skew
    queues = {(a, b): deque() for a in range(3) for b in range(3) if a != b}
    newest = {}  # by key: the version that must win, and its value

    def write(number, name, action):
        region = regions[number]
        was_there = key(name) in region.items()
        region.written(action)
        for version in region.new_versions():
            stamp = version[1]
            if stamp > newest.get(name, ((0, 0), None))[0]:
                newest[name] = stamp, None if action.kind == DELETE else value(region, name)
            for to in range(3):
                if to != number:
                    queues[number, to].append(version)
        assert action.kind == PUT or not was_there or value(region, name) is None

    for kind, number, other, amount in operations:
        if kind == "put":
            write(number, "abc"[other], put("abc"[other], amount))
        elif kind == "delete":
            write(number, "abc"[other], delete("abc"[other]))
        elif kind == "tick":
            regions[number].wall += amount * 1000
        elif number != other and queues[number, other]:
            queue = queues[number, other]
            # Any order, and some twice.
            at = amount % len(queue)
            regions[other].receive([queue[at]])
            if kind == "deliver":
                del queue[at]
    for (_, to), queue in queues.items():
        for version in reversed(queue):
            regions[to].receive([version])
    first, *others = (region.items() for region in regions)
    assert all(items == first for items in others)
    found = {name: value(regions[0], name) for name in newest}
    assert found == {name: expected for name, (_, expected) in newest.items()}
    counts = {region.replica.item_count for region in regions}
    assert counts == {len(first)}


@pytest.mark.parametrize("names", [NAMES])
def test_regions_have_numbers_of_their_own(names):
    assert len({region_number(name) for name in names}) == len(names)


@pytest.mark.parametrize("action", [put("a", 1), delete("a")])
def test_a_version_that_no_record_can_hold_stays_out_of_the_log(action):
    region = Region()
    assert region.receive([(action, (5, 1 << 16))]).code == "InternalServerError"
    assert not region.group.log
    assert isinstance(region.receive([(action, (5, (1 << 16) - 1))]), Written)

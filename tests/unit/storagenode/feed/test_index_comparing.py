"""A table's partition and its indexes at one position: digests, what differs, and how it is put right."""

import asyncio
import contextlib
from unittest import mock

import msgspec
import pytest
from msgspec import structs

from catalog.rows import NodeRow, PartitionRow, ReplicaRow
from catalog.stored_rows import row_key
from datamodel.items.global_indexes import index_entry_key
from datamodel.items.items import decode_item, encode_item, item_size
from datamodel.items.key_encoding import KeySchema, encode_key
from datamodel.items.stored_items import LockedRecord, open_record, pack_record
from proto import control_pb2
from proto.wire.feed_messages import GlobalIndexRule, TableRules
from proto.wire.messages import DELETE, Action
from proto.wire.places import Child
from storagenode.engines.engine import DATA, data_range
from storagenode.replicas.batch_pacing import PAUSE_S
from storagenode.replicas.log_entries import PastSplit
from storagenode.workers.global_indexes import comparing
from storagenode.workers.global_indexes.comparing import IndexComparer
from storagenode.workers.global_indexes.entry_digests import (
    BUCKETS,
    DigestTally,
    differences,
    entry_digest,
    expected_entry,
    item_key_reader,
    stored_entry_digest,
)
from storagenode.workers.global_indexes.pieces import ComparedPart, NotComparable
from tests.support.expiring import expire_after
from tests.unit.storagenode.feed.test_global_indexes import (
    END,
    RULE,
    SECRET,
    START,
    TABLE,
    Node,
    Source,
    Target,
    entry,
    item,
    key,
)

RULES = {
    "all": RULE,
    "keys": GlobalIndexRule(1, "k", [("g", "S")], attributes=["pk", "g"], secret=SECRET),
    "several": GlobalIndexRule(
        1, "m", [("g", "S"), ("h", "N")], [("b", "B")], ["pk", "g", "h", "b", "v"], secret=SECRET
    ),
}

# --- the pure part ---


@pytest.mark.parametrize("secret", [b"", SECRET], ids=["plain", "digests"])
@pytest.mark.parametrize("sort", [None, {"S": "s\0\x01"}, {"N": "-1.5"}, {"B": "AAAB"}])
def test_an_entry_names_its_item(sort, secret):
    schema = KeySchema("pk", "S", *(("sk", *sort) if sort else ()), secret=secret)
    found = {"g": {"S": "g"}, "sk": sort or {"S": "no key"}, **item("a\0b")}
    named = item_key_reader(TABLE, schema.names, secret)(encode_item(found))
    assert named == encode_key(TABLE, schema, found)


@pytest.mark.parametrize(
    "body",
    [
        b"",
        b"[]",
        b"{}",
        b'{"pk":1}',
        b'{"pk":{}}',
        b'{"pk":{"S":1}}',
        b'{"pk":{"N":"x"}}',
        b'{"pk":{"NULL":true}}',
    ],
)
def test_a_body_without_a_valid_key_names_nothing(body):
    assert item_key_reader(TABLE, ["pk"], SECRET)(body) == b""


def test_equal_items_have_one_digest_and_others_do_not():
    one = {"a": {"N": "1"}, "s": {"M": {"x": {"L": [{"SS": ["b", "a"]}]}, "y": {"NULL": True}}}}
    same = {"s": {"M": {"y": {"NULL": True}, "x": {"L": [{"SS": ["a", "b"]}]}}}, "a": {"N": "1"}}
    digest = entry_digest(b"k", one, 9)
    assert digest == entry_digest(b"k", same, 9)
    assert digest == stored_entry_digest(b"k", encode_item(same), 9)
    others = [
        entry_digest(b"l", one, 9),
        entry_digest(b"k", one, 8),
        entry_digest(b"k", one | {"a": {"S": "1"}}, 9),
        entry_digest(b"k", {"l": {"L": [{"S": "a"}, {"S": "b"}]}}, 9),
        entry_digest(b"k", {"l": {"L": [{"S": "b"}, {"S": "a"}]}}, 9),
        stored_entry_digest(b"k", b"rubbish", 9),
    ]
    assert len({digest, *others}) == len(others) + 1


def test_an_item_is_expected_where_the_index_has_it():
    found = item("a", g={"S": "x"}, w={"S": "more"})
    entry_key = index_entry_key(TABLE, 1, RULE.partition_keys, (), found, key("a"), secret=SECRET)
    assert expected_entry(TABLE, RULE, key("a"), found) == (
        entry_key, entry_digest(entry_key, found, item_size(found)),
    )  # fmt: skip
    part = item("a", g={"S": "x"})
    assert expected_entry(TABLE, RULES["keys"], key("a"), found) == (
        entry_key, entry_digest(entry_key, part, item_size(part)),
    )  # fmt: skip
    assert expected_entry(TABLE, RULE, key("a"), item("a")) is None
    assert expected_entry(TABLE, RULE, key("a"), item("a", g={"N": "1"})) is None


def test_tallies_do_not_depend_on_order_and_tell_buckets_that_differ():
    entries = {b"%d" % n: b"%016d" % n for n in range(10_000)}
    one, other = DigestTally(), DigestTally()
    for name, digest in entries.items():
        one.add(name, digest, b"")
    for name, digest in reversed(entries.items()):
        if name != b"77":
            other.add(name, digest, b"")
    (bucket,) = one.differing(other)
    other.add(b"77", entries[b"77"], b"")
    assert one.differing(other) == []
    copy = DigestTally()
    copy.load(one.encoded())
    assert copy.differing(one) == []
    assert copy.count == 10_000
    with pytest.raises(ValueError, match="no tally"):
        copy.load(b"short")
    listing = DigestTally([bucket])
    kept = [name for name, digest in entries.items() if listing.add(name, digest, b"")]
    assert b"77" in kept
    assert list(listing.entries) == kept
    everything = list(range(BUCKETS))
    assert one.within(everything, other, 0) == [0]
    assert one.within(everything, other, 10_000) == everything
    assert 0 < len(one.within(everything, other, 100)) < 100


def test_differences_are_told_by_kind():
    found = differences({b"a": b"1", b"b": b"2", b"c": b"3"}, {b"b": b"2", b"c": b"4", b"d": b"5"})
    assert (found.missing, found.surplus, found.wrong) == ([b"a"], [b"d"], [b"c"])
    assert found.keys == [b"a", b"d", b"c"]


# --- both sides ---


class Pair:
    """A table's partition and its index's, each on a node of its own: the index's on the second that is asked."""

    def __init__(self, rule=RULE, **more):
        self.source = Source(rule, **more).lead()
        self.target = Target()
        self.asked = []
        self.fails = None  # what happens to answers of the index's leader
        view = self.source.client.view
        row = PartitionRow(70, TABLE, START, END, 2, (ReplicaRow(1, "n1"), ReplicaRow(2, "n2")))
        view.apply(row_key(row), row)
        for name in ("n1", "n2"):
            node = NodeRow(name, name, "az", f"{name}:1", f"{name}:2")
            view.apply(row_key(node), node)
        home = Node()
        home.replicas[70] = self.target.replica
        self.answering = IndexComparer(home, self.target.engine, None, None, None, lambda: 0.0)
        self.comparer = IndexComparer(
            self.source.node,
            self.source.engine,
            self.source.feeder,
            self.ask,
            self.scrub,
            lambda: 0.0,
        )

    async def scrub(self, group):
        return ""

    async def ask(self, address, request):
        self.asked.append((address, request))
        if address != "n2:2":
            raise NotComparable("not the leader")
        async for chunk in self.answering.digests(request):
            yield control_pb2.EntryDigestsChunk.FromString(chunk.SerializeToString())
            if self.fails is not None:
                raise self.fails

    def step(self):
        """Deliver what the source sends, and the answers."""
        self.source.environment.turn()
        sent, self.source.client.sent = self.source.client.sent, []
        for request, on_answer in sent:
            self.target.environment.advance(PAUSE_S)
            self.target.group.commit()  # the entry that asks for a recount
            self.target.replica.on_write(self.target.link, structs.replace(request, group=7))
            self.target.environment.turn()
            self.target.group.commit()
            self.target.group.pass_barriers()
            (answer,) = self.target.link.take()
            on_answer(answer)

    def settle(self):
        for _ in range(20):
            self.step()

    def compare(self, meanwhile=lambda: None):
        async def pump():
            while True:
                self.step()
                meanwhile()
                await asyncio.sleep(0)

        async def run():
            pumping = asyncio.ensure_future(pump())
            try:
                async with asyncio.timeout(20):
                    return await self.comparer.compare(7)
            finally:
                pumping.cancel()
                with contextlib.suppress(asyncio.CancelledError):
                    await pumping

        return asyncio.run(run())

    def entries(self):
        found = self.target.engine.iterate(*data_range(START, END))
        return {name[len(DATA) :]: record for name, record in found}

    def fill(self):
        for n in range(12):
            self.source.put(
                f"i{n}",
                g={"S": "xyz"[n % 3]},
                h={"N": str(n)},
                b={"B": "AAAB"},
                v={"SS": ["a", "b"]},
            )
        self.source.put("sparse", v={"S": "v"})
        self.settle()


@pytest.mark.parametrize("rule", RULES.values(), ids=RULES)
def test_an_index_that_follows_its_table_is_equal_to_it(rule):
    pair = Pair(rule)
    pair.fill()
    # Equal to DynamoDB, so no change; but written otherwise.
    pair.source.put("i1", v={"SS": ["b", "a"]}, b={"B": "AAAB"}, h={"N": "1"}, g={"S": "y"})
    pair.source.written(Action(DELETE, key("i2"), msgspec.json.encode(item("i2"))))
    (part,) = pair.compare()
    assert part == ComparedPart(1, 70, 13, 11)
    assert (pair.comparer.comparisons, pair.comparer.mismatches) == (1, 0)


@pytest.mark.parametrize("rule", RULES.values(), ids=RULES)
def test_what_differs_is_told_and_put_right_while_writes_go_on(rule):
    pair = Pair(rule)
    pair.fill()
    right = {name: open_record(record) for name, record in pair.entries().items()}
    first, second, third, *_ = right
    body = encode_item(decode_item(right[second]) | {"v": {"S": "wrong"}})
    pair.target.engine.write(
        [
            (DATA + first, None),
            (DATA + second, pack_record(body, 10, 1, 1)),
            (DATA + third + b"ghost", pack_record(right[third], 10, 1, 1)),
            (DATA + START + b"no key", pack_record(right[third], 10, 1, 1)),
        ]
    )
    written = []

    def write():
        if len(written) < 40:
            written.append(f"w{len(written) % 7}")
            pair.source.put(written[-1], g={"S": str(len(written))}, h={"N": "1"}, b={"B": "AAAB"})

    (part,) = pair.compare(write)
    assert (part.missing, part.surplus, part.wrong) == (1, 2, 1)
    assert (part.settled, part.is_cut) == (0, False)
    assert pair.comparer.mismatches == 4
    pair.settle()
    now = {name: open_record(record) for name, record in pair.entries().items()}
    assert right.items() <= now.items()
    assert len(now) == len(right) + len(set(written))
    (part,) = pair.compare()
    assert part.differences == 0
    assert pair.comparer.mismatches == 4


@pytest.mark.parametrize("body", [b"{}", encode_item(item("sparse", g={"S": "x"}))])
def test_an_entry_that_names_no_item_or_a_wrong_one_is_made_from_the_right_one(body):
    pair = Pair()
    pair.fill()
    right = {name: open_record(record) for name, record in pair.entries().items()}
    pair.target.engine.write([(DATA + min(right), pack_record(body, 10, 1, 1))])
    (part,) = pair.compare()
    assert (part.missing, part.surplus, part.wrong) == (0, 0, 1)
    assert {name: open_record(record) for name, record in pair.entries().items()} == right


def test_the_repair_of_a_surplus_entry_keeps_it_if_its_item_has_come_meanwhile():
    pair = Pair()
    pair.fill()
    early = entry("late", "x")
    pair.target.engine.write([(DATA + early.key, pack_record(early.body, 10, 1, 1))])
    repair = comparing.Target.repair

    def after_a_write(target, *arguments):
        pair.source.put("late", g={"S": "x"})
        repair(target, *arguments)

    with mock.patch.object(comparing.Target, "repair", after_a_write):
        (part,) = pair.compare()
    assert part.surplus == 1
    assert early.key in pair.entries()


def test_more_than_is_looked_at_in_one_go_takes_several(monkeypatch):
    monkeypatch.setattr(comparing, "LISTED_MAX", 5)
    pair = Pair()
    pair.fill()
    pair.target.engine.write([(DATA + name, None) for name in pair.entries()])
    left = 12
    while left:
        (part,) = pair.compare()
        assert part.missing > 0
        left -= part.missing
        assert part.is_cut == (left > 0)
    (part,) = pair.compare()
    assert part.differences == 0


def test_the_target_gets_changes_again_once_its_state_is_held():
    pair = Pair()
    pair.fill()
    seen = []

    def write():
        if pair.asked and len(seen) < 5:
            pair.source.put(f"late{len(seen)}", g={"S": "x"})
            seen.append(pair.target.replica.stands_at(7).upto)

    (part,) = pair.compare(write)
    assert (part.position, part.entries, part.differences) == (12, 12, 0)
    pair.settle()
    assert pair.target.replica.stands_at(7).upto == 12 + len(seen) > 12


def test_a_backfill_that_is_not_done_is_said_to_be():
    pair = Pair(structs.replace(RULE, is_added=True), backfill_rate=1.0)
    pair.source.feeder.reader.bucket.take(1e9, pair.source.environment.now())
    pair.source.put("a", g={"S": "x"})
    assert pair.compare() == [ComparedPart(1, 70)]
    assert pair.asked == []


def test_a_source_that_does_not_lead_compares_nothing():
    pair = Pair()
    pair.source.group.follow()
    with pytest.raises(NotComparable, match="not led here"):
        pair.compare()


def test_a_target_that_stands_elsewhere_is_not_compared():
    pair = Pair()
    pair.fill()
    request = control_pb2.EntryDigestsRequest(group=70, source=7, position=11, key_names=["pk"])

    async def ask():
        return [chunk async for chunk in pair.answering.digests(request)]

    with pytest.raises(NotComparable, match="stands at 12, not at 11"):
        asyncio.run(ask())


def test_a_target_that_was_split_is_not_compared():
    pair = Pair()
    pair.fill()
    pair.target.replica.end = pair.target.replica.start + b"\1"
    with pytest.raises(NotComparable):
        pair.compare()


def splitting(pair, changes_later):
    """Return what splits the source while its target is asked, so many changes behind the compared position."""
    replica, ask = pair.source.replica, pair.comparer._ask
    child = Child(8, replica.start + b"\1", replica.end, 2, [])
    split = PastSplit(child, 1, replica.flushed_feed_position + changes_later, [])

    def split_and_ask(*arguments):
        replica.end, replica.past_splits = child.start, [split]
        return ask(*arguments)

    return mock.patch.object(pair.comparer, "_ask", split_and_ask)


def test_a_source_that_is_split_meanwhile_is_compared_as_it_was():
    pair = Pair()
    pair.fill()
    with splitting(pair, 1):
        (part,) = pair.compare()
    assert part.entries > 1
    assert part.differences == 0


def test_a_child_that_may_be_ahead_of_the_compared_position_is_no_difference():
    pair = Pair()
    pair.fill()
    pair.target.engine.write([(DATA + next(iter(pair.entries())), None)])  # as the child would
    with splitting(pair, 0), pytest.raises(NotComparable, match="was split"):
        pair.compare()
    assert pair.comparer.mismatches == 0
    (part,) = pair.compare()
    assert part.differences == 0


@pytest.mark.parametrize("when", ["at first", "later"])
def test_a_target_that_fails_leaves_the_feed_going(when):
    pair = Pair()
    pair.fill()
    if when == "later":
        pair.fails = NotComparable("gone")
    else:
        pair.target.group.follow()
    with pytest.raises(NotComparable):
        pair.compare()
    if when == "at first":
        pair.target.group.lead()
    pair.fails = None
    pair.source.put("later", g={"S": "x"})
    pair.settle()
    assert pair.target.replica.stands_at(7).upto == 13
    (part,) = pair.compare()
    assert part.differences == 0


def test_damage_that_is_met_takes_the_replica_out_of_service():
    pair = Pair()
    pair.fill()
    first = next(iter(pair.entries()))
    pair.target.engine.write([(DATA + first, b"rubbish")])
    with pytest.raises(NotComparable):
        pair.compare()
    assert pair.target.replica.status.fault is not None


def test_a_locked_index_is_not_called_damaged():
    pair = Pair()
    pair.fill()
    reading = "storagenode.workers.global_indexes.comparing._read_entries"
    with (
        mock.patch(reading, side_effect=LockedRecord),
        pytest.raises(NotComparable, match="key is not available"),
    ):
        pair.compare()
    assert pair.target.replica.status.fault is None


def test_rules_name_indexes_that_are_gone():
    pair = Pair()
    pair.source.replica.configure_rules(TableRules(2, ["pk"]), lambda done: None)
    pair.source.environment.turn()
    pair.source.group.commit()
    assert pair.compare() == []


def test_a_repair_ends_when_the_leadership_lapses_between_two_polls():
    pair = Pair()
    pair.fill()
    pair.target.engine.write([(DATA + next(iter(pair.entries())), None)])
    (fed,) = pair.source.feeder.targets(pair.source.replica)

    def lapse_before_the_repair():
        if len(pair.asked) == 4 and fed in pair.source.feeder.targets(pair.source.replica):
            pair.source.group.follow()
            assert pair.source.feeder.targets(pair.source.replica) is None
            pair.source.group.lead()

    with pytest.raises(NotComparable, match="began anew"):
        pair.compare(lapse_before_the_repair)
    (part,) = pair.compare()
    assert part.missing == 1


def test_a_repair_leaves_the_entries_of_items_that_were_split_off_alone():
    pair = Pair()
    pair.fill()
    place = next(iter(pair.entries()))
    item_key = item_key_reader(TABLE, ["pk"], SECRET)(open_record(pair.entries()[place]))
    pair.target.engine.write([(DATA + place, pack_record(b"{}", 10, 1, 1))])

    def split_and_move_away():
        if len(pair.asked) == 4:
            pair.source.replica.end = item_key
            pair.source.engine.write([(DATA + item_key, None)])

    with pytest.raises(NotComparable, match="was split"):
        pair.compare(split_and_move_away)
    assert place in pair.entries()


@pytest.mark.parametrize("sides", [["source"], ["target"], ["source", "target"]])
def test_a_comparison_whose_snapshots_expire_ends_in_pieces(monkeypatch, sides):
    monkeypatch.setattr(comparing, "STEP_ENTRIES", 0.01)
    monkeypatch.setattr(comparing, "ENTRIES_PER_S", 0)
    pair = Pair()
    pair.fill()
    right = list(pair.entries())
    pair.target.engine.write([(DATA + name, None) for name in right[::5]])
    expired = [expire_after(getattr(pair, side).engine, 7) for side in sides]
    parts = pair.compare()
    assert all(each() for each in expired)
    assert (sum(each.entries for each in parts), sum(each.differences for each in parts)) == (12, 3)
    assert list(pair.entries()) == right


def test_a_piece_of_a_sound_index_asks_for_no_recount(monkeypatch):
    monkeypatch.setattr(comparing, "STEP_ENTRIES", 0.01)
    monkeypatch.setattr(comparing, "ENTRIES_PER_S", 0)
    pair = Pair()
    pair.fill()
    expired = expire_after(pair.target.engine, 7)
    assert sum(each.entries for each in pair.compare()) == 12
    assert expired()
    pair.target.environment.advance(PAUSE_S)
    pair.target.group.commit()
    assert not pair.target.replica.is_estimated


@pytest.mark.parametrize("side", ["source", "target"])
def test_a_comparison_that_can_read_nothing_says_so(side):
    pair = Pair()
    pair.fill()
    expire_after(getattr(pair, side).engine, 1)
    with pytest.raises(NotComparable, match="too little room"):
        pair.compare()
    assert getattr(pair, side).replica.status.fault is None

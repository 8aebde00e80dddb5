"""A partition that is divided: what both parts know, and what those are told who ask the wrong one."""

import asyncio
from random import Random
from unittest import mock

import pytest
from msgspec.structs import replace

from datamodel.items.stored_items import LockedRecord, record_size
from proto.wire.feed_messages import FeedBatch, GlobalIndexRule, ReadFeed, StreamRule, TableRules
from proto.wire.messages import Get, NotLeader, Query, Unavailable, Value, Written, WrongPartition
from proto.wire.places import Child
from proto.wire.transaction_messages import CHANGING, GetTogether
from raft.group import GroupId
from storagenode.attention.changes import Changes
from storagenode.engines.middle_keys import middle_key
from storagenode.feed.feed_state import FeedState, divided, first_state, remembered
from storagenode.repair import recounting
from storagenode.repair.recounting import Recounter
from storagenode.replicas.log_entries import Split, decode_state, encode_state
from storagenode.replicas.splits import HOLD_S, POLL_S
from storagenode.serving import splitting
from storagenode.serving.splitting import SETTLE_S, Indivisible, SplitDeferred, Splitter
from tests.support.expiring import expire_after
from tests.support.memory_engine import MemoryEngine
from tests.support.partition import World, delete, fresh_state, item, put, read

REPLICAS = [(1, "node-1"), (2, "node-2"), (3, "node-3")]


class Divided(World):
    """A leader with items a to j, and the means to divide it."""

    def __init__(self, **kwargs):
        super().__init__(**kwargs)
        self.lead()
        for key in "bcdefghij":
            self.written(put(key, size=10 + ord(key)))
        self.led = set()
        self.replica.redirects._is_led = self.led.__contains__

    def split(self, at, child_group=8):
        """Propose it; `group.commit` does it."""
        child = Child(child_group, at.encode(), self.replica.splitting.upper, 2, REPLICAS)
        count, size, figures = 0, 0, []
        for key in "bcdefghij":
            if at <= key and self.engine.get(b"d" + key.encode()) is not None:
                count, size = count + 1, size + 10 + ord(key)
        done = []
        self.replica.splitting.propose(lambda: Split(child, count, size, figures), done.append)
        self.environment.turn()
        return done

    def asked(self, key, strong=True):
        self.replica.on_get(self.link, Get(1, 7, key.encode(), strong))
        return self.link.take()


@pytest.fixture
def world():
    return Divided()


def test_both_parts_have_their_items_and_figures(world):
    done = world.split("f")
    world.group.commit()
    assert done == [True]
    replica = world.replica
    assert (replica.start, replica.end, replica.epoch, replica.item_count) == (b"a", b"f", 2, 4)
    (pending,) = replica.pending_children
    state = pending.state
    assert (state.start, state.end, state.item_count) == (b"f", b"z", 5)
    assert replica.size_bytes + state.size_bytes == sum(10 + ord(key) for key in "bcdefghij")
    assert decode_state(encode_state(state)) == state
    assert [member.node_id for member in pending.configuration.members] == [
        "node-1",
        "node-2",
        "node-3",
    ]
    assert pending.campaigns
    assert read(world, "b") == item("b")


def test_who_asks_for_the_part_that_went_is_told_once_somebody_leads_it(world):
    world.split("f")
    world.group.commit()
    assert world.asked("g") == []
    world.environment.advance(POLL_S)
    assert world.link.take() == []
    world.led.add(8)
    world.environment.advance(POLL_S)
    (answer,) = world.link.take()
    assert isinstance(answer, WrongPartition)
    assert (answer.child.group, answer.child.start, answer.child.end) == (8, b"f", b"z")
    assert len(world.asked("g")) == 1, "from now on at once"


def test_nobody_waits_for_ever_for_a_leader_that_is_elsewhere(world):
    world.split("f")
    world.group.commit()
    assert world.asked("g") == []
    world.environment.advance(HOLD_S + POLL_S)
    assert isinstance(world.link.take()[0], WrongPartition)


def test_a_key_that_never_was_here_has_no_child(world):
    world.split("f")
    world.group.commit()
    world.led.add(8)
    assert world.asked("zz") == [WrongPartition(1, 7)]
    assert world.asked("0") == [WrongPartition(1, 7)]


def test_each_key_is_looked_for_where_it_went(world):
    world.led |= {8, 9}
    world.split("h")
    world.group.commit()
    world.split("d", child_group=9)
    world.group.commit()
    assert world.asked("h")[0].child.group == 8
    assert world.asked("g")[0].child.group == 9
    assert world.asked("d")[0].child.group == 9
    assert isinstance(world.asked("c")[0], Value)
    page = Query(3, 7, b"b", b"g", True)
    world.replica.on_query(world.link, page)
    assert world.link.take()[0].child.group == 9


def test_writes_behind_the_split_go_elsewhere_though_they_came_before(world):
    world.led.add(8)
    world.group.in_flight = True
    early, ours = world.write(put("g", size=99)), world.write(put("c", size=99))
    world.split("f")
    world.group.synced()  # the entry with the split has no writes
    world.group.commit()
    world.environment.turn()
    world.group.commit()
    answers = {answer.id: answer for answer in world.link.take()}
    assert isinstance(answers[early], WrongPartition)
    assert isinstance(answers[ours], Written)
    assert read(world, "c") == item("c")


def test_a_write_that_was_done_before_the_split_is_not_done_again_on_either_side(world):
    world.led.add(8)
    name = b"r" * 16
    first = world.written(put("b"), put("g", n={"N": "1"}), request_id=name)
    world.split("f")
    world.group.commit()
    world.write(put("b"), put("g", n={"N": "1"}), request_id=name)
    (again,) = world.link.take()
    assert isinstance(again, Written)
    assert again.results == first.results
    (pending,) = world.replica.pending_children
    assert name in pending.state.requests.ids


def test_a_follower_sends_writes_to_the_leader_who_knows_what_was_done(world):
    world.split("f")
    world.group.commit()
    world.group.follow()
    world.link.take()
    world.write(put("g"))
    assert isinstance(world.link.take()[0], NotLeader)


def test_reads_that_wait_for_leadership_are_not_answered_from_what_went(world):
    world.group.lease = False
    assert world.asked("g") == []
    world.split("f")
    world.group.commit()
    world.group.pass_barriers()
    assert [type(answer) for answer in world.link.take()] == [Unavailable]


def test_a_part_begins_behind_a_checkpoint_of_the_split(world):
    world.split("f")
    world.group.commit()
    (pending,) = world.replica.pending_children
    assert world.replica.take_pending_children(pending.index - 1) == []
    assert world.replica.take_pending_children(pending.index) == [pending]
    assert world.replica.pending_children == []


def test_a_replica_that_is_damaged_begins_nothing(world):
    world.split("f")
    world.group.commit()
    world.replica.fail("damaged")
    assert world.replica.pending_children == []


def test_a_replay_divides_just_so_again(world):
    world.split("f")
    world.group.commit()
    world.written(put("c", size=50))
    again = World(engine=world.engine)
    for index, term, payload in world.group.given:
        again.replica.apply(index, term, payload)
    again.round.flush()
    mine, theirs = world.replica, again.replica
    assert (theirs.end, theirs.item_count, theirs.size_bytes) == (
        mine.end,
        mine.item_count,
        mine.size_bytes,
    )
    assert theirs.past_splits == mine.past_splits
    assert theirs.pending_children[0].state.item_count == mine.pending_children[0].state.item_count


# --- the splitter ---


class OneNode:
    def __init__(self, replica):
        self.replicas = {GroupId(7): replica}
        self.changes = Changes()


async def run_split(world, *, meanwhile=lambda: None, takes_checkpoints=lambda: True, **kwargs):
    """Split as the control plane asks, with the log and the loop going on."""
    splitter = Splitter(OneNode(world.replica), world.engine, asyncio.ensure_future)
    split = splitter.split(GroupId(7), 8, 2, kwargs.pop("at", b""), by_load=False, **kwargs)
    return await beside_the_log(world, split, meanwhile, takes_checkpoints)


async def beside_the_log(world, work, meanwhile=lambda: None, takes_checkpoints=lambda: True):
    task = asyncio.ensure_future(work)
    while not task.done():
        meanwhile()
        world.environment.turn()
        if world.group.proposals:
            world.group.commit()
        if takes_checkpoints():
            world.group.checkpoint_index = world.group.index
        await asyncio.sleep(0.001)
    return await task


def test_a_split_is_by_bytes_and_counts_writes_that_come_meanwhile(world):
    numbers = iter(range(10_000))

    def meanwhile():
        number = next(numbers)
        key = "bcdefghij"[number % 9]
        world.write(put(key, size=20 + number % 50) if number % 3 else delete(key))
        world.write(put(f"{key}{number}", size=30))

    _, past_split = asyncio.run(run_split(world, meanwhile=meanwhile))
    assert past_split.child.start == b"g"
    (pending,) = world.replica.pending_children
    lower = upper = 0
    for key, _ in world.engine.iterate(b"d", b"e"):
        if key[1:] >= b"g":
            upper += 1
        else:
            lower += 1
    assert pending.state.item_count == upper
    assert world.replica.item_count == lower


def test_it_waits_for_a_slow_disk_before_anybody_else_has_to(world):
    at = []

    def takes_checkpoints():
        at.append((asyncio.get_running_loop().time(), world.replica.end))
        return at[-1][0] > at[0][0] + 0.5

    asyncio.run(run_split(world, takes_checkpoints=takes_checkpoints))
    assert {end for when, end in at if when < at[0][0] + 0.5 + SETTLE_S} == {b"z"}
    assert world.replica.end != b"z"


def test_asked_twice_it_is_done_once(world):
    first = asyncio.run(run_split(world))
    assert asyncio.run(run_split(world)) == first
    assert len(world.replica.past_splits) == 1


def test_one_item_cannot_be_divided():
    world = World().lead()
    world.written(put("b"))
    with pytest.raises(Indivisible):
        asyncio.run(run_split(world))


@pytest.mark.parametrize("passes", [0, 1], ids=["choosing the key", "counting"])
def test_a_split_is_given_up_when_its_table_is_locked(world, monkeypatch, passes):
    def locked(*_):
        yield from ()
        raise LockedRecord

    readers = iter([splitting.item_sizes] * passes + [locked])
    with monkeypatch.context() as patch:
        patch.setattr(splitting, "item_sizes", lambda *args: next(readers)(*args))
        with pytest.raises(Indivisible, match="KMS key"):
            asyncio.run(run_split(world))
    assert world.replica.splitting.tally is None

    asyncio.run(run_split(world))
    assert len(world.replica.past_splits) == 1


def test_who_does_not_lead_splits_nothing(world):
    world.group.follow()
    with pytest.raises(SplitDeferred):
        asyncio.run(run_split(world))


def test_members_that_change_make_a_split_wait(world):
    world.group.changes.append(None)
    with pytest.raises(SplitDeferred, match="members change"):
        asyncio.run(run_split(world))
    assert world.replica.end == b"z"
    world.group.changes.clear()
    assert world.written(put("g")).results[0].old_size


def test_a_withdrawal_waits_for_a_split_that_is_in_the_log(world):
    async def scenario():
        splitter = Splitter(OneNode(world.replica), world.engine, asyncio.ensure_future)
        split = asyncio.ensure_future(splitter.split(GroupId(7), 8, 2, b"", by_load=False))
        while not world.replica.splitting.number:
            if world.group.proposals:
                world.group.commit()
            world.group.checkpoint_index = world.group.index
            await asyncio.sleep(0.001)
            world.environment.turn()
        withdrawal = asyncio.ensure_future(splitter.withdraw(GroupId(7), 8))
        await asyncio.sleep(0)
        assert not world.replica.past_splits
        assert await beside_the_log(world, withdrawal) == await split

    asyncio.run(scenario())


def test_a_deposed_leader_withdraws_nothing(world):
    def depose():
        if world.group.barriers:
            world.group.follow()

    world.group.lease = False
    splitter = Splitter(OneNode(world.replica), world.engine, asyncio.ensure_future)
    with pytest.raises(SplitDeferred):
        asyncio.run(beside_the_log(world, splitter.withdraw(GroupId(7), 8), depose))


# --- large partitions ---


@pytest.fixture
def large(world, monkeypatch):
    """A partition that counts as large, and whose stored bytes say little about its counters."""
    monkeypatch.setattr(splitting, "SMALL_ITEMS_MAX", 5)
    monkeypatch.setattr(splitting, "SETTLE_S", 0)
    for number in range(40):
        world.written(put(f"b{number}", size=1000))
    world.written(put("y", size=1, text={"S": "y" * 4000}))
    return world


def counters(replica):
    return replica.item_count, replica.size_bytes


def stored(world, start, end):
    sizes = [record_size(record) for _, record in world.engine.iterate(b"d" + start, b"d" + end)]
    return len(sizes), sum(sizes)


def recount(world, meanwhile=lambda: None):
    recounter = Recounter(OneNode(world.replica), world.engine)
    asyncio.run(beside_the_log(world, recounter.look(), meanwhile))


def test_a_large_partition_is_split_unread_and_recounted_beside_writes(large, monkeypatch):
    monkeypatch.setattr(splitting, "item_sizes", None)
    replica, before = large.replica, counters(large.replica)
    asyncio.run(run_split(large))
    upper = decode_state(encode_state(replica.pending_children[0].state))
    assert replica.is_estimated
    assert upper.is_estimated
    assert (replica.item_count + upper.item_count, replica.size_bytes + upper.size_bytes) == before
    assert counters(replica) != stored(large, b"a", replica.end)
    numbers = iter(range(10_000))
    recount(large, lambda: large.write(put(f"a{next(numbers)}", size=7)))
    assert not replica.capture().state.is_estimated
    assert counters(replica) == stored(large, b"a", replica.end)


@pytest.mark.parametrize("seed", range(5))
def test_a_recount_holds_no_snapshot_for_long_and_counts_each_write_once(large, monkeypatch, seed):
    monkeypatch.setattr(recounting, "SLICE_ITEMS", 2)
    monkeypatch.setattr(recounting, "SLICES_PER_SNAPSHOT", 2)
    asyncio.run(run_split(large, at=b"x"))
    random = Random(seed)

    def write():
        key = f"b{random.randrange(60)}"
        large.write(
            delete(key) if random.random() < 0.3 else put(key, size=random.randrange(1, 999))
        )

    with mock.patch.object(large.engine, "snapshot", wraps=large.engine.snapshot) as snapshot:
        recount(large, write)
    assert snapshot.call_count > 5
    assert (large.replica.is_estimated, large.replica.splitting.is_involved) == (False, False)
    assert counters(large.replica) == stored(large, b"a", b"x")


def test_a_recount_ends_if_the_leadership_does_between_two_snapshots(large, monkeypatch):
    monkeypatch.setattr(recounting, "SLICE_ITEMS", 2)
    monkeypatch.setattr(recounting, "SLICES_PER_SNAPSHOT", 1)
    asyncio.run(run_split(large, at=b"x"))
    read = recounting.PacedReads.run

    async def read_then_step_down(reads, steps):
        async for result in read(reads, steps):
            yield result
        large.replica.end_leadership()

    monkeypatch.setattr(recounting.PacedReads, "run", read_then_step_down)
    recounter = Recounter(OneNode(large.replica), large.engine)
    asyncio.run(beside_the_log(large, asyncio.wait_for(recounter.look(), 10), lambda: None))
    assert (large.replica.is_estimated, large.replica.status.is_leading) == (True, False)


def test_estimated_counters_never_fall_below_zero(large):
    asyncio.run(run_split(large, at=b"x"))
    for number in range(40):
        large.written(delete(f"b{number}"))
    assert counters(large.replica) == (0, 0)
    recount(large)
    assert counters(large.replica) == stored(large, b"a", b"x") != (0, 0)


def test_a_split_voids_a_recount_that_is_under_way(large):
    asyncio.run(run_split(large, at=b"x"))
    correct = large.replica.splitting.correct

    def late(*arguments):
        large.split("f", child_group=9)
        correct(*arguments)

    large.replica.splitting.correct = late
    recount(large)
    assert (large.replica.end, large.replica.is_estimated) == (b"f", True)


@pytest.mark.parametrize(
    "keys",
    [
        [b"%04d" % number for number in range(1000)],
        [b"a", *(b"m" * 900 + b"%04d" % number for number in range(1000)), b"z"],
        [b"a" + bytes(number) for number in range(200)],
    ],
    ids=["even", "one long prefix", "trailing zeros"],
)
def test_the_middle_of_a_range_is_found_with_few_seeks(keys):
    engine, asked = MemoryEngine(), []
    engine.write([(key, b"") for key in keys])

    def size_of(start, end):
        asked.append(end)
        return sum(start <= key < end for key in keys)

    found = asyncio.run(middle_key(engine.snapshot(), size_of, b"", b"\xff"))
    assert abs(keys.index(found) - len(keys) / 2) <= len(keys) / 100
    assert len(asked) <= (len(keys) if keys[1].endswith(b"\0") else 30)


@pytest.mark.parametrize(("keys", "middle"), [("", b""), ("a", b""), ("ab", b"b")])
def test_the_first_key_is_never_the_middle(keys, middle):
    engine = MemoryEngine()
    engine.write([(key.encode(), bytes(1000 if key == "a" else 1)) for key in keys])
    size_of = engine.approximate_size_bytes
    assert asyncio.run(middle_key(engine.snapshot(), size_of, b"", b"z")) == middle


# --- the feed ---


def stream_rules(**kwargs):
    return TableRules(
        1, ["pk"], [GlobalIndexRule(1, "g", [("a", "S")])], StreamRule("L", "KEYS_ONLY"), **kwargs
    )


def test_a_streams_shard_ends_and_both_parts_go_on_in_its_children():
    lower, upper = divided(first_state(stream_rules(), 5), 7, 20, 99)
    old, mine = lower.shards
    assert (old.first, old.last, old.closed_ms) == (1, 20, 99)
    assert (mine.first, mine.last, mine.parent_group, mine.parent_first) == (21, None, 7, 1)
    (theirs,) = upper.shards
    assert (theirs.first, theirs.parent_group, theirs.parent_first) == (21, 7, 1)
    assert (upper.trimmed, upper.split_position, upper.inherited) == (20, 20, [1])


def streamed(start=b"a", end=b"z", labels="L"):
    rules = TableRules(1, ["pk"], stream=StreamRule(labels, "KEYS_ONLY"))
    return World(state=replace(fresh_state(start, end), feed=first_state(rules, 5))).lead()


def lineage(state):
    return [(each.first, each.last, each.parent_first) for each in state.shards]


@pytest.mark.parametrize("writes", [0, 1])
def test_every_split_closes_the_shard_and_only_an_empty_one_gets_a_filler(writes):
    world = streamed()
    for _ in range(writes):
        world.written(put("b"))
    samples = list(world.replica.status.load.samples)
    asyncio.run(run_split(world, at=b"m"))
    assert lineage(world.replica.feed) == [(1, 1, 0), (2, None, 1)]
    assert lineage(world.replica.pending_children[0].state.feed) == [(2, None, 1)]
    world.replica.on_feed(world.link, ReadFeed(1, 7, 0, 10, 0, "L", 1))
    (page,) = world.link.take()
    assert (len(page.records), page.has_ended) == (writes, True)
    assert (world.replica.item_count, list(world.replica.status.load.samples)) == (writes, samples)


def test_one_filler_closes_the_shards_of_all_streams():
    world = streamed()
    world.written(put("b"))
    rules = TableRules(2, ["pk"], stream=StreamRule("L M", "KEYS_ONLY"))
    world.replica.configure_rules(rules, lambda _: None)
    asyncio.run(run_split(world, at=b"m"))
    assert lineage(world.replica.feed) == [(1, 2, 0), (2, 2, 0), (3, None, 1), (3, None, 2)]


def test_a_partition_without_a_stream_gets_no_filler(world):
    asyncio.run(run_split(world, at=b"m"))
    assert world.replica.feed_position == 0


def test_a_partition_without_a_key_for_a_filler_is_not_split():
    start = bytes(range(1, 20)) + b"\0\1a"
    with pytest.raises(Indivisible, match="zero bytes"):
        asyncio.run(run_split(streamed(start, start + b"\0\0"), at=start + b"\0"))
    asyncio.run(run_split(streamed(start, start + b"\0\1"), at=start + b"\0"))


def test_a_split_of_an_earlier_release_leaves_an_empty_shard_open_beside_a_sibling():
    once, _ = divided(first_state(stream_rules(), 5), 7, 20, 99)
    lower, upper = divided(once, 7, 20, 100)
    assert lower.shards == once.shards
    assert (upper.shards[0].parent_group, upper.shards[0].parent_first) == (7, 1)


def test_notes_of_expiry_are_made_anew_by_both_parts():
    for part in divided(first_state(stream_rules(expiry_attribute="t"), 5), 7, 20, 99):
        assert (part.expiry_generation, part.expiry_prepared) == (2, b"")
    assert divided(FeedState(), 7, 20, 99)[1].expiry_prepared == b"\xff"


def test_an_index_remembers_of_a_child_what_was_done_before_the_page_of_the_same_batch():
    batch = FeedBatch(7, 10, 20, b"k", b"\xff", 5, 0, children=[8])
    assert remembered(batch) == [
        FeedBatch(7, 10, 20, b"k", b"\xff", 5, 0),
        FeedBatch(8, 0, 20, b"", b"k"),
    ]


def test_what_never_was_in_a_new_partition_is_not_taken_for_changing():
    world = World().lead()
    world.replica.on_get_together(world.link, GetTogether(1, 7, [b"b"]))
    (answer,) = world.link.take()
    assert answer.versions != [CHANGING]


def test_a_recount_goes_on_when_its_snapshot_expires(large, monkeypatch):
    monkeypatch.setattr(recounting, "SLICE_ITEMS", 2)
    asyncio.run(run_split(large, at=b"x"))
    expired, random = expire_after(large.engine, 4), Random(1)
    recount(
        large, lambda: large.write(put(f"b{random.randrange(60)}", size=random.randrange(1, 99)))
    )
    assert (expired() > 3, large.replica.is_estimated) == (True, False)
    assert counters(large.replica) == stored(large, b"a", b"x")


def test_a_split_whose_snapshot_expires_is_deferred(large, monkeypatch):
    monkeypatch.setattr(splitting, "_is_large", lambda _: False)  # so that it counts
    expire_after(large.engine, 1)
    with pytest.raises(splitting.SplitDeferred, match="too little room"):
        asyncio.run(run_split(large, at=b"b2"))
    assert (large.replica.splitting.tally, large.replica.status.fault) == (None, None)


def test_a_split_that_outlasts_its_term_is_not_done(large):
    """Another leader may have withdrawn it in between. An estimate, unlike a count, survives that."""
    term = large.group.term

    def lead_again():
        if large.group.term == term and large.replica.splitting.wants_checkpoint:
            large.group.follow()
            large.group.lead()

    with pytest.raises(SplitDeferred):
        asyncio.run(run_split(large, meanwhile=lead_again, term=term))
    assert large.group.term > term
    assert not large.replica.past_splits
    assert asyncio.run(run_split(large, term=large.group.term))

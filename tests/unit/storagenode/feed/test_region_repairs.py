"""A partition pulls what other regions have, and its replica's proof says no more than is true."""

from dataclasses import replace

import pytest
from msgspec import msgpack, structs

from catalog.global_tables.members import Member, State
from catalog.global_tables.repairs import with_loss_accepted, with_old_items_admitted
from catalog.tables.encryption import Encryption
from datamodel.items.local_indexes import LocalIndex
from proto.replication_pb2 import PullRequest
from proto.wire.messages import Get, Stats, Unavailable, Value, Write, Written, WrongPartition
from proto.wire.region_messages import NOT_WHOLE, OLD_ITEMS, Repairs
from proto.wire.transaction_messages import CANCEL, PREPARE, TransactionStep
from router.regions.pulls import RANGES_MAX, answer_pull
from runtime.cluster.item_versions import NotReadable
from runtime.cluster.proofs import proof_of
from storagenode.engines.engine import DATA
from storagenode.feed.feed_state import compared
from storagenode.replicas.job_writes import STEP_ACTIONS
from storagenode.workers.regions.entries import PAGE_BYTES, read_page
from storagenode.workers.regions.pace import (
    BURST_S,
    PAGE_S_MAX,
    SCHEDULED_SHARE,
    Pace,
)
from storagenode.workers.regions.puller import due_in_s
from storagenode.workers.regions.steps import FINE_RANGE_ENTRIES
from tests.support.jobs import CountedTurns
from tests.support.repairing import ROUND_TRIP_S, Regions, in_virtual_time

LARGE = "x" * 400_000

# --- what is pulled, and what it costs ---


@in_virtual_time
async def test_items_and_deletions_reach_a_region_with_other_partitions_and_its_local_index():
    a, b = regions = Regions(3, 2, local_indexes=(LocalIndex("by-v", "v", "S", "ALL"),))
    a.fill(60)
    a.write(7, None)
    b.write(100, "of b")
    assert not b.proof().is_filled
    await regions.proven()
    assert (len(b.items()), b.deletions(), b.shared.pulled_items) == (60, 1, 60)
    assert sum(each.index_sizes[0] for each in b.replicas.values()) == 60
    assert b.proof().is_filled


@in_virtual_time
async def test_equal_items_cause_no_write_and_one_difference_lists_only_its_range():
    a, b = regions = Regions(1, 1)
    a.fill(1200)
    await regions.proven()
    way, written = b.ways[a.name], []
    b.shared.refuses_write = lambda _replica, _link, write: written.extend(write.actions)
    await regions.repair()
    assert (written, len(way.calls)) == ([], 2)
    assert way.carried_bytes < 600
    a.write(5, "newer")
    await regions.repair()
    assert [each.key for each in written] == [b.key(5)]
    assert (
        sum(len(r.known) for request, _ in way.calls for r in request.ranges) == FINE_RANGE_ENTRIES
    )
    assert a.ways[b.name].pulled == 0


@in_virtual_time
async def test_an_item_that_has_vanished_comes_back_on_the_schedule():
    a, b = regions = Regions(1, 1, interval_s=20.0)
    a.fill(10)
    await regions.proven()
    b.engine.write([(DATA + b.key(3), None)])
    assert a.items() != b.items()
    await regions.until(lambda: a.items() == b.items(), 21)
    await regions.run(1)
    passes, complete_us = b.puller.passes, b.proof().complete_us
    await regions.run(40)
    assert b.puller.passes == passes + 2
    assert b.proof().complete_us > complete_us


def test_scheduled_passes_are_spread_over_the_interval():
    waits = [due_in_s(group, 10**15, 10**15, 3600.0) for group in range(30)]
    assert {int(each // 360) for each in waits} == set(range(10))
    assert due_in_s(1, 10**15, 10**15 - 3600 * 10**6, 3600.0) == 0, "the clock was set back"
    assert due_in_s(1, 0, 10**15, 0.0) == float("inf")


@pytest.mark.parametrize(("read_s", "counted_s"), [(0.2, 0.2), (60.0, PAGE_S_MAX)])
def test_reading_is_paid_for_by_rests_and_a_request_inherits_no_debt(read_s, counted_s):
    pace, owed_s = Pace(lambda: read_s, 0), counted_s - BURST_S
    assert pace.after_reading(0.0, is_scheduled=True) == pytest.approx(owed_s / SCHEDULED_SHARE)
    assert pace.after_reading(0.0, is_scheduled=False) == 0


@pytest.mark.parametrize("side", [0, 1])
@in_virtual_time
async def test_either_sides_copy_rate_paces_a_fill(side):
    regions = Regions(1, 1)
    regions[side].pace.__init__(regions[side].pace.now, len(LARGE))
    regions[0].fill(12, LARGE)
    assert 8 < await regions.proven() < 13


@pytest.mark.parametrize("has_clients", [False, True])
@in_virtual_time
async def test_both_sides_of_a_fill_take_turns_only_beside_clients(has_clients):
    source, puller = regions = Regions(1, 1)
    for region in regions:
        region.engine.budget.jobs = CountedTurns(has_clients=has_clients)
    source.fill(400)
    await regions.proven()
    assert bool(source.engine.budget.jobs.turns) == has_clients
    assert (puller.engine.budget.jobs.turns >= 400 // STEP_ACTIONS) == has_clients


@in_virtual_time
async def test_a_small_partition_does_not_wait_for_the_debts_of_large_ones():
    a, b = regions = Regions(1, 1)
    a.fill(10)
    for region in [*regions] * 100:
        region.pace.after_reading(-1000.0, is_scheduled=True)
    assert await regions.proven() < 3 * ROUND_TRIP_S
    b.write(1, "newer")
    assert await regions.repair() < 3 * ROUND_TRIP_S


@in_virtual_time
async def test_a_fill_from_two_sources_takes_most_items_once():
    a, b, c = regions = Regions(1, 1, 1)
    a.fill(16, LARGE)
    for way in c.ways.values():
        way.is_cut = True
    await regions.until(lambda: b.proof().sources[0].is_current)
    for way in c.ways.values():
        way.is_cut = False
    await regions.proven()
    assert sum(way.pulled for way in c.ways.values()) <= 18


@in_virtual_time
async def test_a_pause_of_the_engine_ends_a_page_and_loses_no_deletion():
    a, _ = Regions(1, 1)
    a.fill(3)
    a.write(1, None)
    walk, gone = a.engine.walk, DATA + a.key(1)

    def pausing(start, end):
        yield from sorted([*walk(start, end), *[(gone, None)] * (start <= gone < end)])

    a.engine.walk = pausing
    first = read_page(a.engine, a.key(0), a.replicas[1].end, 1, 9)
    second = read_page(a.engine, first.upto, a.replicas[1].end, 1, 9)
    assert [(key, body is None) for key, _, body in first.entries] == [
        (a.key(0), False),
        (a.key(1), True),
    ]
    assert [key for key, _, _ in second.entries] == [a.key(2)]


# --- interruptions ---


@pytest.mark.parametrize("event", ["election", "split", "split of the source", "new epoch"])
@in_virtual_time
async def test_a_pass_goes_on_from_its_cursor(event):
    a, b = regions = Regions(1, 1, copy_rate=PAGE_BYTES // 2)
    a.fill(18, LARGE)
    await regions.until(lambda: len(b.items()) >= 6)
    await regions.run(0.1)
    assert 0 < b.proof().sources[0].progress < 1
    way = b.ways[a.name]
    calls, cursor = len(way.calls), way.calls[-1][1].upto
    if event == "election":
        b.elect()
    elif event == "new epoch":
        regions.request_repair()
    else:
        region = b if event == "split" else a
        for name in range(18):
            region.split_at(name)
        region.publish()
    await regions.until(lambda: b.proof().is_filled)
    assert a.items() == b.items()
    assert min(request.ranges[0].start for request, _ in way.calls[calls:]) == cursor
    assert b.proof().is_current == (event != "new epoch")
    await regions.proven()


def locked(region):
    table = region.table
    region.configure(replace(table, encryption=Encryption(None, refusal="the key is disabled")))
    return lambda: region.configure(replace(region.table, encryption=None))


def full_disk(_source, puller):
    def refuses(_replica, link, write):
        link.send(Unavailable(write.id, "the disk is full"))
        return True

    puller.shared.refuses_write = refuses
    return lambda: setattr(puller.shared, "refuses_write", lambda *_: False)


def undecided(_source, puller):
    name, key = b"t" * 16, puller.key(1)
    prepare, cancel = (
        TransactionStep(PREPARE, name, primary=key),
        TransactionStep(CANCEL, name, [key]),
    )
    puller.answers(Write(0, 1, b"", [puller.action(1, "held")], step=prepare))
    return lambda: puller.answers(Write(0, 1, b"", [], step=cancel))


def clock_ahead(source, _puller):
    source.wall += 70_000_000
    source.write(1, "early")
    return lambda: None


def no_lease(source, _puller):
    group = source.replicas[1].status.group
    group.lease = False
    return lambda: setattr(group, "lease", True)


def not_whole(source, _puller):
    source.change(awaits_copy=True)
    return lambda: source.change(awaits_copy=False)


def unknown_puller(source, puller):
    puller.hear(puller, Member(2, State.ACTIVE, 1))
    return lambda: source.hear(puller, Member(2, State.ACTIVE, 1))


def other_epoch(source, puller):
    puller.hear(puller, Member(1, State.ACTIVE, 2))
    return lambda: source.hear(puller, Member(1, State.ACTIVE, 2))


@pytest.mark.parametrize(
    ("obstacle", "reason"),
    [
        (lambda source, _: locked(source), "the key is disabled"),
        (lambda _, puller: locked(puller), "the key is disabled"),
        (full_disk, "the disk is full"),
        (undecided, "undecided transaction"),
        (clock_ahead, "clocks is wrong"),
        (no_lease, "does not answer"),
        (not_whole, "not whole"),
        (unknown_puller, "does not know this replica"),
        (other_epoch, "knows other members"),
    ],
)
@in_virtual_time
async def test_a_pass_waits_and_says_why(obstacle, reason):
    a, b = regions = Regions(1, 1)
    a.write(1, "x")
    remove = obstacle(a, b)
    await regions.run(3)
    assert reason in b.waits_for()
    assert (b.items(), b.proof().is_filled) == ({}, False)
    remove()
    await regions.proven()
    assert (len(b.items()), b.waits_for()) == (1, "")


@in_virtual_time
async def test_versions_that_are_too_much_for_one_log_entry_are_written_in_several():
    a, b = regions = Regions(1, 1, local_indexes=(LocalIndex("by-v", "v", "S", "ALL"),))
    a.fill(60, "x" * 900)
    b.replicas[1].status.group.payload_bytes_max = 100_000
    b.elect()
    sizes = []
    b.shared.refuses_write = lambda _replica, _link, write: sizes.append(len(write.actions))
    await regions.proven()
    assert sizes[:2] == [60, 30]


@pytest.mark.parametrize(
    "ends", [[], [b"b", b"a"], [b"", b"a"], [n.to_bytes(2) for n in range(RANGES_MAX + 1)]]
)
@in_virtual_time
async def test_malformed_ranges_are_refused(ends):
    a, _ = Regions(1, 1)
    request = PullRequest(ranges=[PullRequest.Range(end=each) for each in ends])
    with pytest.raises(NotReadable, match="ranges"):
        await answer_pull(a, a, a.table, request, 0)


# --- what a proof says ---


@in_virtual_time
async def test_a_region_that_is_away_holds_up_no_other_but_nothing_is_complete_without_it():
    a, b, c = regions = Regions(20, 1, 1)
    b.fill(30)
    a.ways[c.name].is_cut = True
    await regions.run(1)
    proof = a.proof()
    assert a.items() == b.items()
    assert [each.is_current for each in proof.sources] == [True, False]
    assert (proof.is_current, proof.complete_us) == (False, 0)


@pytest.mark.parametrize("third", [Member(2, State.FILLING), Member(2, State.ACTIVE, 1, False)])
@in_virtual_time
async def test_nothing_is_complete_beside_a_member_that_may_take_writes_and_is_no_source(third):
    a, _, c = regions = Regions(1, 1, 1)
    for region in regions:
        region.hear(c, third)
    await regions.until(lambda: a.proof().sources[0].is_current)
    assert a.proof().complete_us == 0


@in_virtual_time
async def test_a_clock_that_is_ahead_proves_nothing_about_the_future():
    a, b = regions = Regions(1, 1)
    b.skew_us = 10**12
    b.turn()
    await regions.proven()
    assert 0 < b.proof().complete_us <= a.wall


@in_virtual_time
async def test_a_proof_needs_an_answer_for_every_key():
    a, _ = regions = Regions(2, 1)
    await regions.proven()
    first, second = (a.answers(Stats(0, group))[0] for group in a.replicas)
    a.split_at(1)
    for proof, silent in [
        (a.proof(), 1),
        (proof_of(a.table, [], 0), 1),
        (proof_of(a.table, [first, Unavailable(0, "")], 0), 1),
        (proof_of(a.table, [first, structs.replace(second, repair=None)], 0), 0),
    ]:
        assert proof.silent_partitions == silent
        assert not any([proof.is_current, proof.is_filled, proof.complete_us])
        assert not any([proof.sources[0].is_current, proof.sources[0].complete_us])
    a.publish()
    assert a.proof().is_current


@in_virtual_time
async def test_a_scrub_compares_nothing_that_an_older_node_drops():
    a, _ = regions = Regions(1, 1)
    await regions.proven()
    feed = a.replicas[1].feed
    older_rule = structs.astuple(feed.rules.replication)[:3]
    assert msgpack.encode(older_rule) in msgpack.encode(compared(feed))
    assert compared(feed) == compared(structs.replace(feed, repairs=Repairs()))


# --- the horizon ---


@pytest.mark.parametrize("is_stale", [False, True])
@in_virtual_time
async def test_a_partition_behind_the_horizon_neither_gives_nor_takes_though_it_has_not_heard(
    is_stale,
):
    a, b = regions = Regions(1, 1, interval_s=2.0)
    await regions.proven()
    b.ways[a.name].is_cut = True
    await regions.run(5)
    horizon_us = b.proof().complete_us + 1000 * is_stale
    regions.advance_horizon(horizon_us, a)
    a.write(1, "of a")
    b.write(2, "of b")
    b.ways[a.name].is_cut = False
    await regions.run(10)
    assert (len(a.items()), len(b.items())) == (1 if is_stale else 2, 1)
    assert ("is stale" if is_stale else "yet to hear") in b.waits_for()
    regions.advance_horizon(horizon_us, b)
    await regions.run(1)
    assert len(a.items()) == len(b.items()) == (1 if is_stale else 2)
    assert (a.proof().is_stale, b.proof().is_stale) == (False, is_stale)


@in_virtual_time
async def test_an_old_deletion_is_pulled_only_against_an_item():
    a, b = regions = Regions(1, 1)
    a.fill(2)
    await regions.proven()
    record = b.engine.get(DATA + b.key(1))
    a.write(0, None)
    a.write(1, None)
    await regions.run(1)
    await regions.repair()
    regions.advance_horizon(min(each.proof().complete_us for each in regions))
    b.forget(0)
    b.forget(1)
    await regions.repair()
    assert (len(b.ways[a.name].calls), b.deletions()) == (1, 0)
    b.engine.write([(DATA + b.key(1), record)])
    await regions.repair()
    assert (b.items(), b.deletions()) == ({}, 1)


@in_virtual_time
async def test_an_item_whose_deletion_is_forgotten_on_its_way_is_refused():
    a, b = regions = Regions(1, 1)
    await regions.proven()
    stamp_us, _ = a.write(1, "x")

    def forget_everywhere(response):
        if response.versions:
            a.write(1, None)
            a.forget(1)
            regions.advance_horizon(stamp_us + 1000)

    await regions.run(1)
    b.ways[a.name].is_cut = True
    for region in regions:
        replica = region.replicas[1]
        repairs = structs.replace(replica.feed.repairs, complete_us=region.wall)
        replica.feed = structs.replace(replica.feed, repairs=repairs)
    b.ways[a.name].is_cut, b.ways[a.name].on_answer = False, forget_everywhere
    await regions.repair()
    assert (b.ways[a.name].pulled, b.items()) == (1, {})


async def with_a_forgotten_item(regions):
    """Give the first region an item from before the horizon, which the others lack. None of them is stale."""
    a = regions[0]
    await regions.proven()
    a.write(1, "old")
    record = a.engine.get(DATA + a.key(1))
    a.engine.write([(DATA + a.key(1), None)])
    await regions.run(1)
    await regions.repair()
    regions.advance_horizon(min(each.proof().complete_us for each in regions))
    a.engine.write([(DATA + a.key(1), record)])


@in_virtual_time
async def test_an_unknown_item_from_before_the_horizon_stops_the_pass_until_it_is_admitted():
    a, b, c = regions = Regions(1, 1, 1)
    await with_a_forgotten_item(regions)
    regions.request_repair()
    await regions.run(5)
    assert (b.items(), c.items(), b.waits_for()) == ({}, {}, OLD_ITEMS)
    assert [each.is_refused for each in b.proof().sources] == [True, False]
    assert not b.proof().is_current

    c.ways[a.name].is_cut = True
    admitting = with_old_items_admitted(a.table, "a command", a.wall // 1000)
    for region in regions:
        region.change(settings=admitting.replication.settings)
    await regions.run(5)
    assert (len(b.items()), c.items()) == (1, {})
    assert not any(each.is_refused for each in c.proof().sources), "it waits for the admitted one"
    c.ways[a.name].is_cut = False
    await regions.proven()


@pytest.mark.parametrize("later", ["scheduled pass", "epoch"])
@in_virtual_time
async def test_an_admission_ends_with_its_pass(later):
    a, b = regions = Regions(1, 1, interval_s=20.0 * (later != "epoch"))
    await with_a_forgotten_item(regions)
    admitting = with_old_items_admitted(a.table, "a command", a.wall // 1000)
    for region in regions:
        region.change(settings=admitting.replication.settings)
    await regions.proven()
    b.engine.write([(DATA + b.key(1), None)])
    if later == "epoch":
        regions.request_repair()
    await regions.until(lambda: b.proof().sources[0].is_refused)
    assert (b.items(), b.proof().is_current) == ({}, False)


async def lose_a_partition(regions):
    """Advance the horizon. Then begin the last region's partition again empty, as `quorate recover` does."""
    await regions.run(5)
    await regions.repair()
    regions.advance_horizon(min(each.proof().complete_us for each in regions))
    await regions.run(5)
    regions[-1].lose(1)


@in_virtual_time
async def test_a_partition_that_begins_again_empty_is_not_stale_and_takes_all_that_is_old():
    a, b = regions = Regions(1, 1)
    a.fill(10)
    a.write(0, None)
    await lose_a_partition(regions)
    assert (b.items(), b.proof().is_stale, b.proof().is_current) == ({}, False, False)
    await regions.proven()
    assert (len(b.items()), b.deletions()) == (9, 1)


@in_virtual_time
async def test_a_new_partition_is_as_old_as_the_source_of_its_items():
    a, b, c = regions = Regions(1, 1, 1)
    a.fill(3)
    await lose_a_partition(regions)
    c.ways[b.name].is_cut = True
    await regions.until(lambda: c.proof().is_filled)
    for later_us in (0, 1000):
        regions.advance_horizon(a.proof().complete_us + later_us, c)
        assert c.proof().is_stale == bool(later_us)


@in_virtual_time
async def test_a_partition_that_begins_again_empty_serves_nobody_until_it_is_filled():
    a, b, c = regions = Regions(1, 1, 1)
    a.fill(3)
    await lose_a_partition(regions)
    for way in c.ways.values():
        way.is_cut = True
    regions.request_repair()
    await regions.run(3)
    group = c.owner(c.key(1)).group_id
    requests = [Write(0, group, b"", [c.action(1, "y")]), Get(0, group, c.key(1), False)]
    assert [type(c.answers(each)[-1]) for each in requests] == [WrongPartition] * 2
    assert (c.proof().unfilled_partitions, c.proof().is_stranded) == (1, False)
    assert b.waits_for() == NOT_WHOLE
    c.ways[a.name].is_cut = False
    await regions.until(lambda: not c.proof().unfilled_partitions)
    assert c.items() == a.items()
    assert [type(c.answers(each)[-1]) for each in requests] == [Written, Value]


@in_virtual_time
async def test_a_range_that_all_have_lost_serves_when_the_loss_is_accepted():
    a, b = regions = Regions(1, 1)
    await lose_a_partition(regions)
    a.lose(1)
    await regions.run(5)
    assert [each.proof().is_stranded for each in regions] == [True, True]
    accepted = with_loss_accepted(a.table, a.wall // 1000)
    b.change(settings=accepted.replication.settings)
    assert b.proof().unfilled_partitions, "each region speaks only for itself"
    a.configure(accepted)
    await regions.proven()
    assert [each.proof().unfilled_partitions for each in regions] == [0, 0]


@pytest.mark.parametrize(("state", "waits"), [(State.FILLING, True), (State.STALE, False)])
@in_virtual_time
async def test_an_empty_range_waits_for_a_member_that_may_be_filled_by_now(state, waits):
    a, b = Regions(1, 1)
    b.hear(a, Member(2, state, 1))
    b.lose(1)
    assert (b.proof().unfilled_partitions, b.proof().is_stranded) == (waits, waits)

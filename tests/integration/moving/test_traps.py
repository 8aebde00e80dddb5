"""Ten traps that other readers of DynamoDB's streams fell into, and the follower's safeguard against each.

Each trap is a scene at the awkward source. It runs once as the follower is, and must pass. Then it runs with each
of its faults planted in the follower, and must fail in the way that the fault predicts.
"""

import math
from contextlib import closing
from dataclasses import replace

import pytest

from cli.client import passing_errors
from cli.client.pacing import Pace
from cli.copying.following import applying
from cli.copying.following.changes import writes_of
from cli.copying.following.failures import Gap
from cli.copying.following.inspecting import Inspector
from cli.copying.following.lineage import Lineage
from cli.copying.following.reader import StreamReader
from cli.copying.following.replicator import Replicator
from cli.copying.following.stream import TRIMMED, Page, Stream
from tests.simulation.patching import mutated, nothing, rewritten
from tests.support.awkward_source import FRIENDLY
from tests.support.awkward_source.exports import write_export
from tests.support.awkward_source.following import NAME, Move

HOUR_S = 3600
LISTINGS = 15
"""A follower lists once a second while it waits for shards. This many outlast its wait for a second child."""
DIFFER = "the tables differ"
FALSE_PROOF = "it has drained, and changes are missing"
NO_GAP = "no gap is reported"
TRIMMING_PASSES = passing_errors._Row("", TRIMMED, "", passing_errors.Cause.MOMENTARY)


def key(number):
    return {"pk": {"S": f"item {number}"}}


def put(move, numbers, version):
    for number in numbers:
        move.table.put(key(number) | {"version": {"N": str(version)}})


def count(move, operation=None, error=None):
    return sum(operation == each.operation or error == each.error for each in move.source.calls)


def assert_waits_for_shards(move, show_them):
    """The follower lists again and again, proves nothing meanwhile, and catches up once the shards are listed."""
    is_drained, listed = move.ask_to_drain(), count(move, "DescribeStream")
    move.wait(
        lambda: is_drained() or count(move, "DescribeStream") > listed + LISTINGS, "it lists again"
    )
    beat = move.row().beat
    move.wait(lambda: move.row().beat > beat + 1, "it has stored what it knows")
    assert not is_drained(), FALSE_PROOF
    assert not move.row().state.progress.is_ready
    show_them()
    move.wait(is_drained, "it has drained")
    move.assert_equal()


def assert_stops_at_a_gap(move, cause):
    life = move.start()
    token = move.states.ask_to_drain(NAME)
    while life.thread.is_alive():
        assert count(move, error=TRIMMED) < 10, "it asks for the trimmed position for ever"
        assert move.row().state.drained != token, NO_GAP
        life.thread.join(0.005)
    assert isinstance(life.failure, Gap)
    assert cause in str(life.failure)
    assert cause in move.row().state.failure


def the_last_page_of_a_closed_shard_has_records(_folder):
    with Move(quirks=replace(FRIENDLY, ends_with_records=1)) as move:
        move.catch_up()
        put(move, range(20), 1)
        move.table.stream.roll_over()
        move.catch_up()
        move.assert_equal()


def a_stream_has_more_than_100_shards(_folder):
    with Move(quirks=replace(FRIENDLY, shards=130)) as move:
        move.catch_up(empty_pages=2)
        put(move, range(400), 1)
        move.catch_up()
        move.assert_equal()


def a_child_has_newer_changes_than_its_long_parent(_folder):
    with Move(quirks=replace(FRIENDLY, page_records=1)) as move:
        move.catch_up()
        for version in range(30):
            put(move, range(2), version)
        move.table.stream.split()
        put(move, [0], 100)
        move.table.delete(key(1))
        move.catch_up()
        move.assert_equal()


def a_closed_shard_is_listed_without_its_child(_folder):
    with Move() as move:
        move.start()
        move.drain()
        with move.source.lock:
            (child,) = move.table.stream.roll_over()
            child.listed_at = math.inf
        put(move, range(20), 1)
        assert_waits_for_shards(move, lambda: setattr(child, "listed_at", 0))


def a_listing_has_no_shards_at_all(_folder):
    with Move(quirks=replace(FRIENDLY, empty_listing_chance=1)) as move:
        life = move.start()
        move.wait(lambda: any("has loaded" in line for line in life.said), "it has loaded")
        put(move, range(20), 1)
        assert_waits_for_shards(move, lambda: setattr(move.source, "quirks", FRIENDLY))


def an_export_lacks_its_last_minute_which_lies_in_a_closed_shard(folder):
    with Move() as move:
        put(move, range(20), 1)
        move.clock.advance(HOUR_S)
        exported = move.table.items()
        put(move, range(10, 30), 2)
        at = move.clock.now_s() + 50
        move.table.stream.split()
        move.clock.advance(HOUR_S)
        move.catch_up(export=write_export(move.table, exported, at, folder))
        move.assert_equal()


def items_are_deleted_after_their_export(folder):
    with Move() as move:
        put(move, range(20), 1)
        move.clock.advance(HOUR_S)
        export = write_export(move.table, move.table.items(), move.clock.now_s(), folder)
        for number in range(10):
            move.table.delete(key(number))
        move.catch_up(export=export)
        move.assert_equal()


def an_item_changes_several_times_in_one_second(_folder):
    with Move() as move:
        move.catch_up()
        for number in range(50):
            put(move, [number], 1)
            move.table.delete(key(number))
            put(move, [number] * (number % 2), 2)
        move.catch_up()
        move.assert_equal()


def a_position_is_trimmed(_folder):
    with Move() as move:
        put(move, range(5), 1)
        move.catch_up()
        put(move, range(5), 2)
        move.table.stream.trim()
        assert_stops_at_a_gap(move, "trimmed")


def a_time_is_trimmed_and_the_source_does_not_tell(_folder):
    with Move(quirks=replace(FRIENDLY, rollover_s=math.inf)) as move:
        move.clock.advance(HOUR_S)
        move.catch_up()
        put(move, range(5), 1)
        move.clock.advance(25 * HOUR_S)
        assert_stops_at_a_gap(move, "keeps them for 24 hours")
        assert not count(move, error=TRIMMED)


def the_application_needs_most_of_the_read_capacity(_folder):
    capacity = {"ReadCapacityUnits": 40, "WriteCapacityUnits": 40}
    with Move(speed=5, ProvisionedThroughput=capacity) as move:
        move.table.read_units = 12  # what an application at 70 % leaves
        for number in range(50):
            move.table.put(key(number) | {"text": {"S": "x" * 4000}})
        move.catch_up()
        assert not move.table.throttled_reads, "the scan takes the application's capacity"
        move.assert_equal()


def _after(owner, name, change):
    """Plant a fault that changes what a method returns."""
    method = getattr(owner, name)
    return owner, name, lambda *arguments: change(method(*arguments))


def _following_first():
    load = Replicator._run_load

    def follow_and_load(self, table, applier):
        state = self._current
        reader = StreamReader(self._source, state.stream_arn, {}, state.replay_from, self._options)
        with closing(reader):
            reader.begin_drain()
            while not reader.is_drained:
                self._pause(reader.step(applier.apply))
        self._change(shards=reader.positions())
        load(self, table, applier)

    return Replicator, "_run_load", follow_and_load


def _by_time(records):
    """Of the records of one second, the first wins."""
    newest_first = sorted(records, key=lambda each: -each.dynamodb.approximate_creation_date_time)
    return writes_of(reversed(newest_first))


def _unfinished(lineage):
    return [name for name, shard in lineage.positions().items() if not shard.is_done]


def _open_only(listing):
    return listing._replace(
        shards=[each._replace(parent="") for each in listing.shards if not each.is_closed]
    )


def _first_page(page):
    return page | {"LastEvaluatedShardId": None}


FAULTS = {
    "a page without an iterator is dropped": (
        the_last_page_of_a_closed_shard_has_records,
        lambda: _after(Stream, "read", lambda page: page if page.next_shard_iterator else Page()),
        DIFFER,
    ),
    "only a listing's first page is read": (
        a_stream_has_more_than_100_shards,
        lambda: _after(Stream, "describe", _first_page),
        DIFFER,
    ),
    "a child is read beside its parent": (
        a_child_has_newer_changes_than_its_long_parent,
        lambda: (Lineage, "readable", _unfinished),
        DIFFER,
    ),
    "a shard without a child is taken for the end": (
        a_closed_shard_is_listed_without_its_child,
        lambda: (Lineage, "childless", lambda _: []),
        FALSE_PROOF,
    ),
    "an empty listing is believed": (
        a_listing_has_no_shards_at_all,
        lambda: rewritten(StreamReader, "_learn", "if not listing.shards:", "if False:"),
        FALSE_PROOF,
    ),
    "the replay has no overlap": (
        an_export_lacks_its_last_minute_which_lies_in_a_closed_shard,
        lambda: rewritten(Inspector, "begin", "=moment - options.overlap_s,", "=moment,"),
        DIFFER,
    ),
    "the replay begins at the open shards": (
        an_export_lacks_its_last_minute_which_lies_in_a_closed_shard,
        lambda: _after(Stream, "list_shards", _open_only),
        DIFFER,
    ),
    "the stream is applied before the export": (
        items_are_deleted_after_their_export,
        _following_first,
        DIFFER,
    ),
    "changes are ordered by their times": (
        an_item_changes_several_times_in_one_second,
        lambda: (applying, "writes_of", _by_time),
        DIFFER,
    ),
    "a trimmed position is retried": (
        a_position_is_trimmed,
        lambda: (passing_errors, "_ERRORS", (TRIMMING_PASSES, *passing_errors._ERRORS)),
        "for ever",
    ),
    "the age of positions is not checked": (
        a_time_is_trimmed_and_the_source_does_not_tell,
        lambda: (StreamReader, "_check_reach", nothing),
        NO_GAP,
    ),
    "the scan is not paced": (
        the_application_needs_most_of_the_read_capacity,
        lambda: (Pace, "pay", nothing),
        "the application's capacity",
    ),
}
"""By the fault's name: the scene that finds it, what plants it, and the text with which the scene then fails."""


@pytest.mark.parametrize("scene", dict.fromkeys(scene for scene, _, _ in FAULTS.values()))
def test_the_follower_avoids_the_trap(scene, tmp_path):
    scene(tmp_path)


@pytest.mark.parametrize("fault", FAULTS)
def test_the_trap_catches_a_follower_without_its_safeguard(fault, tmp_path):
    scene, plant, symptom = FAULTS[fault]
    with mutated((plant(),)), pytest.raises(AssertionError, match=symptom):
        scene(tmp_path)

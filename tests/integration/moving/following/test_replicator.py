"""A running follower between two awkward services: its loud stops, its drains, and what the switch asks of it."""

import threading
from dataclasses import replace

import pytest

from cli.base.failures import CommandFailed
from cli.client.replicator_state import Phase
from cli.copying.following import export_loading
from cli.copying.following.failures import (
    Gap,
    ItemRefused,
    LeaseHeld,
    LeaseLost,
    StreamChanged,
    TableReplaced,
)
from cli.copying.following.options import Options
from cli.copying.following.replicator import Replicator
from tests.support.awkward_source import FRIENDLY
from tests.support.awkward_source.exports import write_export
from tests.support.awkward_source.following import NAME, Move


def put(move, numbers, **attributes):
    for number in numbers:
        move.table.put({"pk": {"S": str(number)}, **attributes})


def assert_fails(move, kind, text):
    move.lives[-1].join()
    with pytest.raises(kind, match=text):
        raise move.lives[-1].failure


def new_stream(move):
    move.table.disable_stream()
    move.table.enable_stream("NEW_IMAGE")


def new_source(move):
    move.source.delete_table(NAME)
    move.source.create_table(NAME)


def new_target(move):
    move.target.delete_table(NAME)
    move.target.create_table(NAME)


@pytest.mark.parametrize("is_running", [True, False])
@pytest.mark.parametrize(
    ("event", "kind", "text"),
    [
        (lambda move: move.table.disable_stream(), StreamChanged, "has been switched off"),
        (new_stream, StreamChanged, "has the new stream"),
        (new_source, TableReplaced, "is another table. The copy stays"),
        (new_target, TableReplaced, "has been replaced since its load began"),
    ],
)
def test_another_stream_or_table_stops_it(event, kind, text, is_running):
    with Move() as move:
        move.start()
        move.drain()
        if not is_running:
            move.stop()
        with move.source.lock, move.target.lock:
            event(move)
        if not is_running:
            move.start()
        assert_fails(move, kind, text)
        assert move.row().holder == ""
        assert not is_running or text in move.row().state.failure


@pytest.mark.parametrize("is_loaded", [True, False])
def test_a_refused_item_stops_it_and_arrives_once_the_cause_is_gone(is_loaded):
    with Move() as move:
        there = move.target.create_table(NAME, view=None)
        there._types["g"] = "N"  # as for the key of an index
        if is_loaded:
            move.catch_up()
        put(move, range(60))
        put(move, [30], g={"S": "no number"})
        move.start()
        assert_fails(move, ItemRefused, r'refuses the item {"pk":{"S":"30"}}: .*Type mismatch')
        del there._types["g"]
        move.catch_up()
        move.assert_equal()
        assert move.row().state.failure == ""


def test_what_a_paused_follower_writes_late_is_copied_again_by_its_successor():
    is_paused = threading.Event()

    def pause_at_a_write(life, call):
        if call.operation == "BatchWriteItem" and not is_paused.is_set():
            life.pause()
            is_paused.set()

    with Move() as move:
        move.catch_up()
        put(move, ["changed", "deleted"], v={"N": "1"})
        first = move.start(pause_at_a_write)
        move.wait(is_paused.is_set, "a write is on its way")
        put(move, ["changed"], v={"N": "2"})
        move.table.delete({"pk": {"S": "deleted"}})
        move.start()
        move.drain()
        first.pause(False)
        first.join()
        assert isinstance(first.failure, LeaseLost)
        move.drain()
        assert [each for each in move.source.calls if each.operation == "BatchGetItem"]
        move.assert_equal()


def test_a_load_that_outlasts_the_stream_stops_it():
    def a_day_passes(_life, call):
        if call.operation == "Scan":
            move.clock.advance(86_400)

    with Move() as move:
        put(move, range(10))
        move.start(a_day_passes, parallel=1)
        assert_fails(move, Gap, "there is a gap in the stream")


def test_a_load_from_exports_resumes_inside_a_file(tmp_path, monkeypatch):
    monkeypatch.setattr(export_loading, "CHUNK_ITEMS", 10)
    written = []

    def kill_in_the_second_file(life, call):
        if call.operation == "BatchWriteItem":
            if len(written) == 50:
                move.wait(lambda: move.row().state.progress.loaded == 50, "a stored position")
                life.kill()
            written.extend(call.request["RequestItems"][NAME])

    with Move() as move:
        put(move, range(90))
        move.clock.advance(600)
        place = write_export(move.table, move.table.items(), move.clock.now_s(), tmp_path)
        move.start(kill_in_the_second_file, export=place).join()
        position = move.row().state.exports
        assert (position.files, position.lines) == (1, 20)
        move.target.calls.clear()
        move.catch_up()
        move.assert_equal()
        batches = [each.request for each in move.target.calls if each.operation == "BatchWriteItem"]
        assert sum(len(each["RequestItems"][NAME]) for each in batches) == 40


def test_a_drain_finishes_although_no_page_is_empty():
    count = iter(range(10**9))

    def write_before_each_page(_life, call):
        if call.operation == "GetRecords":
            put(move, [f"later {next(count)}"])

    with Move() as move:
        move.start(write_before_each_page)
        move.wait(lambda: (row := move.row()) and row.state.progress.changes, "it follows")
        put(move, range(3000))
        move.drain()
        there = move.target.tables[NAME]
        assert all(there.get({"pk": {"S": str(number)}}) for number in range(3000))


def test_records_from_a_clock_that_is_ahead_prove_no_drain():
    with Move(quirks=replace(FRIENDLY, page_records=2)) as move:
        move.catch_up()
        put(move, range(400))
        for record in move.table.stream.open_shards[0].records:
            record.members["dynamodb"]["ApproximateCreationDateTime"] += 36_000
        is_drained = move.ask_to_drain()
        arrived = []

        def note(_life, call):
            if call.operation == "GetRecords" and is_drained():
                arrived.append(len(move.target.tables[NAME].items()))

        move.start(note)
        move.wait(lambda: arrived, "the follower has drained")
        assert arrived[0] == 400


def test_a_late_second_child_is_waited_for_after_a_restart_too():
    with Move() as move:
        move.catch_up()
        move.start(intervals=replace(move.options.intervals, siblings_s=3600))
        with move.source.lock:
            late = move.table.stream.split()[1]
            late.listed_at = float("inf")
            put(move, range(20))
        move.wait(lambda: len(move.row().state.shards) == 2, "the first child is known")
        move.wait(lambda: move.row().state.progress.changes, "the first child is read")
        move.stop()
        move.start()
        is_drained, until = move.ask_to_drain(), move.clock.now_s() + 20
        move.wait(lambda: move.row().stored_at > until, "it has had time for a drain")
        assert not is_drained()
        late.listed_at = 0
        move.wait(is_drained, "the follower has drained")
        move.assert_equal()


def test_a_skipping_run_writes_nothing_and_the_next_one_repeats_nothing():
    with Move() as move:
        there = move.target.create_table(NAME)
        put(move, range(5))
        move.catch_up(since=move.clock.now_s(), is_skipping=True)
        assert (there.items(), len(move.row().state.last_keys)) == ([], 5)
        put(move, ["later"])
        move.catch_up(since=None, is_skipping=False)
        assert there.items() == [{"pk": {"S": "later"}}]
        assert move.row().state.last_keys == [{"pk": {"S": "later"}}]


def test_one_direction_is_followed_at_a_time_and_an_ended_one_never_resumes():
    def back():
        stop = threading.Event()
        sides = (each.endpoint(stop) for each in (move.target, move.source))
        options = Options(enable_stream=True, into_existing=True)
        return Replicator(*sides, (NAME, NAME), options, print).inspect()

    with Move() as move:
        move.catch_up()
        with pytest.raises(LeaseHeld, match="one direction is followed at a time"):
            back()
        move.states.ask_to_end(NAME)
        move.start().join()
        assert move.row().state.progress.phase is Phase.ENDED
        assert back()
        for since in (None, move.clock.now_s() + 1):  # `--since '10m ago'` is later at each restart
            move.start(since=since)
            assert_fails(move, CommandFailed, "has been switched to")


def test_the_source_is_written_only_to_switch_on_its_stream():
    with Move(view=None) as move:
        put(move, range(10))
        move.catch_up(enable_stream=True)
        move.assert_equal()
        assert [each.operation for each in move.source.calls if each.is_write] == ["UpdateTable"]
        assert list(move.source.tables) == [NAME]

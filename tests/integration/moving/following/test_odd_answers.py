"""Answers and names that a follower meets rarely."""

import json

import pytest

from cli.client import replicator_state
from cli.client.endpoints import Timing
from cli.client.writing import Writer, delete_request
from cli.copying.following import unanswered
from datamodel.errors import ResourceNotFoundError
from tests.support.awkward_source.exports import write_export
from tests.support.awkward_source.following import NAME, Move

KEY = {"pk": {"S": "a"}}


def test_a_key_may_have_any_name():
    with Move(keys={'"id"': "S", "\\": "N"}, view="KEYS_ONLY") as move:
        move.catch_up()
        move.table.put({'"id"': {"S": "a"}, "\\": {"N": "1"}})
        move.catch_up()
        move.assert_equal()


def test_a_stream_that_is_not_found_at_first_is_waited_for():
    with Move(view=None) as move:
        move.table.put(KEY)
        refusal = move.source.refuse("DescribeStream", ResourceNotFoundError("Not found"), times=2)
        move.catch_up(enable_stream=True)
        move.assert_equal()
        assert refusal.hits == 2


@pytest.mark.parametrize("then", ["drain", "restart", "kill", "wait"])
def test_a_put_without_an_answer_that_lands_after_the_deletion_is_undone(then):
    held = []

    def hold_the_first_write(_life, call):
        if call.operation == "BatchWriteItem" and not held:
            held.append(call)
            raise TimeoutError

    with Move() as move:
        move.table.put(KEY)
        move.start(hold_the_first_write)
        move.drain()
        move.table.delete(KEY)
        move.drain()
        copy = move.target.tables[NAME]
        with move.target.lock:
            move.target.answer(held[0])
            assert copy.items() == [KEY]
        if then == "restart":
            move.stop()
            move.start()
        if then == "kill":
            move.lives[-1].kill()
            move.lives[-1].join()
            move.start()
        if then == "wait":
            move.clock.advance(unanswered.ARRIVAL_S_MAX)
            move.wait(lambda: not copy.items(), "the item is gone again")
        else:
            move.drain()
        assert copy.items() == []


@pytest.mark.parametrize("is_unknown", [False, True])
def test_an_unprocessed_write_is_in_doubt_only_if_the_target_says_so(is_unknown):
    def leave_the_first_unprocessed(call, deliver):
        if call.operation != "BatchWriteItem" or answers:
            return deliver()
        left = call.request["RequestItems"]
        answers.append({"UnprocessedItems": left, "QuorateOutcomeUnknown": is_unknown})
        return 200, json.dumps(answers[0]).encode()

    answers, doubted = [], []
    with Move() as move:
        move.target.create_table(NAME)
        target = move.target.endpoint(around=leave_the_first_unprocessed)
        writer = Writer(target, NAME, ["pk"], None, None, on_doubt=doubted.extend)
        writer.write([delete_request(json.dumps(KEY).encode())])
    assert (len(answers), len(doubted), writer.written) == (1, is_unknown, 1)


def test_unanswered_keys_are_bounded_in_number_and_in_age(monkeypatch):
    monkeypatch.setattr(unanswered, "KEYS_MAX", 2)
    now, keys = 0, [f'{{"pk":{{"N":"{n}"}}}}' for n in range(3)]
    kept = unanswered.Unanswered(
        ["pk"], Timing(monotonic_s=lambda: now), replicator_state.SuspectKeys()
    )
    for now, number in enumerate((0, 1, 0, 2)):
        kept.add([delete_request(keys[number].encode())])
        assert kept.needs_comparison == (now == 3)
    now = 1 + unanswered.ARRIVAL_S_MAX
    assert not kept.settled()
    now += 1
    assert list(kept.settled()) == [keys[1]]
    now += 1
    assert list(kept.settled()) == [keys[1]], "the newest stays for the one that found no room"
    now += 1
    settled = kept.settled()
    kept.add_keys([keys[0]])
    assert kept.suspect_keys().keys == [keys[1], keys[0]], "they are stored until they are copied"
    kept.forget(settled)
    assert kept.keys() == [keys[0]]


@pytest.mark.parametrize("then", ["drain", "wait"])
@pytest.mark.parametrize("is_loaded", [False, True])
def test_the_last_put_of_a_killed_follower_is_undone_if_it_lands_late(is_loaded, then):
    held = []

    def die_at_the_first_write(life, call):
        if call.operation == "BatchWriteItem":
            held.append(call)
            life.kill(is_request_lost=True)

    with Move() as move:
        if is_loaded:
            move.catch_up()
        move.table.put(KEY)
        move.clock.advance(2 * move.options.overlap_s)
        move.start(die_at_the_first_write).join()
        move.catch_up()
        move.table.delete(KEY)
        move.table.put(later := {"pk": {"S": "later"}})
        move.start()
        move.drain()
        copy = move.target.tables[NAME]
        with move.target.lock:
            move.target.answer(held[0])
            assert copy.items() == [KEY, later]
        if then == "wait":
            move.clock.advance(unanswered.ARRIVAL_S_MAX)
            move.wait(
                lambda: move.row().state.suspect_keys == replicator_state.SuspectKeys(),
                "no suspect key is left",
            )
        else:
            move.drain()
        assert copy.items() == [later]
        if then == "drain":
            assert len(move.row().state.suspect_keys.keys) == (1 if is_loaded else 2)


@pytest.mark.parametrize("fits", [True, False])
def test_keys_that_could_not_be_stored_call_for_a_comparison(monkeypatch, fits):
    text = '{"pk":{"S":"a"}}'
    monkeypatch.setattr(unanswered, "STORED_BYTES_MAX", len(text) - (not fits))
    with Move() as move:
        move.catch_up()
        move.states.add_suspects(NAME, [text])
        move.catch_up()
        assert not move.row().state.suspect_keys.needs_comparison
        move.catch_up()
        assert move.row().state.suspect_keys.needs_comparison != fits
        assert any("run quorate compare" in line for line in move.lives[-1].said) != fits


@pytest.mark.parametrize("holder", ["", "killed"])
def test_the_crash_of_a_release_that_stores_no_keys_calls_for_a_comparison(holder):
    state = replicator_state.State(
        source=None, target=None, stream_arn="", held_back=None, replay_from=0
    )
    row = replicator_state.Row(holder, 1, 20, 0, "", False, (), state)
    assert unanswered.inherited(row, 30, 300).needs_comparison == bool(holder)


@pytest.mark.parametrize("unfiltered", [False, True])
def test_exports_with_an_unknown_filter_call_for_a_comparison(tmp_path, unfiltered):
    with Move() as move:
        move.source.refuse("DescribeExport")
        move.clock.advance(600)
        place = write_export(move.table, [], move.clock.now_s(), tmp_path)
        move.catch_up(export=place, unfiltered=unfiltered)
        assert move.row().state.suspect_keys.needs_comparison != unfiltered

"""Answers and names that a follower meets rarely."""

import pytest

from cli.client.writing import delete_request
from cli.copying.following import unanswered
from datamodel.errors import ResourceNotFoundError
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


@pytest.mark.parametrize("then", ["drain", "restart", "wait"])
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
        if then == "wait":
            move.clock.advance(unanswered.ARRIVAL_S_MAX)
            move.wait(lambda: not copy.items(), "the item is gone again")
        else:
            move.drain()
        assert copy.items() == []


def test_unanswered_keys_are_bounded_in_number_and_in_age(monkeypatch):
    monkeypatch.setattr(unanswered, "KEYS_MAX", 2)
    now, keys = 0, [f'{{"pk":{{"N":"{n}"}}}}' for n in range(3)]
    kept = unanswered.Unanswered(["pk"], lambda: now)
    for now, number in enumerate((0, 1, 0, 2)):
        kept.add([delete_request(keys[number].encode())])
        assert kept.has_overflowed == (now == 3)
    now = 1 + unanswered.ARRIVAL_S_MAX
    assert kept.take_settled() == []
    now += 1
    assert (kept.take_settled(), kept.keys()) == ([keys[1]], [keys[0]])

"""A repair beside a running follower, and where it is refused."""

import itertools

import pytest

from cli.base.failures import CommandFailed
from cli.client.replicator_state import Identity, Phase
from cli.copying.comparing.reading import Table
from cli.copying.comparing.repairing import MARK, repair
from cli.copying.comparing.results import Kind, Verdict, lines
from datamodel import errors
from tests.integration.moving.comparing.scene import Scene, found, item, key, store

DIFFERENCES = {
    Kind.MISSING: (item("k", 1), None),
    Kind.EXTRA: (None, item("k", 0)),
    Kind.DIFFERS: (item("k", 1), item("k", 0)),
}
"""What the source and the target have before the repair."""
CHANGES = (None, item("k", 2), item("k", 0), item("k", 0, more={"S": "added"}))
"""What the application makes of the item. A condition on the target's old item would miss all but the second."""
STEPS = 3


@pytest.mark.parametrize("kind", DIFFERENCES)
def test_no_order_of_a_write_its_arrival_and_a_repair_undoes_the_write(kind):
    moments = itertools.combinations_with_replacement(range(STEPS + 1), 2)
    for new, (written, arrives) in itertools.product(CHANGES, moments):
        if new != DIFFERENCES[kind][0]:  # else it is no change, and has no record
            _repair_beside(kind, new, written, arrives)


def _repair_beside(kind, new, written, arrives):
    """Repair while `new` is written before request number `written`, and arrives before number `arrives`."""
    scene = Scene()
    for table, old in zip((scene.source, scene.target), DIFFERENCES[kind], strict=True):
        store(table, "k", old)
    steps = itertools.count()

    def step():
        number = next(steps)
        if number > arrives:
            # Nothing but the mark may have been added since.
            held = dict(scene.target.get(key("k")) or key("k"))
            held.pop(MARK, None)
            assert held == (new or key("k")), (new, written, arrives)
        if number == written:
            store(scene.source, "k", new)
        if number == arrives:
            store(scene.target, "k", new)

    def around(call, deliver):
        if call.operation != "DescribeTable":
            step()
        return deliver()

    endpoints = (each.endpoint(around=around) for each in scene.sides)
    source, target = (Table(each, "orders") for each in endpoints)
    assert repair(source, target, {source.key_of(key("k")): kind}, 1, lambda: None) == {}
    for _ in range(STEPS + 2):
        step()
    assert scene.target.get(key("k")) == new, (new, written, arrives)


def test_a_write_that_is_repeated_late_changes_nothing():
    scene = Scene()
    scene.source.put(item("k"))
    assert scene.comparison(lag_s=0, repairs=True).of_tables().repaired == 1
    scene.target.delete(key("k"))
    (put,) = (each for each in scene.sides[1].calls if each.operation == "PutItem")
    assert scene.sides[1].answer(put)[0] == 400
    assert scene.target.items() == []


def test_an_item_without_room_for_the_mark_is_repaired():
    scene = Scene()
    room = 400 * 1024 - len("pkktext")
    scene.source.put(key("k") | {"text": {"S": "a" * room}})
    scene.target.put(key("k") | {"text": {"S": "b" * room}})
    assert scene.comparison(lag_s=0, repairs=True).of_tables().repaired == 1
    assert scene.target.items() == scene.source.items()


def test_an_item_that_the_target_refuses_stays_as_it_was_and_stops_no_other():
    scene = Scene()
    scene.source.put(item("lost"))
    scene.source.put(item("wrong", 1))
    scene.target.put(item("wrong", 2))
    scene.target.put(item("stray"))
    scene.sides[1].refuse("PutItem", errors.ValidationError("Type mismatch for Index Key"))
    result = scene.comparison(lag_s=0, repairs=True).of_tables()
    assert (result.verdict, result.different, result.repaired) == (Verdict.DIFFERENT, 2, 1)
    assert lines(result)[0].endswith("the repair is refused: Type mismatch for Index Key")
    assert scene.target.items() == [item("wrong", 2)]


def test_a_repair_that_fails_leaves_no_mark():
    scene = Scene()
    for number in range(20):
        scene.source.put(item(number))
    scene.before = lambda call: call.is_write and scene.sides[0].refuse("BatchGetItem")
    comparison = scene.comparison(lag_s=0, repairs=True)
    with pytest.raises(CommandFailed, match="AccessDenied"):
        comparison.of_tables()
    assert comparison.result.different == 20
    assert scene.target.items() == []


def test_the_mark_of_a_killed_repair_is_found_and_removed():
    scene = Scene(1)
    scene.target.put(item(0) | {MARK: {"S": "old"}})
    scene.target.put(key("stub") | {MARK: {"S": "old"}})
    result = scene.comparison(lag_s=0, repairs=True).of_tables()
    assert found(result) == {"0": "differs", "stub": "extra"}
    assert scene.target.items() == scene.source.items()


ELSEWHERE = Identity("http://elsewhere.invalid", "users", "arn", "id", 0.0)


@pytest.mark.parametrize(
    ("arrange", "reason"),
    [
        (lambda it: it.store_state(Phase.ENDED), "a switch has made it the written side"),
        (lambda it: it.store_state().ask_to_end("orders"), "a switch is under way"),
        (lambda it: it.store_state(is_skipping=True), "a switch is under way"),
        (lambda it: it.store_state(source=ELSEWHERE), "it follows another table, users"),
        (lambda it: it.sides[1].refuse("GetItem"), "it cannot be told whether a switch"),
    ],
)
def test_a_target_that_may_have_writes_of_its_own_is_not_repaired(arrange, reason):
    scene = Scene()
    arrange(scene)
    with pytest.raises(CommandFailed, match=reason):
        scene.comparison(lag_s=0, repairs=True)


def test_the_table_that_is_followed_is_not_repaired():
    scene = Scene()
    scene.store_state()
    with pytest.raises(CommandFailed, match="it is the written side"):
        scene.comparison(is_reversed=True, repairs=True)


def test_a_switch_during_the_scans_stops_the_repair():
    scene = Scene()
    scene.store_state()
    scene.target.put(item("new"))
    comparison = scene.comparison(lag_s=0, repairs=True)
    scene.store_state(Phase.ENDED)
    with pytest.raises(CommandFailed, match="written side"):
        comparison.of_tables()
    assert scene.target.items() == [item("new")]


@pytest.mark.parametrize("kind", DIFFERENCES)
def test_a_switch_during_a_repair_ends_it_and_leaves_no_mark(kind):
    scene = Scene()
    states = scene.store_state()
    for table, old in zip((scene.source, scene.target), DIFFERENCES[kind], strict=True):
        store(table, "k", old)
    before = scene.target.items()

    def switch_after_the_mark(_call):
        if MARK in (scene.target.get(key("k")) or ()):
            states.set_note("orders", "switching")
            scene.clock.advance(1)

    scene.before = switch_after_the_mark
    with pytest.raises(CommandFailed, match="a switch is under way"):
        scene.comparison(lag_s=0, repairs=True).of_tables()
    assert scene.target.items() == before


def test_the_state_of_an_earlier_table_with_the_name_does_not_count():
    scene = Scene()
    scene.store_state(Phase.ENDED, target=ELSEWHERE)
    scene.source.put(item("lost"))
    assert scene.comparison(lag_s=0, repairs=True).of_tables().repaired == 1

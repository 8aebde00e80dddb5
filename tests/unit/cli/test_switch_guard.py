"""The parts of the guard of a switch's way back: its gate, the marks of its own writes, and its suspects."""

import threading
from contextlib import closing

import pytest

from cli.base.failures import Stopped
from cli.client.endpoints import Timing
from cli.copying.comparing.repairing import MARK
from cli.copying.following.options import Intervals, Options
from cli.copying.following.reader import StreamReader
from cli.copying.following.unanswered import ARRIVAL_S_MAX
from cli.copying.switching import own_writes
from cli.copying.switching.gate import Gate
from cli.copying.switching.own_writes import OwnWrites, mark_of, split
from cli.copying.switching.suspects import REPAIR_S, Suspects
from tests.support.awkward_source import FRIENDLY, AwkwardSource
from tests.support.lockstep import Lockstep

KEY = {"pk": {"S": "a"}}
ONE, TWO = (KEY | {"n": {"N": each}} for each in "12")
A, B = (mark_of(each, is_deletion=False) for each in (ONE, TWO))


class Gates:
    """The gates of two tables, on clocks that only the test moves."""

    def __init__(self):
        self.wall_s, self.monotonic_s, self.stop = 1000.0, 0.0, threading.Event()
        timing = Timing(lambda: self.wall_s, lambda: self.monotonic_s, self._pause)
        gates = []
        self.own, self.other = (Gate(timing, Intervals(), self.stop, gates) for _ in range(2))

    def _pause(self, _stop, _seconds):
        return not self._steps

    def pass_time(self, seconds=0.1):
        self.wall_s, self.monotonic_s = self.wall_s + seconds, self.monotonic_s + seconds

    def look(self):
        for each in (self.own, self.other):
            each.open(each.now())

    def admit(self, *steps, age_s=0.0):
        """Return whether a write passes. One step happens before each test of the gates."""
        self._steps = [lambda: None, *steps]
        try:
            self.own.wait(age_s, lambda: self._steps.pop(0)())
        except Stopped:
            return False
        return True


def test_a_write_asks_each_table_for_a_look_that_begins_after_it():
    gates = Gates()
    assert not gates.admit(age_s=1)
    gates.look()
    gates.pass_time()
    assert gates.admit(age_s=1)
    assert not gates.own.is_asked
    gates.other.wake.clear()
    assert not gates.admit()
    assert (gates.own.is_asked, gates.other.is_asked, gates.other.wake.is_set()) == (True,) * 3
    assert gates.admit(gates.look)


def test_an_older_write_does_not_take_back_what_a_newer_one_has_asked_for():
    gates = Gates()
    assert (gates.admit(), gates.admit(age_s=1)) == (False, False)
    gates.own.open(gates.own.now() - 0.5)
    assert gates.own.is_asked


@pytest.mark.parametrize(("looked", "silent"), [("own", "other"), ("other", "own")])
def test_one_silent_watch_holds_the_write_until_its_table_is_removed(looked, silent):
    gates = Gates()
    getattr(gates, looked).open(gates.own.now())
    assert not gates.admit()
    assert gates.admit(getattr(gates, silent).remove)


def test_a_look_goes_stale_while_the_writer_is_paused():
    def look_and_pause():
        gates.look()
        gates.pass_time(Intervals().ready_lag_s + 1)

    gates = Gates()
    assert not gates.admit(look_and_pause)
    assert gates.admit(look_and_pause, gates.look)


@pytest.mark.parametrize(("wall_s", "monotonic_s"), [(60, 0), (-60, 2)], ids=["sleep", "set back"])
def test_a_look_ages_whichever_clock_goes_on(wall_s, monotonic_s):
    gates = Gates()
    gates.look()
    gates.wall_s += wall_s
    gates.monotonic_s += monotonic_s
    assert not gates.admit(age_s=1)


def test_no_write_passes_an_open_gate_after_a_stop():
    gates = Gates()
    gates.look()
    gates.stop.set()
    assert not gates.admit()


def test_a_deletion_has_another_mark_than_an_item_that_is_only_its_key():
    assert mark_of(KEY, is_deletion=True) != mark_of(KEY, is_deletion=False)


def test_each_attempt_explains_one_image_and_any_record_without_one():
    own = OwnWrites()
    own.begin([A], 1)
    own.add([A], 1)
    own.end([A], 2)
    assert [own.take(A) for _ in range(3)] == [True, True, False]
    assert (own.take(A, is_image=False), own.take(B, is_image=False)) == (True, False)


def test_marks_are_stored_while_their_records_may_lie_ahead():
    own = OwnWrites()
    own.begin([A], 1)
    own.add([B, B], 5)
    for read_until, marks in ((5, [A, B, B]), (6, [A])):
        stored, is_writing = own.stored(read_until)
        assert (sorted(split(stored)), is_writing) == (sorted(marks), True)
    changes = own.changes
    own.end([A], 7)
    assert (own.stored(6), own.stored(8), own.changes > changes) == ((A, False), (b"", False), True)


def test_a_mark_is_forgotten_when_its_record_can_no_longer_come():
    def is_known(mark, read_until):
        own.forget(read_until)
        return own.take(mark, is_image=False)

    own = OwnWrites()
    own.add([A, B], 10)
    assert own.take(B)
    assert (is_known(B, 10), is_known(B, 11), is_known(A, 10 + ARRIVAL_S_MAX)) == (
        True,
        False,
        True,
    )
    own.add([A], 10)
    own.begin([B], 10)
    assert (is_known(A, 11 + ARRIVAL_S_MAX), is_known(B, 11 + ARRIVAL_S_MAX)) == (False, True)


def test_the_oldest_marks_give_way(monkeypatch):
    monkeypatch.setattr(own_writes, "KEPT_MAX", 1)
    own = OwnWrites()
    own.add([A, B, A], 1)
    own.forget(0)
    assert (own.take(A), own.take(B)) == (True, False)


class Sides:
    """A table at each side, whose old stream is judged as a whole."""

    def __init__(self, clock, view):
        self.clock, self.own = clock, OwnWrites()
        self._sides = [AwkwardSource(0, FRIENDLY, clock) for _ in range(2)]
        self.new, self.old = (each.create_table("orders", view=view) for each in self._sides)

    def write_back(self, item):
        self.new.put(item)
        self.own.add([mark_of(item, is_deletion=False)], self.clock.now_s())
        self.old.put(item)

    def strays(self, since=0.0, reported_until=0.0):
        new, old = (each.endpoint() for each in self._sides)
        suspects = Suspects(new, old, ("orders", "orders"), self.own, since)
        with closing(StreamReader(old, self.old.stream.arn, {}, 0.0, Options())) as reader:
            reader.begin_drain()
            while not reader.is_drained:
                self.clock.sleep(reader.step(suspects.judge))
        return suspects.settle(reported_until)


@pytest.fixture
def sides(request):
    with Lockstep(("cli.",)) as clock:
        yield Sides(clock, getattr(request, "param", "NEW_IMAGE"))


with_each_view = pytest.mark.parametrize("sides", ["NEW_IMAGE", "KEYS_ONLY"], indirect=True)


@with_each_view
@pytest.mark.parametrize("is_deletion", [False, True])
def test_a_strangers_write_is_stray_until_it_is_repeated_or_waived(sides, is_deletion):
    def write(table):
        table.delete(KEY) if is_deletion else table.put(TWO)

    sides.write_back(ONE)
    write(sides.old)
    assert sides.strays() == [KEY]
    assert sides.strays(since=sides.clock.now_s()) == []
    write(sides.new)
    assert sides.strays() == []


@pytest.mark.parametrize("is_reported", [False, True])
def test_a_stray_write_that_was_overwritten_counts_until_it_is_reported(sides, is_reported):
    sides.old.put(TWO)
    sides.write_back(ONE)
    reported_until = sides.clock.now_s() if is_reported else 0.0
    assert sides.strays(reported_until=reported_until) == ([] if is_reported else [KEY])


def test_a_stray_write_that_was_repeated_is_cleared_although_the_old_side_has_gone_on(sides):
    sides.old.put(TWO)
    sides.write_back(ONE)
    sides.new.put(TWO)
    assert sides.strays() == []


def test_a_stranger_who_repeats_an_earlier_write_of_the_follower_is_found(sides):
    sides.write_back(ONE)
    sides.write_back(TWO)
    sides.old.put(ONE)
    assert sides.strays() == [KEY]


@with_each_view
def test_expiry_is_no_stray_write(sides):
    sides.old.time_to_live = "n"
    sides.write_back(ONE | {"n": {"N": str(int(sides.clock.now_s()) - 60)}})
    assert sides.old.expire()
    assert sides.strays() == []


def test_expiry_hides_no_stray_write(sides):
    sides.old.time_to_live = "n"
    sides.write_back(ONE)
    sides.old.put(KEY | {"n": {"N": str(int(sides.clock.now_s()) - 60)}})
    assert sides.old.expire()
    assert sides.strays() == [KEY]


@pytest.mark.parametrize(
    ("after_s", "item", "strays"),
    [
        (0, ONE, []),
        (0, TWO, [KEY]),
        (0, ONE | {MARK: {"S": "token"}}, [KEY]),
        (REPAIR_S + 2, ONE, [KEY]),
    ],
    ids=["repaired", "given up", "written with the mark on", "written long after"],
)
def test_only_a_repair_that_replaces_the_item_clears_it(sides, after_s, item, strays):
    sides.new.put(KEY)  # it has changed since the repair has read it
    sides.old.put(TWO)
    sides.old.put(TWO | {MARK: {"S": "token"}})
    sides.clock.advance(after_s)
    sides.old.put(item)
    assert sides.strays() == strays

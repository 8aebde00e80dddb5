"""The median of clocks, and a process's estimate of the cluster's time."""

import asyncio
from math import inf
from types import SimpleNamespace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from datamodel.stored_times import AHEAD_MS_MAX, is_recent
from proto.wire.clock_messages import AskTime, Clocks, Pause, Time
from runtime.clocks.cluster_clock import (
    FAR_OFF_S,
    GRACE_S,
    READING_AGE_S_MAX,
    TOLERANCE_S,
    ClusterClock,
    Voter,
)
from runtime.clocks.median import UNKNOWN, Interval, median, median_of_zones

EPOCH_S, YEAR_S = 1_700_000_000, 31_536_000


def link_to(zone):
    sent = []
    peer = SimpleNamespace(node_id=zone, az=zone)
    return SimpleNamespace(peer=peer, is_up=True, send=sent.append, sent=sent)


class Machine:
    """A storage node in zone a, or a router. Errors are seconds from the true time."""

    def __init__(self, error_s=0, *, votes=True, pause_s=0):
        self.now, self.error_s, self.zones = 0, error_s, "abc"
        voter = Voter("a", lambda: self.zones, pause_s) if votes else None

        async def make():
            return ClusterClock(lambda: EPOCH_S + self.now + self.error_s, lambda: self.now, voter)

        self.clock = asyncio.run(make())

    def hear(self, zones, error_s=0, late_s=0):
        answer = Time(self.now, Clocks(EPOCH_S + self.now + error_s, None), Pause(inf, 0))
        self.now += late_s
        for zone in zones:
            self.clock.take(link_to(zone), answer)

    def error(self):
        return self.clock.read() - EPOCH_S - self.now


@given(st.lists(st.tuples(st.integers(), st.integers(0), st.booleans()), min_size=1, max_size=7))
def test_the_bounds_hold_the_true_median_whatever_the_unread_clocks_show(clocks):
    read = [Interval(at - error, at + error) for at, error, is_read in clocks if is_read]
    low, high = median(read, len(clocks))
    assert low <= sorted(at for at, _, _ in clocks)[len(clocks) // 2] <= high


def test_a_zone_has_one_vote_unless_there_are_fewer_than_three():
    right, wrong = Interval(0, 0), Interval(9, 9)
    assert median_of_zones([*[("a", wrong)] * 5, ("b", right), ("c", right)], "abc") == right
    assert median_of_zones([("a", wrong)] * 5, "abc") == UNKNOWN
    assert median_of_zones([("a", wrong), ("a", right), ("a", right)], "aaa") == right
    assert median_of_zones([("a", wrong)], "") == UNKNOWN


@pytest.mark.parametrize("sign", [1, -1])
def test_the_machines_clock_is_used_up_to_the_tolerance_and_far_off_after_the_grace(sign):
    machine = Machine()
    machine.hear("bc")
    for error_s, passed_s, shown_s, is_right in (
        (TOLERANCE_S, 9, TOLERANCE_S, True),
        (TOLERANCE_S + 0.25, 9, 0, True),
        (FAR_OFF_S, 9, 0, True),
        (FAR_OFF_S + 1, GRACE_S, 0, True),
        (FAR_OFF_S + 1, 0.25, 0, False),
        (0, 1, 0, True),
    ):
        machine.error_s = sign * error_s
        assert machine.error() == sign * shown_s, "even before anybody is asked"
        machine.now += passed_s
        machine.hear("bc")
        assert (machine.error(), machine.clock.is_right()) == (sign * shown_s, is_right)


@pytest.mark.parametrize(("apart_s", "is_agreed"), [(FAR_OFF_S, True), (FAR_OFF_S + 1, False)])
def test_two_of_three_clocks_give_a_time_only_if_they_agree(apart_s, is_agreed):
    machine = Machine()
    machine.hear("b", apart_s)
    assert (machine.error(), machine.clock.is_agreed) == (0, is_agreed)


def test_a_peers_first_request_keeps_a_starting_node_from_using_its_clock_alone():
    machine, request = Machine(YEAR_S), AskTime(0, Clocks(EPOCH_S, None))
    machine.clock.answer(link_to("router"), request, is_voter=False)
    assert machine.error() == YEAR_S
    machine.clock.answer(link_to("b"), request, is_voter=True)
    assert machine.error() == 0


def test_late_answers_do_not_set_the_time_back():
    machine = Machine()
    machine.hear("bc")
    machine.hear("bc", late_s=600)
    assert machine.error() == 0


@pytest.mark.parametrize(("more_s", "error_s"), [(0, YEAR_S), (1, 0)])
def test_an_old_reading_makes_no_majority(more_s, error_s):
    machine = Machine()
    machine.hear("bc")
    machine.hear("b", YEAR_S)
    machine.now += READING_AGE_S_MAX + more_s
    machine.hear("c", YEAR_S)
    assert machine.error() == error_s


def test_the_lone_survivor_of_a_recovery_keeps_the_agreed_time():
    machine = Machine(YEAR_S)
    machine.hear("bc")
    machine.zones, machine.now = "a", 60
    machine.clock.add(link_to("new"))
    assert machine.error() == 0


@pytest.mark.parametrize(
    ("age_ms", "runs"), [(10, False), (9, True), (-AHEAD_MS_MAX, True), (-AHEAD_MS_MAX - 1, False)]
)
def test_a_waiting_period_that_would_begin_far_in_the_future_is_over(age_ms, runs):
    assert is_recent(EPOCH_S - age_ms, EPOCH_S, 10) == runs

"""Windows against a bottleneck whose latency is the cost in flight divided by its capacity."""

from math import ceil

import pytest

from router.admission.windows import (
    ANSWERS_MIN,
    SLOW_ANSWERS,
    SLOW_TARGETS,
    TARGET_S,
    TOLERATED_S,
    Window,
)


def play_round(window, now, latency_s, units):
    in_flight = ceil(window.limit)
    for _ in range(in_flight):
        window.observe(now, now + latency_s, units, in_flight)


def settle(units_of, capacity, rounds=200):
    """Let saturated windows share a bottleneck, and return its last latency."""
    now = 1.0
    for _ in range(rounds):
        cost = sum(ceil(window.limit) * (1 + units) for window, units in units_of.items())
        for window, units in units_of.items():
            play_round(window, now, cost / capacity, units)
        now += cost / capacity
    return cost / capacity


@pytest.mark.parametrize("capacity", [1000, 10_000, 100_000])
def test_latency_settles_near_the_target_on_any_machine(capacity):
    assert TARGET_S <= settle({Window(64): 1}, capacity, rounds=12) <= 1.2 * TARGET_S


@pytest.mark.parametrize("flows", [1, 3, 10])
def test_requests_that_take_long_for_their_units_keep_the_latency_short(flows):
    """Each flow gets 20 Scans a second, which consume half a unit each."""
    assert settle({Window(4): 0.5 for _ in range(flows)}, 30 * flows) < 2.5 * TARGET_S


def test_a_slow_disk_leaves_small_writes_several_places():
    window = Window(64)
    for now in range(1, 20):
        play_round(window, now, 1.0, 1)
    assert window.limit > 8


def test_flows_get_equal_shares_of_cost():
    cheap, costly = Window(500), Window(4)
    settle({cheap: 1, costly: 25}, 5000)
    assert cheap.limit * 2 == pytest.approx(costly.limit * 26, rel=0.05)


@pytest.mark.parametrize(("latency_s", "limit"), [(0.9 * TOLERATED_S, 4), (1.5 * TOLERATED_S, 1)])
def test_slow_pages_keep_every_node_busy_unless_they_risk_their_timeout(latency_s, limit):
    window = Window(4)
    window.parallelism = 4
    for now in range(10, 200, 10):
        play_round(window, now, latency_s, 128)
    assert window.limit == limit


def test_a_window_that_is_no_longer_used_returns_to_its_initial_size():
    window = Window(64)
    settle({window: 1}, 100_000, rounds=10)
    assert window.limit > 1000
    for now in range(100, 100 + ANSWERS_MIN):
        window.observe(now, now + 0.001, 1, 1)
    assert window.limit == 64


def test_invalid_requests_do_not_widen_a_window_and_timeouts_narrow_it():
    window = Window(16)
    play_round(window, 1, 0.001, 0)
    assert window.limit == 16
    play_round(window, 2, 5.0, 0)
    assert window.limit == 2


@pytest.mark.parametrize(
    ("quick", "slow", "targets", "in_flight", "shrinks"),
    [
        (SLOW_ANSWERS - 1, SLOW_ANSWERS, SLOW_TARGETS + 0.1, 33, True),
        (SLOW_ANSWERS, SLOW_ANSWERS, SLOW_TARGETS + 0.1, 33, False),
        (0, SLOW_ANSWERS - 1, SLOW_TARGETS + 0.1, 33, False),
        (0, SLOW_ANSWERS, SLOW_TARGETS - 0.1, 33, False),
        (0, SLOW_ANSWERS, SLOW_TARGETS + 0.1, 32, False),
    ],
)
def test_mostly_slow_answers_shrink_a_busy_window_early(quick, slow, targets, in_flight, shrinks):
    window = Window(64)
    for latency_s in [TARGET_S] * quick + [targets * TARGET_S] * slow:
        window.observe(1, 1 + latency_s, 1, in_flight)
    assert (window.limit < 64) == shrinks


def test_one_stall_shrinks_a_window_once():
    window = Window(64)
    play_round(window, 1, 3.0, 1)
    shrunk = window.limit
    play_round(window, 1, 3.0, 1)
    assert window.limit == shrunk < 16

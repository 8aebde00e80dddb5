"""The age of unsent changes is never too low, and too high only by the grain."""

import random

import pytest

from storagenode.workers.regions.arrivals import GRAIN_S, MARKS_MAX, Arrivals


@pytest.mark.parametrize("seed", range(20))
def test_the_age_follows_the_oldest_undelivered_change(seed):
    rng, arrivals = random.Random(seed), Arrivals(0, 0, 0.0)
    now, sent, times = 0.0, 0, []
    for _ in range(500):
        now += rng.choice([0.001, 0.03, 0.7])
        if rng.random() < 0.7:
            times += [now] * rng.randint(1, 3)
            arrivals.arrived(len(times), now)
        else:
            arrivals.delivered(sent := rng.randint(sent, len(times)))
        true = now - times[sent] if sent < len(times) else 0.0
        assert true <= arrivals.waited_s(now) <= (true and true + GRAIN_S)


def test_what_an_earlier_leader_has_left_is_late():
    assert Arrivals(5, 5, 9.0).waited_s(9.0) == 0
    assert Arrivals(4, 5, 9.0).waited_s(9.0) == 1


@pytest.mark.parametrize(("count", "waited_s"), [(MARKS_MAX, 0), (MARKS_MAX + 1, 1)])
def test_beyond_the_most_marks_changes_seem_older(count, waited_s):
    arrivals = Arrivals(0, 0, 0.0)
    for position in range(1, count + 1):
        arrivals.arrived(position, float(position))
    arrivals.delivered(count - 1)
    assert arrivals.waited_s(float(count)) == waited_s

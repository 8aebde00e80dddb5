"""Which answers wait for global indexes, and for how long."""

from math import inf

import pytest

from storagenode.replicas.leading.index_debt import HOLD_S_MAX, LAG_CHANGES, POLL_S, IndexDebt


class Partition:
    """A leader whose indexes are as far as the test says. It is its own environment."""

    def __init__(self, position=0, round_trip_s=0.0):
        self.time, self.timers, self.answered = 0.0, [], []
        self.position, self.confirmed = position, 0
        self.debt = IndexDebt(self, position)
        self.debt.follow(lambda: self.confirmed, round_trip_s)

    def now(self):
        return self.time

    def call_later(self, _delay_s, run):
        self.timers.append(run)

    def pass_time(self, seconds):
        for _ in range(round(seconds / POLL_S)):
            self.time += POLL_S
            timers, self.timers = self.timers, []
            for run in timers:
                run()

    def write(self, changes, deadline=inf):
        """Commit changes, and return whether their answer waits."""
        self.position = position = self.position + changes
        is_owed = self.debt.is_owed(position, 0)
        if is_owed:
            self.debt.hold(position, deadline, lambda: self.answered.append(position))
        return is_owed


def test_an_answer_waits_until_the_indexes_are_near_its_own_write():
    partition = Partition()
    assert [partition.write(each) for each in (LAG_CHANGES, 1, 100)] == [False, True, True]
    partition.pass_time(0.1)
    assert not partition.answered
    partition.confirmed = 1
    partition.pass_time(0.1)
    assert partition.answered == [LAG_CHANGES + 1]
    partition.debt.release()
    partition.pass_time(0.1)
    assert (partition.answered, partition.timers) == ([LAG_CHANGES + 1, LAG_CHANGES + 101], [])


@pytest.mark.parametrize(("deadline", "held_s"), [(inf, HOLD_S_MAX), (0.4, 0.2)])
def test_an_answer_is_sent_while_its_client_still_waits(deadline, held_s):
    partition = Partition()
    partition.write(100, deadline)
    partition.pass_time(held_s - 2 * POLL_S)
    assert not partition.answered
    partition.pass_time(4 * POLL_S)
    assert partition.answered == [100]


@pytest.mark.parametrize(
    ("lag_s", "round_trip_s", "waits"), [(0.09, 0, False), (0.13, 0, True), (0.29, 0.05, False)]
)
def test_indexes_that_keep_up_may_lag_by_a_time(lag_s, round_trip_s, waits):
    partition = Partition(round_trip_s=round_trip_s)
    for _ in range(600):
        partition.pass_time(POLL_S)
        partition.confirmed = max(partition.position + 50 - round(50 * lag_s / POLL_S), 0)
        last_waits = partition.write(50)
    assert last_waits == waits


@pytest.mark.parametrize(("changes", "waits"), [(400, False), (600, True)])
def test_a_burst_after_a_rest_has_the_allowance_of_the_last_one(changes, waits):
    partition = Partition()
    for _ in range(600):
        partition.pass_time(POLL_S)
        partition.confirmed = partition.position
        partition.write(50)
    partition.confirmed = partition.position
    partition.pass_time(60)
    assert partition.write(changes) == waits


@pytest.mark.parametrize(("changes", "waits"), [(7, False), (9, True)])
def test_a_new_leader_repays_a_backlog_beside_new_writes(changes, waits):
    partition = Partition(position=50_000)
    found = []
    for _ in range(500):
        partition.pass_time(POLL_S)
        partition.confirmed += 10
        found.append(partition.write(changes))
    assert any(found) == waits

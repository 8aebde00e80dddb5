"""One timer of the loop wakes all replicas, and none for a due time that has moved."""

import random
from math import inf
from unittest import mock

import pytest

from raft.consensus import Moment
from raft.timers import ReplicaTimers


class Stage:
    def __init__(self, *due_times):
        self.environment, self.moment = mock.Mock(), Moment(random.Random(0))
        self.timers = ReplicaTimers(self.environment, self.moment, 1.0, lambda: None)
        self.replicas = [mock.Mock(bucket=inf, is_failed=False) for _ in due_times]
        for number, due_at in enumerate(due_times):
            self.move(number, due_at)
        assert not self.environment.call_later.called
        self.timers.start()

    def move(self, number, due_at):
        self.replicas[number].due_at.return_value = due_at
        self.timers.file(self.replicas[number])
        self.timers.arm()

    def fire(self, late_s=0.0):
        self.moment.now = self.timers.due_at + late_s
        assert self.timers.take_lateness() == max(late_s, 0)
        due = self.timers.take_due()
        self.timers.arm()
        return [self.replicas.index(each) for each in due]


@pytest.mark.parametrize(("late_s", "woken"), [(-0.25, [0, 1]), (0.75, [0, 1]), (1.0, [0, 1, 2])])
def test_the_replicas_of_a_bucket_wake_together(late_s, woken):
    assert Stage(0.1, 0.9, 1.0).fire(late_s) == woken


def test_a_postponed_replica_causes_no_wake_up_and_is_not_forgotten():
    stage = Stage(0.5, 1.5)
    stage.move(1, 4.5)
    assert stage.fire() == [0]
    assert stage.timers.due_at == 5.0
    assert stage.fire() == [1]
    assert stage.environment.call_later.call_count == 2


def test_an_earlier_due_time_moves_the_timer_and_wakes_once():
    stage = Stage(4.5)
    stage.move(0, -inf)
    assert stage.timers.due_at == 1.0
    assert stage.fire() == [0]
    assert stage.timers.due_at == inf


def test_stopped_timers_stay_stopped():
    stage = Stage(4.5)
    stage.timers.stop()
    stage.move(0, 0.5)
    stage.environment.call_later.assert_called_once()
    stage.environment.call_later.return_value.cancel.assert_called_once()

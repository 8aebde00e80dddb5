"""CPU pressure from the scheduler's account."""

import sys

import pytest

from runtime import system
from runtime.cpu_pressure import SAMPLE_S, BusyTime, CpuPressure
from tests.unit.cluster_client_harness import World


def levels(*samples):
    """Whether the pressure is high after each interval in which the thread ran and waited for so long."""
    world, totals = World(), [(5.0, 500.0)]
    pressure = CpuPressure(world.now, lambda: totals[0])
    found = []
    for ran_s, waited_s in samples:
        world.run(1.1 * SAMPLE_S)
        totals[0] = (totals[0][0] + ran_s, totals[0][1] + waited_s)
        found.append(pressure.is_high())
    return found


@pytest.mark.parametrize(("waited_s", "is_high"), [(0, False), (0.009, False), (0.011, True)])
def test_pressure_begins_where_waiting_exceeds_running(waited_s, is_high):
    assert levels((0.01, waited_s)) == [is_high]


def test_pressure_fades_when_cores_are_free_again():
    found = levels((0.01, 0.1), *[(0.01, 0)] * 4)
    assert (found[0], found[-1]) == (True, False)


def test_there_is_no_pressure_where_the_system_does_not_tell():
    assert levels((0.01, 0.1), (-5.01, -500.1)) == [True, False]


def test_busy_time_follows_whichever_limit_is_nearer_in_each_interval():
    loop_s, process_s, cores = iter([0.8, 1.0, 1.2]), iter([1.2, 1.6, 2.0]), iter([4, 0.5, 1])
    busy = BusyTime(loop_s.__next__, process_s.__next__, cores.__next__)
    assert [busy.seconds() for _ in range(3)] == pytest.approx([0.8, 1.6, 2.0])


def test_the_schedulers_account_is_read_on_linux():
    ran_s, waited_s = system.scheduler_times()
    assert (ran_s > 0, waited_s >= 0) == (sys.platform == "linux", True)

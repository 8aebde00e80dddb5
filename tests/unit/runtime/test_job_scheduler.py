"""The scheduler of jobs, in simulated time."""

import asyncio

import pytest

from runtime.cluster.environment import LoopEnvironment
from runtime.jobs.pacing import (
    GIVE_WAY_S,
    LATE_S,
    REST_S_MAX,
    TURN_S_MAX,
    Pacing,
    own_rest_s,
    shared_rest_s,
)
from runtime.jobs.scheduler import Scheduler
from tests.support.partition import FakeEnvironment
from tests.support.repairing import in_virtual_time

STEP_S = 0.001


@pytest.mark.parametrize(
    ("passed_s", "gives_way"), [(GIVE_WAY_S - 0.01, True), (GIVE_WAY_S, False)]
)
def test_jobs_give_way_for_a_while_after_a_sign(passed_s, gives_way):
    pacing = Pacing()
    assert not pacing.gives_way(0.0)
    pacing.give_way(0.0)
    assert pacing.gives_way(passed_s) == gives_way
    assert pacing.step_size(10, 80, passed_s) == (10 if gives_way else 80)


@pytest.mark.parametrize(
    ("timers", "lateness_s", "size"),
    [(200, LATE_S, 10), (200, 3.05 * LATE_S, 30), (200, 60.0, 80), (1, 60.0, 12), (200, -1.0, 10)],
)
def test_steps_grow_on_a_loop_that_stays_late(timers, lateness_s, size):
    pacing = Pacing()
    pacing.give_way(0.0)
    for _ in range(timers):
        pacing.note_lateness(lateness_s)
    assert pacing.step_size(10, 80, 0.0) == size


def test_a_rest_is_as_long_as_its_step_and_has_a_limit():
    for took_s in (0.0, TURN_S_MAX / 2, TURN_S_MAX, 10 * TURN_S_MAX):
        assert shared_rest_s(took_s, 0.2) + own_rest_s(took_s) == pytest.approx(took_s)
    assert shared_rest_s(STEP_S, 8) == 8 * STEP_S
    assert shared_rest_s(STEP_S, 1e6) == own_rest_s(3600.0) == REST_S_MAX


def test_a_turn_that_is_never_ended_holds_up_nobody_and_ending_it_late_does_no_harm():
    environment, turns = FakeEnvironment(), []
    jobs = Scheduler(environment)
    jobs.give_way()
    for _ in range(3):
        jobs.ask(turns.append)
    environment.advance(1.01 * TURN_S_MAX)
    assert len(turns) == 1
    environment.advance(1.01 * TURN_S_MAX)
    turns[0].end()
    environment.advance(TURN_S_MAX / 2)
    assert len(turns) == 2


def test_jobs_that_wait_when_the_clients_leave_still_get_their_turns():
    environment, turns = FakeEnvironment(), []
    jobs = Scheduler(environment)
    jobs.give_way()
    environment.advance(GIVE_WAY_S - TURN_S_MAX / 2)
    for _ in range(3):
        jobs.ask(turns.append)
    for _ in range(10):
        environment.advance(TURN_S_MAX)
    assert (len(turns), jobs.gives_way) == (3, False)


class Jobs:
    """Jobs on the running loop, and the name, beginning and end of each of their steps."""

    def __init__(self, *, has_clients: bool) -> None:
        loop = asyncio.get_running_loop()
        self.now, self.steps = loop.time, []
        self.scheduler = Scheduler(LoopEnvironment(loop, loop.time))
        self._began = loop.time()

        def sign():
            self.scheduler.give_way()
            loop.call_later(GIVE_WAY_S / 2, sign)

        if has_clients:
            sign()

    async def run(self, name, count, step_s=STEP_S, *, comes_first=False) -> float:
        for _ in range(count):
            async with self.scheduler.step(comes_first=comes_first):
                began = self.now()
                await asyncio.sleep(step_s)
                self.steps.append((name, began, self.now()))
        return self.now() - self._began


@in_virtual_time
async def test_without_clients_jobs_run_together_and_never_rest():
    jobs = Jobs(has_clients=False)
    assert await asyncio.gather(jobs.run("a", 100), jobs.run("b", 100)) == pytest.approx([0.1] * 2)


@in_virtual_time
async def test_beside_clients_that_never_stop_jobs_take_turns_and_get_half_of_the_time():
    jobs = Jobs(has_clients=True)
    ends = await asyncio.gather(*(jobs.run(name, 500) for name in "ab"))
    assert ends == pytest.approx([2.0, 2.0], abs=0.01)
    assert "".join(name for name, _, _ in jobs.steps) == "ab" * 500
    gaps = [b[1] - a[2] for a, b in zip(jobs.steps, jobs.steps[1:], strict=False)]
    assert gaps == pytest.approx([STEP_S] * 999)


@in_virtual_time
async def test_a_job_with_long_steps_rests_for_them_by_itself():
    jobs = Jobs(has_clients=True)
    slow, quick = await asyncio.gather(jobs.run("slow", 10, 0.1), jobs.run("quick", 100))
    assert slow == pytest.approx(2.0, abs=0.1)
    assert quick < 0.25


@pytest.mark.parametrize("has_clients", [False, True])
@in_virtual_time
async def test_a_lost_replica_waits_for_nothing_and_other_jobs_give_way_to_it(has_clients):
    jobs = Jobs(has_clients=has_clients)
    ends = await asyncio.gather(jobs.run("lost", 100, comes_first=True), jobs.run("other", 100))
    assert ends == pytest.approx([0.1, 0.2], abs=0.005)


@in_virtual_time
async def test_a_job_that_is_cancelled_while_it_waits_loses_its_turn():
    jobs = Jobs(has_clients=True)
    first, second, third = (asyncio.create_task(jobs.run(name, 1)) for name in "abc")
    await asyncio.sleep(0)
    second.cancel()
    assert await asyncio.gather(first, third) == pytest.approx([STEP_S, 3 * STEP_S])

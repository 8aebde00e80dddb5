"""Long work stops by the clock, and the slices of several tasks do not add up in one turn."""

import asyncio
from collections import Counter
from types import SimpleNamespace

import pytest

from runtime.time_slice import SLICE_S, SLICE_S_MAX, TimeSlice
from tests.support.turns import WorkClock


def pieces_by_turn(cost_s, pieces, tasks=1):
    """Run tasks that give way after each piece, and return how many pieces each turn has done."""
    clock, done = WorkClock(), Counter()

    async def work():
        time_slice = TimeSlice(clock.now)
        await time_slice.next_slice()
        for _ in range(pieces):
            clock.spend(cost_s)
            done[clock.turn] += 1
            await time_slice.give_way()

    async def all_work():
        await asyncio.gather(*(work() for _ in range(tasks)))

    clock.run(all_work())
    return list(done.values())


def test_a_few_dear_pieces_end_a_turn():
    assert pieces_by_turn(0.6 * SLICE_S, 6) == [2, 2, 2]


def test_many_cheap_pieces_do_not():
    assert pieces_by_turn(SLICE_S / 10_000, 5000) == [5000]


def test_a_turn_resumes_one_of_the_waiting_tasks():
    assert pieces_by_turn(0.6 * SLICE_S, 4, tasks=5) == [2] * 10


def test_a_cancelled_task_does_not_hold_up_the_others():
    clock = WorkClock()

    async def scenario():
        tasks = [asyncio.create_task(TimeSlice(clock.now).next_slice()) for _ in range(3)]
        await asyncio.sleep(0)
        tasks[0].cancel()
        await asyncio.wait(tasks)
        return [task.cancelled() for task in tasks]

    assert clock.run(scenario()) == [True, False, False]


@pytest.mark.parametrize(
    ("waits", "length"),
    [
        ((1.9, 1.9), 1),
        ((9, 9), 4.5),
        ((0, 500), 1),
        ((500, 0), 1),
        ((500, 500), SLICE_S_MAX / SLICE_S),
    ],
)
def test_a_slice_grows_after_two_long_waits_up_to_a_limit(waits, length):
    clock = WorkClock()
    time_slice = TimeSlice(clock.now)
    for waited in waits:
        clock.spend(1.0)
        time_slice.renew(clock.now() - waited * SLICE_S)
    clock.spend(0.99 * length * SLICE_S)
    assert not time_slice.is_over()
    clock.spend(0.02 * length * SLICE_S)
    assert time_slice.is_over()


def test_a_task_keeps_a_share_of_a_loop_whose_turns_are_all_long():
    clock = WorkClock()

    def other_work():
        clock.spend(20 * SLICE_S)
        asyncio.get_running_loop().call_soon(other_work)

    async def work():
        other_work()
        time_slice = TimeSlice(clock.now)
        for _ in range(1000):
            clock.spend(SLICE_S / 10)
            await time_slice.give_way()

    clock.run(work())
    assert 100 * SLICE_S / clock.now() > 0.15


@pytest.mark.parametrize(("cost_s", "sleeps"), [(0.6 * SLICE_S, 50), (SLICE_S / 1000, 0)])
def test_a_thread_sleeps_after_each_slice(monkeypatch, cost_s, sleeps):
    clock, slept = WorkClock(), []
    monkeypatch.setattr("runtime.time_slice.time", SimpleNamespace(sleep=slept.append))
    time_slice = TimeSlice(clock.now)
    for _ in range(100):
        clock.spend(cost_s)
        time_slice.give_way_in_thread()
    assert slept == [SLICE_S] * sleeps

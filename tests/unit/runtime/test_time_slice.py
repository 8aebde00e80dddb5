"""Long work stops by the clock, and the slices of several tasks do not add up in one turn."""

import asyncio
from collections import Counter

from runtime.time_slice import SLICE_S, TimeSlice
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

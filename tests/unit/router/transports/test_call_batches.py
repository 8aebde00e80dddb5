"""When single gRPC calls wait for one another, and for how long."""

import asyncio
from collections import Counter

import pytest

from router.transports.grpc_calls.batching import (
    BATCH_CALLS,
    BUSY_SHARE,
    CREDITS_MAX,
    FAILURE_CREDITS,
    TRIAL_INTERVAL_CALLS,
    WAIT_S_MAX,
    CallBatches,
)
from tests.unit.admin.access.world import in_virtual_time

SERVICE_S = 0.01
FILLING_S = WAIT_S_MAX / (BATCH_CALLS - 1)
DENSE_S, SPARSE_S, ALONE_S = FILLING_S * 0.9, FILLING_S * 1.1, 2 * (SERVICE_S + WAIT_S_MAX)
"""Gaps between calls."""
BEFORE_TRIAL = TRIAL_INTERVAL_CALLS + 1  # the first call overlaps with none


def play(gaps_s, busy_share=1.0, cancelled=None):
    """Make a call after each gap, and return when each one arrived and began, in the order of beginning."""
    times = []

    async def scenario():
        now = asyncio.get_running_loop().time
        batches = CallBatches(lambda: now() * busy_share)

        async def call():
            arrived = now()
            async with batches:
                times.append((arrived, now()))
                await asyncio.sleep(SERVICE_S)

        async with asyncio.TaskGroup() as group:
            for number, gap_s in enumerate(gaps_s):
                await asyncio.sleep(gap_s)
                task = group.create_task(call())
                if number == cancelled:
                    await asyncio.sleep(0)
                    task.cancel()

    in_virtual_time(scenario())
    assert times == sorted(times)
    return times


def waits(times):
    return [began - arrived for arrived, began in times if began > arrived]


def test_a_lone_client_never_waits():
    assert not waits(play([ALONE_S] * 3 * BEFORE_TRIAL))


@pytest.mark.parametrize(("busy_share", "full"), [(BUSY_SHARE * 1.1, 10), (BUSY_SHARE * 0.9, 1)])
def test_batches_go_on_only_in_a_busy_router(busy_share, full):
    times = play([DENSE_S] * (BEFORE_TRIAL + 10 * BATCH_CALLS), busy_share)
    assert list(Counter(began for _, began in times).values()).count(BATCH_CALLS) == full
    assert max(waits(times)) < WAIT_S_MAX


def test_calls_that_fill_no_batch_wait_only_in_trials():
    found = waits(play([SPARSE_S] * 2 * (BEFORE_TRIAL + BATCH_CALLS)))
    assert (len(found), max(found)) == (2 * (BATCH_CALLS - 1), pytest.approx(WAIT_S_MAX))


def test_batching_ends_soon_after_the_load():
    times = play([DENSE_S] * (BEFORE_TRIAL + 2 * CREDITS_MAX * BATCH_CALLS) + [ALONE_S] * 50)
    assert waits(times[-50:]) == pytest.approx([WAIT_S_MAX] * (CREDITS_MAX // FAILURE_CREDITS))


def test_a_batch_fills_across_a_gap_between_its_calls():
    gaps_s = [DENSE_S, WAIT_S_MAX / 2] + [DENSE_S / 10] * (BATCH_CALLS - 2)
    times = play([DENSE_S] * BEFORE_TRIAL + gaps_s * 10)
    assert len({began for _, began in times[BEFORE_TRIAL:]}) == 10


@pytest.mark.parametrize(("full", "in_vain"), [(FAILURE_CREDITS, 1), (FAILURE_CREDITS + 1, 10)])
def test_the_last_call_of_a_burst_keeps_waiting_only_if_the_others_gain_more(full, in_vain):
    burst = [ALONE_S] + [DENSE_S] * full * BATCH_CALLS
    times = play([DENSE_S] * BEFORE_TRIAL + burst * 10)
    assert waits(times).count(pytest.approx(WAIT_S_MAX)) == in_vain


def test_a_call_that_is_cancelled_in_a_batch_holds_up_no_other():
    count = BEFORE_TRIAL + BATCH_CALLS
    assert len(play([DENSE_S] * count, cancelled=BEFORE_TRIAL)) == count - 1

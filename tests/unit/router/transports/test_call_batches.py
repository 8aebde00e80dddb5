"""When single gRPC calls wait for one another, and for how long."""

import asyncio
from collections import Counter

import pytest

from router.transports.grpc_calls.batching import (
    BATCH_CALLS,
    BUSY_SHARE,
    FAILURES_MAX,
    PAUSE_S,
    TRIAL_INTERVAL_CALLS,
    CallBatches,
)
from tests.unit.admin.access.world import in_virtual_time

SERVICE_S = 0.01
DENSE_S, SPARSE_S, ALONE_S = PAUSE_S * 0.9, PAUSE_S * 1.1, SERVICE_S * 2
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
    assert max(waits(times)) < BATCH_CALLS * PAUSE_S


def test_calls_that_fill_no_batch_wait_only_in_trials():
    assert waits(play([SPARSE_S] * (2 * BEFORE_TRIAL + 9))) == pytest.approx([PAUSE_S] * 2)


def test_batching_ends_soon_after_the_load():
    times = play([DENSE_S] * (BEFORE_TRIAL + BATCH_CALLS) + [ALONE_S] * 50)
    assert waits(times[-50:]) == pytest.approx([PAUSE_S] * FAILURES_MAX)


def test_a_call_that_is_cancelled_in_a_batch_holds_up_no_other():
    count = BEFORE_TRIAL + BATCH_CALLS
    assert len(play([DENSE_S] * count, cancelled=BEFORE_TRIAL)) == count - 1

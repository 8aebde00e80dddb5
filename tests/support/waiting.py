"""Waiting for a condition in real time. Simulations wait on their own clock."""

import asyncio
import time
from collections.abc import Callable
from inspect import isawaitable
from typing import Any, TypeVar

T = TypeVar("T")


def wait_until(
    condition: Callable[[], T],
    timeout_s: float = 90,
    what: str = "the condition",
    every_s: float = 0.05,
) -> T:
    """Poll until `condition` is true and return its value; fails the test after `timeout_s`."""
    deadline = time.monotonic() + timeout_s
    while not (value := condition()):
        if time.monotonic() > deadline:
            raise AssertionError(f"not within {timeout_s} s: {what}")
        time.sleep(every_s)
    return value


async def until(
    condition: Callable[[], Any], timeout_s: float = 90, what: str = "the condition"
) -> Any:
    """As `wait_until`, on an event loop. The condition may return an awaitable.

    It looks again in the next turn of the loop, and then less and less often, down to every 50 ms.
    """
    now = asyncio.get_running_loop().time
    deadline, pause_s = now() + timeout_s, 0.0
    while not (value := await found if isawaitable(found := condition()) else found):
        if now() > deadline:
            raise AssertionError(f"not within {timeout_s} s: {what}")
        await asyncio.sleep(pause_s)
        pause_s = min(pause_s + 0.0005, 0.05)
    return value

"""Reading whole ranges of the engine in steps that hold up no request: for copies, digests and counts.

A step runs in a thread, so that the loop never waits for the disk. A thread that computes still takes the
interpreter's lock from the loop, so steps are short, run one at a time, and take the scheduler's turns.
"""

import asyncio
from collections.abc import AsyncIterator, Iterable, Iterator
from contextlib import closing
from typing import TypeVar

from runtime.jobs.scheduler import Scheduler
from storagenode.engines.engine import Range, View

_Result = TypeVar("_Result")


class PacedReads:
    """One kind of background reading on a node."""

    def __init__(self, jobs: Scheduler) -> None:
        self._jobs = jobs
        self._one_at_a_time = asyncio.Lock()

    async def run(
        self, steps: Iterator[_Result], *, comes_first: bool = False
    ) -> AsyncIterator[_Result]:
        """Yield the results of `steps`, each computed in a thread. None of them may be None.

        Reading that `comes_first` restores a replica, and gives way to nobody.
        """
        while True:
            async with self._one_at_a_time, self._jobs.step(comes_first=comes_first):
                result = await asyncio.to_thread(next, steps, None)
            if result is None:
                return
            yield result


def ranges_from(key: bytes, ranges: Iterable[Range]) -> list[Range]:
    """Return what is left of some ranges from a key on."""
    return [(max(start, key), end) for start, end in ranges if key < end]


def slices(
    view: View, ranges: Iterable[tuple[bytes, bytes]], records_max: int, bytes_max: int
) -> Iterator[tuple[list[tuple[bytes, bytes]], int]]:
    """Yield the records of these ranges in lists, each with the bytes of its keys and values.

    A list ends at either limit, or where the cursor pauses among deleted keys, so it may be empty.
    """
    records: list[tuple[bytes, bytes]] = []
    size = 0
    for start, end in ranges:
        with closing(view.walk(start, end)) as cursor:
            while True:
                taken = cursor.take(records_max - len(records), bytes_max - size)
                records += taken.records
                size += taken.size
                if taken.is_last:
                    break
                yield records, size
                records, size = [], 0
    yield records, size

"""Finds the parts of a LevelDB store that deleted records fill.

LevelDB compacts only where much is written, so the space of deleted records may never come back by itself. Here a
sample of each segment is read, and its live bytes are compared with the disk that LevelDB reports for it.
"""

import asyncio
from collections.abc import Callable
from contextlib import closing
from typing import Final

from storagenode.engines.engine import Range, Store

POLL_S: Final = 10.0
DELETIONS_MIN: Final = 2000
"""Deletions after which the store is sampled, once a poll finds fewer than `QUIET_DELETIONS` new ones."""
QUIET_DELETIONS: Final = 500
BUSY_POLLS: Final = 30
"""While deletions go on, the store is sampled after this many polls."""
SAMPLE_BYTES: Final = 128 << 10
GARBAGE_SHARE: Final = 0.25
"""The share of garbage from which a segment is compacted."""
GARBAGE_BYTES_MIN: Final = 8 << 20
"""Less garbage than this, in the whole store, is left alone."""
REST_FACTOR: Final = 10
"""The pause after sampling, as a multiple of its duration."""

_ALL: Final = (b"", b"\xff")


async def collect_garbage(
    store: Store, deletions: Callable[[], int], erasing: asyncio.Lock
) -> None:
    """Compact what `wasteful_ranges` finds, after the start and after many deletions, until cancelled.

    LevelDB logs the bounds of a compaction. So `erasing` is held from their choice on, or a key that has just been
    erased from that log could return.
    """
    now = asyncio.get_running_loop().time
    sampled, polled, polls = -DELETIONS_MIN, 0, 0
    while True:
        await asyncio.sleep(POLL_S)
        count = deletions()
        is_quiet, polled, polls = count - polled < QUIET_DELETIONS, count, polls + 1
        if count - sampled < DELETIONS_MIN or not (is_quiet or polls >= BUSY_POLLS):
            continue
        sampled, polls = count, 0
        async with erasing:
            began = now()
            ranges = await asyncio.to_thread(wasteful_ranges, store)
            rest_s = REST_FACTOR * (now() - began)
            for start, end in ranges:
                # Probe: a range of LevelDB is compacted for its garbage.
                await store.compact(start, end)
        await asyncio.sleep(rest_s)


def wasteful_ranges(store: Store) -> list[Range]:
    """Return the ranges that are worth compacting. Blocks; call it off the loop."""
    ranges: list[Range] = []
    garbage = 0.0
    for start, end in store.segments(*_ALL):
        if (share := _garbage_share(store, start, end)) >= GARBAGE_SHARE:
            garbage += share * store.approximate_size_bytes(start, end)
            ranges.append((ranges.pop()[0] if ranges and ranges[-1][1] == start else start, end))
    return ranges if garbage >= GARBAGE_BYTES_MIN else []


def _garbage_share(store: Store, start: bytes, end: bytes) -> float:
    live = 0
    with closing(store.snapshot()) as snapshot, closing(snapshot.sizes(start, end)) as cursor:
        for key, length in cursor:
            if live >= SAMPLE_BYTES:
                end = key
                break
            if length is not None:
                live += len(key) + length
    size = store.approximate_size_bytes(start, end)
    return 1 - live / size if size else 0.0

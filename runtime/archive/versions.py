"""Reads the versions of one item from the segments of its partition, the newest first.

Segments have no index by key, so all segments of the partition are read for the time in question. A page therefore
covers as much time as can be read quickly. Pages meet at a time, so each version is in exactly one of them.
"""

import asyncio
from collections import deque
from collections.abc import Callable
from itertools import accumulate
from typing import Final, NamedTuple

from runtime.archive.chains import Chain, Slice
from runtime.archive.formats import BaseName, Piece
from runtime.archive.reading import SEGMENTS_AT_ONCE, PlanReader
from runtime.objects.store import ObjectStore

PAGE_VERSIONS: Final = 100
PAGE_BYTES: Final = 1 << 20
"""A page ends once it has this many versions or bytes. It can have more, by those of one segment."""
PAGE_S: Final = 3.0
"""A page also ends after reading for this long, so that the caller can show progress."""
SLICES_MAX: Final = 20_000
"""Maximum names of segments in memory; a page ends there. It is more than a day's at the default interval."""


class Version(NamedTuple):
    """An item after a write, with the write's time. `body` is None if it deleted the item.

    It `is_foreign` if another region made it.
    """

    body: bytes | None
    time_us: int
    is_foreign: bool = False


class Versions(NamedTuple):
    """All versions that are later than `from_us` and no later than the time asked for, the newest first."""

    versions: list[Version]
    from_us: int


async def read_versions(
    store: ObjectStore,
    reader: PlanReader,
    piece: Piece,
    key: bytes,
    period: tuple[int, int],
    on_loss: Callable[[str], None],
    now: Callable[[], float],
) -> Versions:
    """Return the newest versions of an item in a period (since, until]. Their `from_us` is before its end.

    Args:
        store: The backup store.
        reader: The reader of the plan for the period's end. Its base copies are earlier than that.
        piece: The piece of that plan that has the item.
        key: The item's keyspace key.
        period: Its start and its end.
        on_loss: Called for missing segments; it must raise.
        now: Monotonic seconds.
    """
    since_us, until_us = period
    base = BaseName.of(piece.base)
    assert base is not None, "a piece begins with a base copy"
    # Earlier changes may lie before the base copy. The next page finds them, from an older one.
    from_us = max(since_us, base.time_us)
    slices: deque[Slice] = deque()
    for run in piece.runs:
        async for each in Chain(run, piece.start, piece.end, until_us, on_loss).slices(store):
            if each.name.last_us > from_us:
                slices.append(each)
                if len(slices) > SLICES_MAX and slices[0].name.last_us < until_us:
                    from_us = max(from_us, slices.popleft().name.last_us)
    # Times in a feed do not always rise. With `n` slices unread, all changes after `unread_us[n]` have been seen.
    unread_us = list(accumulate((each.name.last_us for each in slices), max, initial=from_us))
    found: list[Version] = []
    size, deadline = 0, now() + PAGE_S
    while slices:
        batch = [slices.pop() for _ in range(min(SEGMENTS_AT_ONCE, len(slices)))]
        read = await asyncio.gather(*(reader.changes(piece, [each]) for each in batch))
        for place, changes in enumerate(read, 1):
            for changed, body, time_us, _, region, _ in reversed(changes):
                if changed == key and time_us <= until_us:
                    found.append(Version(body, time_us, region is not None))
                    size += len(body or b"")
            cut_us = unread_us[len(slices) + len(batch) - place]
            is_full = len(found) >= PAGE_VERSIONS or size >= PAGE_BYTES or now() >= deadline
            if is_full and cut_us < until_us:
                return Versions([each for each in found if each.time_us > cut_us], cut_us)
    return Versions([each for each in found if each.time_us > from_us], from_us)

"""Chooses labels: the numbers that keep the buckets of one head in the order of their keys.

A new bucket gets a label between those of its neighbours. Where none is left, the labels around that place are
spread out again, which moves their records. This is the list labelling of Dietz and Sleator: a window grows until
its gaps would be as wide as it has buckets. So in any order of insertion, a division moves O(log n) buckets on
average, and in the usual orders none.
"""

from collections.abc import Callable
from typing import Final

from storagenode.engines.hidden.formats import FIRST, LABEL_BYTES

LOWEST: Final = 1 << 8 * (LABEL_BYTES - 1)
LIMIT: Final = 1 << 8 * LABEL_BYTES
SLACK: Final = 1 << 24
"""A spread leaves gaps of at least this many labels for each bucket of its window."""


def _bounds(before: bytes | None, after: bytes | None) -> tuple[int, int]:
    low = max(int.from_bytes(before or FIRST), LOWEST - 1)
    return low, LIMIT if after is None else int.from_bytes(after)


def between(before: bytes | None, after: bytes | None, count: int, trend: int = 0) -> list[bytes]:
    """Return `count` ascending labels between two others, or none if there is no room. None is the head's end.

    With a `trend` of 1, the writer ascends, and nearly all of the room is left above them; with -1, below them.
    """
    low, high = _bounds(before, after)
    step = (high - low) // (count + 1)
    if step <= 0:
        return []
    if trend:
        step = min(step, 1 << (high - low).bit_length() * 2 // 3)
    first = high - count * step if trend < 0 else low + step
    return [(first + at * step).to_bytes(LABEL_BYTES) for at in range(count)]


def spread(
    label: bytes, beside: Callable[[bytes, bool], bytes | None]
) -> list[tuple[bytes, bytes]]:
    """Return old and new labels that make room around a bucket, in an order in which no move passes a bucket.

    `beside` returns the label after a label or, if its second argument is true, before it.
    """
    lower, upper = (
        [beside(label, True)],
        [beside(label, False)],
    )  # each ends with the window's bound
    wanted = 1
    while True:
        for side, is_lower in ((lower, True), (upper, False)):
            while len(side) <= wanted and (last := side[-1]) is not None:
                side.append(beside(last, is_lower))
        window = [each for each in (*lower[-2::-1], label, *upper[:-1]) if each and each != FIRST]
        low, high = _bounds(lower[-1], upper[-1])
        if high - low >= SLACK * (len(window) + 1) ** 2 or not (lower[-1] or upper[-1]):
            break
        wanted *= 2
    moves = list(zip(window, between(lower[-1], upper[-1], len(window)), strict=True))
    down = [(old, new) for old, new in moves if new < old]
    return down + [(old, new) for old, new in reversed(moves) if new > old]

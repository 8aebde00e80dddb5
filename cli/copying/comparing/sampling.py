"""Chooses a sample of a table: segments of a scan, at random. DynamoDB's API has no other way to a random item."""

import math
from collections.abc import Callable, Iterator
from typing import Final

SEGMENT_ITEMS: Final = 20
"""The items that a segment should have. Fewer would spread the sample better, and need more requests."""
SEGMENT_ITEMS_MAX: Final = 100
"""The items that are taken from one segment, which may hold a large item collection or uncounted items."""
SEGMENTS_MAX: Final = 1_000_000
"""The most that Scan takes."""


def segment_count(item_count: int, wanted: int, uniform: Callable[[float, float], float]) -> int:
    """Return into how many segments a table with about `item_count` items is cut, for a sample of `wanted`.

    AWS counts items only every six hours, so the count may be far too low. The number is partly random, so that
    segments which are not read to their end begin at other items in each run.
    """
    segments = min(max(item_count, wanted) / SEGMENT_ITEMS, SEGMENTS_MAX)
    return math.ceil(segments * uniform(0.5, 1.0))


def shuffled(count: int, uniform: Callable[[float, float], float]) -> Iterator[int]:
    """Yield each number below `count` once, spread over the range from a random start, in constant memory."""
    start = int(uniform(0, count))
    # Steps of about the golden ratio spread most evenly. One without a common divisor reaches every number.
    step = int(count * uniform(0.60, 0.64)) + 1
    while math.gcd(step, count) > 1:
        step += 1
    return ((start + number * step) % count for number in range(count))

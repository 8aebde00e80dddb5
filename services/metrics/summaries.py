"""All values of a period in a few numbers. Summaries merge by adding, in any order.

Percentiles come from buckets whose bounds grow by 4 %, so they are off by 2 % at most (Masson and others,
"DDSketch", 2019). Count, sum, minimum and maximum are exact.
"""

from bisect import bisect_right
from collections.abc import Iterable, Mapping, Sequence
from math import ceil, fsum, log
from typing import Final

import msgspec

GROWTH: Final = 1.04
"""The ratio of bucket bounds: bucket n is (GROWTH ** (n - 1), GROWTH ** n]. Buckets are stored: never change it.
"""
ZERO_BUCKET: Final = -32_768

_LOG_GROWTH: Final = log(GROWTH)


class Summary(msgspec.Struct, array_like=True, frozen=True, omit_defaults=True, gc=False):
    """The statistics of one or more values.

    Attributes:
        count: How many values there were.
        sum: Their sum.
        minimum: The smallest.
        maximum: The largest.
        buckets: Counts by bucket. None if all values are equal, one is negative, or they are not known.
    """

    count: float
    sum: float
    minimum: float
    maximum: float
    buckets: dict[int, float] | None = None

    @staticmethod
    def of(values: Sequence[float], counts: Sequence[float] | None = None) -> "Summary":
        """Summarise finite values; each occurred as often as `counts` says, or once."""
        if counts is None:
            return _of_ordered(sorted(values))
        pairs = zip(values, counts, strict=True)
        return merged(Summary(count, value * count, value, value) for value, count in pairs)

    def distribution(self) -> list[tuple[float, float]] | None:
        """Values with their counts, ascending; None where there are no percentiles."""
        if self.minimum == self.maximum:
            return [(self.minimum, self.count)] if self.minimum >= 0 else None
        if self.buckets is None:
            return None
        return [
            (min(max(_middle(bucket), self.minimum), self.maximum), count)
            for bucket, count in sorted(self.buckets.items())
        ]

    def percentile(self, percent: float) -> float | None:
        """Return a percentile (0 to 100) of the values, or None if there is no `distribution`."""
        distribution = self.distribution()
        if distribution is None:
            return None
        if percent <= 0:
            return self.minimum
        if percent >= 100:
            return self.maximum
        left = self.count * percent / 100
        for value, count in distribution:
            left -= count
            if left <= 1e-9:
                return value
        return self.maximum


ZERO: Final = Summary(1, 0, 0, 0)


def single(value: float, count: float = 1) -> Summary:
    """Summarise one value that occurred `count` times."""
    return Summary(count, value * count, value, value)


def merged(summaries: Iterable[Summary], *, with_buckets: bool = True) -> Summary:
    """One summary of all their values. Raises `ValueError` if there is none."""
    parts = list(summaries)
    if len(parts) == 1:
        return parts[0]
    minimum = min(part.minimum for part in parts)
    maximum = max(part.maximum for part in parts)
    return Summary(
        _total(part.count for part in parts),
        _total(part.sum for part in parts),
        minimum,
        maximum,
        _merged_buckets(parts) if with_buckets and 0 <= minimum < maximum else None,
    )


def _total(values: Iterable[float]) -> float:
    """Sum values. A whole sum stays an integer, which is stored in fewer bytes."""
    total = fsum(values)
    return int(total) if total.is_integer() and abs(total) < 1 << 53 else total


def _merged_buckets(parts: Iterable[Summary]) -> dict[int, float] | None:
    found: dict[int, float] = {}
    for part in parts:
        buckets: Mapping[int, float] | None = part.buckets
        if part.minimum == part.maximum:
            buckets = {_bucket_of(part.minimum): part.count}
        if buckets is None:
            return None
        for bucket, count in buckets.items():
            found[bucket] = found.get(bucket, 0) + count
    return found


def _of_ordered(values: Sequence[float]) -> Summary:
    """Summarise sorted values in one step for each bucket, not for each value."""
    minimum, maximum = values[0], values[-1]
    buckets: dict[int, float] | None = None
    if 0 <= minimum < maximum:
        buckets, at = {}, 0
        while at < len(values):
            bucket = _bucket_of(values[at])
            bound = 0.0 if bucket == ZERO_BUCKET else GROWTH**bucket
            behind = bisect_right(values, bound, at + 1)
            buckets[bucket] = buckets.get(bucket, 0) + behind - at
            at = behind
    return Summary(len(values), _total(values), minimum, maximum, buckets)


def _bucket_of(value: float) -> int:
    return ceil(log(value) / _LOG_GROWTH) if value > 0 else ZERO_BUCKET


def _middle(bucket: int) -> float:
    return 0.0 if bucket == ZERO_BUCKET else 2 * GROWTH**bucket / (GROWTH + 1)

"""The statistics that a client can ask of a period's values, and the periods themselves.

Source: "CloudWatch statistics definitions" in the user guide. Extended statistics come from a summary's buckets, so
they see each value as up to 2 % larger or smaller than it was.
"""

import re
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from math import fsum, inf
from typing import Final, NamedTuple, TypeAlias

from services.metrics.series import DAY_S, HOUR_S, MINUTE_S
from services.metrics.summaries import Summary

Statistic: TypeAlias = Callable[[Summary], float | None]
"""A function that computes a statistic of a summary, or returns None if the values do not have it."""

SHORT_PERIODS_S: Final = (1, 5, 10, 20, 30)

PLAIN: Final[dict[str, Statistic]] = {
    "SampleCount": lambda summary: summary.count,
    "Average": lambda summary: summary.sum / summary.count if summary.count else None,
    "Sum": lambda summary: summary.sum,
    "Minimum": lambda summary: summary.minimum,
    "Maximum": lambda summary: summary.maximum,
}

_NUMBER: Final = r"(?:[0-9]{1,20}(?:\.[0-9]{1,10})?|\.[0-9]{1,10})"
_FLAGS: Final = re.IGNORECASE | re.ASCII
_UP_TO: Final = re.compile(rf"(p|tm|tc|ts|wm)({_NUMBER})", _FLAGS)
_OF_SHARES: Final = re.compile(rf"(tm|tc|ts|wm)\((?:({_NUMBER})%)?:(?:({_NUMBER})%)?\)", _FLAGS)
_OF_VALUES: Final = re.compile(rf"(tm|tc|ts|wm|pr)\(({_NUMBER})?:({_NUMBER})?\)", _FLAGS)

_Distribution: TypeAlias = Sequence[tuple[float, float]]


class _Range(NamedTuple):
    """The values above `low` and up to `high`; both are percentiles if it `is_relative`."""

    low: float
    high: float
    is_relative: bool


def parse_statistic(name: str) -> Statistic | None:
    """Return the statistic of this name, plain or extended; None if there is none."""
    return PLAIN.get(name) or parse_extended(name)


def parse_extended(name: str) -> Statistic | None:
    """Return a statistic such as `p99.9`, `tm90`, `TM(5%:95%)`, `PR(:300)` or `IQM`; None if there is none."""
    if name.lower() == "iqm":
        return partial(_trimmed, "tm", _Range(25, 75, True))
    if found := _UP_TO.fullmatch(name):
        if found[1].lower() == "p":
            percent = float(found[2])
            return partial(Summary.percentile, percent=percent) if percent <= 100 else None
        bounds = _Range(0, float(found[2]), True)
    elif found := _OF_SHARES.fullmatch(name):
        bounds = _Range(float(found[2] or 0), float(found[3] or 100), True)
    elif found := _OF_VALUES.fullmatch(name):
        bounds = _Range(float(found[2] or -inf), float(found[3] or inf), False)
    else:
        return None
    if "(:)" in name or bounds.low >= bounds.high or (bounds.is_relative and bounds.high > 100):
        return None
    return partial(_trimmed, found[1].lower(), bounds)


def _trimmed(kind: str, bounds: _Range, summary: Summary) -> float | None:
    distribution = summary.distribution()
    if distribution is None or not summary.count:
        return None
    low, high, is_relative = bounds
    if is_relative:
        below, above = summary.count * low / 100, summary.count * (100 - high) / 100
        inside = list(_between_ranks(distribution, below, summary.count - above))
        if not inside:
            return None
        low, high = inside[0][0], inside[-1][0]
    else:
        inside = [each for each in distribution if low < each[0] <= high]
    if kind == "wm":
        clamped = (min(max(value, low), high) * count for value, count in distribution)
        return fsum(clamped) / summary.count
    count = fsum(count for _, count in inside)
    total = fsum(value * count for value, count in inside)
    if kind == "tm":
        return total / count if count else None
    return {"tc": count, "ts": total, "pr": 100 * count / summary.count}[kind]


def _between_ranks(
    distribution: _Distribution, first: float, end: float
) -> Iterator[tuple[float, float]]:
    rank = 0.0
    for value, count in distribution:
        share = min(rank + count, end) - max(rank, first)
        if share > 0:
            yield value, share
        rank += count


def period_fault(parameter: str, period_s: int) -> str:
    """Return why the service refuses a positive period; empty if it does not."""
    if period_s < MINUTE_S and period_s not in SHORT_PERIODS_S:
        return f"The parameter {parameter} must be a value in the set [ 1, 5, 10, 20, 30 ]."
    if period_s > MINUTE_S and period_s % MINUTE_S:
        return f"The parameter {parameter} must be a multiple of 60."
    return ""


def rounded_by_age(start_s: float, now_s: float) -> float:
    """Round a start down as the service does: to 5 minutes if it is 15 days ago, to the hour after 63 days."""
    age_days = (now_s - start_s) / DAY_S
    if age_days < 15:
        return start_s
    return start_s - start_s % (5 * MINUTE_S if age_days < 63 else HOUR_S)


def periods_of(start_s: float, end_s: float, period_s: int) -> range:
    """Return the first Unix second of each period. They begin at the start's minute, or at a short period in it."""
    return range(int(start_s - start_s % min(period_s, MINUTE_S)), -int(-end_s // 1), period_s)

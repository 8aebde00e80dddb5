"""Plays minutes of traffic through the rules by which the cluster itself scales and throttles.

Auto scaling sees only what was served, so a throttled table climbs in steps, as a real one does. A change takes
effect in the next minute.
"""

from collections.abc import Generator, Sequence
from dataclasses import dataclass, field, replace
from math import ceil
from typing import Final, TypeAlias

import msgspec

from catalog.scaling.targets import Policy, ScalableTarget, Tracking
from catalog.tables.table_descriptions import decreases_today
from catalog.tables.throughput_changes import next_decrease_ms
from catalog.throughput.allowances import BURST_S
from datamodel.items.global_indexes import GlobalIndex
from datamodel.limits import TABLE_CAPACITY_UNITS_MAX
from services.scaling.tracking import MINUTES_IN, POINTS_IN, decide

TARGET_PERCENT: Final = 70.0
USUAL_SCALING: Final = ScalableTarget(
    "", "", "", 1, TABLE_CAPACITY_UNITS_MAX, 0, policy=Policy("", Tracking(TARGET_PERCENT), 0)
)

_MINUTE_MS: Final = 60_000
_BURST_MINUTES: Final = BURST_S / 60

Capacity: TypeAlias = int | ScalableTarget
"""Fixed units, or a target that has a policy."""


@dataclass(slots=True)
class Replayed:
    """The result of replaying the reads or the writes of a table or index.

    Attributes:
        units: The capacity in each minute.
        throttled: The numbers of the minutes that wanted more than capacity and burst together.
    """

    units: list[int] = field(default_factory=list)
    throttled: list[int] = field(default_factory=list)


def replay(sides: Sequence[tuple[Sequence[float], Capacity]], start_s: int) -> list[Replayed]:
    """Replay the reads and the writes of one table or index, which share its decreases of a day.

    Args:
        sides: For each, the units per second in every minute, and its capacity.
        start_s: The first Unix second of the first minute.
    """
    results = [Replayed() for _ in sides]
    runs = [
        _run(*side, start_s * 1000, result) for side, result in zip(sides, results, strict=True)
    ]
    wishes = {run: at_ms for run in runs if (at_ms := next(run, None)) is not None}
    part = GlobalIndex("", 0, ())
    while wishes:
        run = min(wishes, key=wishes.__getitem__)
        at_ms = wishes[run]
        allowed_ms = next_decrease_ms(part, at_ms)
        if allowed_ms <= at_ms:
            part = replace(part, decreased_ms=at_ms, decreases=decreases_today(part, at_ms) + 1)
        try:
            wishes[run] = run.send(allowed_ms)
        except StopIteration:
            del wishes[run]
    return results


def _run(
    rates: Sequence[float], capacity: Capacity, start_ms: int, result: Replayed
) -> Generator[int, int, None]:
    """Fill `result`. Yields the time of each wanted decrease, and is sent the earliest time that allows one."""
    if isinstance(capacity, int):
        result.units = [capacity] * len(rates)
        if max(rates, default=0) > capacity:
            result.throttled = _throttled(rates, capacity)
        return
    target = msgspec.structs.replace(capacity, scaled_out_ms=None, scaled_in_ms=None)
    assert target.policy is not None
    high = target.policy.tracking.target / 100
    low = high - POINTS_IN / 100
    units = ceil(round(max(rates[:MINUTES_IN], default=0) / high, 6))
    units = min(max(units, target.min_capacity), target.max_capacity)
    if not any(rates):
        result.units = [units] * len(rates)
        return
    served = list(rates)
    # `decide` is too slow to call every minute. It is called whenever one of its alarms can fire.
    above, below, burst_max = _marks(units, high, low)
    burst, before = burst_max, 0.0
    may_fall_at, used_at = MINUTES_IN - 1, -MINUTES_IN
    for minute, rate in enumerate(rates):
        burst += units - rate
        if burst > burst_max:
            burst = burst_max
        elif burst < 0:
            rate = served[minute] = rate + burst
            burst = 0
            result.throttled.append(minute)
        if rate:
            used_at = minute
        is_high, before = rate > above and before > above, rate
        if rate > below:
            if may_fall_at < minute + MINUTES_IN:
                may_fall_at = minute + MINUTES_IN
            if not is_high or units >= target.max_capacity:
                continue
        elif minute < may_fall_at or minute - used_at >= MINUTES_IN or units <= target.min_capacity:
            continue
        now_ms = start_ms + (minute + 1) * _MINUTE_MS
        newest = [each or None for each in served[max(minute + 1 - MINUTES_IN, 0) : minute + 1]]
        decision = decide(newest, units, target, now_ms)
        if decision is None or decision.not_scaled is not None:
            continue
        if decision.is_high:
            by = decision.capacity - units
            target = msgspec.structs.replace(target, scaled_out_ms=now_ms, scaled_out_by=by)
        elif (allowed_ms := (yield now_ms)) > now_ms:
            may_fall_at = (allowed_ms - start_ms) // _MINUTE_MS - 1
            continue
        else:
            target = msgspec.structs.replace(target, scaled_in_ms=now_ms)
        result.units += [units] * (minute + 1 - len(result.units))
        units = decision.capacity
        above, below, burst_max = _marks(units, high, low)
        burst, may_fall_at = min(burst, burst_max), minute + 1
    result.units += [units] * (len(rates) - len(result.units))


def _marks(units: int, high: float, low: float) -> tuple[float, float, float]:
    """The thresholds of both alarms, widened against rounding, and the most burst in units times minutes."""
    return units * high - 1e-6, units * low + 1e-6, units * _BURST_MINUTES


def _throttled(rates: Sequence[float], units: int) -> list[int]:
    burst = burst_max = units * _BURST_MINUTES
    found = []
    for minute, rate in enumerate(rates):
        burst += units - rate
        if burst > burst_max:
            burst = burst_max
        elif burst < 0:
            burst = 0
            found.append(minute)
    return found

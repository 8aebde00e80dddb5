"""Target tracking: which capacity a table or an index is to have, from what was consumed. Pure.

As DynamoDB's auto scaling does it with two alarms on the units consumed in a minute:

 - more than the target in two minutes in a row: more capacity, so much that the higher of the two would just be the
   target;
 - less than twenty percentage points under the target in fifteen minutes in a row: less capacity, by the highest of
   them.

A minute in which nothing was consumed has no figure, as in CloudWatch, and alarms go by the others. So a table that
is not used at all keeps what it has, which the developer guide says of the service too.

Source: developer guide, "Managing throughput capacity automatically with DynamoDB auto scaling"; thresholds and
periods of the alarms as recorded on the service in 2026 (DDB-TABLE-314). Which minute counts is not on record: the
service says that it scales in more slowly than out, and that the new capacity is in proportion to what was
measured.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from math import ceil
from typing import Final

from catalog.scaling.activities import AT_MAX, AT_MIN, NotScaled
from catalog.scaling.targets import ScalableTarget, Tracking
from datamodel.stored_times import is_recent

MINUTES_OUT: Final = 2
MINUTES_IN: Final = 15
POINTS_IN: Final = 20.0
"""The percentage points by which consumption must be under the target before capacity is decreased."""


@dataclass(frozen=True, slots=True)
class Decision:
    """The change of capacity that target tracking asks for.

    Attributes:
        is_high: Which alarm asks: for more, or for less.
        capacity: The new one.
        not_scaled: Why it stays as it is after all; None: it is to change.
    """

    is_high: bool
    capacity: int
    not_scaled: NotScaled | None = None


def decide(
    consumed: Sequence[float | None],
    capacity: int,
    target: ScalableTarget,
    now_ms: int,
    *,
    can_decrease: bool = True,
) -> Decision | None:
    """Decide how a target's capacity should change now; None if it should stay.

    Args:
        consumed: Units per second, on average, in each of the last whole minutes, the newest last; None for a
            minute in which nothing was consumed or that nobody measured.
        capacity: Provisioned units.
        target: The target with its bounds, its policy and when that last acted.
        now_ms: Unix milliseconds.
        can_decrease: Whether DynamoDB would take a decrease now: it allows a few a day, then one an hour.
    """
    policy = target.policy
    if policy is None:
        return None
    tracking = policy.tracking
    if is_above(consumed, capacity, tracking):
        highest = max(each for each in consumed[-MINUTES_OUT:] if each is not None)
        return _scale_out(_fitting(highest, tracking), capacity, target, tracking, now_ms)
    if is_below(consumed, capacity, tracking) and not tracking.disable_scale_in:
        highest = max(each for each in consumed[-MINUTES_IN:] if each is not None)
        return _scale_in(
            _fitting(highest, tracking), capacity, target, tracking, now_ms, can_decrease
        )
    return None


def decide_on_alarm(
    highest: float,
    capacity: int,
    target: ScalableTarget,
    now_ms: int,
    *,
    is_high: bool,
    can_decrease: bool,
) -> Decision | None:
    """What is to be done for an alarm that asks for more capacity (`is_high`) or for less; None: nothing.

    The alarm has done the waiting. `highest` is in units per second; the rest is as for `decide`.
    """
    if target.policy is None or highest <= 0:
        return None
    tracking = target.policy.tracking
    wanted = _fitting(highest, tracking)
    if is_high and wanted > capacity:
        return _scale_out(wanted, capacity, target, tracking, now_ms)
    if not is_high and wanted < capacity and not tracking.disable_scale_in:
        return _scale_in(wanted, capacity, target, tracking, now_ms, can_decrease)
    return None


def is_above(consumed: Sequence[float | None], capacity: int, tracking: Tracking) -> bool:
    """Whether consumption has been above the target for long enough."""
    newest = consumed[-MINUTES_OUT:]
    limit = capacity * tracking.target / 100
    return len(newest) == MINUTES_OUT and all(each is not None and each > limit for each in newest)


def is_below(consumed: Sequence[float | None], capacity: int, tracking: Tracking) -> bool:
    """Whether consumption has been well under the target for long enough."""
    newest = consumed[-MINUTES_IN:]
    limit = capacity * (tracking.target - POINTS_IN) / 100
    figures = [each for each in newest if each is not None]
    return len(newest) == MINUTES_IN and bool(figures) and all(each < limit for each in figures)


def _fitting(consumed: float, tracking: Tracking) -> int:
    """Return the capacity at which `consumed` is the policy's target utilisation."""
    return max(ceil(round(consumed * 100 / tracking.target, 6)), 1)


def _scale_out(
    wanted: int, capacity: int, target: ScalableTarget, tracking: Tracking, now_ms: int
) -> Decision | None:
    if target.suspended.scale_out:
        return None
    bounded = min(wanted, target.max_capacity)
    is_cooling = _is_cooling(target.scaled_out_ms, tracking.scale_out_cooldown_s, now_ms)
    if is_cooling and bounded - capacity <= target.scaled_out_by:
        return None
    if bounded <= capacity:
        reason = NotScaled(AT_MAX, capacity, target.max_capacity)
        return Decision(True, capacity, reason)
    return Decision(True, max(bounded, target.min_capacity))


def _scale_in(
    wanted: int,
    capacity: int,
    target: ScalableTarget,
    tracking: Tracking,
    now_ms: int,
    can_decrease: bool,
) -> Decision | None:
    if target.suspended.scale_in or _is_cooling(
        target.scaled_in_ms, tracking.scale_in_cooldown_s, now_ms
    ):
        return None
    bounded = max(wanted, target.min_capacity)
    if bounded >= capacity:
        reason = NotScaled(AT_MIN, capacity, target.min_capacity)
        return Decision(False, capacity, reason)
    if not can_decrease:
        return None
    return Decision(False, min(bounded, target.max_capacity))


def _is_cooling(last_ms: int | None, cooldown_s: int | None, now_ms: int) -> bool:
    """Whether the last change is too recent. A policy for DynamoDB that names no cooldown has none."""
    return last_ms is not None and is_recent(last_ms, now_ms, (cooldown_s or 0) * 1000)

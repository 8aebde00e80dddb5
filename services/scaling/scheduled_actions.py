"""Scheduled actions: what PutScheduledAction takes, how an action is shown, and which ones are due. Pure.

Source: texts and rules as recorded on the service in 2026.
"""

from collections.abc import Iterable
from typing import Any, Final
from uuid import UUID

import msgspec

from catalog.scaling.targets import INVERTED, NAMESPACE, Bounds, ScalableTarget, ScheduledAction
from services.scaling.faults import InvalidRequest, LimitExceeded, ObjectNotFound
from services.scaling.registration import check_bounds
from services.scaling.requests import CapacityBounds, DeleteScheduledAction, PutScheduledAction
from services.scaling.schedules import UTC_ZONE, last_time, parse_schedule, parse_timezone

ACTIONS_MAX: Final = 200
"""Maximum scheduled actions of one target."""


def put_action(request: PutScheduledAction, target: ScalableTarget, now_ms: int) -> ScalableTarget:
    """The target with the action that a request puts or changes.

    A change keeps schedule and time zone that it does not name, replaces the action as a whole, and takes away
    times of start and end that it does not name.

    Raises:
        InvalidRequest: It breaks a rule.
        LimitExceeded: There are too many.
    """
    known = target.actions.get(request.ScheduledActionName)
    schedule, timezone = request.Schedule, request.Timezone
    if known is not None:
        schedule = known.schedule if schedule is None else schedule
        timezone = known.timezone if timezone is None else timezone
    if schedule is None:
        raise InvalidRequest("Schedule must be set")
    parse_schedule(schedule)
    if timezone is not None:
        parse_timezone(timezone)
    start_ms, end_ms = _ms(request.StartTime), _ms(request.EndTime)
    if start_ms is not None and end_ms is not None and start_ms >= end_ms:
        raise InvalidRequest("StartTime must be before EndTime")
    if known is None and len(target.actions) >= ACTIONS_MAX:
        raise LimitExceeded(
            f"There is a limit of {ACTIONS_MAX} scheduled actions per scalable target"
        )
    bounds = None if known is None else known.bounds
    if request.ScalableTargetAction is not None:
        bounds = _bounds(request.ScalableTargetAction)
    action = ScheduledAction(
        request.ScheduledActionName,
        schedule,
        now_ms if known is None else known.created_ms,
        now_ms,
        timezone,
        start_ms,
        end_ms,
        bounds,
    )
    return msgspec.structs.replace(target, actions={**target.actions, action.name: action})


def _ms(seconds: float | None) -> int | None:
    """Convert seconds to milliseconds, clamped to the years that a date can have."""
    return None if seconds is None else int(min(max(seconds, 0.0), _FAR_S) * 1000)


_FAR_S: Final = 253_402_300_799.0
"""The end of the year 9999."""


def _bounds(asked: CapacityBounds) -> Bounds | None:
    lowest, highest = asked.MinCapacity, asked.MaxCapacity
    if lowest is None and highest is None:
        return None
    check_bounds(1 if lowest is None else lowest, _HIGHEST if highest is None else highest)
    return Bounds(lowest, highest)


_HIGHEST: Final = 2**31 - 1


def delete_action(request: DeleteScheduledAction, target: ScalableTarget) -> ScalableTarget:
    """The target without the action that a request names.

    Raises:
        ObjectNotFound: There is no such action.
    """
    if request.ScheduledActionName not in target.actions:
        raise ObjectNotFound(
            f"No scheduled action found for service namespace: {NAMESPACE}, "
            f"scalable target ID: {UUID(target.uid)}, "
            f"scheduled action name: {request.ScheduledActionName}"
        )
    left = {k: v for k, v in target.actions.items() if k != request.ScheduledActionName}
    return msgspec.structs.replace(target, actions=left)


def shown(
    target: ScalableTarget, action: ScheduledAction, region: str, account_id: str
) -> dict[str, Any]:
    """An action as answers show it."""
    answer: dict[str, Any] = {
        "ScheduledActionName": action.name,
        "ScheduledActionARN": target.part_arn(region, account_id, "scheduledAction", action.name),
        "ServiceNamespace": NAMESPACE,
        "Schedule": action.schedule,
        "ResourceId": target.resource_id,
        "ScalableDimension": target.dimension,
        "CreationTime": action.created_ms / 1000,
    }
    if action.timezone is not None:
        answer["Timezone"] = action.timezone
    if action.start_ms is not None:
        answer["StartTime"] = action.start_ms / 1000
    if action.end_ms is not None:
        answer["EndTime"] = action.end_ms / 1000
    if action.bounds is not None:
        bounds = (
            ("MinCapacity", action.bounds.min_capacity),
            ("MaxCapacity", action.bounds.max_capacity),
        )
        answer["ScalableTargetAction"] = {k: v for k, v in bounds if v is not None}
    return answer


# --- their times -----------------------------------------------------------------------------------------


def due_actions(
    target: ScalableTarget, looked_ms: int, now_ms: int
) -> list[tuple[int, ScheduledAction]]:
    """Return the actions that fell due since the last check, each with its latest due time, in that order.

    Args:
        target: The target with its actions.
        looked_ms: The time up to which it was last checked; 0 if never.
        now_ms: Unix milliseconds.
    """
    found = []
    for action in target.actions.values():
        after_ms = max(action.after_ms, looked_ms)
        if action.start_ms is not None:
            after_ms = max(after_ms, action.start_ms - 1)
        until_ms = now_ms if action.end_ms is None else min(now_ms, action.end_ms)
        if action.bounds is None or until_ms <= after_ms:
            continue
        zone = UTC_ZONE if action.timezone is None else parse_timezone(action.timezone)
        begin_ms = action.created_ms if action.start_ms is None else action.start_ms
        at_ms = last_time(parse_schedule(action.schedule), zone, begin_ms, after_ms, until_ms)
        if at_ms is not None:
            found.append((at_ms, action))
    return sorted(found, key=lambda each: (each[0], each[1].name))


def act(
    target: ScalableTarget, due: Iterable[tuple[int, ScheduledAction]], now_ms: int
) -> tuple[ScalableTarget, list[tuple[ScheduledAction, str]]]:
    """Let actions set the target's bounds, one after the other.

    Returns:
        The target, and the actions, each with why its bounds were not taken (empty if they were).
    """
    done = []
    for _, action in due:
        bounds = action.bounds
        assert bounds is not None, "only such actions are due"
        lowest = target.min_capacity if bounds.min_capacity is None else bounds.min_capacity
        highest = target.max_capacity if bounds.max_capacity is None else bounds.max_capacity
        refusal = INVERTED if highest < lowest else ""
        if not refusal:
            target = msgspec.structs.replace(
                target, min_capacity=lowest, max_capacity=highest, is_unbounded=True
            )
        later = msgspec.structs.replace(action, after_ms=now_ms)
        target = msgspec.structs.replace(target, actions={**target.actions, action.name: later})
        done.append((action, refusal))
    return target, done

"""The scaling activities of targets: the most recent changes and omissions, in the service's words.

They outlive their target, as on AWS. Pure.
"""

from collections.abc import Iterable
from typing import Any, Final, Literal, TypeAlias

import msgspec

from catalog.scaling.targets import Bounds, Place, Policy, Stored

ACTIVITIES_MAX: Final = 100
"""Maximum activities kept for one place; older ones are dropped. (The service keeps them for six weeks.)"""
KEPT_MS: Final = 42 * 86_400_000
"""Maximum age of an activity that is shown."""

Status: TypeAlias = Literal["Successful", "Failed"]
AT_MAX: Final = "AlreadyAtMaxCapacity"
AT_MIN: Final = "AlreadyAtMinCapacity"


class NotScaled(Stored, frozen=True):
    """The reason why capacity stayed as it was although a policy asked for a change."""

    code: str
    capacity: int
    bound: int


class Activity(Stored, frozen=True):
    """One scaling activity: a change, or a change that was not made."""

    uid: str
    description: str
    cause: str
    message: str
    status: Status
    started_ms: int
    ended_ms: int | None = None
    not_scaled: NotScaled | None = None


class Activities(Stored, frozen=True):
    """The scaling activities of one place, the newest first."""

    resource_id: str
    dimension: str
    newest: tuple[Activity, ...] = ()

    def plus(self, more: Iterable[Activity], now_ms: int) -> "Activities":
        """Return these activities with `more` (oldest first) added, and without those that are too old or too many.

        A change that was not made is recorded once, until something else happens or the reason changes.
        """
        newest = self.newest
        for activity in more:
            if not (newest and _says_the_same(newest[0], activity)):
                newest = (activity, *newest)
        kept = [each for each in newest[:ACTIVITIES_MAX] if each.started_ms > now_ms - KEPT_MS]
        return msgspec.structs.replace(self, newest=tuple(kept))


def _says_the_same(last: Activity, activity: Activity) -> bool:
    if activity.not_scaled is None or last.not_scaled is None:
        return False
    return activity.not_scaled.code == last.not_scaled.code


# --- causes ----------------------------------------------------------------------------------------------


def bound_cause(*, is_min: bool, capacity: int) -> str:
    """The cause text for capacity that was out of bounds when they were set."""
    return f"{'minimum' if is_min else 'maximum'} capacity was set to {capacity}"


def alarm_cause(alarm: str, policy: Policy, state: str = "ALARM") -> str:
    """The cause text for a change that an alarm triggered."""
    return f"monitor alarm {alarm} in state {state} triggered policy {policy.name}"


# --- activities ------------------------------------------------------------------------------------------


def capacity_set(uid: str, place: Place, capacity: int, cause: str, now_ms: int) -> Activity:
    """The activity for a change of a table's or an index's units."""
    what = f"set {place.side} capacity units to {capacity}."
    return Activity(
        uid,
        f"Setting {place.side} capacity units to {capacity}.",
        cause,
        f"Successfully {what} Change successfully fulfilled by dynamodb.",
        "Successful",
        now_ms,
        now_ms,
    )


def capacity_refused(
    uid: str, place: Place, capacity: int, cause: str, reason: str, now_ms: int
) -> Activity:
    """The activity for a change of units that DynamoDB refused."""
    return Activity(
        uid,
        f"Setting {place.side} capacity units to {capacity}.",
        cause,
        f"Failed to set {place.side} capacity units to {capacity}. Reason: {reason}",
        "Failed",
        now_ms,
        now_ms,
    )


def bounds_set(uid: str, action: str, bounds: Bounds, refusal: str, now_ms: int) -> Activity:
    """The activity for a scheduled action that was due.

    `refusal` says why its bounds were refused, if they were.
    """
    phrases = [
        f"{name} capacity to {capacity}"
        for name, capacity in (("min", bounds.min_capacity), ("max", bounds.max_capacity))
        if capacity is not None
    ]
    what = " and ".join(phrases)
    message = f"Failed to set {what}. Reason: {refusal}" if refusal else f"Successfully set {what}"
    return Activity(
        uid,
        f"Setting {what}",
        f"scheduled action name {action} was triggered",
        message,
        "Failed" if refusal else "Successful",
        now_ms,
    )


def not_scaled(uid: str, cause: str, reason: NotScaled, now_ms: int) -> Activity:
    """The activity for a policy's request that the bounds do not allow."""
    return Activity(
        uid,
        "Attempting to scale due to alarm triggered",
        cause,
        "",
        "Failed",
        now_ms,
        not_scaled=reason,
    )


def newest_first(
    known: Iterable[Activities], now_ms: int, *, with_not_scaled: bool
) -> dict[str, tuple[Activities, Activity]]:
    """Return the activities to show, by keys that sort the newest first.

    A scheduled action's activity, which has no end, counts as older than a change at the same time.
    """
    return {
        f"{_FAR_MS - each.started_ms:015}#{of.resource_id}#{of.dimension}"
        f"#{each.ended_ms is None:d}#{each.uid}": (of, each)
        for of in known
        for each in of.newest
        if each.started_ms > now_ms - KEPT_MS and (with_not_scaled or each.not_scaled is None)
    }


_FAR_MS: Final = 10**14
"""A time later than that of any activity."""


def shown(of: Activities, activity: Activity) -> dict[str, Any]:
    """An activity as answers show it."""
    answer: dict[str, Any] = {
        "ActivityId": activity.uid,
        "ServiceNamespace": "dynamodb",
        "ResourceId": of.resource_id,
        "ScalableDimension": of.dimension,
        "Description": activity.description,
        "Cause": activity.cause,
        "StartTime": activity.started_ms / 1000,
        "StatusCode": activity.status,
    }
    if activity.ended_ms is not None:
        answer["EndTime"] = activity.ended_ms / 1000
    if activity.message:
        answer["StatusMessage"] = activity.message
    reason = activity.not_scaled
    if reason is not None:
        bound = "MaxCapacity" if reason.code == AT_MAX else "MinCapacity"
        answer["NotScaledReasons"] = [
            {"Code": reason.code, "CurrentCapacity": reason.capacity, bound: reason.bound}
        ]
    return answer

"""RegisterScalableTarget and tags: what a request makes of a target. Pure.

Source: texts as recorded on the service in 2026.
"""

from collections.abc import Mapping
from typing import Any, Final

import msgspec

from catalog.scaling.targets import (
    INVERTED,
    NAMESPACE,
    SERVICE_ROLE,
    Place,
    ScalableTarget,
    Suspended,
)
from catalog.tables.table_descriptions import Provisioned, TableDescription
from services.scaling.faults import InvalidRequest, ObjectNotFound
from services.scaling.requests import RegisterScalableTarget, SuspendedFlags, TargetRequest

TAGS_MAX: Final = 50


def unsupported() -> InvalidRequest:
    """The error for a request that names nothing scalable."""
    return InvalidRequest("Unsupported service namespace, resource type or scalable dimension")


def no_target(request: TargetRequest, verb: str = "registered") -> ObjectNotFound:
    """The error for a request whose target does not exist."""
    return ObjectNotFound(
        f"No scalable target {verb} for service namespace: {request.ServiceNamespace}, "
        f"resource ID: {request.ResourceId}, scalable dimension: {request.ScalableDimension}"
    )


def scaled_part(table: TableDescription | None, place: Place) -> Provisioned:
    """The table, or its index, that has the units of a place.

    Raises:
        InvalidRequest: It does not exist, or its table is on demand.
    """
    if table is None or table.status == "DELETING":
        raise InvalidRequest(f"DynamoDB table does not exist: {place.resource_id}")
    if table.billing_mode != "PROVISIONED":
        raise InvalidRequest(
            f"Validation failed for scalable target. Reason: {table.billing_mode} table mode is not scalable."
        )
    if place.index is None:
        return table
    index = table.global_secondary_index(place.index)
    if index is None or index.status == "DELETING":
        raise InvalidRequest(f"DynamoDB index does not exist: {place.resource_id}")
    return index


def register(
    request: RegisterScalableTarget, known: ScalableTarget | None, uid: str, now_ms: int
) -> ScalableTarget:
    """The target that a request registers, or changes; its capacity is still to be brought within its bounds.

    Args:
        request: The decoded request.
        known: The target that there is.
        uid: The id for a new target.
        now_ms: Unix milliseconds.

    Raises:
        InvalidRequest: It breaks a rule.
    """
    if request.Tags:
        check_tags(request.Tags)
        if known is not None:
            raise InvalidRequest(
                "The scalable target that you tried to tag already exists. To update tags on an existing "
                "scalable target, use the TagResource API."
            )
    lowest, highest = request.MinCapacity, request.MaxCapacity
    if known is not None:
        lowest = known.min_capacity if lowest is None else lowest
        highest = known.max_capacity if highest is None else highest
    if lowest is None:
        raise InvalidRequest("Minimum capacity must be specified")
    if highest is None:
        raise InvalidRequest("Maximum capacity must be specified")
    check_bounds(lowest, highest)
    if known is None:
        known = ScalableTarget(
            request.ResourceId,
            request.ScalableDimension,
            uid,
            lowest,
            highest,
            now_ms,
            tags=dict(request.Tags or {}),
        )
    suspended = _suspended(request.SuspendedState, known.suspended)
    actions = known.actions
    if known.suspended.scheduled and not suspended.scheduled:  # what was missed stays missed
        actions = {
            name: msgspec.structs.replace(action, after_ms=now_ms)
            for name, action in actions.items()
        }
    return msgspec.structs.replace(
        known,
        min_capacity=lowest,
        max_capacity=highest,
        suspended=suspended,
        actions=actions,
        is_unbounded=True,
    )


def check_bounds(lowest: int, highest: int) -> None:
    """Refuse invalid capacity bounds.

    Raises:
        InvalidRequest: The bounds are wrong.
    """
    if lowest < 1:
        raise InvalidRequest("Minimum capacity cannot be less than 1")
    if highest < lowest:
        raise InvalidRequest(INVERTED)


def _suspended(flags: SuspendedFlags | None, known: Suspended) -> Suspended:
    """Return `known` with the given flags changed."""
    if flags is None:
        return known
    scale_in, scale_out = flags.DynamicScalingInSuspended, flags.DynamicScalingOutSuspended
    scheduled = flags.ScheduledScalingSuspended
    return Suspended(
        scale_in=known.scale_in if scale_in is None else scale_in,
        scale_out=known.scale_out if scale_out is None else scale_out,
        scheduled=known.scheduled if scheduled is None else scheduled,
    )


def shown(target: ScalableTarget, region: str, account_id: str) -> dict[str, Any]:
    """A target as answers show it."""
    return {
        "ServiceNamespace": NAMESPACE,
        "ResourceId": target.resource_id,
        "ScalableDimension": target.dimension,
        "MinCapacity": target.min_capacity,
        "MaxCapacity": target.max_capacity,
        "RoleARN": f"arn:aws:iam::{account_id}:{SERVICE_ROLE}",
        "CreationTime": target.created_ms / 1000,
        "SuspendedState": {
            "DynamicScalingInSuspended": target.suspended.scale_in,
            "DynamicScalingOutSuspended": target.suspended.scale_out,
            "ScheduledScalingSuspended": target.suspended.scheduled,
        },
        "ScalableTargetARN": target.arn(region, account_id),
    }


# --- tags ------------------------------------------------------------------------------------------------


def check_tags(tags: Mapping[str, str]) -> None:
    """Refuse invalid tags.

    Raises:
        InvalidRequest: A tag breaks a rule.
    """
    check_tag_keys(tags)
    if len(tags) > TAGS_MAX:
        raise InvalidRequest("The resultant tag set must not have more than 50 user tags.")


def check_tag_keys(keys: Mapping[str, str] | list[str]) -> None:
    """Refuse tag keys that are reserved or invalid.

    Raises:
        InvalidRequest: A tag breaks a rule.
    """
    for key in keys:
        if not 1 <= len(key) <= 128:
            raise InvalidRequest(
                "1 validation error detected: Value at 'tags' failed to satisfy constraint: Map keys must "
                "satisfy constraint: [Member must have length less than or equal to 128, Member must have "
                "length greater than or equal to 1]"
            )
        if key.lower().startswith("aws:"):
            raise InvalidRequest("Caller is an end user and not allowed to mutate system tags")


def tagged(target: ScalableTarget, tags: Mapping[str, str]) -> ScalableTarget:
    """Return the target with these tags added or replaced.

    Raises:
        InvalidRequest: A tag breaks a rule, or there are too many together.
    """
    check_tag_keys(dict(tags))
    merged = {**target.tags, **tags}
    check_tags(merged)
    return msgspec.structs.replace(target, tags=merged)


def untagged(target: ScalableTarget, keys: list[str]) -> ScalableTarget:
    """Return the target without the tags of these keys.

    Raises:
        InvalidRequest: A key is the service's own.
    """
    check_tag_keys(keys)
    left = {key: value for key, value in target.tags.items() if key not in keys}
    return msgspec.structs.replace(target, tags=left)

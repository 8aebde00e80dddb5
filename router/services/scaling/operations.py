"""The operations of Application Auto Scaling, as one handler each."""

from collections.abc import Callable, Mapping
from typing import Any, Final
from uuid import UUID

from catalog.scaling import activities
from catalog.scaling.rows import TARGETS
from catalog.scaling.targets import NAMESPACE, TARGETS_MAX, Place, ScalableTarget, place_of
from router.call import Call
from router.services.scaling.target_rows import (
    change_target,
    fetch_activities,
    fetch_targets,
    left_s,
    now_ms,
)
from router.services.serving import Handler
from router.tables.lookup import fetch_table
from services.scaling import policies, registration, scheduled_actions
from services.scaling.faults import LimitExceeded, TargetNotFound
from services.scaling.pages import POLICIES_PAGE_MAX, check_filter, requested_page
from services.scaling.requests import (
    DeleteScalingPolicy,
    DeleteScheduledAction,
    DescribeScalableTargets,
    DescribeScalingActivities,
    DescribeScalingPolicies,
    DescribeScheduledActions,
    ListTagsForResource,
    PutScalingPolicy,
    PutScheduledAction,
    RegisterScalableTarget,
    TagResource,
    TargetRequest,
    UntagResource,
)


async def register_scalable_target(request: RegisterScalableTarget, call: Call) -> dict[str, Any]:
    """Register a target, or change it; an admin brings its capacity within its bounds at once."""
    place = _place_of(request)
    if place is None:
        raise registration.unsupported()
    services = call.services
    uid = str(UUID(bytes=services.random_bytes(16), version=4))
    table = await fetch_table(place.table, call, left_s(call))

    def change(known: ScalableTarget | None) -> ScalableTarget:
        target = registration.register(request, known, uid, now_ms(call))
        registration.scaled_part(table, place)
        if known is None:
            names = services.catalog.view.scaling
            if sum(name.startswith(TARGETS) for name in names) >= TARGETS_MAX:
                raise LimitExceeded(
                    f"There is a limit of {TARGETS_MAX} scalable targets per service namespace"
                )
        return target

    target = await change_target(place, call, change)
    assert target is not None, "it was registered"
    return {"ScalableTargetARN": target.arn(*_where(call))}


async def deregister_scalable_target(request: TargetRequest, call: Call) -> dict[str, Any]:
    """Delete a target, its policy and its scheduled actions. Its scaling activities remain."""

    def change(known: ScalableTarget | None) -> None:
        if known is None:
            raise registration.no_target(request, "found")

    await change_target(_place_with_target(request, "found"), call, change)
    return {}


async def describe_scalable_targets(request: DescribeScalableTargets, call: Call) -> dict[str, Any]:
    """List targets."""
    check_filter(request, request.ResourceIds or [])
    found = [
        target
        for target in await _targets(request.ServiceNamespace, None, call)
        if (not request.ResourceIds or target.resource_id in request.ResourceIds)
        and request.ScalableDimension in (None, target.dimension)
    ]
    page, more = requested_page({each.place.key: each for each in found}, request)
    shown = [registration.shown(target, *_where(call)) for target in page]
    return {"ScalableTargets": shown, **more}


async def put_scaling_policy(request: PutScalingPolicy, call: Call) -> dict[str, Any]:
    """Let a target follow a policy."""
    target = await change_target(
        _place_with_target(request),
        call,
        lambda known: policies.put_policy(request, _registered(known, request), now_ms(call)),
    )
    assert target is not None, "it is registered"
    arn = target.part_arn(*_where(call), "scalingPolicy", request.PolicyName)
    return {"PolicyARN": arn, "Alarms": policies.alarms(target, *_where(call))}


async def delete_scaling_policy(request: DeleteScalingPolicy, call: Call) -> dict[str, Any]:
    """Take a target's policy away."""
    place = _place_of(request)
    if place is None:
        raise policies.no_policy(request)
    await change_target(place, call, lambda known: policies.delete_policy(request, known))
    return {}


async def describe_scaling_policies(request: DescribeScalingPolicies, call: Call) -> dict[str, Any]:
    """List policies."""
    check_filter(request, request.ResourceId)
    found = [
        target
        for target in await _targets(request.ServiceNamespace, request.ResourceId, call)
        if target.policy is not None
        and (not request.PolicyNames or target.policy.name in request.PolicyNames)
        and request.ScalableDimension in (None, target.dimension)
    ]
    page, more = requested_page(
        {each.place.key: each for each in found}, request, POLICIES_PAGE_MAX
    )
    return {"ScalingPolicies": [policies.shown(each, *_where(call)) for each in page], **more}


async def put_scheduled_action(request: PutScheduledAction, call: Call) -> dict[str, Any]:
    """Let a target's bounds be set at times."""
    await change_target(
        _place_with_target(request),
        call,
        lambda known: scheduled_actions.put_action(
            request, _registered(known, request), now_ms(call)
        ),
    )
    return {}


async def delete_scheduled_action(request: DeleteScheduledAction, call: Call) -> dict[str, Any]:
    """Take a scheduled action away."""
    await change_target(
        _place_with_target(request),
        call,
        lambda known: scheduled_actions.delete_action(request, _registered(known, request)),
    )
    return {}


async def describe_scheduled_actions(
    request: DescribeScheduledActions, call: Call
) -> dict[str, Any]:
    """List scheduled actions."""
    check_filter(request, request.ResourceId)
    found = {
        f"{target.place.key}#{action.name}": (target, action)
        for target in await _targets(request.ServiceNamespace, request.ResourceId, call)
        if request.ScalableDimension in (None, target.dimension)
        for action in target.actions.values()
        if not request.ScheduledActionNames or action.name in request.ScheduledActionNames
    }
    page, more = requested_page(found, request)
    shown = [scheduled_actions.shown(target, action, *_where(call)) for target, action in page]
    return {"ScheduledActions": shown, **more}


async def describe_scaling_activities(
    request: DescribeScalingActivities, call: Call
) -> dict[str, Any]:
    """List scaling activities, the newest first."""
    check_filter(request, request.ResourceId)
    known = []
    if request.ServiceNamespace == NAMESPACE:
        known = await fetch_activities(call, request.ResourceId)
    chosen = [of for of in known if request.ScalableDimension in (None, of.dimension)]
    with_all = request.IncludeNotScaledActivities is True
    found = activities.newest_first(chosen, now_ms(call), with_not_scaled=with_all)
    page, more = requested_page(found, request)
    return {"ScalingActivities": [activities.shown(*each) for each in page], **more}


async def tag_resource(request: TagResource, call: Call) -> dict[str, Any]:
    """Add tags to a target, or replace them."""
    await _change_tagged(
        request.ResourceARN, call, lambda target: registration.tagged(target, request.Tags)
    )
    return {}


async def untag_resource(request: UntagResource, call: Call) -> dict[str, Any]:
    """Take tags of a target away."""
    await _change_tagged(
        request.ResourceARN, call, lambda target: registration.untagged(target, request.TagKeys)
    )
    return {}


async def list_tags_for_resource(request: ListTagsForResource, call: Call) -> dict[str, Any]:
    """A target's tags."""
    return {"Tags": (await _target_of(request.ResourceARN, call)).tags}


# --- what they share -------------------------------------------------------------------------------------


def _where(call: Call) -> tuple[str, str]:
    """Region and account of ARNs."""
    return call.services.region, call.services.account_id


def _place_of(request: TargetRequest) -> Place | None:
    """What a request is about; None if it is nothing of DynamoDB's."""
    if request.ServiceNamespace != NAMESPACE:
        return None
    return place_of(request.ResourceId, request.ScalableDimension)


def _place_with_target(request: TargetRequest, verb: str = "registered") -> Place:
    """Return the place of a request that needs a target.

    A place that cannot have one is reported as having none.
    """
    place = _place_of(request)
    if place is None:
        raise registration.no_target(request, verb)
    return place


def _registered(known: ScalableTarget | None, request: TargetRequest) -> ScalableTarget:
    if known is None:
        raise registration.no_target(request)
    return known


async def _targets(namespace: str, resource_id: str | None, call: Call) -> list[ScalableTarget]:
    """Return the targets in DynamoDB's namespace. Other namespaces have none."""
    return await fetch_targets(call, resource_id) if namespace == NAMESPACE else []


async def _target_of(arn: str, call: Call) -> ScalableTarget:
    for target in await fetch_targets(call):
        if target.arn(*_where(call)) == arn:
            return target
    raise _no_such(arn)


def _no_such(arn: str) -> TargetNotFound:
    return TargetNotFound(extra={"ResourceName": arn})


async def _change_tagged(
    arn: str, call: Call, change: Callable[[ScalableTarget], ScalableTarget]
) -> None:
    found = await _target_of(arn, call)

    def change_if_same(known: ScalableTarget | None) -> ScalableTarget:
        if known is None or known.uid != found.uid:
            raise _no_such(arn)
        return change(known)

    await change_target(found.place, call, change_if_same)


HANDLERS: Final[Mapping[str, Handler]] = {
    "DeleteScalingPolicy": delete_scaling_policy,
    "DeleteScheduledAction": delete_scheduled_action,
    "DeregisterScalableTarget": deregister_scalable_target,
    "DescribeScalableTargets": describe_scalable_targets,
    "DescribeScalingActivities": describe_scaling_activities,
    "DescribeScalingPolicies": describe_scaling_policies,
    "DescribeScheduledActions": describe_scheduled_actions,
    "ListTagsForResource": list_tags_for_resource,
    "PutScalingPolicy": put_scaling_policy,
    "PutScheduledAction": put_scheduled_action,
    "RegisterScalableTarget": register_scalable_target,
    "TagResource": tag_resource,
    "UntagResource": untag_resource,
}

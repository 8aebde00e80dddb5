"""Reads auto scaling: resources of Application Auto Scaling, and the settings of a global table.

Each target is checked by the rules that the cluster will apply, so that a mistake is found before any change.
"""

import json
from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from typing import Any, Final

from catalog.scaling.targets import NAMESPACE, Place, Side, metric_of, place_of
from cli.applying.wanted import SUSPENSIONS, Scaling, scaling_policy, scheduled_action
from cli.client.definitions import Members
from cli.templates.contents import Resource
from cli.templates.errors import SeedError
from cli.templates.properties import SCALABLE_TARGET, SCALING_POLICY
from cli.templates.stacks import is_created
from cli.templates.values import Value
from datamodel.errors import DynamoDBError
from services.scaling import policies, registration, requests, scheduled_actions

_BOUNDS: Final = {"MinCapacity": int, "MaxCapacity": int}
_SUSPENDED: Final = dict.fromkeys(SUSPENSIONS, bool)
_TRACKING: Final = {
    "ScaleInCooldown": int,
    "ScaleOutCooldown": int,
    "DisableScaleIn": bool,
    "PredefinedMetricSpecification": {"PredefinedMetricType": str},
}


def read_targets(
    resources: Sequence[Resource], tables: Collection[str]
) -> tuple[dict[Place, Scaling], list[Resource]]:
    """The targets of the given tables with their policies, and the resources that say so. Raises `SeedError`."""
    targets: dict[Place, Scaling] = {}
    used = []
    for kind in (SCALABLE_TARGET, SCALING_POLICY):
        for resource in (each for each in resources if each.kind == kind):
            place = _place(resource)
            if place is None or place.table not in tables:
                continue
            properties, known = resource.value["Properties"], targets.get(place)
            if kind == SCALABLE_TARGET and known is None:
                scaling = _target(properties)
            elif kind == SCALING_POLICY and known is not None and known.policy is None:
                scaling = replace(known, policy=_policy(properties))
            elif known is None:
                continue  # the policy of a target that these templates do not have
            else:
                raise SeedError(resource.value.place, f"{place.key} has such a resource already")
            targets[place] = _checked(place, scaling, resource.value.place)
            used.append(resource)
    return targets, used


def _place(resource: Resource) -> Place | None:
    """What a target or a policy scales; None if that is nothing of DynamoDB's, or its Condition is false."""
    properties = resource.value["Properties"]
    if not is_created(resource.value):
        return None
    if (target := properties["ScalingTargetId"]).get() is not None:
        resource_id, _, rest = target.text().partition("|")
        dimension, _, namespace = rest.partition("|")
        if namespace != NAMESPACE:
            return None
    elif properties["ServiceNamespace"].text() == NAMESPACE:
        resource_id = properties["ResourceId"].text()
        dimension = properties["ScalableDimension"].text()
    else:
        return None
    if (place := place_of(resource_id, dimension)) is None:
        raise SeedError(properties.place, f"{resource_id} has no scalable dimension {dimension}")
    return place


def _target(properties: Value) -> Scaling:
    actions = {}
    for action in properties["ScheduledActions"].elements():
        members = action.read({"Schedule": str, "Timezone": str, "ScalableTargetAction": _BOUNDS})
        members |= {name: _seconds(action[name]) for name in ("StartTime", "EndTime")}
        actions[action["ScheduledActionName"].text()] = scheduled_action(members)
    suspended = properties["SuspendedState"].read(_SUSPENDED)
    return Scaling(_bounds(properties), frozenset(filter(suspended.get, suspended)), None, actions)


def _bounds(settings: Value) -> tuple[int, int]:
    return settings["MinCapacity"].number(), settings["MaxCapacity"].number()


def _seconds(time: Value) -> int | None:
    if time.get() is None:
        return None
    try:
        moment = datetime.fromisoformat(time.text())
        return int(moment.replace(tzinfo=moment.tzinfo or UTC).timestamp())
    except ValueError:
        problem = f"expected a time such as 2030-01-31T12:00:00Z, found {time.text()[:60]!r}"
        raise SeedError(time.place, problem) from None


def _policy(properties: Value) -> Members:
    if (kind := properties["PolicyType"].text()) != policies.TARGET_TRACKING:
        raise SeedError(properties.place, f"tables take {policies.TARGET_TRACKING}, not {kind!r}")
    return scaling_policy(properties["PolicyName"].text(), _tracking(properties))


def _tracking(owner: Value) -> Members:
    configuration = owner["TargetTrackingScalingPolicyConfiguration"]
    value = configuration["TargetValue"]
    try:
        return {**configuration.read(_TRACKING), "TargetValue": float(value.text())}
    except ValueError:
        raise SeedError(value.place, f"expected a number, found {value.text()[:60]!r}") from None


def capacity_settings(
    properties: Value, replica: Value
) -> Iterator[tuple[str | None, Side, Value]]:
    """Yield the auto scaling settings of a global table in one region, each with its index and side.

    An index without read settings of its own has the replica's.
    """
    own = {each["IndexName"].text(): each for each in replica["GlobalSecondaryIndexes"].elements()}
    parts: list[tuple[str | None, Value, Value]] = [(None, properties, replica)]
    for index in properties["GlobalSecondaryIndexes"].elements():
        name = index["IndexName"].text()
        parts.append((name, index, own.get(name, replica)))
    for index_name, shared, regional in parts:
        owners: dict[Side, Value] = {"read": regional, "write": shared}
        for side, owner in owners.items():
            way = side.capitalize()
            settings = owner[f"{way}ProvisionedThroughputSettings"]
            if (found := settings[f"{way}CapacityAutoScalingSettings"]).get() is not None:
                yield index_name, side, found


def read_capacity_settings(place: Place, settings: Value) -> Scaling:
    """The target for a result of `capacity_settings`. Its policy has the name that DynamoDB gives it."""
    metric = {"PredefinedMetricSpecification": {"PredefinedMetricType": metric_of(place)}}
    policy = scaling_policy(f"{metric_of(place)}:{place.resource_id}", _tracking(settings) | metric)
    seed = settings.read({"SeedCapacity": int}).get("SeedCapacity")
    return _checked(place, Scaling(_bounds(settings), policy=policy, seed=seed), settings.place)


def _checked(place: Place, scaling: Scaling, where: str) -> Scaling:
    def request(operation: str, members: Members) -> Any:
        named = {"ResourceId": place.resource_id, "ScalableDimension": place.dimension}
        body = json.dumps({"ServiceNamespace": NAMESPACE, **named, **members})
        return requests.decode(operation, body.encode())

    try:
        bounds = dict(zip(_BOUNDS, scaling.bounds, strict=True))
        target = registration.register(request("RegisterScalableTarget", bounds), None, "", 0)
        if scaling.policy is not None:
            members = scaling.policy | {"PolicyType": policies.TARGET_TRACKING}
            policies.put_policy(request("PutScalingPolicy", members), target, 0)
        for name, action in scaling.actions.items():
            members = action | {"ScheduledActionName": name}
            target = scheduled_actions.put_action(request("PutScheduledAction", members), target, 0)
    except DynamoDBError as error:
        raise SeedError(where, error.message or error.code) from None
    return scaling

"""Scaling policies: what PutScalingPolicy takes for DynamoDB, and how a policy is shown. Pure.

DynamoDB's targets take target tracking on their own utilisation and nothing else. Step scaling is answered as the
service answers it for DynamoDB.

Source: texts as recorded on the service in 2026; developer guide, "PolicyType" of PutScalingPolicy.
"""

from typing import Any, Final

import msgspec

from catalog.scaling.targets import (
    NAMESPACE,
    TARGET_MAX,
    TARGET_MIN,
    Place,
    Policy,
    ScalableTarget,
    Tracking,
    metric_of,
)
from services.scaling.faults import AccessDenied, InvalidRequest, ObjectNotFound
from services.scaling.requests import (
    DeleteScalingPolicy,
    PutScalingPolicy,
    TargetTrackingConfiguration,
)

TARGET_TRACKING: Final = "TargetTrackingScaling"
ALARM_KINDS: Final = ("AlarmHigh", "AlarmLow", "ProvisionedCapacityHigh", "ProvisionedCapacityLow")


def put_policy(request: PutScalingPolicy, target: ScalableTarget, now_ms: int) -> ScalableTarget:
    """The target with the policy that a request puts or changes.

    Raises:
        InvalidRequest: It breaks a rule.
        AccessDenied: It is of a type that DynamoDB does not take.
    """
    known = target.policy
    is_known = known is not None and known.name == request.PolicyName
    kind = request.PolicyType or (TARGET_TRACKING if is_known else "StepScaling")
    if kind != TARGET_TRACKING:
        raise AccessDenied("Account is not authorized")
    configuration = request.TargetTrackingScalingPolicyConfiguration
    if configuration is None:
        if is_known:
            return target
        raise InvalidRequest(f"{TARGET_TRACKING} policy configuration must be specified")
    _check(configuration, target.place, is_known=is_known)
    if known is not None and not is_known:
        raise InvalidRequest(
            "Only one TargetTrackingScaling policy for a given metric specification is allowed."
        )
    policy = Policy(
        request.PolicyName,
        Tracking(
            configuration.TargetValue,
            configuration.ScaleOutCooldown,
            configuration.ScaleInCooldown,
            configuration.DisableScaleIn,
        ),
        now_ms if known is None else known.created_ms,
    )
    return msgspec.structs.replace(target, policy=policy)


def _check(configuration: TargetTrackingConfiguration, place: Place, *, is_known: bool) -> None:
    predefined = configuration.PredefinedMetricSpecification
    customized = configuration.CustomizedMetricSpecification
    if predefined is not None and customized is not None:
        raise InvalidRequest(
            "Only one of PredefinedMetricSpecification or CustomizedMetricSpecification can be set for target "
            "tracking scaling."
        )
    if customized is not None:
        raise InvalidRequest(
            f"Scalable dimension {place.dimension} does not support CustomizedMetricSpecification."
        )
    if predefined is None and not is_known:
        raise InvalidRequest(
            "PredefinedMetricSpecification or CustomizedMetricSpecification must be set for target tracking "
            "scaling."
        )
    metric = metric_of(place)
    if predefined is not None and predefined.PredefinedMetricType != metric:
        raise InvalidRequest(
            f"Scalable dimension {place.dimension} only supports the following predefined metric types: {metric}"
        )
    if not TARGET_MIN <= configuration.TargetValue <= TARGET_MAX:
        raise InvalidRequest(
            f"For predefined metric type {metric}, target value must be between '{TARGET_MIN}' and "
            f"'{TARGET_MAX}', but was '{configuration.TargetValue}'."
        )
    for member, seconds in (
        ("scaleOutCooldown", configuration.ScaleOutCooldown),
        ("scaleInCooldown", configuration.ScaleInCooldown),
    ):
        if seconds is not None and seconds < 0:
            raise InvalidRequest(
                f"1 validation error detected: Value '{seconds}' at "
                f"'targetTrackingScalingPolicyConfiguration.{member}' failed to satisfy constraint: "
                "Member must have value greater than or equal to 0"
            )


def no_policy(request: DeleteScalingPolicy) -> ObjectNotFound:
    """The error for a policy that does not exist."""
    return ObjectNotFound(
        f"No scaling policy found for service namespace: {request.ServiceNamespace}, "
        f"resource ID: {request.ResourceId}, scalable dimension: {request.ScalableDimension}, "
        f"policy name: {request.PolicyName}"
    )


def delete_policy(request: DeleteScalingPolicy, target: ScalableTarget | None) -> ScalableTarget:
    """The target without the policy that a request names.

    Raises:
        ObjectNotFound: There is no such policy.
    """
    if target is None or target.policy is None or target.policy.name != request.PolicyName:
        raise no_policy(request)
    return msgspec.structs.replace(target, policy=None)


def alarm_kinds(policy: Policy) -> list[str]:
    """Which alarms a policy has. One that never takes capacity away has none for that."""
    return [k for k in ALARM_KINDS if k.endswith("High") or not policy.tracking.disable_scale_in]


def alarms(target: ScalableTarget, region: str, account_id: str) -> list[dict[str, str]]:
    """The alarms of a target's policy."""
    assert target.policy is not None, "only policies have alarms"
    names = [target.alarm_name(kind) for kind in alarm_kinds(target.policy)]
    prefix = f"arn:aws:cloudwatch:{region}:{account_id}:alarm:"
    return [{"AlarmName": name, "AlarmARN": prefix + name} for name in names]


def shown(target: ScalableTarget, region: str, account_id: str) -> dict[str, Any]:
    """A target's policy as answers show it."""
    policy = target.policy
    assert policy is not None, "only a policy is shown"
    configuration: dict[str, Any] = {
        "TargetValue": policy.tracking.target,
        "PredefinedMetricSpecification": {"PredefinedMetricType": metric_of(target.place)},
    }
    further = {
        "ScaleOutCooldown": policy.tracking.scale_out_cooldown_s,
        "ScaleInCooldown": policy.tracking.scale_in_cooldown_s,
        "DisableScaleIn": policy.tracking.disable_scale_in,
    }
    configuration |= {member: value for member, value in further.items() if value is not None}
    return {
        "PolicyARN": target.part_arn(region, account_id, "scalingPolicy", policy.name),
        "PolicyName": policy.name,
        "ServiceNamespace": NAMESPACE,
        "ResourceId": target.resource_id,
        "ScalableDimension": target.dimension,
        "PolicyType": TARGET_TRACKING,
        "TargetTrackingScalingPolicyConfiguration": configuration,
        "Alarms": alarms(target, region, account_id),
        "CreationTime": policy.created_ms / 1000,
    }

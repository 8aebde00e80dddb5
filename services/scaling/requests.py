"""Decodes the body of an Application Auto Scaling request to a checked, typed value, or raises its fault.

Constraints are the model's (`service_model.json`, made by `datamodel.api.generate`). What a request may say of
DynamoDB is checked by `policies`, `scheduled_actions` and `registration`.
"""

import importlib.resources
import json
from typing import Any, Final

import msgspec

from datamodel.api.operations import SCALING_PREFIX
from datamodel.api.shape_checks import checked_members
from datamodel.errors import SerializationError, ValidationError
from services.scaling.faults import InvalidRequest, MalformedRequest

_MODEL: Final[dict[str, Any]] = json.loads(
    importlib.resources.files(__package__).joinpath("service_model.json").read_bytes()
)


PREFIX: Final = SCALING_PREFIX
"""The prefix that distinguishes these operations' names from those of DynamoDB."""


class Request(msgspec.Struct, frozen=True, kw_only=True):
    """A request; members that it must have are there once it is decoded."""


class TargetRequest(Request, frozen=True, kw_only=True):
    """A request about one scalable target."""

    ServiceNamespace: str
    ResourceId: str
    ScalableDimension: str


class SuspendedFlags(Request, frozen=True, kw_only=True):
    """`SuspendedState` of the model."""

    DynamicScalingInSuspended: bool | None = None
    DynamicScalingOutSuspended: bool | None = None
    ScheduledScalingSuspended: bool | None = None


class RegisterScalableTarget(TargetRequest, frozen=True, kw_only=True):
    """A RegisterScalableTarget request. RoleARN is accepted and ignored, as the service does for DynamoDB."""

    MinCapacity: int | None = None
    MaxCapacity: int | None = None
    SuspendedState: SuspendedFlags | None = None
    Tags: dict[str, str] | None = None


class PredefinedMetric(Request, frozen=True, kw_only=True):
    """`PredefinedMetricSpecification` of the model."""

    PredefinedMetricType: str
    ResourceLabel: str | None = None


class TargetTrackingConfiguration(Request, frozen=True, kw_only=True):
    """`TargetTrackingScalingPolicyConfiguration` of the model."""

    TargetValue: float
    PredefinedMetricSpecification: PredefinedMetric | None = None
    CustomizedMetricSpecification: dict[str, Any] | None = None
    ScaleOutCooldown: int | None = None
    ScaleInCooldown: int | None = None
    DisableScaleIn: bool | None = None


class PutScalingPolicy(TargetRequest, frozen=True, kw_only=True):
    """A PutScalingPolicy request. For step and predictive scaling, only their presence matters."""

    PolicyName: str
    PolicyType: str | None = None
    TargetTrackingScalingPolicyConfiguration: TargetTrackingConfiguration | None = None


class DeleteScalingPolicy(TargetRequest, frozen=True, kw_only=True):
    """A DeleteScalingPolicy request."""

    PolicyName: str


class CapacityBounds(Request, frozen=True, kw_only=True):
    """`ScalableTargetAction` of the model."""

    MinCapacity: int | None = None
    MaxCapacity: int | None = None


class PutScheduledAction(TargetRequest, frozen=True, kw_only=True):
    """A PutScheduledAction request. Times are Unix seconds."""

    ScheduledActionName: str
    Schedule: str | None = None
    Timezone: str | None = None
    StartTime: float | None = None
    EndTime: float | None = None
    ScalableTargetAction: CapacityBounds | None = None


class DeleteScheduledAction(TargetRequest, frozen=True, kw_only=True):
    """A DeleteScheduledAction request."""

    ScheduledActionName: str


class DescribeRequest(Request, frozen=True, kw_only=True):
    """A request for a paginated list."""

    ServiceNamespace: str
    ScalableDimension: str | None = None
    MaxResults: int | None = None
    NextToken: str | None = None


class DescribeScalableTargets(DescribeRequest, frozen=True, kw_only=True):
    """A DescribeScalableTargets request."""

    ResourceIds: list[str] | None = None


class DescribeScalingPolicies(DescribeRequest, frozen=True, kw_only=True):
    """A DescribeScalingPolicies request."""

    ResourceId: str | None = None
    PolicyNames: list[str] | None = None


class DescribeScheduledActions(DescribeRequest, frozen=True, kw_only=True):
    """A DescribeScheduledActions request."""

    ResourceId: str | None = None
    ScheduledActionNames: list[str] | None = None


class DescribeScalingActivities(DescribeRequest, frozen=True, kw_only=True):
    """A DescribeScalingActivities request."""

    ResourceId: str | None = None
    IncludeNotScaledActivities: bool | None = None


class ListTagsForResource(Request, frozen=True, kw_only=True):
    """A ListTagsForResource request."""

    ResourceARN: str


class TagResource(Request, frozen=True, kw_only=True):
    """A TagResource request."""

    ResourceARN: str
    Tags: dict[str, str]


class UntagResource(Request, frozen=True, kw_only=True):
    """An UntagResource request."""

    ResourceARN: str
    TagKeys: list[str]


REQUEST_TYPES: Final[dict[str, type[Request]]] = {
    kind.__name__: kind
    for kind in (
        RegisterScalableTarget,
        DescribeScalableTargets,
        PutScalingPolicy,
        DescribeScalingPolicies,
        DeleteScalingPolicy,
        PutScheduledAction,
        DescribeScheduledActions,
        DeleteScheduledAction,
        DescribeScalingActivities,
        TagResource,
        UntagResource,
        ListTagsForResource,
    )
} | {"DeregisterScalableTarget": TargetRequest}
"""The request class of each operation, by its name."""

OPERATIONS: Final = frozenset(_MODEL["operations"])
"""Every operation of the service."""


def decode(operation: str, body: bytes) -> Request:
    """The request in a body, for an operation of `REQUEST_TYPES`. Any bytes whatever are safe to pass.

    Raises:
        MalformedRequest: The body is not a JSON object, or a member has the wrong JSON type.
        InvalidRequest: Members break their constraints; the message lists up to ten.
    """
    try:
        members = checked_members(_MODEL["shapes"], _MODEL["operations"][operation]["input"], body)
    except SerializationError as error:
        raise MalformedRequest(error.message) from error
    except ValidationError as error:
        raise InvalidRequest(error.message) from error
    try:
        return msgspec.convert(members, REQUEST_TYPES[operation])
    except msgspec.ValidationError as error:  # null in a list or a map
        raise InvalidRequest(str(error)) from error

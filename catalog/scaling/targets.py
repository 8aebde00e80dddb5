"""Scalable targets: the read or the write units of a table or of a global index, within bounds.

A target and all that belongs to it (its policy, its scheduled actions, tags) is one row of the catalog, so that it
comes, changes and goes in one write. What was done for it (`activities`) is another row, and outlives it. Rows are
named by resource and dimension: a table that is made anew finds the target of its predecessor, as on AWS.
"""

import re
from dataclasses import dataclass
from typing import Final, Literal, TypeAlias
from uuid import NAMESPACE_OID, UUID, uuid5

import msgspec

Side: TypeAlias = Literal["read", "write"]

TARGET_MIN: Final = 10.0
TARGET_MAX: Final = 90.0
"""The range of a policy's target utilisation, in percent of the provisioned units."""
INVERTED: Final = "Maximum capacity cannot be less than minimum capacity"
NAMESPACE: Final = "dynamodb"
SERVICE_ROLE: Final = (
    "role/aws-service-role/dynamodb.application-autoscaling.amazonaws.com/"
    "AWSServiceRoleForApplicationAutoScaling_DynamoDBTable"
)
TARGETS_MAX: Final = 5_000
"""Maximum scalable targets of DynamoDB in a region."""

_SIDES: Final[dict[str, Side]] = {"ReadCapacityUnits": "read", "WriteCapacityUnits": "write"}


@dataclass(frozen=True, slots=True)
class Place:
    """The capacity that a scalable target scales: the reads or the writes of a table or a global index.

    Attributes:
        table: Name of the table.
        index: Name of the global index; None for the table itself.
        side: Which of its units.
    """

    table: str
    index: str | None
    side: Side

    @property
    def resource_id(self) -> str:
        """The ResourceId, as requests write it."""
        of_table = f"table/{self.table}"
        return of_table if self.index is None else f"{of_table}/index/{self.index}"

    @property
    def dimension(self) -> str:
        """The ScalableDimension, as requests write it."""
        kind = "table" if self.index is None else "index"
        return f"{NAMESPACE}:{kind}:{self.side.capitalize()}CapacityUnits"

    @property
    def key(self) -> str:
        """Orders targets as they are listed: by resource, then dimension."""
        return f"{self.resource_id}#{self.dimension}"


_RESOURCE: Final = re.compile(r"table/([a-zA-Z0-9_.-]{1,255})(?:/index/([a-zA-Z0-9_.-]{1,255}))?")


def is_resource(resource_id: str) -> bool:
    """Whether a resource id has the form of a table's or an index's, whether or not that exists."""
    return _RESOURCE.fullmatch(resource_id) is not None


def place_of(resource_id: str, dimension: str) -> Place | None:
    """The place that a resource and a dimension name together; None if they name none of DynamoDB's."""
    match = _RESOURCE.fullmatch(resource_id)
    namespace, _, rest = dimension.partition(":")
    kind, _, unit = rest.partition(":")
    side = _SIDES.get(unit)
    if match is None or side is None or namespace != NAMESPACE:
        return None
    table, index = match.groups()
    return Place(table, index, side) if kind == ("table" if index is None else "index") else None


class Stored(msgspec.Struct, frozen=True, omit_defaults=True):
    """The base of the stored parts of a row. Fields that a newer release adds are ignored."""


class Suspended(Stored, frozen=True):
    """The kinds of scaling that are suspended for a target."""

    scale_in: bool = False
    scale_out: bool = False
    scheduled: bool = False


class Tracking(Stored, frozen=True):
    """The settings of a target tracking policy; None for what the client did not name.

    Attributes:
        target: The percentage of the provisioned units that should be in use.
        scale_out_cooldown_s: Least seconds from one increase to the next, unless that is a larger one.
        scale_in_cooldown_s: Least seconds from one decrease to the next.
        disable_scale_in: Whether capacity is never taken away.
    """

    target: float
    scale_out_cooldown_s: int | None = None
    scale_in_cooldown_s: int | None = None
    disable_scale_in: bool | None = None


class Policy(Stored, frozen=True):
    """A scaling policy. DynamoDB's targets have one at most: one may track a metric, and there is one metric."""

    name: str
    tracking: Tracking
    created_ms: int


class Bounds(Stored, frozen=True):
    """The capacity bounds that a scheduled action sets. None leaves a bound as it is."""

    min_capacity: int | None = None
    max_capacity: int | None = None


class ScheduledAction(Stored, frozen=True):
    """A scheduled action, which sets a target's bounds at given times.

    Attributes:
        name: Unique for its target.
        schedule: As the client wrote it (`schedules`).
        created_ms: When it was put first.
        after_ms: Times up to here are past for it: when it was put, then when it was last checked.
        timezone: The schedule's time zone; None for UTC.
        start_ms, end_ms: Between these it acts; None: no such bound.
        bounds: What it sets; None while it sets nothing.
    """

    name: str
    schedule: str
    created_ms: int
    after_ms: int
    timezone: str | None = None
    start_ms: int | None = None
    end_ms: int | None = None
    bounds: Bounds | None = None


class ScalableTarget(Stored, frozen=True):
    """A scalable target, and what belongs to it.

    Attributes:
        resource_id, dimension: What it scales (`place`).
        uid: The id of this target; a later one for the same place has another.
        min_capacity, max_capacity: In units; within them it is scaled.
        created_ms: When it was registered.
        suspended: The kinds of scaling that are suspended.
        tags: By key.
        policy: None while it has none.
        actions: Scheduled actions by name.
        is_unbounded: Whether capacity is still to be brought within bounds that were set.
        scaled_out_ms, scaled_in_ms: When the policy last scaled out and in.
        scaled_out_by: How many units it added then.
    """

    resource_id: str
    dimension: str
    uid: str
    min_capacity: int
    max_capacity: int
    created_ms: int
    suspended: Suspended = Suspended()
    tags: dict[str, str] = {}
    policy: Policy | None = None
    actions: dict[str, ScheduledAction] = {}
    is_unbounded: bool = False
    scaled_out_ms: int | None = None
    scaled_in_ms: int | None = None
    scaled_out_by: int = 0

    @property
    def place(self) -> Place:
        """What it scales."""
        place = place_of(self.resource_id, self.dimension)
        assert place is not None, "it was checked when it was registered"
        return place

    def arn(self, region: str, account_id: str) -> str:
        """Return the target's Amazon Resource Name."""
        number = "0ec5" + UUID(self.uid).hex
        return f"arn:aws:application-autoscaling:{region}:{account_id}:scalable-target/{number}"

    def part_arn(self, region: str, account_id: str, kind: str, name: str) -> str:
        """Return the ARN of the target's policy (`scalingPolicy`) or of an action (`scheduledAction`)."""
        named = "policyName" if kind == "scalingPolicy" else f"{kind}Name"
        return (
            f"arn:aws:autoscaling:{region}:{account_id}:{kind}:{self.uid}:resource/{NAMESPACE}/"
            f"{self.resource_id}:{named}/{name}"
        )

    def alarm_name(self, kind: str) -> str:
        """Return the name of one of the alarms of the target's policy (`services.alarms.tracking`)."""
        number = uuid5(NAMESPACE_OID, f"{self.uid}/{kind}")
        resource = self.resource_id[:_ALARM_RESOURCE_LENGTH_MAX]
        return f"TargetTracking-{resource}-{kind}-{number}"


_ALARM_RESOURCE_LENGTH_MAX: Final = 255 - len("TargetTracking---ProvisionedCapacityHigh") - 36
"""Maximum length of the resource in an alarm's name, which keeps the name within CloudWatch's limit."""


def metric_of(place: Place) -> str:
    """The one metric that may be tracked for a place."""
    return f"DynamoDB{place.side.capitalize()}CapacityUtilization"

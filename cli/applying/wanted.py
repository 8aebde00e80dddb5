"""What templates want of a table. Pure.

A value of None means that the template does not mention the setting. That differs from "off": the planner switches
an unmentioned setting off only if the table's record says that an earlier template set it.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from catalog.scaling.targets import Place
from cli.applying.settings import Setting
from cli.client.definitions import Members

SUSPENSIONS: Final = (
    "DynamicScalingInSuspended",
    "DynamicScalingOutSuspended",
    "ScheduledScalingSuspended",
)
"""The members of a scalable target's SuspendedState."""


class Mention(NamedTuple):
    """One thing that a template sets. `which` tells the things of one kind apart, such as indexes or tags."""

    setting: Setting
    which: str = ""


class Destination(NamedTuple):
    """A Kinesis streaming destination."""

    arn: str
    precision: str


@dataclass(frozen=True, slots=True)
class Scaling:
    """A scalable target with what belongs to it, in one spelling for templates and clusters.

    Attributes:
        bounds: Its minimum and maximum.
        suspended: The members of SuspendedState that are true.
        policy: PolicyName and TargetTrackingScalingPolicyConfiguration, without members that have their default.
        actions: The further members of PutScheduledAction, by the action's name.
        seed: The capacity with which an on-demand table becomes provisioned, if the template has one.
    """

    bounds: tuple[int, int]
    suspended: frozenset[str] = frozenset()
    policy: Members | None = None
    actions: Mapping[str, Members] = field(default_factory=dict)
    seed: int | None = None


@dataclass(frozen=True, slots=True)
class Replica:
    """A replica in another region.

    Attributes:
        described: As `Wanted.described`, with that region's class and read throughput; None for the same.
        key: Its KMS key, as `Wanted.key`.
        scaled: The indexes whose reads are scaled there. None stands for the table.
        protections: The properties that protect it, and that only a run in its own region sets.
    """

    described: Members | None = None
    key: str | None = None
    scaled: frozenset[str | None] = frozenset()
    protections: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class Origin:
    """What a table's values come from. It tells a slip from a wish.

    Attributes:
        file: The path of its template if it has no TableName; else empty.
        overrides: For each parameter that is given and used, whether it differs from its default.
        omitted: The parameters that are used and not given.
        fallbacks: What was missed while a setting was evaluated, in words.
        defaults: Those of these words that stand for the plain default of a declared parameter.
        slip_reasons: What may be a slip in the templates, with its place.
    """

    file: str = ""
    overrides: Mapping[str, bool] = field(default_factory=dict)
    omitted: frozenset[str] = frozenset()
    fallbacks: frozenset[Mention] = frozenset()
    defaults: frozenset[str] = frozenset()
    slip_reasons: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class Wanted:
    """A table as its template has it. Settings that the user leaves out count as not mentioned.

    Attributes:
        definition: CreateTable with name, keys, indexes, throughput, stream and class.
        described: What DescribeTable would say of a new table with that definition.
        resource: Its logical ID, after those of its nested stacks.
        stack: The name of its stack; empty if that has none.
        is_retained: Whether DeletionPolicy forbids deleting it.
        is_retained_on_replace: Whether UpdateReplacePolicy does.
        key: The id, ARN or alias of its KMS key; empty for the default encryption.
        time_to_live: The attribute; empty for off.
        recovery_days: The period of point-in-time recovery; 0 for off.
        insights: The mode of Contributor Insights by index, empty for off. The index "" is the table.
        replicas: By region, without this one.
    """

    definition: Members
    described: Members
    resource: str
    stack: str
    is_retained: bool = False
    is_retained_on_replace: bool = False
    key: str | None = None
    time_to_live: str | None = None
    recovery_days: int | None = None
    is_protected: bool | None = None
    policy: Members | None = None
    stream_policy: Members | None = None
    tags: Mapping[str, str] = field(default_factory=dict)
    stream_tags: Mapping[str, str] = field(default_factory=dict)
    insights: Mapping[str, str] = field(default_factory=dict)
    kinesis: Destination | None = None
    scaling: Mapping[Place, Scaling] = field(default_factory=dict)
    replicas: Mapping[str, Replica] = field(default_factory=dict)
    origin: Origin = field(default_factory=Origin)

    @property
    def name(self) -> str:
        """The table's name."""
        return str(self.definition["TableName"])

    def protects_by(self, setting: Setting) -> bool | None:
        """Whether a setting protects the table; None for a setting that is no protection."""
        values = {
            Setting.ENCRYPTION: self.key,
            Setting.RECOVERY: self.recovery_days,
            Setting.DELETION_PROTECTION: self.is_protected,
            Setting.POLICIES: self.policy,
        }
        return bool(values[setting]) if setting in values else None

    def mentions(self) -> set[Mention]:
        """All that the template sets and a later one could take back. A replica goes only by its name."""
        values = {
            Mention(Setting.CLASS): self.definition.get("TableClass"),
            Mention(Setting.STREAM): self.definition.get("StreamSpecification"),
            Mention(Setting.ENCRYPTION): self.key,
            Mention(Setting.TIME_TO_LIVE): self.time_to_live,
            Mention(Setting.RECOVERY): self.recovery_days,
            Mention(Setting.DELETION_PROTECTION): self.is_protected,
            Mention(Setting.POLICIES, "table"): self.policy,
            Mention(Setting.POLICIES, "stream"): self.stream_policy,
        }
        found = {mention for mention, value in values.items() if value is not None}
        found |= {Mention(Setting.INDEXES, name) for name in global_indexes(self.definition)}
        found |= {
            Mention(Setting.LIMITS, name or "")
            for name, part in throughput_parts(self.definition).items()
            if "OnDemandThroughput" in part
        }
        found |= {Mention(Setting.TAGS, f"table/{key}") for key in self.tags}
        found |= {Mention(Setting.TAGS, f"stream/{key}") for key in self.stream_tags}
        found |= {Mention(Setting.INSIGHTS, index) for index in self.insights}
        if self.kinesis is not None:
            found.add(Mention(Setting.KINESIS, self.kinesis.arn))
        for place, scaling in self.scaling.items():
            parts = ["", *(f"action/{name}" for name in scaling.actions)]
            parts += ["policy"] * bool(scaling.policy) + ["suspended"] * bool(scaling.suspended)
            found |= {scaling_mention(place, part) for part in parts}
        return found


class LeftOut(NamedTuple):
    """A resource or a property that the command does not apply, and why."""

    what: str
    why: str


@dataclass(frozen=True, slots=True)
class Templates:
    """What all templates of a run want.

    Attributes:
        tables: In the order of the files.
        stacks: The names of the stacks; the empty name stands for those that have none.
        left_out: For the user.
        unread: The resources that cannot be read. They may hold tables or auto scaling.
        origin: What holds for all tables.
    """

    tables: list[Wanted]
    stacks: frozenset[str]
    left_out: list[LeftOut]
    unread: list[str]
    origin: Origin


def scaling_mention(place: Place, part: str = "") -> Mention:
    """The mention of a scalable target, or of its `policy`, its `suspended` state or an `action/NAME`."""
    return Mention(Setting.AUTO_SCALING, f"{place.index or ''}/{place.side}/{part}")


def global_indexes(table: Members) -> dict[str, Members]:
    """The global secondary and vector indexes of a request or description, without those being deleted."""
    listed = (*table.get("GlobalSecondaryIndexes", ()), *table.get("VectorIndexes", ()))
    return {each["IndexName"]: each for each in listed if each.get("IndexStatus") != "DELETING"}


def throughput_parts(table: Members) -> dict[str | None, Members]:
    """What has throughput in a request or description: the table as None, and its indexes by name."""
    parts: dict[str | None, Members] = {None: table}
    parts.update((name, it) for name, it in global_indexes(table).items() if not is_vector(it))
    return parts


def is_vector(index: Members) -> bool:
    """Whether a global index is a vector index."""
    return "VectorAttribute" in index


def is_on_demand(description: Members) -> bool:
    """Whether a described table has the billing mode PAY_PER_REQUEST."""
    return bool(description.get("BillingModeSummary", {}).get("BillingMode") == "PAY_PER_REQUEST")


def scaling_policy(name: str, configuration: Members) -> Members:
    """A target tracking policy as `Scaling.policy` has it. Cooldowns of 0 and `false` are the defaults."""
    kept = {member: value for member, value in configuration.items() if value}
    return {"PolicyName": name, "TargetTrackingScalingPolicyConfiguration": kept}


def scheduled_action(members: Members) -> Members:
    """A scheduled action as `Scaling.actions` has it."""
    names = ("Schedule", "Timezone", "StartTime", "EndTime", "ScalableTargetAction")
    return {name: members[name] for name in names if members.get(name)}


def class_of(description: Members) -> str:
    """The class of a described table."""
    return str(description.get("TableClassSummary", {}).get("TableClass", "STANDARD"))

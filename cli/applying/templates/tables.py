"""Reads one table of a template, with its settings and its replicas."""

import json
import re
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import contextmanager
from typing import Any, Final, TypeVar

from catalog.backups.rows import RECOVERY_DAYS_MAX
from catalog.insight_rows import ALL_KEYS
from catalog.resource_policies.requests import check_resource_policy
from catalog.scaling.targets import Place
from catalog.tables.tags import checked_tags
from cli.applying.record import is_record_tag
from cli.applying.rules import described, listed_tags
from cli.applying.settings import Setting
from cli.applying.templates.scaling import capacity_settings, read_capacity_settings
from cli.applying.wanted import (
    Destination,
    LeftOut,
    Mention,
    Replica,
    Scaling,
    Wanted,
    is_on_demand,
    throughput_parts,
)
from cli.client.definitions import Members
from cli.templates import tables
from cli.templates.contents import Resource
from cli.templates.errors import SeedError
from cli.templates.inputs import Inputs
from cli.templates.values import Value, text_of
from datamodel.api.requests.tables import Tag
from datamodel.errors import DynamoDBError
from services.triggers.destinations import parse_address

_T = TypeVar("_T")
_STACK_NAME: Final = re.compile(r"[A-Za-z0-9_./-]{0,128}")
_WARM: Final = {"ReadUnitsPerSecond": int, "WriteUnitsPerSecond": int}
_PROTECTING: Final = (
    "DeletionProtectionEnabled",
    "PointInTimeRecoverySpecification",
    "ResourcePolicy",
)
_SET_FROM_HERE: Final = (
    "Region",
    "TableClass",
    "SSESpecification",
    "ReadOnDemandThroughputSettings",
    "ReadProvisionedThroughputSettings",
    "GlobalSecondaryIndexes",
)
"""The properties of a replica in another region that UpdateTable can set, at least in part."""


@contextmanager
def reading(setting: Setting) -> Iterator[None]:
    """Add to an error in a setting how the command can go on without it."""
    try:
        yield
    except SeedError as error:
        error.args = (f"{error}; --leave-out {setting.word} goes on without it",)
        raise


@contextmanager
def checking(value: Value) -> Iterator[None]:
    """Turn the refusal of one of the routers' rules into an error at a place of the template."""
    try:
        yield
    except DynamoDBError as error:
        raise SeedError(value.place, error.message or error.code) from None


class TableReader:
    """Reads one resource of `TABLE_TYPES`. Methods raise `SeedError`.

    Attributes:
        left_out: What `read` does not apply of the replicas in other regions.
    """

    def __init__(
        self, name: str, resource: Resource, inputs: Inputs, skipped: Collection[Setting]
    ) -> None:
        """Create it for the table with this final name. The `skipped` settings are not evaluated."""
        self.left_out: list[LeftOut] = []
        self._name = name
        self._resource = resource
        self._inputs = inputs
        self._skipped = skipped
        self._properties = self._own = resource.value["Properties"]
        self._is_global = resource.kind == tables.GLOBAL_TABLE
        self._region = resource.value.child(inputs.region, "")
        self._stream = self._properties["StreamSpecification"]
        if self._is_global:
            # A global table has many settings once for each region.
            self._own = self._own_replica()
            self._region = self._own["Region"]
            self._stream = self._own["ReplicaStreamSpecification"]

    def read(self, scaling: Mapping[Place, Scaling], regions: Collection[str]) -> Wanted:
        """Return the table, with the targets and the regions of replicas that other resources give it."""
        definition = self._definition(self._region)
        tags = self._read(Setting.TAGS, lambda: self._tags(self._own["Tags"])) or {}
        with checking(self._properties):
            description = described(definition | {"Tags": listed_tags(tags)})
        has_stream = "StreamSpecification" in definition
        scaling = {**scaling, **(self._read(Setting.AUTO_SCALING, self._scaling) or {})}
        for place in scaling:
            if is_on_demand(description) or place.index not in throughput_parts(description):
                problem = f"{place.resource_id} has auto scaling, but no provisioned throughput"
                raise SeedError(self._properties.place, problem)
        of_stream = self._stream if has_stream else self._stream.child(None, "")
        if self._inputs.region in regions:  # then the stack's own region is one of the others
            regions = [*regions, self._region.child({"Ref": "AWS::Region"}, "").text()]
        replicas = {region: Replica() for region in regions if region != self._inputs.region}
        return Wanted(
            definition=definition,
            described=description,
            resource=self._resource.name,
            stack=stack_name(self._resource.stack),
            is_retained=self._is_retained("DeletionPolicy"),
            is_retained_on_replace=self._is_retained("UpdateReplacePolicy"),
            key=self._read(Setting.ENCRYPTION, lambda: self._key(self._region)),
            time_to_live=self._read(Setting.TIME_TO_LIVE, self._time_to_live),
            recovery_days=self._read(Setting.RECOVERY, self._recovery_days),
            is_protected=self._read(Setting.DELETION_PROTECTION, self._is_protected),
            policy=self._read(Setting.POLICIES, lambda: _policy(self._own, for_stream=False)),
            stream_policy=self._read(Setting.POLICIES, lambda: _policy(of_stream, for_stream=True)),
            tags=tags,
            stream_tags=self._read(Setting.TAGS, lambda: self._tags(of_stream["Tags"])) or {},
            insights=self._read(Setting.INSIGHTS, lambda: self._insights(description)) or {},
            kinesis=self._read(Setting.KINESIS, self._kinesis),
            scaling=scaling,
            replicas=replicas | (self._read(Setting.REPLICAS, self._replicas) or {}),
        )

    def fallbacks(self) -> frozenset[Mention]:
        """Evaluate once more each setting by which something can be lost, and return what is missed in it."""
        properties = self._properties
        readers: dict[Setting, Callable[[], object]] = {
            Setting.RECOVERY: self._recovery_days,
            Setting.DELETION_PROTECTION: self._is_protected,
            Setting.ENCRYPTION: lambda: self._key(self._region),
            Setting.POLICIES: lambda: self._own["ResourcePolicy"].get(),
            Setting.TIME_TO_LIVE: self._time_to_live,
            Setting.KINESIS: self._kinesis,
            Setting.STREAM: lambda: properties["StreamSpecification"]["StreamViewType"].get(),
            Setting.INDEXES: lambda: [
                index[member].whole()
                for kind in ("GlobalSecondaryIndexes", "VectorIndexes")
                for index in properties[kind].elements()
                for member in ("IndexName", "KeySchema", "Projection")
            ],
        }
        found: set[Mention] = set()
        for setting, read in readers.items():
            self._inputs.fallbacks.clear()
            self._read(setting, read)
            found.update(Mention(setting, each) for each in self._inputs.fallbacks)
        return frozenset(found)

    def _read(self, setting: Setting, read: Callable[[], _T]) -> _T | None:
        if setting in self._skipped:
            return None
        with reading(setting):
            return read()

    def _own_replica(self) -> Value:
        """The replica that the cluster's region stands for: its own, or else the stack's, or else the only one."""
        replicas = self._properties["Replicas"].elements()
        for region in (self._region, self._region.child({"Ref": "AWS::Region"}, "")):
            found = tables.replica_in(self._properties, region)
            if found["Region"].is_known() and found["Region"].get() == region.text():
                return found
        if len(replicas) == 1 or (replicas and Setting.REPLICAS in self._skipped):
            return replicas[0]
        problem = f"none is in the cluster's region, {self._inputs.region}"
        with reading(Setting.REPLICAS):
            raise SeedError(self._properties["Replicas"].place, problem)

    def _definition(self, region: Value) -> Members:
        properties = self._properties
        members = tables.creation(self._resource.kind, properties, region, lambda _: None)
        members.pop("Tags", None)
        if Setting.STREAM in self._skipped:
            members.pop("StreamSpecification", None)
        definition = {"TableName": self._name, **members}
        if self._resource.kind != tables.SIMPLE_TABLE:
            owners = (properties, *properties["GlobalSecondaryIndexes"].elements())
            parts = (definition, *definition.get("GlobalSecondaryIndexes", ()))
            for owner, part in zip(owners, parts, strict=True):
                if warm := owner["WarmThroughput"].read(_WARM):
                    part["WarmThroughput"] = warm
        return definition

    def _is_retained(self, attribute: str) -> bool:
        """Whether a policy is anything but Delete, which is the default."""
        self._resource.value.check_spelling(("DeletionPolicy", "UpdateReplacePolicy"))
        return self._resource.value[attribute].get() not in (None, "Delete")

    def _key(self, region: Value) -> str | None:
        return tables.kms_key(self._resource, region, self._inputs)

    def _time_to_live(self) -> str | None:
        if self._properties["TimeToLiveSpecification"].get() is None:
            return None
        attribute = tables.expiry(self._properties)
        if attribute == "":
            raise SeedError(
                self._properties["TimeToLiveSpecification"].place, "AttributeName is empty"
            )
        return attribute or ""

    def _recovery_days(self) -> int | None:
        recovery = self._own["PointInTimeRecoverySpecification"]
        members = recovery.read({"PointInTimeRecoveryEnabled": bool, "RecoveryPeriodInDays": int})
        if not members:
            return None
        days = int(members.get("RecoveryPeriodInDays", RECOVERY_DAYS_MAX))
        if not 1 <= days <= RECOVERY_DAYS_MAX:
            raise SeedError(
                recovery.place, f"the period has 1 to {RECOVERY_DAYS_MAX} days, not {days}"
            )
        return days if recovery["PointInTimeRecoveryEnabled"].boolean() else 0

    def _is_protected(self) -> bool | None:
        value = self._own["DeletionProtectionEnabled"]
        return None if value.get() is None else value.boolean()

    def _tags(self, listed: Value) -> dict[str, str]:
        if self._resource.kind == tables.SIMPLE_TABLE:
            tags = {key: value.get(_tag_text) for key, value in listed.members().items()}
        else:
            tags = {each["Key"].text(): each["Value"].text() for each in listed.elements()}
        if own := next(filter(is_record_tag, tags), None):
            raise SeedError(listed.place, f"the tag {own} is set by this command alone")
        with checking(listed):
            checked_tags(Tag(Key=key, Value=value) for key, value in tags.items())
        return tags

    def _insights(self, description: Members) -> dict[str, str]:
        indexes = self._own["GlobalSecondaryIndexes"].elements()
        owners = {"": self._own} | {each["IndexName"].text(): each for each in indexes}
        modes = {}
        for index, owner in owners.items():
            if (index or None) not in throughput_parts(description):
                raise SeedError(owner.place, f"the table has no global secondary index {index!r}")
            if (insights := owner["ContributorInsightsSpecification"]).get() is not None:
                mode = insights.read({"Mode": str}).get("Mode", ALL_KEYS)
                modes[index] = mode if insights["Enabled"].boolean() else ""
        return modes

    def _kinesis(self) -> Destination | None:
        if (stream := self._own["KinesisStreamSpecification"]).get() is None:
            return None
        with checking(stream["StreamArn"]):
            parse_address(arn := stream["StreamArn"].text())
        precision = stream["ApproximateCreationDateTimePrecision"]
        return Destination(arn, "MILLISECOND" if precision.get() is None else precision.text())

    def _scaling(self) -> dict[Place, Scaling]:
        if not self._is_global:
            return {}
        return {
            place: read_capacity_settings(place, settings)
            for index, side, settings in capacity_settings(self._properties, self._own)
            for place in [Place(self._name, index, side)]
        }

    def _replicas(self) -> dict[str, Replica]:
        if not self._is_global:
            return {}
        consistency = self._properties["MultiRegionConsistency"]
        if consistency.get() not in (None, "EVENTUAL"):
            problem = (
                "the global tables that this command makes are EVENTUAL. Apply the rest with --leave-out replicas, "
                "and make the table STRONG with `aws dynamodb update-table`"
            )
            raise SeedError(consistency.place, problem)
        replicas = {}
        for replica in self._properties["Replicas"].elements():
            if replica.place == self._own.place:
                continue
            region = replica["Region"]
            settings = list(capacity_settings(self._properties, replica))
            with checking(replica):
                description = described(self._definition(region))
            replicas[region.text()] = Replica(
                description,
                self._read(Setting.ENCRYPTION, lambda: self._key(region)),  # noqa: B023 - called at once
                frozenset(index for index, side, _ in settings if side == "read"),
                tuple(name for name in _PROTECTING if name in replica.members()),
            )
            own = [name for name in replica.members() if name not in _SET_FROM_HERE]
            own += ["auto scaling"] * bool(settings)
            own += ["a change of its key"] * ("SSESpecification" in replica.members())
            own += [
                f"ContributorInsightsSpecification of {index['IndexName'].text()}"
                for index in replica["GlobalSecondaryIndexes"].elements()
                if "ContributorInsightsSpecification" in index.members()
            ]
            why = f"set by a run with the endpoint of {region.text()}"
            self.left_out += [LeftOut(f"{self._resource.name}: {each}", why) for each in own]
        return replicas


def stack_name(find: Callable[[], str]) -> str:
    """The name that `Resource.stack` returns. Raises `SeedError` unless a tag can hold it."""
    if not _STACK_NAME.fullmatch(name := find()):
        problem = "the name of a stack has at most 128 letters, digits and characters of _./-"
        raise SeedError(repr(name[:200]), problem)
    return name


def _tag_text(value: Any) -> str:
    """SAM gives a tag without a value an empty one."""
    return "" if value is None else text_of(value)


def _policy(owner: Value, *, for_stream: bool) -> Members | None:
    if owner["ResourcePolicy"].get() is None:
        return None
    value = owner["ResourcePolicy"]["PolicyDocument"]
    document = value.whole()
    with checking(value):
        text = document if isinstance(document, str) else json.dumps(document)
        check_resource_policy(text, for_stream=for_stream)
    return dict(json.loads(text))

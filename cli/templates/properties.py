"""The properties that `quorate apply` applies, by type of resource, and the search for all others.

Source: the resource schemas of CloudFormation, as cfn-lint 1.51 has them, and SAM's translator 1.110.
"""

from collections.abc import Collection, Iterator, Mapping
from typing import Any, Final, NamedTuple

from cli.templates.places import line_of
from cli.templates.tables import GLOBAL_TABLE, SIMPLE_TABLE, TABLE
from cli.templates.values import Value, is_near

SCALABLE_TARGET: Final = "AWS::ApplicationAutoScaling::ScalableTarget"
SCALING_POLICY: Final = "AWS::ApplicationAutoScaling::ScalingPolicy"


def known(plain: str, **inner: Any) -> dict[str, Any]:
    """The shape of an object: members that are not looked into, and those with a shape. A list has one shape."""
    return dict.fromkeys(plain.split()) | inner


_INSIGHTS: Final = known("Enabled Mode")
_POLICY: Final = known("PolicyDocument")
_RECOVERY: Final = known("PointInTimeRecoveryEnabled RecoveryPeriodInDays")
_SSE: Final = known("SSEEnabled SSEType KMSMasterKeyId")
_WARM: Final = known("ReadUnitsPerSecond WriteUnitsPerSecond")
_KEYS: Final = [known("AttributeName KeyType")]
_TAGS: Final = [known("Key Value")]
_PROJECTION: Final = known("ProjectionType NonKeyAttributes")
_INDEX: Final = known("IndexName", KeySchema=_KEYS, Projection=_PROJECTION)
_TRACKING: Final = known("TargetValue ScaleInCooldown ScaleOutCooldown DisableScaleIn")
_CAPACITY: Final = known(
    "MinCapacity MaxCapacity SeedCapacity", TargetTrackingScalingPolicyConfiguration=_TRACKING
)
_THROUGHPUT: Final = {
    "ProvisionedThroughput": known("ReadCapacityUnits WriteCapacityUnits"),
    "OnDemandThroughput": known("MaxReadRequestUnits MaxWriteRequestUnits"),
    "WarmThroughput": _WARM,
}
_READS: Final = {
    "ReadOnDemandThroughputSettings": known("MaxReadRequestUnits"),
    "ReadProvisionedThroughputSettings": known(
        "ReadCapacityUnits", ReadCapacityAutoScalingSettings=_CAPACITY
    ),
}
_GLOBAL_THROUGHPUT: Final = _READS | {
    "WriteOnDemandThroughputSettings": known("MaxWriteRequestUnits"),
    "WriteProvisionedThroughputSettings": {"WriteCapacityAutoScalingSettings": _CAPACITY},
    "WarmThroughput": _WARM,
}
_SHARED: Final = known(
    "TableName BillingMode",
    AttributeDefinitions=[known("AttributeName AttributeType")],
    KeySchema=_KEYS,
    LocalSecondaryIndexes=[_INDEX],
    VectorIndexes=[
        known(
            "IndexName Dimensions DistanceFunction",
            VectorAttribute=known("AttributeName"),
            Projection=_PROJECTION,
            SearchSchema=[known("AttributeName SearchSchemaElementType")],
        )
    ],
    TimeToLiveSpecification=known("AttributeName Enabled"),
    SSESpecification=_SSE,
)
_REGIONAL: Final = known(
    "DeletionProtectionEnabled TableClass",
    Tags=_TAGS,
    ContributorInsightsSpecification=_INSIGHTS,
    KinesisStreamSpecification=known("StreamArn ApproximateCreationDateTimePrecision"),
    PointInTimeRecoverySpecification=_RECOVERY,
    ResourcePolicy=_POLICY,
)
_OF_STREAM: Final = known("", Tags=_TAGS, ResourcePolicy=_POLICY)
_REPLICA: Final = known(
    "Region",
    GlobalSecondaryIndexes=[
        known("IndexName", ContributorInsightsSpecification=_INSIGHTS) | _READS
    ],
    ReplicaStreamSpecification=_OF_STREAM,
    SSESpecification=known("KMSMasterKeyId"),
)
_PROPERTIES: Final[Mapping[str, Any]] = {
    TABLE: {
        **_SHARED,
        **_REGIONAL,
        **_THROUGHPUT,
        "GlobalSecondaryIndexes": [
            _INDEX | _THROUGHPUT | {"ContributorInsightsSpecification": _INSIGHTS}
        ],
        "StreamSpecification": known("StreamViewType StreamEnabled") | _OF_STREAM,
    },
    GLOBAL_TABLE: {
        **_SHARED,
        **_GLOBAL_THROUGHPUT,
        "GlobalSecondaryIndexes": [_INDEX | _GLOBAL_THROUGHPUT],
        "GlobalTableWitnesses": None,
        "MultiRegionConsistency": None,
        "Replicas": [_REPLICA | _REGIONAL | _READS],
        "StreamSpecification": known("StreamViewType StreamEnabled"),
    },
    SIMPLE_TABLE: known(
        "TableName Tags",
        PrimaryKey=known("Name Type"),
        ProvisionedThroughput=_THROUGHPUT["ProvisionedThroughput"],
        PointInTimeRecoverySpecification=_RECOVERY,
        SSESpecification=_SSE,
    ),
    SCALABLE_TARGET: known(
        "ServiceNamespace ResourceId ScalableDimension MinCapacity MaxCapacity SuspendedState",
        ScheduledActions=[
            known("ScheduledActionName Schedule Timezone StartTime EndTime ScalableTargetAction")
        ],
    ),
    SCALING_POLICY: known(
        "PolicyName PolicyType ScalingTargetId ServiceNamespace ResourceId ScalableDimension",
        TargetTrackingScalingPolicyConfiguration=_TRACKING | known("PredefinedMetricSpecification"),
    ),
}
_ATTRIBUTES: Final = known(
    "Type Properties Condition DependsOn Metadata DeletionPolicy UpdateReplacePolicy CreationPolicy"
    " UpdatePolicy Connectors IgnoreGlobals Description Version"
)
_NOT_APPLIED: Final = known(
    "ImportSourceSpecification GlobalTableSourceArn GlobalTableSettingsReplicationMode RoleARN"
)
"""Properties that CloudFormation has, and that are therefore no slips."""
NOT_FOLLOWED: Final = {
    "ImportSourceSpecification": "nothing is imported from S3",
    "GlobalTableSourceArn": "the table is no replica of that source",
}
"""Those of them without which a new table lacks items, and what to say of each."""


def _names_in(raw: Any) -> set[str]:
    """The names of all members, at any depth."""
    names: set[str] = set()
    pending = [raw]
    while pending:
        if isinstance(each := pending.pop(), dict):
            names.update(each)
            pending += each.values()
        elif isinstance(each, list):
            pending += each
    return names


_HARMLESS: Final = {"AttributeType", "KeyType", "DependsOn", "Description", "Metadata", "Version"}
"""In a wrong place these are at most superfluous, so they alone are no reason to refuse a template."""
_NAMES: Final = {
    kind: _names_in([shape, _ATTRIBUTES]) - _HARMLESS for kind, shape in _PROPERTIES.items()
}
_ALL_NAMES: Final = _names_in([_PROPERTIES, _ATTRIBUTES])
_TELLING: Final = {name for name in _ALL_NAMES if name.endswith(("Specification", "Indexes"))} | {
    *("KeySchema", "PrimaryKey", "DeletionProtectionEnabled"),
    *("ScalableDimension", "TargetTrackingScalingPolicyConfiguration"),
}
"""The names that hardly anything but a table and its auto scaling has."""


class Oddity(NamedTuple):
    """Something in a resource that has no effect.

    Attributes:
        path: Its place below Properties, or else below the resource.
        reason: Says with its place why it may be a slip; empty if it is none.
        is_misplaced: Whether it certainly belongs elsewhere in the resource.
    """

    path: str
    reason: str
    is_misplaced: bool = False


def stray_parts(file: object, path: str, members: Any, own: Collection[str] = ()) -> list[str]:
    """Name the members of an object, beside its `own`, that look like parts of a table."""
    return [
        f"{line_of(members, name, file)} {path}".rstrip()
        + f": {name} looks like a part of a table, but has no effect here"
        for name, raw in (members.items() if isinstance(members, dict) else ())
        if name not in own and (name in _ALL_NAMES or _TELLING & _names_in(raw))
    ]


def is_mistyped(kind: str) -> bool:
    """Whether a resource's Type is nearly one that is applied."""
    return kind not in _PROPERTIES and any(is_near(kind, each, 0.93) for each in _PROPERTIES)


def oddities(kind: str, resource: Value) -> Iterator[Oddity]:
    """Yield all in a resource that is not applied.

    Raises:
        SeedError: A name is nearly a known one. Left out, it would look like a setting that was removed.
    """
    properties = resource["Properties"]
    lacking = _NAMES[kind] - (properties.members().keys() & _PROPERTIES[kind].keys())
    for name in resource.members():
        if name not in _ATTRIBUTES:
            yield _unknown(resource, name, "", lacking)
    yield from _oddities(properties, _PROPERTIES[kind], "", lacking)
    # These take any name, so they swallow the next line if that is indented too far.
    for name, free in (("Metadata", resource["Metadata"]), ("Tags", properties["Tags"])):
        if free.is_known() and isinstance(members := free.get(), dict):
            for each in sorted(members.keys() & {*_TELLING, "Properties"}):
                yield _unknown(free, each, f".{name}", ())


def _unknown(owner: Value, name: str, path: str, lacking: Collection[str]) -> Oddity:
    problem = "does not belong here: check its indentation" if name in _ALL_NAMES else "is unknown"
    reason = "" if name in _NOT_APPLIED else f"{owner.place_of(name)}: {name} {problem}"
    return Oddity(f"{path}.{name}", reason, name in lacking)


def _oddities(value: Value, shape: Any, path: str, lacking: Collection[str]) -> Iterator[Oddity]:
    if path.endswith(".NonKeyAttributes") and value.is_known() and " - " in str(value.get()):
        yield Oddity(path, f"{value.place}: two elements are read as one: check their indentation")
    if shape is None or not value.is_known():
        return  # whoever needs the value reports why it has none
    if isinstance(shape, list):
        # Likewise for a wrong type, or an element without a value: the setting may be left out.
        for at, raw in enumerate(found if isinstance(found := value.get(), list) else ()):
            yield from _oddities(value.child(raw, f"[{at}]"), shape[0], f"{path}[{at}]", lacking)
        return
    value.check_spelling(shape)
    for name, member in value.members().items():
        if name not in shape:
            yield _unknown(value, name, path, lacking)
        elif member.is_blank():
            yield Oddity(f"{path}.{name}", f"{value.place_of(name)}: {name} has no value")
        else:
            yield from _oddities(member, shape[name], f"{path}.{name}", lacking)

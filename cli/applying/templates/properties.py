"""The properties that the command applies, by type of resource, and the search for all others.

Source: the resource schemas of CloudFormation, as cfn-lint 1.51 has them, and SAM's translator 1.110.
"""

from collections.abc import Iterator, Mapping
from typing import Any, Final

from cli.seeding.templates.tables import GLOBAL_TABLE, SIMPLE_TABLE, TABLE
from cli.seeding.values import Value

SCALABLE_TARGET: Final = "AWS::ApplicationAutoScaling::ScalableTarget"
SCALING_POLICY: Final = "AWS::ApplicationAutoScaling::ScalingPolicy"


def _known(plain: str, **inner: Any) -> dict[str, Any]:
    """The shape of an object: members that are not looked into, and those with a shape. A list has one shape."""
    return dict.fromkeys(plain.split()) | inner


_INSIGHTS: Final = _known("Enabled Mode")
_POLICY: Final = _known("PolicyDocument")
_RECOVERY: Final = _known("PointInTimeRecoveryEnabled RecoveryPeriodInDays")
_SSE: Final = _known("SSEEnabled SSEType KMSMasterKeyId")
_WARM: Final = _known("ReadUnitsPerSecond WriteUnitsPerSecond")
_INDEX: Final = _known("IndexName KeySchema", Projection=_known("ProjectionType NonKeyAttributes"))
_TRACKING: Final = _known("TargetValue ScaleInCooldown ScaleOutCooldown DisableScaleIn")
_CAPACITY: Final = _known(
    "MinCapacity MaxCapacity SeedCapacity", TargetTrackingScalingPolicyConfiguration=_TRACKING
)
_THROUGHPUT: Final = {
    "ProvisionedThroughput": _known("ReadCapacityUnits WriteCapacityUnits"),
    "OnDemandThroughput": _known("MaxReadRequestUnits MaxWriteRequestUnits"),
    "WarmThroughput": _WARM,
}
_READS: Final = {
    "ReadOnDemandThroughputSettings": _known("MaxReadRequestUnits"),
    "ReadProvisionedThroughputSettings": _known(
        "ReadCapacityUnits", ReadCapacityAutoScalingSettings=_CAPACITY
    ),
}
_GLOBAL_THROUGHPUT: Final = _READS | {
    "WriteOnDemandThroughputSettings": _known("MaxWriteRequestUnits"),
    "WriteProvisionedThroughputSettings": {"WriteCapacityAutoScalingSettings": _CAPACITY},
    "WarmThroughput": _WARM,
}
_SHARED: Final = _known(
    "TableName AttributeDefinitions KeySchema BillingMode",
    LocalSecondaryIndexes=[_INDEX],
    VectorIndexes=[
        _known("IndexName VectorAttribute Projection Dimensions DistanceFunction SearchSchema")
    ],
    TimeToLiveSpecification=_known("AttributeName Enabled"),
    SSESpecification=_SSE,
)
_REGIONAL: Final = _known(
    "DeletionProtectionEnabled TableClass Tags",
    ContributorInsightsSpecification=_INSIGHTS,
    KinesisStreamSpecification=_known("StreamArn ApproximateCreationDateTimePrecision"),
    PointInTimeRecoverySpecification=_RECOVERY,
    ResourcePolicy=_POLICY,
)
_OF_STREAM: Final = _known("Tags", ResourcePolicy=_POLICY)
_REPLICA: Final = _known(
    "Region",
    GlobalSecondaryIndexes=[
        _known("IndexName", ContributorInsightsSpecification=_INSIGHTS) | _READS
    ],
    ReplicaStreamSpecification=_OF_STREAM,
    SSESpecification=_known("KMSMasterKeyId"),
)
_PROPERTIES: Final[Mapping[str, Any]] = {
    TABLE: {
        **_SHARED,
        **_REGIONAL,
        **_THROUGHPUT,
        "GlobalSecondaryIndexes": [
            _INDEX | _THROUGHPUT | {"ContributorInsightsSpecification": _INSIGHTS}
        ],
        "StreamSpecification": _known("StreamViewType StreamEnabled") | _OF_STREAM,
    },
    GLOBAL_TABLE: {
        **_SHARED,
        **_GLOBAL_THROUGHPUT,
        "GlobalSecondaryIndexes": [_INDEX | _GLOBAL_THROUGHPUT],
        "GlobalTableWitnesses": None,
        "MultiRegionConsistency": None,
        "Replicas": [_REPLICA | _REGIONAL | _READS],
        "StreamSpecification": _known("StreamViewType StreamEnabled"),
    },
    SIMPLE_TABLE: _known(
        "TableName PrimaryKey Tags",
        ProvisionedThroughput=_THROUGHPUT["ProvisionedThroughput"],
        PointInTimeRecoverySpecification=_RECOVERY,
        SSESpecification=_SSE,
    ),
    SCALABLE_TARGET: _known(
        "ServiceNamespace ResourceId ScalableDimension MinCapacity MaxCapacity SuspendedState",
        ScheduledActions=[
            _known("ScheduledActionName Schedule Timezone StartTime EndTime ScalableTargetAction")
        ],
    ),
    SCALING_POLICY: _known(
        "PolicyName PolicyType ScalingTargetId ServiceNamespace ResourceId ScalableDimension",
        TargetTrackingScalingPolicyConfiguration=_TRACKING
        | _known("PredefinedMetricSpecification"),
    ),
}


def unknown_properties(kind: str, properties: Value) -> Iterator[str]:
    """Yield the paths of the properties that are not applied.

    Raises:
        SeedError: A name is nearly a known one. Left out, it would look like a setting that was removed.
    """
    return _unknown(properties, _PROPERTIES[kind], "")


def _unknown(value: Value, shape: Any, path: str) -> Iterator[str]:
    if shape is None or not value.is_known():
        return  # whoever needs the value reports why it has none
    if isinstance(shape, list):
        for at, element in enumerate(value.elements()):
            yield from _unknown(element, shape[0], f"{path}[{at}]")
        return
    value.check_spelling(shape)
    for name, member in value.members().items():
        if name in shape:
            yield from _unknown(member, shape[name], f"{path}.{name}")
        else:
            yield f"{path}.{name}"

"""Auto scaling of global tables: what UpdateTableReplicaAutoScaling and UpdateGlobalTableSettings may ask, and how
the scalable targets of all regions are shown. Pure.

These operations have no state of their own: they set scalable targets (`catalog.scaling.targets`), those
of write units in every region, those of read units where it is said. What is to be set goes to other regions as a
setting of the table (`shared_settings`): the bounds and the policy, or `false` for none. Each region sets its
targets when it receives the setting, and leaves them alone afterwards.

Source: texts and order as recorded on the service in 2026 by the authors of an AWS controller (DDB-TABLE-187, 189,
190, 232, 238, 253 to 255, 289, 322, 323).
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final, TypeAlias

import msgspec

from catalog.global_tables.shared_settings import of_index, of_region, setting_in
from catalog.regions import Replication
from catalog.scaling.targets import (
    INVERTED,
    SERVICE_ROLE,
    TARGET_MAX,
    TARGET_MIN,
    Place,
    Policy,
    ScalableTarget,
    Side,
    Tracking,
    metric_of,
)
from catalog.tables.table_descriptions import TableDescription
from datamodel.api.requests.global_tables import AutoScalingSettingsUpdate
from datamodel.errors import ResourceNotFoundError, ValidationError

SCALE: Final[Mapping[Side, str]] = {"read": "scale-read", "write": "scale-write"}

Wanted: TypeAlias = "TargetSetting | None"
"""The requested state of a scalable target; None means that there shall be no target."""


class TargetSetting(msgspec.Struct, frozen=True, omit_defaults=True):
    """The bounds and policy of a scalable target, as they are sent to other regions."""

    min_capacity: int
    max_capacity: int
    policy: str
    tracking: Tracking


@dataclass(frozen=True, slots=True)
class ScalingUpdate:
    """A target that a request sets.

    Attributes:
        place: What it scales.
        region: Where; None: in all regions.
        wanted: What it shall be.
    """

    place: Place
    region: str | None
    wanted: Wanted


def no_global_table(name: str) -> ResourceNotFoundError:
    """The error for a name that no table with replicas has."""
    return ResourceNotFoundError(f"Global table with name: '{name}' does not exist.")


# --- requests --------------------------------------------------------------------------------------------


def wanted_target(update: AutoScalingSettingsUpdate, place: Place) -> Wanted:
    """What a request makes of a target; all of it has to be said each time.

    Raises:
        ValidationError: Something is missing, or no target can be so.
    """
    if update.AutoScalingDisabled:
        return None
    members = ("MaximumUnits", "ScalingPolicyUpdate", "MinimumUnits")
    missing = [f"'{member}'" for member in members if getattr(update, member) is None]
    if missing:
        raise _refused(
            place.table,
            f": Parameters {', '.join(missing)} are required unless auto scaling is being disabled.",
        )
    lowest, highest, policy = (
        update.MinimumUnits,
        update.MaximumUnits,
        update.ScalingPolicyUpdate,
    )
    assert lowest is not None, "nothing is missing"
    assert highest is not None, "likewise"
    assert policy is not None, "likewise"
    tracking = policy.TargetTrackingScalingPolicyConfiguration
    if highest < lowest:
        raise _refused_by_scaling(INVERTED)
    if tracking.TargetValue <= 0:
        raise _refused_by_scaling(
            "For target tracking scaling, target value must be between '8.51592E-109' and '1.174271E108', but "
            f"was '{tracking.TargetValue}'."
        )
    if not TARGET_MIN <= tracking.TargetValue <= TARGET_MAX:
        raise _refused_by_scaling(
            f"For predefined metric type {metric_of(place)}, target value must be between '{TARGET_MIN}' and "
            f"'{TARGET_MAX}', but was '{tracking.TargetValue}'."
        )
    return TargetSetting(
        lowest,
        highest,
        policy.PolicyName or f"{metric_of(place)}:{place.resource_id}",
        Tracking(
            tracking.TargetValue,
            tracking.ScaleOutCooldown,
            tracking.ScaleInCooldown,
            tracking.DisableScaleIn,
        ),
    )


def _refused(name: str, reason: str) -> ValidationError:
    return ValidationError(_failed(name, reason))


def _failed(name: str, reason: str) -> str:
    return f"Failed to update settings for global table with name: \u2018{name}\u2019{reason}"


def no_replicas(name: str, regions: Sequence[str]) -> str:
    """The error text for a change of settings in regions that have no replica."""
    return _failed(
        name,
        f" because a replica does not exist in regions: \u2018[{', '.join(regions)}]\u2019.",
    )


def no_index(name: str, index: str, region: str | None) -> str:
    """The error text for a missing index. `region` is given if only that replica was to change."""
    if region is None:
        return _failed(
            name,
            f" because the global secondary indexes with names: \u2018[{index}]\u2019 do not exist.",
        )
    return _failed(
        name,
        f" because a global secondary index with name: \u2018{index}\u2019 does not exist in region: "
        f"\u2018{region}\u2019.",
    )


def _refused_by_scaling(reason: str) -> ValidationError:
    """Wrap a refusal of Application Auto Scaling as the service does, but without that request's id."""
    return ValidationError(
        f"{reason} (Service: AWSApplicationAutoScaling; Status Code: 400; Error Code: ValidationException; "
        "Proxy: null)"
    )


def check_some_update(name: str, *, has_some: bool) -> None:
    """Refuse a request that sets nothing.

    Raises:
        ValidationError: It sets nothing.
    """
    if not has_some:
        raise _refused(name, " because at least one update parameter must be specified.")


def check_update_regions(
    name: str, asked: Sequence[tuple[str, bool]], replication: Replication
) -> None:
    """Refuse updates of replicas that say nothing, or that no region has.

    Args:
        name: The table's name.
        asked: Each update's region, and whether something is said for it.
        replication: The table's replicas.

    Raises:
        ResourceNotFoundError: A region has no replica.
        ValidationError: One is named twice, or with nothing to set.
    """
    names = [region for region, _ in asked]
    repeated = list(dict.fromkeys(region for region in names if names.count(region) > 1))
    if repeated:
        raise _refused(
            name,
            f" because the regions: \u2018[{', '.join(repeated)}]\u2019 were specified more than once.",
        )
    missing = [region for region in names if region not in replication.regions]
    if missing:
        raise ResourceNotFoundError(no_replicas(name, missing))
    for region, has_some in asked:
        if not has_some:
            raise _refused(
                name,
                " because at least one update parameter must be specified for region: "
                f"\u2018{region}\u2019.",
            )


def check_is_provisioned(table: TableDescription, updates: Iterable[ScalingUpdate]) -> None:
    """Refuse auto scaling of an on-demand table. Switching it off is allowed.

    Raises:
        ValidationError: The table is on demand.
    """
    if table.billing_mode == "PROVISIONED" or table.replication is None:
        return
    for update in updates:
        if update.wanted is None:
            continue
        member = (
            "ReplicaProvisionedReadCapacityAutoScalingSettingsUpdate"
            if update.place.side == "read"
            else "GlobalTableProvisionedWriteCapacityAutoScalingSettingsUpdate"
        )
        regions = ", ".join(f"'{each.upper()}'" for each in table.replication.regions)
        raise ValidationError(
            f"Failed to update global table with name \u2018{table.name}\u2018. Replicas {regions} BillingMode "
            "is PayPerRequest. You must convert table's BillingMode to PROVISIONED to set parameters: "
            f"'{member}'."
        )


# --- as settings of the table ----------------------------------------------------------------------------


def as_settings(updates: Iterable[ScalingUpdate], replication: Replication) -> dict[str, str]:
    """Convert scaling updates to shared settings for other regions, by the setting's name."""
    found = {}
    for update in updates:
        name = of_index(SCALE[update.place.side], update.place.index)
        value = msgspec.json.encode(False if update.wanted is None else update.wanted).decode()
        if update.region is not None:
            found[of_region(name, update.region)] = value
            continue
        found[name] = value
        own = (of_region(name, region) for region in replication.regions)
        known = {each.name for each in replication.settings}
        found |= dict.fromkeys((each for each in own if each in known), "null")
    return found


def targets_to_set(
    table: TableDescription, before: Replication | None
) -> Iterator[tuple[Place, Wanted]]:
    """Yield the targets that this region has to set after it has received newer settings.

    Args:
        table: The table with those settings.
        before: The same table's part in the global table before.
    """
    after = table.replication
    if after is None:
        return
    earlier = () if before is None else before.settings
    # By the settings' names: an index that came with them is made later.
    names = dict.fromkeys(each.name.partition("@")[0] for each in after.settings)
    for side in SCALE:
        for name in names:
            kind, _, index = name.partition("/")
            found = setting_in(after, name, after.region) if kind == SCALE[side] else None
            if found is None or found in earlier:
                continue
            wanted = msgspec.json.decode(found.value)
            yield (
                Place(table.name, index or None, side),
                msgspec.convert(wanted, TargetSetting) if wanted else None,
            )


def scaling_of_new_indexes(
    names: Iterable[str], table: str, targets: Iterable[ScalableTarget]
) -> Iterator[ScalingUpdate]:
    """Yield the write scaling for new indexes of a provisioned global table: the table's own, in all regions.

    Args:
        names: The names of the indexes.
        table: The name of the table.
        targets: The table's targets in this region.
    """
    own = next((each for each in targets if each.place == Place(table, None, "write")), None)
    setting = None if own is None else setting_of(own)
    if setting is None:
        return
    for name in names:
        place = Place(table, name, "write")
        policy = f"{metric_of(place)}:{place.resource_id}"
        yield ScalingUpdate(place, None, msgspec.structs.replace(setting, policy=policy))


def setting_of(target: ScalableTarget) -> Wanted:
    """What other regions are to have where this one has such a target."""
    policy = target.policy
    if policy is None:
        return None
    return TargetSetting(target.min_capacity, target.max_capacity, policy.name, policy.tracking)


def with_setting(
    known: ScalableTarget | None, wanted: Wanted, place: Place, uid: str, now_ms: int
) -> ScalableTarget | None:
    """Return a target with a setting applied; None if there shall be no target.

    Args:
        known: The existing target.
        wanted: The setting.
        place: What the target scales.
        uid: The id for a new target.
        now_ms: Wall clock.
    """
    if wanted is None:
        return None
    lowest, highest = wanted.min_capacity, wanted.max_capacity
    if known is None:
        known = ScalableTarget(place.resource_id, place.dimension, uid, lowest, highest, now_ms)
    created_ms = now_ms if known.policy is None else known.policy.created_ms
    return msgspec.structs.replace(
        known,
        min_capacity=lowest,
        max_capacity=highest,
        policy=Policy(wanted.policy, wanted.tracking, created_ms),
        is_unbounded=True,
    )


# --- adding replicas -------------------------------------------------------------------------------------


def check_writes_are_scaled(table: TableDescription, targets: Iterable[ScalableTarget]) -> None:
    """Refuse a first replica of a provisioned table without write scaling: replicated writes need capacity.

    Raises:
        ValidationError: The table, or an index, has no policy for its write units.
    """
    if table.billing_mode != "PROVISIONED":
        return
    scaled = {
        target.place.index
        for target in targets
        if target.place.side == "write" and target.policy is not None
    }
    for index in (None, *(each.name for each in table.global_secondary_indexes)):
        if index not in scaled:
            what = "Table" if index is None else "GSI"
            raise ValidationError(
                f"{what} write capacity should either be Pay-Per-Request or AutoScaled."
            )


# --- rendering -------------------------------------------------------------------------------------------


def render_scaling(
    targets: Iterable[ScalableTarget], place: Place, account_id: str
) -> dict[str, Any]:
    """The `AutoScalingSettingsDescription` of a place; a target without a policy is none."""
    found = next((each for each in targets if each.place == place), None)
    if found is None or found.policy is None:
        return {"AutoScalingDisabled": True, "ScalingPolicies": []}
    tracking = found.policy.tracking
    members = {
        "DisableScaleIn": tracking.disable_scale_in,
        "ScaleInCooldown": tracking.scale_in_cooldown_s,
        "ScaleOutCooldown": tracking.scale_out_cooldown_s,
    }
    configuration = {name: value for name, value in members.items() if value is not None}
    return {
        "MinimumUnits": found.min_capacity,
        "MaximumUnits": found.max_capacity,
        "AutoScalingRoleArn": f"arn:aws:iam::{account_id}:{SERVICE_ROLE}",
        "ScalingPolicies": [
            {
                "PolicyName": found.policy.name,
                "TargetTrackingScalingPolicyConfiguration": {
                    **configuration,
                    "TargetValue": tracking.target,
                },
            }
        ],
    }


def render_replica_scaling(
    region: str,
    status: str,
    table: TableDescription,
    targets: Sequence[ScalableTarget],
    account_id: str,
) -> dict[str, Any]:
    """The `ReplicaAutoScalingDescription` of a region's replica; indexes that are being made are not in it."""

    def of(index: str | None, side: Side) -> dict[str, Any]:
        return render_scaling(targets, Place(table.name, index, side), account_id)

    return {
        "RegionName": region,
        "GlobalSecondaryIndexes": [
            {
                "IndexName": index.name,
                "IndexStatus": index.status,
                "ProvisionedReadCapacityAutoScalingSettings": of(index.name, "read"),
                "ProvisionedWriteCapacityAutoScalingSettings": of(index.name, "write"),
            }
            for index in table.global_secondary_indexes
            if index.status != "CREATING"
        ],
        "ReplicaProvisionedReadCapacityAutoScalingSettings": of(None, "read"),
        "ReplicaProvisionedWriteCapacityAutoScalingSettings": of(None, "write"),
        "ReplicaStatus": status,
    }


def render_replica_settings(
    region: str,
    status: str,
    table: TableDescription | None,
    targets: Sequence[ScalableTarget],
    account_id: str,
) -> dict[str, Any]:
    """The `ReplicaSettingsDescription` of a region's replica; without a table only what is known anyway."""
    shown: dict[str, Any] = {"RegionName": region, "ReplicaStatus": status}
    if table is None:
        return shown

    def of(index: str | None, side: Side) -> dict[str, Any]:
        return render_scaling(targets, Place(table.name, index, side), account_id)

    if table.billing_mode == "PAY_PER_REQUEST":
        shown["ReplicaBillingModeSummary"] = {"BillingMode": table.billing_mode}
    shown |= {
        "ReplicaProvisionedReadCapacityUnits": table.read_units,
        "ReplicaProvisionedReadCapacityAutoScalingSettings": of(None, "read"),
        "ReplicaProvisionedWriteCapacityUnits": table.write_units,
        "ReplicaProvisionedWriteCapacityAutoScalingSettings": of(None, "write"),
    }
    if table.global_secondary_indexes:
        shown["ReplicaGlobalSecondaryIndexSettings"] = [
            {
                "IndexName": index.name,
                "IndexStatus": index.status,
                "ProvisionedReadCapacityUnits": index.read_units,
                "ProvisionedReadCapacityAutoScalingSettings": of(index.name, "read"),
                "ProvisionedWriteCapacityUnits": index.write_units,
                "ProvisionedWriteCapacityAutoScalingSettings": of(index.name, "write"),
            }
            for index in table.global_secondary_indexes
        ]
    if table.table_class is not None:
        shown["ReplicaTableClassSummary"] = {"TableClass": table.table_class}
    return shown

"""The settings that DynamoDB's restores leave behind, and how a restored table gets them.

They come at two times. Tags and resource policy are there from the start, because they can limit access; class and
warm throughput too. The rest comes when the items are in: the stream must not record the restore, time to live
must not delete from half a table, and a table whose restore fails must not be protected from deletion.
"""

from collections.abc import Callable, Iterable
from dataclasses import dataclass, replace
from typing import TypeVar
from uuid import UUID, uuid5

import msgspec

from catalog.backups.rows import ArchiveRow, row_name
from catalog.identities.directory import Rows
from catalog.insight_rows import InsightRow, insight_row_name
from catalog.resource_policies.rows import ResourcePolicyRow, policy_row_name
from catalog.rows import StreamRow
from catalog.scaling.rows import TARGETS, ScalingRow, read_target
from catalog.scaling.targets import ScalableTarget
from catalog.tables.table_descriptions import (
    Provisioned,
    StreamSetting,
    TableDescription,
    TimeToLive,
    default_warm_units,
)
from catalog.tables.table_requests import stream_label
from datamodel.items.global_indexes import GlobalIndex
from datamodel.policies.documents import PolicyKind, parse_policy
from datamodel.policies.moving import UnmovablePolicy, moved_document

_Part = TypeVar("_Part", TableDescription, GlobalIndex)


@dataclass(frozen=True, slots=True)
class SavedPolicy:
    """A resource policy, with the members of `ResourcePolicyRow`."""

    document: str
    bindings: tuple[tuple[str, str], ...] = ()
    label: str = ""


@dataclass(frozen=True, slots=True)
class Attachments:
    """The settings of a table that lie in other rows than its own. The names of the fields are stored.

    Attributes:
        recovery_days: 0 if recovery to a point in time is off.
        policy: The table's resource policy.
        stream_policy: The resource policy of its current stream.
        stream_tags: The tags of that stream.
        targets: Auto scaling of the table and its indexes.
        insights: Where Contributor Insights are on: the index's name, empty for the table, and the mode.
    """

    recovery_days: int = 0
    policy: SavedPolicy | None = None
    stream_policy: SavedPolicy | None = None
    stream_tags: tuple[tuple[str, str], ...] = ()
    targets: tuple[ScalableTarget, ...] = ()
    insights: tuple[tuple[str, str], ...] = ()

    @property
    def policies(self) -> list[SavedPolicy]:
        """Return the table's and the stream's policies, where they exist."""
        return [each for each in (self.policy, self.stream_policy) if each is not None]


def attachments_of(catalog: Rows, tables: Iterable[TableDescription]) -> dict[str, Attachments]:
    """Return what tables have now, by their names."""
    targets: dict[str, list[ScalableTarget]] = {}
    for name, row in sorted(catalog.rows(ScalingRow).items()):
        if name.startswith(TARGETS):
            target = read_target(row)
            targets.setdefault(target.place.table, []).append(target)
    tags = {(row.table_id, row.label): row.tags for row in catalog.rows(StreamRow).values()}

    def policy(table_id: int, label: str = "") -> SavedPolicy | None:
        row = catalog.rows(ResourcePolicyRow).get(policy_row_name(table_id, label))
        return SavedPolicy(row.document, row.bindings, label) if row and row.document else None

    def insights(table: TableDescription) -> tuple[tuple[str, str], ...]:
        numbers = [0, *(index.number for index in table.global_indexes)]
        rows = (catalog.rows(InsightRow).get(insight_row_name(table.table_id, n)) for n in numbers)
        return tuple((row.index_name, row.mode) for row in rows if row and row.enabled_ms)

    def attached(table: TableDescription) -> Attachments:
        archive, stream = catalog.rows(ArchiveRow).get(row_name(table.table_id)), table.stream
        return Attachments(
            0 if archive is None else archive.period_days,
            policy(table.table_id),
            None if stream is None else policy(table.table_id, stream.label),
            () if stream is None else tags.get((table.table_id, stream.label), ()),
            tuple(targets.get(table.name, ())),
            insights(table),
        )

    return {table.name: attached(table) for table in tables}


def expiry_attribute(table: TableDescription) -> str:
    """Return the attribute by which a table's items expire; empty if they do not."""
    live = table.time_to_live
    return live.attribute if live is not None and live.is_enabled else ""


def protecting(
    source: TableDescription, attached: Attachments
) -> tuple[TableDescription, Attachments]:
    """Return a table without the settings that act by themselves. What protects it, or does no harm, stays."""
    quiet = replace(source, time_to_live=None, stream=None)
    return quiet, Attachments(attached.recovery_days, attached.policy)


def setting_names(source: TableDescription, attached: Attachments) -> list[str]:
    """Return, for people, the settings that a table has and DynamoDB's restores of it lack."""
    parts: list[Provisioned] = [source, *source.global_indexes]
    has = {
        "time to live": expiry_attribute(source),
        "stream": source.stream,
        "tags": source.tags,
        "table class": source.table_class not in (None, "STANDARD"),
        "warm throughput": any(
            each.is_warm_asked
            or each.warm_read_units > usual[0]
            or each.warm_write_units > usual[1]
            for each in parts
            for usual in [default_warm_units(each, source.billing_mode)]
        ),
        "deletion protection": source.deletion_protection,
        "resource policy": attached.policies,
        "recovery to a point in time": attached.recovery_days,
        "auto scaling": attached.targets,
        "Contributor Insights": attached.insights,
    }
    return [name for name, value in has.items() if value]


def with_first_settings(draft: TableDescription, source: TableDescription) -> TableDescription:
    """Return the new table with the settings that it has while it is filled."""
    indexes = tuple(_warmed(each, source.global_index(each.name)) for each in draft.global_indexes)
    return replace(
        _warmed(draft, source),
        global_indexes=indexes,
        tags=source.tags,
        table_class=source.table_class,
    )


def _warmed(new: _Part, old: Provisioned | None) -> _Part:
    if old is None:
        return new
    return replace(
        new,
        warm_read_units=max(new.warm_read_units, old.warm_read_units),
        warm_write_units=max(new.warm_write_units, old.warm_write_units),
        is_warm_asked=old.is_warm_asked,
    )


def with_last_settings(
    table: TableDescription, source: TableDescription, now_ms: int
) -> TableDescription:
    """Return the next version of a table that has its items. What somebody has set meanwhile stays."""
    changed = replace(
        table,
        deletion_protection=table.deletion_protection or source.deletion_protection,
        version=table.version + 1,
    )
    if source.stream is not None and table.last_stream_label is None:
        # The stretch cluster may still be recording a replica's stream, or know that it has ended.
        label = source.stream.label if table.is_remote else stream_label(now_ms, None)
        changed = replace(
            changed,
            stream=StreamSetting(label, source.stream.view),
            last_stream_label=label,
            status="UPDATING",
            rules_version=table.rules_version + 1,
        )
    if (attribute := expiry_attribute(source)) and table.time_to_live is None:
        # With no time of change, the operator can switch it off at once.
        live = TimeToLive(attribute, is_enabled=True, is_changing=True, changed_ms=0)
        changed = replace(changed, time_to_live=live, rules_version=table.rules_version + 1)
    return changed


def moved_policy(
    policy: SavedPolicy, table: TableDescription, label: str, arns: tuple[str, str], now_ms: int
) -> ResourcePolicyRow:
    """Return the policy's row for a restored table, or for its stream with that label.

    Args:
        policy: The source's policy.
        table: The restored table.
        label: The label of its stream; empty for the table's own policy.
        arns: The ARNs of the source and of the restored table, or of their streams.
        now_ms: Wall clock.

    Raises:
        UnmovablePolicy: A statement might not cover the new table as it covered the source.
    """
    document = moved_document(policy.document, *arns)
    return ResourcePolicyRow(
        table.table_id, table.name, label, document, policy.bindings, now_ms, version=1
    )


def with_denials_by_name(policy: SavedPolicy, is_known: Callable[[str], bool]) -> SavedPolicy:
    """Return a policy for a cluster that may lack the users and roles to whose unique ids it is bound.

    One that is denied something is then matched by its ARN, or a user who is created again would escape. One that
    is only allowed something stays bound, so that a namesake inherits nothing.

    Raises:
        UnmovablePolicy: An absent one is both denied and allowed something.
    """
    absent = {arn for arn, bound in policy.bindings if not is_known(bound.partition(":")[0])}
    if not absent:
        return policy
    denied: set[str] = set()
    favoured: set[str] = set()
    for each in parse_policy(policy.document, PolicyKind.RESOURCE).statements:
        (denied if each.is_deny != each.not_principal else favoured).update(
            each.principals & absent
        )
    if both := denied & favoured:
        raise UnmovablePolicy(
            f"a resource policy both allows and denies something to {min(both)}, whom this cluster lacks"
        )
    return replace(
        policy, bindings=tuple(each for each in policy.bindings if each[0] not in denied)
    )


def stream_arns(
    policy: SavedPolicy, source: TableDescription, arns: tuple[str, str], label: str
) -> tuple[str, str]:
    """Return the ARNs of the stream that had the policy and of the new one with `label`, from their tables'."""
    old_label = policy.label or source.last_stream_label
    return f"{arns[0]}/stream/{old_label}", f"{arns[1]}/stream/{label}"


def check_policies(
    attached: Attachments, source: TableDescription, arns: tuple[str, str], now_ms: int
) -> None:
    """Raise `UnmovablePolicy` unless the policies can go from the first table's ARN to the second."""
    if attached.policy is not None:
        moved_document(attached.policy.document, *arns)
    if (policy := attached.stream_policy) is not None and source.stream is not None:
        moved_document(
            policy.document, *stream_arns(policy, source, arns, stream_label(now_ms, None))
        )


def moved_uid(target: ScalableTarget, table_uuid: str) -> str:
    """Return the id of a target's copy for the restored table with that TableId."""
    return str(uuid5(UUID(table_uuid), target.uid))


def moved_targets(attached: Attachments, table: TableDescription) -> list[ScalableTarget]:
    """Return the auto scaling of a restored table. It lacks the targets of indexes that the table lacks."""
    return [
        msgspec.structs.replace(
            target,
            resource_id=replace(target.place, table=table.name).resource_id,
            uid=moved_uid(target, table.uuid),
            is_unbounded=True,
        )
        for target in attached.targets
        if target.place.index is None or table.global_index(target.place.index) is not None
    ]


def moved_insights(attached: Attachments, table: TableDescription, now_ms: int) -> list[InsightRow]:
    """Return the rows that switch Contributor Insights on for a restored table and its indexes."""
    places = {"": (0, len(table.key_schema.names) > 1)}
    places |= {each.name: (each.number, bool(each.sort_keys)) for each in table.global_indexes}
    return [
        InsightRow(table.table_id, number, table.name, name, has_sort_key, mode, now_ms, now_ms, 1)
        for name, mode in attached.insights
        if name in places
        for number, has_sort_key in [places[name]]
    ]

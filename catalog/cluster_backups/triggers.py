"""Which mappings and streaming destinations a restore adds, and how they are bound to the new tables.

A trigger begins anew: the restored stream is empty, so its old positions would mean nothing.
"""

from collections.abc import Container, Iterable, Mapping
from dataclasses import dataclass, field, replace
from typing import TypeVar
from uuid import UUID, uuid5

from catalog.cluster_backups.omissions import Omission
from catalog.tables.table_descriptions import TableDescription
from catalog.triggers.rows import DestinationRow, MappingRow, TriggerRow
from datamodel.wording import some

_Trigger = TypeVar("_Trigger", MappingRow, DestinationRow)


@dataclass(frozen=True, slots=True)
class TableCopy:
    """A table that is restored: its source, and the TableId of the new one."""

    source: TableDescription
    uuid: str


@dataclass(slots=True)
class PlannedTriggers:
    """The triggers of a restore with their new ids and states, but still with their sources' tables."""

    mappings: list[MappingRow] = field(default_factory=list)
    destinations: list[DestinationRow] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    omissions: list[Omission] = field(default_factory=list)


def title_of(row: TriggerRow) -> str:
    """Name a trigger by its table and its target."""
    return f"{row.table_name} to {row.function if isinstance(row, MappingRow) else row.arn}"


def planned_triggers(
    saved: Iterable[TriggerRow],
    tables: Mapping[int, TableCopy],
    taken_ids: Container[str],
    *,
    enables: bool,
) -> PlannedTriggers:
    """Choose the triggers that come back.

    Args:
        saved: The backup's triggers.
        tables: The restored tables, by the ids of their sources.
        taken_ids: The ids that triggers of this cluster have. A trigger keeps its id if that is free, because the
            ARN of a mapping contains it.
        enables: Whether triggers that were enabled come back so.
    """
    planned, switched_off = PlannedTriggers(), []
    for row in saved:
        table = tables.get(row.table_id)
        if reason := _why_unbound(row, table):
            # A table that is missing is named by itself, and the mapping of an ended stream gets nothing more.
            kind = "event source mapping" if isinstance(row, MappingRow) else "destination"
            if table is not None or row.id not in taken_ids:
                planned.omissions.append(Omission(kind, title_of(row), reason, is_accepted=True))
            continue
        assert table is not None
        new_id = str(uuid5(UUID(table.uuid), row.id)) if row.id in taken_ids else row.id
        is_enabled = row.is_enabled and enables
        if row.is_enabled and not enables:
            switched_off.append(title_of(row))
        if isinstance(row, MappingRow):
            planned.mappings.append(_anew(row, new_id, is_enabled, "Creating"))
        else:
            transition = "ENABLING" if is_enabled else "DISABLED"
            planned.destinations.append(_anew(row, new_id, is_enabled, transition))
    if switched_off:
        planned.notes.append(
            f"These triggers come back DISABLED, so that nothing is called or sent: {some(switched_off)}. "
            "--enable-triggers restores them enabled; later, UpdateEventSourceMapping and "
            "EnableKinesisStreamingDestination enable them."
        )
    triggers: list[TriggerRow] = [*planned.mappings, *planned.destinations]
    if running := some(title_of(row) for row in triggers if row.is_enabled):
        planned.notes.append(
            f"WARNING: These triggers come back enabled, and deliver this cluster's changes: {running}."
        )
    return planned


def disabled_note(
    saved: Iterable[TriggerRow], tables: Container[int], existing: Iterable[TriggerRow]
) -> list[str]:
    """Return a note on the triggers that `--enable-triggers` leaves disabled because they exist already, if any."""
    wanted = {title_of(row) for row in saved if row.is_enabled and row.table_id not in tables}
    names = some(wanted & {title_of(row) for row in existing if not row.is_enabled})
    note = (
        f"WARNING: These triggers exist already, and stay DISABLED: {names}. "
        "UpdateEventSourceMapping and EnableKinesisStreamingDestination enable them."
    )
    return [note] if names else []


def _why_unbound(row: TriggerRow, table: TableCopy | None) -> str:
    if table is None:
        return "this run does not restore its table"
    stream = table.source.stream
    # A key conversion of 1.0.0rc2 gave the stream a new label.
    is_same_id = row.table_id == table.source.table_id
    if isinstance(row, MappingRow) and (
        stream is None or (is_same_id and stream.label != row.label)
    ):
        return "its stream had been disabled"
    return ""


def _anew(row: _Trigger, new_id: str, is_enabled: bool, transition: str) -> _Trigger:
    return replace(
        row, id=new_id, is_enabled=is_enabled, generation=1, transition=transition, version=1
    )


def bound(row: TriggerRow, table: TableDescription, now_ms: int) -> TriggerRow:
    """Return a planned trigger as one of the restored table, and of the stream that the restore has given it."""
    if isinstance(row, DestinationRow):
        return replace(
            row, table_id=table.table_id, modified_ms=now_ms, former_table_id=0, conversions=0
        )
    label = table.last_stream_label or ""
    return replace(row, table_id=table.table_id, label=label, modified_ms=now_ms)

"""The parts of a stream that goes on across a key conversion. Pure.

The conversion moves a table to a new id, and clients keep their stream's ARN. So the stream has a *part* under each
id: a `StreamRow` with the same label, and the shards of that id's partitions. Each change is in exactly one part,
and all changes of a part are older than those of the next. The newest part has the stream's status, tags and
policy. An earlier one is disabled, and expires like any stream.
"""

from collections.abc import Mapping
from dataclasses import replace
from typing import TypeAlias

from catalog.jobs import ending_stream
from catalog.rows import StreamRow
from catalog.tables.table_descriptions import TableDescription

Streams: TypeAlias = Mapping[tuple[int, str], StreamRow]
"""The rows of a catalog's streams, by table id and label."""


def continued(
    old: StreamRow, table: TableDescription, recoveries: int
) -> tuple[StreamRow, StreamRow]:
    """Return the next version of a stream's newest part, and its new part in the converted `table`.

    `recoveries` is the highest count among the shards of `old`.
    """
    new = replace(
        old,
        table_id=table.table_id,
        key_schema=table.key_schema,
        status="ENABLING",
        former_table_id=old.table_id,
        first_recoveries=old.first_recoveries + recoveries + 1,
        version=1,
    )
    return replace(ending_stream(old), successor=old.label, successor_table_id=new.table_id), new


def newest_part(part: StreamRow, streams: Streams) -> StreamRow:
    """Return the newest part of the stream that a row belongs to."""
    later = streams.get((part.successor_table_id, part.label)) if part.is_continued else None
    return part if later is None else newest_part(later, streams)


def parts_of(part: StreamRow, streams: Streams) -> list[StreamRow]:
    """Return the parts that are left of the stream that a row belongs to, the oldest first."""
    parts = [newest_part(part, streams)]
    while (earlier := streams.get((parts[0].former_table_id, part.label))) is not None:
        parts.insert(0, earlier)
    return parts


def part_after(table_id: int, label: str, streams: Streams) -> StreamRow | None:
    """Return the part that follows the one of this table id, which may have expired."""
    later = (e for e in streams.values() if (e.former_table_id, e.label) == (table_id, label))
    return next(later, None)


def newest_table_id(table_id: int, label: str, streams: Streams) -> int:
    """Return the table id of a stream's newest part, from that of any part, which may have expired."""
    later = part_after(table_id, label, streams)
    return table_id if later is None else newest_part(later, streams).table_id

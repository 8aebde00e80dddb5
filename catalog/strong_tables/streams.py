"""Decides what is written so that the regions' streams of a strong table are recorded. Pure.

The stretch table records each change once, with both images. Every stream of a region is a set of shards of its
own over those records, so it begins and ends by itself, while records and their order are the same everywhere.

    in the region                         in the stretch cluster
    the replica row's stream, or its      a *stretch label* in `Member.streams`, which partitions get in their rules
    `feed_label` for destinations
    a `StreamRow` with `stretch_label`    a `StreamRow` of that label. Its status says what the partitions do, and
                                          it keeps them after the table is deleted, as any stream's row does

A region's admin carries the wishes one way (`next_recording`), and the statuses back (`next_stream_row`).

A conversion moves the items to other partitions, so the converting region's stream ends, and a *successor* with a
new label begins. The successor is in the new partitions' rules before they take a client's write, and after the
last loaded item. So each write is in exactly one of the two streams.
"""

from collections.abc import Mapping
from dataclasses import replace
from typing import Final

from catalog.rows import StreamRow
from catalog.stretch import Member, StrongTable
from catalog.strong_tables.settings import belong_together
from catalog.tables.table_descriptions import INVALID, StreamSetting, TableDescription
from catalog.tables.table_requests import stream_label
from datamodel.errors import ValidationError

DESTINATIONS: Final = "destinations-"
"""Begins a table's `feed_label`. The labels of streams begin with a year."""
AWAITS_DESTINATIONS: Final = "awaits_destinations"
"""The job that deletes a replica row has this argument if the stretch row has asked for the deletion."""
CONVERTING: Final = (
    "A destination cannot be enabled while the table's MultiRegionConsistency changes"
)


def stretch_label(table: TableDescription, label: str) -> str:
    """Return what the stretch cluster calls a replica row's stream, or its `feed_label`."""
    assert table.strong is not None, "it is a replica row"
    return f"{table.strong.region}/{table.table_id}/{label}"


def _own_label(label: str) -> str:
    """Undo `stretch_label`."""
    return label.rpartition("/")[2]


def recorded_labels(table: TableDescription) -> list[str]:
    """Return the stretch labels that a table's partitions record: none, unless it is a stretch row."""
    if table.strong is None or table.strong.region:
        return []
    return [label for member in table.strong.members for label in member.streams]


# --- from a region to the stretch cluster ---


def next_recording(
    stretch: TableDescription,
    rows: Mapping[str, StreamRow],
    own: TableDescription | None,
    region: str,
    now_ms: int,
) -> tuple[TableDescription, list[StreamRow]] | None:
    """Return the stretch row's next version and its changed streams' rows; None if a region's wishes are there.

    The caller adds the job that sends the new rules. Any region also ends the streams of members that are gone.

    Args:
        stretch: The stretch row.
        rows: The rows of its streams, by label.
        own: The region's table of that name, read after `stretch`.
        region: The region's name.
        now_ms: Wall clock.
    """
    strong = stretch.strong
    if strong is None or not stretch.serves_items:
        return None
    if (member := strong.member(region)) is not None and not keeps_streams(strong, member):
        wanted = _wanted(stretch, member.streams, own)
        strong = strong.with_member(replace(member, streams=wanted))
    changed = replace(stretch, strong=strong)
    labels = recorded_labels(changed)
    written = [
        replace(row, status="DISABLING", version=row.version + 1)
        for row in rows.values()
        if row.label not in labels and row.status in ("ENABLING", "ENABLED")
    ]
    for label in labels:
        row = rows.get(label)
        if row is None or row.status in ("DISABLING", "DISABLED"):
            version = 1 if row is None else row.version + 1
            written.append(replace(_stretch_stream(stretch, label, now_ms), version=version))
    if changed == stretch and not written:
        return None
    following = replace(
        changed, rules_version=stretch.rules_version + 1, version=stretch.version + 1
    )
    return following, written


def keeps_streams(strong: StrongTable, member: Member) -> bool:
    """Return whether a deleted replica's streams must go on, because the stretch table may still take writes.

    Partitions do not know which region a write comes from. So a router that has not heard of the deletion can
    acknowledge writes until the conversion's last fence, and its region's streams must have them.
    """
    return strong.phase == "LEAVING" and member.status == "DELETING" and bool(member.streams)


def is_deleted_replica(table: TableDescription | None) -> bool:
    """Return whether a row is of a strong replica that is being deleted. Its destinations still run.

    Each one removes itself when its recording has ended and all of it was sent, and only then does the row go. The
    row keeps the region's member, and that keeps the stretch table with its feeds.
    """
    return table is not None and table.is_remote and table.status == "DELETING"


def _wanted(
    stretch: TableDescription, recorded: tuple[str, ...], own: TableDescription | None
) -> tuple[str, ...]:
    """Return the stretch labels that a region needs, given those that are recorded for it now."""
    if own is None or not belong_together(own, stretch) or own.status == "DELETING":
        return ()
    if not own.is_remote:
        return recorded  # the successor, which the converting region's row is about to get
    wanted = [] if own.stream is None else [stretch_label(own, own.stream.label)]
    if own.feed_label:
        assert stretch.strong is not None, "the rows belong together"
        label = stretch_label(own, own.feed_label)
        # A conversion is refused once there is a destination, and a new destination once there is a conversion.
        if label in recorded or stretch.strong.phase == "STRONG":
            wanted.append(label)
    return tuple(wanted)


def _stretch_stream(stretch: TableDescription, label: str, now_ms: int) -> StreamRow:
    return StreamRow(
        stretch.table_id,
        label,
        stretch.name,
        "NEW_AND_OLD_IMAGES",
        stretch.key_schema,
        "ENABLING",
        now_ms,
    )


# --- from the stretch cluster to a region ---


def is_wanted(row: StreamRow, own: TableDescription | None) -> bool:
    """Return whether a region's stream is the one that its table of that name has now."""
    return (
        own is not None
        and own.table_id == row.table_id
        and own.status != "DELETING"
        and own.stream is not None
        and own.stream.label == row.label
    )


def next_stream_row(
    row: StreamRow, own: TableDescription | None, recorded: StreamRow | None, now_ms: int
) -> StreamRow:
    """Return the next version of a region's stream of a strong table; the row itself if nothing has changed.

    Args:
        row: The stream's row. It is not DISABLED.
        own: The region's table of that name, read after `row`.
        recorded: The stream's row in the stretch cluster, read after `own`; None if there is none.
        now_ms: Wall clock.
    """
    changed = row if recorded is None else replace(row, stretch_table_id=recorded.table_id)
    if is_wanted(row, own):
        if recorded is not None and recorded.status == "ENABLED":
            changed = replace(changed, status="ENABLED")
    elif recorded is None or recorded.status == "DISABLED":
        changed = replace(changed, status="DISABLED", disabled_ms=now_ms)
    else:
        changed = replace(changed, status="DISABLING")
    return row if changed == row else replace(changed, version=row.version + 1)


# --- conversions ---


def is_converting(table: TableDescription) -> bool:
    """Return whether a table's items are on their way to or from the stretch cluster."""
    return table.strong is not None and table.strong.phase != "STRONG"


def check_no_destinations(table: TableDescription, region: str) -> None:
    """Refuse a conversion while its region has a streaming destination, which would lack changes afterwards.

    Args:
        table: The row whose change begins the conversion: the converting region's own, or the stretch row.
        region: The converting region.

    Raises:
        ValidationError: It has one.
    """
    member = None if table.strong is None else table.strong.member(region)
    labels = [table.feed_label, *map(_own_label, () if member is None else member.streams)]
    if any(label.startswith(DESTINATIONS) for label in labels):
        raise ValidationError(
            f"{INVALID}MultiRegionConsistency of table {table.name} cannot change while it has a Kinesis streaming "
            f"destination in {region}. Disable the destination first, once it has caught up, and enable it again "
            "afterwards."
        )


def with_successor(
    stretch: TableDescription, mine: TableDescription, now_ms: int
) -> tuple[TableDescription, list[StreamRow]]:
    """Return a stretch row that records the successor of the region's stream, and the rows to insert with it.

    Both belong into the write that commits the conversion, whose new rules end the loading.
    """
    if mine.stream is None:
        return stretch, []
    assert stretch.strong is not None, "it is a stretch row"
    assert mine.strong is not None, "it is being converted"
    member = stretch.strong.member(mine.strong.region)
    assert member is not None, "the converting region is a member"
    label = stretch_label(mine, stream_label(now_ms, mine.last_stream_label))
    strong = stretch.strong.with_member(replace(member, streams=(label,)))
    return replace(stretch, strong=strong), [_stretch_stream(stretch, label, now_ms)]


def relabelled(
    mine: TableDescription, stretch: TableDescription | None, now_ms: int
) -> TableDescription:
    """Return the region's row, as its conversion has changed it, with the successor in place of its stream.

    A row that has become remote takes the label that `with_successor` has given to `stretch`.
    """
    if mine.stream is None:
        return mine
    label = stream_label(now_ms, mine.last_stream_label)
    if mine.is_remote and stretch is not None:
        prefix = stretch_label(mine, "")
        found = (each for each in recorded_labels(stretch) if each.startswith(prefix))
        label = _own_label(next(found, label))
    return replace(mine, stream=StreamSetting(label, mine.stream.view), last_stream_label=label)

"""Decides what is written so that the regions' streams of a strong table are recorded. Pure.

The stretch table records each change once, with both images. Every stream of a region is a set of shards of its
own over those records, so it begins and ends by itself, while records and their order are the same everywhere.

    in the region                         in the stretch cluster
    the replica row's stream, or its      a *stretch label* in `Member.streams`, which partitions get in their rules
    `feed_label` for destinations
    a `StreamRow` with `stretch_label`    a `StreamRow` of that label. Its status says what the partitions do, and
                                          it keeps them after the table is deleted, as any stream's row does

A region's admin carries its requests one way (`next_recording`), and the statuses back (`next_stream_row`).
A request counts only if it is newer than what the member has (`recordings`).

A conversion moves the items to other partitions, so the converting region's stream ends, and a *successor* with a
new label begins. The successor is in the new partitions' rules before they take a client's write, and after the
last loaded item. So each write is in exactly one of the two streams.
"""

from collections.abc import Collection, Mapping
from dataclasses import replace
from typing import Final, cast

from catalog.rows import StreamRow
from catalog.stretch import Member, Recording
from catalog.strong_tables.membership import keeps_streams, shall_have_row
from catalog.strong_tables.recordings import (
    is_feed,
    own_label,
    own_stream,
    rows_of,
    stretch_label,
    with_newer_requests,
    with_versions,
)
from catalog.strong_tables.settings import belong_together
from catalog.tables.table_descriptions import INVALID, StreamSetting, StreamView, TableDescription
from catalog.tables.table_requests import stream_label
from catalog.triggers.rows import DestinationRow
from datamodel.errors import ValidationError

AWAITS_DESTINATIONS: Final = "awaits_destinations"
"""The job that deletes a replica row has this argument if the stretch row has asked for the deletion."""
CONVERTING: Final = (
    "A destination cannot be enabled while the table's MultiRegionConsistency changes"
)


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
    destinations: Collection[DestinationRow] = (),
) -> tuple[TableDescription, list[StreamRow]] | None:
    """Return the stretch row's next version and its changed streams' rows; None if a region's requests are there.

    If the row has new rules, the caller adds the job that sends them. Any region also ends the streams of members
    that are gone.

    Args:
        stretch: The stretch row.
        rows: The rows of its streams, by label.
        own: The region's table of that name, read after `stretch`.
        region: The region's name.
        now_ms: Wall clock.
        destinations: Those of `own` that have `begun`.
    """
    strong = stretch.strong
    if strong is None or not stretch.serves_items:
        return None
    if (member := strong.member(region)) is not None and not keeps_streams(strong, member):
        strong = strong.with_member(_next_member(stretch, member, rows, own, destinations))
    changed = replace(stretch, strong=strong)
    labels = recorded_labels(changed)
    written = [
        replace(row, status="DISABLING", version=row.version + 1)
        for row in rows.values()
        if row.label not in labels and row.status in ("ENABLING", "ENABLED")
    ]
    for each in strong.members:
        missing = (label for label in each.streams if label not in rows)
        written += (_stretch_stream(stretch, each, label, now_ms) for label in missing)
    if changed == stretch and not written:
        return None
    has_new_rules = bool(written) or labels != recorded_labels(stretch)
    following = replace(
        changed, rules_version=stretch.rules_version + has_new_rules, version=stretch.version + 1
    )
    return following, written


def is_deleted_replica(table: TableDescription | None) -> bool:
    """Return whether a row is of a strong replica that is being deleted. Its destinations still run.

    Each one removes itself when its recording has ended and all of it was sent, and only then does the row go. The
    row keeps the region's member, and that keeps the stretch table with its feeds.
    """
    return table is not None and table.is_remote and table.status == "DELETING"


def _next_member(
    stretch: TableDescription,
    member: Member,
    rows: Mapping[str, StreamRow],
    own: TableDescription | None,
    destinations: Collection[DestinationRow],
) -> Member:
    """Return a member with its region's newer requests, and with the stretch labels that it then needs.

    Only the stretch row says that a replica is gone. A region that lacks its row has gone back, and asks nothing.
    """
    has_row = own is not None and belong_together(own, stretch) and own.status != "DELETING"
    if not has_row and not shall_have_row(stretch, member.region):
        return replace(member, streams=())
    member = with_versions(member, rows)
    if own is not None and has_row and own.is_remote:
        member = with_newer_requests(
            member, own, destinations, is_converting=is_converting(stretch)
        )
    wanted = (each.label for each in (member.stream, member.feed) if each and each.is_on)
    return replace(member, streams=tuple(wanted))


def _stretch_stream(
    stretch: TableDescription, member: Member, label: str, now_ms: int
) -> StreamRow:
    """Return a recording's first row. Partitions record both images whatever its view, which is the region's."""
    return StreamRow(
        stretch.table_id,
        label,
        stretch.name,
        view_of(label, member, {}, None),
        stretch.key_schema,
        "ENABLING",
        now_ms,
    )


def view_of(
    label: str, member: Member, rows: Mapping[str, StreamRow], own: TableDescription | None
) -> StreamView:
    """Return the view of a region's stream with a stretch label.

    1.0.0rc2 has stored no view in the stretch cluster. It is then taken from the stream of the region's row, `own`.
    """
    known = member.stream
    if known is not None and known.label == label and known.view:
        return cast("StreamView", known.view)
    if label in rows and rows[label].view != "NEW_AND_OLD_IMAGES":
        return rows[label].view
    if own is not None and own.stream is not None and known and known.is_on and not known.view:
        return own.stream.view
    return "NEW_AND_OLD_IMAGES"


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
    if any(map(is_feed, [table.feed_label, *(() if member is None else member.streams)])):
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
    assert stretch.strong is not None, "it is a stretch row"
    assert mine.strong is not None, "it is being converted"
    member = stretch.strong.member(mine.strong.region)
    assert member is not None, "the converting region is a member"
    if mine.stream is None:
        member = replace(member, stream=own_stream(mine))
    else:
        label = stretch_label(mine, stream_label(now_ms, mine.last_stream_label))
        successor = Recording(label, is_on=True, view=mine.stream.view)
        member = replace(member, streams=(label,), stream=successor)
    rows = [_stretch_stream(stretch, member, each, now_ms) for each in member.streams]
    return replace(stretch, strong=stretch.strong.with_member(member)), rows


def relabelled(
    mine: TableDescription,
    stretch: TableDescription | None,
    rows: Mapping[str, StreamRow],
    now_ms: int,
) -> TableDescription:
    """Return the region's row, as its conversion has changed it, with the successor in place of its stream.

    A row that has become remote takes the label that `with_successor` has given to `stretch`, whose streams have
    the `rows`. If the region's catalog has gone back, that may have ended since: it adopts the later ones next.
    """
    if mine.stream is None:
        return mine
    stream = StreamSetting(stream_label(now_ms, mine.last_stream_label), mine.stream.view)
    strong = stretch.strong if stretch is not None and mine.is_remote else None
    member = strong and mine.strong and strong.member(mine.strong.region)
    if member and (member := with_versions(member, rows)).stream is not None:
        labels = [row.label for row in rows_of(member, rows) if not is_feed(row.label)]
        labels += [member.stream.label] * member.stream.is_on
        if later := [each for each in labels if own_label(each) > mine.stream.label]:
            stream = StreamSetting(own_label(later[0]), view_of(later[0], member, rows, mine))
        elif own_label(member.stream.label) >= mine.stream.label:
            return replace(mine, stream=None)
    return replace(mine, stream=stream, last_stream_label=stream.label)

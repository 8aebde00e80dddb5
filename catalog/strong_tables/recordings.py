"""What a region has asked the stretch table to record: its stream, and the feed of its destinations. Pure.

`versions` says why each has a version. A label that has ended is newer than the same label while it was recorded,
so no label is recorded twice.
"""

from collections.abc import Collection, Iterable, Mapping
from dataclasses import replace
from typing import Final

from catalog.rows import StreamRow
from catalog.stretch import Destination, Member, Recording
from catalog.tables.table_descriptions import TableDescription
from catalog.triggers.rows import DestinationRow, TriggerState
from datamodel.errors import ServiceUnavailableError

DESTINATIONS: Final = "destinations-"
"""Begins a table's `feed_label`, and a number follows. The labels of streams begin with a year."""
ENDED_KEPT: Final = 20
"""How many of a region's destinations that have ended are remembered: as many as a table lists."""

# --- labels ---


def stretch_label(table: TableDescription, label: str) -> str:
    """Return what the stretch cluster calls a replica row's stream, or its `feed_label`.

    A `feed_label` that was adopted from an earlier row of the region is a stretch label already.
    """
    assert table.strong is not None, "it is a replica row"
    return label if "/" in label else f"{table.strong.region}/{table.table_id}/{label}"


def own_label(label: str) -> str:
    """Undo `stretch_label`."""
    return label.rpartition("/")[2]


def is_feed(label: str) -> bool:
    """Return whether a label, or a stretch label, is that of a feed for destinations."""
    return own_label(label).startswith(DESTINATIONS)


def feed_number(label: str) -> int:
    """Return the number in a feed's label; 0 for no label."""
    return int(own_label(label).removeprefix(DESTINATIONS) or 0)


# --- versions ---


def stream_version(recording: Recording | None) -> tuple[str, bool]:
    """Return what orders a region's streams, and their ends."""
    return ("", True) if recording is None else (own_label(recording.label), not recording.is_on)


def _feed_version(recording: Recording) -> tuple[int, bool]:
    return feed_number(recording.label), not recording.is_on


def own_stream(own: TableDescription) -> Recording | None:
    """Return the newest stream that a replica row knows of; None if it has never had one."""
    if own.stream is not None:
        return Recording(stretch_label(own, own.stream.label), is_on=True, view=own.stream.view)
    if own.last_stream_label is None:
        return None
    return Recording(stretch_label(own, own.last_stream_label), is_on=False)


def rows_of(member: Member, rows: Mapping[str, StreamRow]) -> list[StreamRow]:
    """Return a region's among the rows of a stretch table's streams, in the order of their own labels."""
    found = (row for label, row in rows.items() if label.startswith(f"{member.region}/"))
    return sorted(found, key=lambda row: own_label(row.label))


def with_versions(member: Member, rows: Mapping[str, StreamRow]) -> Member:
    """Return a member whose `stream` and `feed` are as new as all that the stretch table has recorded.

    A row that 1.0.0rc2 has stored has neither field.
    """
    labels = {*member.streams, *(row.label for row in rows_of(member, rows))}
    found = [Recording(label, label in member.streams) for label in sorted(labels)]
    found = [each for each in (member.stream, member.feed) if each is not None] + found
    return replace(
        member,
        stream=max((r for r in found if not is_feed(r.label)), key=stream_version, default=None),
        feed=max((r for r in found if is_feed(r.label)), key=_feed_version, default=None),
    )


def check_is_not_behind(own: TableDescription, stretch: TableDescription) -> None:
    """Raise `ServiceUnavailableError` while a replica row has forgotten a change of its stream.

    A client would otherwise end a stream that it does not see.
    """
    assert own.strong is not None, "it is a replica row"
    member = None if stretch.strong is None else stretch.strong.member(own.strong.region)
    known = None if member is None else with_versions(member, {}).stream
    if stream_version(known) > stream_version(own_stream(own)):
        raise ServiceUnavailableError(
            f"The stream of table {own.name} cannot change until this region has adopted its newest state"
        )


# --- destinations ---


def begun(
    rows: Iterable[DestinationRow], states: Mapping[str, TriggerState]
) -> list[DestinationRow]:
    """Return the destinations that a member keeps: those that have their first position, or have ended.

    A restore brings a destination back disabled, which no client has asked for.
    """

    def has_begun(row: DestinationRow) -> bool:
        if not row.is_enabled:
            return row.transition != "DISABLED"
        return bool(row.conversions or (row.id in states and states[row.id].origin))

    return list(filter(has_begun, rows))


def must_be_adopted(row: DestinationRow, state: TriggerState | None, member: Member | None) -> bool:
    """Return whether a destination must not run as it is, since its region has forgotten its end or its start."""
    known = None if member is None else {each.id: each for each in member.destinations}.get(row.id)
    if known is None or not row.is_enabled:
        return False
    return not known.is_enabled or not begun([row], {} if state is None else {row.id: state})


def _copy_of(row: DestinationRow) -> Destination:
    return Destination(
        row.id, row.arn, row.precision, row.is_enabled, row.generation, row.modified_ms
    )


def newest_destinations(
    known: Iterable[Destination], rows: Collection[DestinationRow]
) -> tuple[Destination, ...]:
    """Return the newer state of each destination of a member or its region, the least recently changed first."""
    newest = {each.id: each for each in known}
    for row in rows:
        both = newest.get(row.id, _copy_of(row)), _copy_of(row)
        newest[row.id] = max(both, key=lambda each: (not each.is_enabled, each.generation))
    for row in rows:
        # A region keeps one row for an ARN. It may have replaced the earlier one before it could tell of its end.
        for each in list(newest.values()):
            is_newer = newest[row.id].is_enabled or row.modified_ms >= each.modified_ms
            if each.arn == row.arn and each.id != row.id and is_newer:
                newest[each.id] = replace(each, is_enabled=False)
    found = sorted(newest.values(), key=lambda each: (each.modified_ms, each.id))
    forgotten = [each for each in found if not each.is_enabled][:-ENDED_KEPT]
    return tuple(each for each in found if each not in forgotten)


# --- from a region to its member ---


def with_newer_requests(
    member: Member,
    own: TableDescription,
    destinations: Collection[DestinationRow],
    *,
    is_converting: bool,
) -> Member:
    """Return a member with those requests of its replica row that are newer. The destinations have `begun`."""
    stream, feed = own_stream(own), member.feed
    if stream_version(stream) < stream_version(member.stream):
        stream = member.stream
    elif stream is not None and member.stream is not None and not is_new_label(stream, member):
        stream = replace(stream, label=member.stream.label)  # it may be that of an earlier row
    newest = newest_destinations(member.destinations, destinations)
    is_new_feed = feed_number(own.feed_label) > feed_number("" if feed is None else feed.label)
    # A conversion is refused once there is a destination, and a new destination once there is a conversion.
    if is_new_feed and not is_converting:
        feed = Recording(stretch_label(own, own.feed_label), is_on=True)
    elif feed is not None and not own.feed_label and not any(each.is_enabled for each in newest):
        feed = replace(feed, is_on=False)
    return replace(member, stream=stream, feed=feed, destinations=newest)


def is_new_label(stream: Recording, member: Member) -> bool:
    """Return whether a region's stream has another label than the newest that its member knows."""
    return member.stream is None or own_label(stream.label) != own_label(member.stream.label)

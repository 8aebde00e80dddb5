"""The streams and destinations that a region adopts after its catalog has gone back. Pure.

The stretch table has gone on recording for the region, so these have every change. Their tags, policies and
mappings were only in the region's catalog, and are not adopted.
"""

from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, field, replace
from typing import Final, NamedTuple

from catalog.rows import StreamRow
from catalog.stretch import Destination, Member, Recording
from catalog.strong_tables.membership import shall_have_row
from catalog.strong_tables.recordings import (
    DESTINATIONS,
    feed_number,
    is_feed,
    is_new_label,
    newest_destinations,
    own_label,
    own_stream,
    rows_of,
    stream_version,
    stretch_label,
    with_versions,
)
from catalog.strong_tables.settings import belong_together
from catalog.strong_tables.streams import view_of
from catalog.tables.table_descriptions import StreamSetting, TableDescription
from catalog.triggers.rows import DestinationRow

STREAMS_MAX: Final = 50
"""The most streams that are adopted, the newest ones. They must fit into one write."""


class Replica(NamedTuple):
    """A region's row of a table, with the rows of its streams by label, and those of its destinations.

    `begun` are those of the destinations that `recordings.begun` returns.
    """

    table: TableDescription
    streams: Mapping[str, StreamRow]
    destinations: Collection[DestinationRow]
    begun: Collection[DestinationRow]


@dataclass(slots=True)
class Adoption:
    """One write to a region's catalog. `table` still has its version, and the other rows have their next ones."""

    table: TableDescription
    new: list[StreamRow | DestinationRow] = field(default_factory=list)
    changed: list[StreamRow | DestinationRow] = field(default_factory=list)
    removed: list[DestinationRow] = field(default_factory=list)


def _member(
    own: TableDescription, stretch: TableDescription, rows: Mapping[str, StreamRow]
) -> Member | None:
    """Return the member of a replica row that stays, with its versions; None for any other row."""
    if not belong_together(own, stretch) or not own.is_remote or own.status == "DELETING":
        return None
    assert own.strong is not None, "the rows belong together"
    assert stretch.strong is not None, "the rows belong together"
    member = stretch.strong.member(own.strong.region)
    if member is None or not stretch.serves_items or not shall_have_row(stretch, member.region):
        return None
    return with_versions(member, rows)


def next_adoption(
    own: Replica, stretch: TableDescription, rows: Mapping[str, StreamRow], now_ms: int
) -> Adoption | None:
    """Return what a region must write to have what its member knows better; None if there is nothing.

    Args:
        own: The region's rows.
        stretch: The stretch row of that name, read after `own`.
        rows: The rows of its streams, by label.
        now_ms: Wall clock.
    """
    if (member := _member(own.table, stretch, rows)) is None:
        return None
    adoption = Adoption(own.table)
    _adopt_streams(adoption, own, member, rows, now_ms)
    _adopt_destinations(adoption, own, member)
    return None if adoption == Adoption(own.table) else adoption


def has_hole(own: Replica, stretch: TableDescription, rows: Mapping[str, StreamRow]) -> bool:
    """Return whether the stretch cluster has forgotten a region's stream that it once recorded.

    Unless a quarantine has kept writes away since, that stream must end. The arguments are as for `next_adoption`.
    """
    member, stream = _member(own.table, stretch, rows), own.table.stream
    row = None if stream is None else own.streams.get(stream.label)
    if member is None or row is None or row.status != "ENABLED":
        return False
    is_newest = stream_version(own_stream(own.table)) >= stream_version(member.stream)
    return is_newest and row.stretch_label not in member.streams


# --- streams ---


def _adopt_streams(
    adoption: Adoption, own: Replica, member: Member, rows: Mapping[str, StreamRow], now_ms: int
) -> None:
    table, known = own.table, member.stream
    if known is None:
        return
    mine = own_stream(table)
    if stream_version(known) > stream_version(mine):
        label, view = own_label(known.label), view_of(known.label, member, rows, table)
        stream = StreamSetting(label, view) if known.is_on else None
        adoption.table = replace(table, stream=stream, last_stream_label=label)
    current = adoption.table.stream
    for label in list(_forgotten(table, known, member, rows))[-STREAMS_MAX:]:
        recorded, row = rows.get(label), own.streams.get(own_label(label))
        place = 0 if recorded is None else recorded.table_id
        if row is None:
            is_current = current is not None and current.label == own_label(label)
            adoption.new.append(
                StreamRow(
                    table.table_id,
                    own_label(label),
                    table.name,
                    view_of(label, member, rows, table),
                    table.key_schema,
                    "ENABLING" if is_current else "DISABLING",
                    now_ms if recorded is None else recorded.created_ms,
                    stretch_label=label,
                    stretch_table_id=place,
                )
            )
        elif row.is_remote and row.stretch_label != label:
            # A restore has brought the stream back in a replica row with another id.
            moved = replace(row, stretch_label=label, stretch_table_id=place)
            adoption.changed.append(replace(moved, version=row.version + 1))


def _forgotten(
    table: TableDescription, known: Recording, member: Member, rows: Mapping[str, StreamRow]
) -> Iterator[str]:
    """Yield the stretch labels of the streams whose rows a region may lack, the oldest first.

    An earlier stream that has ended is not among them, since its row in the region may have expired.
    """
    last = table.last_stream_label or ""
    for row in rows_of(member, rows):
        is_open = row.status in ("ENABLING", "ENABLED")
        is_later = own_label(row.label) > last
        is_own = table.stream is not None and own_label(row.label) == last
        if not is_feed(row.label) and (is_open or is_later or is_own):
            yield row.label
    mine = own_stream(table)
    is_newest = mine is None or not is_new_label(mine, member) or own_label(known.label) > last
    if known.is_on and known.label not in rows and is_newest:
        yield known.label  # the stretch cluster was restored, and is about to record it


# --- destinations ---


def _adopt_destinations(adoption: Adoption, own: Replica, member: Member) -> None:
    table, rows = own.table, {row.id: row for row in own.destinations}
    newest = newest_destinations(member.destinations, own.begun)
    has_forgotten = False
    for each in newest:
        row = rows.get(each.id)
        if each.is_enabled and row not in own.begun:
            has_forgotten = True
            adoption.removed += [r for r in rows.values() if r.arn == each.arn and r is not row]
            (adoption.new if row is None else adoption.changed).append(_begun(each, row, table))
    for each in newest:
        row = rows.get(each.id)
        if row is None or not row.is_enabled or row in adoption.removed:
            continue
        if not each.is_enabled or (row in own.begun and each.generation > row.generation):
            adoption.changed.append(_following(each, row))
    if member.feed is None:
        return
    known, number = member.feed, feed_number(member.feed.label)
    ended = {each.id for each in newest if not each.is_enabled}
    is_needed = has_forgotten or any(r.is_enabled and r.id not in ended for r in rows.values())
    is_old = bool(table.feed_label) and feed_number(table.feed_label) <= number
    if known.is_on and (is_old or has_forgotten):
        is_own = known.label == stretch_label(table, own_label(known.label))
        label = own_label(known.label) if is_own else known.label
    elif is_old:
        number = max(number, table.rules_version) + 1
        label = f"{DESTINATIONS}{number}" if is_needed else ""
    else:
        return
    if label != table.feed_label:
        # The next label has the number of the next rules.
        rules_version = max(number, table.rules_version)
        adoption.table = replace(adoption.table, feed_label=label, rules_version=rules_version)


def _begun(
    known: Destination, row: DestinationRow | None, table: TableDescription
) -> DestinationRow:
    """Return the row of a forgotten destination. Its positions are lost, so it gets all that the feed still has."""
    return DestinationRow(
        id=known.id,
        table_id=table.table_id,
        table_name=table.name,
        arn=known.arn,
        precision=known.precision,
        generation=known.generation if row is None else max(known.generation, row.generation + 1),
        transition="ENABLING",
        modified_ms=known.modified_ms,
        conversions=1,
        version=1 if row is None else row.version + 1,
    )


def _following(known: Destination, row: DestinationRow) -> DestinationRow:
    """Return the next version of an enabled destination that a client has since changed or disabled."""
    return replace(
        row,
        precision=known.precision,
        is_enabled=known.is_enabled,
        generation=max(known.generation, row.generation + 1),
        transition="UPDATING" if known.is_enabled else "DISABLING",
        modified_ms=known.modified_ms,
        version=row.version + 1,
    )

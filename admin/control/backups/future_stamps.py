"""Finds the times that an archive cannot restore because its partitions stamp changes with future times.

Stamps never go back. So once a wrong clock has moved them ahead, a change's stamp does not tell when it was made,
until the cluster's time has caught up. A restore to a time in between would lack acknowledged writes.
"""

from collections.abc import Mapping

from catalog.backups.rows import ArchiveRow, Span
from catalog.backups.times import AHEAD_US_MAX, kept_from_ms
from proto.wire.archive_messages import ArchiveReport
from runtime.archive.formats import SegmentName, changes_prefix
from runtime.objects.store import ObjectStore


async def spoiled_after_round(
    store: ObjectStore, row: ArchiveRow, reports: Mapping[int, ArchiveReport], now_us: int
) -> tuple[Span, ...]:
    """Return `ArchiveRow.spoiled` after the partitions' reports, by group. Raises `StoreError`."""
    kept_from_us = kept_from_ms(row, now_us // 1000) * 1000
    # A span stays until a sweep has taken its times from the windows, since `now_us` may be wrong.
    kept_from_us = min(
        [kept_from_us, *(each.earliest_us for each in row.windows if each.latest_us)]
    )
    spans = [each for each in row.spoiled if each.until_us >= min(kept_from_us, now_us)]
    for group, report in reports.items():
        if report.newest_us <= now_us + AHEAD_US_MAX:
            continue
        # Each entry adds a microsecond. A whole second keeps the row from changing in every round.
        until_us = -(-report.newest_us // 1_000_000) * 1_000_000
        span = spans.pop() if spans and spans[-1].until_us > now_us else Span(now_us, until_us)
        after_us = span.after_us
        if group not in span.groups:
            # Probe: an archive's partition stamps changes with future times.
            after_us = min(after_us, await _last_right_us(store, row, group, report, now_us))
        groups = tuple(sorted({*span.groups, group}))
        spans.append(Span(after_us, max(span.until_us, until_us), groups))
    return tuple(spans)


async def _last_right_us(
    store: ObjectStore, row: ArchiveRow, group: int, report: ArchiveReport, now_us: int
) -> int:
    """Return a time before which a partition has certainly made no change with a future stamp.

    Nobody has noted when the clock jumped. But that was after the last stamp that does not lie in the future, and
    the names of the segments have such stamps.
    """
    archived = report.archived
    assert archived is not None, "only partitions of the window are looked at"
    last_us, may_have_changed = 0, archived.closed_us < report.newest_us
    for window in row.windows:
        for each in (*(ancestor for ancestor, _ in archived.ancestors), group):
            async for listed in store.objects(changes_prefix(window.folder, each)):
                if (name := SegmentName.of(listed.key)) is not None:
                    times = last_us, name.first_us, name.last_us, name.closed_us
                    last_us = max(time_us for time_us in times if time_us <= now_us)
                    may_have_changed |= name.last_us > now_us
    return last_us if may_have_changed else now_us

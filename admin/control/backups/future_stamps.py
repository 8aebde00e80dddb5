"""Narrows the times that a wrong clock has spoiled to those at which a table had a change with a wrong stamp.

`catalog.backups.wrong_clocks` knows only the stamps, so its spans begin at the last round before the fault. The
store knows the changes. A span begins later if right stamps have followed that round, or if there was no change.
"""

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace

from catalog.backups.rows import ArchiveRow, Span
from catalog.backups.times import kept_from_ms
from catalog.backups.wrong_clocks import AHEAD_US_MAX
from proto.wire.archive_messages import Archived, ArchiveReport
from runtime.archive.formats import Damaged, SegmentName, changes_prefix
from runtime.archive.listing import read_segment
from runtime.objects.store import ObjectStore, StoreError


def kept_spans(row: ArchiveRow, now_us: int) -> tuple[Span, ...]:
    """Return the spans that have times which the table may still offer."""
    # A span stays until a sweep has taken its times from the windows, since `now_us` may be wrong.
    firsts = (each.earliest_us for each in row.windows if each.latest_us)
    from_us = min(now_us, kept_from_ms(row, now_us // 1000) * 1000, *firsts)
    return tuple(each for each in row.spoiled if each.until_us >= from_us)


async def narrowed_spans(
    store: ObjectStore, row: ArchiveRow, reports: Mapping[int, ArchiveReport], asked_us: int
) -> tuple[Span, ...]:
    """Return a row's spans after a look at the store. Those that it cannot show yet stay for a later round.

    Args:
        store: The backup store.
        row: The table's row.
        reports: By group, those of all the table's partitions.
        asked_us: The cluster's time before they were asked.
    """
    spans = list(row.spoiled)
    for place, span in enumerate(spans):
        if not span.is_narrowed:
            with suppress(StoreError, Damaged):  # the publisher reports the store's troubles
                spans[place] = await _narrowed(store, row, span, reports, asked_us)
    return tuple(each for each in spans if each.after_us < each.until_us)


async def _narrowed(
    store: ObjectStore,
    row: ArchiveRow,
    span: Span,
    reports: Mapping[int, ArchiveReport],
    asked_us: int,
) -> Span:
    # 1.0.0rc2 stored no such bound. While the stamps are ahead, the clock's error was at least that much.
    error_us = span.until_us - asked_us - AHEAD_US_MAX
    right_us = span.right_us or max(span.after_us, min(span.after_us + error_us, asked_us))
    ends = (time_us for each in row.windows for time_us in (each.earliest_us, each.latest_us))
    floor_us = max([span.after_us, *(time_us for time_us in ends if time_us <= right_us)])
    # Changes in a gap are in no segment.
    has_no_gap = any(
        0 < each.earliest_us <= right_us
        and (each is row.windows[-1] or each.latest_us > span.until_us)
        for each in row.windows
    )
    # A round that began before the clock was corrected has a time from before the span, and so settles nothing.
    after_us, is_narrowed = asked_us, asked_us >= span.after_us
    for group, report in reports.items():
        archived = report.archived
        assert archived is not None, "only partitions of the window are looked at"
        last_us, has_changed = await _last_right_us(store, row, group, archived, right_us, span)
        has_changed |= not has_no_gap
        needed_us = span.until_us if span.until_us <= asked_us else report.newest_us
        if has_changed or archived.closed_us < needed_us:
            after_us = min(after_us, last_us)
            is_narrowed &= has_changed  # otherwise the store may still lack changes
    return replace(
        span, after_us=max(floor_us, after_us), right_us=right_us, is_narrowed=is_narrowed
    )


async def _last_right_us(
    store: ObjectStore, row: ArchiveRow, group: int, archived: Archived, right_us: int, span: Span
) -> tuple[int, bool]:
    """Return a partition's last right stamp in the store, and whether a change with a wrong one follows.

    Each partition is looked at alone, because one of them may have followed the wrong clock before the others.
    """
    last_us = 0
    for window in row.windows:
        splits = dict(archived.ancestors) if window.folder == archived.folder else {}
        for feed in (*(ancestor for ancestor, _ in archived.ancestors), group):
            async for listed in store.objects(changes_prefix(window.folder, feed)):
                name = SegmentName.of(listed.key)
                if name is None or name.first_us > span.until_us:
                    continue
                if name.after >= splits.get(feed, name.upto):
                    break
                if name.last_us <= right_us:
                    closed_us = name.closed_us if name.closed_us <= right_us else 0
                    last_us = max(last_us, name.last_us, closed_us)
                    continue
                if name.first_us <= right_us:
                    for _, _, time_us in (await read_segment(store, listed.key, name)).changes:
                        if time_us > right_us:
                            break
                        last_us = max(last_us, time_us)
                return last_us, True
    return last_us, False

"""Which times of a table can be restored. Descriptions, restores and exports all use this module."""

from typing import Final, NamedTuple

from catalog.backups.rows import ArchiveRow, Moment, Span, Window
from catalog.backups.wrong_clocks import AHEAD_US_MAX, latest_us, span_of_fall
from catalog.tables.table_descriptions import MS_PER_DAY

AFTER_CALL_MS_MAX: Final = 55_000
"""How long after a call its moment may lie: the minute that CreateBackup promises, less a margin for clocks."""
UNANSWERED_MS: Final = 3_000
"""How long a router holds back its answer. A moment that is lost so soon is chosen again; later, its job fails."""
SPOILED: Final = (
    "a wrong clock has spoiled the times of its changes, so that state could lack or gain writes"
)


class Restorable(NamedTuple):
    """The times that are offered, both included, in Unix milliseconds.

    The earliest is a whole second, because SDKs cut off fractions. So it can be less than a second ahead of the
    clock, and the latest with it.
    """

    earliest_ms: int
    latest_ms: int


def restorable(row: ArchiveRow, now_ms: int) -> Restorable:
    """What DescribeContinuousBackups says of a table with recovery on: the part of the newest window that is kept.

    Until every partition has its first base copy, that is the time of switching on.
    """
    window = next((each for each in reversed(row.windows) if each.latest_us), Window(""))
    earliest_ms = _earliest_ms(row, window, now_ms)
    span = spoiled_at(row, min(window.latest_us, now_ms * 1000), now_ms)
    until_us = window.latest_us if span is None else span.after_us
    return Restorable(earliest_ms, max(earliest_ms, until_us // 1000))


def spoiled_at(row: ArchiveRow, at_us: int, now_ms: int) -> Span | None:
    """Return the span because of which a restore to this time could be wrong, if there is one."""
    future_us = now_ms * 1000 + AHEAD_US_MAX
    if at_us > future_us:
        return None  # such a time was taken from the stamps, as the latest one is
    spans, newest_us = row.spoiled, latest_us(row)
    if newest_us > future_us and all(each.until_us <= future_us for each in spans):
        # No admin has noticed that yet.
        spans = *spans, span_of_fall(row, newest_us, now_ms * 1000) or Span(0, newest_us)
    found = (each for each in spans if each.after_us < at_us <= each.until_us)
    return min(found, key=lambda each: each.after_us, default=None)


def moment_at(row: ArchiveRow, at_ms: int, now_ms: int) -> Moment | None:
    """The moment for a time that a client names; None if it cannot be restored.

    Besides what `restorable` offers, three kinds of times can be had: those up to now while the archive has no
    trouble, for which the job waits a moment, those in a window before a gap, and the fraction of a second before
    the earliest.
    """
    if spoiled_at(row, at_ms * 1000, now_ms):
        return None
    for window in reversed(row.windows):
        earliest_ms = _earliest_ms(row, window, now_ms)
        if not window.latest_us or at_ms * 1000 < _earliest_us(row, window, now_ms):
            continue
        if at_ms * 1000 <= window.latest_us:
            return Moment(row.table_id, at_ms * 1000, window.folder)
        is_moving = window is row.windows[-1] and not row.trouble
        if is_moving and at_ms <= max(now_ms, earliest_ms):
            return Moment(row.table_id, at_ms * 1000)
    return None


def moment_of_call_us(asked_ms: int, newest_us: int, now_ms: int) -> int:
    """Return the moment for a call that has none yet; 0 if it cannot be chosen now.

    That is the partitions' newest stamp, `newest_us`, while the call is recent. After that it is the last time that
    is allowed. The call's own time would not do, because writes before it may have later stamps.
    """
    return (asked_ms + AFTER_CALL_MS_MAX) * 1000 if is_overdue(asked_ms, now_ms) else newest_us


def end_of_millisecond_us(at_us: int) -> int:
    """Return the last microsecond of the millisecond in which a time lies."""
    return at_us // 1000 * 1000 + 999


def is_overdue(asked_ms: int, now_ms: int) -> bool:
    """Whether the present is too late to be the moment of a call."""
    return now_ms - asked_ms > AFTER_CALL_MS_MAX


def is_unanswered(asked_ms: int, now_ms: int) -> bool:
    """Whether a call is so recent that its client cannot have relied on its moment yet."""
    return abs(now_ms - asked_ms) < UNANSWERED_MS


def kept_from_ms(row: ArchiveRow, now_ms: int) -> int:
    """The time before which nothing of a table with recovery on can be asked for."""
    return max(row.enabled_ms, now_ms - row.period_days * MS_PER_DAY)


def _earliest_us(row: ArchiveRow, window: Window, now_ms: int) -> int:
    return max(kept_from_ms(row, now_ms) * 1000, window.earliest_us)


def _earliest_ms(row: ArchiveRow, window: Window, now_ms: int) -> int:
    return -(-_earliest_us(row, window, now_ms) // 1_000_000) * 1000

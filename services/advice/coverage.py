"""Determines which part of the requested days the history covers.

A minute without a record may have been idle, or may not have been measured: history can be switched off, and its
oldest part expires early when it is too large. So only the times at which something was recorded prove anything.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from itertools import pairwise
from typing import Final

from datamodel.formatting import duration
from datamodel.plurals import counted
from services.advice.findings import moment
from services.advice.usage import Span

GAP_S_MAX: Final = 1800
"""The longest gap in admins' records that still allows calling something unused. They record every five minutes.
"""
LATE_S_MAX: Final = 2 * 3600
"""Maximum unknown time at the start of the span: history expires by the hour, and sizes are recorded hourly."""
SILENCE_SHARE_MAX: Final = 1 / 7
"""Maximum share of the span, in one piece, without recorded requests. Beyond it, routers may not have counted."""


@dataclass(frozen=True, slots=True)
class Coverage:
    """The history's coverage of the requested days.

    Attributes:
        span: The part of them that figures are made of.
        reason: Why nothing can be called unused, as a sentence; empty if it can.
    """

    span: Span
    reason: str


def searched(asked: Span) -> Span:
    """Return the span to search. A record shortly before `asked` shows that history reaches its beginning."""
    return Span(asked.start_s - GAP_S_MAX, asked.end_s)


def coverage(asked: Span, by_admins_s: Sequence[int], by_routers_s: Sequence[int]) -> Coverage:
    """Compute the coverage of `asked` from the ascending Unix seconds within `searched` that have records."""
    days = counted(asked.minutes / 1440, "day")
    recorded_s = sorted((*by_admins_s, *by_routers_s))
    if not recorded_s or recorded_s[-1] < asked.start_s:
        return Coverage(asked.since(asked.end_s), f"The history has nothing of the last {days}.")
    span = asked.since(recorded_s[0])
    if span.start_s - asked.start_s > LATE_S_MAX:
        covered = duration(span.minutes * 60)
        return Coverage(span, f"The history covers only {covered} of the last {days}.")
    gap_s, when = _longest_gap(span, recorded_s)
    if gap_s > GAP_S_MAX:
        return Coverage(span, f"The history has nothing {when}, which is priced as idle.")
    gap_s, when = _longest_gap(span, by_routers_s)
    if gap_s > (asked.end_s - asked.start_s) * SILENCE_SHARE_MAX:
        return Coverage(span, f"No router has recorded a request {when}.")
    return Coverage(span, "")


def _longest_gap(span: Span, times_s: Sequence[int]) -> tuple[int, str]:
    within = (at_s for at_s in times_s if at_s > span.start_s)
    gaps = pairwise((span.start_s, *within, span.end_s))
    first_s, end_s = max(gaps, key=lambda gap: gap[1] - gap[0])
    return end_s - first_s, f"from {moment(first_s)} to {moment(end_s)}"

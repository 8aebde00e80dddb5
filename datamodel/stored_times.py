"""How a stored time is compared with the present, given that a wrong clock may have written it."""

from typing import Final

AHEAD_MS_MAX: Final = 60_000
"""How far a stored time may lie in the future and still be believed. Another process has written it."""


def is_in_future(stored_ms: float, now_ms: float) -> bool:
    """Return whether the stored time of a past event is so far ahead that a wrong clock must have set it."""
    return stored_ms > now_ms + AHEAD_MS_MAX


def is_recent(stored_ms: float, now_ms: float, period_ms: float) -> bool:
    """Whether a waiting period that began at a stored time still runs.

    A period that would begin far in the future counts as over, or it would last until that future. Never use this
    to decide that something may be deleted.
    """
    return now_ms - stored_ms < period_ms and not is_in_future(stored_ms, now_ms)

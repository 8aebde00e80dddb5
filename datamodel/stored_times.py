"""How a stored time is compared with the present, given that a wrong clock may have written it."""

from typing import Final

AHEAD_MS_MAX: Final = 300_000
"""How far a stored time may lie in the future and still be believed. Regions can differ by minutes."""


def is_recent(stored_ms: float, now_ms: float, period_ms: float) -> bool:
    """Whether a waiting period that began at a stored time still runs.

    A period that would begin far in the future counts as over, or it would last until that future. Never use this
    to decide that something may be deleted.
    """
    return -AHEAD_MS_MAX <= now_ms - stored_ms < period_ms

"""Puts the replicators' progress into words, a line for each table."""

from collections import deque
from collections.abc import Mapping
from typing import Final

from cli.base.progress import PROGRESS_S, ProgressLine
from cli.client.replicator_state import Phase, Progress
from datamodel.formatting import duration
from datamodel.plurals import counted

RATE_WINDOW_S: Final = 5.0
"""Rates are averages over this time, because pages arrive in bursts."""


def status_line(progress: Progress, rate: float) -> str:
    """Return one table's progress in words; `rate` is in items or changes a second. Pure."""
    if progress.phase is Phase.ENDED:
        return f"ended by the switch, after {progress.changes:,} changes"
    if progress.phase is Phase.LOADING:
        # AWS refreshes a table's count only every six hours.
        is_known = progress.expected > progress.loaded
        share = f" of about {progress.expected:,}" if is_known else ""
        return f"loading, {progress.loaded:,}{share} items, {rate:,.0f} a second, not ready"
    readiness = "ready for the switch" if progress.is_ready else "not ready"
    if progress.skipped:
        readiness = f"not ready, {counted(progress.skipped, 'item')} SKIPPED"
    return (
        f"following, {progress.changes:,} changes, {rate:,.0f} a second, lag {duration(progress.lag_s)},"
        f" {readiness}"
    )


class Display:
    """Shows the progress of several tables. Plain lines come at once when a phase or the readiness changes."""

    def __init__(self, line: ProgressLine) -> None:
        self._line = line
        self._counts: dict[tuple[str, Phase], deque[tuple[float, int]]] = {}
        self._told: dict[str, tuple[float, Phase, bool, bool]] = {}

    def say(self, name: str, text: str) -> None:
        """Write a sentence about a table, which stays."""
        self._line.say(f"{name}: {text}")

    def show(self, tables: Mapping[str, Progress], now: float) -> None:
        """Show the progress of all tables at the monotonic time `now`."""
        lines = []
        for name, progress in tables.items():
            line = f"{name}: {status_line(progress, self._rate(name, progress, now))}"
            told = self._told.get(name)
            stage = progress.phase, progress.is_ready, bool(progress.skipped)
            has_changed = told is None or told[1:] != stage
            if self._line.is_terminal or has_changed or (told and now - told[0] >= PROGRESS_S):
                self._told[name] = now, *stage
                lines.append(line)
        self._line.draw(lines)

    def _rate(self, name: str, progress: Progress, now: float) -> float:
        counts = self._counts.setdefault((name, progress.phase), deque())
        counts.append((now, progress.loaded + progress.changes))
        while len(counts) > 2 and now - counts[0][0] > RATE_WINDOW_S:
            counts.popleft()
        seconds = now - counts[0][0]
        return (counts[-1][1] - counts[0][1]) / seconds if seconds > 0 else 0.0

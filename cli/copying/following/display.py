"""Shows the followers' progress: in lines that are redrawn on a terminal, and in plain lines elsewhere."""

import shutil
import threading
from collections import deque
from collections.abc import Mapping
from typing import Final, TextIO

from cli.copying.escaping import printable
from cli.copying.following.plans import shown_duration
from cli.copying.following.state import Phase, Progress

PLAIN_S: Final = 10.0
"""Between two plain lines about a table, unless its phase or its readiness changes."""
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
    return (
        f"following, {progress.changes:,} changes, {rate:,.0f} a second, lag {shown_duration(progress.lag_s)},"
        f" {'ready for the switch' if progress.is_ready else 'not ready'}"
    )


class Display:
    """Writes messages and progress to one stream. Threads share it."""

    def __init__(self, out: TextIO, is_terminal: bool) -> None:
        self._out = out
        self._is_terminal = is_terminal
        self._lock = threading.Lock()
        self._drawn = 0
        self._counts: dict[tuple[str, Phase], deque[tuple[float, int]]] = {}
        self._told: dict[str, tuple[float, Phase, bool]] = {}

    def say(self, name: str, text: str) -> None:
        """Write a sentence about a table, which stays."""
        with self._lock:
            self._write([f"{name}: {text}"])

    def show(self, tables: Mapping[str, Progress], now: float) -> None:
        """Show the progress of all tables at the monotonic time `now`."""
        with self._lock:
            lines = []
            for name, progress in tables.items():
                line = f"{name}: {status_line(progress, self._rate(name, progress, now))}"
                told = self._told.get(name)
                has_changed = told is None or told[1:] != (progress.phase, progress.is_ready)
                if self._is_terminal or has_changed or (told and now - told[0] >= PLAIN_S):
                    self._told[name] = now, progress.phase, progress.is_ready
                    lines.append(line)
            if self._is_terminal:
                # The cursor could not go back over lines that wrap or have scrolled away.
                columns, rows = shutil.get_terminal_size()
                if len(lines) >= rows > 2:
                    lines[rows - 2 :] = [f"and {len(lines) - rows + 2} more tables"]
                lines = [line[: columns - 1] for line in lines]
            self._write(lines)
            self._drawn = len(lines) if self._is_terminal else 0

    def _rate(self, name: str, progress: Progress, now: float) -> float:
        counts = self._counts.setdefault((name, progress.phase), deque())
        counts.append((now, progress.loaded + progress.changes))
        while len(counts) > 2 and now - counts[0][0] > RATE_WINDOW_S:
            counts.popleft()
        seconds = now - counts[0][0]
        return (counts[-1][1] - counts[0][1]) / seconds if seconds > 0 else 0.0

    def _write(self, lines: list[str]) -> None:
        erase = f"\x1b[{self._drawn}F\x1b[J" if self._drawn else ""
        self._drawn = 0
        self._out.write(erase + "".join(f"{printable(line)}\n" for line in lines))
        self._out.flush()

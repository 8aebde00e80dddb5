"""Shows a command's progress: in lines that are redrawn on a terminal, and in plain lines elsewhere."""

import math
import shutil
import threading
from collections.abc import Callable, Sequence
from typing import Final, TextIO

from cli.base.escaping import printable

PROGRESS_S: Final = 10.0
"""The least time between two plain lines of progress."""
REDRAW_S: Final = 0.25
"""The least time between two drawings on a terminal. Nobody can read numbers that change faster."""
QUIET_WAIT_S: Final = 5.0
"""A request that has waited this long is reported. Shorter waits are ordinary throttling."""
REPORT_S: Final = 60.0
"""Between two such reports."""


class ProgressLine:
    """Writes progress and messages to one stream, with control characters escaped. Threads share it."""

    def __init__(
        self, err: TextIO, monotonic_s: Callable[[], float], is_terminal: bool | None = None
    ) -> None:
        self._err = err
        self._monotonic_s = monotonic_s
        self.is_terminal = err.isatty() if is_terminal is None else is_terminal
        self._lock = threading.Lock()
        self._shown_at = monotonic_s()
        self._drawn = 0

    def show(self, text: str) -> None:
        """Show how far the work is, unless that was shown a moment ago."""
        with self._lock:
            now = self._monotonic_s()
            if now - self._shown_at < (REDRAW_S if self.is_terminal else PROGRESS_S):
                return
            self._shown_at = now
        self.draw([text])

    def draw(self, texts: Sequence[str]) -> None:
        """Show some lines of progress now. On a terminal they replace the last ones."""
        lines = list(map(printable, texts))
        with self._lock:
            if not self.is_terminal:
                self._write("".join(f"{line}\n" for line in lines))
                return
            # The cursor could not go back over lines that wrap or have scrolled away.
            columns, rows = shutil.get_terminal_size()
            if len(lines) >= rows > 2:
                lines[rows - 2 :] = [f"and {len(lines) - rows + 2} more"]
            self._write("\n".join(line[: columns - 1] for line in lines))
            self._drawn = len(lines)

    def keep(self) -> None:
        """Let the last progress stay on a terminal."""
        with self._lock:
            was_drawn, self._drawn = self._drawn > 0, 0
            self._write("\n" * was_drawn)

    def say(self, text: str) -> None:
        """Write a line that stays."""
        with self._lock:
            self._write(f"{printable(text)}\n")

    def clear(self) -> None:
        """Erase the progress from a terminal. Call it before anything else writes there."""
        with self._lock:
            self._write("")

    def _write(self, text: str) -> None:
        erase = f"\x1b[{self._drawn - 1}F\x1b[J" if self._drawn > 1 else "\r\x1b[K" * self._drawn
        self._err.write(erase + text)
        self._err.flush()
        self._drawn = 0


def wait_reporter(
    now: Callable[[], float], say: Callable[[str], None]
) -> Callable[[str, float], None]:
    """Return what tells the user why a request is being repeated, given the reason and the seconds so far."""
    reported_at = -math.inf

    def on_wait(reason: str, waited_s: float) -> None:
        nonlocal reported_at
        if waited_s >= QUIET_WAIT_S and now() - reported_at >= REPORT_S:
            reported_at = now()
            say(f"has waited {waited_s:.0f} s, and goes on trying: {reason}")

    return on_wait

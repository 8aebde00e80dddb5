"""Shows a command's progress: in one line that is redrawn on a terminal, and in plain lines elsewhere."""

import shutil
import threading
from collections.abc import Callable
from typing import Final, TextIO

from cli.copying.escaping import printable
from cli.copying.writing import PROGRESS_S

REDRAW_S: Final = 0.25
"""The least time between two drawings on a terminal. Nobody can read numbers that change faster."""


class ProgressLine:
    """Writes progress and messages to one stream, with control characters escaped. Threads share it."""

    def __init__(self, err: TextIO, monotonic_s: Callable[[], float]) -> None:
        self._err = err
        self._monotonic_s = monotonic_s
        self._is_terminal = err.isatty()
        self._lock = threading.Lock()
        self._shown_at = monotonic_s()
        self._is_drawn = False

    def show(self, text: str) -> None:
        """Show how far the work is, unless that was shown a moment ago."""
        with self._lock:
            now = self._monotonic_s()
            if now - self._shown_at < (REDRAW_S if self._is_terminal else PROGRESS_S):
                return
            self._shown_at = now
            if self._is_terminal:
                # A line that wraps could not be erased.
                self._write(printable(text)[: shutil.get_terminal_size().columns - 1])
                self._is_drawn = True
            else:
                self._write(f"{printable(text)}\n")

    def say(self, text: str) -> None:
        """Write a line that stays."""
        with self._lock:
            self._write(f"{printable(text)}\n")

    def clear(self) -> None:
        """Erase the progress from a terminal. Call it before anything else writes there."""
        with self._lock:
            self._write("")

    def _write(self, text: str) -> None:
        self._err.write(f"\r\x1b[K{text}" if self._is_drawn else text)
        self._err.flush()
        self._is_drawn = False

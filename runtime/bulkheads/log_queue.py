"""Writes a log's lines in a thread, so that a pipe, terminal or file that takes none stops no process.

When more than `LINES_MAX` lines wait, the oldest are dropped and counted: the last ones say why a process ended.
"""

import contextlib
import threading
from collections import deque
from collections.abc import Callable
from typing import Final, Protocol

LINES_MAX: Final = 10_000
FLUSH_S: Final = 1.0
"""How long a process that ends waits for its last lines."""


class TextSink(Protocol):
    """Where lines go: a text file, or what behaves like one."""

    def write(self, text: str, /) -> object:
        """Write text."""

    def flush(self) -> None:
        """Flush buffered text."""


def _plain_notice(count: int) -> str:
    return f"... {count} log lines dropped: nobody read them"


class LogQueue:
    """Writes whole lines to a stream, in order, without ever blocking the caller."""

    def __init__(self, stream: TextSink, notice: Callable[[int], str] = _plain_notice) -> None:
        """Start the thread. `notice` returns the line that says how many lines were dropped."""
        self._stream = stream
        self._notice = notice
        self._lines: deque[str] = deque(maxlen=LINES_MAX)
        self._changed = threading.Condition()
        # Counts of lines: those that were queued, and those of them that are written or dropped.
        self._queued = self._done = 0
        self._is_stuck = self._is_closed = False
        self._thread = threading.Thread(target=self._write_lines, name="log-output", daemon=True)
        self._thread.start()

    def write_line(self, line: str) -> None:
        """Queue a line (without its newline)."""
        with self._changed:
            self._lines.append(line)
            self._queued += 1
            self._changed.notify_all()

    def flush(self) -> None:
        """Wait up to `FLUSH_S` for what is queued. After one vain wait, none follows until a line gets through."""
        if self._is_stuck or not self._thread.is_alive():
            return
        with self._changed:
            queued = self._queued
            self._is_stuck = not self._changed.wait_for(lambda: self._done >= queued, FLUSH_S)

    def close(self) -> None:
        """Write what is queued, as `flush` does, and end the thread."""
        self.flush()
        with self._changed:
            self._is_closed = True
            self._changed.notify_all()

    def _write_lines(self) -> None:
        while True:
            with self._changed:
                self._changed.wait_for(lambda: self._lines or self._is_closed)
                if not self._lines:
                    return
                line = self._lines.popleft()
                number = self._queued - len(self._lines)
            # The full deque drops lines by itself. They show as a gap before this line's number.
            if dropped := number - self._done - 1:
                line = f"{self._notice(dropped)}\n{line}"
            # If the reader has gone, go on emptying the queue.
            with contextlib.suppress(OSError, ValueError):
                self._stream.write(line + "\n")
                self._stream.flush()
            with self._changed:
                self._done, self._is_stuck = number, False
                self._changed.notify_all()

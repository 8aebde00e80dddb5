"""Writes a log's lines in a thread, so that a pipe, terminal or file that takes none stops no process.

When more than `LINES_MAX` lines wait, further ones are dropped, and the loss is reported once the queue has space.
"""

import contextlib
import queue
import threading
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
        self._lines: queue.Queue[str | threading.Event | None] = queue.Queue(LINES_MAX)
        self._dropped = 0
        self._is_stuck = False
        self._thread = threading.Thread(target=self._write_lines, name="log-output", daemon=True)
        self._thread.start()

    def write_line(self, line: str) -> None:
        """Queue a line (without its newline)."""
        if self._dropped:
            line = f"{self._notice(self._dropped)}\n{line}"
        try:
            self._lines.put_nowait(line)
            self._dropped = 0
        except queue.Full:
            self._dropped += 1

    def flush(self) -> None:
        """Wait up to `FLUSH_S` for what is queued. After one vain wait, none follows until a line gets through."""
        if self._is_stuck or not self._thread.is_alive():
            return
        written = threading.Event()
        with contextlib.suppress(queue.Full):
            self._lines.put_nowait(written)
            self._is_stuck = not written.wait(FLUSH_S)

    def close(self) -> None:
        """Write what is queued, as `flush` does, and end the thread."""
        self.flush()
        with contextlib.suppress(queue.Full):
            self._lines.put_nowait(None)

    def _write_lines(self) -> None:
        while (line := self._lines.get()) is not None:
            # If the reader has gone, go on emptying the queue.
            with contextlib.suppress(OSError, ValueError):
                if isinstance(line, str):
                    self._stream.write(line + "\n")
                if self._lines.empty() or not isinstance(line, str):
                    self._stream.flush()
            self._is_stuck = False
            if not isinstance(line, str):
                line.set()

"""Where the logs of all processes of a local cluster meet: a terminal, a pipe, or a file that cannot grow for ever.

They pass a `LogQueue`: a terminal or pipe that nobody reads must not stop the supervisor, nor cost the processes
their lines.
"""

import asyncio
import contextlib
from pathlib import Path
from typing import Protocol

from runtime.bulkheads.log_queue import LogQueue

LOG_FILE = "quorate.log"
FILE_BYTES_MAX = 8 << 20
"""Size at which a log file replaces `quorate.log.1`, so there are never more than two files."""
LINE_BYTES_MAX = 64 << 10

_PALETTE = (36, 32, 33, 35, 34, 96, 92, 93, 95, 94)
_RESET = "\x1b[0m"


class LogFile:
    """A log file in a data directory that is rotated when it is full."""

    def __init__(self, data_dir: Path, bytes_max: int = FILE_BYTES_MAX) -> None:
        """Open the file for appending.

        Raises:
            OSError: The file cannot be opened.
        """
        self.path = data_dir / LOG_FILE
        self._bytes_max = bytes_max
        self._file = self.path.open("ab")

    def write(self, text: str) -> None:
        """Append text. Raises `OSError` if the disk does not take it."""
        data = text.encode("utf-8", "replace")
        if self._file.tell() + len(data) > self._bytes_max:
            self._file.close()
            self.path.replace(self.path.with_name(f"{LOG_FILE}.1"))
            self._file = self.path.open("ab")
        self._file.write(data)

    def flush(self) -> None:
        """Flush buffered text to the file."""
        self._file.flush()

    def close(self) -> None:
        """Close the file. What the disk does not take is lost."""
        with contextlib.suppress(OSError):
            self._file.close()


class LineWriter:
    """A stream for a `logging` handler that puts a prefix before each line."""

    def __init__(self, prefix: str, output: LogQueue) -> None:
        self._prefix = prefix
        self._output = output

    def write(self, text: str) -> None:
        """Write whole lines, each with the prefix."""
        for line in text.splitlines():
            self._output.write_line(self._prefix + line)

    def flush(self) -> None:
        """Do nothing: no text is buffered."""

    def isatty(self) -> bool:
        """Return False, so that handlers use no colours."""
        return False


class Prefixer:
    """Makes the prefixes of log lines: the process's name, in one colour per process."""

    def __init__(self, width: int, *, coloured: bool) -> None:
        self._width = width
        self._coloured = coloured
        self._seen: dict[str, int] = {}

    def prefix(self, name: str) -> str:
        """`storage-az1-0 | ` in the process's colour."""
        text = f"{name:<{self._width}} | "
        if not self._coloured:
            return text
        colour = _PALETTE[self._seen.setdefault(name, len(self._seen)) % len(_PALETTE)]
        return f"\x1b[{colour}m{text}{_RESET}"


class Lines(Protocol):
    """A destination for lines."""

    def write_line(self, line: str) -> None:
        """Write one line, given without its newline."""


async def pump_lines(reader: asyncio.StreamReader, prefix: str, output: Lines) -> None:
    """Pass lines on until the pipe ends. A line beyond `LINE_BYTES_MAX` is cut into several."""
    pending = b""
    while chunk := await reader.read(LINE_BYTES_MAX):
        *lines, pending = (pending + chunk).split(b"\n")
        if len(pending) > LINE_BYTES_MAX:
            lines.append(pending)
            pending = b""
        for line in lines:
            output.write_line(prefix + line.decode("utf-8", "replace"))
    if pending:
        output.write_line(prefix + pending.decode("utf-8", "replace"))

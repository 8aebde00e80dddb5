"""Where the logs of all processes of a local cluster meet: a terminal, a pipe, or a file that cannot grow for ever.

They pass a `LogQueue`: a terminal or pipe that nobody reads must not stop the supervisor, nor cost the processes
their lines.
"""

import asyncio
import logging
from logging.handlers import RotatingFileHandler
from pathlib import Path
from typing import Protocol

from runtime.bulkheads.log_queue import LogQueue

LOG_FILE = "quorate.log"
FILE_BYTES_MAX = 8 << 20
"""Size at which a log file replaces `quorate.log.1`, so there are never more than two files."""
LINE_BYTES_MAX = 64 << 10

_PALETTE = (36, 32, 33, 35, 34, 96, 92, 93, 95, 94)
_RESET = "\x1b[0m"


class LogFile(RotatingFileHandler):
    """The rotating log file of a data directory, as the sink of a `LogQueue`."""

    terminator = ""

    def __init__(self, data_dir: Path, bytes_max: int = FILE_BYTES_MAX) -> None:
        """Open the file for appending. Raises `OSError`."""
        path = data_dir / LOG_FILE
        super().__init__(
            path, maxBytes=bytes_max, backupCount=1, encoding="utf-8", errors="replace"
        )

    def write(self, text: str) -> None:
        """Append text."""
        self.emit(logging.makeLogRecord({"msg": text}))

    def handleError(self, record: logging.LogRecord) -> None:  # noqa: N802
        """Lose what the disk does not take, without a traceback on the terminal for each line."""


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

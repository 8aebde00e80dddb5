"""Structured logs of a process: one line per record on stderr, JSON for machines or text for people.

Call sites write `log.info("link closed", extra={"peer": name})`: the message is constant, what varies is in the
extra fields, which appear in the line under their own names. Nothing is formatted for a record whose level is
off. The time in a line is the wall clock's and orders nothing. Tracebacks are `private_traceback`s.
"""

import ast
import json
import logging
import os
import re
import sys
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Final, Protocol, TextIO

from runtime import system
from runtime.bulkheads.log_queue import LogQueue
from runtime.process.privacy import private_traceback
from runtime.settings.setting import LOG_FORMATS

LEVEL_VARIABLE = "QUORATE_LOG_LEVEL"
_STDERR: Final = 2

# What a bare record has: everything else on a record came from `extra`.
_RECORD_FIELDS = frozenset(vars(logging.makeLogRecord({}))) | {"message", "asctime", "taskName"}

_PACKAGES: Final = frozenset(
    (
        "admin",
        "catalog",
        "cli",
        "datamodel",
        "proto",
        "quorate",
        "raft",
        "router",
        "runtime",
        "services",
        "storagenode",
    )
)
_QUOTE: Final = re.compile(r"[(:<\n]")

_RESET = "\x1b[0m"
_COLOURS = {
    logging.DEBUG: "\x1b[2m",
    logging.WARNING: "\x1b[33m",
    logging.ERROR: "\x1b[31m",
    logging.CRITICAL: "\x1b[1;31m",
}

_LOUD_LINE: Final = re.compile(
    r"(?:\x1b\[[\d;]*m)?\d\d:\d\d:\d\d\.\d{3} (?:WARNING|ERROR|CRITICAL) "
    r'|\{"time": "[^"]*", "level": "(?:warning|error|critical)"'
)
_VALUE: Final = r"""(?:'(?:[^'\\]|\\.)*'|"(?:[^"\\]|\\.)*"|[^\s'"]\S*)"""
_FIELD: Final = re.compile(rf" (\w+)=({_VALUE})")
_TEXT_LINE: Final = re.compile(
    r"(?:\x1b\[[\d;]*m)?\d\d:\d\d:\d\d\.\d{3} (?P<level>[A-Z]+) +[\w.]+: "
    rf"(?P<message>.*?)(?P<fields>(?: \w+={_VALUE})*)(?:\x1b\[0m)?"
)


class LogStream(Protocol):
    """Where lines go: a text file, or what behaves like one."""

    def write(self, text: str, /) -> object:
        """Write text."""

    def flush(self) -> None:
        """Flush buffered text."""

    def isatty(self) -> bool:
        """Whether the stream is a terminal."""


class _Stderr:
    """Stderr without its buffer. A thread that hangs there would hold the buffer's lock, and Python would abort."""

    def write(self, text: str) -> None:
        system.write_whole(_STDERR, text.encode(sys.stderr.encoding, "backslashreplace"))

    def flush(self) -> None:
        """Do nothing: no text is buffered."""


class _StderrHandler(logging.Handler):
    """Queues lines for stderr. Python flushes it when the process ends in order."""

    def __init__(self) -> None:
        super().__init__()
        self._queue = LogQueue(_Stderr(), self._notice)

    def emit(self, record: logging.LogRecord) -> None:
        try:
            self._queue.write_line(self.format(record))
        except Exception:  # noqa: BLE001 - as in every handler, a bad record must not end its caller
            self.handleError(record)
        if record.levelno >= logging.CRITICAL:
            self.flush()  # `os._exit` may come next

    def flush(self) -> None:
        self._queue.flush()

    def close(self) -> None:
        self._queue.close()
        super().close()

    def _notice(self, count: int) -> str:
        message = "log lines were dropped, because nobody read them"
        record = logging.LogRecord(__name__, logging.WARNING, "", 0, message, None, None)
        record.count = count
        return self.format(record)


def configure_logging(
    process_name: str, fmt: str = "auto", stream: LogStream | None = None
) -> None:
    """Send the process's logs to stderr (or `stream`), replacing what was configured before.

    Args:
        process_name: Appears as `process` in JSON lines.
        fmt: "json", "text" (coloured on a terminal or with FORCE_COLOR, never with NO_COLOR), or "auto":
            text on a terminal, JSON otherwise.
        stream: Where lines go; stderr by default. Only stderr gets them through a queue, which never blocks.

    The level is INFO, or what the environment variable QUORATE_LOG_LEVEL names.

    Raises:
        ValueError: An unknown format or level.
    """
    if fmt not in LOG_FORMATS:
        raise ValueError(f"log format {fmt!r}: expected one of {', '.join(LOG_FORMATS)}")
    out: LogStream = stream if stream is not None else sys.stderr
    is_terminal = out.isatty()
    handler = _StderrHandler() if stream is None else logging.StreamHandler(out)
    if fmt == "json" or (fmt == "auto" and not is_terminal):
        handler.setFormatter(JsonFormatter(process_name))
    else:
        handler.setFormatter(TextFormatter(coloured=wants_colour(is_terminal)))
    # Where a record was made is found by walking the stack, and no line shows it: spare the cost.
    logging._srcfile = None
    logging.logThreads = False
    logging.logMultiprocessing = False
    root = logging.getLogger()
    for old in list(root.handlers):
        root.removeHandler(old)
        if isinstance(old, _StderrHandler):
            old.close()
    handler.addFilter(_is_shown)
    root.addHandler(handler)
    root.setLevel(os.environ.get(LEVEL_VARIABLE, "INFO").upper())
    logging.captureWarnings(capture=True)


def flush_logs() -> None:
    """Wait briefly for the queued lines, so that they neither follow nor split what is printed next."""
    for handler in logging.getLogger().handlers:
        if isinstance(handler, _StderrHandler):
            handler.flush()


def print_whole(line: str, stream: LogStream | None) -> None:
    """Print a line in one write. On an unbuffered stream, `print` lets a log's line in before the newline."""
    if stream is not None:  # a process that was started with its stdout closed has none
        stream.write(f"{line}\n")
        stream.flush()


def wants_colour(is_terminal: bool) -> bool:
    """Whether to colour what a person reads, by the usual variables NO_COLOR and FORCE_COLOR."""
    return "NO_COLOR" not in os.environ and (is_terminal or "FORCE_COLOR" in os.environ)


def extra_fields(record: logging.LogRecord) -> dict[str, object]:
    """What the call site passed as `extra`."""
    return {name: value for name, value in vars(record).items() if name not in _RECORD_FIELDS}


def _error_of(record: logging.LogRecord) -> BaseException | None:
    return record.exc_info[1] if record.exc_info else None


def _message_of(record: logging.LogRecord) -> str:
    """Return a record's message. A library's report of an exception ends before it quotes texts or arguments."""
    message = record.getMessage()
    return _QUOTE.split(message)[0] if record.exc_info and not _is_ours(record) else message


def _is_ours(record: logging.LogRecord) -> bool:
    return record.name.partition(".")[0] in _PACKAGES


def _is_shown(record: logging.LogRecord) -> bool:
    """Whether a record may be logged. Libraries debug with whole requests, their headers and bodies."""
    return _is_ours(record) or (record.levelno > logging.DEBUG and not _has_lost_its_caller(record))


def _has_lost_its_caller(record: logging.LogRecord) -> bool:
    """Whether gRPC reports an answer that it could not send, because the caller had cancelled or gone.

    gRPC logs that as an error with a traceback whenever the failed send is noticed before the end of the call.
    """
    is_of_grpc = record.name.startswith("grpc.")
    return is_of_grpc and str(_error_of(record)).startswith('Failed "execute_batch"')


def _timestamp(record: logging.LogRecord) -> datetime:
    return datetime.fromtimestamp(record.created, UTC)


class JsonFormatter(logging.Formatter):
    """A record as one line of JSON: time, level, process, logger, message, the extra fields, traceback."""

    def __init__(self, process_name: str) -> None:
        super().__init__()
        self._process_name = process_name

    def format(self, record: logging.LogRecord) -> str:
        """Format a record as one line. A field that JSON has no form for appears as its `str`."""
        line: dict[str, object] = {
            "time": _timestamp(record).isoformat(timespec="milliseconds"),
            "level": record.levelname.lower(),
            "process": self._process_name,
            "logger": record.name,
            "message": _message_of(record),
        }
        for name, value in extra_fields(record).items():
            line.setdefault(name, value)
        if error := _error_of(record):
            line["exception"] = private_traceback(error)
        return json.dumps(line, default=str, ensure_ascii=False)


class TextFormatter(logging.Formatter):
    """A record for a reader: `12:00:00.123 INFO  proto.wire.link: link closed peer=storage-az1-0`."""

    def __init__(self, *, coloured: bool) -> None:
        super().__init__()
        self._coloured = coloured

    def format(self, record: logging.LogRecord) -> str:
        """Format a record as one line, followed by its traceback if it has one."""
        fields = "".join(f" {name}={_shown(value)}" for name, value in extra_fields(record).items())
        time = _timestamp(record).astimezone().strftime("%H:%M:%S.%f")[:-3]
        line = f"{time} {record.levelname:<7} {record.name}: {_message_of(record)}{fields}"
        colour = _COLOURS.get(record.levelno) if self._coloured else None
        if colour:
            line = f"{colour}{line}{_RESET}"
        if error := _error_of(record):
            line = f"{line}\n{private_traceback(error)}"
        return line


def _shown(value: object) -> str:
    text = str(value)
    # What came from outside must not be able to fake a second line or a second field.
    return text if text.isprintable() and " " not in text and text else repr(text)


@dataclass(frozen=True, slots=True)
class LoggedLine:
    """A line that one of our processes has logged, as another one reads it.

    Attributes:
        level: The level, as in `logging`.
        message: The constant part.
        fields: What varies.
    """

    level: int
    message: str
    fields: dict[str, str]

    def __str__(self) -> str:
        """Return the message with its reason, and the other fields in brackets."""
        hidden = {"reason", "group"} if "table" in self.fields else {"reason"}
        others = ", ".join(
            f"{name} {value}" for name, value in self.fields.items() if value and name not in hidden
        )
        reason = self.fields.get("reason")
        text = f"{self.message}: {reason}" if reason else self.message
        return f"{text} ({others})" if others else text


def is_loud(line: str) -> bool:
    """Whether a line of either format is a warning or worse; quick."""
    return _LOUD_LINE.match(line) is not None


def parse_line(line: str) -> LoggedLine | None:
    """Read a line of either format back; None for what is no line of a log."""
    if line.startswith("{"):
        return _parse_json(line)
    found = _TEXT_LINE.fullmatch(line)
    if found is None:
        return None
    fields = {name: _read(value) for name, value in _FIELD.findall(found["fields"])}
    return LoggedLine(_level(found["level"]), found["message"], fields)


def _parse_json(line: str) -> LoggedLine | None:
    try:
        values = json.loads(line)
        level, message = _level(values["level"]), values["message"]
    except (ValueError, KeyError, AttributeError):
        return None
    fields = {name: str(value) for name, value in values.items() if name not in _LINE_FIELDS}
    return LoggedLine(level, str(message), fields)


_LINE_FIELDS: Final = frozenset({"time", "level", "process", "logger", "message", "exception"})


def _level(name: str) -> int:
    return logging.getLevelNamesMapping().get(name.upper(), logging.NOTSET)


def _read(shown: str) -> str:
    return str(ast.literal_eval(shown)) if shown[0] in "'\"" else shown


class PlainFormatter(logging.Formatter):
    """Formats a log record as a plain sentence for the user of a command."""

    def format(self, record: logging.LogRecord) -> str:
        """Format a record as one line."""
        fields = {name: str(value) for name, value in extra_fields(record).items()}
        return f"quorate: {LoggedLine(record.levelno, _message_of(record), fields)}"


def log_to_person(stream: TextIO) -> None:
    """Show warnings of this process in plain words, until its logs have another place."""
    handler = logging.StreamHandler(stream)
    handler.setFormatter(PlainFormatter())
    root = logging.getLogger()
    root.handlers[:] = [handler]
    root.setLevel(logging.WARNING)

"""The recent log lines of a process, as far as a bundle may have them.

A line keeps its time, level and logger, the fields that are named here, and the types and stacks of its exceptions.
Its message and every other free text go through `Wording`. A field that nobody has named keeps only its name.
"""

import logging
import sys
import traceback
from collections import deque
from collections.abc import Iterator
from datetime import UTC, datetime
from typing import Final

import msgspec

from runtime.inspection.bundle.stacks import places
from runtime.inspection.bundle.wording import GAP, TEXT_LENGTH_MAX, Wording, as_json
from runtime.process.logging_setup import extra_fields

LINES_MAX: Final = 1000
"""Lines of the level INFO that are kept, and as many louder ones, so that routine does not push a warning out."""
CAUSES_MAX: Final = 4
"""Exceptions that are kept of a chain. Errors are translated once at each boundary, and there are few of those."""
ELEMENTS_MAX: Final = 20
"""Elements that are kept of a list, such as a list of groups."""

NUMBER_FIELDS: Final = frozenset({
    "allowed", "attempts", "bytes", "child", "continued", "copysets", "correction", "count", "days_left",
    "dropped", "duration_ms", "free_bytes", "from", "generation", "group", "groups", "index",
    "index_group", "items", "lane", "longest_ms", "members", "missing", "ms", "partitions", "position",
    "replica", "reserve_bytes", "rows", "seconds", "settled", "surplus", "table_id", "to", "used", "wrong",
})  # fmt: skip
"""Fields that are kept if they are numbers, so that a later line with real items in `items` discloses nothing."""
NAME_FIELDS: Final = frozenset({
    "address", "alarm", "aside", "asker", "backup", "certificate", "cluster", "code", "condition", "dimension",
    "folder", "from_node", "grpc", "http", "job", "key_id", "kind", "leader", "limit", "link", "lost",
    "master_key_id", "meaning", "metrics", "mode", "node", "nodes", "operation", "ours", "outcome", "pass", "path",
    "peer", "region", "request_id", "resource", "sender", "stacks", "step", "stream", "table", "tables", "theirs",
    "to_node", "topic", "trigger", "use",
})  # fmt: skip
"""Fields that are kept as they are: fixed words, and the names of things that an operator manages."""
TEXT_FIELDS: Final = frozenset({"consequence", "reason"})
"""Fields with free text, which is reduced to our own wording."""


class _Error(msgspec.Struct, frozen=True):
    """An exception without its frames, which would keep requests and items alive."""

    kind: str
    text: str
    stack: tuple[str, ...]


class _Line(msgspec.Struct, frozen=True):
    created: float
    level: str
    logger: str
    message: str
    arguments: tuple[str, ...]
    fields: dict[str, object]
    errors: tuple[_Error, ...]


class RecentLines(logging.Handler):
    """Keeps the newest lines of the level INFO or above. An ordinary request logs none, and pays nothing."""

    def __init__(self) -> None:
        super().__init__(logging.INFO)
        self._quiet: deque[_Line] = deque(maxlen=LINES_MAX)
        self._loud: deque[_Line] = deque(maxlen=LINES_MAX)
        self._seen = 0

    @property
    def forgotten(self) -> int:
        """How many older lines have made room."""
        return self._seen - len(self._quiet) - len(self._loud)

    def emit(self, record: logging.LogRecord) -> None:
        """Keep a record. Any thread may call this, under the handler's lock."""
        try:
            line = _line_of(record)
        except Exception:  # noqa: BLE001  # as in every handler: logging must not fail its caller
            self.handleError(record)
            return
        (self._loud if record.levelno >= logging.WARNING else self._quiet).append(line)
        self._seen += 1

    def as_json_lines(self, wording: Wording) -> Iterator[str]:
        """Yield the lines as a bundle has them, the newest first."""
        self.acquire()
        try:
            lines = [*self._quiet, *self._loud]
        finally:
            self.release()
        for line in sorted(lines, key=lambda line: line.created, reverse=True):
            yield as_json(_reduced(line, wording)) + "\n"


def keep_recent_lines() -> RecentLines:
    """Return the recent lines of this process. They are kept from the first call after `configure_logging`."""
    root = logging.getLogger()
    lines = next((each for each in root.handlers if isinstance(each, RecentLines)), None)
    if lines is None:
        root.addHandler(lines := RecentLines())
    return lines


def _line_of(record: logging.LogRecord) -> _Line:
    # Most warnings are logged inside an `except` with only the error's text. Where that error was raised says
    # more than what is left of the text.
    handled = sys.exception() if record.levelno >= logging.WARNING else None
    error = record.exc_info[1] if record.exc_info else handled
    arguments = record.args if isinstance(record.args, tuple) else ()
    return _Line(
        record.created,
        record.levelname.lower(),
        record.name,
        _cut(record.msg),
        tuple(map(_cut, arguments[:ELEMENTS_MAX])),
        {name: _kept(name, value) for name, value in extra_fields(record).items()},
        tuple(_chain(error)),
    )


def _kept(name: str, value: object) -> object:
    if name in TEXT_FIELDS:
        return _cut(value)
    if isinstance(value, list | tuple) and (name in NUMBER_FIELDS or name in NAME_FIELDS):
        more = [GAP] if len(value) > ELEMENTS_MAX else []
        return [*(_scalar(name, each) for each in value[:ELEMENTS_MAX]), *more]
    return _scalar(name, value)


def _scalar(name: str, value: object) -> object:
    if name in NAME_FIELDS and isinstance(value, str):
        return _cut(value)
    return value if name in NUMBER_FIELDS and isinstance(value, int | float) else GAP


def _cut(value: object) -> str:
    """Return a value's text, with one character more than `Wording` reads, so that it notices the cut."""
    return str(value)[: TEXT_LENGTH_MAX + 1]


def _chain(error: BaseException | None) -> Iterator[_Error]:
    for _ in range(CAUSES_MAX):
        if error is None:
            return
        # Lines of one flood share their frames' texts.
        stack = tuple(map(sys.intern, places(traceback.walk_tb(error.__traceback__))))
        yield _Error(type(error).__qualname__, _cut(error), stack)
        error = error.__cause__ or error.__context__


def _reduced(line: _Line, wording: Wording) -> dict[str, object]:
    message = wording.reduce(line.message)
    for argument in line.arguments:
        message = message.replace("%s", wording.reduce(argument), 1)
    shown: dict[str, object] = {
        "time": datetime.fromtimestamp(line.created, UTC).isoformat(timespec="milliseconds"),
        "level": line.level,
        "logger": line.logger,
        "message": message,
    }
    for name, value in line.fields.items():
        shown.setdefault(name, wording.reduce(str(value)) if name in TEXT_FIELDS else value)
    if line.errors:
        shown["exceptions"] = [
            {"type": each.kind, "text": wording.reduce(each.text), "stack": each.stack}
            for each in line.errors
        ]
    return shown

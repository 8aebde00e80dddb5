"""Lets an admin read the trail of a router or of another admin, a page at a time. Messages are MessagePack.

The admin first asks for a `Description`, which fixes the files and their lengths, and then for `Page`s. The process
keeps nothing between questions. It parses no event: a thread compares bytes, so that requests are not held up.
"""

import os
import re
from collections.abc import Awaitable, Callable, Generator
from contextlib import closing, suppress
from datetime import datetime
from hashlib import sha256
from pathlib import Path
from typing import BinaryIO, Final

from msgspec import Struct, msgpack

from datamodel.formatting import iso_time
from runtime.audit.events import CUT, EVENT_BYTES_MAX
from runtime.audit.files import generations
from runtime.audit.setup import AuditOptions
from runtime.audit.table import RETENTION_S
from runtime.audit.trail import Trail
from runtime.bulkheads.threads import Threads

DESCRIBE: Final = "audit_trail"
READ: Final = "audit_page"
PAGE_BYTES: Final = 128 << 10
"""A page ends with the line that fills it this far."""
SEARCHED_BYTES_MAX: Final = 4 << 20
"""A page also ends when this much of the file has been searched for it."""

_START: Final = re.compile(rb'\{"eventVersion":"[^"]*","eventTime":"(\d{4}(?:-\d\d){2}T[\d:]{8}Z)"')
_THREADS: Final = Threads("audit-search", 1, 20.0)
"""One thread, since each would take turns with the loop."""


class File(Struct):
    """A file of a trail. Its `mark` survives rotations, and is the same for all processes that share the file."""

    mark: str
    size: int


class Description(Struct, kw_only=True):
    """What a process records, and where.

    Attributes:
        destination: Its `--audit`.
        items: Its `--audit-items`.
        started_s: When it began to record in this way, in Unix seconds.
        kept_since_s: Events before this time have been removed; 0 if none are known to be.
        unwritten: Events that the destination has not taken, and dropped ones that the trail does not tell of yet.
        files: The oldest first.
        problem: Why the files cannot be read.
    """

    destination: str
    items: str
    started_s: float
    kept_since_s: float = 0.0
    unwritten: int = 0
    files: list[File] = []
    problem: str = ""


class Question(Struct, kw_only=True):
    """Asks for lines of a file that begin at `offset` or later.

    Attributes:
        file: As it was described. What has been appended since is not read.
        offset: 0, or that of the last page.
        since: The earliest `eventTime`.
        until: The first `eventTime` that is too late.
        texts: What a line must contain, all of it. Lines that show a gap need not.
    """

    file: File
    offset: int = 0
    since: bytes
    until: bytes
    texts: list[bytes]


class Page(Struct):
    """Lines, and the `offset` of the next question; or why the file cannot be read."""

    lines: list[bytes]
    offset: int
    problem: str = ""


class TrailSource:
    """Answers for the trail of one process.

    Attributes:
        topics: What answers each of the two questions, as an `Inspector` takes them.
    """

    def __init__(
        self,
        options: AuditOptions,
        trail: Trail | None,
        wall_clock: Callable[[], float],
        items: str = "",
    ) -> None:
        """Create it when the process begins to record. `items` is the value of `--audit-items`."""
        self.topics: dict[str, Callable[[bytes], Awaitable[bytes]]] = {
            DESCRIBE: self._describe,
            READ: self._read,
        }
        self._options = options
        self._trail = trail
        self._wall_clock = wall_clock
        self._items = items
        self._started_s = wall_clock()

    async def _describe(self, _question: bytes) -> bytes:
        options, now_s = self._options, self._wall_clock()
        found = Description(
            destination=options.destination, items=self._items, started_s=self._started_s
        )
        if self._trail is not None:
            found.unwritten = await self._trail.flush()
            first_s = self._trail.first_written_s
            if options.file is not None:
                try:
                    found.files, begins_s, is_full = await _THREADS.run(_survey, options.file)
                except OSError as error:
                    found.problem = str(error)
                else:
                    # Without this process's first event, a tool or a person has taken files away.
                    if is_full or first_s < (begins_s or now_s):
                        found.kept_since_s = begins_s or now_s
            elif options.table_name and first_s < now_s - RETENTION_S:
                found.kept_since_s = now_s - RETENTION_S
        return msgpack.encode(found)

    async def _read(self, question: bytes) -> bytes:
        path = self._options.file
        assert path is not None, "only files that were described are asked for"
        try:
            page = await _THREADS.run(_search, path, msgpack.decode(question, type=Question))
        except OSError as error:
            page = Page([], 0, str(error))
        return msgpack.encode(page)


def time_of(line: bytes) -> bytes:
    """Return the `eventTime` of a line as a trail writes it; empty if it is damaged."""
    start = _START.match(line)
    return start[1] if start is not None and line.endswith((b"}", b"}\n")) else b""


def time_bound(time_s: float) -> bytes:
    """Return a time in the form of `time_of`, whose order is that of times."""
    return iso_time(time_s).encode()


def is_asked(line: bytes, texts: list[bytes]) -> bool:
    """Whether an event has all texts, may have had them before it was cut, or tells of dropped ones."""
    return all(map(line.__contains__, texts)) or CUT.encode() in line or b'"EventsDropped"' in line


def _files(path: Path) -> Generator[tuple[str, bytes, BinaryIO]]:
    """Yield the mark, first line and stream of each file that is not empty, the newest first.

    A rotation moves files in the same direction, so it can make one appear twice, but hides none.
    """
    for name in reversed(generations(path)):
        with suppress(FileNotFoundError), name.open("rb") as file:
            if first := file.readline(EVENT_BYTES_MAX):
                # An inode is used again, but the first line has a random id.
                yield f"{os.fstat(file.fileno()).st_ino}-{sha256(first).hexdigest()}", first, file


def _survey(path: Path) -> tuple[list[File], float, bool]:
    """Return a trail's files, the time of its first event or 0, and whether a rotation may have removed one."""
    sizes, begins = {}, b""
    for mark, first, file in _files(path):
        sizes[mark] = file.seek(0, os.SEEK_END)
        begins = time_of(first) or begins
    begins_s = datetime.fromisoformat(begins.decode()).timestamp() if begins else 0.0
    files = [File(*each) for each in reversed(sizes.items())]
    return files, begins_s, generations(path)[0].exists()


def _search(path: Path, question: Question) -> Page:
    with closing(_files(path)) as files:
        for mark, _, file in files:
            if mark == question.file.mark:
                return _page(file, question)
    raise OSError("a file was rotated away during the search")


def _page(file: BinaryIO, question: Question) -> Page:
    lines, size = [], 0
    offset = file.seek(question.offset)
    end = min(question.file.size, offset + SEARCHED_BYTES_MAX)
    while offset < end and size < PAGE_BYTES:
        line = file.readline(EVENT_BYTES_MAX)
        if not line:
            raise OSError("a file was shortened during the search")
        offset += len(line)
        time = time_of(line)
        if not time or (question.since <= time < question.until and is_asked(line, question.texts)):
            lines.append(line)
            size += len(line)
    return Page(lines, offset)

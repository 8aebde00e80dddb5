"""Searches the audit trail from its newest event backwards, in its table or in this admin's file."""

import os
import re
from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing, suppress
from functools import cache
from json import loads
from pathlib import Path
from typing import Annotated, Any, Final

from msgspec import Meta, Raw, Struct, json

from datamodel.errors import ServiceUnavailableError, ValidationError
from runtime.audit.events import EVENT_BYTES_MAX, encode_event
from runtime.audit.files import generations
from runtime.audit.items import hide_keys
from runtime.audit.table import TrailTable
from runtime.bulkheads.threads import MOUNTED_FILES

EVENTS_MAX: Final = 50
ANSWER_BYTES_MAX: Final = 512 << 10
SEARCHED_BYTES_MAX: Final = 8 << 20
"""Maximum bytes that one call searches. A call that reaches any limit says where the next one continues."""
PIECE_BYTES: Final = 2 * EVENT_BYTES_MAX

_REFUSALS: Final = ("AccessDenied", "UNAUTHENTICATED", "PERMISSION_DENIED")


class TrailRequest(Struct, forbid_unknown_fields=True):
    """`contains` is looked for in an event's JSON, in any case. `before` is the `next` of an earlier answer."""

    contains: Annotated[str, Meta(max_length=256)] = ""
    only_changes: bool = False
    only_refused: bool = False
    before: Annotated[str, Meta(max_length=256)] = ""


class _Event(Struct, rename="camel"):
    event_time: str
    event_name: str
    read_only: bool = False
    error_code: str = ""
    additional_event_data: dict[str, Any] = {}


class TrailReader:
    """Reads the trail of one admin's `--audit`."""

    def __init__(
        self,
        table: TrailTable | None,
        file: Path | None,
        latest_s: Callable[[], float],
        may_scan: Callable[[str], bool],
    ) -> None:
        """Create it with the trail's table or file, if it has either. No event is later than `latest_s`.

        `may_scan` says whether the running call may know the keys of a table.
        """
        self._table = table
        self._file = file
        self._latest_s = latest_s
        self._may_scan = may_scan

    async def search(self, request: TrailRequest) -> dict[str, Any]:
        """The `source` (table, file, or empty if neither), `events`, and `next` unless the trail is exhausted.

        Raises:
            ValidationError: `before` is not from an answer.
            ServiceUnavailableError: The trail cannot be read.
        """
        if self._table is not None:
            source, lines = "table", self._table.read_back(request.before, self._latest_s())
        elif self._file is not None:
            source, lines = "file", _read_back(self._file, request.before)
        else:
            return {"source": "", "events": [], "next": ""}
        events: list[Raw] = []
        searched = size = 0
        may_scan = cache(self._may_scan)
        try:
            async with aclosing(lines):
                async for place, line in lines:
                    searched += len(line)
                    # Again without the hidden keys, or a match would confirm a guess of one.
                    if _matches(request, line) and _matches(
                        request, shown := _shown(line, may_scan)
                    ):
                        events.append(Raw(shown))
                        size += len(line)
                    is_full = len(events) >= EVENTS_MAX or size >= ANSWER_BYTES_MAX
                    if is_full or searched >= SEARCHED_BYTES_MAX:
                        return {"source": source, "events": events, "next": place}
        except ValueError:
            raise ValidationError("before is not the next of an earlier answer") from None
        except OSError as error:
            raise ServiceUnavailableError(f"The audit trail cannot be read: {error}") from None
        return {"source": source, "events": events, "next": ""}


def _shown(line: bytes, may_scan: Callable[[str], bool]) -> bytes:
    event = loads(line)
    return encode_event(event).rstrip() if hide_keys(event, may_scan) else line


def _matches(request: TrailRequest, line: bytes) -> bool:
    """Whether a line matches the request. A damaged line does not."""
    try:
        text = line.decode().lower()
        forms = (request.contains, json.encode(request.contains).decode()[1:-1])
        if not any(form.lower() in text for form in forms):
            return False
        event = json.decode(line, type=_Event)
    except (ValueError, RecursionError):
        return False
    marks = event.additional_event_data.keys() & {"refused", "wouldBeRefused"}
    is_refused = bool(marks) or event.error_code in _REFUSALS
    return not (request.only_changes and event.read_only) and is_refused >= request.only_refused


async def _read_back(path: Path, before: str) -> AsyncGenerator[tuple[str, bytes]]:
    """Lines with their places, the newest first. A place is `inode:offset`, which a rotation does not change."""
    if not re.fullmatch(r"(\d{1,20}:\d{1,18})?", before, re.ASCII):
        raise ValueError(before)
    inode, end = map(int, before.split(":")) if before else (None, 0)
    while piece := await MOUNTED_FILES.run(_piece_before, path, inode, end):
        inode, end, lines = piece
        offset = end + len(lines) + 1
        for line in reversed(lines.split(b"\n")):
            offset -= len(line) + 1
            if line:
                yield f"{inode}:{offset}", line


def _piece_before(path: Path, inode: int | None, end: int) -> tuple[int, int, bytes] | None:
    """Whole lines before a place, with the place of the first; None at the trail's beginning."""
    for name in reversed(generations(path)):
        with suppress(FileNotFoundError), name.open("rb") as file:
            stat = os.fstat(file.fileno())
            if inode not in (None, stat.st_ino):
                continue
            end = stat.st_size if inode is None else min(end, stat.st_size)
            if not end:
                inode = None  # go on at the end of the next older file
                continue
            start = max(0, end - PIECE_BYTES)
            file.seek(start)
            data = file.read(end - start)
            cut = data.find(b"\n", 0, -1) + 1 if start else 0
            return stat.st_ino, start + cut, data[cut:]
    return None

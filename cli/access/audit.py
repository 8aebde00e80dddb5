"""`quorate audit`: searches the audit trail in files, on standard input or in its table.

Events hold text that callers chose, so everything is escaped before it reaches the terminal.
"""

import argparse
import heapq
import json
import os
import re
import sys
from collections import deque
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, suppress
from datetime import UTC, datetime
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Annotated, Any, BinaryIO, Final

import grpc
import msgspec

from cli.base.failures import EXIT_INCOMPLETE
from cli.connecting.connection import AdminTarget, admin_stub, flag_value
from cli.connecting.flags import find_admin
from cli.up.cluster_file import ClusterFileError
from cli.up.local_cluster import AUDIT_FILE
from proto import admin_pb2
from runtime import system
from runtime.audit.events import EVENT_BYTES_MAX
from runtime.audit.files import generations
from runtime.settings.audit import AUDIT, FILE_PREFIX

LINE_BYTES_MAX: Final = 2 * EVENT_BYTES_MAX
"""Maximum length of a line that is parsed as an event."""
TABLE_TIMEOUT_S: Final = 3600.0

_PREFIX: Final = re.compile(rb'[^{="]*(?=\{"eventVersion")')
"""What a container's log may put before an event. A log line that quotes a caller's text does not match."""
_REWRITTEN: Final = re.compile(rb'\s*(?:[\[{].*)?"eventVersion" ?:|.*"\0e\0v\0e\0n\0t\0V')
"""An event that a tool has indented, sorted or put into a list, or that a shell has saved as UTF-16."""
_ROW: Final = "{:<20}  {:<27}  {:<31}  {:<15}  {:<20}  {}"
_TARGETS: Final = (
    "userName",
    "roleName",
    "groupName",
    "roleArn",
    "policyArn",
    "policyName",
    "tableName",
    "nodeName",
    "url",
    "mode",
)


class _Event(msgspec.Struct, rename="camel"):
    """The fields that are searched and shown, and the whole event."""

    event_time: Annotated[datetime, msgspec.Meta(tz=True)]
    event_name: str
    user_identity: dict[str, Any] = {}
    source: str = msgspec.field(default="", name="sourceIPAddress")
    request_parameters: dict[str, Any] | None = None
    resources: list[dict[str, str]] = []
    read_only: bool = False
    error_code: str = ""
    additional_event_data: dict[str, Any] = {}
    service_event_details: dict[str, Any] = {}
    whole: Any = None

    def tables(self) -> list[str]:
        return [each.get("ARN", "").rpartition("/")[2] for each in self.resources]

    def is_refused(self) -> bool:
        marks = self.additional_event_data.keys() & {"refused", "wouldBeRefused"}
        return bool(marks) or self.error_code in (
            "AccessDenied",
            "UNAUTHENTICATED",
            "PERMISSION_DENIED",
        )


def search(flags: argparse.Namespace) -> int:
    """Print the matching events, and return the exit code. A gap in the trail is named, and changes that code."""
    reader = _Reader(flags)
    try:
        streams = map(reader.matches, _sources(flags))
        events: Iterable[_Event] = heapq.merge(*streams, key=lambda event: event.event_time)
        count = 0
        for count, event in enumerate(deque(events, flags.last) if flags.last else events, 1):
            if count == 1 and not flags.json:
                print(_ROW.format("TIME", "EVENT", "CALLER", "FROM", "TARGET", "OUTCOME"))
            print(json.dumps(event.whole, separators=(",", ":")) if flags.json else _row(event))
    except BrokenPipeError:
        raise
    except OSError as error:
        _say(str(error))
        return 1
    except KeyboardInterrupt:
        return 130
    if reader.damaged:
        _say(f"damaged lines that were skipped: {reader.damaged}")
    if reader.rewritten:
        _say(
            f"lines that were skipped because their events are reformatted, or UTF-16: {reader.rewritten}"
        )
    if reader.has_gaps:
        _say("events were dropped in this time; --event EventsDropped says how many")
    if reader.begins_late:
        _say("the trail begins after --since, and its older files have been rotated away")
    if not count:
        _say("no event matches")
    reasons = reader.damaged, reader.rewritten, reader.has_gaps, reader.begins_late
    return EXIT_INCOMPLETE if any(reasons) else 0


def _say(message: str) -> None:
    print(f"quorate: {_printable(message)}", file=sys.stderr)


def _sources(flags: argparse.Namespace) -> list[Iterator[bytes | None]]:
    if flags.files:
        # A shell's `audit.jsonl*` also names the rotated files, which are read with their trail.
        rotated = {old for name in flags.files for old in generations(Path(name))[:-1]}
        names = [name for name in dict.fromkeys(flags.files) if Path(name) not in rotated]
        return [
            _lines(sys.stdin.buffer) if name == "-" else _file_lines(Path(name)) for name in names
        ]
    is_named = "typed_admin" in flags or "typed_data_dir" in flags
    destination = "" if is_named else os.environ.get(AUDIT.variable, "")
    if destination.startswith(FILE_PREFIX):
        return [_file_lines(Path(destination.removeprefix(FILE_PREFIX)))]
    try:
        admin, cluster = find_admin(flags)
    except ClusterFileError:  # the cluster is stopped, or each region has a folder
        files = system.list_matching(flags.data_dir, AUDIT_FILE)
        files += [
            each / AUDIT_FILE for each in system.list_matching(flags.data_dir, "*", AUDIT_FILE)
        ]
        if not files:
            raise
        return [_file_lines(file) for file in files]
    process = None if cluster is None else cluster.first("admin")
    destination = flag_value(process, AUDIT.flag) or ""
    if process is not None and destination.startswith(FILE_PREFIX):
        return [_file_lines(Path(process.cwd, destination.removeprefix(FILE_PREFIX)))]
    return [_table_lines(admin, flags)]


def _lines(stream: BinaryIO) -> Iterator[bytes]:
    while line := stream.readline(LINE_BYTES_MAX):
        yield line


def _file_lines(path: Path) -> Iterator[bytes | None]:
    """Yield the lines of a trail. None comes first if it has all its files, so that older ones may be gone."""
    with ExitStack() as stack:
        # Opened first and newest first, so that a rotation meanwhile neither hides nor repeats a file.
        files: dict[int, BinaryIO] = {}
        for name in reversed(generations(path)):
            with suppress(FileNotFoundError):
                file = stack.enter_context(name.open("rb"))
                files.setdefault(os.fstat(file.fileno()).st_ino, file)
        if not files:
            raise OSError(f"{path} does not exist")
        if generations(path)[0].exists():
            yield None
        for stream in reversed(files.values()):
            yield from _lines(stream)


def _table_lines(admin: AdminTarget, flags: argparse.Namespace) -> Iterator[bytes]:
    request = admin_pb2.ReadAuditTableRequest(since_s=flags.since, until_s=flags.until)
    try:
        with admin_stub(admin) as stub:
            for page in stub.ReadAuditTable(request, timeout=TABLE_TIMEOUT_S):
                yield from (event.encode() for event in page.events)
    except grpc.RpcError as error:
        raise OSError(f"the admin process at {admin}: {error.details()}") from None


class _Reader:
    """Filters lines, and notes what is missing from them."""

    def __init__(self, flags: argparse.Namespace) -> None:
        self.damaged = self.rewritten = 0
        self.has_gaps = self.begins_late = False
        self._flags = flags

    def matches(self, lines: Iterable[bytes | None]) -> Iterator[_Event]:
        since, until = self._flags.since, self._flags.until
        is_after_rotation = False
        for line in lines:
            if line is None:
                is_after_rotation = True
                continue
            prefix = _PREFIX.match(line)
            if prefix is None:
                self.rewritten += bool(_REWRITTEN.match(line))
                continue
            try:
                whole = json.loads(line[prefix.end() :])
                event = msgspec.convert(whole, _Event)
                event.whole, event.event_time = whole, event.event_time.astimezone(UTC)
            except (ValueError, OverflowError, RecursionError, msgspec.ValidationError):
                self.damaged += 1
                continue
            time_s = event.event_time.timestamp()
            self.begins_late |= is_after_rotation and since is not None and since < time_s
            is_after_rotation = False
            if (since is None or since <= time_s) and (until is None or time_s < until):
                self.has_gaps |= event.event_name == "EventsDropped"
                if self._is_wanted(event):
                    yield event

    def _is_wanted(self, event: _Event) -> bool:
        flags = self._flags
        return (
            (not flags.event or fnmatchcase(event.event_name.lower(), flags.event.lower()))
            and (not flags.table or flags.table in event.tables())
            and (not flags.refused or event.is_refused())
            and not (flags.changes and event.read_only)
            and (not flags.user or flags.user in _names(event.user_identity))
            and (not flags.contains or any(flags.contains in each for each in _texts(event.whole)))
        )


def _texts(value: Any) -> Iterator[str]:
    pending = [value]
    while pending:
        match pending.pop():
            case str() as text:
                yield text
            case dict() as members:
                pending += members.values()
            case list() as elements:
                pending += elements
            case _:
                pass


def _names(identity: dict[str, Any]) -> set[str]:
    return {*_texts(identity), _caller(identity), _caller(identity).rpartition("/")[2]}


def _caller(identity: dict[str, Any]) -> str:
    if "arn" in identity:
        return str(identity["arn"]).split(":", 5)[-1]
    if "userName" in identity:
        return f"web/{identity['userName']}"
    if "accessKeyId" in identity:
        return f"unverified/{identity['accessKeyId']}"
    return str(identity.get("invokedBy", "anonymous"))


def _row(event: _Event) -> str:
    parameters = event.request_parameters or {}
    named = (str(parameters[name]).split(":", 5)[-1] for name in _TARGETS if name in parameters)
    target = ",".join(event.tables()) or next(named, "")[:255]
    if "key" in parameters:
        target += f" {json.dumps(parameters['key'], ensure_ascii=False)}"
    outcome = event.error_code or "ok"
    if "wouldBeRefused" in event.additional_event_data:
        outcome += " (would be refused)"
    elif event.additional_event_data.get("refused") == "partly":
        outcome += " (some statements)"
    elif "count" in event.service_event_details:
        outcome = f"{event.service_event_details['count']} events lost"
    time = f"{event.event_time:%Y-%m-%dT%H:%M:%SZ}"
    cells = (time, event.event_name, _caller(event.user_identity), event.source, target, outcome)
    return _ROW.format(*(_printable(cell) or "-" for cell in cells))


def _printable(text: str) -> str:
    return "".join(each if each.isprintable() else ascii(each)[1:-1] for each in text)

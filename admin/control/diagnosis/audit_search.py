"""Merges the audit trails of all routers and admins by time, and leaves out the keys that the caller may not know.

Files are read over an inspection (`runtime.audit.source`), so that needs no majority. One page of each trail is in
memory at a time. A file or table that several processes share is read once.
"""

import asyncio
import heapq
import json
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Sequence
from contextlib import AbstractAsyncContextManager, aclosing, asynccontextmanager
from functools import cache, partial
from typing import Any, Final, NamedTuple, Self, TypeVar

import grpc
from msgspec import DecodeError, msgpack

from admin.control.diagnosis.audit_gaps import by_reason, item_gaps, trail_gaps, unsearchable
from admin.control.diagnosis.slow_requests import FINDING_TIMEOUT_S
from admin.control.features import AdminContext
from admin.control.nodes import fetch_statuses
from admin.control.status.processes import SKEW_S, absent
from datamodel.signatures.verification import SKEW_S_MAX
from proto import admin_pb2
from runtime.audit.events import encode_event
from runtime.audit.items import hide_keys
from runtime.audit.setup import AuditOptions
from runtime.audit.source import (
    DESCRIBE,
    PAGE_BYTES,
    READ,
    Description,
    File,
    Page,
    Question,
    TrailSource,
    is_asked,
    time_bound,
    time_of,
)
from runtime.audit.table import TrailTable
from runtime.inspection.asking import Inspection, NoAnswer
from runtime.settings.setting import ADMIN, ROUTER, STORAGE

T = TypeVar("T")

ANSWER_TIMEOUT_S: Final = 10.0
"""How long a process may take for a description or a page."""


class Writer(NamedTuple):
    """A process that writes a trail. `ask` takes a topic and a question, and raises `NoAnswer`.

    `has_left` says that it has been stopped in order, and so has written all its events.
    """

    role: str
    name: str
    ask: Callable[[str, bytes], Awaitable[bytes]]
    has_left: bool = False

    @classmethod
    def at_hand(cls, role: str, name: str, source: TrailSource) -> Self:
        """Return the writer for a part of this process."""
        return cls(role, name, lambda topic, question: source.topics[topic](question))

    async def answer(self, topic: str, question: object, kind: type[T]) -> T:
        """Return the decoded answer. Raises `NoAnswer`."""
        try:
            return msgpack.decode(await self.ask(topic, msgpack.encode(question)), type=kind)
        except DecodeError:
            raise NoAnswer("its answer cannot be read") from None


class AuditSearch:
    """Answers `AdminService.ReadAuditTable`.

    Attributes:
        others: Finds the routers and admins that have run since a time. `quorate local` replaces it.
    """

    def __init__(
        self,
        context: AdminContext,
        own: TrailSource,
        inspect: Callable[[float], Inspection],
        may_scan: Callable[[str], bool],
    ) -> None:
        self.others: Callable[[int], AbstractAsyncContextManager[list[Writer]]] = self._inspected
        self._context = context
        self._own = Writer.at_hand(ADMIN, context.name, own)
        self._inspect = inspect
        self._may_scan = may_scan

    async def read(
        self, request: admin_pb2.ReadAuditTableRequest, context: Any
    ) -> AsyncGenerator[admin_pb2.AuditEvents]:
        """Yield the events that may match, and last what is missing. The caller applies its filters again."""
        may_scan = cache(self._may_scan)
        try:
            texts = self._texts(request, may_scan)
        except ValueError as error:
            await context.abort(grpc.StatusCode.INVALID_ARGUMENT, str(error))
            return
        async with self.others(request.since_s) as others:
            # Admins record no keys, so one that is down takes nothing from a search for a key.
            others = [each for each in others if each.role == ROUTER or not request.key]
            search = _Search(self._context, request, texts, may_scan)
            await search.describe([self._own, *others])
            if all(unsearchable(found) for _, found in search.described):
                await context.abort(grpc.StatusCode.FAILED_PRECONDITION, "; ".join(search.gaps()))
            async with aclosing(search.pages()) as pages:
                async for events in pages:
                    yield admin_pb2.AuditEvents(events=events)
        gaps = search.gaps()
        if not any(each.role == ROUTER for each in others):
            gaps.append("no router was found, so their calls may be missing. Run `quorate status`")
        routers = [(each.name, found) for each, found in search.described if each.role == ROUTER]
        tables, region = self._context.catalog.view.tables, self._context.region
        yield admin_pb2.AuditEvents(
            is_last=True, gaps=gaps, item_gaps=item_gaps(routers, request, tables, region)
        )

    def _texts(
        self, request: admin_pb2.ReadAuditTableRequest, may_scan: Callable[[str], bool]
    ) -> list[bytes]:
        """Return what the line of each wanted event contains. Raises `ValueError` if no item has such a key."""
        name = request.table_name
        table, texts = self._context.catalog.view.tables.get(name), [name]
        # Anybody else gets the table's events without keys, and so learns that they were not searched.
        if table is not None and request.key and may_scan(name):
            schema = table.key_schema
            if not set(request.key) <= set(schema.names):
                raise ValueError(
                    f"the key of {name} has the attributes {' and '.join(schema.names)}"
                )
            types = {
                schema.partition_name: schema.partition_type,
                schema.sort_name: schema.sort_type,
            }
            # A number has many spellings, and the trail has the caller's.
            texts += (text for each, text in request.key.items() if types[each] != "N")
        return [json.dumps(text)[1:-1].encode() for text in texts]

    @asynccontextmanager
    async def _inspected(self, since_s: int) -> AsyncIterator[list[Writer]]:
        context = self._context
        # An inspection finds only those that have a link. The nodes remember the others for a day.
        reports = await fetch_statuses(
            context.nodes, context.catalog.view.current_nodes(), afresh=True
        )
        searched_s = context.platform.wall_clock() - since_s + SKEW_S
        async with self._inspect(FINDING_TIMEOUT_S) as inspection:
            ask = partial(inspection.ask, timeout_s=ANSWER_TIMEOUT_S)
            found = [each for each in inspection.processes if each.role != STORAGE]
            yield [
                *(Writer(each.role, each.name, partial(ask, each)) for each in found),
                *(
                    Writer(each.role, each.name, _ask_absent, each.is_leaving)
                    for each in absent(reports, {each.node_id for each in found})
                    if each.silent_s <= searched_s
                ),
            ]


class _Search:
    """One call: what the writers have said of themselves, and why events are missing."""

    def __init__(
        self,
        context: AdminContext,
        request: admin_pb2.ReadAuditTableRequest,
        texts: list[bytes],
        may_scan: Callable[[str], bool],
    ) -> None:
        self.described: list[tuple[Writer, Description]] = []
        self._context = context
        self._request = request
        self._texts = texts
        self._may_scan = may_scan
        latest_s = context.platform.wall_clock() + SKEW_S_MAX  # a router's clock may be ahead
        self._until_s = max(0, min(request.until_s or latest_s, latest_s))
        self._since_s = max(0, min(request.since_s, latest_s))
        self._reasons: dict[tuple[str, str], None] = {}

    def gaps(self) -> list[str]:
        return by_reason("calls", self._reasons)

    async def describe(self, writers: Sequence[Writer]) -> None:
        async def ask(writer: Writer) -> Description | None:
            try:
                return await writer.answer(DESCRIBE, None, Description)
            except NoAnswer as reason:
                self._note_silence(writer, reason)
                return None

        running = [each for each in writers if not each.has_left]
        for writer, found in zip(running, await asyncio.gather(*map(ask, running)), strict=True):
            if found is not None:
                self.described.append((writer, found))
                if writer.role == ROUTER or not self._request.key:
                    for reason in trail_gaps(found, self._request.since_s):
                        self._reasons[writer.name, reason] = None
        # A table outlasts its writers, and a file does not.
        if not all(AuditOptions(found.destination).table_name for _, found in self.described):
            await asyncio.gather(*(ask(each) for each in writers if each.has_left))

    async def pages(self) -> AsyncGenerator[list[str]]:
        """Yield the lines of all trails in the order of their times."""
        trails = self._trails()
        try:
            async with asyncio.TaskGroup() as group:
                tasks = [group.create_task(_first(each)) for each in trails]
            firsts = (each.result() for each in tasks)
            heads = [(time_of(line), n, line) for n, line in enumerate(firsts) if line]
            heapq.heapify(heads)
            page, size = [], 0
            while heads:
                _, n, line = heapq.heappop(heads)
                page.append(line.decode().rstrip())
                size += len(line)
                if following := await anext(trails[n], None):
                    heapq.heappush(heads, (time_of(following), n, following))
                if size >= PAGE_BYTES or not heads:
                    yield page
                    page, size = [], 0
        finally:
            for each in trails:
                await each.aclose()

    def _trails(self) -> list[AsyncGenerator[bytes]]:
        tables: dict[str, Writer] = {}
        files: dict[str, tuple[int, File]] = {}
        for n, (writer, found) in enumerate(self.described):
            if name := AuditOptions(found.destination).table_name:
                tables.setdefault(name, writer)
            for file in found.files:
                reader, known = files.setdefault(file.mark, (n, file))
                # A writer that has answered later has more of its events in a shared file.
                files[file.mark] = reader, max(file, known, key=lambda each: each.size)
        trails = [self._shown(writer, self._table(name)) for name, writer in tables.items()]
        for n, (writer, _) in enumerate(self.described):
            if own := [file for reader, file in files.values() if reader == n]:
                trails.append(self._shown(writer, self._files(writer, own)))
        return trails

    async def _table(self, name: str) -> AsyncIterator[bytes]:
        table = TrailTable(name, self._context.catalog, self._context.client)
        async for events in table.read(self._since_s, self._until_s):
            for line in map(str.encode, events):
                if is_asked(line, self._texts):
                    yield line

    async def _files(self, writer: Writer, files: Sequence[File]) -> AsyncIterator[bytes]:
        since, until = time_bound(self._since_s), time_bound(self._until_s)
        for file in files:
            question = Question(file=file, since=since, until=until, texts=self._texts)
            while question.offset < file.size:
                page = await writer.answer(READ, question, Page)
                if page.problem:
                    raise OSError(page.problem)
                question.offset = page.offset
                for line in page.lines:
                    yield line

    async def _shown(self, writer: Writer, lines: AsyncIterator[bytes]) -> AsyncGenerator[bytes]:
        """Yield the whole events of one trail as the caller may see them. A failure ends only this trail."""
        try:
            async for line in lines:
                try:
                    event = json.loads(line.decode()) if time_of(line) else None
                except (ValueError, RecursionError):
                    event = None
                if event is None:  # it is not passed on, since it may hold a key
                    self._reasons[writer.name, "the trail has damaged lines"] = None
                elif not hide_keys(event, self._may_scan):
                    yield line
                # A hidden key must not be the reason why its event comes back.
                elif is_asked(shown := encode_event(event), self._texts):
                    yield shown
        except NoAnswer as reason:
            self._note_silence(writer, reason)
        except OSError as error:
            self._reasons[writer.name, str(error)] = None

    def _note_silence(self, writer: Writer, reason: NoAnswer) -> None:
        self._reasons[writer.name, f"{reason}. Give `quorate audit` its file or its log"] = None


async def _ask_absent(_topic: str, _question: bytes) -> bytes:
    raise NoAnswer("it is down")


async def _first(lines: AsyncIterator[bytes]) -> bytes:
    return await anext(lines, b"")

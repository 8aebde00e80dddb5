"""A process's access to the catalog (partition group 0): its copy in memory, and conditional writes.

The copy is loaded once and kept current by group 0's change feed. When group 0 is unavailable, the copy goes on
serving as it was, and following resumes by itself. A caller that cannot tolerate a stale copy fetches the row
itself.

Used by routers and by the control plane. Writes are atomic over all their rows and carry conditions, so that
two writers never overwrite each other (`catalog.rows`).
"""

import asyncio
import logging
import math
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from typing import Final, TypeAlias, TypeVar

import msgspec

from catalog.resource_policies.rows import ResourcePolicyRow, policy_row_name
from catalog.row_kinds import Row, RowT
from catalog.rows import (
    ABSENT,
    CATALOG_GROUP,
    CATALOG_SCHEMA,
    RECOVERY_SHIFT,
    ROWS_RANGE,
    SYSTEM_TABLE_ID,
    UNCHANGED,
    BadRow,
    JobRow,
    NodeRow,
    PartitionRow,
    TableRow,
    partitions_range,
    unchanged_values,
)
from catalog.stored_rows import key_item, named_key, named_range, row_item, row_key
from datamodel.errors import error_for_code
from datamodel.items.items import decode_item, encode_item, item_size
from datamodel.items.key_encoding import encode_key
from proto.wire.feed_messages import FeedPage, FeedRecord, ReadFeed
from proto.wire.items import check_item, unpack_item
from proto.wire.messages import (
    CHECK,
    DELETE,
    PUT,
    Action,
    Answer,
    Get,
    OutcomeUnknown,
    Page,
    Query,
    Refused,
    Unavailable,
    Value,
    Write,
    Written,
    WrongPartition,
)
from proto.wire.places import Child
from runtime.cluster.catalog_items import read_row, readable_rows, tell_unread
from runtime.cluster.catalog_view import CatalogView, RowChange, is_older, removed_partitions
from runtime.cluster.groups import GroupClient, GroupRequest

log = logging.getLogger(__name__)

READ_TIMEOUT_S: Final = 2.0
"""Default timeout of a read. It outlasts an election of the catalog's leader."""
LOAD_TIMEOUT_S: Final = 5.0
"""Timeout of a read while the whole catalog is loaded. It is longer, because the pages are full."""
WRITE_TIMEOUT_S: Final = 5.0
"""Default timeout of a write. It is longer than that of a read, because a timeout leaves the outcome unknown."""
FEED_WAIT_MS: Final = 10_000
"""How long the leader holds a request for changes while there are none. An idle process asks this often."""
FEED_TIMEOUT_S: Final = 15.0
"""Timeout of such a request. It must exceed `FEED_WAIT_MS`, or an idle catalog would look unavailable."""
FEED_RECORDS: Final = 500
SLICE_ROWS: Final = 1_000
"""Maximum rows that are parsed, or partitions that are loaded, in one turn of the loop: some 50 ms."""
FOLLOWER_TIMEOUT_S: Final = 0.1
"""How long `catch_up` waits for the follower before it reads the feed itself."""
BACKOFF_S: Final = (0.02, 0.05, 0.1, 0.2, 0.5, 1.0)
NOWHERE: Final = -1
"""A feed position that asks only where the feed stands now."""

_CONFLICTS: Final = ("ConditionalCheckFailedException", "TransactionCanceledException")


class CatalogUnavailable(Exception):
    """Group 0 did not answer in time; nothing was changed by this call. Trying again may help."""


class WriteOutcomeUnknown(CatalogUnavailable):
    """A write of the catalog may or may not have taken effect. Read before you decide."""


class WriteContention(CatalogUnavailable):
    """Other writers won every attempt of a `CatalogClient.change`, so it wrote nothing."""


class WriteConflict(Exception):
    """A condition of a write did not hold, so none of its rows was written.

    Attributes:
        failed: Which of the write's rows had a condition that failed, by place.
    """

    def __init__(self, failed: Sequence[int]) -> None:
        super().__init__(f"conditions failed: {list(failed)}")
        self.failed = tuple(failed)


@dataclass(frozen=True, slots=True)
class RowWrite:
    """One row's part of a write: the action, the row afterwards (None: gone), and the one that it removes."""

    action: Action
    row: Row | None
    is_check: bool = False
    removes: Row | None = None


_T = TypeVar("_T")
WritePlan: TypeAlias = tuple[Sequence[RowWrite], _T]
"""The rows that one attempt of `CatalogClient.change` writes, and the result that it returns if it succeeds."""


def insert(row: Row) -> RowWrite:
    """Write a row that must not be there yet."""
    body, size = _body(row)
    return RowWrite(Action(PUT, row_key(row), body, size, condition=ABSENT), row)


def update(row: Row) -> RowWrite:
    """Write the next version of a row: what is stored must have the version before `row.version`."""
    return supersede(row.version - 1, row)


def supersede(version: int, row: Row) -> RowWrite:
    """Write a row in place of the stored one, which must have this version. That of `row` must be higher."""
    body, size = _body(row)
    values = encode_item(unchanged_values(version))
    return RowWrite(Action(PUT, row_key(row), body, size, condition=UNCHANGED, values=values), row)


def remove(row: Row) -> RowWrite:
    """Delete a row that is still as given."""
    values = encode_item(unchanged_values(row.version))
    key_body = encode_item(key_item(row))
    action = Action(DELETE, row_key(row), key_body, condition=UNCHANGED, values=values)
    return RowWrite(action, None, removes=row)


def unchanged(row: Row) -> RowWrite:
    """Write nothing, but only if a row is still as given."""
    values = encode_item(unchanged_values(row.version))
    key_body = encode_item(key_item(row))
    action = Action(CHECK, row_key(row), key_body, condition=UNCHANGED, values=values)
    return RowWrite(action, row, is_check=True)


def no_job(job_id: str) -> RowWrite:
    """Write nothing, but only if there is no job of that id."""
    return absent(JobRow(job_id, "", "", "", 0, 0))


def absent(row: Row) -> RowWrite:
    """Write nothing, but only if nothing is stored under the key of this row."""
    action = Action(CHECK, row_key(row), encode_item(key_item(row)), condition=ABSENT)
    return RowWrite(action, None, is_check=True)


def _body(row: Row) -> tuple[bytes, int]:
    item = row_item(row)
    return encode_item(item), item_size(item)


def _is_over(write: RowWrite, removed: Row | None) -> bool:
    """Whether a concurrent removal supersedes the write: it removed the written row, a later version, or the row
    that the write deletes.

    The feed may also report, late, the removal of an earlier row under the same key.
    """
    if removed is None:
        return False
    return removed == write.removes if write.row is None else not is_older(removed, write.row)


class CatalogClient:
    """The catalog for one process. All methods run on the loop's thread."""

    def __init__(self, client: GroupClient) -> None:
        """Create; `start` begins to load and follow.

        Args:
            client: Reaches group 0. It is also told, as the copy changes, where all other groups are.
        """
        self.view = CatalogView()
        self.identity = client.identity
        self._client = client
        # The catalog is read through the client, so the client cannot be given this callback earlier.
        client.on_child = self.handle_child
        self._is_ready = asyncio.Event()
        self._follower: asyncio.Task[None] | None = None
        self._followed_at_position: int | None = None
        self._listeners: list[Callable[[list[RowChange]], None]] = []
        self._load_listeners: list[Callable[[], None]] = []
        self._page_listeners: list[Callable[[], None]] = []
        self._waits: list[tuple[Callable[[CatalogView], bool], asyncio.Future[None]]] = []
        self._refreshes: dict[str, asyncio.Task[TableRow | CatalogUnavailable | None]] = {}
        self._recoveries = 0
        # A load reports no removals, so an answer that it has overtaken could bring a row back for good.
        self._loads = 0
        self._is_current = False
        self._removed_meanwhile: dict[int, dict[bytes, Row]] = {}

    # --- life ---

    async def load_from_nearest(self) -> None:
        """Fill the copy from any replica, unless it has been loaded. Raises `CatalogUnavailable`.

        This is for a process that starts while group 0 has no leader within reach. The rows may be old, so the
        copy does not count as loaded.
        """
        rows = await self._fetch_by_key(*ROWS_RANGE, LOAD_TIMEOUT_S, strong=False)
        if self._followed_at_position is None and not self.is_ready:
            self._changed([self.view.apply(*each) for each in rows.items()])

    def start(self) -> None:
        """Begin to load and follow, until `stop`."""
        if self._follower is None:
            self._follower = asyncio.get_running_loop().create_task(self._follow())

    async def stop(self) -> None:
        """Stop following the feed. The copy stays readable."""
        tasks = [task for task in (self._follower, *self._refreshes.values()) if task is not None]
        self._follower = None
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)

    @property
    def position(self) -> int:
        """The copy has the catalog's changes up to this position of its feed; 0 while it is being loaded."""
        return self._followed_at_position or 0

    @property
    def first_version(self) -> int:
        """After `catch_up`, a version for a new row: above those of deleted rows that began with this too."""
        return self.position + 1

    @property
    def is_ready(self) -> bool:
        """Whether the catalog was loaded at least once."""
        return self._is_ready.is_set()

    @property
    def is_current(self) -> bool:
        """Whether the feed is being followed now; otherwise the copy may be old."""
        return self._is_current

    async def ready(self) -> None:
        """Wait until the catalog was loaded once."""
        await self._is_ready.wait()

    # --- watching ---

    def subscribe(self, listener: Callable[[list[RowChange]], None]) -> Callable[[], None]:
        """Call `listener` after each change of the copy, at once and in order; return a function to unsubscribe.

        An exception from the listener is logged and does not affect other listeners.
        """
        self._listeners.append(listener)
        return lambda: self._listeners.remove(listener)

    def subscribe_to_loads(self, listener: Callable[[], None]) -> None:
        """Call `listener` whenever the whole catalog has been read anew.

        The copy is current at that moment. Rows may have come and gone since the last load without being reported.
        """
        self._load_listeners.append(listener)

    def subscribe_to_feed_pages(self, listener: Callable[[], None]) -> None:
        """Call `listener` after each page of the catalog's feed, also an empty one.

        A page does not prove that the copy is current: any replica answers reads of the feed, even one that is cut
        off.
        """
        self._page_listeners.append(listener)

    def watch(
        self, row_type: type[RowT], listener: Callable[[RowT | None, RowT | None], None]
    ) -> Callable[[], None]:
        """Call `listener(old, new)` for each later change of a row of one kind; return a function to stop that.

        None stands for no row. The copy already has the change when the listener runs. Loading the catalog counts
        as a change of each row that differs. An exception from the listener is logged, and the calls go on.
        """

        def notify(changes: list[RowChange]) -> None:
            for change in changes:
                old = change.old if isinstance(change.old, row_type) else None
                new = change.new if isinstance(change.new, row_type) else None
                if old is not None or new is not None:
                    try:
                        listener(old, new)
                    except Exception:
                        log.exception("catalog listener failed")

        return self.subscribe(notify)

    async def wait_for(self, holds: Callable[[CatalogView], bool], timeout_s: float) -> bool:
        """Wait at most `timeout_s` until `holds` is true of the copy; return whether it is."""
        if holds(self.view):
            return True
        future: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        wait = (holds, future)
        self._waits.append(wait)
        try:
            async with asyncio.timeout(timeout_s):
                await future
        except TimeoutError:
            return False
        finally:
            if wait in self._waits:
                self._waits.remove(wait)
        return True

    async def catch_up(self, timeout_s: float = READ_TIMEOUT_S) -> None:
        """Wait until the copy has all changes that group 0's leader has now. Raises `CatalogUnavailable`.

        Fetch something first: only a strong read notices that the leader has changed.
        """
        feed = await self._ask(ReadFeed(0, CATALOG_GROUP, NOWHERE, 1, 0), timeout_s)
        assert isinstance(feed, FeedPage)
        for _ in range(math.ceil(timeout_s / FOLLOWER_TIMEOUT_S)):
            if await self.wait_for(lambda _: self.position >= feed.position, FOLLOWER_TIMEOUT_S):
                return
            # The follower may be waiting at a node that has become unreachable.
            if self._followed_at_position is not None:
                await self._follow_page(0, timeout_s)
        raise CatalogUnavailable("the catalog's feed is behind")

    def handle_child(self, group: int, child: Child) -> None:
        """Record a split that a partition has reported. The copy is ahead of the catalog until that has it too."""
        self._changed(self.view.apply_split(group, child))

    # --- reading group 0 itself ---

    async def fetch_row(self, key: bytes, timeout_s: float = READ_TIMEOUT_S) -> Row | None:
        """The row under a keyspace key as committed now; the copy learns it too.

        Raises:
            CatalogUnavailable: No answer in time.
        """
        policy_read_for = None
        while True:
            known, loads = self.view.row(key), self._loads
            with self._noting_removals() as removed:
                answer = await self._ask(Get(0, CATALOG_GROUP, key, strong=True), timeout_s)
            assert isinstance(answer, Value)
            if answer.value is None:
                self._learn_absence(key, known)
                return None
            if key in removed or loads != self._loads:
                continue
            check_item(answer.value, "catalog row")
            body, _ = unpack_item(answer.value)
            row = read_row(decode_item(body))
            table_id = row.table_id if isinstance(row, TableRow) else None
            # The id alone does not tell: a key conversion's copy is known before it gets a name and a policy.
            is_known = isinstance(had := self.view.row(key), TableRow) and had.table_id == table_id
            if table_id is None or table_id == policy_read_for or is_known:
                self._changed([self.view.apply(key, row)])
                return row
            # A new table must not be served without its policy. It may be deleted meanwhile, so it is read again.
            await self.fetch(ResourcePolicyRow, policy_row_name(table_id), timeout_s)
            policy_read_for = table_id

    async def fetch(
        self, row_type: type[RowT], name: str, timeout_s: float = READ_TIMEOUT_S
    ) -> RowT | None:
        """Read the committed row of a kind whose sort key is `name`; the copy learns it too.

        Raises:
            CatalogUnavailable: No answer in time.
        """
        row = await self.fetch_row(named_key(row_type, name), timeout_s)
        assert row is None or isinstance(row, row_type)
        return row

    async def fetch_all(
        self, row_type: type[RowT], prefix: str = "", timeout_s: float = READ_TIMEOUT_S
    ) -> list[RowT]:
        """Read the committed rows of a kind whose sort keys begin with `prefix`, in key order.

        Raises:
            CatalogUnavailable: No answer in time.
        """
        rows = await self.fetch_range(*named_range(row_type, prefix), timeout_s)
        return [row for row in rows if isinstance(row, row_type)]

    def _learn_absence(self, key: bytes, known: Row | None) -> None:
        """Record that a read found no row. `known` is the copy's row when the read began; a later one may be
        newer.
        """
        if self.view.row(key) is known:
            self._changed([self.view.apply(key, None)])

    async def fetch_table(self, name: str, timeout_s: float = READ_TIMEOUT_S) -> TableRow | None:
        """The row of a table as committed now.

        Raises:
            CatalogUnavailable: No answer in time.
        """
        return await self.fetch(TableRow, name, timeout_s)

    async def fetch_range(
        self, start: bytes, end: bytes, timeout_s: float = READ_TIMEOUT_S, limit: int = 0
    ) -> list[Row]:
        """The rows in [start, end) in key order, as committed now, page by page.

        Args:
            start: First keyspace key.
            end: First keyspace key not to read.
            timeout_s: For each page.
            limit: Most rows, 0 for all.

        Raises:
            CatalogUnavailable: No answer in time.
        """
        return list((await self._fetch_by_key(start, end, timeout_s, limit)).values())

    async def _fetch_by_key(
        self, start: bytes, end: bytes, timeout_s: float, limit: int = 0, *, strong: bool = True
    ) -> dict[bytes, Row]:
        rows: dict[bytes, Row] = {}
        at = start
        while True:
            most = min(limit - len(rows), SLICE_ROWS) if limit else SLICE_ROWS
            query = Query(0, CATALOG_GROUP, at, end, strong=strong, limit=most)
            page = await self._ask(query, timeout_s)
            assert isinstance(page, Page)
            found = readable_rows(msgspec.json.decode(b"[" + page.items + b"]"))
            rows.update((row_key(row), row) for row in found)
            if page.last is None or (limit and len(rows) >= limit):
                return rows
            at = encode_key(SYSTEM_TABLE_ID, CATALOG_SCHEMA, decode_item(page.last)) + b"\x00"

    async def fetch_partitions(
        self, table_id: int, timeout_s: float = READ_TIMEOUT_S
    ) -> list[PartitionRow]:
        """The rows of a table's partitions as committed now, by group id.

        Raises:
            CatalogUnavailable: No answer in time.
        """
        rows = await self.fetch_range(*partitions_range(table_id), timeout_s)
        return [row for row in rows if isinstance(row, PartitionRow)]

    async def fetch_nodes(self, timeout_s: float = READ_TIMEOUT_S) -> list[NodeRow]:
        """The rows of all nodes as committed now.

        Raises:
            CatalogUnavailable: No answer in time.
        """
        return await self.fetch_all(NodeRow, timeout_s=timeout_s)

    async def refresh_table(self, name: str) -> TableRow | None:
        """Bring a table and its partitions up to date by reading group 0; concurrent calls share one read.

        Returns:
            The table's row, None if there is no such table.

        Raises:
            CatalogUnavailable: No answer in time.
        """
        task = self._refreshes.get(name)
        if task is None:
            task = asyncio.get_running_loop().create_task(self._refresh(name))
            self._refreshes[name] = task
            task.add_done_callback(lambda _: self._refreshes.pop(name, None))
        found = await asyncio.shield(task)
        if isinstance(found, CatalogUnavailable):
            raise found
        return found

    async def _refresh(self, name: str) -> TableRow | CatalogUnavailable | None:
        """Refresh a table. Errors are returned: raised in a task without waiters, they would look like a bug."""
        try:
            table = await self.fetch_table(name)
            if table is None:
                return None
            known, loads = list(self.view.table_groups(table.table_id)), self._loads
            with self._noting_removals() as removed:
                found = await self._fetch_by_key(*partitions_range(table.table_id), READ_TIMEOUT_S)
        except CatalogUnavailable as error:
            return error
        if loads != self._loads:
            return await self._refresh(name)
        for row in removed_partitions(known, found.values()):
            self._learn_absence(row_key(row), row)
        self._changed([self.view.apply(key, found[key]) for key in found if key not in removed])
        return table

    # --- writing ---

    async def write(self, rows: Sequence[RowWrite], timeout_s: float = WRITE_TIMEOUT_S) -> None:
        """Write all rows or none; afterwards the copy has them.

        Raises:
            WriteConflict: A condition did not hold; nothing was written.
            WriteOutcomeUnknown: The rows may or may not have been written.
            CatalogUnavailable: Not written.
        """
        request = Write(
            0, CATALOG_GROUP, self._client.next_request_id(), [row.action for row in rows]
        )
        loads = self._loads
        with self._noting_removals() as removed:
            await self._ask(request, timeout_s)
        if loads != self._loads:
            with suppress(CatalogUnavailable):  # the write is done, and the feed will bring it
                for write in rows:
                    await self.fetch_row(write.action.key, timeout_s)
            return
        # The answer can arrive after the feed. A row that the feed has shown as removed stays removed, and a row
        # that it has shown after a removal stays.
        self._changed(
            [
                self.view.apply(write.action.key, write.row)
                for write in rows
                if not (write.is_check or _is_over(write, removed.get(write.action.key)))
            ]
        )

    async def change(
        self,
        plan: Callable[[], Awaitable[WritePlan[_T]]],
        attempts: int,
        timeout_s: Callable[[], float] = lambda: WRITE_TIMEOUT_S,
    ) -> _T:
        """Read, decide and write, and start again when another writer got there first.

        Args:
            plan: Reads the rows that it needs, and returns the writes (possibly none) and a result. It runs once
                for each attempt. An exception from it ends the change.
            attempts: The most attempts to make.
            timeout_s: Returns the seconds that the next write may take.

        Returns:
            The result of the plan that succeeded.

        Raises:
            WriteContention: Every attempt met a conflict.
            WriteOutcomeUnknown: The last write may have taken effect, so it is not repeated.
            CatalogUnavailable: Nothing was written.
        """
        for _ in range(attempts):
            writes, result = await plan()
            try:
                if writes:
                    await self.write(writes, timeout_s())
            except WriteConflict:
                await asyncio.sleep(0)
            else:
                return result
        raise WriteContention("others are changing the same")

    # --- inside ---

    @contextmanager
    def _noting_removals(self) -> Iterator[dict[bytes, Row]]:
        """Collect the rows that the feed removes meanwhile: a late answer must not bring them back."""
        removed: dict[bytes, Row] = {}
        self._removed_meanwhile[id(removed)] = removed
        try:
            yield removed
        finally:
            del self._removed_meanwhile[id(removed)]

    async def _ask(self, request: GroupRequest, timeout_s: float) -> Answer:
        leader = not isinstance(request, Query) or request.strong
        answer = await self._client.request(request, timeout_s, leader)
        match answer:
            case Written() | Value() | Page() | FeedPage():
                return answer
            case Refused() if answer.code in _CONFLICTS:
                failed = [
                    place for place, reason in enumerate(answer.reasons) if reason.code != "None"
                ]
                raise WriteConflict(failed)
            case Refused(code="InternalServerError"):
                failure = WriteOutcomeUnknown if isinstance(request, Write) else CatalogUnavailable
                raise failure("internal error")
            case Refused():
                raise error_for_code(answer.code, answer.message)
            case OutcomeUnknown():
                raise WriteOutcomeUnknown(answer.reason)
            case Unavailable():
                raise CatalogUnavailable(answer.reason)
            case WrongPartition():
                raise CatalogUnavailable("the catalog is not where it was")
            case _:
                raise AssertionError(f"unexpected answer {type(answer).__name__}")

    async def _follow(self) -> None:
        """Load, follow the feed, and do it again whenever that ends."""
        failures = 0
        while True:
            try:
                await self._load()
                while True:
                    failures = 0
                    self._is_current = True
                    if not await self._follow_page(FEED_WAIT_MS, FEED_TIMEOUT_S):
                        self._followed_at_position = None
                        log.info("catalog feed was trimmed: loading the catalog anew")
                        break
            except CatalogUnavailable as error:
                self._is_current = False
                if failures == 0:
                    log.warning("catalog is away", extra={"reason": str(error)})
                await asyncio.sleep(BACKOFF_S[min(failures, len(BACKOFF_S) - 1)])
                failures += 1
            except Exception:
                self._is_current = False
                log.exception("catalog could not be followed")
                await asyncio.sleep(BACKOFF_S[-1])

    async def _load(self) -> None:
        """Load everything, unless the feed can go on from where it was."""
        if self._followed_at_position is not None:
            return
        # The position first: what changes while the rows are read is then read twice, never missed.
        feed = await self._ask(ReadFeed(0, CATALOG_GROUP, NOWHERE, 1, 0), READ_TIMEOUT_S)
        assert isinstance(feed, FeedPage)
        self.identity.note_change(feed.position)
        # A process is ready once it has the catalog. Tokens, backups and calls to admins then need the id.
        await self.identity.is_certain.wait()
        # What is learnt from here on is newer than that position, except for the rows of `load_from_nearest`.
        known = list(self.view.groups()) if self.is_ready else self.view.groups()
        rows = await self._fetch_by_key(*ROWS_RANGE, LOAD_TIMEOUT_S)
        before, self._recoveries = self._recoveries, feed.position >> RECOVERY_SHIFT
        if before != self._recoveries:
            self._changed(self.view.set_back(rows))
        rest = dict(rows)
        if len(rows) > SLICE_ROWS:
            # Partitions may arrive bit by bit, as from the feed. A table must not be there before its policy.
            places = [k for k, row in rows.items() if isinstance(row, NodeRow)]
            places += [k for k, row in rows.items() if isinstance(row, PartitionRow)]
            for first in range(0, len(places), SLICE_ROWS):
                some = places[first : first + SLICE_ROWS]
                self._changed([self.view.apply(key, rest.pop(key)) for key in some])
                await asyncio.sleep(0)
        self._followed_at_position = feed.position
        self._loads += 1
        kept = set(rows)
        if before == self._recoveries:
            # A partition that went and came back would have lost the position that eventual reads wait for.
            decided = {row.group for row in rows.values() if isinstance(row, PartitionRow)}
            decided.update(row.group for row in removed_partitions(known, rows.values()))
            kept.update(row_key(row) for row in self.view.groups() if row.group not in decided)
        self._changed(self.view.keep_only(kept) + [self.view.apply(*each) for each in rest.items()])
        for listener in self._load_listeners:
            listener()
        self._end_waits()
        if not self._is_ready.is_set():
            log.info("catalog loaded", extra={"rows": len(rows), "position": feed.position})
            self._is_ready.set()

    async def _follow_page(self, wait_ms: int, timeout_s: float) -> bool:
        """Apply the feed's next page, waiting for one if needed. Return False if the feed was trimmed."""
        position = self._followed_at_position
        assert position is not None
        self._client.rediscover()  # its replicas may have moved, and the old nodes do not report that
        request = ReadFeed(0, CATALOG_GROUP, position, FEED_RECORDS, wait_ms)
        page = await self._ask(request, timeout_s)
        assert isinstance(page, FeedPage)
        if position != self._followed_at_position:
            return True  # another reader was faster, and old records could bring back deleted rows
        if page.trimmed:
            return False
        for record in page.records[-1:]:
            self.identity.note_change(record.position, record.timestamp)
        self._changed([self._apply_record(record) for record in page.records])
        self._followed_at_position = max(position, page.position)
        for listener in self._page_listeners:
            listener()
        self._end_waits()
        if wait_ms and not page.records:
            # Any replica answers for the feed, also one that is cut off. A strong read leads back to the leader.
            await self._client.request(
                Get(0, CATALOG_GROUP, ROWS_RANGE[0], True), FOLLOWER_TIMEOUT_S
            )
        return True

    def _apply_record(self, record: FeedRecord) -> RowChange | None:
        try:
            if record.new is not None:
                row = read_row(decode_item(record.new))
                return None if row is None else self.view.apply(record.key, row)
            removed = None if record.old is None else read_row(decode_item(record.old))
        except BadRow as error:
            tell_unread(error)
            return self.view.apply_unreadable(record.key, is_removed=record.new is None)
        if removed is not None:
            for gone in self._removed_meanwhile.values():
                gone[record.key] = removed
        return self.view.apply_removal(record.key, removed)

    def _changed(self, found: Iterable[RowChange | None]) -> None:
        changes = [change for change in found if change is not None]
        if not changes:
            return
        self._tell_where_groups_are(changes)
        for listener in list(self._listeners):
            try:
                listener(changes)
            except Exception:
                log.exception("catalog listener failed")
        self._end_waits()

    def _end_waits(self) -> None:
        for holds, future in list(self._waits):
            if future.done():
                continue
            try:
                if holds(self.view):
                    future.set_result(None)
            except Exception as error:  # noqa: BLE001 - whoever waits gets it, nobody else
                future.set_exception(error)

    def _tell_where_groups_are(self, changes: Sequence[RowChange]) -> None:
        groups, removed = self.view.groups_affected(changes)
        groups.pop(CATALOG_GROUP, None)  # its replicas are discovered, not looked up in itself
        if groups or removed:
            self._client.update_groups(groups, removed - groups.keys())

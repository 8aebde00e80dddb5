"""The requests of a copy to the partitions that one cluster has of a table: its source, or its target."""

import asyncio
from bisect import bisect_right
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from itertools import groupby
from typing import Final, NamedTuple, TypeVar

import msgspec

from admin.control.jobs import NotYet
from admin.control.tables.backfills import is_filled
from catalog.rows import PartitionRow
from catalog.tables.table_descriptions import TableDescription
from datamodel.items.items import decode_item, item_size
from datamodel.items.key_encoding import KEYSPACE_SIZE, encode_key, table_range
from proto.wire.copy_messages import AskCopy, CopyReport
from proto.wire.feed_messages import (
    CAUSE_LOAD,
    DescribeFeed,
    FeedBatch,
    FeedDescription,
    FeedPage,
    ReadFeed,
)
from proto.wire.messages import (
    Action,
    Answer,
    Refused,
    Stats,
    StatsReply,
    Write,
    Written,
    WrongPartition,
)
from proto.wire.region_messages import NO_VERSION, AskVersions, Entry, Version, Versions
from runtime.cluster.catalog import CatalogClient
from runtime.cluster.client import ClusterClient
from runtime.cluster.groups import GroupRequest
from runtime.cluster.key_gate import key_refusal
from runtime.cluster.table_client import TableClient
from runtime.cluster.table_rules import local_index_rules

TIMEOUT_S: Final = 5.0
"""Timeout of a request. It outlasts an election between regions."""
RETRY_S: Final = (0.0, 0.05, 0.1, 0.2, 0.5, *(1.0,) * 10)
"""Pauses before a write is repeated because of a split, or of indexes that are behind."""
QUESTIONS_AT_ONCE: Final = 256
"""Maximum requests under way that have small answers. Clients wait while all partitions are asked."""
WRITES_AT_ONCE: Final = 32
PAGE_ITEMS: Final = 1_000
PAGE_BYTES: Final = 512 << 10
"""A page of this size takes the admin some ten milliseconds to decode."""
WRITE_ACTIONS_MAX: Final = 50
WRITE_BYTES_MAX: Final = 64 << 10
"""A write is one step of its leader's scheduler. Without clients, many share a log entry."""
ROUND_WRITES_AT_ONCE: Final = 256
"""Maximum concurrent writes of a round that catches up: all of them, since a round trip may be long."""

_AnswerT = TypeVar("_AnswerT", bound=Answer)


@dataclass(frozen=True, slots=True)
class Cluster:
    """One of the two clusters that a region's admin reaches. `name` is its region, or says that it has none."""

    name: str
    client: ClusterClient
    catalog: CatalogClient


class ScannedItem(NamedTuple):
    """An item, with its key without the keyspace."""

    key: bytes
    body: bytes
    size: int


class Side:
    """One cluster's partitions of a table. A method raises `NotYet` if a partition does not answer."""

    def __init__(self, cluster: Cluster, table: TableDescription, name: str) -> None:
        """Create the side of a row. Only what never changes in a conversion is used of it.

        `name` is the table's name for its users. The row of a hidden copy has another.
        """
        self.name = name
        self._subject = f"{'the new copy of ' * table.is_loading}table {name} in {cluster.name}"
        self._cluster = cluster
        self._table = table
        self.keyspace, self._end = table_range(table.table_id)
        self.secret = table.key_schema.secret
        self.is_replica = table.replication is not None
        self._local_indexes = local_index_rules(table)
        self._by_key = TableClient(
            cluster.catalog, cluster.client, table, lambda why: NotYet(f"{self._subject}: {why}")
        )

    async def refresh(self) -> None:
        """Read the table's partitions from the catalog."""
        await self._cluster.catalog.refresh_table(self._table.name)

    async def _rows(self, index: int = 0) -> Sequence[PartitionRow]:
        view, table_id = self._cluster.catalog.view, self._table.table_id
        if refusal := key_refusal(view, table_id):
            raise NotYet(refusal)
        if not view.has_whole(table_id, index):
            await self.refresh()
        if not view.has_whole(table_id, index):
            raise NotYet(f"not all partitions of {self._subject} are known yet")
        return view.partitions(table_id, index).rows

    def _expect(self, kind: type[_AnswerT], group: int, answer: Answer) -> _AnswerT:
        if isinstance(answer, kind):
            return answer
        partition = f"partition {group} of {self._subject}"
        if isinstance(answer, Refused):
            raise NotYet(f"{partition} refuses: {answer.message}")
        if isinstance(answer, WrongPartition):
            raise NotYet(f"{partition} is moving")
        effect = (
            "Requests do not use that copy yet"
            if self._table.is_loading
            else "Requests for its items may fail"
        )
        raise NotYet(f"{partition} does not answer. {effect}; run `quorate status` there")

    async def _ask_all(self, requests: Iterable[GroupRequest], at_once: int) -> list[Answer]:
        slots = asyncio.Semaphore(at_once)

        async def ask(request: GroupRequest) -> Answer:
            async with slots:
                return await self._cluster.client.request(request, TIMEOUT_S)

        return await asyncio.gather(*map(ask, requests))

    # --- where the partitions stand ---

    async def recoveries(self) -> int:
        """Return the highest count of recoveries in the sequence numbers of the table's shards."""
        groups = [row.group for row in await self._rows()]
        answers = await self._ask_all((DescribeFeed(0, g) for g in groups), QUESTIONS_AT_ONCE)
        feeds = (self._expect(FeedDescription, *each) for each in zip(groups, answers, strict=True))
        return max((shard.recoveries for feed in feeds for shard in feed.shards), default=0)

    async def survey(
        self, question: Callable[[int], AskCopy] = lambda group: AskCopy(0, group)
    ) -> dict[int, CopyReport]:
        """Return the report of each partition, by group.

        Each partition names its children, so none is missed of which the catalog does not know yet.
        """
        reports: dict[int, CopyReport] = {}
        groups = [row.group for row in await self._rows()]
        while groups:
            answers = await self._ask_all(map(question, groups), QUESTIONS_AT_ONCE)
            for group, answer in zip(groups, answers, strict=True):
                reports[group] = self._expect(CopyReport, group, answer)
            children = [(group, child) for group in groups for child in reports[group].children]
            groups = []
            for parent, child in children:
                if child.group not in reports:
                    self._cluster.catalog.handle_child(parent, child)
                    groups.append(child.group)
        return reports

    async def are_backfills_done(self, groups: Sequence[int]) -> bool:
        """Return whether the indexes that came after the table's items have what was in these partitions."""
        for index in self._table.global_indexes:
            if index.is_added:
                asked = [Stats(0, row.group) for row in await self._rows(index.number)]
                answers = await self._ask_all(asked, QUESTIONS_AT_ONCE)
                for request, answer in zip(asked, answers, strict=True):
                    if not is_filled(self._expect(StatsReply, request.group, answer), groups):
                        return False
        return True

    # --- reading ---

    async def read_feed(self, group: int, position: int) -> FeedPage:
        """Return a page of a partition's changes behind a position."""
        request = ReadFeed(0, group, position, PAGE_ITEMS, 0)
        return self._expect(FeedPage, group, await self._cluster.client.request(request, TIMEOUT_S))

    async def scan(self, start: bytes) -> tuple[list[ScannedItem], bytes | None]:
        """Return a page of the items from a key on, as they are now, and the next page's key; None at the end."""
        bodies, at, end = await self._by_key.page(
            self.keyspace + start, self._end, PAGE_BYTES, PAGE_ITEMS, passes_fence=True
        )
        return list(map(self._scanned, bodies)), at[KEYSPACE_SIZE:] if at < end else None

    def _scanned(self, body: bytes) -> ScannedItem:
        item = decode_item(body)
        key = encode_key(self._table.table_id, self._table.key_schema, item)
        return ScannedItem(key[KEYSPACE_SIZE:], body, item_size(item))

    def key_of(self, body: bytes) -> bytes:
        """Return the key, without the keyspace, of an item or of its key attributes."""
        return self._scanned(body).key

    async def scan_entries(self, start: bytes) -> tuple[list[Entry], bytes | None]:
        """As `scan`, but return items and tombstones with their versions, under whole keys."""
        page = await self._ask_entries(self.keyspace + start, ())
        return page.entries, None if page.upto == self._end else page.upto[KEYSPACE_SIZE:]

    async def read_entries(self, keys: Iterable[bytes]) -> list[Entry]:
        """Return the items and tombstones that are under these keys now. The result has whole keys."""
        slots = asyncio.Semaphore(WRITES_AT_ONCE)
        entries: list[Entry] = []

        async def read(left: list[bytes]) -> None:
            async with slots:
                while left:
                    page = await self._ask_entries(left[0], left[:PAGE_ITEMS])
                    entries.extend(page.entries)
                    del left[: page.count]

        starts = [row.start for row in await self._rows()]
        whole = sorted(self.keyspace + key for key in keys)
        parts = (list(part) for _, part in groupby(whole, partial(bisect_right, starts)))
        for failure in await asyncio.gather(*map(read, parts), return_exceptions=True):
            if failure is not None:
                raise failure
        return entries

    async def _ask_entries(self, first: bytes, keys: Sequence[bytes]) -> Versions:
        """Ask the partition that has a key for a page from there on, or for those of some keys that it has."""

        def request(row: PartitionRow) -> AskVersions:
            owned = list(filter(row.owns, keys))
            return AskVersions(
                0, row.group, first, row.end, PAGE_ITEMS, keys=owned, is_for_copy=True
            )

        page, _ = await self._by_key.ask(first, request, Versions)
        return page

    # --- writing ---

    async def write(
        self,
        actions: Sequence[Action],
        batch: FeedBatch,
        versions: Mapping[bytes, Version] | None = None,
        *,
        catches_up: bool = False,
    ) -> None:
        """Write one round's actions, and return when all of them are done. `versions` are by the actions' keys.

        Unless the round `catches_up` with clients' writes, it gives way to clients.
        """
        left = sorted(actions, key=lambda action: action.key)
        for pause_s in RETRY_S:
            writes = list(self._writes(await self._rows(), left, batch))
            if versions is not None:
                writes = [_with_versions(each, versions) for each in writes]
            if catches_up:
                writes = [msgspec.structs.replace(each, catches_up=True) for each in writes]
            failed = await self._send(
                writes, pause_s, ROUND_WRITES_AT_ONCE if catches_up else WRITES_AT_ONCE
            )
            if not failed:
                return
            left = [action for write in failed for action in write.actions]
        raise NotYet(f"{self._subject} does not take the items, or its indexes cannot keep up")

    async def write_to_all(self, batch: FeedBatch) -> None:
        """Let every partition take a round without actions. None takes a write of an earlier round after that."""
        for pause_s in RETRY_S:
            # With its `end`, a batch is refused by a partition that has a child of which we do not know.
            writes = [
                self._write(row.group, [], msgspec.structs.replace(batch, end=row.end))
                for row in await self._rows()
            ]
            if not await self._send(writes, pause_s, QUESTIONS_AT_ONCE):
                return
        raise NotYet(f"the partitions of {self._subject} keep moving")

    async def _send(
        self, writes: Sequence[Write], pause_s: float, at_once: int = WRITES_AT_ONCE
    ) -> list[Write]:
        """Send writes, and return those that should be repeated, after a pause."""
        failed, has_moved = [], False
        for write, answer in zip(writes, await self._ask_all(writes, at_once), strict=True):
            has_moved |= isinstance(answer, WrongPartition)
            if isinstance(answer, WrongPartition) or _is_slowed(answer):
                failed.append(write)
            else:
                self._expect(Written, write.group, answer)
        if failed:
            await asyncio.sleep(pause_s)
        if has_moved:
            await self.refresh()
        return failed

    def _write(self, group: int, actions: list[Action], batch: FeedBatch) -> Write:
        return Write(0, group, b"", actions, 0, self._local_indexes, CAUSE_LOAD, batch)

    def _writes(
        self, rows: Sequence[PartitionRow], actions: Sequence[Action], batch: FeedBatch
    ) -> Iterator[Write]:
        """Divide actions, which are in the order of their keys, into writes for the partitions."""
        at = size = 0
        taken: list[Action] = []
        for action in actions:
            is_full = len(taken) >= WRITE_ACTIONS_MAX or size >= WRITE_BYTES_MAX
            if taken and (is_full or action.key >= rows[at].end):
                yield self._write(rows[at].group, taken, batch)
                taken, size = [], 0
            while action.key >= rows[at].end:
                at += 1
            taken.append(action)
            size += len(action.key) + len(action.body)
        if taken:
            yield self._write(rows[at].group, taken, batch)


def _with_versions(write: Write, versions: Mapping[bytes, Version]) -> Write:
    own = [versions.get(action.key, NO_VERSION) for action in write.actions]
    return msgspec.structs.replace(write, versions=own)


def _is_slowed(answer: Answer) -> bool:
    """Return whether a partition refuses a write because an index is too far behind."""
    return isinstance(answer, Refused) and answer.code == "ProvisionedThroughputExceededException"

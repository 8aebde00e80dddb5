"""Writing many items for a job, and the life of a new table that a job fills before clients see it.

Such a table is CREATING and `is_loading`. Its partitions take the job's puts only under rules that say so, and
newer rules come before it is ACTIVE. So a put that is late, or that an earlier admin still sends, cannot undo a
client's write.

A table that clients use has no such fence. There a put that got no verdict is sent again under the same request
id, so that the partition recognises a late copy. A job that cannot send it again waits for `LATE_S`.
"""

import asyncio
from bisect import bisect_right
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Final, TypeAlias

from admin.control.backups.key_ranges import ALL_KEYS, KeyRange, next_range
from admin.control.backups.sorting import Sorter, in_thread
from admin.control.jobs import NotYet, Waits
from admin.control.tables.partitions import PartitionLifecycle
from admin.control.tables.table_jobs import wanted_partitions
from catalog.job_kinds import DELETE_TABLE, Step
from catalog.rows import JobRow, PartitionRow
from catalog.tables.table_descriptions import CREATE_PARTITIONS_MAX, TableDescription
from datamodel.items.key_encoding import KEYSPACE_SIZE, table_range
from proto.wire.feed_messages import CAUSE_CLIENT, CAUSE_LOAD, Cause
from proto.wire.messages import (
    DELETE,
    PUT,
    RESULTS_FORGOTTEN,
    Action,
    Answer,
    OutcomeUnknown,
    Reason,
    Refused,
    Stats,
    StatsReply,
    Write,
    Written,
    WrongPartition,
)
from runtime.archive.formats import ArchivedItem
from runtime.cluster.catalog import CatalogClient, CatalogUnavailable, RowWrite, insert, update
from runtime.cluster.client import ClusterClient
from runtime.cluster.key_gate import key_refusal
from runtime.cluster.table_rules import local_index_rules

WRITE_ACTIONS_MAX: Final = 50
LOAD_ACTIONS_MAX: Final = 125
"""Maximum puts of one write into a new table without indexes. Its leader does not evaluate each."""
WRITE_BYTES_MAX: Final = 64 << 10
"""A write is one step of its leader's scheduler. Without clients, many share a log entry."""
WRITE_OLD_ITEMS_MAX: Final = 16
"""Maximum actions of one write that return the item if their condition fails. The answer must fit a frame."""
WRITES_AT_ONCE: Final = 16
"""Maximum concurrent writes of one call."""
FURTHER_RANGES_MAX: Final = 3
"""Maximum ranges that all jobs together write beside the one that each may. Each has two pages in memory, and what
its reader sorts.
"""
SINGLE_WRITES_AT_ONCE: Final = 64
"""Maximum concurrent writes of one call when each action is a write of its own."""
WRITE_TIMEOUT_S: Final = 5.0
STATS_TIMEOUT_S: Final = 3.0
RETRY_S: Final = (0.0, 0.05, 0.1, 0.2, 0.5, *(1.0,) * 10)
"""Pauses before each retry. After the last one the job's step fails, and is repeated."""
LATE_S: Final = 10.0
"""The longest that a copy of a write is assumed to be in transit: as long as partitions remember request ids."""

Unsettled: TypeAlias = dict[bytes, bytes]
"""The request id under which a copy of an action may still arrive, by the key of the action."""

_DONE: Final = Reason("None")
_TRY_AGAIN: Final = (
    "ProvisionedThroughputExceededException",
    "TransactionConflictException",
    "InternalServerError",
)


class Loads:
    """Prepares tables for jobs and writes their items. Every call may be repeated."""

    def __init__(
        self,
        catalog: CatalogClient,
        client: ClusterClient,
        partitions: PartitionLifecycle,
        wall_clock: Callable[[], float],
        on_demand_partitions: int,
        split_bytes: int,
    ) -> None:
        """Create the loader.

        Args:
            catalog: The desired state.
            client: Reaches the partitions.
            partitions: Places and opens them.
            wall_clock: Unix seconds.
            on_demand_partitions: The minimum number of partitions of a new on-demand table.
            split_bytes: At which size a partition is split; 0: never. New ones get half of that.
        """
        self._catalog = catalog
        self._client = client
        self._partitions = partitions
        self._wall_clock = wall_clock
        self._on_demand = on_demand_partitions
        self._split_bytes = split_bytes
        self._further_ranges = 0

    # --- a new table ---

    async def prepare(self, job: JobRow, table: TableDescription, size_bytes: int) -> JobRow:
        """Do a job's `Step.PLACE` or `Step.OPEN` for items of about this size; `Step.FILL` follows them."""
        if job.step == Step.PLACE:
            counts = wanted_partitions(table, self._on_demand)
            if self._split_bytes:
                needed = min(-(-2 * size_bytes // self._split_bytes), CREATE_PARTITIONS_MAX)
                counts[0] = max(counts[0], needed)
            return await self._partitions.place_next(job, table, counts, Step.OPEN)
        rows = await self._catalog.fetch_partitions(table.table_id)
        await self._partitions.open(job, rows, size_bytes)
        following = replace(job, step=Step.FILL, version=job.version + 1)
        await self._catalog.write([update(following)])
        return following

    async def bounds(self, table: TableDescription) -> list[bytes]:
        """Return the key at which each partition of a table begins. Raises `NotYet`."""
        return [row.start[KEYSPACE_SIZE:] for row in await self._rows(table)]

    async def fill_ranges(
        self,
        table: TableDescription,
        ranges: Sequence[KeyRange],
        fill: Callable[[KeyRange], Coroutine[None, None, None]],
    ) -> None:
        """Call `fill` for each range, for several at once. The first that raises ends the others."""
        rows, prefix = await self._rows(table), table_range(table.table_id)[0]
        starts = [row.start for row in rows]
        waiting = {
            number: rows[bisect_right(starts, prefix + each.start) - 1]
            for number, each in enumerate(ranges)
        }
        running: dict[asyncio.Task[None], PartitionRow] = {}
        try:
            while waiting or running:
                number = next_range(waiting, running.values())
                if number is not None and (
                    not running or self._further_ranges < FURTHER_RANGES_MAX
                ):
                    self._further_ranges += bool(running)
                    running[asyncio.create_task(fill(ranges[number]))] = waiting.pop(number)
                    continue
                await asyncio.wait(running, return_when=asyncio.FIRST_COMPLETED)
                for task in [task for task in running if task.done()]:
                    del running[task]
                    self._further_ranges -= bool(running)
                    task.result()
        except (Exception, asyncio.CancelledError):
            self._further_ranges -= max(len(running) - 1, 0)
            for task in running:
                task.cancel()
            await asyncio.gather(*running, return_exceptions=True)
            raise

    async def fill_sorted(self, table: TableDescription, sorter: Sorter) -> None:
        """Put all items of a sorter, into several partitions at once. Raises as `put`."""
        ranges = ALL_KEYS.cut(await self.bounds(table))
        pages = dict(zip(ranges, await asyncio.to_thread(sorter.pages, ranges), strict=True))
        await self.fill_ranges(
            table, ranges, lambda each: self.fill(table, in_thread(pages.pop(each)))
        )

    async def fill(
        self,
        table: TableDescription,
        pages: AsyncIterator[list[ArchivedItem]],
        on_written: Callable[[list[ArchivedItem]], Awaitable[None]] | None = None,
    ) -> None:
        """Put one page after the other, each while the next is read. Raises as `put`."""
        page = await anext(pages, None)
        while page is not None:
            writing = asyncio.create_task(self.put(table, page))
            try:
                following = await anext(pages, None)
            except (Exception, asyncio.CancelledError):
                writing.cancel()
                await asyncio.gather(writing, return_exceptions=True)
                raise
            await writing
            if on_written is not None:
                await on_written(page)
            page = following

    async def put(self, table: TableDescription, items: Sequence[ArchivedItem]) -> None:
        """Write valid items with distinct keys. An index does without those whose values cannot be its keys.

        Items cost far less if they come in the order of keys, call after call.

        Raises:
            NotYet: Some may not be written.
        """
        prefix = table_range(table.table_id)[0]
        actions = [Action(PUT, prefix + item.key, item.body, item.size) for item in items]
        for reason in await self.write(table, actions, CAUSE_LOAD, {}):
            if reason is not _DONE:
                raise NotYet(reason.message)

    async def delete(self, table: TableDescription, items: Sequence[ArchivedItem]) -> None:
        """Delete items with distinct keys, after `settle`. Raises as `put`."""
        prefix = table_range(table.table_id)[0]
        actions = [Action(DELETE, prefix + item.key, b"{}") for item in items]
        for reason in await self.write(table, actions, CAUSE_CLIENT, {}):
            if reason is not _DONE:
                raise NotYet(reason.message)

    async def check_table(self, table: TableDescription) -> None:
        """Raise `NotYet` if the table was deleted. A job that only reads would not notice that for minutes."""
        with suppress(CatalogUnavailable):
            found = await self._catalog.fetch_table(table.name)
            if found is None or (found.table_id, found.status) != (table.table_id, "CREATING"):
                raise NotYet("the table is gone")

    async def settle(self, table: TableDescription) -> list[RowWrite]:
        """End the filling; returns the writes that let the table be ACTIVE.

        Raises:
            Waits: An index lacks items yet.
            NotYet: A partition does not answer.
        """
        if table.is_loading:
            table = replace(
                table,
                is_loading=False,
                rules_version=table.rules_version + 1,
                version=table.version + 1,
            )
            await self._catalog.write([update(table)])
        await self._partitions.configure(table)
        if table.global_indexes:
            stats = await self._stats(table)
            if any(each.indexed < each.feed_position for each in stats):
                raise Waits("indexes are being filled")
        indexes = tuple(replace(index, status="ACTIVE") for index in table.global_indexes)
        return [update(replace(table, global_indexes=indexes).with_status("ACTIVE"))]

    def abandon(self, table: TableDescription) -> list[RowWrite]:
        """The writes that delete a table which cannot be filled."""
        now_ms = int(self._wall_clock() * 1000)
        job = DELETE_TABLE.new((table.table_id,), table.name, table.table_id, now_ms)
        return [update(table.with_status("DELETING")), insert(job)]

    async def measure(self, table: TableDescription) -> tuple[int, int]:
        """Count and bytes of the table's items, exactly. Raises `NotYet` if a partition does not answer."""
        stats = await self._stats(table)
        return sum(each.item_count for each in stats), sum(each.size_bytes for each in stats)

    async def _stats(self, table: TableDescription) -> list[StatsReply]:
        rows = await self._catalog.fetch_partitions(table.table_id)
        groups = [row.group for row in rows if not row.index]
        answers = await asyncio.gather(
            *(self._client.request(Stats(0, group), STATS_TIMEOUT_S) for group in groups)
        )
        stats = [answer for answer in answers if isinstance(answer, StatsReply)]
        if len(stats) < len(groups):
            raise NotYet("a partition does not answer")
        return stats

    # --- any table ---

    async def write(
        self, table: TableDescription, actions: Sequence[Action], cause: Cause, unsettled: Unsettled
    ) -> list[Reason]:
        """Apply independent actions with distinct keys. An action may be applied twice.

        Args:
            table: The table to write to.
            actions: The actions to apply.
            cause: The cause that the writes carry.
            unsettled: Updated in place. Pass the same one when repeating a call that has raised.

        Returns:
            A reason for each, with the code "None" if it was done. No late copy does any of them after that.

        Raises:
            NotYet: Some may not be done: partitions do not answer, or the table is gone or locked.
        """
        reasons = [_DONE] * len(actions)
        left = list(range(len(actions)))
        rules = local_index_rules(table)
        # Beside local indexes several actions are done together or not at all. Only a load never fails.
        is_single = bool(rules) and cause != CAUSE_LOAD
        count_max = 1 if is_single else WRITE_ACTIONS_MAX
        if cause == CAUSE_LOAD and not rules and not table.global_indexes:
            count_max = LOAD_ACTIONS_MAX
        slots = asyncio.Semaphore(SINGLE_WRITES_AT_ONCE if is_single else WRITES_AT_ONCE)

        async def send(group: int, places: list[int]) -> Answer:
            each = cause != CAUSE_LOAD and not is_single
            chosen = [actions[place] for place in places]
            earlier = unsettled.get(chosen[0].key)
            async with slots:
                request_id = earlier or self._client.next_request_id()
                write = Write(
                    0,
                    group,
                    request_id,
                    chosen,
                    0,
                    rules,
                    cause,
                    each=each,
                    is_repeated=bool(earlier),
                )
                answer = await self._client.request(write, WRITE_TIMEOUT_S)
            if not _is_settled(answer):
                unsettled.update((action.key, request_id) for action in chosen)
            elif earlier:
                for action in chosen:
                    del unsettled[action.key]
            return answer

        is_known = self._catalog.view.has_whole(table.table_id)
        for pause_s in RETRY_S:
            if refusal := key_refusal(self._catalog.view, table.table_id):
                raise Waits(refusal)
            if not is_known:
                await self._refresh(table)
            batches = list(self._batches(table, actions, left, unsettled, count_max))
            answers = await asyncio.gather(*(send(*batch) for batch in batches))
            left = []
            for (_, places), answer in zip(batches, answers, strict=True):
                if isinstance(answer, Written) and not answer.reasons:
                    continue
                for place, reason in zip(places, _reasons(answer, len(places)), strict=True):
                    if reason is None or reason.code in _TRY_AGAIN:
                        left.append(place)
                    elif reason.code != _DONE.code:
                        reasons[place] = reason
            if not left:
                return reasons
            left.sort()  # in the same order, what fitted into one write does so again
            is_known = not any(isinstance(answer, WrongPartition) for answer in answers)
            await asyncio.sleep(pause_s)
        raise NotYet(f"{len(left)} items are not taken")

    async def wait_out(self) -> None:
        """Return when the writes that were given up before this call can no longer arrive."""
        await asyncio.sleep(LATE_S)

    async def _rows(self, table: TableDescription) -> Sequence[PartitionRow]:
        if not self._catalog.view.has_whole(table.table_id):
            await self._refresh(table)
        return self._known_rows(table)

    def _known_rows(self, table: TableDescription) -> Sequence[PartitionRow]:
        view = self._catalog.view
        if not view.has_whole(table.table_id):
            raise NotYet("the table's partitions are not all known")
        return view.partitions(table.table_id).rows

    async def _refresh(self, table: TableDescription) -> None:
        found = await self._catalog.refresh_table(table.name)
        if found is None or found.table_id != table.table_id or found.status == "DELETING":
            raise NotYet("the table is gone")

    def _batches(
        self,
        table: TableDescription,
        actions: Sequence[Action],
        places: list[int],
        unsettled: Unsettled,
        count_max: int,
    ) -> Iterator[tuple[int, list[int]]]:
        """Yield a group and the indexes of the actions for each write.

        What was sent under one unsettled id stays together and apart from the rest, save where a split divides it.
        """
        rows = self._known_rows(table)
        starts = [row.start for row in rows]
        by_partition: dict[tuple[int, bytes | None], list[int]] = {}
        for place in places:
            key = actions[place].key
            at = bisect_right(starts, key) - 1
            by_partition.setdefault((at, unsettled.get(key)), []).append(place)
        for (at, _), chosen in by_partition.items():
            batch: list[int] = []
            size = old_items = 0
            for place in chosen:
                batch.append(place)
                size += len(actions[place].body)
                old_items += actions[place].return_on_failure
                if (
                    len(batch) >= count_max
                    or size >= WRITE_BYTES_MAX
                    or old_items >= WRITE_OLD_ITEMS_MAX
                ):
                    yield rows[at].group, batch
                    batch, size, old_items = [], 0, 0
            if batch:
                yield rows[at].group, batch


def _is_settled(answer: Answer) -> bool:
    """Whether the request id has had its outcome, so that a further attempt needs another."""
    if isinstance(answer, OutcomeUnknown):
        return answer.reason == RESULTS_FORGOTTEN
    return isinstance(answer, Written | Refused)


def _reasons(answer: Answer, count: int) -> Sequence[Reason | None]:
    """Return the outcome of each action of a write; None where it is unknown."""
    if isinstance(answer, Written):
        return answer.reasons or [_DONE] * count
    if isinstance(answer, Refused):
        return answer.reasons or [Reason(answer.code, answer.message)] * count
    return [None] * count

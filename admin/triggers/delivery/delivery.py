"""Runs one trigger: starts a reader for each partition of its table, and stores the readers' checkpoints.

A delivery goes through three phases:

1. `load` reads the stored checkpoints. A new trigger first stores where it begins, with `choose_origin`.
2. If the target wants a snapshot, all items of the table are sent.
3. The readers run until the owner cancels the delivery.

A checkpoint is stored only after the calls that it covers. So a crash can repeat changes, but never lose one.
"""

import asyncio
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from dataclasses import replace
from functools import partial
from math import inf
from typing import Final

from msgspec import Raw, msgpack

from admin.triggers.context import TriggerError
from admin.triggers.delivery.lane import BACKOFF_S, Lane, Progress
from admin.triggers.delivery.order import nearest_ancestors
from admin.triggers.delivery.reader import Reader
from admin.triggers.delivery.sender import Sender
from admin.triggers.delivery.target import SNAPSHOT_GROUP
from admin.triggers.waiting import Waiters
from datamodel.catalog.rows import PartitionRow, StreamRow
from datamodel.catalog.strong_tables.streams import is_deleted_replica
from datamodel.catalog.tables.system_tables import TRIGGERS_TABLE
from datamodel.catalog.triggers.rows import STREAM_ENDED, MappingRow, TriggerRow, TriggerState
from runtime.history.table import HistoryUnavailable
from runtime.triggers.store import Checkpoint, Snapshot

STORE_S: Final = 0.25
"""The pause between two writes of checkpoints.

A crash repeats what was sent since the last write. A shorter pause would repeat less, but each write is a
replicated one. An idle trigger writes nothing.
"""
STORED_STATE_BYTES_MAX: Final = 384 << 10
"""The largest state of a tumbling window that is stored, so that a checkpoint fits into an item of 400 KB.

While the state is larger, the previous checkpoint stays, and the next admin builds the state again from there.
"""


def _series(conversions: int) -> str:
    """Return the name of a mapping's checkpoints in the stream that it reads after so many conversions.

    Each stream needs its own, because the same group and position mean another record in the next one.
    """
    return f"conversion-{conversions}" if conversions else ""


class Delivery:
    """The work of one trigger under one set of settings. A change of the trigger starts a new delivery."""

    def __init__(self, row: TriggerRow, sender: Sender, versions: Iterator[int]) -> None:
        """Create a delivery.

        `versions` yields the version of each write of checkpoints. They exceed those of all earlier owners, so a
        late write of such an owner has no effect.
        """
        self.sender = sender
        self.row, self._versions, self._context = row, versions, sender.context
        self._topic = f"positions#{row.id}"
        self._conversions = row.conversions if isinstance(row, MappingRow) else 0
        self._stored: dict[int, Checkpoint] = {}
        self._of_earlier_streams: list[Checkpoint] = []
        self._readers: dict[int, Reader] = {}
        self._reading: dict[int, asyncio.Task[None]] = {}
        self._ancestors: dict[int, int] = {}
        self._stored_in = self._position_partitions()
        self._snapshot = Snapshot(b"" if sender.target.has_snapshot else None)
        # The snapshot is sent through a lane of its own, so that it is retried like any batch.
        self._copied = Progress(
            SNAPSHOT_GROUP, Waiters(sender.context.wall_clock), lambda: None, "snapshot"
        )
        self._copier = Lane(sender, self._copied)
        self._has_changed = asyncio.Event()
        self._storing = asyncio.Lock()
        self._problem = self._copy_problem = ""

    async def choose_origin(self) -> str:
        """Store the positions at which a new trigger begins, and return the name under which they are stored.

        Each call uses a new name, and only the one that the owner then writes into the `TriggerState` counts. So an
        attempt that was interrupted, or one of an earlier owner, cannot move the beginning.
        """
        name = self._context.new_id()
        # The stream that a mapping has followed into is read whole, wherever the mapping once began.
        is_latest = (
            self.sender.target.settings.StartingPosition == "LATEST" and not self._conversions
        )
        origin = await self.sender.feeds.origin(is_latest=is_latest)
        await self._context.store.put(
            self._topic, {f"{name}#{group}": each for group, each in origin.items()}
        )
        return name

    async def load(self, origin: str) -> None:
        """Read the stored checkpoints. A partition that has none yet begins at its position in the named origin."""
        found = await self._context.store.get(self._topic, Raw)

        def checkpoints(wanted: str) -> Iterator[tuple[int, Checkpoint]]:
            for key, value in found.items():
                name, _, group = key.rpartition("#")
                if name == wanted and group.isdigit():
                    yield int(group), msgpack.decode(value, type=Checkpoint)

        # The origin's checkpoints are read first, so that the later ones replace them.
        for wanted in (origin, _series(self._conversions)):
            self._stored.update(checkpoints(wanted))
        self._of_earlier_streams = [
            each for number in range(self._conversions) for _, each in checkpoints(_series(number))
        ]
        if "snapshot" in found:
            self._snapshot = msgpack.decode(found["snapshot"], type=Snapshot)
            self._copied.delivered, self._copied.given_up = (
                self._snapshot.delivered,
                self._snapshot.given_up,
            )

    async def run(self) -> None:
        """Deliver until cancelled."""
        await self._copy_table()
        catalog = self._context.catalog
        with ExitStack() as watching:
            # The region's catalog also has the partitions of the table of checkpoints.
            for each in dict.fromkeys((catalog, self.sender.feeds.source.catalog)):
                watching.callback(each.watch(PartitionRow, lambda *_: self._has_changed.set()))
            watching.callback(catalog.watch(StreamRow, lambda *_: self.notify()))
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(self._follow(tasks))

    async def _follow(self, tasks: asyncio.TaskGroup) -> None:
        """Follow the table's partitions and store checkpoints, whenever one of them has changed."""
        while True:
            self._has_changed.clear()
            self._match_partitions(tasks)
            with suppress(HistoryUnavailable):
                await self.store()
            await asyncio.sleep(STORE_S)
            await self._has_changed.wait()

    def _match_partitions(self, tasks: asyncio.TaskGroup) -> None:
        """Start a reader for each new partition, and end those of partitions that a recovery has removed."""
        partitions = self.sender.feeds.partitions()
        self._ancestors = nearest_ancestors(partitions)
        for group in sorted(self._readers.keys() - {row.group for row in partitions}):
            self._reading.pop(group).cancel()
            if (stored := self._readers.pop(group).stored) is not None:
                self._stored[group] = stored
        for group in (row.group for row in partitions if row.group not in self._readers):
            self._readers[group] = reader = Reader(
                self.sender,
                group,
                self._stored.get(group),
                partial(self._parent_of, group),
                self._has_stream_ended,
                self._has_changed.set,
            )
            self._reading[group] = tasks.create_task(reader.run())

    def _parent_of(self, group: int) -> Reader | None:
        return self._readers[self._ancestors[group]] if group in self._ancestors else None

    def _has_stream_ended(self) -> bool:
        view, source = self._context.view, self.sender.feeds.source
        if (label := self.sender.target.label) is not None:
            stream = view.streams.get((self.row.table_id, label))
        elif is_deleted_replica(view.tables_by_id.get(self.row.table_id)):
            stream = source.catalog.view.streams.get((source.table_id, source.label or ""))
        else:
            return False  # the changes for any other destination have no end
        return stream is None or stream.status in ("DISABLING", "DISABLED")

    @property
    def is_finished(self) -> bool:
        """Whether the stream has ended, and all of it was sent. A split's child may have no reader yet."""
        source = self.sender.feeds.source
        return source.catalog.view.has_whole(source.table_id) and all(
            row.group in self._readers and self._readers[row.group].is_finished
            for row in self.sender.feeds.partitions()
        )

    def _position_partitions(self) -> list[tuple[int, int]]:
        """Return the group and the epoch of each partition of the system table that holds the checkpoints.

        `quorate recover` changes these, so a difference means that stored checkpoints may be lost.
        """
        view = self._context.view
        table = view.tables.get(TRIGGERS_TABLE)
        rows = () if table is None else view.partitions(table.table_id).rows
        return [(row.group, row.epoch) for row in rows]

    async def store(self) -> None:
        """Store the checkpoints that have changed. Raises `HistoryUnavailable`.

        If `quorate recover` may have lost some, all are stored again. Otherwise a parent's checkpoint could stay
        behind its child's, and the next admin would send old changes after newer ones.
        """
        async with self._storing:
            stored_in = self._position_partitions()
            may_be_lost = stored_in != self._stored_in
            changed = {
                group: now
                for group, reader in self._readers.items()
                if (now := reader.checkpoint()) is not None
                and (now != reader.stored or may_be_lost)
                and (now.window is None or len(now.window.state) <= STORED_STATE_BYTES_MAX)
            }
            try:
                series = _series(self._conversions)
                values: dict[str, object] = {
                    f"{series}#{group}".lstrip("#"): each for group, each in changed.items()
                }
                if may_be_lost and self.sender.target.has_snapshot:
                    values["snapshot"] = self._snapshot
                await self._context.store.put(self._topic, values, next(self._versions))
            except HistoryUnavailable as error:
                self._problem = f"Positions cannot be stored: {error}"
                self._has_changed.set()
                raise
            self._problem, self._stored_in = "", stored_in
            for group in changed.keys() & self._readers.keys():
                self._readers[group].stored = changed[group]
            # The readers of children wait for their parents' stored checkpoints.
            self.notify()

    async def _copy_table(self) -> None:
        """Send what is left of the snapshot, page by page.

        The pages are read at different times. But all changes since the origin follow, so the target ends up with
        each item as the table has it.
        """
        target, copied = self.sender.target, self._copied
        while (start := self._snapshot.next_key) is not None:
            try:
                records, following = await self.sender.feeds.items(start, target.settings.BatchSize)
                for change in filter(
                    None, (target.encode(each, SNAPSHOT_GROUP, 0) for each in records)
                ):
                    self._copier.add(change)
                self._copy_problem = ""
                if self._copier.changes:
                    await self._copier.deliver(len(self._copier.changes))
                snapshot = Snapshot(following, copied.delivered, copied.given_up)
                await self._context.store.put(
                    self._topic, {"snapshot": snapshot}, next(self._versions)
                )
                self._snapshot = snapshot
            except (TriggerError, HistoryUnavailable) as error:
                self._copy_problem = self.sender.note_failure(error)
                await copied.waiters.until(at_s=self._context.wall_clock() + BACKOFF_S)

    def notify(self) -> None:
        """Have all tasks of the delivery check again what they wait for: the clock, the lease, or one another."""
        for waiters in (
            self.sender.waiters,
            self._copied.waiters,
            *(r.waiters for r in self._readers.values()),
        ):
            waiters.notify()

    async def is_at_rest(self) -> bool:
        """Return whether nothing more can be done now for the changes so far. Raises `HistoryUnavailable`.

        A delivery that waits for a retry is at rest too.
        """
        try:
            ends = {
                group: feed.position
                for group, feed in (await self.sender.feeds.describe_all()).items()
            }
        except TriggerError:
            ends = dict.fromkeys(self._readers, 0)
        calls = self.sender.calls
        is_at_rest = self._is_at_rest(ends)
        # Storing can wake the reader of a child partition, so the check is repeated after it.
        await self.store()
        return is_at_rest and self._is_at_rest(ends) and calls == self.sender.calls

    def _is_at_rest(self, ends: dict[int, int]) -> bool:
        if self._snapshot.next_key is not None:
            return bool(self._copied.waiters.blocked)
        return all(
            group in self._readers and self._readers[group].is_at_rest(end)
            for group, end in ends.items()
        )

    def _problems(self) -> Iterator[str]:
        """Yield the texts of all that may hold the trigger up, causes before their effects. Most are empty."""
        readers = self._readers.values()
        yield from (each.problem for each in readers)
        yield from (self._copier.problem, self._copy_problem, self._problem)
        yield from (each.long_wait for each in readers)
        if readers and all(each.is_finished for each in readers):
            yield STREAM_ENDED

    def report(self, before: TriggerState) -> TriggerState:
        """Return the trigger's present state. `before` is its state at the start of this delivery."""
        readers, sender = self._readers.values(), self.sender
        now = self._stored | {
            group: at for group, each in self._readers.items() if (at := each.checkpoint())
        }
        counted = [*now.values(), *self._of_earlier_streams]
        oldest_s = min((each.oldest_s for each in readers), default=inf)
        if self._snapshot.next_key is not None:
            oldest_s = self.row.modified_ms / 1000
        return replace(
            before,
            problem=next(filter(None, self._problems()), ""),
            last_error=sender.last_error or before.last_error,
            last_error_ms=sender.last_error_ms or before.last_error_ms,
            # A lag below a second is not reported. Otherwise a change that has only just come would seem to wait
            # until the next report.
            oldest_ms=int(oldest_s * 1000) if oldest_s < self._context.wall_clock() - 1 else 0,
            delivered=self._copied.delivered + sum(each.delivered for each in counted),
            given_up=self._copied.given_up + sum(each.given_up for each in counted),
            failures=before.failures + sender.failures,
        )

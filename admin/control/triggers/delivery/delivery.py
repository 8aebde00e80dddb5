"""One trigger at work: a reader for each partition, and their stored positions."""

import asyncio
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from functools import partial
from math import inf
from typing import Final

from msgspec import Raw, msgpack

from admin.control.triggers.context import Obstacle
from admin.control.triggers.delivery.lane import BACKOFF_S, Lane, Progress
from admin.control.triggers.delivery.reader import Reader
from admin.control.triggers.delivery.sender import Sender
from admin.control.triggers.delivery.target import SNAPSHOT_GROUP
from admin.control.triggers.waiting import Waiters
from datamodel.catalog.rows import PartitionRow
from datamodel.catalog.triggers.rows import TriggerRow, TriggerState
from runtime.history.table import HistoryUnavailable
from runtime.triggers.store import Checkpoint, Snapshot

STORE_S: Final = 0.25
"""The pause between two writes of positions. A crash repeats what was sent since the last."""
STORED_STATE_BYTES_MAX: Final = 384 << 10
"""While a window's state is larger, the checkpoint before it stays."""


class Delivery:
    """One generation of a trigger at its admin."""

    def __init__(self, row: TriggerRow, sender: Sender, versions: Iterator[int]) -> None:
        """Create it. `versions` are for stored positions, and above those of every earlier owner."""
        self.sender = sender
        self.row, self._versions, self._context = row, versions, sender.context
        self._topic = f"positions#{row.id}"
        self._stored: dict[int, Checkpoint] = {}
        self._readers: dict[int, Reader] = {}
        self._snapshot = Snapshot(b"" if sender.target.has_snapshot else None)
        self._copied = Progress(
            SNAPSHOT_GROUP, Waiters(sender.context.wall_clock), lambda: None, "snapshot"
        )
        self._copier = Lane(sender, self._copied)
        self._has_changed = asyncio.Event()
        self._storing = asyncio.Lock()
        self._problem = ""

    async def choose_origin(self) -> str:
        """Store where a new trigger begins, under a new name: only the origin that its state names counts."""
        name = self._context.new_id()
        origin = await self.sender.feeds.origin(
            is_latest=self.sender.target.settings.StartingPosition == "LATEST"
        )
        await self._context.store.put(
            self._topic, {f"{name}#{group}": each for group, each in origin.items()}
        )
        return name

    async def load(self, origin: str) -> None:
        """Read the stored positions."""
        found = await self._context.store.get(self._topic, Raw)
        for wanted in (origin, ""):
            for key, value in found.items():
                name, _, group = key.rpartition("#")
                if name == wanted and group.isdigit():
                    self._stored[int(group)] = msgpack.decode(value, type=Checkpoint)
        if "snapshot" in found:
            self._snapshot = msgpack.decode(found["snapshot"], type=Snapshot)
            self._copied.delivered, self._copied.given_up = (
                self._snapshot.delivered,
                self._snapshot.given_up,
            )

    async def run(self) -> None:
        """Deliver until cancelled."""
        await self._copy_table()
        stop_watching = self._context.catalog.watch(
            PartitionRow, lambda *_: self._has_changed.set()
        )
        try:
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(self._follow(tasks))
        finally:
            stop_watching()

    async def _follow(self, tasks: asyncio.TaskGroup) -> None:
        while True:
            self._has_changed.clear()
            for partition in self._context.view.partitions(self.row.table_id):
                if partition.group not in self._readers:
                    tasks.create_task(self._add_reader(partition).run())
            with suppress(HistoryUnavailable):
                await self.store()
            await asyncio.sleep(STORE_S)
            await self._has_changed.wait()

    def _add_reader(self, partition: PartitionRow) -> Reader:
        group, parents = partition.group, partial(self._passed, partition.parents)
        self._readers[group] = Reader(
            self.sender, group, self._stored.get(group), parents, self._has_changed.set
        )
        return self._readers[group]

    def _passed(self, groups: tuple[int, ...]) -> float:
        return min(
            (self._readers[each].passed if each in self._readers else -1 for each in groups),
            default=inf,
        )

    async def store(self) -> None:
        """Store the positions that have changed. Raises `HistoryUnavailable`."""
        async with self._storing:
            changed = {
                group: now
                for group, reader in self._readers.items()
                if (now := reader.checkpoint()) is not None
                and now != reader.stored
                and (now.window is None or len(now.window.state) <= STORED_STATE_BYTES_MAX)
            }
            try:
                values = {str(group): each for group, each in changed.items()}
                await self._context.store.put(self._topic, values, next(self._versions))
            except HistoryUnavailable as error:
                self._problem = f"Positions cannot be stored: {error}"
                self._has_changed.set()
                raise
            self._problem = ""
            for group, each in changed.items():
                self._readers[group].stored = each
            self.notify()

    async def _copy_table(self) -> None:
        """Send all items. The changes since the origin follow, so each item ends as the table has it."""
        target, copied = self.sender.target, self._copied
        while (start := self._snapshot.next_key) is not None:
            try:
                records, following = await self.sender.feeds.items(start, target.settings.BatchSize)
                for change in filter(
                    None, (target.encode(each, SNAPSHOT_GROUP) for each in records)
                ):
                    self._copier.add(change)
                self._problem = ""
                if self._copier.changes:
                    await self._copier.deliver(len(self._copier.changes))
                snapshot = Snapshot(following, copied.delivered, copied.given_up)
                await self._context.store.put(
                    self._topic, {"snapshot": snapshot}, next(self._versions)
                )
                self._snapshot = snapshot
            except (Obstacle, HistoryUnavailable) as error:
                self._problem = self.sender.note_failure(error)
                await copied.waiters.until(at_s=self._context.wall_clock() + BACKOFF_S)

    def notify(self) -> None:
        """Let all its tasks look again at the clock, the lease and one another."""
        for waiters in (
            self.sender.waiters,
            self._copied.waiters,
            *(r.waiters for r in self._readers.values()),
        ):
            waiters.notify()

    async def is_at_rest(self) -> bool:
        """Whether it has done all that it can now do for the changes so far. Raises `HistoryUnavailable`."""
        try:
            ends = {
                group: feed.position
                for group, feed in (await self.sender.feeds.describe_all()).items()
            }
        except Obstacle:
            ends = dict.fromkeys(self._readers, 0)
        calls = self.sender.calls
        is_at_rest = self._is_at_rest(ends)
        await self.store()  # a split partition may wait for that
        return is_at_rest and self._is_at_rest(ends) and calls == self.sender.calls

    def _is_at_rest(self, ends: dict[int, int]) -> bool:
        if self._snapshot.next_key is not None:
            return bool(self._copied.waiters.blocked)
        return all(
            group in self._readers and self._readers[group].is_at_rest(end)
            for group, end in ends.items()
        )

    def report(self, before: TriggerState) -> TriggerState:
        """Return the trigger's state now, given the one at this delivery's start."""
        readers, sender = self._readers.values(), self.sender
        now = self._stored | {
            group: at for group, each in self._readers.items() if (at := each.checkpoint())
        }
        oldest_s = min((each.oldest_s for each in readers), default=inf)
        if self._snapshot.next_key is not None:
            oldest_s = self.row.modified_ms / 1000
        return replace(
            before,
            problem=next(
                (each.problem for each in readers if each.problem),
                self._copier.problem or self._problem,
            ),
            last_error=sender.last_error or before.last_error,
            last_error_ms=sender.last_error_ms or before.last_error_ms,
            # A change that has just come would seem to wait until the next report.
            oldest_ms=int(oldest_s * 1000) if oldest_s < self._context.wall_clock() - 1 else 0,
            delivered=self._copied.delivered + sum(each.delivered for each in now.values()),
            given_up=self._copied.given_up + sum(each.given_up for each in now.values()),
            failures=before.failures + sender.failures,
        )

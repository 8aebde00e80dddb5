"""Runs one trigger: starts a reader for each partition of its table, and stores the readers' checkpoints.

A delivery goes through three phases:

1. `load` reads the stored checkpoints. A new trigger first stores where it begins, with `choose_origin`.
2. If the target wants a snapshot, all items of the table are sent.
3. The readers run until the owner cancels the delivery.

Beside them, a survey asks the partitions where their feeds begin and end, so that what waits or is lost is known
also while nothing is read. It stores the final positions of a stream that has ended. The delivery of a disabled
mapping runs only the survey.

A checkpoint is stored only after the calls that it covers. So a crash can repeat changes, but never lose one.
"""

import asyncio
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, suppress
from dataclasses import replace
from functools import partial
from math import inf
from typing import Final

from msgspec import Raw, msgpack

from admin.triggers.context import TriggerContext, TriggerError
from admin.triggers.delivery.balance import Unread, final_position, shown_range
from admin.triggers.delivery.feeds import DESCRIBED_TOGETHER, Feeds
from admin.triggers.delivery.lane import BACKOFF_S, Lane, Progress
from admin.triggers.delivery.reader import Reader
from admin.triggers.delivery.sender import DISABLED, Sender
from admin.triggers.delivery.target import SNAPSHOT_GROUP, Batch, Outcome
from admin.triggers.waiting import Waiters
from catalog.rows import PartitionRow, StreamRow
from catalog.strong_tables.streams import is_deleted_replica
from catalog.tables.system_tables import TRIGGERS_TABLE
from catalog.triggers.rows import (
    STREAM_ENDED,
    STREAM_ENDED_WITH_LOSS,
    DestinationRow,
    MappingRow,
    TriggerRow,
    TriggerState,
)
from proto.wire.feed_messages import FeedDescription
from runtime.history.table import HistoryUnavailable
from runtime.streams.stream_ids import shard_id
from runtime.triggers.store import Checkpoint, FinalPosition, Snapshot

STORE_S: Final = 0.25
"""The pause between two writes of checkpoints.

A crash repeats what was sent since the last write. A shorter pause would repeat less, but each write is a
replicated one. An idle trigger writes nothing.
"""
SURVEY_S: Final = 5.0
"""The pause between two surveys. A partition whose reader has described it meanwhile is not asked."""
STORED_STATE_BYTES_MAX: Final = 384 << 10
"""The largest state of a tumbling window that is stored, so that a checkpoint fits into an item of 400 KB.

While the state is larger, the previous checkpoint stays, and the next admin builds the state again from there.
"""


def _series(conversions: int) -> str:
    """Return the name of a mapping's checkpoints in the stream that it reads after so many conversions.

    Each stream needs its own, because the same group and position mean another record in the next one.
    """
    return f"conversion-{conversions}" if conversions else ""


def _named(found: Mapping[str, Raw], wanted: str) -> Iterator[tuple[int, Raw]]:
    """Yield the group and the value of each of a trigger's stored positions that has a name."""
    for key, value in found.items():
        name, _, group = key.rpartition("#")
        if name == wanted and group.isdigit():
            yield int(group), value


async def final_positions(context: TriggerContext, row: MappingRow) -> dict[int, FinalPosition]:
    """Return where a mapping's stream has ended, by group; nothing unless that is stored for all partitions."""
    found = await context.store.get(f"positions#{row.id}", Raw)
    finals = {
        group: msgpack.decode(value, type=FinalPosition)
        for group, value in _named(found, f"final-{row.conversions}")
    }
    return finals if all(each.partitions <= len(finals) for each in finals.values()) else {}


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
        self._conversions = row.conversions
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
        self._final_label = ""
        # For a disabled mapping: when the oldest change was written that waits in each partition.
        self._waiting_since_s: dict[int, float] = {}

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

    async def load(self, origin: str, final_label: str) -> None:
        """Read the stored checkpoints. A partition that has none yet begins at its position in the named origin.

        `final_label` is that of the `TriggerState`.
        """
        self._final_label = final_label
        found = await self._context.store.get(self._topic, Raw)

        def checkpoints(wanted: str) -> Iterator[tuple[int, Checkpoint]]:
            for group, value in _named(found, wanted):
                yield group, msgpack.decode(value, type=Checkpoint)

        # The origin's checkpoints are read first, so that the later ones replace them.
        for wanted in (origin, _series(self._conversions)):
            self._stored.update(checkpoints(wanted))
        self.sender.feeds.held_after = {group: at.position for group, at in self._stored.items()}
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
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._keep_surveying())
            if self.row.is_enabled:
                tasks.create_task(self._deliver())

    async def _deliver(self) -> None:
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
        groups, self._ancestors = self.sender.feeds.groups(), self.sender.feeds.ancestors()
        for group in sorted(self._readers.keys() - set(groups)):
            self._reading.pop(group).cancel()
            if (stored := self._readers.pop(group).stored) is not None:
                self._stored[group] = stored
        for group in (each for each in groups if each not in self._readers):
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
        elif self.converted_to():
            return True
        elif is_deleted_replica(view.tables_by_id.get(self.row.table_id)):
            stream = source.catalog.view.streams.get((source.table_id, source.label or ""))
        else:
            return False  # the changes for any other destination have no end
        return stream is None or stream.status in ("DISABLING", "DISABLED")

    def converted_to(self) -> int:
        """Return the new id of a destination's table, if this delivery reads the old one; else 0."""
        row = self._context.view.rows(DestinationRow).get(self.row.id)
        source_id = self.sender.feeds.source.table_id
        return row.table_id if row is not None and row.former_table_id == source_id else 0

    @property
    def is_finished(self) -> bool:
        """Whether the stream has ended, and all was sent or given up. A split's child may have no reader yet."""
        feeds = self.sender.feeds
        return feeds.has_all_groups() and all(
            group in self._readers and self._readers[group].is_finished for group in feeds.groups()
        )

    async def _keep_surveying(self) -> None:
        feeds, before = self.sender.feeds, dict[int, FeedDescription]()
        while True:
            await self._survey([g for g in feeds.groups() if feeds.seen.get(g) is before.get(g)])
            before = dict(feeds.seen)
            if new_id := self.converted_to():
                # However long the old changes take, the new partitions must keep theirs.
                following = Feeds(
                    self._context, replace(feeds.source, table_id=new_id), self.row.id
                )
                with suppress(TriggerError):
                    await following.describe_all(needs_key=False)
            await asyncio.sleep(SURVEY_S)

    async def _survey(self, groups: list[int]) -> None:
        """Describe some partitions, and store the final positions if they are due. The next survey retries."""
        for first in range(0, len(groups), DESCRIBED_TOGETHER):
            await asyncio.gather(*map(self._survey_one, groups[first : first + DESCRIBED_TOGETHER]))
        with suppress(TriggerError, HistoryUnavailable):
            await self._store_final_positions()

    async def _survey_one(self, group: int) -> None:
        feeds = self.sender.feeds
        with suppress(TriggerError):
            feed = await feeds.survey(group)
            if not self.row.is_enabled:
                after = self._unread(group, feed).after
                self._waiting_since_s[group] = await feeds.time_after(group, after)

    async def _store_final_positions(self) -> None:
        """Store where a mapping's stream has ended, once it has. Only then can the stream's row be removed."""
        feeds, label = self.sender.feeds, self.sender.target.label or ""
        if (stream := self._context.view.streams.get((self.row.table_id, label))) is None:
            return
        if stream.status != "DISABLED":
            self._final_label = ""  # `quorate recover` can undo the end
        elif self._final_label != label:
            described = await feeds.describe_all(needs_key=False)
            is_open = any(s.last is None for feed in described.values() for s in feed.shards)
            if is_open or not feeds.has_all_groups():
                return
            finals = {
                f"final-{self._conversions}#{group}": FinalPosition(
                    feeds.end_of(feed), feed.split_position or 0, feed.hidden, len(described)
                )
                for group, feed in described.items()
            }
            await self._context.store.put(self._topic, finals, next(self._versions))
            self._final_label = label

    def _unread(self, group: int, feed: FeedDescription) -> Unread:
        """Return a partition's changes that are still to be read, whether a reader runs or not."""
        if group in self._readers and (unread := self._readers[group].unread) is not None:
            return unread
        if (stored := self._stored.get(group)) is not None:
            return Unread.of(stored)
        return Unread(feed.split_position or 0)

    async def abandon(self, owed_until_s: float) -> None:
        """Give up what a disabled destination has not got. The readers must have ended.

        A partition with only changes from after `owed_until_s` is owed nothing.

        Raises:
            TriggerError, HistoryUnavailable: It is not finished.
        """
        feeds, settings = self.sender.feeds, self._context.view.settings
        for group, feed in (await feeds.describe_all(needs_key=False)).items():
            if group in self._readers and (now := self._readers.pop(group).checkpoint()):
                self._stored[group] = now
            at = self._stored.get(group) or Checkpoint(0, feed.split_position or 0)
            dropped, kept = Unread.of(at).dropped_and_kept(feed)
            last = feed.position if (final := final_position(feed)) is None else final
            is_owed = dropped or (
                kept and await feeds.time_after(group, at.position) <= owed_until_s
            )
            lost = dropped + kept if is_owed else 0
            if lost and (positions := shown_range(at.position, last, feed.hidden)):
                name = shard_id(group, at.shard, at.opened_ms, settings)
                batch = Batch(group, name, at.recoveries, ())
                await self.sender.report(batch, positions, lost, DISABLED, Outcome(0))
            self._stored[group] = Checkpoint(
                at.shard, last, delivered=at.delivered, given_up=at.given_up + lost
            )

    async def release(self) -> None:
        """Let the partitions drop what they have kept for a destination. Raises `TriggerError`."""
        feeds = self.sender.feeds
        groups = feeds.groups()
        for first in range(0, len(groups), DESCRIBED_TOGETHER):
            await asyncio.gather(*map(feeds.release, groups[first : first + DESCRIBED_TOGETHER]))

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
                and (now != reader.stored or may_be_lost or not reader.has_stored)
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
                self._readers[group].stored, self._readers[group].has_stored = changed[group], True
                self.sender.feeds.held_after[group] = changed[group].position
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
        await self._survey([] if self.row.is_enabled else self.sender.feeds.groups())
        if not self.row.is_enabled:
            return True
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

    def _problems(self, given_up: int) -> Iterator[str]:
        """Yield the texts of all that may hold the trigger up, causes before their effects. Most are empty."""
        readers = self._readers.values()
        yield from (each.problem for each in readers)
        yield from (self._copier.problem, self._copy_problem, self._problem)
        yield from (each.long_wait for each in readers)
        if self.is_finished:
            yield STREAM_ENDED_WITH_LOSS if given_up else STREAM_ENDED

    def report(self, before: TriggerState) -> TriggerState:
        """Return the trigger's present state. `before` is its state at the start of this delivery."""
        readers, sender = self._readers.values(), self.sender
        now = self._stored | {
            group: at for group, each in self._readers.items() if (at := each.checkpoint())
        }
        counted = [*now.values(), *self._of_earlier_streams]
        given_up = self._copied.given_up + sum(each.given_up for each in counted)
        waiting, seen = sum(each.in_lanes for each in readers), sender.feeds.seen
        # The partitions of a deleted table go with its stream, and what they had must stay in the counts.
        groups = sender.feeds.groups() if sender.feeds.has_all_groups() else list(seen)
        for group in (each for each in groups if each in seen):
            dropped, kept = self._unread(group, seen[group]).dropped_and_kept(seen[group])
            given_up, waiting = given_up + dropped, waiting + kept
        # A partition that has not answered yet may have some of both.
        if not seen or not seen.keys() >= set(groups):
            given_up, waiting = max(given_up, before.given_up), max(waiting, before.waiting)
        times = [*(each.oldest_s for each in readers), *self._waiting_since_s.values()]
        if (
            not self.row.is_enabled
            and before.oldest_ms
            and not self._waiting_since_s.keys() >= set(groups)
        ):
            times.append(before.oldest_ms / 1000)
        oldest_s = min(times, default=inf)
        if self._snapshot.next_key is not None:
            oldest_s = self.row.modified_ms / 1000
        return replace(
            before,
            problem=next(filter(None, self._problems(given_up)), ""),
            last_error=sender.last_error or before.last_error,
            last_error_ms=sender.last_error_ms or before.last_error_ms,
            # A lag below a second is not reported. Otherwise a change that has only just come would seem to wait
            # until the next report.
            oldest_ms=int(oldest_s * 1000) if oldest_s < self._context.wall_clock() - 1 else 0,
            delivered=self._copied.delivered + sum(each.delivered for each in counted),
            given_up=given_up,
            filtered=sum(each.filtered for each in counted),
            waiting=waiting,
            final_label=self._final_label,
            failures=before.failures + sender.failures,
        )

"""The consumer of the change feed that writes it to the object store, in rounds.

A round begins with a log entry, which records how far the last round came. Every later change, under any leader,
gets a later time than that entry. Then the changes up to it go to the store. So a partition without changes also
advances its archived time, without writing an object. The acting admin requests rounds; if it does not, a partition
starts them by itself.

The next leader continues from what was recorded, and may write some changes again. While the store is unavailable,
changes are kept up to a limit; then the partition reports its archive as broken, and the admin begins a new window.

A split or another leader makes a base copy begin again. So until the first one is whole, segments also have the old
items, with which a reader takes a later copy back to any moment of the window.
"""

import asyncio
import logging
from collections.abc import Callable, Coroutine
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, Final, TypeAlias

from msgspec.structs import replace

from datamodel.items.stored_items import LockedRecord
from proto.wire.archive_messages import Archived, ArchiveReport, AskArchive
from proto.wire.feed_messages import FeedRecord, TableRules
from proto.wire.link import Link
from raft.group import GroupId
from runtime.archive.formats import Segment, SegmentName, changes_prefix, is_under_prefix
from runtime.objects.store import StoreError
from runtime.time_slice import TimeSlice
from storagenode.engines.engine import Engine, feed_key
from storagenode.feed.consumers import Images, Kind
from storagenode.feed.feed_state import FeedChange, FeedState
from storagenode.feed.holds import crowds_disk
from storagenode.feed.records import read_feed
from storagenode.replicas.failures import DAMAGE
from storagenode.replicas.replica import Replica
from storagenode.workers.archive.base_copies import BaseCopies, is_due
from storagenode.workers.archive.origins import Watermarks, origin_of
from storagenode.workers.archive.uploads import Uploads

log = logging.getLogger(__name__)

SEGMENT_BYTES: Final = 2 << 20
CATCH_UP_FACTOR: Final = 2
"""Records that a time slice reads at least for each that was written since the last, so no load outruns it."""
BACKLOG_BYTES_MAX: Final = 4 << 30
"""Maximum bytes on disk of the changes that a partition keeps while the store is unavailable."""
ANSWER_S: Final = 0.7
"""How long an answer waits for its round: less than a client waits for an attempt."""
COPY_WAIT_S: Final = 0.2
"""How much of that time a round that `awaits_copy` waits before it begins."""
OWN_ROUNDS: Final = 1.5
"""Intervals without a request after which a partition makes a round by itself."""
NO_STORE: Final = "its storage node has no --backup-store"
UNFILLED: Final = "it waits for its items from another region"
LOCKED: Final = "its storage node lacks the secret of the table's key"
FOREIGN: Final = "the archive belongs to the cluster that this one is a copy of"

_Foreign: TypeAlias = dict[int, tuple[int, str]]


@dataclass(frozen=True, slots=True, kw_only=True)
class ArchiveDependencies:
    """What the archives of a node's partitions share.

    Attributes:
        engine: The node's data.
        uploads: Writes to the store.
        copies: Makes base copies.
        cluster_id: Returns the id of the node's cluster.
        spawn: Runs a coroutine in the background.
        interval_s: The interval between rounds.
        backlog_max: Changes that a partition keeps while the store is away.
        room_bytes: Returns the disk's free space less its reserve; None if that is not known.
    """

    engine: Engine
    uploads: Uploads
    copies: BaseCopies
    cluster_id: Callable[[], str]
    spawn: Callable[[Coroutine[Any, Any, None]], object]
    interval_s: float
    backlog_max: int
    room_bytes: Callable[[], int | None]


class Archiver:
    """The archives of all partitions that are led here; it joins the node's `consumers`."""

    def __init__(self, dependencies: ArchiveDependencies | None) -> None:
        """Create; without `dependencies` changes are kept for a leader that has a store."""
        self._dependencies = dependencies
        self._archives: dict[GroupId, _Archive] = {}

    @staticmethod
    def images(rules: TableRules) -> Images | None:
        """Return what the archive needs of records: the item after each change."""
        return Images(Kind.ITEM_CHANGE, old=frozenset(), is_bare=True) if rules.archive else None

    def progress(self) -> dict[int, tuple[int, int]]:
        """Return, by group, the bytes that each base copy has written and about those that it has in all."""
        return {} if self._dependencies is None else self._dependencies.copies.progress()

    def needs_from(self, replica: Replica) -> int | None:
        """Return the position of the oldest change that the store is not recorded to have."""
        archived = replica.feed.archived
        return None if archived is None or archived.is_broken else archived.position + 1

    def changed(self, replica: Replica) -> None:
        """Begin to archive, if the partition has begun to lead or has got other rules."""
        if replica.feed.archived is not None:
            self._archive_of(replica)

    def answer(self, replica: Replica, link: Link, request: AskArchive) -> None:
        """Answer a request for a replica of this node."""
        if not replica.status.is_leading:
            link.send(replica.status.refusal(request.id))
            return
        archive = self._archive_of(replica)
        if archive is not None and self._dependencies is not None:
            self._dependencies.spawn(archive.answer(link, request))
            return
        archived = replica.feed.archived
        trouble = NO_STORE if self._dependencies is None else ""
        if replica.feed.repairs.awaits_items:
            trouble = trouble or UNFILLED
        if archived is not None and not archived.is_broken:
            trouble = trouble or FOREIGN
        link.send(ArchiveReport(request.id, replica.start, replica.end, archived, trouble=trouble))

    def _archive_of(self, replica: Replica) -> "_Archive | None":
        group, archived, dependencies = replica.group_id, replica.feed.archived, self._dependencies
        archive = self._archives.get(group)
        if archive is not None and archive.replica is replica and archive.is_wanted():
            return archive
        if dependencies is None or archived is None or archived.is_broken:
            return None
        if replica.feed.repairs.awaits_items:
            return None  # a backup must not take its empty range for the table's
        if not is_under_prefix(archived.folder, dependencies.cluster_id()):
            return None
        archive = self._archives[group] = _Archive(dependencies, replica, archived)
        dependencies.spawn(self._run(archive))
        return archive

    async def _run(self, archive: "_Archive") -> None:
        await archive.run()
        if self._archives.get(archive.replica.group_id) is archive:
            del self._archives[archive.replica.group_id]


class _Archive:
    """The archiving of one partition, for one leadership and one window."""

    def __init__(
        self, dependencies: ArchiveDependencies, replica: Replica, noted: Archived
    ) -> None:
        self.replica = replica
        self._dependencies = dependencies
        self._stands = noted  # how far the store is, noted or not
        self._term = replica.status.group.term
        self._unchecked: int | None = replica.feed_position
        self._is_broken = False
        self._makes_no_copy = asyncio.Event()
        self._makes_no_copy.set()
        self._erased_us = 0
        self._trouble = ""
        self._segment = ""
        self._watermarks = Watermarks()
        self._wake = asyncio.Event()
        # For each waiter on the next round: signals that its log entry is committed, and that it has ended.
        self._asking: list[tuple[asyncio.Future[None], asyncio.Event]] = []

    def is_wanted(self) -> bool:
        status, noted = self.replica.status, self.replica.feed.archived
        return (
            status.is_leading
            and status.group.term == self._term
            and noted is not None
            and noted.folder == self._stands.folder
            and not noted.is_broken
        )

    async def answer(self, link: Link, request: AskArchive) -> None:
        replica = self.replica
        self._erased_us = max(self._erased_us, request.erased_us)
        if replica.status.is_leading:
            replica.deciding.follow(request.at_us)
            if request.watermark is not None:
                self._watermarks.add(replica.feed_position, request.watermark)
        deadline = asyncio.get_running_loop().time() + ANSWER_S
        if request.awaits_copy:
            with suppress(TimeoutError):
                async with asyncio.timeout(COPY_WAIT_S):
                    await self._makes_no_copy.wait()
        confirmed: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        asking = confirmed, asyncio.Event()
        self._asking.append(asking)
        self._wake.set()
        with suppress(TimeoutError):
            async with asyncio.timeout_at(deadline):
                await asking[1].wait()
        if asking in self._asking:
            self._asking.remove(asking)
        if not self.is_wanted():
            link.send(replica.status.refusal(request.id))
            return
        leads = confirmed.done() or replica.status.group.lease_is_valid()
        link.send(
            ArchiveReport(
                request.id,
                replica.start,
                replica.end,
                self._stands,
                max(replica.timestamp, replica.deciding.newest, 1) if leads else 0,
                replica.item_count,
                replica.size_bytes,
                self._trouble,
                self._segment,
            )
        )

    async def run(self) -> None:
        while self.is_wanted():
            self._wake.clear()
            asking, self._asking = self._asking, []
            try:
                await self._round([confirmed for confirmed, _ in asking])
                self._trouble = ""
            except StoreError as error:
                if not self._trouble:
                    extra = {"group": self.replica.group_id, "reason": str(error)}
                    log.warning("changes are not archived", extra=extra)
                self._trouble = str(error)
            except LockedRecord:
                self._trouble = LOCKED
            except DAMAGE as error:
                self._fail(error)
            for _, done in asking:
                done.set()
            with suppress(TimeoutError):
                async with asyncio.timeout(self._dependencies.interval_s * OWN_ROUNDS):
                    await self._wake.wait()

    async def _round(self, asking: list[asyncio.Future[None]]) -> None:
        replica = self.replica
        self._begin_copy()
        if self._is_too_far_behind():
            self._break("the backup store was away for too long")
        if not await self._note():
            return
        for confirmed in asking:
            confirmed.set_result(None)
        await self._dependencies.uploads.check_shared(self._stands.folder)
        if self._unchecked is not None:
            await self._check_history(self._unchecked)
            if not self.is_wanted() or self._is_broken:
                self._wake.set()
                return
        position = replica.feed_position
        closed_us = replica.transactions.closed_us(replica.timestamp)
        while self._stands.position < position:
            changes, foreign = await self._read_changes(position)
            if not changes:
                return
            await self._write_segment(changes, foreign, position, closed_us)
        self._stands = replace(self._stands, closed_us=max(closed_us, self._stands.closed_us))

    def _is_too_far_behind(self) -> bool:
        group, after, upto = (
            self.replica.group_id,
            self._stands.position,
            self.replica.feed_position,
        )
        if upto - after > self._dependencies.backlog_max:
            return True
        if not self._trouble:
            return False
        size_of = self._dependencies.engine.approximate_size_bytes
        backlog = size_of(feed_key(group, after + 1), feed_key(group, upto + 1))
        if backlog > BACKLOG_BYTES_MAX:
            return True
        return crowds_disk(self._dependencies.engine, backlog, self._dependencies.room_bytes())

    async def _note(self) -> bool:
        """Let a log entry note how far the store is; returns whether it is applied, and all is still wanted."""
        stands = replace(self._stands, is_broken=self._is_broken)
        done: asyncio.Future[bool] = asyncio.get_running_loop().create_future()

        def change(state: FeedState, _position: int, _now_ms: int) -> FeedChange | None:
            noted = state.archived
            if noted is None or noted.folder != stands.folder or noted.is_broken:
                return None
            return FeedChange(archived=stands)

        def settled(is_committed: bool) -> None:
            if not done.done():
                done.set_result(is_committed)

        self.replica.change_feed(change, settled)
        return await done and self.is_wanted()

    async def _check_history(self, position: int) -> None:
        """Check that the store's unrecorded segments are of this feed, which ended at `position` at the election.

        A leader has every committed change. If the store has another, the cluster was reset to older disks, and one
        position would stand for two different changes. A deposed leader can also see its successor's changes, but
        it cannot record anything.
        """
        prefix = changes_prefix(self._stands.folder, self.replica.group_id)
        store = self._dependencies.uploads.of_window(self._stands.folder)
        async for listed in store.objects(prefix, f"{prefix}{self._stands.position + 1:020d}"):
            if not self.is_wanted():
                return  # the feed may have been trimmed
            name = SegmentName.of(listed.key)
            if name is not None and (name.upto > position or not self._matches_feed(name)):
                self._break("the backup store has changes that this partition never had")
                break
        self._unchecked = None

    def _matches_feed(self, name: SegmentName) -> bool:
        """Whether the feed's change at a segment's last position lies within the segment's times.

        Positions alone prove nothing: a feed that was reset can grow past the lost one while the store is away.
        """
        engine, group = self._dependencies.engine, self.replica.group_id
        (record,) = read_feed(engine, group, name.upto - 1, name.upto)
        return name.first_us <= (record.decided_us or record.timestamp) <= name.last_us

    def _break(self, reason: str) -> None:
        if not self._is_broken:
            extra = {"group": self.replica.group_id, "reason": reason}
            log.warning("the archive may get a gap", extra=extra)
        self._is_broken = True

    async def _read_changes(self, upto: int) -> tuple[list[FeedRecord], _Foreign]:
        """A segment's worth of the changes that the store lacks; none if they are not wanted any more."""
        changes: list[FeedRecord] = []
        foreign: _Foreign = {}
        size, at = 0, self._stands.position
        engine, group = self._dependencies.engine, self.replica.group_id
        time_slice = TimeSlice(asyncio.get_running_loop().time)
        while at < upto and size < SEGMENT_BYTES:
            newest = self.replica.feed_position
            await time_slice.next_slice()
            if not self.is_wanted():
                return [], {}
            written = self.replica.feed_position - newest
            owed = at + CATCH_UP_FACTOR * written
            rules, owned = self.replica.feed.rules, (self.replica.start, self.replica.end)
            rule = None if rules is None else rules.replication
            for record in read_feed(engine, group, at, upto):
                if origin := origin_of(engine, record, rule, owned):
                    foreign[len(changes)] = origin
                changes.append(record)
                size += len(record.key) + len(record.new or b"")
                size += len(record.old or b"") if record.has_undo else 0
                at = record.position
                if size >= SEGMENT_BYTES or (at >= owed and time_slice.is_over()):
                    break
        return changes, foreign

    async def _write_segment(
        self, records: list[FeedRecord], foreign: _Foreign, position: int, closed_us: int
    ) -> None:
        """Write changes; the feed up to `position` has all that are not later than `closed_us`."""
        changes = [(each.key, each.new, each.decided_us or each.timestamp) for each in records]
        undo = {place: each.old for place, each in enumerate(records) if each.has_undo}
        after = self._stands.position
        upto = after + len(changes)
        times = [time_us for _, _, time_us in changes]
        if upto < position:
            # Probe: a backlog is archived in several segments.
            closed_us = self._stands.closed_us
        name = SegmentName(upto, after, min(times), max(times), closed_us)
        group = self.replica.group_id
        folder = self._stands.folder
        key = name.key(folder, group)
        watermarks = self._watermarks.of_segment(after, upto)
        await self._dependencies.uploads.put(
            "changes", folder, key, Segment(after, changes, group, undo, foreign, watermarks)
        )
        self._watermarks.drop(upto)
        self._segment = key
        size = sum(len(key) + len(body or b"") for key, body, _ in changes)
        changed_bytes = self._stands.changed_bytes + size
        self._stands = replace(self._stands, position=upto, changed_bytes=changed_bytes)

    def _begin_copy(self) -> None:
        # A partition that replaces a lost one has no time before its first entry, which this round makes. A copy
        # without a time would show its range as empty for the whole window, also while it still had its items.
        if (
            self.replica.timestamp
            and self._makes_no_copy.is_set()
            and not self._is_broken
            and is_due(self._stands, self.replica.size_bytes, self._erased_us)
        ):
            self._makes_no_copy.clear()
            self._dependencies.spawn(self._copy())

    async def _copy(self) -> None:
        before = self._stands
        try:
            name = await self._dependencies.copies.copy(
                self.replica, before.folder, self.is_wanted, is_first=not before.base_us
            )
        except LockedRecord:
            return
        except DAMAGE as error:
            self._fail(error)
            return
        finally:
            self._makes_no_copy.set()
        if name is not None:
            self._stands = replace(
                self._stands,
                first_base_us=before.first_base_us or name.time_us,
                base_us=name.time_us,
                changed_bytes=self._stands.changed_bytes - before.changed_bytes,
            )
            self._wake.set()

    def _fail(self, error: Exception) -> None:
        # A replica that has left may have been deleted under the reader.
        if self.is_wanted():
            self.replica.fail(error)

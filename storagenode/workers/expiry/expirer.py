"""Deletes expired items of the partitions led here, in the order of their expiry, at a bounded rate.

Each partition keeps notes of when its items expire, written with the items. A round reads the notes that are due
and asks the leader's own queue of writes for each item's deletion, under the condition that the item is still
expired: one that was renewed in time stays. Notes of items from before time to live was enabled are made page by
page, in entries that say how far that is; so it goes on wherever a leader stopped.

A partition in which nothing is due is left alone until its next item expires, or until it changes.

Of a table that several regions hold, each deletes what is its turn (`turns`), and only after it has looked the
items up in the others (`other_regions`). That runs beside the rounds, so a slow region delays no other table. Such
a deletion has the version just above the expired one, so a write after the lookup wins over it everywhere.

Every replica by itself forgets the notes of an attribute that is not the table's any more.
"""

import asyncio
import logging
from collections.abc import Callable, Mapping
from contextlib import AbstractAsyncContextManager, closing, nullcontext
from dataclasses import dataclass
from math import inf
from typing import Final

from datamodel.errors import Corruption
from datamodel.items.items import encode_item
from datamodel.items.key_encoding import ITEMS_PART, part_of, part_start
from datamodel.items.stored_items import LockedRecord, open_record, record_region, record_timestamp
from datamodel.items.time_to_live import expired_range
from proto.wire.feed_messages import BACKFILL_DONE, CAUSE_EXPIRY, TableRules
from proto.wire.messages import DELETE, Action, Message, Write, Written
from proto.wire.region_messages import RegionRule, Version
from raft.group import Environment, GroupId
from storagenode.attention.agenda import Agenda
from storagenode.engines.engine import (
    DATA,
    Engine,
    data_range,
    expiring_key,
    expiry_key,
    expiry_range,
)
from storagenode.feed.recording import stored_expiry
from storagenode.node import Node
from storagenode.replicas.job_writes import JobWrites
from storagenode.replicas.leading.feed import ExpiryPage
from storagenode.replicas.leftovers import Leftovers
from storagenode.replicas.replica import Replica
from storagenode.replicas.versions import expiry_version, region_numbers
from storagenode.workers.expiry.other_regions import OtherRegions
from storagenode.workers.expiry.turns import ExpiryTurns
from storagenode.workers.local_link import LocalLink

log = logging.getLogger(__name__)

INTERVAL_S: Final = 1.0
"""Default interval between searches for expired items."""
DELETES_MAX: Final = 64
"""Maximum deletions in a batch, a few milliseconds. Another table's put can wait for one on each replica."""
SMALL_BATCHES: Final = 4
SMALL_ITEM_BYTES: Final = 8 << 10
"""Where the mean item is no larger, so many batches are queued at once: a log entry costs as much as one batch.

Beside clients they still enter the log a few at a time (`replicas.job_writes`).
"""
QUEUED_S: Final = 0.05
"""For each such time that deletions have waited in the leader's queue, one more batch is queued at once.

A queue serves everybody by what they have in it, so single batches would get ever less of a busy node.
"""
BATCHES_MAX: Final = 8
"""Maximum batches that are queued at once."""
DELETES_PER_ROUND_MAX: Final = 2_000
"""Maximum deletions of one partition per round. Items that another region is to delete count as well."""
LOOKUP_KEYS: Final = 500
LOOKUP_BYTES: Final = 1 << 20
"""Maximum items, and about their bytes, in one lookup. The other region reads them all at once."""
READ_KEYS: Final = 32
"""Items that are read for a lookup in one turn of the event loop."""
PAGE_ITEMS: Final = 300
PAGE_BYTES: Final = 512 << 10
SHORT_PAGE_ITEMS: Final = 75
"""The items of a page while jobs give way to clients."""
PAGES_PER_ROUND_MAX: Final = 150
FORGET_KEYS: Final = 500
"""Notes of earlier generations that one step deletes."""
ANSWER_TIMEOUT_S: Final = 5.0

_STILL_EXPIRED: Final = "#t <= :now AND #t >= :oldest"


def _batch_size(replica: Replica, took_s: float) -> int:
    """Return how many deletions to queue at once, when the last ones took so long."""
    is_small = replica.size_bytes <= SMALL_ITEM_BYTES * replica.item_count
    batches = max(SMALL_BATCHES if is_small else 1, 1 + int(took_s / QUEUED_S))
    return DELETES_MAX * min(batches, BATCHES_MAX)


class _Answers:
    """Takes the answers to a partition's deletions."""

    def __init__(self, count: int) -> None:
        self.left = count
        self.deleted = 0
        self.done: asyncio.Future[None] = asyncio.get_running_loop().create_future()

    def take(self, message: Message) -> None:
        """Take one deletion's answer, which is a refusal if the item is not expired any more."""
        if isinstance(message, Written) and message.results and message.results[0].old_size:
            self.deleted += 1
        self.left -= 1
        if self.left <= 0 and not self.done.done():
            self.done.set_result(None)


@dataclass(slots=True)
class _Shared:
    """What a leader remembers between the rounds of one partition of a global table.

    Attributes:
        regions: The numbers of all regions that have the table.
        turns: Says which items this region deletes.
        after: The note after which the next round goes on. Items that another region has replaced stay until that
            version arrives, and must not keep the rounds from those behind them.
        is_busy: Whether a round is under way.
    """

    regions: set[int]
    turns: ExpiryTurns
    after: bytes = b""
    is_busy: bool = False


class Expirer:
    """Deletes the expired items of the partitions that this node leads, in periodic rounds.

    Attributes:
        deleted: Items deleted.
    """

    def __init__(
        self,
        node: Node,
        engine: Engine,
        environment: Environment,
        wall_clock: Callable[[], float],
        other_regions: OtherRegions,
        job_writes: JobWrites,
        interval_s: float = INTERVAL_S,
        on_deleted: Callable[[int, int], None] = lambda table_id, count: None,
    ) -> None:
        """Create; `run` begins.

        Args:
            node: The node that has the partitions.
            engine: The store.
            environment: Clock and chance.
            wall_clock: The cluster's time in Unix seconds; 0 while deletions are paused, so that nothing is due.
            other_regions: Says what may expire in a global table.
            job_writes: Where deletions wait for their turn.
            interval_s: How often to look.
            on_deleted: Called with a table's id and the number of its items that were just deleted.
        """
        self.deleted = 0
        self._on_deleted = on_deleted
        self._engine = engine
        self._environment = environment
        self._wall_clock = wall_clock
        self._other_regions = other_regions
        self._interval_s = interval_s
        self._looking = asyncio.Lock()
        self._shared: dict[GroupId, _Shared] = {}
        self._job_writes = job_writes
        self._cut_short: dict[GroupId, int] = {}  # items at the start of a round that met its limit
        self._overtaken: set[GroupId] = set()
        self._agenda = Agenda(node, self._forget)
        self._old_notes = Leftovers(engine, FORGET_KEYS)
        self._node = node
        self._looked_at = -inf

    async def run(self) -> None:
        """Run rounds until cancelled."""
        rest_s = self._interval_s
        while True:
            await asyncio.sleep(rest_s)
            began = self._environment.now()
            rest_s = self._interval_s
            if await self.look():
                rest_s = max(rest_s - (self._environment.now() - began), 0)

    async def look(self, *, asks_regions: bool = True) -> bool:
        """Make one round; returns whether it stopped at a limit, so that the next one may get further.

        Only a caller that has itself delivered all regions' writes may do without `asks_regions`.
        """
        has_more = False
        async with self._looking:
            now = self._wall_clock()
            if now < self._looked_at:
                # Notes that were passed over as too old to count may count again.
                for replica in self._node.replicas.values():
                    replica.expiry_floor = b""
            self._looked_at = now
            for replica in self._agenda.take(now):
                feed = replica.feed
                if feed.expiry_generation and replica.status.is_sound:
                    try:
                        has_more |= await self._look(replica, asks_regions)
                    except LockedRecord:
                        pass  # expiry waits for the table's key
                    except Corruption as error:
                        replica.fail(error)
        return has_more

    async def _look(self, replica: Replica, asks_regions: bool) -> bool:
        old_notes = expiry_range(replica.group_id, 0, replica.feed.expiry_generation)
        if await self._old_notes.delete_some(replica, [old_notes]):
            self._agenda.again(replica.group_id)
        rules = replica.feed.rules
        if rules is None or rules.expiry_attribute is None or not replica.status.is_leading:
            return False
        if replica.feed.fence:
            return False  # it would refuse the deletions; the end of the fence brings it up again
        deleted = self.deleted
        await self._prepare(replica, rules.expiry_attribute)
        if rules.replication is None:
            self._shared.pop(replica.group_id, None)
            is_cut_short = await self._expire_regional(replica, rules)
        else:
            is_cut_short = await self._begin_global(replica, rules, asks_regions)
        is_preparing = replica.feed.expiry_prepared != BACKFILL_DONE
        if is_preparing:
            self._agenda.again(replica.group_id)
        else:
            self._agenda.at(replica.group_id, await self._next_expiry_s(replica))
        return is_preparing or (is_cut_short and self.deleted > deleted)

    async def _expire_regional(self, replica: Replica, rules: TableRules) -> bool:
        """Delete a round's due items of a table without replicas; return whether that stopped at its limit."""
        left, after, count = DELETES_PER_ROUND_MAX, b"", _batch_size(replica, 0)
        items = self._begin_round(replica)
        while left > 0 and replica.status.is_leading:
            began = self._environment.now()
            notes = await self._due(replica, after, min(left, count), inf)
            if not notes:
                break
            left -= len(notes)
            after = notes[-1]
            if not await self._delete(
                replica, rules, {expiring_key(note)[1]: None for note in notes}, inf
            ):
                break
            if len(notes) == count:
                count = _batch_size(replica, self._environment.now() - began)
        if left <= 0:
            self._cut_short[replica.group_id] = items
        return left <= 0

    def _begin_round(self, replica: Replica) -> int:
        """Decide whether a round gives way to clients, and return the partition's count of items.

        It does not once clients add items faster than they are deleted: the expired ones would pile up for ever.
        """
        group, count = replica.group_id, replica.item_count
        if count >= self._cut_short.pop(group, inf):
            self._overtaken.add(group)
        else:
            self._overtaken.discard(group)
        return count

    def _forget(self, group: GroupId) -> None:
        self._shared.pop(group, None)
        self._cut_short.pop(group, None)
        self._overtaken.discard(group)

    # --- global tables ---

    async def _begin_global(self, replica: Replica, rules: TableRules, asks_regions: bool) -> bool:
        """Begin a round of a global table's partition, if one is due and allowed.

        Without `asks_regions` it is made at once, and the result is whether it stopped at its limit.
        """
        rule, attribute = rules.replication, rules.expiry_attribute
        assert rule is not None and attribute is not None  # noqa: PT018
        is_stale = rule.repair is not None and replica.feed.repairs.is_stale(rule.repair)
        if is_stale or replica.tally.is_full():
            return False
        shared, regions = self._shared.get(replica.group_id), region_numbers(rule)
        if shared is None or shared.regions != regions:
            shared = self._shared[replica.group_id] = _Shared(
                regions, ExpiryTurns(rule.region, regions)
            )
        if not asks_regions:
            shared.after = b""
            return await self._expire_global(replica, rules, shared, inf, asks_regions=False)
        if await self._next_expiry_s(replica) <= self._wall_clock():
            upto_s = self._other_regions.allow_upto(replica.table_id, attribute)
            if upto_s and not shared.is_busy:
                shared.is_busy = True
                self._other_regions.spawn(self._expire_beside(replica, rules, shared, upto_s))
        return False

    async def _expire_beside(
        self, replica: Replica, rules: TableRules, shared: _Shared, upto_s: int
    ) -> None:
        try:
            await self._expire_global(replica, rules, shared, upto_s, asks_regions=True)
        except LockedRecord:
            pass  # expiry waits for the table's key
        except Corruption as error:
            replica.fail(error)
        finally:
            shared.is_busy = False

    async def _expire_global(
        self,
        replica: Replica,
        rules: TableRules,
        shared: _Shared,
        upto_s: float,
        *,
        asks_regions: bool,
    ) -> bool:
        """Make a round of a global table's partition; return whether it stopped at its limit."""
        rule, attribute = rules.replication, rules.expiry_attribute
        assert rule is not None and attribute is not None  # noqa: PT018
        # A node reads and deletes for one partition at a time. Only the wait for other regions overlaps.
        working: AbstractAsyncContextManager[None] = (
            self._looking if asks_regions else nullcontext()
        )
        left, after, is_all_ours = DELETES_PER_ROUND_MAX, shared.after, True
        shared.turns.begin()
        items = self._begin_round(replica)
        while left > 0:
            async with working:
                due, after = await self._read_due(
                    replica, rule, after, min(left, LOOKUP_KEYS), upto_s
                )
            if not due:
                shared.after = b""
                return False
            left -= len(due)
            keys: list[bytes] | None = list(due)
            if asks_regions:
                keys = await self._other_regions.unreplaced(replica.table_id, attribute, due)
            if keys is None:
                return False
            now = self._environment.now()
            ours = [
                key for key in keys if shared.turns.is_ours(due[key][1], (key, due[key][0]), now)
            ]
            async with working:
                await self._delete_versions(
                    replica, rules, [(key, self._versions(rule, due[key])) for key in ours], upto_s
                )
            # The turns must see another region's item again, to notice that nobody deletes it.
            is_all_ours &= len(ours) == len(keys)
            if is_all_ours:
                shared.after = after
        self._cut_short[replica.group_id] = items
        return True

    async def _read_due(
        self, replica: Replica, rule: RegionRule, after: bytes, count: int, upto_s: float
    ) -> tuple[dict[bytes, Version], bytes]:
        """Return the versions of the next due items by key, oldest expiry first, and the last note read."""
        notes = await self._due(replica, after, count, upto_s)
        found: dict[bytes, Version] = {}
        size = 0
        for first in range(0, len(notes), READ_KEYS):
            keys = {note: expiring_key(note)[1] for note in notes[first : first + READ_KEYS]}
            async with self._engine.read_ahead([DATA + key for key in keys.values()]):
                for note, key in keys.items():
                    if size >= LOOKUP_BYTES or not replica.status.is_leading:
                        return found, after
                    after = note
                    if (record := self._engine.get(DATA + key)) is not None:
                        found[key] = record_timestamp(record), record_region(record) or rule.region
                        size += len(record)
            await asyncio.sleep(0)
        return found, after

    def _versions(self, rule: RegionRule, expired: Version) -> list[Version] | None:
        """Return the `Write.versions` that delete an item only in the version that was looked up."""
        return [expiry_version(expired, region_numbers(rule))]

    async def _delete_versions(
        self,
        replica: Replica,
        rules: TableRules,
        left: list[tuple[bytes, list[Version] | None]],
        upto_s: float,
    ) -> None:
        count = _batch_size(replica, 0)
        while left:
            began, batch, left = self._environment.now(), dict(left[:count]), left[count:]
            if not await self._delete(replica, rules, batch, upto_s):
                return
            if len(batch) == count:
                count = _batch_size(replica, self._environment.now() - began)

    # --- deleting ---

    def _due_range(self, upto_s: float) -> tuple[int, int]:
        """Return the first and last time of expiry of the items that may go now, which is `upto_s` at most."""
        first, last = expired_range(int(self._wall_clock()))
        return first, int(max(min(last, upto_s), first - 1))

    async def _due(self, replica: Replica, after: bytes, count: int, upto_s: float) -> list[bytes]:
        """Return the expiry entries that are due, starting after `after`, oldest first."""
        first, last = self._due_range(upto_s)
        group, generation = replica.group_id, replica.feed.expiry_generation
        start = max(expiry_key(group, generation, first, b""), replica.expiry_floor, after + b"\0")
        end = expiry_key(group, generation, last + 1, b"")
        notes = []
        with closing(self._engine.walk(start, end)) as cursor:
            for note, value in cursor:
                if value is None:
                    await asyncio.sleep(0)
                    continue
                notes.append(note)
                if len(notes) >= count:
                    break
        return notes

    async def _next_expiry_s(self, replica: Replica) -> float:
        """Return the earliest expiry time, past or future; infinite if no item expires.

        This raises the replica's `expiry_floor` to that entry, so that deleted entries are skipped only once.
        """
        while True:
            first, _ = expired_range(int(self._wall_clock()))
            group, generation = replica.group_id, replica.feed.expiry_generation
            start = max(expiry_key(group, generation, first, b""), replica.expiry_floor)
            _, end = expiry_range(group, generation, generation + 1)
            with closing(self._engine.walk(start, end)) as cursor:
                note, value = next(cursor, (end, b""))
            if replica.status.is_sound and replica.status.position == replica.applied_index:
                replica.expiry_floor = note if value is not None else note + b"\0"
            elif value is None:
                return first  # the engine is not up to date: the next round goes on
            if value is not None:
                return inf if note == end else expiring_key(note)[0]
            await asyncio.sleep(0)

    async def _delete(
        self,
        replica: Replica,
        rules: TableRules,
        items: Mapping[bytes, list[Version] | None],
        upto_s: float,
    ) -> bool:
        """Delete those of these items that are still expired, each with its `Write.versions`; whether any was."""
        async with self._engine.read_ahead([DATA + key for key in items]):
            if replica.feed.rules != rules or not replica.status.is_leading:
                return False  # time to live may be off, or the table may have other replicas
            return await self._write_deletions(replica, rules, items, upto_s)

    async def _write_deletions(
        self,
        replica: Replica,
        rules: TableRules,
        items: Mapping[bytes, list[Version] | None],
        upto_s: float,
    ) -> bool:
        first, last = self._due_range(upto_s)
        values = encode_item({":now": {"N": str(last)}, ":oldest": {"N": str(first)}})
        assert rules.expiry_attribute is not None
        names = {"#t": rules.expiry_attribute}
        # The time may be corrected backwards, and no deletion is to be stamped before its item's expiry.
        replica.deciding.follow(last * 1_000_000)
        answers = _Answers(len(items))
        link = LocalLink(answers.take)
        for number, (key, versions) in enumerate(items.items()):
            action = Action(
                DELETE, key, b"{}", condition=_STILL_EXPIRED, names=names, values=values
            )
            write = Write(
                number,
                replica.group_id,
                b"",  # nobody repeats it, so no replica need remember it
                [action],
                int(ANSWER_TIMEOUT_S * 1000),
                rules.local_indexes,
                CAUSE_EXPIRY,
                versions=versions,
            )
            if replica.group_id in self._overtaken:
                replica.on_write(link, write)
            else:
                self._job_writes.take_own(replica, link, write)
        try:
            async with asyncio.timeout(ANSWER_TIMEOUT_S):
                await answers.done
        except TimeoutError:
            return False
        finally:
            self.deleted += answers.deleted
            if answers.deleted:
                self._on_deleted(replica.table_id, answers.deleted)
        return answers.deleted > 0

    # --- preparing ---

    async def _prepare(self, replica: Replica, attribute: str) -> None:
        """Create expiry entries for a few pages of the items that predate time to live."""
        generation = replica.feed.expiry_generation
        for _ in range(PAGES_PER_ROUND_MAX):
            if replica.feed.expiry_prepared == BACKFILL_DONE:
                return
            async with self._engine.budget.jobs.step():
                if replica.feed.expiry_generation != generation or not replica.status.is_leading:
                    return
                page = self._page(replica, attribute)
            async with self._engine.read_ahead([DATA + key for key in page.keys]):
                replica.prepare_expiries(page)
                until = self._environment.now() + ANSWER_TIMEOUT_S
                while (
                    replica.feed.expiry_prepared == page.after
                    and replica.feed.expiry_generation == page.generation
                    and replica.status.is_leading
                ):
                    await asyncio.sleep(0.005)
                    if self._environment.now() > until:
                        return

    def _page(self, replica: Replica, attribute: str) -> ExpiryPage:
        feed = replica.feed
        start, end = data_range(replica.start, replica.end)
        after = feed.expiry_prepared
        keys: list[bytes] = []
        items = size = 0
        items_max = self._engine.budget.jobs.step_size(SHORT_PAGE_ITEMS, PAGE_ITEMS)
        cursor = self._engine.walk(DATA + after + b"\0" if after else start, end)
        try:
            for found, record in cursor:
                upto = found[len(DATA) :]
                if record is None:
                    return ExpiryPage(feed.expiry_generation, after, upto, keys)
                if part_of(found, len(DATA)) != ITEMS_PART:
                    cursor.skip_to(part_start(found, ITEMS_PART, len(DATA)))
                    continue
                body = open_record(record)
                items += 1
                size += len(record)
                if stored_expiry(body, attribute):
                    keys.append(upto)
                if items >= items_max or size >= PAGE_BYTES:
                    return ExpiryPage(feed.expiry_generation, after, upto, keys)
        finally:
            cursor.close()
        return ExpiryPage(feed.expiry_generation, after, BACKFILL_DONE, keys)

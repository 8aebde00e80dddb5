"""Counts or deletes the erased items of a partition that is led here, a page at a time.

A stored key has only a digest of the partition key, so the first item of each item collection is opened.

A deletion takes no later write with it. In a global table it has the version just above the erased one, as an
expiry has. In a regional one its condition is that the item is absent, which holds while an erasure hides it.
"""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable, Generator
from contextlib import closing, suppress
from dataclasses import dataclass, field
from typing import Final

from datamodel.items.erased_keys import NO_CUT, Matcher
from datamodel.items.key_encoding import ITEMS_PART, collection_start, part_of, part_start
from datamodel.items.partial_items import open_item
from datamodel.items.stored_items import open_record, record_region, record_timestamp
from proto.wire.erasure_messages import AskErasure, ErasurePage
from proto.wire.feed_messages import CAUSE_ERASURE, TableRules
from proto.wire.link import Link
from proto.wire.messages import DELETE, Action, Message, Write, Written, WrongPartition
from proto.wire.region_messages import Version
from runtime.jobs.scheduler import Turn
from runtime.time_slice import TimeSlice
from storagenode.engines.engine import DATA, Engine, Range, data_range
from storagenode.feed.consumers import Consumer
from storagenode.replicas.failures import DAMAGE, UNREADABLE
from storagenode.replicas.job_writes import JobWrites
from storagenode.replicas.leading.versions import region_of
from storagenode.replicas.replica import Replica
from storagenode.replicas.versions import expiry_version, region_numbers
from storagenode.workers.global_indexes.feeder import IndexFeeder
from storagenode.workers.local_link import LocalLink
from storagenode.workers.regions.sender import RegionSender

PAGE_RECORDS: Final = 300
PAGE_BYTES: Final = 512 << 10
"""A page ends at these limits, or with its time slice. It is read in one turn of the event loop."""
FULL_PAGE_SLICES: Final = 3
"""The time slices of a page while jobs give way to nobody. Each page costs a round trip."""
DELETES_MAX: Final = 128
"""Maximum deletions of a page."""
ANSWER_TIMEOUT_S: Final = 3.0


@dataclass(slots=True)
class _Found:
    """A page: where it ends, the count of later items by rule, and each erased item with its version and rules."""

    upto: bytes
    later: list[int]
    erased: dict[bytes, tuple[Version, list[int]]] = field(default_factory=dict)


class ErasurePages:
    """Answers `AskErasure`."""

    def __init__(
        self,
        engine: Engine,
        flush: Callable[[], None],
        spawn: Callable[[Awaitable[None]], object],
        feeder: IndexFeeder,
        sender: RegionSender,
        job_writes: JobWrites,
        now: Callable[[], float],
    ) -> None:
        """Create the answerer of one node. `flush` brings what is applied into the engine."""
        self._engine, self._flush, self._spawn = engine, flush, spawn
        self._feeder, self._sender, self._now = feeder, sender, now
        self._job_writes = job_writes

    def answer(self, replica: Replica, link: Link, request: AskErasure) -> None:
        """Answer once this replica is sure to lead: a deposed leader could lack items."""

        def confirmed(leads: bool) -> None:
            if leads:
                self._spawn(self._answer(replica, link, request))
            else:
                link.send(replica.status.refusal(request.id))

        replica.confirm_leadership(confirmed)

    async def _answer(self, replica: Replica, link: Link, request: AskErasure) -> None:
        answer: Message | None = None
        # A question without a start reads nothing.
        turn = await self._engine.budget.jobs.turn() if request.start else Turn()
        try:
            answer = await self._page(replica, request, turn)
        except UNREADABLE as error:
            if isinstance(error, DAMAGE):
                replica.fail(error)
        link.send(answer or replica.status.refusal(request.id))

    async def _page(self, replica: Replica, request: AskErasure, turn: Turn) -> Message | None:
        """Return the answer; None if this replica cannot give one now. The turn ends with the reading."""
        rules = replica.feed.rules
        if (
            0 if rules is None else rules.version
        ) < request.rules_version or not replica.status.is_leading:
            return None
        is_outside = request.start and not replica.start <= request.start < replica.end
        if is_outside or replica.feed.may_be_replaced:
            return WrongPartition(request.id, request.group)
        for rule in request.rules if request.deletes else ():
            # The cut is the latest of all clocks. No write behind the sweep may be stamped before it.
            if (cut_us := rule.further_cut_us or dict(rule.cuts).get(0, NO_CUT)) != NO_CUT:
                replica.deciding.follow(cut_us)
        self._flush()
        found = self._read(replica, request) if request.start else _Found(b"", [])
        turn.end()
        if request.deletes and found.erased:
            if rules is None or not set(request.rules) <= set(rules.erasures):
                return None
            deleted = await self._delete(replica, rules, found)
            if len(deleted) < len(found.erased):
                found.upto = request.start  # as when a transaction holds an item
            found.erased = {key: found.erased[key] for key in deleted}
            if not replica.status.is_leading:
                return None
        counts = Counter(number for _, of_item in found.erased.values() for number in of_item)
        if not request.start:
            self._feeder.hurry(replica)
            self._sender.hurry(replica)
        return ErasurePage(
            request.id,
            found.upto,
            [counts[number] for number in range(len(request.rules))],
            found.later,
            replica.timestamp,
            replica.deciding.oldest_s,
            replica.feed_position,
            _passed(self._feeder, replica),
            _passed(self._sender, replica),
            None if replica.feed.shards else replica.feed.trimmed,
            0 if rules is None else rules.version,
        )

    def _read(self, replica: Replica, request: AskErasure) -> _Found:
        ranges = request.ranges or [(request.start, replica.end)]
        found = _Found(min(ranges[-1][1], replica.end), [0] * len(request.rules))
        slices = self._engine.budget.jobs.step_size(1, FULL_PAGE_SLICES)
        size, time_slice = 0, TimeSlice(self._now, slices)
        with closing(self._steps(replica, request, ranges, found)) as steps:
            for count, (key, record_bytes) in enumerate(steps):
                is_full = request.deletes and len(found.erased) >= DELETES_MAX
                is_long = count >= PAGE_RECORDS or size >= PAGE_BYTES or time_slice.is_over()
                # The first two steps open a range and read a record, which even the slowest page must do.
                if count > 1 and (is_full or is_long):
                    found.upto = key
                    break
                size += record_bytes
        return found

    def _steps(
        self, replica: Replica, request: AskErasure, ranges: list[Range], found: _Found
    ) -> Generator[tuple[bytes, int], None, None]:
        """Enter the items of some ranges into `found`. Before each step, yield its key and its bytes."""
        matcher = Matcher((each.keys, number) for number, each in enumerate(request.rules))
        name, own = request.key_name, region_of(replica.feed)
        collection, matching = b"", list[int]()
        for first, behind in ranges:
            if (start := max(first, request.start)) >= (end := min(behind, replica.end)):
                continue
            yield start, 0
            with closing(self._engine.walk(*data_range(start, end))) as cursor:
                for stored_key, record in cursor:
                    key = stored_key[len(DATA) :]
                    if record is None:
                        found.upto = min(key + b"\0", end)
                        return
                    yield key, len(record)
                    is_item = part_of(key) == ITEMS_PART
                    if is_item and collection_start(key) != collection:
                        collection = collection_start(key)
                        matching = matcher.matching(open_item(open_record(record), (name,))[name])
                    if not (is_item and matching):
                        cursor.skip_to(part_start(stored_key, ITEMS_PART, len(DATA)))
                        continue
                    stored = record_timestamp(record), record_region(record)
                    version = stored[0], stored[1] or own
                    for number in matching:
                        if request.rules[number].at(key).sweeps(stored):
                            found.erased.setdefault(key, (version, []))[1].append(number)
                        else:
                            found.later[number] += 1

    async def _delete(self, replica: Replica, rules: TableRules, found: _Found) -> list[bytes]:
        """Delete a page's erased items, and return the keys of those that are known to be gone."""
        keys, gone = list(found.erased), list[bytes]()
        answers: asyncio.Queue[Message] = asyncio.Queue()
        link = LocalLink(answers.put_nowait)
        for number, (key, (version, _)) in enumerate(found.erased.items()):
            if rules.replication is None:
                names, versions = {"#k": rules.key_names[0]}, None
                action = Action(
                    DELETE, key, b"{}", condition="attribute_not_exists(#k)", names=names
                )
            else:
                versions = [expiry_version(version, region_numbers(rules.replication))]
                action = Action(DELETE, key, b"{}")
            write = Write(
                number,
                replica.group_id,
                b"",  # nobody repeats it, so no replica need remember it
                [action],
                int(ANSWER_TIMEOUT_S * 1000),
                rules.local_indexes,
                CAUSE_ERASURE,
                versions=versions,
            )
            self._job_writes.take_own(replica, link, write)
        with suppress(TimeoutError):
            async with asyncio.timeout(ANSWER_TIMEOUT_S):
                for _ in keys:
                    answer = await answers.get()
                    if isinstance(answer, Written) and not answer.reasons:
                        gone.append(keys[answer.id])
        return gone


def _passed(consumer: Consumer[Replica], replica: Replica) -> int:
    """Return the position up to which a consumer has a partition's changes."""
    needed = consumer.needs_from(replica)
    return replica.feed_position if needed is None else needed - 1

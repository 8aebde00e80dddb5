"""One step of a repair, which brings a partition all that a source has in its next range of keys.

    1. Read the partition's own entries, and cut them into ranges.
    2. Send the ranges' digests. The source says which differ. If few do, cut those finer, and ask again.
    3. Send the keys and versions in those ranges. The source sends what it has that is newer.
    4. Write that as another region's writes: each version is applied only if it is still the newer one. An item
       that is refused for its age stops the pass.

A step leaves nothing behind but the key at which the next one begins, so any leader can take the next one.
"""

import asyncio
from bisect import bisect_right
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Final, NamedTuple

import grpc

from catalog.erasures.rows import ProgressRow
from catalog.erasures.set_backs import has_cut_of, unswept_rules
from catalog.global_tables.key_secrets import keyed_id
from catalog.global_tables.watching import WATCH, why_refused
from datamodel.errors import MalformedItem
from datamodel.items.erased_keys import ErasureRule
from datamodel.items.items import decode_item, item_size
from datamodel.items.key_encoding import KEYSPACE_SIZE
from proto.replication_pb2 import ItemVersion, PullRequest, PullResponse
from proto.wire.feed_messages import CAUSE_REGION
from proto.wire.link import Link
from proto.wire.messages import DELETE, PUT, Action, Message, Refused, Unavailable, Write, Written
from proto.wire.region_messages import OLD_ITEMS, TOO_OLD, Entry, PeerRule, RepairRule, Repairs
from runtime.cluster.copies import APART_REASON
from runtime.cluster.item_versions import TableKeys
from storagenode.engines.engine import Engine
from storagenode.feed.feed_state import FeedChange, FeedState
from storagenode.feed.repair_state import with_floor
from storagenode.replicas.failures import DAMAGE, UNREADABLE
from storagenode.replicas.job_writes import STEP_ACTIONS
from storagenode.replicas.leading.versions import PulledWrite, region_of
from storagenode.replicas.replica import Replica
from storagenode.workers.local_link import LocalLink
from storagenode.workers.regions.entries import (
    PAGE_BYTES,
    PAGE_ENTRIES,
    digest_of,
    read_page,
)
from storagenode.workers.regions.pace import Pace
from storagenode.workers.regions.sender import RegionChannels
from storagenode.workers.regions.window import Window

RANGE_ENTRIES: Final = 100
FINE_RANGE_ENTRIES: Final = 10
"""The entries under one digest, in the first round and in the second."""
STEP_PAGES: Final = 8
"""Maximum pages that a step reads. The finer ranges of half of them must fit into one request."""
LISTED_BYTES_MAX: Final = 32 << 10
"""A step ends with the differing range whose list reaches this size."""
COMPARE_TIMEOUT_S: Final = 10.0
FETCH_TIMEOUT_S: Final = 30.0
"""It is longer, because even on a thin link an answer has at least one whole item."""
WRITE_TIMEOUT_MS: Final = 5_000


class Blocked(Exception):
    """A repair cannot go on now. The message says why, for people."""


@dataclass(slots=True)
class Shared:
    """What the steps of one node have in common.

    Attributes:
        engine: The store.
        flush: Brings what is applied into it.
        peers: Other regions.
        pace: Sets the rests.
        refuses_write: Answers a write for which the partition's disks have no space, and returns whether it has.
        reading: Lets one page be read in each turn of the loop.
        pulled_items: The items and deletions that were pulled and written.
        link_bytes: The bytes of all answered requests, and of their answers.
    """

    engine: Engine
    flush: Callable[[], None]
    peers: RegionChannels
    pace: Pace
    refuses_write: Callable[[Replica, Link, Write], bool]
    reading: asyncio.Lock = field(default_factory=asyncio.Lock)
    pulled_items: int = 0
    link_bytes: int = 0


class Stride(NamedTuple):
    """How many of its own entries a step reads, and whether it compares digests before it lists them."""

    entries: int
    compares: bool


FIRST_STRIDE: Final = Stride(PAGE_ENTRIES, True)
"""The stride at the beginning and after a failure. It costs little if the source is away."""


class _Range(NamedTuple):
    start: bytes
    end: bytes
    digest: bytes
    known: list[Entry]  # with empty bodies


class Step:
    """One step of one partition from one source.

    Attributes:
        rest_s: How long the partition must rest for it, also if it has failed.
        source_now_us: The source's time before it read anything.
    """

    def __init__(
        self, shared: Shared, replica: Replica, peer: PeerRule, window: Window, epoch: bytes
    ) -> None:
        """Prepare a step. Unless `epoch` is empty, the source must be in it."""
        self.rest_s = 0.0
        self.source_now_us = 0
        self._shared = shared
        self._replica = replica
        self._leadership = replica.leadership
        self._peer = peer
        self._window = window
        self._epoch = epoch
        self._keys = TableKeys(replica.table_id)
        rule, repairs = replica.feed.repair_rule, replica.feed.repairs
        assert rule is not None, "it has a source"
        self._rule = rule
        self._is_scheduled = repairs.pulled_from(peer).last.epoch == rule.epoch
        # A partition that is being filled takes all deletions: another source may still have their items.
        self._deletions_after_us = rule.horizon_us if repairs.complete_us else 0

    async def take(self, start: bytes, stride: Stride) -> tuple[bytes, Stride]:
        """Repair from a keyspace key on. Return the key up to which that is durable, and the next stride.

        Raises:
            Blocked: The step must be repeated.
        """
        ranges = differing = await self._read(start, stride.entries)
        upto = ranges[-1].end
        if stride.compares:
            differing, upto = await self._compare(ranges)
            finer = [
                part
                for each in (differing if 2 * len(differing) <= len(ranges) else ())
                for part in self._cut(each.start, each.end, each.known, FINE_RANGE_ENTRIES)
            ]
            if len(finer) > len(differing):
                differing, compared = await self._compare(finer)
                upto = upto if compared == finer[-1].end else compared
        if differing and (fetched := await self._fetch(differing)) < differing[-1].end:
            # Where so much differs that an answer is full, digests would only cost a round trip.
            passed = sum(len(each.known) for each in ranges if each.end <= fetched)
            is_dense = fetched < differing[0].end
            return fetched, Stride(max(2 * passed, RANGE_ENTRIES), not is_dense)
        return upto, Stride(STEP_PAGES * PAGE_ENTRIES, True)

    def _check(self) -> None:
        """Raise `Blocked` unless the partition may still read and take what this step is about."""
        replica, rule = self._replica, self._replica.feed.repair_rule
        if replica.leadership is not self._leadership or not replica.status.is_leading:
            raise Blocked("the partition has another leader")
        if rule is None or self._peer not in rule.peers:
            raise Blocked("the partition has new rules")
        table = self._shared.peers.access().view.tables_by_id.get(replica.table_id)
        if table is not None and table.key_refusal:
            raise Blocked(table.key_refusal)

    async def _read(self, start: bytes, entries: int) -> list[_Range]:
        shared, replica = self._shared, self._replica
        ranges: list[_Range] = []
        for _ in range(STEP_PAGES):
            async with shared.reading, shared.engine.budget.jobs.step():
                await asyncio.sleep(0)
                self._check()
                if start >= replica.end:
                    raise Blocked("the partition has split")
                shared.flush()
                began, region = shared.pace.now(), region_of(replica.feed)
                try:
                    page = read_page(shared.engine, start, replica.end, region, entries)
                except UNREADABLE as error:
                    if isinstance(error, DAMAGE):
                        replica.fail(error)
                    raise Blocked("the partition cannot read its items") from error
                known: list[Entry] = [
                    (key, version, body and b"") for key, version, body in page.entries
                ]
                ranges += self._cut(start, page.upto, known, RANGE_ENTRIES)
                self._owe(shared.pace.after_reading(began, self._is_scheduled))
            # A page of large items counts as a full one.
            start, entries = page.upto, entries - PAGE_ENTRIES
            if start == replica.end or entries <= 0:
                break
        return ranges

    def _cut(self, start: bytes, end: bytes, entries: list[Entry], size: int) -> list[_Range]:
        """Cut a range with these entries into ranges of `size` entries, which leave no key out."""
        ranges = []
        for first in range(0, max(len(entries), 1), size):
            some, upto = entries[first : first + size], end
            if first + size < len(entries):
                upto = _separator(some[-1][0], entries[first + size][0])
            ranges.append(_Range(start, upto, digest_of(some, self._deletions_after_us), some))
            start = upto
        return ranges

    async def _compare(self, ranges: list[_Range]) -> tuple[list[_Range], bytes]:
        """Return the ranges that differ, and the key up to which the source has compared."""
        short, asked, at = self._keys.short, [], b""
        for each in ranges:
            start, at = b"" if each.start == at else short(each.start), each.end
            asked.append(PullRequest.Range(start=start, end=short(at), digest=each.digest))
        response = await self._call(asked, 0, COMPARE_TIMEOUT_S)
        compared = list(zip(ranges, response.differs, strict=False))
        if not compared:
            raise Blocked("the source has compared nothing")
        return [each for each, differs in compared if differs], compared[-1][0].end

    async def _fetch(self, ranges: list[_Range]) -> bytes:
        """Pull and write what is newer in the first of these ranges. Return the key up to which that is done."""
        short, asked, size = self._keys.short, [], 0
        for each in ranges:
            listed = PullRequest.Range(start=short(each.start), end=short(each.end))
            for key, (timestamp, region), _ in each.known:
                listed.known.add(key=key[KEYSPACE_SIZE:], timestamp=timestamp, region=region)
            asked.append(listed)
            if (size := size + listed.ByteSize()) >= LISTED_BYTES_MAX:
                break
        bytes_max = min(await self._window.turn(), PAGE_BYTES)
        call, carried = self._window.begin(bytes_max), 0
        try:
            response = await self._call(asked, bytes_max, FETCH_TIMEOUT_S)
            carried = response.ByteSize()
        finally:
            self._window.end(call, carried)
        upto = self._keys.full_end(response.upto)
        if not ranges[0].start < upto <= ranges[len(asked) - 1].end:
            raise Blocked("the source has answered for other keys")
        if response.versions:
            self._owe(self._shared.pace.after_copying(response.versions))
            await self._write_in_steps(response.versions)
        return upto

    def _unswept_rules(self) -> list[ErasureRule]:
        view = self._shared.peers.access().view
        table = view.tables_by_id.get(self._replica.table_id)
        return [] if table is None else unswept_rules(table, view.rows(ProgressRow))

    async def _call(
        self, ranges: list[PullRequest.Range], bytes_max: int, timeout_s: float
    ) -> PullResponse:
        self._check()
        peers, region, rule = self._shared.peers, self._peer.region, self._rule
        table = peers.access().view.tables_by_id.get(self._replica.table_id)
        if table is None or table.replication is None:
            raise Blocked("the catalog does not say whose items these are")
        if (stub := peers.stub(region)) is None:
            raise Blocked(APART_REASON if peers.is_apart else "nobody said where the source is")
        request = PullRequest(
            table_name=table.name,
            global_id=keyed_id(table),
            to=region,
            region=table.replication.region,
            **peers.caller(region),
            replica_id=rule.replica_id,
            source_id=self._peer.replica_id,
            epoch=self._epoch,
            horizon_us=rule.horizon_us,
            fresh_us=self._replica.feed.repairs.fresh_us(rule),
            deletions_after_us=self._deletions_after_us,
            is_scheduled=self._is_scheduled,
            bytes_max=bytes_max,
            ranges=ranges,
        )
        size, settings = request.ByteSize(), peers.access().view.settings
        watched = {name: settings[name] for name in (WATCH + region,) if name in settings}
        try:
            response: PullResponse = await stub.Pull(request, timeout=timeout_s)
        except grpc.aio.AioRpcError as error:
            if error.code() is grpc.StatusCode.FAILED_PRECONDITION:
                raise Blocked(error.details()) from error
            await peers.failed(region, self._shared.pace.now())
            raise Blocked(f"{error.code().name}: {error.details()}") from error
        self._shared.link_bytes += size + response.ByteSize()
        if response.versions and has_cut_of(table, region):
            # A restored source may have erased items, and knows that only once it has taken a heartbeat.
            source = region, response.cluster_id, response.beat
            if reason := why_refused(watched, *source, is_strict=lambda: True):
                raise Blocked(reason)
        self.source_now_us = self.source_now_us or response.now_us
        self._owe(response.rest_s)
        await self._lower_floor(response.fresh_us)
        return response

    async def _lower_floor(self, source_fresh_us: int) -> None:
        """Store how old the source's copy may be, before anything is concluded from it."""
        self._check()
        repairs = self._replica.feed.repairs
        if with_floor(repairs, self._rule, source_fresh_us) is not repairs:
            await store(self._replica, lambda now, rule: with_floor(now, rule, source_fresh_us))

    async def _write_in_steps(self, versions: Sequence[ItemVersion]) -> None:
        jobs = self._shared.engine.budget.jobs
        while versions:
            async with jobs.step():
                count = jobs.step_size(STEP_ACTIONS, len(versions))
                await self._write(versions[:count])
            versions = versions[count:]

    async def _write(self, versions: Sequence[ItemVersion]) -> None:
        match await self._try_write(versions):
            case Written(reasons=[]):
                self._shared.pulled_items += len(versions)
            case Written(reasons=reasons) if any(each.code == TOO_OLD for each in reasons):
                raise Blocked(OLD_ITEMS)
            case Written():
                raise Blocked("an undecided transaction or an erasure holds an item")
            case Refused(code="ValidationException") if len(versions) > 1:
                # With the items that they replace they may be too much for one log entry.
                await self._write(versions[: len(versions) // 2])
                await self._write(versions[len(versions) // 2 :])
            case Refused(code=code, message=message):
                raise Blocked(message or code)
            case Unavailable(reason=reason):
                raise Blocked(reason)
            case _:
                raise Blocked("the partition has split, or has another leader")

    async def _try_write(self, versions: Sequence[ItemVersion]) -> Message:
        self._check()
        replica, rules = self._replica, self._replica.feed.rules
        assert rules is not None, "it has a rule for repairs"
        request = PulledWrite(
            0,
            replica.group_id,
            b"",
            [self._action(each) for each in versions],
            WRITE_TIMEOUT_MS,
            rules.local_indexes,
            CAUSE_REGION,
            versions=[(each.timestamp, each.region) for each in versions],
            unswept=self._unswept_rules(),
            is_admitted=self._peer.region in self._rule.admitted and not self._is_scheduled,
        )
        answers: asyncio.Queue[Message] = asyncio.Queue()
        link = LocalLink(answers.put_nowait)
        if not self._shared.refuses_write(replica, link, request):
            replica.on_write(link, request)
        return await answers.get()

    def _action(self, version: ItemVersion) -> Action:
        key, body = self._keys.full(version.key), version.body
        if version.is_deleted:
            return Action(DELETE, key, b"{}")
        try:
            return Action(PUT, key, body, item_size(decode_item(body)))
        except MalformedItem as error:
            raise Blocked("the source has sent a malformed item") from error

    def _owe(self, rest_s: float) -> None:
        self.rest_s = max(self.rest_s, rest_s)


def _separator(lower: bytes, upper: bytes) -> bytes:
    """Return the shortest beginning of a key that lies above a lower key."""
    return upper[: bisect_right(range(len(upper)), lower, key=lambda size: upper[:size])]


async def store(replica: Replica, change: Callable[[Repairs, RepairRule], Repairs]) -> None:
    """Change a partition's replicated state of repairs. Raise `Blocked` if that is not known to be committed."""

    def make(state: FeedState, _position: int, _now_ms: int) -> FeedChange | None:
        rule = state.repair_rule
        return None if rule is None else FeedChange(repairs=change(state.repairs, rule))

    outcome: asyncio.Queue[bool] = asyncio.Queue()
    replica.change_feed(make, outcome.put_nowait)
    if not await outcome.get():
        raise Blocked("the partition has another leader")

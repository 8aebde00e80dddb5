"""Splitting a partition that is led here, beside its traffic.

    choose the key -> count what lies behind it -> one log entry divides the partition -> the new one is led

A large partition is not read: the key and the counts come from the engine's estimates, and both parts are
recounted afterwards (`repair.recounting`).

Only the last two make anybody wait, for some milliseconds at any size: before them all replicas take a
checkpoint, so that the one which the new partition needs is quick. docs/decisions/0008 says why it is safe
wherever it stops.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from contextlib import closing
from dataclasses import dataclass

from catalog.rows import RECOVERY_SHIFT
from datamodel.items.key_encoding import (
    ITEMS_PART,
    collection_start,
    part_of,
    part_start,
    unused_key,
)
from datamodel.items.stored_items import LockedRecord
from proto.wire.places import Child
from raft.group import GroupId
from storagenode.engines.bulk_reads import PacedReads
from storagenode.engines.engine import (
    DATA,
    Engine,
    Snapshot,
    SnapshotExpired,
    data_range,
)
from storagenode.engines.middle_keys import first_key, middle_key
from storagenode.node import Node
from storagenode.repair.recounting import has_parts, item_sizes
from storagenode.replicas.failures import DAMAGE
from storagenode.replicas.load import load_split
from storagenode.replicas.log_entries import PastSplit, Split
from storagenode.replicas.replica import Replica
from storagenode.replicas.splits import Tally

log = logging.getLogger(__name__)

SMALL_ITEMS_MAX = 100_000
SMALL_BYTES_MAX = 64 << 20
"""A partition within both limits is read before its split, which takes a few seconds at most."""
SETTLE_S = 0.2
"""Delay between this node's preparatory checkpoint and the split, so that the other replicas have theirs too."""
CHECKPOINT_S = 5.0
"""Timeout for the preparatory checkpoint, however busy the disk is."""
POLL_S = 0.02
TIMEOUT_S = 4.0
"""After this timeout, the split is reported as still running."""
LOST = "leadership was lost"
ONE_ITEM = "it has one item, or one item collection in a table with local indexes"
TOO_NARROW = "its sort keys differ only by zero bytes at their end"
WITHDRAWN = "the split was withdrawn"


class SplitDeferred(Exception):
    """The replica does not lead, or something else is under way: read the status again, then retry."""


class Indivisible(Exception):
    """The partition cannot be split as asked."""


@dataclass(frozen=True, slots=True)
class _Request:
    """The arguments of `Splitter.split` that say how to split."""

    child_group: int
    epoch: int
    at: bytes
    by_load: bool
    term: int


class Splitter:
    """All splits that begin on this node.

    Attributes:
        splits: Done since the start.
    """

    def __init__(
        self,
        node: Node,
        engine: Engine,
        spawn: Callable[[Awaitable[None]], object],
    ) -> None:
        """Create; `spawn` runs a background task."""
        self._reads = PacedReads(engine.budget.jobs)
        self.splits = 0
        self._node = node
        self._engine = engine
        self._spawn = spawn
        self._under_way: dict[GroupId, asyncio.Future[SplitDeferred | Indivisible | None]] = {}
        # The highest withdrawn child of each group, since the numbers of children only grow. Memory is enough: a
        # request is valid in one term, and a node that has restarted never leads that term again.
        self._withdrawn: dict[GroupId, int] = {}

    async def split(
        self,
        group: GroupId,
        child_group: int,
        epoch: int,
        at: bytes,
        *,
        by_load: bool,
        seen_index: int | None = None,
        term: int = 0,
    ) -> tuple[Replica, PastSplit]:
        """Give the upper part of a partition that is led here to a new group. Idempotent by `child_group`.

        Args:
            group: The partition's group.
            child_group: Number of the new group.
            epoch: The epoch of both partitions' descriptions after the split.
            at: First keyspace key of the new partition; empty: chosen here.
            by_load: Whether to halve the load instead of the bytes.
            seen_index: An index of the group from a time when the split's job existed. A later recovery has ended
                that job, so the child would be taken for a left-over, and closed with its items.
            term: The leader's term at such a time; 0: any. A leader of a later term would not know whether the
                split was withdrawn.

        Returns:
            The replica that leads what stays, and what was done.

        Raises:
            SplitDeferred: Ask again.
            Indivisible: Do not ask that again.
        """
        replica = self._leader(group)
        recoveries = replica.applied_index >> RECOVERY_SHIFT
        if seen_index is not None and seen_index >> RECOVERY_SHIFT < recoveries:
            raise SplitDeferred(f"group {group} was recovered meanwhile")
        if _past_split(replica, child_group) is None:
            if group not in self._under_way:
                # The split continues if the caller goes away; a repeated request finds it in progress or done.
                self._under_way[group] = asyncio.get_running_loop().create_future()
                self._spawn(self._run(replica, _Request(child_group, epoch, at, by_load, term)))
            if (outcome := await self._outcome(group)) is not None:
                raise outcome
        done = _past_split(replica, child_group)
        if done is None:
            raise SplitDeferred(LOST)
        return replica, done

    async def withdraw(self, group: GroupId, child_group: int) -> tuple[Replica, PastSplit]:
        """Keep all earlier requests for a child from succeeding, or return what `split` does if one has.

        Raises:
            SplitDeferred: Ask again.
            Indivisible: The split has not happened, and never will.
        """
        replica = self._leader(group)
        self._withdrawn[group] = max(child_group, self._withdrawn.get(group, 0))
        if group in self._under_way:
            await self._outcome(group)  # its entry may be in the log already
        # A deposed leader does not know what its successor has done, or is about to be asked.
        confirmed: asyncio.Future[bool] = asyncio.get_running_loop().create_future()
        replica.confirm_leadership(confirmed.set_result)
        if not await asyncio.shield(confirmed):
            raise SplitDeferred(LOST)
        done = _past_split(replica, child_group)
        if done is None:
            raise Indivisible(WITHDRAWN)
        return replica, done

    def _leader(self, group: GroupId) -> Replica:
        """Return the group's replica on this node; raise `SplitDeferred` unless it leads."""
        replica = self._node.replicas.get(group)
        if replica is None or not replica.status.is_leading:
            raise SplitDeferred(f"no leader of group {group} here")
        return replica

    async def _outcome(self, group: GroupId) -> SplitDeferred | Indivisible | None:
        """Wait for the group's running split, and return what `_try` did. Raises `SplitDeferred` on a timeout."""
        try:
            async with asyncio.timeout(TIMEOUT_S):
                return await asyncio.shield(self._under_way[group])
        except TimeoutError:
            raise SplitDeferred(f"group {group} is being split") from None

    def _why_stale(self, replica: Replica, request: _Request) -> SplitDeferred | Indivisible | None:
        """Return the error for a request that is withdrawn or of another term; None for any other."""
        if request.child_group <= self._withdrawn.get(replica.group_id, 0):
            return Indivisible(WITHDRAWN)
        if request.term not in (0, replica.status.group.term):
            return SplitDeferred(f"the request is for term {request.term}")
        return None

    async def _run(self, replica: Replica, request: _Request) -> None:
        outcome = await self._try(replica, request)
        self._under_way.pop(replica.group_id).set_result(outcome)

    async def _try(self, replica: Replica, request: _Request) -> SplitDeferred | Indivisible | None:
        """Try the split; return the reason if it is not done."""
        if (stale := self._why_stale(replica, request)) is not None:
            return stale
        try:
            start = await self._start(replica, request.at, request.by_load)
            is_estimate = _is_large(replica)
            if is_estimate:
                tally = self._estimate(replica, start)
            else:
                tally = await self._count(replica, start)
            await self._take_checkpoints(replica)
            await self._divide(replica, tally, request, is_estimate=is_estimate)
        except (SplitDeferred, Indivisible) as error:
            return error
        except SnapshotExpired as error:
            replica.splitting.tally = None
            return SplitDeferred(str(error))
        except LockedRecord:
            replica.splitting.tally = None
            # The key may never return, and a deferred split would hold up the table's deletion until it does.
            return Indivisible("its table's KMS key cannot be used")
        except DAMAGE as error:
            replica.fail(error)
            return SplitDeferred("the partition's data is damaged here")
        self.splits += 1
        extra = {"group": replica.group_id, "child": request.child_group, "items": tally.item_count}
        log.info("partition split", extra=extra)
        return None

    # --- where ---

    async def _start(self, replica: Replica, at: bytes, by_load: bool) -> bytes:
        """First key of the part that goes."""
        if at or not by_load:
            start = at or await (self._middle if _is_large(replica) else self._median)(replica)
        else:
            samples, whole = list(replica.status.load.samples), has_parts(replica)
            found = load_split(samples, replica.start, replica.end, whole_collections=whole)
            if isinstance(found, str):
                raise Indivisible(found)
            start = found
        if start and has_parts(replica):
            start = collection_start(start)
        if not replica.start < start < replica.end:
            raise Indivisible(ONE_ITEM)
        if unused_key(replica.start, replica.end) is None:  # a stream's filler record needs one
            raise Indivisible(TOO_NARROW)
        return start

    async def _median(self, replica: Replica) -> bytes:
        """Where the second half of the partition's bytes begins; empty if it has one item (or item collection)."""
        whole = has_parts(replica)
        half, size = replica.size_bytes / 2, 0
        first = found = b""
        with closing(self._engine.snapshot()) as snapshot:
            async for sizes in self._reads.run(item_sizes(snapshot, replica.start, replica.end)):
                for key, size_bytes in sizes:
                    if whole and part_of(key) != ITEMS_PART:
                        continue
                    here = collection_start(key) if whole else key
                    first = first or here
                    if here > first:
                        found = here
                        if size >= half:
                            return found
                    size += size_bytes
        return found

    async def _middle(self, replica: Replica) -> bytes:
        """Return what `_median` does, by the space that the engine's files give to ranges."""
        start, end = data_range(replica.start, replica.end)
        with closing(self._engine.snapshot()) as snapshot:
            found = await middle_key(snapshot, self._engine.approximate_size_bytes, start, end)
            if found and has_parts(replica):
                first = await first_key(snapshot, start, end)
                second = await first_key(snapshot, part_start(first, ITEMS_PART, len(DATA)), end)
                found = second and max(found, second)
        return found[len(DATA) :]

    # --- how much ---

    def _estimate(self, replica: Replica, start: bytes) -> Tally:
        """Give the keys from `start` on the share of the counters that they have of the space."""
        size_of = self._engine.approximate_size_bytes
        lower = size_of(*data_range(replica.start, start))
        upper = size_of(*data_range(start, replica.end))
        share = upper / (lower + upper) if upper else 0.0
        tally = Tally(start, has_parts=has_parts(replica))
        tally.item_count = int(share * replica.item_count)
        tally.size_bytes = int(share * replica.size_bytes)
        tally.index_sizes = [int(share * each) for each in replica.index_sizes]
        return tally

    async def _count(self, replica: Replica, start: bytes) -> Tally:
        """Count what is there from `start` on; the tally goes on with every write."""
        _check_leading(replica)
        splitting = replica.splitting
        tally = Tally(start, has_parts=has_parts(replica))
        quiet: asyncio.Future[Snapshot | None] = asyncio.get_running_loop().create_future()

        def begin(is_leading: bool) -> None:
            if quiet.done():
                return  # nobody waits for it any more
            if is_leading:
                splitting.tally = tally
            quiet.set_result(self._engine.snapshot() if is_leading else None)

        splitting.when_quiet(begin)
        snapshot = await quiet
        if snapshot is None:
            raise SplitDeferred(LOST)
        with closing(snapshot):
            async for sizes in self._reads.run(item_sizes(snapshot, start, replica.end)):
                if splitting.tally is not tally:
                    raise SplitDeferred(LOST)
                for key, size_bytes in sizes:
                    tally.count(key, 1, size_bytes)
        return tally

    async def _take_checkpoints(self, replica: Replica) -> None:
        """Let all replicas take a checkpoint, so that the one the new partition waits for has little to do."""
        _check_leading(replica)
        asked_at = replica.capture().index
        replica.splitting.ask_checkpoint()
        try:
            async with asyncio.timeout(CHECKPOINT_S):
                while replica.status.group.checkpoint_index <= asked_at:  # noqa: ASYNC110
                    await asyncio.sleep(POLL_S)
        except TimeoutError:
            pass
        await asyncio.sleep(SETTLE_S)

    # --- the entry ---

    async def _divide(
        self, replica: Replica, tally: Tally, request: _Request, *, is_estimate: bool
    ) -> None:
        _check_leading(replica)
        done: asyncio.Future[bool] = asyncio.get_running_loop().create_future()
        group, splitting = replica.status.group, replica.splitting

        def make() -> Split | None:
            members = group.status().configuration.members
            is_settled = group.may_change_configuration() and not any(m.is_learner for m in members)
            # Another leader may have split the partition since the estimate.
            is_valid = tally.start < splitting.upper if is_estimate else splitting.tally is tally
            is_valid &= unused_key(replica.start, splitting.upper) is not None
            # This is the check that fences a late request: a withdrawal or a new term can come while it counts.
            if not (is_valid and is_settled) or self._why_stale(replica, request) is not None:
                return None
            replicas = [(number, str(member.node_id)) for number, member in enumerate(members, 1)]
            child = Child(
                request.child_group, tally.start, splitting.upper, request.epoch, replicas
            )
            return Split(child, tally.item_count, tally.size_bytes, tally.index_sizes)

        def settled(committed: bool) -> None:
            if not done.done():
                done.set_result(committed)

        splitting.propose(make, settled, is_estimate=is_estimate)
        if not await done:
            raise SplitDeferred("leadership was lost, or members change")


def _check_leading(replica: Replica) -> None:
    """Raise `SplitDeferred` unless the replica leads: a later caller would miss the end of its leadership."""
    if not replica.status.is_leading:
        raise SplitDeferred(LOST)


def _is_large(replica: Replica) -> bool:
    """Whether reading the partition would take long. Estimated counters may be far too low."""
    records = replica.item_count + sum(replica.index_sizes[::2])
    size_bytes = replica.size_bytes + sum(replica.index_sizes[1::2])
    return records > SMALL_ITEMS_MAX or size_bytes > SMALL_BYTES_MAX or replica.is_estimated


def _past_split(replica: Replica, child_group: int) -> PastSplit | None:
    return next((each for each in replica.past_splits if each.child.group == child_group), None)

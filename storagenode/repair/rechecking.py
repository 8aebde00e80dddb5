"""Returns a replica to service without a copy, if all of its data checks out.

A read can fail once and never again: the disk was away for a moment, or the record has been overwritten since. If
that happens to every replica of a partition, or to its only one, `healing` finds nobody to copy from.

A replica out of service goes on applying its log, whose entries are outcomes and read nothing. So its state is
right if every record has its checksum and none is missing. That holds only if a failed read was the sole reason for
leaving (`ReplicaStatus.may_return`). No checksum shows that a replica differs from the majority, or lacks entries.
"""

import asyncio
import logging
from collections.abc import Iterator
from contextlib import closing, suppress
from itertools import zip_longest
from typing import Final

from datamodel.errors import Corruption
from datamodel.items.stored_items import LockedRecord, record_size
from raft.group import Role
from storagenode.engines.bulk_reads import PacedReads, ranges_from, slices
from storagenode.engines.engine import DATA, Engine, SnapshotExpired, View, feed_key
from storagenode.feed.records import decode_feed_record
from storagenode.node import Node
from storagenode.repair.scrub_pace import BYTES_PER_S
from storagenode.repair.scrubbing import STEP_BYTES, STEP_RECORDS
from storagenode.replicas.failures import DAMAGE
from storagenode.replicas.log_entries import ReplicaState
from storagenode.replicas.replica import Replica
from storagenode.replicas.splits import Tally
from storagenode.replicas.state_ranges import check_state_record, state_ranges
from storagenode.snapshots.installing import catch_up

log = logging.getLogger(__name__)

PAUSE_S = 2.0
"""The pause before a check. It doubles with each failed check, and with each time that the replica has left."""
DOUBLINGS_MAX: Final = 8
"""The pause grows to eight and a half minutes."""
POLL_S = 0.1


class Rechecker:
    """Checks the data of a node's replicas that are out of service.

    Attributes:
        returned: Replicas that have returned to service since the start.
    """

    def __init__(self, node: Node, engine: Engine) -> None:
        self.returned = 0
        self._node = node
        self._engine = engine
        self._reads = PacedReads(engine.budget.jobs)

    async def run(self, replica: Replica, fault: int) -> None:
        """Check a replica until it serves again or never can. `fault` is its `status.faults` when it left."""
        doublings = fault - 1
        while True:
            await asyncio.sleep(PAUSE_S * (1 << min(doublings, DOUBLINGS_MAX)))
            doublings += 1
            if not await self._settled(replica, fault):
                return
            if await self._checks_out(replica, fault):
                break
        if await self._settled(replica, fault):
            # It resumes as after a snapshot: it applies what has come meanwhile, and leads if it was elected.
            replica.begin_install()
            replica.status.fault = None
            await catch_up(replica)
            self._node.groups.review(replica.group_id)
            self.returned += 1
            log.warning(
                "replica back in service: its data checks out", extra={"group": replica.group_id}
            )

    async def _settled(self, replica: Replica, fault: int) -> bool:
        """Wait until the engine holds just the replica's state. False if the replica cannot return, or need not."""
        status = replica.status
        while status.faults == fault and _may_return(replica):
            is_level = status.position == replica.applied_index >= replica.engine_held.index
            # A new leadership in the same term must see all that the one before it has proposed.
            has_proposals = (
                status.group.is_leader and status.group.status().last_index > replica.applied_index
            )
            if is_level and not (has_proposals or status.is_installing):
                return True
            await asyncio.sleep(POLL_S)
        return False

    async def _checks_out(self, replica: Replica, fault: int) -> bool:
        group, state = replica.group_id, replica.capture().state
        check = _Check(group, state, replica.oldest_feed_position)
        try:
            while True:
                with closing(self._engine.snapshot()) as snapshot, suppress(SnapshotExpired):
                    async for size in self._reads.run(check.steps(snapshot), comes_first=True):
                        await asyncio.sleep(size / BYTES_PER_S)
                    return True
                # A new snapshot shows the same state, unless there were entries. But then the partition has a
                # leader in service, from which a copy can be had.
                if not await self._settled(replica, fault) or replica.timestamp != state.timestamp:
                    return False
        except LockedRecord:
            log.warning(
                "the replica's data cannot be checked without its table's key",
                extra={"group": group},
            )
            return False
        except DAMAGE as error:
            log.warning(
                "the replica's data does not check out",
                extra={"group": group, "reason": str(error)},
            )
            return False


def _may_return(replica: Replica) -> bool:
    status = replica.status
    if status.fault is None or not status.may_return or status.is_stopping or status.is_blank:
        return False
    # The child of a split begins with its parent's next checkpoint, and a replica out of service has dropped it.
    # A restart applies the split again, but only as long as no checkpoint lies behind it.
    is_split = any(each.index > status.group.checkpoint_index for each in replica.past_splits)
    return status.role is not Role.FAILED and not is_split


class _Check:
    """Verifies all records of a replica, and that no item or feed record is missing."""

    def __init__(self, group: int, state: ReplicaState, oldest_position: int) -> None:
        self._group, self._state = group, state
        self._tally = Tally(state.start, has_parts=bool(state.index_sizes))
        self._position = oldest_position
        self._start = b""

    def steps(self, view: View) -> Iterator[int]:
        """Go on where the last call has stopped, and yield the bytes of each step.

        Raises:
            Corruption, EngineFailure: The data does not check out.
        """
        group, state, tally = self._group, self._state, self._tally
        ranges = ranges_from(self._start, state_ranges(group, state))
        for records, size in slices(view, ranges, STEP_RECORDS, STEP_BYTES):
            for key, value in records:
                check_state_record(key, value)
                if key.startswith(DATA):
                    tally.count(key[len(DATA) :], 1, record_size(value))
                elif (
                    key == feed_key(group, self._position)
                    and decode_feed_record(value).position == self._position
                ):
                    self._position += 1
                self._start = key + b"\0"
            yield size
        if self._position <= state.feed_position:
            raise Corruption("change feed", f"record {self._position}", "none")
        expected = [state.item_count, state.size_bytes, *state.index_sizes]
        found = [tally.item_count, tally.size_bytes, *tally.index_sizes]
        if not (state.is_estimated or state.feed.is_emptied) and any(
            a != b for a, b in zip_longest(expected, found, fillvalue=0)
        ):
            raise Corruption("counts and sizes of items", expected, found)

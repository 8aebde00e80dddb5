"""Removes the plain keys of a converted table from this disk, and says when no file has one.

The table's old partitions are closed, or *emptied*: kept for their stream, under a rule that takes all but the feed
out of their state. So each node can delete the rest by itself. Once it has no other replica of the table, it

    checkpoints   so that no restart applies the entries again that wrote the keys
    deletes       the items, expiries, tombstones and tokens of the emptied replicas, and what no replica owns
    purges        all ranges of the engine that have had keys of the table

Nothing is stored. A node that restarts before the admin has heard from all does it again.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Sequence
from contextlib import closing
from dataclasses import dataclass
from typing import Final

from datamodel.items.key_encoding import table_range
from raft.group import GroupId, ReplicaId
from storagenode.engines.engine import (
    EXPIRY,
    FEED,
    TOMBSTONES,
    Engine,
    Range,
    data_range,
    feed_range,
)
from storagenode.node import Node
from storagenode.replicas.replica import Replica
from storagenode.replicas.state_ranges import all_ranges
from storagenode.snapshots.snapshots import DELETE_BATCH_KEYS, END, without

log = logging.getLogger(__name__)

_REMOVAL: Final = 1 << 58
"""Added to a table's id, this names the removal of records that no replica owns. No group has such a number."""
SHARED_RANGES: Final = ((EXPIRY, FEED), (TOMBSTONES, END))
"""The ranges in which keys of all tables lie between each other, also as values of the node's notes."""


@dataclass(slots=True)
class _Erasure:
    """One table's erasure. It speaks for the replicas in `states`: by group, replica id and number of copies."""

    states: set[tuple[GroupId, ReplicaId, int]]
    is_done: bool = False


class Erasures:
    """The erasures of one node."""

    def __init__(
        self, node: Node, engine: Engine, checkpoint: Callable[[], Awaitable[None]]
    ) -> None:
        """Create; `run` does the work. `checkpoint` takes one of all replicas."""
        self._node, self._engine, self._checkpoint = node, engine, checkpoint
        self._erasures: dict[int, _Erasure] = {}
        self._wake = asyncio.Event()
        node.close_listeners.append(self._handle_close)

    def _handle_close(self, replica: Replica) -> None:
        if not replica.feed.is_emptied:
            self._erasures.pop(replica.table_id, None)  # it may have brought keys back

    def why_unfinished(self, table_id: int) -> str:
        """Have a table's keys erased. Return what this node still has of them; empty if nothing."""
        node, keys, replicas = self._node, keys_of(table_id), self._replicas(table_id)
        if not all(each.feed.is_emptied and each.status.is_sound for each in replicas):
            self._erasures.pop(table_id, None)
            return "still has a replica with its old items"
        if node.is_being_deleted(*keys) or node.spare_ranges.overlaps(*keys):
            self._erasures.pop(table_id, None)
            return "is deleting its old items"
        states = {(each.group_id, each.replica_id, each.status.copies) for each in replicas}
        erasure = self._erasures.get(table_id)
        if erasure is None or not states <= erasure.states:
            self._erasures[table_id] = erasure = _Erasure(states)
            self._wake.set()
        return "" if erasure.is_done else "is rewriting the files that have its old keys"

    def _replicas(self, table_id: int) -> list[Replica]:
        return [each for each in self._node.replicas.values() if each.table_id == table_id]

    async def run(self) -> None:
        """Do the erasures that are asked for, until cancelled. Those that wait together share their purges."""
        while True:
            await self._wake.wait()
            self._wake.clear()
            due = {table: each for table, each in self._erasures.items() if not each.is_done}
            if not due:
                continue
            await self._checkpoint()
            await self._node.durable()
            deleted = [table for table, each in due.items() if await self._delete(table, each)]
            await self._purge(deleted)
            for table_id in deleted:
                due[table_id].is_done = True
                log.info("no file has a table's plain keys any more", extra={"table_id": table_id})

    async def _delete(self, table_id: int, erasure: _Erasure) -> bool:
        """Delete a table's records but for its feeds. Return False if the erasure must begin anew."""
        node, engine = self._node, self._engine
        for replica in self._replicas(table_id):
            group = replica.group_id
            for each in all_ranges(engine, group, replica.start, replica.end):
                if each != feed_range(group) and replica.feed.is_emptied:
                    await engine.delete_range(*each, DELETE_BATCH_KEYS)
        # Others were left by emptied replicas that are closed, or by a replica that was recovered.
        removal = GroupId(_REMOVAL + table_id)
        for start, end in self._unowned(table_id):
            if await self._has_records(all_ranges(engine, removal, start, end)):
                if (start, end) in self._unowned(table_id):
                    node.remove_data(removal, start, end)
                self._erasures.pop(table_id, None)
                return False
        return self._erasures.get(table_id) is erasure

    def _unowned(self, table_id: int) -> list[Range]:
        """Return the parts of a table's keyspaces in which no replica of this node lies."""
        owned = [(each.start, each.end) for each in self._replicas(table_id)]
        return without([keys_of(table_id)], owned)

    async def _has_records(self, ranges: Sequence[Range]) -> bool:
        for each in ranges:
            with closing(self._engine.sizes(*each)) as records:
                for _, size in records:
                    if size is not None:
                        return True
                    await asyncio.sleep(0)
        return False

    async def _purge(self, table_ids: Sequence[int]) -> None:
        if not table_ids:
            return
        # Items come first: their purge retires blob files, whose records lie in the last range.
        for each in (*(data_range(*keys_of(table)) for table in table_ids), *SHARED_RANGES):
            await self._engine.purge(*each, keys=True)
        await asyncio.to_thread(self._engine.make_durable)


def keys_of(table_id: int) -> Range:
    """Return the keyspace range of a table with all its indexes."""
    return table_range(table_id)[0], table_range(table_id + 1)[0]

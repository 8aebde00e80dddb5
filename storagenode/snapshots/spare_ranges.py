"""Keeps for a while what a copy has cut off its replica, because the copy of the split's child can use it.

A replica that gets a snapshot from behind a split never opens the child. The admin opens a blank one here some
seconds later, whose copy compares whatever lies in its range. Until then those records are a *spare range*: they
belong to no replica, and nobody reads them. A note in the engine has them deleted unless a replica takes them.
"""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import closing
from typing import Final

import msgspec

from datamodel.errors import Corruption
from raft.group import GroupId
from storagenode.engines.engine import (
    REMOVING,
    SPARE,
    Engine,
    EngineDamage,
    Mutation,
    Range,
    group_key,
    group_of_key,
)
from storagenode.replicas.replica import Capture, Replica
from storagenode.snapshots.snapshots import END, without

KEPT_S = 60.0
"""How long a spare range waits for a replica, after its copy or after a start."""
POLL_S = 1.0
_REMOVAL: Final = 1 << 59
"""Added to the child's number, this names the removal of a spare range. No real group has such a number."""


def spare_note(replica: Replica, capture: Capture) -> Mutation | None:
    """Return the note of what a snapshot cuts off a replica, if a child on this node has got any of that."""
    nodes = {m.node_id for m in capture.configuration.members if m.replica_id == replica.replica_id}
    for child in (each.child for each in capture.state.past_splits):
        is_here = any(node_id in nodes for _, node_id in child.replicas)
        if is_here and capture.state.end <= child.start < replica.end:
            cut_off = capture.state.end, replica.end
            return group_key(SPARE, child.group), msgspec.msgpack.encode(cut_off)
    return None


def range_notes(engine: Engine, kind: bytes) -> list[tuple[bytes, bytes]]:
    """Return the stored notes of `SPARE` or `REMOVING`. Raises `EngineFailure`."""
    try:
        with closing(engine.iterate(kind, kind + END)) as notes:
            return list(notes)
    except Corruption as error:
        raise EngineDamage(f"the note of a range: {error}") from error


class SpareRanges:
    """The spare ranges of one node."""

    def __init__(
        self,
        engine: Engine,
        holders: Callable[[bytes, bytes], list[tuple[GroupId, bytes, bytes]]],
        remove_data: Callable[[GroupId, bytes, bytes], None],
        spawn: Callable[[Awaitable[None]], object],
    ) -> None:
        """Create. `holders` returns who uses keys of a range, and `remove_data` is `Node.remove_data`."""
        self._engine, self._spawn = engine, spawn
        self._holders, self._remove_data = holders, remove_data
        self._ranges: dict[bytes, Range] = {}

    def recover(self) -> None:
        """Take over the notes that the last process has left."""
        for note in range_notes(self._engine, SPARE):
            self.add(note)

    def add(self, note: Mutation) -> None:
        """Take over a stored note, in the turn in which the replica lets go of its range."""
        key, value = note
        assert value is not None
        self._ranges[key] = spare = msgspec.msgpack.decode(value, type=tuple[bytes, bytes])
        self._spawn(self._expire(key, spare))

    def overlaps(self, start: bytes, end: bytes) -> bool:
        """Whether a keyspace range may have such records, so that no replica may begin there as an empty one."""
        return any(first < end and start < behind for first, behind in self._ranges.values())

    async def _expire(self, key: bytes, spare: Range) -> None:
        await asyncio.sleep(KEPT_S)
        removal, left = GroupId(_REMOVAL + group_of_key(key)), [spare]
        while True:
            # The gaps are deleted in turn, since they share the note of their removal.
            while self._engine.get(group_key(REMOVING, removal)) is not None:  # noqa: ASYNC110
                await asyncio.sleep(POLL_S)
            await self._engine.write_durably([])
            if self._ranges.get(key) is not spare:
                return  # a later note has its key
            left = without(left, [each[1:] for each in self._holders(*spare)])
            if not left:
                break
            self._remove_data(removal, *left.pop())
        del self._ranges[key]
        self._engine.write_behind([(key, None)])

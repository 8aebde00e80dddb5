"""Writes a copy over a replica's state, in place, so that no crash lets a mixture pass for a state.

    1  the replica stops serving and applying; the first differences gather in memory
    2  if they become many, a note in the engine durably says that the replica has no state
    3  differences are written; now and then the engine is synced, and then the note gets the position
    4  the engine is synced, and one batch completes the note with the snapshot's head
    5  the log gets a checkpoint at the snapshot
    6  once that is durable the note goes; once that is durable too, the replica applies entries again

Few differences skip 2 and 3, and are part of the batch of 4. Their replica has its old state or the new one at
every moment. A node that starts with a note repeats nothing: it goes on at 3 or 5, in the background.

The replica's log and vote are whole all the time, and count.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import closing
from dataclasses import dataclass

import msgspec

from datamodel.errors import Corruption
from proto import control_pb2
from raft.group import GroupId
from storagenode.engines.bulk_writes import Step, write_paced
from storagenode.engines.engine import (
    APPLIED,
    COPYING,
    INSTALLING,
    Engine,
    EngineDamage,
    Mutation,
    Range,
    data_range,
    group_key,
    group_of_key,
)
from storagenode.engines.write_budget import RECORD_BYTES
from storagenode.replicas.log_entries import (
    AppliedState,
    decode_versioned,
    encode_applied,
    encode_state,
)
from storagenode.replicas.replica import Capture, Replica
from storagenode.replicas.state_ranges import all_ranges, state_ranges
from storagenode.snapshots.snapshots import END, BadSnapshot, capture_of, size_of, within
from storagenode.snapshots.spare_ranges import SpareRanges, spare_note

log = logging.getLogger(__name__)

NOTE_VERSION = 1
SAVE_S = 2.0
"""How often the position is stored. After a crash, what was written since is compared again."""
BUFFER_BYTES = 1 << 20
"""The differences that gather in memory, for `SAVE_S` at most, before the replica's state is given up."""
CATALOG_BUFFER_BYTES = 64 << 20
"""The same for the catalog, for any time: without a replica of it that has a state, no cluster is recovered."""
STEP_RECORDS = 2000
"""The most mutations of one step."""
POLL_S = 0.05
_GUARD = msgspec.msgpack.encode(["in-place", []])
"""Stands beside every note. A start drops a note without it (`migrations.m4_copy_notes`)."""


class Position(msgspec.Struct, array_like=True, frozen=True):
    """How far a pass is: up to the key `after`, the replica equals a snapshot that a node holds.

    Attributes:
        node_id: That node.
        snapshot_id: That snapshot; empty if the replica is known to equal none.
        after: The last key that is done.
        unused: Keeps its place in the stored form.
        items: The items and index entries up to there.
    """

    node_id: str = ""
    snapshot_id: bytes = b""
    after: bytes = b""
    unused: int = 0
    items: int = 0


class Note(msgspec.Struct, array_like=True, frozen=True):
    """The engine's note that a copy has overwritten a replica's state.

    Attributes:
        version: The version of this format.
        replica_id: Which replica of the group.
        end: The first keyspace key after all that the replica has here. Its checkpoint may say otherwise.
        position: Where to go on.
        done_bytes: An estimate of the progress, in the unit of the partition's size.
        total_bytes: That size.
        head: The snapshot's head, once the engine holds exactly that snapshot.
    """

    version: int
    replica_id: int
    end: bytes
    position: Position = Position()
    done_bytes: int = 0
    total_bytes: int = 0
    head: bytes = b""


def stored_notes(engine: Engine) -> dict[GroupId, Note]:
    """Return the notes of unfinished copies. Raises `EngineFailure` or `UnknownFormat`."""
    decode = msgspec.msgpack.Decoder(Note).decode
    try:
        with closing(engine.iterate(COPYING, COPYING + END)) as notes:
            return {
                GroupId(group_of_key(key)): decode_versioned(decode, value, "copy", NOTE_VERSION)
                for key, value in notes
            }
    except Corruption as error:
        raise EngineDamage(f"the note of a copy: {error}") from error


def with_note(group: int, note: Note) -> list[Mutation]:
    """Return the mutations that store a group's note and guard."""
    stored = msgspec.msgpack.encode(note)
    return [(group_key(COPYING, group), stored), (group_key(INSTALLING, group), _GUARD)]


def without_notes(group: int) -> list[Mutation]:
    """Return the mutations that delete a group's note and guard."""
    return [(group_key(COPYING, group), None), (group_key(INSTALLING, group), None)]


@dataclass(frozen=True, slots=True)
class InstallationContext:
    """What installations need of their node.

    Attributes:
        engine: The store.
        now: Monotonic seconds.
        floor: Returns the lowest snapshot index from which a group's log here goes on.
        is_free: Whether no replica has, or has left, any key of a keyspace range.
        review: Reports that a group's replica has left service, or that a transfer has ended.
        log_durable: Returns once all that was handed to the node's log is durable.
        spare_ranges: Keeps what a snapshot cuts off its replica.
    """

    engine: Engine
    now: Callable[[], float]
    floor: Callable[[GroupId], int]
    is_free: Callable[[bytes, bytes], bool]
    review: Callable[[GroupId], None]
    log_durable: Callable[[], Awaitable[None]]
    spare_ranges: SpareRanges


class Installation:
    """One copy over one replica, through any number of transfers. A closed replica makes it raise `BadSnapshot`.

    Attributes:
        wanted_index: The lowest snapshot index from which the leader's log goes on, as it last said.
        position: How far the pass is.
        capture: The snapshot's state; None until this process has got a head.
        is_noted: Whether the replica's old state is given up.
        is_complete: Whether the engine holds the whole snapshot.
        written_bytes: What this process has written of it.
        comes_first: Whether it restores a replica, and so gives way to nobody. A move does not.
    """

    def __init__(self, context: InstallationContext, replica: Replica) -> None:
        self.replica = replica
        self.wanted_index = 0
        self.position = self._stored = Position()
        self.capture: Capture | None = None
        self.is_noted = self.is_complete = False
        self.comes_first = True
        self.done_bytes = self.total_bytes = self.written_bytes = 0
        self._context, self._engine = context, context.engine
        self._head = control_pb2.SnapshotHead()
        self._has_begun = False
        self._buffer: dict[bytes, bytes | None] = {}
        self._buffered_bytes = 0
        self._saved_at = 0.0

    def restore(self, note: Note) -> None:
        """Go on from a stored note, before the replica has been given any entry."""
        self.replica.begin_install()
        self.replica.end = note.end
        self.replica.status.is_overwritten = self._has_begun = self.is_noted = True
        self.position = self._stored = note.position
        self.done_bytes, self.total_bytes = note.done_bytes, note.total_bytes
        if note.head:
            self.capture = capture_of(control_pb2.SnapshotHead.FromString(note.head))
            self.is_complete = True

    @property
    def at_least(self) -> int:
        """The lowest index of a snapshot that is of use now: never from before a split that is applied here."""
        splits = [each.index for each in self.replica.past_splits[-1:]]
        return max(self.wanted_index, self._context.floor(self.replica.group_id), *splits)

    def ranges(self) -> list[Range]:
        """Return the engine's ranges in which the replica may have records, but for a spare range."""
        replica, capture = self.replica, self.capture
        end = capture.state.end if capture and spare_note(replica, capture) else replica.end
        return all_ranges(self._engine, replica.group_id, replica.start, end)

    def check_open(self) -> None:
        """Raise `BadSnapshot` if the replica or the process is about to go."""
        if self.replica.status.is_stopping:
            raise BadSnapshot("the replica is being closed")

    # --- a pass ---

    async def begin_pass(self, head: control_pb2.SnapshotHead, capture: Capture) -> None:
        """Begin to compare all keys with another snapshot. Raises `BadSnapshot` if that is of no use."""
        replica, state = self.replica, capture.state
        self.check_open()
        if capture.index < self.at_least:
            raise BadSnapshot(
                f"snapshot at {capture.index}, wanted one at {self.at_least} or later"
            )
        is_wider = state.end > replica.end
        if state.start != replica.start or (
            is_wider and not self._context.is_free(replica.end, state.end)
        ):
            raise BadSnapshot("it has keys of another replica of this node")
        if not self._has_begun:
            self._leave_service(capture)
        self._buffer, self._buffered_bytes = {}, 0
        self.position = Position(head.node_id, head.snapshot_id)
        self.take_head(head, capture)
        if is_wider:
            replica.end = state.end
        if is_wider or self.is_noted:
            # The stored position must be gone before this pass changes a key that it vouches for.
            await self._store_note_durably()

    def _leave_service(self, capture: Capture) -> None:
        replica, status = self.replica, self.replica.status
        if status.is_installing or status.is_outdated or replica.pending_children:
            raise BadSnapshot("the replica is busy")
        if status.fault is None and not status.group.wants_snapshot(capture.index):
            raise BadSnapshot("the log has brought the replica further")
        replica.begin_install()
        self._has_begun, self._saved_at = True, self._context.now()
        self._context.review(replica.group_id)

    def take_head(self, head: control_pb2.SnapshotHead, capture: Capture) -> None:
        """Go on with the pass towards this snapshot."""
        self._head.CopyFrom(head)
        self.capture = capture
        self.total_bytes = capture.state.size_bytes + sum(capture.state.index_sizes[1::2])

    async def advance(self, upto: bytes, items: int, *, is_exact: bool) -> None:
        """Record that a chunk has been written, and store the position if that is due."""
        assert self.capture is not None
        head, state = self._head, self.capture.state
        items += self.position.items
        snapshot_id = head.snapshot_id if is_exact else b""
        self.position = Position(head.node_id, snapshot_id, upto, items=items)
        share = items / max(state.item_count + sum(state.index_sizes[::2]), items, 1)
        self.done_bytes = min(max(self.done_bytes, int(share * self.total_bytes)), self.total_bytes)
        is_due = self._context.now() - self._saved_at >= SAVE_S
        is_due |= self.is_noted and self._stored.snapshot_id != snapshot_id
        if is_due and upto != END and (self.is_noted or not self._is_catalog):
            await self._save()

    @property
    def _is_catalog(self) -> bool:
        return self.replica.records_all and not self.replica.status.is_blank

    async def write(self, mutations: Sequence[Mutation]) -> None:
        """Write differences, at a pace that holds up no request."""
        size = size_of(mutations)
        self.written_bytes += size
        if self.is_noted:
            await self._write(mutations)
            return
        self._buffer.update(mutations)
        self._buffered_bytes += size + RECORD_BYTES * len(mutations)
        if self._buffered_bytes > (CATALOG_BUFFER_BYTES if self._is_catalog else BUFFER_BYTES):
            await self._give_up_state()

    async def _write(self, mutations: Sequence[Mutation]) -> None:
        def steps() -> Iterator[Step]:
            for at in range(0, len(mutations), STEP_RECORDS):
                self.check_open()  # in the step's turn, which the deletion of a closed replica waits for
                yield list(mutations[at : at + STEP_RECORDS]).copy

        if mutations:
            self._engine.expect(*data_range(self.replica.start, self.replica.end), self.total_bytes)
            await write_paced(self._engine, steps(), comes_first=self.comes_first)

    async def _give_up_state(self) -> None:
        position, self.position = self.position, Position()  # not true before the buffer is written
        await self._store_note_durably()
        buffer, self._buffer = self._buffer, {}
        await self._write(list(buffer.items()))
        self.position = position

    async def _save(self) -> None:
        if not self.is_noted:
            await self._give_up_state()
        # A power cut may keep any of the batches that are not synced, so the position must follow a sync.
        await self._engine.write_durably([])
        self._engine.write_behind(self._next_note())

    async def _store_note_durably(self) -> None:
        await self._engine.write_durably(self._next_note())

    def _next_note(self, head: bytes = b"") -> list[Mutation]:
        """Return the note of the present position, which the caller writes in this turn."""
        self.check_open()  # closing has deleted the note
        replica, group = self.replica, self.replica.group_id
        progress = self.position, self.done_bytes, self.total_bytes
        end = self.capture.state.end if head and self.capture else replica.end
        note = Note(NOTE_VERSION, replica.replica_id, end, *progress, head)
        replica.status.is_overwritten = self.is_noted = True
        self._stored, self._saved_at = self.position, self._context.now()
        return with_note(group, note)

    # --- the end of a transfer ---

    async def interrupt(self) -> None:
        """Keep what a failed transfer has brought. A replica that still has its old state goes on with that."""
        if self.is_noted or (self.replica.status.is_blank and self.position.after):
            if self.position != self._stored:
                await self._save()
        elif self._has_begun:
            await catch_up(self.replica)

    async def complete(self) -> None:
        """Commit the engine to the snapshot, after a whole pass; `finish` follows."""
        capture, group = self.capture, self.replica.group_id
        assert capture is not None
        assert self.position.after == END
        assert self.position.snapshot_id, "changes of a renewal are missing"
        # A renewal may have left ranges behind in which records are buffered.
        kept = set(within(state_ranges(group, capture.state), self._buffer))
        batch = [(key, value if key in kept else None) for key, value in self._buffer.items()]
        if spare := spare_note(self.replica, capture):
            batch.append(spare)
        mark = encode_applied(AppliedState(capture.index, capture.term))
        await self._engine.write_durably([])
        await self._engine.budget.wait()
        batch += [
            (group_key(APPLIED, group), mark),
            *self._next_note(self._head.SerializeToString()),
        ]
        self._buffer, self.is_complete = {}, True
        await self._engine.write_durably(batch)

    async def finish(self) -> None:
        """Move the log and the replica to the complete snapshot, and return when the replica serves."""
        replica, capture, group = self.replica, self.capture, self.replica.status.group
        assert capture is not None
        index, state = capture.index, encode_state(capture.state)
        await asyncio.to_thread(self._engine.make_durable)
        self.check_open()
        # A log that has got past the snapshot takes a checkpoint only where it has delivered its entries.
        while not group.wants_snapshot(index) and group.status().applied_index < index:
            await asyncio.sleep(POLL_S)
            self.check_open()
        is_ahead = group.wants_snapshot(index)
        if is_ahead:
            group.install_snapshot(index, capture.term, capture.configuration, state)
        if spare := spare_note(replica, capture):
            self._context.spare_ranges.add(spare)
        replica.stand_on(capture)
        if not is_ahead:
            # From an earlier checkpoint, a restart could apply a split whose upper part the copy has left out.
            group.checkpoint(index, capture.term, state)
        await self._context.log_durable()
        self.check_open()
        # The note says that the engine holds just the snapshot, so no later entry may outlive its deletion.
        await self._engine.write_durably(without_notes(replica.group_id))
        log.info("snapshot installed", extra={"group": replica.group_id, "index": index})
        await catch_up(replica)


async def catch_up(replica: Replica) -> None:
    """Let a replica that was installing apply what came meanwhile, in steps: it can be more than the snapshot."""
    while not replica.catch_up():  # noqa: ASYNC110  # each round does a part of the work
        await asyncio.sleep(0)

"""All copies that a node's replicas receive: one transfer for a group at a time, retried until the copy is whole.

Raft and the healer ask for a copy again and again while a replica has its old state. Once that is overwritten, only
a whole copy helps, even if a new leader's log reaches back far enough. So this module then goes on by itself.
"""

import logging
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress

from raft.group import Environment, GroupId, Member, RecoveredGroup, Role
from storagenode.data_directory import Peer
from storagenode.engines.engine import EngineFailure
from storagenode.replicas.replica import Replica
from storagenode.snapshots.installing import (
    Installation,
    InstallationContext,
    Note,
    stored_notes,
    without_notes,
)
from storagenode.snapshots.snapshot_receiving import SnapshotReceiver
from storagenode.snapshots.snapshots import BadSnapshot

log = logging.getLogger(__name__)

RETRY_S = 1.0


class Copies:
    """The unfinished copies of one node.

    Attributes:
        repaired: Damaged replicas that copies have repaired since the start.
    """

    def __init__(
        self,
        context: InstallationContext,
        receiver: SnapshotReceiver,
        environment: Environment,
        *,
        source: Callable[[GroupId], Member | None],
        find_peer: Callable[[str], Peer | None],
        is_being_deleted: Callable[[bytes, bytes], bool],
        spawn: Callable[[Awaitable[None]], object],
        on_engine_failure: Callable[[EngineFailure], None],
    ) -> None:
        """Create; `recover` follows.

        Args:
            context: What installations need.
            receiver: Makes the transfers.
            environment: Timers.
            source: Returns the member to ask next for a group's snapshot.
            find_peer: Returns where a node is.
            is_being_deleted: Whether a closed replica's deletion covers any key of a keyspace range.
            spawn: Runs a background task.
            on_engine_failure: Called when the engine fails under a copy.
        """
        self.repaired = 0
        self._context, self._receiver, self._environment = context, receiver, environment
        self._source, self._find_peer = source, find_peer
        self._is_being_deleted = is_being_deleted
        self._spawn, self._on_engine_failure = spawn, on_engine_failure
        self._copies: dict[GroupId, Installation] = {}
        self._transferring: set[GroupId] = set()
        self._found: dict[GroupId, Note] = {}

    def may_transfer(self, group: GroupId) -> bool:
        """Whether no snapshot of this group is being received or installed."""
        return group not in self._transferring

    def progress(self) -> dict[int, tuple[int, int]]:
        """Return the bytes done and in all of each unfinished copy, by group. They are estimates; 0 is unknown."""
        return {group: (copy.done_bytes, copy.total_bytes) for group, copy in self._copies.items()}

    @property
    def is_finishing(self) -> bool:
        """Whether a replica is about to get a state, for which it needs no other node."""
        return any(copy.is_complete for copy in self._copies.values())

    # --- the start ---

    def recover(self, living: Mapping[GroupId, RecoveredGroup]) -> None:
        """Find the copies that the last process has left to these groups. `restore` follows for each replica."""
        engine = self._context.engine
        for group, note in stored_notes(engine).items():
            if group in living and note.replica_id == living[group].replica_id:
                self._found[group] = note
            else:
                engine.write(without_notes(group), sync=True)

    def restore(self, replica: Replica) -> None:
        """Take a recovered replica out of service if a copy has overwritten it, before it gets its log."""
        if (note := self._found.pop(replica.group_id, None)) is not None:
            copy = self._add(replica)
            copy.restore(note)
            if copy.is_complete:
                self._begin(copy, None)

    # --- transfers ---

    def want(self, replica: Replica, source: Member | None, index: int) -> None:
        """Try to get a snapshot at or past `index`, unless a transfer is under way, which then reaches as far."""
        copy = self._copies.get(replica.group_id)
        if copy is None or copy.replica is not replica:
            if not self.may_transfer(replica.group_id) or replica.status.is_installing:
                return
            copy = self._add(replica)
        copy.wanted_index = index
        if self.may_transfer(replica.group_id):
            self._begin(copy, source)

    def _add(self, replica: Replica) -> Installation:
        copy = self._copies[replica.group_id] = Installation(self._context, replica)
        self._environment.call_later(RETRY_S, lambda: self._look(copy))
        return copy

    def _look(self, copy: Installation) -> None:
        group, status = copy.replica.group_id, copy.replica.status
        if self._copies.get(group) is not copy:
            return
        self._environment.call_later(RETRY_S, lambda: self._look(copy))
        if status.is_stopping:
            if self.may_transfer(group):
                del self._copies[group]
            return
        if status.role is Role.LEADER and status.is_installing:
            status.group.transfer_leadership()  # its log may have won an election
        if self.may_transfer(group) and not status.is_outdated:
            self._begin(copy, self._source(group))

    def _begin(self, copy: Installation, source: Member | None) -> None:
        self._transferring.add(copy.replica.group_id)
        self._spawn(self._run(copy, source))

    async def _run(self, copy: Installation, source: Member | None) -> None:
        group = copy.replica.group_id
        try:
            with suppress(BadSnapshot):  # the replica is being closed
                await self._attempt(copy, source)
        except EngineFailure as error:
            self._on_engine_failure(error)
        finally:
            if copy.is_complete or not copy.is_noted:
                del self._copies[group]
            self._transferring.discard(group)
            self._context.review(group)

    async def _attempt(self, copy: Installation, source: Member | None) -> None:
        group = copy.replica.group_id
        try:
            if not copy.is_complete:
                await self._transfer(copy, source)
        except (BadSnapshot, OSError) as error:
            log.warning("snapshot not fetched", extra={"group": group, "reason": str(error)})
            await copy.interrupt()
            return
        was_damaged = copy.replica.status.fault is not None
        await copy.finish()
        if was_damaged:
            self.repaired += 1
            index, sender = copy.replica.applied_index, copy.position.node_id
            extra = {"group": group, "index": index, "leader": sender}
            log.warning("damaged replica repaired from its leader", extra=extra)

    async def _transfer(self, copy: Installation, source: Member | None) -> None:
        replica = copy.replica
        # The note of a finished deletion goes without a sync. A crash of the machine can bring it back after a
        # replica has joined on those keys, and the repeated deletion would take parts of its snapshot.
        if self._is_being_deleted(replica.start, replica.end):
            raise BadSnapshot("old keys in its range are being deleted")
        peer = None if source is None else self._find_peer(source.node_id)
        await self._receiver.fetch(peer, copy)

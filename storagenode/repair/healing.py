"""Repairing a replica that found its data damaged, from its leader, while its node goes on.

The replica's log and vote are whole: it stays the member that it is. Only its range of the engine is replaced:

    apply nothing any more -> fetch a snapshot at or past the last checkpoint -> replace the range
        -> apply what the log has behind the snapshot

No checkpoint is taken of such a replica, so its log reaches back far enough. A snapshot need not be newer than what
was applied: a transfer that was cut off goes on, however much was written meanwhile.

While no copy can be had, the replica's own data is checked too (`rechecking`).

What a newer release has written is no damage and stays (`ReplicaStatus.is_outdated`).

A replica that leads hands leadership over first. It serves nothing from the first sign of damage to the end. If
the engine fails under the replacement, the disk is damaged, not the replica: `on_hopeless`.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable

from raft.group import LogIndex, Role
from storagenode.engines.engine import Engine, EngineFailure
from storagenode.network.peers import Peers
from storagenode.node import FetchSnapshot, Node
from storagenode.repair.rechecking import Rechecker
from storagenode.replicas.replica import Replica
from storagenode.snapshots import snapshots

log = logging.getLogger(__name__)

RETRY_S = 1.0


class Healer:
    """Repairs replicas out of service.

    Attributes:
        healed: Replicas repaired since the start.
        rechecker: Returns those to service that need no repair.
    """

    def __init__(
        self,
        node: Node,
        engine: Engine,
        peers: Peers,
        fetch_snapshot: FetchSnapshot,
        spawn: Callable[[Awaitable[None]], object],
        on_hopeless: Callable[[EngineFailure], None],
    ) -> None:
        """Create, and take over the node's faults. Arguments as those of `Node`."""
        self.healed = 0
        self.rechecker = Rechecker(node, engine)
        self._node = node
        self._engine = engine
        self._peers = peers
        self._fetch = fetch_snapshot
        self._spawn = spawn
        self._on_hopeless = on_hopeless
        self._busy: set[Replica] = set()
        # The healer is built from the node, so the node cannot be given this callback earlier.
        node.on_fault = self.heal

    def heal(self, replica: Replica) -> None:
        """Begin to repair a replica that just went out of service."""
        if replica not in self._busy:
            self._busy.add(replica)
            self._spawn(self._run(replica))

    async def _run(self, replica: Replica) -> None:
        status, rechecked = replica.status, 0
        try:
            while True:
                await asyncio.sleep(0)
                if not self._needs(replica):
                    return
                if not status.is_installing:  # else a snapshot comes anyway
                    await self._attempt(replica)
                if self._needs(replica):
                    if status.may_return and rechecked != status.faults:
                        rechecked = status.faults
                        self._spawn(self.rechecker.run(replica, rechecked))
                    await asyncio.sleep(RETRY_S)
        except EngineFailure as error:
            self._on_hopeless(error)
        finally:
            self._busy.discard(replica)

    def _needs(self, replica: Replica) -> bool:
        status = replica.status
        return (
            self._node.replicas.get(replica.group_id) is replica
            and status.fault is not None
            and not status.is_stopping
            and status.role is not Role.FAILED
        )

    async def _attempt(self, replica: Replica) -> None:
        status, group = replica.status, replica.group_id
        if status.role is Role.LEADER:
            status.group.transfer_leadership()
            return
        if status.is_outdated:
            return  # what is here is whole, and for a newer release to read
        history = self._node.groups.logs[group]
        leader = self._node.groups.catching_up.source(history)
        peer = None if leader is None else self._peers.find(leader.node_id)
        if peer is None or not peer.grpc or not self._node.may_transfer(group):
            return
        if status.is_forgetting:
            return
        file = self._node.begin_transfer(group)
        replica.begin_install()
        is_complete = False
        try:
            try:
                # (Never from before a split: the part that went belongs to others here by now.)
                divided_at = [past_split.index for past_split in replica.past_splits[-1:]]
                at_least = LogIndex(max([history.snapshot_floor, *divided_at]))
                capture = await self._fetch(peer, group, at_least, file)
            except (snapshots.BadSnapshot, OSError) as error:
                log.warning("repair has to wait", extra={"group": group, "reason": str(error)})
                await snapshots.catch_up(replica)
                return
            is_complete = True
            if status.is_stopping:
                snapshots.forget_file(file)
                return
            await snapshots.replace_state(
                replica, self._engine, file, capture, self._node.durable, self._node.cipher
            )
        finally:
            self._node.end_transfer(group, is_complete=is_complete)
        self.healed += 1
        log.warning(
            "damaged replica repaired from its leader",
            extra={"group": group, "index": capture.index, "leader": peer.node_id},
        )

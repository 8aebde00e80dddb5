"""Keeps the end of each disk for the catalog and for deletions, so that a full cluster can still delete a table.

A disk with less free space than its reserve is *full*, and its node tells the others. A partition goes on as long
as a majority of its voters is not full. Otherwise its leader refuses the writes that add data.

So one full disk among three still fills. With half of its reserve left it is *exhausted*: its node gives up leading
partitions, and takes no more of their entries, as if they were lost. It catches up when it has space again.
Where a group has no majority with space, its leader adds no data, and an exhausted node does take its entries.
Deletions need that, and so do the changes of members that bring the partition to other disks.
"""

import asyncio
import logging
from collections.abc import Callable, Iterable
from math import inf
from typing import Final, Protocol

from datamodel.errors import ServiceUnavailableError
from proto import control_pb2
from proto.wire.full_disks import CLIENT_MESSAGE, DISKS_FULL, takes_data
from proto.wire.group_messages import DiskFull
from proto.wire.link import Link
from proto.wire.messages import CHECK, DELETE, Hello, Message, Refused, Unavailable, Write
from raft.group import Configuration, Group
from raft.wire import without_entries
from storagenode.replicas.replica import Replica
from storagenode.throughput.partition_limits import ROUTER_ROLE

log = logging.getLogger(__name__)

RELIEF_FACTOR: Final = 1.03
"""A disk stays full, or exhausted, until it has this multiple of the limit that it fell below."""
CATALOG_SHARE: Final = 1 / 8
"""The last part of the reserve, which is not spent on catching up with a leader that has space."""
FILL_BYTES_S: Final = 500 << 20
"""Free space is measured as often as a disk that fills at this rate needs, within the next two limits."""
POLL_S_MIN: Final = 0.1
POLL_S_MAX: Final = 5.0
TELL_S: Final = 0.5
"""How often a full node tells the others so."""
BELIEVED_S: Final = 3.0
"""How long they believe it."""
REFUSED_FOR_S: Final = 600.0
"""For how long a node reports a snapshot that it had no room for. Its partition may have shrunk by then."""

_CATALOG_GROUP: Final = 0


class KnownPeers(Protocol):
    """The part of `network.peers.Peers` that a reserve uses."""

    def up(self) -> list[Hello]:
        """The nodes that our links reach now."""

    def tell(self, node_id: str, message: Message) -> None:
        """Send a message; lost when there is no link."""

    def reachable(self, node_id: str) -> object | None:
        """A node that our link reaches now."""


class DiskReserve:
    """What a node knows of full disks, its own and those of the others.

    Attributes:
        full: The ids of the nodes that are full, this one's too, with the time until which that is believed.
        is_exhausted: Whether this node's disk has less than half of its reserve.
    """

    def __init__(
        self,
        node_id: str,
        peers: KnownPeers,
        free_bytes: Callable[[], int | None],
        reserve_bytes: int,
        now: Callable[[], float],
    ) -> None:
        """Create; `run` watches the disk. With a reserve of 0, or unknown free space, it is never full."""
        self.full: dict[str, float] = {}
        self.is_exhausted = False
        self._node_id = node_id
        self._peers = peers
        self._free_bytes = free_bytes
        self._reserve_bytes = reserve_bytes
        self._now = now
        self._told_at = -inf
        self._can_catch_up = True
        self._refused: dict[
            int, tuple[int, float]
        ] = {}  # by group: the bytes needed, and until when

    @property
    def is_full(self) -> bool:
        """Whether this node's disk has less free space than its reserve."""
        return self._node_id in self.full

    def room_bytes(self) -> int | None:
        """Return the free space less the reserve, which is negative on a full disk; None if it is not known."""
        free = self._free_bytes()
        return None if free is None else free - self._reserve_bytes

    async def run(self) -> None:
        """Watch the disk until cancelled."""
        if not self._reserve_bytes:
            return
        while True:  # noqa: ASYNC110
            await asyncio.sleep(self.look())

    def look(self) -> float:
        """Measure the free space, and tell the others if it is too little. Returns seconds until the next look."""
        free, now = self._free_bytes(), self._now()
        self.full = {node_id: until for node_id, until in self.full.items() if until > now}
        if free is None:
            return POLL_S_MAX
        was_full, reserve = self.is_full, self._reserve_bytes
        self.is_exhausted = free < reserve / 2 * (RELIEF_FACTOR if self.is_exhausted else 1)
        self._can_catch_up = free >= CATALOG_SHARE * reserve
        if free >= reserve * (RELIEF_FACTOR if was_full else 1):
            if self.full.pop(self._node_id, None):
                log.info("the disk has space again", extra={"free_bytes": free})
            return min(max((free - reserve) / FILL_BYTES_S, POLL_S_MIN), POLL_S_MAX)
        if not was_full:
            self.full[self._node_id] = inf
            log.error("the disk is full", extra={"free_bytes": free, "reserve_bytes": reserve})
        if now - self._told_at >= TELL_S:
            self._told_at = now
            for peer in self._peers.up():
                self._peers.tell(peer.node_id, DiskFull())
        return POLL_S_MIN

    def handle(self, node_id: str) -> None:
        """Record that another node's disk is full."""
        self.full[node_id] = self._now() + BELIEVED_S

    def _is_node_full(self, node_id: str) -> bool:
        return self.full.get(node_id, -inf) > self._now()

    def _has_room_for(self, size_bytes: int) -> bool:
        free = self._free_bytes() if self._reserve_bytes else None
        return free is None or free - size_bytes >= self._reserve_bytes

    def admits_snapshot(self, group: int, received_bytes: int, further_bytes: int) -> bool:
        """Whether the disk can take the rest of a group's snapshot without being full. A refusal is remembered."""
        if not self._has_room_for(further_bytes):
            self._refused[group] = received_bytes + further_bytes, self._now() + REFUSED_FOR_S
            return False
        # A snapshot can turn out larger than it says, so a good beginning does not yet undo a refusal.
        if group in self._refused and self._has_room_for(self._refused[group][0] - received_bytes):
            del self._refused[group]
        return True

    def report(self) -> control_pb2.NodeStatusResponse:
        """Return the part of the node's status by which the admin knows what the disk can take."""
        free, now = self._free_bytes(), self._now()
        room = inf if free is None else free - self._reserve_bytes
        self._refused = {
            group: (needed, until)
            for group, (needed, until) in self._refused.items()
            if needed > room and until > now
        }
        return control_pb2.NodeStatusResponse(
            free_bytes=free,
            reserve_bytes=self._reserve_bytes,
            refused_groups=self._refused,
            is_full=self.is_full,
        )

    def refuses(self, replica: Replica, link: Link, request: Write) -> bool:
        """Answer a write that the disks of its partition have no space for. False if it may go on."""
        if (
            replica.group_id == _CATALOG_GROUP
            or not replica.status.is_leading
            or not _adds_data(request)
            or replica.knows(request.request_id)
        ):
            return False
        if self._takes_data(replica.configuration):
            if not self.is_exhausted:
                return False
            replica.status.group.transfer_leadership()
            link.send(
                Unavailable(request.id, "the leader's disk is full")
            )  # the next one has space
        elif _is_clients_first(link, request):
            link.send(Refused(request.id, ServiceUnavailableError.code, CLIENT_MESSAGE))
        else:
            # Only the sender knows whether an earlier copy may be executed, and whether a client waits.
            link.send(Unavailable(request.id, DISKS_FULL))
        return True

    def _takes_data(self, configuration: Configuration) -> bool:
        voters = [each.node_id for each in configuration.members if not each.is_learner]
        return takes_data(voters, self._is_node_full, self._is_reachable)

    def _is_reachable(self, node_id: str) -> bool:
        return node_id == self._node_id or bool(self._peers.reachable(node_id))

    def filtered(self, node_id: str, batch: bytes, groups: Iterable[Group]) -> bytes:
        """Return what an exhausted node takes of another one's Raft batch.

        A leader that is full itself, or lacks a majority with space, adds no data and may need this node.
        """
        known: dict[int, Group] = {each.group_id: each for each in groups}

        def is_needed(group_id: int) -> bool:
            if group_id == _CATALOG_GROUP:
                return True
            group = known.get(group_id) if self._can_catch_up else None
            return group is not None and not self._takes_data(group.status().configuration)

        return batch if self._is_node_full(node_id) else without_entries(batch, is_needed)


def _adds_data(request: Write) -> bool:
    parts = (request, *(request.others or ()))
    return any(action.kind not in (DELETE, CHECK) for part in parts for action in part.actions)


def _is_clients_first(link: Link, request: Write) -> bool:
    """Whether a write is a client's, outside of transactions, and no earlier copy of it can still be done."""
    is_plain = request.step is None and request.versions is None and not request.is_repeated
    return is_plain and (link.peer.acts_for or link.peer.role) == ROUTER_ROLE

"""Decides whether a node holds all its copies, so that another node may be stopped.

A node is *suspect* from its start, and whenever it has fallen far behind or a voter of it has left service. That
lasts until the node keeps up with its leaders and has every replica that the catalog expects of it. Only the
catalog can tell that: an empty disk has no replica to ask, and a node that was away may have missed new partitions.
The catalog is followed only while the node is suspect.

Learners do not count. The replica that one is to replace either still serves, or keeps its own node suspect.

Readiness carries this verdict, because Kubernetes' disruption budgets read nothing else. A webhook would need
rights over the whole Kubernetes, and a dead controller would leave the budget open. The node judges itself, since
it must get ready without an admin. The nodes with the remaining copies stay ready, or the budget would protect the
broken pod too.
"""

import asyncio
import logging
from collections.abc import Callable, Iterable, Iterator
from typing import Final

from catalog.rows import ReplicaRow
from proto.wire.places import ReplicaAddress
from raft.group import GroupId, Member, ReplicaId, Role
from raft.host import MultiRaftHost
from runtime.cluster.catalog import CatalogClient
from runtime.cluster.catalog_view import CatalogView
from runtime.cluster.client import ClusterClient
from storagenode.health.judgement import CatchUp, Position
from storagenode.network.peers import Peers
from storagenode.node import CATALOG_GROUP, Node
from storagenode.replicas.replica import Replica

log = logging.getLogger(__name__)

POLL_S: Final = 2.5
SUSPECT_POLL_S: Final = 1.0
START_POLL_S: Final = 0.1
START_S: Final = 10.0
"""For this long after its start a node looks more often, so that one that has missed little is ready at once."""


class OwnCopies:
    """Watches whether the cluster can count on all of one node's replicas."""

    def __init__(
        self,
        node: Node,
        host: MultiRaftHost,
        peers: Peers,
        connect: Callable[[], ClusterClient],
        takes_part: Callable[[], bool],
    ) -> None:
        """Create; `run` follows.

        Args:
            node: The node's replicas and shared groups.
            host: Its Raft groups.
            peers: Its links.
            connect: Makes a client of the cluster, not started.
            takes_part: Whether the node has joined its cluster, and is neither stalled nor stuck.
        """
        self._node = node
        self._host = host
        self._peers = peers
        self._connect = connect
        self._takes_part = takes_part
        self._catch_up = CatchUp(node.now())
        self._following: tuple[ClusterClient, CatalogClient] | None = None
        self._started_at = node.now()
        self._learners: dict[int, tuple[int, int]] = {}
        self._missing: int | None = None  # the partition that was last found missing

    def are_whole(self) -> bool:
        """Whether the node has all its replicas, in service and not far behind."""
        if any(map(_is_lost_voter, self._node.replicas.values())):
            self._catch_up.suspect()
        return self._catch_up.is_in_step(self._node.now())

    def progress(self) -> dict[int, tuple[int, int]]:
        """Return the log entries gained and to gain in all, under the group 0, while the node catches up."""
        progress = self._catch_up.progress(self._node.now())
        return {} if progress is None else {0: progress}

    def learners_progress(self) -> dict[int, tuple[int, int]]:
        """Return the same, by group, for each learner that has its copy and follows the log."""
        before, self._learners = self._learners, {}
        for group in self._host.groups():
            replica = self._node.replicas.get(group.group_id)
            if replica is not None and replica.role is Role.LEARNER and replica.status.is_sound:
                lag = max(group.status().leader_commit_index - replica.applied_index, 0)
                lag_max = max(before.get(group.group_id, (0, 0))[1], lag)
                self._learners[group.group_id] = lag_max - lag, lag_max
        return self._learners

    async def run(self) -> None:
        """Poll until cancelled; `disconnect` follows."""
        while True:
            await self._outlast_suspicion()
            log.info("this node has all its copies")
            while self._poll(is_complete=True):  # noqa: ASYNC110
                await asyncio.sleep(POLL_S)
            log.info("this node lacks copies, or is far behind")

    async def _outlast_suspicion(self) -> None:
        while not (self._takes_part() and self._peers.up()):
            # A node that is a cluster by itself can have missed nothing.
            own = self._node.replicas.get(CATALOG_GROUP)
            if self._poll(is_complete=own is not None and len(own.configuration.members) == 1):
                return
            await self._pause()
        client = self._connect()
        catalog = CatalogClient(client)
        self._following = client, catalog
        client.start()
        catalog.start()
        while not self._poll(is_complete=catalog.is_current and self._has_all(catalog.view)):
            await self._pause()
        await self.disconnect()

    async def disconnect(self) -> None:
        """Stop following the catalog."""
        if self._following is not None:
            client, catalog = self._following
            await catalog.stop()
            client.stop()
            self._following = None

    async def _pause(self) -> None:
        is_starting = self._node.now() < self._started_at + START_S
        await asyncio.sleep(START_POLL_S if is_starting else SUSPECT_POLL_S)

    def _poll(self, *, is_complete: bool) -> bool:
        """Look at all logs, and return whether the node is in step. `is_complete`: it misses no replica."""
        now = self._node.now()
        self._catch_up.observe(now, dict(self._positions()))
        if not (is_complete and self._takes_part()):
            self._catch_up.suspect()
        return self._catch_up.is_in_step(now)

    def _positions(self) -> Iterator[tuple[int, Position]]:
        """Yield the positions of the groups in which the node votes, and of partitions that trail their group."""
        groups = self._node.groups
        for group in self._host.groups():
            shared, own = groups.shared.get(group.group_id), groups.logs.get(group.group_id)
            if (shared and shared.is_used) or (own and own.is_alone and _votes(own.replica)):
                status = group.status()
                named = status.commit_index if group.is_leader else status.leader_commit_index
                committed = named if named and status.leader is not None else None
                yield group.group_id, Position(status.applied_index, committed)
        is_in_step = self._catch_up.is_in_step(self._node.now())
        if is_in_step and not any(each.lacking for each in groups.shared.values()):
            return  # a healthy node does not visit each of its partitions
        for each in groups.logs.values():
            if not (each.is_alone or each.is_level) and _votes(each.replica):
                applied = each.replica.applied_index
                yield each.group_id, Position(applied, max(each.known, applied + 1))

    def _has_all(self, view: CatalogView) -> bool:
        """Whether this disk has every replica that the catalog has on any disk of this node."""
        own = self._node.replicas.get(CATALOG_GROUP)
        members = () if own is None else own.configuration.members
        if self._misses(CATALOG_GROUP, members or self._node.catalog):
            return False
        # A rebuild takes hours, so the search through all rows is repeated only when its last find is settled.
        last = None if self._missing is None else view.group(self._missing)
        if last is None or not self._misses(last.group, last.replicas):
            missing = (row.group for row in view.groups() if self._misses(row.group, row.replicas))
            self._missing = next(missing, None)
        return self._missing is None

    def _misses(self, group: int, members: Iterable[Member | ReplicaAddress | ReplicaRow]) -> bool:
        own_id = self._host.node_id
        for member in members:
            if member.node_id != own_id:
                if _name_of(member.node_id) == _name_of(own_id):
                    return True
            elif (replica := self._node.replicas.get(GroupId(group))) is None:
                if not self._node.was_closed(GroupId(group), ReplicaId(member.replica_id)):
                    return True
            elif not replica.status.is_sound:
                return True
        return False


def _name_of(node_id: str) -> str:
    """Return the name of the node that a disk's id belongs to."""
    return node_id.rpartition(".")[0] or node_id


def _votes(replica: Replica) -> bool:
    """Whether the replica knows itself as a voter, and is not being closed."""
    return not replica.status.is_stopping and any(
        member.replica_id == replica.replica_id and not member.is_learner
        for member in replica.configuration.members
    )


def _is_lost_voter(replica: Replica) -> bool:
    return not replica.status.is_sound and _votes(replica)

"""Where the other replicas of a group are, and which of them can be reached."""

from collections.abc import Callable

from raft.group import Member, NodeId, ReplicaId
from raft.guard import Guard
from raft.membership import member_of
from raft.pysyncobj_group import Core

STRANGERS_MAX = 256
"""Maximum non-member replicas whose node is remembered; messages of further ones are dropped."""


class Routes(dict[int, NodeId]):
    """The node of each replica that one replica knows of, by replica id. It tells guard and core of their links."""

    __slots__ = ("_core", "_guard")

    def __init__(self, guard: Guard, core: Core) -> None:
        self._guard, self._core = guard, core

    def learn(self, members: tuple[Member, ...], is_up: Callable[[NodeId], bool]) -> None:
        """Add the members of a new configuration, and look up all links."""
        self.update((member.replica_id, member.node_id) for member in members)
        for replica_id, node in self.items():
            self._set_link(replica_id, is_up=is_up(node))

    def accept(self, source: int, node: NodeId) -> bool:
        """Whether to accept a replica's messages from a new node: a member's never, others' from any."""
        guard = self._guard
        if source == guard.replica_id or member_of(guard.configuration, source) is not None:
            return False
        if source not in self and len(self) >= STRANGERS_MAX:
            return False
        self[source] = node
        return True

    def member(self, replica_id: int) -> Member | None:
        """Return a replica as a member. A leader may have joined by a change that is not applied here yet."""
        member = member_of(self._guard.configuration, replica_id)
        if member is None and replica_id in self:
            member = Member(ReplicaId(int(replica_id)), self[replica_id])
        return member

    def link_changed(self, node: NodeId, *, is_up: bool) -> None:
        """Record that the link to a node went up or down."""
        for replica_id, home in self.items():
            if home == node:
                self._set_link(replica_id, is_up=is_up)

    def _set_link(self, replica_id: int, *, is_up: bool) -> None:
        guard, core = self._guard, self._core
        if replica_id == guard.replica_id:
            return
        if is_up:
            guard.meet(replica_id)
            core.connect(replica_id)
        else:
            guard.up.discard(replica_id)
            guard.expire_election_timeout(replica_id)
            core.disconnect(replica_id)

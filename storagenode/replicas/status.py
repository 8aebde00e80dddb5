"""A replica's current role and condition, which both its read path and its write path consult."""

import logging

from datamodel.errors import Corruption
from datamodel.items.stored_items import NewerRecord
from proto.wire.feed_messages import NO_FENCE, Fence
from proto.wire.messages import Answer, NotLeader, Unavailable
from raft.group import Group, Member, Role
from storagenode.engines.engine import EngineFailure
from storagenode.replicas.load import Load

log = logging.getLogger(__name__)


class ReplicaStatus:
    """Kept by `replica.Replica`, read by `reading.Reads` and `leadership.Leadership`.

    Attributes:
        role: Raft's role of this replica.
        leader: The leader it knows of.
        leaderless_since: When it was opened or last lost its leader, in monotonic seconds.
        position: Log index up to which the engine holds everything: what reads see.
        leader_seen: Whether a leader vouched for our state since the start of the process.
        is_leading: Leader, and everything of earlier terms is applied. Set by raft's word, cleared by the first
            sign of its end.
        fault: Why this replica serves nothing, None while it does.
        may_return: Only failed reads have led to the fault, so reading everything again can refute it.
        is_outdated: The fault is that its log or its data is of a newer release: that must stay, and no copy of
            another replica's would help.
        faults: How often it was taken out of service: what was read from it before may have been damaged.
        is_blank: It joined a group and has no state yet: the first thing it takes is a snapshot.
        is_installing: It serves and applies nothing, because its state is being replaced.
        is_overwritten: A copy has begun to overwrite its state, so it has none until that copy ends.
        copies: How often a copy has replaced its state.
        is_stopping: The replica or the process is about to go.
        load: What it serves.
        fence: The fence of the rules that are applied.
    """

    __slots__ = (
        "_group",
        "copies",
        "fault",
        "faults",
        "fence",
        "is_blank",
        "is_installing",
        "is_leading",
        "is_outdated",
        "is_overwritten",
        "is_stopping",
        "leader",
        "leader_seen",
        "leaderless_since",
        "load",
        "may_return",
        "position",
        "role",
    )

    def __init__(self, now: float) -> None:
        self._group: Group | None = None
        self.role = Role.FOLLOWER
        self.leader: Member | None = None
        self.leaderless_since = now
        self.position = 0
        self.leader_seen = False
        self.is_leading = False
        self.fault: str | None = None
        self.is_outdated = False
        self.may_return = False
        self.faults = 0
        self.is_blank = False
        self.is_installing = False
        self.is_overwritten = False
        self.copies = 0
        self.is_stopping = False
        self.load = Load()
        self.fence: Fence = NO_FENCE

    @property
    def group(self) -> Group:
        """The raft group. Only after `attach`."""
        assert self._group is not None
        return self._group

    def attach(self, group: Group) -> None:
        """Attach the group that drives this replica."""
        self._group = group

    def note_leader(self, leader: Member | None, now: float) -> None:
        """Record who leads, as far as the replica knows."""
        if leader is not None:
            self.leader_seen = True
        elif self.leader is not None:
            self.leaderless_since = now
        self.leader = leader

    @property
    def has_state(self) -> bool:
        """Whether the replica has a state to apply entries to: it is not damaged, blank or overwritten."""
        return self.fault is None and not (self.is_blank or self.is_overwritten)

    @property
    def is_sound(self) -> bool:
        """Whether the replica's state is usable: not damaged, not being replaced, and not blank."""
        return self.has_state and not self.is_installing

    @property
    def serves(self) -> bool:
        """Whether it may answer from its state at all."""
        # Every read asks this, so it does not go through `is_sound`.
        return self.fault is None and not (self.is_blank or self.is_installing or self.is_stopping)

    def end_service(self, group: int, reason: str | Exception) -> bool:
        """See `Replica.fail`. False if it had ended before."""
        is_newer = isinstance(reason, NewerRecord)
        if is_newer and not self.is_outdated:
            self.is_outdated = True
            log.error(
                "a newer release has written here: the replica stays as it is until that release runs",
                extra={"group": group},
            )
        is_failed_read = isinstance(reason, Corruption | EngineFailure) and not self.is_outdated
        self.may_return = is_failed_read and (self.may_return or self.fault is None)
        if self.fault is not None:
            return False
        self.fault = str(reason)
        self.faults += 1
        log.error("replica out of service", extra={"group": group, "reason": self.fault})
        return True

    def refusal(self, request_id: int) -> Answer:
        """Return the answer to a request that cannot run here now: the leader's location, or a retryable error."""
        if self.is_stopping:
            return Unavailable(request_id, "shutting down")
        if self.fault is not None:
            return Unavailable(request_id, "replica out of service")
        if self.is_installing or self.is_blank:
            return Unavailable(request_id, "installing a snapshot")
        if self.role is Role.LEADER:
            return Unavailable(request_id, "leadership not confirmed")
        leader = self.leader
        return NotLeader(request_id, None if leader is None else leader.node_id)

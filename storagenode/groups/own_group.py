"""A partition's own group: Raft's state machine for one generation, up to the closing entry.

Raft knows nothing of closing entries. It may go on electing and committing after one, and none of that counts.
"""

from typing import Protocol

from raft.group import (
    Applied,
    Configuration,
    LogIndex,
    Member,
    Outcome,
    RaftGroup,
    Role,
    Term,
)
from storagenode.groups import formats
from storagenode.replicas.replica import Replica


class Owner(Protocol):
    """The partition's log (`partition_log.PartitionLog`)."""

    replica: Replica

    def closing_entry_committed(self, index: LogIndex, own_term: Term, slot: int) -> None:
        """Handle the commit of the closing entry."""

    def announce(self) -> None:
        """Handle a change of `standing` or `is_ready`."""

    def own_group_changed(self) -> None:
        """Handle a change of the group's members, or this replica's election."""


class OwnGroup:
    """The adapter between a Raft replica and the partition's replica.

    Attributes:
        raft: The Raft replica; set by whoever opens the group.
        generation: The partition's generation in this group.
        standing: Role, term and leader, as Raft last reported them.
        is_ready: Whether this replica leads, and has applied all entries of earlier terms.
        closing_slot: The slot that this leader is closing the log for, else 0. Meanwhile it proposes nothing else.
        closing_index: The index of the closing entry once Raft has delivered it, else 0.
        awaits_closing_entry: The closing entry is in the log here and known to be committed, but not applied yet.
    """

    raft: RaftGroup

    def __init__(self, owner: Owner, generation: int) -> None:
        self.generation = generation
        self.standing: tuple[Role, Term, Member | None] = (Role.FOLLOWER, Term(0), None)
        self.is_ready = False
        self.closing_slot = 0
        self.awaits_closing_entry = False
        self._owner = owner
        self._replica = owner.replica
        self._is_closing_proposed = False
        self.closing_index = 0

    def end_log(self, slot: int) -> None:
        """End the log, as leader: the partition continues in that slot of its nodes' shared groups."""
        assert self.is_ready
        assert not self.closing_slot
        self.closing_slot, self._is_closing_proposed = slot, False
        self.raft.ask_writable()

    def learn_closing_entry(self, index: LogIndex, term: Term) -> None:
        """Record a report from other nodes that this entry is the closing entry, and committed."""
        if not self.closing_index:
            self.awaits_closing_entry = self.raft.learn_commit(index, term)
            if not self.awaits_closing_entry:
                # The entry before it is of the same term, and a log that ends there needs no more.
                self.raft.learn_commit(LogIndex(index - 1), term)

    def on_writable(self) -> None:
        """Propose what is waiting, now that Raft accepts a proposal."""
        if not self.closing_slot:
            self._replica.on_writable()
        elif not self._is_closing_proposed:
            self._is_closing_proposed = self.raft.propose(
                formats.closing_entry(self.closing_slot), _ignore
            )

    def applied_after(self, index: LogIndex, bytes_max: int) -> list[Applied]:
        """Return what `Group.applied_after` does, but nothing from the closing entry on."""
        found = self.raft.applied_after(index, bytes_max)
        return [e for e in found if e[0] < self.closing_index] if self.closing_index else found

    # --- StateMachine ---

    def apply(self, index: LogIndex, term: Term, payload: bytes | None) -> None:
        """See `StateMachine`."""
        if self.closing_index:
            return
        slot = formats.slot_of_closing_entry(payload)
        if slot:
            self.closing_index, self.awaits_closing_entry = index, False
            self._owner.closing_entry_committed(index, term, slot)
        else:
            self._replica.apply(index, term, payload)

    def configure(self, index: LogIndex, term: Term, configuration: Configuration) -> None:
        """See `StateMachine`."""
        assert not self.closing_index, "members change behind a closing entry"
        self._replica.configure(index, term, configuration)
        self._owner.own_group_changed()

    def role_changed(self, role: Role, term: Term, leader: Member | None) -> None:
        """See `StateMachine`. A proposed closing entry is applied before the next leader is ready, or never."""
        if (role, term) != self.standing[:2]:
            self.is_ready, self.closing_slot = False, 0
        self.standing = role, term, leader
        self._owner.announce()

    def leader_ready(self, term: Term) -> None:
        """See `StateMachine`."""
        self.standing = Role.LEADER, term, self.standing[2]
        self.is_ready = True
        self._owner.announce()
        self._owner.own_group_changed()

    def outdated(self, reason: str) -> None:
        """See `StateMachine`."""
        self._replica.outdated(reason)

    def snapshot_wanted(self, source: Member, index: LogIndex, term: Term) -> None:
        """See `StateMachine`."""
        if not self.closing_index:
            self._replica.snapshot_wanted(source, index, term)


def _ignore(outcome: Outcome, index: LogIndex) -> None:
    """Ignore a closing entry's outcome: it shows when the entry is applied, or its leadership ends."""

"""One group's log: in memory as a list of (command, index, term), on disk as records of the node's log.

The consensus core calls this object as its journal (hence pysyncobj's method names) and reads it as a list. The
first element is never sent or applied: it is what the log stands on (a sentinel, or the last entry that was cut
off). Everything that is changed here is handed to `NodeLog` in the order of the changes; nothing is written
lazily but the commit index, which waits for the next batch (it is volatile in Raft) unless it covers a
configuration entry: forgetting that one could revive an old majority.
"""

from dataclasses import dataclass
from typing import Protocol

from raft.group import Configuration, LogIndex, ReplicaId, Term
from raft.membership import COMMAND_CONFIGURATION, SENTINEL_COMMAND
from raft.wire import COMMAND, INDEX, TERM, Entry

# Approximate size of an entry without its command, both in memory and on disk.
ENTRY_OVERHEAD_BYTES = 96


class ReplicaFailure(Exception):
    """This replica's state contradicts Raft's guarantees: it must stop, and never continue from memory."""


@dataclass(frozen=True, slots=True)
class Checkpoint:
    """The owner's state at `index` is durable; `configuration` was in force there."""

    index: LogIndex
    term: Term
    configuration: Configuration
    state: bytes


class JournalRecords(Protocol):
    """The log that makes a journal's changes durable; implemented by `node_log.NodeLog`."""

    durable_batch: int

    def touch(self, journal: "GroupJournal") -> int:
        """Mark the journal as having a record in the batch being gathered; return that batch's number."""

    def record_entry(self, group: int, command: bytes, index: int, term: int) -> None:
        """Queue an entry."""

    def record_truncation(self, group: int, index: int) -> None:
        """Queue a truncation."""

    def record_term(self, group: int, term: int, voted_for: int | None) -> None:
        """Queue a term and vote."""

    def record_commit(self, group: int, commit: int) -> None:
        """Queue a commit index."""

    def note_commit(self, journal: "GroupJournal") -> None:
        """Let the commit index be written with the next batch, whenever that is."""

    def record_checkpoint(self, journal: "GroupJournal", first_index: int) -> None:
        """Queue the journal's checkpoint."""

    def record_base(self, journal: "GroupJournal") -> None:
        """Queue a rewrite of the journal's whole content."""


class GroupJournal(list[Entry]):
    """One group's log, term and vote, in the form of pysyncobj's journal. Only `NodeLog` builds it.

    Attributes:
        first_index: The index of the first element, on which the log stands.
        last_index: The index of the last one. Every message reads these two, so they are stored, and each method
            that changes the list sets them.
    """

    __slots__ = (
        "_configuration_indexes",
        "_log",
        "checkpoint",
        "commit",
        "commit_batch",
        "first_index",
        "group",
        "last_batch",
        "last_index",
        "log_bytes",
        "replica_id",
        "root_batch",
        "root_segment",
        "term",
        "term_batch",
        "voted_for",
    )

    def __init__(
        self,
        log: JournalRecords,
        group: int,
        replica_id: ReplicaId,
        checkpoint: Checkpoint,
        entries: list[Entry],
        *,
        term: int,
        voted_for: int | None,
        commit: int,
    ) -> None:
        super().__init__(entries)
        self._log = log
        self.group = group
        self.replica_id = replica_id
        self.checkpoint = checkpoint
        self.term = term
        self.voted_for = voted_for
        self.commit = commit
        self.last_batch = 0  # number of the batch with this group's latest record
        self.term_batch = 0  # ... with its latest term or vote
        self.commit_batch = 0  # ... with the latest commit that covers a configuration entry
        self.root_segment = 0  # where this group's records begin that still count
        self.root_batch = 0
        self._recount()

    def _find_ends(self) -> None:
        self.first_index, self.last_index = self[0][INDEX], self[-1][INDEX]

    def _recount(self) -> None:
        self._find_ends()
        self.log_bytes = sum(len(entry[COMMAND]) + ENTRY_OVERHEAD_BYTES for entry in self)
        self._configuration_indexes = [
            index for command, index, _ in self[1:] if command[0] == COMMAND_CONFIGURATION
        ]

    @property
    def is_durable(self) -> bool:
        """Whether all that was recorded here (but commit indexes of ordinary entries) is on disk."""
        return self.last_batch <= self._log.durable_batch

    @property
    def is_term_durable(self) -> bool:
        """Whether the current term and vote are on disk."""
        return self.term_batch <= self._log.durable_batch

    @property
    def is_configuration_durable(self) -> bool:
        """Whether the commit of every committed configuration entry is on disk."""
        return self.commit_batch <= self._log.durable_batch

    @property
    def last_term(self) -> int:
        """The term of the last entry."""
        return self[-1][TERM]

    def entry_at(self, index: int) -> Entry:
        """The entry at `index`, which must lie in the log."""
        return self[index - self.first_index]

    def term_at(self, index: int) -> int:
        """Return the term of the entry at `index`."""
        return self[index - self.first_index][TERM]

    def entries_after(self, index: int, bytes_max: int) -> list[Entry]:
        """Return the entries after `index`, up to the one with which their commands reach `bytes_max`."""
        start = stop = index + 1 - self.first_index
        while stop < len(self) and bytes_max > 0:
            bytes_max -= len(self[stop][COMMAND])
            stop += 1
        return self[start:stop]

    def learn_commit(self, index: int, term: int) -> bool:
        """Mark an entry that the owner has applied as committed. False if the log cannot have held it."""
        if index <= self.first_index:
            return True
        if index > self.last_index or self.term_at(index) != term:
            return False
        self.commit = max(self.commit, index)
        return True

    def _touch(self) -> None:
        self.last_batch = self._log.touch(self)

    # pysyncobj's journal

    def add(self, command: bytes, index: int, term: int) -> None:
        """Append an entry."""
        self.append((command, index, term))
        self.last_index = index
        self.log_bytes += len(command) + ENTRY_OVERHEAD_BYTES
        if command[0] == COMMAND_CONFIGURATION:
            self._configuration_indexes.append(index)
        self._log.record_entry(self.group, command, index, term)
        self._touch()

    def deleteEntriesFrom(self, position: int) -> None:  # noqa: N802
        """Cut the tail off, from a list position on. Never at or below the commit index."""
        if position >= len(self):
            return
        index = self[position][INDEX]
        if index <= self.commit or position < 1:
            raise ReplicaFailure(f"truncation at {index}, committed up to {self.commit}")
        self.log_bytes -= sum(
            len(entry[COMMAND]) + ENTRY_OVERHEAD_BYTES for entry in self[position:]
        )
        del self[position:]
        self._find_ends()
        while self._configuration_indexes and self._configuration_indexes[-1] >= index:
            self._configuration_indexes.pop()
        self._log.record_truncation(self.group, index)
        self._touch()

    def setCurrentTerm(self, term: int, voted_for: int | None) -> None:  # noqa: N802
        """Record the term and the vote, which are always written together."""
        self.term = term
        self.voted_for = None if voted_for is None else int(voted_for)
        self._log.record_term(self.group, term, self.voted_for)
        self._touch()
        self.term_batch = self.last_batch

    def getCurrentTerm(self) -> int:  # noqa: N802
        """The term, as recovered."""
        return self.term

    def getVotedForNodeId(self) -> int | None:  # noqa: N802
        """The vote, as recovered."""
        return self.voted_for

    def setRaftCommitIndex(self, commit: int) -> None:  # noqa: N802
        """Set the commit index. It goes with the next batch, or forces one if it covers a configuration entry."""
        before = self.commit
        if commit == before:
            return
        self.commit = commit
        pending = self._configuration_indexes
        if pending and pending[0] <= commit:
            while pending and pending[0] <= commit:
                del pending[0]
            self._log.record_commit(self.group, commit)
            self._touch()
            self.commit_batch = self.last_batch
        else:
            self._log.note_commit(self)

    def getRaftCommitIndex(self) -> int:  # noqa: N802
        """The commit index, never past the end: what was committed may have outlived its entries' sync."""
        return min(self.commit, self.last_index)

    def clear(self) -> None:
        """Not supported: the core would call this only when it loads a dump."""
        raise ReplicaFailure("the core tried to clear the log")

    def deleteEntriesTo(self, position: int) -> None:  # noqa: N802
        """Not supported: `set_checkpoint` compacts the log, never the core."""
        raise ReplicaFailure("the core tried to compact the log")

    def onOneSecondTimer(self) -> None:  # noqa: N802
        """Do nothing: the journal has no periodic work."""

    def _destroy(self) -> None:
        """Do nothing: the node's log outlives a group."""

    # ours

    def drop_before(self, first_index: int) -> None:
        """Drop entries that the checkpoint covers from memory. The disk keeps them until their segment is freed."""
        position = first_index - self.first_index
        assert 0 <= position < len(self)
        assert first_index <= self.checkpoint.index <= self.last_index
        self.log_bytes -= sum(
            len(entry[COMMAND]) + ENTRY_OVERHEAD_BYTES for entry in self[:position]
        )
        del self[:position]
        self._find_ends()

    def blank_first(self) -> None:
        """Forget the command of the entry that the log stands on. Only its index and term are ever read."""
        command, index, term = self[0]
        self[0] = (SENTINEL_COMMAND, index, term)
        self.log_bytes += len(SENTINEL_COMMAND) - len(command)

    def set_checkpoint(self, checkpoint: Checkpoint, first_index: int) -> None:
        """Record a checkpoint that is durable in the engine, and drop the entries below `first_index`."""
        self.checkpoint = checkpoint
        self.drop_before(first_index)
        self._log.record_checkpoint(self, first_index)
        self._touch()

    def reset(self, checkpoint: Checkpoint) -> None:
        """Restart the log at an installed snapshot, keeping the tail only if it continues that very entry."""
        position = checkpoint.index - self.first_index
        if 0 <= position < len(self) and self[position][TERM] == checkpoint.term:
            del self[:position]
        else:
            self[:] = [(SENTINEL_COMMAND, checkpoint.index, checkpoint.term)]
        self.checkpoint = checkpoint
        self.commit = max(self.commit, int(checkpoint.index))
        self._recount()
        self.write_base()
        self.commit_batch = self.last_batch

    def write_base(self) -> None:
        """Rewrite the whole group, so that none of its earlier records is needed."""
        self._log.record_base(self)
        self._touch()

    def keep_from(self, index: int, slack_entries: int, slack_bytes: int, peers: int) -> int:
        """Where the log may begin once the engine is durable up to `index`.

        Args:
            index: The new checkpoint.
            slack_entries: This many latest entries stay for followers that lag a little.
            slack_bytes: Entries stay for slack or for peers only while they take no more than this.
            peers: Somebody needs the entries after this index.
        """
        wanted = min(index, self.last_index - slack_entries, peers)
        return min(index, self.reach(wanted, slack_bytes))

    def reach(self, wanted: int, bytes_max: int) -> int:
        """Return the lowest index from `wanted` on after which the log holds at most `bytes_max`."""
        first = self.first_index
        size = 0
        floor = self.last_index
        if self.log_bytes <= bytes_max:  # a long log takes long to go through
            return min(max(first, wanted), floor)
        while floor > first and floor > wanted:
            size += len(self[floor - first][COMMAND]) + ENTRY_OVERHEAD_BYTES
            if size > bytes_max:
                break
            floor -= 1
        return floor

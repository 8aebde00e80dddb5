"""Decides which of a replica's entries below its checkpoint stay in memory, move to the held log, or go.

An entry stays while any member or learner, or the owner, needs it. Up to `Settings.log_slack_bytes` it stays in
memory. Beyond that, all entries up to the checkpoint move to a held file. The journal is cut only when that file is
durable, so a crash at any step leaves no gap between the two.
"""

from collections.abc import Callable
from typing import Protocol

from raft.group import Settings
from raft.held_format import BLOCKS_MAX, Block
from raft.held_log import HeldLog
from raft.journal import ENTRY_OVERHEAD_BYTES, Checkpoint, GroupJournal
from raft.wire import COMMAND, NO_LIMIT, TERM


class CompactionHost(Protocol):
    """The host as compaction uses it."""

    settings: Settings
    held: HeldLog


class Compaction:
    """The old end of one replica's log.

    Attributes:
        chain: Its held files.
        common_index: All members and learners have the log up to here, as the leader last said. It is 0 until one
            has spoken, so a restart gives nothing up.
        owner_index: The owner needs the entries after this one (`RaftGroup.hold_log`).
        is_stopped: Whether the replica has ended. Its journal must not be changed any more.
        wake: Asks for a turn of the replica.
    """

    __slots__ = ("_host", "chain", "common_index", "is_stopped", "owner_index", "wake")

    def __init__(
        self, host: CompactionHost, journal: GroupJournal, wake: Callable[[], None]
    ) -> None:
        self._host = host
        self.chain = host.held.chain_of(journal)
        self.common_index = 0
        self.owner_index = NO_LIMIT
        self.is_stopped = False
        self.wake = wake

    @property
    def _needed_index(self) -> int:
        return min(self.common_index, self.owner_index, self.chain.required_index)

    def release(self) -> None:
        """Remove the held files that nobody needs any more."""
        self._host.held.release(self.chain, self._needed_index)

    def read(self, index: int, on_read: Callable[[Block | None], None]) -> None:
        """Read the held entries after `index`; see `HeldLog.read`."""
        self._host.held.read(self.chain, index, on_read)

    def checkpoint(self, checkpoint: Checkpoint, *, has_slack: bool = True) -> None:
        """Record a checkpoint, and cut the journal as far as is possible now."""
        chain, settings = self.chain, self._host.settings
        journal = chain.journal
        self.release()
        first = chain.files[-1].last_index if chain.files else journal.first_index
        if chain.writing is None:
            needed, required = self._needed_index, chain.required_index
            slack = settings.log_slack_entries if has_slack else 0
            wanted = journal.keep_from(checkpoint.index, slack, settings.log_slack_bytes, needed)
            start = max(first, min(chain.floor, required))
            if max(needed, start) >= wanted or not self._hold(
                start, checkpoint.index, is_required=required < wanted
            ):
                first = max(first, min(wanted, required))
        assert not chain.files or chain.files[-1].last_index == first
        journal.set_checkpoint(checkpoint, first)
        self.wake()

    def drop_slack(self) -> int:
        """Drop all that is checkpointed and that nobody needs. Return the index up to which no command is left."""
        journal = self.chain.journal
        self.checkpoint(journal.checkpoint, has_slack=False)
        journal.blank_first()
        return self.chain.base_index

    def _hold(self, start: int, end: int, *, is_required: bool) -> bool:
        """Begin to write the entries after `start`, up to `end` or a full file. False if there is no room."""
        held, journal = self._host.held, self.chain.journal
        if not (held.room.bytes_max or self.chain.files or is_required):
            return False
        offset, term = journal.first_index - 1, journal.term_at(start)
        blocks: list[Block] = []
        size = block_end = 0
        for entry in journal[start - offset : end - offset]:
            if size >= block_end:
                if len(blocks) == BLOCKS_MAX:
                    break
                blocks.append(Block(term, []))
                block_end = size + self._host.settings.log_block_bytes
            blocks[-1].entries.append(entry)
            size += len(entry[COMMAND]) + ENTRY_OVERHEAD_BYTES
            term = entry[TERM]
        return held.extend(self.chain, blocks, size, self._written, is_required=is_required)

    def _written(self) -> None:
        if not self.is_stopped:
            self.checkpoint(self.chain.journal.checkpoint)

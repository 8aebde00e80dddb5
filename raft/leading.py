"""What a leader sends and what it makes of the answers: appends, acks, commit notices and leases.

This module has rules 2, 7, 8, 12 and a part of 13 of `guard.py`. Appends are built from the journal or the held
log. The core keeps each follower's next and match index, and decides what is committed. The rest of what a leader
knows of a follower is its `Progress`, and its `State` says what it may be sent.
"""

from collections.abc import Callable

from raft.catch_up import CatchUp
from raft.compaction import Compaction
from raft.held_format import Block
from raft.journal import ReplicaFailure
from raft.leases import Leadership
from raft.progress import Progress, State, state_of
from raft.snapshots import is_notice_due
from raft.voting import Voting
from raft.wire import ACK_RESET, ACK_SUCCESS, Ack, Append, CommitRequest, Entry, SnapshotNotice


class Leading(Voting):
    """The part of a guard that leads.

    Attributes:
        compaction: The old end of the log.
        dropped: How many messages were dropped as nonsense.
        early: The queued messages that claim nothing about our disk, and may leave before its sync has ended:
            appends, and acks of the kind `ACK_RECEIVED`.
        is_bulk_blocked: Whether these entries for this follower must wait for its link.
        is_paced: Whether followers that no majority needs may get their entries in batches (`pacing.py`).
        lease_off_term: A transfer was begun in this term, so there are no lease reads for the rest of it.
        needs_push: Whether `push` is due at the end of the turn.
        sequence: The number of the last message that requested an ack.
        wants_notice: Whether a follower may have to be told of a commit.
    """

    __slots__ = (
        "compaction",
        "dropped",
        "early",
        "is_bulk_blocked",
        "is_paced",
        "lease_off_term",
        "needs_push",
        "sequence",
        "wants_notice",
    )

    compaction: Compaction
    dropped: int
    early: list[Append | Ack]
    is_bulk_blocked: Callable[[int, list[Entry]], bool]
    is_paced: bool
    lease_off_term: int
    needs_push: bool
    sequence: int
    wants_notice: bool

    def became_leader(self, term: int) -> None:
        """Set up the leader's state after the core has won an election."""
        self.leadership = Leadership(term)

    # appends

    def push(self) -> None:
        """Send new entries to the followers that get them at once."""
        pacing, now, end = self.leadership.pacing, self.moment.now, self.journal.last_index
        if not (self.is_paced and pacing.may_defer(end, now, self.voter_count, self.up)):
            self.send_to_all()
            return
        for peer in self.core.next_index:
            if pacing.is_prompt(peer, self.leadership.progress[peer], now):
                self._send_to(int(peer))
            elif peer in self.up:
                # Probe: entries for a follower that no majority needs are deferred.
                pacing.deferred.add(int(peer))

    def send_to_all(self) -> None:
        """Send each follower the entries that it lacks, or a heartbeat."""
        self.core.beat()
        self.leadership.rest_s = self.timing.rest_s
        self.leadership.pacing.deferred.clear()
        self.find_common_index()
        for peer in self.core.next_index:
            self._send_to(int(peer))

    def find_common_index(self) -> None:
        """Work out how far all replicas have the committed log. One that has not answered yet needs all of it."""
        core, compaction = self.core, self.compaction
        compaction.common_index = min((core.commit_index, *core.match_index.values()))
        if compaction.chain.files:
            compaction.release()

    def send_deferred(self) -> None:
        """Send the entries that wait for the next round."""
        deferred = self.leadership.pacing.deferred
        for peer in sorted(deferred):
            if peer in self.core.next_index:
                self._send_to(peer)
        deferred.clear()

    def _send_to(self, peer: int) -> None:
        """Queue at least one append for a reachable follower, and as many as the entries that it lacks need."""
        if peer not in self.up:
            return
        previous = self.core.next_index[peer] - 1
        state = state_of(previous, self.journal.first_index, self.compaction.chain.base_index)
        if state is State.REPLICATE:
            self._send_journal(peer, previous)
        elif state is State.CATCH_UP:
            self._send_held(peer, previous)
        else:
            self.leadership.progress[peer].catch_up = None
            self.need_snapshot(peer)
            self.append_to(peer, 0, 0, [], 0)

    def _send_journal(self, peer: int, previous: int) -> None:
        """Queue the entries after `previous`, which are in memory, or one empty append if there are none."""
        journal, next_index = self.journal, self.core.next_index
        end = journal.last_index
        if previous > end:
            raise ReplicaFailure("next index lies past the end of the log")
        while True:
            entries = journal.entries_after(previous, self.settings.append_bytes_max)
            if entries and self.is_bulk_blocked(peer, entries):
                # Flow control: send a heartbeat instead, and the entries once the link has drained.
                self.append_to(peer, 0, 0, [], 0)
                return
            self.append_to(
                peer, previous, journal.term_at(previous), entries, self.core.commit_index
            )
            previous += len(entries)
            next_index[peer] = previous + 1
            if previous == end:
                return

    def _send_held(self, peer: int, previous: int) -> None:
        """Queue one append for a follower that needs entries which have left memory."""
        progress = self.leadership.progress[peer]
        now, commit = self.moment.now, self.core.commit_index
        catch_up = progress.catch_up
        if catch_up is None or catch_up.index != previous:
            catch_up = progress.catch_up = CatchUp(previous)
        block = catch_up.block
        if block is not None and not self.is_bulk_blocked(peer, block.entries):
            self.append_to(peer, previous, block.previous_term, block.entries, commit)
            catch_up.note_sent(block, now)
            self.core.next_index[peer] = catch_up.index + 1
        elif catch_up.term is not None and now >= catch_up.verified_at + self.settings.heartbeat_s:
            # If a block was lost, this makes the follower say so. Each success causes a push, hence the pause.
            catch_up.verified_at = now
            self.append_to(peer, previous, catch_up.term, [], commit)
        else:
            self.append_to(peer, 0, 0, [], 0)
        self._read_ahead(peer, catch_up)

    def _read_ahead(self, peer: int, catch_up: CatchUp) -> None:
        """Begin to read a follower's next block if its window has room, and have it pushed when it is there."""
        compaction, leadership = self.compaction, self.leadership

        def on_read(block: Block | None) -> None:
            catch_up.is_reading, catch_up.block = False, block
            # After a failure, the next heartbeat reads again or asks for a snapshot.
            if block is not None and not compaction.is_stopped:
                leadership.pacing.end_round()
                self.needs_push = True
                compaction.wake()

        state = state_of(catch_up.index, self.journal.first_index, compaction.chain.base_index)
        if state is not State.CATCH_UP or catch_up.index != self.core.next_index[peer] - 1:
            leadership.progress[peer].catch_up = None
        elif catch_up.wants_block:
            catch_up.is_reading = True
            compaction.read(catch_up.index, on_read)

    def append_to(
        self, target: int, previous: int, previous_term: int, entries: list[Entry], commit: int
    ) -> None:
        """Queue an append, stamped with a fresh sequence and the leader's time."""
        self.sequence += 1
        if previous:
            told = min(commit, previous + len(entries))
            progress = self.leadership.progress[target]
            if told > progress.told_commit:
                progress.told_commit = told
        self.early.append(
            Append(
                self.group,
                self.replica_id,
                target,
                self.core.term,
                commit,
                self.sequence,
                self.moment.now,
                previous,
                previous_term,
                entries,
                self.timing.follower_lease_ms,
                self.timing.election_timeout_ms,
                self.compaction.common_index,
            )
        )

    def show_life(self) -> None:
        """Queue for each other voter a heartbeat that verifies no entry and requests an ack."""
        for voter in sorted(self.other_voters):
            self.append_to(voter, 0, 0, [], 0)

    def beats_at(self) -> float:
        """When a leader's next heartbeat is due."""
        core, leadership = self.core, self.leadership
        if leadership.rest_s and self.is_timeout_honoured():
            return core.due_at + leadership.rest_s
        return core.due_at

    def is_timeout_honoured(self) -> bool:
        """Whether the acks of all reachable followers show that they know the election timeout in appends."""
        progress = self.leadership.progress
        return all(
            progress[peer].ack_follower_lease_ms
            for peer in self.core.match_index
            if peer in self.up
        )

    def need_snapshot(self, follower: int) -> None:
        """Handle a follower that needs entries which this log has already compacted."""
        now = self.moment.now
        progress = self.leadership.progress[follower]
        if not is_notice_due(progress.snapshot_notice_at, now):
            return
        progress.snapshot_notice_at = now
        core = self.core
        # A state as of here or later is enough: our log goes on from there.
        chain = self.compaction.chain
        self.sequence += 1
        self.others.append(
            SnapshotNotice(
                self.group,
                self.replica_id,
                follower,
                core.term,
                chain.base_index,
                chain.base_term,
                self.sequence,
                now,
            )
        )

    # acks

    def _on_ack(self, m: Ack) -> None:
        core = self.core
        source = m.source
        if m.term > core.term:
            self._adopt_term(source, m.term)
            return
        if not self.take_lease(m):
            return
        match_index, leadership = core.match_index, self.leadership
        progress, pacing, now = leadership.progress[source], leadership.pacing, self.moment.now
        kind = m.kind
        next_index = m.next_index
        match, end = match_index[source], self.journal.last_index
        success = kind == ACK_SUCCESS
        if success:
            self.check_claim(next_index, end)
        reset = kind == ACK_RESET and self.accepts_reset(progress, m.sequence)
        if reset:
            if next_index <= match and self.takes_back(progress, m.sequence):
                match = match_index[source] = max(0, next_index - 1)
            next_index = self.reset_within(match, next_index, end)
            pacing.end_round()
            self.needs_push = True
        before = core.next_index[source]
        core.deliver(
            source,
            {
                "type": "next_node_idx",
                "next_node_idx": next_index,
                "reset": reset,
                "success": success,
            },
        )
        if success:
            if m.sequence > progress.success_sequence:
                progress.success_sequence = m.sequence
            self.keep_next(source, before)
            commit = core.commit_index
            if source in self.other_voters:
                pacing.note_ack(source, next_index - 1, now)
            if core.next_index[source] <= end and source not in pacing.deferred:
                # Flow control has held entries back, and the follower has taken the last that were sent.
                self.needs_push = True
            if next_index - 1 > commit:
                self.needs_tick = True
            elif progress.told_commit < min(commit, next_index - 1):
                self.wants_notice = True
        if (catch_up := progress.catch_up) is not None:
            catch_up.note_ack(match_index[source], m.applied_index)
            self._read_ahead(source, catch_up)

    def take_lease(self, m: Ack) -> bool:
        """Record what an ack echoes, on which the lease and ReadIndex rest. False if the ack does not count.

        This touches neither core nor log, and may be repeated. So it can be done during a sync (rule 13).
        """
        core = self.core
        if not core.is_leader or not self.is_current(m) or m.source not in core.match_index:
            return False
        if m.sequence > self.sequence:
            self.dropped += 1  # answers nothing that we ever sent
            return False
        leadership, now = self.leadership, self.moment.now
        leadership.progress[m.source].record_ack(m.sequence, m.sent_at, m.follower_lease_ms, now)
        if leadership.answered_sent_at < m.sent_at <= now:
            # The first answer only: one slow follower cannot call an election.
            leadership.answered_sent_at = m.sent_at
            self.timing.note_delay(now - m.sent_at)
        return True

    def is_current(self, ack: Ack) -> bool:
        """Whether an ack answers something of this very term (rule 2)."""
        return ack.term == self.core.term

    def accepts_reset(self, progress: Progress, sequence: int) -> bool:
        """Whether a reset answers something sent since the last accepted one (rule 7)."""
        if sequence <= progress.reset_sequence:
            # Probe: a second reset within one round trip is ignored.
            return False
        progress.reset_sequence = self.sequence
        return True

    def check_claim(self, next_index: int, end: int) -> None:
        """Check that a follower which claims all entries below `next_index` can have had them from us (rule 2)."""
        if next_index - 1 > end:
            raise ReplicaFailure("a follower acknowledges entries that its leader does not have")

    def reset_within(self, match: int, next_index: int, end: int) -> int:
        """Clamp a reset's index: above what the follower is known to hold, and not past the end (rule 7)."""
        return max(match + 1, min(next_index, end + 1))

    def keep_next(self, source: int, before: int) -> None:
        """Keep an ack from moving the next index back, which would resend entries in flight (rule 8)."""
        if self.core.next_index[source] < before:
            self.core.next_index[source] = before

    def takes_back(self, progress: Progress, sequence: int) -> bool:
        """Whether this follower's latest success answered something older (rule 12)."""
        return sequence > progress.success_sequence

    # strong reads

    @property
    def is_readable(self) -> bool:
        """Whether this replica leads and has committed in this term, so no earlier commit index is higher."""
        core = self.core
        own = core.own_term_index
        return core.is_leader and own is not None and core.commit_index >= own

    def renew_lease(self, now: float) -> bool:
        """Recompute the leader's lease; return whether it is valid now.

        It lasts as long as the follower leases that a majority echoed, less the margin for clock drift (see rule
        10).
        """
        leadership, core = self.leadership, self.core
        if (
            not self.is_readable
            or self.is_lease_off()
            or leadership.term != core.term
            or not self.has_applied_all()
        ):
            return False
        leadership.lease_until = leadership.lease_end(self.counted_voters, now, self.settings)
        return now < leadership.lease_until

    def is_lease_off(self) -> bool:
        """Whether a transfer was begun in this term: its vote may come late and passes rule 10."""
        return self.lease_off_term == self.core.term

    def begin_reads(self, callbacks: list[Callable[[bool], None]]) -> None:
        """Start one ReadIndex round for all the callbacks. The leader must be readable."""
        core, leadership = self.core, self.leadership
        needed = self.sequence + 1
        self.show_life()
        index = core.commit_index
        leadership.reads.extend((needed, index, callback) for callback in callbacks)

    def ready_reads(self) -> list[Callable[[bool], None]]:
        """Return the ReadIndex callbacks whose reads may now proceed."""
        leadership = self.leadership
        if not leadership.reads or not self.core.is_leader or leadership.term != self.core.term:
            return []
        return leadership.take_ready_reads(
            leadership.quorum_sequence(self.counted_voters), self.core.applied_index
        )

    # commit notices

    def send_notices(self) -> None:
        """Send what has waited in vain for the next append: deferred entries, and the commit index."""
        core = self.core
        if core.is_leader:
            self.send_deferred()
            for peer in sorted(core.match_index):
                self._notify(peer)

    def _notify(self, peer: int) -> None:
        """Send a follower the commit index in an empty append at its match index, which the follower verifies.

        The append requests no ack (sequence 0), since it carries no entry.
        """
        core, journal, progress = self.core, self.journal, self.leadership.progress[peer]
        commit, match = core.commit_index, core.match_index[peer]
        known = min(commit, match)
        if known <= progress.told_commit or match < journal.first_index or peer not in self.up:
            return
        progress.told_commit = known
        self.early.append(
            Append(
                self.group,
                self.replica_id,
                int(peer),
                core.term,
                commit,
                0,
                self.moment.now,
                match,
                journal.term_at(match),
                [],
                self.timing.follower_lease_ms,
                self.timing.election_timeout_ms,
                self.compaction.common_index,
            )
        )

    def _on_commit_request(self, m: CommitRequest) -> None:
        core = self.core
        if (
            core.is_leader
            and m.term == core.term
            and m.source in core.match_index
            and m.index
            <= self.journal.last_index  # what was committed anywhere is in a leader's log
        ):
            progress, pacing = self.leadership.progress[m.source], self.leadership.pacing
            progress.asked_commit = max(m.index, progress.asked_commit or 0)
            self.leadership.is_commit_asked = True
            pacing.note_read(progress, self.moment.now)
            if m.source in pacing.deferred:
                self.send_deferred()

    def answer_commit_requests(self) -> None:
        """Answer the commit requests whose index is committed and known to be on the follower; the others wait."""
        core, leadership = self.core, self.leadership
        if leadership.term != core.term or not core.is_leader:
            return
        leadership.is_commit_asked = False
        for peer, progress in sorted(leadership.progress.items()):
            if (index := progress.asked_commit) is None:
                continue
            match = core.match_index.get(peer, 0)
            if index <= core.commit_index and index <= match:
                self._notify(peer)  # (says nothing if that is on its way already)
                progress.asked_commit = None
            elif not match:
                progress.asked_commit = None  # no member any more, or has nothing of ours
            else:
                leadership.is_commit_asked = True

    @property
    def has_untold_commit(self) -> bool:
        """Whether a higher commit index could be sent to some connected follower."""
        core = self.core
        commit = core.commit_index
        progress = self.leadership.progress
        for peer, match in core.match_index.items():
            known = progress[peer].told_commit
            if commit > known and match > known and peer in self.up:
                return True
        return False

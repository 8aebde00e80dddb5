"""The public interface of raft: a group, its state machine, and the environment they run in.

A *group* replicates an ordered log of opaque payloads over its *replicas*, one of which leads in each term.
The owner of a state machine proposes payloads on the leader. Every replica's state machine receives each
committed payload, in order, exactly once per run of the process (and again, idempotently, after a restart: from
the last checkpoint on).

Nothing here reads a clock, opens a socket or touches a disk. These are passed in (`Environment`, `Transport`,
`LogStorage`), by `storagenode` in a process and by the simulator in a test.
"""

import enum
import random
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import NewType, Protocol, TypeAlias

GroupId = NewType("GroupId", int)
ReplicaId = NewType("ReplicaId", int)  # unique in its group, never reused
NodeId = NewType("NodeId", str)  # one disk of one storage node, never reused
LogIndex = NewType("LogIndex", int)
Term = NewType("Term", int)

# Every group begins after a sentinel entry at this position. So a blank replica (index 1) can never match a log
# whose base state it lacks, and must take a snapshot (docs/sources/raft-on-pysyncobj.md, on new groups).
BLANK_INDEX = LogIndex(1)
BLANK_TERM = Term(0)
SENTINEL_INDEX = LogIndex(10)
SENTINEL_TERM = Term(1)
# The bits of a term from here up are its group generation. An owner may end a group and begin another under the
# same number, in a later generation (`Host.keep_state`). Replicas of different generations ignore each other's
# messages. Elections never change the generation.
GENERATION_SHIFT = 32


@dataclass(frozen=True, slots=True)
class Member:
    """One replica of a group: its id and the node that hosts it. Learners are replicated to, not counted."""

    replica_id: ReplicaId
    node_id: NodeId
    is_learner: bool = False


@dataclass(frozen=True, slots=True)
class Configuration:
    """All replicas of a group, effective from the log index at which it was applied.

    Attributes:
        members: Voters and learners.
        joint: The outgoing and the incoming voter, while one replaces the other (see `membership`).
    """

    members: tuple[Member, ...]
    joint: frozenset[ReplicaId] = frozenset()


Applied: TypeAlias = tuple[LogIndex, Term, bytes | Configuration | None]
"""A committed entry: what `StateMachine.apply` or, with a configuration, `StateMachine.configure` is given."""


class Role(enum.Enum):
    """A replica's current role. It is a hint, never permission to read (see `Group.lease_is_valid`)."""

    FOLLOWER = "follower"
    CANDIDATE = "candidate"
    LEADER = "leader"
    LEARNER = "learner"
    FAILED = "failed"


class Outcome(enum.Enum):
    """How a proposal ended."""

    COMMITTED = "committed"  # applied by this replica's state machine
    REJECTED = "rejected"  # certainly not in the log, now or later
    UNKNOWN = "unknown"  # leadership was lost meanwhile: may or may not commit


@dataclass(frozen=True, slots=True)
class GroupStatus:
    """A replica's view of its group, for status pages and metrics."""

    group: GroupId
    replica_id: ReplicaId
    role: Role
    term: Term
    leader: Member | None
    commit_index: LogIndex
    applied_index: LogIndex
    first_index: LogIndex
    last_index: LogIndex
    configuration: Configuration
    match_index: Mapping[ReplicaId, LogIndex]  # leader only, else empty
    log_bytes: int
    last_term: Term = BLANK_TERM  # of the entry at `last_index`; only where Raft itself reports
    # `first_index` and `log_bytes` are about memory. With the held log, the entries after `held_index` can be read.
    held_index: LogIndex = BLANK_INDEX
    held_bytes: int = 0
    leader_commit_index: int = 0  # the highest that a leader has named to this replica


class NewerRelease(Exception):
    """The data is intact, but in a format that only a newer release knows. It must be left unchanged."""


class StateMachine(Protocol):
    """The state machine that a group drives.

    Methods are called on the host's loop, never concurrently. They must not raise because of a payload's content:
    an ordinary failure is a value inside it. Any exception ends the replica, except `NewerRelease` from `apply`
    (see `outdated`).
    """

    def apply(self, index: LogIndex, term: Term, payload: bytes | None) -> None:
        """Apply the committed entry at `index`; `payload` is None for Raft's own entries.

        Writes are only gathered here: `ApplySink.flush` performs them for all groups of the turn.
        """

    def configure(self, index: LogIndex, term: Term, configuration: Configuration) -> None:
        """Apply the membership change at `index`. It is called instead of `apply`."""

    def role_changed(self, role: Role, term: Term, leader: Member | None) -> None:
        """This replica's role, term or known leader changed. On losing leadership every proposal in flight
        has been or will be reported through its own callback.
        """

    def leader_ready(self, term: Term) -> None:
        """Report that this replica leads `term` and has applied an entry of it, and so everything before."""

    def outdated(self, reason: str) -> None:
        """Report that the next committed entry is from a newer release.

        No further entry is applied until the process restarts. The replica's log and vote still count, but it
        stands for no election.
        """

    def snapshot_wanted(self, source: Member, index: LogIndex, term: Term) -> None:
        """Request a snapshot at or past `index`, because the leader's log no longer reaches back to this replica.

        Fetch it from `source` out of band, then call `Group.install_snapshot`. Calls may repeat; keep one fetch at
        a time.
        """


class ApplySink(Protocol):
    """The node-wide writer that completes an apply round."""

    def may_apply(self, group: int, is_leader: bool) -> bool:
        """Whether a group's state machine can take its next entry now.

        If not, committed entries wait in the log until `Host.go_on` is called.
        """

    def flush(self) -> None:
        """Write everything that `StateMachine.apply` gathered this turn, before reads and proposals go on."""


class Transport(Protocol):
    """Sends batches to the hosts of other nodes.

    Batches between two nodes arrive in order, or the link goes down (the owner then calls `Host.peer_down` /
    `peer_up`).
    """

    def send(self, node: NodeId, payload: bytes) -> None:
        """Send one batch; may be lost."""

    def is_congested(self, node: NodeId) -> bool:
        """Whether the link to `node` is so full that log entries should wait."""


class Timer(Protocol):
    """A pending call."""

    def cancel(self) -> None:
        """Cancel the call."""


class Environment(Protocol):
    """Clock, timers and randomness. `now` must not stop while the machine is suspended (`system.boot_clock`)."""

    random: random.Random
    round_trip_s: float  # the longest between two zones, as the operator states it

    def now(self) -> float:
        """Return monotonic time in seconds."""

    def call_soon(self, function: Callable[[], None]) -> None:
        """Run at the end of this loop turn."""

    def call_later(self, delay_s: float, function: Callable[[], None]) -> Timer:
        """Run after a delay."""


class LogCipher(Protocol):
    """Encrypts the batches of the log, each bound to its place."""

    def encrypt_block(self, data: bytes, place: bytes) -> bytes:
        """Return the ciphertext, or `data` itself while there is no key."""

    def decrypt_block(self, block: bytes, place: bytes) -> bytes | None:
        """Return what was encrypted for this place; None if the block is anything else."""


class LogStorage(Protocol):
    """The append-only files under the node's log. One batch at a time; `node_log.py` cuts and reads records."""

    def append(self, data: bytes, on_durable: Callable[[], None], receipt: bytes) -> None:
        """Append to the open segment and make it durable (off the loop); then call back on the loop.
        A disk error must end the process: what was acknowledged is no longer knowable.

        `receipt` is appended when the data is durable and before the callback. A process that ends leaves it; it
        outlives the machine from the next append on, or after a moment without one (a second at most).
        """

    def roll(self, segment: int) -> None:
        """Following appends go to a new segment file with this number."""

    def segments(self) -> Sequence[int]:
        """Numbers of the segments on disk, ascending."""

    def read(self, segment: int) -> bytes:
        """All bytes of a segment (recovery only)."""

    def rewrite_tail(self, segment: int, offset: int, data: bytes) -> None:
        """Write `data` at `offset`, cut off what follows, and make both durable (recovery only).

        `data` is what was read there. It may have been acknowledged, so no crash may find it cut off meanwhile.
        """

    def remove(self, segment: int) -> None:
        """Delete a segment that nothing needs any more."""

    def is_removing(self) -> bool:
        """Whether a removed segment could still come back after a crash."""


class HeldStorage(Protocol):
    """The files under the node's held log. `write`, `read` and `remove` block, and may raise `OSError`."""

    def sizes(self) -> Mapping[str, int]:
        """Return the size of each file by its name, unfinished ones included (recovery only)."""

    def run(self, work: Callable[[], None], then: Callable[[], None]) -> None:
        """Call `work` off the loop, and afterwards `then` on the loop. Each kind of call keeps its order."""

    def write(self, name: str, parts: Iterable[bytes]) -> int:
        """Create or replace a file, atomically and durably, and return its size."""

    def read(self, name: str, offset: int, size: int) -> bytes:
        """Return up to `size` bytes. A negative offset counts from the end, and stops at the beginning."""

    def remove(self, names: Iterable[str]) -> None:
        """Durably delete those of these files that exist."""

    def close(self) -> None:
        """Wait for the work that has begun, and drop the rest."""


class Group(Protocol):
    """One replica of one group, as its owner uses it. All calls on the host's loop."""

    @property
    def group_id(self) -> GroupId:
        """The group's number."""

    @property
    def is_leader(self) -> bool:
        """Whether this replica believes that it leads and its own-term entry is applied (hint only)."""

    @property
    def leader(self) -> Member | None:
        """The leader this replica knows of, itself included (hint only)."""

    @property
    def term(self) -> Term:
        """Current term."""

    @property
    def payload_bytes_max(self) -> int:
        """Largest payload that `propose` takes."""

    @property
    def accepts_proposals(self) -> bool:
        """Whether this replica is a ready leader with no fsync of this group in flight.

        When this turns true again, the host calls the `on_writable` given at creation, so that the writes gathered
        meanwhile go into one proposal (group commit).
        """

    def propose(self, payload: bytes, on_outcome: Callable[[Outcome, LogIndex], None]) -> bool:
        """Append a payload to the log; return False, without a callback, unless this leader accepts proposals.

        The callback comes exactly once, after the entry was applied. That may be before the turn's
        `ApplySink.flush`, so that a client need not wait for it.
        """

    def ask_writable(self) -> None:
        """As leader, request a call of `on_writable` in the first turn that accepts a proposal, even the next one.

        What is proposed in that call is sent in the same turn.
        """

    def learn_commit(self, index: LogIndex, term: Term) -> bool:
        """Mark an entry as committed, which the owner knows from elsewhere. False if the log lacks it."""

    def lease_is_valid(self) -> bool:
        """Whether a strong read of applied state may be answered now without contacting other replicas."""

    def read_barrier(self, on_ready: Callable[[bool], None]) -> None:
        """Run a ReadIndex round, and call `on_ready` with its result.

        The result is True once everything committed before this call is applied here and a majority has confirmed
        the leadership after this call. It is False if that cannot be achieved.
        """

    def ask_commit(self, index: LogIndex) -> None:
        """Ask the leader to report at once when `index` is committed, because a request here waits for it.

        Otherwise the leader reports it with its next append or with a commit notice. This is only an
        optimisation: it costs a small message each way, may be lost, and does nothing while no leader is known.
        """

    def transfer_leadership(self, to: ReplicaId | None = None) -> bool:
        """Ask a replica to take over as soon as it has caught up; until then no proposal is accepted.

        Each call repeats the request. Returns False if no other voter is reachable, or this replica does not lead.
        """

    def change_configuration(
        self, configuration: Configuration, on_outcome: Callable[[Outcome, LogIndex], None]
    ) -> bool:
        """Propose new members; in force once applied. One change at a time, one voter per change; a voter joins
        out of the learners. False: this replica does not lead, does not accept, or a change is under way.

        Raises:
            ValueError: The new configuration may not follow the present one.
        """

    def may_change_configuration(self) -> bool:
        """Whether no change is under way."""

    def checkpoint(self, index: LogIndex, term: Term, state: bytes) -> None:
        """Record that the owner's engine is durable up to `index`, so that the log can be compacted up to there.

        The opaque `state` is returned after a restart.
        """

    @property
    def checkpoint_index(self) -> LogIndex:
        """Index of the last checkpoint or installed snapshot. The owner's engine must not hold an older state."""

    def applied_after(self, index: LogIndex, bytes_max: int) -> list[Applied]:
        """Return the applied entries after `index`, in order, for an owner whose state was rolled back to it.

        The result has at least one entry if there is any, and no more than about `bytes_max`.

        Raises:
            ValueError: `index` is below the last checkpoint.
        """

    def install_snapshot(
        self, index: LogIndex, term: Term, configuration: Configuration, state: bytes
    ) -> bool:
        """Record that the owner has durably replaced its engine state by a snapshot taken at (index, term).

        Returns False if the snapshot is not newer than what is committed here. The owner must not install such a
        snapshot: call `wants_snapshot` first, and install within the same turn of the loop.
        """

    def wants_snapshot(self, index: LogIndex) -> bool:
        """Whether a snapshot at `index` would move this replica forward."""

    def status(self) -> GroupStatus:
        """Return this replica's view of the group, for status pages and metrics."""


class RaftGroup(Group, Protocol):
    """A `Group` as the host returns it, whose owner can also keep and read entries below the checkpoint."""

    def hold_log(self, index: LogIndex | None) -> None:
        """Keep the entries after `index` for `read_applied`, besides those that other replicas lack.

        None ends that, and so does a restart, unless the call is repeated in the turn of the loop that opens the
        group. Entries below the checkpoint may be given up at any time all the same (`held_log.py`).
        """

    def drop_slack(self) -> int:
        """Drop the checkpointed entries that stay only in case a follower lags. What one is known to need stays.

        Returns the index up to which no entry is left, once the node's log has replaced its segments.
        """

    def require_log(self, index: LogIndex | None) -> None:
        """Like `hold_log`, but the entries stay whatever room there is, unless they become unreadable.

        The owner must bound them, by proposing nothing while `Host.is_held_log_full`.
        """

    def read_applied(
        self, index: LogIndex, on_read: Callable[[list[Applied] | None], None]
    ) -> None:
        """Read the applied entries after `index`, about `Settings.log_block_bytes` of them, from memory or disk.

        `on_read` is called once, in a later turn of the loop. None means that the entries are gone or unreadable.
        """


@dataclass(frozen=True, slots=True)
class RecoveredGroup:
    """A group found in the node's log at start."""

    group_id: GroupId
    replica_id: ReplicaId
    configuration: Configuration
    checkpoint_index: LogIndex
    checkpoint_term: Term
    checkpoint_state: bytes


@dataclass(frozen=True, slots=True)
class Settings:
    """Timing and sizes of raft on a node. Times are in seconds.

    `timing.RaftTiming` chooses the heartbeat interval, follower lease and election timeout within these bounds.
    `election_min_s` is the longest follower lease and the quiet time after a start; all nodes must agree on it, and
    it must exceed three times `heartbeat_s` (pysyncobj asserts it). The leader's lease lasts follower lease * (1 -
    clock_drift_margin) from the send time that a majority echoed.
    """

    follower_lease_min_s: float = 0.25
    # The longest between two zones. It lengthens follower leases within `election_min_s`, so nodes may disagree.
    round_trip_s: float = 0.0
    election_timeout_max_s: float = 10.0
    # One packet that TCP sends again takes 0.2 s. That must leave a failover within half a second.
    election_timeout_per_delay: float = 1.25
    heartbeat_s: float = 0.2
    election_min_s: float = 0.7
    election_max_s: float = 1.4
    clock_drift_margin: float = 0.2
    # By `Environment.now`, when the log's earlier process had certainly ended; None: when the host is made.
    alone_since: float | None = None
    # An append has this size, exceeded by at most one entry.
    append_bytes_max: int = 8 << 20
    # One change of the largest item takes 39 MB. A frame of 64 MiB holds this, an append and a turn's others.
    payload_bytes_max: int = 44 << 20
    # How long a commit, or an entry that `pacing.py` has deferred, waits for a further append to go with.
    commit_notice_s: float = 0.005
    log_segment_bytes: int = 32 << 20
    log_slack_entries: int = 512
    log_slack_bytes: int = 4 << 20
    # The held log is written, read and sent in blocks of this size, exceeded by at most one entry.
    log_block_bytes: int = 2 << 20
    # A leader's appends may leave while its own fsync of them runs (its term being durable already); everything
    # else that implies durability waits in any case.
    send_before_sync: bool = True


class Host(Protocol):
    """All groups of one storage node on one loop: frames -> cores -> one log batch -> fsync -> frames.

    The implementation is `host.MultiRaftHost(node_id, environment, transport, storage, sink, settings,
    on_fatal)`. `recover()` reads the log and returns the groups found in it; the owner then calls
    `open_group` for each (and only then `start()`).
    """

    @property
    def is_held_log_full(self) -> bool:
        """Whether required entries (`require_log`) take all the held log's room, or cannot be written."""

    def go_on(self) -> None:
        """Resume applying entries after `ApplySink.may_apply` had refused."""

    def recover(self) -> list[RecoveredGroup]:
        """Read the log (repairing a torn tail)."""

    def open_group(
        self,
        group_id: GroupId,
        machine: StateMachine,
        on_writable: Callable[[], None],
        committed: tuple[LogIndex, Term] | None = None,
    ) -> RaftGroup:
        """Start a recovered group; `machine` must stand at its checkpoint.

        `committed` names an entry that this same replica applied in an earlier run. The log may know less, since it
        records commits late. A log without that entry is damaged (`node_log.Corruption`).
        """

    def create_group(
        self,
        group_id: GroupId,
        replica_id: ReplicaId,
        configuration: Configuration,
        machine: StateMachine,
        on_writable: Callable[[], None],
        state: bytes,
        campaign: bool = False,
    ) -> RaftGroup:
        """Create this node's replica of a new group at the sentinel, with the base state `state`.

        It becomes durable with the next batch. Repeating the call with the same ids is idempotent. With `campaign`,
        it stands for election as soon as it is durable instead of after an election timeout. A new replica has
        granted no follower lease, so the quiet time after a process start does not apply to it.
        """

    def join_group(
        self,
        group_id: GroupId,
        replica_id: ReplicaId,
        machine: StateMachine,
        on_writable: Callable[[], None],
        state: bytes,
    ) -> RaftGroup:
        """Create this node's blank replica of an existing group, before it is proposed there as a learner.

        It knows no members and no base state, so it must begin with a snapshot.
        """

    def keep_state(
        self,
        group_id: GroupId,
        replica_id: ReplicaId,
        configuration: Configuration,
        index: LogIndex,
        term: Term,
        state: bytes,
    ) -> None:
        """Replace the group's whole log by this checkpoint, durably with the next batch.

        A running replica ends and its votes are forgotten, so `term` must lie in a later generation than the
        replica's.
        `recover` returns the checkpoint.
        """

    def begin_group(
        self,
        group_id: GroupId,
        machine: StateMachine,
        on_writable: Callable[[], None],
        campaign: bool = False,
    ) -> RaftGroup:
        """Start a replica from what `keep_state` has just stored: the first of its generation on this node."""

    def rest_group(self, group_id: GroupId) -> RecoveredGroup:
        """End a replica and keep its log from the checkpoint on. `open_group` brings it back."""

    def remove_group(self, group_id: GroupId) -> None:
        """Forget the group for ever (durable with the next batch)."""

    def start(self) -> None:
        """Start the timers."""

    def stop(self) -> None:
        """Stop running turns."""

    def receive(self, node: NodeId, payload: bytes) -> None:
        """Process one batch from a peer's host. Damaged or unknown content is dropped and logged."""

    def peer_up(self, node: NodeId) -> None:
        """Report that a link to `node` is usable."""

    def peer_down(self, node: NodeId) -> None:
        """Report that the link to `node` is down, and that messages in flight are lost."""

    def when_durable(self, function: Callable[[], None]) -> None:
        """Call once everything handed to the log so far is durable."""

    def groups(self) -> Sequence[Group]:
        """Return all running groups."""

"""The consensus core: pysyncobj 0.3.17 behind a guard. The only file that imports it.

What is used of it: roles and terms, the vote rule, the log-matching check, commit by a majority of the current
term, next and match index. What is replaced: clock, chance, poller, journal and transport; the election gate
and deadline, proposing, sending appends, apply, compaction and the step into leadership are overridden. All of
that rests on private names, so the package is pinned and its reviewed source is checked before anything runs
(`check_source`).
"""

import _socket
import hashlib
import socket
from collections.abc import Callable, Iterable, Iterator
from functools import lru_cache, partial
from operator import attrgetter
from pathlib import Path
from typing import Any

from pysyncobj import syncobj as _source
from pysyncobj.config import SyncObjConf
from pysyncobj.node import Node
from pysyncobj.syncobj import SyncObj
from pysyncobj.version import VERSION

from raft.consensus import Moment
from raft.elections import NEVER
from raft.group import Configuration, LogIndex, NewerRelease, Settings
from raft.guard import Guard
from raft.journal import GroupJournal
from raft.membership import (
    COMMAND_CONFIGURATION,
    COMMAND_NOOP,
    COMMAND_PAYLOAD,
    COMMAND_SENTINEL,
    learners_of,
    voters_of,
)

# Importing pysyncobj replaces this, for the whole process, by a function that works only on Windows.
socket.inet_ntop = _socket.inet_ntop

REVIEWED_VERSION = "0.3.17"
REVIEWED_SHA256 = "e8bdf06797085d734df86e24ab4802fe87893dff77268565ec036f7ad4a1cfe4"

_FOLLOWER, _CANDIDATE, _LEADER = 0, 1, 2


class UnreviewedSource(Exception):
    """The installed pysyncobj is not the one that was reviewed; raft refuses to start on it."""


def check_source() -> None:
    """Refuse any pysyncobj but the reviewed one: every rule in `guard.py` was proven against that text.

    Raises:
        UnreviewedSource: Another version, or the same version with another text.
    """
    path = _source.__file__
    digest = hashlib.sha256(Path(path).read_bytes()).hexdigest()
    if VERSION != REVIEWED_VERSION or digest != REVIEWED_SHA256:
        raise UnreviewedSource(
            f"pysyncobj {VERSION} with sha256 {digest} at {path}; "
            f"reviewed: {REVIEWED_VERSION} with {REVIEWED_SHA256}"
        )


class _World:
    """Binds the core's module-level clock and randomness to the `Moment` of the host whose turn it is."""

    __slots__ = ("moment",)

    moment: Moment


WORLD = _World()
"""Each host sets its `moment` here at the start of whatever it does."""


class _Dice:
    """Replaces the module `random` inside the core."""

    @staticmethod
    def random() -> float:
        return WORLD.moment.random.random()


class _NullPoller:
    """Replaces the core's socket poller."""

    def subscribe(self, *_: object) -> None:
        """Do nothing: there are no sockets."""

    def unsubscribe(self, *_: object) -> None:
        """Do nothing: there are no sockets."""

    def poll(self, _: float) -> None:
        """Do nothing: there are no sockets."""


def _patch() -> None:
    poller = _NullPoller()
    _source.monotonicTime = partial(attrgetter("moment.now"), WORLD)
    _source.random = _Dice
    _source.createPoller = lambda _: poller
    _source.createJournal = lambda journal: journal
    _source.PIPE_NOTIFIER_ENABLED = False


_patch()


class Peer(int, Node):  # type: ignore[misc]
    """A replica id as the core's node: hashes and compares as the integer, in C."""

    @property
    def id(self) -> int:
        """The replica id."""
        return int(self)

    def __repr__(self) -> str:
        return f"Peer({int(self)})"


_peer = lru_cache(maxsize=4096)(Peer)


class _JointVoters(set[Peer]):
    """The core's other voters in a joint configuration, where one may count twice (`membership.counted_twice`).

    The core finds every majority by iterating over this set and by its length, so both repeat that voter. Unions,
    differences and tests for membership see an ordinary set.
    """

    def __init__(self, counted: Iterable[int]) -> None:
        self._counted = [_peer(voter) for voter in counted]
        super().__init__(self._counted)

    def __iter__(self) -> Iterator[Peer]:
        return iter(self._counted)

    def __len__(self) -> int:
        return len(self._counted)


class _ElectedAlone(Exception):
    """Leaves the electing tick of a single voter, which would commit its no-op before it is durable."""


class _Outlet:
    """The core's transport, which passes messages to the guard."""

    __slots__ = ("send",)

    ready = True

    def __init__(self, guard: Guard) -> None:
        self.send = guard.send

    def addNode(self, node: Peer) -> None:  # noqa: N802
        """Do nothing: the host reports links."""

    def dropNode(self, node: Peer) -> None:  # noqa: N802
        """Do nothing: the host reports links."""

    def _ignore(self, *_: object) -> None:
        """Callbacks are called directly."""

    setOnNodeConnectedCallback = _ignore  # noqa: N815
    setOnNodeDisconnectedCallback = _ignore  # noqa: N815
    setOnMessageReceivedCallback = _ignore  # noqa: N815
    setOnReadonlyNodeConnectedCallback = _ignore  # noqa: N815
    setOnReadonlyNodeDisconnectedCallback = _ignore  # noqa: N815
    setOnUtilityMessageCallback = _ignore  # noqa: N815


def core_settings(settings: Settings, heartbeat_s: float) -> SyncObjConf:
    """One configuration object, shared by all cores of a host (they read their journal from it when built)."""
    return SyncObjConf(
        autoTick=False,
        raftMinTimeout=settings.election_min_s,
        raftMaxTimeout=settings.election_max_s,
        leaderFallbackTimeout=settings.election_max_s,
        connectionTimeout=settings.election_max_s,
        appendEntriesPeriod=heartbeat_s,
        appendEntriesUseBatch=True,
        commandsQueueSize=0,
        commandsWaitLeader=False,
        dynamicMembershipChange=False,
        fullDumpFile=None,
        password=None,
    )


def set_timing(conf: SyncObjConf, heartbeat_s: float, step_down_s: float) -> None:
    """Set the leaders' heartbeat interval, and how long a majority may be silent before they step down."""
    conf.appendEntriesPeriod = heartbeat_s
    conf.leaderFallbackTimeout = step_down_s


def _private(*names: str) -> Any:
    """Return a read-only property for private attributes of the core.

    A log entry reads these a hundred times, so the getter is one that runs no Python code.
    """
    return property(attrgetter(*(f"_SyncObj__{name}" for name in names)))


class Core(SyncObj):  # type: ignore[misc]
    """One replica's consensus core. Messages that passed the guard never make it raise; any exception ends it."""

    def __init__(
        self,
        guard: Guard,
        journal: GroupJournal,
        conf: SyncObjConf,
        apply: Callable[[int, int, bytes], None],
        may_apply: Callable[[], bool],
        on_elected: Callable[[], None],
        on_outdated: Callable[[str], None],
    ) -> None:
        self._guard = guard
        self._journal = journal
        self._apply = apply
        self._may_apply = may_apply
        self._on_elected = on_elected
        self._on_outdated = on_outdated
        self._is_outdated = False  # the next entry to apply is of a newer release
        # The core is built with its guard as transport, and the guard reads the core's state.
        guard.core = self
        configuration = journal.checkpoint.configuration
        others = [_peer(v) for v in voters_of(configuration) if v != journal.replica_id]
        conf.journalFile = journal
        super().__init__(_peer(journal.replica_id), others, conf, transport=_Outlet(guard))
        conf.journalFile = None
        self._SyncObj__serializer = None  # snapshots do not pass through the core
        # Only dumps would read this set, which takes a few KiB for each replica.
        self._SyncObj__properies: frozenset[str] = frozenset()
        self._stand_on(journal.checkpoint.index)
        if learners_of(configuration) or configuration.joint:
            self.configure(configuration)

    def _stand_on(self, applied: LogIndex) -> None:
        """Set the applied index to `applied`; later ticks apply the entries that are committed after it."""
        end = self._journal.last_index
        self._SyncObj__raftLastApplied = int(applied)
        self._SyncObj__raftCommitIndex = min(max(self._journal.commit, int(applied)), end)

    # what the guard and the replica read

    term: int = _private("raftCurrentTerm")
    """Current term."""
    leader: int | None = _private("raftLeader")
    """The known leader of this term, if any."""
    commit_index: int = _private("raftCommitIndex")
    """The highest index known to be committed."""
    applied_index: int = _private("raftLastApplied")
    """The highest index given to the state machine."""
    own_term_index: int | None = _private("noopIDx")
    """The index of the no-op entry that began this replica's latest leadership."""
    match_index: dict[int, int] = _private("raftMatchIndex")
    """On a leader, how far each other replica's log is known to equal ours."""
    next_index: dict[int, int] = _private("raftNextIndex")
    """On a leader, the index of the next entry to send to each other replica."""
    view: tuple[int, int, int | None] = _private("raftCurrentTerm", "raftState", "raftLeader")
    """Term, role and leader in one value, to notice a change of any of them."""
    is_leader = False
    """Whether this replica believes that it leads. Another may lead a higher term."""

    @property
    def is_candidate(self) -> bool:
        """Whether this replica is standing for election."""
        return self._SyncObj__raftState == _CANDIDATE

    @property
    def due_at(self) -> float:
        """When the next tick is due if nothing arrives before."""
        if self.is_leader:
            return self._SyncObj__newAppendEntriesTime  # type: ignore[no-any-return]
        return self._SyncObj__raftElectionDeadline

    # what drives it

    def tick(self) -> None:
        """Run the elections, commits, applies and heartbeats that are due. All records must be durable."""
        try:
            self._onTick(0.0)
        except _ElectedAlone:
            return

    def deliver(self, source: int, message: dict[str, Any]) -> None:
        """Pass the core a message that the guard has built."""
        self._SyncObj__onMessageReceived(_peer(source), message)

    def propose(self, command: bytes) -> int:
        """Append a command (type byte first) as leader; returns its index.

        This is all that the core does with a leader's command, without the queue that it keeps for other threads.
        """
        assert self.is_leader
        index = self._journal.last_index + 1
        self._journal.add(command, index, self.term)
        return index

    def campaign(self, at: float = NEVER) -> None:
        """Expire the election deadline now, or at the time `at`."""
        self._SyncObj__raftElectionDeadline = at

    def beat(self) -> None:
        """Record a heartbeat: the next one is due a period from now."""
        period_s = self._SyncObj__conf.appendEntriesPeriod
        self._SyncObj__newAppendEntriesTime = self._guard.moment.now + period_s

    def excuse_silence(self, lost_s: float) -> None:
        """Discount a stall of this process of `lost_s`: it counts against no follower and no leader."""
        now, responded_at = self._guard.moment.now, self._SyncObj__lastResponseTime
        if self.is_leader:
            for node, at in responded_at.items():
                responded_at[node] = min(at + lost_s, now)
        else:
            self._guard.extend_election_timeout(lost_s)

    def connect(self, peer: int) -> None:
        """Let a transfer that names nobody choose this peer."""
        self._SyncObj__connectedNodes.add(_peer(peer))

    def disconnect(self, peer: int) -> None:
        """Keep a transfer that names nobody from choosing this peer."""
        self._SyncObj__connectedNodes.discard(_peer(peer))

    def transfer(self, to: int | None) -> bool:
        """Ask a caught-up voter to take over."""
        sent: list[bool] = []
        if to is None:
            to = self._guard.preferred_successor()
        target = None if to is None else _peer(to)
        self.transferLeadership(target, lambda _, error: sent.append(error == 0))
        return sent == [True]

    def learn_commit(self) -> None:
        """Adopt the journal's commit index, which did not come from a leader."""
        known = self._journal.getRaftCommitIndex()
        self._SyncObj__raftCommitIndex = max(self.commit_index, known)

    def stand_on_snapshot(self) -> None:
        """Adopt the snapshot to which the journal was reset, which is newer than what was applied."""
        self._stand_on(self._journal.checkpoint.index)

    def configure(self, configuration: Configuration) -> None:
        """Set the members as of the applied index. Learners are the core's non-voting, read-only nodes."""
        guard = self._guard
        guard.set_configuration(configuration)
        own = guard.replica_id
        learners = {_peer(r) for r in learners_of(configuration) if r != own}
        for node in sorted(self._SyncObj__readonlyNodes - learners):
            self._SyncObj__onReadonlyNodeDisconnected(node)
        before = self._SyncObj__otherNodes
        voters = [_peer(r) for r in voters_of(configuration) if r != own]
        self._SyncObj__updateClusterConfiguration(voters)
        if configuration.joint:
            self._SyncObj__otherNodes: set[Peer] = _JointVoters(guard.counted_voters)
        end = self._journal.last_index
        for node in voters:
            if node not in before:
                self._SyncObj__lastResponseTime[node] = guard.moment.now
            self._SyncObj__raftNextIndex.setdefault(node, end + 1)
            self._SyncObj__raftMatchIndex.setdefault(node, 0)
            if node in guard.up:
                self.connect(node)
        for node in sorted(learners - self._SyncObj__readonlyNodes):
            self._SyncObj__onReadonlyNodeConnected(node)
            if node not in guard.up:
                self.disconnect(node)
        if self.is_leader and not guard.is_voter:
            # Elected with its own removal in the log, now applied. The core would go on counting itself.
            self._SyncObj__setState(_FOLLOWER)
            self._SyncObj__raftLeader = None

    # overridden

    def _SyncObj__setState(self, state: int) -> None:  # noqa: N802
        """Change the role, which the core does nowhere else."""
        self._SyncObj__raftState, self.is_leader = state, state == _LEADER

    def _SyncObj__connectedToAnyone(self) -> bool:  # noqa: N802
        """The election gate: called by a tick only once the election deadline is over."""
        return self._guard.may_campaign()

    def _checkCommandsToApply(self) -> None:  # noqa: N802
        """Do nothing: `propose` leaves the core's queue of commands empty."""

    def _SyncObj__tryLogCompaction(self) -> None:  # noqa: N802
        """Do nothing: checkpoints compact the log."""

    def _SyncObj__generateRaftTimeout(self) -> float:  # noqa: N802
        return self._guard.timeout_s()

    def _SyncObj__onBecomeLeader(self) -> None:  # noqa: N802
        self._guard.became_leader(self.term)
        SyncObj._SyncObj__onBecomeLeader(self)
        self._on_elected()
        if not self._SyncObj__otherNodes:
            raise _ElectedAlone

    def _SyncObj__sendAppendEntries(self) -> None:  # noqa: N802
        self._guard.send_to_all()

    def _SyncObj__applyLogEntries(self) -> None:  # noqa: N802
        """Apply the committed entries for as long as the state machine takes them."""
        last = self.commit_index
        while self.applied_index < last and not self._is_outdated and self._may_apply():
            command, index, term = self._journal.entry_at(self.applied_index + 1)
            try:
                if command[0] not in _KNOWN_COMMANDS:
                    raise NewerRelease(f"log entry {index} is a command of type {command[0]}")
                self._apply(index, term, command)
            except NewerRelease as error:
                # Nobody campaigns while a committed entry is unapplied; votes and acks need no understanding.
                self._is_outdated = True
                self._on_outdated(str(error))
            else:
                self._SyncObj__raftLastApplied = index


_KNOWN_COMMANDS = frozenset(
    (COMMAND_PAYLOAD, COMMAND_NOOP, COMMAND_CONFIGURATION, COMMAND_SENTINEL)
)

__all__ = [
    "WORLD",
    "Core",
    "UnreviewedSource",
    "check_source",
    "core_settings",
    "set_timing",
]

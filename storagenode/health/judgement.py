"""Judges a node by its progress (pure).

    stalled   a sync of its log does not end                 it counts as down
    stuck     it lacks entries of a group, and takes none    it does not count as a copy
    behind    it takes entries, but has far to go            no other node should be stopped
    slow      its delays are far above its neighbours'       it does not lead

Slowness is relative, so nothing changes when all nodes are slow.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping
from math import inf
from typing import Final, NamedTuple

from proto.wire.health_messages import Health
from raft.group import GroupId, GroupStatus, Member, NodeId

STALLED_S: Final = 10.0
"""Time without progress after which a disk is stalled, or a follower stuck."""
LEADERLESS_S: Final = 5.0
"""How long a replica may know no leader before its running node is not ready. A partition that is new, is split or
changes its group has none for a moment, and on a busy node for a second or two.
"""
FAR_BEHIND_S: Final = 30.0
"""A node is far behind if it has not applied what was committed this long ago. Load alone delays it far less."""
IN_STEP_S: Final = 5.0
QUICK_ROUNDS: Final = 2
"""A node has caught up after this many rounds in a row of at most `IN_STEP_S`. The first goal may be stale."""
GAIN_MIN: Final = 0.01
"""The share by which a lag must have shrunk to count as progress."""
PROBE_S: Final = 2.5
"""Time without a sync after which the disk is probed with one."""
SLOW_FACTOR: Final = 4
SLOW_MARGIN_S: Final = 0.05
"""A delay is much longer than another if it exceeds `SLOW_FACTOR` times that by this margin."""
SLOW_AFTER_S: Final = 6.0
"""A node is slow once it has been much slower than its neighbours for this much longer than it has not."""
PASSED_OVER_S: Final = 60.0
"""How long a node is passed over after it was slow. This doubles with each relapse."""
PASSED_OVER_S_MAX: Final = 960.0
"""The limit of that doubling. A node that has not been passed over for so long begins anew."""
SETTLED_S: Final = PROBE_S + 2
"""Slowness that begins this long after a node was last seen to gain a leadership is not blamed on leading. An
idle disk shows its slowness only to the next probe.
"""
LOADED: Final = 0.2
"""Share of a core from which a node's timers are taken to be late because of its own work.

All threads count, since they share the interpreter's lock and a container's CPU limit with the loop. A process that
is late although it uses less is starved, and another machine would serve better.
"""
TURNS_PER_DELAY: Final = 4
"""Turns of the event loop that the measurement of a sync or a round trip may include."""
SUCCESSOR_LAG_MAX: Final = 500
"""Maximum committed entries that a successor may lack. Writes wait until it has them."""


class Delays(NamedTuple):
    """What a write that a node leads has lately had to wait for, in seconds.

    Attributes:
        loop_s: The mean lateness of timers.
        disk_s: The mean duration of a sync of the log.
        network_s: The least by which the round trip to any neighbour exceeds what distance explains.
    """

    loop_s: float = 0.0
    disk_s: float = 0.0
    network_s: float = 0.0

    def beyond_load_s(self, busy: float) -> float:
        """Return the longest delay without the part that load causes, since load moves with the leaderships."""
        return max(self) - (TURNS_PER_DELAY * self.loop_s if busy >= LOADED else 0.0)

    @property
    def cause(self) -> str:
        """The part of the machine that explains the longest delay."""
        if TURNS_PER_DELAY * self.loop_s >= max(self):
            return "process"
        return "disk" if self.disk_s >= self.network_s else "network"


class DiskProgress:
    """Follows the syncs of a node's log.

    Attributes:
        waited_s: For how long the sync in flight has been seen to last.
        is_stalled: Whether a sync has lasted `STALLED_S`, and none has taken less than half of that since.
    """

    def __init__(self) -> None:
        self.waited_s = 0.0
        self.is_stalled = False
        self._sync_s = 0.0
        self._idle_s = 0.0
        self._was_writing = False

    def observe(self, elapsed_s: float, sync_s: float | None, *, is_writing: bool) -> None:
        """Record an interval. `sync_s` is the mean duration of the syncs that ended in it, if any did."""
        if sync_s is not None:
            self._sync_s = sync_s
            self.waited_s = self._idle_s = 0.0
            self.is_stalled &= sync_s >= STALLED_S / 2
        elif self._was_writing:
            self.waited_s += elapsed_s
            self.is_stalled |= self.waited_s >= STALLED_S
        else:
            self._idle_s += elapsed_s
        self._was_writing = is_writing

    @property
    def delay_s(self) -> float:
        """How long a sync takes, as far as is known."""
        return max(self._sync_s, self.waited_s)

    @property
    def wants_probe(self) -> bool:
        """Whether an idle disk should be given a sync. A slow sync is checked at once by another."""
        return not self._was_writing and (self._idle_s >= PROBE_S or self._sync_s > SLOW_MARGIN_S)


def is_much_slower(delay_s: float, others_s: Collection[float]) -> bool:
    """Whether most neighbours, and at least two, are much faster. A silent one has an infinite delay.

    With fewer, every majority would include a slow node, whoever leads.
    """
    faster = sum(delay_s > SLOW_FACTOR * other_s + SLOW_MARGIN_S for other_s in others_s)
    return faster > max(1, len(others_s) / 2)


class Slowness:
    """Turns single comparisons with the neighbours into a verdict that does not flap.

    Attributes:
        is_slow: Whether the node should give its leaderships away.
        passed_over_until: Until when it should be given none.
    """

    def __init__(self) -> None:
        self.is_slow = False
        self.passed_over_until = -inf
        self._evidence_s = 0.0
        self._pause_s = PASSED_OVER_S

    @property
    def is_suspected(self) -> bool:
        """Whether the node has lately been much slower than its neighbours."""
        return self._evidence_s > 0

    def observe(self, now: float, elapsed_s: float, *, is_slower: bool) -> None:
        """Record whether the node was much slower than its neighbours in the interval that ends now."""
        evidence_s = self._evidence_s + (elapsed_s if is_slower else -elapsed_s)
        self._evidence_s = min(max(evidence_s, 0.0), SLOW_AFTER_S)
        self.is_slow = evidence_s > 0 if self.is_slow else evidence_s >= SLOW_AFTER_S
        if not self.is_slow:
            return
        if now > self.passed_over_until + PASSED_OVER_S_MAX:
            self._pause_s = PASSED_OVER_S
        elif now > self.passed_over_until:
            self._pause_s = min(2 * self._pause_s, PASSED_OVER_S_MAX)
        self.passed_over_until = now + self._pause_s


def choose_successor(
    status: GroupStatus, answers: Mapping[str, Health], *, is_urgent: bool
) -> Member | None:
    """Return the follower that should take a group over, if there is one.

    One that is passed over is chosen only in an urgent case. Slowness that came with leading does not count as
    urgent, so it cannot send a leadership round in circles.
    """
    ranked = [
        (answer.is_passed_over, answer.delay_s, member.replica_id, member)
        for member, match in _followers(status)
        if (answer := answers.get(member.node_id)) is not None
        and answer.can_lead
        and (is_urgent or not answer.is_passed_over)
        and match >= max(status.commit_index - SUCCESSOR_LAG_MAX, status.first_index)
    ]
    return min(ranked)[-1] if ranked else None


class Position(NamedTuple):
    """How far a node has applied a log, and how far that is committed; None while no leader says so."""

    applied: int
    committed: int | None


class CatchUp:
    """Judges by time whether a node keeps up with its logs, since an entry can have any size.

    A *round* ends when the node has applied all that was committed at its beginning.

    Attributes:
        lag: The committed entries that the node has not applied.
        lag_max: The greatest lag since it was last in step.
    """

    def __init__(self, now: float) -> None:
        self.lag = self.lag_max = 0
        self._began = now
        self._goals: dict[int, int | None] = {}
        self._quick_rounds = 0
        self._was_quick = True  # said of the last round that has ended

    def is_in_step(self, now: float) -> bool:
        """Whether the node has caught up, and has not fallen far behind since."""
        return self._quick_rounds >= QUICK_ROUNDS and now - self._began < FAR_BEHIND_S

    def progress(self, now: float) -> tuple[int, int] | None:
        """Return the entries gained and to gain in all; None unless it is lag that holds the node back.

        Under writes a lag always wavers. That must not pass for progress, or upgrades would wait for ever.
        """
        is_close = self._was_quick and now - self._began <= IN_STEP_S
        if is_close or not self.lag or self.is_in_step(now):
            return None
        gained = self.lag_max - self.lag
        return gained if gained >= GAIN_MIN * self.lag_max else 0, self.lag_max

    def suspect(self) -> None:
        """Take the node to be behind until it has shown otherwise."""
        self._quick_rounds = 0

    def observe(self, now: float, positions: Mapping[int, Position]) -> None:
        """Record where the node stands in each log. A log that is left out is not waited for."""
        self.lag = sum(max((at.committed or 0) - at.applied, 0) for at in positions.values())
        is_in_step = self.is_in_step(now)
        self.lag_max = self.lag if is_in_step else max(self.lag_max, self.lag)
        is_quick = now - self._began <= IN_STEP_S
        if not (is_in_step or is_quick):
            self.suspect()
        self._goals = _unreached(self._goals, positions)
        if not self._goals:
            self._quick_rounds += is_quick
            self._was_quick = is_quick
            self._began, self._goals = now, _unreached(dict.fromkeys(positions), positions)


def _unreached(
    goals: Mapping[int, int | None], positions: Mapping[int, Position]
) -> dict[int, int | None]:
    """Return the goals that are still ahead. An unknown one becomes what is committed now."""
    known = {
        key: goal or positions[key].committed for key, goal in goals.items() if key in positions
    }
    return {key: goal for key, goal in known.items() if not goal or positions[key].applied < goal}


class FollowerProgress:
    """Finds the voters that lack committed entries and take none, in the groups that a node leads."""

    def __init__(self) -> None:
        self._waited_s: dict[tuple[GroupId, NodeId, int], float] = {}

    def observe(self, elapsed_s: float, led: Iterable[GroupStatus]) -> None:
        """Record where the followers of all led groups stand, `elapsed_s` after the last call."""
        before = self._waited_s
        self._waited_s = {
            place: before[place] + elapsed_s if place in before else 0.0 for place in _lagging(led)
        }

    def stuck(self) -> set[NodeId]:
        """Return the nodes of the stuck followers."""
        return {node for (_, node, _), waited_s in self._waited_s.items() if waited_s >= STALLED_S}


def _lagging(led: Iterable[GroupStatus]) -> Iterator[tuple[GroupId, NodeId, int]]:
    for status in led:
        for member, match in _followers(status):
            if match < status.commit_index:
                yield status.group, member.node_id, match


def _followers(status: GroupStatus) -> Iterator[tuple[Member, int]]:
    """Yield a leader's other voters, each with its match index."""
    for member in status.configuration.members:
        if not member.is_learner and member.replica_id != status.replica_id:
            yield member, status.match_index.get(member.replica_id, 0)

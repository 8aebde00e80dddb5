"""Measures a node's progress once a second, compares it with its neighbours', and gives leaderships away.

The monitor reads counters that exist anyway, so it adds nothing to a request. It needs no admin, because the
catalog's leader may be the sick node. Elections ignore it, so a failover is as quick as without it: an unfit node
that wins one hands over at its next poll.
"""

import asyncio
import logging
from collections import Counter
from collections.abc import Callable, Sequence
from math import inf
from typing import Final

from proto.wire.health_messages import AskHealth, Health
from raft.group import Group, GroupId, Term
from raft.host import MultiRaftHost
from storagenode.health.judgement import (
    SETTLED_S,
    Delays,
    DiskProgress,
    FollowerProgress,
    Slowness,
    choose_successor,
    is_much_slower,
)
from storagenode.joining.neighbours import Neighbours
from storagenode.network.peers import Peers
from storagenode.node import Node

log = logging.getLogger(__name__)

POLL_S: Final = 1.0
INTERVAL_S_MAX: Final = 2.5
"""The most that one interval counts. A single pause of the process says nothing about its machine."""
BELIEVED_S: Final = 4.0
"""How long a neighbour's answer counts."""
FOLLOWERS_POLL_S: Final = 2.5
"""The least time between two looks at all followers, while none is stuck."""
RETRY_S: Final = 4.0
"""Time after which a transfer is tried again. One that fails holds writes up for an election timeout."""
STALLED: Final = "its disk hangs"


class _Mean:
    """Derives the mean of each interval from a running count and sum."""

    def __init__(self, read: Callable[[], tuple[float, float]]) -> None:
        self._read = read
        self._last = read()

    def take(self) -> float | None:
        """Return the mean since the last call, or None if nothing was counted."""
        (count, total), self._last = self._last, self._read()
        added = self._last[0] - count
        return (self._last[1] - total) / added if added else None


class _Neighbour:
    """A neighbour's last answer, and how long its answers take."""

    def __init__(self, answer: Health, now: float) -> None:
        self.shortest_trip_s = inf
        self.take(answer, now)

    def take(self, answer: Health, now: float) -> None:
        """Record an answer that has just arrived."""
        self.answer, self.answered_at = answer, now
        self.trip_s = now - answer.asked_at
        self.shortest_trip_s = min(self.shortest_trip_s, self.trip_s)


class HealthMonitor:
    """One node's health. `judgement` defines the terms.

    Attributes:
        delays: The node's delays in the last interval.
        stuck_followers: The ids of the nodes that are stuck in a group that this one leads.
        transfers: How many leaderships the node has tried to give away.
    """

    def __init__(
        self,
        node: Node,
        host: MultiRaftHost,
        peers: Peers,
        syncs: Callable[[], tuple[int, float]],
        cpu_seconds: Callable[[], float],
        takes_entries: Callable[[], bool],
        reasons: Sequence[Callable[[], str]] = (),
    ) -> None:
        """Create; `run` follows.

        Args:
            node: The node's replicas and shared groups.
            host: Its Raft groups, log and timers.
            peers: Its links.
            syncs: Returns the number of the log's syncs so far, and the sum of their durations.
            cpu_seconds: Returns the CPU time that the process has used.
            takes_entries: Whether the disk has space for entries. Without it, the node is nobody's successor.
            reasons: Each returns a further reason not to lead, worded like `STALLED`, or nothing. While there is
                one, the node hands over and is passed over.
        """
        self.delays = Delays()
        self.stuck_followers: list[str] = []
        self.transfers = 0
        self._node = node
        self._host = host
        self._peers = peers
        self._takes_entries = takes_entries
        self._reasons = (self._why_hanging, *reasons)
        self._now = node.now
        self._syncs = _Mean(syncs)
        self._lateness = _Mean(lambda: (host.timing.timers, host.timing.lateness_s))
        self._busy = _Mean(lambda: (self._now(), cpu_seconds()))
        self._disk = DiskProgress()
        self._causes: Counter[str] = Counter()  # of the delays since this node is suspected
        self._slowness = Slowness()
        self._slow_part = ""
        self._led: set[GroupId] = set()
        self._gained_at = -inf  # when a new leadership was last seen
        self._may_be_from_leading = True  # said of the latest slowness
        self._followers = FollowerProgress()
        self._followers_unseen_s = 0.0
        self._members = Neighbours(node)
        self._neighbours: dict[str, _Neighbour] = {}
        self._tried_at: dict[tuple[GroupId, Term], float] = {}
        self._logged = ""

    # --- the judgement ---

    @property
    def is_stalled(self) -> bool:
        """Whether the node's disk hangs, so that it must count as down."""
        return self._disk.is_stalled

    @property
    def makes_progress(self) -> bool:
        """Whether the node is neither stalled nor, by the word of a leader, stuck."""
        return not (self.is_stalled or any(a.is_asker_stuck for a in self._answers().values()))

    def why_passed_over(self) -> str:
        """Return why the node should be given no leadership; empty if it may lead."""
        if reason := STALLED if self.is_stalled else self._urgent_reason():
            return reason
        if self._now() >= self._slowness.passed_over_until:
            return ""
        return f"its {self._slow_part} {'is' if self._slowness.is_slow else 'was'} slow"

    def _urgent_reason(self) -> str:
        return next(filter(None, (reason() for reason in self._reasons)), "")

    def _why_hanging(self) -> str:
        # Disks that hung together come back a moment apart, which is no reason to move anything.
        return STALLED if self.is_stalled and self._disk.waited_s else ""

    # --- neighbours ---

    def receive(self, node_id: str, message: AskHealth | Health) -> None:
        """Answer a neighbour's question, or record its answer."""
        if isinstance(message, AskHealth):
            is_unfit = self._slowness.is_slow or self._disk.waited_s or self._urgent_reason()
            answer = Health(
                message.asked_at,
                max(self.delays),
                can_lead=not is_unfit and self._takes_entries(),
                is_passed_over=bool(self.why_passed_over()),
                is_asker_stuck=node_id in self.stuck_followers,
            )
            self._peers.tell(node_id, answer)
        elif message.asked_at > self._now():
            return  # the question was asked before this machine restarted
        elif node_id in self._neighbours:
            self._neighbours[node_id].take(message, self._now())
        else:
            self._neighbours[node_id] = _Neighbour(message, self._now())

    def _answers(self) -> dict[str, Health]:
        """Return the answers that still count, by node id."""
        oldest = self._now() - BELIEVED_S
        return {
            node_id: each.answer
            for node_id, each in self._neighbours.items()
            if each.answered_at >= oldest and self._peers.reachable(node_id)
        }

    # --- polling ---

    async def run(self) -> None:
        """Poll until cancelled."""
        while True:
            began = self._now()
            await asyncio.sleep(POLL_S)
            self._poll(min(self._now() - began, INTERVAL_S_MAX))

    def _poll(self, elapsed_s: float) -> None:
        node_ids = self._members.node_ids() - {self._host.node_id}
        self._neighbours = {n: each for n, each in self._neighbours.items() if n in node_ids}
        answers = self._answers()
        self._measure(elapsed_s, [self._neighbours[node_id] for node_id in answers])
        self._compare(elapsed_s, [answers[n].delay_s if n in answers else inf for n in node_ids])
        if node_ids or self.stuck_followers:
            self._watch_followers(elapsed_s)
        self._host.moment.passed_over = {n for n, each in answers.items() if each.is_passed_over}
        self._log_change()
        is_urgent = bool(self._urgent_reason())
        if is_urgent or self._slowness.is_slow:
            self._hand_over(answers, is_urgent=is_urgent or not self._may_be_from_leading)
        for node_id in sorted(node_ids):
            self._peers.tell(node_id, AskHealth(self._now()))

    def _measure(self, elapsed_s: float, neighbours: list[_Neighbour]) -> None:
        host, disk = self._host, self._disk
        disk.observe(elapsed_s, self._syncs.take(), is_writing=host.is_writing)
        if disk.wants_probe and (disk.is_stalled or self._peers.up()):
            host.log.ask_sync()
            host.when_durable(lambda: None)  # schedules the turn that writes
        distance_s = host.settings.round_trip_s
        excesses_s = [each.trip_s - max(each.shortest_trip_s, distance_s) for each in neighbours]
        network_s = max(min(excesses_s, default=0.0), 0.0)
        self.delays = Delays(self._lateness.take() or 0.0, disk.delay_s, network_s)

    def _compare(self, elapsed_s: float, others_s: list[float]) -> None:
        own_s = self.delays.beyond_load_s(self._busy.take() or 0.0)
        was_slow, was_suspected = self._slowness.is_slow, self._slowness.is_suspected
        is_slower = is_much_slower(own_s, others_s)
        self._slowness.observe(self._now(), elapsed_s, is_slower=is_slower)
        if not was_suspected:
            self._causes.clear()
        if is_slower:
            self._causes[self.delays.cause] += 1
        if self._slowness.is_suspected and not was_suspected:
            self._led_groups()  # notes a leadership that was gained since the last look
            self._may_be_from_leading = self._now() < self._gained_at + SETTLED_S
        if self._slowness.is_slow and not was_slow:
            # The last comparison alone could blame a single slow sync.
            self._slow_part = self._causes.most_common(1)[0][0]

    def _watch_followers(self, elapsed_s: float) -> None:
        self._followers_unseen_s += elapsed_s
        if self._followers_unseen_s >= FOLLOWERS_POLL_S or self.stuck_followers:
            # A leader that waits for its own disk reads no acknowledgements.
            led = [] if self._disk.waited_s else self._led_groups()
            self._followers.observe(self._followers_unseen_s, (group.status() for group in led))
            self._followers_unseen_s = 0.0
            self.stuck_followers = sorted(self._followers.stuck())

    def _led_groups(self) -> list[Group]:
        """Return the groups in use that this node leads, and note whether any of them is new."""
        unused = {group for group, each in self._node.groups.shared.items() if not each.is_used}
        led = [g for g in self._host.groups() if g.is_leader and g.group_id not in unused]
        before, self._led = self._led, {group.group_id for group in led}
        if not self._led <= before:
            self._gained_at = self._now()
        return led

    def _log_change(self) -> None:
        before, self._logged = self._logged, self.why_passed_over()
        if self._logged and self._logged != before:
            extra = {"reason": self._logged, "ms": round(1000 * max(self.delays))}
            log.warning("this node is passed over as a leader", extra=extra)
        elif before and not self._logged:
            log.info("this node may lead again")

    def _hand_over(self, answers: dict[str, Health], *, is_urgent: bool) -> None:
        now = self._now()
        self._tried_at = {key: at for key, at in self._tried_at.items() if now - at < RETRY_S}
        answers = {n: each for n, each in answers.items() if n not in self.stuck_followers}
        for group in self._led_groups():
            if (group.group_id, group.term) in self._tried_at:
                continue
            able = answers
            if (shared := self._node.groups.shared.get(group.group_id)) is not None:
                whole = [n for n, standing in shared.standings.items() if standing.is_whole]
                able = {n: answers[n] for n in whole if n in answers}
            successor = choose_successor(group.status(), able, is_urgent=is_urgent)
            if successor is not None and group.transfer_leadership(successor.replica_id):
                self._tried_at[group.group_id, group.term] = now
                self.transfers += 1

"""A process's estimate of the cluster's time (decision 0015).

Storage nodes read each other's wall clocks, and take the median of the zones. Routers and admins have no vote: they
take the median of what storage nodes have found. Every time in this module is kept as an offset from the process's
monotonic clock, so it stays valid while time passes, and a jump of the wall clock does not move it.

A reading is an interval as wide as its round trip, and the readings together bound the median. The estimate moves
only as far as it must to stay within these bounds. So a late answer, a silent node or one wrong clock moves
nothing, and a process that hears nobody goes on counting from the last agreed time.

A process that has just started has no such time. It gets one from clocks that agree, or from a storage node that
has one. Until then an admin does not act, and a storage node uses the earliest clock that it has heard of. That is
never its own alone while it leads, because the first message on each peer's link, ahead of any vote, has the peer's
clocks.

The same messages spread the pause of deletions, whose rules are in `deletion_pause.py` and `long_gaps.py`.
`jump_limit.py` says when even a majority is not believed.
"""

import asyncio
import logging
from collections import defaultdict
from collections.abc import Callable, Collection, Iterator
from math import inf
from typing import Final, NamedTuple

from prometheus_client import CollectorRegistry
from prometheus_client.core import GaugeMetricFamily
from prometheus_client.registry import Collector

from proto.wire.clock_messages import AskTime, Clocks, Time
from proto.wire.link import Link
from proto.wire.messages import Hello
from runtime.clocks.deletion_pause import DeletionPause
from runtime.clocks.jump_limit import JumpLimit
from runtime.clocks.long_gaps import SeenTime
from runtime.clocks.median import UNKNOWN, ZONES_MIN, Interval, median, median_of_zones
from runtime.rotation import in_turn

log = logging.getLogger(__name__)

TOLERANCE_S: Final = 1.0
"""The machine's clock is used while it is this near to the estimate, because NTP is more exact than that."""
FAR_OFF_S: Final = 30.0
"""Clocks that differ by more do not agree. A process whose clock is further off does not lead or act."""
GRACE_S: Final = 5.0
"""How long a clock may be far off before that counts. If all clocks jump, the estimate follows sooner."""
POLL_S: Final = 2.0
QUICK_POLL_S: Final = 0.1
"""The interval while the time is not known, and for `POLL_S` after the machine's clock has jumped."""
READING_AGE_S_MAX: Final = 7.0
POLLS_BEFORE_LOG: Final = 3
"""A shorter pause of deletions is not logged: every node that starts has one, until a peer has answered."""
ASKED_PER_ZONE: Final = 3
"""How many nodes of a zone are asked in a round, in turn. Asking all would grow with the square of their number."""


class Voter(NamedTuple):
    """What only a storage node has: its zone, the zones of the catalog's replicas, and its settings."""

    zone: str
    catalog_zones: Callable[[], Collection[str]]
    deletion_pause_s: float = 0.0
    jump_s_max: float = 0.0


class _Reading(NamedTuple):
    """A storage node's `Clocks`, as offsets."""

    zone: str
    own: Interval
    cluster: Interval | None
    taken_at: float


class ClusterClock(Collector):
    """Tells the cluster's time, and whether the machine's clock agrees with it.

    Attributes:
        read: Returns the cluster's time in Unix seconds. Any thread may call it.
        is_agreed: Whether that time comes from a majority.
        is_far_off: Whether the machine's clock is more than `FAR_OFF_S` from it.
        seen: What a storage node has seen of the cluster's time. It sets this from its disk before any link opens.
    """

    def __init__(
        self,
        machine: Callable[[], float],
        now: Callable[[], float],
        voter: Voter | None = None,
        *,
        is_shared: bool = False,
    ) -> None:
        """Create the clock on the running loop.

        Args:
            machine: The machine's wall clock.
            now: Monotonic seconds, which should go on while the machine sleeps.
            voter: Given by a storage node.
            is_shared: Whether the whole cluster reads this one wall clock, so that there is nothing to compare.
        """
        self.read: Callable[[], float] = machine if is_shared else self._read
        self.is_agreed = is_shared
        self.is_far_off = False
        self.seen = SeenTime()
        self._has_seen_more = asyncio.Event()
        self._machine, self._now, self._voter, self._is_shared = machine, now, voter, is_shared
        self._loop = asyncio.get_running_loop()
        self._estimate = self._own = machine() - now()
        self._near_at = self._jumped_at = -inf
        self._links: dict[str, Link] = {}  # by node id
        self._readings: dict[str, _Reading] = {}  # likewise
        self._catalog_zones: Collection[str] = ()
        self._round = 0
        self._timer: asyncio.TimerHandle | None = None
        pause_s = None if voter is None else voter.deletion_pause_s
        self._pause = DeletionPause(now, 0.0 if is_shared else pause_s)
        self._limit = JumpLimit(now, 0.0 if voter is None else voter.jump_s_max)
        self._is_founder = False
        self._paused_polls = 0
        self._hold_asked_at = self._rechecked_at = -inf

    def is_right(self) -> bool:
        """Whether the machine's clock is known to agree with the cluster's time."""
        return self.is_agreed and not self.is_far_off

    def _read(self) -> float:
        wall, now = self._machine(), self._now()
        if -TOLERANCE_S <= wall - now - self._estimate <= TOLERANCE_S:
            return wall
        self._note_own(wall - now)
        return now + self._estimate

    def _note_own(self, own: float) -> None:
        """Ask at once if the machine's clock has jumped: the others may have too, as on a laptop that has slept."""
        before, self._own = self._own, own
        if abs(own - before) > TOLERANCE_S and self._timer is not None:
            self._jumped_at = self._now()
            self._loop.call_soon_threadsafe(self._poll)

    # --- the pause of deletions ---

    def deletion_pause_s(self) -> float:
        """Return for how long deletions stay paused: 0 if they are not, and infinity if the end is not known."""
        return self._pause.left_s()

    def note_founding(self) -> None:
        """Trust the first agreed time at once: this node has founded the cluster, which has nothing to lose."""
        self._is_founder = True
        if self.is_agreed:
            self._pause.trust()
            self._poll()  # until the trusted time is stored, a restart looks like a long gap

    async def wait_until_seen_changes(self) -> None:
        """Return when `seen` has changed since the last call."""
        await self._has_seen_more.wait()
        self._has_seen_more.clear()

    def hold_deletions(self) -> None:
        """Pause deletions in the whole cluster. Call this before older data comes into service.

        The request goes ahead of whatever is sent next on each link, also on links that come up within `POLL_S`.
        A node that misses it hears of the hold when it next asks for the time.
        """
        self._pause.hold()
        self._hold_asked_at = self._now()
        self.recheck_pause()

    def recheck_pause(self) -> None:
        """Ask all storage nodes whether deletions are paused. An admin deletes nothing until one has answered."""
        self._forget_reports()
        for link in list(self._links.values()):
            if link.is_up:
                self._ask(link)

    def _forget_reports(self) -> None:
        if self._voter is None:
            self._rechecked_at = self._now()
            self._pause.distrust()

    def _distrust(self) -> None:
        gap_s_max = 0.0 if self._voter is None else self._voter.jump_s_max
        self._paused_polls = min(self._paused_polls, 1)  # the new pause may have another reason
        self._pause.distrust(self.seen.pause_s(self._now() + self._estimate, gap_s_max))

    def _hear_pause(self, answer: Time, theirs: Interval | None) -> None:
        if answer.sent_at >= self._rechecked_at:
            # Both bounds must be near, since a very late answer would fit any time.
            has_same_time = (
                self.is_agreed
                and theirs is not None
                and all(abs(bound - self._estimate) <= FAR_OFF_S for bound in theirs)
            )
            assert answer.pause is not None, "every node reports its pause"
            self._pause.hear(answer.pause, answer.sent_at, has_same_time=has_same_time)

    def _log_pause(self) -> None:
        left_s = self._pause.left_s()
        if self._voter is None or left_s == inf:
            return
        before, self._paused_polls = self._paused_polls, self._paused_polls + 1 if left_s else 0
        is_after_gap = self.seen.untrusted_s > self._voter.deletion_pause_s
        if self._paused_polls == POLLS_BEFORE_LOG and is_after_gap:
            log.warning(
                "time to live and retention are paused, because the date is far beyond the last one. If it is "
                "wrong, correct it. If it is right, wait, or restart one storage node with --clock-jump-max 0",
                extra={"seconds": round(left_s), "gap_s": round(self.read() - self.seen.trusted_s)},
            )
        elif self._paused_polls == POLLS_BEFORE_LOG:
            log.info(
                "time to live and retention are paused after a cold start, a restore or a jump of the time "
                "(--deletion-pause)",
                extra={"seconds": round(left_s)},
            )
        elif not left_s and before >= POLLS_BEFORE_LOG:
            log.info("time to live and retention delete again")

    # --- asking and answering ---

    def start(self, registry: CollectorRegistry) -> None:
        """Begin to compare clocks, and to show the outcome as metrics."""
        if not self._is_shared:
            registry.register(self)
            self._timer = self._loop.call_later(0, self._poll)

    def stop(self) -> None:
        """Compare no more. The clock can still be read."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def add(self, link: Link) -> None:
        """Read the clocks of the storage node on a new link while that is up. Call this before sending."""
        if not self._is_shared:
            self._links[link.peer.node_id] = link
            self._forget_reports()  # all nodes may have restarted since they were made
            self._decide()
            self._ask(link)

    def _poll(self) -> None:
        if self._timer is None:
            return
        self._timer.cancel()
        self._decide()
        if self._voter is not None and self.is_agreed:
            self.seen = self.seen.at(self._now() + self._estimate, self._pause.report().untrusted_s)
            self._has_seen_more.set()
        self._log_pause()
        self._round += 1
        by_zone = defaultdict(list)
        for link in self._links.values():
            by_zone[link.peer.az].append(link)
        for links in by_zone.values():
            for link in in_turn(links, self._round, ASKED_PER_ZONE):
                self._ask(link)
        is_settled = self.is_agreed and self._now() - self._jumped_at > POLL_S
        self._timer = self._loop.call_later(POLL_S if is_settled else QUICK_POLL_S, self._poll)

    def _ask(self, link: Link) -> None:
        now = self._now()
        link.send(AskTime(now, self._clocks(), now - self._hold_asked_at < POLL_S))

    def _clocks(self) -> Clocks:
        return Clocks(self._machine(), self.read() if self.is_agreed else None)

    def answer(self, link: Link, request: AskTime, *, is_voter: bool) -> None:
        """Tell another process the time. `is_voter` says that it is a storage node."""
        if not self.is_agreed:
            if is_voter and link.peer.node_id not in self._readings:
                # The request may have been on its way for any time, so it gives lower bounds only.
                self._note(link.peer, request.clocks, -inf)
            self._decide()
        if request.holds_deletions:
            if is_voter:
                self._pause.hold()
            else:
                self.hold_deletions()  # an admin need not have a link to every node
        link.send(Time(request.sent_at, self._clocks(), self._pause.report()))

    def take(self, link: Link, answer: Time) -> None:
        """Take a storage node's answer. One that only confirms the estimate waits for the next poll."""
        self._note(link.peer, answer.clocks, answer.sent_at)
        reading, estimate = self._readings[link.peer.node_id], self._estimate
        is_news = any(
            each is None or each.nearest_to(estimate) != estimate
            for each in (reading.own, reading.cluster)
        )
        if is_news or not self.is_right():
            self._decide()
        self._hear_pause(answer, reading.cluster)

    def _note(self, node: Hello, clocks: Clocks, since: float) -> None:
        """Keep a node's clocks, which it has read at some moment between `since` and now."""
        now, cluster_s = self._now(), clocks.cluster_s
        own = Interval(clocks.own_s - now, clocks.own_s - since)
        cluster = None if cluster_s is None else Interval(cluster_s - now, cluster_s - since)
        self._readings[node.node_id] = _Reading(node.az, own, cluster, now)

    # --- deciding ---

    def _decide(self) -> None:
        wall, now = self._machine(), self._now()
        own = wall - now
        self._note_own(own)
        readings = self._current_readings(now)
        agreed = [each.cluster for each in readings if each.cluster]
        self._limit.hear(each.low for each in agreed)
        bounds = found = median(agreed)
        if self._voter is not None:
            readings.append(_Reading(self._voter.zone, Interval(own, own), None, now))
            votes = ((each.zone, each.own) for each in readings)
            zones = self._voter.catalog_zones()
            # A recovery leaves the catalog with one replica, which must not make that node's clock right.
            if not self.is_agreed or len(zones) >= min(len(self._catalog_zones), ZONES_MIN):
                self._catalog_zones = zones
            bounds = median_of_zones(votes, self._catalog_zones)
        if self.is_agreed:
            before, voted = self._estimate, bounds.nearest_to(self._estimate)
            self._estimate = voted if self._limit.admit(voted) else found.nearest_to(before)
            if abs(self._estimate - before) > FAR_OFF_S:
                self._distrust()
        elif narrow := [each for each in (found, bounds) if each.high - each.low <= FAR_OFF_S]:
            voted, self.is_agreed = bounds.nearest_to(narrow[0].nearest_to(own)), True
            self._estimate = voted if self._limit.admit(voted) else self._limit.furthest
            if self._is_founder:
                self._pause.trust()
            else:
                self._distrust()
        elif self._voter is None:
            self._estimate = found.nearest_to(own)
        elif found is not UNKNOWN:
            self._estimate = found.low
        else:
            # Probe: a storage node knows no agreed time, and uses the earliest clock.
            self._estimate = min(each.own.low for each in readings)
        if self.is_agreed:
            self._judge(own - self._estimate, now)

    def _current_readings(self, now: float) -> list[_Reading]:
        """Drop old readings and closed links, and return the readings that are left."""
        self._links = {node: link for node, link in self._links.items() if link.is_up}
        self._readings = {
            node: reading
            for node, reading in self._readings.items()
            if now - reading.taken_at <= READING_AGE_S_MAX
        }
        return list(self._readings.values())

    def _judge(self, ahead_s: float, now: float) -> None:
        if abs(ahead_s) <= FAR_OFF_S:
            self._near_at = now
        was_far_off, self.is_far_off = self.is_far_off, now - self._near_at > GRACE_S
        if self.is_far_off and not was_far_off:
            # Probe: a process finds its clock far from the cluster's time.
            extra = {"seconds": round(ahead_s)}
            log.warning("this machine's clock is far from the cluster's time", extra=extra)
        elif was_far_off and not self.is_far_off:
            log.info("this machine's clock agrees with the cluster's time again")

    def collect(self) -> Iterator[GaugeMetricFamily]:
        """Yield the metrics as of now."""
        yield GaugeMetricFamily(
            "quorate_clock_offset_seconds",
            "How far the machine's clock is ahead of the cluster's time; negative if it is behind.",
            self._machine() - self._now() - self._estimate,
        )
        yield GaugeMetricFamily(
            "quorate_clock_agreed",
            "1 once the process knows a time on which a majority of zones has agreed.",
            int(self.is_agreed),
        )
        yield GaugeMetricFamily(
            "quorate_deletions_paused",
            "1 while time to live and retention delete nothing, as after a cold start or a restore.",
            int(self._pause.left_s() > 0),
        )

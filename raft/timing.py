"""A node's heartbeat interval, follower lease and election timeout, adapted to the delays that it sees (pure).

Every append starts two timers on the follower. The *follower lease* is needed for safety: while it lasts, the
follower supports no candidate, and the leader's lease depends on that. The *election timeout* only affects
availability: while it lasts, the follower treats silence as a delay, unless the link has closed. Nothing in this
module can make a read stale.
"""

from raft.group import Settings

# Each group adds this much to the heartbeat interval, up to `Settings.heartbeat_s`.
BEAT_PER_GROUP_S = 0.001
# Beyond that, the interval grows only under a long election timeout, which must span this many heartbeats.
BEATS_WHEN_STARVED = 6
BEATS_PER_FOLLOWER_LEASE = 2.5
BEATS_PER_ELECTION_TIMEOUT = 3
# The leader learns of a follower lease a round trip after it began, and must then keep it until the next answer.
ROUND_TRIPS_PER_FOLLOWER_LEASE = 2
# A timer that is later than this proves that the process did not run.
STALL_S = 0.05
# Timers are late by 0.5 ms on a quiet machine and by 10 ms where ten processes want each core. There, work of a
# tenth of a second takes a whole one. So usual lateness foretells long stalls before the first of them.
# A few milliseconds are a loaded node's own turns, and foretell nothing.
ELECTION_TIMEOUT_PER_LATENESS = 250
HARMLESS_LATENESS_S = 0.004
LATENESS_SAMPLES = 32
CROWDING_HALF_LIFE_S = 10.0
# One sample counts as at most four times the usual lateness plus this: one stall says nothing about the machine.
LATENESS_STEP_S = 0.01
DELAY_HALF_LIFE_S = 20.0


class RaftTiming:
    """One host's timing. Only `adapt` changes the attributes.

    Attributes:
        beat_s: The heartbeat interval; at most `Settings.heartbeat_s`, which followers of every release expect.
        rest_s: What a leader may add to that interval if all its followers honour the election timeout it sends.
        follower_lease_ms: The follower lease that leaders request.
        election_timeout_s: How long this node tolerates a leader's silence.
        election_timeout_ms: The election timeout as leaders send it to their followers.
        timers: How many timers have fired.
        lateness_s: The sum of their lateness.
    """

    __slots__ = (
        "_adapted_at",
        "_delay_limit_s",
        "_for_crowding_s",
        "_has_started",
        "_longest_delay_s",
        "_settings",
        "_usual_lateness_s",
        "beat_s",
        "election_timeout_ms",
        "election_timeout_s",
        "follower_lease_ms",
        "lateness_s",
        "rest_s",
        "timers",
    )

    def __init__(self, settings: Settings, now: float) -> None:
        self._settings = settings
        self._adapted_at = now
        self._usual_lateness_s = 0.0
        self._for_crowding_s = 0.0
        self._has_started = False
        self._longest_delay_s = 0.0
        self.timers = 0
        self.lateness_s = 0.0
        self.adapt(now, 0)

    def note_lateness(self, late_s: float) -> None:
        """Record how late a timer fired. The first timer waits for the log to be replayed, and is ignored."""
        if not self._has_started:
            self._has_started = True
            return
        self.timers += 1
        self.lateness_s += late_s
        usual = self._usual_lateness_s
        counted = min(late_s, 4 * usual + LATENESS_STEP_S)
        self._usual_lateness_s += (counted - usual) / LATENESS_SAMPLES
        self.note_delay(late_s)

    def note_delay(self, delay_s: float) -> None:
        """Record the delay of a timer, or of the first answer to an append.

        A delay far above the longest that would be tolerated was a fault, and must not slow the next failover.
        """
        if self._longest_delay_s < delay_s < 1.5 * self._delay_limit_s:
            self._longest_delay_s = delay_s

    def adapt(self, now: float, groups: int) -> None:
        """Recompute the timing from the recorded delays and the node's number of groups."""
        settings = self._settings
        elapsed_s, self._adapted_at = now - self._adapted_at, now
        self._longest_delay_s *= 0.5 ** (elapsed_s / DELAY_HALF_LIFE_S)
        shortest_lease_s = (
            settings.follower_lease_min_s + ROUND_TRIPS_PER_FOLLOWER_LEASE * settings.round_trip_s
        )
        wanted_s = max(shortest_lease_s / BEATS_PER_FOLLOWER_LEASE, groups * BEAT_PER_GROUP_S)
        self.beat_s = beat_s = min(wanted_s, settings.heartbeat_s)
        foretold_s = ELECTION_TIMEOUT_PER_LATENESS * (self._usual_lateness_s - HARMLESS_LATENESS_S)
        remembered_s = self._for_crowding_s * 0.5 ** (elapsed_s / CROWDING_HALF_LIFE_S)
        self._for_crowding_s = min(max(foretold_s, remembered_s), settings.election_timeout_max_s)
        self._delay_limit_s = max(settings.election_min_s, self._for_crowding_s)
        borne_s = settings.election_timeout_per_delay * self._longest_delay_s
        for_delays_s = min(beat_s + borne_s, self._delay_limit_s)
        election_timeout_s = (
            max(BEATS_PER_ELECTION_TIMEOUT * beat_s, for_delays_s) + self._for_crowding_s
        )
        self.election_timeout_s = election_timeout_s = min(
            election_timeout_s, settings.election_timeout_max_s
        )
        self.election_timeout_ms = round(1000 * election_timeout_s)
        self.rest_s = max(0.0, min(wanted_s, election_timeout_s / BEATS_WHEN_STARVED) - beat_s)
        # Where answers are late, a short follower lease would be half over when the leader learns of it.
        follower_lease_s = max(
            shortest_lease_s,
            BEATS_PER_FOLLOWER_LEASE * (beat_s + self.rest_s),
            election_timeout_s / 3,
        )
        self.follower_lease_ms = round(1000 * min(follower_lease_s, settings.election_min_s))


def follower_lease_s(named_ms: int, settings: Settings) -> float:
    """Convert a message's follower lease to seconds. 0 comes from a release that knows only the longest lease.

    No lease is longer than the quiet time after a start, which covers the leases that the restart forgot.
    """
    return min(named_ms / 1000, settings.election_min_s) if named_ms else settings.election_min_s

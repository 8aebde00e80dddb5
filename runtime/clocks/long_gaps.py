"""Decides how long deletions pause when the cluster's time begins far beyond the last one that was trusted.

A start cannot tell a long stop from a wrong date. Serving needs no answer, but deleting does: with next year's
date, all that expires within a year would go for good. So each storage node stores the last time that it has
trusted. A new time that is over `--clock-jump-max` beyond it must run for `GAP_PAUSE_S` before anything is deleted
by it.

Only time in which the node runs counts, since only then can somebody notice the date. A restart goes on with the
rest of the wait. A correction of the date ends it, because the suspect time has not replaced the trusted one.
"""

from typing import Final

import msgspec

GAP_PAUSE_S: Final = 2 * 86_400.0
STORE_S_MAX: Final = 600.0
"""How far the stored times may lag. A lag makes a gap look longer and a wait less advanced, never the reverse."""
SEEN_TIME_VERSION: Final = 1


class SeenTime(msgspec.Struct, frozen=True, kw_only=True):
    """What a storage node remembers of the cluster's time, in Unix seconds. A new disk has seen none.

    Attributes:
        version: The version of this format.
        trusted_s: The last time that was trusted.
        seen_s: The last time that was agreed, trusted or not.
        untrusted_s: For how many more seconds it had to run then.
    """

    version: int = SEEN_TIME_VERSION
    trusted_s: float = 0.0
    seen_s: float = 0.0
    untrusted_s: float = 0.0

    def pause_s(self, time_s: float, gap_s_max: float) -> float:
        """Return how long a new time must run because of its gap. A `gap_s_max` of 0 allows any gap."""
        if not gap_s_max or time_s - self.trusted_s <= gap_s_max:
            return 0.0
        return self.untrusted_s if abs(time_s - self.seen_s) <= gap_s_max else GAP_PAUSE_S

    def at(self, time_s: float, untrusted_s: float) -> "SeenTime":
        """Return the memory once this time has been agreed, which must run for `untrusted_s` more."""
        trusted_s = self.trusted_s if untrusted_s else time_s
        return SeenTime(trusted_s=trusted_s, seen_s=time_s, untrusted_s=untrusted_s)

    def outdates(self, stored: "SeenTime", gap_s_max: float) -> bool:
        """Whether this is to be stored in the place of `stored`."""
        lag_s_max = min(gap_s_max / 10 or STORE_S_MAX, STORE_S_MAX)
        lags = (self.trusted_s - stored.trusted_s, self.seen_s - stored.seen_s)
        return max(map(abs, lags)) > lag_s_max

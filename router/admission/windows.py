"""The window of a flow: how many of its requests may be in flight. It adapts to their latency.

A saturated cluster answers no faster when it is given more. The excess only queues on storage nodes and in the
router's loop, where everybody waits behind it. So, as in TCP's congestion control by delay, a window is scaled
after each round of answers by the ratio of a target to their median latency.

Each round also adds a fixed amount of *cost*. Flows that share a bottleneck see the same latency, and shrink by the
same factor, so they converge on the same cost in flight. That is what makes shares fair, also between routers,
which exchange nothing. A flow that needs less than the added amount never waits.

What the rounds add stands in the bottleneck's queue, on top of the target. Capacity units can undervalue a request
many times, as they do a filter over small items. So a round adds no more requests than the flow has had answered
within the target's time, which holds the latency to about twice the target.
"""

from typing import Final

TARGET_S: Final = 0.12
"""The latency at which windows settle. It exceeds what batching and a sound disk add to a write."""
INCREASE: Final = 16.0
"""The cost that each round adds. A request costs one, and one more for each capacity unit that it consumes."""
ASSURED_SHARE: Final = 0.125
"""The share of its initial window that a round may add however slow the answers are. A slow disk is no queue."""
GROWTH_MAX: Final = 2.0
"""The largest factor of one round."""
TOLERATED_S: Final = 2.0
"""The latency up to which a flow keeps a request in flight for each node. One page can exceed the target."""
ANSWERS_MIN: Final = 32
"""The answers that make a round of a window that is mostly unused."""
SLOW_TARGETS: Final = 3.0
"""An answer is slow if it takes more than this multiple of the target."""
SLOW_ANSWERS: Final = 8
"""The slow answers that end a round early, if they are most of its answers. A window that is far too wide would
take seconds to finish the round, and would be filled again meanwhile."""


class Window:
    """The limit on one flow's requests in flight.

    Attributes:
        limit: A further request may begin while fewer are in flight.
        idle_below: With fewer in flight, an answer within the target changes nothing, and need not be observed.
        parallelism: The requests that keep all nodes of the flow's partitions busy.
        target_s: The latency at which the window settles.
    """

    __slots__ = (
        "_began",
        "_initial",
        "_latencies",
        "_peak",
        "_slow",
        "_units",
        "idle_below",
        "limit",
        "parallelism",
        "target_s",
    )

    def __init__(self, initial: int) -> None:
        """Create a window of `initial` requests, to which it also returns when little of it is used."""
        self.limit: float = initial
        self.parallelism = 2
        self._initial = initial
        self.target_s = TARGET_S
        self._begin_round(0.0)

    def _begin_round(self, now: float) -> None:
        self.idle_below = self._initial // 2 if self.limit == self._initial else 0
        self._began = now
        self._latencies: list[float] = []
        self._units = 0.0
        self._peak = self._slow = 0

    def observe(self, began: float, now: float, units: float, in_flight: int) -> None:
        """Take the answer to a request that consumed `units`, and was one of `in_flight`."""
        # A request of the last round says nothing about this limit. Nor does one that was quickly found invalid.
        if began < self._began or not (units or now - began > self.target_s):
            return
        latencies = self._latencies
        latencies.append(now - began)
        self._units += units
        self._peak = max(self._peak, in_flight)
        count = len(latencies)
        # The quick answers of an idle window are not observed, so its slow ones would pass for the majority.
        self._slow += now - began > SLOW_TARGETS * self.target_s and in_flight > self.idle_below
        is_cut_short = self._slow >= SLOW_ANSWERS and 2 * self._slow > count
        if is_cut_short or count >= self.limit or (count >= ANSWERS_MIN and count >= self._peak):
            self._resize(sorted(latencies)[count // 2], 1 + self._units / count)
            self._begin_round(now)

    def _resize(self, latency_s: float, cost: float) -> None:
        # Only the part that was used has been tested. An idle window that kept growing would admit any burst.
        used = min(self.limit, self._peak)
        factor = self.target_s / max(latency_s, self.target_s / GROWTH_MAX)
        # Time-outs consume no units, so they pass for cheap. They must not earn the increase of cheap requests.
        increase = INCREASE / cost if self._units else 0.0
        increase = min(increase, max(used * min(factor, 1), self._initial * ASSURED_SHARE))
        if factor >= 1:
            least = max(min(self._initial, self.limit * factor), self.parallelism)
        else:
            least = min(self.parallelism, used * TOLERATED_S / latency_s)
        self.limit = max(used * factor + increase, least, 1)

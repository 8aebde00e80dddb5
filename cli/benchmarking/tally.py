"""What a run counts: the outcomes of requests, and their times in histograms of bounded size. Pure."""

import math
from collections import Counter, defaultdict
from dataclasses import dataclass, field
from typing import Final

_BITS: Final = 8
"""The leading bits of a time in microseconds that a histogram keeps. Its error is then below 0.8 %, and times of up
to an hour take 3,300 buckets."""
CAUSES_MAX: Final = 10
"""The different causes of failures that are named. An endpoint could invent new ones without end."""
OTHER_CAUSES: Final = "other causes"


class Histogram:
    """Durations, each rounded up to the end of its bucket.

    Attributes:
        count: How many there are.
    """

    def __init__(self) -> None:
        self.count = 0
        self._by_end_us: defaultdict[int, int] = defaultdict(int)

    def record(self, seconds: float) -> None:
        """Count a duration."""
        micros = int(seconds * 1e6)
        dropped = micros.bit_length() - _BITS
        self._by_end_us[micros | (1 << dropped) - 1 if dropped > 0 else micros] += 1
        self.count += 1

    def add(self, other: "Histogram") -> None:
        """Count all durations of another histogram."""
        self.count += other.count
        for end_us, count in other._by_end_us.items():
            self._by_end_us[end_us] += count

    def percentile(self, percent: float, among: int | None = None) -> float | None:
        """Return the seconds within which this percentage lies; None if the recorded durations do not reach it.

        With `among`, the percentage is of that many, of which those that were not recorded count as the longest.
        """
        rank = math.ceil(round((self.count if among is None else among) * percent / 100, 6))
        for end_us in sorted(self._by_end_us):
            rank -= self._by_end_us[end_us]
            if rank <= 0:
                return end_us / 1e6
        return None


@dataclass(slots=True)
class Outcomes:
    """What became of the requests of one operation.

    Attributes:
        latency: For each that succeeded, the time from when it was due until its last answer.
        service: The same from when it was sent.
        throttled: Those that the endpoint refused for their rate.
        failed: Those with another error, or without an answer.
        never_sent: Those that were given up before their turn came.
    """

    latency: Histogram = field(default_factory=Histogram)
    service: Histogram = field(default_factory=Histogram)
    throttled: int = 0
    failed: int = 0
    never_sent: int = 0

    @property
    def succeeded(self) -> int:
        """The requests that succeeded."""
        return self.latency.count

    @property
    def due(self) -> int:
        """All requests."""
        return self.succeeded + self.throttled + self.failed + self.never_sent

    def add(self, other: "Outcomes") -> None:
        """Count further requests."""
        self.latency.add(other.latency)
        self.service.add(other.service)
        self.throttled += other.throttled
        self.failed += other.failed
        self.never_sent += other.never_sent


@dataclass(slots=True)
class Tally:
    """What one process, or all together, have counted after the warm-up.

    Attributes:
        operations: The outcomes, by operation.
        causes: How many requests were throttled or failed, by the cause.
        own_delay: For each request that was sent, how long the generator took to send it, once it was due and a
            connection was free.
        waited: The requests that were sent late because all connections were in use.
        busy: The part of the time in which the busiest process did not wait.
        measured_s: How long requests became due. It is less than planned after an interruption.
        overrun_s: How long after that the last request ended.
        served: The requests that succeeded, including the warm-up, for which `cpu_s` and a cluster's CPU count.
        cpu_s: The CPU time of the generator.
    """

    operations: dict[str, Outcomes]
    causes: Counter[str] = field(default_factory=Counter)
    own_delay: Histogram = field(default_factory=Histogram)
    waited: int = 0
    busy: float = 0.0
    measured_s: float = 0.0
    overrun_s: float = 0.0
    served: int = 0
    cpu_s: float = 0.0

    def total(self) -> Outcomes:
        """Return the outcomes of all operations together."""
        total = Outcomes()
        for outcomes in self.operations.values():
            total.add(outcomes)
        return total

    def note_cause(self, cause: str, count: int = 1) -> None:
        """Count requests that did not succeed for this cause."""
        has_room = cause in self.causes or len(self.causes) < CAUSES_MAX
        self.causes[cause if has_room else OTHER_CAUSES] += count

    def add(self, other: "Tally") -> None:
        """Count what another process has counted at the same time."""
        for name, outcomes in other.operations.items():
            self.operations[name].add(outcomes)
        for cause, count in other.causes.items():
            self.note_cause(cause, count)
        self.own_delay.add(other.own_delay)
        self.waited += other.waited
        self.busy = max(self.busy, other.busy)
        self.measured_s = max(self.measured_s, other.measured_s)
        self.overrun_s = max(self.overrun_s, other.overrun_s)
        self.served += other.served
        self.cpu_s += other.cpu_s

"""YCSB's core workloads, the plan of a run, and the schedule of its requests. Pure.

The mixes are those of `workloads/workloada` to `workloadf` in YCSB (Cooper et al., SoCC 2010). A *request* is one
of YCSB's operations, and a *call* one exchange with the endpoint; most requests are one call.
"""

import math
from collections import Counter
from collections.abc import Mapping
from random import Random
from typing import Final, NamedTuple

READ: Final = "read"
UPDATE: Final = "update"
INSERT: Final = "insert"
SCAN: Final = "scan"
READ_MODIFY_WRITE: Final = "read-modify-write"

ZIPFIAN: Final = "zipfian"
LATEST: Final = "latest"
UNIFORM: Final = "uniform"

SCAN_ITEMS_MAX: Final = 100
"""YCSB's `maxscanlength`. The lengths of ranges are uniform from 1 to this."""
_ROUND: Final = 1000
"""The order of operations repeats after this many requests, which makes the mix exact and countable."""


class Workload(NamedTuple):
    """One of YCSB's workloads: its name there, each operation's percentage, and the distribution of keys."""

    title: str
    mix: Mapping[str, int]
    distribution: str


WORKLOADS: Final = {
    "a": Workload("update heavy", {READ: 50, UPDATE: 50}, ZIPFIAN),
    "b": Workload("read mostly", {READ: 95, UPDATE: 5}, ZIPFIAN),
    "c": Workload("read only", {READ: 100}, ZIPFIAN),
    "d": Workload("read latest", {READ: 95, INSERT: 5}, LATEST),
    "e": Workload("short ranges", {SCAN: 95, INSERT: 5}, ZIPFIAN),
    "f": Workload("read-modify-write", {READ: 50, READ_MODIFY_WRITE: 50}, ZIPFIAN),
}


class Plan(NamedTuple):
    """What a run is to do. The members are named after the flags, and `rate` and `connections` are totals."""

    workload: str
    rate: int
    duration_s: float
    warm_up_s: float
    items: int
    item_bytes: int
    distribution: str
    reads: str
    processes: int
    connections: int
    timeout_s: float
    seed: int

    @property
    def mix(self) -> Mapping[str, int]:
        """The percentage of each operation."""
        return WORKLOADS[self.workload].mix

    @property
    def is_strong(self) -> bool:
        """Whether reads are strongly consistent."""
        return self.reads == "strong"

    def share(self, *operations: str) -> float:
        """Return the part of all requests that these operations make."""
        return sum(self.mix.get(each, 0) for each in operations) / 100


class Schedule:
    """The requests of one process, numbered from 0. The processes take turns, so all arrivals are evenly spaced.

    A request's time and operation follow from its number. So those that wait need no queue, and no memory.

    Attributes:
        first_measured: The number of the first request after the warm-up.
        end: The number after the last request.
    """

    def __init__(self, plan: Plan, process: int) -> None:
        self._rate, self._processes, self._process = plan.rate, plan.processes, process
        self._round = [name for name, part in plan.mix.items() for _ in range(part * _ROUND // 100)]
        Random(f"{plan.seed} order {process}").shuffle(self._round)
        self.first_measured = self.due_before(plan.warm_up_s)
        self.end = self.due_before(plan.warm_up_s + plan.duration_s)

    def due_s(self, number: int) -> float:
        """Return when a request is due, in seconds from the start."""
        return (number * self._processes + self._process) / self._rate

    def due_before(self, at_s: float) -> int:
        """Return how many requests are due before a time, if the schedule lasts that long."""
        of_all = math.ceil(round(at_s * self._rate, 6))  # 0.1 + 0.2 s are no more than 0.3 s
        return max(math.ceil((of_all - self._process) / self._processes), 0)

    def operation(self, number: int) -> str:
        """Return a request's operation."""
        return self._round[number % _ROUND]

    def operations(self, first: int, end: int) -> Counter[str]:
        """Count the operations of a span of requests, in a time that does not grow with it."""
        rounds, rest = divmod(max(end - first, 0), _ROUND)
        counts = Counter(map(self.operation, range(first, first + rest)))
        if rounds:
            counts.update({name: rounds * count for name, count in Counter(self._round).items()})
        return counts

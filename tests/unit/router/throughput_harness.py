"""Routers that share tables, partitions and a ledger, on a simulated clock, for tests.

Time goes on in steps of 10 ms. In each, requests of given costs arrive at routers, which ask their meters and
then the mark of the partition; routers tell the ledger about once a second, each at its own moment.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field

from catalog.throughput.allowances import Allowance
from catalog.throughput.ledger import Ledger
from catalog.throughput.marks import Mark
from catalog.throughput.meters import REPORT_S, SOON_S, Meter, Meters

STEPS_S = 100


@dataclass
class Load:
    """Requests that arrive evenly.

    Attributes:
        per_second: So many.
        router: Where.
        needs: What must have something left, and what each request costs of it.
        partition: Whose limit counts too.
        start_s, end_s: From when to when.
    """

    per_second: float
    needs: Sequence[tuple[str, float]]
    router: int = 0
    partition: int | None = None
    start_s: float = 0.0
    end_s: float = float("inf")
    name: str = ""


@dataclass
class _Router:
    meters: Meters = field(default_factory=Meters)
    known: dict[str, Meter] = field(default_factory=dict)
    told_at: float = float("-inf")
    asks: bool = False


class Simulation:
    """The world; `run` lets time pass and says what was accepted."""

    def __init__(
        self,
        allowances: Mapping[str, Allowance],
        *,
        routers: int = 1,
        age_s: float = 0.0,
        ledger_age_s: float = 0.0,
        partition_units: float = 1_000.0,
    ) -> None:
        self.now = 1_000.0
        self.allowances = allowances
        self.ledger: Ledger | None = Ledger(self.now - ledger_age_s)
        self.routers = [_Router() for _ in range(routers)]
        self.accepted: dict[str, list[float]] = defaultdict(list)
        self.refused: Counter[str] = Counter()
        self.created_s = self.now - age_s
        self.loses: Callable[[], bool] = lambda: False  # whether the ledger's answer gets lost
        self.cut_off: set[int] = set()  # routers that do not reach the ledger
        self.partitions = defaultdict[int, tuple[Mark, list[float]]](
            lambda: (Mark(partition_units, partition_units, self.now), [0.0])
        )

    def die(self, router: int) -> None:
        """A router ends, and knows nothing when it is used again."""
        self.routers[router] = _Router()

    def run(self, seconds: int, *loads: Load, each_second: Callable[[int], None] = id) -> None:
        """Let so many seconds pass; what is accepted in each is appended to `accepted`, by name of the load."""
        due = [0.0 for _ in loads]
        for second in range(seconds):
            each_second(second)
            counted: Counter[str] = Counter()
            for _ in range(STEPS_S):
                for place, load in enumerate(loads):
                    if load.start_s <= second < load.end_s:
                        due[place] += load.per_second / STEPS_S
                        while due[place] > 1 - 1e-9:
                            due[place] -= 1
                            units = self._request(load)
                            counted[load.name] += units
                self.now += 1 / STEPS_S
                self._tell()
            for name in {load.name for load in loads}:
                self.accepted[name].append(counted[name])

    def _request(self, load: Load) -> float:
        router = self.routers[load.router]
        found = [self._meter(router, name) for name, _ in load.needs]
        for meter in found:
            if meter.used >= meter.stop and not router.meters.admits(meter, self.now):
                router.asks = True
                self.refused[load.name] += 1
                return 0.0
        if load.partition is not None:
            mark, used = self.partitions[load.partition]
            if used[0] >= mark.stop and not mark.fill(used[0], self.now):
                self.refused[load.name] += 1
                return 0.0
            used[0] += load.needs[0][1]
        for meter, (_, units) in zip(found, load.needs, strict=True):
            meter.used += units
        return load.needs[0][1]

    def _meter(self, router: _Router, name: str) -> Meter:
        meter = router.known.get(name)
        if meter is None:
            number = list(self.allowances).index(name)
            meter = router.known[name] = Meter(number, is_write=True)
            meter.allow(self.allowances[name], 1, 1, self.created_s)
            router.asks = True
        return meter

    def _tell(self) -> None:
        for number, router in enumerate(self.routers):
            wait_s = SOON_S if router.asks else REPORT_S + number * 0.13
            if not len(router.meters) or self.now - router.told_at < max(wait_s, 0.2) - 1e-9:
                continue
            router.told_at = self.now
            router.asks = False
            meters = router.meters
            uses = meters.tell(self.now, self.now)
            if self.ledger is None or number in self.cut_off:
                meters.go_on_alone(self.now)
            else:
                portions = self.ledger.take(
                    f"r{number}", meters.number, meters.last_answered, uses, self.now
                )
                if self.loses():
                    meters.go_on_alone(self.now)
                else:
                    meters.take(portions, self.now)

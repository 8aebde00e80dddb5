"""The clients of one round: in all regions at once, over HTTP, without retries."""

import itertools
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import ExitStack
from typing import Any, Final, NamedTuple, Self

from tests.chaos.environment import Connection
from tests.chaos.transactions import TransactionThreads
from tests.cluster.linearizability import find_violation
from tests.cluster.workload import Clients, WireClient, Workload
from tests.support.clients.environment import Json, error_code

WRITE, STRONG_READ, EVENTUAL_READ = KINDS = "write", "strong read", "eventual read"
PROBE_PAUSE_S: Final = 0.05
"""Between two requests of a probe. It is the grain of the measured times, and keeps the load light."""
CLIENTS: Final = 6
KEYS: Final = 12
"""Few, so that a region that answered with an old item would soon be seen to."""
ABSENT: Final = "ResourceNotFoundException"


class Sample(NamedTuple):
    """One request of a probe. `code` is empty after a success."""

    sent: float
    answered: float
    status: int
    code: str


class Probes(Clients):
    """For each region, one client that writes new items, and one for each kind of read.

    Attributes:
        samples: By region and kind.
        written: The keys of all acknowledged writes.
    """

    def __init__(self, endpoints: Mapping[str, str], table: str, prefix: str) -> None:
        self.samples: dict[tuple[str, str], list[Sample]] = {
            place: [] for place in itertools.product(endpoints, KINDS)
        }
        super().__init__(len(self.samples))
        self.written: list[str] = []
        self._endpoints, self._table, self._prefix = endpoints, table, prefix

    def run(self, number: int) -> None:
        """Send one request after the other."""
        (region, kind), samples = list(self.samples.items())[number]
        connection = Connection(lambda: self._endpoints[region])
        while not self.is_over.wait(PROBE_PAUSE_S):
            key = f"{self._prefix}{region}-{len(samples)}"
            members: Json = {"Key": {"pk": {"S": key}}, "ConsistentRead": kind == STRONG_READ}
            if kind == WRITE:
                members = {"Item": members["Key"]}
            sent = time.monotonic()
            status, body = connection.call(
                "PutItem" if kind == WRITE else "GetItem", {"TableName": self._table, **members}
            )
            samples.append(Sample(sent, time.monotonic(), status, error_code(body)))
            if kind == WRITE and status == 200:
                self.written.append(key)
        connection.close()

    def since(self, region: str, kind: str, moment: float) -> list[Sample]:
        """Return the requests that were sent after a moment, and have ended."""
        return [each for each in list(self.samples[region, kind]) if each.sent >= moment]

    def have_succeeded(self, regions: Iterable[str], moment: float, count: int = 1) -> bool:
        """Whether each kind of request that was sent after a moment has succeeded so often in each region."""
        return all(
            sum(not each.code for each in self.since(region, kind, moment)) >= count
            for region, kind in itertools.product(regions, KINDS)
        )

    def longest_gap_s(self, regions: Iterable[str], moment: float) -> float:
        """Return the longest time since a moment in which one of the regions had no write acknowledged."""
        gaps = []
        for region in regions:
            done = [each.answered for each in list(self.samples[region, WRITE]) if not each.code]
            moments = [moment, *(each for each in done if each > moment)]
            gaps += [later - earlier for earlier, later in itertools.pairwise(moments)]
        return max(gaps)


def spread_over(endpoints: Sequence[str]) -> Callable[[], str]:
    """Return a function that gives each thread an endpoint, in turn, and always the same one."""
    turns, own = itertools.cycle(endpoints), threading.local()
    return lambda: vars(own).get("endpoint") or vars(own).setdefault("endpoint", next(turns))


class Load:
    """Probes, single requests and transactions, which run while the `with` block does.

    Attributes:
        probes: They use the first table.
        transactions: They span all tables.
        converting: A region that has the tables. The checks ask it.
    """

    def __init__(
        self, endpoints: Mapping[str, str], converting: str, tables: Sequence[str], number: int, seed: int,
        *, may_be_absent: bool,
    ) -> None:  # fmt: skip
        """Create the clients of a round; with `may_be_absent`, all regions but `converting` may lack the tables."""
        self.converting = converting
        prefix, undone = f"r{number}-", frozenset({ABSENT} if may_be_absent else ())

        def endpoint() -> Callable[[], str]:
            spread, main = spread_over(list(endpoints.values())), threading.get_ident()
            return lambda: endpoints[self.converting] if threading.get_ident() == main else spread()

        self.probes = Probes(endpoints, tables[0], prefix)
        self._singles = Workload(
            endpoint(),
            tables[0],
            clients=CLIENTS,
            keys=KEYS,
            seed=seed,
            prefix=prefix,
            undone=undone,
        )
        self.transactions = TransactionThreads(endpoint(), tables, prefix, seed, undone)
        self._stack = ExitStack()

    def __enter__(self) -> Self:
        for clients in (self.probes, self._singles, self.transactions):
            self._stack.enter_context(clients)
        return self

    def __exit__(self, *reason: Any) -> None:
        for clients in (self.probes, self._singles, self.transactions):
            clients.is_over.set()
        self._stack.__exit__(
            *reason
        )  # `close` would hide why the block has ended behind a client that hangs

    def counts(self) -> Counter[str]:
        """Return how many single requests and transactions were checked."""
        singles = sum(map(len, self._singles.histories.values())) + len(self.probes.written)
        return Counter(
            {"single requests": singles, "transactions": self.transactions.done().total()}
        )

    def judge(self) -> tuple[list[str], list[str]]:
        """Return the violations, and the histories that could not be decided. The clients must have ended."""
        self._singles.read_back()
        found, undecided = self.transactions.judge(), []
        for key, history in self._singles.histories.items():
            try:
                if violation := find_violation(history):
                    found.append(f"{key}: {violation}")
            except RuntimeError as error:
                undecided.append(f"{key}: {error}")
        return found, undecided


def missing_writes(endpoint: str, table: str, written: Iterable[str]) -> list[str]:
    """Return a sentence on the keys that a strong Scan does not find; none if it finds all."""
    client, missing = WireClient(endpoint), set(written)
    members: Json = {"TableName": table, "ConsistentRead": True, "ProjectionExpression": "pk"}
    while True:
        page = client.call("Scan", **members)
        missing -= {item["pk"]["S"] for item in page["Items"]}
        if "LastEvaluatedKey" not in page:
            break
        members["ExclusiveStartKey"] = page["LastEvaluatedKey"]
    client.close()
    return (
        [f"{len(missing)} acknowledged writes are missing, such as {min(missing)}"]
        if missing
        else []
    )

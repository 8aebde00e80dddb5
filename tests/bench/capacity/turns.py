"""Puts one system under load for a turn, and checks that it did the work."""

import itertools
import math
import os
import random
import signal
import time
from contextlib import ExitStack, closing, suppress
from typing import Any, NamedTuple

from tests.bench.capacity.load import Client, send
from tests.bench.capacity.system import COLLECTION_ITEMS, FILLER_BYTES, Item, System, new_item
from tests.bench.features.meters import ALL, settle
from tests.bench.frame import cpu_seconds

CHECKED_WRITES = 16
"""The last writes of a turn, which are read back and looked for in the indexes."""
UNANSWERED_S = 1.0
"""How long a put must stay unacknowledged while both followers are stopped."""
_ANSWER_BYTES_MIN = {"put": 1, "get": FILLER_BYTES, "query": COLLECTION_ITEMS * FILLER_BYTES}


class Turn(NamedTuple):
    """What a turn gave.

    Attributes:
        rate: Successes a second, until the last answer has come and the indexes have caught up.
        latencies_s: Of all requests. That of a failed one is infinite.
        cpu_us: For one success, by role. The generator counts as a role.
    """

    rate: float
    latencies_s: list[float]
    cpu_us: dict[str, float]


def _cpu_s(roles: dict[str, list[int]]) -> dict[int, float]:
    used = {}
    for pid in itertools.chain(*roles.values()):
        with suppress(OSError):  # PostgreSQL's workers come and go
            used[pid] = cpu_seconds([pid])
    return used


class Driver:
    """Sends a system requests for all its items in one random order, so that no two in flight have the same key."""

    def __init__(self, system: System, items: int) -> None:
        self.system = system
        self._items = items
        self._numbers = itertools.cycle(random.sample(range(items), items))

    def fill(self) -> None:
        """Write every item once."""
        with closing(self.system.connect(64)) as client:
            turn = self.turn(client, "put", self._items, 64)
        assert math.inf not in turn.latencies_s, f"{self.system.name} was not filled"

    def settle(self) -> None:
        """Return once the work that earlier turns have left, such as compactions, is done."""
        roles = self.system.roles()
        settle(lambda: {ALL: sum(_cpu_s(roles).values())})

    def _requests(self, operation: str, count: int) -> tuple[list[Item], list[Any]]:
        # Reads repeat. Each put has new contents, since a put that changes nothing is cheaper.
        distinct = count if operation == "put" else min(count, self._items)
        items = [new_item(number) for number in itertools.islice(self._numbers, distinct)]
        requests = itertools.cycle(map(getattr(self.system, operation), items))
        return items, list(itertools.islice(requests, count))

    def turn(
        self,
        client: Client,
        operation: str,
        count: int,
        in_flight: int,
        rate: float | None = None,
        *,
        until_archived: bool = False,
    ) -> Turn:
        """Send `count` requests: at random moments with a mean `rate`, or else as fast as they are answered."""
        items, requests = self._requests(operation, count)
        arrivals = sorted(random.uniform(0, count / rate) for _ in requests) if rate else None
        roles = self.system.roles() | {"generator": [os.getpid()]}
        before, began = _cpu_s(roles), time.perf_counter()
        results = send(client, requests, in_flight, arrivals)
        newest = []
        if operation == "put":
            last = zip(items[-CHECKED_WRITES:], results[-CHECKED_WRITES:], strict=True)
            newest = [item for item, result in last if result.answer]
            self.system.wait_for_indexes(client, newest)
        seconds = time.perf_counter() - began
        if until_archived:
            self.system.wait_for_archive()
        used = {pid: now - before[pid] for pid, now in _cpu_s(roles).items()}

        sizes = [len(each.answer) for each in results if each.answer]
        assert min(sizes, default=0) >= _ANSWER_BYTES_MIN[operation], "answers lack their items"
        read = send(client, [self.system.get(item) for item in newest], in_flight)
        for item, result in zip(newest, read, strict=True):
            assert item.filler.encode() in result.answer, f"{self.system.name} has lost a write"
        return Turn(
            len(sizes) / seconds,
            [each.latency_s if each.answer else math.inf for each in results],
            {
                role: sum(used.get(pid, 0) for pid in pids) / len(sizes) * 1e6
                for role, pids in roles.items()
            },
        )

    def check_quorum(self) -> None:
        """Assert that a put is acknowledged with one follower stopped, and not with both. The leader may change."""
        with closing(self.system.connect(1)) as client, ExitStack() as stopped:

            def is_acknowledged_without(pid: int, patience_s: float) -> bool:
                stopped.callback(os.kill, pid, signal.SIGCONT)
                os.kill(pid, signal.SIGSTOP)
                with suppress(TimeoutError):
                    put = self.system.put(new_item(0))
                    return bool(send(client, [put], 1, patience_s=patience_s)[0].answer)
                return False

            first, second = self.system.followers()
            name = self.system.name
            assert is_acknowledged_without(first, 30), f"{name} waits for all replicas"
            assert not is_acknowledged_without(second, UNANSWERED_S), (
                f"{name} waits for no follower"
            )

"""An application that writes at a steady rate, can be stopped and sent elsewhere, and checks what it overwrites."""

import http.client
import random
import threading
import time
from collections import Counter

from tests.cluster.workload import Answer, Clients, WireClient

THREADS = 12
KEYS_EACH = 150
EXPIRY = "until"


class Writers(Clients):
    """Each thread puts and deletes items of its own. Some expire within seconds, unless they are renewed first.

    Each write returns the item that it replaces, so one that was lost or has come back shows at its next write.

    Attributes:
        items: What the table must hold, by key, apart from what has expired.
        failures: The writes that found something else, or were refused.
        done: The number of writes of each kind.
        pauses_s: For each move, the time from the last answer at one side to the first at the other.
    """

    def __init__(self, endpoint: str, table: str, rate: float) -> None:
        super().__init__(THREADS)
        self.items: dict[str, dict] = {}
        self.failures: list[str] = []
        self.done: Counter[str] = Counter()
        self.pauses_s: list[float] = []
        self._table, self._every_s = table, THREADS / rate
        self._changed = threading.Condition()
        self._endpoint: str | None = endpoint
        self._under_way = 0
        self._answered_at, self._answered_by = 0.0, endpoint
        self._began_at, self._ran_s = time.monotonic(), 0.0

    def stop(self) -> None:
        """Return when the last write has been answered."""
        with self._changed:
            self._endpoint = None
            assert self._changed.wait_for(lambda: not self._under_way, 60), "a write hangs"
            self._ran_s += time.monotonic() - self._began_at

    def move(self, endpoint: str) -> None:
        with self._changed:
            self._endpoint, self._began_at = endpoint, time.monotonic()
            self._changed.notify_all()

    @property
    def rate(self) -> float:
        """Writes a second while they ran. They must be stopped."""
        return sum(self.done[kind] for kind in ("put", "expiring", "delete")) / self._ran_s

    def run(self, number: int) -> None:
        chance, clients, due_at = random.Random(number), {}, time.monotonic()
        while not self.is_over.wait(max(due_at - time.monotonic(), 0)) and not self.failures:
            with self._changed:
                if (endpoint := self._endpoint) is None:
                    self._changed.wait(0.1)
                    due_at = time.monotonic()
                    continue
                self._under_way += 1
            due_at += self._every_s
            if endpoint not in clients:
                clients[endpoint] = WireClient(endpoint)
            try:
                kinds = self._write(clients[endpoint], number, chance)
            except Exception as error:  # noqa: BLE001 - the test's thread reports it
                self.failures.append(repr(error))
                kinds = []
            with self._changed:
                self.done.update(kinds)
                self._under_way -= 1
                now = time.monotonic()
                if endpoint != self._answered_by:
                    self.pauses_s.append(now - self._answered_at)
                self._answered_at, self._answered_by = now, endpoint
                self._changed.notify_all()

    def _write(self, client: WireClient, number: int, chance: random.Random) -> list[str]:
        key = f"{number}-{chance.randrange(KEYS_EACH)}"
        kind = chance.choices(("put", "expiring", "delete"), (6, 2, 2))[0]
        before, item = self.items.get(key), None
        operation, request = "DeleteItem", {"Key": {"pk": {"S": key}}}
        if kind != "delete":
            item = {"pk": {"S": key}, "n": {"N": str(chance.getrandbits(60))}}
            if kind == "expiring":
                item[EXPIRY] = {"N": str(int(time.time()) + chance.randint(1, 4))}
            operation, request = "PutItem", {"Item": item}
        allowed, until = [before], time.monotonic() + 50
        while True:
            try:
                answer = client.call(
                    operation, TableName=self._table, ReturnValues="ALL_OLD", **request
                )
                break
            except (Answer, OSError, http.client.HTTPException) as error:
                is_refused = isinstance(error, Answer) and error.status < 500
                if is_refused or time.monotonic() > until:
                    raise
                allowed.append(item)  # the outcome is unknown
        found = answer.get("Attributes")
        has_expired = found is None and any(map(is_expired, allowed))
        assert found in allowed or has_expired, f"{key} was {found}, not {before}"
        if item is None:
            self.items.pop(key, None)
        else:
            self.items[key] = item
        return [kind, "found expired"] if has_expired else [kind]


def is_expired(item: dict | None) -> bool:
    return item is not None and EXPIRY in item and int(item[EXPIRY]["N"]) <= time.time()

"""A client of the cluster under test, with the model beside it."""

import reprlib
import time
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any, Protocol

from tests.model.notations.requests import Members, Request
from tests.model.reference.database import Database, Effect
from tests.model.reference.steps import DAX, Disturbance, Route
from tests.model.reference.tables import Table
from tests.model.reference.values import ITEM_BYTES_MAX, item_size

ATTEMPTS_MAX = 600
"""How often a request or its unprocessed part is sent before the run fails for lack of progress."""
INDEX_WAIT_MS = 800
"""The router's `--index-wait-ms`. No read may be stale sooner: that of a table waits for two seconds."""
THROTTLED = frozenset(
    (
        "ProvisionedThroughputExceededException",
        "ThrottlingException",
        "ProvisionedThroughputExceeded",
        "ThrottlingError",
    )
)

_BRIEF = reprlib.Repr()
_BRIEF.maxlevel = _BRIEF.maxdict = _BRIEF.maxlist = 12
_BRIEF.maxstring = _BRIEF.maxother = 300
brief = _BRIEF.repr


class Mismatch(Exception):
    """The cluster differs from the model. `subject` says in what, and shrinking keeps it."""

    def __init__(self, subject: str, detail: str) -> None:
        super().__init__(f"{subject}: {detail}")
        self.subject = subject


class Malfunction(Mismatch):
    """A mismatch that no stale read can explain: an unexpected error, or a replica that does not serve."""


def expect(subject: str, found: Any, *allowed: Any) -> None:
    """Raise `Mismatch` unless what was found is one of the allowed values."""
    if found not in allowed:
        raise Mismatch(
            subject, f"\n  found    {brief(found)}\n  expected {' or '.join(map(brief, allowed))}"
        )


def surplus(these: list[Any], those: list[Any]) -> list[Any]:
    """Return the elements of the first list that are left when each of the second has taken an equal one."""
    left = list(these)
    for each in those:
        if each in left:
            left.remove(each)
    return left


def expect_in_any_order(subject: str, found: list[Any], expected: list[Any]) -> None:
    """Compare two lists as multisets. A mismatch shows only what they do not share."""
    expect(subject, surplus(found, expected), surplus(expected, found))


@dataclass(frozen=True)
class Answer:
    """A success, or an error with a code. `is_cut` says that gRPC had no room for the error's items."""

    members: Members
    code: str = ""
    message: str = ""
    is_cut: bool = False

    def of_success(self) -> Members:
        """Return the members. Raises `Mismatch` for an error."""
        if self.code:
            raise Malfunction(f"unexpected {self.code}", f"{self.message} {brief(self.members)}")
        return self.members


class Cluster(Protocol):
    """The system under test."""

    def create(self, tables: tuple[Table, ...]) -> None:
        """Create tables, and wait until they are active."""

    def send(self, transport: str, operation: str, members: Members) -> Answer:
        """Send a request once."""

    def back_off(self, attempt: int) -> None:
        """Let time pass after this many attempts, so that throughput refills."""

    def disturb(self, disturbance: Disturbance) -> bool:
        """Begin a disturbance, and return whether it was seen to take effect before this call ended."""

    def stale_reads(self) -> int:
        """Return how many eventually consistent reads gave up waiting for the router's earlier writes."""

    def settle(self) -> list[Disturbance]:
        """Wait for all disturbances to end, and return those that took effect."""

    def check_health(self) -> None:
        """Raise `Mismatch` unless every replica serves."""


class Session:
    """The state of one run.

    Attributes:
        reached: How often each situation was seen.
        tokens: The request of each committed transaction, by its token.
        cached: The identities of the items that DAX may have cached.
        outdated: Those of them that were written past DAX since.
        stale_reads: The last result of `Cluster.stale_reads`.
        longest_wait_s: The longest time that an answer has taken since then.
    """

    def __init__(self, cluster: Cluster, reached: Counter[str]) -> None:
        self.cluster = cluster
        self.reached = reached
        self.database = Database()
        self.tokens: dict[str, Request] = {}
        self.cached: set[Any] = set()
        self.outdated: set[Any] = set()
        self.stale_reads = 0
        self.longest_wait_s = 0.0

    def attempts(self) -> Iterator[None]:
        """Yield once for each attempt at a request, and back off between them."""
        for attempt in range(1, ATTEMPTS_MAX):
            yield
            self.cluster.back_off(attempt)
        raise Malfunction("progress", f"a request was not done after {ATTEMPTS_MAX} attempts")

    def send(self, route: Route, operation: str, members: Members) -> Answer:
        """Send a request until it is not throttled."""
        for _ in self.attempts():
            sent = time.monotonic()
            answer = self.cluster.send(route.transport, operation, members)
            self.longest_wait_s = max(self.longest_wait_s, time.monotonic() - sent)
            reasons = answer.members.get("CancellationReasons", ())
            if THROTTLED.isdisjoint((answer.code, *(each["Code"] for each in reasons))):
                break
            self.reached["throttled request"] += 1
        if not answer.code:
            self.reached.update(
                (f"{operation} over {route.transport}", f"{operation} with {route.notation}")
            )
        return answer

    def send_statements(self, route: Route, statements: list[Members]) -> list[Members]:
        """Send a batch of statements, and again those that were throttled. Returns the response to each."""
        responses, left = {}, list(range(len(statements)))
        for _ in self.attempts():
            answer = self.send(
                route, "BatchExecuteStatement", {"Statements": [statements[each] for each in left]}
            )
            found = answer.of_success()["Responses"]
            expect("number of responses", len(found), len(left))
            responses.update(zip(left, found, strict=True))
            left = [
                each for each in left if responses[each].get("Error", {}).get("Code") in THROTTLED
            ]
            if not left:
                break
            self.reached["throttled statement in a batch"] += 1
        return list(responses.values())

    def apply(self, route: Route, effect: Effect) -> None:
        """Apply a write that the cluster has acknowledged to the model."""
        if effect.write.kind == "ConditionCheck":
            return
        self.database.apply(effect)
        identity = effect.write.identity
        if route.transport == DAX:
            self.cached.add(identity)
            self.outdated.discard(identity)
        elif identity in self.cached:
            self.outdated.add(identity)
        self.reached["item of exactly 400 KB"] += item_size(effect.new) == ITEM_BYTES_MAX

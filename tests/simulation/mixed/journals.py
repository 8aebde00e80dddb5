"""Journals and tokens.

Most transactions also put a new entry into one or two journals. These tables are mostly older than the others, so
they hold the decisions, and the operator deletes them while they are in use. An entry shows that its request was
done, and the same request with other entries is a changed one, which must not be done under the same token.
"""

import math
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field

from runtime.time_bounds import REQUEST_TIMEOUT_S
from tests.simulation.campaigns.effects import took_effect
from tests.simulation.clusters import processes
from tests.simulation.clusters.world import World
from tests.support.clients.environment import NO_ANSWER, Ask, Json, OnAnswer, error_code

JOURNALS = ("journal0", "journal1")
MISMATCH = "IdempotentParameterMismatchException"
IN_PROGRESS = "TransactionInProgressException"
Entries = tuple[tuple[str, str], ...]
"""The journal and the key of each entry of one request."""


@dataclass
class Request:
    """A client's transaction.

    Attributes:
        members: Its TransactWriteItems without entries.
        is_partiql: Whether it is sent as an ExecuteTransaction.
        variants: The entries of each request that was sent under its token, its own first.
        done: The variant that was acknowledged, if one was.
    """

    members: Json
    began: float
    is_partiql: bool
    variants: list[Entries] = field(default_factory=list)
    done: Entries | None = None

    def as_sent(self, entries: Entries) -> tuple[str, Json]:
        """Return the operation and the members of one variant."""
        members = dict(self.members)
        puts = [{"Put": {"TableName": name, "Item": {"pk": {"S": key}}}} for name, key in entries]
        actions = members.pop("TransactItems") + puts
        if self.is_partiql:
            return "ExecuteTransaction", members | {
                "TransactStatements": [*map(_statement, actions)]
            }
        return "TransactWriteItems", members | {"TransactItems": actions}


def _statement(action: Json) -> Json:
    """Return an entry, or an append without a condition, in PartiQL."""
    if put := action.get("Put"):
        return {
            "Statement": f"INSERT INTO {put['TableName']} VALUE {{'pk': ?}}",
            "Parameters": [put["Item"]["pk"]],
        }
    update = action["Update"]
    return {
        "Statement": f"UPDATE {update['TableName']} SET l = list_append(l, ?) WHERE pk = ?",
        "Parameters": [update["ExpressionAttributeValues"][":v"], update["Key"]["pk"]],
    }


class Journals:
    """Sends the transactions of all clients, with their entries.

    Attributes:
        since: When each journal was last seen to be created; infinite while it may be missing.
        repeatable: The requests that were done under a token.
    """

    def __init__(self, world: World, send: Ask, numbers: Iterator[int]) -> None:
        self._world, self._send, self._numbers = world, send, numbers
        self._requests: dict[int, Request] = {}  # by the identity of a client's members
        self.since = dict.fromkeys(JOURNALS, 0.0)
        self.repeatable: list[Request] = []

    def is_remembered(self, began: float) -> bool:
        """Return whether a token of that time is still known when a request that is sent now has ended."""
        return self._world.now + REQUEST_TIMEOUT_S < began + 0.8 * processes.TOKENS_KEPT_S

    def write(self, members: Json, then: OnAnswer, kind: str) -> None:
        """Send one attempt of a transaction. Now and then a changed request races it under the same token."""
        rng = self._world.rng
        if (request := self._requests.get(id(members))) is None:
            is_partiql = "Condition" not in str(members) and rng.random() < 0.5
            request = self._requests[id(members)] = Request(members, self._world.now, is_partiql)
            self._vary(request, rng.choice((0, 1, 1, 1, 2)))
            if "ClientRequestToken" in members and rng.random() < 0.1:
                self._attempt(request, self._vary(request, 1), lambda *_: None, "rival")

        def answered(status: int, body: Json) -> None:
            if (
                len(request.variants) > 1
                and status != 200
                and error_code(body) != "ValidationException"
            ):
                status, body = NO_ANSWER, {}  # the rival has the same effects, but for its entry
            then(status, body)

        self._attempt(request, request.variants[0], answered, kind)

    def repeat_one(self) -> None:
        """Send a request again that was done, however long ago, or a changed one under its token."""
        rng = self._world.rng
        if known := [each for each in self.repeatable if self.is_remembered(each.began)]:
            request = rng.choice(known)
            entries = request.done if rng.random() < 0.6 else self._vary(request, 1)
            self._attempt(request, entries, lambda *_: None, "repeat")

    def _vary(self, request: Request, count: int) -> Entries:
        names = self._world.rng.sample(JOURNALS, count)
        request.variants.append(tuple((name, f"entry{next(self._numbers)}") for name in names))
        return request.variants[-1]

    def _attempt(self, request: Request, entries: Entries, then: OnAnswer, kind: str) -> None:
        world, sent_at, was_done = self._world, self._world.now, request.done is not None
        token = request.members.get("ClientRequestToken")

        def answered(status: int, body: Json) -> None:
            code, is_changed = error_code(body), request.done not in (None, entries)
            created_at = max((self.since[name] for name, _ in entries), default=-math.inf)
            is_missing = code == "ResourceNotFoundException" and created_at > sent_at
            if status == 200:
                if is_changed:
                    world.violate("token-names-two", (token, request.done, entries))
                if token and request.done is None:
                    self.repeatable.append(request)
                if was_done and created_at > request.began:
                    took_effect("a token was repeated after one of its tables was deleted")
                request.done = entries
            elif is_missing and (is_changed or not was_done):
                took_effect("a transaction met a table that was deleted")
                status, body = 503, {"__type": "ServiceUnavailable"}
            elif is_changed and code == MISMATCH:
                took_effect("a changed request was refused for its token")
            elif was_done and status == 400 and code != IN_PROGRESS:
                world.violate("token-not-known", (token, request.done, entries, body))
            then(status, body)

        self._send(*request.as_sent(entries), answered, kind, token, entries)

    def acknowledged(self, journal: str, since: float) -> set[str]:
        """Return the keys of a journal's acknowledged entries whose requests began after a time."""
        done = (each.done or () for each in self._requests.values() if each.began >= since)
        return {key for entries in done for name, key in entries if name == journal}

    def close(self, written: set[str], is_missing: Callable[[str, str], bool]) -> list[Json]:
        """Judge the requests so far, and return the members of those that were done.

        Args:
            written: The keys of all entries that a replica has applied, also in journals that are gone.
            is_missing: Tells whether a journal lacks a key without an excuse.
        """
        done = []
        for request in self._requests.values():
            variants = [
                each
                for each in request.variants
                if each == request.done or any(key in written for _, key in each)
            ]
            if len(variants) > 1:
                self._world.violate("token-names-two", (request.members, variants))
            for entries in variants:
                done.append(request.members)
                for name, key in entries:
                    if self.since[name] <= request.began and is_missing(name, key):
                        self._world.violate("entry-lost", (name, key, request.members))
        self._requests.clear()
        return done

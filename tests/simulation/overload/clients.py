"""Clients that come at a fixed rate or wait for their answers, give up, and try again as SDKs do."""

import json
from dataclasses import dataclass
from math import inf
from typing import NamedTuple

from router.context import RequestContext
from tests.simulation.campaigns.effects import took_effect
from tests.simulation.overload.costs import ARRIVAL_S
from tests.support.clients.environment import error_code

DONE, PARTLY_DONE, THROTTLED, LEFT = "done", "partly done", "ThrottlingException", "left"
FAILURES = ("ServiceUnavailable", "InternalServerError")
WAY_S = 0.0005
"""From a router to a client."""
BACK_OFF_S = 0.05
"""The longest pause before the second attempt. It doubles with each further one.

That is boto3's legacy mode. Its default pauses longer after throttling, and so is easier on a router.
"""


class Patience(NamedTuple):
    """How long a client waits for an answer, and how often it tries."""

    timeout_s: float
    attempts: int


PATIENT, HASTY, ONCE = Patience(30.0, 10), Patience(1.0, 3), Patience(30.0, 1)


@dataclass
class Attempt:
    """One request as its client saw it. `outcome` is empty while the client waits."""

    operation: str
    puts: tuple[str, ...]
    sent: float
    ended: float = inf
    outcome: str = ""
    unprocessed: frozenset[str] = frozenset()

    @property
    def share_done(self):
        if self.outcome == PARTLY_DONE:
            return 1 - len(self.unprocessed) / len(self.puts)
        return float(self.outcome == DONE)


class _Connection(RequestContext):
    def __init__(self, number, attempt):
        super().__init__(b"%052d" % number)
        self._attempt = attempt

    def has_left(self):
        return self._attempt.outcome == LEFT


class Clients:
    """The clients of one application. `make` returns the next request, and `attempts` has all that they saw."""

    def __init__(self, cluster, costs, make):
        self._world, self._routers = cluster.world, cluster.routers
        self._costs, self._make = costs, make
        self.attempts = []

    def arrive(self, rate, seconds, patience):
        """Let calls begin at this rate from now on, however many still wait."""
        world = self._world
        for number in range(round(rate * seconds)):
            when = (number + world.rng.random()) / rate
            world.after(when, self._call, patience, world.now + seconds, lambda: None)

    def work(self, workers, seconds):
        """Let patient workers make one call after the other."""
        world, until = self._world, self._world.now + seconds

        def again():
            if world.now < until:
                self._call(PATIENT, until, again)

        for _ in range(workers):
            world.after(0.1 * world.rng.random(), again)

    def sent(self, since, until):
        return [each for each in self.attempts if since <= each.sent < until]

    def goodput(self, since, until):
        """Return the successes per second that reached a client which still waited."""
        done = sum(each.share_done for each in self.attempts if since <= each.ended < until)
        return done / (until - since)

    def _call(self, patience, until, then, tried=0):
        """Make an attempt, and further ones if it fails.

        None begins after `until`. Otherwise the repeats of patient clients would keep a surge up for a minute, and
        the load would not have fallen when the run says so.
        """
        world = self._world
        if tried and world.now > until:
            return
        request = self._make()
        self.attempts.append(attempt := Attempt(request.operation, request.puts, world.now))

        def end(outcome, unprocessed=frozenset()):
            if attempt.outcome:
                return
            attempt.ended, attempt.outcome, attempt.unprocessed = world.now, outcome, unprocessed
            world.stats[f"attempts: {outcome}"] += 1
            if outcome == LEFT:
                took_effect("a client left an overloaded cluster without its answer")
            if outcome == DONE or tried + 1 == patience.attempts:
                then()
            else:
                pause_s = BACK_OFF_S * 2**tried * world.rng.random()
                world.after(pause_s, self._call, patience, until, then, tried + 1)

        self._send(request, attempt, end)
        world.after(patience.timeout_s, end, LEFT)

    def _send(self, request, attempt, end):
        world, router, replies = self._world, self._world.rng.choice(self._routers), []
        world.stats["attempts"] += 1
        connection = _Connection(world.stats["attempts"], attempt)

        def reply(status, body):
            if replies:
                world.violate("two-replies", request.operation)
            replies.append(status)
            if status == 200:
                self._costs.charge(self._costs.routing_s)
            if not connection.has_left():
                world.after(WAY_S, end, *self._outcome(status, json.loads(body)))

        def dispatch():
            self._costs.charge(ARRIVAL_S)
            body = json.dumps(request.members).encode()
            router.product.dispatch(request.operation, body, connection, reply)

        router.post(dispatch)

    def _outcome(self, status, body):
        """Return what an answer says, and the sort keys of its unprocessed items."""
        if status == 200:
            left = [each for some in body.get("UnprocessedItems", {}).values() for each in some]
            names = frozenset(each["PutRequest"]["Item"]["sk"]["S"] for each in left)
            return PARTLY_DONE if names else DONE, names
        code = error_code(body)
        if {each["Code"] for each in body.get("CancellationReasons", ())} >= {"ThrottlingError"}:
            code = THROTTLED
        if code == THROTTLED:
            took_effect("an overloaded cluster throttled a request")
        elif code not in FAILURES:
            self._world.violate("answer", (status, body))
        return code, frozenset()

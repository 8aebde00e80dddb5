"""Two awkward services with a table `orders` each, on one clock that only sleeping moves."""

import threading
from collections import deque

from cli.client.replicator_state import HeldBack, Phase, Progress, State, StateTable
from cli.client.replicator_state import identity_of as identity
from cli.copying.comparing.comparison import Comparison, Options
from tests.support.awkward_source import FRIENDLY, AwkwardSource, Clock


def key(name):
    return {"pk": {"S": str(name)}}


def item(name, version=0, **more):
    return key(name) | {"version": {"N": str(version)}, **more}


def found(result):
    """The kinds of a result's findings, by their keys' strings."""
    return {each.key["pk"]["S"]: each.kind.value for each in result.findings}


class Scene:
    """The two sides, with an application and a follower that act just before the requests of a comparison.

    Attributes:
        before: Is called with each request's `Call`, one at a time.
        lag_s: How long a `write` takes to reach the target.
    """

    def __init__(self, items=0, seed=0, quirks=FRIENDLY, **definition):
        self.clock = Clock(speed=0)
        self.sides = [
            AwkwardSource(2 * seed + number, quirks, self.clock, region)
            for number, region in enumerate(("us-east-1", "eu-west-1"))
        ]
        self.source, self.target = (
            each.create_table("orders", view=None, **definition) for each in self.sides
        )
        for number in range(items):
            self.put_both(item(number))
        self.before = lambda call: None
        self.lag_s = 2.0
        self._changes = deque()
        self._lock = threading.RLock()
        self._beat = 0

    def put_both(self, it):
        self.source.put(it)
        self.target.put(it)

    def write(self, name, new):
        """Put an item at the source, or delete it for None. The target gets that after the lag."""
        store(self.source, name, new)
        self._changes.append((self.clock.now_s() + self.lag_s, name, new))

    def comparison(self, *, is_reversed=False, **options):
        stop = threading.Event()
        source, target = (each.endpoint(stop, self._around) for each in self.sides)
        sides = (target, source) if is_reversed else (source, target)
        return Comparison(*sides, ("orders", "orders"), Options(**options))

    def store_state(self, phase=Phase.FOLLOWING, lag_s=0.0, holder="one", skew_s=0.0, **members):
        """Store the row of a follower from the source to the target, whose clock is off by `skew_s`."""
        states = StateTable(self.sides[1].endpoint())
        states.create()
        now = self.clock.now_s() + skew_s
        defaults = {
            "source": identity(self.sides[0].url, self.source.described()),
            "target": identity(self.sides[1].url, self.target.described()),
            "stream_arn": "",
            "held_back": HeldBack(),
            "replay_from": 0.0,
            "progress": Progress(phase=phase, current_at=now - lag_s),
        }
        state = State(**defaults | members)
        assert states.take("orders", states.read("orders"), holder, 20, now, state)
        return states

    def requests(self, side, operation):
        return [each.request for each in self.sides[side].calls if each.operation == operation]

    def _around(self, call, deliver):
        with self._lock:
            self.before(call)
            while self._changes and self._changes[0][0] <= self.clock.now_s():
                store(self.target, *self._changes.popleft()[1:])
            return deliver()


def store(table, name, new):
    if new is None:
        table.delete(key(name))
    else:
        table.put(new)

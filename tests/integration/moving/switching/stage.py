"""Two sides with a follower between them, an application that writes to one, and runs of the switch."""

import json
import math
import threading
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field, replace
from random import Random

from cli.base.failures import CommandFailed
from cli.client.replicator_state import StateTable
from cli.copying.following import options as following
from cli.copying.following.replicator import Replicator
from cli.copying.switching.fallback import Fallback
from cli.copying.switching.options import Options
from cli.copying.switching.procedure import Switch
from cli.copying.switching.running import fall_back, switch
from cli.copying.switching.stray_writes import StrayWrites
from tests.support.awkward_source import AwkwardSource, Quirks
from tests.support.lockstep import Lockstep

PATIENCE_S = 120.0
"""How long a test waits for something. Like all times here, these are seconds of the stage's clock."""
LONG_S = 3000.0
"""For the limits that are to play no part, although tests let the clock jump."""
QUIRKS = Quirks(shards=2, empty_pages=2, child_delay_s=0.5)
REPLICATOR = following.Options(
    parallel=2,
    empty_pages=4,
    enable_stream=True,
    intervals=following.Intervals(lease_s=8, idle_store_s=1, ready_lag_s=LONG_S, siblings_s=1),
)
OPTIONS = Options(timeout_s=LONG_S, quiet_s=0.5, watch_s=0, replicator=REPLICATOR)
KEYS = 30


class Killed(BaseException):
    """Every request of a process that has got `kill -9` raises it, so that none has an effect."""


@dataclass
class Run:
    """What a run of the switch has printed, and its exit code; None if it was killed."""

    lines: list[str] = field(default_factory=list)
    code: int | None = None

    @property
    def text(self):
        return "\n".join(self.lines)


class Application:
    """Stands in for `Clients`. It writes to the side that it was sent to, and remembers what it has written.

    Attributes:
        side: Where it writes; None while it is stopped.
        events: The names of the commands that the switch has run.
        after: Is called with each of those names, when the command has had its effect.
    """

    are_stopped = False

    def __init__(self, stage):
        self.side = stage.old
        self.items = {name: {} for name in stage.names}
        self.events = []
        self.say = None
        self.after = lambda _event: None
        self._stage, self._random, self._last_side = stage, Random(1), stage.old

    def write(self, count=10):
        for _ in range(count if self.side else 0):
            for name, items in self.items.items():
                key = f"k{self._random.randrange(KEYS)}"
                if self._random.random() < 0.3:
                    items.pop(key, None)
                    self.side.tables[name].delete({"pk": {"S": key}})
                else:
                    items[key] = {"pk": {"S": key}, "n": {"N": str(self._random.getrandbits(60))}}
                    self.side.tables[name].put(items[key])

    def stop(self, _url):
        self.write()
        self._go("stop", None)

    def resume(self):
        self._go("resume", self._last_side)

    def move(self, url):
        self._go("move", next(each for each in self._stage.sides if each.url == url))

    def _go(self, event, side):
        self.side, self._last_side = side, side or self._last_side
        self.events.append(event)
        self.write()
        self.after(event)


class Stage:
    """The old side has the tables, with time to live and deletion protection, and is followed into the new side.

    Inside its `with` statement all threads run in lockstep, and time passes only while the test's thread waits.
    """

    def __init__(self, names=("orders",), seed=0, view="NEW_AND_OLD_IMAGES", quirks=QUIRKS):
        self.clock, self.names = Lockstep(("cli.", __package__), seed), names
        self.old, self.new = self.sides = [
            AwkwardSource(seed + number, quirks, self.clock, account=str(number + 1) * 12)
            for number in range(2)
        ]
        for name in names:
            table = self.old.create_table(name, view=view, DeletionProtectionEnabled=True)
            table.time_to_live = "until"
        self.application = Application(self)
        self.application.write()
        self.run = Run()  # the latest
        self._replicators = []

    def __enter__(self):
        with ExitStack() as stack:
            stack.enter_context(self.clock)
            stack.callback(self.stop_following)
            self.follow(self.old, self.new)
            self._stack = stack.pop_all()
        return self

    def __exit__(self, *failure):
        self._stack.__exit__(*failure)

    def wait_until(self, condition, what):
        self.clock.wait_until(condition, PATIENCE_S, what)

    def follow(self, source, target, **options):
        """Start what `quorate copy --follow` starts, and wait until it is ready."""
        # The switch takes the place of a follower whose lease has run out.
        intervals = replace(REPLICATOR.intervals, lease_s=LONG_S)
        options = replace(REPLICATOR, intervals=intervals, **options)
        for name in self.names:
            stop, failures = threading.Event(), []
            sides = source.endpoint(stop), target.endpoint(stop)
            watch = StrayWrites(*sides, (name, name), options)
            replicator = Replicator(*sides, (name, name), options, lambda _: None, watch=watch)

            def run(replicator=replicator, failures=failures):
                try:
                    replicator.run()
                except CommandFailed as error:
                    failures.append(error)

            def is_ready(name=name, replicator=replicator, failures=failures):
                if failures:
                    raise failures.pop()
                return (
                    replicator.progress().is_ready
                    and self.row(target, name).state.progress.is_ready
                )

            self._replicators.append((stop, threading.Thread(target=run), failures))
            self._replicators[-1][1].start()
            self.wait_until(is_ready, f"{name} is ready")

    def stop_following(self):
        replicators, self._replicators = self._replicators, []
        for stop, _, _ in replicators:
            stop.set()
        for _, thread, _ in replicators:
            thread.join()
        assert not [failure for _, _, failures in replicators for failure in failures]

    def row(self, side, name="orders"):
        return StateTable(side.endpoint().with_retries(math.inf)).read(name)

    def switch(self, *, is_back=False, around=None, names=None, **options) -> Run:
        """Run the switch up to the way back. `around` sees its requests, as `AwkwardSource.endpoint` describes."""
        run, stop = Run(), threading.Event()
        self.run, clients = run, self.application
        clients.say = run.lines.append
        old, new = (each.endpoint(stop, around) for each in self.sides[:: -1 if is_back else 1])
        pairs = [(name, name) for name in names or self.names]
        if any(side.quirks.error_chance for side in self.sides):
            # Such a side never goes 15 minutes without an error, and holds no request back.
            options["ignores_unanswered"] = True
        procedure = Switch(old, new, pairs, replace(OPTIONS, **options), clients)
        with suppress(Killed):
            run.code = switch(procedure, old, new, clients, run.lines.append)
        return run

    def fall_back(self, *, is_back=True, around=None, names=None, place="", **options) -> Run:
        """Run `quorate switch --abandon-changes`."""
        run = self.run = Run()
        self.application.say = run.lines.append
        source, target = self.sides[:: -1 if is_back else 1]
        place, new = place or source.url, target.endpoint(around=around)
        pairs = [(name, name) for name in names or self.names]
        procedure = Fallback(place, new, pairs, replace(OPTIONS, **options), self.application)
        with suppress(Killed):
            run.code = fall_back(procedure, place, new, self.application, run.lines.append)
        return run

    def has_all(self, side):
        """Whether a side has exactly what the application has written."""
        return all(
            side.tables[name].items() == sorted(items.values(), key=lambda it: json.dumps(it["pk"]))
            for name, items in self.application.items.items()
        )

    def await_all(self, side):
        self.wait_until(lambda: self.has_all(side), f"{side.url} has every write")

    def follow_back(self, **options):
        """Show that the new side has everything, and that the old side gets what is written from now on."""
        assert self.application.side is self.new
        assert self.has_all(self.new)
        self.follow(self.new, self.old, **options)
        self.application.write()
        self.await_all(self.old)


def noting(step, table="orders"):
    """Return a test for the request that writes a note with this step, or this text, into a table's row."""

    def matches(call):
        values = call.request.get("ExpressionAttributeValues", {})
        text = values.get(":text", values.get(":value", {})).get("S")
        is_row = call.request.get("Key") == {"target_table": {"S": table}}
        return is_row and text is not None and (text == step or f'"step":"{step}"' in text)

    return matches


def asking(attribute, table="orders"):
    """Return a test for the request that sets `drain_asked` or `end_asked` in a table's row."""
    return lambda call: (
        call.request.get("Key") == {"target_table": {"S": table}}
        and call.request.get("UpdateExpression", "").startswith(f"SET {attribute}")
    )


def once(matches, action):
    """Return an `around` that gives the first matching request's `deliver` to `action`, which answers."""

    def around(call, deliver):
        if around.has_happened or not matches(call):
            return deliver()
        around.has_happened = True
        return action(deliver)

    around.has_happened = False
    return around


def until_accepted(deliver):
    """Deliver a request until the awkward source takes it, and return the answer."""
    while (answer := deliver())[0] == 500 or b"ProvisionedThroughput" in answer[1][:99]:
        pass
    return answer

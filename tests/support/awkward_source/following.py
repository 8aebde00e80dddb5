"""Followers between two awkward services, as threads that a test can stop, pause and kill."""

import threading
from dataclasses import replace

from cli.client.replicator_state import StateTable
from cli.copying.following.options import Options
from cli.copying.following.replicator import Replicator
from tests.support.awkward_source.clock import Clock
from tests.support.awkward_source.quirks import FRIENDLY
from tests.support.awkward_source.service import AwkwardSource
from tests.support.waiting import wait_until

NAME = "orders"
SPEED = 50
"""A follower keeps its real intervals. At this speed a lease lasts 0.4 s, which a busy machine can still renew."""
TIMEOUT_S = 120
LOOK_S = 0.005


class Killed(BaseException):
    """Ends each thread of a killed follower at its next request."""


class Life:
    """One run of a follower, from its start until it ends or is killed.

    Attributes:
        failure: What `run` has raised, unless the follower was killed.
        said: Its sentences for the user.
    """

    def __init__(self, move, options, before):
        self.stop = threading.Event()
        self._gate, self._is_paused = threading.Condition(), False
        self.is_killed, self.failure, self.said = False, None, []
        self._before, self._is_request_lost = before, False
        source = move.source.endpoint(self.stop, self._around, move.source_key)
        target = move.target.endpoint(self.stop, self._around)
        self.replicator = Replicator(source, target, (NAME, NAME), options, self.said.append)
        self.thread = threading.Thread(target=self._run, daemon=True)

    def kill(self, *, is_request_lost=False):
        """As `kill -9`: no further request leaves, so nothing is stored and the lease stays taken.

        The requests that are on their way arrive, unless `is_request_lost`.
        """
        self.is_killed, self._is_request_lost = True, is_request_lost
        self.stop.set()
        self.pause(False)

    def pause(self, is_paused=True):
        """Hold all requests on their way, as those of a process that is paused are, or let them go on."""
        with self._gate:
            self._is_paused = is_paused
            self._gate.notify_all()

    def join(self):
        self.thread.join(TIMEOUT_S)
        assert not self.thread.is_alive(), "the follower does not end"

    def _run(self):
        try:
            self.replicator.run()
        except BaseException as error:  # noqa: BLE001 - the test's thread raises it
            if not (self.is_killed and isinstance(error, Killed)):
                self.failure = error

    def _around(self, call, deliver):
        if self.is_killed:
            raise Killed
        if self._before:
            self._before(self, call)
        with self._gate:
            self._gate.wait_for(lambda: not self._is_paused)
            answer = None if self._is_request_lost else deliver()
        if self.is_killed:
            raise Killed
        return answer


class Move:
    """A table at one awkward service, and its copy at another. Leaving the `with` kills the followers that run.

    Attributes:
        table: The source's table.
        options: Those of the next follower.
        source_key: What signs for the next follower at the source, if not a fixed key.
        lives: The followers so far.
    """

    def __init__(self, seed=0, quirks=FRIENDLY, target_quirks=FRIENDLY, speed=SPEED, **table):
        self.clock = Clock(speed)
        self.source = AwkwardSource(seed, quirks, self.clock)
        self.target = AwkwardSource(seed + 1, target_quirks, self.clock, account="444455556666")
        self.table = self.source.create_table(NAME, **table)
        self.states = StateTable(self.target.endpoint())
        self.options = Options()
        self.source_key = None
        self.lives = []

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for life in self.lives:
            life.kill()
        for life in self.lives:
            life.join()

    def start(self, before=None, **options) -> Life:
        """Start a follower. `before` is called with it and the `Call`, in its thread, before each request."""
        self.options = replace(self.options, **options)
        self.lives.append(Life(self, self.options, before))
        self.lives[-1].thread.start()
        return self.lives[-1]

    def stop(self):
        """Stop the latest follower, as Ctrl-C does."""
        self.lives[-1].stop.set()
        self.lives[-1].join()
        self._raise_failure()

    def row(self):
        return self.states.read(NAME)

    def wait(self, condition, what):
        """Wait for a condition. Raises the latest follower's failure if that comes first."""

        def is_met():
            self._raise_failure()
            return condition()

        return wait_until(is_met, TIMEOUT_S, what, LOOK_S)

    def ask_to_drain(self):
        """Return a function that tells whether the follower has proved that all changes until now have arrived."""
        self.wait(self.row, "the follower has stored a state")
        token = self.states.ask_to_drain(NAME)
        return lambda: self.row().state.drained == token

    def drain(self):
        self.wait(self.ask_to_drain(), "the follower has drained")

    def catch_up(self, **options):
        """Run a follower until it has drained."""
        self.start(**options)
        self.drain()
        self.stop()

    def assert_equal(self):
        """Compare the tables by the services' own means, with no code of the commands."""
        ours, theirs = self.table.items(), self.target.tables[NAME].items()
        if ours != theirs:
            lacking = [item for item in ours if item not in theirs]
            wrong = [item for item in theirs if item not in ours]
            raise AssertionError(
                f"the tables differ: the target lacks {len(lacking)}, such as {lacking[:1]},"
                f" and wrongly has {len(wrong)}, such as {wrong[:1]}"
            )

    def _raise_failure(self):
        if self.lives[-1].failure:
            raise self.lives[-1].failure

"""The followers from the new side of a stage to its old side, with their watches, as one command runs them."""

import json
import threading
from dataclasses import replace

from cli.base.failures import CommandFailed
from cli.client.replicator_state import StateTable
from cli.copying.following.replicator import Replicator
from cli.copying.switching.stray_writes import StrayWrites
from tests.integration.moving.switching.stage import PATIENCE_S, REPLICATOR, Killed

WAY_BACK = replace(REPLICATOR, intervals=replace(REPLICATOR.intervals, lease_s=20, ready_lag_s=5))


def writes_items(call):
    return call.operation == "BatchWriteItem"


class WayBack:
    """Runs inside a `with` statement. `around` sees its requests, as `AwkwardSource.endpoint` describes.

    Attributes:
        failure: The messages of the followers that have failed.
        is_awake: While it is cleared, no request leaves, as if the process were paused.
        is_killed: Once it is true, no request leaves any more, as after `kill -9`.
    """

    def __init__(self, stage, around=lambda _call, deliver: deliver(), **options):
        self.failure, self._stage, self._stop = "", stage, threading.Event()
        self.is_awake, self.is_killed, self._around = threading.Event(), False, around
        self.is_awake.set()
        sides = [each.endpoint(self._stop, self._send) for each in (stage.new, stage.old)]
        options, gates, self._threads, self._bugs = replace(WAY_BACK, **options), [], [], []
        for names in zip(stage.names, stage.names, strict=True):
            watch = StrayWrites(*sides, names, options, gates)
            replicator = Replicator(*sides, names, options, lambda _: None, watch=watch)
            self._threads.append(threading.Thread(target=self._run, args=(replicator,)))

    def __enter__(self):
        for each in self._threads:
            each.start()
        return self

    def __exit__(self, *_):
        self._stop.set()
        self.is_awake.set()
        for each in self._threads:
            each.join()
        assert not self._bugs

    def _send(self, call, deliver):
        self.is_awake.wait()
        if self.is_killed:
            raise Killed
        return self._around(call, deliver)

    def _run(self, replicator):
        try:
            replicator.run()
        except CommandFailed as error:
            self.failure += str(error)
        except Killed:
            pass
        except Exception as error:  # noqa: BLE001 - the test's thread shows it
            self._bugs.append(error)

    def await_failure(self):
        """Wait until all followers have ended, and return why."""
        for each in self._threads:
            each.join(PATIENCE_S)
            assert not each.is_alive(), "the follower goes on"
        return self.failure

    def await_watched(self):
        """Wait until the stored positions have passed every record that the old streams have now."""
        states, now = StateTable(self._stage.old.endpoint()), self._stage.clock.now_s()

        def has_passed():
            assert not self.failure, self.failure
            return all(
                each.get("is_done") or each.get("current_at", 0) > now + 2
                for name in self._stage.names
                for each in json.loads(states.read_text(f"{name}:watch"))["shards"].values()
            )

        self._stage.wait_until(has_passed, "the old stream is watched up to now")

    def await_all(self):
        stage = self._stage
        stage.wait_until(lambda: self.failure or stage.has_all(stage.old), "all is back")
        assert not self.failure, self.failure

    def follow_writes(self):
        for _ in range(3):
            self._stage.application.write()
            self.await_all()
        self.await_watched()

"""One seed: processes that open the same engine in turn. Most of them are killed."""

import faulthandler
import json
import logging
import os
import random
import signal
import sys
import traceback
from pathlib import Path
from typing import NoReturn

from tests.simulation.blobs.loop import SimulatedLoop
from tests.simulation.campaigns.effects import REACHED, took_effect
from tests.simulation.engine.disk import cut_power
from tests.simulation.engine.model import History
from tests.simulation.engine.mutations import REWRITES
from tests.simulation.engine.thresholds import drawn, drawn_labels
from tests.simulation.engine.workload import Life, ciphers
from tests.simulation.options import Violation
from tests.simulation.patching import rewritten
from tests.support import own_time, thresholds

LIVES = 6
LIFE_S_MAX = 120
"""A process that computes or sleeps for longer hangs. Its waits for a core do not count."""


def main() -> None:
    """Run the seed that `play` has asked for, and print what it has reached, its trace and its failure."""
    seed, directory, bug = sys.argv[1:]
    if bug:
        setattr(*rewritten(*REWRITES[bug][1:]))
    logging.disable()
    rng, history, path = random.Random(int(seed)), History(), Path(directory)
    shared = drawn_labels(rng)
    for number, cipher in enumerate(ciphers(rng, LIVES), 1):
        values = drawn(rng) | shared
        cipher.allows_plain_keys = not history.has_hidden
        history.trace.append(f"life {number}: {values}")
        is_killed = number < LIVES and rng.random() < 0.9
        with thresholds.applied(values):
            code = _fork(Life(rng.random(), path, history, cipher, is_killed=is_killed), history)
        if -code not in ((signal.SIGKILL, signal.SIGALRM) if is_killed else (0,)):
            history.failure = history.failure or ("died", f"exit code {code}")
        if history.failure:
            break
        if -code == signal.SIGALRM:
            took_effect("the engine is killed while it opens, flushes or compacts")
        if number < LIVES and rng.random() < 0.6:
            cut_power(path, history, random.Random(rng.random()))
    print(json.dumps([REACHED + history.reached, history.trace, history.failure]))


def _fork(life: Life, history: History) -> int:
    """Run a life in a child, follow what it adds to the history, and return its exit code."""
    reading, writing = os.pipe()
    if not (child := os.fork()):
        history.pipe = writing
        _live(life, history)
    os.close(writing)

    def abort(reason: str) -> None:
        history.failure = "hangs", reason
        os.kill(child, signal.SIGABRT)

    end_limit = own_time.limit(
        LIFE_S_MAX, abort
    )  # here, because the child's alarm is what kills it
    history.follow(reading)
    end_limit()
    return os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])


def _live(life: Life, history: History) -> NoReturn:
    def fail(error: BaseException) -> NoReturn:
        history.record("note", "".join(traceback.format_exception(error, limit=-6)))
        found = str(error) if isinstance(error, Violation) else f"{type(error).__name__}: {error}"
        history.record("fail", *found.split(": ", 1))
        os._exit(1)

    faulthandler.enable()  # shows where it hangs, when it is aborted
    REACHED.clear()
    loop = SimulatedLoop(life.chance("threads"))
    loop.set_exception_handler(lambda _, context: fail(context["exception"]))
    try:
        loop.run_until_complete(life.run())
    except Exception as error:  # noqa: BLE001 - whatever a run raises is a finding
        fail(error)
    history.record("count", REACHED)
    os._exit(0)

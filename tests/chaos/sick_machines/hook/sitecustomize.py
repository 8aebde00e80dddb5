"""Python imports this at its start. It lets `../__init__.py` set a server's clock, and delay its syncs.

The folder `CHAOS_MACHINES` has a JSON file for each sick process, by its name. A sync that is delayed leaves a
file beside it. The syncs that LevelDB makes in C are not delayed.
"""

import json
import os
import sys
import threading
import time
from pathlib import Path

POLL_S = 0.1


class Machine:
    def __init__(self, name):
        self._file = Path(os.environ["CHAOS_MACHINES"], name)
        self._load()
        threading.Thread(target=self._follow, daemon=True).start()

    def _load(self):
        try:
            self._faults = json.loads(self._file.read_text())
        except FileNotFoundError:
            self._faults = {}

    def _follow(self):
        while True:
            time.sleep(POLL_S)
            self._load()

    def time(self):
        return time.time() + self._faults.get("clock_s", 0)

    def delayed(self, sync):
        def delayed_sync(descriptor):
            began = time.monotonic()
            while time.monotonic() - began < self._faults.get("sync_s", 0):
                self._file.with_suffix(".delayed").touch()
                time.sleep(0.02)
            sync(descriptor)

        return delayed_sync


def install(machine):
    true_time = time.time

    def clock(_):
        # Only `main.py` hands out the wall clock. gRPC needs the true time, since it computes deadlines from it.
        is_main = sys._getframe(1).f_globals.get("__name__", "").endswith(".main")
        return machine.time if is_main else true_time

    time.__class__ = type("module", (type(time),), {"time": property(clock)})
    os.fsync, os.fdatasync = machine.delayed(os.fsync), machine.delayed(os.fdatasync)


if "--name" in sys.orig_argv:
    install(Machine(sys.orig_argv[sys.orig_argv.index("--name") + 1]))

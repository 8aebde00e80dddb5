"""Python imports this at its start. It serves `../samples.py`.

`SAMPLE_CLOCK_S` moves the clock of Quorate's code. With `SAMPLE_KILLS`, a process is killed and started again after
each write of a migration, unless the file of that name says that it was killed there before. A node's
loop is cut only at its first `_TURNS_MAX` turns.
"""

import inspect
import math
import os
import sys
import time
import zlib
from functools import wraps
from importlib.machinery import SourceFileLoader
from pathlib import Path

_OURS = {"admin", "cli", "router", "storagenode"}
_TURNS_MAX = 3
_WRITES = {
    "runtime.durable": ("write_file", "remove"),
    "storagenode.encryption.engine": ("EncryptingEngine.write",),
    "runtime.cluster.catalog": ("CatalogClient.write",),
    "runtime.triggers.store": ("TriggerStore.put", "TriggerStore.clear"),
}
_lead_s, _true_time = float(os.environ.get("SAMPLE_CLOCK_S", "0")), time.time
_execute = SourceFileLoader.exec_module


def _moved_time():
    return _true_time() + _lead_s


def _module_of(frame):
    return frame.f_globals.get("__name__", "")


def _clock(_):
    # gRPC needs the true time, since it computes deadlines from it.
    return _moved_time if _module_of(sys._getframe(1)).partition(".")[0] in _OURS else _true_time


def _kill_once(module, line_number, arguments, times_max=math.inf):
    file = Path(os.environ["SAMPLE_KILLS"])
    written = repr([each for each in arguments if " object at " not in repr(each)])
    place = f"{module} {line_number} {os.getpid()} "
    line, before = f"{place}{zlib.crc32(written.encode()):08x}\n", file.read_text()
    if line not in before and before.count(place) < times_max:
        with file.open("a") as kills:
            kills.write(line)
        # As after kill -9, nothing is flushed or closed in order. The process keeps its id.
        os.execv(sys.executable, [sys.executable, *sys.orig_argv[1:]])


def _killing(write):
    @wraps(write)
    def blocking(*arguments, **more):
        result, frame = write(*arguments, **more), sys._getframe(1)
        while frame and not _module_of(frame).startswith("storagenode.migrations."):
            frame = frame.f_back
        if frame:
            _kill_once(_module_of(frame), frame.f_lineno, arguments, _TURNS_MAX)
        return result

    @wraps(write)
    async def awaited(*arguments, **more):
        # Only the caller counts, because the migration also wraps the handlers of ordinary jobs.
        caller, line_number = _module_of(sys._getframe(1)), sys._getframe(1).f_lineno
        result = await write(*arguments, **more)
        if caller.endswith(".migrations"):
            _kill_once(caller, line_number, arguments)
        return result

    return awaited if inspect.iscoroutinefunction(write) else blocking


def _execute_and_wrap(loader, module):
    _execute(loader, module)
    for path in _WRITES.get(module.__name__, ()):
        class_name, _, name = path.rpartition(".")
        owner = getattr(module, class_name) if class_name else module
        setattr(owner, name, _killing(getattr(owner, name)))


time.__class__ = type("module", (type(time),), {"time": property(_clock)})
if "SAMPLE_KILLS" in os.environ:
    SourceFileLoader.exec_module = _execute_and_wrap

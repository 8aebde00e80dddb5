"""Writes down the main thread's stack at each signal of recorder.c, which comes every millisecond of a turn.

Python runs the handler when native code returns, so the CPU time since the last sample belongs to this stack.
"""

import atexit
import gc
import os
import signal
import time

_FILE = os.open(
    f"{os.environ['RECORDED_TURNS']}/{os.getpid()}.stacks", os.O_WRONLY | os.O_CREAT | os.O_APPEND
)
_FRAMES_MAX = 12


def _sample(_number, frame):
    names = []
    while frame and len(names) < _FRAMES_MAX:
        code = frame.f_code
        if code is _sample.__code__:  # the thread was descheduled in this handler
            return
        file = code.co_filename.rpartition("/")[2].replace(" ", "_")
        if file == "runners.py":  # asyncio's; the frames outside it are always the same
            break
        names.append(f"{file}:{frame.f_lineno}:{code.co_name}")
        frame = frame.f_back
    os.write(
        _FILE, f"{time.monotonic()} {time.thread_time()} {' '.join(names) or 'uvloop'}\n".encode()
    )


def garbage_collection(_phase, _figures):
    """Is the first Python code after a collection, so that the collection appears in stacks under this name."""


gc.callbacks.append(garbage_collection)
signal.signal(signal.SIGALRM, _sample)
signal.siginterrupt(signal.SIGALRM, False)
# The last turn never ends, and Python restores the default action, which kills, before it exits.
atexit.register(signal.signal, signal.SIGALRM, signal.SIG_IGN)

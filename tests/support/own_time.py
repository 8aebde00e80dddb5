"""Limits on the time that a test itself takes, which a busy machine cannot use up.

Work hangs if it computes for too long, or if it sleeps for too long: a deadlock uses no CPU. Time in which it waits
for a core or a disk counts as neither. Both are read from Linux's /proc; elsewhere the limit is one of real time.
"""

import os
import signal
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path

LOOK_S = 5.0
_SCHEDULED = Path("/proc/thread-self/schedstat")


def _fields(stat: Path) -> list[str]:
    """Return the fields of a process or a thread from its state on, or none if it has ended."""
    with suppress(OSError):
        return stat.read_text(errors="replace").rpartition(")")[2].split()
    return []


def is_another_thread_busy(process: int) -> bool:
    """Whether a thread of a process, other than the caller, runs or waits for a core or a disk."""
    own, folder = str(threading.get_native_id()), Path(f"/proc/{process}/task")
    with suppress(OSError):
        others = (each for each in os.listdir(folder) if each != own)
        return any(_fields(folder / each / "stat")[:1] in (["R"], ["D"]) for each in others)
    return False


def _family() -> Iterator[tuple[int, float]]:
    """Yield this process and its descendants, each with its CPU seconds and those of its ended children."""
    found = {int(each.parent.name): _fields(each) for each in Path("/proc").glob("[0-9]*/stat")}
    family = [os.getpid()]
    for process in family:
        family += (child for child, fields in found.items() if fields[1:2] == [str(process)])
        yield process, sum(map(int, found[process][11:15])) / os.sysconf("SC_CLK_TCK")


def _awake_s() -> float:
    """Return how long this thread has run or waited for a core. Its state tells nothing: it is running now."""
    return sum(map(int, _SCHEDULED.read_text().split()[:2])) / 1e9


class _Account:
    """The time that has been used since the first look. Most tests end before that, and so read nothing."""

    def __init__(self) -> None:
        self.computed_s = self.slept_s = 0.0
        self._cpu_s: float | None = None
        self._awake_s = 0.0

    def look(self, passed_s: float) -> None:
        if not _SCHEDULED.exists():
            self.slept_s += passed_s
            return
        began_s, awake_s, family = time.thread_time(), _awake_s(), dict(_family())
        if self._cpu_s is not None:
            self.computed_s += sum(family.values()) - self._cpu_s
            if not any(map(is_another_thread_busy, family)):
                self.slept_s += max(passed_s - (awake_s - self._awake_s), 0)
        self._cpu_s, self._awake_s = sum(family.values()), _awake_s()
        self.computed_s -= time.thread_time() - began_s


def limit(seconds: float, fail: Callable[[str], object]) -> Callable[[], None]:
    """Call `fail` with the reason once this process and its descendants have computed, or slept, for so long.

    It takes SIGALRM, so only the main thread may call it. Returns the function that ends the limit.
    """
    look_s, account = min(LOOK_S, seconds / 10), _Account()

    def look(*_: object) -> None:
        account.look(look_s)
        if account.computed_s >= seconds:
            fail(f"it has computed for {seconds:g} s")
        elif account.slept_s >= seconds:
            fail(f"it has slept for {seconds:g} s")
        else:
            signal.setitimer(signal.ITIMER_REAL, look_s)

    def end() -> None:
        signal.signal(
            signal.SIGALRM, signal.SIG_IGN
        )  # a look that is due would set the timer again
        signal.setitimer(signal.ITIMER_REAL, 0)
        signal.signal(signal.SIGALRM, signal.SIG_DFL)

    signal.signal(signal.SIGALRM, look)
    signal.setitimer(signal.ITIMER_REAL, look_s)
    return end

"""Limits the CPU of processes, so that a generator on the same machine can outrun them.

Each process gets a control group below the one in which the benchmark runs. Where that is not permitted, a further
process stops and continues them with signals.
"""

import multiprocessing
import os
import signal
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any

from tests.bench.frame import cpu_seconds
from tests.cluster.harness import signal_pid

PERIOD_US = 20_000
"""A fifth of the kernel's default, so that a process seems slow and not paused."""
SIGNAL_INTERVAL_S = 0.004
_PROCESSES = multiprocessing.get_context("spawn")


def _own_group() -> Path:
    rows = [line.split(":", 2) for line in Path("/proc/self/cgroup").read_text().splitlines()]
    paths = {name: path for _, names, path in rows for name in names.split(",")}
    if "cpu" in paths:
        return Path(f"/sys/fs/cgroup/cpu{paths['cpu']}")
    return Path(f"/sys/fs/cgroup{paths.get('', '')}")


@contextmanager
def _in_group(pid: int, cores: float) -> Iterator[None]:
    group = _own_group() / f"quorate-bench-{pid}"
    quota = round(cores * PERIOD_US)
    if not (group.parent / "cgroup.procs").exists():
        raise FileNotFoundError(group.parent)
    group.mkdir()
    try:
        if (group / "cpu.max").exists():
            (group / "cpu.max").write_text(f"{quota} {PERIOD_US}")
        else:
            (group / "cpu.cfs_period_us").write_text(str(PERIOD_US))
            (group / "cpu.cfs_quota_us").write_text(str(quota))
        (group / "cgroup.procs").write_text(str(pid))
        yield
    finally:
        for member in (group / "cgroup.procs").read_text().split():
            with suppress(ProcessLookupError):
                (group.parent / "cgroup.procs").write_text(member)
        group.rmdir()


def _ration(pids: list[int], cores: float, paused: Any, started: Any) -> None:
    """Keep each process stopped while it has used more than its share. Ends with the parent."""
    parent, last = os.getppid(), time.monotonic()
    allowed = [cpu_seconds([pid]) for pid in pids]
    started.set()
    while os.getppid() == parent:
        time.sleep(SIGNAL_INTERVAL_S)
        passed = time.monotonic() - last
        last += passed
        for place, pid in enumerate(pids):
            used = cpu_seconds([pid])
            allowed[place] = min(allowed[place] + passed * cores, used + cores * PERIOD_US / 1e6)
            must_wait = paused[place] or used > allowed[place]
            signal_pid(pid, signal.SIGSTOP if must_wait else signal.SIGCONT)
    for pid in pids:
        signal_pid(pid, signal.SIGCONT)


class CpuLimit:
    """A limit of `cores` for each of some processes. With 0, there is none."""

    def __init__(self, pids: list[int], cores: float, by_signals: bool = False) -> None:
        self.cores = cores
        self._pids = pids
        self._by_signals = by_signals
        self._paused = _PROCESSES.RawArray("b", len(pids))

    @contextmanager
    def applied(self) -> Iterator[str]:
        """Hold the processes to the limit, and yield its description."""
        with ExitStack() as stack:
            if not self.cores:
                yield "no CPU limit"
            elif not self._by_signals and self._enter_groups(stack):
                yield f"{self.cores} cores each, by control groups"
            else:
                started = _PROCESSES.Event()
                arguments = (self._pids, self.cores, self._paused, started)
                rationing = _PROCESSES.Process(target=_ration, args=arguments)
                rationing.start()
                stack.callback(self.set_paused, self._pids, False)
                stack.callback(rationing.join)
                stack.callback(rationing.kill)
                assert started.wait(60), "the process that limits the CPU did not start"
                yield f"{self.cores} cores each, by signals"

    def _enter_groups(self, stack: ExitStack) -> bool:
        try:
            for pid in self._pids:
                stack.enter_context(_in_group(pid, self.cores))
        except OSError:
            stack.close()
            return False
        return True

    def set_paused(self, pids: list[int], is_paused: bool) -> None:
        """Stop some of the processes altogether, or let them go on."""
        for pid in pids:
            self._paused[self._pids.index(pid)] = is_paused
            signal_pid(pid, signal.SIGSTOP if is_paused else signal.SIGCONT)

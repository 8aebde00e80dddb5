"""The limits of `tests/support/own_time.py` end work that hangs, and count no wait for a core."""

import asyncio
import os
import subprocess
import sys
import time

import pytest

from tests.cluster.harness import ROOT
from tests.support import stalls

LIMITED = """
import os, signal, subprocess, sys, threading, time
from tests.support import own_time

def spin():
    parent = os.getppid()
    while os.getppid() == parent:
        pass
    os._exit(0)

own_time.limit(0.3, lambda reason: (print(reason, flush=True), os._exit(0)))
"""


@pytest.mark.parametrize(
    ("work", "reason"),
    [
        ("spin()", "computed"),
        ("os.wait() if os.fork() else spin()", "computed"),
        ("threading.Event().wait()", "slept"),
        ("while True: time.sleep(0.01)", "slept"),
    ],
)
def test_work_that_hangs_is_ended(work, reason):
    said = subprocess.check_output([sys.executable, "-c", LIMITED + work], cwd=ROOT, text=True)
    assert said == f"it has {reason} for 0.3 s\n"


def test_a_loops_time_stands_while_its_thread_waits_for_a_core(monkeypatch):
    monkeypatch.setattr(stalls, "is_another_thread_busy", lambda process: process == os.getpid())
    monkeypatch.setattr(time, "process_time", lambda: 0.0)
    stalls.without_stalls(asyncio.wait_for(asyncio.to_thread(time.sleep, 0.2), 0.01))


def test_a_loops_time_passes_while_nothing_runs():
    with pytest.raises(TimeoutError):
        stalls.without_stalls(asyncio.wait_for(asyncio.Event().wait(), 0.01))

"""Memory that a burst has left free inside the heap goes back to the system."""

import subprocess
import sys

from tests.cluster.harness import ROOT

BURST = """
import time
from pathlib import Path
from runtime import system

def resident_mb():
    return int(Path("/proc/self/status").read_text().partition("RssAnon:")[2].split()[0]) / 1000

system.give_back_freed_memory()
before = resident_mb()
burst = [bytes([1]) * 4000 for _ in range(25_000)]
cached = burst[99::100]
del burst
assert resident_mb() > before + 90, "the blocks that stay pin the heap"
system.keep_heap_trimmed(0.01)
while resident_mb() > before + 10:
    time.sleep(0.01)
"""


def test_a_few_blocks_that_outlive_a_burst_do_not_keep_the_process_large():
    subprocess.run([sys.executable, "-c", BURST], cwd=ROOT, check=True, timeout=60)

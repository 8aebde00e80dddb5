"""The benchmark of latency: the recorder sees what a turn computes, and only a running job's requests count."""

import math
import subprocess
import sys
import time
from collections import Counter
from contextlib import contextmanager
from functools import partial
from itertools import repeat
from types import SimpleNamespace

import pytest

from tests.bench.capacity.load import Result
from tests.bench.features.meters import ALL
from tests.bench.latency import report
from tests.bench.latency.__main__ import Session
from tests.bench.latency.clients import GET, PUT, Sample, sample_of
from tests.bench.latency.rounds import Round, Watch
from tests.bench.latency.turns import LONG_S, Loop, Span, Turn, recording
from tests.cluster.harness import ROOT

SERVER = """
import asyncio, os, time, uvloop

def compute():
    until = time.thread_time() + 0.1
    while time.thread_time() < until:
        pass

async def main():
    await asyncio.sleep(0.03)
    began = time.monotonic()
    await asyncio.sleep(0.03)
    for work in (compute, lambda: time.sleep(0.1)):
        work()
        for _ in range(50):
            await asyncio.sleep(0)
    await asyncio.to_thread(compute)
    await asyncio.sleep(0.03)
    await asyncio.sleep(0.03)
    print(os.getpid(), began, time.monotonic())
    await asyncio.sleep(0.03)
    await asyncio.sleep(0.03)
    compute()
    await asyncio.sleep(0.03)

uvloop.run(main())
"""


@pytest.mark.needs("cc")
@pytest.mark.parametrize("has_stacks", [False, True])
def test_a_turn_has_the_cpu_time_of_the_loop_and_not_its_waits_or_other_threads(has_stacks):
    with recording(has_stacks=has_stacks) as recorder:
        pid, began, ended = subprocess.check_output([sys.executable, "-c", SERVER]).split()
        loop = recorder.loop_of(int(pid), [Span(float(began), float(ended))])
    assert loop.count >= 100
    (computing,) = (each for each in loop.turns if each.cpu_s > 0.09)
    assert any(each.span.seconds >= 0.1 for each in loop.turns if each is not computing)
    if has_stacks:
        ((stack, _),) = computing.stacks.most_common(1)
        assert [each.rpartition(":")[2] for each in stack.split()[:2]] == ["compute", "main"]
    else:
        assert not computing.stacks


@pytest.mark.needs("cc")
@pytest.mark.timeout(600)
def test_a_job_gets_its_line_below_the_quiet_one():
    flags = ["--rows=^(quiet|restore)$", "--rounds=1", "--seconds=0.3", "--items=400"]
    command = [sys.executable, "-m", "tests.bench", "latency", *flags]
    output = subprocess.check_output(command, cwd=ROOT, text=True)
    heading, _, *lines = (each.strip("| ").split(" | ") for each in output.strip().splitlines())
    quiet, restore = (dict(zip(heading, each, strict=True)) for each in lines)
    assert (quiet["Beside"], restore["Beside"]) == ("quiet", "restore")
    assert restore["Get p99, ms"].endswith("×)")
    assert int(restore["All turns"].replace(",", "")) > 0


def test_only_requests_count_that_were_due_while_the_job_was_seen_to_run():
    sent = []

    def arrive(kind):
        time.sleep(0.001)
        sent.append(Sample(kind, time.monotonic(), 0, 1))
        time.sleep(0.001)

    @contextmanager
    def load():
        arrive("before")
        yield sent
        arrive("after")

    watch = Watch(SimpleNamespace(read_cpu=lambda: {ALL: 0}), SimpleNamespace(load=load))
    with watch.turn(1):
        arrive("waiting")
        watch.has_not_begun()
        arrive("running")
    assert [each.kind for each in watch.round.samples] == ["running"]


def test_a_failed_request_is_infinitely_slow_and_a_wrong_answer_ends_the_row():
    assert sample_of(GET, Result(0, 0, 0.5, b"item"), b"item").latency_s == 0.5
    assert sample_of(GET, Result(0, 0, 0.5, b""), b"item").latency_s == math.inf
    with pytest.raises(AssertionError, match="answered wrongly"):
        sample_of(GET, Result(0, 0, 0.5, b"{}"), b"item")


def round_with(tail_s):
    latencies = [0.001] * 98 + [tail_s] * 2
    samples = [Sample(kind, 0, 0.0002, each) for kind in (GET, PUT) for each in latencies]
    return Round([Span(0, 2)], samples)


def test_a_machine_that_slows_down_leaves_the_ratios_as_they_are():
    session = Session(SimpleNamespace(rounds=3, stacks=0))
    recorder = SimpleNamespace(loop_of=lambda *_: Loop(0, []))
    for row, quiet_s in (("quiet", 0.002), ("restore", 0.002), ("import", 0.008)):
        bench = SimpleNamespace(
            quiet=partial(repeat, round_with(quiet_s)),
            beside=lambda _, job_s=3 * quiet_s: repeat(round_with(job_s)),
            loops={"router": 1},
        )
        (line,) = session.latency(recorder, row, [bench])
        assert line.count("(3.0×)") == (0 if row == "quiet" else 2)


def test_a_line_has_the_median_round_and_the_turns_of_all():
    quiet = report.latencies_of([round_with(0.002)])
    rounds = [round_with(each) for each in (0.004, math.inf, 0.006)]
    node = Loop(70, [Turn(Span(0, 1), each, Counter()) for each in (LONG_S, LONG_S + 0.001)])
    cells = report.latency_line("job", rounds, quiet, {"node": node, "router": Loop(30, [])})
    assert dict(zip(report.LATENCY_HEADING, cells, strict=True)) == {
        "Beside": "job",
        "Get p50, ms": "1.0 (1.0×)",
        "Get p99, ms": "6.0 (3.0×)",
        "Put p50, ms": "1.0 (1.0×)",
        "Put p99, ms": "6.0 (3.0×)",
        "Longest turn of each node; router, ms": "6.0; 0.0",
        "Turns over 5 ms": "1; 0",
        "All turns": "100",
        "Job, s": "2.00",
        "Requests in a round": "200",
        "Failed": 4,
        "Generator late, p99, ms": "0.2",
    }

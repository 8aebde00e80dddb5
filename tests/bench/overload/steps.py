"""Puts loads on a cluster one after the other, and prints a row for each."""

import argparse
import asyncio
import itertools
import math
import os
import sys
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager

from tests.bench.frame import cpu_seconds
from tests.bench.overload import indexes
from tests.bench.overload.bystander import GAUGES, Bystander, Seen
from tests.bench.overload.clients import CLIENTS, PROMPT_S, Clients
from tests.bench.overload.cluster import LoadedCluster

CAPACITY_WORKERS = 32
SUSTAINING_WORKERS = 64
WARM_UP_S = 1
DOWN_LOAD = 0.5
STALL_LOAD = 0.7
STALL_S = 3
WELL_SHARE = 0.95
WELL_S = 2
"""A cluster is well from the moment at which `WELL_SHARE` of the arrivals of so many seconds are prompt."""
CHECKED_ACKNOWLEDGED = 100
LATE_S = 0.25
"""A row says if the generator was later than this: its own delay may then have caused timeouts."""
HEADING = (
    f"  {'':17} offered success    ok/s  p50 s  p99 s failed tries/s refused connects"
    " | quiet failed  p99 s | CPU router node load"
)


def quantile(values: list[float], share: float) -> float:
    """Return the value below which that share lies, or NaN if there are none."""
    return sorted(values)[int(len(values) * share)] if values else math.nan


def well_after(prompt: list[float], since: float, until: float, rate: float) -> float | None:
    """Return the seconds from `since` until the cluster was well, judged by the arrivals before `until`.

    `prompt` has the arrival times of prompt calls. They are compared with the calls that were due, so a call
    that was never made, or never ended, counts against the cluster.
    """
    halves = Counter(math.floor((arrival - since) * 2) for arrival in prompt)
    needed = max(1, math.floor(WELL_SHARE * rate * WELL_S))
    for first in range(math.floor((until - since - WELL_S) * 2) + 1):
        if sum(halves[first + each] for each in range(WELL_S * 2)) >= needed:
            return first / 2
    return None


def _listed(counts: Counter[str], prefix: str = "") -> list[str]:
    return [f"{prefix}{name} {count}" for name, count in counts.items() if name != "ok"]


class Steps:
    """The measurements on one cluster. Calls that one step leaves under way go on in the next."""

    def __init__(
        self, cluster: LoadedCluster, bystander: Bystander, options: argparse.Namespace
    ) -> None:
        self.clients = Clients(cluster.endpoint, CLIENTS["patient"], options.calls_max)
        self._cluster = cluster
        self._bystander = bystander
        self._options = options
        self._capacity = math.nan
        self._seen: list[Seen] = []
        self._is_stalled = False
        self._upsets = cluster.upsets()
        self._upsets_by_stalls: Counter[str] = Counter()
        self._cpu = self._cpu_seconds()

    async def measure_capacity(self, count: int, seconds: float) -> None:
        """Take the rate of patient workers as the capacity, once their connections are open and caches are warm."""
        await self._work(count, WARM_UP_S)
        self._next_period()
        await self._work(count, seconds)
        tally = self.clients.tally
        if not tally.successes:
            sys.exit(f"no call succeeded, so the capacity is unknown: {tally.attempts}")
        self._capacity = len(tally.successes) / (time.monotonic() - tally.since)
        self._row(f"{count} workers")

    async def crowd(self, count: int, seconds: float) -> None:
        """Let patient workers call for a time. Calls that are unfinished then do not count."""
        self.clients.add_workers(self._cluster.requests, count)
        await self._sleep(label := f"{count} workers", seconds)
        self._row(label)
        await self.clients.leave()

    async def _work(self, count: int, seconds: float) -> None:
        end = time.monotonic() + seconds
        requests = itertools.takewhile(lambda _: time.monotonic() < end, self._cluster.requests)
        self.clients.add_workers(requests, count)
        await asyncio.wait(self.clients.calls, timeout=seconds + self._options.well_seconds)

    async def use(self, kind: str) -> None:
        """Replace the clients with new ones of a kind, unless they are of that kind."""
        if self.clients.patience != CLIENTS[kind]:
            await self.clients.leave()
            await self._work(CAPACITY_WORKERS, WARM_UP_S)
            self.clients.patience = CLIENTS[kind]
            self._next_period()

    async def load(self, label: str, multiple: float) -> None:
        """Offer a multiple of the capacity."""
        with self._arriving(multiple):
            await self._sleep(label, self._options.seconds)
        self._row(label)

    async def down(self, label: str) -> bool:
        """Offer a light load until the cluster is well. Return whether it got well."""
        with self._arriving(DOWN_LOAD):
            return await self._until_well(label, DOWN_LOAD)

    async def stall(self, label: str) -> bool:
        """Pause all storage nodes under a moderate load, and go on until the cluster is well. Return if it is."""
        cluster = self._cluster
        with self._arriving(STALL_LOAD):
            before, _ = await asyncio.gather(
                asyncio.to_thread(cluster.upsets), asyncio.sleep(WARM_UP_S)
            )
            self._next_period()
            self._is_stalled = True
            cluster.limit.set_paused(cluster.nodes, True)
            used = cpu_seconds(cluster.nodes)
            await asyncio.sleep(STALL_S)
            assert cpu_seconds(cluster.nodes) - used < 0.1, "the storage nodes did not stall"
            cluster.limit.set_paused(cluster.nodes, False)
            is_well = await self._until_well(label, STALL_LOAD)
        self._upsets_by_stalls.update(await asyncio.to_thread(cluster.upsets))
        self._upsets_by_stalls.subtract(before)
        self._next_period()
        self._is_stalled = not is_well
        return is_well

    async def memory(self, label: str) -> None:
        """Offer five times the capacity for long, and print each process's resident memory ten times."""
        seconds = self._options.minutes * 6
        with self._arriving(5):
            for line in range(1, 11):
                await asyncio.sleep(seconds)
                sizes = (f"{name} {mb:.0f}" for name, mb in self._cluster.resident_mb().items())
                self._row(label, f"MB after {line * seconds:.0f} s: {', '.join(sizes)}")

    async def sustain(self, label: str) -> None:
        """Let workers call for long, with a row for each minute. Print the last one's rate over the second's."""
        period_s, rates = self._options.every or 60, []
        self.clients.add_workers(self._cluster.requests, SUSTAINING_WORKERS)
        for number in range(1, max(2, round(self._options.minutes * 60 / period_s)) + 1):
            await asyncio.sleep(period_s)
            rates.append(self._row(f"{label} {number}"))
        await self.clients.leave()
        print(f"  last ÷ second: {rates[-1] / rates[1]:.2f}", flush=True)

    async def _sleep(self, label: str, seconds: float) -> None:
        every = self._options.every or seconds
        while seconds > every:
            await asyncio.sleep(every)
            self._row(label)
            seconds -= every
        await asyncio.sleep(seconds)

    @contextmanager
    def _arriving(self, multiple: float) -> Iterator[None]:
        rate = multiple * self._capacity
        task = asyncio.create_task(self.clients.arrive(self._cluster.requests, rate))
        try:
            yield
        finally:
            task.cancel()

    async def _until_well(self, label: str, multiple: float) -> bool:
        since, longest = time.monotonic(), self._options.well_seconds
        while time.monotonic() < since + longest + WELL_S + PROMPT_S:
            await asyncio.sleep(0.5)
            rate = multiple * self._capacity
            after = well_after(self.clients.prompt, since, time.monotonic(), rate)
            if after is not None:
                self._row(label, f"well after {after:.1f} s")
                return True
        self._row(label, f"NOT WELL in {longest:g} s")
        return False

    def _cpu_seconds(self) -> dict[int, float]:
        pids = (*self._cluster.routers, *self._cluster.nodes, os.getpid())
        return {pid: cpu_seconds([pid]) for pid in pids}

    def _next_period(self, is_last: bool = False) -> Seen:
        self.clients.next_period()
        self._cpu = self._cpu_seconds()
        seen = self._bystander.next_period(is_last)
        if not self._is_stalled:
            self._seen.append(seen)
        return seen

    def _row(self, label: str, *remarks: str) -> float:
        """End a period, print its row, and return its successes per second."""
        tally, before = self.clients.tally, self._cpu
        seconds = time.monotonic() - tally.since
        seen = self._next_period()
        router, node, load = (
            max(self._cpu[pid] - before[pid] for pid in pids) / seconds
            for pids in (self._cluster.routers, self._cluster.nodes, [os.getpid()])
        )
        rate, tries = len(tally.successes) / seconds, tally.attempts.total() / seconds
        refused = tally.attempts.pop("refused", 0) + tally.attempts["unprocessed"]
        quiet = seen.quiet.successes + seen.quiet.failures
        notes = [*remarks, *_listed(tally.attempts), *_listed(seen.quiet.attempts, "quiet: ")]
        notes += _listed(Counter(filter(None, seen.probes)), "not ready: ")
        if backlog := max((n for name, n in seen.gauges if name == "index backlog"), default=0):
            notes.append(f"index backlog {backlog:.0f}")
        if tally.late_s > LATE_S:
            notes.append(f"GENERATOR LATE by {tally.late_s:.1f} s")
        print(
            f"  {label:17} {tally.begun / seconds / self._capacity:7.2f} {rate / self._capacity:7.2f}"
            f" {rate:7.1f} {quantile(tally.successes, 0.5):6.2f} {quantile(tally.successes, 0.99):6.2f}"
            f" {len(tally.failures):6} {tries:7.0f} {refused:7} {tally.connects:8}"
            f" | {f'{len(seen.quiet.failures)}/{len(quiet)}':>12} {quantile(quiet, 0.99):6.2f}"
            f" | {router:10.2f} {node:4.2f} {load:4.2f}  {'; '.join(notes)}".rstrip(),
            flush=True,
        )
        if (cores := self._cluster.limit.cores) and max(
            router, node
        ) > 1.1 * cores + 0.05 / seconds:
            sys.exit(f"the limit of {cores} cores did not hold")
        return rate

    def conclude(self) -> None:
        """Print what the load did to the rest of the cluster. Exit if a write is not as its answer said."""
        self._next_period(is_last=True)
        failed = [took for seen in self._seen for took in seen.quiet.failures]
        quiet = [took for seen in self._seen for took in seen.quiet.successes] + failed
        probes = [not complaint for seen in self._seen for complaint in seen.probes]
        upsets = self._cluster.upsets()
        upsets.subtract(self._upsets + self._upsets_by_stalls)
        notes = [
            f"quiet calls failed {len(failed)}/{len(quiet)}, p99 {quantile(quiet, 0.99):.2f} s",
            f"probes failed {probes.count(False)}/{len(probes)}",
            *_listed(upsets),
        ]
        for gauge in GAUGES:
            values = [n for seen in self._seen for name, n in seen.gauges if name == gauge]
            if values:
                notes.append(f"greatest {gauge} {max(values):.0f}")
        print(f"  outside stalls: {'; '.join(notes)}", flush=True)
        if self._upsets_by_stalls:
            print(f"  in stalls: {'; '.join(_listed(self._upsets_by_stalls))}", flush=True)
        if self.clients.acknowledged:
            self._check_writes()

    async def check_indexes(self) -> None:
        """Exit unless each index comes to hold exactly the items of its table."""
        for table in self._cluster.indexed_tables:
            items, wrong = await indexes.compare(self._cluster.endpoint, table)
            print(f"  indexes of {table}: {wrong} differences from its {items} items", flush=True)
            if wrong or not items:
                sys.exit("the indexes do not hold what was written")

    def _check_writes(self) -> None:
        refused = self.clients.refused
        # Finding these shows that the same reads would find a refused write.
        acknowledged = list(self.clients.acknowledged)[-CHECKED_ACKNOWLEDGED:]
        kept, wrong = map(self._cluster.count_present, (acknowledged, refused))
        print(
            f"  present: {wrong}/{len(refused)} refused writes, {kept}/{len(acknowledged)} acknowledged",
            flush=True,
        )
        if wrong or kept != len(acknowledged):
            sys.exit("a refused write was done, or an acknowledged one is missing")

"""Reads that seem to wait for the disk at random, and whose threads end late and out of order."""

import random
from collections.abc import Callable

from storagenode.engines.cold_reads.threads import Lane
from tests.simulation.campaigns.effects import took_effect
from tests.simulation.clusters.world import Process

FIRST_SEED = 200
"""Directed scenes have lower seeds, and count on reads that do not wait."""


def has_cold_reads(seed: int) -> bool:
    """Whether the nodes of a run have less memory than data."""
    return seed >= FIRST_SEED and seed % 3 == 0


class SimReadThreads:
    """`threads.ReadThreads` of one life of a process."""

    def __init__(self, process: Process) -> None:
        self._process = process
        self._life = process.life
        self._rng = random.Random(process.world.rng.getrandbits(64))
        self._waited_s = 0.0
        self._blocks = 0
        self._is_closed = False

    def now(self) -> float:
        if self._rng.random() < 0.2:
            self._waited_s += 0.0005
        return self._process.now() + self._waited_s

    def blocks_read(self) -> int:
        self._blocks += self._rng.random() < 0.4
        return self._blocks

    def run(self, lane: Lane, work: Callable[[], None], done: Callable[[], None]) -> None:
        world, began = self._process.world, self._process.world.now
        world.stats[f"cold reads: {lane.value}"] += 1

        def perform() -> None:
            if self._is_alive():
                work()
                world.after(self._delay_s(), end)

        def end() -> None:
            if self._is_alive():
                if world.now > began + 0.4:
                    took_effect("a read waited for the disk for longer than a lease")
                self._process.post(lambda: self._is_alive() and done())

        world.after(self._delay_s(), perform)

    def call_later(self, delay_s: float, function: Callable[[], None]) -> None:
        self._process.world.stats["polls for blobs"] += 1
        self._process.loop.call_later(delay_s, lambda: self._is_alive() and function())

    def _delay_s(self) -> float:
        """Some waits outlast a lease, an election or a split."""
        draw = self._rng.random
        return 0.8 * draw() if draw() < 0.02 else 0.01 * draw()

    def _is_alive(self) -> bool:
        return self._process.life == self._life and not self._is_closed

    def close(self) -> None:
        self._is_closed = True

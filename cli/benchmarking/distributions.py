"""Which item a request is about: YCSB's zipfian, latest and uniform distributions. Pure.

Items are numbered from 0 in the order of their insertion.
"""

import heapq
from random import Random
from typing import Final

from cli.benchmarking.workloads import LATEST, UNIFORM, Plan

THETA: Final = 0.99
"""YCSB's zipfian constant."""
SCRAMBLED_RANKS: Final = 10**10
"""YCSB draws from this many ranks and hashes them onto the items. So the hottest item gets 3.8 % of the requests,
however many items there are."""
_TERMS_SUMMED: Final = 20
"""The terms of `zeta` that are added one by one. With an integral for the rest, the error is below 1e-7."""


def zeta(count: int) -> float:
    """Return the sum of `rank ** -THETA` over the ranks from 1 to `count`, by the Euler-Maclaurin formula."""
    head = min(count, _TERMS_SUMMED)

    def primitive(x: float) -> float:
        return float(
            x ** (1 - THETA) / (1 - THETA) + x**-THETA / 2 - THETA * x ** (-THETA - 1) / 12
        )

    return (
        float(sum(rank**-THETA for rank in range(1, head + 1))) + primitive(count) - primitive(head)
    )


class Zipfian:
    """Ranks below `count`, of which 0 is the most frequent, by the method of Gray et al. (SIGMOD 1994)."""

    def __init__(self, count: int) -> None:
        self.count = count
        self._zeta = zeta(count)
        self._first_two = zeta(2)
        rest = 1 - self._first_two / self._zeta
        self._eta = (1 - (2 / count) ** (1 - THETA)) / rest if count > 2 else 0.0

    def rank(self, chance: float) -> int:
        """Return the rank for a number from 0 to below 1."""
        if chance * self._zeta < self._first_two:
            return int(chance * self._zeta >= 1)
        share = (self._eta * (chance - 1) + 1) ** (1 / (1 - THETA))
        return min(int(self.count * share), self.count - 1)


def _scrambled(rank: int) -> int:
    """Return the 64-bit FNV-1a hash of a rank's eight bytes."""
    hashed = 0xCBF29CE484222325
    for byte in rank.to_bytes(8, "little"):
        hashed = (hashed ^ byte) * 0x100000001B3 & 0xFFFFFFFFFFFFFFFF
    return hashed


class ItemChooser:
    """Chooses the items for one process's requests, and never one that may not exist.

    Processes take turns at the numbers of new items. Each knows only its own inserts, so for it the latest items
    are those, and then the loaded ones.
    """

    def __init__(self, plan: Plan, process: int, random: Random) -> None:
        self._loaded, self._distribution = plan.items, plan.distribution
        self._first_new, self._step = plan.items + process, plan.processes
        self._random = random
        self._ranks = Zipfian(plan.items if plan.distribution == LATEST else SCRAMBLED_RANKS)
        self._next_new = self._first_new
        self._failed: list[int] = []
        self._inserted = 0  # this process's first so many new items all exist
        self._inserted_early: set[int] = set()

    def existing(self) -> int:
        """Return an item to read or to update."""
        if self._distribution == UNIFORM:
            return self._random.randrange(self._loaded)
        if self._distribution != LATEST:
            return _scrambled(self._ranks.rank(self._random.random())) % self._loaded
        known = self._loaded + self._inserted
        if self._ranks.count != known:
            self._ranks = Zipfian(known)
        place = known - 1 - self._ranks.rank(self._random.random())
        return place if place < self._loaded else self._own(place - self._loaded)

    def new(self) -> int:
        """Return an item to insert. One whose insert has failed comes first, so that no gap stays."""
        if self._failed:
            return heapq.heappop(self._failed)
        self._next_new += self._step
        return self._next_new - self._step

    def end_insert(self, item: int, *, has_succeeded: bool) -> None:
        """Note how the insert of an item from `new` has ended."""
        if not has_succeeded:
            heapq.heappush(self._failed, item)
            return
        self._inserted_early.add(item)
        while (oldest := self._own(self._inserted)) in self._inserted_early:
            self._inserted_early.remove(oldest)
            self._inserted += 1

    def _own(self, place: int) -> int:
        return self._first_new + place * self._step

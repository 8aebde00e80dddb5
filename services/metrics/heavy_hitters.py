"""The keys that contribute most, among any number of keys, in bounded memory.

Counts are exact up to `KEYS_MAX` different keys. Past that, all counts are lowered now and then, as by
Misra and Gries ("Finding repeated elements", 1982): no count is too high, and none is too low by more than the sum
of all divided by `KEYS_KEPT`. How many keys there were is then estimated from their smallest checksums (Bar-Yossef
and others, "Counting distinct elements in a data stream", 2002), within about 12 %.
"""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from operator import itemgetter
from typing import Final

from zlib_ng.zlib_ng import crc32

KEYS_KEPT: Final = 512
KEYS_MAX: Final = 2048
CHECKSUMS: Final = 64

_CHECKSUM_END: Final = 1 << 32


class HeavyHitters:
    """Counts by key.

    Attributes:
        total: The sum of all that was added.
    """

    __slots__ = ("_checksums", "_counts", "_error", "_times", "total")

    def __init__(self) -> None:
        self.total = 0.0
        self._error = 0.0
        self._counts: dict[bytes, float] = {}
        # Most requests weigh the same. They are counted in C, and most keys are dropped before Python sees them.
        self._times: dict[float, Counter[bytes]] = {}
        self._checksums: list[int] = []

    def __len__(self) -> int:
        self._settle()
        return len(self._counts)

    @property
    def error(self) -> float:
        """The largest amount by which a count can be too low."""
        self._settle()
        return self._error

    def add(self, keys: Sequence[bytes], weight: float) -> None:
        """Add `weight` for each time that a key is listed."""
        self.total += len(keys) * weight
        self._times.setdefault(weight, Counter()).update(keys)
        if sum(map(len, self._times.values())) > KEYS_MAX:
            self._settle()

    def _settle(self) -> None:
        counts = self._counts
        while self._times:
            weight, times = self._times.popitem()
            for key, count in self._bounded(times, weight).items():
                counts[key] = counts.get(key, 0.0) + count * weight
        if len(counts) > KEYS_MAX:
            self._counts = dict(self._bounded(counts, 1.0))

    def _bounded(self, counts: Mapping[bytes, float], weight: float) -> Mapping[bytes, float]:
        if len(counts) <= KEYS_MAX:
            return counts
        self._checksums = self._with_checksums(counts)
        ordered = sorted(counts.values())
        lowered = ordered[-KEYS_KEPT - 1]
        self._error += lowered * weight
        if lowered == ordered[-1]:
            return {}
        return {key: count - lowered for key, count in counts.items() if count > lowered}

    def largest(self, most: int) -> list[tuple[bytes, float]]:
        """The largest counts, descending. Those that may be chance, being within the error, are left out."""
        error = self.error
        found = [each for each in self._counts.items() if each[1] > error]
        return sorted(found, key=itemgetter(1), reverse=True)[:most]

    def checksums(self) -> list[int]:
        """The smallest checksums of all keys so far, ascending: what `distinct` needs."""
        self._settle()
        return self._with_checksums(self._counts)

    def _with_checksums(self, keys: Iterable[bytes]) -> list[int]:
        known = self._checksums
        bound = known[-1] if len(known) == CHECKSUMS else _CHECKSUM_END
        return smallest((known, [each for each in map(crc32, keys) if each < bound]))


def smallest(lists: Iterable[Iterable[int]]) -> list[int]:
    """The checksums that stand for all keys of several counts together."""
    return sorted(set().union(*lists))[:CHECKSUMS]


def distinct(checksums: Sequence[int]) -> int:
    """About how many keys have these as their smallest checksums; exact below `CHECKSUMS`."""
    if len(checksums) < CHECKSUMS:
        return len(checksums)
    return round((CHECKSUMS - 1) * _CHECKSUM_END / checksums[-1])

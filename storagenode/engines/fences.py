"""Fences: the records that keep a LevelDB iterator from passing a long run of deleted keys in one call.

LevelDB keeps a deleted record and its tombstone until a compaction meets both. An iterator passes over them inside
one call that nothing interrupts, and it knows no end of range: behind the last item of one table it would pass over
all of a deleted one, which takes about a second for each GB.

So about one deletion in `SPACING` writes the value `FENCE` instead of a tombstone. The engine treats such a key as
absent, but LevelDB's iterator stops at it, and there a cursor can end or pause. The key's checksum decides,
so fences are spread evenly in whatever order keys are deleted.

Once fences are in tables, whose sizes LevelDB can tell, they are thinned out to one for each `GAP_BYTES` on disk.
The rest go as compactions shrink what lies between them. Which fences exist is known in memory only: after a
restart, cursors report those that they meet.
"""

from bisect import bisect_right
from collections.abc import Callable, Iterator, Sequence
from typing import Final

from zlib_ng.zlib_ng import crc32

FENCE: Final = b"\xc1fence"
"""The value of a fence. No other record has it: none begins with this byte."""
SPACING: Final = 16
"""Deletions for each fence, on average."""
GAP_BYTES: Final = 256 << 10
"""Maximum bytes on disk that thinning leaves between two fences: a millisecond or two for an iterator."""
UNFENCED_DELETIONS: Final = 10_000
"""Deletions that a process makes before it writes fences, so that a node with little to delete keeps its format."""
THINNING_FENCES_MIN: Final = 1_000
"""New fences that make thinning worth a flush of the memory table."""
RUN_FENCES_MAX: Final = 64
"""The most fences that one step of thinning removes."""

_BEHIND_ALL_KEYS: Final = b"\xff"


class Fences:
    """The fences of one engine, as far as this process knows them."""

    def __init__(self) -> None:
        # Both keep their order, which is mostly that of the keys, so that sorting them is quick.
        self._new: dict[bytes, None] = {}
        self._kept: dict[bytes, None] = {}
        self._may_write: Callable[[], bool] = lambda: False
        self._unfenced = 0

    def allow(self, may_write: Callable[[], bool]) -> None:
        """Start writing fences. `may_write` is called before each, and can refuse it."""
        self._may_write = may_write

    def is_fence(self, key: bytes) -> bool:
        """Decide whether the deletion of a key is written as a fence, and note it if so."""
        if self._unfenced < UNFENCED_DELETIONS:
            self._unfenced += 1
            return False
        if crc32(key) % SPACING or not self._may_write():
            return False
        self._new[key] = None
        return True

    def note(self, key: bytes) -> None:
        """Note a fence that a cursor has met."""
        if key not in self._kept:
            self._new[key] = None

    @property
    def wants_thinning(self) -> bool:
        """Whether there are enough new fences to pay for going through all of them."""
        return len(self._new) >= max(THINNING_FENCES_MIN, len(self._kept) // 4)

    def take(self) -> list[bytes]:
        """Hand out all known fences, sorted, for thinning. Those that stay come back through `keep`."""
        fences = sorted(self._kept | self._new)
        self._new, self._kept = {}, {}
        return fences

    def keep(self, key: bytes) -> None:
        """Note a fence that thinning has left in place."""
        self._kept[key] = None


def thinned(
    fences: Sequence[bytes], size_bytes: Callable[[bytes, bytes], int]
) -> Iterator[tuple[Sequence[bytes], bytes | None]]:
    """Choose the fences that can go without leaving more than `GAP_BYTES` between two others.

    Args:
        fences: Sorted keys.
        size_bytes: The disk that a range of keys takes, deleted records included.

    Yields:
        Fences that can go, and the next one if that stays.
    """
    kept, at = b"", 0

    def gap_without(place: int) -> int:
        return size_bytes(kept, fences[place + 1] if place + 1 < len(fences) else _BEHIND_ALL_KEYS)

    while at < len(fences):
        end = min(at + RUN_FENCES_MAX, len(fences))
        stays = bisect_right(range(end), GAP_BYTES, at, key=gap_without)
        if stays == end:
            # Probe: thinning removes a whole run of fences.
            yield fences[at:end], None
            at = end
        else:
            # Probe: thinning leaves a fence in place.
            yield fences[at:stays], fences[stays]
            kept, at = fences[stays], stays + 1

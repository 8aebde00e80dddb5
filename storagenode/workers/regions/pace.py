"""The limits on what repairs take of one node, as puller and as source together. Pure.

A step is never held back. It is paid for afterwards, by a rest of the partition that has pulled. So a small table
is repaired at once, however much a large one owes, and a schedule that is too dense for a node stretches itself.
"""

from collections.abc import Callable, Iterable
from typing import Final

from proto.replication_pb2 import ItemVersion
from storagenode.snapshots.token_bucket import TokenBucket
from storagenode.workers.regions.entries import PAGE_BYTES

SCHEDULED_SHARE: Final = 0.02
"""The share of a node's time that scheduled passes may spend on reading. Other passes, for which somebody may be
waiting, only give way to clients."""
BURST_S: Final = 0.1
"""The time of reading that needs no rest on a node that has not read for long."""
PAGE_S_MAX: Final = 0.25
"""The most that one page counts for. A process that was stopped for a minute must not rest for an hour."""
COPIED_BYTES_MIN: Final = 1024
"""Minimum bytes that a copied item counts for: writing a smaller one costs as much."""


class Pace:
    """Turns the work of repairs into seconds of rest.

    Attributes:
        now: Monotonic seconds.
        read_s: The time that was spent on reading so far.
    """

    def __init__(self, now: Callable[[], float], copy_rate_bytes: int) -> None:
        """Create the limits; a rate of 0 bytes per second is no limit."""
        self.now = now
        self.read_s = 0.0
        self._scheduled = TokenBucket(SCHEDULED_SHARE, BURST_S)
        self._copied = TokenBucket(copy_rate_bytes, PAGE_BYTES)

    def after_reading(self, began: float, is_scheduled: bool) -> float:
        """Return the rest for reading a page from `began` until now."""
        now = self.now()
        self.read_s += now - began
        return self._scheduled.take(min(now - began, PAGE_S_MAX), now) if is_scheduled else 0.0

    def after_copying(self, versions: Iterable[ItemVersion]) -> float:
        """Return the rest for giving or taking versions."""
        size = sum(max(each.ByteSize(), COPIED_BYTES_MIN) for each in versions)
        return self._copied.take(size, self.now()) if size else 0.0

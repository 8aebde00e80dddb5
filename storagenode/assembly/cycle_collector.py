"""Frees the memory of closed replicas.

A replica is full of reference cycles, and holds up to megabytes of log. By the time it is closed, it lies in the
oldest generation of Python's collector, which a node may not reach for days (`main.GC_THRESHOLDS`). A full
collection holds up the loop for longer the more replicas there are, so it waits until it frees a good share.
"""

from collections.abc import Callable, Sized
from typing import Final

CLOSED_SHARE: Final = 0.25
"""Closed replicas for each open one, from which a collection is due."""
DELAY_S: Final = 60.0
"""Time for the workers of a closed replica to let go of it, and for the others of its table to close."""


class CycleCollector:
    """Runs a full collection some time after enough replicas were closed."""

    def __init__(
        self,
        replicas: Sized,
        call_later: Callable[[float, Callable[[], None]], object],
        collect: Callable[[], object],
    ) -> None:
        """Create. `replicas` are the node's open ones at any moment, and `collect` is `gc.collect`."""
        self._replicas, self._call_later, self._collect = replicas, call_later, collect
        self._closed = 0
        self._is_due = False

    def note_closed(self, _replica: object) -> None:
        """Count a replica that was closed."""
        self._closed += 1
        if not self._is_due and self._closed >= CLOSED_SHARE * len(self._replicas):
            self._is_due = True
            self._call_later(DELAY_S, self._run)

    def _run(self) -> None:
        self._closed, self._is_due = 0, False
        self._collect()

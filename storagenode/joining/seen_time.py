"""Keeps on a node's disk what its clock has seen of the cluster's time (`runtime.clocks.long_gaps`)."""

import asyncio
import logging
from typing import Protocol

from runtime.clocks.cluster_clock import ClusterClock
from runtime.clocks.long_gaps import STORE_S_MAX, SeenTime

log = logging.getLogger(__name__)


class SeenTimeFile(Protocol):
    """The part of `data_directory.DataDirectory` that keeps the time."""

    def load_seen_time(self) -> SeenTime | None:
        """Return what is stored; None if the file is missing or damaged."""

    def store_seen_time(self, seen: SeenTime) -> None:
        """Store it durably."""


def recall(file: SeenTimeFile, newest_stamp_us: int) -> SeenTime:
    """Return what the node has seen before this start. Without the file, the stamp of its last write says so."""
    stamp_s = newest_stamp_us / 1_000_000
    return file.load_seen_time() or SeenTime(trusted_s=stamp_s, seen_s=stamp_s)


async def keep(file: SeenTimeFile, clock: ClusterClock, gap_s_max: float) -> None:
    """Store what the clock has seen whenever the file lags, until cancelled."""
    stored = file.load_seen_time() or SeenTime()
    while True:
        if (seen := clock.seen).outdates(stored, gap_s_max):
            try:
                await asyncio.to_thread(file.store_seen_time, seen)
                stored = seen
            except OSError as error:  # an older time can only prolong a pause
                log.warning("the cluster's time is not stored", extra={"reason": str(error)})
                await asyncio.sleep(STORE_S_MAX)
        await clock.wait_until_seen_changes()

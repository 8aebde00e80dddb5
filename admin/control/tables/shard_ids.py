"""Switches an upgraded cluster to shard ids with a time, once all its routers and admins know them.

Routers and admins compute a shard's id, and older ones would compute another. A consumer that saw both would read
the shard twice. So the catalog says from which time on shards get the new ids (`runtime.streams.stream_ids`). A
new cluster gets that setting with its first table.
"""

import logging
from collections.abc import Callable, Sequence
from typing import Final

from admin.control.reconcilers import Reconciler
from admin.control.schedule import Schedule
from datamodel.catalog.rows import NEXT_TABLE_ID, TIMED_SHARD_IDS, SettingRow
from proto.wire import features
from runtime.cluster.catalog import CatalogClient, insert
from runtime.inspection.asking import Inspection, Process
from runtime.settings.setting import ROUTER, STORAGE

log = logging.getLogger(__name__)

INTERVAL_S: Final = 5.0
RUNS_IN_A_ROW: Final = 3
"""How many runs in a row must find no older process. One that is just restarting has no link, and is not found."""
LEAD_MS: Final = 15_000
"""How far ahead the switch lies. No shard with a later time may exist before the setting does, so this exceeds the
timeout of the write plus the difference between clocks."""


def all_know_timed_ids(processes: Sequence[Process]) -> bool:
    """Return whether the processes that an inspection has found show that no older router or admin runs.

    Storage nodes name the others, so most of them must have answered. Without any router, older ones may be about
    to start.
    """
    nodes = [each for each in processes if each.role == STORAGE]
    others = [each for each in processes if each.role != STORAGE]
    return (
        2 * sum(not node.error for node in nodes) > len(nodes)
        and any(each.role == ROUTER for each in others)
        and all(each.features & features.TIMED_SHARD_IDS for each in others)
    )


class ShardIdReconciler(Reconciler):
    """The reconciler that writes the setting `TIMED_SHARD_IDS`, once in a cluster's life."""

    name = "shard_ids"

    def __init__(
        self,
        catalog: CatalogClient,
        wall_clock: Callable[[], float],
        inspect: Callable[[], Inspection] | None,
    ) -> None:
        """Create the reconciler. `inspect` finds the cluster's processes; None if this process is all of it."""
        self.schedule = Schedule(INTERVAL_S)
        self._catalog, self._wall_clock, self._inspect = catalog, wall_clock, inspect
        self._good_runs = 0

    @property
    def has_work(self) -> bool:
        """Whether the setting is still missing."""
        return TIMED_SHARD_IDS not in self._catalog.view.settings

    async def reconcile(self) -> None:
        """Write the setting if no older process is left."""
        if NEXT_TABLE_ID not in self._catalog.view.settings:
            return  # the first table brings it
        if self._inspect is not None:
            async with self._inspect() as found:
                self._good_runs = self._good_runs + 1 if all_know_timed_ids(found.processes) else 0
            if self._good_runs < RUNS_IN_A_ROW:
                return
        from_ms = int(self._wall_clock() * 1000) + LEAD_MS
        await self._catalog.write([insert(SettingRow(TIMED_SHARD_IDS, {"from_ms": from_ms}))])
        log.info("new shards get ids with their time", extra={"from_ms": from_ms})

    def forget(self) -> None:
        """Begin to count the runs anew."""
        self._good_runs = 0

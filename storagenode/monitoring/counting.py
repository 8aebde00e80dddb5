"""The metrics of tables that only storage nodes know: items that expired, and how long replication took."""

from collections.abc import Callable, Coroutine
from typing import Any

from catalog.tables.system_tables import is_system
from runtime.history.history import History
from services.metrics.series import MILLISECONDS, of_table
from storagenode.network.cluster_access import ClusterAccess


class Counting:
    """Adds a node's table metrics to the cluster's history. A node with none never connects for it."""

    def __init__(
        self,
        reach_cluster: Callable[[], ClusterAccess],
        wall_clock: Callable[[], float],
        days: int,
        spawn: Callable[[Coroutine[Any, Any, None]], object],
    ) -> None:
        """Create; history is kept for `days`."""
        self._reach_cluster = reach_cluster
        self._wall_clock = wall_clock
        self._days = days
        self._spawn = spawn
        self._history: History | None = None
        self._unnamed: dict[int, int] = {}  # expired items by table, until the catalog is loaded

    def expired(self, table_id: int, count: int) -> None:
        """Count items that time to live has deleted."""
        if self._days:
            if not self._unnamed:
                self._spawn(self._count_expired())
            self._unnamed[table_id] = self._unnamed.get(table_id, 0) + count

    async def _count_expired(self) -> None:
        await self._reach_cluster().ready()
        unnamed, self._unnamed = self._unnamed, {}
        for table_id, count in unnamed.items():
            if name := self._name_of(table_id):
                self._opened().recorder.count(of_table("TimeToLiveDeletedItemCount", name), count)

    def replicated(self, table_id: int, region: str, latency_s: float) -> None:
        """Note how long a change took to reach a region."""
        if self._days and (name := self._name_of(table_id)):
            series = of_table("ReplicationLatency", name, ReceivingRegion=region)
            self._opened().recorder.count(series, latency_s * 1000, MILLISECONDS)

    def _name_of(self, table_id: int) -> str:
        table = self._reach_cluster().view.tables_by_id.get(table_id)
        return "" if table is None or is_system(table) else table.name

    def _opened(self) -> History:
        if self._history is None:
            self._history = self._reach_cluster().open_history(self._wall_clock, self._days)
        return self._history

    async def stop(self) -> None:
        """Write the remaining counts to the history, if that is quick."""
        self._days = 0
        if self._history is not None:
            await self._history.stop()

"""Keeps the history below its bound: what would expire first goes early.

The daily sums of usage are never removed early, and do not count towards the bound.
"""

import logging
from collections import Counter
from collections.abc import Mapping
from typing import Final

from prometheus_client import CollectorRegistry, Gauge

from admin.control.nodes import StorageNodes, fetch_statuses, leaders
from admin.control.reconcilers import Reconciler
from admin.control.schedule import Schedule
from runtime.cluster.catalog import CatalogClient
from runtime.history import usage
from runtime.history.table import HistoryTable, HistoryUnavailable

log = logging.getLogger(__name__)

INTERVAL_S: Final = 60.0
"""Seconds between runs. The history grows slowly, so a minute takes it only a little past its bound."""
KEPT_SHARE: Final = 0.8
"""Share of the size bound that a cut keeps. A cut reads the whole table twice, so it must be rare."""
ITEM_BYTES: Final = 40
"""What a record's item has beside its topic, key and data."""


def expiry_to_cut(bytes_by_expiry: Mapping[float, int], surplus_bytes: float) -> float:
    """Return the earliest expiry up to which records total `surplus_bytes`, or else the last; 0 without any."""
    cut_s = 0.0
    for cut_s in sorted(bytes_by_expiry):
        surplus_bytes -= bytes_by_expiry[cut_s]
        if surplus_bytes <= 0:
            break
    return cut_s


class HistorySize(Reconciler):
    """The reconciler that checks the history's size once a minute."""

    name = "history_size"

    def __init__(
        self,
        catalog: CatalogClient,
        nodes: StorageNodes,
        table: HistoryTable,
        bytes_max: int,
        registry: CollectorRegistry,
    ) -> None:
        self.schedule = Schedule(INTERVAL_S)
        self._catalog = catalog
        self._nodes = nodes
        self._table = table
        self._bytes_max = bytes_max
        self._usage_bytes = 0  # at the last walk
        self._size = Gauge(
            "quorate_admin_history_bytes",
            "Size of one copy of the cluster's history, while this admin acts.",
            registry=registry,
        )

    def forget(self) -> None:
        """Stop reporting the size, because another admin reports it now."""
        self._size.set(0)

    async def reconcile(self) -> None:
        """Remove the oldest part if there is too much."""
        table_id, view = self._table.table_id, self._catalog.view
        if table_id is None or not (groups := [row.group for row in view.partitions(table_id)]):
            return
        reports = await fetch_statuses(self._nodes, view.current_nodes(), groups)
        size = sum(status.size_bytes for _, status in leaders(reports.values()).values())
        self._size.set(size)
        if size - self._usage_bytes > self._bytes_max:
            try:
                await self._cut(size)
            except HistoryUnavailable as error:
                log.info("history stays too large for now", extra={"reason": str(error)})

    async def _cut(self, size: int) -> None:
        sizes: Counter[float] = Counter()
        usage_bytes = 0
        async for page in self._table.walk():
            for topic, key, data, expires_s, _ in page:
                item_bytes = ITEM_BYTES + len(topic) + len(key) + len(data)
                if topic.startswith(usage.TOPICS):
                    usage_bytes += item_bytes
                elif expires_s:
                    sizes[expires_s] += item_bytes
        self._usage_bytes = usage_bytes
        if size - usage_bytes <= self._bytes_max:
            return
        cut_s = expiry_to_cut(sizes, size - usage_bytes - KEPT_SHARE * self._bytes_max)
        log.warning("history has outgrown --history-bytes, and its oldest part goes")
        async for page in self._table.walk():
            await self._table.delete_all(
                [
                    (each.topic, each.key)
                    for each in page
                    if 0 < each.expires_s <= cut_s and not each.topic.startswith(usage.TOPICS)
                ]
            )

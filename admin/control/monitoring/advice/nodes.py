"""Gathers what is known of one storage node."""

from admin.control.node_reports import Report
from runtime.history.metrics import Metrics
from services.advice.nodes import Headroom, headroom
from services.advice.usage import Span
from services.metrics.series import CLUSTER, series_of


async def read_headroom(metrics: Metrics, name: str, report: Report | str, span: Span) -> Headroom:
    """Read a node's headroom from its history and its report. `report` may be the reason why there is none.

    Raises:
        HistoryUnavailable: The history does not answer.
    """

    async def means(metric: str) -> dict[int, float]:
        by_unit = await metrics.read(series_of(CLUSTER, metric, Node=name), *span)
        points = next(iter(by_unit.values()), {})
        return {at_s: each.sum / each.count for at_s, each in points.items()}

    busy, free = await means("BusyRatio"), await means("FreeBytes")
    if isinstance(report, str):
        stored = await means("StoredBytes")
        return headroom(name, busy, free, int(stored[max(stored)]) if stored else None)
    if report.HasField("free_bytes"):
        free[span.end_s - 1] = report.free_bytes
    if not busy:
        busy[span.end_s - 1] = report.busy
    return headroom(name, busy, free, sum(replica.size_bytes for replica in report.replicas))

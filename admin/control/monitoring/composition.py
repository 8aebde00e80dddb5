"""Assembles the parts of an admin that maintain the cluster's history."""

from admin.control.features import AdminContext, Feature
from admin.control.monitoring.gauges import Gauges
from admin.control.monitoring.history_size import HistorySize
from admin.control.monitoring.limits import LimitWatch
from admin.control.quotas.sizes import QuotaSizes


class WatchingFeature(Feature):
    """Records the cluster's gauges, watches its limits and quotas, and keeps the history within `history_bytes`."""

    def __init__(self, context: AdminContext, history_bytes: int) -> None:
        catalog, nodes, history = context.catalog, context.nodes, context.history
        self.reconcilers = (
            Gauges(
                catalog,
                context.client,
                nodes,
                history,
                context.platform.wall_clock,
                context.stretch,
            ),
            HistorySize(catalog, nodes, history.table, history_bytes, context.platform.registry),
            LimitWatch(catalog.view, context.platform.registry),
            QuotaSizes(context),
        )

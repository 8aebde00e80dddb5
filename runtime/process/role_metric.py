"""The metric from which alerts learn which kinds of processes a cluster should have."""

from collections.abc import Callable, Iterator

from prometheus_client.core import GaugeMetricFamily, Metric
from prometheus_client.registry import Collector


class RoleMetric(Collector):
    """Shows 1 for the process's own role, and 0 for the others that it knows its cluster to need."""

    def __init__(self, own: str, needs_routers: Callable[[], bool] = lambda: False) -> None:
        """Create. Only an admin passes `needs_routers`: it knows a stretch cluster, which has none."""
        self._own, self._needs_routers = own, needs_routers

    def collect(self) -> Iterator[Metric]:
        """Yield the metric."""
        text = "1 for this process's role, and 0 for the other roles that its cluster needs."
        family = GaugeMetricFamily("quorate_process_role", text, labels=["role"])
        roles = {self._own, "storagenode", "admin"}
        for role in sorted(roles | {"router"} if self._needs_routers() else roles):
            family.add_metric([role], float(role == self._own))
        yield family

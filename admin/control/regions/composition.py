"""Assembles the parts of an admin that deal with other regions."""

from collections.abc import Mapping

from admin.control.features import AdminContext, Feature
from admin.control.regions.gauges import ReplicaGauges
from admin.control.regions.horizon import HorizonReconciler
from admin.control.regions.known import RegionReconciler
from admin.control.regions.locks import LockSharing
from admin.control.regions.requests import RepairRequests
from admin.control.regions.survey import ReplicaSurvey
from admin.control.regions.watcher import RegionWatcher
from admin.control.tables.exchanges import Exchanges


class RegionsFeature(Feature):
    """Records the other regions, watches them, and requests repairs.

    Attributes:
        reconciler: Writes the configured regions to the catalog.
        survey: Gives fresh verdicts on replicas.
        gauges: Keeps recent ones.
    """

    def __init__(
        self,
        context: AdminContext,
        exchanges: Exchanges,
        endpoints: Mapping[str, str],
        deletion_retention_s: float,
    ) -> None:
        """Assemble the feature. `endpoints` are by the name of the region."""
        catalog, client = context.catalog, context.client
        clock = context.platform.wall_clock
        self.reconciler = RegionReconciler(catalog, endpoints)
        exchange = exchanges.exchange
        self._watcher = RegionWatcher(catalog, context.peers, context.region, exchange, clock)
        self.survey = ReplicaSurvey(catalog, client, context.peers, clock)
        self.gauges = ReplicaGauges(catalog, self.survey)
        context.platform.registry.register(self.gauges)
        self.reconcilers = (
            self.reconciler,
            self._watcher,
            RepairRequests(catalog, client, clock),
            LockSharing(catalog, clock),
            self.gauges,
            HorizonReconciler(context, deletion_retention_s),
        )

    async def stop_acting(self) -> None:
        """End the heartbeats and exchanges that are under way."""
        await self._watcher.stop()

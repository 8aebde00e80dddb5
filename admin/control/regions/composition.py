"""Assembles the parts of an admin that deal with other regions."""

from collections.abc import Mapping

from admin.control.features import AdminContext, Feature
from admin.control.regions.known import RegionReconciler
from admin.control.regions.locks import LockSharing
from admin.control.regions.restarts import RestartComparer
from admin.control.regions.sweeper import RegionSweeper
from admin.control.regions.watcher import RegionWatcher
from admin.control.tables.partitions import PartitionLifecycle


class RegionsFeature(Feature):
    """Records the other regions, watches them, and after a restore removes the items that they have deleted.

    Attributes:
        reconciler: Writes the configured regions to the catalog.
    """

    def __init__(
        self, context: AdminContext, partitions: PartitionLifecycle, endpoints: Mapping[str, str]
    ) -> None:
        """Assemble the feature. `endpoints` are by the name of the region."""
        catalog, client = context.catalog, context.client
        open_channel, clock = context.platform.open_region_channel, context.platform.wall_clock
        self.reconciler = RegionReconciler(catalog, endpoints)
        self._watcher = RegionWatcher(
            catalog,
            partitions,
            context.region,
            lambda: client.identity.cluster_id,
            open_channel,
            clock,
        )
        self.reconcilers = (
            self.reconciler,
            self._watcher,
            RegionSweeper(catalog, client, partitions, open_channel, clock),
            RestartComparer(catalog, client, partitions, open_channel, clock),
            LockSharing(catalog, clock),
        )

    async def stop(self) -> None:
        """Close the channels to other regions."""
        await self._watcher.close()

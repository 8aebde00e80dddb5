"""Assembles the parts of an admin that convert keys."""

from collections.abc import Mapping

from admin.control.conversions.handover import Surroundings, saying_why
from admin.control.conversions.sides import Cluster
from admin.control.features import AdminContext, Feature
from admin.control.jobs import Handler
from admin.control.key_conversion.jobs import KeyConversionJobs
from admin.control.key_conversion.regions import ReplicaConversions
from admin.control.tables.partitions import PartitionLifecycle
from catalog.job_kinds import CONVERT_KEYS, JobKind


class KeyConversionFeature(Feature):
    """Converts the keys of replicas."""

    def __init__(self, context: AdminContext, partitions: PartitionLifecycle) -> None:
        platform = context.platform
        own = Cluster(context.region, context.client, context.catalog)
        around = Surroundings(own, own, context.account_id, platform.now, platform.wall_clock)
        jobs = KeyConversionJobs(around, context.nodes, partitions)
        self._handler = saying_why(around, jobs.convert_keys)
        self.reconcilers = (
            ReplicaConversions(context.catalog, platform.wall_clock, platform.random_bytes),
        )

    def handlers(self) -> Mapping[JobKind, Handler]:
        """Return the handler of the conversions."""
        return {CONVERT_KEYS: self._handler}

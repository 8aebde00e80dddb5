"""Assembles the parts of a region's admin that convert tables."""

from admin.control.conversions.handover import Surroundings, saying_why
from admin.control.conversions.sides import Cluster
from admin.control.features import AdminContext
from admin.control.jobs import Handler
from admin.control.strong_tables.conversion.entering import EnteringJobs
from admin.control.strong_tables.conversion.leaving import LeavingJobs
from admin.control.strong_tables.conversion.retiring import Retirements
from admin.control.tables.partitions import PartitionLifecycle
from catalog.job_kinds import MAKE_REGIONAL, MAKE_STRONG, RETIRE_PARTITIONS, JobKind
from runtime.cluster.stretch import StretchConnection


class Conversions:
    """The conversions of one admin.

    Attributes:
        retirements: The reconciler of the partitions that strong tables have left behind.
        handlers: The handlers, by kind of job.
    """

    def __init__(
        self, context: AdminContext, stretch: StretchConnection, partitions: PartitionLifecycle
    ) -> None:
        """Assemble them. `partitions` are the region's."""
        platform = context.platform
        around = Surroundings(
            Cluster(context.region, context.client, context.catalog),
            Cluster("the stretch cluster", stretch.client, stretch.catalog),
            context.account_id,
            platform.now,
            platform.wall_clock,
        )
        entering = EnteringJobs(around, platform.random_bytes)
        leaving = LeavingJobs(around, partitions)
        self.retirements = Retirements(around, partitions)
        self.handlers: dict[JobKind, Handler] = {
            MAKE_STRONG: saying_why(around, entering.make_strong),
            MAKE_REGIONAL: saying_why(around, leaving.make_regional),
            RETIRE_PARTITIONS: self.retirements.retire,
        }

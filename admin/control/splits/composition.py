"""Assembles the parts of an admin that split partitions."""

from admin.control.features import AdminContext, Feature
from admin.control.jobs import Handler
from admin.control.splits.choice import SplitLimits
from admin.control.splits.split_jobs import SplitJobs
from admin.control.splits.splitter import Splits
from catalog.job_kinds import JobKind


class SplitsFeature(Feature):
    """Finds partitions that are too large or too busy, and splits them."""

    def __init__(self, context: AdminContext, limits: SplitLimits) -> None:
        catalog, nodes, platform = context.catalog, context.nodes, context.platform
        splits = Splits(
            catalog, nodes, platform.now, platform.wall_clock, limits, platform.registry
        )
        self.reconcilers = (splits,)
        self._jobs = SplitJobs(catalog, nodes, platform.wall_clock)

    def handlers(self) -> dict[JobKind, Handler]:
        """Return the handlers of the jobs that split."""
        return self._jobs.handlers()

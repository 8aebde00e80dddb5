"""Assembles the parts of an admin that deal with strong tables."""

from collections.abc import Mapping, Sequence

from admin.control.features import AdminContext, Feature
from admin.control.jobs import Handler, NotYet
from admin.control.reconcilers import Reconciler
from admin.control.strong_tables.conversion.composition import Conversions
from admin.control.strong_tables.copies import CopyQuarantine
from admin.control.strong_tables.founding import StretchFounding
from admin.control.strong_tables.members import MemberReconciler
from admin.control.strong_tables.state import StretchGauges
from admin.control.strong_tables.streams import ReplicaStreamReconciler
from admin.control.tables.composition import TablesFeature
from catalog.job_kinds import MAKE_REGIONAL, MAKE_STRONG, RETIRE_PARTITIONS, JobKind
from catalog.rows import JobRow, SettingRow
from catalog.strong_tables.regions import HAS_STRETCH, stretch_setting


class StrongTablesFeature(Feature):
    """Converts tables and keeps replica rows up to date; in the stretch cluster, stores its regions."""

    def __init__(
        self,
        context: AdminContext,
        tables: TablesFeature,
        stretch_regions: Sequence[str],
        *,
        is_one_process: bool,
    ) -> None:
        """Assemble the feature. `stretch_regions` is empty in a region's admin."""
        self._handlers: Mapping[JobKind, Handler] = dict.fromkeys(
            (MAKE_STRONG, MAKE_REGIONAL, RETIRE_PARTITIONS), _lacks_flag
        )
        reconcilers: list[Reconciler] = []
        if stretch_regions:
            setting = stretch_setting(stretch_regions, is_one_process=is_one_process)
            reconcilers.append(StretchFounding(context.catalog, setting))
            reconcilers.append(
                CopyQuarantine(
                    context.catalog,
                    tables.partitions,
                    lambda: context.client.cluster_id,
                    context.platform.wall_clock,
                )
            )
        elif context.stretch is not None:
            reconcilers.append(StretchFounding(context.catalog, SettingRow(HAS_STRETCH, {})))
        gauges = StretchGauges(
            context.catalog, context.stretch, context.region, context.platform.registry
        )
        if context.stretch is not None:
            reconcilers.append(gauges)
            platform = context.platform
            reconcilers.append(
                MemberReconciler(
                    context.catalog,
                    context.stretch,
                    context.region,
                    platform.wall_clock,
                    platform.random_bytes,
                )
            )
            reconcilers.append(
                ReplicaStreamReconciler(
                    context.catalog,
                    context.stretch,
                    context.region,
                    context.account_id,
                    platform.wall_clock,
                )
            )
            conversions = Conversions(context, context.stretch, tables.partitions)
            reconcilers.append(conversions.retirements)
            self._handlers = conversions.handlers
        self.reconcilers = reconcilers

    def handlers(self) -> Mapping[JobKind, Handler]:
        """Return the handlers of both conversions."""
        return self._handlers


async def _lacks_flag(_job: JobRow) -> JobRow | None:
    raise NotYet("this admin was started without --stretch-catalog")

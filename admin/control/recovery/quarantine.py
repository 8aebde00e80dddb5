"""Ends the quarantine of recovered and restored tables (`catalog.strong_tables.quarantine`).

The stretch cluster never calls a region. So a region's admin does the comparing in both directions: its job asks
the stretch cluster about a table of its own, and its reconciler confirms the stretch cluster's tables.

The row in quarantine is always read first, and the write is conditional on it. So the evidence is newer than the
recovery, even if there are two in a row.
"""

from collections.abc import Callable
from dataclasses import replace

from admin.control.conversions.successors import fetch_streams
from admin.control.features import AdminContext
from admin.control.jobs import NotYet, Waits
from admin.control.nodes import fetch_statuses, leaders
from admin.control.placing.lost_disks import is_gone
from admin.control.reconcilers import Reconciler
from admin.control.recovery.strong_tables import INTERVAL_S, RETRY_S
from admin.control.schedule import Schedule
from admin.control.strong_tables.streams import fetch_replica
from admin.control.tables.partitions import PartitionLifecycle
from catalog.job_kinds import MAKE_REGIONAL, Step
from catalog.jobs import rules_job
from catalog.rows import CATALOG_GROUP, JobRow, StreamRow, TableRow
from catalog.strong_tables.membership import next_stretch_row
from catalog.strong_tables.quarantine import awaited, confirmed, why_unconfirmed, with_quarantine
from catalog.strong_tables.regions import STRETCH
from catalog.strong_tables.set_back import has_region_gone_back, has_stretch_gone_back
from catalog.strong_tables.settings import belong_together
from catalog.strong_tables.streams import next_recording
from runtime.cluster.catalog import CatalogClient, WriteConflict, insert, remove, update
from runtime.cluster.stretch import StretchConnection


class Releases:
    """The handler of the job `release_table`, in the cluster whose table is in quarantine."""

    def __init__(self, context: AdminContext, partitions: PartitionLifecycle) -> None:
        self._catalog = context.catalog
        self._stretch = context.stretch
        self._nodes = context.nodes
        self._wall_clock = context.platform.wall_clock
        self._partitions = partitions

    async def release(self, job: JobRow) -> None:
        """Lift a table's fence when it has all that it waits for.

        If the row has lost its quarantine, the partitions still need new rules.
        """
        table = await self._catalog.fetch_table(job.table_name)
        if table is None or table.table_id != job.table_id or table.status == "DELETING":
            await self._catalog.write([remove(job)])
            return
        if awaited(table) == (STRETCH,):
            await self._check_is_regional(table)
        elif reason := why_unconfirmed(table):
            raise Waits(reason)
        if table.quarantine is not None and table.quarantine.needs_copy:
            await self._check_two_regions_vote(table)
        released = replace(with_quarantine(table, None), version=table.version + 1)
        lifting = rules_job(released, int(self._wall_clock() * 1000))
        await self._catalog.write([remove(job), update(released), insert(lifting)])

    async def _check_is_regional(self, own: TableRow) -> None:
        """Raise `NotYet` or `CatalogUnavailable` unless the stretch cluster says that it lacks a table's items."""
        if self._stretch is None:
            raise NotYet("this admin was started without --stretch-catalog")
        if self._stretch.is_apart:
            return  # the items of a copy are its own, whatever has become of the original's
        stretch = await self._stretch.catalog.fetch_table(own.name)
        is_committed = stretch and belong_together(own, stretch) and not stretch.is_loading
        if is_committed or has_region_gone_back(own, stretch):
            raise Waits("it has become strong, and that conversion is being finished again")

    async def _check_two_regions_vote(self, table: TableRow) -> None:
        """Raise `Waits` while one region alone commits for the catalog, or for a partition with a table's items.

        The leaders are asked, because a partition's row names a new replica before that votes.
        """
        view = self._catalog.view
        rows = [
            row for row in await self._catalog.fetch_partitions(table.table_id) if not row.index
        ]
        groups = [CATALOG_GROUP, *(row.group for row in rows)]
        nodes = [row for row in view.current_nodes() if not is_gone(view, row.node_id)]
        reports = await fetch_statuses(self._nodes, nodes, groups)
        zones = {row.node_id: row.az for row in nodes if not isinstance(reports[row.node_id], str)}
        led = leaders(reports.values())
        for group in groups:
            members = led[group][1].members if group in led else ()
            voting = {zones[m.node_id] for m in members if not m.is_learner and m.node_id in zones}
            if len(voting) <= 1:
                # Probe: a recovered strong table waits for a second region.
                raise Waits(f"group {group} needs a voter in a second region")
        await self._partitions.check_not_splitting(table.table_id, rows)


class Confirmations(Reconciler):
    """The reconciler by which a region confirms the stretch cluster's tables in quarantine."""

    name = "strong_table_confirmations"

    def __init__(
        self,
        catalog: CatalogClient,
        stretch: StretchConnection,
        region: str,
        wall_clock: Callable[[], float],
    ) -> None:
        self.schedule = Schedule(INTERVAL_S, retry_s=RETRY_S, settle_s=0.0)
        self._catalog = catalog
        self._stretch = stretch.catalog
        self._region = region
        self._wall_clock = wall_clock
        catalog.watch(JobRow, self.schedule.wake)
        catalog.watch(TableRow, self.schedule.wake)
        stretch.catalog.watch(TableRow, self.schedule.wake)
        stretch.catalog.watch(StreamRow, self.schedule.wake)

    def _names(self) -> list[str]:
        tables = self._stretch.view.tables
        return sorted(name for name, row in tables.items() if self._region in awaited(row))

    @property
    def has_work(self) -> bool:
        """Whether a table waits for this region."""
        return bool(self._names())

    async def reconcile(self) -> None:
        """Confirm each table that agrees with this region's row. Other reconcilers bring that agreement about."""
        for name in self._names():
            stretch = await self._stretch.fetch_table(name)
            if stretch and self._region in awaited(stretch) and await self._agrees(stretch):
                # Probe: a region confirms a table in quarantine.
                try:
                    await self._stretch.write([update(confirmed(stretch, self._region))])
                except WriteConflict:
                    self.schedule.run_again()

    async def _agrees(self, stretch: TableRow) -> bool:
        """Return whether this region has not taken a stretch table's items, and its streams are recorded."""
        replica = await fetch_replica(self._catalog, stretch.name)
        own, destinations = (None, ()) if replica is None else (replica.table, replica.begun)
        if own is not None:
            # A conversion that has drained the lost partitions may be committing, also since the row was read.
            job = await self._catalog.fetch(JobRow, MAKE_REGIONAL.job_id(own.table_id))
            is_committing = job is not None and job.step in (Step.FENCE, Step.CLOSE)
            if is_committing or has_stretch_gone_back(own, stretch):
                return False
        if next_stretch_row(stretch, own, self._region) != stretch:
            return False  # its deletion protection may be newer
        rows = await fetch_streams(self._stretch, stretch)
        now_ms = int(self._wall_clock() * 1000)
        if next_recording(stretch, rows, own, self._region, now_ms, destinations):
            return False
        if any(row.status == "ENABLING" for row in rows.values()):
            return False
        return await self._catalog.fetch_table(stretch.name) == own

"""Assembles the parts of an admin that make backups and read archives."""

from admin.control.backups.backup_jobs import BackupJobs
from admin.control.backups.bulk_puts.jobs import BulkPutJobs
from admin.control.backups.cuts import Cuts
from admin.control.backups.deletes import Deletes
from admin.control.backups.erasures.ancestry import Ancestry
from admin.control.backups.erasures.clean_plans import CleanPlans
from admin.control.backups.erasures.holders import Holders
from admin.control.backups.erasures.records import ErasureRecords
from admin.control.backups.exports.jobs import ExportJobs
from admin.control.backups.imports.error_lists import ErrorLists
from admin.control.backups.imports.jobs import ImportJobs
from admin.control.backups.loads import Loads
from admin.control.backups.long_steps import LongSteps
from admin.control.backups.lost_windows import LostWindows
from admin.control.backups.old_records import OldRecords
from admin.control.backups.past.moments import Moments
from admin.control.backups.publisher import Publisher
from admin.control.backups.reading_pace import ReadingPace
from admin.control.backups.reconciler import ArchiveReconciler, Watermarks
from admin.control.backups.restore_jobs import RestoreJobs
from admin.control.backups.store_prefix import StorePrefix
from admin.control.backups.strong_tables.periods import RecoveryPeriods
from admin.control.backups.strong_tables.staging import Staging
from admin.control.backups.sweeper import Sweeper
from admin.control.features import AdminContext, Feature
from admin.control.jobs import Handler
from admin.control.tables.partitions import PartitionLifecycle
from catalog.job_kinds import CREATE_BACKUP, IMPORT_TABLE, RESTORE_TABLE, JobKind
from catalog.rows import JobRow


class Backups(Feature):
    """One admin's components for backups.

    Attributes:
        store_prefix: Where the cluster writes.
        deletes: Deletes objects from the store.
        publisher: Reads back what partitions archive, and writes their progress.
        reconciler: Keeps archives going.
        pace: Has reading give way to clients.
        cuts: Reads moments.
        erasures: Keeps the records of erasures in the store.
        holders: Lists what still holds erased items.
        moments: Finds the moments that callers name.
        loads: Fills tables.
        long_steps: Limits the steps that move data.
    """

    def __init__(
        self,
        context: AdminContext,
        partitions: PartitionLifecycle,
        survey: Watermarks,
        *,
        interval_s: float,
        on_demand_partitions: int,
        split_bytes: int,
    ) -> None:
        """Assemble the components. The keyword arguments are the admin's options."""
        catalog, client, platform = context.catalog, context.client, context.platform
        region, account_id, wall_clock = context.region, context.account_id, platform.wall_clock
        self.store_prefix = prefix = StorePrefix(
            platform.archive_store, region, lambda: client.cluster_id
        )
        self._acts = context.acts
        self.deletes = Deletes(prefix, platform.now, platform.registry)
        lost = LostWindows(catalog, prefix, wall_clock)
        self.publisher = Publisher(prefix, self.deletes, lost, wall_clock)
        self.reconciler = ArchiveReconciler(
            catalog,
            client,
            partitions,
            prefix,
            self.publisher,
            survey,
            wall_clock,
            platform.random_bytes,
            interval_s,
            platform.registry,
        )
        self.pace = ReadingPace(client, platform.now, platform.process_cpu_seconds)
        self.cuts = Cuts(catalog.view, self.reconciler, prefix, wall_clock, self.pace)
        self.erasures = ErasureRecords(catalog, prefix)
        self.holders = Holders(catalog.view, self.cuts, prefix, wall_clock)
        self.moments = Moments(catalog, self.reconciler, survey, platform.now, wall_clock)
        self.loads = Loads(
            catalog, client, partitions, wall_clock, on_demand_partitions, split_bytes
        )
        self.long_steps = LongSteps()
        self.reconcilers = (
            self.reconciler,
            Sweeper(catalog, prefix, self.deletes, lost, context.platform.deletion_clock),
            OldRecords(catalog, prefix, context.platform.deletion_clock),
            self.erasures,
            Ancestry(catalog, self.cuts, prefix),
        )
        staging = None
        if context.stretch is not None:
            staging = Staging(catalog, context.stretch, region, wall_clock)
            periods = RecoveryPeriods(catalog, context.stretch, region, wall_clock)
            self.reconcilers = (*self.reconcilers, periods, staging)
        clean_plans = CleanPlans(self.cuts, prefix, self.long_steps)
        self._backups = BackupJobs(
            catalog, partitions, self.reconciler, self.cuts, clean_plans, prefix, wall_clock
        )
        self._restores = RestoreJobs(
            catalog,
            self.cuts,
            self.loads,
            self.long_steps,
            platform.now,
            wall_clock,
            staging,
        )
        buckets, steps = platform.buckets, self.long_steps
        self._exports = ExportJobs(
            catalog, self.cuts, steps, buckets, region, account_id, wall_clock
        )
        self._imports = ImportJobs(
            catalog,
            self.loads,
            steps,
            self.pace,
            ErrorLists(prefix),
            platform,
            region=region,
            account_id=account_id,
        )
        self._bulk_puts = BulkPutJobs(
            catalog, self.loads, steps, prefix, buckets, account_id, platform.now, wall_clock
        )

    async def stop_acting(self) -> None:
        """Let the archives reach the present, if this admin has the lease."""
        if self._acts():
            await self.reconciler.last_round()

    def handlers(self) -> dict[JobKind, Handler]:
        """The handlers, by kind of job."""
        return {
            CREATE_BACKUP: self._backups.create,
            RESTORE_TABLE: self._restores.restore,
            IMPORT_TABLE: self._imports.handle,
            **self._exports.handlers(),
            **self._bulk_puts.handlers(),
        }

    def after_backups(self, delete_table: Handler) -> Handler:
        """The handler that deletes a table, made to wait for the table's backups."""

        async def handle(job: JobRow) -> JobRow | None:
            await self._backups.before_deletion(job)
            return await delete_table(job)

        return handle

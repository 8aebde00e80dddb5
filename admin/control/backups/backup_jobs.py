"""Making a backup, also the one that a deleted table leaves.

    create_backup   copy -> done   the table is archived, a moment is chosen, and a manifest names its objects

The moment is that of the call. The router has chosen it if the table was archived already; otherwise this job does,
as soon as the partitions record their changes. A backup whose moment cannot be had fails, and takes no other.

A backup copies nothing that the archive has already. Its manifest keeps those objects from being deleted. Only
in place of objects with erased items does it get copies (`erasures/clean_plans.py`).

A backup is AVAILABLE only with every write that was acknowledged before it was asked for. While a table's KMS key
cannot be used, its partitions cannot archive their last changes. The backup then waits for the key, and so does the
deletion of the table, because only its partitions have those changes.

The last backup of a strong table that is given up is older: it is the end of this region's newest window.
"""

import logging
from collections.abc import Callable
from dataclasses import replace
from typing import Final

from admin.control.backups.cuts import Cuts, Lost, gap, window_from
from admin.control.backups.erasures.clean_plans import CleanPlans
from admin.control.backups.reconciler import Advanced, ArchiveReconciler
from admin.control.backups.shared_bases import with_shared_bases
from admin.control.backups.store_prefix import StorePrefix
from admin.control.backups.strong_tables.last_backups import as_regional, is_given_up, last_moment
from admin.control.jobs import NotYet, Waits
from admin.control.tables.partitions import PartitionLifecycle
from catalog.backups.jobs import backup_id, backup_job
from catalog.backups.rows import RECOVERY_DAYS_MAX, ArchiveRow, BackupRow, Moment, row_name
from catalog.backups.times import is_unanswered
from catalog.global_tables.waiting import waiting_reason, with_waiting_reason
from catalog.json_rows import table_text
from catalog.rows import JobRow
from catalog.strong_tables.archives import has_items_elsewhere
from catalog.tables.table_descriptions import MS_PER_DAY, TableDescription
from runtime.archive.formats import BackupManifest, Plan, backup_key, encode_document
from runtime.archive.listing import read_backup
from runtime.cluster.catalog import CatalogClient, insert, remove, unchanged, update
from runtime.cluster.key_gate import is_locked_for_good, key_refusal

log = logging.getLogger(__name__)

SYSTEM_SUFFIX: Final = "00000000"
SYSTEM_NAME: Final = "{table}$DeletedTableBackup"
KEY_WAIT_MS: Final = RECOVERY_DAYS_MAX * MS_PER_DAY
"""How long a backup waits for its table's key. By then a deleted table's last backup would have expired anyway."""
FAILURE_KEPT_MS: Final = 7 * MS_PER_DAY
"""How long DescribeBackup and `quorate backups` tell why a backup has failed."""
_CLOSED: Final = "closed_to_clients"
_LAST_BACKUP: Final = "last_backup"
"""Arguments of a deletion's job: the table has rules under which clients write nothing; its last backup's id."""
_ENDED_WINDOW: Final = "ended_window"
"""The argument of a backup's job that names the folder of its moment, if that window is not written any more."""


class BackupJobs:
    """The handler of backup jobs (`admin.control.jobs`)."""

    def __init__(
        self,
        catalog: CatalogClient,
        partitions: PartitionLifecycle,
        reconciler: ArchiveReconciler,
        cuts: Cuts,
        clean_plans: CleanPlans,
        prefix: StorePrefix,
        wall_clock: Callable[[], float],
    ) -> None:
        self._catalog = catalog
        self._partitions = partitions
        self._reconciler = reconciler
        self._cuts = cuts
        self._clean_plans = clean_plans
        self._prefix = prefix
        self._wall_clock = wall_clock

    async def create(self, job: JobRow) -> JobRow | None:
        """Choose the backup's moment; then, when the store has that, write its manifest."""
        row = await self._catalog.fetch(BackupRow, str(job.args["backup_id"]))
        if row is None or row.status != "CREATING":
            await self._catalog.write([remove(job)])
            return None
        table = await self._catalog.fetch_table(row.table_name)
        if table is not None and table.converted_from == row.table_id:
            await self._fail(job, row, "Its keys were converted meanwhile")
            return None
        if table is None or table.table_id != row.table_id:
            # A deletion waits for backups, but a stored job may have outlived its table.
            await self._catalog.write([remove(job), update(_next(row, status="DELETED"))])
            return None
        if self._is_hopeless(row):
            await self._catalog.write([remove(job), update(_next(row, status="DELETED"))])
            extra = {"table": table.name, "backup": row.name, "reason": table.key_refusal}
            log.warning("a backup is given up without its table's key", extra=extra)
            return None
        if _ENDED_WINDOW in job.args:
            await self._keep_ended_window(job, row, table)
            return None
        if has_items_elsewhere(table):
            # A conversion waits for backups, so only `quorate recover` can have brought this one back.
            await self._catalog.write([remove(job), update(_next(row, status="DELETED"))])
            extra = {"table": table.name, "backup": row.name}
            log.warning("a backup is given up, because another cluster has the items", extra=extra)
            return None
        # Nobody writes to a table that is being deleted, so every moment is right for its last backup.
        is_last = row.backup_type == "SYSTEM"
        asked_ms = self._now_ms() if is_last else row.created_ms
        try:
            at_us, advanced = await self._cuts.reach_call(row.table_id, row.at_us, asked_ms)
            if not at_us:
                raise Waits(
                    (advanced.row and advanced.row.trouble) or "a partition is not archived yet"
                )
            if not row.at_us:
                row = _next(_counted(row, advanced), at_us=at_us)
                await self._catalog.write([update(row)])
            plan = await self._plan(table, at_us, advanced)
            plan = await self._clean_plans.cleaned(table, row, plan)
            store = self._prefix.store
            plan = await with_shared_bases(self._catalog, self._cuts, store, table, row, plan)
        except Lost as error:
            if is_last or (not row.cluster_backup and is_unanswered(asked_ms, self._now_ms())):
                await self._catalog.write([update(_next(row, at_us=0))])
                raise NotYet(str(error)) from error
            await self._fail(job, row, str(error))
            return None
        # The parts of a cluster backup get their moment without counts.
        await self._finish(job, _counted(row, advanced) if row.cluster_backup else row, plan)
        return None

    async def _keep_ended_window(
        self, job: JobRow, row: BackupRow, table: TableDescription
    ) -> None:
        """Finish a last backup whose moment the store has already."""
        moment = Moment(row.table_id, row.at_us, str(job.args[_ENDED_WINDOW]))
        try:
            plan = await self._clean_plans.cleaned(table, row, await self._cuts.whole_plan(moment))
        except Lost as error:
            # The deletion would sweep the rest of the window, which a restore that accepts losses can still use.
            reason = (
                f"{error}. Restore the rest with --accept-loss. To let the table go without a last backup, "
                "then switch its point-in-time recovery off"
            )
            if waiting_reason(job) != reason:
                await self._catalog.write([update(with_waiting_reason(job, reason))])
            raise NotYet(reason) from error
        counted = replace(row, item_count=plan.item_count, size_bytes=plan.size_bytes)
        await self._finish(job, counted, plan)

    async def _plan(self, table: TableDescription, at_us: int, advanced: Advanced) -> Plan:
        """Return the plan of exactly this moment. Raises `Waits` until the store has it, or `Lost`."""
        if advanced.has_missed(at_us):
            raise gap(at_us)
        window = window_from(advanced.row.windows if advanced.row else (), at_us)
        if window is None:
            raise Waits("base copies are being made")
        try:
            return await self._cuts.whole_plan(Moment(table.table_id, at_us, window.folder))
        except Lost as error:
            if table.archive == window.folder and at_us >= window.earliest_us:
                # The window offers this time, so it is damaged, and the next backup would fail too.
                await self._reconciler.begin_anew(table.table_id, str(error))
            raise

    async def _fail(self, job: JobRow, row: BackupRow, reason: str) -> None:
        """Give a backup up. DynamoDB's API has no status for that, so it is gone for clients, with a reason."""
        failure = f"the table as it was at the call cannot be had. {reason}"
        expires_ms = self._now_ms() + FAILURE_KEPT_MS
        failed = _next(row, status="DELETED", failure=failure, expires_ms=expires_ms)
        await self._catalog.write([remove(job), update(failed)])
        log.warning(
            "backup failed", extra={"table": row.table_name, "backup": row.name, "reason": failure}
        )

    def _now_ms(self) -> int:
        return int(self._wall_clock() * 1000)

    def _is_hopeless(self, row: BackupRow) -> bool:
        """Whether a backup is to wait no longer for its table's key."""
        if row.cluster_backup:
            # It must not hold back all other tables for this one. It fails, and can be made again.
            return bool(key_refusal(self._catalog.view, row.table_id))
        return self._is_key_given_up(row.table_id, row.created_ms)

    def _is_key_given_up(self, table_id: int, since_ms: int) -> bool:
        """Whether a table is locked for good, or still is after `KEY_WAIT_MS` from `since_ms`."""
        view = self._catalog.view
        is_late = self._wall_clock() * 1000 - since_ms >= KEY_WAIT_MS
        return is_locked_for_good(view, table_id) or (is_late and bool(key_refusal(view, table_id)))

    async def _finish(self, job: JobRow, row: BackupRow, plan: Plan) -> None:
        key = backup_key(self._prefix.folder, row.backup_id)
        done = _next(row, status="AVAILABLE", manifest=key)
        await self._prefix.store.put(key, encode_document(BackupManifest(done, plan)))
        await read_backup(self._prefix.store, key)
        await self._catalog.write([update(done), remove(job)])

    async def before_deletion(self, job: JobRow) -> None:
        """Finish the backups of a table that a job is about to delete. With recovery on, start one last backup.

        Raises:
            Waits: One is being made.
            NotYet: A partition does not answer.
        """
        view = self._catalog.view
        archive = await self._catalog.fetch(ArchiveRow, row_name(job.table_id))
        table = await self._catalog.fetch_table(job.table_name)
        if table is not None and table.table_id != job.table_id:
            table = None
        # (The copy of the catalog has every backup: it was written before the job, and no later one is taken.)
        ours = [row for row in view.rows(BackupRow).values() if row.table_id == job.table_id]
        system = next((row for row in ours if row.backup_type == "SYSTEM"), None)
        # The items of a strong table outlive a row that a conversion removes. So that leaves no last backup, and
        # the stretch cluster's window stays.
        lives_on = (table is not None and table.strong and not is_given_up(table)) or (
            archive is not None and archive.periods
        )
        is_on = archive is not None and archive.period_days > 0 and not lives_on
        # The row of a backup that was given up is soon removed, so the job remembers that there was one.
        is_due = is_on and system is None and _LAST_BACKUP not in job.args
        if is_due and table is not None and archive is not None:
            await self._begin_last_backup(job, table, archive, ours)
        if system is not None and system.status == "CREATING" and not is_on:
            await self._catalog.write([update(_next(system, status="DELETED"))])
            raise Waits("recovery was switched off")
        if any(row.status == "CREATING" for row in ours):
            raise Waits("a backup of the table is being made")
        if is_on and archive is not None:
            off = replace(archive, period_days=0, version=archive.version + 1)
            await self._catalog.write([update(off)])

    async def _begin_last_backup(
        self, job: JobRow, table: TableDescription, archive: ArchiveRow, earlier: list[BackupRow]
    ) -> None:
        """Write the rows of a table's last backup and raise `Waits`; return if there is nothing to keep."""
        ended = None
        if not is_given_up(table):
            await self._end_writes(job, table)
        elif (ended := await last_moment(self._prefix, archive)) is None:
            return
        created_ms = now_ms = self._now_ms()
        if ended is not None:
            # Its date must not promise later writes. It must still be the table's newest, which shows the deletion.
            window = archive.window(ended.folder)  # the row has the later time of an idle table
            end_ms = max(ended.at_us, 0 if window is None else window.latest_us) // 1000
            created_ms = max([end_ms, *(each.created_ms for each in earlier)])
        while backup_id(created_ms, SYSTEM_SUFFIX) in self._catalog.view.rows(BackupRow):
            created_ms += 1
        row = BackupRow(
            backup_id(created_ms, SYSTEM_SUFFIX),
            SYSTEM_NAME.format(table=table.name),
            table.table_id,
            table.name,
            table_text(table if ended is None else as_regional(table)),
            created_ms,
            "SYSTEM",
            expires_ms=max(created_ms, now_ms) + RECOVERY_DAYS_MAX * MS_PER_DAY,
            at_us=0 if ended is None else ended.at_us,
        )
        making = backup_job(row)
        # With the job's row, so that two admins do not make one each.
        args = {**job.args, _LAST_BACKUP: row.backup_id}
        writes = [insert(row), update(replace(job, args=args, version=job.version + 1))]
        if ended is not None:
            making = replace(making, args={**making.args, _ENDED_WINDOW: ended.folder})
            writes.append(unchanged(archive))
        await self._catalog.write([*writes, insert(making)])
        raise Waits("the table's last backup is being made")

    async def _end_writes(self, job: JobRow, table: TableDescription) -> None:
        """Return once no write to a table that is being deleted can be acknowledged any more.

        A router that has not heard of the deletion still sends writes, and the last backup must not miss those.
        """
        if _CLOSED not in job.args:
            closing = replace(job, args={**job.args, _CLOSED: 1}, version=job.version + 1)
            newer = replace(table, rules_version=table.rules_version + 1, version=table.version + 1)
            await self._catalog.write([update(closing), update(newer)])
            raise Waits("the table's partitions get their last rules")
        try:
            await self._partitions.end_writes(table)
        except NotYet:
            # An intent cannot be committed without the table's key.
            if self._is_key_given_up(table.table_id, job.created_ms):
                args = {**job.args, _LAST_BACKUP: ""}
                await self._catalog.write(
                    [update(replace(job, args=args, version=job.version + 1))]
                )
                name = SYSTEM_NAME.format(table=table.name)
                extra = {"table": table.name, "backup": name, "reason": table.key_refusal}
                log.warning("a backup is given up without its table's key", extra=extra)
            raise


def _counted(row: BackupRow, advanced: Advanced) -> BackupRow:
    return replace(row, item_count=advanced.item_count, size_bytes=advanced.size_bytes)


def _next(row: BackupRow, **changes: object) -> BackupRow:
    return replace(row, **changes, version=row.version + 1)  # type: ignore[arg-type]

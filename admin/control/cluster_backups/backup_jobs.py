"""Makes and deletes cluster backups. One job does both, by the status of the backup's row.

    CREATING, no moment   every table gets a `BackupRow`, which has it archived; when all of them are in the
                          store, the moment is chosen and the catalog is copied
    CREATING              each `BackupRow` gets the moment and its job; the manifest is written when all are done
    FAILED, DELETING      the manifest goes first, then the tables' backups and the copy

Every write is on condition of the row's version, so an admin that has lost its lease changes nothing.
"""

import re
from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from admin.control.backups.reconciler import ArchiveReconciler
from admin.control.cluster_backups import stored
from admin.control.cluster_backups.context import BackupContext, Malformed, NotFound, Refused
from admin.control.cluster_backups.copying import Copier
from admin.control.jobs import NotYet, Waits
from catalog.backups.jobs import backup_id, backup_job, why_no_archives
from catalog.backups.rows import SCHEDULED_PREFIX, ArchiveRow, BackupRow, RestoreRow, row_name
from catalog.cluster_backups.omissions import DELETED, TABLE, Omission, kept
from catalog.cluster_backups.rows import CLUSTER_BACKUPS_MAX, ClusterBackupRow, RestoreOrderRow
from catalog.cluster_backups.schedule import Expiry
from catalog.cluster_backups.strong_tables import has_own_items
from catalog.job_kinds import CLUSTER_BACKUP
from catalog.json_rows import table_of_text, table_text
from catalog.rows import JobRow, TableRow
from catalog.tables.system_tables import users_tables
from datamodel.plurals import counted
from datamodel.stored_times import is_in_future
from datamodel.wording import some, time_text
from runtime.archive.formats import Damaged
from runtime.cluster.catalog import RowWrite, WritePlan, insert, remove, unchanged, update
from runtime.cluster.catalog_view import CatalogView
from runtime.objects.store import StoreError

TABLES_PER_WRITE: Final = 20
ADVANCING_MAX: Final = 8
"""Maximum archives that the job opens or advances at a time. Advancing all at each poll would starve the copies.
"""
ATTEMPTS_MAX: Final = 10

_NAME: Final = re.compile(r"[a-zA-Z0-9_.-]{3,255}")


def parts_of(view: CatalogView, row: ClusterBackupRow) -> list[BackupRow]:
    """Return the backups of tables that belong to a cluster backup."""
    rows = view.rows(BackupRow).values()
    return [
        each for each in rows if each.cluster_backup == row.backup_id and each.status != "DELETED"
    ]


def last_copies(view: CatalogView, row: ClusterBackupRow) -> list[BackupRow]:
    """Return the parts of a cluster backup whose tables are deleted, and have no other backup that stays."""
    wholes = view.rows(ClusterBackupRow)
    kept = {each.backup_id for each in wholes.values() if each.status == "AVAILABLE"}
    if row.backup_id not in kept:
        return []
    kept = {"", *kept} - {row.backup_id}
    tables = [each for each in view.tables.values() if each.status != "DELETING"]
    elsewhere = {table_id for each in tables for table_id in (each.table_id, each.converted_from)}
    elsewhere.update(
        each.table_id
        for each in view.rows(BackupRow).values()
        if each.status == "AVAILABLE" and each.cluster_backup in kept
    )
    return [
        each for each in parts_of(view, row) if each.item_count and each.table_id not in elsewhere
    ]


def archived_from_us(view: CatalogView, table_id: int) -> int:
    """Return the first moment of the window that a table writes to; 0 until all of the table is in the store."""
    row, table = view.rows(ArchiveRow).get(row_name(table_id)), view.tables_by_id.get(table_id)
    if row is None or table is None:
        return 0
    window = next((each for each in row.windows if each.folder == table.archive), None)
    return 0 if window is None or not window.latest_us else max(window.earliest_us, 1)


class BackupJobs:
    """Begins and deletes cluster backups on request, and handles their job."""

    def __init__(
        self,
        context: BackupContext,
        reconciler: ArchiveReconciler,
        copier: Copier,
    ) -> None:
        self._context = context
        self._catalog = context.catalog
        self._reconciler = reconciler
        self._copier = copier

    # --- requests ---

    async def begin(self, name: str, sequence: int = 0, retention_ms: int = 0) -> ClusterBackupRow:
        """Create the job of a new backup, or return the backup of that name that is being made.

        The schedule gives a `sequence` number and its retention period. A backup with that number is returned.

        Raises:
            Refused, StoreError, CatalogUnavailable: Nothing was begun.
        """
        context, now_ms = self._context, self._context.now_ms()
        prefix = SCHEDULED_PREFIX if sequence else "cluster-"
        name = name or prefix + re.sub("[-:]", "", time_text(now_ms // 1000 * 1000))
        if not _NAME.fullmatch(name):
            raise Malformed("a backup's name has 3 to 255 letters, digits, '_', '.' and '-'")
        # Report a wrong store now, not from a job.
        await context.store.folders(f"{context.store_prefix}/clusters/")
        if reason := why_no_archives(self._catalog.view.current_nodes()) or context.backup_hold():
            raise Refused(reason)
        rows = await self._catalog.fetch_all(ClusterBackupRow)
        for row in rows:
            if (row.name == name and row.status == "CREATING") or 0 < sequence == row.sequence:
                return row
            if row.name == name and row.status == "AVAILABLE":
                raise Refused(f"there is a cluster backup {name} already: choose another name")
        if len(rows) >= CLUSTER_BACKUPS_MAX:
            raise Refused(
                f"there are {len(rows)} cluster backups: delete some with `quorate backups --delete`"
            )
        row = ClusterBackupRow(
            context.new_id(),
            name,
            now_ms,
            context.store_prefix,
            sequence=sequence,
            retention_ms=retention_ms,
        )
        async with context.beginning(row):
            await self._catalog.write([insert(row), insert(self._job(row))])
        return row

    async def delete(
        self, named: str, max_items: int | None = None, *, only_checks: bool = False
    ) -> ClusterBackupRow:
        """Start deleting the cluster backup with that name or id. Raises `Refused` or `CatalogUnavailable`.

        `max_items` is the most items of deleted tables that may lose their last backup; None: any number.
        """

        async def plan() -> WritePlan[ClusterBackupRow]:
            rows = await self._catalog.fetch_all(ClusterBackupRow)
            found = [row for row in rows if named in (row.name, row.backup_id)]
            found = [row for row in found if row.status != "DELETING"] or found[:1]
            if not found:
                writes, shown = await self._give_up_system_backup(named)
                return ([], replace(shown, status="AVAILABLE")) if only_checks else (writes, shown)
            if len(found) > 1:
                ids = some(row.backup_id for row in found)
                raise Refused(f"several cluster backups are named {named}; give the id: {ids}")
            row = found[0]
            await self._catalog.catch_up()
            if readers := self._readers(row):
                raise Refused(f"cluster backup {row.name} is being restored, into {some(readers)}")
            last = last_copies(self._catalog.view, row)
            items = sum(each.item_count for each in last)
            if max_items is not None and items > max_items:
                raise Refused(
                    f"cluster backup {row.name} is the last backup of {counted(items, 'item')} of deleted tables:"
                    f" {some(each.table_name for each in last)}. If you mean to lose them, give --max-items {items}"
                )
            return ([], row) if only_checks else await self._plan_deletion(row)

        return await self._catalog.change(plan, ATTEMPTS_MAX)

    async def expire(self, expiry: Expiry) -> bool:
        """Start deleting an expired backup unless a restore may read it, and return whether that was done.

        Raises:
            WriteConflict: The backup or its successor has changed. A restore that begins changes its backup's row.
            CatalogUnavailable: The catalog does not answer.
        """
        writes, _ = await self._plan_deletion(expiry.row)
        await self._catalog.catch_up()
        # Only its plan in the store says which backups a `quorate restore` has yet to read, so it holds them all.
        orders = self._catalog.view.rows(RestoreOrderRow).values()
        if any(each.status == "IN_PROGRESS" for each in orders) or self._readers(expiry.row):
            return False
        await self._catalog.write([*writes, unchanged(expiry.successor)])
        return True

    async def _plan_deletion(self, row: ClusterBackupRow) -> WritePlan[ClusterBackupRow]:
        job = await self._catalog.fetch(JobRow, CLUSTER_BACKUP.job_id(row.backup_id))
        going = _next(row, status="DELETING", trouble="")
        return [update(going), insert(self._job(going)) if job is None else unchanged(job)], going

    async def _give_up_system_backup(self, named: str) -> WritePlan[ClusterBackupRow]:
        """Plan the deletion of a system backup that the store has lost.

        DeleteBackup refuses system backups, and a lost one would hold up every change of keys until it expires.
        """
        rows = await self._catalog.fetch_all(BackupRow)
        row = next((each for each in rows if each.backup_id == named), None)
        if row is None or row.backup_type != "SYSTEM" or row.status != "AVAILABLE":
            raise NotFound(
                f"there is no cluster backup {named}; `aws dynamodb delete-backup` deletes that of a table"
            )
        if await anext(aiter(self._context.store.objects(row.manifest)), None):
            raise Refused(f"the store has the system backup {named}, which stays until it expires")
        shown = ClusterBackupRow(
            named, row.name, row.created_ms, self._context.store_prefix, status="DELETING"
        )
        return [update(replace(row, status="DELETED", version=row.version + 1))], shown

    def _readers(self, row: ClusterBackupRow) -> list[str]:
        """Return the names of the tables that are being filled from a cluster backup."""
        view = self._catalog.view
        ids = {each.backup_id for each in parts_of(view, row)}
        return [
            each.table_name
            for each in view.rows(RestoreRow).values()
            if each.status == "IN_PROGRESS" and each.source_backup_arn.rpartition("/")[2] in ids
        ]

    def _job(self, row: ClusterBackupRow) -> JobRow:
        # The id is used again for the deletion, which must not look older than the first job.
        args = {"backup_id": row.backup_id}
        now_ms = self._context.now_ms()
        return CLUSTER_BACKUP.new((row.backup_id,), "", 0, now_ms, args, version=row.version)

    # --- the job ---

    async def handle(self, job: JobRow) -> JobRow | None:
        """Do what the backup's row asks for next."""
        row = await self._catalog.fetch(ClusterBackupRow, str(job.args["backup_id"]))
        await self._catalog.catch_up()
        if row is None or row.status == "AVAILABLE":
            await self._catalog.write([remove(job), *([unchanged(row)] if row else [])])
            return None
        try:
            if row.status == "CREATING" and row.home != self._context.store_prefix:
                raise Damaged("the cluster has got a new identity meanwhile; run it again")
            if row.status != "CREATING":
                await self._clear(row, job)
                return None
            await (self._finish(row) if row.at_us else self._choose_moment(row))
        except (StoreError, Refused) as error:
            if row.status != "FAILED" and row.trouble != str(error):
                await self._catalog.write([update(_next(row, trouble=str(error)))])
            raise NotYet(str(error)) from error
        except Damaged as error:
            await self._catalog.write([update(_next(row, status="FAILED", trouble=str(error)))])
        return job

    async def _write_each(self, row: ClusterBackupRow, writes: Sequence[list[RowWrite]]) -> None:
        for first in range(0, len(writes), TABLES_PER_WRITE):
            some_tables = writes[first : first + TABLES_PER_WRITE]
            await self._catalog.write([unchanged(row), *(w for each in some_tables for w in each)])

    async def _choose_moment(self, row: ClusterBackupRow) -> None:
        view, now_ms = self._catalog.view, self._context.now_ms()
        # Later tables stay out: where tables come and go all the time, there would never be a moment. One that a
        # wrong clock has stamped is not later, and would stay out of every backup until its time has come.
        tables = {
            table.table_id: table
            for table in users_tables(view.tables.values())
            if table.for_clients.serves_items
            and (table.created_ms <= row.created_ms or is_in_future(table.created_ms, now_ms))
            and not table.key_refusal
            and has_own_items(table)
        }
        if any(table.converts_to and table.is_fenced for table in tables.values()):
            raise Waits("a table is paused for the conversion of its keys")
        parts = {each.table_id: each for each in parts_of(view, row)}
        writes = [[_deletion(part)] for table_id, part in parts.items() if table_id not in tables]
        writes += [
            [insert(_part(row, table)), unchanged(table)]
            for table_id, table in tables.items()
            if table_id not in parts
        ]
        await self._write_each(row, writes)
        # The moment is chosen when all copies are whole, so that a gap in one table's archive during those hours
        # does not cost the backup of all others.
        if copying := [
            each for each in tables.values() if not archived_from_us(view, each.table_id)
        ]:
            first = sorted(copying, key=lambda table: bool(table.archive))[:ADVANCING_MAX]
            await self._reconciler.common_moment(table.table_id for table in first)
            if all(table.archive and not archived_from_us(view, table.table_id) for table in first):
                raise Waits("base copies are being made")
            return
        at_us = (
            await self._reconciler.common_moment(list(tables))
            if tables
            else self._context.now_ms() * 1000
        )
        if not all(0 < archived_from_us(view, table_id) <= at_us for table_id in tables):
            raise Waits("an archive has begun anew")
        parts_by_id = {_part_id(row, table): table for table in tables.values()}
        timed = _next(row, at_us=at_us, trouble="")
        await self._catalog.write([update(await self._copier.write(timed, parts_by_id))])

    async def _finish(self, row: ClusterBackupRow) -> None:
        context, view = self._context, self._catalog.view
        # DynamoDB's clients take a backup's date for its moment, so a part is dated at that.
        dated_ms = max(row.created_ms, min(row.at_us // 1000, context.now_ms()))
        timed = [
            replace(part, at_us=row.at_us, created_ms=dated_ms, version=part.version + 1)
            for part in parts_of(view, row)
            if not part.at_us and backup_job(part).job_id not in view.jobs
        ]
        await self._write_each(row, [[update(part), insert(backup_job(part))] for part in timed])
        parts = {part.backup_id: part for part in parts_of(view, row)}
        if any(part.status == "CREATING" for part in parts.values()):
            raise Waits("backups of tables are being made")
        copy = await stored.read(
            context.store, stored.copy_key(context.store_prefix, row), stored.CatalogCopy
        )
        gone = []
        for saved in copy.tables:
            part = parts.get(saved.backup_id)
            if part is not None and part.at_us == row.at_us:
                continue
            table = table_of_text(saved.table)
            present = view.tables.get(table.name)
            is_same = present is not None and table.table_id in (
                present.table_id,
                present.converted_from,
            )
            if part is not None or (is_same and present is not None and present.serves_items):
                reason = (
                    f"the archive of {table.name} does not have the backup's moment; run it again"
                )
                await self._catalog.write([update(_next(row, status="FAILED", trouble=reason))])
                return
            gone.append(Omission(TABLE, table.name, DELETED, table_id=table.table_id))
        done = _next(
            row,
            status="AVAILABLE",
            trouble="",
            omissions=kept([*row.left_out, *gone]) if gone else row.omissions,
        )
        manifest = stored.ClusterManifest(
            done,
            tuple(parts),
            sum(part.item_count for part in parts.values()),
            sum(part.size_bytes for part in parts.values()),
        )
        await stored.write(
            context.store, stored.manifest_key(context.store_prefix, row.backup_id), manifest
        )
        await self._catalog.write([update(done)])

    async def _clear(self, row: ClusterBackupRow, job: JobRow) -> None:
        # No manifest has unfinished parts. They go even while the store is unavailable, since DeleteTable waits for
        # them.
        parts = parts_of(self._catalog.view, row)
        await self._write_each(
            row, [[_deletion(each)] for each in parts if each.status == "CREATING"]
        )
        store, prefix = self._context.store, self._context.store_prefix
        await store.delete([stored.manifest_key(prefix, row.backup_id)])
        await self._write_each(
            row, [[_deletion(part)] for part in parts_of(self._catalog.view, row)]
        )
        await store.delete(
            [each.key async for each in store.objects(stored.folder_of(prefix, row.backup_id))]
        )
        await self._catalog.write(
            [remove(job), remove(row) if row.status == "DELETING" else unchanged(row)]
        )


def _next(row: ClusterBackupRow, **changes: object) -> ClusterBackupRow:
    return replace(row, version=row.version + 1, **changes)  # type: ignore[arg-type]


def _part_id(row: ClusterBackupRow, table: TableRow) -> str:
    """Return the id of a table's backup, equal at every attempt. It never ends in zeros like a system backup's."""
    number = (int(row.backup_id.rpartition("-")[2], 16) + table.table_id) % 0xFFFF_FFFF + 1
    return backup_id(row.created_ms, f"{number:08x}")


def _part(row: ClusterBackupRow, table: TableRow) -> BackupRow:
    return BackupRow(
        _part_id(row, table),
        row.name,
        table.table_id,
        table.name,
        table_text(table),
        row.created_ms,
        cluster_backup=row.backup_id,
    )


def _deletion(part: BackupRow) -> RowWrite:
    return update(replace(part, status="DELETED", version=part.version + 1))

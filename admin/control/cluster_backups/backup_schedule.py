"""Begins cluster backups on a schedule, and deletes them after their retention period.

`catalog.cluster_backups.schedule` decides from the backups' rows alone, so the next admin goes on where
the last one has stopped.
"""

import logging
from collections.abc import Callable
from typing import Final

from prometheus_client import CollectorRegistry, Gauge

from admin.control.cluster_backups.backup_jobs import BackupJobs
from admin.control.cluster_backups.context import BackupContext, Refused
from admin.control.cluster_backups.subjects import parts_by_whole, whole_verified_ms
from admin.control.reconcilers import Reconciler
from admin.control.schedule import Schedule
from catalog.backups.rows import BackupRow
from catalog.cluster_backups.rows import ClusterBackupRow, RestoreOrderRow
from catalog.cluster_backups.schedule import BackupPolicy, ScheduledBackup
from catalog.cluster_backups.strong_tables import has_own_items, why_without_items
from catalog.identities.rows import Role, User
from catalog.kms.rows import KmsKey
from catalog.tables.system_tables import users_tables
from catalog.triggers.rows import FunctionRow
from runtime.cluster.catalog_view import CatalogView
from runtime.objects.store import StoreError

log = logging.getLogger(__name__)

POLL_S_MIN, POLL_S_MAX = 0.25, 30.0
POLLS_PER_INTERVAL: Final = 4
DELETING_MAX: Final = 8
"""Maximum scheduled backups that are being deleted at a time. Further ones wait, so that jobs cannot pile up."""


def scheduled_backups(view: CatalogView) -> list[ScheduledBackup]:
    """Return the backups that the schedule has begun, the newest first."""
    parts = parts_by_whole(view.rows(BackupRow).values())
    wanted = {
        table.table_id
        for table in view.tables.values()
        if table.status != "DELETING"
        if has_own_items(table) or ((why := why_without_items(table)) and not why.is_accepted)
    }
    rows = [row for row in view.rows(ClusterBackupRow).values() if row.sequence]
    return [
        ScheduledBackup(
            row,
            row.status == "AVAILABLE" and whole_verified_ms(view, row, parts[row.backup_id]) > 0,
            wanted.intersection(part.table_id for part in parts[row.backup_id]),
        )
        for row in sorted(rows, key=lambda row: (row.sequence, row.backup_id), reverse=True)
    ]


def _is_worth_a_first_backup(view: CatalogView) -> bool:
    """Whether a cluster has something to lose, and is not being restored.

    A backup of a new cluster would hold nothing, yet count for its whole interval.
    """
    if any(each.status == "IN_PROGRESS" for each in view.rows(RestoreOrderRow).values()):
        return False
    has_table = any(table.for_clients.serves_items for table in users_tables(view.tables.values()))
    return has_table or any(view.rows(kind) for kind in (User, Role, KmsKey, FunctionRow))


class BackupSchedule(Reconciler):
    """The reconciler of scheduled cluster backups. It does nothing without a store, or with an interval of 0."""

    name = "scheduled_backups"

    def __init__(
        self,
        context: BackupContext,
        jobs: BackupJobs,
        policy: BackupPolicy,
        deletion_clock: Callable[[], float],
        registry: CollectorRegistry,
    ) -> None:
        poll_s = policy.interval_ms / 1000 / POLLS_PER_INTERVAL
        self.schedule = Schedule(min(max(poll_s, POLL_S_MIN), POLL_S_MAX))
        self._context = context
        self._jobs = jobs
        self._policy = policy
        self._deletion_clock = deletion_clock
        self._reason = ""
        self._failing = Gauge(
            "quorate_admin_backup_schedule_failing",
            "1 while scheduled cluster backups cannot be made, verified in time or deleted.",
            registry=registry,
        )

    @property
    def has_work(self) -> bool:
        """Whether a schedule is set, and has a store."""
        return self._policy.interval_ms > 0 and self._context.archive_store is not None

    def forget(self) -> None:
        """Report no failure, because another admin keeps the schedule now."""
        self._report("")

    async def reconcile(self) -> None:
        """Begin the backup that is due, report a failure, and delete what has expired."""
        view, now_ms = self._context.catalog.view, self._context.now_ms()
        backups = scheduled_backups(view)
        reason = self._policy.why_failing(backups, now_ms)
        if self._policy.is_due(backups, now_ms) and (backups or _is_worth_a_first_backup(view)):
            try:
                sequence = backups[0].row.sequence + 1 if backups else 1
                row = await self._jobs.begin("", sequence, self._policy.retention_ms)
                log.info("a scheduled backup begins", extra={"backup": row.name})
            except Exception as error:
                # An attempt that leaves no row shows nowhere else, whatever has ended it.
                reason = f"no backup can begin: {error}"
                if not isinstance(error, Refused | StoreError):
                    self._report(reason)
                    raise
        self._report(reason)
        judged_ms = int(self._deletion_clock() * 1000)
        if not judged_ms:
            return  # deletions are paused
        room = DELETING_MAX - sum(each.row.status == "DELETING" for each in backups)
        for expiry in reversed(list(self._policy.expired(backups, judged_ms))):
            if room > 0 and await self._jobs.expire(expiry):
                room -= 1
                log.info("a scheduled backup has expired", extra={"backup": expiry.row.name})

    def _report(self, reason: str) -> None:
        if reason and reason != self._reason:
            log.warning("scheduled backups fail", extra={"reason": reason})
        self._reason = reason
        self._failing.set(bool(reason))

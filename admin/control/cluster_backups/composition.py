"""Assembles the components for cluster backups."""

from collections.abc import Callable
from functools import partial
from math import ceil

from admin.control.backups.composition import Backups
from admin.control.cluster_backups.access_copy import AccessCopier
from admin.control.cluster_backups.backup_jobs import BackupJobs
from admin.control.cluster_backups.backup_schedule import BackupSchedule
from admin.control.cluster_backups.context import BackupContext
from admin.control.cluster_backups.copying import Copier
from admin.control.cluster_backups.empty_cluster import EmptyCluster
from admin.control.cluster_backups.evidence import Evidence
from admin.control.cluster_backups.planning import Planner
from admin.control.cluster_backups.restore_jobs import RestoreJobs
from admin.control.cluster_backups.verification_schedule import VerificationSchedule
from admin.control.cluster_backups.verifying import Verifier
from admin.control.features import AdminContext, Feature
from admin.control.jobs import Handler
from catalog.cluster_backups.schedule import BackupPolicy
from catalog.job_kinds import CLUSTER_BACKUP, RESTORE_ORDER, JobKind
from catalog.tables.table_descriptions import MS_PER_DAY
from proto import admin_pb2
from runtime.access.identities import Identities
from runtime.access.secret_cipher import SecretCipher
from runtime.encryption.table_keys import TableKeys
from runtime.settings.backups import RETENTION_DAYS
from runtime.triggers.store import TriggerStore


class ClusterBackups(Feature):
    """The components that the service calls, the handlers of the two jobs, and the two schedules.

    `auth_mode` returns this admin's mode. `keep_record` gets the record of each verification that has ended.
    """

    def __init__(
        self,
        admin: AdminContext,
        tables: Backups,
        secret_cipher: SecretCipher,
        identities: Identities,
        table_keys: TableKeys,
        auth_mode: Callable[[], str],
        keep_record: Callable[[admin_pb2.Verification], None],
        *,
        interval_s: float,
        retention_days: float | None,
        verify_interval_s: float,
        verify_rate_bytes: int | None,
        is_stretch: bool,
    ) -> None:
        platform = admin.platform
        self.context = context = BackupContext(
            admin.catalog,
            admin.client,
            admin.history,
            TriggerStore(admin.catalog, admin.client, platform.wall_clock),
            platform.archive_store,
            admin.region,
            admin.account_id,
            lambda: admin.client.cluster_id,
            platform.wall_clock,
            platform.random_bytes,
            admin.stretch,
            is_stretch,
            platform.backup_hold,
        )
        self.backups = BackupJobs(
            context, tables.reconciler, Copier(context, identities, auth_mode)
        )
        self.planner = Planner(context, secret_cipher, identities, table_keys, auth_mode)
        empty_cluster = partial(EmptyCluster, context, secret_cipher, table_keys, tables, platform)
        evidence = Evidence(context, keep_record)
        self.verifier = Verifier(context, secret_cipher, empty_cluster, evidence)
        self.schedule = VerificationSchedule(
            context,
            self.verifier,
            evidence,
            tables,
            interval_s=verify_interval_s,
            backup_interval_s=interval_s,
            rate_bytes=verify_rate_bytes,
            registry=platform.registry,
        )
        policy = BackupPolicy(
            ceil(interval_s * 1000),
            ceil((RETENTION_DAYS if retention_days is None else retention_days) * MS_PER_DAY),
            is_retroactive=retention_days is not None,
        )
        self.reconcilers = (
            AccessCopier(context, identities, auth_mode),
            self.schedule,
            BackupSchedule(
                context, self.backups, policy, platform.deletion_clock, platform.registry
            ),
        )
        self._restores = RestoreJobs(
            context, tables.deletes, secret_cipher, identities, table_keys, admin.hold_deletions
        )

    def handlers(self) -> dict[JobKind, Handler]:
        """The handlers, by kind of job."""
        return {CLUSTER_BACKUP: self.backups.handle, RESTORE_ORDER: self._restores.handle}

    async def stop_acting(self) -> None:
        """Cancel the verification that is under way."""
        await self.schedule.stop()

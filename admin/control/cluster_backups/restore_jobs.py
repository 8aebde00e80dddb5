"""Carries out the plan of a `quorate restore`.

    begin   identities and KMS keys are added, their secrets re-encrypted; resource policies can then name them
    fill    each table goes through its `Stage`s. Its own restore job fills it; this one then gives it its settings.
            Functions, triggers, DAX clusters, dashboards and alarms come last, when their tables are there.
            The step ends when the enabled triggers have started.
    close   the plan is deleted from the store

Whatever is done for a table is written together with the order's row, so it is done once.
"""

from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import Final

from admin.control.backups.deletes import Deletes
from admin.control.cluster_backups import stored
from admin.control.cluster_backups.context import BackupContext, Refused
from admin.control.cluster_backups.kms_keys import add_kms
from admin.control.cluster_backups.old_secrets import secrets_of
from admin.control.cluster_backups.services import add_services, await_triggers
from admin.control.cluster_backups.stored import PlannedTable, RestorePlan
from admin.control.cluster_backups.table_keys import restored_key
from admin.control.jobs import NotYet, Waits
from catalog.alarms.rows import Account, AlarmRow
from catalog.backups.jobs import restore_job
from catalog.backups.overrides import table_request
from catalog.backups.rows import ArchiveRow, BackupRow, RestoreRow, row_name
from catalog.cluster_backups.identities import SavedIdentities, missing_rows
from catalog.cluster_backups.rows import RestoreOrderRow, Stage
from catalog.cluster_backups.settings import (
    Attachments,
    moved_insights,
    moved_policy,
    moved_targets,
    stream_arns,
    with_first_settings,
    with_last_settings,
)
from catalog.cluster_backups.strong_tables import restored_replica
from catalog.identities.directory import Draft
from catalog.identities.rows import AccessKey
from catalog.identities.rules import check_storable
from catalog.insight_rows import InsightRow
from catalog.job_kinds import APPLY_RULES, Step
from catalog.jobs import change_jobs, new_stream, rules_job
from catalog.json_rows import table_of_text
from catalog.resource_policies.rows import ResourcePolicyRow, policy_row_name
from catalog.rows import NEXT_TABLE_ID, JobRow, SettingRow, TableRow
from catalog.scaling.rows import TARGETS, ScalingRow, target_row
from catalog.stretch import Quarantine
from catalog.strong_tables.quarantine import confirmers, release_job, with_quarantine
from catalog.strong_tables.settings import belong_together
from catalog.tables.table_descriptions import table_arn
from catalog.tables.table_requests import new_table
from datamodel.api.requests.backups import RestoreTableFromBackupInput
from datamodel.errors import DynamoDBError
from datamodel.policies.moving import UnmovablePolicy
from runtime.access.identities import Identities
from runtime.access.secret_cipher import KeyringLocked, SecretCipher
from runtime.archive.formats import Damaged
from runtime.cluster.catalog import RowWrite, insert, remove, unchanged, update
from runtime.cluster.new_tables import creation, in_order_of, numbered
from runtime.cluster.quotas import check_new_table, fetch_counter, quotas_in
from runtime.encryption.table_keys import TableKeys
from runtime.history.alarms import writes_of
from runtime.history.table import HistoryUnavailable
from runtime.objects.store import StoreError
from services.alarms.backups import restoring

LOADING_MAX: Final = 100
"""Maximum tables of one restore that exist and are not yet filled. The others wait without a row."""
IDENTITIES_PER_WRITE: Final = 8
"""Maximum number of identities in one write. Each can have 256 KiB."""
ALARMS_PER_WRITE: Final = 20
FAILURES_KEPT: Final = 10
ORDERS_KEPT: Final = 50
"""Number of ended restores that are still listed."""

_Move = tuple[Stage, list[RowWrite]]


def draft_of(planned: PlannedTable, now_ms: int) -> TableRow:
    """Return the description of a planned table while it is filled, without its id."""
    source = table_of_text(planned.source)
    request = RestoreTableFromBackupInput(
        TargetTableName=planned.name, BackupArn=planned.backup_arn
    )
    asked = table_request(request, source)
    draft = new_table(asked, planned.name, table_id=0, uuid=planned.uuid, now_ms=now_ms)
    draft = replace(in_order_of(draft, source), is_loading=True)
    return draft if planned.attachments is None else with_first_settings(draft, source)


class RestoreJobs:
    """The handler of the job that carries out a `quorate restore`."""

    def __init__(
        self,
        context: BackupContext,
        deletes: Deletes,
        secret_cipher: SecretCipher,
        identities: Identities,
        table_keys: TableKeys,
        hold_deletions: Callable[[], None],
    ) -> None:
        self._hold_deletions = hold_deletions
        self._context = context
        self._deletes = deletes
        self._catalog = context.catalog
        self._secret_cipher = secret_cipher
        self._table_keys = table_keys
        self._identities = identities
        self._plans: dict[str, RestorePlan] = {}  # of running jobs

    async def handle(self, job: JobRow) -> JobRow | None:
        """Do the job's step, or as much of it as can be done now."""
        order = await self._catalog.fetch(RestoreOrderRow, str(job.args["restore_id"]))
        try:
            if order is None or order.status != "IN_PROGRESS":
                await self._close(job)
                return None
            plan = await self._plan(order)
            if job.step == Step.BEGIN:
                await self._add_identities(plan.identities)
                if any(key.state == "PendingDeletion" for key in plan.kms.keys):
                    self._hold_deletions()
                await add_kms(self._context, self._secret_cipher, plan.kms)
                return await self._go_on(job, Step.FILL, order)
            if order.has_all_tables:
                return await self._go_on(job, Step.CLOSE, await self._finish(order, plan))
        except (StoreError, HistoryUnavailable, Refused, KeyringLocked) as error:
            if order is not None and order.status == "IN_PROGRESS" and order.trouble != str(error):
                waiting = replace(order, trouble=str(error), version=order.version + 1)
                await self._catalog.write([update(waiting)])
            raise NotYet(str(error)) from error
        except (Damaged, DynamoDBError) as error:
            assert order is not None
            failed = replace(order, status="FAILED", failures=(*order.failures, str(error)))
            return await self._go_on(job, Step.CLOSE, failed)
        if not (await self._advance(order, plan)).has_all_tables:
            raise Waits("tables are being restored")
        return job

    async def _finish(self, order: RestoreOrderRow, plan: RestorePlan) -> RestoreOrderRow:
        """Add all that comes after the tables, and return the order as it ends."""
        await self._catalog.catch_up()
        table_ids = {
            planned.name: table_id
            for planned, stage, table_id in zip(
                plan.tables, order.stages, order.table_ids, strict=True
            )
            if stage == Stage.DONE
        }
        failures = await add_services(self._context, plan.services, order, table_ids)
        await self._add_alarms(plan.alarms, order)
        failures += await await_triggers(self._context, order)
        return replace(
            order,
            status="FAILED" if failures or Stage.FAILED in order.stages else "COMPLETED",
            failures=(*order.failures, *failures)[:FAILURES_KEPT],
            omissions=plan.omissions,  # a stored order may lack them
        )

    async def _plan(self, order: RestoreOrderRow) -> RestorePlan:
        if order.restore_id not in self._plans:
            key = stored.plan_key(self._context.store_prefix, order.restore_id)
            self._plans[order.restore_id] = await stored.read(self._context.store, key, RestorePlan)
        return self._plans[order.restore_id]

    async def _go_on(self, job: JobRow, step: Step, order: RestoreOrderRow) -> JobRow:
        following = replace(job, step=step, version=job.version + 1)
        changed = replace(order, trouble="", version=order.version + 1)
        await self._catalog.write([update(following), update(changed)])
        return following

    async def _close(self, job: JobRow) -> None:
        restore_id = str(job.args["restore_id"])
        self._plans.pop(restore_id, None)
        await self._deletes.discard([stored.plan_key(self._context.store_prefix, restore_id)])
        orders = sorted(self._catalog.view.rows(RestoreOrderRow).items())
        ended = [order for _, order in orders if order.status != "IN_PROGRESS"]
        await self._catalog.write([remove(job), *map(remove, ended[:-ORDERS_KEPT])])

    # --- identities ---

    async def _add_identities(self, saved: SavedIdentities) -> None:
        await self._identities.sync()
        missing = missing_rows(saved, self._identities.directory)
        keys = [row for row in missing if isinstance(row, AccessKey)]
        secrets = await secrets_of(keys, saved.keyring, self._secret_cipher)

        def plan(first: int, draft: Draft) -> None:
            for row in missing[first : first + IDENTITIES_PER_WRITE]:
                if draft.directory.row(type(row), row.id) is not None:
                    continue
                check_storable(draft.directory, row)
                if isinstance(row, AccessKey):
                    draft.put_key(row, secrets[row.id])
                else:
                    draft.put(row)

        for first in range(0, len(missing), IDENTITIES_PER_WRITE):
            await self._identities.change(partial(plan, first))

    # --- alarms ---

    async def _add_alarms(self, alarms: tuple[AlarmRow, ...], order: RestoreOrderRow) -> None:
        context, there = self._context, self._catalog.view.rows(AlarmRow)
        account = Account(context.region, context.account_id)
        for first in range(0, len(alarms), ALARMS_PER_WRITE):
            some = alarms[first : first + ALARMS_PER_WRITE]
            if change := restoring(some, there, account, context.now_ms()):
                await self._catalog.write([*writes_of(change), unchanged(order)])

    # --- tables ---

    async def _advance(self, order: RestoreOrderRow, plan: RestorePlan) -> RestoreOrderRow:
        """Advance every table that can advance, and return the updated order."""
        await self._catalog.catch_up()
        for place, planned in enumerate(plan.tables):
            stage, table_id, failures = order.stages[place], order.table_ids[place], order.failures
            move: _Move | None = None
            try:
                if stage == Stage.WAITING and order.stages.count(Stage.LOADING) < LOADING_MAX:
                    table_id, writes = await self._creation(planned, order.started_ms)
                    move = Stage.LOADING, writes
                elif stage in (Stage.LOADING, Stage.SETTLING):
                    move = await self._next_move(planned, Stage(stage), table_id)
            except (Refused, UnmovablePolicy) as error:
                move, failures = (Stage.FAILED, []), (*failures, str(error))[:FAILURES_KEPT]
            if move is not None:
                order = replace(
                    order,
                    stages=order.stages[:place] + move[0] + order.stages[place + 1 :],
                    table_ids=(*order.table_ids[:place], table_id, *order.table_ids[place + 1 :]),
                    trouble="",
                    failures=failures,
                    version=order.version + 1,
                )
                await self._catalog.write([*move[1], update(order)])
        return order

    async def _creation(self, planned: PlannedTable, asked_ms: int) -> tuple[int, list[RowWrite]]:
        if planned.is_replica:
            return await self._replica_creation(planned)
        if await self._catalog.fetch_table(planned.name) is not None:
            raise Refused(f"somebody has created a table {planned.name} meanwhile")
        now_ms = self._context.now_ms()
        draft = replace(
            draft_of(planned, now_ms), encryption=await restored_key(planned, self._table_keys)
        )
        counter, view = await fetch_counter(self._catalog), self._catalog.view
        try:
            check_new_table(view, draft, self._context.region, quotas_in(view).without_defaults())
            table, writes = creation(draft, counter)
        except DynamoDBError as error:
            raise Refused(f"table {planned.name}: {error.message}") from None
        row = RestoreRow(
            table.table_id,
            table.name,
            planned.moment,
            planned.source_arn,
            now_ms if planned.moment.at_us else asked_ms,  # "the latest" counts from the command
            planned.backup_arn,
        )
        writes += [insert(row), insert(restore_job(row)), *await self._pin(planned)]
        return table.table_id, [*self._policy_writes(planned, table), *writes]

    async def _replica_creation(self, planned: PlannedTable) -> tuple[int, list[RowWrite]]:
        """Make a strong table's replica row, or give tags and policy to the bare one that the admin has made."""
        source, row = table_of_text(planned.source), await self._catalog.fetch_table(planned.name)
        if row is None:
            draft = restored_replica(source, planned.uuid, self._context.now_ms())
            table, count = numbered(draft, await self._catalog.fetch(SettingRow, NEXT_TABLE_ID))
            return table.table_id, [*self._policy_writes(planned, table), insert(table), *count]
        if not belong_together(source, row):
            raise Refused(f"somebody has created a table {planned.name} meanwhile")
        tags = tuple(sorted((dict(source.tags) | dict(row.tags)).items()))
        writes = [update(replace(row, tags=tags, version=row.version + 1))]
        if await self._catalog.fetch(ResourcePolicyRow, policy_row_name(row.table_id, "")) is None:
            writes = [*self._policy_writes(planned, row), *writes]
        return row.table_id, writes

    def _policy_writes(self, planned: PlannedTable, table: TableRow) -> list[RowWrite]:
        """The write of a table's policy. It comes first, so that no page of the feed has the table without it."""
        if planned.attachments is None or (policy := planned.attachments.policy) is None:
            return []
        return [
            insert(moved_policy(policy, table, "", self._arns(planned), self._context.now_ms()))
        ]

    async def _pin(self, planned: PlannedTable) -> list[RowWrite]:
        """The condition that this cluster has not begun to delete what the table is to be read from."""
        if not planned.moment.table_id:
            return []
        if planned.backup_id:
            backup = await self._catalog.fetch(BackupRow, planned.backup_id)
            if backup is None or backup.status != "AVAILABLE":
                raise Refused(f"the backup for {planned.name} has been deleted meanwhile")
            # A new version makes a concurrent deletion check again who reads the backup.
            return [update(replace(backup, version=backup.version + 1))]
        archive = await self._catalog.fetch(ArchiveRow, row_name(planned.moment.table_id))
        if archive is None or not archive.period_days:
            raise Refused(
                f"recovery of the source of {planned.name} has been switched off meanwhile"
            )
        return [unchanged(archive)]

    async def _next_move(self, planned: PlannedTable, stage: Stage, table_id: int) -> _Move | None:
        view = self._catalog.view
        restore, table = (
            view.rows(RestoreRow).get(row_name(table_id)),
            view.tables_by_id.get(table_id),
        )
        if restore is not None and restore.status != "COMPLETED":
            return (Stage.FAILED, []) if restore.status == "FAILED" else None
        if table is None or table.status == "DELETING":
            raise Refused(f"somebody has deleted the table {planned.name} meanwhile")
        if stage == Stage.SETTLING:
            jobs = [job for job in view.jobs.values() if job.table_id == table_id]
            return None if any(map(APPLY_RULES.matches, jobs)) else (Stage.DONE, [])
        if planned.is_replica:
            # It is UPDATING for as long as any region is away, and its stream waits for the stretch cluster.
            settings = self._settings(planned, planned.attachments or Attachments(), table)
            return (Stage.DONE, settings) if table.serves_items else None
        joined, writes = self._joined(planned, table)
        if planned.attachments is None:
            following = replace(joined, version=table.version + 1)
            return Stage.DONE, [] if joined is table else [update(following), *writes]
        if table.status != "ACTIVE":
            return None
        return Stage.SETTLING, [*self._settings(planned, planned.attachments, joined), *writes]

    def _joined(self, planned: PlannedTable, table: TableRow) -> tuple[TableRow, list[RowWrite]]:
        """Return a filled table as a stretch row, still with its version, and its jobs; another table as it is.

        Regions find a stretch row by `strong`. It comes last, so that they never see half of the items.
        """
        source, now_ms = table_of_text(planned.source), self._context.now_ms()
        if source.strong is None:
            return table, []
        joined = replace(table, strong=source.strong)
        if source.name != table.name:
            return joined, []  # it is a new table, of which no region can know more
        quarantine = replace(table.quarantine or Quarantine(), unconfirmed=confirmers(joined))
        joined = with_quarantine(joined, quarantine)
        jobs = rules_job(joined, now_ms), release_job(joined, now_ms)
        return joined, [insert(job) for job in jobs if job.job_id not in self._catalog.view.jobs]

    def _settings(
        self, planned: PlannedTable, attached: Attachments, table: TableRow
    ) -> list[RowWrite]:
        view, now_ms = self._catalog.view, self._context.now_ms()
        source = table_of_text(planned.source)
        changed = with_last_settings(table, source, now_ms)
        if changed.time_to_live != table.time_to_live:
            self._hold_deletions()  # so that the operator can still switch it off
        writes = [update(changed), *map(insert, change_jobs(table, changed, now_ms))]
        stream = new_stream(changed, now_ms) if changed.stream != table.stream else None
        if stream is not None:
            writes.append(insert(replace(stream, tags=attached.stream_tags)))
        elif table.is_remote and table.stream is not None and source.stream is not None:
            # The region has adopted the stream from the stretch cluster, without tags and policy.
            stream = view.streams.get((table.table_id, table.stream.label))
            if stream is not None:
                tags = tuple(sorted((dict(attached.stream_tags) | dict(stream.tags)).items()))
                writes.append(update(replace(stream, tags=tags, version=stream.version + 1)))
        if stream is not None:
            has_policy = policy_row_name(table.table_id, stream.label) in view.rows(
                ResourcePolicyRow
            )
            if attached.stream_policy is not None and not has_policy:
                arns = stream_arns(
                    attached.stream_policy, source, self._arns(planned), stream.label
                )
                writes.insert(
                    0,
                    insert(moved_policy(attached.stream_policy, table, stream.label, arns, now_ms)),
                )
        archive = view.rows(ArchiveRow).get(row_name(table.table_id))
        if attached.recovery_days and (archive is None or not archive.period_days):
            known = archive or ArchiveRow(table.table_id, table.name, table.uuid, version=0)
            on = replace(
                known,
                period_days=attached.recovery_days,
                enabled_ms=now_ms,
                version=known.version + 1,
            )
            writes.append(insert(on) if archive is None else update(on))
        for target in moved_targets(attached, table):
            # The target of an earlier table of this name outlives it.
            earlier = view.rows(ScalingRow).get(TARGETS + target.place.key)
            row = target_row(target, earlier, now_ms)
            writes.append(insert(row) if earlier is None else update(row))
        insights = moved_insights(attached, table, now_ms)
        return writes + [insert(row) for row in insights if row.name not in view.rows(InsightRow)]

    def _arns(self, planned: PlannedTable) -> tuple[str, str]:
        return planned.source_arn, table_arn(
            self._context.region, self._context.account_id, planned.name
        )

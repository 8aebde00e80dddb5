"""Turns an operator's request into the plan of a restore, checks all of it, and creates the job.

Whatever can be known beforehand is refused here, before anything is written.
"""

from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Final, NamedTuple
from uuid import UUID

from admin.control.cluster_backups import choice, stored
from admin.control.cluster_backups.choice import Holdings, Source
from admin.control.cluster_backups.context import BackupContext, Malformed, Refused
from admin.control.cluster_backups.holdings import (
    find_cluster_backup,
    find_home,
    holdings_for,
    holdings_of,
    parts_of_copy,
)
from admin.control.cluster_backups.kms_keys import planned_kms, table_key_notes
from admin.control.cluster_backups.notes import access_notes, table_notes
from admin.control.cluster_backups.old_secrets import secrets_of
from admin.control.cluster_backups.restore_jobs import draft_of
from admin.control.cluster_backups.stored import CatalogCopy, PlannedTable, RestorePlan
from datamodel.api.table_names import table_name_fault
from datamodel.catalog.alarms.rows import AlarmRow
from datamodel.catalog.backups.jobs import why_no_archives
from datamodel.catalog.cluster_backups.alarms import alarm_notes, moved_alarms
from datamodel.catalog.cluster_backups.identities import (
    SavedIdentities,
    missing_rows,
    naming,
    taken_names,
)
from datamodel.catalog.cluster_backups.rows import RestoreOrderRow, Stage
from datamodel.catalog.cluster_backups.settings import (
    Attachments,
    attachments_of,
    check_policies,
    expiry_attribute,
    setting_names,
)
from datamodel.catalog.cluster_backups.wording import some, time_text
from datamodel.catalog.identities.rows import AccessKey
from datamodel.catalog.job_kinds import RESTORE_ORDER
from datamodel.catalog.json_rows import table_of_text, table_text
from datamodel.catalog.tables.system_tables import users_tables
from datamodel.catalog.tables.table_descriptions import table_arn
from datamodel.catalog.tables.table_quotas import check_provisioned
from datamodel.errors import DynamoDBError
from datamodel.limits import TABLES_MAX
from datamodel.policies.moving import UnmovablePolicy
from proto import admin_pb2
from runtime.access.identities import Identities
from runtime.access.vault import Vault
from runtime.archive.formats import Damaged
from runtime.cluster.catalog import insert

FUTURE_MS: Final = 1000
"""How far a time may be ahead of this admin's clock."""

_OPTIONS: Final = (
    "accepts_loss",
    "skips_existing",
    "with_settings",
    "without_identities",
    "without_keys",
    "without_ttl",
)

Request = admin_pb2.RestoreClusterRequest | admin_pb2.RestoreTableRequest


class Planned(NamedTuple):
    """A restore, and its tables if this request has planned them. After a dry run the order has no id."""

    order: RestoreOrderRow
    tables: Sequence[PlannedTable] = ()


@dataclass(frozen=True, slots=True)
class _Origin:
    """Where tables come from: a cluster's holdings, and the copy of its catalog that goes with them, if any."""

    holdings: Holdings
    copy: CatalogCopy | None


class Planner:
    """Plans restores. Methods raise `Refused`, `Damaged`, `VaultLocked`, `StoreError` or `CatalogUnavailable`."""

    def __init__(
        self,
        context: BackupContext,
        vault: Vault,
        identities: Identities,
        auth_mode: Callable[[], str],
    ) -> None:
        self._context = context
        self._catalog = context.catalog
        self._vault = vault
        self._identities = identities
        self._auth_mode = auth_mode

    # --- one table ---

    async def restore_table(self, request: admin_pb2.RestoreTableRequest) -> Planned:
        """Begin to restore one table, or return the restore that does so already."""
        context, name = self._context, request.target_name or request.table_name
        for each in (request.table_name, name):
            if fault := table_name_fault(each):
                raise Malformed(f"{each!r} is no table's name, which must {fault}")
        self._check_time(request)
        holdings = await holdings_for(context, request.cluster, request.backup)
        if request.backup:
            source = choice.named_backup(holdings, request.backup, request.table_name)
        else:
            source = choice.point_in_time(
                holdings, request.table_name, request.at_ms, context.now_ms()
            )
        when = (
            time_text(source.at_us // 1000)
            if request.backup or request.at_ms
            else "its latest time"
        )
        of = "" if holdings.is_own else f" of cluster {holdings.home}"
        what = f"table {request.table_name}{of} at {when} as {name}"
        if (running := await self._running(what, request)) is not None:
            return running
        if await self._catalog.fetch_table(name) is not None:
            raise Refused(
                f"there is a table {name} already; give the new one another name with --to"
            )
        copy = None
        if source.backup is not None and source.backup.cluster_backup:
            whole = holdings.cluster_backup(source.backup.cluster_backup)
            with suppress(
                Damaged
            ):  # the items can be had without it, and a note says what is unknown
                if whole is not None:
                    copy = await stored.read_copy(context.store, whole.home, whole.backup_id)
        origin = _Origin(holdings, copy)
        ((planned, is_known),) = self._planned(origin, [source], request)
        assert planned.attachments is not None
        notes = self._settings_notes(request, [source], [] if is_known else [name])
        if not request.with_settings:
            lacking = ", ".join(setting_names(source.table, planned.attachments))
            notes = [
                f"The new table lacks these settings of its source: {lacking}. --with-settings brings them."
            ]
            if not lacking:
                notes = [
                    "The source has no settings that the new table lacks, as far as they are known."
                ]
            planned = replace(planned, attachments=None)
        plan = RestorePlan((replace(planned, name=name),))
        await self._identities.sync()
        return await self._begin(
            what, request, plan, [*notes, *table_notes(plan, self._identities.directory)]
        )

    # --- the whole ---

    async def restore_cluster(self, request: admin_pb2.RestoreClusterRequest) -> Planned:
        """Begin to restore a cluster, or return the restore that does so already or has done it."""
        self._check_time(request)
        what, origin, sources, notes = await self._whole(request)
        if (running := await self._running(what, request)) is not None:
            return running
        await self._identities.sync()
        sources, skipped = self._without_existing(what, sources, request.skips_existing)
        planned = self._planned(origin, sources, request)
        identities = await self._checked_identities(origin, request)
        tables = tuple(each for each, _ in planned)
        saved = () if origin.copy is None else origin.copy.alarms
        there = self._catalog.view.rows(AlarmRow)
        alarms = moved_alarms(saved, there, [(each.uuid, each.attachments) for each in tables])
        kms, kms_notes = planned_kms(
            self._context, self._vault, origin.copy, origin.holdings.home, request
        )
        plan = RestorePlan(tables, identities, alarms, kms)
        directory = self._identities.directory
        notes += skipped
        notes += self._settings_notes(
            request, sources, [t.name for t, is_known in planned if not is_known]
        )
        notes += table_notes(plan, directory)
        notes += alarm_notes(saved, there)
        notes += kms_notes
        notes += access_notes(plan, origin.copy, directory, self._auth_mode())
        return await self._begin(what, request, plan, notes)

    async def _whole(
        self, request: admin_pb2.RestoreClusterRequest
    ) -> tuple[str, _Origin, list[Source], list[str]]:
        """What is restored: in words, where from, its tables, and notes."""
        context = self._context
        if request.backup:
            home, row = await find_cluster_backup(context, request.backup, request.cluster)
            copy = await stored.read_copy(context.store, home, row.backup_id)
            sources, lost = await parts_of_copy(context, home, copy)
            holdings = Holdings(home, home == context.home)
            notes = [
                *row.notes,
                *_accepted(
                    [f"table {name}: {why}" for name, why in lost.items()], request.accepts_loss
                ),
            ]
            what = f"cluster backup {row.name} of {home} at {time_text(row.at_us // 1000)}"
            return what, _Origin(holdings, copy), sources, notes
        if not request.cluster:
            raise Malformed("name a cluster backup, or the cluster whose tables are to be restored")
        holdings = await holdings_of(context, await find_home(context, request.cluster))
        sources, whole, notes = choice.salvage(holdings, request.at_ms * 1000)
        notes += _accepted(holdings.problems, request.accepts_loss)
        when = time_text(request.at_ms) if request.at_ms else "its latest time"
        what = f"cluster {holdings.home} at {when}"
        if whole is None:
            if not sources:
                raise Refused(f"the store has nothing that can be restored of {what}")
            return what, _Origin(holdings, None), sources, notes
        try:
            copy = await stored.read_copy(context.store, whole.home, whole.backup_id)
        except Damaged as error:
            notes += _accepted([str(error)], request.accepts_loss)
            return what, _Origin(holdings, None), sources, notes
        notes.append(
            f"Identities, resource policies and auto scaling come from the cluster backup {whole.name} of "
            f"{time_text(whole.at_us // 1000)}."
        )
        return what, _Origin(holdings, copy), sources, notes

    def _without_existing(
        self, what: str, sources: list[Source], skips: bool
    ) -> tuple[list[Source], list[str]]:
        """Return the tables that do not exist yet, and notes about the others. Refuses an unrelated namesake."""
        view = self._catalog.view
        restored = {
            table_id
            for order in view.rows(RestoreOrderRow).values()
            if order.source == what
            for stage, table_id in zip(order.stages, order.table_ids, strict=True)
            if stage == Stage.DONE
        }
        there = [view.tables[each.table.name] for each in sources if each.table.name in view.tables]
        if going := [table.name for table in there if table.status == "DELETING"]:
            raise Refused(
                f"these tables are still being deleted; run the command again in a moment: {some(going)}"
            )
        ours = [table.name for table in there if table.table_id in restored]
        strangers = [table.name for table in there if table.table_id not in restored]
        if strangers and not skips:
            raise Refused(
                f"these tables exist already: {some(strangers)}. Delete them, or pass --skip-existing to "
                "leave them as they are"
            )
        notes = [f"An earlier run has restored these tables: {some(ours)}."] * bool(ours)
        notes += [f"These tables exist, and are NOT restored: {some(strangers)}."] * bool(strangers)
        return [each for each in sources if each.table.name not in view.tables], notes

    async def _checked_identities(
        self, origin: _Origin, request: admin_pb2.RestoreClusterRequest
    ) -> SavedIdentities:
        context, copy, directory = self._context, origin.copy, self._identities.directory
        if copy is None or request.without_identities or not copy.identities.rows():
            return SavedIdentities()
        saved = copy.identities
        if request.without_keys:
            saved = replace(saved, keys=(), keyring=None)
        # A Deny that names another account or region would deny nothing here.
        if copy.account_id != context.account_id:
            raise Refused(
                f"the backup's policies are of the account {copy.account_id}, and this cluster has "
                f"{context.account_id}. Start it with --account-id {copy.account_id}, or pass --without-identities"
            )
        region = origin.holdings.home.partition("/")[0]
        if region != context.region and (bound := some(naming(saved, region))):
            raise Refused(
                f"policies name the region {region}, and would mean something else in {context.region}: {bound}. "
                f"Start this cluster with --region {region}, or pass --without-identities"
            )
        if taken := some(taken_names(saved, directory)):
            raise Refused(
                f"this cluster has other identities of these names: {taken}. Delete them, or pass "
                "--without-identities"
            )
        keys = [row for row in missing_rows(saved, directory) if isinstance(row, AccessKey)]
        if await secrets_of(keys, saved.keyring, self._vault):
            self._vault.check()
        return saved

    # --- both ---

    def _check_time(self, request: Request) -> None:
        if request.at_ms and request.backup:
            raise Malformed("a backup has one moment: give a backup or a time, not both")
        if not 0 <= request.at_ms <= self._context.now_ms() + FUTURE_MS:
            raise Malformed(
                f"the time is in the future: by the cluster's clock it is {time_text(self._context.now_ms())}"
            )

    async def _running(self, what: str, request: Request) -> Planned | None:
        for order in await self._catalog.fetch_all(RestoreOrderRow):
            if order.source == what and order.status == "IN_PROGRESS":
                if order.options != _options(request) or request.is_dry_run:
                    raise Refused(
                        f"restore {order.restore_id} is restoring {what}, with other options"
                    )
                return Planned(order)
        await self._catalog.catch_up()
        return None

    def _planned(
        self, origin: _Origin, sources: Sequence[Source], request: Request
    ) -> list[tuple[PlannedTable, bool]]:
        """Each table with its settings, and whether its policies and auto scaling are known."""
        context, view, (holdings, copy) = (
            self._context,
            self._catalog.view,
            (origin.holdings, origin.copy),
        )
        attached = {}
        if copy is not None:
            attached = {table_of_text(each.table).uuid: each.attachments for each in copy.tables}
        elif holdings.is_own:
            now = attachments_of(view, view.tables.values())
            attached = {table.uuid: now[name] for name, table in view.tables.items()}
        days = {each.table.uuid: each.row.period_days for each in holdings.archives}
        region = holdings.home.partition("/")[0]
        account_id = context.account_id if copy is None else copy.account_id
        planned = []
        for source in sources:
            table = source.table
            attachments = attached.get(table.uuid, Attachments())
            if table.uuid in days and (source.backup is None or table.uuid not in attached):
                attachments = replace(attachments, recovery_days=days[table.uuid])
            each = PlannedTable(
                table.name,
                str(UUID(bytes=context.random_bytes(16), version=4)),
                table_text(replace(table, time_to_live=None) if request.without_ttl else table),
                replace(source.moment, accepts_loss=request.accepts_loss),
                source.at_us // 1000,
                table_arn(region, account_id, table.name),
                "" if source.backup is None else source.backup.backup_id,
                attachments,
            )
            planned.append((each, table.uuid in attached))
        return planned

    def _settings_notes(
        self, request: Request, sources: Sequence[Source], unknown: Sequence[str]
    ) -> list[str]:
        expiring = [each.table.name for each in sources if expiry_attribute(each.table)]
        notes = []
        if request.without_ttl and expiring:
            notes.append(f"Time to live stays off for the copy of {some(expiring)}.")
        if unknown:
            notes.append(
                f"The resource policies and auto scaling of {some(unknown)} are not known: only a cluster backup "
                "keeps them. If there were any, set them again."
            )
        return notes

    def _check_policies(self, plan: RestorePlan) -> None:
        context = self._context
        for each in plan.tables:
            if each.attachments is not None and each.attachments.policies:
                arns = each.source_arn, table_arn(context.region, context.account_id, each.name)
                try:
                    check_policies(
                        each.attachments, table_of_text(each.source), arns, context.now_ms()
                    )
                except UnmovablePolicy as error:
                    raise Refused(
                        f"{error}. Restore that table with --table but no --with-settings, and give it a policy"
                    ) from None

    async def _begin(
        self, what: str, request: Request, plan: RestorePlan, notes: list[str]
    ) -> Planned:
        self._check_policies(plan)
        context, view, now_ms = self._context, self._catalog.view, self._context.now_ms()
        notes = [*notes, *table_key_notes(plan, view)]
        if reason := why_no_archives(view.current_nodes()):
            raise Refused(reason)
        tables = users_tables(view.tables.values())
        if len(tables) + len(plan.tables) > TABLES_MAX:
            raise Refused(f"this cluster would have more than {TABLES_MAX} tables")
        for planned in plan.tables:
            try:
                draft = draft_of(planned, now_ms)
                if draft.billing_mode == "PROVISIONED":
                    check_provisioned(draft, tables, context.region)
                    tables.append(draft)
            except DynamoDBError as error:
                raise Refused(f"table {planned.name}: {error.message}") from None
        count = len(plan.tables)
        order = RestoreOrderRow(
            "" if request.is_dry_run else context.new_id(),
            what,
            now_ms,
            Stage.WAITING * count,
            (0,) * count,
            options=_options(request),
            notes=tuple(notes),
        )
        if not request.is_dry_run:
            await stored.write(context.store, stored.plan_key(context.home, order.restore_id), plan)
            job = RESTORE_ORDER.new(
                (order.restore_id,), "", 0, now_ms, {"restore_id": order.restore_id}
            )
            await self._catalog.write([insert(order), insert(job)])
        return Planned(order, plan.tables)


def _options(request: Request) -> str:
    return " ".join(name for name in _OPTIONS if getattr(request, name, False))


def _accepted(problems: Sequence[str], accepts_loss: bool) -> list[str]:
    """The note about tables that cannot be restored at all. Without the operator's consent, a refusal."""
    if problems and not accepts_loss:
        raise Refused(f"the store is damaged: {some(problems)}. --accept-loss restores the rest")
    return [f"LOST: {some(problems)}."] * bool(problems)

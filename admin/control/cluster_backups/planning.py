"""Turns an operator's request into a restore: finds what it names, has the plan drafted, and creates the job.

Whatever can be known beforehand is refused before anything is written.
"""

from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Final, NamedTuple

from admin.control.cluster_backups import choice, stored
from admin.control.cluster_backups.access_copy import read_access_copy
from admin.control.cluster_backups.backup_jobs import ATTEMPTS_MAX
from admin.control.cluster_backups.choice import Holdings, Source
from admin.control.cluster_backups.context import BackupContext, Malformed, Refused
from admin.control.cluster_backups.drafting import Drafter, Request
from admin.control.cluster_backups.holdings import (
    find_cluster_backup,
    find_store_prefix,
    holdings_for,
    holdings_of,
    parts_of_copy,
)
from admin.control.cluster_backups.kms_keys import read_key_copies, read_restorable_copy
from admin.control.cluster_backups.newest_access import (
    empty_copy,
    lacking_others,
    lacking_tables,
    with_access,
    with_keys,
)
from admin.control.cluster_backups.protection import check_protection, is_in_use
from admin.control.cluster_backups.stored import (
    AccessCopy,
    PlannedTable,
    RestorePlan,
)
from admin.control.cluster_backups.targets import Origin, Remarks, Target
from catalog.backups.jobs import why_no_archives
from catalog.backups.rows import BackupRow
from catalog.cluster_backups.omissions import NAMESAKE, TABLE, Omission, kept
from catalog.cluster_backups.rows import (
    ClusterBackupRow,
    RestoreOrderRow,
    Stage,
    restored_table_ids,
)
from catalog.cluster_backups.strong_tables import ITEMS_ELSEWHERE, judged_source
from catalog.job_kinds import RESTORE_ORDER
from catalog.json_rows import table_of_text
from catalog.rows import TableRow
from catalog.strong_tables.membership import shall_have_row
from catalog.strong_tables.settings import belong_together
from datamodel.api.table_names import table_name_fault
from datamodel.wording import some, time_text
from proto import admin_pb2
from runtime.access.identities import Identities
from runtime.access.secret_cipher import SecretCipher
from runtime.archive.formats import Damaged, listed_key
from runtime.archive.rounds import PRESENT_TIMEOUT_S, Rounds
from runtime.cluster.catalog import CatalogUnavailable, RowWrite, WritePlan, insert, update
from runtime.encryption.table_keys import TableKeys

FUTURE_MS: Final = 1000
"""How far a time may be ahead of this admin's clock."""

_OPTIONS: Final = (
    "accepts_loss",
    "allows_open",
    "allows_plain",
    "enables_triggers",
    "revives",
    "skips_existing",
    "with_settings",
    "without_identities",
    "without_keys",
    "without_protection",
    "without_ttl",
)
_WITHOUT_CLUSTER_BACKUP: Final = Omission(
    "identities, policies, functions and all else but tables and KMS keys",
    "",
    "there is no cluster backup, and no other copy of them",
)


class Planned(NamedTuple):
    """A restore, and its tables if this request has planned them. After a dry run the order has no id."""

    order: RestoreOrderRow
    tables: Sequence[PlannedTable] = ()


class Planner:
    """Plans restores. Methods raise what `Drafter` raises."""

    def __init__(
        self,
        context: BackupContext,
        secret_cipher: SecretCipher,
        identities: Identities,
        table_keys: TableKeys,
        auth_mode: Callable[[], str],
    ) -> None:
        self._context = context
        self._catalog = context.catalog
        self._secret_cipher = secret_cipher
        self._identities = identities
        self._table_keys = table_keys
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
        source = self._table_source(holdings, request)
        when = (
            time_text(source.at_us // 1000)
            if request.backup or request.at_ms
            else "its latest time"
        )
        of = "" if holdings.is_own else f" of cluster {holdings.store_prefix}"
        what = f"table {request.table_name}{of} at {when} as {name}"
        if (running := await self._running(what, request)) is not None:
            return running
        if await self._catalog.fetch_table(name) is not None:
            raise Refused(
                f"there is a table {name} already; give the new one another name with --to"
            )
        if not source.moment.at_us:
            rounds = Rounds(context.client)
            call_us = await rounds.present_us(self._catalog.view, source.table, PRESENT_TIMEOUT_S)
            source = replace(source, moment=replace(source.moment, call_us=call_us))
        origin = Origin(holdings)
        if source.backup is not None and source.backup.cluster_backup:
            whole = holdings.cluster_backup(source.backup.cluster_backup)
            # The items can be had without the copy, and a note says what is unknown.
            with suppress(Damaged):
                if whole is not None:
                    copy = await stored.read_copy(context.store, whole.home, whole.backup_id)
                    origin = Origin(holdings, whole, copy)
        remarks = Remarks(request.accepts_loss)
        if not (request.backup or request.at_ms):
            # Such an object may be about a later time, or about a later table of this name.
            ours = source.table.uuid, listed_key(holdings.store_prefix, request.table_name)
            for problem in holdings.problems:
                if any(each in problem for each in ours):
                    remarks.damage(Omission("object", "", problem))
        origin = replace(origin, access=await self._access_copy(holdings.store_prefix, remarks))
        target = await self._target()
        drafter = Drafter(context, self._secret_cipher, target, origin, remarks)
        plan = await drafter.table(source, name, request)
        await check_protection(context, target, origin, plan, request)
        return await self._begin(what, request, origin, plan, remarks)

    def _table_source(self, holdings: Holdings, request: admin_pb2.RestoreTableRequest) -> Source:
        name = request.table_name
        try:
            if request.backup:
                return choice.named_backup(holdings, request.backup, name)
            return choice.point_in_time(holdings, name, request.at_ms, self._context.now_ms())
        except Refused:
            table = self._catalog.view.tables.get(name)
            if table is None or not table.is_remote or not holdings.is_own:
                raise
        raise Refused(
            f"{name} is a strong table, whose backups and past the stretch cluster has: {choice.RESTORE_BY_API}"
        )

    # --- the whole ---

    async def restore_cluster(self, request: admin_pb2.RestoreClusterRequest) -> Planned:
        """Begin to restore a cluster, or return the restore that does so already or has done it."""
        self._check_time(request)
        remarks = Remarks(request.accepts_loss, request.skips_existing)
        find = self._named_backup if request.backup else self._newest_state
        what, origin, sources = await find(request, remarks)
        if (running := await self._running(what, request)) is not None:
            return running
        target = await self._target()
        remarks.adds_only_tables = is_in_use(target, origin) and not request.revives
        drafter = Drafter(self._context, self._secret_cipher, target, origin, remarks)
        sources = await self._with_replicas(origin, sources, remarks)
        plan = await drafter.cluster(self._without_existing(what, sources, remarks), request)
        await check_protection(self._context, target, origin, plan, request)
        return await self._begin(what, request, origin, plan, remarks)

    async def _named_backup(
        self, request: admin_pb2.RestoreClusterRequest, remarks: Remarks
    ) -> tuple[str, Origin, list[Source]]:
        """Return what is restored of a cluster backup: in words, where from, and its tables."""
        context = self._context
        prefix, row = await find_cluster_backup(context, request.backup, request.cluster)
        copy = await read_restorable_copy(context.store, row)
        sources, lost = await parts_of_copy(context, prefix, copy)
        remarks.omissions += row.left_out
        for name, reason in lost.items():
            remarks.damage(Omission(TABLE, name, reason))
        what = f"cluster backup {row.name} of {prefix} at {time_text(row.at_us // 1000)}"
        access = await self._access_copy(prefix, remarks)
        return (
            what,
            Origin(Holdings(prefix, prefix == context.store_prefix), row, copy, access),
            sources,
        )

    async def _newest_state(
        self, request: admin_pb2.RestoreClusterRequest, remarks: Remarks
    ) -> tuple[str, Origin, list[Source]]:
        """Return what is restored of all that the store has of a cluster: in words, where from, and its tables."""
        context = self._context
        if not request.cluster:
            raise Malformed("name a cluster backup, or the cluster whose tables are to be restored")
        holdings = await holdings_of(context, await find_store_prefix(context, request.cluster))
        sources, whole, notes, omissions = choice.salvage(holdings, request.at_ms * 1000)
        remarks.notes += notes
        remarks.omissions += omissions
        remarks.omissions += choice.spoiled_states(holdings, sources, context.now_ms())
        for problem in holdings.problems:
            remarks.damage(Omission("object", "", problem))
        when = time_text(request.at_ms) if request.at_ms else "its latest time"
        what = f"cluster {holdings.store_prefix} at {when}"
        origin = await self._newest_origin(holdings, whole, request.at_ms, remarks)
        assert origin.copy is not None
        if not (sources or whole or origin.is_latest or origin.copy.kms.keys):
            raise Refused(f"the store has nothing that can be restored of {what}")
        if (access := origin.access) is None:
            remarks.notes.append(
                "Tables that had neither recovery on nor a backup are not in the store, and cannot be named here."
            )
        elif not holdings.is_own:
            remarks.omissions += lacking_tables(access, sources, remarks.omissions, request.at_ms)
            if origin.is_latest:
                remarks.omissions += lacking_others(access, origin.copy)
        return what, origin, sources

    async def _newest_origin(
        self, holdings: Holdings, whole: ClusterBackupRow | None, until_ms: int, remarks: Remarks
    ) -> Origin:
        """Return the newest of all that is not tables, from no later than `until_ms` unless that is 0.

        KMS keys are taken from any time, because items of that time may need one that no backup has.
        """
        context, copy = self._context, None
        if whole is not None:
            try:
                copy = await read_restorable_copy(context.store, whole)
            except Damaged as error:
                remarks.damage(Omission("cluster backup", whole.name, str(error)))
                whole = None
        access = await self._access_copy(holdings.store_prefix, remarks)
        keys = await read_key_copies(context.store, holdings.store_prefix, remarks)
        if copy is None:
            copy = empty_copy(context.account_id if access is None else access.account_id)
            if (
                access is None
            ):  # nothing says whose they are, and another account's would let nobody in
                keys = [key for key in keys if context.account_id in key.policy]
        from_ms = 0 if whole is None else whole.at_us // 1000
        is_latest = False
        if access is not None and from_ms <= access.written_ms <= (until_ms or access.written_ms):
            copy, is_latest = with_access(copy, access), True
        if whole is not None:
            what = "Functions, triggers and" if is_latest else "Identities, policies, functions and"
            remarks.notes.append(
                f"{what} all else of that kind come from the cluster backup {whole.name} of {time_text(from_ms)}."
            )
        elif not (is_latest or holdings.is_own):
            remarks.omissions.append(_WITHOUT_CLUSTER_BACKUP)
        return Origin(holdings, whole, with_keys(copy, keys), access, is_latest)

    async def _access_copy(self, prefix: str, remarks: Remarks) -> AccessCopy | None:
        try:
            return await read_access_copy(self._context.store, prefix)
        except Damaged as error:
            remarks.damage(Omission("latest identities and policies", "", str(error)))
            return None

    async def _with_replicas(
        self, origin: Origin, sources: list[Source], remarks: Remarks
    ) -> list[Source]:
        """Return the sources with the replica rows of strong tables, in place of those tables' earlier items.

        A regional table under the name of a strong one would answer strong reads with old items.
        """
        chosen = {each.table.name: each for each in sources}
        for saved in () if origin.copy is None else origin.copy.replicas:
            table = table_of_text(saved.table)
            state = chosen.get(table.name)
            # A later state is of a time when the table was regional again.
            if state is None or (origin.backup is not None and state.at_us < origin.backup.at_us):
                chosen[table.name] = choice.of_replica(table)
        strong, region = await self._strong_tables(), self._context.region
        for name, source in list(chosen.items()):
            outcome = judged_source(
                source.table, strong.get(name), region, is_replica=source.is_replica
            )
            if outcome.is_replica or outcome.refusal:
                remarks.omissions[:] = [
                    each for each in remarks.omissions if (each.kind, each.name) != (TABLE, name)
                ]
            if outcome.refusal:
                del chosen[name]
                remarks.omissions.append(Omission(TABLE, name, outcome.refusal))
            elif outcome.is_replica:
                chosen[name] = choice.of_replica(source.table)
                remarks.omissions.append(Omission(TABLE, name, ITEMS_ELSEWHERE, is_accepted=True))
        if absent := some(n for n, each in chosen.items() if each.is_replica and n not in strong):
            remarks.notes.append(
                f"WARNING: These strong tables are unavailable until this cluster reaches a stretch cluster that "
                f"has them (--stretch-catalog): {absent}."
            )
        return list(chosen.values())

    async def _strong_tables(self) -> dict[str, TableRow]:
        """Return, by name, the stretch rows of the tables that have a replica in this region."""
        stretch, region = self._context.stretch, self._context.region
        if stretch is None or stretch.is_apart:
            return {}
        try:
            rows = await stretch.catalog.fetch_all(TableRow)
        except CatalogUnavailable as error:
            raise Refused(
                f"the stretch cluster does not say which tables are strong: {error}. If it is lost, restore it "
                "first, or start this region's admins without --stretch-catalog"
            ) from None
        return {row.name: row for row in rows if row.strong and shall_have_row(row, region)}

    def _without_existing(self, what: str, sources: list[Source], remarks: Remarks) -> list[Source]:
        """Return the tables that do not exist yet, and remark on the others. Refuses an unrelated namesake."""
        view = self._catalog.view
        restored = restored_table_ids(view.rows(RestoreOrderRow).values(), what)
        # The region's admin has made a bare row for each strong table, and that takes the saved settings.
        bare = {
            each.table.name
            for each in sources
            if each.is_replica
            and (row := view.tables.get(each.table.name)) is not None
            and belong_together(each.table, row)
            and row.uuid != each.table.uuid
            and row.table_id not in restored
        }
        taken = view.tables.keys() - bare
        there = [view.tables[each.table.name] for each in sources if each.table.name in taken]
        if going := [table.name for table in there if table.status == "DELETING"]:
            raise Refused(
                f"these tables are still being deleted; run the command again in a moment: {some(going)}"
            )
        ours = [table.name for table in there if table.table_id in restored]
        strangers = [table.name for table in there if table.table_id not in restored]
        if strangers and not remarks.skips_existing:
            raise Refused(
                f"these tables exist already: {some(strangers)}. Pass --skip-existing to leave them as they "
                "are, or back them up and then delete them"
            )
        if ours:
            remarks.notes.append(f"An earlier run has restored these tables: {some(ours)}.")
        remarks.omissions += [Omission(TABLE, name, NAMESAKE) for name in strangers]
        return [each for each in sources if each.table.name not in taken]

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

    async def _target(self) -> Target:
        context = self._context
        await self._identities.sync()
        return Target(
            self._catalog.view,
            self._identities.directory,
            self._table_keys,
            context.region,
            context.account_id,
            self._auth_mode(),
            context.history.table,
            keeps_history=context.history.retention_s > 0,
        )

    async def _begin(
        self, what: str, request: Request, origin: Origin, plan: RestorePlan, remarks: Remarks
    ) -> Planned:
        context, now_ms = self._context, self._context.now_ms()
        if reason := why_no_archives(self._catalog.view.current_nodes()):
            raise Refused(reason)
        plan = replace(plan, omissions=kept(remarks.judged()))
        count = len(plan.tables)
        order = RestoreOrderRow(
            "" if request.is_dry_run else context.new_id(),
            what,
            now_ms,
            Stage.WAITING * count,
            (0,) * count,
            options=_options(request),
            notes=tuple(remarks.notes),
            omissions=plan.omissions,
        )
        if not request.is_dry_run:
            await stored.write(
                context.store, stored.plan_key(context.store_prefix, order.restore_id), plan
            )
            job = RESTORE_ORDER.new(
                (order.restore_id,), "", 0, now_ms, {"restore_id": order.restore_id}
            )

            async def writes() -> WritePlan[None]:
                return [insert(order), insert(job), *await self._pins(origin, plan)], None

            async with context.beginning(order):
                await self._catalog.change(writes, ATTEMPTS_MAX)
        return Planned(order, plan.tables)

    async def _pins(self, origin: Origin, plan: RestorePlan) -> list[RowWrite]:
        """Return new versions of this cluster's backups that a plan reads, so that a concurrent expiry fails."""
        if not origin.holdings.is_own:
            return []
        parts = (self._catalog.view.rows(BackupRow).get(each.backup_id) for each in plan.tables)
        ids = {part.cluster_backup for part in parts if part is not None and part.cluster_backup}
        if origin.backup is not None:
            ids.add(origin.backup.backup_id)
        writes = []
        for backup_id in sorted(ids):
            row = await self._catalog.fetch(ClusterBackupRow, backup_id)
            if row is None or row.status == "DELETING":
                raise Refused(f"the cluster backup {backup_id} has been deleted meanwhile")
            writes.append(update(replace(row, version=row.version + 1)))
        return writes


def _options(request: Request) -> str:
    flags = [name for name in _OPTIONS if getattr(request, name, False)]
    return " ".join([*flags, request.kms_key]).rstrip()

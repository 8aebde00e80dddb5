"""Keeps the store's copy of who may do what (`stored.AccessCopy`) as new as the archives.

An archive has a table's items up to seconds before the loss of its cluster. A cluster backup can be a day older,
and would give those items the users and policies of the day before.
"""

import logging
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from dataclasses import replace
from typing import Final

from admin.control.cluster_backups import stored
from admin.control.cluster_backups.context import BackupContext
from admin.control.cluster_backups.kms_keys import saved_kms
from admin.control.cluster_backups.stored import AccessCopy, KnownTable
from admin.control.reconcilers import Reconciler
from admin.control.schedule import Schedule
from catalog.access_rows import CLUSTER, AuthModeRow, KeyringRow
from catalog.alarms.rows import AlarmRow
from catalog.backups.rows import ArchiveRow, row_name
from catalog.cluster_backups.identities import saved_identities
from catalog.cluster_backups.settings import attachments_of
from catalog.cluster_backups.strong_tables import has_own_items
from catalog.cluster_backups.triggers import title_of
from catalog.dax.rows import DaxConfiguration
from catalog.identities.rows import Revision, Role, User
from catalog.kms.encryption_rows import EncryptionRow
from catalog.kms.rows import KmsAlias, KmsGrant, KmsKey
from catalog.quotas.rows import Quotas
from catalog.resource_policies.rows import ResourcePolicyRow
from catalog.rows import TableRow
from catalog.tables.system_tables import users_tables
from catalog.triggers.rows import DestinationRow, FunctionRow, MappingRow
from catalog.triggers.version_rows import LayerRow
from runtime.access.identities import Identities
from runtime.archive.formats import Damaged, access_key
from runtime.archive.identity import watch_identity
from runtime.archive.listing import read_object
from runtime.cluster.catalog_view import CatalogView
from runtime.encryption.objects import KeyMissing
from runtime.encryption.store_keys import is_encrypting
from runtime.objects.store import NoSuchObject, ObjectStore, StoreError
from services.alarms.backups import saved_alarms

log = logging.getLogger(__name__)

INTERVAL_S: Final = 60.0
"""Seconds between runs that no change starts. They catch a replaced store, and settings such as auto scaling."""
RETRY_S: Final = 5.0
SETTLE_S: Final = 0.05
PAUSE_S_PER_ROW: Final = 0.002
"""What each table and identity adds to the pause after a run, which bounds the share of a core that runs take."""

_WATCHED: Final = (
    *(Revision, KeyringRow, AuthModeRow, EncryptionRow),
    *(KmsKey, KmsAlias, KmsGrant, ResourcePolicyRow),
    *(FunctionRow, LayerRow, MappingRow, DestinationRow, DaxConfiguration, Quotas),
)


async def read_access_copy(store: ObjectStore, prefix: str) -> AccessCopy | None:
    """Return a cluster's copy; None if it has written none. Raises `Damaged` or another `StoreError`."""
    try:
        return await read_object(store, access_key(prefix), AccessCopy)
    except NoSuchObject:
        return None


def service_names(rows: Iterable[object]) -> Iterator[tuple[str, str]]:
    """Yield the kind and the name of each thing among these rows that only a cluster backup keeps."""
    for row in rows:
        if isinstance(row, FunctionRow):
            yield "function", row.name
        elif isinstance(row, LayerRow):
            yield "layer", f"{row.name}:{row.number}"
        elif isinstance(row, MappingRow | DestinationRow):
            yield "trigger from", title_of(row)
        elif isinstance(row, AlarmRow):
            yield "alarm", row.name
        elif isinstance(row, DaxConfiguration):
            yield from (("DAX cluster", name) for name in row.clusters)
        elif isinstance(row, Quotas):
            yield from (("quotas of", f"{prefix}*") for prefix in row.limits)


class AccessCopier(Reconciler):
    """The reconciler that writes the copy. `auth_mode` returns this admin's mode."""

    name = "access_copy"

    def __init__(
        self, context: BackupContext, identities: Identities, auth_mode: Callable[[], str]
    ) -> None:
        self.schedule = Schedule(INTERVAL_S, retry_s=[RETRY_S], settle_s=SETTLE_S)
        self._context, self._view = context, context.catalog.view
        self._identities, self._auth_mode = identities, auth_mode
        self._has_run = False
        self._reason = ""
        for kind in _WATCHED:
            context.catalog.watch(kind, self.schedule.wake)
        context.catalog.watch(TableRow, self._note_table)
        context.catalog.watch(ArchiveRow, self._note_archive)
        context.catalog.watch(AlarmRow, self._note_alarm)
        watch_identity(context.catalog, self.schedule.wake)

    def _note_table(self, old: TableRow | None, new: TableRow | None) -> None:
        if old is None or new is None or _without_steps(old) != _without_steps(new):
            self.schedule.wake()

    def _note_archive(self, old: ArchiveRow | None, new: ArchiveRow | None) -> None:
        if old is None or new is None or old.period_days != new.period_days:
            self.schedule.wake()

    def _note_alarm(self, old: AlarmRow | None, new: AlarmRow | None) -> None:
        if old is None or new is None:
            self.schedule.wake()

    @property
    def has_work(self) -> bool:
        """Whether there is a store, and the cluster has had something that a restore could bring back."""
        has_rows = any(self._view.rows(kind) for kind in (ArchiveRow, KmsKey, User, Role))
        return self._context.archive_store is not None and (has_rows or self._has_run)

    async def reconcile(self) -> None:
        """Write the copy, unless the store has one that says the same."""
        context, before, self._has_run = self._context, None, True
        try:
            with suppress(Damaged, KeyMissing):  # a new copy replaces it
                before = await read_access_copy(context.store, context.store_prefix)
            await self._identities.sync()
            copy = self._present(() if before is None else before.tables)
            self.schedule.pause(PAUSE_S_PER_ROW * (len(copy.tables) + len(copy.identities.rows())))
            if before is None or copy != replace(before, written_ms=copy.written_ms):
                await stored.write(context.store, access_key(context.store_prefix), copy)
            self._reason = ""
        except StoreError as error:
            self.schedule.run_again()
            if str(error) != self._reason:
                self._reason = str(error)
                log.warning(
                    "cannot copy users and policies to the backup store",
                    extra={"reason": self._reason},
                )

    def _present(self, earlier_tables: Iterable[KnownTable]) -> AccessCopy:
        view = self._view
        kinds = FunctionRow, LayerRow, MappingRow, DestinationRow, DaxConfiguration, Quotas
        rows = [row for kind in kinds for row in view.rows(kind).values()]
        return AccessCopy(
            self._context.now_ms(),
            self._context.account_id,
            self._auth_mode(),
            is_encrypting(view),
            saved_identities(self._identities.directory, view.rows(KeyringRow).get(CLUSTER)),
            replace(saved_kms(view), keys=()),
            tuple(sorted(view.rows(KmsKey))),
            _known_tables(view, earlier_tables),
            tuple(sorted(service_names([*rows, *saved_alarms(view.rows(AlarmRow))]))),
        )


def _without_steps(table: TableRow) -> object:
    """Return a table without what backups and restores change in passing, of which the copy says nothing."""
    rest = replace(table, archive="", is_loading=False, status="ACTIVE", rules_version=0, version=0)
    return rest, table.status == "DELETING", has_own_items(table)


def _known_tables(view: CatalogView, earlier: Iterable[KnownTable]) -> tuple[KnownTable, ...]:
    """Return the present tables, and the deleted ones that the store still has, as they last were."""
    present = [each for each in users_tables(view.tables.values()) if each.status != "DELETING"]
    attached = attachments_of(view, present)
    known = {
        each.uuid: replace(each, has_items=False)
        for each in earlier
        if each.table_id in view.tables_by_id or row_name(each.table_id) in view.rows(ArchiveRow)
    }
    for table in present:
        known[table.uuid] = KnownTable(
            table.uuid,
            table.table_id,
            table.name,
            table.created_ms,
            attached[table.name],
            has_own_items(table),
            table.converted_from,
        )
        if old := view.rows(ArchiveRow).get(row_name(table.converted_from)):
            known[old.table_uuid] = KnownTable(
                old.table_uuid,
                old.table_id,
                table.name,
                table.created_ms,
                attached[table.name],
                False,
            )
    return tuple(known[uuid] for uuid in sorted(known))

"""Writes a cluster backup's copy of the catalog, with the code of functions and the dashboards.

`catalog.fates` says what is kept of each kind of state.
"""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from dataclasses import replace
from functools import partial
from typing import Final, TypeVar

import msgspec

from admin.control.cluster_backups import stored
from admin.control.cluster_backups.context import BackupContext
from admin.control.cluster_backups.kms_keys import saved_kms
from admin.control.cluster_backups.saved_rows import saved_rows
from admin.control.jobs import Waits
from catalog.access_rows import CLUSTER, KeyringRow
from catalog.alarms.rows import AlarmRow
from catalog.cluster_backups.identities import saved_identities
from catalog.cluster_backups.omissions import NOT_READY, TABLE, Omission, kept
from catalog.cluster_backups.rows import ClusterBackupRow
from catalog.cluster_backups.settings import attachments_of
from catalog.cluster_backups.strong_tables import has_own_items, is_kept_replica, why_without_items
from catalog.fates import FATES, InBackup
from catalog.item_layouts import StoredItem
from catalog.json_rows import table_text
from catalog.kms.rows import master_key_ids
from catalog.rows import CATALOG_GROUP, BadRow, TableRow, catalog_key, catalog_range
from catalog.stored_rows import kind_of, parse_row
from catalog.tables.system_tables import users_tables
from catalog.triggers.rows import Code
from proto.wire.messages import Page, Query
from runtime.access.identities import Identities
from runtime.cluster.catalog import READ_TIMEOUT_S, CatalogUnavailable
from runtime.encryption.store_keys import is_encrypting
from runtime.history.dashboards import read_dashboards
from runtime.history.table import HistoryUnavailable
from runtime.triggers.store import digest_of
from services.alarms.backups import saved_alarms
from services.triggers.zip_users import zip_ids, zip_users

READ_ATTEMPTS: Final = 3
"""How often a hidden table is asked. That outlasts an election; after it, the tables' backup goes on without."""
RETRY_S: Final = 1.0

_T = TypeVar("_T")


class Copier:
    """Makes the copies of one admin. `auth_mode` returns its mode."""

    def __init__(
        self, context: BackupContext, identities: Identities, auth_mode: Callable[[], str]
    ) -> None:
        self._context = context
        self._catalog = context.catalog
        self._identities = identities
        self._auth_mode = auth_mode

    async def write(self, row: ClusterBackupRow, parts: Mapping[str, TableRow]) -> ClusterBackupRow:
        """Store the copy, and return the backup's row with the master keys that it needs and with its omissions.

        Args:
            row: The backup, with its moment.
            parts: Its tables, by the ids of their backups.

        Raises:
            StoreError, CatalogUnavailable, Waits: The call may be repeated with a new moment.
        """
        context, view = self._context, self._catalog.view
        omissions = [each async for each in self._unreadable_rows()]
        dashboards = await _patiently(partial(read_dashboards, context.history.table))
        if isinstance(dashboards, HistoryUnavailable):
            omissions.append(Omission("dashboards", "", str(dashboards)))
            dashboards = []
        await self._identities.sync()
        await self._catalog.catch_up()  # items may need a KMS key that was made a moment ago
        # No await until the functions are listed: all this is one state of the catalog.
        copy = replace(self._copy(parts), dashboards=tuple(each.name for each in dashboards))
        row = self._described(row, copy, {table.table_id for table in parts.values()})
        users = zip_users(view)
        zips = {code.zip_id: code for user in users for code in user.zips}
        reasons = {zip_id: await self._save_code(row, code) for zip_id, code in zips.items()}
        without_code = []
        for user in users:
            if reason := max((reasons[code.zip_id] for code in user.zips), default=""):
                without_code.append(user.label)
                omissions.append(Omission(user.kind, user.name, reason))
        if dashboards:
            await stored.write(
                context.store, stored.dashboards_key(context.store_prefix, row), dashboards
            )
        copy = replace(copy, without_code=tuple(without_code))
        await stored.write(context.store, stored.copy_key(context.store_prefix, row), copy)
        return replace(row, omissions=kept([*row.omissions, *omissions]))

    def _copy(self, parts: Mapping[str, TableRow]) -> stored.CatalogCopy:
        view = self._catalog.view
        tables = {}
        for backup_id, table in parts.items():
            present = view.tables_by_id.get(table.table_id, table)
            # A conversion that has just begun waits for the table's backup.
            tables[backup_id] = present if has_own_items(present) else table
        replicas = [table for table in view.tables.values() if is_kept_replica(table)]
        attached = attachments_of(view, [*tables.values(), *replicas])
        return stored.CatalogCopy(
            self._context.account_id,
            self._auth_mode(),
            saved_identities(self._identities.directory, view.rows(KeyringRow).get(CLUSTER)),
            tuple(
                stored.SavedTable(table_text(table), backup_id, attached[table.name])
                for backup_id, table in tables.items()
            ),
            saved_alarms(view.rows(AlarmRow)),
            saved_kms(view),
            rows=saved_rows(view),
            is_encrypted=is_encrypting(view),
            version=stored.COPY_VERSION,
            replicas=tuple(
                stored.SavedTable(table_text(table), "", attached[table.name]) for table in replicas
            ),
        )

    def _described(
        self, row: ClusterBackupRow, copy: stored.CatalogCopy, table_ids: set[int]
    ) -> ClusterBackupRow:
        """Return the row with the master keys that the copy needs, and with the tables that it lacks."""
        view = self._catalog.view
        masters = master_key_ids(copy.kms.keys)
        if copy.identities.keyring is not None:
            masters.add(copy.identities.keyring.master_key_id)
        if is_encrypting(view) and (keyring := view.rows(KeyringRow).get(CLUSTER)):
            masters.add(keyring.master_key_id)
        absent = [
            table
            for table in users_tables(view.tables.values())
            if table.table_id not in table_ids and table.status != "DELETING"
        ]
        left_out = [table for table in absent if has_own_items(table)]
        strong = (why_without_items(table) for table in absent if not has_own_items(table))
        return replace(
            row,
            master_key_id=" and ".join(sorted(masters)),
            omissions=(
                *(
                    Omission(TABLE, table.name, _why_left_out(table), table_id=table.table_id)
                    for table in left_out
                ),
                *filter(None, strong),
            ),
        )

    async def _save_code(self, row: ClusterBackupRow, code: Code) -> str:
        """Copy a zip file to the store. Return why it cannot be had; empty if it was copied."""
        context = self._context
        data = await _patiently(partial(context.triggers.zip_file, code.zip_id))
        if isinstance(data, HistoryUnavailable):
            return f"its code cannot be read: {data}"
        if await asyncio.to_thread(digest_of, data) != code.sha256:
            await self._catalog.catch_up()
            if code.zip_id not in zip_ids(zip_users(self._catalog.view)):
                raise Waits("the code of a function has just been replaced or deleted")
            return "its code is damaged; upload it again"
        key = stored.code_key(context.store_prefix, row.backup_id, code.zip_id)
        await stored.write(context.store, key, data)
        return ""

    async def _unreadable_rows(self) -> AsyncIterator[Omission]:
        """Yield the rows that belong into the backup, and that no process holds because it cannot parse them."""
        for row_type, fate in FATES.items():
            if fate.backup is not InBackup.NOTHING:
                async for item in self._stored_items(kind_of(row_type).name):
                    try:
                        parse_row(item)
                    except BadRow:
                        reason = "it is damaged, or a newer release has written it"
                        yield Omission(
                            "catalog row", f"{item['pk']['S']}/{item['sk']['S']}", reason
                        )

    async def _stored_items(self, kind: str) -> AsyncIterator[StoredItem]:
        start, end = catalog_range(kind)
        while True:
            query = Query(0, CATALOG_GROUP, start, end, strong=True)
            page = await self._context.client.request(query, READ_TIMEOUT_S)
            if not isinstance(page, Page):
                raise CatalogUnavailable(f"the catalog's group says {type(page).__name__}")
            for item in msgspec.json.decode(b"[%b]" % page.items):
                yield item
            if page.last is None:
                return
            start = catalog_key(kind, msgspec.json.decode(page.last)["sk"]["S"]) + b"\0"


def _why_left_out(table: TableRow) -> str:
    if table.key_refusal:
        return f"its KMS key cannot be used: {table.key_refusal}"
    return NOT_READY


async def _patiently(read: Callable[[], Awaitable[_T]]) -> _T | HistoryUnavailable:
    """Return what a hidden table answers, or the error of the last attempt."""
    for _ in range(READ_ATTEMPTS - 1):
        try:
            return await read()
        except HistoryUnavailable:
            await asyncio.sleep(RETRY_S)
    try:
        return await read()
    except HistoryUnavailable as error:
        return error

"""What the catalog alone says about which keys are needed, and about work that may still change that.

A key is named by a text: the fingerprint of a master key, or the ARN of a KMS key. An admin adds what disks, the
backup store and other regions say (`admin.control.encryption.account`).
"""

from collections.abc import Iterator
from enum import StrEnum
from typing import NamedTuple

from catalog.access_rows import CLUSTER, KeyringRow
from catalog.backups.rows import ArchiveRow, BackupRow, RestoreRow, row_name
from catalog.cluster_backups.rows import ClusterBackupRow, RestoreOrderRow
from catalog.kms.encryption_rows import EncryptionRow, KeyHistoryRow, TableKeysRow
from catalog.kms.rows import KmsKey, master_key_ids
from datamodel.wording import some
from proto.replication_pb2 import RegionKeys
from runtime.cluster.catalog import CatalogClient, CatalogUnavailable
from runtime.cluster.catalog_view import CatalogView
from runtime.encryption.store_keys import is_encrypting


class Kind(StrEnum):
    """The kinds of things that need keys, in the order in which they are shown. Programs read these texts."""

    KEYRING = "keyring"
    DISK = "disk"
    KMS_KEY = "KMS key"
    TABLE = "table"
    BACKUP = "backup"
    WINDOW = "recovery window"
    CLUSTER_BACKUP = "cluster backup"
    OBJECTS = "stored objects"
    OTHER_CLUSTER = "other cluster"
    REGION = "region"


class Need(NamedTuple):
    """The fact that the thing of this kind and name cannot be read without a key."""

    key: str
    kind: Kind
    name: str


def is_master_key(key: str) -> bool:
    """Return whether a text names a master key, and not a KMS key."""
    return not key.startswith("arn:")


def key_history(view: CatalogView) -> KeyHistoryRow:
    """Return the cluster's history of keys; one of version 0 if none is stored."""
    return view.rows(KeyHistoryRow).get(CLUSTER, KeyHistoryRow())


def sealed_under(row: ClusterBackupRow) -> list[str]:
    """Return the master keys of the secrets inside a cluster backup, which no rotation changes."""
    return row.master_key_id.split(" and ") if row.master_key_id else []


def catalog_needs(view: CatalogView) -> Iterator[Need]:
    """Yield the needs of the keyring, of KMS keys, of tables, and of the secrets inside cluster backups."""
    if (keyring := view.rows(KeyringRow).get(CLUSTER)) is not None:
        yield Need(keyring.master_key_id, Kind.KEYRING, CLUSTER)
    for key in view.rows(KmsKey).values():
        for master_key_id in master_key_ids([key]):
            yield Need(master_key_id, Kind.KMS_KEY, key.key_id)
    for keys in view.rows(TableKeysRow).values():
        for each in keys.keys:
            yield Need(each.kms_key.arn, Kind.TABLE, each.table_name)
    for table in view.tables.values():
        if table.kms_key is not None:
            yield Need(table.kms_key.arn, Kind.TABLE, table.name)
    for backup in view.rows(ClusterBackupRow).values():
        if backup.status in ("CREATING", "AVAILABLE"):
            for master_key_id in sealed_under(backup):
                yield Need(master_key_id, Kind.CLUSTER_BACKUP, backup.name)


def unfinished_copies(view: CatalogView) -> Iterator[str]:
    """Yield a message for the backups and restores that are under way. Each may come to need any key."""
    backups: list[BackupRow | ClusterBackupRow] = [
        *view.rows(BackupRow).values(),
        *view.rows(ClusterBackupRow).values(),
    ]
    if names := some(each.name for each in backups if each.status == "CREATING"):
        yield f"backups are being made: {names}"
    if names := some(
        table.name for table in view.tables.values() if is_opening_window(view, table.table_id)
    ):
        yield f"the first copies of these tables are being archived: {names}"
    restores = [
        *((each.table_name, each.status) for each in view.rows(RestoreRow).values()),
        *((each.source, each.status) for each in view.rows(RestoreOrderRow).values()),
    ]
    if names := some(name for name, status in restores if status == "IN_PROGRESS"):
        yield f"restores are under way: {names}"


def is_opening_window(view: CatalogView, table_id: int) -> bool:
    """Return whether a table has begun a window of point-in-time recovery of which the catalog lists nothing."""
    table, row = view.tables_by_id.get(table_id), view.rows(ArchiveRow).get(row_name(table_id))
    window = row.window(table.archive) if table is not None and row is not None else None
    return window is not None and not window.latest_us


def is_changing_master_key(view: CatalogView) -> bool:
    """Return whether the keyring, a disk or the backup store is still on its way to the cluster's master key."""
    keyring, row = view.rows(KeyringRow).get(CLUSTER), view.rows(EncryptionRow).get(CLUSTER)
    if keyring is not None and keyring.active < keyring.newest:
        return True
    if not is_encrypting(view):
        return False
    if keyring is None or row is None:
        return True
    used = {row.store_key_id, *(disk.master_key_id for disk in row.disks.values())}
    return used != {keyring.master_key_id}


def tables_changing_keys(view: CatalogView) -> list[str]:
    """Return the names of the tables of which a storage node may still write objects under an earlier KMS key."""
    rows = view.rows(TableKeysRow).values()
    return [
        *(row.keys[-1].table_name for row in rows if not row.is_settled),
        *(
            each.name
            for each in view.tables.values()
            if each.encryption and each.encryption.is_updating
        ),
    ]


async def region_keys(catalog: CatalogClient) -> RegionKeys | None:
    """Return what this region tells another one about its keys; None while its catalog does not answer."""
    try:
        await catalog.fetch(KeyringRow, CLUSTER)
        await catalog.catch_up()
    except CatalogUnavailable:
        return None
    view = catalog.view
    needed = {need.key for need in catalog_needs(view)}
    needed.update(view.rows(EncryptionRow).get(CLUSTER, EncryptionRow()).lacking_key_ids)
    archives = view.rows(ArchiveRow).values()
    if any(each.table_id not in view.tables_by_id for each in archives):
        # Only the store knows under which of them the backups of a deleted table lie.
        needed.update(each.arn for each in key_history(view).kms_keys)
    is_changing = is_changing_master_key(view) or any(
        [*tables_changing_keys(view), *unfinished_copies(view)]
    )
    return RegionKeys(needed=sorted(needed), is_changing=is_changing)

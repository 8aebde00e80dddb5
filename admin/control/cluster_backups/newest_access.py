"""What the restore of a lost cluster takes from the copies that are newer than its cluster backups. Pure."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Final

from admin.control.cluster_backups.access_copy import service_names
from admin.control.cluster_backups.choice import Source
from admin.control.cluster_backups.saved_rows import parsed_rows
from admin.control.cluster_backups.stored import COPY_VERSION, AccessCopy, CatalogCopy
from catalog.cluster_backups.identities import SavedIdentities
from catalog.cluster_backups.omissions import TABLE, Omission
from catalog.kms.rows import KmsKey

NOT_IN_STORE: Final = "it had neither recovery on nor a backup"
NOT_IN_BACKUP: Final = "only a cluster backup keeps it, and none was made since it was created"


def empty_copy(account_id: str) -> CatalogCopy:
    """Return the copy of a catalog of which nothing is known."""
    return CatalogCopy(account_id, "", SavedIdentities(), (), version=COPY_VERSION)


def with_access(copy: CatalogCopy, access: AccessCopy) -> CatalogCopy:
    """Return a backup's copy of the catalog with later identities, aliases and grants, and no deleted KMS key."""
    keys = tuple(key for key in copy.kms.keys if key.key_id in access.kms_key_ids)
    return replace(
        copy,
        account_id=access.account_id,
        auth_mode=access.auth_mode,
        is_encrypted=access.is_encrypted,
        identities=access.identities,
        kms=replace(access.kms, keys=keys),
    )


def with_keys(copy: CatalogCopy, copies: Sequence[KmsKey]) -> CatalogCopy:
    """Return a copy of the catalog with each KMS key in its later state: the backup's, or that of its own copy."""
    by_age = sorted((*copy.kms.keys, *copies), key=lambda key: key.version)
    keys = {key.key_id: key for key in by_age}
    return replace(copy, kms=replace(copy.kms, keys=tuple(keys.values())))


def lacking_tables(
    access: AccessCopy, sources: Sequence[Source], named: Sequence[Omission], until_ms: int
) -> Iterator[Omission]:
    """Yield the tables that are neither among `sources` nor `named`, and not younger than `until_ms` unless 0."""
    uuids = {each.table.uuid for each in sources}
    ids = {each.table.table_id for each in sources}
    names = {each.name for each in named if each.kind == TABLE and not each.is_accepted}
    for table in access.tables:
        is_wanted = table.has_items and not 0 < until_ms < table.created_ms
        is_there = table.uuid in uuids or table.converted_from in ids
        if is_wanted and not is_there and table.name not in names:
            yield Omission(TABLE, table.name, NOT_IN_STORE)


def lacking_others(access: AccessCopy, copy: CatalogCopy) -> Iterator[Omission]:
    """Yield all but tables that the cluster last had, and `copy` lacks."""
    saved = set(service_names([*parsed_rows(copy.rows).rows, *copy.alarms]))
    yield from (Omission(*each, NOT_IN_BACKUP) for each in access.services if each not in saved)
    present = {key.key_id for key in copy.kms.keys}
    for key_id in access.kms_key_ids:
        if key_id not in present:
            yield Omission("KMS key", key_id, "the store has no copy of it")

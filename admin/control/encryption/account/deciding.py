"""Decides what needs each key, and whether it can be removed. Pure.

A key can be removed only if nothing needs it. Whatever has not been seen is a reason to keep it too: a disk or
region that is silent, a store that lacks something, work that is under way, or a key that others may be using.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import replace
from typing import Final

from admin.control.cluster_backups.stored import folder_of
from admin.control.encryption.account.evidence import Evidence, StoreContents
from admin.control.encryption.landmarks import StoreLacks, landmarks, unmet
from admin.control.encryption.states import encryption_row
from catalog.backups.rows import ArchiveRow, BackupRow, row_name
from catalog.cluster_backups.rows import ClusterBackupRow
from catalog.kms.encryption_rows import SEVERAL_KEYS, EncryptionRow, TableKeysRow
from catalog.kms.rows import KmsKey
from catalog.tables.encryption import BUILT_IN
from datamodel.wording import some
from proto.admin_pb2 import KeyAccount, KeyNeeds
from runtime.archive.formats import store_prefix_in, table_folder
from runtime.cluster.catalog_view import CatalogView
from runtime.encryption.forgeries import is_trusted
from runtime.encryption.needs import (
    Kind,
    Need,
    catalog_needs,
    is_changing_master_key,
    is_master_key,
    key_history,
    tables_changing_keys,
    unfinished_copies,
)
from runtime.encryption.objects import PLAIN

NAMES_MAX: Final = 1000
"""How many things of one kind are named for a key. The rest is counted, so that the answer fits a message."""


def key_accounts(view: CatalogView, evidence: Evidence) -> list[KeyAccount]:
    """Return the account of every key that is given, needed, in the built-in KMS, or was a table's."""
    needs: defaultdict[str, defaultdict[Kind, set[str]]] = defaultdict(lambda: defaultdict(set))
    stored = _store_needs(view, evidence) if evidence.store is not None else ()
    for key, kind, name in (*catalog_needs(view), *evidence.needs, *stored):
        needs[_own_name(view, evidence, key)][kind].add(name)
    # The KMS keys that tables once had. A built-in one that has been deleted since needs no account.
    former = {
        _own_name(view, evidence, each.arn)
        for each in key_history(view).kms_keys
        if each.service != BUILT_IN or each.key_id in view.rows(KmsKey)
    }
    keys = {*evidence.given, *former, *(_arn(evidence, each) for each in view.rows(KmsKey))}
    # The keys that only other regions and clusters know are theirs to account for. A master key that a cluster in
    # the same store needs is listed nonetheless, since a restore from there would ask for it.
    keys.update(key for key, kinds in needs.items() if kinds.keys() != {Kind.REGION})
    common = [*evidence.reasons, *unfinished_copies(view), *_store_reasons(view, evidence)]
    accounts = []
    for key in sorted(keys, key=lambda each: (not is_master_key(each), each)):
        account = KeyAccount(
            id=key, is_master_key=is_master_key(key), is_given=key in evidence.given
        )
        for kind in Kind:
            if names := sorted(needs[key][kind]):
                account.needs.append(KeyNeeds(kind=kind, names=names[:NAMES_MAX], count=len(names)))
        # These reasons matter only for a key that would otherwise be called removable.
        if not account.needs:
            account.doubts.extend(
                _master_key_reasons(view, evidence, key)
                if account.is_master_key
                else _kms_key_reasons(view, evidence, key, was_used=key in former)
            )
            account.doubts.extend(common)
        account.can_be_removed = not account.needs and not account.doubts
        accounts.append(account)
    return accounts


def _arn(evidence: Evidence, key_id: str) -> str:
    return f"arn:aws:kms:{evidence.region}:{evidence.account_id}:key/{key_id}"


def _own_name(view: CatalogView, evidence: Evidence, key: str) -> str:
    """Return this cluster's name for a key. A restored key, or one of Vault, has another ARN in each region."""
    key_id = key.partition(":key/")[2]
    is_renamed = key_id in view.rows(KmsKey) or key_id.startswith("vault/")
    return _arn(evidence, key_id) if is_renamed else key


# --- the store ---


def _store_needs(view: CatalogView, evidence: Evidence) -> Iterator[Need]:
    """Yield the needs of all objects: under the name of a backup or window, or else of where they lie."""
    store = evidence.store or StoreContents()
    places: defaultdict[str, list[str]] = defaultdict(list)
    for place in store.outer:
        places[place].append(place)
        if place.split("/")[2] == "tables":
            places[place.rpartition("/")[0]].append(place)

    def keys_at(place: str) -> set[str]:
        return (store.outer[place] | store.inner.get(place, set())) - {PLAIN}

    # The places that belong to no backup or window of the catalog: leftovers, or other clusters' objects.
    nameless = set(store.outer)
    for kind, name, folder in _listed_folders(view):
        for place in places.get(folder, ()):
            nameless.discard(place)
            yield from (Need(key, kind, name) for key in keys_at(place))
    for place in nameless:
        prefix = store_prefix_in(place)
        kind, name = (
            (Kind.OBJECTS, place)
            if prefix == evidence.store_prefix
            else (Kind.OTHER_CLUSTER, prefix)
        )
        yield from (Need(key, kind, name) for key in keys_at(place))


def _listed_folders(view: CatalogView) -> Iterator[tuple[Kind, str, str]]:
    """Yield each backup and window of the catalog, once with every place or table's folder that it may read."""
    wholes = view.rows(ClusterBackupRow)
    for whole in wholes.values():
        yield Kind.CLUSTER_BACKUP, whole.name, folder_of(whole.home, whole.backup_id).rstrip("/")
    for row in view.rows(BackupRow).values():
        if row.status != "AVAILABLE":
            continue
        deleted = "" if row.table_id in view.tables_by_id else "the deleted table "
        kind, name = Kind.BACKUP, f"{row.name} of {deleted}{row.table_name} ({row.backup_id})"
        if row.cluster_backup in wholes:
            kind, name = Kind.CLUSTER_BACKUP, wholes[row.cluster_backup].name
        yield kind, name, row.manifest
        if (archive := view.rows(ArchiveRow).get(row_name(row.table_id))) is not None:
            yield kind, name, table_folder(store_prefix_in(row.manifest), archive.table_uuid)
    for archive in view.rows(ArchiveRow).values():
        for window in archive.windows if archive.period_days else ():
            yield Kind.WINDOW, archive.table_name, window.folder


def _store_reasons(view: CatalogView, evidence: Evidence) -> Iterator[str]:
    if evidence.store is not None and (
        missing := unmet(landmarks(view), evidence.store.first_keys)
    ):
        yield f"the backup store: {StoreLacks(missing)}"


def _gone(prefixes: Iterable[str]) -> Iterator[str]:
    if names := some(prefixes):
        yield f"the backups of other clusters may need it, and the store no longer shows them: {names}"


# --- reasons to keep one key ---


def _master_key_reasons(view: CatalogView, evidence: Evidence, key: str) -> Iterator[str]:
    """Yield the reasons why a master key that nothing is known to need must be kept nonetheless."""
    if key not in key_history(view).retired:
        yield (
            "no rotation of this cluster is known to have replaced it: it may be the next master key, "
            "or open backups that lie elsewhere"
        )
    if is_changing_master_key(view):
        yield "the change to the cluster's master key has not ended"
    if evidence.store is not None:
        seen = {prefix for prefix, given in key_history(view).homes.items() if key in given}
        yield from _gone(seen - set(evidence.store.store_prefixes))


def _kms_key_reasons(
    view: CatalogView, evidence: Evidence, key: str, *, was_used: bool
) -> Iterator[str]:
    """Yield the reasons why a KMS key that nothing is known to need must be kept nonetheless."""
    built_in = view.rows(KmsKey).get(key.partition(":key/")[2])
    if built_in is not None and built_in.is_managed:
        yield "it is the AWS managed key, which cannot be deleted"
    elif not was_used:
        yield "no table is known to have had it, so it may be an application's"
    if names := some(tables_changing_keys(view)):
        yield f"these tables are changing their keys: {names}"
    store = evidence.store
    # A landmark shows that the store is the real one, and so that a missing folder was deleted.
    if store is not None and not store.first_keys:
        yield from _gone(key_history(view).homes.keys() - set(store.store_prefixes))


# --- claims of the catalog that the store refutes ---


def store_troubles(view: CatalogView, evidence: Evidence) -> Iterator[str]:
    """Yield a message for each sign that the store is not wholly encrypted, although the catalog says so."""
    if evidence.store is None or not encryption_row(view).refuses_plain:
        return
    yield from _store_reasons(view, evidence)
    # Until then, `PLAIN` may stand for unsigned objects that the sweep has yet to sign.
    places = evidence.store.outer.items() if encryption_row(view).refuses_unsigned else ()
    if plain := some(
        place
        for place, keys in places
        if PLAIN in keys and store_prefix_in(place) == evidence.store_prefix
    ):
        yield f"the backup store has plain or unsigned objects, which may be forged, in {plain}"


def refuted_claims(
    view: CatalogView, evidence: Evidence, master_key_id: str
) -> Iterator[EncryptionRow | TableKeysRow]:
    """Yield the next version of each row that calls a conversion finished although the store has older objects.

    Storing such a row makes the acting admin sweep the store again. Objects that a sweep could not convert do not
    count: those under a master key that is not given, and plain ones that are refused.
    """
    places = {} if evidence.store is None else evidence.store.outer
    own = {
        place: keys
        for place, keys in places.items()
        if store_prefix_in(place) == evidence.store_prefix
    }
    convertible = set(evidence.given) - {master_key_id}
    if is_trusted(evidence.store_prefix, evidence.trusted_prefixes):
        convertible.add(PLAIN)
    row = encryption_row(view)
    if row.store_key_id == master_key_id and any(keys & convertible for keys in own.values()):
        yield replace(row, store_key_id=SEVERAL_KEYS, version=row.version + 1)
    by_table: defaultdict[str, set[str]] = defaultdict(set)
    for place, keys in own.items():
        by_table[place.rpartition("/")[0]].update(key for key in keys if not is_master_key(key))
    for table in view.rows(TableKeysRow).values():
        found = by_table[table_folder(evidence.store_prefix, table.table_uuid)]
        if table.is_settled and found - {table.keys[-1].kms_key.arn}:
            yield replace(table, is_settled=False, version=table.version + 1)

"""Saves the KMS keys of a cluster, and restores them under another cluster's master key."""

from collections.abc import Container
from dataclasses import replace
from typing import Final

from admin.control.cluster_backups.context import BackupContext, Refused
from admin.control.cluster_backups.stored import CatalogCopy, PlannedTable, RestorePlan
from datamodel.catalog.cluster_backups.kms_keys import SavedKms, missing_materials, to_restore
from datamodel.catalog.cluster_backups.wording import some
from datamodel.catalog.json_rows import table_of_text
from datamodel.catalog.kms.rows import KmsAlias, KmsGrant, KmsKey, KmsRow
from datamodel.catalog.stored_rows import row_key
from datamodel.catalog.tables.encryption import BUILT_IN, MANAGED_ALIAS, Encryption, KeyName
from proto.admin_pb2 import RestoreClusterRequest
from runtime.access.kms_cipher import KmsCipher
from runtime.access.vault import Vault, VaultLocked
from runtime.cluster.catalog import insert, unchanged, update
from runtime.cluster.catalog_view import CatalogView
from runtime.encryption.key_service import KeyServiceError
from runtime.encryption.table_keys import TableKeys

LEFT_OUT: Final = (
    "The backup's KMS keys are NOT restored, so what they have encrypted stays unreadable."
)


def saved_kms(view: CatalogView) -> SavedKms:
    """Return what a backup keeps of KMS."""
    return SavedKms(
        tuple(view.rows(KmsKey).values()),
        tuple(view.rows(KmsAlias).values()),
        tuple(view.rows(KmsGrant).values()),
    )


def planned_kms(
    context: BackupContext,
    vault: Vault,
    copy: CatalogCopy | None,
    home: str,
    request: RestoreClusterRequest,
) -> tuple[SavedKms, list[str]]:
    """Return what a restore adds of the copy that was made in `home`, and notes. Raises `Refused`."""
    if copy is None:
        return SavedKms(), []
    view, master_key_id = context.catalog.view, vault.keyring.master_key_id if vault.keyring else ""
    saved, notes = to_restore(copy.kms, view.rows(KmsKey), view.rows(KmsAlias), master_key_id)
    if not saved.keys:
        return saved, notes
    if request.without_keys:
        return SavedKms(), [LEFT_OUT]
    notes += _notes_of_place(context, saved, copy.account_id, home.partition("/")[0])
    if request.without_identities and (saved.grants or any(key.policy_ids for key in saved.keys)):
        notes.append(
            "Key policies and grants name the backup's users and roles, not their namesakes here."
        )
    unopened = _unopened(saved, KmsCipher(vault.master_keys, context.random_bytes))
    if reasons := some(dict.fromkeys(unopened.values())):
        if not request.accepts_loss:
            raise Refused(
                f"{reasons}. Add the backup's master key as a further line to the master key file of every admin. "
                "If it is lost, --accept-loss restores the other KMS keys"
            )
        notes.append(f"UNUSABLE: {reasons}.")
    return replace(saved, unopened=tuple(unopened)), notes


def _notes_of_place(
    context: BackupContext, saved: SavedKms, account_id: str, region: str
) -> list[str]:
    """Refuse keys whose policies would mean something else in this cluster's account or region."""
    if account_id != context.account_id:
        raise Refused(
            f"the policies of the backup's KMS keys are of the account {account_id}. "
            f"Start this cluster with --account-id {account_id}, or pass --without-keys"
        )
    if region == context.region:
        return []
    if bound := some(key.key_id for key in saved.keys if region in key.policy):
        raise Refused(
            f"the policies of these KMS keys name the region {region}: {bound}. "
            f"Start this cluster with --region {region}, or pass --without-keys"
        )
    return [
        f"The KMS keys get new ARNs. Clients that have stored the old ones need --region {region}."
    ]


def _unopened(saved: SavedKms, cipher: KmsCipher) -> dict[str, str]:
    """Return why materials cannot be opened, by their ids."""
    reasons = {}
    for key in saved.keys:
        for material in key.materials:
            try:
                cipher.unwrap(key.key_id, material)
            except VaultLocked as error:
                reasons[material.material_id] = str(error)
    return reasons


async def add_kms(context: BackupContext, vault: Vault, saved: SavedKms) -> None:
    """Add what `planned_kms` has returned. Raises `VaultLocked` or the catalog's errors, and may be repeated."""
    if not saved.keys:
        return
    catalog, cipher = context.catalog, KmsCipher(vault.master_keys, context.random_bytes)
    keyring = await vault.committed_keyring()
    await catalog.catch_up()
    for key in saved.keys:
        there = catalog.view.rows(KmsKey).get(key.key_id)
        held = {} if there is None else {each.material_id: each for each in there.materials}
        for each in missing_materials(key, there, keyring.master_key_id):
            if each.material_id in saved.unopened:
                held.setdefault(each.material_id, each)
            else:
                held[each.material_id] = cipher.rewrap(key.key_id, each, keyring.master_key_id)
        materials = tuple(sorted(held.values(), key=lambda each: each.created_ms))
        if there is None:
            write = insert(replace(key, materials=materials, version=catalog.first_version))
        else:
            write = update(replace(there, materials=materials, version=there.version + 1))
        await catalog.write([write, unchanged(keyring)])
    others: list[KmsRow] = [*saved.aliases, *saved.grants]
    for row in others:
        if catalog.view.row(row_key(row)) is None:
            await catalog.write([insert(replace(row, version=catalog.first_version))])


def table_key_notes(plan: RestorePlan, view: CatalogView) -> list[str]:
    """Return a note on the tables that cannot get the KMS key of their source."""
    key_ids = {*view.rows(KmsKey), *(key.key_id for key in plan.kms.keys)}
    names = some(
        each.name
        for each in plan.tables
        if _is_left_behind(table_of_text(each.source).kms_key, key_ids)
    )
    return [
        f"These tables get the AWS managed key, since their own KMS key is not restored: {names}."
    ] * bool(names)


async def restored_key(planned: PlannedTable, table_keys: TableKeys) -> Encryption | None:
    """Return the KMS key of a planned table. Raises `Refused` if that cannot be used."""
    if (key := table_of_text(planned.source).kms_key) is None:
        return None
    reference = (
        MANAGED_ALIAS if _is_left_behind(key, table_keys.directory().keys) else key.reference
    )
    try:
        return Encryption(await table_keys.find(reference, planned.name))
    except KeyServiceError as error:
        raise Refused(f"table {planned.name} needs the key {key.arn}: {error}") from None


def _is_left_behind(key: KeyName | None, key_ids: Container[str]) -> bool:
    return (
        key is not None
        and key.service == BUILT_IN
        and not key.is_managed
        and key.key_id not in key_ids
    )

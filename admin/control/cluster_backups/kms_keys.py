"""Saves the KMS keys of a cluster, and restores them under another cluster's master key."""

from contextlib import suppress
from dataclasses import replace

from admin.control.cluster_backups.context import BackupContext, Refused
from admin.control.cluster_backups.stored import CatalogCopy, read_copy
from admin.control.cluster_backups.targets import Origin, Remarks, Target
from catalog.cluster_backups.kms_keys import SavedKms, missing_materials, other_aliases, to_restore
from catalog.cluster_backups.omissions import Omission
from catalog.cluster_backups.rows import ClusterBackupRow
from catalog.kms.rows import KmsAlias, KmsGrant, KmsKey, KmsRow
from catalog.stored_rows import row_key
from datamodel.wording import some
from proto.admin_pb2 import RestoreClusterRequest
from runtime.access.kms_cipher import KmsCipher
from runtime.access.secret_cipher import KeyringLocked, SecretCipher
from runtime.archive.formats import Damaged, kms_copy_key
from runtime.archive.listing import read_object
from runtime.cluster.catalog import insert, unchanged, update
from runtime.cluster.catalog_view import CatalogView
from runtime.encryption.objects import KeyMissing
from runtime.objects.store import NoSuchObject, ObjectStore


def saved_kms(view: CatalogView) -> SavedKms:
    """Return what a backup keeps of KMS."""
    return SavedKms(
        tuple(view.rows(KmsKey).values()),
        tuple(view.rows(KmsAlias).values()),
        tuple(view.rows(KmsGrant).values()),
    )


async def read_restorable_copy(store: ObjectStore, backup: ClusterBackupRow) -> CatalogCopy:
    """Read a backup's copy of the catalog, with those KMS keys enabled that its cluster has enabled since.

    Tables may be under such a key by now, and could not be restored with it disabled. Its newest state is that of
    its own copy in the store. Raises as `stored.read_copy`.
    """

    async def as_now(key: KmsKey) -> KmsKey:
        if key.state != "Enabled":
            with suppress(NoSuchObject, Damaged, KeyMissing):
                later = await read_object(store, kms_copy_key(backup.home, key.key_id), KmsKey)
                if later.state == "Enabled" and later.version > key.version:
                    return replace(key, state="Enabled", deletion_ms=0)
        return key

    copy = await read_copy(store, backup.home, backup.backup_id)
    keys = tuple([await as_now(key) for key in copy.kms.keys])
    return replace(copy, kms=replace(copy.kms, keys=keys))


async def read_key_copies(store: ObjectStore, prefix: str, remarks: Remarks) -> list[KmsKey]:
    """Return a cluster's KMS keys as it has last copied them. Raises `Refused` or `StoreError`."""
    keys = []
    async for listed in store.objects(kms_copy_key(prefix)):
        try:
            keys.append(await read_object(store, listed.key, KmsKey))
        except NoSuchObject:
            continue  # its deletion was due
        except Damaged as error:
            remarks.damage(Omission("copy of KMS key", listed.key.rpartition("/")[2], str(error)))
    return keys


def planned_kms(
    context: BackupContext,
    secret_cipher: SecretCipher,
    target: Target,
    origin: Origin,
    request: RestoreClusterRequest,
    remarks: Remarks,
) -> SavedKms:
    """Return what a restore adds of the origin's KMS keys, after opening each material. Raises `Refused`."""
    if (copy := origin.copy) is None:
        return SavedKms()
    keys, aliases = target.view.rows(KmsKey), target.view.rows(KmsAlias)
    wanted = copy.kms
    if remarks.adds_only_tables and not request.without_keys:
        # The managed key of another cluster is no loss: its tables get this one's.
        known = (
            key
            for key in wanted.keys
            if key.key_id in keys or (not key.is_managed and remarks.may_add("KMS key", key.key_id))
        )
        wanted = replace(wanted, keys=tuple(known))
    saved, notes = to_restore(wanted, keys, aliases, target.master_key_id)
    if saved.keys and request.without_keys:
        reason = "--without-keys leaves them out, so what they have encrypted stays unreadable"
        remarks.omissions.append(Omission("KMS keys", "", reason, is_accepted=True))
        return SavedKms()
    remarks.notes += notes
    if not saved.keys:
        return saved
    remarks.omissions += other_aliases(wanted, keys, aliases)
    remarks.notes += _notes_of_place(target, saved, copy.account_id, origin.region)
    if request.without_identities and (saved.grants or any(key.policy_ids for key in saved.keys)):
        remarks.notes.append(
            "Key policies and grants name the backup's users and roles, not their namesakes here."
        )
    unopened = _unopened(saved, KmsCipher(secret_cipher.master_keys, context.random_bytes))
    if reasons := some(dict.fromkeys(unopened.values())):
        if not request.accepts_loss:
            raise Refused(
                f"{reasons}. Give the backup's master key to every admin, with `quorate auth add-master-key`. "
                "If it is lost, --accept-loss restores the other KMS keys"
            )
        remarks.omissions += [
            Omission("material of a KMS key", "", f"UNUSABLE: {each}") for each in unopened.values()
        ]
    return replace(saved, unopened=tuple(unopened))


def _notes_of_place(target: Target, saved: SavedKms, account_id: str, region: str) -> list[str]:
    """Return the notes about restoring KMS keys in another region.

    Raises:
        Refused: The keys' policies would mean something else in the target's account or region.
    """
    if account_id != target.account_id:
        raise Refused(
            f"the policies of the backup's KMS keys are of the account {account_id}. "
            f"Start this cluster with --account-id {account_id}, or pass --without-keys"
        )
    if region == target.region:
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
            except KeyringLocked as error:
                reasons[material.material_id] = str(error)
    return reasons


async def add_kms(context: BackupContext, secret_cipher: SecretCipher, saved: SavedKms) -> None:
    """Add what `planned_kms` has returned. Raises `KeyringLocked` or the catalog's errors, and may be repeated."""
    if not saved.keys:
        return
    catalog, cipher = context.catalog, KmsCipher(secret_cipher.master_keys, context.random_bytes)
    keyring = await secret_cipher.committed_keyring()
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

"""KMS keys in cluster backups."""

import pytest

from catalog.cluster_backups.kms_keys import SavedKms, to_restore
from catalog.kms.rows import KeyMaterial, KmsKey
from cli.access import auth
from router.services.kms import service
from runtime.access.secret_cipher import MasterKey
from runtime.archive.formats import kms_copy_key
from runtime.archive.listing import read_object
from tests.local.backups.operators import ACCOUNT, operated
from tests.local.backups.test_archives import take_away
from tests.local.database import Refused, on_loop

OLD_KEY, NEW_KEY = "o" * 44, "n" * 44
PLAIN = "c2VjcmV0"


async def encrypt(cluster):
    answer = await cluster.call("KMS.Encrypt", KeyId="alias/shop", Plaintext=PLAIN)
    return answer["CiphertextBlob"]


@on_loop
async def test_keys_come_back_under_another_master_key(tmp_path):
    store, keys = tmp_path / "store", tmp_path / "master-keys"
    old_id = MasterKey.from_text(OLD_KEY).key_id
    async with operated(store, "--master-key", OLD_KEY) as old:
        key, doomed = [(await old.call("KMS.CreateKey"))["KeyMetadata"]["KeyId"] for _ in range(2)]
        await old.call("KMS.CreateAlias", AliasName="alias/shop", TargetKeyId=key)
        await old.call(
            "KMS.CreateGrant", KeyId=key, GranteePrincipal=ACCOUNT, Operations=["Decrypt"]
        )
        await old.call("KMS.ScheduleKeyDeletion", KeyId=doomed)
        first = await encrypt(old)
        assert (await old.done("backup", "first"))["master_key_id"] == old_id
        await old.call("KMS.RotateKeyOnDemand", KeyId=key)
        second = await encrypt(old)
        await old.done("backup", "second")

    async with operated(store, "--master-key", OLD_KEY, "--account-id", "1" * 12) as foreign:
        assert f"--account-id {ACCOUNT}" in await foreign.refused("restore", "first")

    keys.touch(0o600)
    keys.write_text(NEW_KEY)
    async with operated(store, "--master-key-file", str(keys)) as new:
        assert f"needs the master key {old_id}" in await new.refused("restore", "first")
        ran = await new.quorate("restore", "first", "--without-keys")
        assert (ran.code, "left out: KMS keys: --without-keys" in ran.out) == (0, True)

        async def restore(name):
            keys.write_text(f"{NEW_KEY}\n{OLD_KEY}")
            await new.done("restore", name, "--revive")
            keys.write_text(NEW_KEY)

        await restore("first")
        opened = await new.call("KMS.Decrypt", KeyId="alias/shop", CiphertextBlob=first)
        assert opened["Plaintext"] == PLAIN
        assert (await new.call("KMS.DescribeKey", KeyId=doomed))["KeyMetadata"][
            "KeyState"
        ] == "Disabled"
        with pytest.raises(Refused, match="InvalidCiphertext"):
            await new.call("KMS.Decrypt", CiphertextBlob=second)

        # A later backup adds its material to the key, and undoes nothing that was done here.
        (grant,) = (await new.call("KMS.ListGrants", KeyId=key))["Grants"]
        await new.call("KMS.RevokeGrant", KeyId=key, GrantId=grant["GrantId"])
        await new.call("KMS.RotateKeyOnDemand", KeyId=key)
        third = await encrypt(new)
        await restore("second")
        for blob in (first, second, third):
            assert (await new.call("KMS.Decrypt", CiphertextBlob=blob))["Plaintext"] == PLAIN
        assert (await new.call("KMS.ListGrants", KeyId=key))["Grants"] == []


@on_loop
async def test_material_under_a_lost_master_key_harms_no_other_and_can_come_back(tmp_path):
    store, keys = tmp_path / "store", tmp_path / "master-keys"
    old_id, third_key = MasterKey.from_text(OLD_KEY).key_id, "t" * 44
    async with operated(store, "--master-key", OLD_KEY) as old:
        key = (await old.call("KMS.CreateKey"))["KeyMetadata"]["KeyId"]
        await old.call("KMS.CreateAlias", AliasName="alias/shop", TargetKeyId=key)
        first = await encrypt(old)
        await old.done("backup", "first")

    keys.touch(0o600)
    keys.write_text(NEW_KEY)
    async with operated(store, "--master-key-file", str(keys)) as new:
        assert "UNUSABLE" in (await new.quorate("restore", "first", "--accept-loss")).out
        with pytest.raises(Refused, match=f"KeyUnavailableException.*{old_id}"):
            await new.call("KMS.Decrypt", CiphertextBlob=first)
        await new.call("KMS.RotateKeyOnDemand", KeyId=key)
        second = await encrypt(new)

        keys.write_text(f"{NEW_KEY}\n{third_key}")
        await new.admin.access.rotation.begin(ends_sessions=True)
        for _ in range(10):
            await new.admin.reconcile_now()
        state = new.admin.access.state()
        assert (state.is_rotating, state.needed_master_key_ids) == (False, [old_id])
        assert [line for line in auth._lines(state) if "STILL NEED" in line and old_id in line]

        keys.write_text(f"{OLD_KEY}\n{third_key}")
        await new.admin.reconcile_now()
        assert not new.admin.access.state().needed_master_key_ids
        keys.write_text(third_key)
        for blob in (first, second):
            assert (await new.call("KMS.Decrypt", CiphertextBlob=blob))["Plaintext"] == PLAIN


@on_loop
async def test_no_material_encrypts_before_it_is_in_the_store(tmp_path, monkeypatch):
    async with operated(tmp_path, "--master-key", OLD_KEY) as cluster:
        store = cluster.admin.api.cluster_backups.context.store

        async def used_material(key):
            answer = await cluster.call("KMS.GenerateDataKey", KeyId=key, KeySpec="AES_256")
            copy = await read_object(store, kms_copy_key(cluster.store_prefix, key), KmsKey)
            return [each.material_id for each in copy.materials].index(answer["KeyMaterialId"])

        old = (await cluster.call("KMS.CreateKey"))["KeyMetadata"]["KeyId"]
        assert await used_material(old) == 0
        with monkeypatch.context() as patch:
            patch.setattr(service, "COPY_WAIT_S", 0.1)
            take_away(patch, cluster.database.archive_store, "put")
            new = (await cluster.call("KMS.CreateKey"))["KeyMetadata"]["KeyId"]
            await cluster.call("KMS.RotateKeyOnDemand", KeyId=old)
            assert await used_material(old) == 0
            blob = (await cluster.call("KMS.Encrypt", KeyId=old, Plaintext=PLAIN))["CiphertextBlob"]
            for operation, members in (
                ("Encrypt", {"KeyId": new, "Plaintext": PLAIN}),
                ("GenerateDataKeyWithoutPlaintext", {"KeyId": new, "KeySpec": "AES_256"}),
                ("ReEncrypt", {"DestinationKeyId": new, "CiphertextBlob": blob}),
            ):
                with pytest.raises(Refused, match=r"KeyUnavailable.*not in the backup store yet"):
                    await cluster.call(f"KMS.{operation}", **members)
        await cluster.admin.reconcile_now()
        assert (await used_material(old), await used_material(new)) == (1, 0)


def test_a_restore_replaces_material_under_a_lost_master_key_and_warns_of_a_deletion():
    saved = KmsKey("k", 0, (KeyMaterial("m", "of the backup", b"", 0),), "")
    lost = KeyMaterial("m", "lost", b"", 0)
    there = {"k": KmsKey("k", 0, (lost,), "", state="PendingDeletion")}
    assert to_restore(SavedKms((saved,)), there, {}, "present")[0].keys == (saved,)
    restored, (note,) = to_restore(SavedKms((saved,)), there, {}, "lost")
    assert (restored.keys, "WILL BE DELETED" in note) == ((), True)

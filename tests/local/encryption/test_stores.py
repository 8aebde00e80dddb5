"""Encrypted backups: in other clusters, under other keys, and tampered with."""

import asyncio

import pytest

from proto.admin_pb2 import ChangeEncryptionRequest
from runtime.access.secret_cipher import MasterKey
from runtime.archive.formats import ENCRYPTED_HEAD
from tests.local.backups.operators import operated
from tests.local.database import on_loop
from tests.local.encryption.keyed import NEW_KEY, OLD_KEY, RECOVERY, heads
from tests.support.keyed_tables import definition, under


def encrypting(store, key=OLD_KEY):
    return operated(store, "--encryption", "on", "--master-key", key)


async def settle(cluster):
    await cluster.until(lambda _: not cluster.admin.encryption.state().work)


async def fill(cluster):
    """Create a table with each kind of key; return the customer's key."""
    key = (await cluster.call("KMS.CreateKey"))["KeyMetadata"]["Arn"]
    for name, specification in {
        "default": {},
        "managed": {"Enabled": True},
        "customer": under(key),
    }.items():
        await cluster.call("CreateTable", **definition(name, SSESpecification=specification))
        await cluster.put(name, "a", "b")
    return key


@on_loop
async def test_a_restore_names_the_master_key_that_it_lacks_and_keeps_the_keys_of_tables(tmp_path):
    async with encrypting(tmp_path) as old:
        key = await fill(old)
        made = await old.done("backup", "first")
    old_id = MasterKey.from_text(OLD_KEY).key_id
    assert (made["master_key_id"], heads(tmp_path)) == (old_id, {ENCRYPTED_HEAD})
    async with encrypting(tmp_path, NEW_KEY) as new:
        assert f"master key {old_id}" in await new.refused("restore", "first")
        await new.done("backup", "own")
        await new.done("restore", "own")
    async with encrypting(tmp_path, f"{NEW_KEY} {OLD_KEY}") as new:
        await new.done("restore", "first")
        tables = new.admin.catalog.view.tables
        assert (tables["default"].kms_key, tables["customer"].kms_key.arn) == (None, key)
        assert tables["managed"].kms_key.is_managed
        for name in ("default", "managed", "customer"):
            assert await new.keys(name) == ["a", "b"]


@on_loop
async def test_an_archive_is_readable_without_its_cluster_but_not_without_its_kms_key(tmp_path):
    async def copy_changes(before):
        folder = tmp_path / old.store_prefix / "kms"
        async with asyncio.timeout(20):
            while True:
                copies = [file.read_bytes() for file in folder.glob(key.rpartition("/")[2])]
                if copies != before:
                    return copies
                await asyncio.sleep(0.01)

    async with encrypting(tmp_path) as old:
        key = await fill(old)
        await old.call("UpdateContinuousBackups", TableName="customer", **RECOVERY)
        await old.call("CreateBackup", TableName="customer", BackupName="table")
        copies = await copy_changes([])
        async with encrypting(tmp_path) as new:
            ran = await new.quorate("restore", "--latest", "--from", old.store_prefix)
            assert new.admin.catalog.view.tables["customer"].kms_key.arn == key, ran
            assert await new.keys("customer") == ["a", "b"]
        await old.call("KMS.ScheduleKeyDeletion", KeyId=key, PendingWindowInDays=7)
        copies = await copy_changes(copies)
        async with encrypting(tmp_path) as new:
            ran = await new.quorate("restore", "--latest", "--from", old.store_prefix)
            assert ran.code == 1
            assert f"{key} is disabled" in ran.out + ran.err
        await old.database.advance(8 * 86_400)
        assert not await copy_changes(copies)


@on_loop
async def test_a_cluster_backup_omits_a_locked_table_and_says_so(tmp_path):
    async with encrypting(tmp_path) as cluster:
        await cluster.call("KMS.DisableKey", KeyId=await fill(cluster))
        await cluster.until(lambda view: view.tables["customer"].key_refusal)
        assert (
            "LEFT OUT: table customer: its KMS key cannot be used"
            in (await cluster.quorate("backup", "first")).out
        )


@on_loop
async def test_old_backups_are_encrypted_afterwards_and_follow_the_master_key(tmp_path):
    store, keys = tmp_path / "store", tmp_path / "keys"
    keys.write_text(OLD_KEY)
    async with operated(store, "--master-key-file", str(keys)) as cluster:
        await cluster.call("CreateTable", **definition("orders"))
        await cluster.put("orders", "a")
        await cluster.done("backup", "first")
        assert ENCRYPTED_HEAD not in heads(store)
        begun = await cluster.admin.encryption.change(
            ChangeEncryptionRequest(switches_on=True), None
        )
        assert (begun.is_on, begun.is_complete) == (True, False)
        await settle(cluster)
        assert cluster.admin.encryption.state().is_complete
        assert heads(store) == {ENCRYPTED_HEAD}
        keys.write_text(f"{OLD_KEY}\n{NEW_KEY}")
        await cluster.admin.access.rotation.begin(ends_sessions=False)
        await settle(cluster)
    async with encrypting(store, NEW_KEY) as new:
        await new.done("restore", "first")
        assert await new.keys("orders") == ["a"]


@pytest.mark.parametrize("has_kms_key", [False, True])
@on_loop
async def test_an_object_moved_to_another_name_is_reported_as_damaged(tmp_path, has_kms_key):
    async with encrypting(tmp_path) as cluster:
        await fill(cluster)
        await cluster.done("backup", "first")
        # The header of an object under a KMS key has the key's ARN, so the default table's part comes first.
        parts = tmp_path.glob("*/*/tables/*/*/parts/*/*")
        default, one, keyed = sorted(parts, key=lambda part: b"arn:aws:kms" in part.read_bytes())
        one.write_bytes((keyed if has_kms_key else default).read_bytes())
        ran = await cluster.quorate("backups", "--verify", "first")
        assert ran.code == 1
        assert "holds another object" in ran.out + ran.err


@on_loop
async def test_a_plain_directory_still_runs_jobs_after_the_loss_of_its_master_key(tmp_path):
    flags = ("--data-dir", str(tmp_path / "data"), "--encryption", "off")
    async with operated(tmp_path / "store", *flags) as cluster:
        await cluster.admin.secret_cipher.prepare()
    (tmp_path / "data" / "master.key").unlink()
    async with operated(tmp_path / "store", *flags) as cluster:
        assert cluster.admin.keyring_watch.is_shut_out
        assert cluster.admin.lease.is_held

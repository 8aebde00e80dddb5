"""Objects that somebody without a key has put into the backup store."""

import os
from dataclasses import replace
from types import SimpleNamespace

import pytest

from admin.control.encryption.states import encryption_row
from admin.control.encryption.store_conversion import StoreConversion, Sweep
from catalog.kms.encryption_rows import TableKeysRow
from proto.admin_pb2 import ChangeEncryptionRequest
from runtime.access.secret_cipher import MasterKey
from runtime.archive.formats import ENCRYPTED_HEAD, Damaged, Part, Segment, encode_document
from runtime.archive.listing import read_object
from runtime.encryption.objects import EncryptedStore
from runtime.objects.directory import DirectoryStore
from runtime.objects.memory import MemoryStore
from storagenode.assembly.encryption import Encryption
from tests.local.database import on_loop
from tests.local.encryption.keyed import NEW_KEY, OLD, OLD_KEY, RECOVERY, heads, keyed
from tests.simulation.patching import mutated, nothing
from tests.support.keyed_tables import under

REFUSAL = "is not encrypted, so it may be forged"
UNSIGNED = "is not authenticated by a master key"


async def with_plain_part(cluster, store):
    """Back up a plain cluster and encrypt it. Put one object with items back as it was, and return its path."""
    await cluster.table("orders")
    await cluster.done("backup", "monday")
    part = next(store.glob(f"{cluster.store_prefix}/tables/*/*/parts/*/[!.]*"))
    plain = part.read_bytes()
    await cluster.said("encryption", "on")
    await cluster.admin.reconcile_now()
    assert heads(store) == {ENCRYPTED_HEAD}
    part.write_bytes(plain)
    return part


async def fails_for(cluster, reason, *command):
    ran = await cluster.quorate(*command)
    assert ran.code == 1, ran
    assert reason in ran.out + ran.err


@on_loop
async def test_a_converted_store_refuses_a_plain_object_and_no_sweep_encrypts_it(tmp_path):
    async with keyed(tmp_path, OLD_KEY, mode="off") as cluster:
        part = await with_plain_part(cluster, tmp_path / "store")
        await fails_for(cluster, REFUSAL, "backups", "--verify", "monday")
        assert "plain or unsigned objects, which may be forged" in await cluster.said("encryption")
        await cluster.rotate_to(NEW_KEY)
        assert (await cluster.command("encryption", "rotate")).code == 4
        assert not part.read_bytes().startswith(ENCRYPTED_HEAD)
        await fails_for(cluster, REFUSAL, "backups", "--verify", "monday")


@on_loop
async def test_an_encrypted_cluster_takes_a_plain_folder_only_on_trust(tmp_path):
    async with keyed(tmp_path, OLD_KEY, mode="off") as plain:
        await plain.table("carts")
        await plain.done("backup", "unencrypted")
    async with keyed(tmp_path, OLD_KEY) as new:
        step = f"--trust-plain-backups {plain.store_prefix}"
        await fails_for(new, step, "restore", "unencrypted")
        await fails_for(new, step, "restore", "--from", plain.store_prefix, "--latest")
        await fails_for(new, step, "restore", "--from", plain.store_prefix, "--table", "carts")
        await fails_for(new, step, "backups", "verify", "--from", plain.store_prefix)
    for mode, flags in (
        ("on", ("--trust-plain-backups", f"a/b,{plain.store_prefix}")),
        ("off", ()),
    ):
        async with keyed(tmp_path, OLD_KEY, mode=mode, flags=flags) as new:
            await new.done("restore", "unencrypted")
            assert await new.keys("carts") == ["a", "b"]


@pytest.mark.parametrize("mode", ["on", "off"])
@on_loop
async def test_a_new_cluster_refuses_a_plain_object_of_a_lost_encrypted_one(tmp_path, mode):
    async with keyed(tmp_path, OLD_KEY, mode="off") as lost:
        await with_plain_part(lost, tmp_path / "store")
    async with keyed(tmp_path, OLD_KEY, mode=mode) as new:
        await fails_for(new, REFUSAL, "restore", "monday", "--allow-plain")


@on_loop
async def test_a_cluster_that_is_lost_during_its_conversion_can_be_restored_on_trust(tmp_path):
    with mutated([(StoreConversion, "sweep", lambda _self, target, _table=None: Sweep(target))]):
        async with keyed(tmp_path, OLD_KEY, mode="off") as lost:
            await lost.table("orders")
            await lost.done("backup", "monday")
            await lost.admin.encryption.change(ChangeEncryptionRequest(switches_on=True), None)
            await lost.done("backup", "tuesday")
            assert not encryption_row(lost.admin.catalog.view).refuses_plain
    assert {b"QRA\x01", b"QRA\x02"} <= heads(tmp_path / "store")  # plain and encrypted objects
    async with keyed(tmp_path, OLD_KEY, flags=("--trust-plain-backups", lost.store_prefix)) as new:
        await new.done("restore", "monday")
        assert await new.keys("orders") == ["a", "b"]


async def with_changes(cluster):
    """Give a table with a KMS key a backup that needs a segment, and return the table's key."""
    await cluster.table("orders", under(await cluster.new_kms_key()))
    await cluster.call("UpdateContinuousBackups", TableName="orders", **RECOVERY)
    await cluster.done("backup", "sunday")
    await cluster.put("orders", "c", v={"S": "true"})
    await cluster.done("backup", "monday")
    (row,) = cluster.admin.catalog.view.rows(TableKeysRow).values()
    return row.keys[-1]


@pytest.mark.parametrize(
    ("signer", "refusal"),
    [(None, UNSIGNED), (MasterKey(OLD, b"g" * 32), "is forged"), (MasterKey("x", b""), "key x")],
    ids=["unsigned", "guessed key", "unknown key"],
)
@on_loop
async def test_the_public_key_of_a_table_does_not_forge_its_changes(tmp_path, signer, refusal):
    store = tmp_path / "store"
    async with keyed(tmp_path, OLD_KEY) as cluster:
        key = await with_changes(cluster)
        await cluster.until(lambda view: encryption_row(view).refuses_unsigned)
        (name,) = (each.relative_to(store).as_posix() for each in store.glob("**/changes/*/*"))
        true = await read_object(cluster.admin.encryption.store, name, Segment)
        changes = [(at, body.replace(b"true", b"fake"), us) for at, body, us in true.changes]
        keys = SimpleNamespace(key_for=lambda uuid: key if uuid else signer)
        forger = EncryptedStore(DirectoryStore(store), keys, os.urandom)
        await forger.put(name, encode_document(Segment(true.after, changes, true.group)))
        await fails_for(cluster, refusal, "backups", "verify", "monday")
        await cluster.rotate_to(NEW_KEY)
        await fails_for(cluster, refusal, "backups", "verify", "monday")
    async with keyed(tmp_path, OLD_KEY, NEW_KEY) as new:
        await fails_for(new, refusal, "restore", "monday")


@on_loop
async def test_the_public_key_of_a_lost_table_does_not_forge_its_base_copy(tmp_path):
    store = tmp_path / "store"
    async with keyed(tmp_path, OLD_KEY) as lost:
        key = await with_changes(lost)
        name = min(store.glob("**/parts/*/*")).relative_to(store).as_posix()
        true = await read_object(lost.admin.encryption.store, name, Part)
    forger = EncryptedStore(
        DirectoryStore(store), SimpleNamespace(key_for=lambda _: key), os.urandom
    )
    await forger.put(name, encode_document(Part([(at, b"{}", size) for at, _, size in true.items])))
    async with keyed(tmp_path, OLD_KEY) as new:
        await fails_for(new, "holds other items", "restore", "sunday")


@on_loop
async def test_the_signatures_of_a_locked_table_follow_the_master_key(tmp_path):
    async with keyed(tmp_path, OLD_KEY) as cluster:
        arn = (await with_changes(cluster)).kms_key.arn
        for name in ("sunday", "monday"):  # they hold the KMS key under the old master key
            await cluster.done("backups", "--delete", name)
        await cluster.back_up("orders", "single")
        await cluster.call("KMS.DisableKey", KeyId=arn)
        await cluster.until(lambda view: view.tables["orders"].key_refusal)
        await cluster.rotate_to(NEW_KEY)
        assert await cluster.removable() == {OLD}
        await cluster.call("KMS.EnableKey", KeyId=arn)
        await cluster.until(lambda view: not view.tables["orders"].key_refusal)
        await cluster.admin.reconcile_now()
    async with keyed(tmp_path, NEW_KEY) as new:
        source = "--from", cluster.store_prefix, "--table", "orders", "--backup", "single"
        await new.done("restore", *source, "--kms-key", "default")
        assert await new.keys("orders") == ["a", "b", "c"]


@on_loop
async def test_an_upgrade_signs_what_older_nodes_wrote_and_a_stranger_needs_trust_until_then(
    tmp_path,
):
    disk_state = Encryption._disk_state
    older_release = [
        (EncryptedStore, "_signer_for", nothing),
        (Encryption, "_disk_state", lambda self: replace(disk_state(self), signs=False)),
    ]
    data = ("--data-dir", str(tmp_path / "data"))
    with mutated(older_release):
        async with keyed(tmp_path, OLD_KEY, flags=data) as old:
            await with_changes(old)
            await old.until(lambda view: encryption_row(view).refuses_plain)
            await old.done("backups", "verify", "monday")
    async with keyed(tmp_path, OLD_KEY) as new:
        await new.done("backups", "verify", "sunday")  # digests vouch for a base copy
        await fails_for(
            new, f"--trust-plain-backups {old.store_prefix}", "backups", "verify", "monday"
        )
    async with keyed(tmp_path, OLD_KEY, flags=data) as upgraded:
        await upgraded.until(lambda view: encryption_row(view).refuses_unsigned)
    async with keyed(tmp_path, OLD_KEY) as new:
        await new.done("restore", "monday")
        assert await new.keys("orders") == ["a", "b", "c"]


@on_loop
async def test_the_public_key_of_one_table_forges_nothing_else(tmp_path):
    store = tmp_path / "store"
    async with keyed(tmp_path, OLD_KEY) as cluster:
        await cluster.table("orders")
        await cluster.done("backup", "monday")
        await cluster.table("keyed", {"Enabled": True})
        (row,) = cluster.admin.catalog.view.rows(TableKeysRow).values()
        forged = MemoryStore()
        forger = EncryptedStore(forged, SimpleNamespace(key_for=lambda _: row.keys[-1]), os.urandom)
        for pattern in ("clusters/*/catalog-*", "tables/*/*/parts/*/[!.]*"):
            file = next(store.glob(f"{cluster.store_prefix}/{pattern}"))
            name = file.relative_to(store).as_posix()
            await forger.put(name, encode_document("forged"))
            file.write_bytes(await forged.get(name))
            with pytest.raises(Damaged, match="is under another table's key"):
                await cluster.admin.encryption.store.get(name)

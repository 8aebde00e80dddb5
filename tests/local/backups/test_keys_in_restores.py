"""Verification and restores while master keys rotate, and while KMS keys are changed, disabled and retired."""

import asyncio
import json

import pytest

from catalog.backups.rows import BackupRow
from catalog.identities.rows import AccessKey, User
from quorate.testing import local
from runtime.access.secret_cipher import MasterKey
from runtime.archive.formats import kms_copy_key
from runtime.process.key_files import KeyPair
from tests.local.backups.operators import missing, operated, table_names
from tests.local.database import on_loop
from tests.support.keyed_tables import definition, under

OLD_KEY, NEW_KEY = "o" * 44, "n" * 44
OLD_ID, NEW_ID = (MasterKey.from_text(each).key_id for each in (OLD_KEY, NEW_KEY))


def encrypting(store, *flags):
    return operated(store, "--encryption", "on", *(flags or ("--master-key", OLD_KEY)))


async def new_key(cluster):
    return (await cluster.call("KMS.CreateKey"))["KeyMetadata"]["Arn"]


async def create(cluster, name, key, *items):
    await cluster.call("CreateTable", **definition(name, SSESpecification=under(key)))
    await cluster.until(lambda view: view.tables[name].status == "ACTIVE")
    await cluster.put(name, *items)


async def move(cluster, name, key):
    await cluster.call("UpdateTable", TableName=name, SSESpecification=under(key))
    await cluster.until(
        lambda view: (now := view.tables[name].encryption).key.arn == key and not now.is_updating
    )


async def switch(cluster, key, table, *, is_on):
    await cluster.call("KMS.EnableKey" if is_on else "KMS.DisableKey", KeyId=key)
    await cluster.until(lambda view: bool(view.tables[table].key_refusal) != is_on)


def key_of(cluster, name):
    return cluster.admin.catalog.view.tables[name].kms_key


async def add_kms_key(cluster):
    await new_key(cluster)


async def add_access_key(cluster):
    def add(draft):
        draft.put(User(id="AIDAALICE", name="alice"))
        draft.put_key(AccessKey(id="AKIAALICE", user_id="AIDAALICE"), "her secret")

    await cluster.identities.change(add)


@pytest.mark.parametrize("add_secret", [add_kms_key, add_access_key])
@on_loop
async def test_verification_needs_the_master_key_of_the_secrets_in_a_backup(tmp_path, add_secret):
    store, keys = tmp_path / "store", tmp_path / "keys"
    keys.write_text(OLD_KEY)
    async with encrypting(store, "--master-key-file", str(keys)) as cluster:
        await add_secret(cluster)
        await cluster.done("backup", "nightly")
        keys.write_text(f"{OLD_KEY}\n{NEW_KEY}")
        await cluster.admin.access.rotation.begin(ends_sessions=True)
        async with asyncio.timeout(60):
            while cluster.admin.access.state().is_rotating:
                await cluster.admin.reconcile_now()
        await cluster.until(lambda _: not cluster.admin.encryption.state().work)
        (found,) = await cluster.done("backups", "verify", "nightly")
        assert found["master_key_ids"] == sorted([OLD_ID, NEW_ID])
        assert f"The older master key {OLD_ID} is needed for the backup's" in found["notes"][0]

        keys.write_text(NEW_KEY)
        ran = await cluster.quorate("backups", "verify", "nightly")
        assert (ran.code, f"master key {OLD_ID}" in ran.out) == (1, True), ran
        assert (
            "NOT RESTORABLE: the cluster backup nightly" in (await cluster.quorate("backups")).out
        )
    async with encrypting(store, "--master-key", NEW_KEY) as new:
        assert f"master key {OLD_ID}" in await new.refused("restore", "nightly")


@on_loop
async def test_verification_names_objects_under_an_older_key_and_remembers_no_key(tmp_path):
    store, keys = tmp_path / "store", tmp_path / "keys"
    async with encrypting(store) as old:
        await old.call("CreateTable", **definition("orders"))
        await old.put("orders", "a")
        await old.done("backup", "nightly")
    keys.write_text(f"{NEW_KEY}\n{OLD_KEY}")
    async with encrypting(store, "--master-key-file", str(keys)) as new:
        await new.admin.secret_cipher.prepare()
        _, table = await new.done("backups", "verify", "nightly")
        (note,) = table["notes"]
        assert note.startswith(f"The older master key {OLD_ID} is needed for {old.store_prefix}/")
        keys.write_text(NEW_KEY)
        ran = await new.quorate("backups", "verify", "nightly")
        assert (ran.code, f"master key {OLD_ID}" in ran.out + ran.err) == (1, True), ran


@on_loop
async def test_verification_does_not_borrow_a_kms_key_that_the_store_lacks(tmp_path):
    async with encrypting(tmp_path) as cluster:
        key = await new_key(cluster)
        await create(cluster, "orders", key, "a")
        await cluster.call("CreateBackup", TableName="orders", BackupName="once")
        await cluster.until(
            lambda view: all(row.status == "AVAILABLE" for row in view.rows(BackupRow).values())
        )
        await cluster.admin.reconcile_now()
        await cluster.done("backups", "verify", "once")
        await switch(cluster, key, "orders", is_on=False)
        ran = await cluster.quorate("backups", "verify", "once")
        assert (ran.code, ": LOCKED, NOT VERIFIED" in ran.out, key in ran.out) == (1, True, True), (
            ran
        )
        await switch(cluster, key, "orders", is_on=True)
        await cluster.admin.reconcile_now()
        (tmp_path / kms_copy_key(cluster.store_prefix, key.rpartition("/")[2])).unlink()
        ran = await cluster.quorate("backups", "verify", "once")
        assert (ran.code, f"{key}' does not exist" in ran.out) == (1, True), ran


@on_loop
async def test_a_backup_outlives_the_key_that_its_table_had(tmp_path):
    async with encrypting(tmp_path) as cluster:
        first, second, third = [await new_key(cluster) for _ in range(3)]
        await create(cluster, "orders", first, "a")
        await create(cluster, "empty", first)
        recovery = {"PointInTimeRecoveryEnabled": True}
        await cluster.call(
            "UpdateContinuousBackups", TableName="orders", PointInTimeRecoverySpecification=recovery
        )
        await cluster.done("backup", "nightly")
        for name in ("orders", "empty"):
            await move(cluster, name, second)
        await cluster.call("KMS.ScheduleKeyDeletion", KeyId=first)
        await cluster.done("backups", "verify", "nightly")

        for each in (await cluster.call("ListBackups"))["BackupSummaries"]:
            target = {"TargetTableName": f"{each['TableName']}-by-api"}
            await cluster.call("RestoreTableFromBackup", BackupArn=each["BackupArn"], **target)
        latest = {"SourceTableName": "orders", "UseLatestRestorableTime": True}
        await cluster.call("RestoreTableToPointInTime", TargetTableName="past", **latest)
        one = ("restore", "--table", "orders", "--backup", "nightly", "--to")
        (omission,) = (await cluster.done(*one, "by-command"))["omissions"]
        assert f"its later key {second}" in omission["reason"]
        await cluster.until(lambda view: not view.jobs)
        for name in ("orders-by-api", "past", "by-command"):
            assert (key_of(cluster, name).arn, await cluster.keys(name)) == (second, ["a"])
        assert key_of(cluster, "empty-by-api").is_managed

        assert "pending deletion" in await cluster.refused(*one, "refused", "--kms-key", first)
        await cluster.done(*one, "chosen", "--kms-key", third)
        await cluster.done(*one, "unkeyed", "--kms-key", "default")
        assert (key_of(cluster, "chosen").arn, key_of(cluster, "unkeyed")) == (third, None)

        # No other key stands in for the one that the objects need.
        await switch(cluster, second, "orders", is_on=False)
        assert f"{second} is disabled" in await cluster.refused(*one, "locked")


@on_loop
async def test_a_cluster_comes_back_after_an_outside_key_was_retired(tmp_path):
    credentials = tmp_path / "credentials"
    credentials.write_text(KeyPair("A" * 20, "s" * 40).as_file())
    with local("--region=eu-west-1") as service:
        kms = service.kms_client()
        first, second = (kms.create_key()["KeyMetadata"]["Arn"] for _ in range(2))
        flags = (
            *("--master-key", OLD_KEY, "--kms-region=eu-west-1"),
            f"--kms-endpoint={service.client_options['endpoint_url']}",
            f"--kms-credentials-file={credentials}",
        )
        async with encrypting(tmp_path / "store", *flags) as old:
            for name in ("moved", "stays"):
                await create(old, name, first, "a")
            await old.done("backup", "nightly")
            await move(old, "moved", second)
        kms.schedule_key_deletion(KeyId=first)
        async with encrypting(tmp_path / "store", *flags) as new:
            verified = await new.quorate("backups", "verify", "nightly", "--json")
            assert (verified.code, missing(json.loads(verified.out)[0])) == (
                1,
                [("table", "stays")],
            )
            ran = await new.quorate("restore", "nightly", "--json")
            assert (ran.code, missing(json.loads(ran.out))) == (1, [("table", "stays")])
            assert (key_of(new, "moved").arn, await new.keys("moved")) == (second, ["a"])


@on_loop
async def test_a_table_that_a_backup_left_out_is_not_taken_for_deleted(tmp_path):
    async with encrypting(tmp_path) as old:
        key = await new_key(old)
        await create(old, "orders", key, "a")
        await old.done("backup", "monday")
        await create(old, "newer", key, "b")
        await switch(old, key, "orders", is_on=False)
        await old.until(lambda view: view.tables["newer"].key_refusal)
        ran = await old.quorate("backup", "tuesday")
        assert ran.code == 1
        assert "LEFT OUT: table orders: its KMS key cannot be used" in ran.out
        await switch(old, key, "orders", is_on=True)
        both = [("table", "newer"), ("table", "orders")]
        verified = await old.quorate("backups", "verify", "tuesday", "--json")
        assert (verified.code, missing(json.loads(verified.out)[0])) == (1, both)
        await old.admin.reconcile_now()
    async with encrypting(tmp_path) as new:
        ran = await new.quorate("restore", "tuesday", "--dry-run", "--json")
        assert (ran.code, missing(json.loads(ran.out))) == (1, both)
        ran = await new.quorate("restore", "--latest", "--from", old.store_prefix, "--json")
        assert (ran.code, missing(json.loads(ran.out))) == (1, [("table", "newer")]), ran
        assert (table_names(new.admin.catalog.view), await new.keys("orders")) == (
            {"orders"},
            ["a"],
        )

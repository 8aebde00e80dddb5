"""A restore revives nothing that was deleted on purpose, and gives no table less protection than it had."""

import json
from pathlib import Path

import pytest

from admin.control.cluster_backups.access_copy import read_access_copy
from admin.control.cluster_backups.newest_access import NOT_IN_BACKUP, NOT_IN_STORE
from admin.control.cluster_backups.targets import MAY_BE_DELETED
from catalog.alarms.rows import AlarmRow
from catalog.backups.rows import BackupRow
from catalog.identities.rows import AccessKey, User
from catalog.kms.rows import KmsKey
from catalog.resource_policies.rows import ResourcePolicyRow
from catalog.tables.encryption import MANAGED_ALIAS
from runtime.archive.formats import access_key, kms_copy_key
from runtime.cluster.catalog import remove
from tests.conformance.tables import create_request
from tests.local.backups.operators import ACCOUNT, missing, operated, table_names
from tests.local.backups.test_archives import take_away
from tests.local.backups.test_cluster_backups import (
    ALICE,
    ALICES_KEY,
    ARN,
    OLD_KEY,
    archived_up_to_now,
    damage,
    deny_scans,
    furnish,
)
from tests.local.backups.test_keys_in_restores import create, encrypting, key_of, new_key
from tests.local.database import on_loop

KEY = "--master-key", OLD_KEY
BOB, BOBS_KEY = User(id="AIDABOB", name="bob"), AccessKey(id="AKIABOB", user_id="AIDABOB")
RECOVERY = {"PointInTimeRecoverySpecification": {"PointInTimeRecoveryEnabled": True}}


async def drop(cluster, name):
    await cluster.call("UpdateTable", TableName=name, DeletionProtectionEnabled=False)
    await cluster.call("DeleteTable", TableName=name)
    await cluster.until(lambda view: name not in view.tables)


async def revoke(cluster):
    row = cluster.identities.directory.row(AccessKey, ALICES_KEY.id)
    await cluster.identities.change(lambda draft: draft.delete(row))


def has_key(cluster, key=ALICES_KEY):
    return key.id in cluster.admin.catalog.view.rows(AccessKey)


async def policy_of(cluster, name):
    answer = await cluster.call("GetResourcePolicy", ResourceArn=ARN + name)
    return json.loads(answer["Policy"])


async def put_policy(cluster, name, action):
    policy = deny_scans(name)
    policy["Statement"][0]["Action"] = f"dynamodb:{action}"
    await cluster.call("PutResourcePolicy", ResourceArn=ARN + name, Policy=json.dumps(policy))
    rows = cluster.admin.catalog.view.rows(ResourcePolicyRow).values()
    await cluster.until(lambda _: any(action in row.document for row in rows))
    return policy


@pytest.mark.parametrize("is_own", [True, False])
@on_loop
async def test_a_cluster_in_use_gets_its_table_back_and_nothing_else(tmp_path, is_own):
    async with operated(tmp_path, *KEY) as old, operated(tmp_path, *KEY) as new:
        await furnish(old)
        key = (await old.call("KMS.CreateKey"))["KeyMetadata"]["KeyId"]
        await old.call("CloudWatch.PutDashboard", DashboardName="d", DashboardBody='{"widgets":[]}')
        await old.done("backup", "nightly")
        cluster = old if is_own else new
        if not is_own:
            await new.done("restore", "nightly")
        catalog = cluster.admin.catalog
        await revoke(cluster)
        await cluster.admin.reconcile_now()
        await catalog.write([remove(catalog.view.rows(KmsKey)[key])])
        await cluster.call("CloudWatch.DeleteAlarms", AlarmNames=["on"])
        await cluster.call("CloudWatch.DeleteDashboards", DashboardNames=["d"])
        await drop(cluster, "plain")

        def back():
            return [
                has_key(cluster),
                *(bool(catalog.view.rows(each)) for each in (KmsKey, AlarmRow)),
            ]

        ran = await cluster.quorate("restore", "nightly", "--skip-existing", "--json")
        answer = json.loads(ran.out)
        gone = [
            ("KMS key", key),
            ("access-key", ALICES_KEY.id),
            ("alarm", "on"),
            ("dashboard", "d"),
        ]
        assert (ran.code, missing(answer), await cluster.keys("plain")) == (1, gone, ["p"])
        assert {e["reason"] for e in answer["omissions"] if not e["is_accepted"]} == {
            MAY_BE_DELETED
        }
        assert back() == [False] * 3
        await cluster.done("restore", "nightly", "--skip-existing", "--revive")
        assert back() == [True] * 3


@on_loop
async def test_an_empty_cluster_gets_no_access_key_that_was_revoked_after_the_backup(tmp_path):
    async with operated(tmp_path, *KEY) as old:
        await furnish(old)
        await old.done("backup", "nightly")
        await revoke(old)
        await old.admin.reconcile_now()
    for flags in (), ("--revive",):
        async with operated(tmp_path, *KEY) as new:
            await new.done("restore", "nightly", *flags)
            assert ALICE.id in new.admin.catalog.view.rows(User)
            assert has_key(new) == bool(flags)


@on_loop
async def test_a_lost_cluster_comes_back_with_its_last_users_keys_and_policies(tmp_path):
    def add_bob(draft):
        draft.put(BOB)
        draft.put_key(BOBS_KEY, "his secret")

    async with operated(tmp_path, *KEY) as old:
        await furnish(old)
        await old.done("backup", "nightly")
        await old.call("CreateTable", **create_request("unsaved", "S"))
        before = await archived_up_to_now(old, old.admin.catalog.view.tables["orders"].table_id)
        await revoke(old)
        await old.identities.change(add_bob)
        policy = await put_policy(old, "orders", "Query")
        key = await new_key(old)
        await old.call("KMS.CreateAlias", AliasName="alias/late", TargetKeyId=key)
        blob = (await old.call("KMS.Encrypt", KeyId=key, Plaintext="c2VjcmV0"))["CiphertextBlob"]
        await old.call("CreateTable", **create_request("younger", "S"))
        await old.call("CloudWatch.PutCompositeAlarm", AlarmName="late", AlarmRule="TRUE")
        await old.until(lambda view: "late" in view.rows(AlarmRow))
        await old.admin.reconcile_now()
        written = (tmp_path / access_key(old.store_prefix)).read_bytes()
        await old.admin.reconcile_now()
        assert (tmp_path / access_key(old.store_prefix)).read_bytes() == written

    async with operated(tmp_path, *KEY) as new:
        ran = await new.quorate("restore", "--from", old.store_prefix, "--latest", "--json")
        lacked = {(e["name"], e["reason"]) for e in json.loads(ran.out)["omissions"]}
        tables = {("unsaved", NOT_IN_STORE), ("younger", NOT_IN_STORE)}
        assert (ran.code, lacked) == (1, {*tables, ("late", NOT_IN_BACKUP)})
        assert (has_key(new), await policy_of(new, "orders")) == (False, policy)
        assert new.identities.find(BOBS_KEY.id, None, 0).secret == "his secret"
        opened = await new.call("KMS.Decrypt", KeyId="alias/late", CiphertextBlob=blob)
        assert opened["Plaintext"] == "c2VjcmV0"

    async with operated(tmp_path, *KEY) as earlier:
        ran = await earlier.quorate(
            "restore", "--from", old.store_prefix, "--time", before, "--json"
        )
        assert (ran.code, missing(json.loads(ran.out))) == (1, [("table", "unsaved")])
        assert (has_key(earlier), has_key(earlier, BOBS_KEY)) == (False, False)
        assert await policy_of(earlier, "orders") == deny_scans("orders")
        await earlier.call("KMS.Decrypt", CiphertextBlob=blob)

    damage(tmp_path / access_key(old.store_prefix))
    async with operated(tmp_path, *KEY) as new:
        assert "access is damaged" in await new.refused("restore", "nightly")
        ran = await new.quorate("backups", "verify", "nightly")
        assert (ran.code, "access is damaged" in ran.out) == (1, True)
        await new.done("restore", "nightly", "--accept-loss")


@on_loop
async def test_the_store_gets_a_revocation_that_it_has_missed_and_a_copy_that_it_has_lost(
    tmp_path, monkeypatch, caplog
):
    async with operated(tmp_path, *KEY) as cluster:
        store = cluster.admin.api.cluster_backups.context.store

        async def stored_keys():
            await cluster.admin.reconcile_now()
            return [
                key.id
                for key in (await read_access_copy(store, cluster.store_prefix)).identities.keys
            ]

        await furnish(cluster)
        assert await stored_keys() == [ALICES_KEY.id]
        with monkeypatch.context() as patch:
            take_away(patch, cluster.database.archive_store, "put")
            await revoke(cluster)
            assert await stored_keys() == [ALICES_KEY.id]
            assert "cannot copy users and policies to the backup store" in caplog.messages
        assert await stored_keys() == []
        for mishap in damage, Path.unlink:
            mishap(tmp_path / access_key(cluster.store_prefix))
            assert await stored_keys() == []


@on_loop
async def test_one_table_keeps_its_last_protection_even_after_its_deletion(tmp_path):
    async with operated(tmp_path, *KEY) as cluster:
        await furnish(cluster)
        await cluster.done("backup", "nightly")
        await cluster.call("CreateBackup", TableName="orders", BackupName="single")
        rows = cluster.admin.catalog.view.rows(BackupRow).values()
        await cluster.until(lambda _: [row.status for row in rows] == ["AVAILABLE"] * 3)
        await put_policy(cluster, "orders", "Query")
        await cluster.admin.reconcile_now()
        await drop(cluster, "orders")
        await cluster.admin.reconcile_now()
        for backup in ("nightly", "single"):
            await cluster.done("restore", "--table", "orders", "--backup", backup, "--to", backup)
            (statement,) = (await policy_of(cluster, backup))["Statement"]
            assert (statement["Action"], statement["Resource"]) == ("dynamodb:Query", ARN + backup)
            table = cluster.admin.catalog.view.tables[backup]
            assert (table.deletion_protection, table.tags) == (True, (("team", "shop"),))
            assert (table.stream, table.time_to_live) == (None, None)
        listing = await cluster.done("backups")
        periods = {each["table_name"]: each["period_days"] for each in listing["archives"]}
        assert (periods["nightly"], periods["single"]) == (7, 7)

    (tmp_path / access_key(cluster.store_prefix)).unlink()  # as an older release has left its store
    async with operated(tmp_path, *KEY) as new:
        single = (
            "restore",
            "--from",
            cluster.store_prefix,
            "--table",
            "orders",
            "--backup",
            "single",
        )
        ran = await new.quorate(*single, "--dry-run", "--json")
        assert (ran.code, missing(json.loads(ran.out))) == (
            1,
            [("resource policy of table", "orders")],
        )
        await new.done(*single, "--without-protection")
        assert not new.admin.catalog.view.tables["orders"].deletion_protection


@on_loop
async def test_a_verification_that_has_read_nothing_or_a_damaged_key_fails(tmp_path):
    async with operated(tmp_path, *KEY) as old:
        assert (await old.quorate("backups", "verify")).code == 1
        await old.done("backup", "nightly")
        key = (await new_key(old)).rpartition("/")[2]
        await old.done("backups", "verify")
    damage(tmp_path / kms_copy_key(old.store_prefix, key))
    async with operated(tmp_path, *KEY) as new:
        ran = await new.quorate("backups", "verify", "--from", old.store_prefix)
        assert (ran.code, f"{key} is damaged" in ran.out) == (1, True)


@on_loop
async def test_a_namesake_in_another_cluster_is_denied_what_the_user_was_and_allowed_nothing(
    tmp_path,
):
    def statement(effect, user):
        principal = {"AWS": f"arn:aws:iam::{ACCOUNT}:user/{user.name}"}
        return deny_scans("orders")["Statement"][0] | {"Effect": effect, "Principal": principal}

    async with operated(tmp_path, *KEY) as old:
        await furnish(old)
        await old.identities.change(lambda draft: draft.put(BOB))
        for backup, allowed in ("apart", BOB), ("both", ALICE):
            policy = {"Statement": [statement("Deny", ALICE), statement("Allow", allowed)]}
            await old.call(
                "PutResourcePolicy", ResourceArn=ARN + "orders", Policy=json.dumps(policy)
            )
            await old.done("backup", backup)
    async with operated(tmp_path, *KEY) as new:
        one = "restore", "--table", "orders", "--backup"
        assert "both allows and denies" in await new.refused(*one, "both")
        await new.done(*one, "apart")
        (row,) = new.admin.catalog.view.rows(ResourcePolicyRow).values()
        denied, allowed = (each.principals for each in row.policy.statements)
        assert (denied, allowed) == ({f"arn:aws:iam::{ACCOUNT}:user/alice"}, {BOB.id})


@pytest.mark.parametrize("has_access_copy", [True, False])
@on_loop
async def test_encrypted_items_do_not_become_plain(tmp_path, monkeypatch, has_access_copy):
    async with encrypting(tmp_path) as old:
        await old.database.create()
        await old.call("UpdateContinuousBackups", TableName="items", **RECOVERY)
        await old.done("backup", "nightly")
        await old.admin.reconcile_now()
    if not has_access_copy:
        (tmp_path / access_key(old.store_prefix)).unlink()
    async with operated(tmp_path, *KEY) as new:
        one = "--from", old.store_prefix, "--table", "items"
        for source in ("nightly",), ("--from", old.store_prefix, "--latest"), one:
            assert "--allow-plain" in await new.refused("restore", *source)
        with monkeypatch.context() as patch:
            patch.setattr(new.admin.catalog.view, "nodes", {})
            assert "no storage node has joined" in await new.refused("restore", "nightly")
        await new.done("restore", "nightly", "--allow-plain")
        assert table_names(new.admin.catalog.view) == {"items"}


@pytest.mark.parametrize("items", [(), ("a",)])
@on_loop
async def test_a_table_does_not_lose_its_kms_key_in_another_cluster(tmp_path, items):
    async with encrypting(tmp_path) as old, encrypting(tmp_path) as new:
        key = await new_key(old)
        await create(old, "orders", key, *items)
        await old.done("backup", "nightly")
        one = "restore", "--table", "orders", "--backup", "nightly", "--to", "copy"
        assert f"lacks its key {key}" in await new.refused(*one)
        await new.done(*one, "--kms-key", MANAGED_ALIAS)
        ran = await new.quorate("restore", "nightly", "--json")
        gone = [("KMS key", key.rpartition("/")[2]), ("table", "orders")]
        assert (ran.code, missing(json.loads(ran.out))) == (1, gone)
        await new.done("restore", "nightly", "--revive")
        assert (key_of(new, "orders").arn, await new.keys("orders")) == (key, list(items))

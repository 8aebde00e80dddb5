"""Erasures and masked copies together with other features, after at most one slip each."""

import json
import os
import uuid
from contextlib import closing

import pytest

from cli.main import main
from cli.rewinding.report import shown
from tests.conformance.tables import create_request
from tests.local.backups import test_erasures_by_identity as by_id
from tests.local.backups.operators import operated
from tests.local.backups.test_key_conversions import convert, plain_and_recoverable
from tests.local.database import on_loop
from tests.local.rewinding.past.test_erase import filled, keys_in
from tests.local.rewinding.past.test_erase_relatives import (
    FIRST,
    KEYS,
    delete,
    ended,
    id_of,
    restored,
)
from tests.support.enforcing import ROOT_KEY
from tests.support.keyed_tables import back_up, settled


@pytest.fixture(autouse=True)
def own_environment(tmp_path, monkeypatch):
    for name in [name for name in os.environ if name.startswith(("AWS_", "QUORATE_", "XDG_"))]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", ROOT_KEY.access_key)
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", ROOT_KEY.secret_key)


def put(served, table, *keys, **attributes):
    for key in keys:
        served.dynamodb.put_item(TableName=table, Item={"pk": {"S": key}, **attributes})


def unarchived(served, keys=KEYS):
    """Return a new table that leaves no backup when it is deleted."""
    served.dynamodb.create_table(**create_request(name := f"t-{uuid.uuid4().hex[:8]}", "S"))
    settled(served.dynamodb, name)
    put(served, name, *keys)
    return name


def now(served, table):
    return shown(served.past().moment([table]).at_ms)


def test_a_prefix_without_its_separator_takes_no_tenant_that_only_backups_have(served):
    table = unarchived(served, [*KEYS, "t-2#a"])
    backup = back_up(served.dynamodb, table)
    served.dynamodb.delete_item(TableName=table, Key={"pk": {"S": "t-10#a"}})
    ran = served.quorate("erase", table, "--partition-key-prefix=t-1", "--max-items=2")
    assert "t-10#a" in keys_in(served, restored(served, backup))
    assert (ran.code, "--allow-broad-prefix" in ran.err) == (1, True), ran


def test_a_sibling_is_named_though_a_vanished_parent_had_erased_the_same_keys(served):
    parent = unarchived(served)
    assert ended(served, parent, *FIRST) == (0, [])
    put(served, parent, KEYS[0])
    backup = back_up(served.dynamodb, parent)
    one, other = restored(served, backup), restored(served, backup)
    assert ended(served, one, f"--partition-key={KEYS[2]}", "--max-items=1")[0] == 4
    served.dynamodb.delete_backup(BackupArn=backup)
    delete(served, parent)
    assert ended(served, one, *FIRST) == (4, [("relative", other)])
    assert ended(served, other, *FIRST) == (0, [])


def test_a_descendant_stays_in_the_report_when_the_table_has_vanished(served):
    parent = unarchived(served)
    child = restored(served, backup := back_up(served.dynamodb, parent))
    assert ended(served, parent, *FIRST) == (4, [("descendant", child)])
    served.dynamodb.delete_backup(BackupArn=backup)
    delete(served, parent)
    assert ended(served, parent, "--report") == (4, [("descendant", child)])
    assert ended(served, child, *FIRST) == (0, [])
    assert ended(served, parent, "--report") == (0, [])


def test_a_dry_run_of_a_repetition_does_not_succeed_while_a_relative_has_the_items(served):
    parent = unarchived(served)
    child = restored(served, backup := back_up(served.dynamodb, parent))
    assert ended(served, parent, *FIRST) == (4, [("descendant", child)])
    assert ended(served, parent, FIRST[0], "--dry-run") == (4, [("descendant", child)])
    assert ended(served, child, *FIRST) == (0, [])
    assert ended(served, parent, FIRST[0], "--dry-run") == (0, [])
    assert keys_in(served, restored(served, backup)) == KEYS[2:]


def test_a_grandchild_is_named_if_it_comes_from_a_child_that_kept_the_items(served):
    parent = unarchived(served)
    child = restored(served, back_up(served.dynamodb, parent))
    assert ended(served, parent, *FIRST)[0] == 4
    grandchild = restored(served, backup := back_up(served.dynamodb, child))
    assert ended(served, child, *FIRST) == (4, [("descendant", grandchild)])
    assert keys_in(served, restored(served, backup)) == KEYS[2:]
    assert ended(served, parent, "--report") == (4, [("descendant", grandchild)])
    assert ended(served, grandchild, *FIRST) == ended(served, parent, "--report") == (0, [])


def test_three_tables_that_were_restored_under_one_name_are_erased_from_one_by_one(served):
    table, backups, ids = unarchived(served), [], []
    for _ in range(2):
        backups.append(back_up(served.dynamodb, table))
        ids.append(delete(served, table))
        served.dynamodb.restore_table_from_backup(TargetTableName=table, BackupArn=backups[-1])
        settled(served.dynamodb, table)
    assert ended(served, ids[1], *FIRST) == (4, [("ancestor", table), ("descendant", table)])
    assert keys_in(served, table) == KEYS
    assert ended(served, id_of(served, table), *FIRST) == (4, [("ancestor", table)])
    put(served, table, KEYS[0])
    assert ended(served, ids[0], *FIRST) == ended(served, table, "--report") == (0, [])
    backups.append(back_up(served.dynamodb, table))
    found = [keys_in(served, restored(served, each)) for each in backups]
    assert found == [KEYS[2:], KEYS[2:], [KEYS[0], KEYS[2]]]


def test_a_key_that_is_used_again_is_rewound_to_its_new_owner_and_never_to_the_erased(served):
    table = filled(served, "S", KEYS)
    before = now(served, table)
    assert ended(served, table, *FIRST) == (0, [])
    put(served, table, KEYS[0], owner={"S": "new"})
    between = now(served, table)
    served.dynamodb.delete_item(TableName=table, Key={"pk": {"S": KEYS[0]}})
    for to, keys in ((between, [KEYS[0], KEYS[2]]), (before, KEYS[2:])):
        ran = served.quorate("rewind", table, "--to", to, "--yes")
        assert (ran.code, keys_in(served, table)) == (0, keys), ran


def test_a_number_is_erased_from_backups_however_it_is_spelled(served):
    table = filled(served, "N", ["-1.50", "15", "0"])
    backup = back_up(served.dynamodb, table)
    keys = "--partition-key=-15E-1", "--partition-key=-0.0"
    ran = served.quorate("erase", table, *keys, "--partition-key=51", "--max-items=3")
    assert (ran.code, "key 3 matches no item" in ran.err) == (1, True), ran
    assert ended(served, table, *keys, "--max-items=2") == (0, [])
    assert keys_in(served, table) == keys_in(served, restored(served, backup)) == ["15"]


class Staging:
    """A table with recovery on, into which another one is copied. The mask leaves one item out."""

    def __init__(self, served, folder):
        self._served, self.source, self.name = served, unarchived(served, ()), served.table()
        put(served, self.source, *KEYS, email={"S": "real"})
        (mask := folder / "mask.py").write_text(
            "def transform(item):\n"
            "    return None if item['pk'] == 't-10#a' else item | {'email': 'masked'}\n"
        )
        self.mask = f"--transform={mask}"

    def copy(self, *words):
        sides = (f"--{side}={self._served.server.http}" for side in ("from", "to"))
        return main(["copy", f"{self.source}={self.name}", *sides, *words])

    def emails(self):
        items = self._served.dynamodb.scan(TableName=self.name, ConsistentRead=True)["Items"]
        return [each["email"]["S"] for each in items]


def test_a_masked_copy_is_not_rewound_to_its_unmasked_time(served, tmp_path):
    staging = Staging(served, tmp_path)
    assert staging.copy("--replace") == 0
    unmasked = now(served, staging.name)
    assert staging.copy("--replace", staging.mask) == 0
    masked = now(served, staging.name)
    put(served, staging.name, KEYS[0], email={"S": "a test's"})
    assert staging.copy("--replace", staging.mask) == 0
    put(served, staging.name, KEYS[1], email={"S": "a test's"})
    ran = served.quorate("rewind", staging.name, "--to", masked, "--yes")
    assert (ran.code, staging.emails()) == (0, ["masked"] * 2), ran

    ran = served.quorate("rewind", staging.name, "--to", unmasked, "--yes")
    assert (ran.code, staging.emails()) == (1, ["masked"] * 2), ran
    assert "is a masked copy" in ran.err


def test_no_unmasked_version_is_put_back_into_a_masked_copy(served, tmp_path):
    staging = Staging(served, tmp_path)
    assert staging.copy("--replace") == 0
    unmasked = now(served, staging.name)
    assert staging.copy("--replace", staging.mask) == 0
    masked = now(served, staging.name)
    put(served, staging.name, KEYS[0], email={"S": "a test's"})
    for time, code in ((masked, 0), (unmasked, 1)):
        ran = served.quorate(
            "history", staging.name, json.dumps({"pk": KEYS[0]}), "--put-back", time
        )
        assert (ran.code, staging.emails()) == (code, ["masked"] * 2), ran
    assert "is a masked copy" in ran.err


def test_a_run_that_leaves_an_unmasked_item_does_not_end_the_unmasked_time(served, tmp_path):
    staging = Staging(served, tmp_path)
    assert staging.copy("--replace") == 0
    assert staging.copy("--into-existing", staging.mask) == 1
    assert "real" in staging.emails()
    mixed = now(served, staging.name)
    assert staging.copy("--replace", staging.mask) == 0
    ran = served.quorate("rewind", staging.name, "--to", mixed, "--yes")
    assert (ran.code, staging.emails()) == (1, ["masked"] * 2), ran


@on_loop
async def test_erasures_before_and_after_a_key_conversion_each_take_their_own_times(tmp_path):
    async with operated(tmp_path) as site:
        await plain_and_recoverable(site.database)
        await site.put("items", "ada#1", "bob#1", "eve#1")
        arns = [await by_id.backed_up(site, "items")]
        await by_id.restored(site, arns[0], "child")
        await by_id.erase(site, "items", "--partition-key=ada#1", "--max-items=1")
        await site.put("items", "ada#1")
        arns.append(await by_id.backed_up(site, "items"))
        await convert(site.database)
        arns.append(await by_id.backed_up(site, "items"))
        await by_id.erase(site, "items", "--partition-key=bob#1", "--max-items=1")
        assert await site.keys("items") == ["ada#1", "eve#1"]
        found = [await by_id.restored(site, arn, f"copy-{n}") for n, arn in enumerate(arns)]
        assert found == [["eve#1"], ["ada#1", "eve#1"], ["ada#1", "eve#1"]]
        assert (await by_id.erase(site, "items", "--report"))[0] == 4
        keys = "--partition-key=ada#1", "--partition-key=bob#1"
        await by_id.erase(site, "child", *keys, "--max-items=2")
        assert (await by_id.erase(site, "items", "--report"))[0] == 0


@on_loop
async def test_a_new_cluster_obeys_the_erasure_of_a_table_whose_name_was_taken_since(tmp_path):
    async with operated(tmp_path) as old:
        await by_id.filled(old, "items")
        await old.done("backup", "first")
        table_id = await by_id.delete(old, "items")
        await by_id.filled(old, "items")
        await old.done("backup", "second")
        assert (await by_id.erase(old, table_id, *by_id.ADA))[0] == 0
    for backup, keys in (("first", by_id.KEPT), ("second", by_id.ALL)):
        async with operated(tmp_path) as new:
            await new.done("restore", backup, "--from", old.store_prefix.partition("/")[2])
            assert await new.keys("items") == keys


def test_an_erasure_holds_after_the_table_has_got_another_key(served):
    table = filled(served, "S", KEYS)
    backup = back_up(served.dynamodb, table)
    assert ended(served, table, *FIRST) == (0, [])
    with closing(served.server.client("kms")) as kms:
        key = {"SSEType": "KMS", "KMSMasterKeyId": kms.create_key()["KeyMetadata"]["Arn"]}
    served.dynamodb.update_table(TableName=table, SSESpecification={"Enabled": True, **key})
    settled(served.dynamodb, table)
    assert keys_in(served, restored(served, backup)) == KEYS[2:]


def test_a_table_whose_restore_has_just_begun_lacks_the_items_or_is_named(served):
    table, child = unarchived(served), f"t-{uuid.uuid4().hex[:8]}"
    backup = back_up(served.dynamodb, table)
    served.dynamodb.restore_table_from_backup(TargetTableName=child, BackupArn=backup)
    code, _ = ended(served, table, *FIRST)
    settled(served.dynamodb, child)
    keys, reported = keys_in(served, child), ended(served, table, "--report")[0]
    assert keys == KEYS[2:] or (keys, code, reported) == (KEYS, 4, 4)


def copied(served, table, name, *words):
    sides = (f"--{side}={served.server.http}" for side in ("from", "to"))
    assert (
        main(["copy", f"{table}={name}", *sides, "--replace", "--leave-out=recovery", *words]) == 0
    )
    return name


def test_an_unmasked_copy_is_named_until_it_has_the_same_erasure(served, tmp_path):
    original = filled(served, "S", KEYS)
    (mask := tmp_path / "mask.py").write_text("def transform(item):\n    return item\n")
    copied(served, original, f"{original}-masked", f"--transform={mask}")
    copy = copied(served, original, f"{original}-copy")
    assert ended(served, original, *FIRST, "--dry-run") == (3, [("copy", copy)])
    assert ended(served, original, *FIRST) == (4, [("copy", copy)])
    assert f"Erase from {copy} too" in served.quorate("erase", original, "--report").out
    assert keys_in(served, copy) == KEYS

    copied(served, original, f"{original}-later")
    assert ended(served, copy, *FIRST) == (0, [])
    for words in (("--report",), (*FIRST, "--dry-run"), FIRST):
        assert ended(served, original, *words) == (0, [])


def test_an_erasure_from_before_a_refresh_covers_no_copy(served):
    original = filled(served, "S", KEYS)
    copy = copied(served, original, f"{original}-copy")
    assert ended(served, copy, *FIRST) == (0, [])
    for _ in range(2):
        served.dynamodb.put_item(TableName=original, Item={"pk": {"S": KEYS[0]}})
        copied(served, original, copy)
        assert ended(served, original, *FIRST) == (4, [("copy", copy)])
        assert ended(served, copy, *FIRST) == (0, [])
        assert ended(served, original, "--report") == (0, [])

"""`quorate erase` on deleted tables, and what it says and does about restored ones."""

import json
import uuid

from tests.conformance.tables import create_request
from tests.local.permissions.harness import ACCOUNT, allow
from tests.local.rewinding.past.test_erase import filled, keys_in
from tests.support.keyed_tables import back_up, settled
from tests.support.waiting import wait_until

KEYS = ["t-1#a", "t-1#b", "t-10#a"]
FIRST = "--partition-key-prefix=t-1#", "--max-items=2"


def id_of(served, table):
    return served.dynamodb.describe_table(TableName=table)["Table"]["TableId"]


def delete(served, table):
    """Delete a table, and return the TableId that it had."""
    table_id = id_of(served, table)
    served.dynamodb.delete_table(TableName=table)
    wait_until(lambda: table not in served.dynamodb.list_tables()["TableNames"], 60, "the deletion")
    return table_id


def restored(served, backup):
    name = f"t-{uuid.uuid4().hex[:8]}"
    served.dynamodb.restore_table_from_backup(TargetTableName=name, BackupArn=backup)
    settled(served.dynamodb, name)
    return name


def ended(served, table, *arguments):
    """Return the exit code of an erasure or a report, and the relatives that it names."""
    ran = served.quorate("erase", table, *arguments, "--json", "--timeout=30")
    assert ran.code != 1, ran
    answer = json.loads(ran.out)
    relatives = answer.get("erasures", [answer])[-1]["relatives"]
    return ran.code, [(each["kind"], each["name"]) for each in relatives]


def test_a_deleted_table_is_counted_in_its_last_backup_and_erased_from_all(served):
    table = filled(served, "S", KEYS[:1])
    early = back_up(served.dynamodb, table)
    for key in KEYS[1:]:
        served.dynamodb.put_item(TableName=table, Item={"pk": {"S": key}})
    late = back_up(served.dynamodb, table)
    delete(served, table)
    for arguments, says in (
        (("--partition-key-prefix=t-1", "--max-items=9"), "inside a word or number"),
        (("--partition-key=t-1#", "--max-items=9"), "matches no item"),
        (("--partition-key=t-1#b", "--yes"), "give --max-items 1"),
        ((FIRST[0], "--max-items=1"), "2 items with 2 partition keys, 66.7%"),
    ):
        ran = served.quorate("erase", table, *arguments)
        assert (ran.code, says in ran.err) == (1, True), ran
    copy = restored(served, early)
    assert keys_in(served, copy) == KEYS[:1]
    served.dynamodb.delete_table(TableName=copy)
    wait_until(lambda: copy not in served.dynamodb.list_tables()["TableNames"], 60, "the deletion")

    assert (
        "its last backup was counted" in served.quorate("erase", table, FIRST[0], "--dry-run").out
    )
    assert ended(served, table, *FIRST) == (0, [])
    assert ended(served, table, FIRST[0], "--dry-run") == (0, [])
    assert [keys_in(served, restored(served, each)) for each in (early, late)] == [[], KEYS[2:]]
    assert ended(served, table, "--report") == (0, [])


def test_a_name_means_the_live_table_and_a_table_id_the_deleted_one(served):
    table = filled(served, "S", KEYS)
    backup, ids = back_up(served.dynamodb, table), []
    for _ in range(2):
        ids.append(delete(served, table))
        if len(ids) == 2:
            ran = served.quorate("erase", table, *FIRST)
            assert (ran.code, ids[0] in ran.err, ids[1] in ran.err) == (1, True, True), ran
        served.dynamodb.create_table(**create_request(table, "S"))
        settled(served.dynamodb, table)
        served.dynamodb.put_item(TableName=table, Item={"pk": {"S": KEYS[0]}})
        back_up(served.dynamodb, table)
    assert ended(served, ids[0], *FIRST) == (0, [])
    assert keys_in(served, table) == KEYS[:1]
    assert keys_in(served, restored(served, backup)) == KEYS[2:]
    assert "has no erasure" in served.quorate("erase", table, "--report").err
    assert ended(served, id_of(served, table), *FIRST) == (0, [])
    assert keys_in(served, table) == []


def test_live_relatives_are_named_until_they_have_the_same_erasure(served):
    original = filled(served, "S", KEYS)
    backup = back_up(served.dynamodb, original)
    copy = restored(served, backup)
    ran = served.quorate("erase", copy, *FIRST, f"--ancestor={id_of(served, original)}")
    assert (ran.code, "still exists" in ran.err) == (1, True), ran
    assert ended(served, copy, *FIRST, "--dry-run") == (3, [("ancestor", original)])
    assert ended(served, original, *FIRST) == (4, [("descendant", copy)])
    assert f"Erase from {copy} too" in served.quorate("erase", original, "--report").out
    assert keys_in(served, copy) == KEYS

    restored(served, backup)
    assert ended(served, copy, "--partition-key=t-1#a", "--max-items=1")[0] == 4
    assert ended(served, original, "--report") == (4, [("descendant", copy)])
    assert ended(served, copy, *FIRST) == (0, [])
    assert ended(served, original, "--report") == (0, [])


def test_a_named_ancestor_loses_the_items_up_to_the_fork_if_the_caller_may_delete_there(served):
    original = f"t-{uuid.uuid4().hex[:8]}"
    served.dynamodb.create_table(**create_request(original, "S"))
    settled(served.dynamodb, original)
    for key in KEYS:
        served.dynamodb.put_item(TableName=original, Item={"pk": {"S": key}})
    backup = back_up(served.dynamodb, original)
    successor, later = restored(served, backup), back_up(served.dynamodb, original)
    ancestor = f"--ancestor={delete(served, original)}"
    assert ended(served, successor, *FIRST) == (4, [("ancestor", original)])

    key = served.user(
        allow(["quorate:Erase", "quorate:DescribeErasures"]),
        allow(["dynamodb:*"], f"arn:aws:dynamodb:us-east-1:{ACCOUNT}:table/{successor}"),
    )
    ran = served.quorate("erase", successor, *FIRST, ancestor, key=key)
    assert (ran.code, "dynamodb:DeleteItem" in ran.err) == (1, True), ran
    assert "not one of its" in served.quorate("erase", successor, *FIRST, "--ancestor=x").err
    assert ended(served, successor, *FIRST, ancestor, "--dry-run")[0] == 3

    assert ended(served, successor, *FIRST, ancestor) == (4, [("ancestor", original)])
    assert keys_in(served, restored(served, backup)) == KEYS[2:]
    served.dynamodb.delete_backup(BackupArn=later)
    assert ended(served, successor, "--report") == (0, [])


def test_an_erasure_from_before_a_key_was_used_again_covers_no_relative(served):
    original = filled(served, "S", KEYS)
    assert ended(served, original, *FIRST) == (0, [])
    served.dynamodb.put_item(TableName=original, Item={"pk": {"S": KEYS[0]}})
    backup = back_up(served.dynamodb, original)
    one, other = restored(served, backup), restored(served, backup)
    assert ended(served, one, *FIRST) == (4, [("ancestor", original), ("relative", other)])
    assert ended(served, original, *FIRST) == (4, [("descendant", other)])
    assert ended(served, one, "--report") == (4, [("relative", other)])

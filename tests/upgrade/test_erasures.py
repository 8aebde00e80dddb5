"""What 1.0.0rc2 added is whole, in its directories and backups: secrets, erasures, quotas and converted tables.

Only commands and AWS's APIs are asked, so that nothing here depends on how an erasure is stored.
"""

import pytest

from tests.cluster.harness import scrub, wait_until
from tests.damage.old_data import _stream
from tests.support import keyed_tables
from tests.upgrade.load import _index
from tests.upgrade.releases import FIRST_CANDIDATE, check_out, python_of
from tests.upgrade.rolling import STEP_S
from tests.upgrade.samples import ONE_OF_EACH, commits_of, now_s, opened, serving
from tests.upgrade.test_all_features import quorate

pytestmark = pytest.mark.timeout(900)

BY_KEY, BY_PREFIX = ("ada", "bob"), ("tenant-17#1", "tenant-17#2")
KEPT = {"adam": "first", "tenant-170#1": "first"}
FIRST = KEPT | dict.fromkeys((*BY_KEY, *BY_PREFIX), "first")
AGAIN = {"bob": "again", "tenant-17#2": "again"}
"""Written under erased keys, after the erasures."""
RESTORED = {"before": KEPT, "after": KEPT | AGAIN}
"""The items that a restore gives, by whether its source is from before the erasures."""
ERASED = ("orders", "plain")
"""`orders` has a secret. `plain` and `converted` are from 1.0.0rc1."""


def flags_for(data):
    return *ONE_OF_EACH, f"--backup-store={data / 'backups'}", "--archive-interval=1"


def put(client, table, items):
    for key, text in items.items():
        client.put_item(TableName=table, Item={"pk": {"S": key}, "text": {"S": text}})


def create(client, table):
    members = keyed_tables.definition(table, Tags=[{"Key": "quorate:partitions", "Value": "2"}])
    members["AttributeDefinitions"].append({"AttributeName": "text", "AttributeType": "S"})
    index = _index("by-text", "text", "pk")
    client.create_table(**members, **keyed_tables.STREAM, GlobalSecondaryIndexes=[index])
    keyed_tables.settled(client, table)
    put(client, table, FIRST)


def restorable_now(client, table):
    """Return a time after all writes so far, once it can be restored. The cluster's clock is not ours."""

    def latest_s():
        shown = client.describe_continuous_backups(TableName=table)["ContinuousBackupsDescription"]
        return shown["PointInTimeRecoveryDescription"]["LatestRestorableDateTime"].timestamp()

    at_s = now_s() + 1
    wait_until(lambda: latest_s() > at_s + 1, STEP_S, "the archive", 0.3)
    return at_s


def make(source, data):
    check_out(FIRST_CANDIDATE, first := source.with_name("first"))
    with serving(data, *flags_for(data), source=first) as old:
        for table in ("plain", "converted"):
            create(old.api("dynamodb"), table)
    with serving(data, *flags_for(data), source=source) as old:
        client, expected = old.api("dynamodb"), {}

        def run(*arguments):
            code, answer = quorate(old, *arguments, python=python_of(source))
            assert code == 0, answer
            return answer

        def back_up(name):
            run("backup", name)
            expected[name] = {
                table: [keyed_tables.back_up(client, table), restorable_now(client, table)]
                for table in ERASED
            }

        wait_until(lambda: "all processes are upgraded" in old.log(), STEP_S, "the upgrade", 0.3)
        run("encryption", "convert-keys", "converted", "--yes")
        run("quota", "set", "team-", "--tables=1", "--bytes=1GiB", "--table-read-units=30")
        create(client, "orders")
        create(client, "team-first")
        for table in ERASED:
            keyed_tables.keep_history(client, table)
        back_up("before")
        for table in ERASED:
            run("erase", table, *(f"--partition-key={key}" for key in BY_KEY), "--yes")
            run("erase", table, "--partition-key-prefix=tenant-17#", "--yes")
            put(client, table, AGAIN)
        back_up("after")
        return expected


def check_table(client, table, items):
    """The table has these items, by Scan, by key and in its index."""

    def texts(found):
        return sorted((each["pk"]["S"], each["text"]["S"]) for each in found)

    def in_index():
        for text in ("first", "again"):
            yield from client.query(
                TableName=table,
                IndexName="by-text",
                KeyConditions={
                    "text": {"ComparisonOperator": "EQ", "AttributeValueList": [{"S": text}]}
                },
            )["Items"]

    keyed_tables.settled(client, table, timeout_s=STEP_S)
    expected = sorted(items.items())
    assert texts(client.scan(TableName=table, ConsistentRead=True)["Items"]) == expected, table
    for key in FIRST:
        found = client.get_item(TableName=table, Key={"pk": {"S": key}}, ConsistentRead=True)
        assert found.get("Item", {}).get("text", {}).get("S") == items.get(key), (table, key)
    wait_until(lambda: texts(in_index()) == expected, STEP_S, f"the index of {table}", 0.3)


def check_cluster(cluster, name):
    client = cluster.api("dynamodb")
    for table in ERASED:
        check_table(client, table, RESTORED[name])
    check_table(client, "converted", FIRST)
    with keyed_tables.refused("LimitExceededException", "team-"):
        create(client, "team-second")


def events_by_key(cluster, table):
    arn = cluster.api("dynamodb").describe_table(TableName=table)["Table"]["LatestStreamArn"]
    events = {}
    for each in _stream(cluster, arn):
        events.setdefault(each["dynamodb"]["Keys"]["pk"]["S"], []).append(each["eventName"])
    return events


@pytest.mark.parametrize("commit", commits_of("erasures"))
def test_all_is_there_and_no_restore_brings_an_erased_item_back(tmp_path, commit):
    with (
        opened("erasures", commit, data := tmp_path / "data") as expected,
        serving(data, *flags_for(data)) as cluster,
    ):
        client = cluster.api("dynamodb")
        check_cluster(cluster, "after")
        assert events_by_key(cluster, "orders") == {
            key: ["INSERT", "REMOVE", "INSERT"][: 1 + (key not in KEPT) + (key in AGAIN)]
            for key in FIRST
        }
        assert quorate(cluster, "encryption")[1]["refusing_scans"] == ["converted"]
        code, report = scrub(cluster, "--indexes")
        assert code == 0, report
        assert quorate(cluster, "backups", "verify")[0] == 0
        for table in ERASED:
            _, report = quorate(cluster, "erase", table, "--report")
            counts = [(each["left"], each["written_later"]) for each in report["erasures"]]
            assert counts == [(0, 1), (0, 1)]
            for name, items in RESTORED.items():
                arn, at_s = expected[name][table]
                backup, archive = f"{table}-backup-{name}", f"{table}-archive-{name}"
                client.restore_table_from_backup(TargetTableName=backup, BackupArn=arn)
                client.restore_table_to_point_in_time(
                    SourceTableName=table, TargetTableName=archive, RestoreDateTime=at_s
                )
                check_table(client, backup, items)
                check_table(client, archive, items)


@pytest.mark.parametrize("name", RESTORED)
@pytest.mark.parametrize("commit", commits_of("erasures"))
def test_a_cluster_backup_comes_back_without_the_erased_items(tmp_path, commit, name):
    with (
        opened("erasures", commit, data := tmp_path / "data"),
        serving(tmp_path / "new", *flags_for(data)) as new,
    ):
        code, restore = quorate(new, "restore", name)
        assert code == 0, restore
        check_cluster(new, name)

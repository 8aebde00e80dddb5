"""All machines boot with wrong clocks, as they may after a power cut."""

import time
from contextlib import ExitStack

import pytest

from catalog.backups.times import SPOILED
from tests.chaos.sick_machines import hooked, sick
from tests.cluster.harness import http_get, running_cluster
from tests.cluster.monitoring.test_metrics import client
from tests.support.waiting import wait_until

TABLE = "sessions"
HOUR_S = 3600
AHEAD_FOR_S = 15
PAUSE_S = 40


def keys(dynamodb, table=TABLE):
    return {
        item["pk"]["S"] for item in dynamodb.scan(TableName=table, ConsistentRead=True)["Items"]
    }


def put(dynamodb, key, life_s):
    item = {"pk": {"S": key}, "until": {"N": str(int(time.time()) + life_s)}}
    dynamodb.put_item(TableName=TABLE, Item=item)


def create(dynamodb, name):
    return dynamodb.create_table(
        TableName=name,
        KeySchema=[{"AttributeName": "pk", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": "pk", "AttributeType": "S"}],
        BillingMode="PAY_PER_REQUEST",
    )["TableDescription"]


def pausing(cluster):
    pages = [http_get(each["metrics"])[1] for each in cluster.processes("storagenode")]
    return sum("\nquorate_deletions_paused 1" in page for page in pages)


def test_live_items_stay_and_expired_ones_go_afterwards(tmp_path):
    with (
        hooked(tmp_path / "machines"),
        running_cluster(tmp_path / "data", f"--deletion-pause={PAUSE_S}") as cluster,
    ):
        dynamodb, live = client(cluster, "dynamodb"), set(map(str, range(20)))
        create(dynamodb, TABLE)
        dynamodb.get_waiter("table_exists").wait(TableName=TABLE, WaiterConfig={"Delay": 1})
        expiry = {"Enabled": True, "AttributeName": "until"}
        dynamodb.update_time_to_live(TableName=TABLE, TimeToLiveSpecification=expiry)
        for key in live:
            put(dynamodb, key, HOUR_S)
        put(dynamodb, "expired", -1)
        wait_until(lambda: keys(dynamodb) == live, 30, "a new cluster deletes", 0.5)
        assert "--deletion-pause" not in cluster.log(), "a new cluster announces no pause"
        names = [each["name"] for each in cluster.processes()]
        cluster.stop()

        with ExitStack() as wrong_clocks:
            for name in names:
                wrong_clocks.enter_context(sick(name, clock_s=2 * HOUR_S))
            cluster.start()
            corrected_at, dynamodb = time.monotonic() + AHEAD_FOR_S, client(cluster, "dynamodb")
            assert create(dynamodb, "proof")["CreationDateTime"].timestamp() > time.time() + HOUR_S
            wait_until(
                lambda: keys(dynamodb) != live or time.monotonic() > corrected_at, 60, "NTP", 0.5
            )
        assert keys(dynamodb) == live
        assert pausing(cluster) == 3
        assert "--deletion-pause" in cluster.log()

        put(dynamodb, "expired", -1)
        wait_until(lambda: not pausing(cluster), PAUSE_S + 60, "the pause ends", 1.0)
        wait_until(lambda: "expired" not in keys(dynamodb), 30, "expiry goes on", 0.5)
        assert keys(dynamodb) == live


def test_one_start_with_next_years_date_deletes_nothing(tmp_path):
    with (
        hooked(tmp_path / "machines"),
        running_cluster(tmp_path / "data", "--deletion-pause=1") as cluster,
    ):
        dynamodb, live = client(cluster, "dynamodb"), set(map(str, range(20)))
        create(dynamodb, TABLE)
        dynamodb.get_waiter("table_exists").wait(TableName=TABLE, WaiterConfig={"Delay": 1})
        expiry = {"Enabled": True, "AttributeName": "until"}
        dynamodb.update_time_to_live(TableName=TABLE, TimeToLiveSpecification=expiry)
        for key in live:
            put(dynamodb, key, 90 * 24 * HOUR_S)
        names = [each["name"] for each in cluster.processes()]
        cluster.stop()

        with ExitStack() as wrong_clocks:
            for name in names:
                wrong_clocks.enter_context(sick(name, clock_s=365 * 24 * HOUR_S))
            cluster.start()
            until, dynamodb = time.monotonic() + 8, client(cluster, "dynamodb")
            assert create(dynamodb, "proof")["CreationDateTime"].year > time.gmtime().tm_year
            wait_until(lambda: keys(dynamodb) != live or time.monotonic() > until, 60, "8 s", 0.5)
            assert pausing(cluster) == 3
            assert "the date is far beyond the last one" in cluster.log()
            cluster.stop()

        cluster.start()
        dynamodb = client(cluster, "dynamodb")
        put(dynamodb, "expired", -1)
        wait_until(lambda: "expired" not in keys(dynamodb), 30, "expiry goes on", 0.5)
        assert keys(dynamodb) == live


@pytest.mark.parametrize(("years", "has_write"), [(1, True), (1, False), (-1, True)])
def test_a_start_with_the_wrong_year_spoils_no_time_before_it(tmp_path, years, has_write):
    def recovery():
        described = dynamodb.describe_continuous_backups(TableName=TABLE)
        return described["ContinuousBackupsDescription"]["PointInTimeRecoveryDescription"]

    def restored(name, at_s):
        def is_taken():
            try:
                return dynamodb.restore_table_to_point_in_time(
                    SourceTableName=TABLE, TargetTableName=name, RestoreDateTime=at_s
                )
            except dynamodb.exceptions.InvalidRestoreTimeException:
                return False

        wait_until(is_taken, 40, f"an admin offers the time of {name}", 0.5)
        dynamodb.get_waiter("table_exists").wait(TableName=name, WaiterConfig={"Delay": 1})
        return keys(dynamodb, name)

    def next_second():
        """Return a whole second that has passed since the call. SDKs cut off fractions."""
        at_s = int(time.time()) + 1
        wait_until(lambda: time.time() > at_s, 5, "the next second", 0.05)
        return at_s

    # Rounds are rare, so that only the admin's last one shows how long the clock was right.
    with (
        hooked(tmp_path / "machines"),
        running_cluster(
            tmp_path / "data", "--archive-interval=15", "--deletion-pause=300"
        ) as cluster,
    ):
        dynamodb = client(cluster, "dynamodb")
        create(dynamodb, TABLE)
        dynamodb.get_waiter("table_exists").wait(TableName=TABLE, WaiterConfig={"Delay": 1})
        on = {"PointInTimeRecoveryEnabled": True}
        dynamodb.update_continuous_backups(TableName=TABLE, PointInTimeRecoverySpecification=on)
        dynamodb.create_backup(TableName=TABLE, BackupName="kept")
        wait_until(lambda: available_backups(dynamodb), 30, "the backup", 0.2)
        put(dynamodb, "first", HOUR_S)
        first_s = next_second()
        put(dynamodb, "second", HOUR_S)
        second_s, earliest = next_second(), recovery()["EarliestRestorableDateTime"]
        names = [each["name"] for each in cluster.processes()]
        cluster.stop()
        stopped_s = next_second()

        with ExitStack() as wrong_clocks:
            for name in names:
                wrong_clocks.enter_context(sick(name, clock_s=years * 365 * 24 * HOUR_S))
            cluster.start()
            dynamodb = client(cluster, "dynamodb")
            error_s = create(dynamodb, "proof")["CreationDateTime"].timestamp() - time.time()
            assert round(error_s / (365 * 24 * HOUR_S)) == years
            dynamodb.get_waiter("table_exists").wait(TableName="proof", WaiterConfig={"Delay": 1})
            if has_write:
                put(dynamodb, "wrong", HOUR_S)
            during_s = next_second()
            cluster.stop()

        cluster.start()
        dynamodb = client(cluster, "dynamodb")
        assert restored("first", first_s) == {"first"}
        assert restored("second", second_s) == {"first", "second"}
        assert recovery()["EarliestRestorableDateTime"] == earliest
        assert available_backups(dynamodb) == ["kept"]
        if has_write:
            with pytest.raises(dynamodb.exceptions.InvalidRestoreTimeException, match=SPOILED):
                dynamodb.restore_table_to_point_in_time(
                    SourceTableName=TABLE, TargetTableName="during", RestoreDateTime=during_s
                )
        else:
            assert restored("stopped", stopped_s) == {"first", "second"}


def available_backups(dynamodb):
    found = dynamodb.list_backups(TableName=TABLE)["BackupSummaries"]
    return [each["BackupName"] for each in found if each["BackupStatus"] == "AVAILABLE"]

"""Backups, point-in-time recovery and exports of a strong table, as the clients of its regions see them."""

import time

import pytest
from botocore.exceptions import ClientError

from admin.control.backups.sweeper import Sweeper
from catalog.backups.recovery import has_begun
from catalog.backups.rows import ArchiveRow
from quorate.testing import local
from router.operations.backups import backup_access
from tests.local.backups.bucket_jobs import recoverable
from tests.local.database import Refused, on_loop
from tests.local.strong_tables import in_process
from tests.local.strong_tables.in_process import three_regions
from tests.support.strong_tables import HERE, REGIONS_FLAG, THERE, THIRD, make_strong
from tests.support.waiting import wait_until

WAITER = {"Delay": 0.02, "MaxAttempts": 3000}
INDEX = {
    "AttributeDefinitions": [{"AttributeName": "g", "AttributeType": "S"}],
    "GlobalSecondaryIndexes": [
        {
            "IndexName": "byg",
            "KeySchema": [{"AttributeName": "g", "KeyType": "HASH"}],
            "Projection": {"ProjectionType": "ALL"},
        }
    ],
}


def arn(region, name="things"):
    return f"arn:aws:dynamodb:{region}:000000000000:table/{name}"


def put(client, *keys, **attributes):
    for key in keys:
        item = {"pk": {"S": key}, "sk": {"S": "s"}, "g": {"S": "g"}, **attributes}
        client.put_item(TableName="things", Item=item)


def keys(client, name, **members):
    pages = client.get_paginator("scan").paginate(TableName=name, **members)
    return sorted(item["pk"]["S"] for page in pages for item in page["Items"])


def refusal(call, **members):
    with pytest.raises(ClientError) as raised:
        call(**members)
    return "{Code}: {Message}".format(**raised.value.response["Error"])


def back_up(client, name="one"):
    backup = client.create_backup(TableName="things", BackupName=name)["BackupDetails"]["BackupArn"]

    def is_available():
        shown = client.describe_backup(BackupArn=backup)["BackupDescription"]
        return shown["BackupDetails"]["BackupStatus"] == "AVAILABLE"

    wait_until(is_available, 60, "the backup is made", 0.02)
    return backup


def listed(client, **members):
    return [each["BackupArn"] for each in client.list_backups(**members)["BackupSummaries"]]


def restored(client, restore, name, **source):
    restore(TargetTableName=name, **source)
    client.get_waiter("table_exists").wait(TableName=name, WaiterConfig=WAITER)
    return keys(client, name)


def set_recovery(client, days):
    asked = {"PointInTimeRecoveryEnabled": bool(days)} | (
        {"RecoveryPeriodInDays": days} if days else {}
    )
    client.update_continuous_backups(TableName="things", PointInTimeRecoverySpecification=asked)


def recovery(client):
    shown = client.describe_continuous_backups(TableName="things")["ContinuousBackupsDescription"]
    return shown["PointInTimeRecoveryDescription"]


def make_regional(client):
    others = client.describe_table(TableName="things")["Table"]["Replicas"]
    updates = [{"Delete": {"RegionName": each["RegionName"]}} for each in others]
    client.update_table(TableName="things", ReplicaUpdates=updates)

    def is_regional():
        table = client.describe_table(TableName="things")["Table"]
        return table["TableStatus"] == "ACTIVE" and "MultiRegionConsistency" not in table

    wait_until(is_regional, 90, "it is regional", 0.02)


def test_one_backup_serves_each_replica_under_its_own_arn_and_not_the_witness(strong, clients):
    here, there, witness = (clients[region] for region in (HERE, THERE, THIRD))
    strong(witness=True, **INDEX)
    put(here, "a")
    put(there, "b")
    backup = back_up(there)
    put(here, "later")
    at = {region: backup.replace(THERE, region) for region in clients}

    for region in (HERE, THERE):
        client = clients[region]
        assert listed(client) == listed(client, TableName="things") == [at[region]]
        source = client.describe_backup(BackupArn=at[region])["BackupDescription"][
            "SourceTableDetails"
        ]
        table = client.describe_table(TableName="things")["Table"]
        assert (source["TableArn"], source["TableId"]) == (table["TableArn"], table["TableId"])
    assert listed(witness) == []
    for call in (witness.describe_backup, witness.delete_backup):
        assert "BackupNotFound" in refusal(call, BackupArn=at[THIRD])
    restore = {"TargetTableName": "copy", "BackupArn": at[THIRD]}
    assert "BackupNotFound" in refusal(witness.restore_table_from_backup, **restore)

    # The copy is a regional table, so its name may be taken elsewhere, and it may have a KMS key.
    for client, region in ((here, HERE), (there, THERE)):
        source = {"BackupArn": at[region], "SSESpecificationOverride": {"Enabled": True}}
        assert restored(client, client.restore_table_from_backup, "copy", **source) == ["a", "b"]
        assert keys(client, "copy", IndexName="byg") == ["a", "b"]
        assert "Replicas" not in client.describe_table(TableName="copy")["Table"]
    restore = {"TargetTableName": "things", "BackupArn": at[HERE]}
    assert "TableAlreadyExists" in refusal(here.restore_table_from_backup, **restore)

    here.delete_backup(BackupArn=at[HERE])
    assert listed(there) == []


def test_each_region_judges_a_backup_by_its_own_policies():
    with local(REGIONS_FLAG, "--auth=enforce") as db:
        clients = {name: region.client() for name, region in db.regions.items()}
        db.create_table(TableName="things")
        make_strong(clients, "things")
        backup = back_up(clients[HERE])
        allowed = {"Effect": "Allow", "Action": "dynamodb:DescribeBackup", "Resource": backup}
        policy = {"Version": "2012-10-17", "Statement": [allowed]}
        here, there = (
            db.regions[each].create_user("reader", policy).client() for each in (HERE, THERE)
        )
        assert here.describe_backup(BackupArn=backup)
        assert "AccessDenied" in refusal(there.describe_backup, BackupArn=backup)
        assert "AccessDenied" in refusal(here.delete_backup, BackupArn=backup)


def test_each_region_reads_back_its_own_recovery_and_restores_all_writes(strong, clients):
    here, there, third = (clients[region] for region in (HERE, THERE, THIRD))
    strong()
    set_recovery(here, 7)
    set_recovery(there, 2)
    set_recovery(third, 0)  # as Terraform does by default
    assert [recovery(each).get("RecoveryPeriodInDays") for each in (here, there, third)] == [
        7,
        2,
        None,
    ]
    set_recovery(here, 0)

    # More than a page, so that the copy from the staging table goes on behind a key.
    names = [f"key{number}" for number in range(10)]
    put(third, *names, filler={"S": "x" * 350_000})
    latest = {"SourceTableName": "things", "UseLatestRestorableTime": True}
    assert restored(there, there.restore_table_to_point_in_time, "copy", **latest) == names
    text = refusal(here.restore_table_to_point_in_time, TargetTableName="copy", **latest)
    assert "not enabled" in text
    across = {"SourceTableArn": arn(THERE), "SSESpecificationOverride": {"Enabled": False}}
    text = refusal(
        here.restore_table_to_point_in_time,
        TargetTableName="copy",
        UseLatestRestorableTime=True,
        **across,
    )
    assert "set to STRONG" in text


def test_conversions_keep_recovery_on_and_earlier_times_and_backups(db, clients):
    here = clients[HERE]
    db.create_table(TableName="things")
    set_recovery(here, 7)
    states = []

    def write_and_note(key):
        def is_open():
            shown = recovery(here)
            return time.time() - 0.01 > shown["EarliestRestorableDateTime"].timestamp() >= since

        wait_until(is_open, 60, "a window is open", 0.02)
        put(here, key)
        states.append((back_up(here, key), time.time(), keys(here, "things", ConsistentRead=True)))
        time.sleep(0.002)  # times to restore are whole milliseconds

    since = 0
    write_and_note("regional")
    for key, convert in (
        ("strong", lambda: make_strong(clients, "things")),
        ("again", lambda: make_regional(here)),
    ):
        since = time.time()
        convert()
        assert recovery(here)["RecoveryPeriodInDays"] == 7
        write_and_note(key)

    assert listed(here) == [backup for backup, _, _ in states]
    for number, (backup, at, expected) in enumerate(states):
        source = {"SourceTableName": "things", "RestoreDateTime": at + 0.001}
        assert (
            restored(here, here.restore_table_to_point_in_time, f"then{number}", **source)
            == expected
        )
        assert (
            restored(here, here.restore_table_from_backup, f"copy{number}", BackupArn=backup)
            == expected
        )


def test_a_bulk_put_is_refused_by_name(db, strong):
    strong()
    request = {
        "TableName": "things",
        "InputS3Configuration": {"S3Bucket": "loads", "InputFormat": "DYNAMODB_JSON"},
        "OutputS3Configuration": {"S3Bucket": "loads", "OutputType": ["ERROR"]},
    }
    with pytest.raises(ValueError, match="set to STRONG"):
        db._control.dynamodb("StartBulkPutItems", request)


@on_loop
async def test_the_window_of_a_table_that_has_left_goes_with_its_period(monkeypatch):
    async with three_regions() as db:
        await recoverable(db)
        await in_process.make_strong(db)
        admin = db.stretch.admin
        rows = admin.catalog.view.rows(ArchiveRow)
        assert await admin.catalog.wait_for(lambda _: any(map(has_begun, rows.values())), 60)
        updates = [{"Delete": {"RegionName": region}} for region in (THERE, THIRD)]
        await db.on_table("UpdateTable", ReplicaUpdates=updates)
        assert await admin.catalog.wait_for(
            lambda view: "items" not in view.tables and not view.jobs, 60
        )

        async def swept_objects():
            sweeper._swept.clear()
            await admin._loop.run_once(sweeper)
            prefix = admin.backups.store_prefix
            return [each async for each in prefix.store.objects(f"{prefix.folder}/tables/")]

        sweeper = next(each for each in admin.backups.reconcilers if isinstance(each, Sweeper))
        assert await swept_objects()
        monkeypatch.setattr(sweeper, "_deletion_clock", lambda: time.time() + 36 * 86_400)
        assert not await swept_objects()
        assert not rows


@on_loop
async def test_a_conversion_that_would_end_recovery_is_refused(monkeypatch):
    async with three_regions() as db:
        await recoverable(db)
        monkeypatch.setattr(backup_access, "why_no_archives", lambda _: "nodes without a store")
        with pytest.raises(Refused, match="would lose its point-in-time recovery"):
            await in_process.make_strong(db)

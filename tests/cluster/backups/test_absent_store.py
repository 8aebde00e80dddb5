"""A backup that waits for its store does not fill the disks, however much other tables write meanwhile."""

import os
import re
import shutil
from contextlib import ExitStack

import pytest

from tests.chaos.disks import small_disk, why_not_mount
from tests.cluster.harness import http_get, running_cluster
from tests.conformance.tables import create_request
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.needs("mount"), pytest.mark.timeout(900)]

NODES = ("storage-az1-0", "storage-az2-0", "storage-az3-0")
DISK_MB = 1536
"""Without any backup, the log and the garbage of the last seconds take about 500 MB at 20 MB of writes a second."""
RESERVE_MB = DISK_MB // 4
ITEMS, ITEM_BYTES, ROUNDS = 100, 300_000, 42
"""The busy table has 30 MB. Its versions together are larger than the room on a disk."""
KEPT = [{"pk": {"S": str(number)}, "v": {"S": "at the call"}} for number in range(30)]


def expired_snapshots(cluster):
    pages = "".join(http_get(cluster.process(name)["metrics"], 30)[1] for name in NODES)
    return sum(
        map(float, re.findall(r"^\w+_engine_snapshots_expired_total (\S+)", pages, re.MULTILINE))
    )


def test_all_tables_serve_while_the_store_is_away_and_the_backup_keeps_its_moment(tmp_path):
    assert not why_not_mount()
    data, store, away = tmp_path / "data", tmp_path / "store", tmp_path / "away"
    store.mkdir()
    with ExitStack() as stack:
        for name in NODES:
            stack.enter_context(small_disk(data / name, DISK_MB))
        cluster = stack.enter_context(
            running_cluster(data, "--no-restart", f"--backup-store={store}")
        )
        db = cluster.client(retries={"max_attempts": 5})
        exists, patience = db.get_waiter("table_exists"), {"Delay": 1, "MaxAttempts": 200}
        for table in ("kept", "busy"):
            db.create_table(**create_request(table, "S"))
            exists.wait(TableName=table, WaiterConfig=patience)
        for item in KEPT:
            db.put_item(TableName="kept", Item=item)
        store.rename(away)
        arn = db.create_backup(TableName="kept", BackupName="before")["BackupDetails"]["BackupArn"]

        def status():
            shown = db.describe_backup(BackupArn=arn)["BackupDescription"]["BackupDetails"]
            return shown["BackupStatus"]

        for round_number in range(ROUNDS):
            for number in range(ITEMS):
                item = {"pk": {"S": str(number)}, "v": {"B": os.urandom(ITEM_BYTES)}}
                db.put_item(TableName="busy", Item=item)
                free_mb = min(shutil.disk_usage(data / name).free for name in NODES) >> 20
                assert free_mb > RESERVE_MB, f"a disk is full in round {round_number}"
        for item in KEPT:
            assert (
                db.delete_item(TableName="kept", Key={"pk": item["pk"]}, ReturnValues="ALL_OLD")[
                    "Attributes"
                ]
                == item
            )
        assert (status(), expired_snapshots(cluster) > 0) == ("CREATING", True)

        away.rename(store)
        wait_until(lambda: status() == "AVAILABLE", 300, "the backup", 0.5)
        db.restore_table_from_backup(BackupArn=arn, TargetTableName="restored")
        exists.wait(TableName="restored", WaiterConfig=patience)
        restored = db.scan(TableName="restored", ConsistentRead=True)["Items"]
        assert sorted(restored, key=lambda item: int(item["pk"]["S"])) == KEPT

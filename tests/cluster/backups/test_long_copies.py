"""A backup keeps the moment of its call while its copy outlasts a split or a leader, on real processes."""

import time

import pytest

from runtime.archive.formats import BaseName
from tests.cluster.harness import running_cluster, split_partitions
from tests.support.waiting import wait_until

pytestmark = pytest.mark.timeout(600)

ITEMS = {f"k{n}": f"{n:03d}" * 50_000 for n in range(100)}
FLAGS = "--no-restart", "--on-demand-partitions=1", "--archive-copy-rate=200000"
"""At that rate the items take over a minute."""


def split(cluster, _group):
    assert split_partitions(cluster, "orders")


def restart_the_leader(cluster, group):
    leader = wait_until(lambda: cluster.leader_of(group), 60, "a leader")
    cluster.terminate(leader)
    cluster.restart(leader)


def copies(store, kind):
    return [BaseName.of(path.name) for path in store.glob(f"*/*/tables/*/*/{kind}/0*")]


def back_up_and_restore(cluster, store, disturb):
    """Ask for a backup, delete nine tenths of the items, disturb the copy, and return what is restored."""
    db = cluster.client()
    exists = db.get_waiter("table_exists")
    patience = {"Delay": 1, "MaxAttempts": 200}
    db.create_table(
        TableName="orders",
        AttributeDefinitions=[{"AttributeName": "pk", "AttributeType": "S"}],
        KeySchema=[{"AttributeName": "pk", "KeyType": "HASH"}],
        BillingMode="PAY_PER_REQUEST",
    )
    exists.wait(TableName="orders", WaiterConfig=patience)
    for key, text in ITEMS.items():
        db.put_item(TableName="orders", Item={"pk": {"S": key}, "text": {"S": text}})
    arn = db.create_backup(TableName="orders", BackupName="before")["BackupDetails"]["BackupArn"]

    def is_available():
        shown = db.describe_backup(BackupArn=arn)["BackupDescription"]["BackupDetails"]
        return shown["BackupStatus"] == "AVAILABLE"

    # The second part is written ten seconds after the first, and so long after the moment was chosen.
    wait_until(
        lambda: any(store.glob("*/*/tables/*/*/parts/*/000001")), 120, "the copy's second part"
    )
    deleted_us = time.time() * 1e6
    for key in list(ITEMS)[10:]:
        db.delete_item(TableName="orders", Key={"pk": {"S": key}})
    disturb(cluster, copies(store, "parts")[0].group)
    wait_until(is_available, 300, "the backup", 0.5)
    assert any(each.time_us > deleted_us for each in copies(store, "bases")), "no copy began again"

    db.restore_table_from_backup(BackupArn=arn, TargetTableName="restored")
    exists.wait(TableName="restored", WaiterConfig=patience)
    pages = db.get_paginator("scan").paginate(TableName="restored", ConsistentRead=True)
    return {item["pk"]["S"]: item["text"]["S"] for page in pages for item in page["Items"]}


@pytest.mark.parametrize("disturb", [split, restart_the_leader])
def test_a_backup_has_the_items_that_were_deleted_during_its_copy(tmp_path, disturb):
    store = tmp_path / "store"
    store.mkdir()
    with running_cluster(tmp_path / "cluster", *FLAGS, f"--backup-store={store}") as cluster:
        restored = back_up_and_restore(cluster, store, disturb)
    assert len(restored) == 100
    assert [key for key, text in ITEMS.items() if restored[key] != text] == []

"""A half-done upgrade from the previous release is undone, as docs/run/upgrading.md says."""

import subprocess
import sys
from contextlib import closing

import boto3
import pytest

from tests.cluster.harness import CREDENTIALS, ROOT
from tests.support import keyed_tables
from tests.upgrade.regions import A, Region, linked
from tests.upgrade.releases import PREVIOUS, check_out, python_of
from tests.upgrade.rolling import ORDER
from tests.upgrade.test_store import succeeds

pytestmark = pytest.mark.timeout(1500)


def test_going_back_under_load_loses_nothing():
    command = [sys.executable, "-m", "tests.upgrade", "--back", "--clients=2", "--rounds=5"]
    done = subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, text=True, check=False)
    print(done.stdout)
    assert done.returncode == 0
    assert done.stdout.count(" back ") == done.stdout.count(" replaced ") > 0
    assert "upgrade: nothing is lost" in done.stdout


def test_backups_of_each_stay_restore_after_going_back_and_after_the_next_upgrade(tmp_path):
    check_out(PREVIOUS, source := tmp_path / "old")
    (key_file := tmp_path / "key").touch(0o600)
    key_file.write_text("k" * 44)
    flags = f"--backup-store={tmp_path / 'store'}", f"--master-key-file={key_file}", "--routers=2"
    cluster, old, counts = Region(tmp_path, A, source, *flags), python_of(source), {}

    def back_up(name, python):
        cluster.db.put_item(TableName="orders", Item={"pk": {"S": name}})
        counts[name] = len(counts) + 2
        assert succeeds(cluster, "backup", name, python=python)

    def restore_all(python):
        assert succeeds(cluster, "backups", "verify", python=python)
        for name, count in counts.items():
            to = f"{name}-{len(counts)}"
            table = "--table=orders", f"--backup={name}", f"--to={to}"
            assert succeeds(cluster, "restore", *table, python=python)
            assert cluster.db.scan(TableName=to, ConsistentRead=True)["Count"] == count

    with linked(cluster):
        with closing(boto3.client("kms", endpoint_url=cluster.http, **CREDENTIALS)) as kms:
            key = kms.create_key()["KeyMetadata"]["Arn"]
        keyed_tables.create(cluster.db, "orders", keyed_tables.under(key))
        keyed_tables.keep_history(cluster.db, "orders")
        # The last router stays, so the cluster version cannot rise.
        *names, _ = (each["name"] for role in ORDER for each in cluster.processes(role))
        for name in names:
            cluster.replace(name)
        back_up("half-done", sys.executable)
        for name in reversed(names):
            cluster.go_back(name)
        back_up("back", old)
        restore_all(old)
        cluster.upgrade(*ORDER)
        back_up("again", sys.executable)
        restore_all(sys.executable)

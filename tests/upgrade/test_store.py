"""After an upgrade from 1.0.0rc1, a cluster marks its store and signs what is there."""

import subprocess
import sys
from contextlib import ExitStack, closing

import boto3
import pytest

from tests.cluster.harness import CREDENTIALS, ROOT, LocalCluster, wait_until
from tests.support import keyed_tables
from tests.upgrade.releases import FIRST_CANDIDATE, check_out, python_of
from tests.upgrade.rolling import UpgradedCluster

pytestmark = pytest.mark.timeout(900)

TABLE = "orders"


def succeeds(cluster, *arguments, python=sys.executable):
    command = [python, "-P", "-m", "admin", *arguments, "--data-dir", cluster.data_dir]
    return subprocess.run(command, cwd=ROOT, check=False).returncode == 0


def test_backups_from_before_and_after_the_upgrade_restore_elsewhere_without_a_flag(tmp_path):
    source, store, key_file = tmp_path / "old", tmp_path / "store", tmp_path / "key"
    check_out(FIRST_CANDIDATE, source)
    key_file.touch(0o600)
    key_file.write_text("k" * 44)
    flags = f"--backup-store={store}", f"--master-key-file={key_file}", "--no-restart"
    with ExitStack() as stack:
        cluster = UpgradedCluster(tmp_path / "data", *flags, source=source)
        stack.callback(cluster.stop)
        cluster.start(180)
        with closing(boto3.client("kms", endpoint_url=cluster.http, **CREDENTIALS)) as kms:
            keyed_tables.create(
                cluster.client(), TABLE, keyed_tables.under(kms.create_key()["KeyMetadata"]["Arn"])
            )
        cluster.client().update_continuous_backups(
            TableName=TABLE, PointInTimeRecoverySpecification={"PointInTimeRecoveryEnabled": True}
        )
        counts = {}

        def back_up(name, python):
            client = cluster.client()
            client.put_item(TableName=TABLE, Item={"pk": {"S": name}})
            counts[name] = client.scan(TableName=TABLE, ConsistentRead=True)["Count"]
            assert succeeds(cluster, "backup", name, python=python)

        back_up("first", python_of(source))
        back_up("before", python_of(source))
        assert not (store / "store-identity").exists()
        cluster.upgrade_at_once()
        back_up("after", sys.executable)
        assert len(list(store.glob("store-identity/*"))) == 1
        assert succeeds(cluster, "backups", "verify")

        new = LocalCluster(tmp_path / "new", *flags)
        stack.callback(new.stop)
        new.start(180)
        wait_until(lambda: succeeds(new, "backups", "verify", "before"), 120, "the signing", 1)
        cluster.stop()
        for name in ("before", "after"):
            table = f"--table={TABLE}", f"--backup={name}", f"--to={name}", "--kms-key=default"
            assert succeeds(new, "restore", *table)
            assert new.client().scan(TableName=name, ConsistentRead=True)["Count"] == counts[name]

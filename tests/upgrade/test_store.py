"""After an upgrade from 1.0.0rc1, a cluster marks its store and signs what is there."""

import subprocess
import sys

import pytest

from tests.cluster.harness import ROOT, wait_until
from tests.support import keyed_tables
from tests.upgrade.releases import FIRST_CANDIDATE, check_out, python_of
from tests.upgrade.samples import ONE_OF_EACH, serving

pytestmark = pytest.mark.timeout(900)

TABLE = "orders"


def succeeds(cluster, *arguments, python=sys.executable):
    command = [python, "-P", "-m", "admin", *arguments, "--data-dir", cluster.data_dir]
    return subprocess.run(command, cwd=ROOT, check=False).returncode == 0


def test_backups_from_before_and_after_the_upgrade_restore_elsewhere_without_a_flag(tmp_path):
    check_out(FIRST_CANDIDATE, source := tmp_path / "old")
    data, store, counts = tmp_path / "data", tmp_path / "store", {}
    flags = *ONE_OF_EACH, f"--backup-store={store}"

    def back_up(cluster, name, python):
        client = cluster.api("dynamodb")
        client.put_item(TableName=TABLE, Item={"pk": {"S": name}})
        counts[name] = client.scan(TableName=TABLE, ConsistentRead=True)["Count"]
        assert succeeds(cluster, "backup", name, python=python)

    with serving(data, *flags, source=source) as old:
        key = old.api("kms").create_key()["KeyMetadata"]["Arn"]
        keyed_tables.create(old.api("dynamodb"), TABLE, keyed_tables.under(key))
        keyed_tables.keep_history(old.api("dynamodb"), TABLE)
        back_up(old, "first", python_of(source))
        back_up(old, "before", python_of(source))
    assert not (store / "store-identity").exists()
    with serving(tmp_path / "new", *flags) as new:
        with serving(data, *flags) as upgraded:
            back_up(upgraded, "after", sys.executable)
            assert len(list(store.glob("store-identity/*"))) == 1
            assert succeeds(upgraded, "backups", "verify")
            wait_until(lambda: succeeds(new, "backups", "verify", "before"), 120, "the signing", 1)
        for name in ("before", "after"):
            table = f"--table={TABLE}", f"--backup={name}", f"--to={name}", "--kms-key=default"
            assert succeeds(new, "restore", *table)
            assert new.client().scan(TableName=name, ConsistentRead=True)["Count"] == counts[name]

"""Real processes start while the disk of their backup store is not mounted."""

import subprocess
import sys

from tests.cluster.harness import ROOT, running_cluster
from tests.conformance.tables import create_request
from tests.support.waiting import wait_until

REFUSAL = "is not the cluster's backup store"


def quorate(cluster, *arguments):
    done = subprocess.run(
        [sys.executable, "-m", "admin", *arguments, "--data-dir", str(cluster.data_dir)],
        cwd=ROOT, capture_output=True, text=True, timeout=240, check=False,
    )  # fmt: skip
    return done.returncode, done.stdout + done.stderr


def test_nothing_is_backed_up_to_the_wrong_disk_and_all_restores_once_the_right_one_is_back(
    tmp_path,
):
    mount_point, disk = tmp_path / "mnt", tmp_path / "disk"
    flags = (f"--backup-store={mount_point}/backups",)
    with running_cluster(tmp_path / "data", *flags) as cluster:
        db = cluster.client()
        db.create_table(**create_request("orders", "S"))
        db.get_waiter("table_exists").wait(TableName="orders", WaiterConfig={"Delay": 1})
        db.put_item(TableName="orders", Item={"pk": {"S": "a"}})
        assert quorate(cluster, "backup", "monday")[0] == 0
    mount_point.rename(disk)
    mount_point.mkdir()
    with running_cluster(tmp_path / "data", *flags) as cluster:
        db = cluster.client()
        db.put_item(TableName="orders", Item={"pk": {"S": "b"}})
        for command in (("backup", "tuesday"), ("backups", "verify"), ("doctor",)):
            code, said = quorate(cluster, *command)
            assert (code != 0, REFUSAL in said) == (True, True), said
        code, said = quorate(cluster, "replace-store")
        assert (code, "--give-up-backups" in said) == (1, True), said
        wait_until(lambda: REFUSAL in quorate(cluster, "status")[1], 60, "the cause in the status")
        assert list(mount_point.iterdir()) == []

        disk.rename(mount_point)
        assert quorate(cluster, "backup", "tuesday")[0] == 0
        for backup, count in (("monday", 1), ("tuesday", 2)):
            code, said = quorate(
                cluster, "restore", "--table=orders", f"--backup={backup}", f"--to={backup}"
            )
            assert code == 0, said
            assert db.scan(TableName=backup, ConsistentRead=True)["Count"] == count
    assert [each for each in mount_point.glob("backups/**/*") if each.stat().st_mode & 0o077] == []

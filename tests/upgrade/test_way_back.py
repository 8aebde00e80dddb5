"""A cluster goes back to the previous release, as docs/run/upgrading.md says."""

import subprocess
import sys
from contextlib import ExitStack, closing

import boto3
import grpc
import pytest

from admin.control.encryption.states import encryption_row
from cli.recovery.survey import Survey
from proto.control_pb2 import SurveyChunk, SurveyRequest
from proto.control_pb2_grpc import StorageRecoveryStub
from tests.cluster.harness import CREDENTIALS, ROOT, wait_until
from tests.support import keyed_tables
from tests.upgrade.regions import Region
from tests.upgrade.releases import PREVIOUS, check_out, python_of
from tests.upgrade.rolling import ORDER, STEP_S
from tests.upgrade.test_store import succeeds

pytestmark = pytest.mark.timeout(1500)


def encryption(cluster):
    """Return the state of encryption, from the only storage node's copy of the catalog."""
    [node] = cluster.processes("storagenode")
    report = SurveyChunk()
    with grpc.insecure_channel(node["grpc"]) as channel:
        for chunk in StorageRecoveryStub(channel).Survey(SurveyRequest(), timeout=STEP_S):
            report.MergeFrom(chunk)
    return encryption_row(Survey([report]).catalog)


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
    flags = f"--backup-store={tmp_path / 'store'}", f"--master-key-file={key_file}"
    cluster, old, counts = Region(tmp_path, "us-east-1", source, *flags), python_of(source), {}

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

    def upgrade():
        cluster.upgrade(*ORDER)
        wait_until(lambda: encryption(cluster).refuses_unsigned, STEP_S, "the signing", 1)

    with ExitStack() as stack:
        stack.callback(cluster.stop)
        cluster.start()
        with closing(boto3.client("kms", endpoint_url=cluster.http, **CREDENTIALS)) as kms:
            key = kms.create_key()["KeyMetadata"]["Arn"]
        keyed_tables.create(cluster.db, "orders", keyed_tables.under(key))
        cluster.db.update_continuous_backups(
            TableName="orders",
            PointInTimeRecoverySpecification={"PointInTimeRecoveryEnabled": True},
        )
        upgrade()
        back_up("upgraded", sys.executable)
        for role in reversed(ORDER):
            for process in cluster.processes(role):
                cluster.go_back(process["name"])
        back_up("back", old)
        restore_all(old)
        upgrade()
        back_up("again", sys.executable)
        restore_all(sys.executable)

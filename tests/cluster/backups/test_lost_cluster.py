"""Real processes with the default settings: the store and the master key bring back a cluster that was killed."""

import json
import os
import signal
import subprocess
import sys
import time
from contextlib import ExitStack, closing

import pytest
from botocore.exceptions import ClientError

from quorate.client import Credentials
from runtime import durable
from tests.cluster.backups.test_cluster_moves import given_root, quorate
from tests.cluster.harness import ROOT, LocalCluster, running_cluster
from tests.conformance.tables import create_request
from tests.support.enforcing import Server
from tests.support.waiting import wait_until

MAY_READ = {
    "Version": "2012-10-17",
    "Statement": [
        {"Effect": "Allow", "Action": ["dynamodb:GetItem", "kms:Decrypt"], "Resource": "*"}
    ],
}
KEY = {"pk": {"S": "a"}}


def user(iam, name):
    iam.create_user(UserName=name)
    iam.put_user_policy(UserName=name, PolicyName="read", PolicyDocument=json.dumps(MAY_READ))
    made = iam.create_access_key(UserName=name)["AccessKey"]
    return Credentials(made["AccessKeyId"], made["SecretAccessKey"])


def test_keys_and_users_that_are_younger_than_the_daily_backup_come_back(tmp_path, monkeypatch):
    monkeypatch.delitem(LocalCluster.environment, "QUORATE_BACKUP_INTERVAL")
    durable.write_file(tmp_path / "master.key", os.urandom(32).hex(), replace=False)
    kept = (
        "--backup-store",
        str(tmp_path / "store"),
        "--master-key-file",
        str(tmp_path / "master.key"),
    )
    kept += ("--storage-nodes", "1", "--no-fsync", "--archive-interval", "0.2")
    enforcing = (*kept, "--auth", "enforce", *given_root(tmp_path))

    with running_cluster(tmp_path / "old", *enforcing) as old, ExitStack() as stack:
        server = Server(old.http, old.grpc)
        dynamodb, iam, kms = (
            stack.enter_context(closing(server.client(each))) for each in ("dynamodb", "iam", "kms")
        )
        dynamodb.create_table(**create_request("orders", "S"))
        dynamodb.get_waiter("table_exists").wait(TableName="orders", WaiterConfig={"Delay": 1})
        dynamodb.update_continuous_backups(
            TableName="orders",
            PointInTimeRecoverySpecification={"PointInTimeRecoveryEnabled": True},
        )
        revoked = user(iam, "early")

        def is_backed_up():
            made = quorate(old, "backups")["cluster_backups"]
            return [each["status"] for each in made] == ["AVAILABLE"]

        wait_until(is_backed_up, 120, "the first daily backup", every_s=2)
        iam.delete_access_key(UserName="early", AccessKeyId=revoked.access_key)
        late = user(iam, "late")
        key = kms.create_key()["KeyMetadata"]["KeyId"]
        blob = kms.encrypt(KeyId=key, Plaintext=b"secret")["CiphertextBlob"]
        dynamodb.put_item(TableName="orders", Item=KEY | {"card": {"B": blob}})
        written_ms, prefix = time.time() * 1000, quorate(old, "backups")["cluster"]

        def is_archived():
            return quorate(old, "backups")["archives"][0]["latest_ms"] > written_ms

        wait_until(is_archived, 60, "the item in the archive")
        os.kill(old.up_process.pid, signal.SIGSTOP)  # or it would start the others again
        for process in old.processes():
            os.kill(process["pid"], signal.SIGKILL)
        old.up_process.kill()

    latest = "restore", "--from", prefix, "--latest"
    with running_cluster(tmp_path / "open", *kept) as unguarded:
        command = [sys.executable, "-m", "admin", *latest, "--data-dir", str(unguarded.data_dir)]
        done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
        assert (done.returncode, done.stdout, "--allow-open" in done.stderr) == (1, "", True)
        assert quorate(unguarded, *latest, "--allow-open", "--dry-run")["status"] == "PLANNED"

    with running_cluster(tmp_path / "new", *enforcing) as new, ExitStack() as stack:
        assert quorate(new, *latest)["omissions"] == []
        server = Server(new.http, new.grpc)
        dynamodb, kms, outsider = (
            stack.enter_context(closing(server.client(*each)))
            for each in (("dynamodb", late), ("kms", late), ("dynamodb", revoked))
        )
        card = dynamodb.get_item(TableName="orders", Key=KEY)["Item"]["card"]["B"]
        assert kms.decrypt(CiphertextBlob=card)["Plaintext"] == b"secret"
        with pytest.raises(ClientError, match="AccessDenied"):
            dynamodb.scan(TableName="orders")
        with pytest.raises(ClientError, match="Unrecognized"):
            outsider.get_item(TableName="orders", Key=KEY)

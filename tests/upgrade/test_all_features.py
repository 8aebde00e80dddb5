"""The disks and the backups of release 0.8.0, with all its features in use, open in today's."""

import json
import subprocess
import sys
from contextlib import ExitStack, closing

import boto3
import pytest

from runtime.process.key_files import append_master_key, new_master_key
from tests.cluster.encryption.operating import wait_until_settled
from tests.cluster.harness import CREDENTIALS, ROOT, LocalCluster, wait_until
from tests.support import keyed_tables, vectors
from tests.support.dax import create_cluster
from tests.support.ports import free_ports
from tests.support.triggers import connect, http_function, url_function
from tests.upgrade.releases import check_out, python_of

pytestmark = pytest.mark.timeout(600)

RELEASE = "c610d0bf"
TABLE = "items"


def quorate(cluster, *arguments, python=sys.executable):
    """Return the exit code and the JSON output of a command."""
    command = [python, "-P", "-m", "admin", *arguments, "--json", "--data-dir", cluster.data_dir]
    ended = subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, check=False)
    return ended.returncode, json.loads(ended.stdout)


def keys_in(client, table=TABLE):
    items = client.scan(TableName=table, ConsistentRead=True)["Items"]
    return {item["pk"]["S"] for item in items}


def test_data_and_backups_open_and_outlive_a_rotation(tmp_path):
    check_out(RELEASE, tmp_path / "old")
    flags = f"--dax-ports={free_ports(1)[0]}", f"--backup-store={tmp_path / 'store'}"
    delivered = set()

    def function(event):
        delivered.update(each["dynamodb"]["Keys"]["pk"]["S"] for each in event["Records"])

    with ExitStack() as stack:

        def started(name, source=ROOT):
            cluster = LocalCluster(tmp_path / name, *flags, source=source)
            stack.callback(cluster.stop)
            cluster.start(180)
            return cluster

        def api(cluster, service):
            made = boto3.client(service, endpoint_url=cluster.http, **CREDENTIALS)
            return stack.enter_context(closing(made))

        old = started("data", tmp_path / "old")
        client, kms = api(old, "dynamodb"), api(old, "kms")
        key = kms.create_key()["KeyMetadata"]["Arn"]
        ciphertext = kms.encrypt(KeyId=key, Plaintext=b"secret")["CiphertextBlob"]
        api(old, "iam").create_user(UserName="application")
        api(old, "iam").create_access_key(UserName="application")
        create_cluster(api(old, "dax"))
        members = vectors.table(vectors.index(), SSESpecification=keyed_tables.under(key))
        created = client.create_table(**members, **keyed_tables.STREAM)["TableDescription"]
        keyed_tables.settled(client, TABLE)
        client.update_continuous_backups(
            TableName=TABLE, PointInTimeRecoverySpecification={"PointInTimeRecoveryEnabled": True}
        )
        url_function(api(old, "lambda"), stack.enter_context(http_function(function)))
        connect(api(old, "lambda"), created["LatestStreamArn"])
        client.put_item(TableName=TABLE, Item=vectors.item("before", [1, 2]))
        assert quorate(old, "backup", "old", python=python_of(tmp_path / "old"))[0] == 0
        old.stop()

        upgraded = started("data")
        client = api(upgraded, "dynamodb")
        client.put_item(TableName=TABLE, Item=vectors.item("after", [5, 5]))
        wait_until(lambda: delivered == {"before", "after"}, 60, "both changes")
        wait_until(
            lambda: (
                vectors.keys(client.search_vectors(**vectors.search([0, 0]))) == ["before", "after"]
            ),
            60,
            "both vectors",
        )
        assert api(upgraded, "dax").describe_clusters()["Clusters"][0]["ClusterName"] == "cache"
        old_key = quorate(upgraded, "encryption")[1]["master_key_id"]
        append_master_key(upgraded.data_dir / "master.key", new_master_key(lambda n: b"n" * n))
        assert quorate(upgraded, "auth", "rotate-master-key")[0] == 0
        wait_until_settled(upgraded, 120)
        accounts = {each["id"]: each for each in quorate(upgraded, "encryption")[1]["keys"]}
        assert not accounts[old_key]["can_be_removed"]
        assert "cluster backup" in {each["kind"] for each in accounts[old_key]["needs"]}
        _, verified = quorate(upgraded, "backups", "verify")
        assert verified
        assert not any(each["problems"] for each in verified), verified
        client.restore_table_to_point_in_time(
            SourceTableName=TABLE, TargetTableName="latest", UseLatestRestorableTime=True
        )
        keyed_tables.settled(client, "latest")
        assert keys_in(client, "latest") == {"before", "after"}
        upgraded.stop()

        (tmp_path / "new").mkdir()
        (tmp_path / "new/master.key").write_bytes((upgraded.data_dir / "master.key").read_bytes())
        new = started("new")
        _, restore = quorate(new, "restore", "old")
        assert restore["status"] == "COMPLETED"
        assert any(each["kind"].startswith("functions") for each in restore["omissions"])
        assert keys_in(api(new, "dynamodb")) == {"before"}
        assert api(new, "kms").decrypt(CiphertextBlob=ciphertext)["Plaintext"] == b"secret"
        assert api(new, "iam").list_access_keys(UserName="application")["AccessKeyMetadata"]

"""Disks and backups with all features of release 0.8.0 in use open, and outlive a rotation of the master key."""

import json
import subprocess
import sys

import pytest

from runtime.process.key_files import append_master_key, new_master_key
from tests.cluster.encryption.operating import wait_until_settled
from tests.cluster.harness import ROOT, wait_until
from tests.support import keyed_tables, vectors
from tests.support.dax import create_cluster
from tests.support.ports import free_ports
from tests.support.triggers import connect, http_function, url_function
from tests.upgrade.releases import python_of
from tests.upgrade.samples import ONE_OF_EACH, commits_of, opened, serving

pytestmark = pytest.mark.timeout(600)

WITHOUT_FUNCTIONS_IN_BACKUPS = "c610d0bf"
TABLE = "items"


def quorate(cluster, *arguments, python=sys.executable):
    """Return the exit code and the JSON output of a command."""
    command = [python, "-P", "-m", "admin", *arguments, "--json", "--data-dir", cluster.data_dir]
    ended = subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, check=False)
    return ended.returncode, json.loads(ended.stdout)


def keys_in(client, table=TABLE):
    items = client.scan(TableName=table, ConsistentRead=True)["Items"]
    return {item["pk"]["S"] for item in items}


def flags_for(data):
    return *ONE_OF_EACH, f"--dax-ports={free_ports(1)[0]}", f"--backup-store={data / 'backups'}"


def make(source, data):
    with serving(data, *flags_for(data), source=source) as old, http_function(print) as url:
        client, kms = old.api("dynamodb"), old.api("kms")
        key = kms.create_key()["KeyMetadata"]["Arn"]
        ciphertext = kms.encrypt(KeyId=key, Plaintext=b"secret")["CiphertextBlob"]
        old.api("iam").create_user(UserName="application")
        access_key = old.api("iam").create_access_key(UserName="application")["AccessKey"]
        create_cluster(old.api("dax"))
        members = vectors.table(vectors.index(), SSESpecification=keyed_tables.under(key))
        created = client.create_table(**members, **keyed_tables.STREAM)["TableDescription"]
        keyed_tables.settled(client, TABLE)
        keyed_tables.keep_history(client, TABLE)
        url_function(old.api("lambda"), url)
        # The stored port could be anybody's when the sample is opened.
        mapping = connect(old.api("lambda"), created["LatestStreamArn"], Enabled=False)
        client.put_item(TableName=TABLE, Item=vectors.item("before", [1, 2]))
        assert quorate(old, "backup", "old", python=python_of(source))[0] == 0
    return {
        "ciphertext": ciphertext.hex(),
        "access_key": access_key["AccessKeyId"],
        "mapping": mapping,
    }


def check_keys(cluster, expected):
    ciphertext = bytes.fromhex(expected["ciphertext"])
    assert cluster.api("kms").decrypt(CiphertextBlob=ciphertext)["Plaintext"] == b"secret"
    [key] = cluster.api("iam").list_access_keys(UserName="application")["AccessKeyMetadata"]
    assert key["AccessKeyId"] == expected["access_key"]


def check_services(cluster, expected):
    client, functions, delivered = cluster.api("dynamodb"), cluster.api("lambda"), set()

    def function(event):
        delivered.update(each["dynamodb"]["Keys"]["pk"]["S"] for each in event["Records"])

    def nearest():
        return vectors.keys(client.search_vectors(**vectors.search([0, 0])))

    with http_function(function) as url:
        functions.update_function_code(FunctionName="function", ImageUri=url)
        functions.update_event_source_mapping(UUID=expected["mapping"], Enabled=True)
        client.put_item(TableName=TABLE, Item=vectors.item("after", [5, 5]))
        wait_until(lambda: delivered == {"before", "after"}, 60, "both changes")
        functions.delete_event_source_mapping(UUID=expected["mapping"])
    wait_until(lambda: nearest() == ["before", "after"], 60, "both vectors")
    assert cluster.api("dax").describe_clusters()["Clusters"][0]["ClusterName"] == "cache"


def rotate(cluster):
    old_key = quorate(cluster, "encryption")[1]["master_key_id"]
    append_master_key(cluster.key_file, new_master_key(lambda n: b"n" * n))
    assert quorate(cluster, "auth", "rotate-master-key")[0] == 0
    wait_until_settled(cluster, 300)  # the disks hide their keys too, one after the other
    accounts = {each["id"]: each for each in quorate(cluster, "encryption")[1]["keys"]}
    assert not accounts[old_key]["can_be_removed"]
    assert "cluster backup" in {each["kind"] for each in accounts[old_key]["needs"]}


@pytest.mark.parametrize("commit", commits_of("all_features"))
def test_data_and_backups_open_and_outlive_a_rotation(tmp_path, commit):
    with opened("all_features", commit, data := tmp_path / "data") as expected:
        with serving(data, *flags_for(data)) as upgraded:
            check_keys(upgraded, expected)
            check_services(upgraded, expected)
            rotate(upgraded)
            _, verified = quorate(upgraded, "backups", "verify")
            assert verified
            assert not any(each["problems"] for each in verified), verified
            client = upgraded.api("dynamodb")
            client.restore_table_to_point_in_time(
                SourceTableName=TABLE, TargetTableName="latest", UseLatestRestorableTime=True
            )
            keyed_tables.settled(client, "latest")
            assert keys_in(client, "latest") == {"before", "after"}

        with serving(tmp_path / "new", *flags_for(data)) as new:
            _, restore = quorate(new, "restore", "old")
            assert restore["status"] == "COMPLETED"
            lacks = any(each["kind"].startswith("functions") for each in restore["omissions"])
            assert lacks == (commit == WITHOUT_FUNCTIONS_IN_BACKUPS)
            assert keys_in(new.api("dynamodb")) == {"before"}
            check_keys(new, expected)

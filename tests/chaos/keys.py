"""Rotations of keys in a chaos run."""

import random
import secrets
from contextlib import closing

import boto3

from cli.connecting.connection import AdminTarget, admin_stub
from proto import admin_pb2
from runtime.process.key_files import append_master_key, new_master_key
from tests.cluster.harness import CREDENTIALS, LocalCluster
from tests.support.keyed_tables import under
from tests.support.waiting import wait_until

TIMEOUT_S = 30.0
ROTATED_S = 120.0


def begin_rotation(cluster: LocalCluster, table: str, chance: random.Random) -> str:
    """Begin to change one kind of key, the table's own if it has none yet; return which."""
    client, draw = cluster.client(), chance.random()
    if draw < 0.3 or "SSEDescription" not in client.describe_table(TableName=table)["Table"]:
        with closing(boto3.client("kms", endpoint_url=cluster.http, **CREDENTIALS)) as kms:
            client.update_table(
                TableName=table, SSESpecification=under(kms.create_key()["KeyMetadata"]["Arn"])
            )
        return "a table's KMS key"
    with admin_stub(AdminTarget(cluster.processes("admin")[0]["address"])) as admin:
        if draw < 0.7:
            # The admin refuses this while the master key is rotated, which lasts longer than the work on the disks.
            request = admin_pb2.DescribeAccessRequest()
            wait_until(
                lambda: not admin.DescribeAccess(request, timeout=TIMEOUT_S).is_rotating,
                ROTATED_S,
                "the end of the master key's rotation",
                0.5,
            )
            admin.ChangeEncryption(
                admin_pb2.ChangeEncryptionRequest(rotates=True), timeout=TIMEOUT_S
            )
            return "node keys and table keys"
        append_master_key(cluster.data_dir / "master.key", new_master_key(secrets.token_bytes))
        admin.RotateMasterKey(
            admin_pb2.RotateMasterKeyRequest(ends_sessions=True), timeout=TIMEOUT_S
        )
        return "the master key"

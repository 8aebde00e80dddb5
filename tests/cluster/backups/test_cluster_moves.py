"""A cluster of real processes is backed up under transactions, and restored into one of another size."""

import json
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from threading import Event

import grpc
import pytest
from botocore.exceptions import ClientError

from cli.up.keys import MASTER_KEY_FILE, ROOT_KEY_FILE
from proto.dynamodb_pb2 import HelloRequest, ScanRequest
from proto.dynamodb_pb2_grpc import DynamoDBStub
from quorate.client import CHANNEL_OPTIONS, Client, Credentials, bearer_token
from quorate.errors import ResourceNotFoundException
from runtime import durable
from runtime.process.key_files import KeyPair, read_access_key
from tests.cluster.harness import ROOT, running_cluster
from tests.conformance.tables import create_request
from tests.local.database import INDEX
from tests.support.enforcing import ACCOUNT, REGION, ROOT_KEY, Server
from tests.support.waiting import wait_until

TABLES = ("debits", "credits")
TARGET = {"ServiceNamespace": "dynamodb", "ResourceId": "table/scaled"}
DIMENSION = {"ScalableDimension": "dynamodb:table:WriteCapacityUnits"}


def quorate(cluster, *arguments):
    done = subprocess.run(
        [sys.executable, "-m", "admin", *arguments, "--json", "--data-dir", str(cluster.data_dir)],
        cwd=ROOT, capture_output=True, text=True, timeout=240, check=False,
    )  # fmt: skip
    assert done.returncode == 0, done.stdout + done.stderr
    return json.loads(done.stdout)


def given_root(folder):
    path = folder / "root-key"
    durable.write_file(
        path, KeyPair(ROOT_KEY.access_key, ROOT_KEY.secret_key).as_file(), replace=False
    )
    return "--root-key-file", str(path)


def numbers(client, table, **more):
    pages = client.get_paginator("scan").paginate(TableName=table, **more)
    return sorted(int(item["pk"]["S"]) for page in pages for item in page["Items"])


def furnish(server, stack):
    """Returns the key of a user who may scan `debits` only."""
    client = stack.enter_context(closing(server.client("dynamodb")))
    tags = [{"Key": "quorate:partitions", "Value": "2"}]
    stream = {"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"}
    for name in TABLES:
        client.create_table(
            **create_request(name, "S", **INDEX, Tags=tags, StreamSpecification=stream)
        )
    units = {"ReadCapacityUnits": 5, "WriteCapacityUnits": 5}
    client.create_table(
        **create_request("scaled", "S", BillingMode="PROVISIONED", ProvisionedThroughput=units)
    )
    for name in (*TABLES, "scaled"):
        client.get_waiter("table_exists").wait(
            TableName=name, WaiterConfig={"Delay": 1, "MaxAttempts": 60}
        )
    scaling = stack.enter_context(closing(server.client("application-autoscaling")))
    scaling.register_scalable_target(**TARGET, **DIMENSION, MinCapacity=5, MaxCapacity=50)
    metric = {"PredefinedMetricType": "DynamoDBWriteCapacityUtilization"}
    scaling.put_scaling_policy(
        **TARGET,
        **DIMENSION,
        PolicyName="track",
        PolicyType="TargetTrackingScaling",
        TargetTrackingScalingPolicyConfiguration={
            "TargetValue": 70,
            "PredefinedMetricSpecification": metric,
        },
    )
    arn = f"arn:aws:dynamodb:{REGION}:{ACCOUNT}:table/debits"
    return server.new_user("clerk", {"Effect": "Allow", "Action": "dynamodb:Scan", "Resource": arn})


def transact(client, written, stop):
    """Write 0, 1, 2, ... into both tables, each number in one transaction."""
    while not stop.is_set():
        item = {"pk": {"S": str(len(written))}, "g": {"S": "all"}}
        client.transact_write_items(
            TransactItems=[{"Put": {"TableName": name, "Item": item}} for name in TABLES]
        )
        written.append(item)


def signed_in(cluster, key, stack):
    """Return a generated stub, and the metadata with the key's bearer token for this cluster."""
    stub = DynamoDBStub(stack.enter_context(grpc.insecure_channel(cluster.grpc, CHANNEL_OPTIONS)))
    token = bearer_token(key, stub.Hello(HelloRequest()).cluster_id)
    return stub, [("authorization", f"Bearer {token}")]


def test_a_cluster_moves_with_whole_transactions_and_its_users(tmp_path):
    common = ("--auth", "enforce", "--no-fsync", "--backup-store", str(tmp_path / "store"))
    common += ("--archive-interval", "0.2")
    with (
        running_cluster(tmp_path / "old", *common, *given_root(tmp_path)) as old,
        ExitStack() as stack,
    ):
        server = Server(old.http, old.grpc)
        clerk = furnish(server, stack)
        client = stack.enter_context(
            closing(server.client("dynamodb", retries={"total_max_attempts": 10}))
        )
        written, stop = [], Event()
        writer = stack.enter_context(ThreadPoolExecutor(1)).submit(transact, client, written, stop)
        stack.callback(stop.set)
        wait_until(lambda: len(written) >= 20 or writer.done(), 60, "transactions")
        before = len(written)
        backup = quorate(old, "backup", "move")
        after = len(written)
        stop.set()
        writer.result()
        _, old_bearer = signed_in(old, clerk, stack)
        with Client(old.grpc, ROOT_KEY) as watcher, watcher.watch("debits") as watch:
            resume_token = watch.resume_token

    keys = tmp_path / "master-keys"
    keys.write_text("n" * 44 + "\n" + (old.data_dir / MASTER_KEY_FILE).read_text())
    keys.chmod(0o600)
    flags = (*common, "--storage-nodes", "1", "--master-key-file", str(keys))
    with running_cluster(tmp_path / "new", *flags) as new, ExitStack() as stack:
        assert quorate(new, "restore", "move")["tables_done"] == 3
        assert quorate(new, "auth")["master_key_id"] != backup["master_key_id"]
        server = Server(new.http, new.grpc)
        with (
            closing(server.client("dynamodb")) as old_root,
            pytest.raises(ClientError, match="Unrecognized"),
        ):
            old_root.list_tables()
        pair = read_access_key(new.data_dir / ROOT_KEY_FILE)
        root_key = Credentials(pair.key_id, pair.secret)
        root = stack.enter_context(closing(server.client("dynamodb", root_key)))
        debits = numbers(root, "debits", ConsistentRead=True)
        assert before <= len(debits) <= after + 1
        assert debits == list(range(len(debits)))
        assert numbers(root, "credits") == numbers(root, "credits", IndexName="byg") == debits
        limited = stack.enter_context(closing(server.client("dynamodb", clerk)))
        assert numbers(limited, "debits") == debits
        with pytest.raises(ClientError, match="AccessDenied"):
            numbers(limited, "credits")
        scaling = stack.enter_context(closing(server.client("application-autoscaling", root_key)))
        (policy,) = scaling.describe_scaling_policies(**TARGET)["ScalingPolicies"]
        assert policy["TargetTrackingScalingPolicyConfiguration"]["TargetValue"] == 70

        stub, bearer = signed_in(new, clerk, stack)
        assert stub.Scan(ScanRequest(table_name="debits"), metadata=bearer).count == len(debits)
        with pytest.raises(grpc.RpcError, match="another cluster"):
            stub.Scan(ScanRequest(table_name="debits"), metadata=old_bearer)
        # Positions in the old stream would skip records of the new one.
        watcher = stack.enter_context(Client(new.grpc, root_key))
        with pytest.raises(ResourceNotFoundException, match="Stream"):
            stack.enter_context(watcher.watch("debits", resume_token=resume_token))

"""The runbook's first command names the cause of an unfinished upgrade, of full disks and of a dead host."""

import json
import os
import re
import subprocess
import sys
from contextlib import ExitStack, closing

import boto3
import grpc
import pytest
from botocore import xform_name
from botocore.exceptions import ClientError

from proto.control_pb2 import NodeStatusRequest
from proto.control_pb2_grpc import StorageControlStub
from proto.wire.full_disks import CLIENT_MESSAGE
from proto.wire.releases import PREVIOUS_RELEASE, RELEASE
from quorate import dynamodb_pb2, dynamodb_pb2_grpc
from quorate.client import CHANNEL_OPTIONS
from tests.chaos.disks import resize, small_disk, why_not_mount
from tests.cluster.by_hand import started
from tests.cluster.harness import CREDENTIALS, ROOT, wait_until
from tests.conformance.tables import create_request
from tests.support.dax import PythonClient, create_cluster
from tests.support.ports import free_ports
from tests.upgrade.releases import PREVIOUS, check_out
from tests.upgrade.rolling import STEP_S, UpgradedCluster

pytestmark = pytest.mark.needs("mount")

NODES = ("storage-az1-0", "storage-az2-0", "storage-az3-0")
LARGE_MB, FULL_MB = 4096, 900
"""Sizes of a disk. A node that starts on the first keeps 1 GiB free."""
NOT_HEALTHY = 3
ITEM = {"pk": {"S": "a"}}


class OnCall:
    """Somebody who has the runbook, and the admins' addresses."""

    def __init__(self, *admins):
        runbook = (ROOT / "docs/run/runbook.md").read_text()
        self._first = re.search(r"Begin with `quorate (.*?)`", runbook)[1].split()
        self.admins = list(admins)

    def run(self, *words):
        environment = os.environ | {"QUORATE_ADMIN": ",".join(self.admins)}
        command = [sys.executable, "-m", "admin", *words]
        return subprocess.run(command, env=environment, capture_output=True, text=True, check=False)

    def sees(self, code, *patterns):
        """Repeat the first command until it ends with the code, and has a line for each pattern."""
        last = []

        def is_shown():
            last[:] = [done := self.run(*self._first)]
            text = re.sub(" +", " ", done.stdout)
            return done.returncode == code and all(re.search(p, text, re.M) for p in patterns)

        try:
            wait_until(is_shown, STEP_S, str(patterns))
        finally:
            print(last[0].stdout, last[0].stderr)
        return last[0].stdout

    def doctors_faults(self):
        done = self.run("doctor", "--json")
        (health,) = (
            each for each in json.loads(done.stdout)["checks"] if each["check"] == "health"
        )
        return [each["text"] for each in health["findings"]]


def has_run_beside(cluster, name, newer):
    """Whether a process was heard well after the start of a newer one, which else counts as its successor."""
    with grpc.insecure_channel(cluster.process(NODES[1])["grpc"]) as channel:
        status = StorageControlStub(channel).NodeStatus(NodeStatusRequest(), timeout=STEP_S)
    entries = {each.name: each for each in status.roster.entries if each.has_link}
    return newer in entries and entries[name].silent_s + 1 < entries[newer].known_s


def refuses_puts(client, table):
    try:
        client.put_item(TableName=table, Item=ITEM)
    except ClientError as error:
        return CLIENT_MESSAGE in str(error)
    client.delete_item(TableName=table, Key=ITEM)
    return False


def assert_every_write_names_the_full_disks(cluster, dax_url):
    client = cluster.client(retries={"total_max_attempts": 1})
    # `status` measures at once. A node with much space does so every few seconds, and these disks have shrunk.
    for table in ("orders", "stock"):
        wait_until(lambda each=table: refuses_puts(client, each), STEP_S, f"{table} is full")
    puts = [{"Put": {"TableName": name, "Item": ITEM}} for name in ("orders", "stock")]
    inserts = [
        {"Statement": f"INSERT INTO {name} VALUE {{'pk': 'b'}}"} for name in ("orders", "stock")
    ]
    requests = [
        ("PutItem", {"TableName": "orders", "Item": ITEM}),
        ("UpdateItem", {"TableName": "orders", "Key": ITEM}),
        ("BatchWriteItem", {"RequestItems": {"orders": [{"PutRequest": {"Item": ITEM}}]}}),
        ("TransactWriteItems", {"TransactItems": puts}),
        ("TransactWriteItems", {"TransactItems": puts[:1]}),
    ]
    statements = [
        ("ExecuteStatement", inserts[0]),
        ("ExecuteTransaction", {"TransactStatements": inserts}),
    ]
    for operation, request in (*requests, *statements):
        with pytest.raises(ClientError, match=CLIENT_MESSAGE):
            getattr(client, xform_name(operation))(**request)
    for response in client.batch_execute_statement(Statements=inserts)["Responses"]:
        assert response["Error"]["Message"] == CLIENT_MESSAGE
    with closing(PythonClient(dax_url)) as dax:
        for operation, request in requests:
            assert CLIENT_MESSAGE in str(dax.send(operation, json.dumps(request))), operation
    transaction = dynamodb_pb2.TransactWriteItemsRequest()
    for name in ("orders", "stock"):
        put = transaction.transact_items.add().put
        put.table_name, put.item.attributes["pk"].s = name, "a"
    with (
        grpc.insecure_channel(cluster.grpc, options=CHANNEL_OPTIONS) as channel,
        pytest.raises(grpc.RpcError, match=CLIENT_MESSAGE),
    ):
        dynamodb_pb2_grpc.DynamoDBStub(channel).TransactWriteItems(transaction, timeout=60)
    client.delete_item(TableName="orders", Key=ITEM)
    assert client.scan(TableName="stock", ConsistentRead=True)["Items"] == []


def test_the_first_command_names_the_cause(tmp_path):
    assert not why_not_mount()
    check_out(PREVIOUS, source := tmp_path / "old")
    data, (dax_port, admin_port, http_port) = tmp_path / "data", free_ports(3)
    flags = "--no-restart", "--routers=1", f"--dax-ports={dax_port}"
    with ExitStack() as stack:
        for name in NODES:
            stack.enter_context(small_disk(data / name, LARGE_MB))
        cluster = UpgradedCluster(data, *flags, source=source)
        stack.callback(cluster.stop)
        cluster.start(STEP_S)
        client = cluster.client()
        for table in ("orders", "stock"):
            client.create_table(**create_request(table, "S"))
            client.get_waiter("table_exists").wait(TableName=table, WaiterConfig={"Delay": 1})
        on_call = OnCall(cluster.process("admin-0")["grpc"])

        cluster.replace(NODES[0])
        on_call.sees(
            0, rf"^{NODES[0]} storagenode .* {RELEASE} ", f"^admin-0 .* {PREVIOUS_RELEASE} "
        )
        cluster.replace("admin-0")
        on_call.sees(
            0,
            "^note: an upgrade is half done",
            f"router router-0 runs {PREVIOUS_RELEASE}; storage node {NODES[1]} runs {PREVIOUS_RELEASE}",
            rf"^{NODES[0]} storagenode az1 .*{RELEASE} \d+% [\d.]+ GiB .* up",
            rf"^{NODES[1]} storagenode az2 .*{PREVIOUS_RELEASE} \d+% [\d.]+ GiB .* up",
            f"^router-0 router .* {PREVIOUS_RELEASE} .* up$",
            rf"^admin-0 admin .* {RELEASE} \d+% .* up$",
        )
        for name in (*NODES[1:], "router-0"):
            cluster.replace(name)
        on_call.sees(0, "^reads, writes and triggers are served", rf"^router-0 .* {RELEASE} \d+%")

        dax_url = create_cluster(boto3.client("dax", endpoint_url=cluster.http, **CREDENTIALS))
        for name in NODES[:2]:
            resize(data / name, FULL_MB)
        cause = f"the disks of {NODES[0]}, {NODES[1]} are full"
        on_call.sees(
            NOT_HEALTHY,
            "^writes are failing; reads and triggers are served",
            f"^FAULT: {cause}",
            "This concerns orders, stock.",
            "Next: Enlarge the disks",
        )
        assert on_call.doctors_faults() == [cause]
        assert_every_write_names_the_full_disks(cluster, dax_url)
        assert "backoff" not in on_call.run("slow-requests", "--waits").stdout
        for name in NODES[:2]:
            resize(data / name, LARGE_MB)
        on_call.sees(0, ": healthy")
        client.put_item(TableName="orders", Item=ITEM)

        nodes = ",".join(each["address"] for each in cluster.processes("storagenode"))
        shared = f"--catalog={nodes}", f"--master-key-file={data / 'master.key'}"
        on_call.admins.append(f"127.0.0.1:{admin_port}")
        stack.enter_context(
            started(
                tmp_path / "admin.log", "admin", "--name=admin-1", *shared, grpc=on_call.admins[1]
            )
        )
        router = ("router", *shared, f"--http-listen=127.0.0.1:{http_port}")
        with started(tmp_path / "scaled.log", *router, "--name=scaled-away"):
            on_call.sees(0, "^scaled-away router .*%.* up$", "^admin-1 admin .*%.* up$")
        on_call.sees(0, "^scaled-away router .* stopped")
        stack.enter_context(started(tmp_path / "router.log", *router, "--name=router-1"))
        on_call.sees(0, "^router-1 router .*%.* up$")
        wait_until(lambda: has_run_beside(cluster, "router-0", "router-1"), STEP_S, "a heartbeat")

        # A host without power closes no connection, and neither does a process that is paused.
        host = (NODES[0], "router-0", "admin-0")
        for name in host:
            cluster.pause(name)
        causes = (
            f"{NODES[0]} in az1 does not answer",
            "the router router-0 is dead",
            "the admin admin-0 is dead",
        )
        on_call.sees(
            NOT_HEALTHY,
            "^reads, writes and triggers are served",
            *(f"^FAULT: {each}" for each in causes),
            "Next: Start it or its host",
            "^router-0 router .* dead",
            "^acting admin admin-1",
        )
        for name in host:
            cluster.kill(name)
            cluster.restart(name)
        assert "dead" not in on_call.sees(0, ": healthy")

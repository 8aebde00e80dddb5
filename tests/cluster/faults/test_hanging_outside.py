"""All that lies outside a cluster hangs at once, and a table that needs none of it takes writes."""

import os
import socket
from contextlib import ExitStack, closing, suppress

import boto3
import pytest
from botocore.config import Config
from botocore.exceptions import ClientError, ReadTimeoutError

from storagenode.engines.write_budget import BUDGET_BYTES
from tests.cluster.faults.hanging import HOST, Hanging
from tests.cluster.harness import CREDENTIALS, running_cluster
from tests.support.keyed_tables import definition, keep_history, under
from tests.support.triggers import connect, create_table, put, url_function
from tests.support.waiting import wait_until

NO_RETRIES = {"retries": {"total_max_attempts": 1}}
DEFAULT_THREADS = min(32, os.cpu_count() + 4)
"""So many threads has a loop of its own."""
ITEM_BYTES = 300_000
TOPICS = "arn:aws:sns:us-east-1:000000000000"


class Silent:
    """A server that takes connections and answers nothing."""

    def __init__(self, stack):
        self._stack = stack
        self._listener = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        self._listener.settimeout(60)
        self.port = self._listener.getsockname()[1]
        self.url = f"http://127.0.0.1:{self.port}"

    def await_caller(self):
        self._stack.enter_context(self._listener.accept()[0])


def full_pipe(stack):
    """Return the ends of a pipe that takes nothing more."""
    ends = os.pipe()
    for end in ends:
        stack.callback(os.close, end)
        os.set_blocking(end, False)
    with suppress(BlockingIOError):
        while True:
            os.write(ends[1], b"\n" * 4096)
    os.set_blocking(ends[1], True)
    return ends


def ring(cluster, stack):
    """Let an alarm notify both topics."""
    watch = boto3.client("cloudwatch", endpoint_url=cluster.http, **CREDENTIALS)
    stack.enter_context(closing(watch))
    watch.put_metric_alarm(
        AlarmName="bell",
        Namespace="AWS/DynamoDB",
        MetricName="SystemErrors",
        Statistic="Sum",
        Period=60,
        EvaluationPeriods=1,
        Threshold=0,
        ComparisonOperator="GreaterThanThreshold",
        AlarmActions=[f"{TOPICS}:silent", f"{TOPICS}:named"],
    )
    watch.set_alarm_state(AlarmName="bell", StateValue="ALARM", StateReason="a test")


def test_a_table_takes_writes_while_all_that_is_outside_hangs(tmp_path, monkeypatch):
    store, token = tmp_path / "store", tmp_path / "token"
    store.mkdir()
    token.write_text("token")
    hanging = Hanging(tmp_path / "control", store)
    for name, value in hanging.environment.items():
        monkeypatch.setenv(name, value)
    with ExitStack() as stack:
        vault, function, webhook, named = (Silent(stack) for _ in range(4))
        flags = (
            "--storage-nodes=1",
            "--no-restart",
            f"--backup-store={store}",
            f"--vault-transit={vault.url}/v1/transit",
            f"--vault-token-file={token}",
            f"--alarm-topics=silent={webhook.url} named=http://{HOST}:{named.port}",
        )
        cluster = stack.enter_context(running_cluster(tmp_path / "data", *flags))
        client = stack.enter_context(closing(cluster.client()))
        functions = boto3.client("lambda", endpoint_url=cluster.http, **CREDENTIALS)
        url_function(stack.enter_context(closing(functions)), function.url)
        partitions = [{"Key": "quorate:partitions", "Value": str(2 * DEFAULT_THREADS)}]
        connect(functions, create_table(client, "archived", Tags=partitions))
        create_table(client, "plain", stream=None)

        log, unread = full_pipe(stack)
        (node,) = (each["name"] for each in cluster.processes("storagenode"))
        cluster.terminate(node)
        cluster.restart(node, stderr=unread)
        cluster.wait_process_ready(node)

        keep_history(client, "archived")
        wait_until(lambda: any(store.rglob("progress/*")), 60, "the archive begins", 0.2)
        hanging.begin()
        put(client, map(str, range(10 * DEFAULT_THREADS)), "archived")
        ring(cluster, stack)
        impatient = Config(read_timeout=0.5, **NO_RETRIES)
        keyed = boto3.client("dynamodb", endpoint_url=cluster.http, **CREDENTIALS, config=impatient)
        with closing(keyed), pytest.raises((ReadTimeoutError, ClientError)):
            keyed.create_table(**definition("keyed", SSESpecification=under("vault/key")))
        for server in (vault, function, webhook):
            server.await_caller()
        wait_until(lambda: hanging.threads("name"), 60, "a look-up hangs")
        wait_until(lambda: hanging.threads("folder") >= min(DEFAULT_THREADS, 16), 60, "files hang")

        # The engine needs a thread whenever a writer has used up its budget.
        once = stack.enter_context(closing(cluster.client(**NO_RETRIES)))
        for number in range(3 * BUDGET_BYTES // ITEM_BYTES):
            put(once, [str(number)], "plain", value={"B": os.urandom(ITEM_BYTES)})

        hanging.end()
        named.await_caller()
        backup = client.create_backup(TableName="archived", BackupName="after")["BackupDetails"]

        def status():
            described = client.describe_backup(BackupArn=backup["BackupArn"])["BackupDescription"]
            return described["BackupDetails"]["BackupStatus"]

        wait_until(lambda: status() == "AVAILABLE", 60, "the archive goes on", 0.2)
        said = bytearray()

        def has_logged():
            with suppress(BlockingIOError):
                said.extend(os.read(log, 1 << 20))
            return b"storage node listening" in said

        wait_until(has_logged, 30, "the log has kept its lines")

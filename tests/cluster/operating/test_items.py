"""`quorate items` on a real cluster: `kill -9`, a split, permissions, a locked key and the audit trail."""

import json
import os
import signal
import subprocess
import sys
import threading
from collections import Counter
from collections.abc import Iterator
from contextlib import closing, contextmanager

import pytest
from botocore.exceptions import ClientError

from cli.client.tables import ITEMS_STATE_TABLE
from cli.main import main
from runtime.process.key_files import KeyPair
from tests.cluster.harness import ROOT, running_cluster
from tests.cluster.switching_on import Operator
from tests.conformance.tables import create_request
from tests.local.items.served import item, values
from tests.support.waiting import wait_until

ARN = "arn:aws:dynamodb:us-east-1:000000000000:table"
ADD = ("--update-expression", "ADD n :one", "--all-items", *values(one=1), "--yes", "--json")
TIMEOUT_S = 120


@pytest.fixture(scope="module")
def operator(tmp_path_factory) -> Iterator[Operator]:
    data = tmp_path_factory.mktemp("items") / "data"
    with running_cluster(data, "--auth=enforce", "--audit-items=tenants") as cluster:
        yield Operator(cluster)


@pytest.fixture
def client(operator):
    with closing(operator.client("dynamodb", operator.root)) as it:
        yield it


@pytest.fixture
def quorate(operator, monkeypatch, capsys, tmp_path):
    """Runs a command in this process. Without a key, it finds the cluster's root key."""
    for name in [name for name in os.environ if name.startswith(("AWS_", "QUORATE_"))]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("QUORATE_DATA_DIR", str(operator.cluster.data_dir))

    def run(*words: str, key: KeyPair | None = None) -> tuple[int, str, str]:
        with monkeypatch.context() as patch:
            if key is not None:
                patch.setenv("AWS_ACCESS_KEY_ID", key.key_id)
                patch.setenv("AWS_SECRET_ACCESS_KEY", key.secret)
            return main(words), *capsys.readouterr()

    return run


def create(client, name: str, items: list[dict], types: str = "S", **members) -> None:
    client.create_table(**create_request(name, types, **members))
    client.get_waiter("table_exists").wait(
        TableName=name, WaiterConfig={"Delay": 0.1, "MaxAttempts": 1200}
    )
    for first in range(0, len(items), 25):
        left = {name: [{"PutRequest": {"Item": each}} for each in items[first : first + 25]]}
        while left:
            left = client.batch_write_item(RequestItems=left)["UnprocessedItems"]


def scan(client, name: str) -> list[dict]:
    pages = client.get_paginator("scan").paginate(TableName=name, ConsistentRead=True)
    return [each for page in pages for each in page["Items"]]


def written(quorate, table: str) -> int:
    return sum(each["written"] for each in json.loads(quorate("items", "jobs", table, "--json")[1]))


@contextmanager
def updating(table: str, *flags: str) -> Iterator[subprocess.Popen]:
    """Run the update as a process until it holds the job, and kill it at the end of the block."""
    command = [sys.executable, "-m", "admin", "items", "update", table, *ADD, *flags]
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    with subprocess.Popen(command, cwd=ROOT, text=True, **pipes) as process:
        try:
            assert any("ing the job" in line for line in process.stderr)
            yield process
        finally:
            process.kill()


def await_progress(quorate, table: str, process: subprocess.Popen) -> None:
    before = written(quorate, table)

    def has_moved() -> bool:
        assert process.poll() is None, process.communicate()
        return written(quorate, table) > before

    wait_until(has_moved, TIMEOUT_S, "the job's progress")


@contextmanager
def another_writer(client, table: str, keys: list[str]) -> Iterator[tuple[Counter, Counter]]:
    """Add 100 to one item after the other. Yields the writes that were acknowledged, and those that are unknown."""
    done, unknown, stop = Counter(), Counter(), threading.Event()

    def write() -> None:
        while not stop.wait(0.02):
            key = keys[(done.total() + unknown.total()) % len(keys)]
            try:
                client.update_item(
                    TableName=table,
                    Key=item(pk=key),
                    UpdateExpression="ADD n :v",
                    ExpressionAttributeValues={":v": {"N": "100"}},
                )
                done[key] += 1
            except ClientError:
                unknown[key] += 1

    thread = threading.Thread(target=write)
    thread.start()
    try:
        yield done, unknown
    finally:
        stop.set()
        thread.join()


def test_each_item_is_updated_once_across_kills_a_split_and_a_lost_node(operator, client, quorate):
    cluster, keys = operator.cluster, [f"k{number}" for number in range(1200)]
    create(client, "orders", [item(pk=key, n=0) for key in keys])
    # At this pace the job would take two minutes, so it is still running when it is hit.
    slowly = "--rate=10"
    with another_writer(client, "orders", keys) as (done, unknown):
        with updating("orders", slowly) as process:
            await_progress(quorate, "orders", process)
        with updating("orders", slowly) as first:
            await_progress(quorate, "orders", first)
            code, out, _ = quorate("split", "orders", "--wait", "--json")
            assert (code, any(not each["reason"] for each in json.loads(out))) == (0, True)
            first.send_signal(signal.SIGTERM)
            assert "the same command resumes" in first.communicate(timeout=TIMEOUT_S)[1]
            assert first.returncode == 130
        with updating("orders", slowly) as process:
            await_progress(quorate, "orders", process)
        assert 0 < written(quorate, "orders") < len(keys)
        with updating("orders", "--rate=500") as last:
            node = cluster.processes("storagenode")[0]["name"]
            cluster.kill(node)
            out, err = last.communicate(timeout=TIMEOUT_S)
        cluster.wait_process_ready(node, TIMEOUT_S)
    assert (last.returncode, json.loads(out)["written"]) == (0, len(keys)), err
    found = {each["pk"]["S"]: each for each in scan(client, "orders")}
    assert found.keys() == set(keys)
    assert done
    for key, each in found.items():
        others, own = divmod(int(each["n"]["N"]), 100)
        assert (each.keys(), own) == ({"pk", "n"}, 1)
        assert done[key] <= others <= done[key] + unknown[key]
    assert quorate("items", "count", "orders")[:2] == (0, f"{len(keys)}\n")


def test_a_user_needs_the_permissions_of_each_read_and_write_and_is_audited(
    operator, client, quorate
):
    rows = [
        item(pk=pk, sk=sk, n=0, secret="hidden") for pk in ("mine", "theirs") for sk in range(3)
    ]
    create(client, "tenants", rows, "SN")
    assert quorate("items", "count", "tenants", "--job=first")[0] == 0  # creates the state table

    def allow(table: str, *actions: str, **conditions: list[str]) -> dict:
        statement = {
            "Effect": "Allow",
            "Action": [f"dynamodb:{each}" for each in actions],
            "Resource": f"{ARN}/{table}",
        }
        only = {f"dynamodb:{name}": allowed for name, allowed in conditions.items()}
        return statement | ({"Condition": {"ForAllValues:StringEquals": only}} if only else {})

    reads = [
        allow("tenants", "DescribeTable"),
        allow("tenants", "Query", LeadingKeys=["mine"], Attributes=["pk", "sk", "n"]),
    ]
    writes = allow("tenants", "UpdateItem", LeadingKeys=["mine"], Attributes=["pk", "sk", "n"])
    actions = ("Query", "GetItem", "PutItem", "UpdateItem", "DeleteItem")
    state = allow(ITEMS_STATE_TABLE, *actions, LeadingKeys=["tenants"])
    denial = allow("tenants", "UpdateItem") | {"Effect": "Deny"}
    with closing(operator.client("iam", operator.root)) as iam:

        def user(name: str, *statements: dict) -> KeyPair:
            iam.create_user(UserName=name)
            document = json.dumps({"Version": "2012-10-17", "Statement": statements})
            iam.put_user_policy(UserName=name, PolicyName="own", PolicyDocument=document)
            made = iam.create_access_key(UserName=name)["AccessKey"]
            return KeyPair(made["AccessKeyId"], made["SecretAccessKey"])

        reader, stateless = user("reader", *reads), user("stateless", *reads, writes)
        denied, writer = (
            user("denied", *reads, writes, state, denial),
            user("writer", *reads, writes, state),
        )

    def update(
        key: KeyPair, *flags: str, pk: str = "mine", attribute: str = "n"
    ) -> tuple[int, str, str]:
        change = ("--update-expression", f"ADD {attribute} :one", *values(one=1, pk=pk))
        query = ("--key-condition-expression", "pk = :pk", "--max-items=3")
        return quorate("items", "update", "tenants", *change, *query, *flags, key=key)

    assert update(reader)[0] == 3
    mine = ("--key-condition-expression", "pk = :pk", *values(pk="mine"), "--max-items=3")
    for code, _, err in (
        quorate("items", "count", "tenants", key=writer),
        quorate("items", "delete", "tenants", *mine, "--yes", key=writer),
        update(reader, "--yes"),
        update(stateless, "--yes"),
        update(denied, "--yes"),
        update(writer, "--yes", pk="theirs"),
        update(writer, "--yes", attribute="secret"),
        update(writer, attribute="secret"),
    ):
        assert (code, "AccessDeniedException" in err) == (1, True), err
    assert all(each in rows for each in scan(client, "tenants"))
    assert update(writer, "--yes")[:2] == (0, "tenants: 3 updated\n")
    changed = [each["pk"]["S"] for each in scan(client, "tenants") if each["n"] == {"N": "1"}]
    assert changed == ["mine"] * 3

    def audited(name: str, *flags: str) -> list[dict]:
        out = quorate("audit", "--json", "--user", name, "--event=TransactWriteItems", *flags)[1]
        return [json.loads(line) for line in out.splitlines()]

    def committed() -> list[dict]:
        return [each for each in audited("writer") if "errorCode" not in each]

    (event,) = wait_until(committed, TIMEOUT_S, "the audit event")
    assert json.dumps(event["requestParameters"]).count('"mine"') == 3
    assert wait_until(lambda: audited("denied", "--refused"), TIMEOUT_S, "the refusal's event")

    # Pipelined single writes are signed and judged one by one, and need nothing more.
    constant = ("--update-expression=SET n = :pk", *mine, "--yes", "--parallel=1")
    code, _, err = quorate("items", "update", "tenants", *constant, key=denied)
    assert (code, "AccessDeniedException" in err, "resumes" in err) == (1, True, False), err
    ended = quorate("items", "update", "tenants", *constant, key=writer)
    assert ended[:2] == (0, "tenants: 3 updated\n")


def test_a_locked_key_stops_a_job_which_resumes_when_the_key_is_back(operator, client, quorate):
    with closing(operator.client("kms", operator.root)) as kms:
        key = kms.create_key()["KeyMetadata"]["Arn"]
        encryption = {"Enabled": True, "SSEType": "KMS", "KMSMasterKeyId": key}
        rows = [item(pk=f"k{number}", n=0) for number in range(200)]
        create(client, "locked", rows, SSESpecification=encryption)
        with updating("locked", "--rate=2", "--parallel=1") as process:
            await_progress(quorate, "locked", process)
            kms.disable_key(KeyId=key)
            out, err = process.communicate(timeout=TIMEOUT_S)
        assert (process.returncode, json.loads(out)["refused"], key in err) == (1, 0, True), err
        for words in (("count", "locked"), ("delete", "locked", "--all-items")):
            code, out, err = quorate("items", *words)
            assert (code, out, key in err) == (1, "", True)
        kms.enable_key(KeyId=key)
    wait_until(
        lambda: quorate("items", "update", "locked", *ADD)[0] == 0, TIMEOUT_S, "the job's end"
    )
    assert [each["n"] for each in scan(client, "locked")] == [{"N": "1"}] * len(rows)

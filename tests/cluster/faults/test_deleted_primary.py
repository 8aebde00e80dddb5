"""DeleteTable of a table whose nodes are away, while it holds the decision of another table's transaction."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from itertools import count

import pytest

from tests.cluster.harness import running_cluster
from tests.cluster.workload import Answer, WireClient
from tests.conformance.tables import create_request
from tests.support.waiting import wait_until

NEAR, FAR = ({f"storage-az{zone}-{number}" for zone in (1, 2, 3)} for number in (0, 1))
"""The two copysets. The first has the catalog."""


def ask(cluster, operation, **members):
    """Return the answer, or the code of the error under `error`."""
    with closing(WireClient(cluster.http, timeout_s=30)) as wire:
        try:
            return wire.call(operation, **members)
        except Answer as answer:
            return {"error": answer.code}


def table_on(cluster, nodes, prefix):
    """Create tables until one lies on these nodes."""
    for name in (f"{prefix}{number}" for number in range(8)):
        ask(cluster, "CreateTable", **create_request(name, "S"))
        read(cluster, name, {"pk": {"S": "any"}})
        (table,) = (each for each in cluster.status()["tables"] if each["name"] == name)
        if {each["node_name"] for each in table["partitions"][0]["replicas"]} == nodes:
            return name
    raise AssertionError(f"no table is placed on {nodes}")


def read(cluster, table, key):
    def answered():
        answer = ask(cluster, "GetItem", TableName=table, Key=key, ConsistentRead=True)
        return "error" not in answer and [answer.get("Item")]

    return wait_until(answered, 60, f"{table} serves")[0]


def for_all(action, nodes):
    for name in nodes:
        action(name)


def decide_without_commit(cluster, primary, other, key):
    """Pause the participant between its intent and the decision. False if it had the transaction given up first."""
    puts = [{"Put": {"TableName": name, "Item": key}} for name in (primary, other)]
    probe = {"TableName": other, "Key": key, "ConditionExpression": "attribute_exists(absent)"}
    read(cluster, other, key)
    with ThreadPoolExecutor() as pool:
        for_all(cluster.pause, FAR)
        ended = pool.submit(ask, cluster, "TransactWriteItems", TransactItems=puts)
        wait_until(
            lambda: ended.done() or "Conflict" in ask(cluster, "DeleteItem", **probe)["error"],
            30,
            "an intent",
            0.01,
        )
        for_all(cluster.pause, NEAR)
        for_all(cluster.resume, FAR)
    if read(cluster, primary, key) is None:
        for_all(cluster.resume, NEAR)
        return False
    return True


@pytest.mark.timeout(240)
def test_the_other_table_gets_its_part_when_the_nodes_are_back(tmp_path):
    with running_cluster(tmp_path / "data", "--storage-nodes", "6", "--no-restart") as cluster:
        primary, other = table_on(cluster, FAR, "older"), table_on(cluster, NEAR, "younger")
        keys = ({"pk": {"S": str(number)}} for number in count())
        key = next(each for each in keys if decide_without_commit(cluster, primary, other, each))
        for_all(cluster.pause, FAR)
        for_all(cluster.kill, NEAR)  # with the COMMIT in their sockets
        for_all(cluster.restart, NEAR)
        wait_until(
            lambda: "NotFound" in ask(cluster, "DeleteTable", TableName=primary).get("error", ""),
            90,
            "the table is gone while its nodes are away",
            0.5,
        )
        # The participant does not know the outcome, and must not guess it.
        assert "error" in ask(cluster, "GetItem", TableName=other, Key=key, ConsistentRead=True)
        for_all(cluster.resume, FAR)
        assert read(cluster, other, key) == key
        wait_until(lambda: not cluster.status()["jobs"], 60, "the partition is closed", 0.5)

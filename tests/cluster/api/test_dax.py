"""DAX's clients on two routers of a real cluster."""

import json
import subprocess
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import closing, contextmanager, suppress

import boto3
import pytest

from tests.cluster.harness import CREDENTIALS, running_cluster
from tests.conformance.tables import create_request
from tests.support.dax import BareClient, DaxRefusal, JavaScriptClient, PythonClient, create_cluster
from tests.support.ports import free_ports
from tests.support.waiting import wait_until

KEY = {"pk": {"S": "a"}}


@contextmanager
def second_router(cluster, port):
    ports = (f"--{each}-listen=127.0.0.1:0" for each in ("http", "grpc", "metrics"))
    with subprocess.Popen(
        [*cluster.process("router-0")["argv"], "--name=second", f"--dax-ports={port}", *ports]
    ) as process:
        try:
            yield process
        finally:
            process.kill()


@pytest.mark.parametrize(
    "kind", [PythonClient, pytest.param(JavaScriptClient, marks=pytest.mark.needs("node-with-dax"))]
)
def test_caches_stay_in_step_and_clients_outlive_a_router(tmp_path, kind):
    def put(value):
        return not client.send(
            "PutItem", json.dumps({"TableName": "items", "Item": KEY | {"v": {"S": value}}})
        ).code

    first, second = free_ports(2)
    with (
        running_cluster(tmp_path, f"--dax-ports={first}") as cluster,
        second_router(cluster, second) as router,
    ):
        cluster.client().create_table(**create_request("items", "S"))
        url = create_cluster(boto3.client("dax", endpoint_url=cluster.http, **CREDENTIALS))
        with closing(BareClient(first)) as one:
            wait_until(
                lambda: sorted(one.node_ports()) == sorted((first, second)), 60, "both nodes"
            )
            with closing(BareClient(second)) as two, closing(kind(url, retries=2)) as client:
                for value in "abcdef":
                    assert put(value)
                    wait_until(
                        lambda it=value: one.get("a") == two.get("a") == [it], 10, "both caches"
                    )
                cluster.client().delete_item(TableName="items", Key=KEY)
                assert one.get("a") == two.get("a") == ["f"]
                router.kill()
                wait_until(lambda: all(map(put, "ghijklmnop")), 60, "ten puts in a row")
                wait_until(lambda: one.node_ports() == [first], 30, "one node")
                # It is started again, and the client still uses its attribute lists.
                cluster.kill("router-0")
                wait_until(lambda: put("last"), 60, "a put")
        assert cluster.client().scan(TableName="items", ConsistentRead=True)["Items"] == [
            KEY | {"v": {"S": "last"}}
        ]


def test_a_write_whose_router_dies_does_not_pass_for_acknowledged(tmp_path):
    """The chaos run counts acknowledgements with this client, whose error for a closed socket has no code."""
    (port,) = free_ports(1)
    request = json.dumps({"TableName": "items", "Item": KEY})
    with running_cluster(tmp_path, f"--dax-ports={port}", "--no-restart") as cluster:
        cluster.client().create_table(**create_request("items", "S"))
        url = create_cluster(boto3.client("dax", endpoint_url=cluster.http, **CREDENTIALS))
        with closing(PythonClient(url)) as client, ThreadPoolExecutor() as pool:
            assert not client.send("PutItem", request).code
            for node in cluster.processes("storagenode"):
                cluster.kill(node["name"])
            outcome = pool.submit(client.send, "PutItem", request)
            assert not wait([outcome], 1).done, "the router waits for a leader"
            cluster.kill("router-0")
            assert outcome.result().message == "remote socket is closed"
            assert outcome.result().code


def test_a_write_that_fails_and_then_takes_effect_is_not_hidden_by_the_cache(tmp_path):
    def put(value):
        request = {"TableName": "items", "Item": KEY | {"v": {"S": value}}}
        return client.send("PutItem", json.dumps(request)).code

    def stored():
        return tables.get_item(TableName="items", Key=KEY, ConsistentRead=True)["Item"]["v"]["S"]

    def leader():
        (table,) = (each for each in cluster.status()["tables"] if each["name"] == "items")
        replicas = table["partitions"][0]["replicas"]
        return next(r["node_id"] for r in replicas if r["role"] == "leader").partition(".")[0]

    (port,) = free_ports(1)
    with running_cluster(tmp_path, f"--dax-ports={port}") as cluster:
        (tables := cluster.client()).create_table(**create_request("items", "S"))
        url = create_cluster(boto3.client("dax", endpoint_url=cluster.http, **CREDENTIALS))
        with closing(PythonClient(url)) as client, closing(BareClient(port)) as reader:
            assert not put("old")
            followers = sorted(
                {each["name"] for each in cluster.processes("storagenode")} - {leader()}
            )
            for name in followers:
                cluster.pause(name)
            assert put("new") == "InternalServerErrorException"
            with suppress(DaxRefusal):
                reader.get("a")
            cluster.resume(followers[0])  # alone, it cannot elect a leader that lacks the write
            assert stored() == "new"
            cluster.resume(followers[1])
            assert reader.get("a") == ["new"]

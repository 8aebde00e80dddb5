"""A real router's start, and its stop beside HTTP and DAX clients that use TLS and the PROXY protocol."""

import json
import os
import re
import signal
import socket
import ssl
import subprocess
import sys
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from http.client import HTTPConnection
from urllib.parse import urlsplit

import boto3
import grpc
import pytest

from datamodel.protocols.aws_json import JSON_1_0
from proto import dynamodb_pb2 as pb
from proto.dynamodb_pb2_grpc import DynamoDBStub
from quorate.client import error_detail
from runtime.time_bounds import STOP_S
from services.dax.wire.cbor import decode_all, encode
from tests.cluster.harness import CREDENTIALS, http_get, is_alive, running_cluster
from tests.cluster.operating.test_tls import certs  # noqa: F401
from tests.conformance.tables import create_request
from tests.support.dax import BareClient, create_cluster
from tests.support.ports import free_ports
from tests.support.waiting import wait_until
from tests.unit.router.transports.http_harness import request

PROXY = "127.0.0.2"
HEADER = b"PROXY TCP4 127.0.0.9 127.0.0.1 1 2\r\n"
SIZES = (1, 60_000, 100_000, 140_000, 390_000)
"""Some of these answers end in the router's own buffer, whatever the kernel takes."""


def is_closed(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) != 0


@pytest.mark.parametrize("is_wrapped", [False, True])
def test_requests_under_way_get_their_whole_answers(tmp_path, certs, is_wrapped):  # noqa: F811
    def connect(port, *, is_silent=False):
        """Connect as a distant client does, with small packets and a small window."""
        client = stack.enter_context(socket.socket())
        client.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 1000)
        client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 8192)
        client.settimeout(30)
        client.bind((PROXY, 0))
        client.connect(("127.0.0.1", port))
        if is_silent or not is_wrapped:
            return client
        client.sendall(HEADER)
        trust = ssl.create_default_context(cafile=certs / "ca.crt")
        return stack.enter_context(trust.wrap_socket(client, server_hostname="localhost"))

    (dax_port,) = free_ports(1)
    flags = [f"--dax-ports={dax_port}", "--no-restart"]
    flags += [f"--tls={certs}", f"--trusted-proxies={PROXY}"] if is_wrapped else []
    with running_cluster(tmp_path / "data", *flags) as cluster, ExitStack() as stack:
        sdk, http_port = cluster.client(), urlsplit(cluster.http).port
        sdk.create_table(**create_request("items", "S"))
        sdk.get_waiter("table_exists").wait(TableName="items", WaiterConfig={"Delay": 1})
        control = boto3.client("dax", endpoint_url=cluster.http, **CREDENTIALS)
        create_cluster(control, ClusterEndpointEncryptionType="TLS" if is_wrapped else "NONE")
        readers = {size: BareClient(dax_port, connect(dax_port)) for size in SIZES}
        for size, reader in readers.items():
            sdk.put_item(TableName="items", Item={"pk": {"S": str(size)}, "v": {"S": "x" * size}})
            assert reader.get(str(size)) == ["x" * size]
        for reader in readers.values():
            reader._send("GetItem", b"items")  # its key comes during the stop
        busy, idle = connect(http_port), connect(http_port)
        listing = request(target="DynamoDB_20120810.ListTables")
        busy.sendall(listing[:-1])
        assert BareClient(dax_port, idle_dax := connect(dax_port)).get("1") == ["x"]

        silent = [connect(port, is_silent=True) for port in (http_port, dax_port)]

        os.kill(pid := cluster.pid("router-0"), signal.SIGTERM)
        wait_until(lambda: is_closed(http_port) and is_closed(dax_port), 30, "no listeners")
        assert idle.recv(1) == idle_dax.recv(1) == b""
        busy.sendall(listing[-1:])
        for size, reader in readers.items():
            reader._socket.sendall(encode(str(size).encode(), None))
        answer = b"".join(iter(lambda: busy.recv(4096), b""))
        assert answer.startswith(b"HTTP/1.1 200")
        assert answer.endswith(b'["items"]}')
        assert b"connection: close" in answer.lower()
        for size, reader in readers.items():
            errors, result = reader._read(2)
            assert (errors, decode_all(result[0])[1:]) == ([], ["x" * size])
        busy.close()
        wait_until(lambda: not is_alive(pid), 30, "the router has ended")
        assert [each.recv(1) for each in silent] == [b"", b""]
    assert "Traceback" not in cluster.log_path.read_text(errors="replace")


THROTTLED = "ThrottlingException"
SLOW_SCAN = {"TableName": "items", "FilterExpression": "attribute_exists(absent)"}


def fill_table(cluster):
    sdk = cluster.client()
    sdk.create_table(**create_request("items", "S"))
    sdk.get_waiter("table_exists").wait(TableName="items", WaiterConfig={"Delay": 1})
    with cluster.resource().Table("items").batch_writer() as batch:
        for number in range(12_000):
            batch.put_item({"pk": str(number), "v": number})


def scan_over_http(stack, cluster):
    """Send a slow Scan. The result is a function that waits for its outcome."""
    connection = HTTPConnection(urlsplit(cluster.http).netloc, timeout=30)
    stack.callback(connection.close)
    headers = {"X-Amz-Target": "DynamoDB_20120810.Scan", "Content-Type": JSON_1_0.decode()}
    connection.request("POST", "/", json.dumps(SLOW_SCAN), headers)

    def outcome():
        answer = connection.getresponse()
        code = json.load(answer).get("__type", "#ok").partition("#")[2]
        assert code == "ok" or answer.will_close, "its retry must go to another router"
        return code

    return outcome


def scan_over_grpc(stub):
    scan = pb.ScanRequest(table_name="items", filter_expression=SLOW_SCAN["FilterExpression"])
    call = stub.Scan.future(scan, timeout=60)

    def outcome():
        if (error := call.exception()) is None:
            return "ok"
        detail = error_detail(error)
        return detail.code if detail else f"cut off: {error.code()}, {error.details()}"

    return outcome


def scan_over_dax(stack, port):
    client = stack.enter_context(closing(BareClient(port)))
    client._send("Scan", b"items", None)
    return lambda: "ok" if client._read(1) == [[]] else client._read(2)[1][1]


def test_each_call_in_the_queue_of_a_stopping_router_gets_an_answer(tmp_path):
    (dax_port,) = free_ports(1)
    with (
        running_cluster(tmp_path, f"--dax-ports={dax_port}", "--no-restart") as cluster,
        ExitStack() as stack,
    ):
        fill_table(cluster)
        create_cluster(boto3.client("dax", endpoint_url=cluster.http, **CREDENTIALS))
        assert stack.enter_context(closing(BareClient(dax_port))).get("absent") is None
        stub = DynamoDBStub(stack.enter_context(grpc.insecure_channel(cluster.grpc)))
        stub.ListTables(pb.ListTablesRequest(), timeout=30)  # this connects

        calls = [[scan_over_http(stack, cluster) for _ in range(400)]]
        calls.append([scan_over_grpc(stub) for _ in range(100)])
        calls.append([scan_over_dax(stack, dax_port) for _ in range(100)])
        cluster.terminate("router-0", STOP_S)

        for outcomes in (Counter(outcome() for outcome in each) for each in calls):
            assert outcomes.keys() - {"ok"} == {THROTTLED}, outcomes
    assert "Traceback" not in cluster.log_path.read_text(errors="replace")


def test_boto3_with_its_defaults_gets_over_the_restart_of_a_router_with_a_queue(tmp_path):
    calls = 60
    with running_cluster(tmp_path) as cluster, ThreadPoolExecutor(calls) as pool:
        fill_table(cluster)
        sdk, metrics = cluster.client(), cluster.process("router-0")["metrics"]
        scans = [pool.submit(sdk.scan, **SLOW_SCAN) for _ in range(calls)]
        long_queue = re.compile(r"^quorate_router_admission_queue_requests \d\d", re.M)
        wait_until(lambda: long_queue.search(http_get(metrics)[1]), 60, "ten calls wait", 0.01)
        cluster.terminate("router-0", STOP_S)
        assert sum(each.result()["ResponseMetadata"]["RetryAttempts"] for each in scans) > 0


HELD_ROUTER = """
import asyncio, runpy
from router.transports import endpoints

async def held(*arguments, serve=endpoints.serve_grpc, **more):
    await asyncio.to_thread(input, "held\\n")
    return await serve(*arguments, **more)

endpoints.serve_grpc = held
runpy.run_module("admin", run_name="__main__")
"""
"""A router that opens its gRPC port only after a line of input."""


def test_a_router_is_ready_only_when_all_its_ports_listen(tmp_path):
    ports = dict(zip(("http", "grpc", "metrics"), free_ports(3), strict=True))
    probes = [f"http://127.0.0.1:{ports[each]}/readyz" for each in ("http", "metrics")]
    with running_cluster(tmp_path) as cluster:
        argv = cluster.process("router-0")["argv"]
        flags = [*argv[argv.index("router") :], "--name=second"]
        flags += [f"--{name}-listen=127.0.0.1:{port}" for name, port in ports.items()]
        command = [sys.executable, "-c", HELD_ROUTER, *flags]
        with subprocess.Popen(
            command, bufsize=0, stdin=subprocess.PIPE, stdout=subprocess.PIPE
        ) as router:
            try:
                assert router.stdout.readline() == b"held\n"
                assert [http_get(each, 30)[0] for each in probes] == [503, 503]
                router.stdin.write(b"\n")
                wait_until(
                    lambda: all(http_get(each, 30)[0] == 200 for each in probes), 60, "ready"
                )
                assert not is_closed(ports["grpc"])
            finally:
                router.kill()

"""What a request costs the router over gRPC beside HTTP, and the Python client's rate beside boto3's.

One cluster has TLS and checks callers by the policy of `access`. The ways to it take turns, with 16 requests in
flight, and each ratio is the median of the rounds' ratios. HTTP's load comes from wrk. The empty call goes to a
grpcio server that does nothing, with the same TLS and metadata.
"""

import argparse
import asyncio
import json
import multiprocessing
import os
import statistics
import sys
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from itertools import cycle, islice
from pathlib import Path
from queue import SimpleQueue

import grpc
import uvloop

from proto import dynamodb_pb2
from proto.dynamodb_pb2_grpc import DynamoDBStub
from proto.wire.translate import from_members
from quorate.client import AsyncClient, Client, bearer_token, tls_credentials
from tests.bench import access
from tests.bench.systems import UNDIVIDED, Quorate, cpu_seconds
from tests.support.enforcing import Server

IN_FLIGHT = 16
TURN_S = 1
REQUESTS = {
    "GetItem": access.GETS,
    "PutItem": [{"TableName": "bench", "Item": each} for each in access.ITEMS],
}


def serve_nothing(certificates: Path, told) -> None:
    """Answer calls with empty messages for ever, and send the port to the pipe `told`."""

    async def answer(_request, _context):
        return b""

    async def serve():
        methods = dict.fromkeys(REQUESTS, grpc.unary_unary_rpc_method_handler(answer))
        server = grpc.aio.server(
            handlers=[grpc.method_handlers_generic_handler("quorate.v1.DynamoDB", methods)]
        )
        pair = [(certificates / name).read_bytes() for name in ("tls.key", "tls.crt")]
        port = server.add_secure_port("127.0.0.1:0", grpc.ssl_server_credentials([pair]))
        await server.start()
        told.send(port)
        await server.wait_for_termination()

    uvloop.run(serve())


def single_calls(method, messages, metadata) -> int:
    """Make calls for one turn, and return their number."""
    done, end, count = SimpleQueue(), time.monotonic() + TURN_S, 0
    for count, message in enumerate(cycle(messages), 1):
        method.future(message, metadata=metadata).add_done_callback(done.put)
        if count >= IN_FLIGHT:
            done.get().result()
            if time.monotonic() > end:
                break
    for _ in range(IN_FLIGHT - 1):
        done.get().result()
    return count


def pipeline(stub, calls, metadata) -> int:
    """Send a request for each answer for one turn, and return their number."""
    unsent, rest, end, count = SimpleQueue(), cycle(calls), time.monotonic() + TURN_S, 0
    for message in stub.Pipeline(iter(unsent.get, None), metadata=metadata):
        if any(each.HasField("error") for each in message.answers):
            sys.exit(f"a request has failed: {message}")
        count += len(message.answers)
        more = dynamodb_pb2.PipelineRequest(calls=islice(rest, len(message.answers) or IN_FLIGHT))
        unsent.put(more if time.monotonic() < end else None)
    return count


def microseconds(pid: int, load: Callable[[], int]) -> float:
    """Return the CPU time of a process for each request of a load."""
    before, count = cpu_seconds([pid]), load()
    return (cpu_seconds([pid]) - before) / count * 1e6


def gets_in_threads(client, key, threads: int) -> float:
    """Return the gets a second of one turn."""
    began = time.monotonic()

    def ask(_):
        count = 0
        while time.monotonic() < began + TURN_S:
            count += bool(client.get_item(TableName="bench", Key=key, ConsistentRead=True)["Item"])
        return count

    with ThreadPoolExecutor(threads) as pool:
        return sum(pool.map(ask, range(threads))) / (time.monotonic() - began)


async def gets_in_tasks(client, key) -> float:
    """Return the gets a second of one turn."""
    began = time.monotonic()

    async def ask():
        count = 0
        while time.monotonic() < began + TURN_S:
            count += bool(
                (await client.get_item(TableName="bench", Key=key, ConsistentRead=True))["Item"]
            )
        return count

    return sum(await asyncio.gather(*(ask() for _ in range(IN_FLIGHT)))) / (
        time.monotonic() - began
    )


def compare(title: str, ways: dict[str, Callable[[], float]], base, rounds: int) -> None:
    """Let the ways take turns, and print each one's figure and its ratio to `base(name, round)`."""
    found = [{name: way() for name, way in ways.items()} for _ in range(rounds)]
    print(f"\n{title}")
    for name in ways:
        ratios = [each[name] / base(name, each) for each in found]
        print(
            f"  {name:24} {statistics.median(each[name] for each in found):7.0f}"
            f" {statistics.median(ratios):6.2f} [{min(ratios):.2f} - {max(ratios):.2f}]",
            flush=True,
        )


def compare_costs(system: Quorate, key, certificates: Path, rounds: int, stack: ExitStack) -> None:
    """Print the router's CPU for each way."""
    ports, told = multiprocessing.Pipe()
    empty = multiprocessing.get_context("spawn").Process(
        target=serve_nothing, args=(certificates / "endpoint", told)
    )
    empty.start()
    told.close()
    stack.callback(empty.kill)
    stub, empty_stub = (
        DynamoDBStub(stack.enter_context(grpc.secure_channel(address, tls_credentials())))
        for address in (system.cluster.grpc, f"127.0.0.1:{ports.recv()}")
    )
    token = bearer_token(key, stub.Hello(dynamodb_pb2.HelloRequest()).cluster_id)
    (router,) = (each["pid"] for each in system.cluster.processes("router"))

    def way(pid, load, *arguments):
        return partial(
            microseconds, pid, partial(load, *arguments, [("authorization", f"Bearer {token}")])
        )

    for operation, requests in REQUESTS.items():
        messages = [
            from_members(each, getattr(dynamodb_pb2, f"{operation}Request")) for each in requests
        ]
        call = partial(dynamodb_pb2.PipelineCall, operation=operation)
        signed = [access.signed(system.endpoint, key, operation, each) for each in requests]
        ways = {
            "HTTP": partial(access.measure, system.endpoint, [router], signed, IN_FLIGHT, TURN_S),
            "pipeline, JSON": way(
                router, pipeline, stub, [call(json=json.dumps(each)) for each in requests]
            ),
            "pipeline, messages": way(
                router,
                pipeline,
                stub,
                [call(message=each.SerializeToString()) for each in messages],
            ),
            "empty call": way(empty.pid, single_calls, getattr(empty_stub, operation), messages),
            "single call": way(router, single_calls, getattr(stub, operation), messages),
        }
        compare(
            f"{operation}: CPU us, and ÷ HTTP's; a single call ÷ HTTP's and the empty call's together",
            ways,
            lambda name, found: (
                found["HTTP"] + (found["empty call"] if name == "single call" else 0)
            ),
            rounds,
        )


def compare_clients(system: Quorate, credentials, rounds: int) -> None:
    """Print the rates of one Python process. boto3's is that of its client, which converts no values."""
    server = Server(system.endpoint, system.cluster.grpc)
    boto3 = server.client("dynamodb", credentials, max_pool_connections=IN_FLIGHT)
    blocking, awaiting = (
        kind(server.grpc, credentials, tls=tls_credentials()) for kind in (Client, AsyncClient)
    )
    typed, key = access.GETS[0]["Key"], {"pk": access.KEYS[0]}
    ways = {
        f"{name}, {threads} in flight": partial(gets_in_threads, client, its_key, threads)
        for name, client, its_key in (("boto3", boto3, typed), ("Client", blocking, key))
        for threads in (1, IN_FLIGHT)
    }
    ways[f"AsyncClient, {IN_FLIGHT} tasks"] = lambda: asyncio.run(gets_in_tasks(awaiting, key))
    compare(
        "Gets a second of one process, and ÷ boto3's best",
        ways,
        lambda _, found: max(rate for name, rate in found.items() if name.startswith("boto3")),
        rounds,
    )


def main() -> None:
    """Run the comparisons and print them."""
    parser = argparse.ArgumentParser(prog="python -m tests.bench.grpc_calls", description=__doc__)
    parser.add_argument("--rounds", type=int, default=5)
    rounds = parser.parse_args().rounds
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="quorate-bench-")))
        certificates = access.prepare(directory)
        os.environ["AWS_CA_BUNDLE"] = str(certificates / "ca.crt")
        system = Quorate(
            "cluster",
            *UNDIVIDED,
            "--auth=enforce",
            "--cluster-tls-mode=allow",
            f"--tls={certificates}",
            "--routers=1",
        )
        stack.callback(system.stop)
        system.start(directory)
        key = access.fill(system)
        compare_costs(system, key, certificates, rounds, stack)
        compare_clients(system, key, rounds)


if __name__ == "__main__":
    main()

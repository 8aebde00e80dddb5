"""The fixed costs of requests: puts, gets and transactions beside etcd's, and puts that feed indexes.

The machine's speed changes within a second. So all cases take turns of some tens of milliseconds, in random order,
and a ratio is the median of the rounds' ratios. Every put changes its item's key in the index, so that one entry is
deleted and another written. CPU and wake-ups are those of all server processes, until followers and indexes have
caught up.

Puts are also compared with the bare replica set of `baselines/bare_set.py`. It uses `etcd` if that is on the PATH,
and asks it over gRPC.
"""

import argparse
import json
import random
import selectors
import shutil
import socket
import statistics
import tempfile
import time
from collections import defaultdict
from contextlib import ExitStack, closing, suppress
from pathlib import Path
from typing import NamedTuple
from urllib.parse import urlsplit

from storagenode.replicas.batch_pacing import PAUSE_S
from tests.bench.backups import switch_on
from tests.bench.baselines.etcd import calls
from tests.bench.baselines.etcd.connection import Connection
from tests.bench.consumers import KEYS, PAD, create, item
from tests.bench.scaling import markdown, started
from tests.bench.systems import UNDIVIDED, BareSet, Etcd, Quorate, System, cpu_seconds
from tests.cluster.workload import WireClient

PUT, TRANSACTION, INDEXED = "put", "transaction of two puts", "put with one global index"
GET, FED = "strong get", "put of 1 KB with two indexes, a stream and recovery"
TABLES = {PUT: "plain", GET: "plain", INDEXED: "indexed", FED: "fed"}
LOADED = 16
TURN_REQUESTS = {1: 30, LOADED: 400}
"""Requests in one turn, by the number in flight."""
SETTLING_S = {GET: 0, PUT: 0.01, TRANSACTION: 0.01} | dict.fromkeys(
    (INDEXED, FED), 2 * PAUSE_S + 0.01
)
"""The wait after a turn, for the notice of the last commit and for the last batches of the index."""
SIGNED = (
    "X-Amz-Date: 20260101T000000Z\r\nAuthorization: AWS4-HMAC-SHA256 "
    "Credential=bench/20260101/us-east-1/dynamodb/aws4_request, "
    f"SignedHeaders=host;x-amz-date;x-amz-target, Signature={'0' * 64}\r\n"
)


class Case(NamedTuple):
    """What takes a turn in each round."""

    system: System
    operation: str
    in_flight: int


class Turn(NamedTuple):
    """What one request took, on average over a turn."""

    time_us: float
    cpu_us: float
    wake_ups: float


def _posted(headers: str, members: object) -> bytes:
    body = json.dumps(members)
    return f"POST / HTTP/1.1\r\nHost: bench\r\n{headers}Content-Length: {len(body)}\r\n\r\n{body}".encode()


def _etcd_request(operation: str, key: str, token: str) -> calls.Call:
    value = 2 * PAD + token
    if operation == GET:
        return calls.get(key)
    if operation == PUT:
        return calls.put(key, value)
    return calls.transaction(calls.put(key + side, value) for side in "ab")


def _dynamodb_request(operation: str, key: str, token: str) -> bytes:
    if operation == TRANSACTION:
        puts = [{"Put": {"TableName": t, "Item": item(key, token)}} for t in ("plain", "other")]
        target = "TransactWriteItems"
        members = {"TransactItems": puts, "ClientRequestToken": random.randbytes(18).hex()}
    elif operation == GET:
        target = "GetItem"
        members = {"TableName": TABLES[GET], "Key": {"pk": {"S": key}}, "ConsistentRead": True}
    else:
        written = item(key, token) | ({"text": {"S": "x" * 880}} if operation == FED else {})
        target, members = "PutItem", {"TableName": TABLES[operation], "Item": written}
    headers = (
        f"Content-Type: application/x-amz-json-1.0\r\nX-Amz-Target: DynamoDB_20120810.{target}\r\n"
    )
    return _posted(headers + SIGNED, members)


def _receive(connection: socket.socket) -> None:
    """Read one answer, which must be a success."""
    answer = b""
    while True:
        part = connection.recv(1 << 16)
        assert part, "the server has closed the connection"
        answer += part
        head, _, body = answer.partition(b"\r\n\r\n")
        if body.endswith(b"}"):
            assert head.startswith(b"HTTP/1.1 200"), answer
            return


def _exchange(connections: list[socket.socket], requests: list[bytes]) -> None:
    """Send the requests, one at a time on each connection, until all are answered."""
    with selectors.DefaultSelector() as selector:
        unsent, unanswered = requests[:], len(requests)
        for connection in connections:
            selector.register(connection, selectors.EVENT_READ, connection)
            connection.sendall(unsent.pop())
        while unanswered:
            ready = selector.select(60)
            assert ready, "no answer for a minute"
            for key, _ in ready:
                _receive(key.data)
                unanswered -= 1
                if unsent:
                    key.data.sendall(unsent.pop())


def _wake_ups(pids: list[int]) -> int:
    """How often the living threads of these processes were given a core."""
    count = 0
    for pid in pids:
        for task in Path(f"/proc/{pid}/task").iterdir():
            with suppress(OSError):  # the thread has just ended
                count += int((task / "schedstat").read_text().split()[2])
    return count


class Client:
    """Connections to one system, over which its cases take their turns."""

    def __init__(self, system: System) -> None:
        self._pids = system.pids()
        if isinstance(system, Etcd):
            self._request, self._connections = _etcd_request, [Connection(system.endpoint)]
            self._send = self._connections[0].run
        else:
            url = urlsplit(system.endpoint)
            sockets = [
                socket.create_connection((url.hostname, url.port), 60) for _ in range(LOADED)
            ]
            self._request, self._connections = _dynamodb_request, sockets
            self._send = lambda requests, in_flight: _exchange(sockets[:in_flight], requests)

    def turn(self, operation: str, in_flight: int, count: int) -> Turn:
        """Send so many requests. Each write changes its items."""
        requests = [
            self._request(operation, f"k{key:06}", random.randbytes(4).hex())
            for key in random.sample(range(KEYS), count)
        ]
        wake_ups, cpu_s = _wake_ups(self._pids), cpu_seconds(self._pids)
        began = time.perf_counter()
        self._send(requests, in_flight)
        time_s = time.perf_counter() - began
        time.sleep(SETTLING_S[operation])
        cpu_s, wake_ups = cpu_seconds(self._pids) - cpu_s, _wake_ups(self._pids) - wake_ups
        return Turn(time_s / count * 1e6, cpu_s / count * 1e6, wake_ups / count)

    def close(self) -> None:
        """Close the connections."""
        for connection in self._connections:
            connection.close()


def _prepare(system: Quorate) -> None:
    """Create the tables, and fill those that have indexes."""
    with closing(WireClient(system.endpoint, timeout_s=60)) as client:
        create(client, "plain")
        create(client, "other")
        create(client, "indexed", indexes=1)
        create(client, "fed", indexes=2, stream=True)
        switch_on(client, "fed")
    with closing(Client(system)) as filler:
        for operation in (INDEXED, FED):
            filler.turn(operation, LOADED, KEYS)
    system.wait_until_shared()


def measure(systems: list[System], bare: BareSet, rounds: int) -> dict[Case, list[Turn]]:
    """Start the systems, and return each case's turns. A first round warms up, and is left out."""
    everyone = [*systems, bare]
    cases = [Case(system, PUT, in_flight) for in_flight in (1, LOADED) for system in everyone]
    cases += [Case(system, GET, in_flight) for in_flight in (1, LOADED) for system in systems]
    cases += [Case(system, TRANSACTION, 1) for system in systems]
    ours = [system for system in systems if isinstance(system, Quorate)]
    cases += [
        Case(system, put, n) for put in (INDEXED, FED) for n in (1, LOADED) for system in ours
    ]
    turns: dict[Case, list[Turn]] = defaultdict(list)
    with tempfile.TemporaryDirectory(prefix="quorate-bench-") as name, ExitStack() as stack:
        for system in everyone:
            stack.enter_context(started(system, Path(name)))
        for system in ours:
            _prepare(system)
        clients = {system: stack.enter_context(closing(Client(system))) for system in everyone}
        for system in systems:
            clients[system].turn(PUT, LOADED, KEYS)  # so that gets find their items
        for _ in range(rounds + 1):
            for case in random.sample(cases, len(cases)):
                count = TURN_REQUESTS[case.in_flight]
                turns[case].append(clients[case.system].turn(case.operation, case.in_flight, count))
        stack.close()
        bare.check_replicas()
    return {case: turns[case][1:] for case in cases}


def table(turns: dict[Case, list[Turn]], etcd: System | None, bare: System) -> str:
    """A row for each case, with its ratios to etcd, to the bare set and to a plain put."""

    def ratio(case: Case, other: Case, figure: str) -> str:
        if other == case or other not in turns:
            return ""
        pairs = zip(turns[case], turns[other], strict=True)
        return f"{statistics.median(getattr(a, figure) / getattr(b, figure) for a, b in pairs):.2f}"

    rows = []
    for case, own in turns.items():
        time_us, cpu_us, wake_ups = map(statistics.median, zip(*own, strict=True))
        row = [case.operation, case.in_flight, case.system.name]
        row += [f"{time_us:,.0f}", f"{cpu_us:,.0f}", f"{wake_ups:.1f}"]
        for beside in (case._replace(system=etcd), case._replace(system=bare)):
            row += [ratio(case, beside, "time_us"), ratio(case, beside, "cpu_us")]
        rows.append([*row, ratio(case, case._replace(operation=PUT), "cpu_us")])
    figures = ["Time, µs", "CPU, µs", "Wake-ups", "Time ÷ etcd's", "CPU ÷ etcd's"]
    figures += ["Time ÷ the bare set's", "CPU ÷ the bare set's", "CPU ÷ a put's"]
    return markdown(["Request", "In flight", "System", *figures], rows)


def main() -> None:
    """Measure and print."""
    parser = argparse.ArgumentParser(prog="python -m tests.bench entries", description=__doc__)
    parser.add_argument("--rounds", type=int, default=40, help="about a second each (%(default)s)")
    parser.add_argument(
        "--before", type=Path, help="another checkout, after `make venv proto` there"
    )
    options = parser.parse_args()
    if options.rounds < 1:
        parser.error("--rounds must be at least 1")
    systems: list[System] = [Quorate("quorate", *UNDIVIDED)]
    if options.before:
        systems.append(Quorate("before", *UNDIVIDED, source=options.before))
    etcd = Etcd() if shutil.which("etcd") else None
    if etcd is None:
        print("not measured: etcd (install it with: apt-get install etcd-server)")
    else:
        systems.append(etcd)
    bare = BareSet()
    print(table(measure(systems, bare, options.rounds), etcd, bare))


if __name__ == "__main__":
    main()

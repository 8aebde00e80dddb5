"""`quorate local` beside other local DynamoDBs: start, memory, and the time of single requests.

Each round starts every server anew, in an order that rotates. One client on one connection sends a request at a
time, as a test suite does, and checks what it reads. Times include that client. Peers that are found take part:
$DYNALITE or `dynalite`, $MOTO_SERVER or `moto_server`, and $DYNAMODB_LOCAL (the path of DynamoDBLocal.jar).
"""

import argparse
import os
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path
from statistics import median

from tests.bench.frame import memory_mb
from tests.bench.systems import ROOT, find_dynalite, free_port
from tests.cluster.workload import Answer, WireClient

OURS = "quorate local"
HOST = "127.0.0.1"
ITEMS = 10_000
COLLECTION = 20
TIMEOUT_S = 120
POLL_S = 0.005
RESETS = 10
TEST_S = 0.05
"""The length of a short test, between two resets."""
TABLE = {
    "KeySchema": [
        {"AttributeName": "pk", "KeyType": "HASH"},
        {"AttributeName": "sk", "KeyType": "RANGE"},
    ],
    "AttributeDefinitions": [{"AttributeName": n, "AttributeType": "S"} for n in ("pk", "sk")],
    "BillingMode": "PAY_PER_REQUEST",
}


def commands() -> dict[str, list[str] | None]:
    """Each server's command, to which the port is appended; None if it is not installed."""
    dynalite = find_dynalite()
    moto = os.environ.get("MOTO_SERVER") or shutil.which("moto_server")
    jar = os.environ.get("DYNAMODB_LOCAL")
    no_delays = ("--createTableMs", "0", "--deleteTableMs", "0")
    return {
        OURS: [sys.executable, "-m", "quorate", "local", "--grpc-port=0", "--http-port"],
        "dynalite": [dynalite, *no_delays, "--host", HOST, "--port"] if dynalite else None,
        "moto": [moto, "--host", HOST, "--port"] if moto else None,
        "DynamoDB Local": _dynamodb_local(jar) if jar else None,
    }


def _dynamodb_local(jar: str) -> list[str]:
    java = ["java", f"-Djava.library.path={Path(jar).with_name('DynamoDBLocal_lib')}", "-jar", jar]
    return [*java, "-inMemory", "-sharedDb", "-disableTelemetry", "-port"]


def key(number: int) -> dict:
    collection, place = divmod(number % ITEMS, COLLECTION)
    return {"pk": {"S": f"p{collection:04}"}, "sk": {"S": f"s{place:02}"}}


def item(number: int) -> dict:
    return {**key(number), "text": {"S": "x" * 100}, "n": {"N": str(number % ITEMS)}}


class Work:
    """What is timed. The number tells one repetition from the next."""

    def __init__(self, client: WireClient) -> None:
        self.call = client.call

    def wait_for(self, table: str, status: str | None) -> None:
        """Poll without a pause until the table has the status, or with None until it is gone."""
        deadline = time.monotonic() + TIMEOUT_S
        try:
            while self.call("DescribeTable", TableName=table)["Table"]["TableStatus"] != status:
                assert time.monotonic() < deadline, f"{table} does not become {status}"
        except Answer as answer:
            if status is not None or answer.code != "ResourceNotFoundException":
                raise

    def fill(self) -> None:
        self.wait_for("bench", "ACTIVE")
        for first in range(0, ITEMS, 25):
            puts = [{"PutRequest": {"Item": item(n)}} for n in range(first, first + 25)]
            assert not self.call("BatchWriteItem", RequestItems={"bench": puts})["UnprocessedItems"]

    def put(self, number: int) -> None:
        self.call("PutItem", TableName="bench", Item=item(number) | {"n": {"N": f"-{number + 1}"}})

    def get(self, number: int) -> None:
        assert self.call("GetItem", TableName="bench", Key=key(number))["Item"] == item(number)

    def query(self, number: int) -> None:
        found = self.call(
            "Query",
            TableName="bench",
            KeyConditionExpression="pk = :p",
            ExpressionAttributeValues={":p": key(number * COLLECTION)["pk"]},
        )
        assert len(found["Items"]) == COLLECTION

    def table(self, _number: int) -> None:
        self.call("CreateTable", TableName="short", **TABLE)
        self.wait_for("short", "ACTIVE")
        for number in range(10):
            self.call("PutItem", TableName="short", Item=item(number))
        self.call("DeleteTable", TableName="short")
        self.wait_for("short", None)


def mean_ms(step: Callable[[int], None], seconds: float) -> float:
    """Repeat a step for that long, after half as long a warm-up."""
    number = 0
    for length in (seconds / 2, seconds):
        first, began = number, time.perf_counter()
        while number == first or time.perf_counter() - began < length:
            step(number)
            number += 1
    return (time.perf_counter() - began) * 1000 / (number - first)


def resets(work: Work, port: int, path: str) -> dict[str, float]:
    with closing(HTTPConnection(HOST, port, timeout=TIMEOUT_S)) as connection:

        def reset_ms() -> float:
            began = time.perf_counter()
            connection.request("POST", path)
            response = connection.getresponse()
            response.read()
            assert response.status == 200
            return (time.perf_counter() - began) * 1000

        full, spaced = reset_ms(), []
        for _ in range(RESETS):
            work.call("CreateTable", TableName="bench", **TABLE)  # fails if the reset kept it
            work.put(0)
            time.sleep(TEST_S)
            spaced.append(reset_ms())
        return {
            f"reset of {ITEMS:,} items, ms": full,
            f"reset after a test of {TEST_S * 1000:g} ms, ms": median(spaced),
            "reset right after a reset, ms": median(reset_ms() for _ in range(RESETS)),
        }


def create_first_table(client: WireClient, server: subprocess.Popen) -> None:
    deadline = time.monotonic() + TIMEOUT_S
    while server.poll() is None and time.monotonic() < deadline:
        try:
            client.call("CreateTable", TableName="bench", **TABLE)
            return
        except ConnectionError:
            time.sleep(POLL_S)
    raise RuntimeError(f"{server.args} does not answer")


def measure(name: str, command: list[str], seconds: float) -> dict[str, float]:
    """All figures of one life of a server."""
    port = free_port()
    # A QUORATE_DATA_DIR would be reset, and users have bytecode.
    dropped = ("QUORATE_", "PYTHONDONTWRITEBYTECODE")
    env = {k: v for k, v in os.environ.items() if not k.startswith(dropped)}
    began = time.perf_counter()
    with (
        tempfile.TemporaryFile("w+") as log,
        closing(WireClient(f"http://{HOST}:{port}", TIMEOUT_S)) as client,
        subprocess.Popen(
            [*command, str(port)], cwd=ROOT, env=env, stdout=log, stderr=log
        ) as server,
    ):
        try:
            create_first_table(client, server)
            figures = {"command to first CreateTable, ms": (time.perf_counter() - began) * 1000}
            figures["resident memory then, MB"] = memory_mb(server.pid)[1]
            work = Work(client)
            work.fill()
            figures[f"resident memory with {ITEMS:,} items, MB"] = memory_mb(server.pid)[1]
            for label, step in (
                ("GetItem", work.get),
                ("PutItem", work.put),
                (f"Query of {COLLECTION} items", work.query),
                ("CreateTable, 10 puts, DeleteTable", work.table),
            ):
                figures[f"{label}, ms"] = mean_ms(step, seconds)
            if path := {OURS: "/_quorate/reset", "moto": "/moto-api/reset"}.get(name):
                figures |= resets(work, port, path)
            return figures
        except Exception:
            log.seek(0)
            print(f"{name} logged:\n{log.read()[-2000:]}", file=sys.stderr)
            raise
        finally:
            server.kill()


def cell(values: list[float]) -> str:
    if not values:
        return "-"
    middle = median(values)
    digits = 0 if middle >= 20 else 1 if middle >= 2 else 2
    return f"{middle:.{digits}f} ({min(values):.{digits}f}-{max(values):.{digits}f})"


def main() -> int:
    """Print a Markdown table."""
    parser = argparse.ArgumentParser(description=__doc__, allow_abbrev=False)
    parser.add_argument("--rounds", type=int, default=3, help="starts of each server (3)")
    parser.add_argument("--seconds", type=float, default=0.7, help="of each timed loop (0.7)")
    options = parser.parse_args()
    if options.rounds < 1:
        parser.error("--rounds must be at least 1")
    known = commands()
    rounds = {name: [] for name, command in known.items() if command}
    order = list(rounds)
    # pip compiles bytecode at installation; a checkout gets it from this run, which is not counted.
    measure(OURS, known[OURS], 0)
    for _ in range(options.rounds):
        for name in order:
            rounds[name].append(measure(name, known[name], options.seconds))
        order.append(order.pop(0))
    print(f"| median (range) of {options.rounds} rounds | {' | '.join(rounds)} |")
    print(f"| --- |{' ---: |' * len(rounds)}")
    for label in rounds[OURS][0]:
        cells = (cell([r[label] for r in each if label in r]) for each in rounds.values())
        print(f"| {label} | {' | '.join(cells)} |")
    print(f"\n{os.cpu_count()} cores, load average {os.getloadavg()[0]:.1f}")
    if missing := [name for name in known if name not in rounds]:
        print(f"not installed, not run: {', '.join(missing)}")
    return 0


if __name__ == "__main__":
    sys.exit(main())

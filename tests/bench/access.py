"""What signatures, a policy and TLS add to the CPU time of a strongly consistent GetItem, over all processes.

Each variant is a cluster of its own. All get the same requests, signed by botocore for a user with a policy of ten
statements. The variants take turns in each round; the ratio is the median of the rounds' ratios to `open`.
"""

import argparse
import json
import os
import shutil
import statistics
import subprocess
import sys
import tempfile
from contextlib import ExitStack
from pathlib import Path
from urllib.parse import urlsplit

from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest

from quorate.client import Credentials
from tests.bench.frame import cpu_seconds
from tests.bench.systems import UNDIVIDED, Quorate
from tests.conformance.tables import create_request
from tests.support.enforcing import ACCOUNT, REGION, ROOT_KEY, Server

SCRIPT = Path(__file__).parent / "wrk/prepared.lua"
KEYS = [f"tenant#{number:06}" for number in range(2000)]
PAD = {"S": "x" * 40}
ITEMS = [{"pk": {"S": key}, "f0": PAD, "f1": PAD} for key in KEYS]
GETS = [{"TableName": "bench", "Key": {"pk": {"S": key}}, "ConsistentRead": True} for key in KEYS]
TABLES = f"arn:aws:dynamodb:{REGION}:{ACCOUNT}:table/"
POLICY = (
    *(
        {"Effect": "Allow", "Action": "dynamodb:*Item", "Resource": f"{TABLES}other{number}"}
        for number in range(7)
    ),
    {"Effect": "Deny", "Action": "dynamodb:Delete*", "Resource": "*"},
    {"Effect": "Allow", "Action": "dynamodb:Describe*", "Resource": f"{TABLES}*"},
    {
        "Effect": "Allow",
        "Action": ["dynamodb:GetItem", "dynamodb:PutItem"],
        "Resource": f"{TABLES}bench",
        "Condition": {"ForAllValues:StringLike": {"dynamodb:LeadingKeys": "${aws:username}#*"}},
    },
)
AIMS = {"open": "", "signed": "1.35", "signed, mutual TLS": "1.5"}


def prepare(directory: Path) -> Path:
    """Give later clusters their root key, and return a folder with new certificates. Exits without wrk."""
    os.environ.update(
        AWS_EC2_METADATA_DISABLED="true",
        QUORATE_ROOT_ACCESS_KEY_ID=ROOT_KEY.access_key,
        QUORATE_ROOT_SECRET_ACCESS_KEY=ROOT_KEY.secret_key,
    )
    if shutil.which("wrk") is None:
        sys.exit("the load generator wrk is not installed (Debian: apt-get install wrk)")
    create = [sys.executable, "-m", "quorate", "certs", "create", directory / "certificates"]
    subprocess.run(create, check=True, stdout=subprocess.DEVNULL)
    return directory / "certificates"


def variants(certificates: str) -> dict[str, tuple[str, ...]]:
    """The flags of each cluster."""
    return {
        "open": (),
        "signed": ("--auth", "enforce", "--cluster-tls-mode", "allow"),  # links stay plain
        "signed, mutual TLS": ("--auth", "enforce", "--cluster-tls", certificates),
    }


def fill(system: Quorate) -> Credentials:
    """Create the table, its items and the user; return the user's key."""
    server = Server(system.endpoint, system.cluster.grpc)
    dynamodb = server.client("dynamodb", retries={"total_max_attempts": 5})
    dynamodb.create_table(**create_request("bench", "S"))
    dynamodb.get_waiter("table_exists").wait(TableName="bench", WaiterConfig={"Delay": 1})
    puts = [{"PutRequest": {"Item": item}} for item in ITEMS]
    for first in range(0, len(puts), 25):
        waiting = {"bench": puts[first : first + 25]}
        while waiting:
            waiting = dynamodb.batch_write_item(RequestItems=waiting)["UnprocessedItems"]
    return server.new_user("tenant", *POLICY)


def signed(endpoint: str, credentials: Credentials, operation: str, members: dict) -> str:
    """A request on the wire, with the headers that boto3 sends."""
    body = json.dumps(members)
    covered = {
        "Host": urlsplit(endpoint).netloc,
        "X-Amz-Target": f"DynamoDB_20120810.{operation}",
        "Content-Type": "application/x-amz-json-1.0",
    }
    request = AWSRequest("POST", endpoint, headers=covered, data=body.encode())
    SigV4Auth(credentials, "dynamodb", REGION).add_auth(request)
    headers = dict(request.headers) | {
        "Accept-Encoding": "identity",
        "User-Agent": "Boto3",
        "amz-sdk-invocation-id": "0" * 36,
        "amz-sdk-request": "attempt=1",
        "Content-Length": len(body),
    }
    lines = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
    return f"POST / HTTP/1.1\r\n{lines}\r\n{body}"


def measure(
    endpoint: str, pids: list[int], prepared: list[str], connections: int, seconds: int
) -> float:
    """CPU microseconds per request in one round. Exits if a request fails."""
    with tempfile.NamedTemporaryFile("w") as requests:
        requests.writelines(each + "\0" for each in prepared)
        requests.flush()
        before = cpu_seconds(pids)
        output = subprocess.check_output(
            ["wrk", "-t1", f"-c{connections}", f"-d{seconds}s", "-T10s", "-s", SCRIPT, endpoint],
            env={**os.environ, "BENCH_REQUESTS": requests.name},
        )
        used = cpu_seconds(pids) - before
    count, errors = map(int, output.split()[-2:])
    if errors or not count:
        sys.exit(f"{endpoint}: {errors} of {count} requests failed")
    return used / count * 1e6


def measure_gets(system: Quorate, key: Credentials, connections: int, seconds: int) -> float:
    """`measure` over all processes, with fresh signatures."""
    prepared = [signed(system.endpoint, key, "GetItem", each) for each in GETS]
    return measure(system.endpoint, system.pids(), prepared, connections, seconds)


def report(rounds: list[dict[str, float]]) -> None:
    """Print a line for each variant."""
    print(f"  {'':20} {'CPU us':>7} {'ratio':>6} {'[range]':>13}  aim")
    for name in rounds[0]:
        ratios = [each[name] / each["open"] for each in rounds]
        print(
            f"  {name:20} {statistics.median(each[name] for each in rounds):7.1f}"
            f" {statistics.median(ratios):6.2f} [{min(ratios):.2f} - {max(ratios):.2f}]  {AIMS[name]}",
            flush=True,
        )


def main() -> None:
    """Run the comparison and print it."""
    parser = argparse.ArgumentParser(prog="python -m tests.bench.access", description=__doc__)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=int, default=2)
    parser.add_argument("--concurrency", default="1,16,64")
    options = parser.parse_args()
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="quorate-bench-")))
        running = {}
        for number, (name, flags) in enumerate(variants(str(prepare(directory))).items()):
            system = Quorate(f"cluster{number}", *UNDIVIDED, *flags)
            stack.callback(system.stop)
            system.start(directory)
            running[name] = (system, fill(system))
        for connections in map(int, options.concurrency.split(",")):
            print(f"\nget_strong, {connections} connections, {options.rounds} rounds")
            report(
                [
                    {
                        name: measure_gets(*each, connections, options.seconds)
                        for name, each in running.items()
                    }
                    for _ in range(options.rounds)
                ]
            )


if __name__ == "__main__":
    main()

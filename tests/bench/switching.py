"""The pause of a live move of many tables and shards, from a distant source behind a proxy.

The source is the awkward stand-in for AWS, in this process, with TLS. The target is a cluster. The follower
and the switch run as processes with their default flags. The run fails unless the target has every write.
"""

import argparse
import json
import sys
import tempfile
import threading
import time
from contextlib import ExitStack, closing
from dataclasses import replace
from itertools import count
from pathlib import Path

from tests.cluster.harness import running_cluster
from tests.cluster.moving.commands import Command
from tests.support.awkward_source import AwkwardSource
from tests.support.awkward_source.serving import behind_proxy

REGION = "us-east-1"
HOSTS = [f"{service}.{REGION}.amazonaws.com" for service in ("dynamodb", "streams.dynamodb")]
PROGRAM = (
    "import runpy, socket; from tests.support.awkward_source.serving import loopback_only;"
    "socket.getaddrinfo = loopback_only; runpy.run_module('admin')"
)
WRITES_PER_S = 50
KEYS = 101
PATIENCE_S = 900


def write(tables, stop):
    for number in count():
        if stop.wait(1 / WRITES_PER_S):
            return
        tables[number % len(tables)].put(
            {"pk": {"S": f"k{number % KEYS}"}, "n": {"N": str(number)}}
        )


def measure(flags, stack):
    """Move the tables, and return the report."""
    folder, aws = Path(stack.enter_context(tempfile.TemporaryDirectory())), AwkwardSource()
    for number in range(flags.tables):
        aws.quirks = replace(aws.quirks, shards=len(range(number, flags.shards, flags.tables)))
        aws.create_table(f"table{number}")
    variables, tunnels = stack.enter_context(
        behind_proxy(aws, folder / "certs", HOSTS, flags.round_trip)
    )
    cluster = stack.enter_context(running_cluster(folder / "data"))

    def start(*words):
        words = [*words, "--from=aws", f"--from-region={REGION}", f"--to={cluster.http}"]
        words += ["--leave-out=authentication", "--leave-out=encryption"]
        command = Command(words, (sys.executable, "-c", PROGRAM), HOME=str(folder), **variables)
        return stack.enter_context(closing(command))

    tables, stop = list(aws.tables.values()), threading.Event()
    stack.callback(stop.set)
    (writer := threading.Thread(target=write, args=(tables, stop))).start()
    follower = start("copy", "--follow")
    for table in tables:
        follower.await_text(f"{table.name}: following", PATIENCE_S)
    switch = start("switch", "--no-follow", "--watch=0", f"--timeout={flags.timeout}")
    switch.await_text("STOP THE WRITERS", PATIENCE_S)
    stop.set()
    writer.join()
    stopped_at = time.monotonic()
    switch.answer("")
    switch.await_text("SWITCHED: move", PATIENCE_S)
    pause_s = time.monotonic() - stopped_at
    assert (switch.exit_code(), follower.exit_code()) == (0, 0)
    with closing(cluster.client()) as client:
        for table in tables:
            items = client.scan(TableName=table.name, ConsistentRead=True)["Items"]
            assert sorted(items, key=lambda each: json.dumps(each["pk"])) == table.items()
    foretold = next(line.strip() for line in switch.lines if "will wait for" in line)
    return f"The pause took {pause_s:.1f} s, through {len(tunnels)} tunnels. The switch had said: {foretold}"


def main():
    """Measure and print."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--tables", type=int, default=20, help="(20)")
    parser.add_argument("--shards", type=int, default=128, help="of all tables together (128)")
    parser.add_argument(
        "--round-trip", type=float, default=0.1, help="to the source, in seconds (0.1)"
    )
    parser.add_argument("--timeout", type=float, default=30, help="of the switch (30)")
    with ExitStack() as stack:
        report = measure(parser.parse_args(), stack)
    print(report)


if __name__ == "__main__":
    main()

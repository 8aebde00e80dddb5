"""A real cluster whose storage nodes have faulty disks, and are restarted as their systemd unit says."""

import os
import re
import sys
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from http.client import HTTPException
from itertools import count
from pathlib import Path
from typing import TypeVar

from tests.cluster.fault_table import TABLE, create_table
from tests.cluster.harness import ROOT, LocalCluster, data_directory, is_alive, running_cluster
from tests.cluster.workload import Answer, Clients, WireClient
from tests.damage.faulty_disk import FaultyDisk, build
from tests.support.waiting import wait_until

T = TypeVar("T")
NODES = ("storage-az1-0", "storage-az2-0", "storage-az3-0")
FINAL_STATUSES = {
    int(status)
    for unit in (ROOT / "deploy/systemd").glob("quorate-*.service*")
    if unit.name in ("quorate-storagenode.service", "quorate-.service.d")
    for file in (unit.iterdir() if unit.is_dir() else [unit])
    for line in re.findall(r"^RestartPreventExitStatus=(.*)", file.read_text(), re.MULTILINE)
    for status in line.split()
}

# Sizes and intervals are small, so that some seconds of writes reach every kind of file.
NODE = """
import functools, sys
import storagenode.replicas.checkpoints as checkpoints
checkpoints.CHECKPOINT_BYTES = 1 << 20
import storagenode.main as node, storagenode.repair.majorities as majorities
node.Settings = functools.partial(
    node.Settings, log_segment_bytes=1 << 20, log_slack_bytes=1 << 16, log_slack_entries=8
)
node.FILES_CHECK_S = node.LOG_CHECK_S = 1.0
majorities.PATIENCE_S = 8.0
sys.exit(node.main(sys.argv[sys.argv.index("--name") :]))
"""


class Writer(Clients):
    """Puts new small items, and overwrites a few large ones with rising numbers.

    Attributes:
        acknowledged: The last number that was acknowledged, by key.
    """

    def __init__(self, endpoint: str) -> None:
        super().__init__(1)
        self.acknowledged: dict[str, int] = {}
        self._endpoint = endpoint

    def run(self, number: int) -> None:
        client = WireClient(self._endpoint)
        for turn in count():
            if self.is_over.wait(0.04):
                break
            key, size = (f"large-{turn % 20}", 40_000) if turn % 2 else (f"small-{turn}", 8)
            item = {"pk": {"S": key}, "v": {"N": str(turn)}, "s": {"S": os.urandom(size).hex()}}
            with suppress(Answer, OSError, HTTPException):
                client.call("PutItem", TableName=TABLE, Item=item)
                self.acknowledged[key] = turn
        client.close()


class Supervised:
    """The storage nodes of a cluster that restarts nothing by itself.

    Attributes:
        disks: The faults of each node.
        stopped: The nodes that are not to run.
        exits: The status of each end that a node has chosen, by node.
    """

    def __init__(self, cluster: LocalCluster, scratch: Path) -> None:
        library = build(scratch)
        self.cluster = cluster
        self.disks = {name: FaultyDisk(library, scratch / f"faults-{name}") for name in NODES}
        self.directories = {name: data_directory(cluster, name) for name in NODES}
        self.stopped: set[str] = set()
        self.exits: dict[str, list[int]] = {name: [] for name in NODES}
        self.writer = Writer(cluster.http)

    def stop(self, *names: str) -> None:
        """Kill nodes, and keep them down."""
        for name in set(names) - self.stopped:
            self.cluster.kill(name)
            self.stopped.add(name)

    def start(self, *names: str) -> None:
        """Start nodes that were stopped or have ended."""
        for name in names:
            self.stopped.discard(name)
            variables = (f"{key}={value}" for key, value in self.disks[name].environment.items())
            self.cluster.restart(name, prefix=("env", *variables, sys.executable, "-c", NODE))

    def until(self, condition: Callable[[], object], what: str, timeout_s: float = 180) -> None:
        """Wait, and meanwhile start the nodes again that end."""

        def holds() -> object:
            for name in sorted(set(NODES) - self.stopped):
                if not is_alive(self.cluster.pid(name)):
                    self.exits[name].append(status := self.cluster.exit_status(name))
                    assert status not in FINAL_STATUSES, f"{name} stays down: {what}"
                    self.start(name)
            return condition()

        wait_until(holds, timeout_s, what, 0.2)

    def run(self, command: Callable[..., T], *arguments: object) -> T:
        """Return what a function returns, and meanwhile start the nodes again that end."""
        with ThreadPoolExecutor(1) as operator:
            result = operator.submit(command, *arguments)
            self.until(result.done, f"{arguments} returns", 300)
        return result.result()

    def assert_serves(self, what: str) -> None:
        """Wait until writes are taken, and check that no acknowledged one is missing."""
        goal = len(self.writer.acknowledged) + 10
        self.until(lambda: len(self.writer.acknowledged) >= goal, f"writes go on: {what}")
        self.assert_has_all(what)

    def assert_has_all(self, what: str) -> None:
        """Wait until the table can be read, and check that no acknowledged write is missing."""
        expected, found = dict(self.writer.acknowledged), {}

        def has_read() -> bool:
            more = {"TableName": TABLE, "ConsistentRead": True, "ProjectionExpression": "pk, v"}
            with closing(WireClient(self.cluster.http)) as client, suppress(Answer):
                while True:
                    page = client.call("Scan", **more)
                    found.update({each["pk"]["S"]: int(each["v"]["N"]) for each in page["Items"]})
                    if "LastEvaluatedKey" not in page:
                        return True
                    more["ExclusiveStartKey"] = page["LastEvaluatedKey"]
            return False

        self.until(has_read, f"reads go on: {what}")
        assert not [key for key, turn in expected.items() if found.get(key, -1) < turn], what


@contextmanager
def supervised_cluster(scratch: Path, *flags: str) -> Iterator[Supervised]:
    """A cluster with a table that is being written to."""
    with running_cluster(scratch / "data", "--no-restart", *flags) as cluster:
        create_table(cluster, partitions=2)
        nodes = Supervised(cluster, scratch)
        nodes.stop(*NODES)
        nodes.start(*NODES)
        with nodes.writer:
            nodes.assert_serves("at first")
            yield nodes

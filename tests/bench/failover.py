"""How long writes stand still when a node is lost: `python -m tests.bench.failover`.

kill       the node that leads most partitions gets SIGKILL, while clients write all over a table
cut        its packets are dropped, as if its machine had died (needs root, and nft or iptables)
hang       it gets SIGSTOP
stop       it gets SIGTERM
restart    all processes get SIGKILL and start again: the time to the first write, and to one in each partition
elections  other processes keep the CPU busy, and nothing fails: how many elections there are, and how long
           new tables take

A fault's write gap is the longest that any client waited from one acknowledged write to its next. Clients repeat a
failed write, so none gets past a partition that has no leader.
"""

import argparse
import http.client
import math
import random
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, contextmanager
from functools import partial
from itertools import pairwise

from storagenode.replicas.checkpoints import LULL_S
from tests.bench.frame import cluster_of, cpu_seconds, create
from tests.chaos.network import bad_network, find_firewall
from tests.cluster.fault_table import create_table
from tests.cluster.harness import LocalCluster, http_get, wait_until
from tests.cluster.workload import Answer, Clients, WireClient

FLAGS = ("--no-restart", "--split-bytes", "0", "--split-write-units", "0")
PARTITIONS_PER_TABLE = 50
FAILURES = (Answer, OSError, http.client.HTTPException)
RETRY_S = 0.01
PAUSE_S = 0.005
"""Between two writes of a client. Without it the clients would take the cores from the cluster."""
LASTS_S = {"kill": 0.6, "cut": 1.0, "hang": 1.3, "stop": 0.1}
"""A fault lasts at least so long, and until every client has had `WRITES_AFTER` writes acknowledged after that."""
WRITES_AFTER = 5
BATCH = 25
NEW_TABLES = 5
RESTART_PARTITIONS = 300
ITEMS_BEFORE_KILL = 15_000
"""A fraction of what comes between two checkpoints, so that the kills fall on all stages of that."""


class Writers(Clients):
    """Clients that put random keys, one after the other.

    Attributes:
        acknowledged_at: For each client, when.
        failed: Requests that were answered with an error, or not at all.
    """

    def __init__(self, endpoint: str, tables: list[str], count: int) -> None:
        super().__init__(count)
        self.acknowledged_at: list[list[float]] = [[] for _ in range(count)]
        self.failed = 0
        self._endpoint = endpoint
        self._tables = tables

    def run(self, number: int) -> None:
        """Write, and note when."""
        client, chance = WireClient(self._endpoint), random.Random(number)
        while not self.is_over.wait(PAUSE_S):
            table, item = chance.choice(self._tables), _item(chance.randrange(100_000))
            while not self.is_over.is_set():
                try:
                    client.call("PutItem", TableName=table, Item=item)
                except FAILURES:
                    self.failed += 1
                    time.sleep(RETRY_S)
                else:
                    self.acknowledged_at[number].append(time.monotonic())
                    break

    def wait_for_writes(self) -> None:
        """Return when every client has had `WRITES_AFTER` more writes acknowledged."""
        wanted = [(times, len(times) + WRITES_AFTER) for times in self.acknowledged_at]
        wait_until(lambda: all(len(times) >= n for times, n in wanted), 60, "writes go on", 0.01)

    def positions(self) -> list[int]:
        """Of each client's last acknowledged write."""
        return [len(times) - 1 for times in self.acknowledged_at]

    def gap_since(self, positions: list[int]) -> float:
        """The longest wait of any client since these writes, in seconds."""
        return max(
            later - earlier
            for times, first in zip(self.acknowledged_at, positions, strict=True)
            for earlier, later in pairwise(times[first:])
        )


def _item(number: int) -> dict[str, dict[str, str]]:
    return {"pk": {"S": f"k{number:08}"}, "v": {"S": "x" * 100}}


def create_tables(cluster: LocalCluster, partitions: int) -> list[str]:
    """Tables with so many partitions in all; returns their names."""
    names = []
    for first in range(0, partitions, PARTITIONS_PER_TABLE):
        names.append(f"table{first}")
        create_table(cluster, min(PARTITIONS_PER_TABLE, partitions - first), names[-1])
    return names


def _by_group(cluster: LocalCluster, node: str, metric: str, label: str = "") -> dict[int, int]:
    """A node's values of a metric of raft, from the lines that have this label."""
    start = f'quorate_storagenode_raft_{metric}{{group="'
    return {
        int(line[len(start) :].partition('"')[0]): int(float(line.rpartition(" ")[2]))
        for line in http_get(cluster.process(node)["metrics"], 120)[1].splitlines()
        if line.startswith(start) and label in line
    }


def _nodes(cluster: LocalCluster) -> list[str]:
    return [process["name"] for process in cluster.processes("storagenode")]


def _leading_node(cluster: LocalCluster) -> str:
    return max(
        _nodes(cluster), key=lambda n: sum(_by_group(cluster, n, "role", '"leader"').values())
    )


def _wait_until_level(cluster: LocalCluster, node: str) -> None:
    """Return when the node has applied what another one has now: the next fault leaves a majority then."""
    other = next(name for name in _nodes(cluster) if name != node)
    wanted = _by_group(cluster, other, "applied_index")

    def is_level() -> bool:
        applied = _by_group(cluster, node, "applied_index")
        return all(applied.get(group, 0) >= index for group, index in wanted.items())

    wait_until(is_level, 60, f"{node} has caught up", 0.1)


@contextmanager
def _between(begin: Callable[[], None], end: Callable[[], None]) -> Iterator[None]:
    begin()
    try:
        yield
    finally:
        end()


def _fault(cluster: LocalCluster, kind: str, node: str) -> AbstractContextManager[None]:
    if kind == "cut":
        firewall = find_firewall()
        if isinstance(firewall, str):
            sys.exit(f"cannot cut a node off: {firewall}")
        return bad_network(firewall, [cluster.pid(node)], 100)
    begin, end = {
        "kill": (cluster.kill, cluster.restart),
        "hang": (cluster.pause, cluster.resume),
        "stop": (cluster.terminate, cluster.restart),
    }[kind]
    return _between(partial(begin, node), partial(end, node))


def _spread(seconds: list[float]) -> str:
    ordered = sorted(seconds)
    median, late = (ordered[math.ceil(len(ordered) * share) - 1] for share in (0.5, 0.99))
    return f"median {median:.3f} s, 99th {late:.3f} s, longest {ordered[-1]:.3f} s"


def gaps(kinds: list[str], times: int, partitions: int, clients: int) -> None:
    """So many faults of each kind, one after the other, on one cluster."""
    with cluster_of(*FLAGS) as cluster:
        tables = create_tables(cluster, partitions)
        with Writers(cluster.http, tables, clients) as writers:
            time.sleep(5)  # what follows the making of tables is over
            before = sum(writers.positions())
            time.sleep(2)
            rate = (sum(writers.positions()) - before) / 2
            print(f"{partitions} partitions, {clients} clients, {rate:.0f} puts a second")
            for kind in kinds:
                found, failed = [], writers.failed
                for _ in range(times):
                    node = _leading_node(cluster)
                    writers.wait_for_writes()
                    positions = writers.positions()
                    with _fault(cluster, kind, node):
                        time.sleep(LASTS_S[kind])
                        writers.wait_for_writes()
                        found.append(writers.gap_since(positions))
                    _wait_until_level(cluster, node)
                print(
                    f"  {kind}, {times} times: write gap {_spread(found)};"
                    f" {writers.failed - failed} requests failed",
                    flush=True,
                )


def _put_items(endpoint: str, table: str, numbers: range) -> None:
    """Put these items in batches, whatever fails meanwhile."""
    client = WireClient(endpoint, timeout_s=60)
    for first in range(0, len(numbers), BATCH):
        left = [{"PutRequest": {"Item": _item(n)}} for n in numbers[first : first + BATCH]]
        deadline = time.monotonic() + 120
        while left:
            try:
                answer = client.call("BatchWriteItem", RequestItems={table: left})
                left = answer["UnprocessedItems"].get(table, [])
            except FAILURES:
                if time.monotonic() > deadline:
                    raise
                time.sleep(RETRY_S)


def _put_in_all(endpoint: str, tables: list[str], count: int) -> None:
    """Put the first `count` items of each table."""
    with ThreadPoolExecutor(len(tables)) as pool:
        list(pool.map(lambda table: _put_items(endpoint, table, range(count)), tables))


def restart(times: int, partitions: int, items: int) -> None:
    """Kill every process of a filled cluster, and start them all at once."""
    with cluster_of(*FLAGS) as cluster:
        tables = create_tables(cluster, partitions)
        _put_in_all(cluster.http, tables, items // len(tables))
        print(f"restart of all processes, {items} items in {partitions} partitions")
        time_restarts(cluster, tables, times)


def time_restarts(cluster: LocalCluster, tables: list[str], times: int) -> None:
    """Print what restarts take: so many right behind writes to `tables`, and as many after a rest.

    The cluster must run with `--no-restart`.
    """
    endpoint, names = cluster.http, [process["name"] for process in cluster.processes()]
    # A node applies again what came after its last checkpoint, and takes one in a lull.
    for state, rest_s in (("right behind writes", 0.0), ("at rest", LULL_S + 3)):
        first, cpu, everywhere = [], [], []
        for _ in range(times):
            _put_in_all(endpoint, tables, ITEMS_BEFORE_KILL // len(tables))
            time.sleep(rest_s)
            for name in names:
                cluster.kill(name)
            began = time.monotonic()
            for name in names:
                cluster.restart(name)
            _put_items(endpoint, tables[0], range(1))
            first.append(time.monotonic() - began)
            cpu.append(cpu_seconds([cluster.pid(name) for name in names]))
            # These miss one partition in 400.
            _put_in_all(endpoint, tables, 6 * PARTITIONS_PER_TABLE)
            everywhere.append(time.monotonic() - began)
            wait_until(cluster.is_ready, 60, "every process ready")
        print(f"  {state}, to the first write: {_spread(first)}")
        print(f"  {state}, CPU of {len(names)} processes until then: {_spread(cpu)}")
        print(f"  {state}, to six for each partition: {_spread(everywhere)}", flush=True)


def _creation_s(cluster: LocalCluster, name: str) -> float:
    client, began = WireClient(cluster.http, timeout_s=60), time.monotonic()
    create(client, name, 1)
    client.close()
    return time.monotonic() - began


def elections(partitions: int, busy: int, seconds: float) -> None:
    """Count elections while so many processes spin and one client writes. Planned hand-overs count as well."""

    def terms() -> dict[int, int]:
        seen = [_by_group(cluster, node, "term") for node in _nodes(cluster)]
        return {group: max(each.get(group, 0) for each in seen) for group in seen[0]}

    with cluster_of(*FLAGS) as cluster:
        tables = create_tables(cluster, partitions)
        # Linux shares the CPU between sessions first. So the cluster must run in that of the busy processes.
        for process in cluster.processes():
            cluster.terminate(process["name"])
            cluster.restart(process["name"])
            cluster.wait_process_ready(process["name"], 120)
        before, until = terms(), time.monotonic() + 120
        while time.monotonic() < until:  # leaderships are being placed
            time.sleep(12)
            earlier, before = before, terms()
            if earlier == before:
                break
        spin = [sys.executable, "-c", "while True: pass"]
        others = [subprocess.Popen(spin) for _ in range(busy)]
        try:
            with Writers(cluster.http, tables, 1) as writers:
                time.sleep(seconds)
            after = terms()
            created_s = [_creation_s(cluster, f"new{number}") for number in range(NEW_TABLES)]
        finally:
            for other in others:
                other.kill()
                other.wait()
        risen = [term - before[group] for group, term in after.items() if term != before[group]]
        print(
            f"{partitions} partitions beside {busy} busy processes for {seconds:.0f} s:"
            f" {len(risen)} partitions have a new term, at most {max(risen, default=0)} higher;"
            f" {len(writers.acknowledged_at[0])} writes, {writers.failed} failed,"
            f" longest gap {writers.gap_since([0]):.2f} s;"
            f" new tables took {', '.join(f'{each:.1f}' for each in created_s)} s"
        )


def main() -> None:
    """Command line."""
    parser = argparse.ArgumentParser(
        prog="python -m tests.bench.failover",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("--measure", default="kill,cut,hang", help="which of them (kill,cut,hang)")
    parser.add_argument("--times", type=int, help="of each fault (100; restart: 5)")
    parser.add_argument("--partitions", type=int, help="(50; restart: 300; elections: 1000)")
    parser.add_argument("--clients", type=int, default=8, help="that write during faults (8)")
    parser.add_argument("--items", type=int, default=1_000_000, help="before a restart (1000000)")
    parser.add_argument("--busy", type=int, default=20, help="processes, for elections (20)")
    parser.add_argument("--seconds", type=float, default=600, help="that they are busy (600)")
    given = parser.parse_args()
    wanted = given.measure.split(",")
    if unknown := set(wanted) - {*LASTS_S, "restart", "elections"}:
        parser.error(f"cannot measure {', '.join(sorted(unknown))}")
    if kinds := [kind for kind in wanted if kind in LASTS_S]:
        gaps(kinds, given.times or 100, given.partitions or 50, given.clients)
    if "restart" in wanted:
        restart(given.times or 5, given.partitions or RESTART_PARTITIONS, given.items)
    if "elections" in wanted:
        elections(given.partitions or 1000, given.busy, given.seconds)


if __name__ == "__main__":
    main()

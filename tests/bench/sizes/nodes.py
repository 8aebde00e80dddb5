"""One cluster of many nodes against separate clusters of three: `python -m tests.bench.sizes.nodes`.

Both sides have a router for every three storage nodes, and the same partitions and requests in flight for each
node. They run side by side and take the load in turns. So each suffers equally from sharing a few cores, and from
the other's idle processes. The ratio of their CPU for a request is then what size itself costs. CPU is that of the
loaded side's storage nodes and routers, with all that they do in the background; `At rest` says how much that is.

The one cluster is measured in these cases:

new      it begins with all its nodes
grown    it begins with three nodes, grows to half its size, loses a disk, and grows to its full size
unequal  it begins with one node less, so that one zone is smaller than the others

It needs `wrk` and `ss` on the PATH.
"""

import argparse
import shutil
import signal
import statistics
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

from tests.bench.frame import cpu_seconds, markdown, started
from tests.bench.sizes.events import EVENTS, count_events
from tests.bench.systems import ROOT, UNDIVIDED, Quorate
from tests.bench.wrk.rounds import GET, PUT, TITLES, begin_load, outcome_of
from tests.cluster.harness import data_directory, wait_until

TABLE = "spread"
CASES = ("new", "grown", "unequal")
OPERATIONS = {"get": GET, "put": PUT}  # in this order, because checkpoints follow puts
ROLES = ("storagenode", "router")
SET_SIZE = 3
PARTITIONS_PER_NODE = 8
KEYS_PER_ROUTER = 500
SETTLING_S_MAX = 600
LEADERS_S = 15
"""Time for leaders to find their places, and for the checkpoints that follow the last change."""
REST_S = 2


@dataclass(frozen=True)
class Side:
    """The clusters that take the load together. `nodes` and `routers` are those of each."""

    name: str
    clusters: Sequence[Quorate]
    nodes: int
    routers: int

    def cpu_by_role(self) -> Counter[str]:
        """Return the CPU seconds that the processes of each role have used so far."""
        used: Counter[str] = Counter()
        for system in self.clusters:
            for role in ROLES:
                used[role] += cpu_seconds([each["pid"] for each in system.cluster.processes(role)])
        return used

    def turn(self, operation: str, options: argparse.Namespace) -> dict[str, float]:
        """Load all clusters at once. Return each role's CPU for a request in µs, and what `wrk` counted."""
        in_flight = max(round(options.in_flight * self.nodes), self.routers)
        load = argparse.Namespace(**vars(options), keys=KEYS_PER_ROUTER * self.routers)
        before, began = self.cpu_by_role(), time.monotonic()
        loads = [
            begin_load(system, operation, in_flight, load, "written", TABLE, self.routers)
            for system in self.clusters
        ]
        results = [outcome_of(each) for each in loads]
        # On crowded cores, the duration that `wrk` reports is too short for the requests that it counts.
        seconds = time.monotonic() - began
        used = self.cpu_by_role() - before
        # The requests that are in flight when `wrk` ends are half done on average, and it does not count them.
        requests = sum(each["requests"] + in_flight / 2 for each in results)
        return {
            **{role: used[role] / requests * 1e6 for role in ROLES},
            "cpu": used.total() / requests * 1e6,
            "requests": requests,
            "rate": requests / seconds,
            "p50": statistics.mean(each["p50"] for each in results),
            "errors": sum(each["errors"] for each in results),
        }

    def sets(self) -> int:
        """Count the sets of three nodes that hold partitions of the table."""
        return sum(len(set(placement(system).values())) for system in self.clusters)


def say(text: str) -> None:
    """Report progress."""
    print(f"{time.strftime('%H:%M:%S')} {text}", file=sys.stderr, flush=True)


def placement(system: Quorate) -> dict[int, frozenset[str]]:
    """Return the nodes of each partition. It is empty while any of them is being moved, or waits for a group."""
    replicas = system.replicas()
    homes = {r.partition.group: frozenset(m.node_id for m in r.members) for r in replicas}
    company, copies = Counter(homes.values()), Counter(r.partition.group for r in replicas)
    is_whole = all(copies[group] == len(nodes) == SET_SIZE for group, nodes in homes.items())
    is_shared = all(r.shared_group or company[homes[r.partition.group]] == 1 for r in replicas)
    return homes if is_whole and is_shared else {}


def settle(system: Quorate) -> None:
    """Wait until all partitions are in shared groups, each node holds some, and the admin has no move left."""

    def is_settled() -> bool:
        used = frozenset().union(*placement(system).values())
        if len(used) != len(system.cluster.processes("storagenode")):
            return False
        copysets = system.cluster.status().get(
            "copysets"
        )  # older releases and three nodes have none
        return (not copysets or copysets["is_settled"]) and bool(placement(system))

    wait_until(is_settled, SETTLING_S_MAX, f"the replicas of {system.name} stay in place", 1.0)


def cluster_of(name: str, nodes: int, routers: int, source: Path = ROOT) -> Quorate:
    """Describe a cluster. Those of one name have the same data directory."""
    flags = ("--storage-nodes", str(nodes), "--routers", str(routers), *UNDIVIDED)
    return Quorate(name, *flags, source=source)


def fill(system: Quorate, nodes: int, routers: int) -> None:
    """Create the table for a cluster of this final size, and write its keys."""
    system.create(TABLE, PARTITIONS_PER_NODE * nodes)
    system.put_keys(TABLE, [f"k{number:06}" for number in range(KEYS_PER_ROUTER * routers)])


@contextmanager
def separate_clusters(count: int, directory: Path) -> Iterator[Side]:
    """Run so many clusters of three nodes."""
    clusters = [cluster_of(f"separate{number}", SET_SIZE, 1) for number in range(count)]

    def prepare(system: Quorate) -> None:
        system.start(directory)
        fill(system, SET_SIZE, 1)
        settle(system)

    with ExitStack() as stack:
        for system in clusters:
            stack.callback(system.stop)
        with ThreadPoolExecutor(2) as threads:
            list(threads.map(prepare, clusters))
        yield Side(f"{count} clusters of 3", clusters, SET_SIZE, 1)


@contextmanager
def one_cluster(case: str, nodes: int, directory: Path, source: Path = ROOT) -> Iterator[Side]:
    """Run the one cluster of a case, from this checkout or another."""
    name, routers = case if source == ROOT else f"{case}, before", nodes // SET_SIZE
    folder = f"{case}{'' if source == ROOT else '-before'}"
    nodes -= case == "unequal"
    if case == "grown":
        with started(small := cluster_of(folder, SET_SIZE, 1, source), directory):
            fill(small, nodes, routers)
            settle(small)
        half = SET_SIZE * ((routers + 1) // 2)
        with started(larger := cluster_of(folder, half, 1, source), directory):
            settle(larger)
            lost = data_directory(larger.cluster, "storage-az1-0")
        shutil.rmtree(lost)
    with started(system := cluster_of(folder, nodes, routers, source), directory):
        if case != "grown":
            fill(system, nodes, routers)
        settle(system)
        time.sleep(LEADERS_S)
        yield Side(f"one cluster of {nodes}, {name}", [system], nodes, routers)


def ratio(turns: Sequence[dict[str, float]], others: Sequence[dict[str, float]]) -> str:
    """Return the mean of the rounds' ratios of CPU, with its standard error."""
    each = [a["cpu"] / b["cpu"] for a, b in zip(turns, others, strict=True)]
    error = f" ± {statistics.stdev(each) / len(each) ** 0.5:.2f}" if len(each) > 1 else ""
    return f"{statistics.mean(each):.2f}{error}"


def compare(sides: Sequence[Side], operation: str, options: argparse.Namespace) -> None:
    """Measure one operation, and print its tables. Ratios are to the last side."""
    for side in sides:  # routers learn the leaders
        side.turn(operation, argparse.Namespace(**vars(options) | {"seconds": 1}))
    turns: dict[str, list[dict[str, float]]] = {side.name: [] for side in sides}
    for number in range(options.rounds):
        for side in reversed(sides) if number % 2 else sides:
            turns[side.name].append(side.turn(operation, options))
    events = []
    for side in sides:  # in a turn of its own, because counting takes CPU
        before = count_events(side.clusters)
        requests = side.turn(operation, options)["requests"]
        counted = count_events(side.clusters) - before
        events.append([side.name, *(f"{counted[event] / requests:.2f}" for event in EVENTS)])
    rows = []
    for side in sides:
        taken = turns[side.name]
        mean = {figure: statistics.mean(turn[figure] for turn in taken) for figure in taken[0]}
        errors = sum(turn["errors"] for turn in taken)
        rows.append([
            side.name,
            *(f"{mean[figure]:,.0f} µs" for figure in (*ROLES, "cpu")),
            "-" if side is sides[-1] else ratio(taken, turns[sides[-1].name]),
            f"{mean['rate']:,.0f}" + (f" ({errors:.0f} FAILED)" if errors else ""),
            f"{mean['p50'] / 1000:.1f} ms",
        ])  # fmt: skip
    heading = ["Storage nodes", "Routers", "CPU", "Ratio", "Requests/s", "p50"]
    print(markdown([TITLES[operation], *heading], rows))
    print(markdown(["For each request", *EVENTS], events), flush=True)


def describe(sides: Sequence[Side]) -> None:
    """Print the sets of each side, and the share of a core that its processes use without requests."""
    before = [side.cpu_by_role() for side in sides]
    time.sleep(REST_S)
    used = [side.cpu_by_role() - earlier for side, earlier in zip(sides, before, strict=True)]
    rows = [
        [side.name, side.sets(), *(f"{each[role] / REST_S:.1%}" for role in ROLES)]
        for side, each in zip(sides, used, strict=True)
    ]
    print(markdown(["At rest", "Sets of three nodes", "Storage nodes", "Routers"], rows))


def measure(nodes: int, options: argparse.Namespace, directory: Path) -> None:
    """Compare each case of this size with the same separate clusters."""
    say(f"starting {nodes // SET_SIZE} clusters of 3")
    with separate_clusters(nodes // SET_SIZE, directory) as separate:
        for case in options.cases:
            if case == "unequal" and nodes != options.nodes[0]:
                continue
            say(f"starting one cluster of {nodes}, {case}")
            with ExitStack() as stack:
                sides = [
                    stack.enter_context(one_cluster(case, nodes, directory, source))
                    for source in (ROOT, *([options.before.resolve()] if options.before else []))
                ]
                sides.append(separate)
                say("measuring")
                describe(sides)
                for name in options.operations:
                    compare(sides, OPERATIONS[name], options)
                systems = [system for side in sides for system in side.clusters]
                if "put" in options.operations and not all(
                    system.read_back("written", 4, TABLE, "k") for system in systems
                ):
                    raise SystemExit("a cluster has not done its writes")


def main() -> int:
    """Measure one size after the other."""
    parser = argparse.ArgumentParser(
        prog="python -m tests.bench.sizes.nodes",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    add = parser.add_argument
    add("--nodes", type=int, nargs="+", default=[12, 30], help="multiples of three (12 30)")
    add("--cases", nargs="+", choices=CASES, default=CASES, help="unequal: of the first size only")
    add("--operations", nargs="+", choices=list(OPERATIONS), default=list(OPERATIONS))
    add("--in-flight", type=float, default=16, help="requests for each node (%(default)s)")
    add("--rounds", type=int, default=4, help="turns of each side (%(default)s)")
    add("--seconds", type=int, default=2, help="of each turn (%(default)s)")
    add(
        "--before",
        type=Path,
        help="another checkout with its .venv, whose one cluster is a third side",
    )
    parser.set_defaults(text_bytes=40)
    options = parser.parse_args()
    if any(nodes % SET_SIZE or nodes < 2 * SET_SIZE for nodes in options.nodes):
        parser.error("--nodes takes multiples of three, from 6")
    if min(options.rounds, options.seconds) < 1:
        parser.error("--rounds and --seconds must be at least 1")
    if missing := [tool for tool in ("wrk", "ss") if shutil.which(tool) is None]:
        print(f"not on the PATH: {', '.join(missing)}", file=sys.stderr)
        return 2
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the clusters are stopped
    for nodes in options.nodes:
        with tempfile.TemporaryDirectory(prefix="quorate-bench-") as directory:
            measure(nodes, options, Path(directory))
    return 0


if __name__ == "__main__":
    sys.exit(main())

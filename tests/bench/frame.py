"""What benchmarks share: a cluster, a table, the meters of CPU and memory, and the output."""

import math
import os
import random
import resource
import tempfile
import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Any

from catalog.tables.table_descriptions import PARTITIONS_TAG
from tests.cluster.harness import LocalCluster, running_cluster, wait_until
from tests.cluster.workload import WireClient

if TYPE_CHECKING:
    from tests.bench.systems import System

CREATING_S_MAX = 300


# --- clusters and tables ------------------------------------------------------------------------------------


@contextmanager
def cluster_of(*flags: str) -> Iterator[LocalCluster]:
    """A cluster with empty data, which throttles no request."""
    with (
        tempfile.TemporaryDirectory(prefix="quorate-bench-") as directory,
        running_cluster(Path(directory) / "data", "--throughput", "report", *flags) as cluster,
    ):
        yield cluster


@contextmanager
def started(system: "System", directory: Path) -> Iterator[None]:
    """The system runs while the block does."""
    try:
        system.start(directory)
        yield
    finally:
        system.stop()


def _key_schema(key: Sequence[str]) -> list[dict[str, str]]:
    kinds = zip(key, ("HASH", "RANGE"), strict=False)
    return [{"AttributeName": name, "KeyType": kind} for name, kind in kinds]


def index_of(name: str, *key: str) -> dict[str, Any]:
    """A global index of all attributes, as CreateTable and UpdateTable have it."""
    return {
        "IndexName": name,
        "KeySchema": _key_schema(key),
        "Projection": {"ProjectionType": "ALL"},
    }


def create(
    client: WireClient,
    name: str,
    partitions: int = 0,
    *,
    key: Sequence[str] = ("pk",),
    indexes: Mapping[str, Sequence[str]] | None = None,
    stream: str = "",
    units: tuple[int, int] | None = None,
) -> None:
    """Create a table whose keys are strings, and return when it is active.

    With 0 `partitions` the cluster chooses their number. `indexes` has the key of each global index by its name,
    and `stream` is a view type. `units` are provisioned reads and writes; without them the table is on demand.
    """
    members: dict[str, Any] = {"BillingMode": "PROVISIONED" if units else "PAY_PER_REQUEST"}
    if units:
        members["ProvisionedThroughput"] = {
            "ReadCapacityUnits": units[0],
            "WriteCapacityUnits": units[1],
        }
    if partitions:
        members["Tags"] = [{"Key": PARTITIONS_TAG, "Value": str(partitions)}]
    if indexes:
        members["GlobalSecondaryIndexes"] = [index_of(each, *indexes[each]) for each in indexes]
    if stream:
        members["StreamSpecification"] = {"StreamEnabled": True, "StreamViewType": stream}
    attributes = sorted(set(key).union(*(indexes or {}).values()))
    client.call(
        "CreateTable",
        TableName=name,
        KeySchema=_key_schema(key),
        AttributeDefinitions=[{"AttributeName": each, "AttributeType": "S"} for each in attributes],
        **members,
    )
    wait_until(
        lambda: client.call("DescribeTable", TableName=name)["Table"]["TableStatus"] == "ACTIVE",
        CREATING_S_MAX,
        f"{name} active",
    )


def item_of(number: int, size: int, write: int = 0) -> dict[str, Any]:
    """Half of its text is random, so that it compresses about as real items do."""
    noise = random.Random(number).randbytes(size // 4).hex()
    return {
        "pk": {"S": f"i{number:08}"},
        "w": {"N": str(write)},
        "t": {"S": noise.ljust(size - 14, "x")},
    }


# --- CPU and memory -----------------------------------------------------------------------------------------


def cpu_seconds(pids: list[int]) -> float:
    """User and system time that these processes have used so far."""
    # Linux numbers the CPU clock of a process so (clock_getcpuclockid). /proc counts in steps of 10 ms only.
    return sum(time.clock_gettime(~pid << 3 | 2) for pid in pids)


def loop_cpu_seconds(pid: int) -> float:
    """The part of `cpu_seconds` that a process's main thread has used, which runs its event loop."""
    return int(Path(f"/proc/{pid}/task/{pid}/schedstat").read_text().split()[0]) / 1e9


def children_cpu_seconds(pid: int | None = None) -> float:
    """What the ended children of a process have used, by default of this one. `cpu_seconds` leaves them out."""
    if pid is None:  # more exact than /proc
        usage = resource.getrusage(resource.RUSAGE_CHILDREN)
        return usage.ru_utime + usage.ru_stime
    ticks = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[13:15]
    return sum(map(int, ticks)) / os.sysconf("SC_CLK_TCK")


def memory_mb(pid: int) -> tuple[float, float]:
    """Proportional and resident memory of a process."""
    fields = {}
    for line in Path(f"/proc/{pid}/smaps_rollup").read_text().splitlines()[1:]:
        name, value, *_ = line.split()
        fields[name] = int(value) * 1024 / 1e6
    return fields["Pss:"], fields["Rss:"]


def resident_bytes(pid: int) -> int:
    """Resident memory of a process, read more cheaply than by `memory_mb`."""
    for line in Path(f"/proc/{pid}/status").read_text().splitlines():
        if line.startswith("VmRSS"):
            return int(line.split()[1]) * 1024
    return 0


# --- output -------------------------------------------------------------------------------------------------


def percentile(values: list[float], percent: int) -> float:
    """Return NaN for no values, since a small run may end before any was taken."""
    ordered = sorted(values) or [math.nan]
    return ordered[min(len(ordered) * percent // 100, len(ordered) - 1)]


def markdown(heading: Sequence[str], rows: Iterable[Sequence[object]]) -> str:
    """A table, and an empty line behind it."""
    lines = [heading, ["---"] * len(heading), *rows]
    return "".join(f"| {' | '.join(map(str, line))} |\n" for line in lines)

"""Three encrypted storage nodes: their faults, their replicas, and figures that outlast their restarts."""

import contextlib
import re
import shutil
import subprocess
import time
from collections import Counter
from collections.abc import Callable
from pathlib import Path

import grpc
import uvloop

from proto import control_pb2, control_pb2_grpc
from tests.bench.frame import cpu_seconds
from tests.bench.overload.bystander import samples
from tests.bench.sizes.meters import Meters, space_bytes
from tests.bench.sizes.scratch_cluster import FREE_GB_MIN
from tests.cluster.harness import LocalCluster, data_directory, http_get, is_alive, wait_until

POLL_S = 0.25
DISK_POLL_S = 3.0
ANSWER_S = 60
SENT, RECEIVED, COPIES = "snapshot_sent_bytes", "snapshot_received_bytes", "snapshots_received"
READ = "backfill_items"
_SOCKET = re.compile(r"^\d+\s+\d+\s+(\S+\s+\S+)\s.*?pid=(\d+),.*?bytes_received:(\d+)", re.M)


class Unfinished(Exception):
    """Some work has reached the limit of time or of disk space."""


class Nodes:
    """The storage nodes of one cluster.

    Attributes:
        label: Which code they run.
        victim: The node that misses writes or loses its disk.
        disk_bytes: The most that the cluster was seen to take.
    """

    def __init__(self, label: str, cluster: LocalCluster, work_s: float, disk_gb: float) -> None:
        self.label, self.cluster = label, cluster
        self._processes = {each["name"]: each for each in cluster.processes("storagenode")}
        self.names = list(self._processes)
        self.victim = self.names[-1]
        self.disk_bytes = 0
        self._work_s, self._disk_gb = work_s, disk_gb
        self._pids = {name: cluster.pid(name) for name in self.names}  # of those that run
        self._earlier = {name: Counter[str]() for name in self.names}  # of ended processes
        self._memory: dict[str, list[int]] = {}
        self._sockets: dict[str, int] = {}
        self._disk_seen_at = 0.0
        assert cluster.status()["encryption"]["is_on"], "the cluster is not encrypted"

    # Faults

    def kill(self, name: str) -> None:
        """End a node with SIGKILL, and wait until it is gone."""
        self._earlier[name] = self.counters(name)
        del self._pids[name]
        self.cluster.kill(name)

    def wipe(self, name: str) -> None:
        """Kill a node and remove its data."""
        self.kill(name)
        shutil.rmtree(data_directory(self.cluster, name))

    def start(self, name: str) -> None:
        """Start a node again, and wait until it answers."""
        self.cluster.restart(name)
        self._pids[name] = self.cluster.pid(name)
        url = self._processes[name]["metrics"]
        self.until(lambda: COPIES in http_get(url)[1], f"the start of {name}", 0.03)

    def hand_over(self, name: str) -> None:
        """Ask a node to give up all that it leads."""
        with grpc.insecure_channel(self._processes[name]["grpc"]) as channel:
            request = control_pb2.TransferLeadershipRequest(all=True)
            control_pb2_grpc.StorageControlStub(channel).TransferLeadership(request, ANSWER_S)

    # Replicas

    def replicas(self, name: str) -> dict[int, control_pb2.ReplicaStatus]:
        """Return a node's replicas by their groups, or none while it does not answer."""
        with (
            contextlib.suppress(grpc.RpcError),
            grpc.insecure_channel(self._processes[name]["grpc"]) as channel,
        ):
            stub = control_pb2_grpc.StorageControlStub(channel)
            status = stub.NodeStatus(control_pb2.NodeStatusRequest(), ANSWER_S)
            return {each.partition.group: each for each in status.replicas}
        return {}

    def leader(self, group: int) -> str | None:
        """Return the node that leads a partition."""
        replicas = ((name, self.replicas(name).get(group)) for name in self.names)
        return next((name for name, each in replicas if each and each.role == "leader"), None)

    def behind(self) -> set[int]:
        """Return the groups that lack three voters which have what their leader had a moment ago."""
        seen = [item for name in self.names for item in self.replicas(name).items()]
        assert seen, "no node answers"
        led = {group: each for group, each in seen if each.role == "leader"}
        time.sleep(POLL_S)
        level = Counter(
            group
            for name in self.names
            for group, each in self.replicas(name).items()
            if group in led
            and len(led[group].members) == len(self.names)
            and each.replica_id in {member.replica_id for member in led[group].members}
            and each.role in ("leader", "follower")
            and each.applied_index >= led[group].applied_index
        )
        return {group for group, _ in seen if level[group] < len(self.names)}

    def heal(self) -> None:
        """Wait until no replica is behind."""
        self.until(lambda: not self.behind(), "healing")

    def rest(self) -> None:
        """Wait until the engines have ended their merges."""
        if not uvloop.run(Meters.of(self.cluster).rest(self._work_s)):
            raise Unfinished("the nodes do not come to rest")

    def until(self, condition: Callable[[], object], what: str, every_s: float = POLL_S) -> None:
        """Poll a condition, and watch the nodes' memory and disk meanwhile.

        Raises:
            Unfinished: A limit was reached first.
        """
        deadline = time.monotonic() + self._work_s

        def holds() -> object:
            self._watch()
            if time.monotonic() > deadline:
                raise Unfinished(f"{what} took more than --work-seconds")
            return condition()

        wait_until(holds, float("inf"), what, every_s)

    # Figures

    def _watch(self) -> None:
        for name, pid in self._pids.items():
            assert is_alive(pid), f"{name} has ended by itself"
            status = Path(f"/proc/{pid}/status").read_text()
            size = int(status.partition("RssAnon:")[2].split()[0]) * 1024
            self._memory.setdefault(name, []).append(size)
        if time.monotonic() > self._disk_seen_at + DISK_POLL_S:
            self._disk_seen_at, directory = time.monotonic(), self.cluster.data_dir
            self.disk_bytes = max(self.disk_bytes, space_bytes(directory))
            if self.disk_bytes > self._disk_gb * 1e9:
                raise Unfinished("the cluster takes more than --disk-gb")
            if shutil.disk_usage(directory).free < FREE_GB_MIN * 1e9:
                raise Unfinished("the disk is nearly full")

    def take_memory(self) -> str:
        """Return each node's peak memory since the last call."""
        seen, self._memory = self._memory, {}
        peaks = (f"{max(seen[name]) / 1e6:.0f}" if name in seen else "-" for name in self.names)
        return f"peak memory {' / '.join(peaks)} MB"

    def counters(self, name: str) -> Counter[str]:
        """Return the counters of a running node, with those of its earlier processes."""
        page = http_get(self._processes[name]["metrics"], ANSWER_S)[1]
        found = Counter(self._earlier[name])
        for metric in (SENT, RECEIVED, COPIES, READ):
            values = samples(page, f"quorate_storagenode_{metric}_total")
            assert values, f"{name} did not report {metric}"
            found[metric] += round(sum(values))
        return found

    def totals(self) -> Counter[str]:
        """Return the sums of all nodes' counters."""
        return sum(map(self.counters, self.names), Counter())

    def cpu_s(self) -> float:
        """Return the CPU that the running nodes have used."""
        return cpu_seconds(list(self._pids.values()))

    def arrived_bytes(self) -> int:
        """Return what the victim's sockets have received, as Linux counts it. Poll it, since they may close."""
        command = ["ss", "--no-header", "--oneline", "-tinp", "state", "established"]
        for ends, pid, size in _SOCKET.findall(subprocess.check_output(command, text=True)):
            if int(pid) == self._pids[self.victim]:
                self._sockets[" ".join(ends.split())] = int(size)
        return sum(self._sockets.values())

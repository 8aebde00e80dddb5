"""What is measured: our cluster, its controls, and the peers that are installed."""

import base64
import json
import os
import shutil
import signal
import socket
import ssl
import subprocess
import sys
import time
import urllib.request
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from itertools import islice
from pathlib import Path

import grpc

from proto import control_pb2, control_pb2_grpc
from tests.bench.baselines.etcd import calls
from tests.bench.baselines.etcd.connection import Connection
from tests.bench.frame import create
from tests.cluster.harness import LocalCluster, wait_until
from tests.cluster.workload import Answer, WireClient
from tests.support.ports import free_ports

ROOT = Path(__file__).resolve().parents[2]
TRANSACTIONS = frozenset(
    {"transact_2_together", "transact_2", "transact_10", "transact_get_2", "transact_get_10"}
)
HOT_TRANSACTIONS = frozenset({"transact_hot_together", "transact_hot"})
# Else a table's partitions would be split in the middle of a round.
UNDIVIDED = ("--split-read-units", "0", "--split-write-units", "0", "--split-bytes", "0")
TRANSACTED_TABLES = 10
TRANSACTED_KEYS = 1000
"""In each of those tables; both as load.lua has them."""
FILLED_AT_ONCE = 1000
SHARING_S_MAX = 120


def _put_all(endpoint: str, table: str, items: Iterable[dict[str, object]]) -> None:
    """Write them in batches, one after the other."""
    client = WireClient(endpoint, timeout_s=60)
    left = iter(items)
    while puts := [{"PutRequest": {"Item": item}} for item in islice(left, 25)]:
        waiting = {table: puts}
        while waiting:
            waiting = client.call("BatchWriteItem", RequestItems=waiting)["UnprocessedItems"]
    client.close()


def free_port() -> int:
    """A port that was free a moment ago."""
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return int(probe.getsockname()[1])


class System:
    """Something with an endpoint and its processes."""

    name = "?"
    operations = frozenset(
        {
            "get_strong",
            "get_eventual",
            "put",
            "update",
            "query",
            "batch_write",
            "batch_get",
            "ycsb_a",
        }
    )

    def start(self, directory: Path) -> None:
        """Bring it up with empty data under `directory`."""
        raise NotImplementedError

    def stop(self) -> None:
        """End it and everything it started."""
        raise NotImplementedError

    @property
    def endpoint(self) -> str:
        """URL for the load."""
        raise NotImplementedError

    def pids(self) -> list[int]:
        """All processes whose CPU time counts."""
        raise NotImplementedError

    def fill(self, keys: int, partitions: int = 1) -> None:
        """Create the tables and write every key once, and what Query reads. The first table begins with so many
        partitions, where a system has them.
        """
        client = WireClient(self.endpoint, timeout_s=60)
        create(client, "bench", units=(1000, 1000 * partitions) if partitions > 1 else None)
        create(client, "bench_query", key=("pk", "sk"))
        pad = {"S": "x" * 40}

        def fill(first: int) -> None:
            some = range(first, min(first + FILLED_AT_ONCE, keys))
            items = (
                {"pk": {"S": f"k{n:06}"}, "f0": pad, "f1": pad, "t": {"S": "fill"}} for n in some
            )
            _put_all(self.endpoint, "bench", items)

        with ThreadPoolExecutor(8) as threads:
            list(threads.map(fill, range(0, keys, FILLED_AT_ONCE)))
        collections = ((p, s) for p in range(100) for s in range(20))
        _put_all(
            self.endpoint,
            "bench_query",
            (
                {"pk": {"S": f"q{p:04}"}, "sk": {"S": f"{s:04}"}, "f0": pad, "f1": pad}
                for p, s in collections
            ),
        )
        client.close()

    def create(self, table: str, partitions: int) -> None:
        """Create an empty table that begins with so many partitions; with 0, as many as the system chooses."""
        with closing(WireClient(self.endpoint, timeout_s=60)) as client:
            create(client, table, partitions)

    def put_keys(self, table: str, keys: list[str]) -> None:
        """Write an item of about 120 bytes under each key."""
        pad = {"S": "x" * 40}
        _put_all(self.endpoint, table, ({"pk": {"S": key}, "f0": pad, "f1": pad} for key in keys))

    def fill_transacted(self) -> None:
        """Create and fill the tables of transactions, of one partition each."""
        for number in range(TRANSACTED_TABLES):
            self.create(f"bench{number}", 0)
            self.put_keys(f"bench{number}", [f"k{number}-{n:06}" for n in range(TRANSACTED_KEYS)])

    def read_back(self, token: str, keys: int, table: str, prefix: str) -> int:
        """How many keys carry this run's token: proof that the writes were done."""
        client = WireClient(self.endpoint, timeout_s=60)
        found = 0
        for n in range(keys):
            key = {"pk": {"S": f"{prefix}{n:06}"}}
            item = client.call("GetItem", TableName=table, Key=key, ConsistentRead=True)["Item"]
            found += item.get("t") == {"S": token}
        client.close()
        return found


class Quorate(System):
    """Our cluster: three replicas in three zones."""

    operations = System.operations | TRANSACTIONS | HOT_TRANSACTIONS

    def __init__(self, name: str, *flags: str, source: Path = ROOT) -> None:
        self.name = name
        self._flags = flags
        self._source = source
        self._cluster: LocalCluster | None = None

    def start(self, directory: Path) -> None:
        """`quorate up`."""
        self._cluster = LocalCluster(directory / self.name, *self._flags, source=self._source)
        self._cluster.start()

    def stop(self) -> None:
        """As a user would."""
        if self._cluster is not None:
            self._cluster.stop()

    @property
    def cluster(self) -> LocalCluster:
        """The running cluster."""
        assert self._cluster is not None
        return self._cluster

    @property
    def endpoint(self) -> str:
        """The router."""
        return self.cluster.http

    def pids(self) -> list[int]:
        """Supervisor and every process."""
        return [self.cluster.up_process.pid, *(p["pid"] for p in self.cluster.processes())]

    def fill_transacted(self) -> None:
        """See `System`."""
        super().fill_transacted()
        # The first transaction with a token creates a table, which no measurement should pay for.
        client = WireClient(self.endpoint, timeout_s=60)
        nothing = {"Delete": {"TableName": "bench0", "Key": {"pk": {"S": "none"}}}}
        client.call("TransactWriteItems", TransactItems=[nothing], ClientRequestToken="first")
        client.close()

    def replicas(self) -> list[control_pb2.ReplicaStatus]:
        """What the storage nodes say of the replicas of all tables. The catalog's are left out."""
        found: list[control_pb2.ReplicaStatus] = []
        for process in self.cluster.processes("storagenode"):
            with grpc.insecure_channel(process["grpc"]) as channel:
                stub = control_pb2_grpc.StorageControlStub(channel)
                found += stub.NodeStatus(control_pb2.NodeStatusRequest(), timeout=30).replicas
        return [replica for replica in found if replica.partition.group]

    def wait_until_shared(self) -> None:
        """Return when all partitions of tables are in shared groups, or there is only one: that stays alone.

        Raises:
            AssertionError: That took more than `SHARING_S_MAX`. A release without such groups never gets there.
        """

        def is_shared() -> bool:
            replicas = self.replicas()
            is_single = len({replica.partition.group for replica in replicas}) == 1
            return is_single or all(replica.shared_group for replica in replicas)

        wait_until(is_shared, SHARING_S_MAX, "all partitions in shared groups", 0.5)

    def grouping(self) -> str:
        """Which Raft groups the partitions of tables are in, as text."""
        homes = {replica.partition.group: replica.shared_group for replica in self.replicas()}
        shared = [home for home in homes.values() if home]
        return (
            f"partitions: {len(homes)}, in groups of their own: {len(homes) - len(shared)},"
            f" shared groups: {len(set(shared))}"
        )


class Spawned(System):
    """A peer of plain processes."""

    def __init__(self) -> None:
        self._processes: list[subprocess.Popen[bytes]] = []
        self._endpoint = ""

    def _spawn(self, *argv: str) -> None:
        self._processes.append(
            subprocess.Popen(argv, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, cwd=ROOT)
        )

    def _serve(self, baseline: str, port: int, *arguments: object) -> None:
        """Start a module of `baselines`, wait until it listens, and make it the endpoint."""
        module = f"tests.bench.baselines.{baseline}"
        self._spawn(sys.executable, "-m", module, *map(str, (port, *arguments)))
        self._endpoint = f"http://127.0.0.1:{port}"

        def listens() -> bool:
            with socket.socket() as probe:
                return not probe.connect_ex(("127.0.0.1", port))

        wait_until(listens, 30, f"{self.name} listening", 0.1)

    def stop(self) -> None:
        """SIGTERM, then SIGKILL."""
        for process in self._processes:
            process.send_signal(signal.SIGTERM)
        for process in self._processes:
            try:
                process.wait(5)
            except subprocess.TimeoutExpired:
                process.kill()
                process.wait()

    @property
    def endpoint(self) -> str:
        """URL for the load."""
        return self._endpoint

    def pids(self) -> list[int]:
        """All its processes."""
        return [p.pid for p in self._processes]


class Dynalite(Spawned):
    """One process without replication or fsync, in memory."""

    name = "dynalite-memory"

    def start(self, directory: Path) -> None:
        """Start it and wait until it answers."""
        tool = find_dynalite()
        assert tool is not None
        port = free_port()
        self._spawn(tool, "--port", str(port), "--createTableMs", "0", "--deleteTableMs", "0")
        self._endpoint = f"http://127.0.0.1:{port}"
        for _ in range(100):
            try:
                WireClient(self._endpoint).call("ListTables")
                return
            except Answer:
                return
            except OSError:
                time.sleep(0.1)
        raise RuntimeError("dynalite does not answer")


class Etcd(Spawned):
    """Three nodes with fsync; the load goes to the leader's gRPC. Its JSON gateway serves only for checks."""

    name = "etcd-grpc"
    operations = frozenset({"get_strong", "get_eventual", "put", "query", "ycsb_a"}) | (
        # Its keyspace has no partitions.
        TRANSACTIONS - {"transact_2_together"}
    )

    def __init__(self, *flags: str, tls: ssl.SSLContext | None = None) -> None:
        """Create. With `tls`, a client's context, all URLs are https, and `flags` must name the certificates."""
        super().__init__()
        self._flags, self._tls = flags, tls
        self.urls: list[str] = []  # in the order of `pids`

    def start(self, directory: Path) -> None:
        """Start three members and find their leader."""
        urls = [f"{'https' if self._tls else 'http'}://127.0.0.1:{port}" for port in free_ports(6)]
        self.urls, peers = urls[:3], urls[3:]
        initial = ",".join(f"n{i}={peer}" for i, peer in enumerate(peers))
        for i, (peer, url) in enumerate(zip(peers, self.urls, strict=True)):
            self._spawn(
                "etcd", "--name", f"n{i}", "--data-dir", str(directory / f"etcd{i}"),
                "--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer,
                "--listen-client-urls", url, "--advertise-client-urls", url,
                "--initial-cluster", initial, "--initial-cluster-state", "new",
                "--logger", "zap", "--log-level", "error", *self._flags,
            )  # fmt: skip
        for _ in range(100):
            for url in self.urls:
                try:
                    status = self.post(url, "/v3/maintenance/status", b"{}")
                except OSError:
                    continue
                if status.get("leader") and status["leader"] == status["header"]["member_id"]:
                    self._endpoint = url
                    print(f"{self.name} is etcd {status['version']}, asked over gRPC")
                    return
            time.sleep(0.1)
        raise RuntimeError("etcd has no leader")

    def post(self, url: str, path: str, body: bytes) -> dict:  # type: ignore[type-arg]
        """Call a member's JSON gateway."""
        with urllib.request.urlopen(url + path, data=body, timeout=5, context=self._tls) as answer:
            return json.loads(answer.read())  # type: ignore[no-any-return]

    def fill(self, keys: int, partitions: int = 1) -> None:
        """The same keys and values, as far as a flat keyspace has them."""
        self.put_keys("bench", [f"k{n:06}" for n in range(keys)])
        self.put_keys("bench_query", [f"q{p:04}/{s:04}" for p in range(100) for s in range(20)])

    def create(self, table: str, partitions: int) -> None:
        """Do nothing: etcd has one keyspace."""

    def put_keys(self, table: str, keys: list[str]) -> None:
        """Write a value of 80 bytes under each key."""
        with closing(Connection(self._endpoint)) as connection:
            connection.run((calls.put(key, "x" * 80) for key in keys), 64)

    def read_back(self, token: str, keys: int, table: str, prefix: str) -> int:
        """How many keys end in this run's token."""
        found = 0
        for n in range(keys):
            key = base64.b64encode(f"{prefix}{n:06}".encode()).decode()
            answer = self.post(self._endpoint, "/v3/kv/range", json.dumps({"key": key}).encode())
            found += base64.b64decode(answer["kvs"][0]["value"]).decode().endswith(token)
        return found


class FixedReply(Spawned):
    """Control: our HTTP server with a constant answer; what HTTP alone costs here today."""

    name = "fixed-reply"
    operations = frozenset({"get_strong"})

    def start(self, directory: Path) -> None:
        """One process."""
        self._serve("fixed_reply", free_port())

    def fill(self, keys: int, partitions: int = 1) -> None:
        """Nothing to fill."""


def find_dynalite() -> str | None:
    """Path of the program: $DYNALITE, or on the PATH."""
    return os.environ.get("DYNALITE") or shutil.which("dynalite")


def available(before: Path | None) -> list[System]:
    """Everything that can run on this machine, our cluster first; `before` is another checkout of it."""
    systems: list[System] = [
        Quorate("quorate", *UNDIVIDED),
        Quorate("quorate-no-fsync", "--no-fsync", *UNDIVIDED),
        FixedReply(),
    ]
    if before is not None:
        systems.insert(1, Quorate("before", *UNDIVIDED, source=before))
    if find_dynalite() is not None:
        systems.append(Dynalite())
    if shutil.which("etcd") is not None:
        systems.append(Etcd())
    return systems

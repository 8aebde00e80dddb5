"""A cluster of any size in one process, for real routers and admins to work on.

The catalog is a real replica on the engine in memory. All other replicas are modelled: their nodes answer
`NodeStatus` from prepared messages, and take no orders. Time jumps ahead whenever everything waits.
"""

import asyncio
import random
import selectors
import time
from collections import Counter, defaultdict
from collections.abc import Callable, Coroutine, Iterator, Sequence
from contextlib import contextmanager
from itertools import pairwise
from types import SimpleNamespace
from typing import Any, TypeVar

import grpc
from prometheus_client import CollectorRegistry

from admin import composition as admins
from catalog.row_kinds import Row
from catalog.rows import (
    CATALOG_GROUP,
    FIRST_USER_TABLE_ID,
    NEXT_GROUP_ID,
    NodeRow,
    PartitionRow,
    ReplicaRow,
    SettingRow,
)
from catalog.stored_rows import row_item, row_key
from catalog.tables.table_descriptions import TableDescription
from datamodel.items.items import encode_item, item_size
from datamodel.items.key_encoding import KeySchema, partition_bounds
from proto import control_pb2
from proto.wire.messages import (
    PROTOCOL_VERSION,
    PUT,
    Action,
    Catalog,
    Discover,
    Hello,
    Stats,
    StatsReply,
    Write,
    Written,
    WrongPartition,
)
from proto.wire.places import ReplicaAddress
from router import composition as routers
from runtime.process.platform import Platform
from runtime.process.tls.grpc_ports import GrpcPort
from storagenode.engines.paged_engine import PagedEngine
from storagenode.serving.requests import REPLICA_REQUESTS
from tests.support.partition import FakeLink, Partitions, fresh_state

CLUSTER_ID = "modelled"
ZONES = 3
TABLE_PARTITIONS = 40
LARGEST = "largest"
"""The name of the table that has a fifth of all partitions."""
ROWS_PER_WRITE = 90
SETS_PER_NODE = 4
EPOCH_S = 1_800_000_000.0
PROCESS, THREAD, CATALOG, MODEL = "process", "thread", "catalog", "model"

Result = TypeVar("Result")


class Loop(asyncio.SelectorEventLoop):
    """An event loop that never sleeps, and books the CPU time that is spent on it.

    Attributes:
        account: Who works now: the measured process's loop, a thread of it, the catalog's leader, or the model.
        spent_s: By account.
        turns: How many there were.
        longest_turn_s: The most that the measured process has spent in one turn.
    """

    def __init__(self) -> None:
        loop = self

        class Selector(selectors.DefaultSelector):
            def select(self, timeout: float | None = None) -> list[Any]:
                assert timeout is not None, "everything waits for ever"
                loop._time += timeout
                return []

        self._time = 0.0
        super().__init__(Selector())
        self._clock_resolution = 1e-6
        self.spent_s: Counter[str] = Counter()
        self.turns = 0
        self.longest_turn_s = 0.0
        self.account, self._since = PROCESS, time.thread_time()

    def time(self) -> float:
        return self._time

    def book(self) -> None:
        """Bring `spent_s` up to date."""
        now = time.thread_time()
        self.spent_s[self.account] += now - self._since
        self._since = now

    @contextmanager
    def on_account(self, account: str) -> Iterator[None]:
        """Book what the block spends on this account."""
        self.book()
        outer, self.account = self.account, account
        try:
            yield
        finally:
            self.book()
            self.account = outer

    def _run_once(self) -> None:
        before = self.spent_s[PROCESS]
        self.turns += 1
        super()._run_once()
        self.book()
        self.longest_turn_s = max(self.longest_turn_s, self.spent_s[PROCESS] - before)

    def run_in_executor(self, executor: Any, func: Callable[..., Any], *args: Any) -> Any:
        future = self.create_future()
        with self.on_account(THREAD):
            try:
                future.set_result(func(*args))
            except Exception as error:  # noqa: BLE001 - as an executor does
                future.set_exception(error)
        return future


def run(main: Coroutine[Any, Any, Result]) -> Result:
    """Run a coroutine on a new `Loop`."""
    with asyncio.Runner(loop_factory=Loop) as runner:
        return runner.run(main)


def table_row(name: str, table_id: int) -> TableDescription:
    """An active table on demand."""
    return TableDescription(
        name=name,
        table_id=table_id,
        uuid=f"{table_id:032x}",
        status="ACTIVE",
        key_schema=KeySchema("pk", "S"),
        attribute_definitions=(("pk", "S"),),
        billing_mode="PAY_PER_REQUEST",
        created_ms=1,
        warm_read_units=12_000,
        warm_write_units=4_000,
    )


def node_rows(count: int) -> list[NodeRow]:
    """Storage nodes in three zones, with names and addresses as long as real ones."""
    rows = []
    for number in range(count):
        az = f"az{number % ZONES + 1}"
        name = f"storage-{az}-{number // ZONES}"
        host = f"{name}.quorate.invalid"
        rows.append(NodeRow(f"{name}.{number:016x}", name, az, f"{host}:1", f"{host}:2", "", 1))
    return rows


def table_rows(
    nodes: Sequence[NodeRow], partitions: int
) -> tuple[list[TableDescription], list[PartitionRow]]:
    """Tables with so many partitions in all, spread evenly. Each node is in a few sets of three."""
    width = len(nodes) // ZONES
    sets = [
        tuple(
            ReplicaRow(zone + 1, nodes[(first + zone * shift) % width * ZONES + zone].node_id)
            for zone in range(ZONES)
        )
        for shift in range(SETS_PER_NODE)
        for first in range(width)
    ]
    tables: list[TableDescription] = []
    rows: list[PartitionRow] = []
    while left := partitions - len(rows):
        count = min(left, TABLE_PARTITIONS if tables else max(partitions // 5, 1))
        table_id = FIRST_USER_TABLE_ID + len(tables)
        tables.append(table_row(f"table-{table_id}" if tables else LARGEST, table_id))
        ranges = list(pairwise(partition_bounds(table_id, count)))
        random.Random(table_id).shuffle(ranges)  # splits number their children in no order of keys
        for start, end in ranges:
            group = len(rows) + 1
            rows.append(PartitionRow(group, table_id, start, end, 1, sets[group % len(sets)]))
    return tables, rows


class ModelledCluster:
    """The storage nodes of a cluster. Create it in a coroutine on a `Loop`.

    Attributes:
        is_busy: Whether every replica has new figures in each report, or none has.
        down: Ids of the nodes that answer no call.
        answers: How often each node has reported its status, by node id.
        messages: How many messages of each type the nodes have received over links.
    """

    def __init__(self, nodes: int, partitions: int) -> None:
        loop = asyncio.get_running_loop()
        assert isinstance(loop, Loop)
        self.loop = loop
        self.is_busy = False
        self.down: set[str] = set()
        self.messages: Counter[type] = Counter()
        self.nodes = node_rows(nodes)
        self.tables, self.partitions = table_rows(self.nodes, partitions)
        self.catalog_nodes = self.nodes[:ZONES]
        self._by_id = {node.node_id: node for node in self.nodes}
        self._by_address = {at: node for node in self.nodes for at in (node.address, node.grpc)}
        self._random = random.Random(1)
        self.answers: Counter[str] = Counter()
        self._held: defaultdict[str, dict[int, bytes]] = defaultdict(dict)
        self._host = Partitions(engine=PagedEngine())
        self._host.lead(CATALOG_GROUP, fresh_state(b"", b"\xff", feed=True))
        counter = SettingRow(NEXT_GROUP_ID, {"value": partitions + 1})
        self.put(counter, *self.nodes, *self.tables, *self.partitions)
        members = tuple(ReplicaRow(n, node.node_id) for n, node in enumerate(self.catalog_nodes, 1))
        for row in (PartitionRow(CATALOG_GROUP, 0, b"", b"\xff", 1, members), *self.partitions):
            self._hold(row)

    def put(self, *rows: Row) -> None:
        """Write rows into the catalog, as another process would."""
        with self.loop.on_account(MODEL):
            for first in range(0, len(rows), ROWS_PER_WRITE):
                items = {row_key(r): row_item(r) for r in rows[first : first + ROWS_PER_WRITE]}
                actions = [Action(PUT, k, encode_item(i), item_size(i)) for k, i in items.items()]
                (answer,) = self._host.answers(Write(0, CATALOG_GROUP, b"", actions))
                assert isinstance(answer, Written), answer

    # --- the real processes ---

    def router(self) -> routers.Router:
        """A router, not started."""
        return routers.Router(
            routers.Options(az="az1", slow_request_ms=0, **self._options()), self._platform()
        )

    def admin(self) -> admins.Admin:
        """An admin, not started."""
        return admins.Admin(admins.Options(grpc_listen=":0", **self._options()), self._platform())

    def _options(self) -> dict[str, Any]:
        seeds = [node.address for node in self.nodes[:ZONES]]
        return {"name": "one", "catalog": seeds, "region": "us-east-1", "account_id": "0" * 12}

    def _platform(self) -> Platform:
        return Platform(
            now=self.loop.time,
            wall_clock=lambda: EPOCH_S + self.loop.time(),
            has_shared_clock=True,
            random_bytes=self._random.randbytes,
            network=SimpleNamespace(dial=lambda _: lambda *to: _Link(self, *to)),
            grpc_server=lambda *_, **__: _NoServer(),
            open_channel=lambda address, **_: _Channel(self, self._by_address[address]),
            bind_grpc=lambda server, _: GrpcPort(server, 1),
            registry=CollectorRegistry(),
        )

    # --- links ---

    def node_at(self, address: str) -> NodeRow:
        """The node that listens there."""
        return self._by_address[address]

    def receive(self, link: "_Link", message: Any) -> None:
        """Answer a message that has come over a link."""
        self.messages[type(message)] += 1
        if isinstance(message, Discover):
            members = [
                ReplicaAddress(number, node.node_id, node.address, node.az)
                for number, node in enumerate(self.catalog_nodes, 1)
            ]
            position = self.nodes.index(self.catalog_nodes[0])  # grows when the catalog moves on
            link.reply(Catalog(message.id, CLUSTER_ID, members, members[0].node_id, position))
        elif message.group == CATALOG_GROUP:
            with self.loop.on_account(CATALOG):
                REPLICA_REQUESTS[type(message)](
                    self._host.replicas[CATALOG_GROUP], link.back, message
                )
                self._host.environment.advance(
                    max(1000 + self.loop.time() - self._host.environment.time, 0)
                )
                self._host._commit()
        elif isinstance(message, Stats):
            link.reply(StatsReply(message.id, 1_000_000, 5 << 30))
        else:
            link.reply(WrongPartition(message.id, message.group))

    # --- gRPC ---

    def _hold(self, row: PartitionRow) -> None:
        nodes = [self._by_id[replica.node_id] for replica in row.replicas]
        leader = nodes[row.group // len(self.nodes) % ZONES]
        status = control_pb2.ReplicaStatus(
            partition={
                "group": row.group,
                "table_id": row.table_id,
                "start": row.start,
                "end": row.end,
                "epoch": row.epoch,
                "replicas": [
                    {"replica_id": n, "node_id": r.node_id, "address": r.address, "az": r.az}
                    for n, r in enumerate(nodes, 1)
                ],
            },
            members=[{"replica_id": n, "node_id": r.node_id} for n, r in enumerate(nodes, 1)],
            term=1 << 32 | 3,
            leader_node_id=leader.node_id,
            item_count=1_000_000,
            size_bytes=5 << 30,
            shared_group=row.group and 1 << 40 | hash(tuple(map(self.nodes.index, nodes))) % 2**24,
            first_index=10_000_000 - 500,
            **dict.fromkeys(("commit_index", "applied_index", "last_index"), 10_000_000),
        )
        for number, node in enumerate(nodes, 1):
            status.replica_id, status.role = number, "leader" if node is leader else "follower"
            status.match_index.clear()
            if node is leader:
                status.match_index.update(dict.fromkeys({1, 2, 3} - {number}, status.last_index))
            self._held[node.node_id][row.group] = status.SerializeToString()

    def status(self, node: NodeRow, request: control_pb2.NodeStatusRequest) -> bytes:
        """A node's encoded answer to `NodeStatus`."""
        if node.node_id in self.down:
            nothing = grpc.aio.Metadata()
            raise grpc.aio.AioRpcError(grpc.StatusCode.UNAVAILABLE, nothing, nothing, "down")
        self.answers[node.node_id] += 1
        number, held = self.answers[node.node_id], self._held[node.node_id]
        head = control_pb2.NodeStatusResponse(
            node_id=node.node_id, name=node.name, az=node.az, busy=0.6, leading=len(held) // 3
        )
        if request.groups:
            told = [held[group] for group in request.groups if group in held]
        else:
            head.upto.life, head.upto.number = b"life", number
            head.is_partial = request.since.life == b"life"
            told = [] if head.is_partial and not self.is_busy else list(held.values())
        rates = control_pb2.ReplicaStatus(read_units_s=10 + number / 100, write_units_s=5)
        figures = rates.SerializeToString() if self.is_busy else b""
        return head.SerializeToString() + b"".join(_replica_field(each + figures) for each in told)


def _replica_field(status: bytes) -> bytes:
    """A status of 128 to 16,383 bytes as a member of `NodeStatusResponse.replicas`."""
    return bytes((5 << 3 | 2, len(status) & 127 | 128, len(status) >> 7)) + status


class _Link(FakeLink):
    """A client's link to a node, and its dialler. `back` is the node's end."""

    failures = 0

    def __init__(self, cluster: ModelledCluster, address: str, handler: Any) -> None:
        super().__init__()
        node = cluster.node_at(address)
        self.peer = Hello(PROTOCOL_VERSION, CLUSTER_ID, "storagenode", node.node_id, "", node.az)
        self._cluster, self._handler = cluster, handler
        self.back = FakeLink()
        self.back.send = self.reply

    def start(self) -> None:
        self._cluster.loop.call_soon(self._handler.on_up, self)

    def hurry(self) -> None:
        """It is up already."""

    def stop(self) -> None:
        self.is_up = False

    def send(self, message: Any) -> None:
        self._cluster.loop.call_soon(self._cluster.receive, self, message)

    def reply(self, message: Any) -> None:
        self._cluster.loop.call_soon(self._handler.on_messages, self, [message])


class _Channel:
    """A gRPC channel to a node."""

    def __init__(self, cluster: ModelledCluster, node: NodeRow) -> None:
        self._cluster, self._node = cluster, node

    def unary_unary(self, method: str, *, response_deserializer: Any, **_: Any) -> Any:
        async def call(request: Any, **_: Any) -> Any:
            assert method.endswith("/NodeStatus"), f"modelled nodes take no orders: {method}"
            await asyncio.sleep(0.001)
            with self._cluster.loop.on_account(MODEL):
                answer = self._cluster.status(self._node, request)
            return response_deserializer(answer)

        return call

    unary_stream = unary_unary

    async def close(self) -> None:
        """Nothing is open."""


class _NoServer:
    """A gRPC server that nobody calls."""

    def __getattr__(self, name: str) -> Callable[..., Any]:
        return lambda *_, **__: asyncio.sleep(0) if name in ("start", "stop") else None

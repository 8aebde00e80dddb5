"""A raft host without raft, and a node on it."""

import asyncio

from catalog.cluster_version import NEWEST
from proto.wire.messages import Hello
from raft.group import BLANK_INDEX
from storagenode.data_directory import Peer
from storagenode.network.given_up import GivenUpDisks
from storagenode.network.peers import Peers
from storagenode.network.version_gate import VersionGate
from storagenode.node import Node
from storagenode.replicas.apply_round import ApplyRound
from tests.support.memory_engine import MemoryEngine
from tests.support.partition import FakeEnvironment, FakeGroup

OWN = Hello(1, "cluster", "storagenode", "node-1", "n1", "az1", "127.0.0.1:1", "127.0.0.1:11")


class FakeDialer:
    def __init__(self, address, handler):
        self.address, self.handler = address, handler
        self.started = self.stopped = self.hurried = False

    def hurry(self):
        self.hurried = True

    def start(self):
        self.started = True

    def stop(self):
        self.stopped = True


class FakeHost:
    """Groups are `FakeGroup`s; durability comes when the test says so."""

    def __init__(self, recovered=()):
        self.recovered = list(recovered)
        self.opened = {}
        self.created = {}
        self.joined = {}
        self.removed = []
        self.received = []
        self.waiting = []
        self.round = None

    def recover(self):
        return self.recovered

    def open_group(self, group_id, machine, on_writable, committed=None):
        group = self.opened[group_id] = FakeGroup(machine, self.round)
        return group

    def create_group(
        self, group_id, replica_id, configuration, machine, on_writable, state, campaign=False
    ):
        group = self.created[group_id] = FakeGroup(machine, self.round)
        return group

    def join_group(self, group_id, replica_id, machine, on_writable, state):
        group = self.joined[group_id] = FakeGroup(machine, self.round)
        group.index = BLANK_INDEX
        return group

    def remove_group(self, group_id):
        self.removed.append(group_id)

    def receive(self, node, payload):
        self.received.append((node, payload))

    def when_durable(self, function):
        self.waiting.append(function)

    def make_durable(self):
        waiting, self.waiting = self.waiting, []
        for function in waiting:
            function()

    async def complete(self, work):
        """Run a coroutine to its end, with a log that is durable as soon as it waits for that."""
        task = asyncio.ensure_future(work)
        while not task.done():
            await asyncio.sleep(0)
            self.make_durable()
        return task.result()


async def at_once():
    """Stands for a log that is durable already."""


def admitting_all():
    """Return what makes `Peers` ignore no disk and refuse no process."""
    return GivenUpDisks("node-1", MemoryEngine(), None, None), VersionGate(NEWEST, None, float)


def make_peers(known=(), dialers=None):
    made = {} if dialers is None else dialers
    saved = []

    def dial(address, handler):
        made[address] = FakeDialer(address, handler)
        return made[address]

    peers = Peers("node-1", dial, known, lambda book: saved.append(list(book)), *admitting_all())
    peers.saved = saved
    return peers


def _raise(error):
    raise error


def make_node(
    engine,
    host,
    *,
    migrate=lambda living: None,
    peers=None,
    receiver=None,
    spawn=None,
    on_engine_failure=_raise,
):
    environment, spawn = FakeEnvironment(), spawn or (lambda work: None)
    apply_round = ApplyRound(engine, lambda error: None, lambda: 0.0)
    host.round = apply_round
    node = Node(
        lambda: OWN,
        environment,
        engine,
        apply_round,
        host,
        peers
        or make_peers([Peer(f"node-{n}", f"n{n}", f"az{n}", f"127.0.0.1:{n}") for n in (2, 3)]),
        lambda: 1_000_000,
        migrate,
        receiver,
        spawn,
        vector_bytes_max=1 << 30,
        on_engine_failure=on_engine_failure,
    )
    node.environment = environment
    node.round = apply_round
    return node

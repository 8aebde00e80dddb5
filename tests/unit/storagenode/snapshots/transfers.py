"""Snapshot transfers without sockets: a node that receives, senders by address, and links that can be cut."""

import asyncio
import dataclasses
import random
from functools import partial
from types import SimpleNamespace

import grpc
import msgspec

from proto import control_pb2
from raft.group import BLANK_INDEX, BLANK_TERM, GroupId, RecoveredGroup, ReplicaId, Role
from storagenode.data_directory import Peer
from storagenode.encryption.cipher import DiskCipher
from storagenode.encryption.engine import EncryptingEngine
from storagenode.engines.engine import APPLIED, COPYING, INSTALLING
from storagenode.migrations.steps import migrate_engine
from storagenode.replicas.log_entries import encode_state
from storagenode.serving.control_service import ControlService
from storagenode.snapshots.snapshot_receiving import SnapshotReceiver
from storagenode.snapshots.snapshot_sending import SnapshotSender
from tests.support.memory_engine import MemoryEngine
from tests.support.partition import MEMBERS, World, fresh_state, put
from tests.unit.storagenode.fake_host import FakeHost, make_node, make_peers

KEYS = "bcdefghijk"


def filled(keys=KEYS, store=None, cipher=None, **kwargs):
    """A leader with these items. Two whose keys begin alike have the same history up to there."""
    engine = EncryptingEngine(store or MemoryEngine(), cipher or DiskCipher())
    world = World(engine=engine, **kwargs).lead()
    for key in keys:
        world.written(put(key, text={"S": key * 150}))
    return world


def records(engine):
    return {
        key: value
        for key, value in engine.iterate(b"d", b"l")
        if key[:1] not in (APPLIED, INSTALLING, COPYING)
    }


def notes(engine):
    return dict(engine.iterate(INSTALLING, b"k"))


def failure(code, details):
    return grpc.aio.AioRpcError(code, grpc.aio.Metadata(), grpc.aio.Metadata(), details)


def sender_of(world, rate_bytes=0):
    engine = world.engine
    return SnapshotSender(
        engine.snapshot_to_send, world.round, world.environment, rate_bytes, engine.cipher
    )


async def stream(sender, replica, request, node_id="node-2"):
    """As `ControlService.FetchSnapshot`, but it raises the sender's own errors."""
    with sender.hold(replica, request) as held:
        async for chunk in sender.stream(held, request, node_id):
            yield chunk


def as_copy(capture):
    """What a replica that is copied from this one must capture."""
    return dataclasses.replace(capture, state=msgspec.structs.replace(capture.state, is_copy=True))


class Wire:
    """`open_channel` of a receiver.

    Attributes:
        requests: What was asked, of whom.
        cut_after: Chunks until the link breaks once, None for never.
        on_chunk: Called with each chunk on its way. If it returns a list, that arrives instead.
        items: How often an item's body has travelled.
    """

    def __init__(self):
        self.services = {}
        self.requests = []
        self.cut_after = None
        self.on_chunk = lambda chunk: None
        self.items = 0

    def __call__(self, address, options=()):
        return _Channel(self, address)

    async def abort(self, code, details):
        raise failure(code, details)

    async def stream(self, address, request):
        request = control_pb2.FetchSnapshotRequest.FromString(request.SerializeToString())
        self.requests.append((address, request))
        if address not in self.services:
            raise failure(grpc.StatusCode.UNAVAILABLE, "nobody there")
        async for chunk in self.services[address].FetchSnapshot(request, self):
            if self.cut_after == 0:
                self.cut_after = None
                raise failure(grpc.StatusCode.UNAVAILABLE, "cut")
            self.cut_after = self.cut_after and self.cut_after - 1
            self.items += chunk.SerializeToString().count(b'{"pk"')
            instead = self.on_chunk(chunk)
            for each in instead if isinstance(instead, list) else [chunk]:
                yield each


class _Channel:
    def __init__(self, wire, address):
        self._wire, self._address = wire, address

    async def __aenter__(self):
        return self

    async def __aexit__(self, *_):
        pass

    def unary_unary(self, path, **_):
        return None

    def unary_stream(self, path, **_):
        if not path.endswith("FetchSnapshot"):
            return None
        return lambda request, timeout: self._wire.stream(self._address, request)


class Transfers:
    """A node with a replica of group 7, which is blank or has the state of the world `stale`, and its senders.

    Attributes:
        checkpoint: The replica's index, term and state as its log durably has them.
    """

    def __init__(self, directory, source, stale=None):
        self.directory, self.source = directory, source
        self.wire = Wire()
        self.peers, self.senders, self.hopeless = {}, {}, []
        self._starts = 0
        self.engine = (stale or filled("")).engine
        if stale is None:
            self.checkpoint = BLANK_INDEX, BLANK_TERM, encode_state(fresh_state())
        else:
            old = stale.replica.capture()
            self.checkpoint = old.index, old.term, encode_state(old.state)
        self.add(2, source)
        self.start()

    def add(self, number, world):
        """Start a sender; again with the same number, restart its process."""
        name = f"node-{number}"
        self._starts += 1
        world.environment.random = random.Random(self._starts)
        self.peers[name] = Peer(name, name, "az", f"{name}:1", name)
        sender = self.senders[number] = sender_of(world)
        node = SimpleNamespace(
            replicas={7: world.replica},
            changes=world.changes,
            closed_groups=list,
            close_listeners=[],
        )
        self.wire.services[name] = ControlService(
            node, sender, None, partial(SimpleNamespace, node_id=name)
        )

    def start(self):
        """Start the receiver's process on what its disk has."""
        self.work, engine = [], self.engine
        self.host = FakeHost([RecoveredGroup(GroupId(7), ReplicaId(1), MEMBERS, *self.checkpoint)])
        self.receiver = SnapshotReceiver(
            engine.snapshot_to_send, self.peers.get, float, 0, self.wire, cipher=engine.cipher
        )
        peers = make_peers(
            [Peer(name, name, "az", f"{name}:1", name) for name in ("node-2", "node-3")]
        )
        self.node = make_node(
            engine,
            self.host,
            migrate=partial(migrate_engine, engine, self.directory, self.work.append),
            peers=peers,
            receiver=self.receiver,
            spawn=self.work.append,
            on_engine_failure=self.hopeless.append,
        )
        self.node.recover()
        if 7 in self.node.replicas:
            self.replica, self.group = self.node.replicas[7], self.host.opened[7]
            self.group.index = self.group.checkpoint_index = self.checkpoint[0]
            self.group.wants_snapshot = lambda index: index > self.group.index
            self.group.machine.role_changed(Role.FOLLOWER, 2, MEMBERS.members[1])

    async def settle(self):
        """Run the node's background work to its end."""
        tasks = []
        while self.work or not all(task.done() for task in tasks):
            tasks += map(asyncio.ensure_future, self.work)
            self.work.clear()
            await asyncio.wait(tasks, timeout=0.001)
            if self.host.waiting:
                for index, term, *_, state in self.group.installed + self.group.checkpoints:
                    self.checkpoint = index, term, state
                self.host.make_durable()
        await asyncio.gather(*tasks)

    def fetch(self, number=2, at_least=0, cut_after=None):
        """Let Raft ask for a snapshot once; return whether the replica then equals the source."""
        self.wire.cut_after = cut_after
        self.replica.snapshot_wanted(MEMBERS.members[number - 1], at_least, 2)
        asyncio.run(self.settle())
        return self.is_copied

    @property
    def is_copied(self):
        return (
            self.replica.status.serves
            and self.replica.capture() == as_copy(self.source.replica.capture())
            and records(self.engine) == records(self.source.engine)
            and not notes(self.engine)
        )

    def apply_log(self):
        """Give the replica the source's entries that follow its state."""
        for entry in self.source.group.given:
            self.group.give(*entry)
        self.group.index = self.source.group.index
        self.node.round.flush()

"""What a node waits for while a thread syncs, and what it goes on with."""

import asyncio
import threading

from catalog.cluster_version import NEWEST
from raft.group import GroupId
from storagenode.data_directory import ENCRYPTED_VERSION, Identity, Peer
from storagenode.engines.engine import DATA, REMOVING, group_key
from storagenode.joining.presence import Presence
from storagenode.network.peers_file import PeersFile
from storagenode.network.version_gate import VersionGate
from storagenode.replicas.checkpoints import Checkpoints
from tests.support.memory_engine import MemoryEngine
from tests.support.partition import World
from tests.support.waiting import until
from tests.unit.storagenode.fake_host import FakeHost, make_node
from tests.unit.storagenode.snapshots.test_snapshots import split


class HeldSync:
    """Stands for a blocking call, which returns once `may_end` is set."""

    def __init__(self):
        self.calls, self.may_end = [], threading.Event()

    def __call__(self, *arguments):
        self.calls.append(arguments)
        assert self.may_end.wait(60)


def test_a_range_is_deleted_only_once_its_note_is_durable():
    engine, tasks = MemoryEngine(), []
    engine.write([(DATA + b"b", b"item")])
    engine.sync_log = held = HeldSync()
    node = make_node(engine, FakeHost(), spawn=lambda work: tasks.append(asyncio.create_task(work)))

    async def run():
        node.remove_data(GroupId(8), b"a", b"c")
        assert node.is_being_deleted(b"a", b"c")
        await until(lambda: held.calls)
        assert engine.get(DATA + b"b") is not None
        held.may_end.set()
        await asyncio.gather(*tasks)

    asyncio.run(run())
    assert list(engine.iterate(b"", b"\xff")) == []


def test_what_a_split_gave_to_other_nodes_is_noted_after_the_flush_and_before_the_checkpoint():
    world, note = World(), group_key(REMOVING, 8)
    world.lead()
    split(world, b"e", node_id="elsewhere")
    engine, steps = world.engine, []
    node = make_node(engine, FakeHost(), spawn=lambda work: work.close())
    engine.make_durable = lambda: steps.append(("flush", engine.get(note) is not None))
    engine.sync_log = lambda: steps.append(("sync", engine.get(note) is not None))
    checkpoints = Checkpoints(
        engine,
        world.round,
        lambda: [world.replica],
        float,
        node.open_children,
        remove_foreign_children=node.remove_foreign_children,
    )
    world.group.checkpoint = lambda *_: steps.append("checkpoint")
    asyncio.run(checkpoints.take())
    assert steps == [("flush", False), ("sync", True), "checkpoint"]
    assert not world.replica.pending_children
    assert not node.replicas


def test_changes_of_the_identity_count_once_they_are_stored_and_none_undoes_another():
    held = HeldSync()
    own = Identity(node_id="n1.a", name="n1", az="az1")
    presence = Presence(own, lambda identity: asyncio.to_thread(held, identity))
    gate = VersionGate(NEWEST - 1, presence.use_cluster_version, float)

    async def run():
        raising = asyncio.create_task(gate.raise_to(NEWEST))
        await until(lambda: held.calls)
        raising.cancel()  # as by the deadline of the admin's call
        others = asyncio.gather(presence.belongs_to("c"), presence.use_encryption())
        for _ in range(10):
            await asyncio.sleep(0)
        assert (gate.version, presence.identity, len(held.calls)) == (NEWEST - 1, own, 1)
        held.may_end.set()
        await others

    asyncio.run(run())
    ((last,),) = held.calls[2:]
    assert last == presence.identity
    assert (last.cluster_version, last.cluster_id, last.version) == (NEWEST, "c", ENCRYPTED_VERSION)
    assert gate.version == NEWEST


def test_peers_that_come_during_a_sync_share_the_next_and_a_stop_stores_the_last():
    held, peers = HeldSync(), [Peer(f"n{n}.a", f"n{n}", "az", f"h:{n}") for n in range(4)]
    file = PeersFile(held)

    async def run():
        storing = asyncio.create_task(file.run())
        for count in (1, 2, 3):
            file.note(peers[:count])
            await until(lambda: held.calls)
        held.may_end.set()
        await until(lambda: len(held.calls) == 2)
        file.note(peers)
        storing.cancel()

    asyncio.run(run())
    file.stop()
    assert held.calls == [(peers[:1],), (peers[:3],), (peers,)]

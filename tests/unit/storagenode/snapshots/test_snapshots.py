"""Snapshots: sent, stored, checked, installed; and interrupted at every step."""

import asyncio
import threading
from types import SimpleNamespace

import msgspec
import pytest

from proto import control_pb2
from raft.group import BLANK_INDEX, BLANK_TERM, GroupId, LogIndex, RecoveredGroup, ReplicaId
from storagenode.data_directory import Peer
from storagenode.engines.engine import APPLIED, DATA, INSTALLING, REMOVING, group_key
from storagenode.engines.memory_engine import MemoryEngine
from storagenode.node import NOBODY, STAGED_S
from storagenode.replicas.log_entries import AppliedState, decode_applied, encode_state
from storagenode.serving.control_service import ControlService
from storagenode.snapshots import snapshot_sending, snapshots
from tests.support.partition import MEMBERS, World, fresh_state, put
from tests.unit.storagenode.fake_host import OWN, FakeHost, at_once, make_node, make_peers
from tests.unit.storagenode.snapshots.transfers import stream


def filled(keys="bcdefg", **kwargs):
    world = World(feed=True, **kwargs).lead()
    for key in keys:
        world.written(put(key, text={"S": key * 50}))
    return world


async def chunks_of(world):
    sender = snapshot_sending.SnapshotSender(world.engine.snapshot, world.environment, 0)
    request = control_pb2.FetchSnapshotRequest(group=7)
    return [chunk async for chunk in stream(sender, world.replica, request)]


def stored(chunks, file):
    """Write a file as it is received."""
    file.write_bytes(b"".join(snapshots.frame(chunk) for chunk in chunks))
    return snapshots.check_file(file, 7)


def items(engine):
    return dict(engine.iterate(DATA, DATA + b"\xff"))


@pytest.fixture
def small_chunks(monkeypatch):
    monkeypatch.setattr(snapshot_sending, "CHUNK_BYTES", 200)
    monkeypatch.setattr(snapshots, "INSTALL_BATCH_BYTES", 200)
    monkeypatch.setattr(snapshots, "DELETE_BATCH_KEYS", 2)


def test_a_snapshot_carries_items_feed_and_state(tmp_path, small_chunks):
    source = filled()
    chunks = asyncio.run(chunks_of(source))
    assert len(chunks) > 3
    capture = stored(chunks, tmp_path / "s")
    assert capture == source.replica.capture()
    target = filled("xy")
    asyncio.run(snapshots.install(target.replica, target.engine, tmp_path / "s", capture, at_once))
    assert items(target.engine) == items(source.engine)
    assert list(target.engine.iterate(b"f", b"g")) == list(source.engine.iterate(b"f", b"g"))
    assert target.group.installed[0][:2] == (capture.index, capture.term)
    assert target.replica.capture() == capture
    assert target.engine.get(group_key(INSTALLING, 7)) is None
    assert not (tmp_path / "s").exists()


def test_a_snapshot_is_of_one_moment(small_chunks):
    source = filled()

    async def run():
        chunks = []
        sender = snapshot_sending.SnapshotSender(source.engine.snapshot, source.environment, 0)
        request = control_pb2.FetchSnapshotRequest(group=7)
        async for chunk in stream(sender, source.replica, request):
            chunks.append(chunk)
            source.written(put("h"))
        return chunks

    keys = [r.key for chunk in asyncio.run(run()) for r in chunk.records if r.key[:1] == DATA]
    assert keys == [DATA + key.encode() for key in "bcdefg"]


def spoil_value(chunks):
    chunks[1].records[0].value = chunks[1].records[0].value[:-1] + b"!"


def spoil_key(chunks):
    chunks[1].records[0].key += b"x"


def leave_out(chunks):
    del chunks[1]


def cut_off(chunks):
    del chunks[-1]


def add_foreign(chunks):
    chunks[1].records.add(key=b"dzz", value=b"")


def lose_head(chunks):
    chunks[0].ClearField("head")


def spoil_state(chunks):
    chunks[0].head.state = b"\xc1"


def begin_again(chunks):
    chunks.append(chunks[0])


def change_head(chunks):
    chunks[0].head.index += 1


def swap(chunks):
    chunks[1], chunks[2] = chunks[2], chunks[1]


def repeat(chunks):
    chunks.insert(1, chunks[1])


def repeat_with_a_matching_checksum(chunks):
    progress = snapshots.Progress(7)
    for chunk in chunks[:2]:
        progress.take(chunk)
    again = control_pb2.SnapshotChunk(records=chunks[1].records)
    crc = progress.crc32
    for record in again.records:
        crc = snapshots.crc32_of(record.key, record.value, crc)
    again.crc32 = crc
    chunks.insert(2, again)


def nothing(chunks):
    chunks.clear()


@pytest.mark.parametrize(
    "damage",
    [spoil_value, spoil_key, leave_out, cut_off, add_foreign, lose_head, spoil_state, begin_again, nothing,
     change_head, swap, repeat, repeat_with_a_matching_checksum],
)  # fmt: skip
def test_a_damaged_stream_is_refused(tmp_path, small_chunks, damage):
    chunks = asyncio.run(chunks_of(filled()))
    damage(chunks)
    with pytest.raises(snapshots.BadSnapshot):
        stored(chunks, tmp_path / "s")


@pytest.mark.parametrize("cut", [1, 3, 100])
def test_a_file_cut_off_is_refused(tmp_path, cut):
    stored(asyncio.run(chunks_of(filled())), tmp_path / "s")
    data = (tmp_path / "s").read_bytes()
    (tmp_path / "s").write_bytes(data[:-cut])
    with pytest.raises(snapshots.BadSnapshot):
        snapshots.check_file(tmp_path / "s", 7)


def test_no_snapshot_is_taken_of_an_engine_that_is_ahead_of_the_log():
    """After a restart it may hold what this life has yet to apply."""

    class Aborted(Exception):
        pass

    class Context:
        async def abort(self, code, details):
            raise Aborted(details)

    source = filled()
    node = SimpleNamespace(replicas={7: source.replica}, changes=source.changes)
    sender = snapshot_sending.SnapshotSender(source.engine.snapshot, source.environment)
    node.closed_groups, node.close_listeners = list, []
    service = ControlService(node, sender, None, lambda: OWN)
    request = control_pb2.FetchSnapshotRequest(group=7, at_least_index=1)

    async def fetch():
        return [chunk async for chunk in service.FetchSnapshot(request, Context())]

    assert asyncio.run(fetch())
    source.replica.engine_held = AppliedState(source.replica.applied_index + 2, 1)
    source.written(put("b"))
    mark = source.engine.get(group_key(APPLIED, 7))
    assert decode_applied(mark) == source.replica.engine_held  # never takes back what it said
    with pytest.raises(Aborted, match="no sound state"):
        asyncio.run(fetch())


def test_a_damaged_record_is_not_sent_on():
    source = filled()
    source.engine.write([(DATA + b"d", b"damaged")])
    with pytest.raises(snapshots.Corruption):
        asyncio.run(chunks_of(source))


def test_entries_that_come_while_installing_are_applied_behind_the_snapshot(tmp_path, small_chunks):
    source = filled()
    capture = stored(asyncio.run(chunks_of(source)), tmp_path / "s")
    source.written(put("b", size=77))
    late = source.group.log[-1]
    target = filled("b")

    async def run():
        task = asyncio.create_task(
            snapshots.install(target.replica, target.engine, tmp_path / "s", capture, at_once)
        )
        await asyncio.sleep(0)
        assert target.replica.status.is_installing
        for entry in source.group.log[2:]:
            target.group.give(*entry)
        assert late in source.group.log[2:]
        await task

    asyncio.run(run())
    assert items(target.engine) == items(source.engine)
    assert target.replica.applied_index == late[0]
    assert target.replica.size_bytes == source.replica.size_bytes


def test_a_snapshot_that_is_not_wanted_touches_nothing(tmp_path):
    capture = stored(asyncio.run(chunks_of(filled())), tmp_path / "s")
    target = filled("xy")
    before = items(target.engine)
    target.group.wants = False
    asyncio.run(snapshots.install(target.replica, target.engine, tmp_path / "s", capture, at_once))
    assert items(target.engine) == before
    assert not target.group.installed


class Crash(Exception):
    """The process ends here."""


class CrashingEngine(MemoryEngine):
    """Ends after some steps."""

    def __init__(self):
        super().__init__()
        self.steps_left = FOREVER

    def write(self, mutations, *, sync=False):
        self._step()
        super().write(mutations, sync=sync)

    def make_durable(self):
        self._step()
        super().make_durable()

    def _step(self):
        if self.steps_left == 0:
            raise Crash
        self.steps_left -= 1


FOREVER = 1 << 30
INSTALL_STEPS = 14
"""Of the engine, from the note that an installation begins to the end of that note."""


@pytest.mark.parametrize("steps", range(INSTALL_STEPS))
def test_a_crash_while_installing_leaves_the_old_state_or_leads_to_the_new_one(
    tmp_path, small_chunks, steps
):
    source = filled()
    directory = tmp_path / "snapshots"
    directory.mkdir()
    engine = CrashingEngine()
    target = filled("xyv", engine=engine)
    old = items(engine)
    checkpoint = target.replica.capture()
    capture = stored(asyncio.run(chunks_of(source)), directory / "7.snapshot")
    engine.steps_left = steps
    with pytest.raises(Crash):
        asyncio.run(
            snapshots.install(target.replica, engine, directory / "7.snapshot", capture, at_once)
        )
    engine.steps_left = FOREVER

    host = FakeHost(
        [
            RecoveredGroup(
                target.replica.group_id,
                ReplicaId(1),
                MEMBERS,
                checkpoint.index,
                checkpoint.term,
                encode_state(checkpoint.state),
            )
        ]
    )
    spawned = []
    node = make_node(engine, host, directory, spawn=spawned.append)
    node.recover()
    replica = node.replicas[target.replica.group_id]
    assert not replica.status.is_installing
    assert replica.status.fault is None
    if steps == 0:  # nothing was noted: raft will want a snapshot again, and this file will do
        assert items(engine) == old
        assert replica.applied_index == checkpoint.index
        assert [file.name for file in directory.iterdir()] == ["7.snapshot"]
        node.environment.advance(STAGED_S + 1)  # unless nobody asks for it any more
    else:
        assert items(engine) == items(source.engine)
        assert replica.capture() == capture
        assert host.opened[7].installed[0][0] == capture.index
        asyncio.run(host.complete(*spawned))
    assert engine.get(group_key(INSTALLING, 7)) is None
    assert not list(directory.iterdir())


class NotingEngine(MemoryEngine):
    """Notes the threads in which it would wait for the disk."""

    def __init__(self):
        super().__init__()
        self.waited_in = []

    def write(self, mutations, *, sync=False):
        if sync:
            self.sync_log()
        super().write(mutations)

    def sync_log(self):
        self.waited_in.append(threading.current_thread())


def opened(engine, directory, spawn):
    host = FakeHost(())
    node = make_node(engine, host, directory, spawn=spawn)
    node.open_replica(GroupId(7), ReplicaId(1), MEMBERS, fresh_state(), campaign=False)
    return node, host


def test_sending_installing_and_closing_wait_for_the_disk_beside_the_loop(tmp_path, monkeypatch):
    read_in = set()
    monkeypatch.setattr(
        snapshot_sending, "check_state_record", lambda *_: read_in.add(threading.current_thread())
    )
    capture = stored(asyncio.run(chunks_of(filled())), tmp_path / "s")
    engine = NotingEngine()
    node, host = opened(engine, tmp_path, lambda work: work.close())
    asyncio.run(snapshots.install(node.replicas[7], engine, tmp_path / "s", capture, at_once))
    asyncio.run(host.complete(node.close_replica(GroupId(7))))
    assert len(engine.waited_in) == 3
    assert read_in
    assert threading.current_thread() not in {*engine.waited_in, *read_in}


def test_a_closed_replica_leaves_the_log_only_when_the_engine_durably_says_so(tmp_path):
    engine = MemoryEngine()
    node, host = opened(engine, tmp_path, lambda work: work.close())
    replica, seen = node.replicas[7], []
    engine.sync_log = lambda: seen.append((list(host.removed), replica.status.is_installing))
    asyncio.run(host.complete(node.close_replica(GroupId(7))))
    assert seen == [([], True)], "still in the log, and applying nothing"
    assert host.removed == [7]


def test_a_replica_that_is_closed_while_it_installs_leaves_no_items(tmp_path, small_chunks):
    capture = stored(asyncio.run(chunks_of(filled())), tmp_path / "s")
    engine, tasks = MemoryEngine(), []
    node, host = opened(engine, tmp_path, lambda work: tasks.append(asyncio.ensure_future(work)))

    async def run():
        replica = node.replicas[7]
        node._spawn(snapshots.install(replica, engine, tmp_path / "s", capture, at_once))
        while not items(engine):  # noqa: ASYNC110
            await asyncio.sleep(0)
        await host.complete(node.close_replica(GroupId(7)))
        await asyncio.gather(*tasks)

    asyncio.run(run())
    assert len(tasks) == 2
    assert not items(engine)
    assert not host.created[7].installed, (
        "it would be in the log again, and block the group's next replica"
    )


def test_a_crash_while_a_closed_replica_installs_leaves_its_range_free(tmp_path, small_chunks):
    engine = CrashingEngine()
    file = tmp_path / "7.snapshot"
    capture = stored(asyncio.run(chunks_of(filled())), file)
    node, host = opened(engine, tmp_path, lambda work: work.close())
    engine.steps_left = 4
    with pytest.raises(Crash):
        asyncio.run(snapshots.install(node.replicas[7], engine, file, capture, at_once))
    engine.steps_left = FOREVER
    assert items(engine)
    asyncio.run(host.complete(node.close_replica(GroupId(7))))

    spawned = []
    node = make_node(engine, FakeHost(()), tmp_path, spawn=spawned.append)
    node.recover()
    assert engine.get(group_key(INSTALLING, 7)) is None
    asyncio.run(*spawned)
    assert not items(engine)
    assert not file.exists()
    node.join_replica(GroupId(7), ReplicaId(2), fresh_state())


@pytest.mark.parametrize("closed_group", [7, 6], ids=["same group", "parent of a split"])
def test_a_deletion_that_a_crash_brings_back_spares_a_joining_replica(tmp_path, closed_group):
    """The note of a finished deletion goes without a sync, while the log durably has the next replica."""
    source, state, engine = filled(), fresh_state(), MemoryEngine()
    removal = msgspec.msgpack.encode((state.start, state.end))
    engine.write([(group_key(REMOVING, closed_group), removal)])
    blank = RecoveredGroup(
        GroupId(7), ReplicaId(1000), NOBODY, BLANK_INDEX, BLANK_TERM, encode_state(state)
    )

    async def fetch(peer, group, index, file):
        return stored(await chunks_of(source), file)

    host, spawned = FakeHost([blank]), []
    peers = make_peers([Peer("node-2", "n2", "az2", "127.0.0.1:2", "127.0.0.1:22")])
    node = make_node(engine, host, tmp_path, peers=peers, fetch=fetch, spawn=spawned.append)
    node.recover()
    deletion, replica = spawned.pop(), node.replicas[7]
    host.opened[7].index = BLANK_INDEX

    def offer_snapshot():
        if replica.status.is_blank:
            replica.snapshot_wanted(MEMBERS.members[1], source.replica.applied_index, 1)
        while spawned:
            asyncio.run(host.complete(spawned.pop()))

    offer_snapshot()
    asyncio.run(deletion)
    offer_snapshot()
    assert not replica.status.is_blank
    assert items(engine) == items(source.engine)


def test_those_are_all_the_steps_of_an_installation(tmp_path, small_chunks):
    engine = CrashingEngine()
    target = filled("xyv", engine=engine)
    capture = stored(asyncio.run(chunks_of(filled())), tmp_path / "s")
    engine.steps_left = FOREVER
    asyncio.run(snapshots.install(target.replica, engine, tmp_path / "s", capture, at_once))
    assert FOREVER - engine.steps_left == INSTALL_STEPS


def test_the_stream_is_what_the_schema_says():
    (chunk,) = asyncio.run(chunks_of(filled("b")))
    assert isinstance(chunk, control_pb2.SnapshotChunk)
    assert chunk.last
    assert chunk.head.index == LogIndex(12)

"""Copies in place: a power cut at every step, and what an overwritten replica may and may not do."""

import asyncio
import itertools
import threading
from unittest import mock

import grpc
import msgspec
import pytest

from proto import control_pb2
from proto.wire.messages import Get, Unavailable
from proto.wire.places import Child
from raft.group import GroupId, ReplicaId, Role
from storagenode.encryption.cipher import DiskCipher
from storagenode.encryption.engine import EncryptingEngine
from storagenode.engines.engine import DATA, INSTALLING, REMOVING, SPARE, group_key
from storagenode.node import ReplicaRefused
from storagenode.repair.recovery import NotRecoverable, Recovery, Survivor
from storagenode.replicas.log_entries import Split
from storagenode.serving.control_service import ControlService
from storagenode.serving.recovery_service import OVERWRITTEN, _held
from storagenode.snapshots import installing, snapshots, spare_ranges
from storagenode.snapshots.copies import RETRY_S
from tests.support.memory_engine import MemoryEngine
from tests.support.partition import MEMBERS, FakeLink, delete, fresh_state, put
from tests.unit.storagenode.fake_host import OWN, FakeHost, make_node
from tests.unit.storagenode.snapshots.transfers import (
    KEYS,
    Transfers,
    as_copy,
    filled,
    notes,
    records,
)

GUARD = b"\x92\xa8in-place\x90"
"""What 1.0.0rc2 must find beside the note of a copy."""


class Journal(MemoryEngine):
    """Knows at each step what a power cut may leave: what is synced, and any of the other batches."""

    def __init__(self):
        super().__init__()
        self.synced, self.unsynced = {}, []
        self.on_step = lambda: None
        self.waited_in = set()

    def write(self, mutations, *, sync=False):
        self.unsynced.append(list(mutations))
        super().write(self.unsynced[-1])
        self.on_step()
        if sync:
            self.sync_log()

    def sync_log(self):
        self.waited_in.add(threading.current_thread())
        self.synced, self.unsynced = dict(self.iterate(b"", snapshots.END)), []

    make_durable = sync_log

    def outcomes(self):
        for kept in itertools.product((False, True), repeat=len(self.unsynced)):
            left = self.synced | dict(itertools.chain(*itertools.compress(self.unsynced, kept)))
            yield tuple(sorted(each for each in left.items() if each[1] is not None))


def power_cuts(rig, run):
    """Yield once for each disk that a power cut during `run` may leave, with the node started on it."""
    store, disks = rig.engine.stored, {}
    store.sync_log()
    store.on_step = lambda: disks.update({(each, rig.checkpoint): 0 for each in store.outcomes()})
    run()
    for content, rig.checkpoint in disks:
        rig.engine = EncryptingEngine(MemoryEngine(), DiskCipher())
        rig.engine.write(content)
        rig.start()
        assert tuple(rig.engine.iterate(b"", snapshots.END)) == content, "a start repeats nothing"
        yield


def split(world, at, node_id="elsewhere"):
    child = Child(8, at, b"z", 2, [(1, node_id)])
    world.replica.splitting.propose(lambda: Split(child, 0, 0, []), lambda _: None)
    world.environment.turn()
    world.group.commit()


@pytest.mark.parametrize("kind", ["blank", "stale", "rare syncs", "few differences"])
def test_a_power_cut_at_any_step_leaves_one_state_or_none_and_the_copy_ends(
    tmp_path, monkeypatch, kind
):
    is_few = kind == "few differences"
    monkeypatch.setattr(installing, "SAVE_S", 1 if is_few or kind == "rare syncs" else 0)
    monkeypatch.setattr(installing, "BUFFER_BYTES", 1 << 20 if is_few else 0)
    rig = Transfers(
        tmp_path, filled("bcdef"), None if kind == "blank" else filled("bcd", Journal())
    )
    if kind == "blank":
        rig.engine = EncryptingEngine(Journal(), DiskCipher())
        rig.start()
    rig.source.written(put("b"), delete("d"))
    old, before, seen = records(rig.engine), rig.checkpoint, set()
    for _ in power_cuts(rig, rig.fetch):
        asyncio.run(rig.settle())  # without any other node
        if rig.is_copied:
            seen.add("new")
            continue
        assert rig.checkpoint == before, "the log has acknowledged a state that the disk lacks"
        if rig.replica.status.is_overwritten:
            seen.add("none")
            assert rig.engine.get(group_key(INSTALLING, 7)) == GUARD
        else:
            seen.add("old")
            assert records(rig.engine) == old
        assert rig.fetch()
    assert seen == ({"old", "new"} if is_few else {"old", "none", "new"})


def test_no_power_cut_brings_back_a_position_whose_keys_another_pass_has_changed(tmp_path):
    rig = Transfers(tmp_path, filled("bcdef"), filled("x", Journal()))
    assert not rig.fetch(cut_after=4)
    rig.add(3, filled("bcdefbc"))
    rig.peers.clear()  # so that no former sender is asked
    ends = [rig.fetch() for _ in power_cuts(rig, lambda: rig.fetch(3, cut_after=3))]
    assert len(ends) > 4
    assert all(ends)


def test_no_power_cut_keeps_a_later_entry_beside_the_note_of_a_whole_copy(tmp_path):
    rig = Transfers(tmp_path, filled("bc"), filled("b", Journal()))

    def run():
        assert rig.fetch()
        rig.source.written(put("late"))
        rig.apply_log()

    seen = {
        (bool(notes(rig.engine)), DATA + b"late" in records(rig.engine), asyncio.run(rig.settle()))[
            :2
        ]
        for _ in power_cuts(rig, run)
    }
    assert seen == {(False, False), (True, False), (False, True)}


@pytest.mark.parametrize("restarts", [False, True])
def test_an_overwritten_replica_passes_for_nothing_and_gets_its_copy_unasked(tmp_path, restarts):
    rig = Transfers(tmp_path, filled(), filled("xy"))
    assert not rig.fetch(cut_after=5)
    if restarts:
        rig.start()
    mixture, link = records(rig.engine), FakeLink()
    rig.apply_log()  # of a new leader, so Raft wants no snapshot any more
    assert records(rig.engine) == mixture
    rig.replica.on_get(link, Get(1, 7, b"b", False))
    assert link.take() == [Unavailable(1, "installing a snapshot")]
    assert (_held(rig.replica).fault, _held(rig.replica).applied_index) == (OVERWRITTEN, 0)
    recovery = Recovery(rig.node, "node-1", *[None] * 6)
    with pytest.raises(NotRecoverable, match="no usable state"):
        recovery._replica(Survivor(GroupId(7), 1, b"z"))
    rig.group.machine.role_changed(Role.LEADER, 3, MEMBERS.members[0])
    rig.node.environment.advance(RETRY_S)
    assert rig.group.transfers == 1
    asyncio.run(rig.settle())
    assert rig.is_copied
    assert rig.checkpoint[0] == rig.replica.applied_index
    assert not _held(rig.replica).fault


@pytest.mark.parametrize(
    ("is_catalog", "limit", "survives"),
    [(True, 5000, True), (True, 500, False), (False, 5000, True), (False, 500, False)],
)
def test_a_replica_keeps_its_state_while_the_differences_are_few(
    tmp_path, monkeypatch, is_catalog, limit, survives
):
    monkeypatch.setattr(installing, "CATALOG_BUFFER_BYTES" if is_catalog else "BUFFER_BYTES", limit)
    monkeypatch.setattr(installing, "SAVE_S", 0 if is_catalog else 1)
    rig = Transfers(tmp_path, filled(feed=is_catalog), filled("xy", feed=is_catalog))
    old = records(rig.engine)
    assert not rig.fetch(cut_after=5)
    assert rig.replica.status.serves is (records(rig.engine) == old) is survives
    assert rig.fetch()


def test_a_copy_of_values_that_may_move_to_blob_files_syncs_only_in_threads(tmp_path, monkeypatch):
    monkeypatch.setattr(installing, "BUFFER_BYTES", 1 << 20)
    rig = Transfers(tmp_path, filled("b"), filled("b", Journal()))
    rig.source.written(put("c", text={"S": "x" * 1000}))
    assert rig.fetch()
    assert rig.engine.stored.waited_in
    assert threading.current_thread() not in rig.engine.stored.waited_in


def test_a_snapshot_that_is_not_wanted_touches_nothing(tmp_path):
    rig = Transfers(tmp_path, filled("bc"), filled("xy"))
    before = records(rig.engine)
    assert not rig.fetch()
    assert records(rig.engine) == before
    assert rig.replica.status.serves


@pytest.mark.parametrize("buffer_bytes", [0, 1 << 20])
def test_a_split_during_a_copy_leaves_the_lower_part(tmp_path, monkeypatch, buffer_bytes):
    monkeypatch.setattr(installing, "BUFFER_BYTES", buffer_bytes)
    rig = Transfers(tmp_path, filled(), filled("x"))

    def divide(chunk):
        if rig.wire.items == 6 and not rig.source.replica.past_splits:
            split(rig.source, b"e")
            next(iter(rig.senders[2]._held.values())).snapshot.expire()

    rig.wire.on_chunk = divide
    rig.fetch()
    assert rig.replica.capture() == as_copy(rig.source.replica.capture())
    assert (list(records(rig.engine)), rig.wire.items) == ([b"db", b"dc", b"dd"], 6)


def with_spare_range(directory, monkeypatch):
    """A replica that has just got a snapshot from behind a split at e; and the end of its spare range."""
    monkeypatch.setattr(spare_ranges, "KEPT_S", 0)
    monkeypatch.setattr(spare_ranges, "POLL_S", 0.001)
    rig, expiries = Transfers(directory, filled(), filled()), []
    rig.node.spare_ranges._spawn = expiries.append
    split(rig.source, b"e", "node-1")
    assert rig.fetch()
    assert (rig.replica.end, len(records(rig.engine))) == (b"e", len(KEYS))
    return rig, expiries.pop()


@pytest.mark.parametrize("restarts", [False, True])
def test_what_was_split_off_stays_as_far_as_a_child_comes_for_it(tmp_path, monkeypatch, restarts):
    rig, expiry = with_spare_range(tmp_path, monkeypatch)
    rig.work.append(expiry)
    if restarts:
        expiry.close()
        rig.start()
    rig.node.join_replica(GroupId(9), ReplicaId(1), fresh_state(b"g", b"i"))
    asyncio.run(rig.settle())
    assert list(records(rig.engine)) == [b"db", b"dc", b"dd", b"dg", b"dh"]
    assert rig.engine.get(group_key(SPARE, 8)) is None
    assert not rig.node.spare_ranges.overlaps(b"a", b"z")


def test_no_replica_begins_as_an_empty_one_on_what_was_split_off(tmp_path, monkeypatch):
    rig, expiry = with_spare_range(tmp_path, monkeypatch)
    expiry.close()
    service = ControlService(rig.node, mock.Mock(), rig.node._peers, lambda: OWN)
    members = [{"replica_id": 1, "node_id": "node-1"}]
    request = control_pb2.OpenReplicaRequest(
        partition={"group": 9, "start": b"e", "end": b"z", "replicas": members}, replica_id=1
    )
    with pytest.raises(grpc.aio.AioRpcError, match="old keys"):
        asyncio.run(rig.host.complete(service.OpenReplica(request, rig.wire)))
    asyncio.run(rig.settle())
    asyncio.run(rig.host.complete(service.OpenReplica(request, rig.wire)))
    assert list(records(rig.engine)) == [b"db", b"dc", b"dd"]


@pytest.mark.parametrize("is_taken", [False, True])
def test_a_wider_snapshot_gets_only_keys_that_are_free_and_then_holds_them(tmp_path, is_taken):
    rig = Transfers(tmp_path, filled(), filled("b", state=fresh_state(end=b"e")))
    upper = GroupId(8), ReplicaId(1), fresh_state(start=b"e")
    if is_taken:
        rig.node.join_replica(*upper)
        assert not rig.fetch()
        assert list(records(rig.engine)) == [b"db"]
        return
    assert not rig.fetch(cut_after=8)
    rig.start()
    with pytest.raises(ReplicaRefused):
        rig.node.join_replica(*upper)
    assert rig.fetch()


def test_a_copy_waits_for_the_disk_beside_the_loop(tmp_path, monkeypatch):
    rig, fingerprints = (
        Transfers(tmp_path, filled(), filled("b", Journal())),
        snapshots.fingerprints,
    )
    read_in = set()
    monkeypatch.setattr(
        snapshots,
        "fingerprints",
        lambda *a: read_in.add(threading.current_thread()) or fingerprints(*a),
    )
    assert rig.fetch()
    assert read_in
    assert threading.current_thread() not in rig.engine.stored.waited_in | read_in


@pytest.mark.parametrize("items", [1, 5, len(KEYS)])
def test_a_replica_that_is_closed_during_its_copy_leaves_nothing(tmp_path, items):
    rig = Transfers(tmp_path, filled())

    def close(chunk):
        if rig.wire.items == items:
            rig.work.append(asyncio.ensure_future(rig.node.close_replica(GroupId(7))))

    rig.wire.on_chunk = close
    assert not rig.fetch()
    assert not records(rig.engine) | notes(rig.engine)
    assert not rig.group.installed, "it would be in the log again, and block the next replica"
    rig.node.environment.advance(RETRY_S)
    assert not rig.node.copies.progress()
    rig.node.join_replica(GroupId(7), ReplicaId(2), fresh_state())


@pytest.mark.parametrize("closed_group", [7, 6], ids=["same group", "parent of a split"])
def test_a_deletion_that_a_crash_brings_back_spares_a_joining_replica(tmp_path, closed_group):
    """The note of a finished deletion goes without a sync, while the log durably has the next replica."""
    rig = Transfers(tmp_path, filled())
    rig.engine.write([(group_key(REMOVING, closed_group), msgspec.msgpack.encode((b"a", b"z")))])
    rig.start()
    deletion = rig.work.pop()
    assert not rig.fetch()
    asyncio.run(deletion)
    assert rig.fetch()


def opened(engine, spawn):
    host = FakeHost(())
    node = make_node(engine, host, spawn=spawn)
    node.open_replica(GroupId(7), ReplicaId(1), MEMBERS, fresh_state(), campaign=False)
    return node, host


def test_a_closed_replica_leaves_the_log_only_when_the_engine_durably_says_so():
    engine = MemoryEngine()
    node, host = opened(engine, lambda work: work.close())
    replica, seen = node.replicas[7], []
    engine.sync_log = lambda: seen.append((list(host.removed), replica.status.is_installing))
    asyncio.run(host.complete(node.close_replica(GroupId(7))))
    assert seen == [([], True)], "still in the log, and applying nothing"
    assert host.removed == [7]

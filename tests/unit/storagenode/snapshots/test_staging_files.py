"""What release 0.17.5 leaves of a copy, and what it finds of one. That release has written `0.17.5.snapshot`."""

import asyncio
from pathlib import Path

import msgspec
import pytest

from proto import control_pb2
from raft.group import NewerRelease
from storagenode.encryption.cipher import PLAIN
from storagenode.engines.engine import CLOSED, COPYING, INSTALLING, group_key
from storagenode.replicas import log_entries
from storagenode.snapshots import snapshot_sending, snapshots
from storagenode.snapshots.staging_files import older_notes, staging_files, stored_chunks
from tests.unit.storagenode.snapshots.transfers import (
    Transfers,
    filled,
    notes,
    records,
    sender_of,
    stream,
)

STORED = Path(__file__).with_name("0.17.5.snapshot")
NOTE = group_key(INSTALLING, 7), msgspec.msgpack.encode(["7.snapshot", [[b"da", b"dz"]]])


def stored_source():
    """The leader whose snapshot is stored."""
    world = filled("bcd")
    world.replica.written_us = None
    return world


def left_with(directory, data, stale, *mutations):
    """Start a node that has this staging file, of the items b, c and d."""
    rig = Transfers(directory, stored_source(), stale)
    if data is not None:
        (directory / "7.snapshot").write_bytes(data)
    rig.engine.write(mutations)
    rig.start()
    return rig


def test_an_interrupted_installation_ends_in_the_background_without_any_peer(tmp_path):
    rig = left_with(tmp_path, STORED.read_bytes(), filled("x"), NOTE)
    assert list(records(rig.engine)) == [b"dx"]
    assert not rig.replica.status.has_state
    assert rig.node.copies.is_finishing
    asyncio.run(rig.settle())
    assert rig.is_copied
    assert not rig.wire.requests
    assert not staging_files(tmp_path)
    assert not rig.node.copies.is_finishing


@pytest.mark.parametrize(
    "data", [None, b"garbage", STORED.read_bytes()[:-60]], ids=["lost", "garbage", "cut"]
)
def test_an_installation_whose_file_is_damaged_is_completed_by_a_peer(tmp_path, data):
    rig = left_with(tmp_path, data, filled("x"), NOTE)
    asyncio.run(rig.settle())
    assert not rig.replica.status.has_state
    assert rig.fetch()


@pytest.mark.parametrize("is_blank", [False, True])
def test_a_partial_file_saves_a_blank_replica_its_bytes_and_spoils_no_other(tmp_path, is_blank):
    rig = left_with(tmp_path, STORED.read_bytes()[:-60], None if is_blank else filled("x"))
    asyncio.run(rig.settle())
    assert rig.replica.status.serves is not is_blank
    assert not staging_files(tmp_path)
    assert rig.fetch()
    assert rig.wire.items == (1 if is_blank else 3)


def test_the_installation_of_a_closed_replica_is_undone_in_the_background(tmp_path):
    closed = group_key(CLOSED, 7), msgspec.msgpack.encode(1)
    rig = left_with(tmp_path, STORED.read_bytes(), filled("x"), NOTE, closed)
    assert records(rig.engine)
    asyncio.run(rig.settle())
    assert not records(rig.engine) | notes(rig.engine)
    assert not staging_files(tmp_path)


def test_an_older_receiver_gets_the_chunks_that_its_own_release_sends(monkeypatch):
    world, stored = stored_source(), list(stored_chunks(STORED, PLAIN))
    # The state has more fields now, which that release ignores. They would change every running checksum.
    older = stored[0].head.state

    def encode_as_then(state):
        assert state == log_entries.decode_state(older)
        return older

    monkeypatch.setattr(snapshot_sending, "encode_state", encode_as_then)

    async def run():
        request = control_pb2.FetchSnapshotRequest(group=7)
        return [chunk async for chunk in stream(sender_of(world), world.replica, request, "n")]

    sent = asyncio.run(run())
    assert (sent[:3], sent[-1]) == (stored[:3], stored[-1])


def test_an_older_release_finds_data_of_a_newer_one_behind_the_guard(tmp_path, monkeypatch):
    rig = Transfers(tmp_path, filled(), filled("x"))
    assert not rig.fetch(cut_after=4)
    (chunk,) = stored_chunks(tmp_path / older_notes(rig.engine)[7].file, PLAIN)
    monkeypatch.setattr(log_entries, "TIMED_VERSION", 1)  # the newest version that it knows
    with pytest.raises(NewerRelease):
        snapshots.capture_of(chunk.head)


def test_the_note_of_a_blank_replica_that_an_older_release_has_filled_is_dropped(tmp_path):
    stored = b"\x97\x01\x01\xc4\x01z\x95\xa1n\xc4\x01s\xc4\x02dc\x00\x02\x14\x1e\xc4\x00"
    note = group_key(COPYING, 7), stored
    assert left_with(tmp_path, None, None, note).node.copies.progress() == {7: (20, 30)}
    rig = left_with(tmp_path, None, filled("bcd"), note)
    rig.replica.is_copy, rig.replica.written_us = True, None  # that release has left neither
    assert rig.is_copied
    with pytest.raises(NewerRelease):
        left_with(tmp_path, None, None, (note[0], b"\x91\x02"))

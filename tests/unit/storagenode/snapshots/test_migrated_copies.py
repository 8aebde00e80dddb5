"""What release 0.17.5 leaves of a copy is migrated. That release has written `0.17.5.snapshot`."""

import asyncio
import errno
from contextlib import nullcontext
from pathlib import Path
from unittest import mock

import msgspec
import pytest

from raft.group import NewerRelease
from runtime import system
from storagenode.encryption.cipher import DiskCipher
from storagenode.encryption.engine import EncryptingEngine
from storagenode.engines.engine import CLOSED, COPYING, INSTALLING, group_key
from tests.support.memory_engine import MemoryEngine
from tests.unit.storagenode.snapshots.test_snapshots import Journal
from tests.unit.storagenode.snapshots.transfers import (
    Transfers,
    filled,
    notes,
    records,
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


def test_an_interrupted_installation_ends_without_any_peer(tmp_path):
    rig = left_with(tmp_path, STORED.read_bytes(), filled("x"), NOTE)
    assert list(records(rig.engine)) == [b"db", b"dc", b"dd"]
    assert not rig.replica.status.has_state
    assert rig.node.copies.is_finishing
    asyncio.run(rig.settle())
    assert rig.is_copied
    assert not rig.wire.requests
    assert not any(tmp_path.iterdir())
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
def test_a_file_without_a_note_is_dropped(tmp_path, is_blank):
    rig = left_with(tmp_path, STORED.read_bytes(), None if is_blank else filled("x"))
    asyncio.run(rig.settle())
    assert rig.replica.status.serves is not is_blank
    assert not any(tmp_path.iterdir())
    assert rig.fetch()
    assert rig.wire.items == 3


def test_a_power_cut_at_any_step_of_the_migration_loses_no_acknowledged_snapshot(
    tmp_path, monkeypatch
):
    rig = Transfers(tmp_path, stored_source(), filled("xyz", Journal()))
    store, file, left = rig.engine.stored, tmp_path / "7.snapshot", set()
    file.write_bytes(STORED.read_bytes())
    rig.engine.write([NOTE], sync=True)

    def cut():
        left.update((disk, file.exists()) for disk in store.outcomes())

    with monkeypatch.context() as patch:
        patch.setattr(system, "sync_directory", lambda _: cut())
        store.on_step = cut
        rig.start()
    assert len(left) > 10
    before = rig.checkpoint
    for disk, has_file in left:
        for work in rig.work:
            work.close()
        rig.engine, rig.checkpoint = EncryptingEngine(MemoryEngine(), DiskCipher()), before
        rig.engine.write(disk)
        if has_file:
            file.write_bytes(STORED.read_bytes())
        rig.start()
        asyncio.run(rig.settle())
        assert rig.is_copied


@pytest.mark.parametrize("number", [errno.EIO, errno.EMFILE])
def test_only_a_file_that_cannot_be_read_is_given_up(tmp_path, monkeypatch, number):
    rig = Transfers(tmp_path, stored_source(), filled("x"))
    (tmp_path / "7.snapshot").write_bytes(STORED.read_bytes())
    rig.engine.write([NOTE])
    with monkeypatch.context() as patch:
        patch.setattr(Path, "open", mock.Mock(side_effect=OSError(number, "injected")))
        with nullcontext() if number == errno.EIO else pytest.raises(OSError, match="injected"):
            rig.start()
    rig.start()
    asyncio.run(rig.settle())
    assert rig.is_copied is (number == errno.EMFILE)


def test_a_file_from_before_the_checkpoint_is_not_installed(tmp_path):
    rig = left_with(tmp_path, STORED.read_bytes(), filled("bcdx"), NOTE)
    asyncio.run(rig.settle())
    assert not rig.replica.status.has_state
    assert b"dx" in records(rig.engine)


def test_the_installation_of_a_closed_replica_is_undone_in_the_background(tmp_path):
    closed = group_key(CLOSED, 7), msgspec.msgpack.encode(1)
    rig = left_with(tmp_path, STORED.read_bytes(), filled("x"), NOTE, closed)
    assert records(rig.engine)
    asyncio.run(rig.settle())
    assert not records(rig.engine) | notes(rig.engine)
    assert not any(tmp_path.iterdir())


def test_the_note_of_a_blank_replica_that_an_older_release_has_filled_is_dropped(tmp_path):
    stored = b"\x97\x01\x01\xc4\x01z\x95\xa1n\xc4\x01s\xc4\x02dc\x00\x02\x14\x1e\xc4\x00"
    note = group_key(COPYING, 7), stored
    assert left_with(tmp_path, None, None, note).node.copies.progress() == {7: (20, 30)}
    rig = left_with(tmp_path, None, filled("bcd"), note)
    rig.replica.is_copy, rig.replica.written_us = True, None  # that release has left neither
    assert rig.is_copied
    with pytest.raises(NewerRelease):
        left_with(tmp_path, None, None, (note[0], b"\x91\x02"))

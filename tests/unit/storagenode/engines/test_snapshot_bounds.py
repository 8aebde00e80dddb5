"""When a snapshot of the engine expires, and what it releases then."""

import os
from contextlib import closing
from unittest import mock

import pytest

from storagenode.encryption.cipher import DiskCipher
from storagenode.encryption.engine import EncryptingEngine
from storagenode.engines.engine import SnapshotExpired
from storagenode.engines.leveldb.engine import LevelEngine
from storagenode.engines.snapshot_bounds import (
    FULL_S_MAX,
    PINNED_BYTES_MIN,
    POLL_S,
    ExpiringSnapshot,
)
from storagenode.replicas.reads.lagging import LaggingView
from tests.support.memory_engine import MemoryEngine

GB = 1 << 30


class Disk:
    def __init__(self, room, stored=None):
        self.room, self.timers = room, []
        self.engine = EncryptingEngine(stored or MemoryEngine(), DiskCipher())
        self.engine.snapshots.keep(lambda: self.room, lambda _, call: self.timers.append(call))

    def poll(self, written=0):
        self.engine.budget.take(written)
        self.timers.pop()()


@pytest.mark.parametrize(
    ("room", "bound"), [(1000 * GB, 500 * GB), (GB, GB // 2), (-GB, PINNED_BYTES_MIN)]
)
def test_the_bound_follows_the_room(room, bound):
    disk = Disk(room)
    older = disk.engine.snapshot_to_send()
    disk.poll(bound)
    assert not older.is_expired
    newer = disk.engine.snapshot()
    disk.poll(1)
    assert (older.is_expired, newer.is_expired, disk.engine.snapshots.expired) == (True, False, 1)


def test_space_that_is_lost_without_writes_counts_too():
    disk = Disk(3 * GB)
    snapshot = disk.engine.snapshot()
    for disk.room in (3 * GB, 2 * GB, 2 * GB - 1):
        assert not snapshot.is_expired
        disk.poll()
    assert snapshot.is_expired


@pytest.mark.parametrize("room", [-1, 0, None])
def test_only_on_a_full_disk_does_time_end_a_snapshot(room):
    disk = Disk(room)
    snapshot = disk.engine.snapshot()
    for _ in range(round(FULL_S_MAX / POLL_S) + 1):
        assert not snapshot.is_expired
        disk.poll()
    assert snapshot.is_expired == (room == -1)


def test_closed_and_dropped_snapshots_leave_no_timer():
    disk = Disk(0)
    disk.engine.snapshot()
    with closing(disk.engine.snapshot()) as closed:
        disk.poll()
    disk.poll(GB)
    assert (disk.timers, closed.is_expired, disk.engine.snapshots.expired) == ([], False, 0)


def test_a_lagging_view_passes_over_an_expired_state():
    disk = Disk(0)
    lagging = LaggingView(disk.engine, mock.Mock(now=lambda: 1.0), 60.0)
    disk.engine.write([(b"key", b"new")])
    assert lagging.view(0.0).get(b"key") is None
    disk.poll(GB)
    assert lagging.view(0.0).get(b"key") == b"new"


def test_the_disk_is_freed_although_the_holder_does_nothing(tmp_path):
    def compacted_mb():
        engine.write([(b"a", b"first"), (b"z", b"last")])
        engine.stored._db.compact_range(start=b"a", stop=b"z")
        return sum(each.stat().st_size for each in tmp_path.glob("*.ldb")) >> 20

    disk = Disk(0, LevelEngine(tmp_path))
    with closing(disk.engine) as engine:
        engine.write([(b"k", os.urandom(1 << 20))])
        assert compacted_mb() == 1
        snapshot = engine.snapshot()
        cursor = snapshot.walk(b"a", b"z")
        engine.write([(b"k", os.urandom(1 << 20))] * 2)
        assert compacted_mb() == 4, "three versions, and the cursor's file"
        disk.poll(GB)
        assert compacted_mb() == 1
        for read in (
            lambda: next(cursor),
            lambda: cursor.take(1, 1),
            lambda: cursor.skip_to(b"k"),
            lambda: snapshot.get(b"k"),
            lambda: snapshot.get_cached(b"k"),
            lambda: snapshot.iterate(b"a", b"z"),
            lambda: snapshot.sizes(b"a", b"z"),
        ):
            with pytest.raises(SnapshotExpired):
                read()
        cursor.close()
        snapshot.close()


def test_a_read_that_is_under_way_ends_before_the_release():
    def get(_key):
        snapshot.expire()
        stored.close.assert_not_called()
        return b"value"

    stored = mock.Mock(get=get)
    snapshot = ExpiringSnapshot(stored)
    assert snapshot.get(b"key") == b"value"
    stored.close.assert_called_once()

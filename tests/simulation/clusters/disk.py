"""What a storage node's machine keeps: raft's log files, the engine's store, small files, identity.

Each distinguishes what a process has written (the page cache: it outlives the process) from what is durable (it
outlives the machine). A machine's crash keeps what is durable and some of the rest: of the log any part of the
last writes, of the engine any of the batches that were not synced.

A disk can be slow, be full (writes fail, and the process that met that ends), and be damaged: bits of a record of
the engine flip, a block of it cannot be read, bits of the log flip. `Machine.is_damaged` says
whether any of that is still there.
"""

import errno
import io
import os
import random
from collections.abc import Callable, Iterable

import msgspec

from raft.log_check import check_segment
from raft.node_log import RECEIPT, RECEIPT_MAGIC
from runtime.clocks.long_gaps import SeenTime
from storagenode.data_directory import Identity, LastStart, Peer, Watermarks
from storagenode.engines.engine import (
    APPLIED,
    BLOB_FILES,
    CLOSED,
    DATA,
    GIVEN_UP,
    EngineDamage,
    EngineFailure,
    Mutation,
    data_range,
)
from storagenode.engines.write_budget import RECORD_BYTES, Backlog
from tests.simulation.blobs.files import BlobFiles
from tests.simulation.campaigns.effects import took_effect
from tests.simulation.clusters.hiding import TrueKeys
from tests.simulation.clusters.world import Process
from tests.simulation.raft.disk import ZEROS, torn
from tests.simulation.raft.held import damage
from tests.support.memory_engine import MemoryCursor, MemoryEngine, MemoryView

EXIT_DISK = 74


def no_space() -> OSError:
    took_effect("a write of a small file met a full disk")
    return OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))


def read_error() -> OSError:
    return OSError(errno.EIO, os.strerror(errno.EIO))


class LogFile:
    def __init__(self) -> None:
        self.data = bytearray()
        self.synced = 0
        self.batches: list[tuple[int, int]] = []  # where those are that are durable
        self.is_unreadable = False
        self.is_torn = False
        self.is_flipped = False

    def read(self) -> bytes:
        if self.is_unreadable:
            took_effect("a read of the log failed")
            raise read_error()
        if self.is_torn:
            took_effect("a torn write of the log was read")
        if self.is_flipped:
            took_effect("a flipped bit of the log was read")
        return bytes(self.data) + ZEROS


class LogFiles:
    """`raft.group.LogStorage` of a process on the files of a machine, which outlive it."""

    def __init__(self, process: Process, machine: "Machine") -> None:
        self._process = process
        self._machine = machine
        self._files = machine.log
        self._removed: set[int] = set()
        self._open = 0
        self._unlinked_at = 0.0
        self._checked = 0
        self.in_flight: bytes | None = None

    def append(self, data: bytes, on_durable: Callable[[], None], receipt: bytes) -> None:
        assert self.in_flight is None, "two appends at once"
        self.in_flight = data
        process = self._process
        process.world.after(process.disk_delay(), self._synced, process.life, on_durable, receipt)

    def _synced(self, life: int, on_durable: Callable[[], None], receipt: bytes) -> None:
        process = self._process
        if process.life != life:
            return
        if self._machine.is_full:
            took_effect("a write of the log met a full disk")
            process.exited(EXIT_DISK)
            return
        assert self.in_flight is not None
        file = self._files[self._open]
        file.batches.append((len(file.data), len(file.data) + len(self.in_flight)))
        file.data += self.in_flight
        file.synced = len(file.data)
        file.data += receipt
        self.in_flight = None
        process.post(on_durable)

    def roll(self, segment: int) -> None:
        assert segment not in self._files
        self._files[segment] = LogFile()
        self._open = segment
        if self._machine.is_full:
            self._process.world.after(self._process.disk_delay(), self._failed, self._process.life)

    def _failed(self, life: int) -> None:
        if self._process.life == life:
            self._process.exited(EXIT_DISK)

    def segments(self) -> list[int]:
        return sorted(s for s in self._files if s not in self._removed)

    def check_next(self) -> None:
        """One more segment, as `raft.files` does it."""
        numbers = self.segments()
        number = next((n for n in numbers if n > self._checked), numbers[0])
        self._checked = number
        file = self._files[number]
        data = io.BytesIO(file.read())
        check_segment(data, number, file.synced if number == self._open else None, None)

    def read(self, segment: int) -> bytes:
        return self._files[segment].read()

    def rewrite_tail(self, segment: int, offset: int, data: bytes) -> None:
        file = self._files[segment]
        file.data[offset:] = data
        file.is_torn = False
        file.synced = len(file.data)

    def remove(self, segment: int) -> None:
        self._removed.add(segment)
        process, world = self._process, self._process.world
        # One thread unlinks them, in order, and syncs the directory each time.
        self._unlinked_at = max(world.now + process.disk_delay(), self._unlinked_at)
        world.at(self._unlinked_at, self._unlink, process.life, segment)

    def is_removing(self) -> bool:
        return bool(self._removed)

    def _unlink(self, life: int, segment: int) -> None:
        if self._process.life == life:
            self._removed.discard(segment)
            self._files.pop(segment, None)

    def close(self) -> None:
        """The thread ends after what it was given."""
        for segment in sorted(self._removed):
            self._files.pop(segment, None)

    def crash(self, rng: random.Random, *, machine: bool) -> None:
        """The process is gone. What it was writing may be in the page cache, whole or in part."""
        data, self.in_flight = self.in_flight, None
        if data is not None:
            draw = rng.random()
            if draw < 0.4 and not self._machine.is_full:
                self._files[self._open].data += data
            elif draw < 0.6:
                self._files[self._open].data += data[: rng.randrange(len(data) + 1)]
        if machine:
            crash_log(rng, self._files)


def crash_log(rng: random.Random, files: dict[int, LogFile]) -> None:
    """The machine is gone: of what was not synced, any sectors are there."""
    for number in list(files):
        file = files[number]
        unsynced = bytes(file.data[file.synced :])
        file.data[file.synced :] = left = torn(rng, unsynced)
        file.is_torn |= left != unsynced and any(left[RECEIPT.size :])
        file.synced = len(file.data)  # what survived this survives the next
        if not file.data and rng.random() < 0.5:
            del files[number]  # the name of the new file was not durable yet


class Store:
    """An engine's content: what is durable, and the batches written since, in order.

    Attributes:
        unreadable: Keys whose block the disk does not return.
    """

    def __init__(self) -> None:
        self.durable: dict[bytes, bytes] = {}
        self.batches: list[tuple[list[Mutation], bool]] = []
        self.unreadable: set[bytes] = set()
        self._settled = 0

    @property
    def written(self) -> int:
        """Batches so far."""
        return self._settled + len(self.batches)

    def settle(self, written: int) -> None:
        """The first so many batches ever written are durable now."""
        count = max(written - self._settled, 0)
        self._settled += count
        for mutations, _ in self.batches[:count]:
            for key, value in mutations:
                if value is None:
                    self.durable.pop(key, None)
                else:
                    self.durable[key] = value
        del self.batches[:count]

    def crash(self, rng: random.Random, *, keeps_prefix: bool = False) -> None:
        """The machine is gone: synced batches are there, of the others none, some or all.

        A hidden store counts on what LevelDB's recovery gives: it `keeps_prefix` of the batches.
        """
        draw = rng.random()
        if keeps_prefix:
            synced = [number for number, batch in enumerate(self.batches, 1) if batch[1]]
            kept = self.batches[: max([int(draw * (len(self.batches) + 1)), *synced])]
        elif draw < 0.35:
            kept = [batch for batch in self.batches if batch[1]]
        elif draw < 0.7:
            last = rng.randrange(len(self.batches) + 1)
            kept = [b for number, b in enumerate(self.batches) if b[1] or number < last]
        else:
            kept = [batch for batch in self.batches if batch[1] or rng.random() < 0.5]
        if len(kept) < len(self.batches):
            took_effect("a crash lost writes of the engine")
        self.batches = kept
        self.settle(self.written)


_StopKeys = dict[bytes, None]
STOP_KEYS_MAX = 24
"""The deleted keys of each kind at which walks pause: the newest."""


class _Cursor(MemoryCursor):
    """Raises where the disk does not return what was written."""

    def __init__(self, items: list[tuple[bytes, bytes]], unreadable: set[bytes]) -> None:
        super().__init__(items)
        self._unreadable = unreadable

    def __next__(self) -> tuple[bytes, bytes]:
        pair = super().__next__()
        _check_readable(pair[0], self._unreadable)
        return pair


def _check_readable(key: bytes, unreadable: set[bytes]) -> None:
    if key in unreadable:
        took_effect("a read of the engine failed")
        raise EngineDamage(f"{key.hex()}: {os.strerror(errno.EIO)}")


class _View(MemoryView):
    """Reads that fail where the disk does, and walks that pause at deleted keys, as LevelDB's may."""

    def __init__(
        self,
        keys: list[bytes],
        values: dict[bytes, bytes],
        unreadable: set[bytes],
        stop_keys: _StopKeys,
    ) -> None:
        super().__init__(keys, values)
        self._unreadable = unreadable
        self._stop_keys = stop_keys

    def get(self, key: bytes) -> bytes | None:
        _check_readable(key, self._unreadable)
        return super().get(key)

    def iterate(self, start: bytes, end: bytes, *, reverse: bool = False) -> MemoryCursor:
        return _Cursor(list(super().iterate(start, end, reverse=reverse)), self._unreadable)

    def walk(self, start: bytes, end: bytes, *, reverse: bool = False) -> MemoryCursor:
        items = list(super().iterate(start, end, reverse=reverse))
        pauses = [(k, None) for k in self._stop_keys if start <= k < end and k not in self._values]
        if pauses:
            items = sorted(items + pauses, key=lambda pair: pair[0], reverse=reverse)
        return _Cursor(items, self._unreadable)


class SimEngine(MemoryEngine):
    """The engine of one process on a store that outlives it."""

    def __init__(
        self,
        machine: "Machine",
        on_sync: Callable[[], None],
        is_in_thread: Callable[[], bool],
        is_slow: Callable[[], bool],
        true_keys: TrueKeys | None = None,
    ) -> None:
        super().__init__()
        self._machine = machine
        self._store = machine.store
        self._on_sync = on_sync
        self._is_in_thread = is_in_thread
        self._is_slow = is_slow
        self._stop_keys: dict[bytes, _StopKeys] = {}  # by the first byte
        self.buffered: Callable[[], dict[bytes, bytes | None]] = dict  # by an engine on top of this
        self._is_failed = False  # once a write failed all do, as in LevelDB
        self.true_keys = true_keys
        self._apply(list(self._store.durable.items()))
        for mutations, _ in self._store.batches:
            self._apply(mutations)

    def _apply(self, batch: list[Mutation]) -> None:
        super().write(batch)
        if self.true_keys is not None:
            self.true_keys.follow(batch)

    def true_values(self) -> dict[bytes, bytes]:
        """The stored values, by their true keys."""
        return (self.true_keys or self)._values

    def get(self, key: bytes) -> bytes | None:
        _check_readable(key, self._store.unreadable)
        value = super().get(key)
        if value is not None and self._machine.flipped.get(key) == value:
            took_effect("a damaged record was read")
        return value

    def iterate(self, start: bytes, end: bytes, *, reverse: bool = False) -> MemoryCursor:
        items = list(super().iterate(start, end, reverse=reverse))
        return _Cursor(items, self._store.unreadable)

    def walk(self, start: bytes, end: bytes, *, reverse: bool = False) -> MemoryCursor:
        view = _View(
            self._keys, self._values, self._store.unreadable, self._stop_keys.get(start[:1], {})
        )
        return view.walk(start, end, reverse=reverse)

    def snapshot(self) -> MemoryView:
        self._shared = True
        stop_keys = {key: None for kind in self._stop_keys.values() for key in kind}
        return _View(self._keys, self._values, self._store.unreadable, stop_keys)

    def raw(self, start: bytes, end: bytes) -> Iterable[tuple[bytes, bytes]]:
        """What the simulator sees there, whatever the disk returns."""
        pairs = (self.true_keys or super()).iterate(start, end)
        if (blobs := self._machine.blobs) is not None:
            state = {key: blobs.value(held) for key, held in pairs} | self.buffered()
            pairs = sorted((k, v) for k, v in state.items() if v is not None and start <= k < end)
        if records := self._machine.records:
            pairs = [(key, records.get(value, value)) for key, value in pairs]
        return pairs

    def write(self, mutations: Iterable[Mutation], *, sync: bool = False) -> None:
        self._check_space()
        batch = list(mutations)
        self._store.batches.append((batch, sync))
        self._store.unreadable.difference_update(key for key, _ in batch)
        self._apply(batch)
        for key, value in batch:
            if value is None:
                stop_keys = self._stop_keys.setdefault(key[:1], {})
                stop_keys[key] = None
                if len(stop_keys) > STOP_KEYS_MAX:
                    del stop_keys[next(iter(stop_keys))]
        self.budget.take(sum(RECORD_BYTES + len(value or b"") for _, value in batch))
        if sync:
            self._on_sync()

    def check_files(self) -> None:
        """Find a lost block with a group's applied state, as the real engine does when it rereads its tables.

        Nothing else reads or writes that of an idle group. Other blocks are left for reads and scrubs to find.
        """
        for key in sorted(self._store.unreadable):
            if key.startswith(APPLIED):
                _check_readable(key, self._store.unreadable)

    def backlog(self) -> Backlog:
        return Backlog(0, is_flushing=self._is_slow())

    def make_durable(self) -> None:
        """Called in a thread, what was written is durable when that has ended, not before; else at once."""
        self._check_space()
        super().make_durable()
        if not self._is_in_thread():
            self._store.settle(self._store.written)
        self._on_sync()

    def sync_log(self) -> None:
        """What was written is durable when the thread that calls this has ended."""
        self._check_space()
        self._on_sync()

    def _check_space(self) -> None:
        self._is_failed = self._is_failed or self._machine.is_full
        if self._is_failed:
            took_effect("a write of the engine met a full disk")
            raise EngineFailure(os.strerror(errno.ENOSPC))

    def rot(self, key: bytes, value: bytes) -> None:
        """From now on this is what is read."""
        self._values[key] = value

    def close(self) -> None:
        pass


class Machine:
    """The disk of one storage node.

    Attributes:
        engine: Of the process that runs.
        blobs: The blob files, if machines have them (`has_blobs`).
        is_full: Nothing can be written.
        may_end_process: Whether it ever was full, or had another error that passes.
        free_bytes: The free space that the node is told. Writes do not change it.
        wipes: How often it was replaced by an empty one.
        was_damaged: Whether anything on it ever was.
    """

    SIZE_BYTES = 4 << 30
    free_bytes = SIZE_BYTES
    has_blobs = False
    hides_keys = False
    """Whether engines have the hidden store. Others hide nothing, like those in memory."""
    records: dict[bytes, bytes] | None = None
    """The record in each encrypted value, if machines encrypt."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.log: dict[int, LogFile] = {}
        self.held: dict[str, bytes] = {}
        self.store = Store()
        self.blobs = BlobFiles(lambda: self.is_full) if self.has_blobs else None
        self.identity: Identity | None = None
        self.keys: bytes | None = None
        self.peers: bytes = b"[]"
        self.start: LastStart | None = None
        self.watermarks: Watermarks | None = None
        self.seen_time: SeenTime | None = None
        self.has_gone_back = False
        self.on_sync: Callable[[], None] = lambda: None  # of a small file
        self.is_full = False
        self.wipes = 0
        self.engine: SimEngine | None = None
        self.may_end_process = False
        self.was_damaged = False
        self.flipped: dict[bytes, bytes] = {}  # bad records by their keys
        self._flipped_log: list[tuple[LogFile, int, int]] = []

    # storagenode.data_directory.DataDirectory

    def load_identity(self, name: str, az: str, random_suffix: str) -> Identity:
        if self.identity is None:
            if self.wipes:
                took_effect("a node started on a wiped disk")
            self.identity = Identity(node_id=f"{name}.{random_suffix}", name=name, az=az)
        return self.identity

    def store_identity(self, identity: Identity) -> None:
        self._sync()
        self.identity = identity

    def store_peers(self, peers: Iterable[Peer]) -> None:
        self._sync()
        self.peers = msgspec.json.encode(list(peers))

    def load_peers(self) -> list[Peer]:
        return msgspec.json.decode(self.peers, type=list[Peer])

    def load_keys(self) -> bytes | None:
        return self.keys

    def store_keys(self, content: bytes) -> None:
        self._sync()
        self.keys = content

    def load_start(self) -> LastStart | None:
        return self.start

    def store_start(self, start: LastStart) -> None:
        self._sync()
        self.start = start

    def load_watermarks(self) -> Watermarks | None:
        return self.watermarks

    def store_watermarks(self, watermarks: Watermarks) -> None:
        self._sync()
        self.watermarks = watermarks

    def load_seen_time(self) -> SeenTime | None:
        return self.seen_time

    def store_seen_time(self, seen: SeenTime) -> None:
        self._sync()
        self.seen_time = seen

    def _sync(self) -> None:
        self.on_sync()
        if self.is_full:
            raise no_space()

    # crashes

    def crash(self, rng: random.Random) -> None:
        """The machine is gone, its process (told before) with it."""
        crash_log(rng, self.log)
        self.store.crash(rng, keeps_prefix=self.hides_keys)
        if self.blobs is not None:
            self.blobs.crash(rng)

    # damage

    def wipe(self) -> None:
        """An empty disk takes its place."""
        self.log.clear()
        self.held.clear()
        self.store = Store()
        self.blobs = BlobFiles(lambda: self.is_full) if self.has_blobs else None
        self.identity = self.keys = None
        self.peers = b"[]"
        self.start = self.watermarks = self.seen_time = None
        self.has_gone_back = False
        self.flipped.clear()
        self._flipped_log.clear()
        self.wipes += 1
        self.was_damaged = True

    @property
    def is_damaged(self) -> bool:
        """Whether something on it is not what was written."""
        files = {id(file) for file in self.log.values()}
        self._flipped_log = [
            (file, at, bad)
            for file, at, bad in self._flipped_log
            if id(file) in files and at < len(file.data) and file.data[at] == bad
        ]
        found = [self.store.durable, *([] if self.engine is None else [self.engine._values])]
        return bool(
            self.store.unreadable
            or self.has_gone_back
            or self._flipped_log
            or any(file.is_unreadable for file in self.log.values())
            # A bad record stays bad when it is encrypted.
            or any(
                bad in (held := v.get(key, b""), (self.records or {}).get(held))
                for key, bad in self.flipped.items()
                for v in found
            )
        )

    def expect_records_only_in(self, ranges: Iterable[tuple[bytes, bytes]]) -> None:
        """Stop counting a missing record as damage outside these ranges: its replica has left the node."""
        held = [data_range(*each) for each in ranges]
        for key, bad in list(self.flipped.items()):
            if not bad and not any(start <= key < end for start, end in held):
                del self.flipped[key]

    def flip_record(self, rng: random.Random) -> str:
        """A bit of an item's record; what was done, empty if there is none."""
        durable, engine = self.store.durable, self.engine
        keys = [
            key
            for key in sorted(durable)
            if key.startswith(DATA)
            and durable[key] != self.flipped.get(key)  # twice could make it whole again
            and (engine is None or engine._values.get(key) == durable[key])
        ]
        if (
            not keys or self.has_blobs or self.hides_keys
        ):  # a value that moves would escape `is_damaged`
            return ""
        key = rng.choice(keys)
        value = bytearray(durable[key])
        digits = [at for at, byte in enumerate(value) if 0x30 <= byte <= 0x39]
        if digits and rng.random() < 0.7:
            at = rng.choice(digits)
            value[at] ^= 1  # another digit: what comes out looks sound
        else:
            at = rng.randrange(len(value))
            value[at] ^= 1 << rng.randrange(8)
        durable[key] = self.flipped[key] = bytes(value)
        self.was_damaged = True
        if engine is not None:
            engine.rot(key, bytes(value))
        return f"record {key.hex()} at {at}"

    def falsify(self, rng: random.Random, start: bytes, end: bytes) -> str:
        """A record in this range of the keyspace is another one's, or gone: sound in itself, but not what it
        should be, as if the disk had lost or misplaced a write.
        """
        engine = self.engine
        assert engine is not None
        # (Not one that time to live may delete before it is found: what is counted would be wrong from then on.)
        keys = [key for key, _ in engine.raw(*data_range(start, end)) if b"mortal" not in key]
        if not keys or self.has_blobs or self.hides_keys:
            return ""
        key, other = rng.choice(keys), rng.choice(keys)
        value: bytes | None = engine._values[other]
        if value == engine._values[key]:
            value = None
        MemoryEngine.write(engine, [(key, value)])
        for store in (self.store.durable, self.flipped):
            store[key] = value or b""
        if value is None:
            del self.store.durable[key]
        self.was_damaged = True
        return f"{key.hex()} {None if value is None else other.hex()}"

    def lose_block(self, rng: random.Random) -> str:
        """A few neighbouring keys of the engine cannot be read any more."""
        held = self.store.durable if self.engine is None else self.engine._values
        # These are read at the next start only, which may not come. (A real node also rereads its tables.)
        unread = CLOSED, BLOB_FILES, GIVEN_UP
        keys = sorted(
            key for key in self.store.durable.keys() & held.keys() if not key.startswith(unread)
        )
        if not keys or self.hides_keys:  # nor is a directory read while it is cached
            return ""
        first = rng.randrange(len(keys))
        block = keys[first : first + rng.choice((1, 1, 4))]
        self.store.unreadable.update(block)
        self.was_damaged = True
        return f"block of {len(block)} keys from {block[0].hex()}"

    def flip_log(self, rng: random.Random) -> str:
        """A bit of the log. (Of the last batch only if its receipt is there, and durable as after some rest.)"""
        batches = [
            (number, start, end)
            for number, file in sorted(self.log.items())
            for start, end in file.batches
            if end <= len(file.data)
        ]
        if not batches:
            return ""
        number, start, end = rng.choice((rng.choice(batches), batches[-1]))
        file, at = self.log[number], rng.randrange(start, end)
        if (number, start, end) == batches[-1]:
            receipt = bytes(file.data[end : end + RECEIPT.size])
            # (A crash may have left a part of it, which is none.)
            if not receipt.startswith(RECEIPT_MAGIC) or len(receipt.rstrip(b"\0")) < RECEIPT.size:
                return ""
            file.synced = len(file.data)
        if any(known is file and place == at for known, place, _ in self._flipped_log):
            return ""
        file.data[at] ^= 1 << rng.randrange(8)
        file.is_flipped = True
        self._flipped_log.append((file, at, file.data[at]))
        self.was_damaged = True
        return f"log segment {number} at {at}"

    def lose_segment(self, rng: random.Random) -> str:
        """A segment of the log cannot be read any more."""
        if not self.log:
            return ""
        number = rng.choice(sorted(self.log))
        self.log[number].is_unreadable = True
        self.was_damaged = True
        return f"segment {number}"

    def damage_held(self, rng: random.Random) -> str:
        """A file of the held log is damaged or gone."""
        if not self.held:
            return ""
        damage(rng, self.held)
        self.was_damaged = True
        return "held file"

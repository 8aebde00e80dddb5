"""Snapshots: a replica's whole state in a file, checked, and its installation.

The bytes come as a gRPC stream (`proto/control.proto`): chunks of records in the order of their keys, each with
the checksum of everything up to it. They are kept in a file of that very form, each under the node key if there
is one, so that a file that was cut off anywhere is a shorter whole one (`snapshot_receiving`).
Only a complete one touches the replica's state:

    1  the file is complete, checked and durable
    2  the engine notes, durably, that this file is being installed                 (`Installation`)
    3  the old range is deleted and the file's records are written, in pieces
    4  the engine is made durable
    5  raft is told, entries that came meanwhile are applied, out of its log
    6  once raft's log is durable: the note and the file go

What only a newer release can read is not taken; a node of this one goes on asking, and gets it when it is replaced.

A crash after 2 leaves the note and the file: the next start does 3 to 6 again before the group comes to life,
so a half-installed state is never served. A crash before 2 leaves the old state untouched, and raft asks again.
"""

import asyncio
import errno
import logging
import os
import struct
import threading
import time
from collections.abc import Awaitable, Callable, Generator, Iterable, Iterator
from contextlib import closing, suppress
from functools import partial
from itertools import chain
from pathlib import Path
from typing import BinaryIO

import msgspec
from google.protobuf.message import DecodeError
from zlib_ng.zlib_ng import crc32

from datamodel.errors import Corruption
from datamodel.items.stored_items import NewerRecord
from proto import control_pb2
from raft.group import Group, GroupId, LogIndex, NewerRelease, Term
from raft.membership import BadConfiguration, decode_configuration
from storagenode.encryption.cipher import NODE_MARK, PLAIN, DiskCipher
from storagenode.engines.bulk_writes import Step, deletion_steps, write_paced
from storagenode.engines.engine import (
    APPLIED,
    INSTALLING,
    Engine,
    Mutation,
    Range,
    group_key,
    group_of_key,
)
from storagenode.engines.write_budget import RECORD_BYTES
from storagenode.replicas.log_entries import (
    AppliedState,
    NewerFormat,
    ReplicaState,
    UnknownFormat,
    decode_state,
    encode_applied,
    encode_state,
)
from storagenode.replicas.replica import Capture, Replica
from storagenode.replicas.state_ranges import (
    all_ranges,
    check_state_record,
    state_ranges,
)

log = logging.getLogger(__name__)

STAGING_SUFFIX = ".snapshot"
INSTALL_BATCH_BYTES = 2 << 20
INSTALL_BATCH_RECORDS = 1000
"""A step of an installation ends at either limit: a few milliseconds on the loop, and one sync of a blob file."""
DELETE_BATCH_KEYS = 500
"""The most keys that one step deletes."""
LARGE_FILE_BYTES = 8 << 20
"""Freeing a file of this size can take the file system longer than a turn of the event loop may."""
FREE_STEP_BYTES = 32 << 20
FREE_REST_S = 0.02
_LENGTH = struct.Struct("<I")
_HEAD = struct.Struct("<QQ")
_PLACE = b"snapshot"  # the running checksum ties a chunk to those before it


class BadSnapshot(Exception):
    """The stream or file is incomplete, damaged, or not what was asked for."""


class NewerSnapshot(BadSnapshot, NewerRelease):
    """The snapshot is whole as far as was seen, and of a form that only a newer release knows."""


class Installation(msgspec.Struct, array_like=True, frozen=True):
    """The engine's note that a file's content is replacing a group's state. `ranges` are deleted first."""

    file: str
    ranges: list[tuple[bytes, bytes]]


# --- the form ---------------------------------------------------------------------------------------------


def head_checksum(head: control_pb2.SnapshotHead) -> int:
    """Where a snapshot's running checksum begins."""
    crc = crc32(_HEAD.pack(head.index, head.term))
    for field in (head.configuration, head.state, head.snapshot_id, head.node_id.encode()):
        crc = crc32(field, crc)
    return crc


def crc32_of(key: bytes, value: bytes, crc: int) -> int:
    """Return a snapshot's running checksum after one more record."""
    return crc32(value, crc32(key, crc))


class Progress:
    """Checks a snapshot chunk by chunk, and says how far it is.

    Attributes:
        head: None before the first chunk.
        capture: What the head says.
        crc32: Running checksum.
        last_key: The key of the last record, empty before the first.
        is_complete: The last chunk was there.
    """

    def __init__(self, group: int, *, is_checked: bool = False) -> None:
        """Begin before the first chunk. In a file that `is_checked`, the running checksum covers each record."""
        self._is_checked = is_checked
        self.head: control_pb2.SnapshotHead | None = None
        self.crc32 = 0
        self.last_key = b""
        self.is_complete = False
        self._capture: Capture | None = None
        self._group = group
        self._ranges: list[tuple[bytes, bytes]] = []

    @property
    def capture(self) -> Capture:
        """The snapshot's state. Call it only once there is a head."""
        assert self._capture is not None
        return self._capture

    def take(self, chunk: control_pb2.SnapshotChunk) -> list[tuple[bytes, bytes]]:
        """Check and count the next chunk, and return its records. An error changes nothing, except at the first.

        Raises:
            NewerSnapshot: Only a newer release can read it.
            BadSnapshot: It is damaged, or does not belong here.
        """
        if self.is_complete:
            raise BadSnapshot("chunks behind the last one")
        if self.head is None:
            self._begin(chunk)
        elif chunk.HasField("head"):
            raise BadSnapshot("a second head")
        records = [(record.key, record.value) for record in chunk.records]
        if not self._is_checked:
            self._check(records)
        # The same as `crc32_of` for each record.
        crc = crc32(b"".join(chain.from_iterable(records)), self.crc32)
        if chunk.crc32 != crc:
            raise BadSnapshot(f"checksum {crc:#010x}, expected {chunk.crc32:#010x}")
        self.crc32, self.is_complete = crc, chunk.last
        if records:
            self.last_key = records[-1][0]
        return records

    def _check(self, records: list[tuple[bytes, bytes]]) -> None:
        last_key, range_end = self.last_key, b""
        for key, value in records:
            # In order: none is missing between two, none is there twice, none comes from another snapshot.
            if key <= last_key:
                raise BadSnapshot("keys out of order")
            last_key = key
            if key >= range_end:
                range_end = next((end for start, end in self._ranges if start <= key < end), b"")
                if not range_end:
                    raise BadSnapshot("a key outside the partition")
            try:
                check_state_record(key, value)
            except NewerRecord as error:
                raise NewerSnapshot(str(error)) from error
            except Corruption as error:
                raise BadSnapshot(str(error)) from error

    def _begin(self, chunk: control_pb2.SnapshotChunk) -> None:
        if not chunk.HasField("head"):
            raise BadSnapshot("the first chunk has no head")
        head = chunk.head
        try:
            self._capture = Capture(
                LogIndex(head.index),
                Term(head.term),
                decode_configuration(head.configuration),
                decode_state(head.state),
            )
        except NewerFormat as error:
            raise NewerSnapshot(str(error)) from error
        except (UnknownFormat, BadConfiguration) as error:
            raise BadSnapshot(str(error)) from error
        self.head = head
        self.crc32 = head_checksum(head)
        self._ranges = state_ranges(self._group, self._capture.state)


# --- files ------------------------------------------------------------------------------------------------


def staging_file(directory: Path, group: int) -> Path:
    """Where a snapshot of a group is received. One per group at most."""
    return directory / f"{group}{STAGING_SUFFIX}"


def frame(chunk: control_pb2.SnapshotChunk, cipher: DiskCipher = PLAIN) -> bytes:
    """A chunk as it lies in a file."""
    data = cipher.encrypt_block(chunk.SerializeToString(), _PLACE)
    return _LENGTH.pack(len(data)) + data


def checked_chunks(
    source: BinaryIO, group: int, cipher: DiskCipher = PLAIN, *, is_checked: bool = False
) -> Iterator[tuple[list[tuple[bytes, bytes]], Progress]]:
    """Yield the records of each chunk of a file, with the progress after it (always the same object).

    The iteration ends with the file, whether the snapshot is complete or not.

    Raises:
        BadSnapshot: It is damaged here; `source` was at the end of the last good chunk before.
    """
    progress = Progress(group, is_checked=is_checked)
    while head := source.read(_LENGTH.size):
        if len(head) < _LENGTH.size:
            raise BadSnapshot("cut off")
        (length,) = _LENGTH.unpack(head)
        data = source.read(length)
        if len(data) < length:
            raise BadSnapshot("cut off")
        plain = cipher.decrypt_block(data, _PLACE) if data.startswith(NODE_MARK) else data
        if plain is None:
            raise BadSnapshot("a chunk under none of this node's keys")
        try:
            chunk = control_pb2.SnapshotChunk.FromString(plain)
        except DecodeError as error:
            raise BadSnapshot("a chunk that is none") from error
        yield progress.take(chunk), progress


def check_file(file: Path, group: int, cipher: DiskCipher = PLAIN) -> Capture:
    """Read a stored snapshot from end to end; returns what its head says.

    Raises:
        BadSnapshot: It is damaged or incomplete.
    """
    progress: Progress | None = None
    try:
        source = file.open("rb")
    except FileNotFoundError as error:
        raise BadSnapshot(f"{file} is not there") from error
    with source:
        for _, progress in checked_chunks(source, group, cipher):  # noqa: B007
            pass
    if progress is None or not progress.is_complete:
        raise BadSnapshot("incomplete")
    return progress.capture


def has_older_files(directory: Path, cipher: DiskCipher) -> bool:
    """Whether a stored snapshot was begun before the newest node key."""
    for file in directory.iterdir():
        with suppress(OSError), file.open("rb") as source:
            if source.read(_LENGTH.size + len(cipher.node_head))[_LENGTH.size :] not in (
                b"",
                cipher.node_head,
            ):
                return True
    return False


def forget_file(file: Path) -> None:
    """Delete a stored snapshot. Its name is gone at once; a thread frees the space of a large one."""
    try:
        is_large = file.stat().st_size >= LARGE_FILE_BYTES
        held = file.open("r+b") if is_large else None
    except OSError:
        held = None
    file.unlink(missing_ok=True)
    if held is not None:
        threading.Thread(target=_free, args=(held,), name="snapshot-removal", daemon=True).start()


def _free(file: BinaryIO) -> None:
    """Free a nameless file's space in pieces: the log's syncs wait while the file system frees one."""
    with suppress(OSError), file:
        status = os.fstat(file.fileno())
        if not status.st_nlink:  # else somebody has made a copy of the directory with hard links
            for size in range(status.st_size - FREE_STEP_BYTES, 0, -FREE_STEP_BYTES):
                file.truncate(size)
                time.sleep(FREE_REST_S)


# --- installing ------------------------------------------------------------------------------------------


def note(engine: Engine, group: int, file: Path, states: list[ReplicaState]) -> Installation:
    """Note that `file` is being installed over the ranges of `states` (the old and the new). Sync it next."""
    ranges: set[Range] = set()
    for state in states:
        ranges.update(all_ranges(engine, group, state.start, state.end))
        ranges.update(state_ranges(group, state))  # there may be nothing in them yet
    installation = Installation(file.name, sorted(ranges))
    engine.write([(group_key(INSTALLING, group), msgspec.msgpack.encode(installation))])
    return installation


def noted(engine: Engine) -> dict[GroupId, Installation]:
    """Installations that a crash interrupted."""
    found = {}
    for key, value in engine.iterate(group_key(INSTALLING, 0), INSTALLING + b"\xff" * 9):
        found[GroupId(group_of_key(key))] = msgspec.msgpack.decode(value, type=Installation)
    return found


def steps(
    engine: Engine,
    group: int,
    installation: Installation,
    file: Path,
    capture: Capture,
    cipher: DiskCipher = PLAIN,
) -> Generator[Step, None, None]:
    """The steps that replace the state. The last one writes the mark of what is applied. Closing closes the file.

    Raises:
        BadSnapshot: From a step: the file is damaged since it was checked. What is installed so far must not be
            served.
    """
    yield from deleting_steps(engine, installation.ranges)
    is_complete = False

    def read(chunks: Iterator[tuple[list[tuple[bytes, bytes]], Progress]]) -> list[Mutation]:
        nonlocal is_complete
        batch: list[Mutation] = []
        size = 0
        is_whole = False
        for records, progress in chunks:
            batch += records
            size += sum(RECORD_BYTES + len(value) for _, value in records)
            is_whole = progress.is_complete
            if (
                size >= INSTALL_BATCH_BYTES or len(batch) >= INSTALL_BATCH_RECORDS
            ) and not is_whole:
                return batch
        if not is_whole:
            raise BadSnapshot("incomplete")
        is_complete = True
        mark = encode_applied(AppliedState(capture.index, capture.term))
        return [*batch, (group_key(APPLIED, group), mark)]

    with file.open("rb") as source:
        step = partial(read, checked_chunks(source, group, cipher, is_checked=True))
        while not is_complete:
            yield step


def undo(engine: Engine, group: int, installation: Installation) -> None:
    """Delete what an interrupted installation wrote for a replica that was closed since, and its note. Blocks."""
    for step in deleting_steps(engine, installation.ranges):
        engine.write(step())
    engine.make_durable()
    engine.write([(group_key(INSTALLING, group), None)], sync=True)


def deleting_steps(engine: Engine, ranges: Iterable[Range]) -> Iterator[Step]:
    """The steps that delete all keys of these engine ranges."""
    for start, end in ranges:
        yield from deletion_steps(engine, start, end, DELETE_BATCH_KEYS)


async def install(
    replica: Replica,
    engine: Engine,
    file: Path,
    capture: Capture,
    log_durable: Callable[[], Awaitable[None]],
    cipher: DiskCipher = PLAIN,
) -> None:
    """Replace a living replica's state by a stored snapshot. Serves nothing meanwhile."""
    group = replica.status.group
    if not group.wants_snapshot(capture.index):
        forget_file(file)
        return
    replica.begin_install()
    await replace_state(replica, engine, file, capture, log_durable, cipher)


async def replace_state(
    replica: Replica,
    engine: Engine,
    file: Path,
    capture: Capture,
    log_durable: Callable[[], Awaitable[None]],
    cipher: DiskCipher = PLAIN,
) -> None:
    """Replace an installing replica's state by a snapshot at or past what it has applied; then it serves.

    `log_durable` returns once all that was handed to the node's log is durable.

    Raises:
        BadSnapshot: The disk does not return the file as it was received. The replica has neither state then.
    """
    group = replica.status.group
    old = replica.capture().state
    installation = note(engine, replica.group_id, file, [old, capture.state])
    await asyncio.to_thread(engine.sync_log)
    with closing(steps(engine, replica.group_id, installation, file, capture, cipher)) as remaining:
        try:
            await write_paced(engine, remaining)
        except OSError as error:
            if error.errno == errno.EIO:
                raise BadSnapshot(str(error)) from error
            raise
    await asyncio.to_thread(engine.make_durable)
    finish(replica, group, capture)
    await catch_up(replica)
    await forget_installation(replica, engine, file, log_durable)


async def catch_up(replica: Replica) -> None:
    """Let a replica that was installing apply what came meanwhile, in steps: it can be more than the snapshot."""
    while not replica.catch_up():  # noqa: ASYNC110  # each round does a part of the work
        await asyncio.sleep(0)


def finish(replica: Replica, group: Group, capture: Capture) -> None:
    """Move Raft and the replica, in one turn, to a snapshot that the engine holds durably.

    `catch_up` and `forget_installation` follow.
    """
    if group.wants_snapshot(capture.index):
        group.install_snapshot(
            capture.index, capture.term, capture.configuration, encode_state(capture.state)
        )
    # Otherwise raft's log got past the snapshot meanwhile, or was so before.
    replica.stand_on(capture)
    replica.status.is_forgetting = True
    log.info("snapshot installed", extra={"group": replica.group_id, "index": capture.index})


async def forget_installation(
    replica: Replica, engine: Engine, file: Path, log_durable: Callable[[], Awaitable[None]]
) -> None:
    """Delete the note and then the file of a finished installation, once raft's log durably knows of it."""
    await log_durable()
    engine.write([(group_key(INSTALLING, replica.group_id), None)])
    await asyncio.to_thread(engine.sync_log)
    forget_file(file)
    replica.status.is_forgetting = False

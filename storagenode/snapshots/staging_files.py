"""What releases up to 0.17.6 leave of a copy, and what keeps them off a replica that is being overwritten.

They receive a snapshot into a staging file, note it under `INSTALLING`, and then replace the replica's state. Their
log may already have acknowledged that snapshot, so such a file is still read, like a stream of theirs.

They do not know today's note, and would serve a half-overwritten replica. So that gets a note of their kind too,
the *guard*. It names a file whose state has a version that they do not know, and they refuse to start.
"""

import os
import struct
import threading
import time
from collections.abc import Iterator
from contextlib import closing, suppress
from pathlib import Path
from typing import BinaryIO, Final

import msgspec
from google.protobuf.message import DecodeError

from proto import control_pb2
from raft.group import Configuration, GroupId, Member, NodeId, ReplicaId
from raft.membership import encode_configuration
from runtime import durable
from storagenode.encryption.cipher import NODE_MARK, DiskCipher
from storagenode.engines.engine import DATA, INSTALLING, Engine, Range, group_of_key
from storagenode.snapshots.snapshots import END, BadSnapshot

STAGING_SUFFIX: Final = ".snapshot"
GUARD_FILE: Final = "in-place"
LARGE_FILE_BYTES = 8 << 20
"""Freeing a file of this size can take the file system longer than a turn of the event loop may."""
FREE_STEP_BYTES = 32 << 20
FREE_REST_S = 0.02
_LENGTH = struct.Struct("<I")
_PLACE = b"snapshot"  # the running checksum ties a chunk to those before it
_UNKNOWN_STATE_VERSION = 2  # to the releases that read the guard


class OlderNote(msgspec.Struct, array_like=True, frozen=True):
    """An older release's note that a file's content is replacing these ranges of the engine."""

    file: str
    ranges: list[Range]

    @property
    def keyspace_range(self) -> Range:
        """The widest range of items that is being replaced. A guard has none."""
        start, end = max(each for each in self.ranges if each[0].startswith(DATA))
        return start[len(DATA) :], end[len(DATA) :]


GUARD: Final = OlderNote(GUARD_FILE, [])


def older_notes(engine: Engine) -> dict[GroupId, OlderNote]:
    """Return the notes of older releases, and the guards."""
    with closing(engine.iterate(INSTALLING, INSTALLING + END)) as notes:
        return {
            GroupId(group_of_key(key)): msgspec.msgpack.decode(value, type=OlderNote)
            for key, value in notes
        }


def store_guard_file(directory: Path) -> None:
    """Make sure that the file which guards name is durable. Blocks."""
    members = Configuration((Member(ReplicaId(1), NodeId("-")),))
    head = control_pb2.SnapshotHead(
        configuration=encode_configuration(members),
        state=msgspec.msgpack.encode([_UNKNOWN_STATE_VERSION]),
    )
    data = control_pb2.SnapshotChunk(head=head).SerializeToString()
    durable.write_file(
        directory / GUARD_FILE, _LENGTH.pack(len(data)) + data, draft=f"{GUARD_FILE}.new"
    )


def staging_file(directory: Path, group: int) -> Path:
    """Return where an older release has received a snapshot of a group."""
    return directory / f"{group}{STAGING_SUFFIX}"


def staging_files(directory: Path) -> list[Path]:
    """Return the files that older releases have left."""
    return sorted(file for file in directory.iterdir() if file.name != GUARD_FILE)


def stored_chunks(file: Path, cipher: DiskCipher) -> Iterator[control_pb2.SnapshotChunk]:
    """Yield the chunks of a staging file, whether it is complete or not. Raises `BadSnapshot` or `OSError`."""
    with file.open("rb") as source:
        while len(prefix := source.read(_LENGTH.size)) == _LENGTH.size:
            (length,) = _LENGTH.unpack(prefix)
            data = source.read(length)
            plain = cipher.decrypt_block(data, _PLACE) if data.startswith(NODE_MARK) else data
            if plain is None or len(data) < length:
                raise BadSnapshot("a chunk is cut off, or under none of this node's keys")
            try:
                yield control_pb2.SnapshotChunk.FromString(plain)
            except DecodeError as error:
                raise BadSnapshot("a chunk cannot be decoded") from error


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

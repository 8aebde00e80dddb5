"""Installs the staging files that releases up to 0.17.6 have left, and deletes them.

They received a snapshot into `snapshots/GROUP.snapshot`, and then replaced the replica's state. Their log may
already have acknowledged that snapshot, and no peer need be there to send it again. So the file of a replica that
has no state is installed here, up to step 4 of `snapshots.installing`; the node does the rest. If the file is
damaged, the replica stays without a state and asks its peers. Any other file was never acknowledged.

A file is a row of `SnapshotChunk`s, each behind its length, and each under the node key if there was one. The first
has the head, and each has records and the checksum of everything up to there.
"""

import errno
import logging
import struct
from collections.abc import Generator, Iterator, Mapping
from contextlib import closing
from itertools import chain
from pathlib import Path

from google.protobuf.message import DecodeError
from zlib_ng.zlib_ng import crc32

from proto import control_pb2
from raft.group import GroupId, RecoveredGroup
from runtime import durable, system
from storagenode.encryption.cipher import NODE_MARK, DiskCipher
from storagenode.encryption.engine import EncryptingEngine
from storagenode.engines.bulk_writes import deletion_steps
from storagenode.engines.engine import APPLIED, group_key
from storagenode.replicas.log_entries import AppliedState, decode_state, encode_applied
from storagenode.replicas.state_ranges import all_ranges, state_ranges
from storagenode.snapshots import snapshots
from storagenode.snapshots.installing import NOTE_VERSION, Note, stored_notes, with_note
from storagenode.snapshots.snapshots import END, BadSnapshot, Differences

log = logging.getLogger(__name__)

_LENGTH = struct.Struct("<I")
_PLACE = b"snapshot"


def install_staging_files(
    engine: EncryptingEngine, folder: Path, living: Mapping[GroupId, RecoveredGroup]
) -> None:
    """Empty the folder. Raises `OSError` for a failure that the next start may not meet."""
    files = system.list_matching(folder, "*")
    for group, note in stored_notes(engine).items() if files else ():
        file, found = folder / f"{group}.snapshot", living.get(group)
        if file in files and found and found.replica_id == note.replica_id and not note.head:
            try:
                _install(engine, file, found, note.end)
            except BadSnapshot as error:
                log.warning("staging file not used", extra={"group": group, "reason": str(error)})
            else:
                log.info("staging file installed", extra={"group": group})
    for file in files:
        durable.remove(file)


def _install(engine: EncryptingEngine, file: Path, found: RecoveredGroup, end: bytes) -> None:
    group, start = found.group_id, decode_state(found.checkpoint_state).start
    # The whole file is checked first: the records that the replica has are worth more than a part of it.
    *_, head = (head for head, _ in _checked_chunks(file, group, engine.cipher))
    capture = snapshots.capture_of(head)
    state = capture.state
    if capture.index < found.checkpoint_index or state.start != start or state.end > end:
        raise BadSnapshot("the log cannot go on from it, or it has keys of another replica")
    # 1.0.0rc1 may have begun with this file, and noted a position, which is about to be untrue.
    engine.write(with_note(group, Note(NOTE_VERSION, found.replica_id, end)), sync=True)
    for each in all_ranges(engine, group, start, end):
        for step in deletion_steps(engine, *each, snapshots.DELETE_BATCH_KEYS):
            engine.write(step())
    for _, records in _checked_chunks(file, group, engine.cipher):
        engine.write(records)
    engine.make_durable()
    whole = Note(NOTE_VERSION, found.replica_id, state.end, head=head.SerializeToString())
    mark = group_key(APPLIED, group), encode_applied(AppliedState(capture.index, capture.term))
    engine.write([mark, *with_note(group, whole)], sync=True)


def _checked_chunks(
    file: Path, group: GroupId, cipher: DiskCipher
) -> Iterator[tuple[control_pb2.SnapshotHead, list[snapshots.Record]]]:
    """Yield the records of each chunk, with the head. Raises `BadSnapshot` unless the file is whole."""
    with closing(_chunks(file, cipher)) as chunks:
        first = next(chunks, control_pb2.SnapshotChunk())
        head, after = first.head, b""
        ranges = state_ranges(group, snapshots.capture_of(head).state)
        crc = snapshots.head_checksum(head)
        for chunk in chain([first], chunks):
            records = [(record.key, record.value) for record in chunk.records]
            crc = crc32(b"".join(chain.from_iterable(records)), crc)
            if crc != chunk.crc32:
                raise BadSnapshot("a checksum is wrong")
            snapshots.check_differences(Differences(END, records), after, ranges, cipher)
            yield head, records
            if chunk.last:
                return
            after = records[-1][0] if records else after
    raise BadSnapshot("incomplete")


def _chunks(file: Path, cipher: DiskCipher) -> Generator[control_pb2.SnapshotChunk, None, None]:
    try:
        with file.open("rb") as source:
            while len(prefix := source.read(_LENGTH.size)) == _LENGTH.size:
                (length,) = _LENGTH.unpack(prefix)
                data = source.read(length)
                plain = cipher.decrypt_block(data, _PLACE) if data.startswith(NODE_MARK) else data
                if plain is None or len(data) < length:
                    raise BadSnapshot("a chunk is cut off, or under none of this node's keys")
                yield control_pb2.SnapshotChunk.FromString(plain)
    except DecodeError as error:
        raise BadSnapshot("a chunk cannot be decoded") from error
    except OSError as error:
        if error.errno != errno.EIO:
            raise
        raise BadSnapshot(str(error)) from error

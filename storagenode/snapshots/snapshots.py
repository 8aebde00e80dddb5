"""The protocol by which a replica becomes equal to another's snapshot, and the checks of what arrives (pure).

The receiver passes over its keys in order, one *window* at a time. Each request carries the fingerprints of the
records that it has in the window. The sender answers with the records that are not among them, and names the
fingerprints that it has too. The receiver deletes the rest. Behind its last record, one window covers all keys.

So a record stays only if both sides have just read the same bytes. Nothing is concluded from log indexes, which
begin anew in a split, or from the receiver's past. Whatever it has of the partition saves bytes: a stale state, a
damaged one, or half a copy from another sender.

A sender may *renew* its snapshot during a pass. It then sends another head, and the keys that have changed in the
part that is done.
"""

import struct
from bisect import bisect_right
from collections.abc import Iterable, Sequence
from hashlib import blake2b
from itertools import chain
from operator import lt
from typing import Final, TypeAlias

import msgspec
from zlib_ng.zlib_ng import crc32

from datamodel.errors import Corruption
from datamodel.items.stored_items import FORMAT_VERSION, LockedRecord, NewerRecord, check_record
from proto import control_pb2
from raft.group import LogIndex, NewerRelease, Term
from raft.membership import BadConfiguration, decode_configuration
from storagenode.encryption.cipher import TABLE_MARK, DiskCipher
from storagenode.engines.engine import DATA, Mutation, Range
from storagenode.replicas.capture import Capture
from storagenode.replicas.log_entries import NewerFormat, UnknownFormat, decode_state
from storagenode.replicas.state_ranges import check_state_record

Record: TypeAlias = tuple[bytes, bytes]

END: Final = b"\xff"
"""Sorts behind every key of the engine."""
DELETE_BATCH_KEYS = 500
"""The most keys that one step deletes."""
FINGERPRINT_SIZE: Final = 12

_HEAD = struct.Struct("<QQ")
_pack_lead = struct.Struct("<II").pack
_ITEM: Final = DATA[0]
_ITEM_VERSION: Final = bytes((FORMAT_VERSION, 0))
_HASHED_OF_ITEM: Final = 64  # its header, or the nonce of a locked one


class BadSnapshot(Exception):
    """The stream is incomplete, damaged, or not what was asked for."""


class NewerSnapshot(BadSnapshot, NewerRelease):
    """The snapshot is whole as far as was seen, and of a form that only a newer release knows."""


class Differences(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """The content of a chunk: how the receiver differs, from the end of the last chunk up to a key.

    Attributes:
        upto: The last key that the chunk covers; `END` for all.
        records: The records there that the receiver lacks, in order.
        same: The numbers of the request's fingerprints whose records the sender has there too.
        items: How many items and index entries the sender has there.
        changes: What a renewal has changed before this chunk's keys.
        is_exact: Whether no more such changes follow, so that the receiver equals the snapshot up to `upto`.
        is_renewal: Whether the chunk's head continues the pass. Any other new head begins one.
    """

    upto: bytes
    records: list[Record] = []
    same: list[int] = []
    items: int = 0
    changes: list[Mutation] = []
    is_exact: bool = True
    is_renewal: bool = False


_decode_differences = msgspec.msgpack.Decoder(Differences).decode


def fingerprints(records: Sequence[Record], cipher: DiskCipher) -> list[bytes]:
    """Return a fingerprint for each record of a snapshot to send. Equal records have the same on every node.

    An item's header names the write that made it, by its time in microseconds and its log index. So its body need
    not be hashed: a CRC-32 shows that it is undamaged, as it does for a read. Other records are hashed whole.
    """
    found = []
    fresh = blake2b(digest_size=FINGERPRINT_SIZE).copy  # quicker than the constructor
    for key, sent in records:
        value = _readable(key, sent, cipher) if sent[:2] == TABLE_MARK else sent
        hashed = value[:_HASHED_OF_ITEM] if key[0] == _ITEM else value
        digest = fresh()
        digest.update(_pack_lead(len(key), crc32(value)) + key + hashed)
        found.append(digest.digest())
    return found


def _readable(key: bytes, value: bytes, cipher: DiskCipher) -> bytes:
    """Decrypt a record under a table key if that is at hand, since each node has its own ciphertext."""
    try:
        return cipher.decrypt(key, value, True)
    except LockedRecord:
        return value


def count_items(records: Sequence[Record]) -> int:
    """Return how many of these ordered records are items or index entries, which sort first."""
    return bisect_right(records, _ITEM, key=lambda record: record[0][0])


def size_of(mutations: Iterable[Mutation]) -> int:
    """Return the bytes of these keys and values."""
    return sum(map(len, filter(None, chain.from_iterable(mutations))))


# --- ranges ---


def between(ranges: Iterable[Range], after: bytes, upto: bytes) -> list[Range]:
    """Return the parts of these ranges behind the key `after`, up to and with the key `upto`."""
    cut = ((max(start, after + b"\0"), min(end, upto + b"\0")) for start, end in ranges)
    return [(start, end) for start, end in cut if start < end]


def without(ranges: Iterable[Range], holes: Iterable[Range]) -> list[Range]:
    """Return the parts of these ranges that lie in none of the holes."""
    left = list(ranges)
    for first, behind in holes:
        sides = (((start, min(end, first)), (max(start, behind), end)) for start, end in left)
        left = [(start, end) for start, end in chain.from_iterable(sides) if start < end]
    return left


def within(ranges: Iterable[Range], keys: Iterable[bytes]) -> list[bytes]:
    """Return the keys that lie in one of these ranges, which are in order and do not overlap."""
    bounds = list(chain.from_iterable(ranges))
    return [key for key in keys if bisect_right(bounds, key) & 1]


# --- checks ---


def request_checksum(request: control_pb2.FetchSnapshotRequest) -> int:
    """Return where the running checksum of a window's chunks begins. It ties them to their request."""
    return crc32(request.snapshot_id + request.after_key + request.upto_key + request.fingerprints)


def head_checksum(head: control_pb2.SnapshotHead, crc: int = 0) -> int:
    """Return a running checksum after a head."""
    crc = crc32(_HEAD.pack(head.index, head.term), crc)
    for field in (head.configuration, head.state, head.snapshot_id, head.node_id.encode()):
        crc = crc32(field, crc)
    return crc


def capture_of(head: control_pb2.SnapshotHead) -> Capture:
    """Return what a head says, as the state of a copy. Raises `NewerSnapshot` or `BadSnapshot`."""
    try:
        members, state = decode_configuration(head.configuration), decode_state(head.state)
    except NewerFormat as error:
        raise NewerSnapshot(str(error)) from error
    except (UnknownFormat, BadConfiguration) as error:
        raise BadSnapshot(str(error)) from error
    state = msgspec.structs.replace(state, is_copy=True)
    return Capture(LogIndex(head.index), Term(head.term), members, state)


class ChunkReader:
    """Verifies the running checksum of the answer to one request, and decodes its chunks."""

    def __init__(self, request: control_pb2.FetchSnapshotRequest) -> None:
        self._crc = request_checksum(request)

    def read(self, chunk: control_pb2.SnapshotChunk) -> Differences:
        """Return the content of the next chunk. Raises `BadSnapshot`."""
        if chunk.HasField("head"):
            self._crc = head_checksum(chunk.head, self._crc)
        self._crc = crc32(encoded := chunk.differences, self._crc)
        if chunk.crc32 != self._crc:
            raise BadSnapshot(f"checksum {self._crc:#010x}, expected {chunk.crc32:#010x}")
        try:
            return _decode_differences(encoded)
        except msgspec.MsgspecError as error:
            raise BadSnapshot(str(error)) from error


def check_records(records: Iterable[Record]) -> None:
    """Verify records against their own checksums. Raises `Corruption`."""
    for key, value in records:
        if key[0] == _ITEM and value[:2] == _ITEM_VERSION:
            check_record(value, "item")  # saves nearly all of them a call
        else:
            check_state_record(key, value)


def check_differences(
    found: Differences, after: bytes, ranges: Sequence[Range], cipher: DiskCipher
) -> None:
    """Check that a chunk follows the key `after`, lies in a snapshot's ranges, and can be stored here.

    Raises:
        NewerSnapshot: Only a newer release can read it.
        BadSnapshot: Any other reason.
    """
    keys, changed = [key for key, _ in found.records], [key for key, _ in found.changes]
    if found.upto < after or not all(map(lt, keys, keys[1:])):
        raise BadSnapshot("keys out of order")
    for some, span in ((keys, (after, found.upto)), (changed, (b"", after))):
        if len(within(between(ranges, *span), some)) < len(some):
            raise BadSnapshot("a key outside the partition, or outside its chunk")
    # The sender has verified every record, and the chunk has a checksum. So an item's version says enough.
    others = [
        (key, value)
        for key, value in chain(found.records, found.changes)
        if value is not None and not (key[0] == _ITEM and value.startswith(_ITEM_VERSION))
    ]
    try:
        for key, value in others:
            check_state_record(key, value)
            if not cipher.can_import(key, value):
                raise BadSnapshot("this node has not been given the table's key yet")
    except NewerRecord as error:
        raise NewerSnapshot(str(error)) from error
    except Corruption as error:
        raise BadSnapshot(str(error)) from error

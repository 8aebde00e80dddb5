"""The node's one durable log: ordered, checksummed records of all groups, one batch and one fsync per turn.

    segment file := segment header, batch, receipt, batch, receipt, ..., zeros (preallocation)
    segment header := magic[8]  number:u64  first sequence:u64  crc32:u32                    (little endian)
    batch  := magic:u32  sequence:u64  length:u32  payload crc32:u32  header crc32:u32  payload[length]
    receipt := magic:u32  sequence:u64  crc32:u32                      or as many zeros
    payload := record, record, ...
    record := kind:u8  group:u64  length:u32  body[length]

    1 entry       index:u64 term:u64 command            appended behind index - 1
    2 truncation  index:u64 0:u64                       entries from index on are gone
    3 term        term:u64 (voted for + 1):u64          0: no vote in this term
    4 commit      index:u64 0:u64
    5 checkpoint  msgpack [index, term, first index, configuration, state]
    6 base        msgpack, all of a group but its entries, which follow as records; earlier ones do not count
    7 removal     the group is gone for ever
    8 encrypted   the batch's records, as a `LogCipher` has encrypted them for its segment and sequence; group 0

Checksums are seeded with the segment's number, so a recycled block is no batch. Batches are numbered without a
gap over all segments, and number N + 1 is written only when N is durable. A batch's receipt is written when the
batch is durable, before anybody hears of that, and is not waited for: it becomes durable with the next batch, or
after a moment of rest. Hence at recovery a damaged batch is a torn write, to be cut off, if neither its receipt nor
a valid batch with a higher number exists; otherwise something that may have been acknowledged is corrupt, and the
node must not start.

A process that dies leaves the receipt. So what is cut off was never acknowledged, unless the machine died within
that moment (`LogStorage.append`) and its disk had not kept what it said it had synced. Of that, only the other
replicas could tell. (Segments of format 1 have no receipts.)

A whole batch without a receipt may be one whose sync has failed. Its pages then stay readable, but count as
written, so no later sync stores them. Recovery therefore writes it again, before anything is built on it.

A group needs the records since its latest base. To free the oldest segment, every group rooted there is written
anew (a base and its entries) a few at a time; then the file goes. Kinds are never reused.

The last byte of `magic` is the format's number. Whatever else a later one changes, its segment header stays as
above: so a segment of a newer release is known from a damaged one, and so is a record of an unknown kind in a whole
batch. Both are left as they are (`group.NewerRelease`).
"""

import struct
from collections.abc import Callable

import msgspec
from zlib_ng.zlib_ng import crc32

from raft.group import Configuration, LogCipher, LogIndex, LogStorage, NewerRelease, ReplicaId, Term
from raft.journal import Checkpoint, GroupJournal
from raft.membership import SENTINEL_COMMAND, decode_configuration, encode_configuration
from raft.wire import INDEX, Entry

SEGMENT_MAGIC = b"quorlog2"
BATCH_MAGIC = struct.pack("<I", 0x51C0B10C)
RECEIPT_MAGIC = struct.pack("<I", 0x51C0ACED)
SEGMENT_HEADER = struct.Struct("<8sQQI")
BATCH_HEADER = struct.Struct("<4sQIII")
RECEIPT = struct.Struct("<4sQI")
# Bytes kept for the receipt behind each batch, by the segment's format.
RECEIPT_SIZES = {b"quorlog1": 0, SEGMENT_MAGIC: RECEIPT.size}
_RECORD = struct.Struct("<BQI")
_HOT = struct.Struct("<BQIQQ")  # a record header with the two integers that begin most bodies
_PAIR = struct.Struct("<QQ")

KIND_ENTRY = 1
KIND_TRUNCATION = 2
KIND_TERM = 3
KIND_COMMIT = 4
KIND_CHECKPOINT = 5
KIND_BASE = 6
KIND_REMOVAL = 7
KIND_ENCRYPTED = 8

# Closed segments that are kept before the oldest is freed: the longer that waits, the less must be rewritten.
SEGMENTS_KEPT = 3
# At most this much is rewritten with one batch to free a segment (one group may exceed it alone).
REWRITE_BYTES_PER_BATCH = 1 << 20
# All groups wait for the batch in which one is rewritten. So a long log is left until its next checkpoint has cut
# it: with each segment that is overdue, it may be longer by this much.
REWRITE_BYTES_PER_OVERDUE_SEGMENT = 8 << 20

_encode = msgspec.msgpack.Encoder().encode


class _CheckpointBody(msgspec.Struct, array_like=True):
    index: int
    term: int
    first_index: int
    configuration: bytes
    state: bytes


class _BaseBody(msgspec.Struct, array_like=True):
    replica_id: int
    configuration: bytes
    checkpoint_index: int
    checkpoint_term: int
    state: bytes
    first_index: int
    first_term: int
    first_command: bytes
    term: int
    voted_for: int | None
    commit: int


_decode_checkpoint = msgspec.msgpack.Decoder(_CheckpointBody).decode
_decode_base = msgspec.msgpack.Decoder(_BaseBody).decode


class Corruption(Exception):
    """The log is damaged where it was once durable. The node must not start from it."""


class NodeLog:
    """Gathers records into batches and writes one batch at a time.

    `on_durable(groups)` is called on the loop after each batch with the journals that had records in it.
    """

    journal_class = GroupJournal

    def __init__(
        self,
        storage: LogStorage,
        segment_bytes: int,
        on_durable: Callable[[list[GroupJournal]], None],
        cipher: LogCipher | None = None,
    ) -> None:
        self._storage = storage
        self._cipher = cipher
        self._segment_bytes = segment_bytes
        self._on_durable = on_durable
        self.journals: dict[int, GroupJournal] = {}
        self.batch = 1  # number of the batch that is gathering
        self.durable_batch = 0
        self.in_flight = False
        self._records: list[bytes] = []
        self._touched: dict[int, GroupJournal] = {}
        self._touched_in_flight: dict[int, GroupJournal] = {}
        self._lazy_commits: dict[int, GroupJournal] = {}
        self._must_sync = False
        self._waiters: list[tuple[int, Callable[[], None]]] = []
        self._segments: list[int] = []
        self._segment = 0
        self._segment_size = 0
        self._segment_fresh = False
        self._retired = 0  # the segments up to this one go, however few there are
        self._removal_batch = 0

    # gathering

    def touch(self, journal: GroupJournal) -> int:
        """Mark the journal as having a record in the batch being gathered; return that batch's number."""
        self._touched[journal.group] = journal
        return self.batch

    def record_entry(self, group: int, command: bytes, index: int, term: int) -> None:
        """Queue an entry."""
        self._records.append(_HOT.pack(KIND_ENTRY, group, 16 + len(command), index, term))
        self._records.append(command)

    def record_truncation(self, group: int, index: int) -> None:
        """Queue a truncation."""
        self._records.append(_HOT.pack(KIND_TRUNCATION, group, 16, index, 0))

    def record_term(self, group: int, term: int, voted_for: int | None) -> None:
        """Queue a term and vote."""
        vote = 0 if voted_for is None else voted_for + 1
        self._records.append(_HOT.pack(KIND_TERM, group, 16, term, vote))

    def record_commit(self, group: int, commit: int) -> None:
        """Queue a commit index."""
        self._records.append(_HOT.pack(KIND_COMMIT, group, 16, commit, 0))

    def note_commit(self, journal: GroupJournal) -> None:
        """Let the commit index be written with the next batch, whenever that is."""
        self._lazy_commits[journal.group] = journal

    def record_checkpoint(self, journal: GroupJournal, first_index: int) -> None:
        """Queue the journal's checkpoint."""
        checkpoint = journal.checkpoint
        body = _encode(
            _CheckpointBody(
                checkpoint.index,
                checkpoint.term,
                first_index,
                encode_configuration(checkpoint.configuration),
                checkpoint.state,
            )
        )
        self._records.append(_RECORD.pack(KIND_CHECKPOINT, journal.group, len(body)))
        self._records.append(body)

    def record_base(self, journal: GroupJournal) -> None:
        """Queue the whole group."""
        checkpoint = journal.checkpoint
        command, index, term = journal[0]
        body = _encode(
            _BaseBody(
                journal.replica_id,
                encode_configuration(checkpoint.configuration),
                checkpoint.index,
                checkpoint.term,
                checkpoint.state,
                index,
                term,
                command,
                journal.term,
                journal.voted_for,
                journal.commit,
            )
        )
        self._records.append(_RECORD.pack(KIND_BASE, journal.group, len(body)))
        self._records.append(body)
        for entry in journal[1:]:
            self.record_entry(journal.group, *entry)
        journal.root_segment = self._segment
        journal.root_batch = self.batch
        self._lazy_commits.pop(journal.group, None)

    def create(
        self,
        group: int,
        replica_id: ReplicaId,
        configuration: Configuration,
        index: LogIndex,
        term: Term,
        state: bytes,
    ) -> GroupJournal:
        """Create a new group's journal, which begins with a sentinel entry."""
        journal = self.journal_class(
            self,
            group,
            replica_id,
            Checkpoint(index, term, configuration, state),
            [(SENTINEL_COMMAND, index, term)],
            term=term,
            voted_for=None,
            commit=index,
        )
        self.journals[group] = journal
        journal.write_base()
        return journal

    def remove(self, group: int) -> None:
        """Forget the group."""
        journal = self.journals.pop(group)
        self._records.append(_RECORD.pack(KIND_REMOVAL, group, 0))
        self._lazy_commits.pop(group, None)
        self._touched.pop(group, None)
        self._must_sync = True
        journal.last_batch = self._removal_batch = self.batch

    def ask_sync(self) -> None:
        """Have the next batch written even if it is empty, which shows whether the disk works."""
        self._must_sync = True

    def when_durable(self, function: Callable[[], None]) -> bool:
        """Call `function` once all that is queued is durable. False: it already is, nothing will be called."""
        if self._must_sync or self._records or self._lazy_commits or self.has_retired_segments():
            self._must_sync = True
            self._waiters.append((self.batch, function))
            return True
        if self.in_flight:
            self._waiters.append((self.batch - 1, function))
            return True
        return False

    # writing

    @property
    def wants_sync(self) -> bool:
        """Whether something is queued that must not wait for a later batch."""
        return bool(self._touched) or self._must_sync

    def sync(self) -> list[GroupJournal]:
        """Write the gathered batch (nothing may be in flight). Returns the journals with records in it."""
        assert not self.in_flight
        for group, journal in self._lazy_commits.items():
            self.record_commit(group, journal.commit)
        self._lazy_commits.clear()
        if self._segment_size >= self._segment_bytes or self._segment == self._retired:
            self._roll()
        if self._is_oldest_due():
            self._rewrite_some()
        payload = b"".join(self._records)
        self._records.clear()
        parts = self._frame(payload)
        if self._segment_fresh:
            self._segment_fresh = False
            head = SEGMENT_HEADER.pack(SEGMENT_MAGIC, self._segment, self.batch, 0)[:-4]
            parts = (head, struct.pack("<I", crc32(head)), *parts)
        data = b"".join(parts)
        receipt = _receipt(self.batch, self._segment)
        self._segment_size += len(data) + len(receipt)
        self.in_flight = True
        self.batch += 1
        self._must_sync = False
        self._touched_in_flight, self._touched = self._touched, {}
        touched = list(self._touched_in_flight.values())
        self._storage.append(data, self._written, receipt)
        return touched

    def _frame(self, payload: bytes) -> tuple[bytes, ...]:
        """Return the parts of a batch. They are joined once, since each copy of a rewritten group takes long."""
        record = b""  # the head of the record that holds an encrypted payload
        if self._cipher is not None:
            block = self._cipher.encrypt_block(payload, _place(self._segment, self.batch))
            if block is not payload:
                record, payload = _RECORD.pack(KIND_ENCRYPTED, 0, len(block)), block
        seed = self._segment & 0xFFFFFFFF
        length, checksum = len(record) + len(payload), crc32(payload, crc32(record, seed))
        head = BATCH_HEADER.pack(BATCH_MAGIC, self.batch, length, checksum, 0)[:-4]
        return head, struct.pack("<I", crc32(head, seed)), record, payload

    def _written(self) -> None:
        self.in_flight = False
        self.durable_batch = self.batch - 1
        touched = list(self._touched_in_flight.values())
        self._touched_in_flight = {}
        self._free_segments()
        due: list[Callable[[], None]] = []
        if self._waiters:
            due = [function for batch, function in self._waiters if batch <= self.durable_batch]
            self._waiters = [
                (batch, each) for batch, each in self._waiters if batch > self.durable_batch
            ]
        self._on_durable(touched)
        for function in due:
            function()

    # segments

    @property
    def segment_count(self) -> int:
        """The number of segments on disk."""
        return len(self._segments)

    def retire_segments(self) -> None:
        """Have all that was written so far rewritten and freed. Each later batch does a part of that."""
        self._retired = self._segment - self._segment_fresh

    def has_retired_segments(self) -> bool:
        """Whether `retire_segments` needs more batches."""
        return bool(self._retired) and self._segments[0] <= self._retired

    def is_removing_segments(self) -> bool:
        """Whether a freed segment is still on the disk."""
        return self._storage.is_removing()

    def _is_oldest_due(self) -> bool:
        count = len(self._segments)
        return count > SEGMENTS_KEPT + 1 or (count > 1 and self._segments[0] <= self._retired)

    def _roll(self) -> None:
        self._segment += 1
        self._storage.roll(self._segment)
        self._segments.append(self._segment)
        self._segment_size = 0
        self._segment_fresh = True

    def _rewrite_some(self) -> None:
        oldest = self._segments[0]
        budget = REWRITE_BYTES_PER_BATCH
        overdue = len(self._segments) - SEGMENTS_KEPT - 1
        # A replica that catches up can have more than a segment even just after a checkpoint. It would keep every
        # segment, so it is rewritten once that frees four times as much.
        worthwhile_bytes = max(overdue // 4, 1) * self._segment_bytes
        log_bytes_max = min(overdue * REWRITE_BYTES_PER_OVERDUE_SEGMENT, worthwhile_bytes)
        for journal in self.journals.values():
            if journal.root_segment <= oldest:
                # A group that its owner has not checkpointed for long would be copied again and again.
                if journal.log_bytes > log_bytes_max and oldest > self._retired:
                    continue
                journal.write_base()
                budget -= journal.log_bytes + len(journal.checkpoint.state)
                if budget <= 0:
                    return

    def _free_segments(self) -> None:
        # Until a group's removal is durable, its other records need their base.
        while self._is_oldest_due() and self._removal_batch <= self.durable_batch:
            oldest = self._segments[0]
            for journal in self.journals.values():
                if journal.root_segment <= oldest or journal.root_batch > self.durable_batch:
                    return
            del self._segments[0]
            self._storage.remove(oldest)

    # recovery

    def recover(self) -> None:
        """Read all segments, repair a torn tail, fill `journals`, and open a new segment.

        Raises:
            Corruption: Damage that a torn last write cannot explain.
            NewerRelease: The log is whole, and a newer release's. Nothing was changed.
        """
        replay = _Replay(self)
        numbers = sorted(self._storage.segments())
        expected: int | None = None
        tails: dict[int, tuple[int, bytes]] = {}  # how segments are to end, and from which offset
        for position, number in enumerate(numbers):
            is_last = position == len(numbers) - 1
            expected = self._read_segment(number, expected, replay, tails, is_last=is_last)
        self.journals = replay.finish()
        for number, (offset, tail) in tails.items():
            self._storage.rewrite_tail(number, offset, tail)
            if offset + len(tail) == 0:
                # Nothing was ever durable in it. (Empty now, so that it is harmless should the removal not last.)
                self._storage.remove(number)
        self.batch = expected if expected is not None else 1
        self.durable_batch = self.batch - 1
        self._segments = sorted(self._storage.segments())
        self._segment = numbers[-1] if numbers else 0
        self._roll()

    def _read_segment(
        self,
        number: int,
        expected: int | None,
        replay: "_Replay",
        tails: dict[int, tuple[int, bytes]],
        *,
        is_last: bool,
    ) -> int | None:
        """Replay a segment; returns the batch that must follow."""
        data = self._storage.read(number)
        position = 0
        durable = 0  # up to here a receipt or a later batch proves that a sync has succeeded
        header = parse_segment_header(data, number)
        if header is not None:
            first, receipt_size = header
            if expected is not None and first != expected:
                raise Corruption(f"segment {number} begins at batch {first}, expected {expected}")
            expected = first
            position = SEGMENT_HEADER.size
            while (batch := _parse_batch(data, position, number)) is not None:
                sequence, start, end = batch
                if sequence != expected:
                    raise Corruption(f"batch {sequence} where {expected} belongs, segment {number}")
                replay.batch(self._decrypted(data[start:end], number, sequence), number)
                if _parse_receipt(data, end, number) == sequence:
                    durable = end
                elif sequence > first:
                    durable = position - receipt_size
                expected += 1
                position = end + receipt_size
        self._check_tail(data, position, number, expected, is_last=is_last)
        if is_last or position == 0:
            tails[number] = durable, data[durable:position].ljust(position - durable, b"\0")
        return expected

    def _decrypted(self, payload: bytes, segment: int, sequence: int) -> bytes:
        if self._cipher is None or not payload or payload[0] != KIND_ENCRYPTED:
            return payload
        records = self._cipher.decrypt_block(payload[_RECORD.size :], _place(segment, sequence))
        if records is None:
            raise Corruption(
                f"batch {sequence} of segment {segment} is under none of this node's keys"
            )
        return records

    @staticmethod
    def _check_tail(
        data: bytes, position: int, number: int, expected: int | None, *, is_last: bool
    ) -> None:
        """Check that the last good batch is followed by nothing, or by one torn write at the log's end."""
        if not is_last:
            if data[position:].strip(b"\0"):
                raise Corruption(f"segment {number} is damaged at {position}")
            return
        found: list[int] = []
        search = position
        while (search := data.find(BATCH_MAGIC, search)) >= 0:
            batch = _parse_batch(data, search, number)
            if batch is not None:
                found.append(batch[0])
            search += 1
        search = position
        while (search := data.find(RECEIPT_MAGIC, search)) >= 0:
            sequence = _parse_receipt(data, search, number)
            if sequence is not None and (expected is None or sequence >= expected):
                raise Corruption(
                    f"segment {number} is damaged at {position}, batch {sequence} was durable"
                )
            search += 1
        if (expected is not None and any(sequence > expected for sequence in found)) or len(
            set(found)
        ) > 1:
            raise Corruption(f"segment {number} is damaged at {position}, later batches are whole")


def _place(segment: int, sequence: int) -> bytes:
    return b"log" + _PAIR.pack(segment, sequence)


def _receipt(sequence: int, number: int) -> bytes:
    head = RECEIPT.pack(RECEIPT_MAGIC, sequence, 0)[:-4]
    return head + struct.pack("<I", crc32(head, number & 0xFFFFFFFF))


def _parse_receipt(data: bytes, position: int, number: int) -> int | None:
    if position + RECEIPT.size > len(data):
        return None
    _, sequence, _ = RECEIPT.unpack_from(data, position)
    whole = data[position : position + RECEIPT.size] == _receipt(sequence, number)
    return int(sequence) if whole else None


def parse_segment_header(data: bytes, number: int) -> tuple[int, int] | None:
    """Return (first batch, size of a receipt) from a segment's header; None if the header is damaged.

    Raises:
        Corruption: The header is another segment's.
        NewerRelease: The segment is intact, and of an unknown format.
    """
    if len(data) < SEGMENT_HEADER.size:
        return None
    magic, written, first, checksum = SEGMENT_HEADER.unpack_from(data)
    if crc32(data[: SEGMENT_HEADER.size - 4]) != checksum:
        return None
    if magic not in RECEIPT_SIZES:
        if not magic.startswith(SEGMENT_MAGIC[:-1]):
            return None
        raise NewerRelease(f"log segment {number} is of format {magic[-1:].decode('latin-1')!r}")
    if written != number:
        raise Corruption(f"file of segment {number} holds segment {written}")
    return int(first), RECEIPT_SIZES[magic]


def _parse_batch(data: bytes, position: int, number: int) -> tuple[int, int, int] | None:
    """(sequence, payload start, payload end) of a whole batch at `position`, else None."""
    start = position + BATCH_HEADER.size
    if start > len(data):
        return None
    seed = number & 0xFFFFFFFF
    magic, sequence, length, checksum, own = BATCH_HEADER.unpack_from(data, position)
    if magic != BATCH_MAGIC or crc32(data[position : start - 4], seed) != own:
        return None
    end = start + length
    if end > len(data) or crc32(data[start:end], seed) != checksum:
        return None
    return sequence, start, end


class _Image:
    """A group as far as the log has been read."""

    __slots__ = ("checkpoint", "commit", "entries", "replica_id", "root", "term", "voted_for")

    def __init__(self, body: _BaseBody, root: int) -> None:
        self.replica_id = ReplicaId(body.replica_id)
        self.checkpoint = Checkpoint(
            LogIndex(body.checkpoint_index),
            Term(body.checkpoint_term),
            decode_configuration(body.configuration),
            body.state,
        )
        self.entries: list[Entry] = [(body.first_command, body.first_index, body.first_term)]
        self.term = body.term
        self.voted_for = body.voted_for
        self.commit = body.commit
        self.root = root

    def position(self, index: int) -> int:
        position = index - self.entries[0][INDEX]
        if not 0 < position < len(self.entries):
            raise Corruption(f"index {index} is not in the log")
        return position


class _Replay:
    """Rebuilds the groups from the log's records, in order."""

    def __init__(self, log: NodeLog) -> None:
        self._log = log
        self._images: dict[int, _Image] = {}
        # Groups with records whose base was in a segment that is gone: a later base or removal must follow.
        self._orphans: set[int] = set()

    def batch(self, payload: bytes, segment: int) -> None:
        position, end = 0, len(payload)
        while position < end:
            kind, group, length = _RECORD.unpack_from(payload, position)
            position += _RECORD.size
            body = payload[position : position + length]
            position += length
            try:
                self._record(kind, group, body, segment)
            except (msgspec.MsgspecError, UnicodeDecodeError, struct.error) as error:
                raise Corruption(f"record of kind {kind}, group {group}: {error}") from error

    def _record(self, kind: int, group: int, body: bytes, segment: int) -> None:
        if not KIND_ENTRY <= kind <= KIND_REMOVAL:
            raise NewerRelease(f"log segment {segment} has a record of kind {kind}")
        if kind == KIND_BASE:
            self._orphans.discard(group)
            self._images[group] = _Image(_decode_base(body), segment)
            return
        if kind == KIND_REMOVAL:
            self._orphans.discard(group)
            self._images.pop(group, None)
            return
        image = self._images.get(group)
        if image is None:
            self._orphans.add(group)
            return
        if kind == KIND_CHECKPOINT:
            _replay_checkpoint(image, _decode_checkpoint(body))
            return
        first, second = _PAIR.unpack_from(body)
        if kind == KIND_ENTRY:
            last_index = image.entries[-1][INDEX]
            if first != last_index + 1:
                raise Corruption(f"entry {first} behind {last_index}, group {group}")
            image.entries.append((body[_PAIR.size :], first, second))
        elif kind == KIND_TRUNCATION:
            del image.entries[image.position(first) :]
        elif kind == KIND_TERM:
            image.term = first
            image.voted_for = second - 1 if second else None
        else:
            assert kind == KIND_COMMIT
            image.commit = max(image.commit, first)

    def finish(self) -> dict[int, GroupJournal]:
        if self._orphans:
            raise Corruption(f"records without a base: groups {sorted(self._orphans)}")
        journals = {}
        for group, image in self._images.items():
            journal = self._log.journal_class(
                self._log,
                group,
                image.replica_id,
                image.checkpoint,
                image.entries,
                term=image.term,
                voted_for=image.voted_for,
                commit=image.commit,
            )
            journal.root_segment = image.root
            journals[group] = journal
        return journals


def _replay_checkpoint(image: _Image, body: _CheckpointBody) -> None:
    first = image.entries[0][INDEX]
    position = body.first_index - first
    if not 0 <= position < len(image.entries):
        raise Corruption(f"checkpoint cuts at {body.first_index}, log begins at {first}")
    if position:
        del image.entries[:position]
    image.checkpoint = Checkpoint(
        LogIndex(body.index),
        Term(body.term),
        decode_configuration(body.configuration),
        body.state,
    )

"""Sends snapshots: what a receiver lacks of a replica's state, in chunks at a bounded rate.

A snapshot that is being sent is *held*: the engine's state is pinned, under an id that is never given twice. It
stays held for a while after each request, so a receiver that comes back goes on where it was.

Meanwhile the sender notes which of the replica's keys are written. When the engine's snapshot expires, or the log
no longer reaches back to it, the sender *renews* it: it takes another, and sends those keys again as far as the
receiver has got. So a pass may take longer than any snapshot lives. These changes stand in for log entries, and
like those they are outside the rate limit.

Bounds: `HELD_MAX` snapshots at once (idle ones, and those whose receivers take nothing, are evicted, the longest
idle first; beyond that, `Busy`), each held for a time that follows from how long its transfer took. All streams of
a node share one rate.

Taking each range from another snapshot, and replaying the log from the oldest, would leave the replica without a
state until that replay ends. The log that it needs may be given up by then.
"""

import asyncio
import logging
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import contextmanager

import msgspec
from zlib_ng.zlib_ng import crc32

from proto import control_pb2
from raft.group import Configuration, Environment, Timer
from raft.membership import encode_configuration
from runtime.jobs.scheduler import UNPACED, Scheduler
from storagenode.encryption.cipher import PLAIN, DiskCipher
from storagenode.engines.bulk_reads import PacedReads, slices
from storagenode.engines.engine import Mutation, Snapshot, SnapshotExpired
from storagenode.replicas.apply_round import ApplyRound
from storagenode.replicas.log_entries import encode_state
from storagenode.replicas.replica import Replica
from storagenode.replicas.state_ranges import check_state_record, future_ranges, state_ranges
from storagenode.snapshots import snapshots
from storagenode.snapshots.snapshots import END, FINGERPRINT_SIZE, Differences, between, within
from storagenode.snapshots.token_bucket import TokenBucket

log = logging.getLogger(__name__)

CHUNK_BYTES = 2 << 20
CHUNK_RECORDS = 2000
"""A chunk ends at this many records or at `CHUNK_BYTES`: handling one holds up the receiver's loop for about ten
milliseconds.
"""
SHORT_CHUNK_BYTES = 256 << 10
SHORT_CHUNK_RECORDS = 250
"""The same limits for a move while jobs give way to clients."""
CHUNKS_PER_S_MIN = 16
CHUNK_BYTES_MIN = 2 << 10
"""At a low rate chunks are smaller, so that no receiver takes the sender for silent."""
CHANGES_BYTES = 2 << 20
"""The most that a chunk carries of a renewal's changes, at any rate."""
CHANGED_KEYS_MAX = 400_000
"""The written keys that are noted for one snapshot, some 50 MB. At half of them it is renewed. Beyond them it
cannot be any more: if it expires then, the receiver begins another pass."""
HELD_MAX = 8
HELD_S = 60.0
"""Minimum time that a snapshot is held after its last stream."""
HELD_S_MAX = 1800.0
SILENT_S = 60.0
"""How long a receiver may take nothing before its snapshot can be evicted for another."""
RATE_BYTES = 96 << 20
"""Default limit on the bytes per second that a node sends, and that it receives."""
BURST_S = 0.1
_ID_BYTES = 16


class Busy(Exception):
    """The node is at its limit of held snapshots, or has had to release this one. A retry may succeed."""


class Unsound(Exception):
    """The replica was found damaged while its state was sent: what was sent must not be used."""


def is_move(configuration: Configuration, is_up: Callable[[str], bool]) -> bool:
    """Whether a copy only moves a replica: it is for a learner, and no voter is lost.

    A move is a job that gives way to clients. Any other copy restores a replica, and comes first.
    """
    members = configuration.members
    has_learner = any(each.is_learner for each in members)
    return has_learner and all(each.is_learner or is_up(each.node_id) for each in members)


class HeldSnapshot:
    """A snapshot and who reads it. Made by `SnapshotSender`.

    Attributes:
        changed: The keys that were written since the snapshot; None if they are not known.
        reader: The request that is being answered. A later one takes its place.
        active_at: When something was last sent of it.
        is_awaited: Whether a window has been sent, and the request for the next is due.
    """

    def __init__(self, number: bytes, replica: Replica, snapshot: Snapshot, now: float) -> None:
        self.id = number
        self.replica = replica
        self.capture = replica.capture()
        self.snapshot = snapshot
        self.changed: dict[bytes, None] | None = {}
        self.reader: control_pb2.FetchSnapshotRequest | None = None
        self.taken_at = self.active_at = now
        self.is_sent = self.is_awaited = False
        self.timer: Timer | None = None
        self._faults, self._copies = replica.status.faults, replica.status.copies
        self._watched = future_ranges(replica.group_id, replica.start, replica.end)

    @property
    def is_sound(self) -> bool:
        """Whether nothing was found wrong with the replica since."""
        return self.replica.status.faults == self._faults

    @property
    def is_renewable(self) -> bool:
        """Whether the replica's present state differs from the snapshot only in the keys of `changed`."""
        status = self.replica.status
        return self.changed is not None and status.serves and status.copies == self._copies

    def is_usable(self, at_least: int) -> bool:
        """Whether the snapshot can still be read, and is at or past this index."""
        return not self.snapshot.is_expired and self.capture.index >= at_least

    def note(self, mutations: list[Mutation]) -> None:
        """Note the replica's keys in a batch that the node has applied."""
        if self.changed is not None:
            self.changed |= dict.fromkeys(within(self._watched, [key for key, _ in mutations]))
            if len(self.changed) > CHANGED_KEYS_MAX:
                self.changed = None

    def lease_s(self, now: float) -> float:
        """Return how long to hold the snapshot from now: a long transfer may be slow to resume."""
        return HELD_S if self.is_sent else min(HELD_S_MAX, max(HELD_S, now - self.taken_at))

    def head(self, node_id: str) -> control_pb2.SnapshotHead:
        """Return the head that names and describes the snapshot."""
        return control_pb2.SnapshotHead(
            index=self.capture.index,
            term=self.capture.term,
            configuration=encode_configuration(self.capture.configuration),
            state=encode_state(self.capture.state),
            snapshot_id=self.id,
            node_id=node_id,
        )


class _Answer:
    """Makes the chunks that answer one request, through any number of renewals.

    Attributes:
        backlog: The keys that renewals have changed, and that are still to be sent.
        is_done: Whether the last chunk has been made.
    """

    def __init__(
        self,
        held: HeldSnapshot,
        request: control_pb2.FetchSnapshotRequest,
        node_id: str,
        cipher: DiskCipher,
    ) -> None:
        self.backlog: list[bytes] = []
        self.is_done = False
        self._held, self._request, self._node_id, self._cipher = held, request, node_id, cipher
        self._is_known = request.snapshot_id == held.id  # to the receiver
        self._after = request.after_key if self._is_known else b""
        # Of a new snapshot the receiver gets only the head, and then begins its pass.
        self._upto = max(request.upto_key, self._after) if self._is_known else b""
        self._named = request.snapshot_id if request.upto_key else b""  # the head that it has
        self._crc = snapshots.request_checksum(request)

    def chunks(
        self, chunk_records: int, chunk_bytes: int
    ) -> Iterator[tuple[control_pb2.SnapshotChunk, int, int]]:
        """Yield chunks of the present snapshot, each with its bytes and those that the rate limit counts.

        It blocks on the disk. A step that raises changes nothing, so another call goes on from there.
        """
        held, known = self._held, self._request.fingerprints
        places = range(0, len(known), FINGERPRINT_SIZE)
        theirs = {known[at : at + FINGERPRINT_SIZE]: n for n, at in enumerate(places)}
        ranges = state_ranges(held.replica.group_id, held.capture.state)
        left = between(ranges, self._after, self._upto)
        ahead = slices(held.snapshot, left, chunk_records, chunk_bytes) if left else iter(())
        while not self.is_done:
            changes, rest = self._read_changes(between(ranges, b"", self._after))
            # Even an empty chunk goes out, so that the receiver does not take us for silent.
            taken = ([], 0) if rest else next(ahead, None)
            if taken == ([], 0) and not rest:
                taken = next(ahead, None)  # the end must not take two steps of one snapshot
            records = [] if taken is None else taken[0]
            upto = self._upto if taken is None else records[-1][0] if records else self._after
            items, same = snapshots.count_items(records), []
            if theirs:
                numbers = list(map(theirs.get, snapshots.fingerprints(records, self._cipher)))
                same = [n for n in numbers if n is not None]
                records = [each for each, n in zip(records, numbers, strict=True) if n is None]
            snapshots.check_records(records)
            found = Differences(upto, records, same, items, changes, not rest, self._is_known)
            chunk, size = self._encode(found)
            del self.backlog[rest:]
            self._after, self.is_done, self._is_known = upto, taken is None, True
            yield chunk, size, size - snapshots.size_of(changes)

    def _read_changes(self, done: list[tuple[bytes, bytes]]) -> tuple[list[Mutation], int]:
        """Read keys from the backlog's end, if they lie in these ranges. Also return how many are left."""
        changes: list[Mutation] = []
        keys, rest, size = self.backlog[-CHUNK_RECORDS:], len(self.backlog), 0
        wanted = set(within(done, keys))
        while keys and size < CHANGES_BYTES:
            rest -= 1
            if (key := keys.pop()) in wanted:
                if (value := self._held.snapshot.get(key)) is not None:
                    check_state_record(key, value)
                    size += len(value)
                changes.append((key, value))
        return changes, rest

    def _encode(self, found: Differences) -> tuple[control_pb2.SnapshotChunk, int]:
        chunk = control_pb2.SnapshotChunk(last=found.upto == END and found.is_exact)
        if self._named != self._held.id:
            self._named = self._held.id
            chunk.head.CopyFrom(self._held.head(self._node_id))
            self._crc = snapshots.head_checksum(chunk.head, self._crc)
        chunk.differences = encoded = msgspec.msgpack.encode(found)
        chunk.crc32 = self._crc = crc32(encoded, self._crc)
        return chunk, len(encoded)


def rate_limit(bytes_per_s: int) -> TokenBucket:
    """A node's budget for one direction."""
    return TokenBucket(bytes_per_s, bytes_per_s * BURST_S)


class SnapshotSender:
    """All snapshots that a node sends.

    Attributes:
        sent: Snapshots that were sent to their end.
        continued: Transfers that went on where an earlier one had stopped.
        renewed: Snapshots that were replaced by newer ones during a transfer.
        bytes_sent: The content of chunks.
    """

    def __init__(
        self,
        take_snapshot: Callable[[], Snapshot],
        apply_round: ApplyRound,
        environment: Environment,
        rate_bytes: int = RATE_BYTES,
        cipher: DiskCipher = PLAIN,
        jobs: Scheduler = UNPACED,
        is_up: Callable[[str], bool] = lambda node_id: False,
    ) -> None:
        """Create. `rate_bytes` per second, over all streams; 0: no limit. `is_up` is for `is_move`."""
        self.sent = 0
        self.continued = 0
        self.renewed = 0
        self.bytes_sent = 0
        self._take_snapshot = take_snapshot
        self._round = apply_round
        self._environment = environment
        self._cipher = cipher
        self._bucket = rate_limit(rate_bytes)
        by_rate = rate_bytes // CHUNKS_PER_S_MIN if rate_bytes else CHUNK_BYTES
        self._chunk_bytes = min(CHUNK_BYTES, max(by_rate, CHUNK_BYTES_MIN))
        self._jobs, self._is_up = jobs, is_up
        self._moves, self._rebuilds = PacedReads(jobs), PacedReads(jobs)
        self._held: dict[bytes, HeldSnapshot] = {}

    @property
    def held(self) -> int:
        """Snapshots held now."""
        return len(self._held)

    @contextmanager
    def hold(
        self, replica: Replica, request: control_pb2.FetchSnapshotRequest
    ) -> Iterator[HeldSnapshot]:
        """Hold a snapshot of `replica` for streaming; it stays held for a while afterwards.

        It is the one that the request names, if that can be continued, else a new one.

        Raises:
            Busy: Too many snapshots are held.
        """
        held = self._held.get(request.snapshot_id)
        if held is not None and not (
            held.replica is replica
            and held.is_sound
            and (held.is_usable(request.at_least_index) or held.is_renewable)
        ):
            self._release(held)
            held = None
        if held is None:
            held = self._capture(replica)
        held.reader, held.is_awaited = request, False
        if held.timer is not None:
            held.timer.cancel()
        try:
            yield held
        finally:
            if held.reader is request:
                self._hold_for_a_while(held)

    async def stream(
        self, held: HeldSnapshot, request: control_pb2.FetchSnapshotRequest, node_id: str
    ) -> AsyncIterator[control_pb2.SnapshotChunk]:
        """Yield the chunks that answer a request, as fast as the caller and the rate limit allow.

        Raises:
            Busy: The snapshot was evicted, or has expired and cannot be renewed.
            Corruption, EngineFailure, Unsound: The replica is damaged.
        """
        is_known = request.snapshot_id == held.id
        if not (is_known and request.upto_key):
            self.continued += is_known
            log.info("sending a snapshot", extra={**_described(held), "continued": is_known})
        answer = _Answer(held, request, node_id, self._cipher)
        while not answer.is_done:
            if _wants_renewal(held, request, answer):
                self._renew(held, answer)
            try:
                async for chunk, size, limited in self._chunks(held, answer):
                    await asyncio.sleep(self._bucket.take(limited, self._environment.now()))
                    _check_reader(held, request)
                    self.bytes_sent += size
                    held.active_at = self._environment.now()
                    if chunk.last and not held.is_sent:
                        held.is_sent = True
                        self.sent += 1
                        log.info("snapshot sent", extra=_described(held))
                    yield chunk
                    _check_reader(held, request)
                    if answer.is_done or _wants_renewal(held, request, answer):
                        break
            except SnapshotExpired:
                _check_reader(held, request)
        held.is_awaited = bool(request.upto_key) and not held.is_sent

    def _chunks(
        self, held: HeldSnapshot, answer: _Answer
    ) -> AsyncIterator[tuple[control_pb2.SnapshotChunk, int, int]]:
        if not is_move(held.replica.configuration, self._is_up):
            chunks = answer.chunks(CHUNK_RECORDS, self._chunk_bytes)
            return self._rebuilds.run(chunks, comes_first=True)
        records = self._jobs.step_size(SHORT_CHUNK_RECORDS, CHUNK_RECORDS)
        size = self._jobs.step_size(SHORT_CHUNK_BYTES, self._chunk_bytes)
        return self._moves.run(answer.chunks(records, size))

    def release_all_of(self, replica: Replica) -> None:
        """Release the snapshots of a replica that has closed. They would pin the space of its deleted data."""
        for held in [each for each in self._held.values() if each.replica is replica]:
            self._release(held)

    def close(self) -> None:
        """Release all held snapshots."""
        for held in list(self._held.values()):
            self._release(held)

    def _capture(self, replica: Replica) -> HeldSnapshot:
        if len(self._held) >= HELD_MAX:
            silent = self._environment.now() - SILENT_S
            idle = [
                each
                for each in self._held.values()
                if (each.reader is None and not each.is_awaited) or each.active_at < silent
            ]
            if not idle:
                raise Busy(f"{HELD_MAX} snapshots are being sent")
            self._release(min(idle, key=lambda held: held.active_at))
        self._round.flush()
        number = self._environment.random.randbytes(_ID_BYTES)
        held = HeldSnapshot(number, replica, self._take_snapshot(), self._environment.now())
        self._held[number] = held
        self._round.watchers.append(held.note)
        return held

    def _renew(self, held: HeldSnapshot, answer: _Answer) -> None:
        """Replace the snapshot by one of now. It gets another id, which a receiver names only with all changes."""
        self._round.flush()
        if not held.is_renewable or len(answer.backlog) > CHANGED_KEYS_MAX:
            self._release(held)
            raise Busy("the snapshot has expired")
        assert held.changed is not None
        held.changed |= dict.fromkeys(answer.backlog)
        answer.backlog, held.changed = list(held.changed), {}
        held.snapshot.close()
        held.capture, held.snapshot = held.replica.capture(), self._take_snapshot()
        del self._held[held.id]
        held.id = self._environment.random.randbytes(_ID_BYTES)
        self._held[held.id] = held
        self.renewed += 1
        log.info("snapshot renewed", extra={**_described(held), "keys": len(answer.backlog)})

    def _hold_for_a_while(self, held: HeldSnapshot) -> None:
        held.reader = None
        now = held.active_at = self._environment.now()
        held.timer = self._environment.call_later(held.lease_s(now), lambda: self._release(held))

    def _release(self, held: HeldSnapshot) -> None:
        if self._held.pop(held.id, None) is None:
            return
        if held.timer is not None:
            held.timer.cancel()
        held.reader = None
        self._round.watchers.remove(held.note)
        held.snapshot.close()


def _wants_renewal(
    held: HeldSnapshot, request: control_pb2.FetchSnapshotRequest, answer: _Answer
) -> bool:
    is_crowded = held.is_renewable and 2 * len(held.changed or ()) >= CHANGED_KEYS_MAX
    return not held.is_usable(request.at_least_index) or (is_crowded and not answer.backlog)


def _check_reader(held: HeldSnapshot, request: control_pb2.FetchSnapshotRequest) -> None:
    if not held.is_sound:
        raise Unsound("found damaged while it was sent")
    if held.reader is not request:
        raise Busy("its replica has closed, or its receiver was silent while others wait")


def _described(held: HeldSnapshot) -> dict[str, int]:
    return {"group": held.replica.group_id, "index": held.capture.index}

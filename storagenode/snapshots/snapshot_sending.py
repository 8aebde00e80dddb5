"""Sends snapshots: one state of a replica, held while somebody receives it, in chunks at a bounded rate.

A snapshot that is being sent is *held*: the engine's state is pinned, under an id that is never given twice, and
the group's log is kept from there on, so that the receiver can go on from the log. When the stream is cut off, it
stays held for a while: a receiver that comes back gets the rest, out of the very same state. Nothing else is ever
continued; if it is no longer held, another snapshot begins. Once it is sent to its end, the engine's state is soon
let go, since it keeps deleted data on the disk. The log stays held while the receiver installs the snapshot.

Bounds: `HELD_MAX` snapshots at once (idle ones, and those whose receivers take nothing, are evicted, the longest
idle first; beyond that, `Busy`), each held for a time that follows from how long its transfer took. All streams of
a node share one rate.
"""

import asyncio
import logging
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import contextmanager

from proto import control_pb2
from raft.group import Environment, GroupId, LogIndex, Timer
from raft.membership import encode_configuration
from storagenode.engines.bulk_reads import PacedReads, slices
from storagenode.engines.engine import Snapshot
from storagenode.replicas.log_entries import encode_state
from storagenode.replicas.replica import Capture, Replica
from storagenode.replicas.state_ranges import check_state_record, state_ranges
from storagenode.snapshots.snapshots import crc32_of, head_checksum
from storagenode.snapshots.token_bucket import TokenBucket

log = logging.getLogger(__name__)

CHUNK_BYTES = 1 << 20
CHUNK_RECORDS = 512
"""A chunk ends at this many records or at `CHUNK_BYTES`: handling one holds up the receiver's loop for a
few milliseconds.
"""
CHUNKS_PER_S_MIN = 16
CHUNK_BYTES_MIN = 64 << 10
"""At a low rate chunks are smaller, so that no receiver takes the sender for silent."""
HELD_MAX = 8
HELD_S = 60.0
"""Minimum time that a snapshot is held after its last stream."""
HELD_S_MAX = 1800.0
INSTALLATION_FACTOR = 4
"""The log is held for this multiple of a complete transfer's duration: installing takes longer than sending."""
SILENT_S = 60.0
"""How long a receiver may take nothing before its snapshot can be evicted for another."""
RATE_BYTES = 96 << 20
"""Default limit on the bytes per second that a node sends, and that it receives."""
BURST_S = 0.1
_ID_BYTES = 16


class Busy(Exception):
    """The node is at its limit of held snapshots. A retry may succeed."""


class Unsound(Exception):
    """The replica was found damaged while its state was sent: what was sent must not be used."""


class HeldSnapshot:
    """A snapshot and who reads it. Made by `SnapshotSender`."""

    __slots__ = (
        "active_at",
        "capture",
        "faults",
        "id",
        "is_sent",
        "readers",
        "replica",
        "snapshot",
        "taken_at",
        "timer",
    )

    def __init__(self, number: bytes, replica: Replica, snapshot: Snapshot, now: float) -> None:
        self.id = number
        self.replica = replica
        self.capture: Capture = replica.capture()
        self.snapshot = snapshot
        self.faults = replica.status.faults
        self.taken_at = self.active_at = now  # the latter: when something was last sent of it
        self.readers = 0
        self.is_sent = False
        self.timer: Timer | None = None

    @property
    def is_sound(self) -> bool:
        """Whether nothing was found wrong with the replica since."""
        return self.replica.status.faults == self.faults

    def lease_s(self, now: float) -> float:
        """Return how long to hold the snapshot from now: a long transfer may be slow to resume."""
        return HELD_S if self.is_sent else min(HELD_S_MAX, max(HELD_S, now - self.taken_at))

    @property
    def installed_by(self) -> float:
        """When its receiver has installed the snapshot at the latest, if it is sent to its end."""
        transfer_s = self.active_at - self.taken_at
        return self.active_at + min(HELD_S_MAX, INSTALLATION_FACTOR * transfer_s)


def rate_limit(bytes_per_s: int) -> TokenBucket:
    """A node's budget for one direction."""
    return TokenBucket(bytes_per_s, bytes_per_s * BURST_S)


class SnapshotSender:
    """All snapshots that a node sends.

    Attributes:
        sent: Streams that reached their end.
        continued: Streams that went on where an earlier one had stopped.
        bytes_sent: Keys and values.
    """

    def __init__(
        self,
        take_snapshot: Callable[[], Snapshot],
        environment: Environment,
        rate_bytes: int = RATE_BYTES,
    ) -> None:
        """Create. `rate_bytes` per second, over all streams; 0: no limit."""
        self.sent = 0
        self.continued = 0
        self.bytes_sent = 0
        self._take_snapshot = take_snapshot
        self._environment = environment
        self._bucket = rate_limit(rate_bytes)
        by_rate = rate_bytes // CHUNKS_PER_S_MIN if rate_bytes else CHUNK_BYTES
        self._chunk_bytes = min(CHUNK_BYTES, max(by_rate, CHUNK_BYTES_MIN))
        self._reads = PacedReads()
        self._held: dict[bytes, HeldSnapshot] = {}
        self._installing: dict[bytes, HeldSnapshot] = {}  # only the log is still held for these

    @property
    def held(self) -> int:
        """Snapshots held now."""
        return len(self._held)

    @contextmanager
    def hold(
        self, replica: Replica, request: control_pb2.FetchSnapshotRequest
    ) -> Iterator[HeldSnapshot]:
        """Hold a snapshot of `replica` for streaming; it stays held for a while afterwards.

        It is the one that the request names, if that is still held and new enough, else a new one.

        Raises:
            Busy: Too many snapshots are held.
        """
        held = self._held.get(request.snapshot_id)
        if (
            held is None
            or held.replica is not replica
            or not held.is_sound
            or held.capture.index < request.at_least_index
        ):
            held = self._capture(replica)
        held.readers += 1
        if held.timer is not None:
            held.timer.cancel()
            held.timer = None
        try:
            yield held
        finally:
            held.readers -= 1
            if not held.readers and held.id in self._held:
                self._hold_for_a_while(held)

    async def stream(
        self, held: HeldSnapshot, request: control_pb2.FetchSnapshotRequest, node_id: str
    ) -> AsyncIterator[control_pb2.SnapshotChunk]:
        """Yield a held snapshot's chunks, resuming where the request says if it names this snapshot.

        The stream is as fast as the caller and the rate limit allow.

        Raises:
            Busy: The receiver was silent until its snapshot was evicted.
            Corruption, EngineFailure, Unsound: What was sent so far must not be used (it lacks its last chunk).
        """
        after, crc = b"", 0
        if request.snapshot_id == held.id:
            after, crc = request.after_key, request.crc32
            self.continued += 1
        group, index = held.replica.group_id, held.capture.index
        extra = {"group": group, "index": index, "continued": bool(after)}
        log.info("sending a snapshot", extra=extra)
        chunks = _chunks(held, node_id, after, crc, self._chunk_bytes)
        async for chunk, size in self._reads.run(chunks):
            await asyncio.sleep(self._bucket.take(size, self._environment.now()))
            if not held.is_sound:
                raise Unsound("found damaged while it was sent")
            self.bytes_sent += size
            held.active_at = self._environment.now()
            held.is_sent = chunk.last
            yield chunk
            if held.id not in self._held:
                raise Busy("its receiver was silent, and others wait")
        self.sent += 1
        log.info("snapshot sent", extra=extra)

    def close(self) -> None:
        """Release all held snapshots."""
        for held in list(self._held.values()):
            self._release(held)
        for held in list(self._installing.values()):
            self._release_log(held)

    def _capture(self, replica: Replica) -> HeldSnapshot:
        if len(self._held) >= HELD_MAX:
            silent = self._environment.now() - SILENT_S
            idle = [h for h in self._held.values() if not h.readers or h.active_at < silent]
            if not idle:
                raise Busy(f"{HELD_MAX} snapshots are being sent")
            self._release(min(idle, key=lambda held: held.active_at))
        number = self._environment.random.randbytes(_ID_BYTES)
        held = HeldSnapshot(number, replica, self._take_snapshot(), self._environment.now())
        self._held[number] = held
        self._hold_log(replica)
        return held

    def _hold_for_a_while(self, held: HeldSnapshot) -> None:
        now = held.active_at = self._environment.now()
        held.timer = self._environment.call_later(held.lease_s(now), lambda: self._release(held))

    def _release(self, held: HeldSnapshot) -> None:
        if self._held.pop(held.id, None) is None:
            return
        if held.timer is not None:
            held.timer.cancel()
        held.snapshot.close()
        left_s = held.installed_by - self._environment.now()
        if held.is_sent and left_s > 0:
            self._installing[held.id] = held
            held.timer = self._environment.call_later(left_s, lambda: self._release_log(held))
        self._hold_log(held.replica)

    def _release_log(self, held: HeldSnapshot) -> None:
        del self._installing[held.id]
        if held.timer is not None:
            held.timer.cancel()
        self._hold_log(held.replica)

    def _hold_log(self, replica: Replica) -> None:
        awaited = (*self._held.values(), *self._installing.values())
        indexes = [each.capture.index for each in awaited if each.replica is replica]
        replica.status.group.hold_log(LogIndex(min(indexes)) if indexes else None)


def _chunks(
    held: HeldSnapshot, node_id: str, after: bytes, crc: int, chunk_bytes: int
) -> Iterator[tuple[control_pb2.SnapshotChunk, int]]:
    """Yield the chunks after the key `after`, where the running checksum was `crc`, each with its size.

    Reading them blocks on the disk.
    """
    capture, group = held.capture, GroupId(held.replica.group_id)
    head = control_pb2.SnapshotHead(
        index=capture.index,
        term=capture.term,
        configuration=encode_configuration(capture.configuration),
        state=encode_state(capture.state),
        snapshot_id=held.id,
        node_id=node_id,
    )
    if not after:
        crc = head_checksum(head)
    ranges = [(max(start, after + b"\0"), end) for start, end in state_ranges(group, capture.state)]
    left = [(start, end) for start, end in ranges if start < end]
    # Even an empty chunk goes out, so that the receiver does not take us for silent.
    ahead = slices(held.snapshot, left, CHUNK_RECORDS, chunk_bytes)
    chunk = control_pb2.SnapshotChunk(head=head)
    following: tuple[list[tuple[bytes, bytes]], int] | None = next(ahead)
    while following is not None:
        (records, size), following = following, next(ahead, None)
        add = chunk.records.add
        for key, value in records:
            check_state_record(key, value)
            crc = crc32_of(key, value, crc)
            add(key=key, value=value)
        chunk.crc32, chunk.last = crc, following is None
        yield chunk, size
        chunk = control_pb2.SnapshotChunk()

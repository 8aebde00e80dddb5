"""Receives snapshots into a staging file, checks them chunk by chunk, and resumes after an interruption.

The staging file is the only record of a transfer: it begins with the head, which names the snapshot and its sender,
and whatever of it can be read and checked was received. So it does not matter how a transfer ended. The next one
asks the same sender for the rest of the very same snapshot; a sender that does not hold it any more (its process
ended, or its hold timed out) begins with another one, and the file is begun anew. Two snapshots are never mixed.

A former leader that still holds the snapshot is asked before the present one, if its state is new enough for the
present leader's log to follow on.
"""

import asyncio
import logging
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from typing import Any, BinaryIO

import grpc

from proto import control_pb2, control_pb2_grpc
from raft.group import GroupId, LogIndex
from runtime import system
from runtime.process import channels
from storagenode.data_directory import Peer
from storagenode.encryption.cipher import PLAIN, DiskCipher
from storagenode.engines.bulk_reads import PacedReads
from storagenode.replicas.log_entries import ReplicaState
from storagenode.replicas.replica import Capture
from storagenode.snapshots.snapshot_sending import RATE_BYTES, rate_limit
from storagenode.snapshots.snapshots import (
    BadSnapshot,
    Progress,
    checked_chunks,
    forget_file,
    frame,
)

log = logging.getLogger(__name__)

TRANSFERS_MAX = 4
"""Maximum snapshots that a node receives at once; more wait their turn."""
STALL_S = 30.0
"""Timeout after which a silent sender is taken for dead."""
TRANSFER_S_MAX = 3600.0
"""Maximum duration of one stream; the next one resumes the transfer."""
SYNC_BYTES = 2 << 20
"""Bytes received between syncs. A sync of the log can wait for one of these."""


class SnapshotReceiver:
    """All snapshots that a node receives.

    Attributes:
        received: Complete ones.
        continued: Transfers that went on where an earlier one had stopped.
        bytes_received: Keys and values.
    """

    def __init__(
        self,
        find_peer: Callable[[str], Peer | None],
        now: Callable[[], float],
        rate_bytes: int = RATE_BYTES,
        open_channel: Callable[..., Any] = channels.open_channel,
        has_room: Callable[[GroupId, ReplicaState, int], bool] = lambda *_: True,
        cipher: DiskCipher = PLAIN,
    ) -> None:
        """Create a node's snapshot receiver.

        Args:
            find_peer: Where a node is that can be reached right now.
            now: Seconds, monotonic.
            rate_bytes: Per second, over all transfers; 0: no limit.
            open_channel: Opens a gRPC channel, like `channels.open_channel`.
            has_room: Whether the disk has space for a group's snapshot of this state, with so much received.
            cipher: Encrypts the files.
        """
        self._cipher = cipher
        self.received = 0
        self.continued = 0
        self.bytes_received = 0
        self._find_peer = find_peer
        self._now = now
        self._bucket = rate_limit(rate_bytes)
        self._open_channel = open_channel
        self._has_room = has_room
        self._turns = asyncio.Semaphore(TRANSFERS_MAX)

    async def fetch(self, peer: Peer, group: GroupId, at_least: LogIndex, file: Path) -> Capture:
        """Receive a snapshot of `group` into `file` (`node.FetchSnapshot`).

        An earlier attempt is resumed if possible; otherwise `peer` sends a new snapshot. On return the file is
        complete, checked and durable, including its name. After an error, a later attempt can resume from the file.

        Raises:
            BadSnapshot: The snapshot is damaged or too old, or no reachable node has it.
        """
        async with self._turns:
            kept = await _kept(file, group, self._cipher)
            if kept is not None and kept.capture.index < at_least:
                kept = None
            if kept is not None and not kept.is_complete:
                kept = await self._go_on(kept, peer, group, at_least, file)
            if kept is None:
                kept = await self._receive(peer, group, at_least, file, None)
            assert kept is not None
            await _sync_directory(file.parent)
            self.received += 1
            log.info("snapshot received", extra={"group": group, "index": kept.capture.index})
            return kept.capture

    async def _go_on(
        self, kept: Progress, peer: Peer, group: GroupId, at_least: LogIndex, file: Path
    ) -> Progress | None:
        """Fetch the rest of a partial snapshot from its sender; None if that node cannot supply it."""
        assert kept.head is not None
        if kept.head.node_id == peer.node_id:
            return await self._receive(peer, group, at_least, file, kept)
        former = self._find_peer(kept.head.node_id)
        if former is None or not former.grpc:
            return None
        before = kept.last_key
        try:
            return await self._receive(former, group, at_least, file, kept)
        except BadSnapshot as error:
            if kept.last_key > before:
                raise
            log.info(
                "cannot resume a snapshot from its former sender",
                extra={"group": group, "reason": str(error)},
            )
            return None

    async def _receive(
        self,
        peer: Peer,
        group: GroupId,
        at_least: LogIndex,
        file: Path,
        kept: Progress | None,
    ) -> Progress:
        request = control_pb2.FetchSnapshotRequest(group=group, at_least_index=at_least)
        if kept is not None and kept.head is not None and kept.last_key:
            request.snapshot_id = kept.head.snapshot_id
            request.after_key = kept.last_key
            request.crc32 = kept.crc32
        async with self._open_channel(peer.grpc) as channel:
            stub = control_pb2_grpc.StorageControlStub(channel)  # type: ignore[no-untyped-call]
            try:
                async with asyncio.timeout(STALL_S) as stall:
                    chunks = self._paced(stub.FetchSnapshot(request, timeout=TRANSFER_S_MAX), stall)
                    return await self._store(chunks, group, at_least, file, kept)
            except grpc.aio.AioRpcError as error:
                reason = f"{peer.grpc}: {error.code()}: {error.details()}"
                raise BadSnapshot(reason) from error
            except TimeoutError as error:
                raise BadSnapshot(f"{peer.grpc} is silent") from error

    async def _paced(
        self, chunks: AsyncIterator[control_pb2.SnapshotChunk], stall: asyncio.Timeout
    ) -> AsyncIterator[control_pb2.SnapshotChunk]:
        """Yield the chunks within the rate limit; only the sender's silence counts against `stall`."""
        now = asyncio.get_running_loop().time
        async for chunk in chunks:
            size = sum(len(record.key) + len(record.value) for record in chunk.records)
            self.bytes_received += size
            wait_s = self._bucket.take(size, self._now())
            stall.reschedule(now() + wait_s + STALL_S)
            if wait_s:
                await asyncio.sleep(wait_s)
            yield chunk

    async def _store(
        self,
        chunks: AsyncIterator[control_pb2.SnapshotChunk],
        group: GroupId,
        at_least: LogIndex,
        file: Path,
        kept: Progress | None,
    ) -> Progress:
        """Append the chunks to what is kept, or begin anew if they are of another snapshot."""
        progress: Progress | None = None
        with file.open("ab") as target:
            written = 0
            async for chunk in chunks:
                if progress is None:
                    progress = self._begin(chunk, group, kept, target)
                try:
                    if not all(self._cipher.can_import(*each) for each in progress.take(chunk)):
                        raise BadSnapshot("this node has not been given the table's key yet")
                    if progress.capture.index < at_least:
                        reason = f"snapshot at {progress.capture.index}, wanted one at {at_least}"
                        raise BadSnapshot(f"{reason} or later")
                    state = progress.capture.state
                    # The catalog may use the disk's reserve.
                    if not (
                        written or state.feed_enabled or self._has_room(group, state, target.tell())
                    ):
                        raise BadSnapshot("the disk has no space for it")
                except BadSnapshot:
                    # A resumed transfer would meet the same error.
                    forget_file(file)
                    raise
                data = frame(chunk, self._cipher)
                target.write(data)
                target.flush()  # `has_older_files` must see which key the file has
                written += len(data)
                if written >= SYNC_BYTES:
                    written = 0
                    await _sync(target)
            if progress is None or not progress.is_complete:
                raise BadSnapshot("incomplete")
            await _sync(target)
        return progress

    def _begin(
        self,
        chunk: control_pb2.SnapshotChunk,
        group: GroupId,
        kept: Progress | None,
        target: BinaryIO,
    ) -> Progress:
        extra = {"group": group, "index": chunk.head.index, "sender": chunk.head.node_id}
        if (
            kept is not None
            and kept.head is not None
            and kept.last_key
            and kept.head.snapshot_id == chunk.head.snapshot_id
        ):
            chunk.ClearField("head")
            self.continued += 1
            log.info("resuming a partial snapshot", extra={**extra, "bytes": target.tell()})
            return kept
        target.truncate(0)
        target.seek(0)
        log.info("receiving a snapshot", extra=extra)
        return Progress(group)


async def _kept(file: Path, group: int, cipher: DiskCipher) -> Progress | None:
    """What an earlier attempt left in the file, which is cut back to that; None: nothing of use."""
    try:
        return await _read_kept(file, group, cipher)
    except FileNotFoundError:
        return None
    except OSError as error:
        # A bad sector, say: it would be met again by every attempt. A new file has others.
        log.warning("cannot read a partial snapshot", extra={"group": group, "reason": str(error)})
        forget_file(file)
        return None


async def _read_kept(file: Path, group: int, cipher: DiskCipher) -> Progress | None:
    progress: Progress | None = None
    with file.open("r+b") as source:
        end = 0
        try:
            async for _, progress in PacedReads().run(checked_chunks(source, group, cipher)):  # noqa: B007
                end = source.tell()
        except BadSnapshot as error:
            log.info(
                "truncating a partial snapshot at its first bad chunk",
                extra={"group": group, "reason": str(error)},
            )
        source.truncate(end)
        if progress is not None and progress.is_complete:
            await _sync(source)
    return progress


async def _sync(file: BinaryIO) -> None:
    file.flush()
    await asyncio.to_thread(system.sync_file, file.fileno())


async def _sync_directory(path: Path) -> None:
    """Sync a directory, so that a file's name is durable before the engine durably refers to it."""
    await asyncio.to_thread(system.sync_directory, path)

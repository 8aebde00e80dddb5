"""Checkpoints: the engine is made durable periodically, so that the log can be compacted.

A checkpoint captures every replica's applied index, drains the engine, makes all writes so far durable in a thread,
and then notifies each group. Entries applied meanwhile belong to the next checkpoint.

The child of a split is created together with its parent's first checkpoint after the split (`Node.open_children`).
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Iterable

from raft.group import LogIndex
from storagenode.engines.engine import Engine
from storagenode.replicas.apply_round import ApplyRound
from storagenode.replicas.log_entries import encode_state
from storagenode.replicas.replica import Replica

log = logging.getLogger(__name__)

CHECKPOINT_BYTES = 32 << 20
"""Applied log bytes after which a checkpoint is due: what a restart re-applies at most, roughly."""
CHECKPOINT_RECORDS = 65_000
"""Records written to the engine after which a checkpoint is due: a restart's time depends on the number of small
items. This count nearly fills the engine's memory table. Fewer would make more files, and so more merges.
"""
CHECKPOINT_IDLE_S = 10.0
"""Idle time after the last change, after which a checkpoint is due: then a restart re-applies nothing."""
LULL_S = 2.0
LULL_RECORDS_MAX = 200
"""A lull is `LULL_S` with no more records than this. A node with a replica of the catalog is never quiet: the
control plane renews its lease there."""
LULL_BACKLOG_RECORDS = 5_000
"""Minimum records since the last checkpoint for one to be due in a lull. Fewer are not worth a file."""
LULL_READS_MAX = 200
"""Half read units between two polls above which a lull gets no checkpoint.

A checkpoint's file spans nearly all keys, however few it holds. So reads soon make LevelDB merge it with all files
below it, up to 80 MB, and a few writes beside many reads would have that repeated every few minutes.
"""
POLL_INTERVAL_S = 1.0
CLOSE_POLL_INTERVAL_S = 0.2
"""Poll interval from half of `CHECKPOINT_RECORDS` on. A late poll flushes a new memory table as a tiny file."""
CHILD_RETRY_S = 0.01


class Checkpoints:
    """Takes checkpoints of all replicas of a node.

    Attributes:
        taken: Checkpoints taken since the start of the process.
        last_duration_s: The duration of the newest checkpoint.
    """

    def __init__(
        self,
        engine: Engine,
        apply_round: ApplyRound,
        replicas: Callable[[], Iterable[Replica]],
        now: Callable[[], float],
        open_children: Callable[[Replica, LogIndex], None] = lambda replica, index: None,
        due_bytes: int | None = None,
        capture_shared: Callable[[], Callable[[], None]] = lambda: lambda: None,
        remove_foreign_children: Callable[[Replica, LogIndex], bool] = lambda replica, index: False,
    ) -> None:
        """Create the checkpointer of one node.

        `open_children` opens the children of a split replica once it has a checkpoint at an index. `due_bytes`
        overrides `CHECKPOINT_BYTES`. `capture_shared` is `groups.Groups.capture`, and `remove_foreign_children`
        is the node's.
        """
        self._capture_shared = capture_shared
        self._is_asked = False
        self._open_children = open_children
        self._remove_foreign_children = remove_foreign_children
        self._due_bytes = due_bytes
        self.taken = 0
        self.last_duration_s = 0.0
        self._engine = engine
        self._round = apply_round
        self._replicas = replicas
        self._now = now
        self._seen_entries = 0
        self._changed_at = now()
        self._kept_records = 0  # of `applied_records`, what the last checkpoint covers
        self._lull_records = 0  # and how many there were when the present lull began
        self._lull_since = now()
        self._seen_reads = 0
        self._lock = asyncio.Lock()

    async def run(self) -> None:
        """Take a checkpoint whenever one is due, until cancelled."""
        while True:
            is_close = 2 * self._backlog_records >= CHECKPOINT_RECORDS
            await asyncio.sleep(CLOSE_POLL_INTERVAL_S if is_close else POLL_INTERVAL_S)
            if self.is_due():
                await self.take()

    @property
    def _backlog_records(self) -> int:
        return self._round.applied_records - self._kept_records

    def is_due(self) -> bool:
        """Whether a checkpoint is due: by bytes or records applied, a lull after many records, or idleness."""
        now = self._now()
        if self._round.applied_entries != self._seen_entries:
            self._seen_entries = self._round.applied_entries
            self._changed_at = now
        if self._round.applied_records > self._lull_records + LULL_RECORDS_MAX:
            self._lull_records, self._lull_since = self._round.applied_records, now
        if self._round.applied_bytes >= (self._due_bytes or CHECKPOINT_BYTES):
            return True
        if self._backlog_records >= CHECKPOINT_RECORDS:
            return True
        is_lull = now - self._lull_since >= LULL_S
        if is_lull and self._backlog_records >= LULL_BACKLOG_RECORDS and not self._was_read():
            return True
        quiet = now - CHECKPOINT_IDLE_S
        return self._changed_at <= quiet and any(
            replica.dirty_since <= quiet for replica in self._replicas()
        )

    def _was_read(self) -> bool:
        """Whether the replicas have served more than `LULL_READS_MAX` since the last call."""
        before = self._seen_reads
        self._seen_reads = sum(replica.status.load.reads for replica in self._replicas())
        return self._seen_reads - before > LULL_READS_MAX

    async def take_for(self, replica: Replica) -> None:
        """Take checkpoints until no child of a split of `replica` waits to be opened."""
        await self.take()
        while replica.pending_children and replica.status.serves:
            await asyncio.sleep(CHILD_RETRY_S)
            await self.take()

    def ask(self, spawn: Callable[[Awaitable[None]], object]) -> None:
        """Request a checkpoint of what is applied now. Concurrent requests share one."""
        if not self._is_asked:
            self._is_asked = True
            spawn(self.take())

    async def take(self) -> None:
        """Take a checkpoint now, one at a time. Returns when the groups have been notified."""
        async with self._lock:
            began = self._now()
            self._is_asked = False
            self._round.flush()
            self._round.applied_bytes = 0
            self._kept_records = self._round.applied_records
            captured = []
            for replica in list(self._replicas()):
                # A replica that gets a snapshot or is damaged has no state worth keeping.
                status = replica.status
                if replica.dirty_since < float("inf") and status.is_sound:
                    captured.append((replica, replica.capture()))
                    replica.clean()
            finish_shared = self._capture_shared()
            await self._engine.drain()
            await asyncio.to_thread(self._engine.make_durable)
            # The notes of these deletions are durable after the splits, and before the checkpoints.
            if [r for r, capture in captured if self._remove_foreign_children(r, capture.index)]:
                await self._engine.write_durably([])
            alive = set(self._replicas())
            for replica, capture in captured:
                if replica in alive and replica.status.is_sound:
                    replica.status.group.checkpoint(
                        capture.index, capture.term, encode_state(capture.state)
                    )
                    self._open_children(replica, capture.index)
            finish_shared()
            self.taken += 1
            self.last_duration_s = self._now() - began
            extra = {"groups": len(captured), "ms": round(self.last_duration_s * 1000)}
            log.debug("checkpoint", extra=extra)

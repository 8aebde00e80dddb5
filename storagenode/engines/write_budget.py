"""The write budget: how much the engine can take before a writer would block.

LevelDB gathers writes in a memory table, and flushes that in a thread of its own, which also merges files. A writer
that fills the next memory table before the last one is flushed, or while too many files wait to be merged, blocks:
on a busy disk for seconds. Here the writer is the node's loop, so the node would answer nobody, and its partitions
would elect other leaders.

So entries are applied, and snapshots installed, only within the budget. A thread checks in time whether the budget
can be renewed. The node's log goes on meanwhile: committed entries wait there. To avoid waits of seconds, writers
are held to a rate that falls with every file that waits to be merged.

The budget also pauses while the engine's write buffer is overfull (`blobs.write_buffer`).

Holding writers back at fewer waiting files would only make the waits shorter and more frequent. Entries do not wait
without a limit, because what is committed and not applied takes memory.
"""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final, NamedTuple

from runtime.jobs.scheduler import UNPACED

BUDGET_BYTES: Final = 8 << 20
"""Bytes that may be written after a moment with no flush in progress. It is half of the memory table
(`leveldb.engine.WRITE_BUFFER_BYTES`), so that the engine begins at most one new memory table.
"""
RECORD_BYTES: Final = 100
"""Upper estimate of a record's memory beside its value: key, links and padding."""
FILES_MAX: Final = 11
"""Maximum files waiting to be merged; with one more, LevelDB blocks writers."""
FILES_EASY: Final = 5
"""Files that may wait to be merged before writers are held to a rate."""
RATES_BYTES_S: Final = (40e6, 24e6, 14e6, 8e6, 4.5e6, 2.5e6)
"""The write rate for each number of files above `FILES_EASY`. At these rates ten seconds pass until there are too
many, which is about what LevelDB needs to free space in its next level on a busy disk.
"""
PIECE_BYTES: Final = 512 << 10
"""Bytes granted at a time while a rate applies."""
REST_S_MAX: Final = 0.8
"""The longest pause between grants. One turn applies all that is committed, which can be many pieces."""
POLL_S: Final = 0.01
TIMEOUT_S: Final = 10.0
"""After this timeout, writing goes on regardless: entries that are committed and not applied take memory."""

_FOREVER: Final = float("inf")


class Backlog(NamedTuple):
    """An engine's pending background work.

    Attributes:
        files: The number of files that wait to be merged.
        is_flushing: Whether a memory table is being written to disk.
    """

    files: int
    is_flushing: bool


class WriteBudget:
    """One engine's write budget. It is unlimited until `keep` is called.

    Attributes:
        waits: How often the budget ran out.
        bulk_turn: The lock held for each step of `bulk_writes.write_paced`.
        writer_turn: The lock held while values or records move in the store, or a write is done in steps.
        jobs: The scheduler of the node that has the engine. All long work on the engine takes its turns there.
    """

    __slots__ = (
        "_backlog",
        "_granted",
        "_granted_at",
        "_on_budget",
        "_pause",
        "_settled",
        "_spawn",
        "_stop",
        "_want_at",
        "_written",
        "bulk_turn",
        "jobs",
        "waits",
        "writer_turn",
    )

    def __init__(self) -> None:
        self.waits = 0
        self._written = 0.0
        self._settled = 0.0  # bytes written when no flush was last in progress
        self._granted = 0.0  # bytes written at the last poll
        self._granted_at = -_FOREVER
        self._want_at = self._stop = _FOREVER
        self._pause: asyncio.TimerHandle | None = None
        self._on_budget: Callable[[], None] = lambda: None
        self.bulk_turn = asyncio.Lock()
        self.writer_turn = asyncio.Lock()
        self.jobs = UNPACED

    def keep(
        self,
        backlog: Callable[[], Backlog],
        spawn: Callable[[Awaitable[None]], object],
        on_budget: Callable[[], None],
    ) -> None:
        """Enforce the budget from now on.

        Args:
            backlog: Returns the engine's backlog; called in a thread.
            spawn: Runs a background task.
            on_budget: Called when the budget is renewed after it ran out.
        """
        self._backlog, self._spawn, self._on_budget = backlog, spawn, on_budget
        self._want_at = self._written

    @property
    def is_open(self) -> bool:
        """Whether something may be written now."""
        return self._written < self._stop and self._pause is None

    def pause(self) -> None:
        """Close the budget until `resume` is called, for `TIMEOUT_S` at most."""
        if self._pause is None:
            self._pause = asyncio.get_running_loop().call_later(TIMEOUT_S, self.resume)

    def resume(self) -> None:
        """End a pause, if there is one."""
        if self._pause is not None:
            self._pause.cancel()
            self._pause = None
            self.waits += 1
            asyncio.get_running_loop().call_soon(self._on_budget)  # the caller may be amid a write

    @property
    def written_bytes(self) -> float:
        """All bytes that were charged since the engine was opened."""
        return self._written

    def take(self, size_bytes: int) -> None:
        """Charge `size_bytes` of writes to the budget."""
        self._written += size_bytes
        if self._written >= self._want_at:
            self._want_at = _FOREVER
            self._spawn(self._look())

    async def _look(self) -> None:
        now = asyncio.get_running_loop().time
        began = now()
        while True:
            written = self._written
            files, is_flushing = await asyncio.to_thread(self._backlog)
            if not is_flushing:
                self._settled = written
            budget = self._settled + BUDGET_BYTES - written
            if (files <= FILES_MAX and budget > 0) or now() - began >= TIMEOUT_S:
                break
            await asyncio.sleep(POLL_S)
        piece = budget if budget > 0 else BUDGET_BYTES
        if files > FILES_EASY:
            piece = min(piece, PIECE_BYTES)
            rate = RATES_BYTES_S[min(files, FILES_MAX) - FILES_EASY - 1]
            due = self._granted_at + min((written - self._granted) / rate, REST_S_MAX)
            await asyncio.sleep(max(due - now(), 0))
        was_open = self.is_open
        self._stop = written + piece
        self._want_at = written + piece / 2
        self._granted, self._granted_at = written, now()
        if not was_open:
            self.waits += 1
            self._on_budget()
        self.take(0)  # (more may be wanted already)

    async def wait(self) -> None:
        """Return when the store takes something. That includes a pause, which only a write to the store ends."""
        while self._written >= self._stop:  # noqa: ASYNC110
            await asyncio.sleep(POLL_S)

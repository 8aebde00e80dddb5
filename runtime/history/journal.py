"""Writes what a process has counted, every few seconds and only while something has changed.

What is written is always a whole state under a key of this process's own, with a growing version. So a write may be
repeated, lost or late, and nothing is counted twice. A process that is killed loses what it had not written.
"""

import asyncio
import logging
from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Final, Protocol

from runtime.history.table import HistoryTable, HistoryUnavailable, Record
from services.metrics.series import MINUTE_S

log = logging.getLogger(__name__)

WRITE_S: Final = 5.0
BYTES_PER_S: Final = 100_000
"""Target rate of a process's history writes. With more data, it writes less often."""
RECORD_BYTES: Final = 1000
"""What a record costs beside its data, counted in bytes."""
AFTER_MINUTE_S: Final = 1.5
"""Maximum delay between the end of a minute and its write, because alarms wait for it."""
WRITTEN_TOGETHER: Final = 100
LARGE_WAITING_MAX: Final = 1000
LAST_WRITE_S: Final = 1.0
"""How long a process that stops waits for its last write."""


class Pending(Protocol):
    """A state in memory that is to be written."""

    def records(self, version: int) -> Iterable[Record]:
        """The state as it is now."""

    def written(self) -> None:
        """Called when the result of `records` is durable and nothing has changed since."""


class Journal:
    """Writes the pending history of one process. All methods run on the loop's thread."""

    def __init__(
        self, table: HistoryTable, wall_clock: Callable[[], float], new_id: Callable[[], bytes]
    ) -> None:
        """Create; `new_id` gives bytes that no process of the cluster has had before."""
        self._table = table
        self._wall_clock = wall_clock
        self._new_id = new_id
        self._changed: dict[Pending, None] = {}
        self._version = 0
        self._writer: asyncio.Task[None] | None = None
        self._writing = asyncio.Lock()
        self._is_stopped = False
        self._is_failing = False

    @property
    def waiting(self) -> int:
        """How many states are still to be written."""
        return len(self._changed)

    def new_key(self) -> str:
        """Text that no other key of the cluster ends with."""
        return self._new_id().hex()

    def note(self, pending: Pending, *, may_be_dropped: bool = False) -> None:
        """Schedule a changed state for writing. A large state `may_be_dropped` while the table does not answer."""
        if may_be_dropped and self._is_failing and len(self._changed) >= LARGE_WAITING_MAX:
            return
        self._changed[pending] = None
        if self._writer is None and not self._is_stopped:
            self._writer = asyncio.get_running_loop().create_task(self._write_while_changed())

    async def _write_while_changed(self) -> None:
        pause_s = WRITE_S
        try:
            while self._changed:
                until_due_s = MINUTE_S - (self._wall_clock() - AFTER_MINUTE_S) % MINUTE_S
                await asyncio.sleep(min(pause_s, until_due_s))
                try:
                    pause_s = max(WRITE_S, await self.write() / BYTES_PER_S)
                    self._is_failing = False
                except HistoryUnavailable as error:
                    if not self._is_failing:
                        log.info("history waits to be written", extra={"reason": str(error)})
                    self._is_failing = True
        finally:
            self._writer = None

    async def write(self) -> int:
        """Write all that has changed, now; returns what that cost, in bytes.

        Raises:
            HistoryUnavailable: What was not written stays noted.
        """
        async with self._writing:
            due, cost = list(self._changed), 0
            for first in range(0, len(due), WRITTEN_TOGETHER):
                cost += await self._write_some(due[first : first + WRITTEN_TOGETHER])
            return cost

    async def _write_some(self, some: list[Pending]) -> int:
        self._version += 1
        records = [record for pending in some for record in pending.records(self._version)]
        for pending in some:
            del self._changed[pending]
        try:
            await self._table.write(records)
        except BaseException:
            self._changed.update(dict.fromkeys(some))
            raise
        for pending in some:
            if pending not in self._changed:
                pending.written()
        return sum(RECORD_BYTES + len(record.data) for record in records)

    async def stop(self) -> None:
        """Write what is left, if that is quick. A cluster that has no history yet gets none now."""
        self._is_stopped = True
        if (writer := self._writer) is not None:
            writer.cancel()
            await asyncio.wait([writer])
        if self._changed and self._table.table_id is not None:
            with suppress(HistoryUnavailable, TimeoutError):
                async with asyncio.timeout(LAST_WRITE_S):
                    await self.write()

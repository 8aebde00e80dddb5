"""Runs a storage node's background tasks, and decides which failures end its process."""

import asyncio
import logging
from collections.abc import Awaitable
from contextlib import suppress
from typing import NoReturn

from raft.group import GroupId
from raft.node_log import Corruption as LogCorruption
from storagenode.assembly.disk import Disk
from storagenode.data_directory import Identity
from storagenode.engines.engine import EngineFailure
from storagenode.repair.damage import Cause, judge
from storagenode.replicas.log_entries import UnknownFormat

log = logging.getLogger(__name__)

EXIT_FAILED = 70  # EX_SOFTWARE: an error that a restart from disk may heal
EXIT_DISK = 74  # EX_IOERR
EXIT_CONFIGURATION = 78  # EX_CONFIG


class Supervisor:
    """The background tasks of one node, and its reaction to failures.

    Attributes:
        is_stopping: Set when an orderly stop begins. From then on, only disk failures end the process early.
    """

    def __init__(self, disk: Disk, *, keep_damaged: bool) -> None:
        """Create on the running loop. With `keep_damaged`, damage stops the node instead of replacing its disk."""
        self.is_stopping = False
        self._disk = disk
        self._keep_damaged = keep_damaged
        self._loop = asyncio.get_running_loop()
        # In the order in which they began, which is the order in which they end.
        self._tasks: dict[asyncio.Task[None], None] = {}

    async def store_identity(self, identity: Identity) -> None:
        """Store the identity durably, or end the process."""
        try:
            await asyncio.to_thread(self._disk.directory.store_identity, identity)
        except OSError as error:
            log.critical("the node's identity cannot be stored: %s", error)
            self._disk.exit(EXIT_DISK)

    async def store_keys(self, content: bytes) -> None:
        """Store the key file durably, or end the process."""
        try:
            await asyncio.to_thread(self._disk.directory.store_keys, content)
        except OSError as error:
            log.critical("the node's keys cannot be stored: %s", error)
            self._disk.exit(EXIT_DISK)

    def disk_failed(self, error: Exception) -> NoReturn:
        """End the process, because its engine or its log cannot be used any more."""
        if judge(error) is Cause.DAMAGE:
            self.disk_damaged(str(error))
        log.critical("the disk has failed: %s", error)
        with suppress(Exception):  # without the note, the next start only checks less
            self._disk.note_failure(str(error))
        self._disk.exit(EXIT_DISK)

    def disk_damaged(self, reason: str) -> NoReturn:
        """Start again in order to set this disk aside. If it is to be kept, or anything fails, end the process."""
        log.critical("the disk is damaged: %s", reason)
        if not self._keep_damaged:
            try:
                self._disk.replace(reason)
            except Exception as error:  # noqa: BLE001  # the node must not go on with this disk
                log.critical("the damage cannot be noted: %s", error)
        self._disk.exit(EXIT_DISK)

    def replica_failed(self, group: GroupId, error: BaseException) -> None:
        """Handle a replica that cannot continue from memory.

        Unreadable input leaves it out of service; after any other error the process restarts from disk.
        """
        if isinstance(error, UnknownFormat):
            log.error("replica out of service: %s", error, extra={"group": group})
            return
        if self.is_stopping:
            return  # that is what comes next anyway
        log.critical("a replica failed; restarting from disk", extra={"group": group})
        self._disk.exit(EXIT_FAILED)

    def spawn(self, work: Awaitable[None]) -> None:
        """Run a background task until `end_tasks`. If it raises, the process ends."""

        async def run() -> None:
            try:
                await work
            except asyncio.CancelledError:
                raise
            except (EngineFailure, LogCorruption) as error:
                self.disk_failed(error)
            except Exception as error:
                if judge(error) is Cause.PASSING:
                    self.disk_failed(error)
                if self.is_stopping:
                    # Its requests to other nodes are refused by now, because the process is stopping in order.
                    log.warning("background work was cut off", exc_info=True)
                    return
                log.critical("background work failed", exc_info=True)
                self._disk.exit(EXIT_FAILED)

        def ended(task: asyncio.Task[None]) -> None:
            del self._tasks[task]
            if asyncio.iscoroutine(work):
                work.close()  # a task that was cancelled before its first step never awaited it

        task = self._loop.create_task(run())
        self._tasks[task] = None
        task.add_done_callback(ended)

    async def end_tasks(self) -> None:
        """Cancel all background tasks, including those that they start while ending."""
        while self._tasks:
            tasks = list(self._tasks)
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)

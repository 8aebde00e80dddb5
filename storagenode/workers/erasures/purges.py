"""Rewrites the files of this disk that have held a table's deleted items, and says when that is done.

The admin asks once all replicas have applied the deletions. Nothing is stored: a node that restarts before the
admin has heard from all does it again.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from typing import Final

from storagenode.engines.engine import Engine, data_range, feed_range
from storagenode.node import Node
from storagenode.workers.conversions.erasure import SHARED_RANGES, keys_of

log = logging.getLogger(__name__)

PAUSE_S: Final = 1.0
"""Seconds between the checkpoints that are taken until the logs can be cut."""
_FILES: Final = "is rewriting its files"


class Purges:
    """The purges of one node."""

    def __init__(
        self,
        node: Node,
        engine: Engine,
        checkpoint: Callable[[], Awaitable[None]],
        renew_logs: Callable[[], Awaitable[None]],
    ) -> None:
        """Create; `run` does the work. `renew_logs` replaces the logs' files by ones without dropped entries."""
        self._node, self._engine = node, engine
        self._checkpoint, self._renew_logs = checkpoint, renew_logs
        self._step = _FILES
        self._asked: dict[int, bytes] = {}
        self._done: dict[int, bytes] = {}
        self._wake = asyncio.Event()

    def why_unfinished(self, table_id: int, token: bytes) -> str:
        """Have a table's files rewritten, once for each token. Return what is left to do; empty if nothing."""
        if self._done.get(table_id) == token:
            return ""
        keys = keys_of(table_id)
        if self._node.is_being_deleted(*keys) or self._node.spare_ranges.overlaps(*keys):
            return "is deleting a former replica"
        self._asked[table_id] = token
        self._wake.set()
        return self._step

    async def run(self) -> None:
        """Do the purges that are asked for, until cancelled. Those that wait together share their work."""
        while True:
            await self._wake.wait()
            self._wake.clear()
            if due := dict(self._asked.items() - self._done.items()):
                await self._purge(sorted(due))
                self._done |= due
                log.info(
                    "no file has a deleted item of these tables", extra={"table_ids": sorted(due)}
                )

    async def _purge(self, table_ids: list[int]) -> None:
        self._step = "waits until no replica needs its logs"
        await self._drop_entries(table_ids)
        self._step = _FILES
        await self._renew_logs()
        engine, replicas = self._engine, list(self._node.replicas.values())
        # Items come first: their purge retires blob files, whose records lie in the last range.
        for each in (*(data_range(*keys_of(table)) for table in table_ids), *SHARED_RANGES):
            await engine.purge(*each, keys=True)
        for group in [each.group_id for each in replicas if each.table_id in table_ids]:
            await engine.purge(*feed_range(group))
        await asyncio.to_thread(engine.make_durable)

    async def _drop_entries(self, table_ids: list[int]) -> None:
        """Return once no Raft group that may have had these tables' writes keeps an entry that is applied now."""
        groups = self._node.groups
        shared = {each: each.index for each in groups.shared.values()}
        own = {
            each: each.replica.applied_index
            for each in groups.logs.values()
            if each.replica.table_id in table_ids
        }
        while True:
            await self._checkpoint()
            shared = {
                each: index
                for each, index in shared.items()
                if groups.shared.get(each.group_id) is each and each.raft.drop_slack() < index
            }
            own = {
                each: index
                for each, index in own.items()
                if groups.logs.get(each.group_id) is each
                and each.own is not None
                and each.own.raft.drop_slack() < index
            }
            if not (shared or own):
                return
            await asyncio.sleep(PAUSE_S)

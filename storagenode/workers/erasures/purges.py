"""Rewrites the files of this disk that have held a table's deleted items, and says when that is done.

The admin asks once all replicas have applied the deletions. Nothing is stored: a node that restarts before the
admin has heard from all does it again.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Iterable
from itertools import groupby
from typing import Final

from storagenode.engines.engine import (
    EXPIRY,
    GENERATIONS_MAX,
    INSTALLING,
    TOMBSTONES,
    Engine,
    Range,
    data_range,
    expiry_range,
    feed_range,
    tombstone_range,
)
from storagenode.node import Node
from storagenode.snapshots.snapshots import END, without
from storagenode.workers.conversions.erasure import keys_of

log = logging.getLogger(__name__)

PAUSE_S: Final = 1.0
"""Seconds between the checkpoints that are taken until the logs can be cut."""
SPARED_BYTES_MIN: Final = 8 << 20
"""Fewer bytes of other tables are purged with what lies around them, since they share a file of LevelDB with it."""
_FILES: Final = "is rewriting its files"


def ranges_to_purge(
    engine: Engine, table_ids: list[int], other_groups: Iterable[int]
) -> list[Range]:
    """Return the ranges that may have had anything of some tables, given in order. It can block.

    Feeds and expiries lie under their groups, and this disk may have had groups of the tables that it no longer
    knows. So only those of `other_groups` are spared. Items come first: their purge retires blob files, whose
    records lie in the last range.
    """
    tables = [keys_of(each) for each in table_ids]
    spared = without([(TOMBSTONES, INSTALLING)], (tombstone_range(*each) for each in tables))
    for _, run in groupby(enumerate(sorted(other_groups)), lambda pair: pair[1] - pair[0]):
        groups = [group for _, group in run]  # their numbers follow each other
        spared += [
            (expiry_range(groups[0], 0, 0)[0], expiry_range(groups[-1], 0, GENERATIONS_MAX)[1]),
            (feed_range(groups[0])[0], feed_range(groups[-1])[1]),
        ]
    large = (each for each in spared if engine.approximate_size_bytes(*each) >= SPARED_BYTES_MIN)
    return [*(data_range(*each) for each in tables), *without([(EXPIRY, END)], large)]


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
        engine, replicas = self._engine, self._node.replicas.values()
        others = [each.group_id for each in replicas if each.table_id not in table_ids]
        for each in await asyncio.to_thread(ranges_to_purge, engine, table_ids, others):
            await engine.purge(*each, keys=True)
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

"""Makes counters exact again after a split's estimate, or the repair of an index (`ReplicaState.is_estimated`).

The leader counts a snapshot of the engine, taken while nothing is in flight. Writes since then change the true
figures and the estimated ones alike, so one later entry adds the difference. A new leader begins again.

While a snapshot is open, LevelDB drops nothing that is overwritten later, not even the values that have moved to
blob files. So the count goes on in a new snapshot after a while. That one also shows the writes since the last,
which the estimate has already. So those to keys that are still to be read are taken off.
"""

import asyncio
import logging
from collections.abc import Generator, Iterator
from contextlib import closing, suppress
from functools import partial
from typing import Final

from datamodel.items.stored_items import LockedRecord, check_record, record_size
from storagenode.attention.agenda import Agenda, Holder
from storagenode.engines.bulk_reads import PacedReads, slices
from storagenode.engines.engine import (
    DATA,
    Engine,
    Snapshot,
    SnapshotExpired,
    View,
    data_range,
)
from storagenode.replicas.failures import DAMAGE
from storagenode.replicas.replica import Replica
from storagenode.replicas.splits import CountChanges, Tally

log = logging.getLogger(__name__)

INTERVAL_S: Final = 1.0
SLICE_ITEMS: Final = 1000
SLICE_BYTES: Final = 512 << 10
"""Records and bytes that one step reads: about two milliseconds, if the disk is not slow."""
SLICES_PER_SNAPSHOT: Final = 64
"""A new snapshot makes the partition's writes wait for the entries in flight, so it is not taken for each step."""


class Recounter:
    """Recounts the partitions that a node leads, one at a time."""

    def __init__(self, node: Holder[Replica], engine: Engine) -> None:
        self._agenda = Agenda(node)
        self._engine = engine
        self._reads = PacedReads(engine.budget.jobs)

    async def run(self) -> None:
        """Recount what is estimated, until cancelled."""
        while True:
            await asyncio.sleep(INTERVAL_S)
            await self.look()

    async def look(self) -> None:
        """Try once to recount each partition that is led here and estimated."""
        for replica in self._agenda.take():
            if replica.is_estimated and replica.status.is_leading:
                try:
                    await self._recount(replica)
                except LockedRecord:
                    pass  # the count waits for the table's key
                except DAMAGE as error:
                    replica.fail(error)
                self._agenda.again(replica.group_id)

    async def _recount(self, replica: Replica) -> None:
        leadership, loop = replica.leadership, asyncio.get_running_loop()
        assert leadership is not None
        splitting, draft = leadership.splitting, leadership.draft
        number = splitting.number
        error = Tally(replica.start, has_parts=has_parts(replica))
        start = replica.start
        written: CountChanges | None = None

        def is_void() -> bool:
            return leadership.is_over or splitting.number != number

        def begin(quiet: asyncio.Future[Snapshot | None], is_leading: bool) -> None:
            nonlocal written
            if quiet.done():
                return  # nobody waits for it any more
            if not is_leading or is_void() or not (written is None or written.is_whole):
                quiet.set_result(None)
                return
            if written is None:
                error.item_count, error.size_bytes = -draft.item_count, -draft.size_bytes
                error.index_sizes = [-each for each in draft.index_sizes]
            else:
                for key, items, size_bytes in written.changes:
                    if key >= start:
                        error.count(key, -items, -size_bytes)
            splitting.recount = written = CountChanges(start)
            quiet.set_result(self._engine.snapshot())

        try:
            # A leadership that has ended would never call `begin`.
            while start < replica.end and not is_void():
                splitting.when_quiet(partial(begin, quiet := loop.create_future()))
                if (snapshot := await quiet) is None:
                    return
                with closing(snapshot), suppress(SnapshotExpired):
                    async for sizes, behind in self._reads.run(
                        _some_sizes(snapshot, start, replica.end)
                    ):
                        if is_void():
                            return
                        for key, size_bytes in sizes:
                            error.count(key, 1, size_bytes)
                        start = behind
        finally:
            splitting.recount = None
        if is_void():
            return
        done: asyncio.Future[bool] = loop.create_future()
        splitting.correct(error, number, lambda ok: None if done.done() else done.set_result(ok))
        if await done:
            extra = {"group": replica.group_id, "items": replica.item_count}
            log.info("partition recounted", extra={**extra, "correction": error.item_count})


def has_parts(replica: Replica) -> bool:
    """Whether there are, or may come, entries of local indexes beside the items."""
    rules = replica.feed.rules
    return bool(replica.index_sizes) or (rules is not None and bool(rules.local_indexes))


def item_sizes(
    view: View, start: bytes, end: bytes
) -> Generator[list[tuple[bytes, int]], None, None]:
    """Yield the keys of a keyspace range with their sizes by DynamoDB's rule, a slice at a time."""
    for records, _ in slices(view, [data_range(start, end)], SLICE_ITEMS, SLICE_BYTES):
        for _, record in records:
            check_record(record, "item")
        yield [(key[len(DATA) :], record_size(record)) for key, record in records]


def _some_sizes(
    view: View, start: bytes, end: bytes
) -> Iterator[tuple[list[tuple[bytes, int]], bytes]]:
    """Yield one snapshot's share of `item_sizes`, each slice with the key before which all is read."""
    with closing(item_sizes(view, start, end)) as all_sizes:
        for count, sizes in enumerate(all_sizes, 1):
            start = sizes[-1][0] + b"\0" if sizes else start
            yield sizes, start
            # An empty slice does not tell how far it has come among deleted keys.
            if sizes and count >= SLICES_PER_SNAPSHOT:
                return
    yield [], end

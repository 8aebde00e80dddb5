"""Asks the other regions of a global table how far expiry may go.

An item that looks expired here may have been renewed elsewhere, or time to live may have been switched off there. A
silent region may be down, or may be serving clients behind a cut link. So an item expires only after every other
region has said that it has the same setting, and that its writes up to the item's expiry have arrived here. A
region that was restored waits for its repair, because it lacks writes that the others count as delivered.
"""

import logging
from collections.abc import Callable, Coroutine
from dataclasses import dataclass
from math import inf
from typing import Any, Final

import grpc
import msgspec

from datamodel.catalog.global_tables.departures import last_departure_ms
from datamodel.catalog.global_tables.restarts import awaits_comparison
from datamodel.catalog.global_tables.watching import calm_beats
from datamodel.catalog.job_kinds import RECOVER_TABLE
from datamodel.catalog.stored_rows import parse_row
from datamodel.catalog.tables.table_descriptions import TableDescription
from proto import replication_pb2
from runtime.cluster.copies import APART_REASON
from storagenode.workers.regions.sender import RegionChannels

log = logging.getLogger(__name__)

ASK_TIMEOUT_S: Final = 5.0
REST_S_PER_PARTITION: Final = 0.05
"""Pause between two questions about a table, for each of its partitions: all of them are asked in the end."""
VALID_S: Final = 10.0
"""How long an answer counts after the next one is due. Then expiry waits."""
LOG_AFTER_S: Final = 60.0
"""Interval of the warnings about a table whose expiry waits."""


class _MustWait(Exception):
    """Nothing may expire now; the message says why."""


@dataclass(slots=True)
class _Answer:
    """What the other regions last said about a table. Times are monotonic seconds, except `upto_s`.

    Attributes:
        upto_s: The latest expiry, in Unix seconds, at which items may be deleted; 0 if none may.
        valid_until: When that stops counting.
        asks_at: When to ask again; infinite while a question is under way.
        warns_at: When to log that expiry waits; infinite if it does not.
    """

    upto_s: int = 0
    valid_until: float = -inf
    asks_at: float = -inf
    warns_at: float = inf


class OtherRegions:
    """One node's questions to other regions. They run in the background, so they delay no other table."""

    def __init__(
        self,
        peers: RegionChannels,
        now: Callable[[], float],
        wall_clock: Callable[[], float],
        spawn: Callable[[Coroutine[Any, Any, None]], object],
        interval_s: float,
    ) -> None:
        """Create; nothing is asked until an item is due.

        Args:
            peers: Other regions.
            now: Monotonic seconds.
            wall_clock: The cluster's time in Unix seconds.
            spawn: Runs a coroutine in the background.
            interval_s: The interval of the expirer's rounds. An answer must last until the next one.
        """
        self._peers = peers
        self._now = now
        self._wall_clock = wall_clock
        self._spawn = spawn
        self._valid_s = VALID_S + interval_s
        self._answers: dict[tuple[int, str], _Answer] = {}

    def allow_upto(self, table_id: int, attribute: str) -> int:
        """Return the latest expiry, in Unix seconds, at which a table's items may be deleted now; 0 if none may.

        `attribute` is the one by which they expire. This also asks the other regions again, for a later call.
        """
        now, subject = self._now(), (table_id, attribute)
        if subject not in self._answers:
            self._answers = {
                key: each
                for key, each in self._answers.items()
                if now < each.asks_at + self._valid_s
            }
        answer = self._answers.setdefault(subject, _Answer())
        if now >= answer.asks_at:
            answer.asks_at = inf
            self._spawn(self._refresh(answer, table_id, attribute))
        return answer.upto_s if now < answer.valid_until else 0

    async def _refresh(self, answer: _Answer, table_id: int, attribute: str) -> None:
        view = self._peers.access().view
        table = view.tables_by_id.get(table_id)
        try:
            if table is None or _expiry_attribute(table) != attribute:
                raise _MustWait("its time to live is changing")
            answer.upto_s, answer.warns_at = await self._ask_all(table), inf
        except _MustWait as reason:
            now = self._now()
            answer.upto_s, answer.warns_at = 0, min(answer.warns_at, now + LOG_AFTER_S)
            if now >= answer.warns_at:
                answer.warns_at = now + LOG_AFTER_S
                extra = {"table": table.name if table else table_id, "reason": str(reason)}
                log.warning("expiry waits for other regions", extra=extra)
        answer.asks_at = self._now() + REST_S_PER_PARTITION * len(view.partitions(table_id))
        answer.valid_until = answer.asks_at + self._valid_s

    async def _ask_all(self, table: TableDescription) -> int:
        """Return the Unix second up to which this region has all writes of the others. Raises `_MustWait`."""
        view = self._peers.access().view
        regions = [] if table.replication is None else table.replication.peers
        is_recovering = RECOVER_TABLE.job_id(table.table_id) in view.jobs
        if is_recovering or calm_beats(view.settings, regions) is None:
            raise _MustWait("a region is being repaired")
        if awaits_comparison(view.settings, view.nodes.values(), table.table_id):
            raise _MustWait("it has not been compared with its replicas since a restart")
        upto_s = int(self._wall_clock())
        for region in regions:
            try:
                if unsent_us := await self._oldest_unsent(table, region):
                    upto_s = min(upto_s, (unsent_us - 1) // 1_000_000)
            except grpc.aio.AioRpcError as error:
                await self._peers.failed(region, self._now())
                raise _MustWait(f"{region}: {error.code().name}: {error.details()}") from error
        return upto_s

    async def _oldest_unsent(self, table: TableDescription, region: str) -> int:
        """Return the time stamp of a region's oldest write that has not arrived here; 0 if all have."""
        ours, stub = table.replication, self._peers.stub(region)
        assert ours is not None, "it has other regions"
        if stub is None:
            raise _MustWait(APART_REASON if self._peers.is_apart else f"{region} has no address")
        # A restored region does not know of its restore at first, but the others already refuse its batches.
        await stub.Apply(self._peers.apply_request(table, region, []), timeout=ASK_TIMEOUT_S)
        described = await stub.DescribeTable(
            replication_pb2.DescribeTableRequest(table_name=table.name, to=region),
            timeout=ASK_TIMEOUT_S,
        )
        theirs = described.description and parse_row(msgspec.json.decode(described.description))
        if not isinstance(theirs, TableDescription) or not _agree(table, theirs):
            raise _MustWait(f"{region} has another time to live, or knows other replicas")
        request = replication_pb2.UnsentRequest(
            table_name=table.name, global_id=ours.global_id, region=ours.region, to=region
        )
        unsent = await stub.Unsent(request, timeout=ASK_TIMEOUT_S)
        if not unsent.is_known:
            raise _MustWait(f"{region} is copying its items here, or a partition there is silent")
        return int(unsent.oldest)


def _agree(ours: TableDescription, theirs: TableDescription) -> bool:
    """Return whether another replica has our time to live and orders to copy, and knows no further region."""
    here, there = ours.replication, theirs.replication
    if here is None or there is None or last_departure_ms(here) != last_departure_ms(there):
        return False
    if not {here.region, *here.peers}.issuperset(there.peers):
        return False
    # In version 2017.11.29 each replica has a time to live of its own.
    return bool(here.legacy_ms) or _expiry_attribute(ours) == _expiry_attribute(theirs)


def _expiry_attribute(table: TableDescription) -> str | None:
    live = table.time_to_live
    return live.attribute if live is not None and live.is_enabled else None

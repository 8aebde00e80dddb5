"""Sends heartbeats to the other regions, and exchanges the settings of the tables that differ there.

`catalog.global_tables.watching` has the rules. A region's heartbeat and its exchanges are tasks of their
own, so that a silent region holds up no other, and slow exchanges hold up no heartbeat.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Collection
from contextlib import suppress
from typing import Final

from msgspec.structs import replace

from admin.control.jobs import NotYet
from admin.control.peers import Peers
from admin.control.reconcilers import Reconciler
from admin.control.regions.requests import request_repair
from admin.control.schedule import Schedule
from catalog.erasures.set_backs import erasure_settings, with_doubts
from catalog.global_tables.membership import live_members
from catalog.global_tables.repairs import with_repair_requested
from catalog.global_tables.shared_settings import settings_digest
from catalog.global_tables.watching import (
    BEAT_S,
    DISAGREED,
    OLDER,
    WATCH,
    Watch,
    disagreements,
    next_row,
    state_of,
)
from catalog.regions import Replication
from catalog.rows import SettingRow, TableRow
from proto.replication_pb2 import BeatRequest, BeatResponse
from runtime.cluster.catalog import (
    CatalogClient,
    CatalogUnavailable,
    WriteConflict,
    insert,
    remove,
    update,
)

log = logging.getLogger(__name__)

BEAT_TIMEOUT_S: Final = 3.0


class RegionWatcher(Reconciler):
    """The reconciler that sends a heartbeat to each region that has a replica of a table."""

    name = "region_beats"

    def __init__(
        self,
        catalog: CatalogClient,
        peers: Peers,
        region: str,
        exchange: Callable[[TableRow, str], Awaitable[object]],
        wall_clock: Callable[[], float],
    ) -> None:
        """Create; `region` is this one, `exchange` merges a table's settings with those in another region."""
        self.schedule = Schedule(BEAT_S)
        self._catalog = catalog
        self._peers = peers
        self._region = region
        self._exchange = exchange
        self._wall_clock = wall_clock
        self._beats: dict[str, asyncio.Task[None]] = {}
        self._exchanges: dict[str, asyncio.Task[None]] = {}
        self._compared: dict[str, dict[int, BeatRequest.Table]] = {}  # what each last answered to

    async def reconcile(self) -> None:
        """Begin a heartbeat to each region that has none under way."""
        for tasks in (self._beats, self._exchanges):
            for region in [region for region, task in tasks.items() if task.done()]:
                if not (task := tasks.pop(region)).cancelled():
                    with suppress(CatalogUnavailable, WriteConflict):
                        task.result()  # the loop counts and logs any other error
        if self._peers.is_apart:
            return
        view = self._catalog.view
        tables: dict[str, list[TableRow]] = {
            name.partition("/")[2]: []
            for name in view.settings
            if name.startswith((WATCH, DISAGREED))
        }
        for table in view.tables.values():
            for replica in () if table.replication is None else table.replication.replicas:
                tables.setdefault(replica.region, []).append(table)
        for region, shared in tables.items():
            if region not in self._beats:
                work = self._watch(region, shared) if shared else self._unwatch(region)
                self._beats[region] = asyncio.create_task(work)

    def forget(self) -> None:
        """Cancel what is under way."""
        self._compared.clear()
        for task in (*self._beats.values(), *self._exchanges.values()):
            task.cancel()

    async def stop(self) -> None:
        """Cancel what is under way, and wait for its end."""
        self.forget()
        await asyncio.gather(
            *self._beats.values(), *self._exchanges.values(), return_exceptions=True
        )

    async def _watch(self, region: str, tables: list[TableRow]) -> None:
        """Send one heartbeat, and act on its answer."""
        row = self._catalog.view.settings.get(WATCH + region)
        watch, now_ms = state_of(row, Watch), int(self._wall_clock() * 1000)
        ours = {
            table.table_id: BeatRequest.Table(
                name=table.name,
                global_id=shared.global_id,
                digest=settings_digest(shared),
                erasures=erasure_settings(table) if watch.has_lost_time else b"",
            )
            for table in tables
            if (shared := table.replication) and _shares_settings(shared, region)
        }
        try:
            answer = await self._beat(region, watch, ours.values())
        except NotYet:
            await self._store(region, row, replace(watch, silent_ms=watch.silent_ms or now_ms))
            # What differed still does, and so does what has changed here since its last answer.
            known, compared = (
                disagreements(self._catalog.view.settings, region),
                self._compared.setdefault(region, ours),
            )
            differing = [each for each in ours if each in known or ours[each] != compared.get(each)]
            await self._store_disagreements(region, differing, now_ms)
            return
        if answer.is_taken and watch.has_lost_time:

            def restored(table: TableRow, cause: str, at_ms: int) -> TableRow:
                return with_doubts(with_repair_requested(table, cause, at_ms), region, at_ms)

            for each in ours.values():
                cause = f"restored:{region}:{watch.found_ms}"
                await request_repair(self._catalog, each.name, cause, now_ms, restored)
        await self._store(region, row, _after_answer(watch, answer, now_ms))
        names = set(answer.differing)
        differing = [table_id for table_id, each in ours.items() if each.name in names]
        self._compared[region] = ours
        if differing and answer.is_taken and region not in self._exchanges:
            self._exchanges[region] = asyncio.create_task(self._exchange_all(region, differing))
        await self._store_disagreements(region, differing, now_ms)

    async def _beat(
        self, region: str, watch: Watch, tables: Collection[BeatRequest.Table]
    ) -> BeatResponse:
        request = BeatRequest(
            region=self._region,
            cluster_id=watch.cluster_id,
            beat=watch.beat,
            stage=watch.stage,
            found_ms=watch.found_ms,
            tables=tables,
        )
        answer: BeatResponse = await self._peers.call(region, "Beat", request, BEAT_TIMEOUT_S)
        return answer

    async def _exchange_all(self, region: str, table_ids: list[int]) -> None:
        """Exchange the settings of tables. A failed exchange follows a later heartbeat again."""
        for table_id in table_ids:
            view = self._catalog.view
            if state_of(view.settings.get(WATCH + region), Watch).silent_ms:
                return
            table = view.tables_by_id.get(table_id)
            if (
                table is not None
                and table.replication
                and _shares_settings(table.replication, region)
            ):
                with suppress(NotYet, WriteConflict):
                    await self._exchange(table, region)

    async def _store(self, region: str, row: SettingRow | None, watch: Watch) -> None:
        before = state_of(row, Watch)
        if watch == before or not watch.cluster_id:
            return  # the region has never answered
        written = next_row(WATCH + region, row, watch)
        await self._catalog.write([insert(written) if row is None else update(written)])
        if not before.cluster_id:
            log.info("a restore of a region is noticed from now on", extra={"region": region})
        if watch.found_ms != before.found_ms:
            log.warning(
                "a region was restored from an older copy, or founded anew",
                extra={"region": region},
            )

    async def _store_disagreements(self, region: str, table_ids: list[int], now_ms: int) -> None:
        row = self._catalog.view.settings.get(DISAGREED + region)
        known = {} if row is None else row.values
        values = {str(each): known.get(str(each), now_ms) for each in table_ids}
        if values != known:
            written = SettingRow(DISAGREED + region, values, 1 if row is None else row.version + 1)
            await self._catalog.write([insert(written) if row is None else update(written)])

    async def _unwatch(self, region: str) -> None:
        self._compared.pop(region, None)
        rows = (self._catalog.view.settings.get(prefix + region) for prefix in (WATCH, DISAGREED))
        if writes := [remove(row) for row in rows if row is not None]:
            await self._catalog.write(writes)


def _shares_settings(replication: Replication, region: str) -> bool:
    """Return whether settings are compared with a region.

    A stale member is no peer, but must be asked too: once it has ended, it calls nobody.
    """
    return region in replication.peers or region in live_members(replication)


def _after_answer(watch: Watch, answer: BeatResponse, now_ms: int) -> Watch:
    """Return what is known of a region after its answer to a heartbeat."""
    if answer.is_taken:
        return Watch(
            answer.cluster_id,
            answer.beat,
            watch.horizon_us,
            found_ms=watch.found_ms,
            beat_us=answer.beat_us,
            cluster_version=answer.cluster_version,
        )
    found_ms = watch.found_ms if watch.has_lost_time else max(now_ms, watch.found_ms + 1)
    return replace(watch, stage=OLDER, found_ms=found_ms, silent_ms=0)

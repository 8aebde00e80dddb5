"""Sends numbered heartbeats to the other regions, and has everything copied to one that has lost time.

`datamodel.catalog.global_tables.watching` has the rules; `sweeper.py` is the restored region's part.
"""

import asyncio
import contextlib
import logging
from collections.abc import Callable
from functools import partial
from typing import Any, Final

import grpc
from msgspec.structs import replace

from admin.control.jobs import NotYet
from admin.control.reconcilers import Reconciler
from admin.control.schedule import Schedule
from admin.control.tables.partitions import PartitionLifecycle
from datamodel.catalog.global_tables.new_replicas import awaited_regions
from datamodel.catalog.global_tables.watching import (
    COPYING,
    OLDER,
    WATCH,
    WATCHED,
    WELL,
    Watch,
    Watched,
    copied_again,
    is_watched,
    next_horizon,
    next_row,
    state_of,
    states,
    with_start,
)
from datamodel.catalog.jobs import change_jobs
from datamodel.catalog.rows import REGIONS, JobRow, SettingRow
from datamodel.catalog.tables.table_descriptions import TableDescription
from proto import replication_pb2, replication_pb2_grpc
from proto.wire.region_messages import MARGIN_US
from runtime.cluster.catalog import CatalogClient, insert, remove, update
from runtime.cluster.catalog_view import RowChange
from runtime.cluster.copies import stands_apart

log = logging.getLogger(__name__)

BEAT_S: Final = 1.0
BEAT_TIMEOUT_S: Final = 3.0


async def change_and_configure(
    catalog: CatalogClient,
    partitions: PartitionLifecycle,
    known: TableDescription,
    change: Callable[[TableDescription], TableDescription],
    now_ms: int,
) -> None:
    """Change a table if it still serves items, and return when its partitions follow its rules.

    Raises:
        NotYet, CatalogUnavailable, WriteConflict: Call again.
    """
    table = await catalog.fetch_table(known.name)
    if (
        table is None
        or table.table_id != known.table_id
        or table.status not in ("ACTIVE", "UPDATING")
    ):
        return
    changed = change(table)
    if changed is not table:
        await catalog.write([update(changed), *map(insert, change_jobs(table, changed, now_ms))])
    await partitions.configure(changed)


class RegionWatcher(Reconciler):
    """The reconciler that sends a heartbeat to each region that has a replica of a table."""

    name = "region_beats"

    def __init__(
        self,
        catalog: CatalogClient,
        partitions: PartitionLifecycle,
        region: str,
        cluster_id: Callable[[], str],
        open_channel: Any,
        wall_clock: Callable[[], float],
    ) -> None:
        """Create; `region` is this one, channels lead to the others, the clock tells Unix seconds."""
        self.schedule = Schedule(BEAT_S, settle_s=0.0)
        self._catalog = catalog
        self._partitions = partitions
        self._region = region
        self._cluster_id = cluster_id
        self._open_channel = open_channel
        self._wall_clock = wall_clock
        self._channels: dict[str, tuple[str, Any]] = {}
        catalog.subscribe(self._handle_changes)

    def _handle_changes(self, changes: list[RowChange]) -> None:
        """Send heartbeats at once if a new replica waits for them, before or after its creation."""
        settings = self._catalog.view.settings
        if any(self._is_awaited(change.new) for change in changes):
            self.schedule.wake()
        for table in (change.new for change in changes):
            replication = table.replication if isinstance(table, TableDescription) else None
            if replication and not all(is_watched(settings, each) for each in replication.peers):
                self.schedule.wake()

    def _is_awaited(self, row: object) -> bool:
        """Whether a changed row is a job that waits for heartbeats, or a heartbeat that is not enough for one."""
        view = self._catalog.view
        if isinstance(row, SettingRow) and row.name.startswith(WATCH):
            region = row.name.removeprefix(WATCH)
            return any(region in awaited_regions(job, view.settings) for job in view.jobs.values())
        return isinstance(row, JobRow) and bool(awaited_regions(row, view.settings))

    async def reconcile(self) -> None:
        """Send a heartbeat to all regions concurrently."""
        view = self._catalog.view
        for region, own in states(view.settings, Watched).items():
            noted, name = with_start(own, view.nodes.values()), WATCHED + region
            if noted != own and own == state_of(view.settings.get(name), Watched):
                await self._catalog.write([update(next_row(name, view.settings[name], noted))])
        if stands_apart(self._cluster_id(), view.settings):
            return
        tables: dict[str, list[TableDescription]] = {r: [] for r in states(view.settings, Watch)}
        for table in view.tables.values():
            for replica in () if table.replication is None else table.replication.replicas:
                tables.setdefault(replica.region, []).append(table)
        outcomes = await asyncio.gather(
            *(self._watch(*each) for each in tables.items()), return_exceptions=True
        )
        for outcome in outcomes:
            if isinstance(outcome, BaseException) and not isinstance(outcome, NotYet):
                raise outcome

    async def close(self) -> None:
        """Close the channels to other regions."""
        for region in list(self._channels):
            await self._hang_up(region)

    async def _watch(self, region: str, tables: list[TableDescription]) -> None:
        row = self._catalog.view.settings.get(WATCH + region)
        watch = state_of(row, Watch)
        following = await self._following(region, watch, tables) if tables else None
        if not tables and watch.found_ms:
            # Else it would say for ever that it is not up to date.
            with contextlib.suppress(NotYet, grpc.aio.AioRpcError):
                await self._beat(region, replace(watch, stage=WELL))
        if following is None:
            await self._hang_up(region)
            if row is not None:
                await self._catalog.write([remove(row)])
        elif following != watch:
            written = next_row(WATCH + region, row, following)
            await self._catalog.write([insert(written) if row is None else update(written)])
            if following.cluster_id and not watch.cluster_id:
                log.info("a restore of a region is noticed from now on", extra={"region": region})
            if following.stage != watch.stage:
                _tell(region, following.stage)

    async def _following(
        self, region: str, watch: Watch, tables: list[TableDescription]
    ) -> Watch | None:
        """Send a heartbeat and return the updated watch; None if the region's release does not support
        heartbeats.
        """
        try:
            answer = await self._beat(region, watch)
        except grpc.aio.AioRpcError as error:
            await self._hang_up(region)  # a new channel shows renewed certificates
            is_older_release = error.code() is grpc.StatusCode.UNIMPLEMENTED
            return None if is_older_release and watch.stage != OLDER else watch
        now_ms = int(self._wall_clock() * 1000)
        if not answer.is_taken:
            if watch.stage == OLDER:
                return watch
            return replace(watch, stage=OLDER, found_ms=max(now_ms, watch.found_ms + 1))
        stage = watch.stage
        if stage == OLDER:
            # Before the horizon moves again: partitions that are copying forget no deletions.
            cause = f"{region}:{watch.found_ms}"
            again = partial(copied_again, region=region, cause=cause, now_ms=now_ms)
            for table in tables:
                await change_and_configure(self._catalog, self._partitions, table, again, now_ms)
            stage = COPYING
        elif not any(_is_being_made(table, region) for table in tables):
            stage = WELL
        horizon_us = next_horizon(self._catalog.view.settings, region, now_ms * 1000, MARGIN_US)
        return Watch(answer.cluster_id, answer.beat, horizon_us, stage, watch.found_ms)

    async def _beat(self, region: str, watch: Watch) -> replication_pb2.BeatResponse:
        setting = self._catalog.view.settings.get(REGIONS)
        endpoint = endpoint_of(setting, region)
        if region in self._channels and self._channels[region][0] != endpoint:
            await self._hang_up(region)
        if region not in self._channels:
            self._channels[region] = endpoint, self._open_channel(endpoint)
        stub: Any = replication_pb2_grpc.ReplicationStub(self._channels[region][1])  # type: ignore[no-untyped-call]
        request = replication_pb2.BeatRequest(
            region=self._region,
            to=region,
            cluster_id=watch.cluster_id,
            beat=watch.beat,
            horizon_us=watch.horizon_us,
            stage=watch.stage,
            found_ms=watch.found_ms,
        )
        answer: replication_pb2.BeatResponse = await stub.Beat(request, timeout=BEAT_TIMEOUT_S)
        return answer

    async def _hang_up(self, region: str) -> None:
        if region in self._channels:
            await self._channels.pop(region)[1].close()


def endpoint_of(setting: SettingRow | None, region: str) -> str:
    """Return a region's address in the setting `REGIONS`. Raises `NotYet` if it has none."""
    if setting is None or not setting.values.get(region):
        raise NotYet(f"nobody said where {region} is")
    return str(setting.values[region])


def _is_being_made(table: TableDescription, region: str) -> bool:
    replica = None if table.replication is None else table.replication.replica(region)
    return replica is not None and replica.status == "CREATING"


def _tell(region: str, stage: str) -> None:
    extra = {"region": region}
    if stage == OLDER:
        log.warning("a region was restored from an older copy, or founded anew", extra=extra)
    elif stage == COPYING:
        log.warning("a restored region gets all items again", extra=extra)
    else:
        log.info("a restored region is up to date", extra=extra)

"""Compares a restarted region's tables with their replicas, to find a restore that heartbeats cannot show.

`datamodel.catalog.global_tables.restarts` says when. If a table differs, all regions copy it to one another. That
needs no sweep: no region forgets a deletion that is younger than its last heartbeat, or any while a comparison is
due, so the copies bring the lost deletions too.
"""

import asyncio
import logging
from collections.abc import AsyncIterator, Callable, Iterable, Mapping, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial
from itertools import count
from typing import Any, Final

from admin.control.jobs import NotYet
from admin.control.reconcilers import Reconciler
from admin.control.regions.comparing import (
    RANGE_ITEMS,
    RANGES,
    RegionsNotComparable,
    Remote,
    Side,
    range_differs,
)
from admin.control.regions.watcher import BEAT_S, change_and_configure, endpoint_of
from admin.control.schedule import Schedule
from admin.control.tables.partitions import PartitionLifecycle
from datamodel.catalog.global_tables.restarts import (
    COMPARED,
    STARTS,
    asking_for_settings,
    count_starts,
    has_restarted,
    present_regions,
)
from datamodel.catalog.global_tables.shared_settings import merged
from datamodel.catalog.global_tables.watching import calm_beats, copied_by_all, swept
from datamodel.catalog.job_kinds import RECOVER_TABLE
from datamodel.catalog.rows import REGIONS, SettingRow
from datamodel.catalog.tables.table_descriptions import TableDescription
from runtime.cluster.catalog import CatalogClient, insert, update
from runtime.cluster.client import ClusterClient
from runtime.cluster.copies import APART_REASON, stands_apart
from runtime.cluster.item_versions import NotReadable, VersionReader

log = logging.getLogger(__name__)

INTERVAL_S: Final = 2.0
TIMEOUT_S: Final = 10.0
REST_S: Final = 0.1
"""The pause after each range of items, which takes a storage node a few milliseconds."""
HEARTBEATS_S: Final = 15.0
"""How long one attempt waits for new heartbeats before it orders copies."""
_NO_ROW: Final = SettingRow(COMPARED, {}, 0)


class RestartComparer(Reconciler):
    """The reconciler that compares each global table once after a restart. It goes on from a stored key."""

    name = "region_restarts"

    def __init__(
        self,
        catalog: CatalogClient,
        client: ClusterClient,
        partitions: PartitionLifecycle,
        open_channel: Any,
        wall_clock: Callable[[], float],
    ) -> None:
        """Create; channels lead to other regions, the clock tells Unix seconds."""
        self.schedule = Schedule(INTERVAL_S, settle_s=0.0)
        self._catalog = catalog
        self._client = client
        self._partitions = partitions
        self._open_channel = open_channel
        self._wall_clock = wall_clock
        self._reasons: dict[str, str] = {}  # why each table waits, as last logged
        self._row = _NO_ROW  # the setting as this run has last read or written it
        catalog.subscribe(self._wake_if_restarted)

    def _wake_if_restarted(self, _changes: object) -> None:
        if self._must_begin:
            self.schedule.wake()

    @property
    def _must_begin(self) -> bool:
        view = self._catalog.view
        if COMPARED in view.settings:
            return has_restarted(view.settings, view.nodes.values())
        return REGIONS in view.settings and bool(view.settings[REGIONS].values)

    @property
    def has_work(self) -> bool:
        """Whether this region knows others, or has known any."""
        return COMPARED in self._catalog.view.settings or self._must_begin

    async def reconcile(self) -> None:
        """Note a restart, and compare the tables that are due. One that must wait holds up no other."""
        view = self._catalog.view
        self._row = view.settings.get(COMPARED, _NO_ROW)
        if self._must_begin:
            due = {str(each.table_id): "" for each in view.tables.values() if each.replication}
            await self._store({STARTS: count_starts(view.nodes.values()), **due})
        for name in sorted(self._row.values.keys() - {STARTS}):
            table = view.tables_by_id.get(int(name))
            if table is not None and table.status != "DELETING":
                try:
                    await self._compare(table)
                except (NotYet, NotReadable, RegionsNotComparable) as error:
                    if self._reasons.get(name) != str(error):
                        self._reasons[name] = str(error)
                        extra = {"table": table.name, "reason": str(error)}
                        log.info("a table cannot be compared with its replicas yet", extra=extra)
                    continue
            self._reasons.pop(name, None)
            await self._store({key: at for key, at in self._row.values.items() if key != name})

    async def _store(self, values: Mapping[str, str | int]) -> None:
        """Write the setting's next version. That fails if another admin has written one during this run."""
        row = SettingRow(COMPARED, values, self._row.version + 1)
        await self._catalog.write([insert(row) if self._row is _NO_ROW else update(row)])
        self._row = row

    async def _compare(self, table: TableDescription) -> None:
        """Compare the rest of a table, and order copies at its first real difference."""
        if table.replication is None:
            return
        own = table.replication.region
        others = [region for region in table.replication.regions if region != own]
        if not others:
            return
        self._check_calm(table, others)
        if await self._mend_replicas(table, others):
            return
        if not await self._differs(table, own, others):
            log.info(
                "a table is equal to its replicas after a restart", extra={"table": table.name}
            )
            return
        present = self._catalog.view.tables_by_id.get(table.table_id)
        if present is None or present.status == "DELETING":
            return  # the replica was deleted during the comparison, and has rightly got no more changes
        await self._await_heartbeats(table, others)
        now_ms = int(self._wall_clock() * 1000)
        change = partial(copied_by_all, cause=f"restart:{now_ms}", now_ms=now_ms)
        await change_and_configure(self._catalog, self._partitions, table, change, now_ms)
        log.warning(
            "a table differs from its replica after a restart: all regions copy it again",
            extra={"table": table.name},
        )

    async def _mend_replicas(self, table: TableDescription, others: Sequence[str]) -> bool:
        """Return whether this region has missed a change of a third region's replica, and order copies if so.

        Deleted replicas are dropped here. The others answer the order with their lists, which have the new ones.
        """
        ours = table.replication
        assert ours is not None, "it has other regions"
        async with self._remotes(table, others) as remotes:

            async def ask() -> tuple[str, ...]:
                theirs = {region: await each.replication() for region, each in remotes.items()}
                return present_regions(ours, theirs)

            if (regions := await ask()) == ours.regions:
                return False
            await self._await_heartbeats(table, [each for each in others if each in regions])
            is_steady = await ask() == regions
        now_ms = int(self._wall_clock() * 1000)

        def change(found: TableDescription) -> TableDescription:
            if not is_steady or found.replication != ours:
                raise NotYet("its replicas are changing")
            return swept(found, regions, f"restart:{now_ms}", now_ms)

        await change_and_configure(self._catalog, self._partitions, table, change, now_ms)
        log.warning(
            "this region has missed a change of a table's replicas: all regions copy it again",
            extra={"table": table.name},
        )
        return True

    @asynccontextmanager
    async def _remotes(
        self, table: TableDescription, others: Sequence[str]
    ) -> AsyncIterator[dict[str, Remote]]:
        assert table.replication is not None, "it has other regions"
        known, global_id = self._catalog.view.settings.get(REGIONS), table.replication.global_id
        async with AsyncExitStack() as stack:
            remotes = {}
            for region in others:
                channel = self._open_channel(endpoint_of(known, region))
                await stack.enter_async_context(channel)
                remotes[region] = Remote(channel, region, table.name, global_id, TIMEOUT_S)
            yield remotes

    async def _differs(self, table: TableDescription, own: str, others: Sequence[str]) -> bool:
        """Return whether items differ. If none does, ask for lost settings, as an order to copy would."""
        assert table.replication is not None, "it has other regions"
        view, name, now = self._catalog.view, str(table.table_id), self._client.now
        here = VersionReader(self._client, view, table.table_id, now)
        async with self._remotes(table, others) as remotes:
            sides: dict[str, Side] = {own: here, **remotes}
            at = bytes.fromhex(str(self._row.values[name]))
            for done in count(1):
                ours = await here.next_range(at, RANGE_ITEMS)
                for region, there in remotes.items():
                    if await range_differs(ours, there, (own, region), sides, now):
                        return True
                if not (at := ours.end):
                    break
                if done % RANGES == 0:
                    await self._store({**self._row.values, name: at.hex()})
                await asyncio.sleep(REST_S)
            await self._ask_for_lost_settings(table, remotes.values())
        return False

    async def _ask_for_lost_settings(
        self, table: TableDescription, remotes: Iterable[Remote]
    ) -> None:
        assert table.replication is not None, "it has other regions"
        ours = table.replication.settings
        known = [await there.replication() for there in remotes]
        theirs = [setting for each in known if each for setting in each.settings]
        if merged(ours, theirs) != ours:
            now_ms = int(self._wall_clock() * 1000)
            change = partial(asking_for_settings, now_ms=now_ms)
            await change_and_configure(self._catalog, self._partitions, table, change, now_ms)

    def _check_calm(self, table: TableDescription, others: Sequence[str]) -> dict[str, int]:
        """Return the heartbeats to and from other regions.

        Raises:
            NotYet: The table is expected to differ now, or this cluster must leave other regions alone.
        """
        view = self._catalog.view
        if stands_apart(self._client.cluster_id, view.settings):
            raise NotYet(APART_REASON)
        beats = calm_beats(view.settings, others)
        if beats is None or RECOVER_TABLE.job_id(table.table_id) in view.jobs:
            raise NotYet("a region is being repaired")
        replicas = () if table.replication is None else table.replication.replicas
        if table.status == "CREATING" or any(each.status == "CREATING" for each in replicas):
            raise NotYet("a replica is being filled")
        return beats

    async def _await_heartbeats(self, table: TableDescription, others: Sequence[str]) -> None:
        """Return once new heartbeats have shown that no region was restored from a copy that needs a sweep.

        Raises:
            NotYet: They have not.
        """
        before = self._check_calm(table, others)
        until = self._client.now() + HEARTBEATS_S
        while self._client.now() < until:
            await asyncio.sleep(BEAT_S)
            beats = self._check_calm(table, others)
            # The next heartbeat may have been under way already, so it takes two.
            if all(beats.get(name, 0) >= beat + 2 for name, beat in before.items()):
                return
        raise NotYet("it differs, but heartbeats are missing")

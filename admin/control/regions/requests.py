"""Requests repairs of global tables at the signs that `catalog.global_tables.restarts` lists."""

import logging
from collections.abc import Callable
from dataclasses import replace
from typing import Final

from admin.control.reconcilers import Reconciler
from admin.control.schedule import Schedule
from catalog.global_tables.repairs import with_repair_requested
from catalog.global_tables.restarts import (
    COMPARED,
    STARTS,
    count_starts,
    has_restarted,
    silence_cause,
)
from catalog.jobs import change_jobs
from catalog.rows import REGIONS, SettingRow, TableRow
from runtime.cluster.catalog import CatalogClient, WritePlan, insert, update
from runtime.cluster.client import ClusterClient
from runtime.cluster.proofs import read_proof

log = logging.getLogger(__name__)

INTERVAL_S: Final = 10.0
"""Seconds between two looks at the partitions of all global tables."""
RETRY_S: Final = (1.0,)
ATTEMPTS_MAX: Final = 5


async def request_repair(
    catalog: CatalogClient,
    table_name: str,
    cause: str,
    now_ms: int,
    change: Callable[[TableRow, str, int], TableRow] = with_repair_requested,
) -> None:
    """Have all replicas of a table repair one another, unless this region's last request had the same cause.

    Raises:
        CatalogUnavailable: Call again.
    """

    async def plan() -> WritePlan[bool]:
        table = await catalog.fetch_table(table_name)
        if table is None or (changed := change(table, cause, now_ms)) is table:
            return [], False
        changed = replace(changed, version=table.version + 1)
        return [update(changed), *map(insert, change_jobs(table, changed, now_ms))], True

    if await catalog.change(plan, ATTEMPTS_MAX):
        log.info("a repair is requested", extra={"table": table_name, "cause": cause})


class RepairRequests(Reconciler):
    """The reconciler that looks for restarts, skipped changes and silent members."""

    name = "region_restarts"

    def __init__(
        self, catalog: CatalogClient, client: ClusterClient, wall_clock: Callable[[], float]
    ) -> None:
        """Create; the clock tells Unix seconds."""
        self.schedule = Schedule(INTERVAL_S, retry_s=RETRY_S, settle_s=0.0)
        self._catalog = catalog
        self._client = client
        self._wall_clock = wall_clock
        catalog.subscribe(self._wake_if_restarted)

    def _wake_if_restarted(self, _changes: object) -> None:
        if self._has_restarted:
            self.schedule.wake()

    @property
    def _has_restarted(self) -> bool:
        """Whether the region has restarted, or has other regions and has never counted its starts."""
        view = self._catalog.view
        if COMPARED in view.settings:
            return has_restarted(view.settings, view.nodes.values())
        return REGIONS in view.settings and bool(view.settings[REGIONS].values)

    @property
    def has_work(self) -> bool:
        """Whether this region knows others, or has known any."""
        return COMPARED in self._catalog.view.settings or self._has_restarted

    async def reconcile(self) -> None:
        """Request the repairs that are due."""
        view = self._catalog.view
        for table in list(view.tables.values()):
            if table.replication is None or self._has_restarted:
                continue
            now_ms = int(self._wall_clock() * 1000)
            proof = await read_proof(self._client, view, table, now_ms * 1000)
            if proof.skipped_us:
                cause = f"skipped:{proof.skipped_us}"
            elif not (table.replication.peers or table.awaits_copy or proof.is_current):
                cause = "alone"  # 1.0.0rc1 gave such a table no rule, so it needs new ones
            else:
                current = [each.region for each in proof.sources if each.is_current]
                cause = silence_cause(view.settings, table.replication, current, now_ms)
            if cause:
                await request_repair(
                    self._catalog, table.name, cause, now_ms, with_repair_requested
                )
        if self._has_restarted:
            await self._handle_restart()

    async def _handle_restart(self) -> None:
        """Request a repair of each table, and only then record the starts, so that a failure repeats this."""
        view = self._catalog.view
        row, starts = view.settings.get(COMPARED), count_starts(view.nodes.values())
        # The time makes the cause a new one: a restored region counts the same starts again.
        cause = (
            f"restart:{starts}:{max((node.started_ms for node in view.nodes.values()), default=0)}"
        )
        for table in [each for each in view.tables.values() if each.replication]:
            await request_repair(self._catalog, table.name, cause, int(self._wall_clock() * 1000))
        counted = SettingRow(COMPARED, {STARTS: starts}, 1 if row is None else row.version + 1)
        await self._catalog.write([insert(counted) if row is None else update(counted)])

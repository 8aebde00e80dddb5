"""Settles which cluster has a table's items, after a catalog has gone back behind the table's conversion.

`quorate recover` sees one cluster only, so it cannot do this. A region's admin sees both catalogs:

    the region's went back     its table has old items. The conversion's last steps are done again, which drop them.
                               Routers refuse the table meanwhile (`router.routing.locations`).
    the stretch one went back  its table has old items. It is ended again, and the other regions drop their rows.

`catalog.strong_tables.set_back` tells the two apart.
"""

import logging
from collections.abc import Callable
from dataclasses import replace
from typing import Final

from admin.control.reconcilers import Reconciler
from admin.control.schedule import Schedule
from catalog.job_kinds import MAKE_REGIONAL, MAKE_STRONG, Step
from catalog.jobs import rules_job
from catalog.rows import JobRow, TableRow
from catalog.strong_tables.conversions import conversion_job, with_fence
from catalog.strong_tables.set_back import has_region_gone_back, has_stretch_gone_back
from runtime.cluster.catalog import CatalogClient, insert, update
from runtime.cluster.stretch import StretchConnection

log = logging.getLogger(__name__)

INTERVAL_S: Final = 60.0
"""Seconds between runs while nothing changes. Every change of a table begins a run at once."""
RETRY_S: Final = (0.1, 0.5, 1.0)
"""Pauses after a failed run. They are short, since the table may be unavailable until one succeeds."""


class ConversionRepair(Reconciler):
    """The reconciler that finishes conversions again which a recovery has undone in one catalog."""

    name = "conversion_repair"

    def __init__(
        self,
        catalog: CatalogClient,
        stretch: StretchConnection,
        region: str,
        wall_clock: Callable[[], float],
    ) -> None:
        self.schedule = Schedule(INTERVAL_S, retry_s=RETRY_S, settle_s=0.0)
        self._catalog = catalog
        self._stretch = stretch.catalog
        self._region = region
        self._wall_clock = wall_clock
        catalog.watch(TableRow, self.schedule.wake)
        stretch.catalog.watch(TableRow, self.schedule.wake)

    async def reconcile(self) -> None:
        """Repair each table that needs it. The copies of the catalogs only tell which rows to read."""
        for name, stretch in sorted(self._stretch.view.tables.items()):
            own = self._catalog.view.tables.get(name)
            if own is None:
                continue
            if has_region_gone_back(own, stretch):
                await self._follow_again(name)
            elif has_stretch_gone_back(own, stretch):
                await self._end_again(name)

    def _now_ms(self) -> int:
        return int(self._wall_clock() * 1000)

    async def _follow_again(self, name: str) -> None:
        """Put the region's row at the commit point of becoming strong, with a job that goes on from there."""
        own, stretch = await self._catalog.fetch_table(name), await self._stretch.fetch_table(name)
        if own is None or stretch is None or stretch.strong is None:
            return
        if not own.serves_items or not has_region_gone_back(own, stretch):
            return
        strong = replace(stretch.strong, phase="ENTERING", home=self._region, region=self._region)
        entering = replace(
            own, strong=strong, status="UPDATING", is_loading=False, replication=None
        )
        entering = with_fence(entering, is_fenced=True)
        job = replace(conversion_job(MAKE_STRONG, entering, self._now_ms()), step=Step.COMMIT)
        if await self._catalog.fetch(JobRow, job.job_id) is not None:
            self.schedule.run_again()  # that of an earlier conversion ends first
            return
        await self._catalog.write([update(entering), insert(job)])
        log.warning(
            "a table had become strong after the time of this catalog; its items here are dropped",
            extra={"table": name},
        )

    async def _end_again(self, name: str) -> None:
        stretch, own = await self._stretch.fetch_table(name), await self._catalog.fetch_table(name)
        if own is None or stretch is None or stretch.strong is None:
            return
        if not has_stretch_gone_back(own, stretch):
            return
        if stretch.strong.phase == "LEAVING" and stretch.strong.member(self._region) is None:
            return  # this region has been replaced, and its successor is taking the items
        if await self._catalog.fetch(JobRow, MAKE_REGIONAL.job_id(own.table_id)) is not None:
            self.schedule.run_again()  # the conversion has only just committed, and ends the row itself
            return
        strong = replace(stretch.strong, phase="ENDED", home=self._region)
        ended = with_fence(replace(stretch, strong=strong), is_fenced=True)
        await self._stretch.write([update(ended), insert(rules_job(ended, self._now_ms()))])
        log.warning(
            "a strong table is ended again, because it has become regional here",
            extra={"table": name},
        )

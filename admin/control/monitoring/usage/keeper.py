"""Sums the provisioned units and the bytes of each table by the day."""

import logging
from collections.abc import Mapping, Sequence
from typing import Final

from catalog.strong_tables.regions import stretch_regions
from catalog.tables.table_descriptions import TableDescription
from runtime.cluster.catalog_view import CatalogView
from runtime.history.history import History
from runtime.history.table import HistoryUnavailable
from services.metrics.series import DAY_S
from services.usage.holdings import (
    CLUSTER,
    Days,
    Holding,
    Life,
    Tags,
    holding_of,
    life_of,
    observed,
)
from services.usage.months import day_of

log = logging.getLogger(__name__)

STALE_S: Final = 90
"""Seconds without an observation after which another admin may have acted, so that the stored days are read."""
WRITE_S: Final = 300
"""Seconds between two writes of a table whose holding stays the same."""


class UsageKeeper:
    """Keeps the days of all tables, while this admin acts. It is to be told of them about once a minute."""

    def __init__(self, view: CatalogView, history: History) -> None:
        self._view = view
        self._history = history
        self._days: Days = {}
        self._unwritten: Days = {}
        self._unwritten_tags: dict[int, dict[str, Tags]] = {}  # by day and id
        self._written_tags: set[str] = set()  # today
        self._observed_s = 0
        self._written_s = 0

    def forget(self) -> None:
        """Read the stored days before going on, because another admin acts now."""
        self._observed_s = 0

    async def observe(
        self, tables: Sequence[TableDescription], sizes: Mapping[int, int], now_s: int
    ) -> None:
        """Count the time up to now, and store what is due.

        Args:
            tables: All tables of clients.
            sizes: Bytes by table id. A table that is not named keeps its last known size.
            now_s: Unix seconds.
        """
        settings = self._view.settings
        # Regions count their strong tables.
        if stretch_regions(settings):
            return
        if not tables and self._history.table.table_id is None:
            return
        try:
            if abs(now_s - self._observed_s) > STALE_S:
                await self._load(day_of(now_s))
            is_changed = self._count([each for each in tables if each.serves_items], sizes, now_s)
            if self._history.table.table_id is not None and (
                is_changed or abs(now_s - self._written_s) >= WRITE_S
            ):
                await self._write()
                self._written_s = now_s
        except HistoryUnavailable as error:
            self._written_s = 0
            log.info("usage waits to be written", extra={"reason": str(error)})

    async def _load(self, today_s: int) -> None:
        for day_s in (today_s - DAY_S, today_s):
            for stored in await self._history.usage.held_on(day_s):
                at = day_s, stored.life
                own = self._unwritten.get(at) or self._days.get(at)
                if own is None or own.until_s < stored.until_s:
                    self._days[at] = stored
                    self._unwritten.pop(at, None)

    def _count(
        self, tables: Sequence[TableDescription], sizes: Mapping[int, int], now_s: int
    ) -> bool:
        """Sum the days up to now, and return whether a holding or the day has changed."""
        today_s = day_of(now_s)
        if is_new_day := today_s != day_of(self._observed_s):
            self._written_tags.clear()
        before = {life: day.holding for (_, life), day in sorted(self._days.items()) if day.holding}
        holdings: dict[Life, Holding] = {CLUSTER: Holding()}
        for table in tables:
            last = before.get(life_of(table), Holding())
            holding = holding_of(table, sizes.get(table.table_id, last.size_bytes))
            holdings[life_of(table)] = holding
            if table.tags and holding.tags_id not in self._written_tags:
                self._unwritten_tags.setdefault(today_s, {})[holding.tags_id] = table.tags
        changed = observed(self._days, holdings, now_s)
        self._unwritten |= changed
        self._days = {at: day for at, day in (self._days | changed).items() if at[0] >= today_s}
        self._observed_s = now_s
        return is_new_day or holdings != before

    async def _write(self) -> None:
        usage = self._history.usage
        for day_s, tags in self._unwritten_tags.items():
            await usage.write_tags(day_s, tags)
            self._written_tags.update(tags if day_s == day_of(self._observed_s) else ())
        self._unwritten_tags.clear()
        # The cluster's own days come last, because they say for which time the others are whole.
        days = self._unwritten.values()
        await usage.write_held([day for day in days if day.life != CLUSTER])
        await usage.write_held([day for day in days if day.life == CLUSTER])
        self._unwritten.clear()

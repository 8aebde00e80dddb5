"""Moves items of alarms' history from the catalog into the history's table."""

import logging
from typing import Final

from admin.control.alarms.context import AlarmContext
from admin.control.reconcilers import Reconciler
from catalog.alarms.rows import HistoryRow
from runtime.history.alarms import records_of
from runtime.history.table import HistoryTable, HistoryUnavailable
from services.alarms.changes import Change

log = logging.getLogger(__name__)

MOVED_TOGETHER: Final = 50
SETTLE_S: Final = 0.5
"""The delay between a new item and the run, so that the items of one change of state move in one write."""
WAITING_MAX: Final = 5000
"""Maximum history items that the catalog keeps while the table is unavailable. Beyond it the oldest are lost."""


class HistoryWriter(Reconciler):
    """The reconciler that moves history items. Routers read the catalog's items too, so it need not hurry."""

    name = "alarm history"

    def __init__(self, context: AlarmContext, table: HistoryTable, retention_s: float) -> None:
        """Create. With a `retention_s` of 0 the items are dropped."""
        self.schedule = context.new_schedule(SETTLE_S)
        self._context = context
        self._table = table
        self._retention_s = retention_s
        self._items = context.catalog.view.rows(HistoryRow)
        context.catalog.watch(HistoryRow, self.schedule.wake)

    @property
    def has_work(self) -> bool:
        """Whether an item waits."""
        return bool(self._items)

    async def reconcile(self) -> None:
        """Move waiting items. One leaves the catalog only when the table has it; writing it twice is harmless."""
        waiting = [item for _, item in sorted(self._items.items())]
        for first in range(0, len(waiting), MOVED_TOGETHER):
            items = tuple(waiting[first : first + MOVED_TOGETHER])
            try:
                if self._retention_s:
                    await self._table.write(records_of(items, self._retention_s))
            except HistoryUnavailable as error:
                if len(waiting) - first <= WAITING_MAX:
                    self.schedule.run_again()
                    return
                log.warning(
                    "history of alarms is lost", extra={"items": len(items), "reason": str(error)}
                )
            if not await self._context.write(Change(removed=items)):
                self.schedule.run_again()

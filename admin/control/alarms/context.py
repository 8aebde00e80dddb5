"""What the reconcilers of alarms share."""

from collections.abc import Callable
from typing import Final

from admin.control.schedule import Schedule
from catalog.alarms.rows import Account
from runtime.cluster.catalog import CatalogClient, WriteConflict
from runtime.history.alarms import writes_of
from services.alarms.changes import Change

RETRY_S: Final = 1.0
"""Delay after a run that failed or was skipped. This admin may get the lease at any time."""
INTERVAL_S: Final = 60.0
"""The longest sleep while there are alarms. It bounds the delay when the wall clock jumps forward."""
SETTLE_S: Final = 0.05
"""The delay between a change and the run. It is short, because a change of state passes through several runs."""


class ActionFailed(Exception):
    """An attempt of an action has failed. The message goes into the history, so it has no address."""


class AlarmContext:
    """The dependencies that all alarm reconcilers share.

    Attributes:
        catalog: Holds the alarms' rows.
        account: The account named in ARNs.
        wall_clock: Returns Unix seconds.
    """

    def __init__(
        self, catalog: CatalogClient, account: Account, wall_clock: Callable[[], float]
    ) -> None:
        self.catalog = catalog
        self.account = account
        self.wall_clock = wall_clock

    def new_schedule(self, settle_s: float = SETTLE_S) -> Schedule:
        """Return a schedule for a reconciler that runs when it is woken, and at the times that it names."""
        return Schedule(
            INTERVAL_S, retry_s=[RETRY_S], settle_s=settle_s, wall_clock=self.wall_clock
        )

    def now_ms(self) -> int:
        """The wall clock in Unix milliseconds."""
        return int(self.wall_clock() * 1000)

    async def write(self, change: Change) -> bool:
        """Write a change; return False on a conflict with another writer. Raises `CatalogUnavailable`."""
        try:
            if change:
                await self.catalog.write(writes_of(change))
        except WriteConflict:
            return False
        return True

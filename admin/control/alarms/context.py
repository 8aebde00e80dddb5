"""A reconciler that sleeps until there is work, so that a cluster without alarms pays nothing for them."""

import asyncio
from abc import abstractmethod
from collections.abc import Callable
from math import inf
from typing import Final

from admin.control.reconcilers import Reconciler
from datamodel.catalog.alarms.rows import Account
from datamodel.services.alarms.changes import Change
from runtime.cluster.catalog import CatalogClient, WriteConflict
from runtime.history.alarms import writes_of

RETRY_S: Final = 1.0
"""Delay after a run that failed or was skipped. This admin may get the lease at any time."""
SLEEP_S_MAX: Final = 60.0
IDLE_S: Final = 86_400.0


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


class Waking(Reconciler):
    """A reconciler that runs when it is woken, and at the times that it requests."""

    wakeup: asyncio.Event
    settle_s = 0.05

    def __init__(self, context: AlarmContext) -> None:
        self._context = context
        self.wakeup = asyncio.Event()
        self._due_s = 0.0

    @property
    @abstractmethod
    def has_rows(self) -> bool:
        """Whether the catalog has any rows for this reconciler."""

    @abstractmethod
    async def work(self) -> None:
        """Do what is due, and say with `again_at` when more will be. Raises as `reconcile`."""

    def wake(self, *_: object) -> None:
        """Schedule a run soon. This can be a listener of the catalog."""
        self._due_s = 0.0
        self.wakeup.set()

    def again_at(self, unix_s: float = 0.0) -> None:
        """From within a run, schedule another one at `unix_s`, or after `RETRY_S` if that time has passed."""
        self._due_s = min(self._due_s, unix_s)

    @property
    def interval_s(self) -> float:
        """Seconds until the next run is due."""
        if not self.has_rows:
            return IDLE_S
        left_s = self._due_s - self._context.wall_clock()
        return min(left_s + 0.001, SLEEP_S_MAX) if left_s > 0 else RETRY_S

    def forget(self) -> None:
        """Schedule a full check for when this admin gets the lease."""
        self._due_s = 0.0

    async def reconcile(self) -> None:
        """Do the work, if there can be any."""
        self._due_s = inf
        try:
            if self.has_rows:
                await self.work()
        except BaseException:
            self.again_at()
            raise

"""Notices the end of an upgrade from 1.0.0rc1, from which on new tables get a secret.

Routers and admins of that release cannot serve such a table, and have no rows that would tell of them. So the first
upgraded storage node writes the setting `UPGRADING`, and it is removed here once no such process is found.
"""

import logging
from collections.abc import Callable, Sequence
from typing import Final

from admin.control.reconcilers import Reconciler
from admin.control.schedule import Schedule
from catalog.rows import UPGRADING, SettingRow
from proto.wire.features import KEYED_DIGESTS
from runtime.cluster.catalog import CatalogClient, remove
from runtime.cluster.new_tables import older_nodes
from runtime.inspection.asking import Inspection, Process
from runtime.settings.setting import STORAGE

log = logging.getLogger(__name__)

INTERVAL_S: Final = 3.0
RUNS_IN_A_ROW: Final = 3
"""How many runs in a row must find no older process. One that is just restarting has no link, and is not found."""


def are_upgraded(processes: Sequence[Process]) -> bool:
    """Whether an inspection shows that no older router or admin runs. Most storage nodes must have named theirs."""
    nodes = [each for each in processes if each.role == STORAGE]
    return 2 * sum(not node.error for node in nodes) > len(nodes) and all(
        each.features & KEYED_DIGESTS for each in processes if each.role != STORAGE
    )


class UpgradeReconciler(Reconciler):
    """The reconciler that removes the setting `UPGRADING`."""

    name = "upgrade"

    def __init__(self, catalog: CatalogClient, inspect: Callable[[], Inspection] | None) -> None:
        """Create the reconciler. `inspect` finds the cluster's processes; None if this process is all of it."""
        self.schedule = Schedule(INTERVAL_S, settle_s=0)
        self._catalog, self._inspect = catalog, inspect
        self._good_runs = 0
        catalog.watch(SettingRow, self._wake)

    def _wake(self, _old: SettingRow | None, new: SettingRow | None) -> None:
        if new is not None and new.name == UPGRADING:
            self.schedule.wake()

    @property
    def has_work(self) -> bool:
        """Whether an upgrade is under way."""
        return UPGRADING in self._catalog.view.settings

    async def reconcile(self) -> None:
        """Remove the setting if no older process is left."""
        setting = self._catalog.view.settings[UPGRADING]
        if older_nodes(self._catalog.view):
            self.forget()
            return
        if self._inspect is not None:
            async with self._inspect() as found:
                self._good_runs = self._good_runs + 1 if are_upgraded(found.processes) else 0
            if self._good_runs < RUNS_IN_A_ROW:
                return
        await self._catalog.write([remove(setting)])
        log.info("all processes are upgraded: new tables get keyed digests")
        self.forget()

    def forget(self) -> None:
        """Begin to count the runs anew."""
        self._good_runs = 0

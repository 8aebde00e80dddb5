"""Stores in a catalog that its cluster is a stretch cluster, or that it has one."""

from typing import Final

from admin.control.reconcilers import Reconciler
from admin.control.schedule import Schedule
from catalog.rows import SettingRow
from runtime.cluster.catalog import CatalogClient, insert

INTERVAL_S: Final = 0.1
"""Seconds between attempts. None is made after one has succeeded."""


class StretchFounding(Reconciler):
    """Stores that setting once. After that only `quorate regions replace` changes a stretch cluster's regions."""

    name = "stretch"

    def __init__(self, catalog: CatalogClient, setting: SettingRow) -> None:
        self.schedule = Schedule(INTERVAL_S)
        self._catalog = catalog
        self._setting = setting

    @property
    def has_work(self) -> bool:
        """Whether the setting is still to be stored."""
        return self._setting.name not in self._catalog.view.settings

    async def reconcile(self) -> None:
        """Store the setting."""
        await self._catalog.write([insert(self._setting)])

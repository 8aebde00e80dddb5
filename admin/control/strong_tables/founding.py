"""Marks a new cluster as a stretch cluster, by storing its regions in its catalog."""

from collections.abc import Sequence
from typing import Final

from admin.control.reconcilers import Reconciler
from admin.control.schedule import Schedule
from datamodel.catalog.strong_tables.regions import STRETCH, stretch_setting
from runtime.cluster.catalog import CatalogClient, insert

INTERVAL_S: Final = 0.1
"""Seconds between attempts. No table can become strong before one has succeeded, and none is made after that."""


class StretchFounding(Reconciler):
    """Stores `--stretch-regions` once. After that only `quorate regions replace` changes the regions."""

    name = "stretch"

    def __init__(
        self, catalog: CatalogClient, regions: Sequence[str], *, is_one_process: bool
    ) -> None:
        """Create the reconciler. `is_one_process` says that this is the stretch cluster of `quorate local`."""
        self.schedule = Schedule(INTERVAL_S)
        self._catalog = catalog
        self._setting = stretch_setting(regions, is_one_process=is_one_process)

    @property
    def has_work(self) -> bool:
        """Whether the regions are still to be stored."""
        return STRETCH not in self._catalog.view.settings

    async def reconcile(self) -> None:
        """Store the regions."""
        await self._catalog.write([insert(self._setting)])

"""A region's connection to the stretch cluster, which holds the items of strong tables.

`runtime.process.platform.connect_stretch` makes it.
"""

from catalog.rows import SettingRow
from catalog.strong_tables.regions import stretch_regions
from catalog.strong_tables.settings import belong_together
from catalog.tables.table_descriptions import TableDescription
from runtime.cluster.catalog import READ_TIMEOUT_S, CatalogClient
from runtime.cluster.client import ClusterClient
from runtime.cluster.copies import stands_apart


class StretchConnection:
    """A second client and a second copy of a catalog, in a region's router or admin.

    Table ids and group numbers of the stretch cluster have nothing to do with the region's own.

    Attributes:
        client: Reaches the stretch cluster's partitions.
        catalog: The copy of its catalog.
        is_apart: Whether it stays closed, because the region is a copy that has not taken over.
    """

    def __init__(self, client: ClusterClient) -> None:
        """Create the connection; `start` opens it."""
        self.client = client
        self.catalog = CatalogClient(client)
        self.is_apart = False
        self._is_open = False
        self._is_stopped = False

    @property
    def regions(self) -> tuple[str, ...]:
        """The stretch cluster's regions; none until its catalog is loaded, or if it is no stretch cluster."""
        return stretch_regions(self.catalog.view.settings)

    def row_of(self, replica: TableDescription) -> TableDescription | None:
        """Return the stretch row of a replica row, as last known."""
        found = self.catalog.view.tables.get(replica.name)
        return found if belong_together(replica, found) else None

    async def fetch_row_of(
        self, replica: TableDescription, timeout_s: float = READ_TIMEOUT_S
    ) -> TableDescription | None:
        """Return the stretch row of a replica row, as committed now. Raises `CatalogUnavailable`."""
        found = await self.catalog.fetch_table(replica.name, timeout_s)
        return found if belong_together(replica, found) else None

    def start(self, own_client: ClusterClient, own_catalog: CatalogClient) -> None:
        """Connect and follow the catalog, once the region's own catalog shows that the region may.

        A copy of a region's data directories has the original's replica rows, and often its flags. It must not
        write to the original's strong tables, so it connects only after `quorate regions take-over`.
        """

        def open_if_allowed(*_: object) -> None:
            cluster_id = own_client.cluster_id
            if self._is_open or self._is_stopped or not cluster_id:
                return
            self.is_apart = stands_apart(cluster_id, own_catalog.view.settings)
            if not self.is_apart:
                self._is_open = True
                self.client.start()
                self.catalog.start()

        own_catalog.subscribe_to_loads(open_if_allowed)
        own_catalog.watch(SettingRow, open_if_allowed)

    async def stop(self) -> None:
        """Leave the stretch cluster."""
        self._is_stopped = True
        await self.catalog.stop()
        self.client.stop()

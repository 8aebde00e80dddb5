"""A region's connection to the stretch cluster, which holds the items of strong tables.

`runtime.process.platform.connect_stretch` makes it.
"""

from datamodel.catalog.strong_tables.regions import stretch_regions
from datamodel.catalog.strong_tables.settings import belong_together
from datamodel.catalog.tables.table_descriptions import TableDescription
from runtime.cluster.catalog import READ_TIMEOUT_S, CatalogClient
from runtime.cluster.client import ClusterClient


class StretchConnection:
    """A second client and a second copy of a catalog, in a region's router or admin.

    Table ids and group numbers of the stretch cluster have nothing to do with the region's own.

    Attributes:
        client: Reaches the stretch cluster's partitions.
        catalog: The copy of its catalog.
    """

    def __init__(self, client: ClusterClient) -> None:
        """Create the connection; `start` opens it."""
        self.client = client
        self.catalog = CatalogClient(client)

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

    def start(self) -> None:
        """Begin to connect, and to follow the catalog."""
        self.client.start()
        self.catalog.start()

    async def stop(self) -> None:
        """Leave the stretch cluster."""
        await self.catalog.stop()
        self.client.stop()

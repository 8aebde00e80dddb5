"""A cluster as a router uses it: the way to its partitions, and what the router remembers of them.

Each cluster numbers its own tables and groups, so the same number means different things in two of them. Whatever
is kept by such a number therefore belongs into `Cluster`.
"""

from dataclasses import dataclass, field
from typing import Final

from catalog.tables.table_descriptions import TableDescription
from router.routing.index_freshness import IndexFreshness
from router.routing.joint_routes import JointRoutes
from router.routing.table_sizes import TableSize, TableSizes, all_partitions
from runtime.cluster.catalog import CatalogClient
from runtime.cluster.client import ClusterClient

INDEX_WAIT_MS: Final = 100
"""How long a read of a global index waits, unless it is set otherwise, for writes that this router acknowledged."""


@dataclass(frozen=True, slots=True, eq=False)
class Cluster:
    """One cluster that holds tables' items.

    Attributes:
        client: Requests to its partitions. A client's request sends through `Services.clients`, which may trace.
        catalog: The copy of its catalog.
        freshness: Writes that reads of its global indexes shall see.
        joint: Which transactions are sent to it in one request.
        sizes: Its partitions' item counts and bytes, as last reported.
        round_trip_s: The longest round trip between two of its zones.
    """

    client: ClusterClient
    catalog: CatalogClient
    freshness: IndexFreshness = field(default_factory=lambda: IndexFreshness(INDEX_WAIT_MS))
    joint: JointRoutes = field(default_factory=JointRoutes)
    sizes: TableSizes = field(default_factory=TableSizes)
    round_trip_s: float = 0.0

    async def size_of(self, table: TableDescription) -> TableSize:
        """Ask the partitions of a table of this cluster for its size, as `TableSizes.fetch` does."""
        return await self.sizes.fetch(self.client, all_partitions(table, self.catalog.view))

    def last_size_of(self, table: TableDescription) -> TableSize:
        """Return the size of a table of this cluster as last reported."""
        return self.sizes.last_known(all_partitions(table, self.catalog.view))

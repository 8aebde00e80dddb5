"""A storage node as a client of its own cluster: where other partitions are, and requests to their leaders."""

from collections.abc import Callable

from catalog.rows import REGIONS, SettingRow
from proto.wire.messages import Answer
from runtime.cluster.catalog import CatalogClient
from runtime.cluster.catalog_view import CatalogView, PartitionList, RowChange
from runtime.cluster.client import ClusterClient
from runtime.cluster.groups import GroupRequest, OnAnswer
from runtime.history.history import History

TABLE_ID_SIZE = 8


class ClusterAccess:
    """A cluster client and the copy of the catalog that it follows."""

    def __init__(self, client: ClusterClient) -> None:
        """Create; `start` follows."""
        self._client = client
        self._catalog = CatalogClient(client)
        self.next_id = client.next_id
        self.now = client.now

    @property
    def view(self) -> CatalogView:
        """The copy of the catalog; empty at first."""
        return self._catalog.view

    def start(self, listener: Callable[[list[RowChange]], None]) -> None:
        """Start finding and following the catalog; `listener` is notified of each change."""
        self._catalog.subscribe(listener)
        self._client.start()
        self._catalog.start()

    async def ready(self) -> None:
        """Wait until the catalog was loaded once."""
        await self._catalog.ready()

    async def catch_up(self) -> None:
        """Wait until the copy has all that the catalog has now. Raises `CatalogUnavailable`."""
        await self._catalog.fetch(SettingRow, REGIONS)  # any strong read finds the present leader
        await self._catalog.catch_up()

    def open_history(self, wall_clock: Callable[[], float], days: int) -> History:
        """The cluster's history, as this node writes it."""
        return History(self._catalog, self._client, wall_clock, days)

    def call(
        self, request: GroupRequest, on_answer: OnAnswer, deadline: float, leader: bool = True
    ) -> None:
        """See `ClusterClient.call`."""
        self._client.call(request, on_answer, deadline, leader)

    async def request(self, request: GroupRequest, timeout_s: float) -> Answer:
        """See `ClusterClient.request`."""
        return await self._client.request(request, timeout_s)

    async def group_of(self, key: bytes, *, anew: bool = False) -> int | None:
        """The group that owns a keyspace key of a table's items; None if the table is gone.

        Args:
            key: The key.
            anew: What was known is wrong: ask the catalog.

        Raises:
            CatalogUnavailable: It cannot be asked.
        """
        table_id = int.from_bytes(key[:TABLE_ID_SIZE], "big")
        row = None if anew else self.view.partitions(table_id).find(key)
        if row is None:
            rows = await self._catalog.fetch_partitions(table_id)
            row = PartitionList(row for row in rows if not row.index).find(key)
        return None if row is None else row.group

    async def stop(self) -> None:
        """Stop the cluster client."""
        await self._catalog.stop()
        self._client.stop()

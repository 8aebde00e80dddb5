"""A cluster's history, as one process reads and writes it."""

from collections.abc import Callable

from runtime.cluster.catalog import CatalogClient
from runtime.cluster.groups import GroupClient
from runtime.history.contributors import Contributors
from runtime.history.journal import Journal
from runtime.history.metrics import Metrics
from runtime.history.recorder import Recorder
from runtime.history.table import HistoryTable
from runtime.history.usage import UsageSums
from services.metrics.series import DAY_S


class History:
    """One process's access to the history table. It costs nothing until it is used.

    Attributes:
        retention_s: How long what this process writes is kept; 0: it writes nothing.
        view: The process's copy of the catalog.
        table: Records by topic and key.
        journal: Writes what was recorded.
        recorder: Adds values to series.
        metrics: Reads series, and writes those of clients.
        contributors: Reads the keys of Contributor Insights.
        usage: Reads and writes the daily sums of tables.
    """

    def __init__(
        self,
        catalog: CatalogClient,
        client: GroupClient,
        wall_clock: Callable[[], float],
        days: float,
    ) -> None:
        self.retention_s = retention_s = days * DAY_S
        self.view = catalog.view
        self.table = HistoryTable(catalog, client, wall_clock, is_kept=days > 0)
        self.journal = Journal(self.table, wall_clock, client.next_request_id)
        self.recorder = Recorder(self.journal, wall_clock, retention_s)
        self.contributors = Contributors(self.table, catalog.view)
        self.usage = UsageSums(self.table, self.journal)
        self.metrics = Metrics(
            self.table, catalog.view, wall_clock, self.journal.new_key, retention_s
        )

    async def stop(self) -> None:
        """Write what is left, if that is quick."""
        await self.journal.stop()

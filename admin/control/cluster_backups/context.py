"""The dependencies that this package's components share, and the errors that refuse a request."""

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass

from catalog.backups.arns import new_id
from catalog.cluster_backups.rows import ClusterBackupRow, RestoreOrderRow
from catalog.stored_rows import row_key
from runtime.archive.formats import store_prefix_of
from runtime.cluster.catalog import CatalogClient, CatalogUnavailable, WriteOutcomeUnknown
from runtime.cluster.groups import GroupClient
from runtime.cluster.stretch import StretchConnection
from runtime.history.history import History
from runtime.objects.store import ObjectStore
from runtime.triggers.store import TriggerStore


class Refused(Exception):
    """Nothing was changed. The text says why, and what to do."""


class NotFound(Refused):
    """There is no such backup, table or cluster."""


class Malformed(Refused):
    """The request is wrong whatever the cluster's state is."""


@dataclass(frozen=True, slots=True)
class BackupContext:
    """This cluster's catalog, hidden tables, store and identity.

    `cluster_id` is empty until a storage node has answered. `stretch` is a region's connection to the stretch
    cluster, if it has one. `is_stretch` says that this is the stretch cluster, also before its catalog does.
    `backup_hold` says why no backup may begin, if there is a reason.
    """

    catalog: CatalogClient
    client: GroupClient
    history: History
    triggers: TriggerStore
    archive_store: ObjectStore | None
    region: str
    account_id: str
    cluster_id: Callable[[], str]
    wall_clock: Callable[[], float]
    random_bytes: Callable[[int], bytes]
    stretch: StretchConnection | None = None
    is_stretch: bool = False
    backup_hold: Callable[[], str] = str

    @property
    def store(self) -> ObjectStore:
        """The store. Raises `Refused` if this admin has none."""
        if self.archive_store is None:
            raise Refused(
                "this admin has no store for backups: start all processes with --backup-store"
            )
        return self.archive_store

    @property
    def store_prefix(self) -> str:
        """This cluster's folder in the store. Raises `CatalogUnavailable` while that is unknown."""
        if not self.cluster_id():
            raise CatalogUnavailable("no storage node has answered yet")
        return store_prefix_of(self.region, self.cluster_id())

    def now_ms(self) -> int:
        """The wall clock in Unix milliseconds."""
        return int(self.wall_clock() * 1000)

    def new_id(self) -> str:
        """An id for a cluster backup or a restore. Ids sort by time."""
        return new_id(self.now_ms(), self.random_bytes(16))

    @asynccontextmanager
    async def beginning(self, row: ClusterBackupRow | RestoreOrderRow) -> AsyncIterator[None]:
        """Surround the write that inserts a new backup or restore, and find out its outcome if the answer is lost.

        Nobody else has the row's id, so the write was done if the row exists.
        """
        try:
            yield
        except WriteOutcomeUnknown as error:
            with suppress(CatalogUnavailable):
                if await self.catalog.fetch_row(row_key(row)) is not None:
                    return
            raise WriteOutcomeUnknown(
                f"{error}. The job may still begin: `quorate backups` lists it if so"
            ) from error

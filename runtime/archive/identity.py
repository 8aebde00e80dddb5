"""The identity of the backup store: a marker at its top, and the catalog's note of that marker.

All clusters of a store note the same marker, and it goes along when the store is copied or moved. Admins write
both (`admin.control.store_identity`). A storage node follows no catalog. Its marker is a window's sentinel, which
an admin writes only into the store that has the identity.
"""

from collections.abc import Callable
from dataclasses import asdict, dataclass
from typing import Final

from catalog.rows import BACKUP_STORE, SettingRow
from runtime.cluster.catalog import CatalogClient
from runtime.cluster.catalog_view import CatalogView
from runtime.objects.markers import GuardedStore, Sightings, WrongStore
from runtime.objects.store import ObjectStore

MARKERS: Final = "store-identity/"
MARKER_TEXT: Final = (
    b"Quorate knows its backup store by the name of this file. Keep it with the backups.\n"
)
WAY_OUT: Final = (
    "Mount the cluster's store, or name it with --backup-store. "
    "To go on with this one instead, run `quorate replace-store`"
)


@dataclass(frozen=True, slots=True)
class NotedStore:
    """What the catalog knows of the backup store. The names of the fields are stored.

    Attributes:
        marker: The key of its marker; empty until an admin has found or written one.
        place: The `--backup-store` at which an admin has last seen the marker.
        trouble: Why the acting admin cannot use the store; empty if it can.
    """

    marker: str = ""
    place: str = ""
    trouble: str = ""

    @property
    def wanted_marker(self) -> str:
        """The key that a store must have; one that none has while the admin refuses to take its store."""
        return self.marker or (f"{MARKERS}*" if WAY_OUT in self.trouble else "")

    def row(self, version: int) -> SettingRow:
        """Return it as a row of the catalog."""
        return SettingRow(BACKUP_STORE, asdict(self), version)


def noted_store(view: CatalogView) -> NotedStore:
    """Return what the catalog knows of the backup store."""
    row = view.settings.get(BACKUP_STORE)
    values = {} if row is None else row.values
    return NotedStore(*(str(values.get(name, "")) for name in ("marker", "place", "trouble")))


def watch_identity(catalog: CatalogClient, listener: Callable[[], None]) -> None:
    """Call `listener` whenever the cluster has taken a store, which may lack what was written to the former one."""

    def handle(old: SettingRow | None, new: SettingRow | None) -> None:
        was = "" if old is None else old.values.get("marker")
        if new is not None and new.name == BACKUP_STORE and new.values.get("marker") != was:
            listener()

    catalog.watch(SettingRow, handle)


def wrong_store(place: str, lacked: str) -> WrongStore:
    """Return the refusal of a store that lacks something by which the cluster knows its own."""
    return WrongStore(
        f"{place or 'this'} is not the cluster's backup store: it lacks {lacked}. {WAY_OUT}"
    )


def for_reader(
    store: ObjectStore, place: str, view: CatalogView, sightings: Sightings
) -> ObjectStore:
    """Return the store of a process that only reads: it is away while it lacks a marker that the catalog notes."""

    async def guard(*, is_write: bool = False, afresh: bool = False) -> None:
        assert not is_write, "only admins and storage nodes write to the backup store"
        marker = noted_store(view).marker
        if marker and not await sightings.shows(store, marker, afresh=afresh):
            raise wrong_store(place, marker)

    return GuardedStore(store, guard)

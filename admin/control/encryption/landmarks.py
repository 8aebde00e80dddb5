"""Tells whether the backup store is whole, by objects that the catalog knows of.

A store with the right marker may be an older or partial copy. A listing would then miss objects under an old key,
and would seem to prove that the key can go. So a pass over the store counts only if it has met a *landmark* of
everything that the catalog offers for a restore: the manifest of each backup, and the first base copy of each
*window* (a span of time that point-in-time recovery covers).

A window's sentinel object is no landmark, because the admin writes a missing one again.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import NamedTuple

from admin.control.cluster_backups.stored import manifest_key
from catalog.backups.rows import ArchiveRow, BackupRow, row_name
from catalog.cluster_backups.rows import ClusterBackupRow
from datamodel.wording import some
from runtime.archive.formats import store_prefix_in, table_folder
from runtime.cluster.catalog_view import CatalogView
from runtime.objects.store import NoSuchFolder, ObjectStore, StoreUnavailable


class Landmark(NamedTuple):
    """An object that the store must have.

    Attributes:
        since_ms: About when it was written.
        name: The backup or window that it belongs to, as messages name it.
        place: Its key, or with a `/` at the end the folder in which it is the first object.
        below: If set, its key sorts before this one.
        table_id: The table that it belongs to; 0 for none.
    """

    since_ms: int
    name: str
    place: str
    below: str = ""
    table_id: int = 0

    def is_met_by(self, key: str | None) -> bool:
        """Return whether the first key that is listed at the landmark's place is the landmark."""
        return key is not None and (not self.below or key < self.below)


class StoreLacks(StoreUnavailable):
    """The store does not show all that the catalog lists."""

    def __init__(self, missing: Iterable[Landmark]) -> None:
        super().__init__(
            f"it lacks {some(each.name for each in missing)}. Is it mounted? If they are lost for good, delete "
            "such backups, and switch point-in-time recovery off for such tables"
        )


def landmarks(view: CatalogView) -> list[Landmark]:
    """Return the landmarks of all that the catalog offers for a restore, the oldest first."""
    return sorted([*_of_backups(view), *_of_windows(view)])


def _of_backups(view: CatalogView) -> Iterator[Landmark]:
    for whole in view.rows(ClusterBackupRow).values():
        if whole.status == "AVAILABLE":
            place = manifest_key(whole.home, whole.backup_id)
            yield Landmark(whole.created_ms, f"the cluster backup {whole.name}", place)
    for row in view.rows(BackupRow).values():
        if row.status == "AVAILABLE" and row.manifest:
            name = f"the backup {row.name} of {row.table_name}"
            yield Landmark(row.created_ms, name, row.manifest, table_id=row.table_id)
            if (archive := view.rows(ArchiveRow).get(row_name(row.table_id))) is not None:
                # The manifest lies outside the table's folder, so a pass over that folder needs its own landmark.
                folder = table_folder(store_prefix_in(row.manifest), archive.table_uuid)
                yield Landmark(row.created_ms, name, f"{folder}/", table_id=row.table_id)


def _of_windows(view: CatalogView) -> Iterator[Landmark]:
    for row in view.rows(ArchiveRow).values():
        for window in row.windows if row.period_days else ():
            if window.latest_us:
                # The base copy that serves the window's first moment. Copies sort by their time.
                bases = f"{window.folder}/bases/"
                yield Landmark(
                    window.earliest_us // 1000,
                    f"the recovery window of {row.table_name}",
                    bases,
                    f"{bases}{window.earliest_us + 1:020d}",
                    window.former_id or row.table_id,
                )


async def is_shown(store: ObjectStore, mark: Landmark) -> bool:
    """Ask a store whether it has a landmark. Raises `StoreError`."""
    try:
        first = await anext(aiter(store.objects(mark.place)), None)
    except NoSuchFolder:
        return False
    return mark.is_met_by(first and first.key)


def unmet(marks: Iterable[Landmark], first_keys: Mapping[str, str]) -> list[Landmark]:
    """Return the landmarks that a pass has not met. `first_keys` is that of its `Lookout`."""
    return [each for each in marks if not each.is_met_by(first_keys.get(each.place))]


class Lookout:
    """Watches for landmarks during one pass over the store. Its coroutines may raise any `StoreError`.

    Attributes:
        first_keys: By the place of a landmark, the first key that the pass has listed there.
    """

    def __init__(self, store: ObjectStore, current: Callable[[], list[Landmark]]) -> None:
        """Begin to watch. `current` returns the landmarks as the catalog has them at the time of the call."""
        self.first_keys: dict[str, str] = {}
        self._store, self._current = store, current
        self._places = {each.place for each in current()}

    def expected(self) -> list[Landmark]:
        """Return the landmarks that the catalog had when the pass began, and still has."""
        return [each for each in self._current() if each.place in self._places]

    def note(self, key: str) -> None:
        """Take note of a key that the pass has listed."""
        folders = (key[: at + 1] for at, character in enumerate(key) if character == "/")
        for place in self._places.intersection((key, *folders)):
            self.first_keys.setdefault(place, key)

    async def require(self, marks: Iterable[Landmark]) -> None:
        """Ask the store for these landmarks, and raise `StoreLacks` at the first one that it lacks."""
        for mark in marks:
            if not await is_shown(self._store, mark) and mark in self._current():
                raise StoreLacks([mark])

    async def check_is_there(self) -> None:
        """Raise `StoreLacks` if the store has gone.

        Only the oldest landmark is asked for. Newer ones may have been written into an empty mount point.
        """
        await self.require(self.expected()[:1])

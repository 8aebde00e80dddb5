"""Which objects the backups in the store keep from being deleted.

Manifests are taken from the store too, not only from the catalog, so that a catalog that was set back spares the
backups that it does not know.
"""

from bisect import bisect_left
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass, field

from admin.control.backups.store_prefix import StorePrefix
from catalog.backups.rows import BackupRow
from runtime.archive.formats import BaseName, Damaged, Plan, SegmentName, backup_key
from runtime.archive.listing import read_backup
from runtime.objects.store import NoSuchObject


@dataclass(slots=True)
class Pins:
    """The objects that a set of plans refers to. Pure.

    Attributes:
        bases: Keys of base copies, and the key prefixes of their parts.
        runs: By the key prefix of segments: ranges of positions (after, upto], ascending and disjoint.
    """

    bases: set[str] = field(default_factory=set)
    runs: dict[str, list[tuple[int, int]]] = field(default_factory=dict)

    def add(self, plan: Plan) -> None:
        """Pin the objects of another plan."""
        for piece in plan.pieces:
            name = BaseName.of(piece.base)
            assert name is not None, "a piece begins with a base copy"
            self.bases |= {piece.base, name.parts_prefix(piece.base.rsplit("/", 2)[0])}
            for run in piece.runs:
                merged: list[tuple[int, int]] = []
                for after, upto in sorted([*self.runs.get(run.prefix, ()), (run.after, run.upto)]):
                    if merged and after <= merged[-1][1]:
                        merged[-1] = merged[-1][0], max(upto, merged[-1][1])
                    else:
                        merged.append((after, upto))
                self.runs[run.prefix] = merged

    def __contains__(self, key: str) -> bool:
        prefix = key[: key.rfind("/") + 1]
        if key in self.bases or prefix in self.bases:
            return True
        ranges, name = self.runs.get(prefix), SegmentName.of(key)
        if ranges is None or name is None:
            return False
        below = bisect_left(ranges, name.upto, key=lambda each: each[0])
        return below > 0 and name.after < ranges[below - 1][1]


class Manifests:
    """The manifests under the cluster's store prefix. Calls raise `StoreError` when the store fails."""

    def __init__(self, prefix: StorePrefix) -> None:
        self._prefix = prefix
        self._strays: dict[str, int | None] = {}  # those without a row, and their tables' ids

    async def find_strays(self, rows: Iterable[BackupRow]) -> None:
        """Find the manifests that the catalog does not know."""
        store, known = self._prefix.store, {row.manifest for row in rows}
        strays: dict[str, int | None] = {}
        async for listed in store.objects(backup_key(self._prefix.folder, "")):
            key = listed.key
            if key not in known:
                strays[key] = self._strays.get(key)
                if strays[key] is None:
                    with suppress(NoSuchObject, Damaged):
                        strays[key] = (await read_backup(store, key)).row.table_id
        self._strays = strays

    async def pins(self, table_id: int, rows: Iterable[BackupRow]) -> Pins:
        """Return the objects pinned by a table's backups: those with these rows, and strays.

        Raises:
            Damaged: A manifest is damaged, so the pinned objects are unknown.
        """
        keys = {row.manifest for row in rows if row.manifest}
        keys.update(key for key, owner in self._strays.items() if owner == table_id)
        pins = Pins()
        for key in sorted(keys):
            with suppress(NoSuchObject):
                pins.add((await read_backup(self._prefix.store, key)).plan)
        return pins

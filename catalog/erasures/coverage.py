"""Which of a table's relatives can still bring back the items of an erasure. Pure.

No item is read. A relative counts as having the items until an erasure of the same keys and prefixes has taken
them from it, or from what it was restored from. Only records with one salt can be compared.
"""

from collections.abc import Iterable, Sequence
from math import inf

from catalog.erasures.relatives import KnownTable, Relative, relatives
from catalog.erasures.rows import ErasureRow, is_of
from catalog.tables.lineage import Ancestor
from catalog.tables.table_descriptions import TableDescription


class Coverage:
    """What a cluster's records have taken from the relatives of one table."""

    def __init__(
        self,
        known: Sequence[KnownTable],
        table: TableDescription,
        records: Iterable[ErasureRow],
        store_prefix: str,
    ) -> None:
        """Create it from all records. `store_prefix` is this cluster's folder in the backup store."""
        # Nothing is left of an ancestor in this cluster that has no row and no backup.
        self._relatives = [
            each
            for each in relatives(known, table)
            if each.known or (each.ancestor and each.ancestor.store_prefix != store_prefix)
        ]
        # For each relative, by salt and digest: erasures that were asked for up to then find nothing in it.
        self._free_us = [dict[tuple[bytes, tuple[int, bytes]], float]() for _ in self._relatives]
        for row in records if self._relatives else ():
            is_own = is_of(row, table)
            if not (is_own or (row.ended_us and self._is_after_fork(row))):
                continue
            for relative, free_us in zip(self._relatives, self._free_us, strict=True):
                for digest in row.keys.digests if _frees(row, relative) else ():
                    name = row.keys.salt, digest
                    free_us[name] = max(free_us.get(name, 0), row.asked_us if is_own else inf)

    def _is_after_fork(self, row: ErasureRow) -> bool:
        """Whether a record is not an ancestor's from before the fork, whose keys may have been used again."""
        return not any(
            is_of(row, each.known.table) and row.at_us < each.ancestor.forked_us
            for each in self._relatives
            if each.known and each.ancestor
        )

    def uncovered(self, row: ErasureRow) -> list[Relative]:
        """Return the relatives that may have items of one of the table's records."""
        return [
            relative
            for relative, free_us in zip(self._relatives, self._free_us, strict=True)
            if any(free_us.get((row.keys.salt, e), -1) < row.asked_us for e in row.keys.digests)
        ]


def _frees(row: ErasureRow, relative: Relative) -> bool:
    """Whether a record takes its items from all that this cluster knows of a relative."""
    known, ancestor = relative.known, relative.ancestor
    if ancestor is not None and _filters(row, ancestor):
        backups = () if known is None else known.backups
        has_later = any(not 0 < each.at_us <= ancestor.forked_us for each in backups)
        if known is None or (known.is_deleted and not has_later):
            return True
    return known is not None and (
        is_of(row, known.table)
        or any(
            row.asked_us < each.restored_us and (each.uuids & {*row.uuids} or _filters(row, each))
            for each in known.table.lineage.ancestors
        )
    )


def _filters(row: ErasureRow, ancestor: Ancestor) -> bool:
    """Whether a record lists an ancestor's past up to this fork."""
    return any(e.uuid == ancestor.uuid and e.until_us >= ancestor.forked_us for e in row.pasts)

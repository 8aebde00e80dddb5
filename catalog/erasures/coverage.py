"""Which of a table's relatives can still bring back the items of an erasure. Pure.

No item is read. A relative counts as having the items until an erasure of the same keys and prefixes has taken
them from it, or from what it was restored from. Only records with one salt can be compared.

A copy can be filled again, so its erasure counts only if it was asked for after that of its source.
"""

from collections.abc import Collection, Iterable, Mapping
from math import inf

from catalog.erasures.relatives import Relative
from catalog.erasures.rows import ErasureRow, is_of, is_own_past
from catalog.tables.lineage import Ancestor
from catalog.tables.table_descriptions import TableDescription

_Digest = tuple[bytes, tuple[int, bytes]]
"""A key or prefix of an erasure, with its salt."""


class Coverage:
    """What a cluster's records have taken from the relatives of one table."""

    def __init__(
        self,
        table: TableDescription,
        family: Iterable[Relative],
        records: Iterable[ErasureRow],
        last_states_us: Mapping[str, float],
        without_items: Collection[str],
    ) -> None:
        """Create it from the table's relatives and all records.

        `last_states_us` has, by TableId, the last time to which each ancestor in another cluster can be restored.
        `without_items` has the ids of the erasures that have found nothing to delete.
        """
        self._without_items = without_items
        self._own: dict[_Digest, list[ErasureRow]] = {}
        self._relatives = [each for each in family if each.known or last_states_us.get(each.uuid)]
        # For each relative, by salt and digest: erasures that were asked for up to then find nothing in it.
        self._free_us = [dict[_Digest, float]() for _ in self._relatives]
        for row in records if self._relatives else ():
            is_own = is_of(row, table)
            for digest in row.keys.digests if is_own else ():
                self._own.setdefault((row.keys.salt, digest), []).append(row)
            if not (is_own or (row.ended_us and self._is_after_fork(row, table))):
                continue
            for relative, free_us in zip(self._relatives, self._free_us, strict=True):
                frees = _frees(row, relative, last_states_us.get(relative.uuid, inf))
                for digest in row.keys.digests if frees else ():
                    name = row.keys.salt, digest
                    is_dated = is_own or relative.kind == "copy"
                    free_us[name] = max(free_us.get(name, 0), row.asked_us if is_dated else inf)

    def _is_after_fork(self, row: ErasureRow, table: TableDescription) -> bool:
        """Whether a record is not an ancestor's from before the fork, whose keys may have been used again."""
        # A record outlives its table. One of 1.0.0rc2 has only a name, and a later one may have later TableIds.
        known = [e.ancestor for e in self._relatives if e.known and is_of(row, e.known.table)]
        return not any(
            row.at_us < each.forked_us
            and (each in known or is_own_past(row, each.name, each.uuids))
            for each in table.lineage.ancestors
        )

    def uncovered(self, row: ErasureRow) -> list[Relative]:
        """Return the relatives that may have items of one of the table's records."""
        return [
            relative
            for relative, free_us in zip(self._relatives, self._free_us, strict=True)
            if not all(
                self._is_free(relative, free_us, row, (row.keys.salt, e)) for e in row.keys.digests
            )
        ]

    def _is_free(
        self, relative: Relative, free_us: Mapping[_Digest, float], row: ErasureRow, digest: _Digest
    ) -> bool:
        if relative.kind == "copy" and relative.known is not None:
            # A repetition that finds no item shows nothing new that could have been copied.
            alike = [e for e in self._own.get(digest, ()) if e.asked_us < row.asked_us] + [row]
            alike.sort(key=lambda each: each.asked_us)
            row = next(
                (e for e in alike[::-1] if e.erasure_id not in self._without_items), alike[0]
            )
            if not row.may_lack_deletions and row.at_us < relative.known.table.created_ms * 1000:
                return True
        return free_us.get(digest, -1) >= row.asked_us


def _frees(row: ErasureRow, relative: Relative, last_us: float) -> bool:
    """Whether a record takes its items from all states of a relative. `last_us` is for one in another cluster."""
    known, ancestor = relative.known, relative.ancestor
    if known is not None and known.is_deleted:
        last_us = max(each.at_us or inf for each in known.backups)
    if known is not None and relative.kind == "copy":
        return is_of(row, known.table)
    if ancestor is not None and last_us <= ancestor.forked_us and filters(row, ancestor):
        return True
    return known is not None and (
        is_of(row, known.table)
        or any(
            row.asked_us < each.restored_us and (each.uuids & {*row.uuids} or filters(row, each))
            for each in known.table.lineage.ancestors
        )
    )


def filters(row: ErasureRow, ancestor: Ancestor) -> bool:
    """Whether a record lists an ancestor's past up to this fork."""
    return any(e.uuid == ancestor.uuid and e.until_us >= ancestor.forked_us for e in row.pasts)

"""Which table a request names, which tables are related to it, and what its erasure covers. Pure.

Relatives have a part of their history in common, because one was restored from the other, or both from a third.
An erasure deletes from none of them. It can cover an ancestor's states up to the fork, but no later ones: from
then on, each branch may have given the key to somebody else.

A copy is a relative only by its mark. It has no part in the history, and may be filled again at any time.
"""

from collections.abc import Collection, Iterable, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Literal, NamedTuple

from catalog.backups.rows import BackupRow
from catalog.erasures.rows import (
    ErasureRow,
    covered_uuids,
    is_of,
    pasts_of,
    uuids_of,
    with_identity,
)
from catalog.json_rows import table_of_text
from catalog.tables.lineage import ANCESTORS_MAX, Ancestor, past_of
from catalog.tables.system_tables import is_system
from catalog.tables.table_descriptions import TableDescription
from datamodel.copy_marks import NOT_YET_MS, TAG, NewerMark, mark_in
from datamodel.errors import ValidationError
from datamodel.items.erased_keys import ErasedKeys


class KnownTable(NamedTuple):
    """A table of this cluster. A deleted one is known for as long as it has a backup, whose description it has."""

    table: TableDescription
    is_deleted: bool
    backups: tuple[BackupRow, ...]


class Relative(NamedTuple):
    """A table that may have some of another one's items.

    Attributes:
        kind: What it is to the other.
        name, uuid: Its name and TableId.
        known: None if this cluster has nothing of it.
        ancestor: The other's note of it, if it is an ancestor.
    """

    kind: Literal["ancestor", "descendant", "relative", "copy"]
    name: str
    uuid: str
    known: KnownTable | None
    ancestor: Ancestor | None = None


def known_tables(
    tables: Iterable[TableDescription], backups: Iterable[BackupRow]
) -> list[KnownTable]:
    """Return the clients' tables, from all rows of both kinds in a catalog: the live ones first."""
    by_id: dict[int, list[BackupRow]] = {}
    for row in sorted(backups, key=lambda row: row.created_ms):
        if row.status != "DELETED":
            by_id.setdefault(row.table_id, []).append(row)
    live = [each for each in tables if not is_system(each)]
    known = [KnownTable(each, False, tuple(by_id.pop(each.table_id, ()))) for each in live]
    places = {uuid: place for place, each in enumerate(live) for uuid in uuids_of(each)}
    # A key conversion gives a higher id, and only the later description has both TableIds.
    for _, rows in sorted(by_id.items(), reverse=True):
        table = table_of_text(rows[-1].table)
        if (place := places.get(table.uuid)) is None:
            places |= dict.fromkeys(uuids_of(table), len(known))
            known.append(KnownTable(table, True, tuple(rows)))
        else:
            known[place] = known[place]._replace(backups=(*rows, *known[place].backups))
    return known


def find_table(known: Sequence[KnownTable], text: str) -> KnownTable | None:
    """Return the live table of this name, or the table with this TableId, or the deleted one of this name.

    Raises:
        ValidationError: Several deleted tables had the name.
    """
    named = [each for each in known if each.table.name == text]
    live = [each for each in named if not each.is_deleted]
    found = live or [each for each in known if text in uuids_of(each.table)] or named
    if len(found) > 1:
        uuids = ", ".join(each.table.shown_uuid for each in found)
        raise ValidationError(f"several deleted tables had this name: give the TableId ({uuids})")
    return found[0] if found else None


def ancestors_after(
    source: TableDescription, store_prefix: str, forked_us: int, restored_us: int
) -> tuple[Ancestor, ...]:
    """Return the ancestors of a table that is restored from a moment of this source."""
    members = () if source.strong is None else source.strong.members
    replicas = [past_of(e.table_uuid, source.key_schema.secret) for e in members if e.table_uuid]
    pasts = {each.uuid: each for each in (*pasts_of(source), *replicas)}.values()
    forked = tuple(replace(each, until_us=forked_us, is_ancestor=True) for each in pasts)
    parent = Ancestor(source.name, store_prefix, forked, restored_us)
    return (parent, *source.lineage.ancestors)[:ANCESTORS_MAX]


def with_ancestors(table: TableDescription, ancestors: tuple[Ancestor, ...]) -> TableDescription:
    """Return a table, in the same version, with these ancestors."""
    return replace(table, lineage=replace(table.lineage, ancestors=ancestors))


def relatives(known: Sequence[KnownTable], table: TableDescription) -> list[Relative]:
    """Return a table's ancestors, the nearest first, and then its other relatives in this cluster."""
    own, found = uuids_of(table), []
    others = [each for each in known if own.isdisjoint(uuids_of(each.table))]
    for ancestor in table.lineage.ancestors:
        here = next((e for e in others if ancestor.uuids & uuids_of(e.table)), None)
        found.append(Relative("ancestor", ancestor.name, ancestor.uuid, here, ancestor))
        others = [each for each in others if each is not here]
    family, secret = own | _ancestor_uuids(table), table.key_schema.secret
    for each in others:
        above = _ancestor_uuids(each.table)
        # A restore keeps the secret, which shows a relative whose restore is no longer on record.
        if above & family or (any(secret) and each.table.key_schema.secret == secret):
            kind: Literal["descendant", "relative"] = "descendant" if above & own else "relative"
            found.append(Relative(kind, each.table.name, each.table.uuid, each))
    return found


def with_copies(known: Sequence[KnownTable], table: TableDescription) -> list[Relative]:
    """Return a table's `relatives`, and then its unmasked copies. A table that is both counts as a copy."""
    copies = [each for each in known if _is_unmasked_copy(each.table, table)]
    return [
        *(each for each in relatives(known, table) if each.known not in copies),
        *(Relative("copy", each.table.name, each.table.uuid, each) for each in copies),
    ]


def _is_unmasked_copy(table: TableDescription, source: TableDescription) -> bool:
    with suppress(NewerMark):
        mark = mark_in(dict(table.tags).get(TAG, ""), uuids_of(table))
        if mark is not None and mark.source_id in uuids_of(source) - uuids_of(table):
            return not mark.is_masked or mark.masked_ms == NOT_YET_MS
    return False


def _ancestor_uuids(table: TableDescription) -> set[str]:
    return {uuid for each in table.lineage.ancestors for uuid in each.uuids}


def family_keys(
    known: Sequence[KnownTable], table: TableDescription, records: Iterable[ErasureRow]
) -> list[ErasedKeys]:
    """Return the keys of the earlier erasures whose salt a table's next one takes: its own, and its relatives'.

    With one salt, a report can tell that a relative has had an erasure of the same keys.
    """
    family = [table, *(each.known.table for each in with_copies(known, table) if each.known)]
    family += [each.table for each in known if _is_unmasked_copy(table, each.table)]
    above = _ancestor_uuids(table)  # their records outlive them
    return [
        row.keys
        for row in records
        if not above.isdisjoint(covered_uuids(row)) or any(is_of(row, each) for each in family)
    ]


def new_record(
    known: Sequence[KnownTable],
    table: TableDescription,
    ancestor_uuids: Collection[str],
    *,
    erasure_id: str,
    keys: ErasedKeys,
    now_us: int,
    regions: tuple[str, ...],
) -> ErasureRow:
    """Return the record of a request, which also covers the ancestors with these TableIds.

    Raises:
        ValidationError: One of them is no ancestor, or lives in this cluster.
    """
    row = ErasureRow(table.name, erasure_id, keys, now_us, 1, now_us, regions)
    row, ancestors = with_identity(row, table), [e for e in relatives(known, table) if e.ancestor]
    pasts = list(row.pasts)
    for uuid in sorted(ancestor_uuids):
        named = next((e for e in ancestors if e.ancestor and uuid in _names_of(e)), None)
        if named is None or named.ancestor is None:
            listed = ", ".join(f"{each.uuid} ({each.name})" for each in ancestors) or "none"
            raise ValidationError(f"{uuid} is not one of its ancestors, which are: {listed}")
        if named.known is not None and not named.known.is_deleted:
            raise ValidationError(
                f"its ancestor {uuid} still exists as the table {named.name}: erase there"
            )
        pasts += named.ancestor.pasts
    return replace(row, pasts=tuple(dict.fromkeys(pasts)))


def _names_of(relative: Relative) -> set[str]:
    """Return the TableIds by which a user may know a relative."""
    later = set() if relative.known is None else uuids_of(relative.known.table)
    return later | (set() if relative.ancestor is None else relative.ancestor.uuids)

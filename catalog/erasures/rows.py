"""The record of an erasure, and which items it erases. Rows are stored as JSON (`json_rows`), and never removed.

A record belongs to the table with its TableIds. It deletes from that table alone, and filters that table's past
and the others that it lists. Its table's name only says where to look for it. No record bans a key.

A record of 1.0.0rc2 has no TableIds. It deletes from the table that had its name, and filters what was archived
under that name up to its time.
"""

from collections.abc import Iterable
from collections.abc import Set as AbstractSet
from dataclasses import dataclass, field, replace
from typing import Final

from catalog.json_rows import json_row_kind
from catalog.tables.lineage import Past, past_of
from catalog.tables.table_descriptions import TableDescription
from datamodel.items.erased_keys import ErasedKeys


@dataclass(frozen=True, slots=True)
class ErasureRow:
    """An erasure, as one cluster knows it.

    Attributes:
        table_name: The name by which clients know the table.
        erasure_id: Random, and the same in every region.
        keys: The partition keys.
        at_us: Writes up to this time are erased. It begins as the time of the request, and is raised to when this
            cluster has deleted the last item. So no later state of the table has one, and of two copies of a
            record the one with the later time holds.
        asked_us: The time of the request.
        regions: The regions that had the table then.
        cuts: By region, the time after which none of its writes builds on an erased item. Its writes up to then
            are deleted from the live table.
        ended_us: The time that it had when it first ended; 0 until then. If `at_us` is later, it was repeated
            because the table was set back. States between the two can have both erased items and later writes.
        uuids: The TableIds that its table has had.
        pasts: What else it filters: the ancestors that the request has named, and the table's former
            states in other clusters.
        is_swept: Whether this cluster has deleted all of its items once.
        is_exact, escaped_us: Those of its `ErasureRule`. An exact erasure ends here with this region's sweep.
        further_cut_us: This region's cut after it was restored (`set_backs`); `NO_CUT` while that is due.
        cut_rules: For a regional table, its id and the version of the rules that all partitions had at the cut.
    """

    table_name: str
    erasure_id: str
    keys: ErasedKeys
    at_us: int
    version: int = 1
    asked_us: int = 0
    regions: tuple[str, ...] = ()
    cuts: tuple[tuple[str, int], ...] = ()
    ended_us: int = 0
    uuids: tuple[str, ...] = ()
    pasts: tuple[Past, ...] = ()
    is_swept: bool = False
    is_exact: bool = False
    further_cut_us: int = 0
    escaped_us: int = 0
    cut_rules: tuple[int, int] = (0, 0)

    @property
    def is_of_descendant(self) -> bool:
        """Whether it is what a descendant's erasure takes from an ancestor (`of_past`)."""
        return not self.uuids and any(past.is_ancestor for past in self.pasts)

    @property
    def may_lack_deletions(self) -> bool:
        """Whether states after its time can have its items, because it has not deleted them all yet."""
        return bool(self.uuids) and not (self.is_swept or self.ended_us)


@dataclass(frozen=True, slots=True)
class ProgressRow:
    """How far this cluster has carried out an erasure. A record without such a row is carried out anew.

    Attributes:
        table_name, erasure_id: The record's.
        table_id: The id that the table had last; 0 if it cannot have had an erased item.
        rule: A digest of the rule and the table's id under which the table is being swept.
        after: The hash up to which that is done. A whole key would show a sort key.
        is_swept: Whether no erased item is left under that rule, in the table or in its indexes.
        deletes: Whether the sweep may delete. It is set before the first deletion, so that `at_us` is raised.
        deleted: Items that were deleted. Those just before a change of admins may be missing.
        is_sent: Whether it is swept under all regions' cuts, and the other regions have its deletions.
        is_settled: Whether that holds for every region.
        purge_us: From when the disks' next rewrite is owed; 0: none is.
        is_purged: Whether they were rewritten since the last deletion, if there was one.
        reason: What it waits for, as a phrase for people.
        rewrites_now: Whether the request wants this region's disks rewritten at once, and not within a day.
        set_back, further_cut_us: Those of its `ErasureRule`, until it is settled. The bounds can show sort keys.
    """

    table_name: str
    erasure_id: str
    table_id: int = 0
    rule: str = ""
    after: bytes = b""
    is_swept: bool = False
    deletes: bool = False
    deleted: int = 0
    is_sent: bool = False
    is_settled: bool = False
    purge_us: int = 0
    is_purged: bool = True
    reason: str = ""
    version: int = 1
    rewrites_now: bool = False
    set_back: tuple[tuple[bytes, bytes], ...] = field(default=(), repr=False)
    further_cut_us: int = 0


def row_name(row: ErasureRow | ProgressRow) -> str:
    """Return the sort key of an erasure's rows."""
    return rows_prefix(row.table_name) + row.erasure_id


def rows_prefix(table_name: str) -> str:
    """Return what the sort keys of a table's erasures begin with."""
    return f"{table_name}/"


def pasts_of(table: TableDescription) -> list[Past]:
    """Return a table's own past under each TableId that it has had, the present one first."""
    former = table.lineage.former
    pasts = [past_of(table.uuid, table.key_schema.secret), *former]
    if table.former_uuid and all(each.uuid != table.former_uuid for each in former):
        pasts.append(past_of(table.former_uuid, b""))  # 1.0.0rc2 has converted its plain keys
    return pasts


def uuids_of(table: TableDescription) -> set[str]:
    """Return the TableIds that a table has had."""
    return {table.uuid, table.former_uuid, *(each.uuid for each in table.lineage.former)} - {""}


def with_identity(row: ErasureRow, table: TableDescription) -> ErasureRow:
    """Return a record that belongs to this table, and to any that it belonged to before."""
    elsewhere = (each for each in table.lineage.former if each.until_us)
    return replace(
        row,
        uuids=tuple(sorted({*row.uuids, *uuids_of(table)})),
        pasts=tuple(dict.fromkeys((*row.pasts, *elsewhere, *table.lineage.inherited))),
    )


def covered_uuids(row: ErasureRow) -> set[str]:
    """Return the TableIds of a record's table, and those of the strong past that it has inherited."""
    return {*row.uuids, *(each.uuid for each in row.pasts if each.cluster and not each.is_ancestor)}


def is_of(row: ErasureRow, table: TableDescription) -> bool:
    """Whether a record is that of an erasure from this table, which may be a deleted one."""
    if row.uuids or row.pasts:
        return not uuids_of(table).isdisjoint(row.uuids)
    # A later table of the name has none of its items, unless other regions have filled it.
    is_earlier = table.created_ms * 1000 <= row.at_us
    return row.table_name == table.name and (is_earlier or table.replication is not None)


def is_own_past(row: ErasureRow, table_name: str, uuids: AbstractSet[str]) -> bool:
    """Whether a record filters the states of a table with this name and these TableIds, up to its own time."""
    if row.uuids or row.pasts:
        return not uuids.isdisjoint(row.uuids)
    return row.table_name == table_name


def of_past(row: ErasureRow, past: Past) -> ErasureRow:
    """Return a record as it applies to one of its `pasts`. That deletes from no table."""
    return ErasureRow(
        row.table_name, row.erasure_id, row.keys, past.until_us, 1, row.asked_us, pasts=(past,)
    )


def filters_of(rows: Iterable[ErasureRow], table: TableDescription, uuid: str) -> list[ErasureRow]:
    """Return the records that filter a table's states under one of its TableIds, each with its last time there."""
    found, uuids = [], uuids_of(table)
    for row in rows:
        if is_own_past(row, table.name, uuids):
            found.append(row)
        else:
            found += [of_past(row, past) for past in row.pasts if past.uuid == uuid]
    return found


def cut_rules_version(row: ErasureRow, table: TableDescription) -> int:
    """Return the rules' version below which a regional table's partition is older than the cut; 0 if unknown."""
    table_id, version = row.cut_rules
    is_known = table_id == table.table_id and table.replication is None
    return version if is_known and deletes_from(row, table) else 0


def deletes_from(row: ErasureRow, table: TableDescription | None, table_id: int = 0) -> bool:
    """Whether a record deletes from a table's partitions in this cluster. `table_id` is that of its progress."""
    if table is None or table.is_remote:
        return False
    return is_of(row, table) or (not row.uuids and table.table_id == table_id)


def combined(one: ErasureRow, other: ErasureRow) -> ErasureRow:
    """Return a record with what another copy of it knows: the later time, the earlier end, and all TableIds."""
    ended_us = min(filter(None, (one.ended_us, other.ended_us)), default=0)
    return replace(
        one,
        at_us=max(one.at_us, other.at_us),
        ended_us=ended_us,
        is_swept=one.is_swept or other.is_swept,
        uuids=tuple(sorted({*one.uuids, *other.uuids})),
        pasts=tuple(dict.fromkeys((*one.pasts, *other.pasts))),
    )


ERASURE_ROWS: Final = json_row_kind("erasure", ErasureRow, row_name)
PROGRESS_ROWS: Final = json_row_kind("erasure_progress", ProgressRow, row_name)

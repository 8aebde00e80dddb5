"""Erasures of tables that are or were strong, whose past lies in several clusters. Pure.

Each conversion notes in the table's lineage which TableIds it has had, and in which cluster (`Past.cluster`). The
cluster that has the items carries an erasure out. Once that has ended, the stretch catalog has the record. Every
region takes a copy from there, with which it filters the past. Each cluster that the record names then leaves a
`ReceiptRow` in the stretch catalog. A copy takes nothing from a table that comes to its cluster later, since a
conversion gives all items new time stamps.
"""

from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass, replace
from typing import Final

from catalog.backups.rows import ArchiveRow, BackupRow
from catalog.erasures.relatives import KnownTable
from catalog.erasures.rows import (
    ErasureRow,
    covered_uuids,
    deletes_from,
    is_of,
    pasts_of,
    rows_prefix,
    uuids_of,
    with_identity,
)
from catalog.json_rows import json_row_kind, table_of_text
from catalog.strong_tables.regions import STRETCH
from catalog.tables.lineage import Lineage, Past, past_of
from catalog.tables.table_descriptions import TableDescription

ALL_TIMES_US: Final = 1 << 57
"""The `until_us` of a TableId that the table will never have again. The other cluster ends its window after
the conversion, and by its own clock, so no earlier time is safe."""
HOLDERS_MAX: Final = 200
"""Maximum holders in a receipt, and maximum relatives. The last holder then says how many more there are."""


@dataclass(frozen=True, slots=True)
class ReceiptRow:
    """What one cluster says of an erasure, in the stretch catalog. It writes a missing row again.

    Attributes:
        table_name, erasure_id: The record's.
        cluster: A region, or `STRETCH`.
        holders: The kind, the name and the last time of each place there that still has the items.
        relatives: The kind, the name and the TableId of each table there that can bring them back, and whether
            it is deleted.
        waits_for: Empty once the cluster's catalog and store have the record, and it serves none of the items.
    """

    table_name: str
    erasure_id: str
    cluster: str
    holders: tuple[tuple[str, str, int], ...] = ()
    relatives: tuple[tuple[str, str, str, bool], ...] = ()
    waits_for: str = ""
    version: int = 1


def receipt_name(row: ErasureRow | ReceiptRow, cluster: str) -> str:
    """Return the sort key of a cluster's receipt."""
    return f"{rows_prefix(row.table_name)}{row.erasure_id}@{cluster}"


RECEIPT_ROWS: Final = json_row_kind(
    "erasure_receipt", ReceiptRow, lambda row: receipt_name(row, row.cluster)
)

# --- conversions ---


def _elsewhere(pasts: Iterable[Past], cluster: str, until_us: int) -> list[Past]:
    return [replace(e, cluster=e.cluster or cluster, until_us=until_us) for e in pasts]


def _with_former(table: TableDescription, pasts: Iterable[Past]) -> TableDescription:
    """Return a table that has also had these TableIds. Of several notes of one, the last holds."""
    former = {(e.uuid, e.cluster): e for e in (*table.lineage.former, *pasts)}
    kept = tuple(each for each in former.values() if each.uuid != table.uuid)
    return replace(table, lineage=replace(table.lineage, former=kept))


def with_entered_lineage(
    stretch: TableDescription, source: TableDescription, now_us: int
) -> TableDescription:
    """Return a stretch row at its commit point, with the lineage of its source and the TableIds of its replicas."""
    assert source.strong is not None, "it is becoming strong"
    assert stretch.strong is not None, "it is a stretch row"
    pasts = _elsewhere(pasts_of(source), source.strong.region, now_us)
    for member in stretch.strong.replicas:
        if member.table_uuid:
            past = past_of(member.table_uuid, source.key_schema.secret)
            pasts += _elsewhere([past], member.region, now_us)
    return _with_former(replace(stretch, lineage=replace(source.lineage, former=())), pasts)


def with_left_lineage(
    target: TableDescription, stretch: TableDescription, region: str
) -> TableDescription:
    """Return a region's row that has become regional, with all that the stretch row knew of the table."""
    lineage = replace(
        stretch.lineage, ancestors=stretch.lineage.ancestors or target.lineage.ancestors
    )
    pasts = [
        *_elsewhere(target.lineage.former, region, ALL_TIMES_US),
        *_elsewhere(pasts_of(stretch), STRETCH, ALL_TIMES_US),
    ]
    return _with_former(replace(target, lineage=replace(lineage, former=())), pasts)


def with_inherited_past(replica: TableDescription, source: TableDescription) -> TableDescription:
    """Return a new eventual replica that knows its source's times as a strong table, since it may outlive that."""
    assert source.replication is not None, "it has asked for the replica"
    pasts, ids, until_us = source.lineage.inherited, _inherited_ids(source), _since_us(source)
    if any(each.cluster for each in source.lineage.former):
        region = source.replication.region
        pasts += tuple(
            each if each.cluster else replace(each, cluster=region, until_us=until_us)
            for each in pasts_of(source)
        )
    if _lacks_own_history(source):
        ids += tuple((each, until_us) for each in _global_ids(source))
    return replace(replica, lineage=replace(replica.lineage, inherited=pasts, inherited_ids=ids))


# --- requests ---


def _since_us(table: TableDescription) -> int:
    """Return an `until_us` that is the same in all requests. A record's `uuids` cover the times after it."""
    return (table.converted_ms or table.created_ms) * 1000


def as_seen_from(stretch: TableDescription, replica: TableDescription) -> TableDescription:
    """Return a stretch row with the TableIds of a region's row, which 1.0.0rc2 and restores do not note in it."""
    assert replica.strong is not None, "it is a replica row"
    pasts = _elsewhere(pasts_of(replica), replica.strong.region, _since_us(stretch))
    return replace(_with_former(stretch, pasts), former_global_ids=replica.former_global_ids)


def _source_of(global_id: str) -> str:
    """Return the TableId of the regional table that became the strong table with this id."""
    return global_id.partition(".")[0]


def _global_ids(table: TableDescription) -> tuple[str, ...]:
    """Return the ids under which a table was strong.

    An eventual replica that 1.0.0rc2 made has those of its source, which is another table once the two have parted.
    """
    is_inherited = table.strong is None and (table.converted_ms or 0) < table.created_ms
    return () if is_inherited and table.replication is None else table.former_global_ids


def _inherited_ids(table: TableDescription) -> tuple[tuple[str, int], ...]:
    """Return `Lineage.inherited_ids`, also of a replica that 1.0.0rc2 made."""
    parted = () if _global_ids(table) else table.former_global_ids
    return (*table.lineage.inherited_ids, *((each, _since_us(table)) for each in parted))


def lacks_history(table: TableDescription) -> bool:
    """Whether a table or its source has had conversions that its lineage lacks, as those before 1.0.0rc3."""
    return bool(_inherited_ids(table)) or _lacks_own_history(table)


def _lacks_own_history(table: TableDescription) -> bool:
    known = uuids_of(table).union(*(each.uuids for each in table.lineage.ancestors))
    times_strong = sum(each.cluster == STRETCH for each in table.lineage.former)
    return times_strong < len(_global_ids(table)) or any(
        _source_of(each) not in known for each in _global_ids(table)
    )


def with_history(
    table: TableDescription,
    backups: Iterable[BackupRow],
    archives: Collection[ArchiveRow],
    regions: Collection[str],
) -> TableDescription:
    """Return a table with the earlier TableIds that the stretch cluster's backups and archives of it show.

    A region that only a global id hints at may be any of the stretch cluster's `regions`. What the table was
    restored from is no part of it, though a restored strong table keeps the global id.
    """
    secret = table.key_schema.secret
    others = {uuid for each in table.lineage.ancestors for uuid in each.uuids}
    texts = {row.table_id: row.table for row in backups if row.table_name == table.name}
    # Each time as a strong table: its global id if that is known, and its TableIds by cluster.
    times: list[tuple[str, dict[str, str]]] = [
        ("", {STRETCH: row.table_uuid} | {each.region: each.table_uuid for each in row.periods})
        for row in archives
        if row.table_name == table.name
    ]
    for saved in map(table_of_text, texts.values()):
        if saved.strong is not None:
            members = {e.region: e.table_uuid for e in saved.strong.members if e.table_uuid}
            times.append((saved.strong.global_id, {STRETCH: saved.uuid} | members))

    def linked(ids: set[str], known: set[str], until_us: int) -> list[Past]:
        sources = {_source_of(each) for each in ids} - known - others
        found: dict[str, Collection[str]] = dict.fromkeys(sorted(sources), regions)
        for _ in times:  # each may be linked to the table only by another
            for global_id, uuids in times:
                is_linked = global_id in ids or not (known | found.keys()).isdisjoint(
                    uuids.values()
                )
                if is_linked and others.isdisjoint(set(uuids.values()) - known):
                    found |= {uuid: [name] for name, uuid in uuids.items() if uuid not in known}
        return [
            replace(past_of(uuid, secret, until_us), cluster=cluster)
            for uuid, clusters in found.items()
            for cluster in clusters
        ]

    inherited = (
        replace(past, until_us=ALL_TIMES_US) if past.cluster == STRETCH else past
        for global_id, until_us in _inherited_ids(table)
        for past in linked({global_id}, set(), until_us)
    )
    lineage = replace(table.lineage, inherited=(*table.lineage.inherited, *inherited))
    own = linked(set(_global_ids(table)), uuids_of(table), _since_us(table))
    return _with_former(replace(table, lineage=lineage), own)


def with_members(row: ErasureRow, table: TableDescription, suspects: Sequence[str]) -> ErasureRow:
    """Return a record that names every cluster which can read its table, if that is strong.

    `suspects` are the regions to which it may have moved as a strong table, without a trace in this one.
    """
    regions = (*suspects, *(e.region for e in (table.strong.replicas if table.strong else ())))
    if not regions:
        return row
    own = past_of(table.uuid, table.key_schema.secret, _since_us(table))
    clusters = dict.fromkeys((STRETCH, *regions))
    return replace(row, pasts=(*row.pasts, *(replace(own, cluster=each) for each in clusters)))


# --- copies ---


def clusters_of(row: ErasureRow) -> set[str]:
    """Return the clusters that must confirm a record; none unless a table that it covers was ever strong."""
    return {each.cluster for each in row.pasts if each.cluster}


def is_copy(row: ErasureRow, cluster: str) -> bool:
    """Whether a cluster has a record only for the sake of the past, because another one has deleted the items."""
    return cluster not in row.regions and bool(clusters_of(row))


def copy_of(row: ErasureRow, replica: TableDescription | None = None) -> ErasureRow:
    """Return a record for another catalog. `replica` is that region's row of the record's strong table."""
    return replace(row if replica is None else with_identity(row, replica), version=1)


def with_pasts_of(row: ErasureRow, other: ErasureRow, region: str) -> ErasureRow:
    """Return the next version of an eventual replica's record, with the history that another replica knows."""
    here = (e.uuid for e in other.pasts if e.cluster == region and not e.is_ancestor)
    pasts = tuple(dict.fromkeys((*row.pasts, *other.pasts)))
    uuids = tuple(sorted({*row.uuids, *here}))
    return replace(row, uuids=uuids, pasts=pasts, version=row.version + 1)


def stand_in(row: ErasureRow, known: Sequence[KnownTable]) -> TableDescription | None:
    """Return a table with a record's TableIds, by which a cluster finds its relatives; None if it has none."""
    own = [each.table for each in known if is_of(row, each.table)]
    uuids = covered_uuids(row)
    below = [
        replace(each.table, uuid=row.uuids[0], former_uuid="", lineage=Lineage())
        for each in known
        if any(not above.uuids.isdisjoint(uuids) for above in each.table.lineage.ancestors)
    ]
    table = next(iter((*own, *below)), None)
    return table and _with_former(table, (Past(each, b"") for each in sorted(uuids)))


def is_passed_over(
    row: ErasureRow, table: TableDescription, cluster: str, records: Iterable[ErasureRow]
) -> bool:
    """Whether a live table keeps the items of a copy, because a region that it had left took it for deleted."""
    # Where 1.0.0rc2 has converted it, only a global id links it to its TableId in that region.
    others = {uuid for each in table.lineage.ancestors for uuid in each.uuids}
    sources = set(map(_source_of, _global_ids(table))) - others
    is_same = deletes_from(row, table) if is_of(row, table) else not sources.isdisjoint(row.uuids)
    if not (is_copy(row, cluster) and is_same) or _since_us(table) > row.asked_us:
        return False
    later = (e for e in records if e.asked_us > row.asked_us and e.keys.salt == row.keys.salt)
    own = (e for e in later if e.ended_us and is_of(e, table))
    taken = (e for e in own if table.is_remote or not is_copy(e, cluster))
    return not {*row.keys.digests} <= {digest for each in taken for digest in each.keys.digests}

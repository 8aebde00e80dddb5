"""What cluster backups keep of strong tables, and what restores make of that.

A region's backup keeps its replica rows with their tags, policies and other settings, and no items. The stretch
cluster's backup keeps the items, and the id and members by which the regions find the table again. Neither has a
table that is being converted, whose items may be in either cluster by the time that the backup ends.
"""

from dataclasses import replace
from typing import Final, NamedTuple

from catalog.cluster_backups.omissions import TABLE, Omission
from catalog.stretch import Member, StrongTable
from catalog.strong_tables.archives import is_converting, is_staging
from catalog.strong_tables.settings import belong_together, new_replica_row
from catalog.tables.table_descriptions import TableDescription

ITEMS_ELSEWHERE: Final = (
    "it is a strong table, so only its settings in this region are kept; "
    "the stretch cluster's own backups have its items"
)
CONVERTING: Final = "it was changing its MultiRegionConsistency; back up again when it is ACTIVE"
WAS_CONVERTING: Final = (
    "its archive ends in a change of its MultiRegionConsistency, so another cluster may have later writes; "
    "--table with --time restores it as it was"
)
NAME_IS_STRONG: Final = (
    "a strong table has this name in this region now; --table with --to restores the earlier items"
)


def has_own_items(table: TableDescription) -> bool:
    """Return whether a cluster backup takes a table's items, as far as strong tables are concerned."""
    return not (table.is_remote or is_converting(table) or is_staging(table))


def is_kept_replica(table: TableDescription) -> bool:
    """Return whether a cluster backup keeps a table as a replica row."""
    return table.is_remote and table.serves_items and not is_converting(table)


def why_without_items(table: TableDescription) -> Omission | None:
    """Return what a backup says of a table that `has_own_items` rules out; None if that holds nothing of use."""
    if is_staging(table) or (table.strong is not None and table.strong.phase == "ENDED"):
        return None
    if is_kept_replica(table):
        return Omission(TABLE, table.name, ITEMS_ELSEWHERE, True, table.table_id)
    return Omission(TABLE, table.name, CONVERTING, table_id=table.table_id)


class Judged(NamedTuple):
    """What a restore of a whole cluster does with a table: its items, only its replica row, or nothing, and why."""

    is_replica: bool = False
    refusal: str = ""


def judged_source(
    source: TableDescription, stretch: TableDescription | None, region: str, *, is_replica: bool
) -> Judged:
    """Return what a cluster restores of a table.

    Args:
        source: The table in the state that was chosen for it.
        stretch: The stretch row of that name, if it has a replica in the region.
        region: The region that restores.
        is_replica: Whether the source is a replica row of a cluster backup.
    """
    own_region = "" if source.strong is None else source.strong.region
    if stretch is not None:
        is_same = own_region == region and belong_together(source, stretch)
        return Judged(is_replica=True) if is_same else Judged(refusal=NAME_IS_STRONG)
    if not is_replica:
        return Judged(refusal="" if has_own_items(source) else WAS_CONVERTING)
    if own_region != region:
        return Judged(
            refusal=f"it is the replica of a strong table in {own_region}, and this is {region}"
        )
    return Judged(is_replica=True)


def restored_strong(
    source: TableDescription, name: str, uuid: str, now_ms: int
) -> StrongTable | None:
    """Return what makes a table strong that the stretch cluster restores; None if its source is no stretch row.

    Under its own name it is the same table, and the regions' rows find it again. Under another name it is a new
    one with the same regions, which then make their rows.
    """
    strong = source.strong
    if strong is None or strong.region:
        return None
    if name == source.name:
        global_id = strong.global_id
        # The new partitions record no region's stream yet.
        members = (replace(each, status="ACTIVE", streams=()) for each in strong.members)
    else:
        global_id = uuid
        members = (Member(each.region, "CREATING", each.is_witness) for each in strong.members)
    # A version that no replica row has makes all of them copy the throughput, whose indexes have new numbers.
    return StrongTable(global_id, tuple(members), "STRONG", throughput_version=now_ms)


def restored_replica(source: TableDescription, uuid: str, now_ms: int) -> TableDescription:
    """Return the replica row, still without an id, that takes the place of a saved one.

    It is ACTIVE at once: without its stretch row the table is unavailable, and neither missing nor empty.
    """
    assert source.strong is not None, "it is a replica row"
    row = new_replica_row(source, source.strong.region, uuid, now_ms)
    return replace(row, status="ACTIVE", tags=source.tags)

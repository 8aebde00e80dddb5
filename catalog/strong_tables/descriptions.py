"""How DescribeTable shows a strong table in one of its regions. Pure.

Source: as recorded on the service in 2026 by the authors of an AWS controller (DDB-TABLE-258, 259, 261).
"""

from dataclasses import replace
from typing import Any

from catalog.global_tables.replica_descriptions import render_replicas
from catalog.regions import Replication, TableReplica
from catalog.strong_tables.membership import next_replica_row
from catalog.strong_tables.settings import with_all_settings
from catalog.tables.table_descriptions import TableDescription


def up_to_date(replica: TableDescription, stretch: TableDescription | None) -> TableDescription:
    """Return a region's row as it will be when the region's admin has copied the stretch row, if there is one.

    A row that is CREATING or UPDATING stays so. Otherwise a client that waits for ACTIVE would go on too early.
    """
    mine, theirs = replica.strong, None if stretch is None else stretch.strong
    if mine is None or stretch is None or theirs is None:
        return replica
    if mine.home == mine.region:
        # The row belongs to the conversion's job. Only the stretch row knows how far the other regions are.
        is_given_up = any(each.status == "DELETING" for each in mine.members)
        members = mine.members if is_given_up else theirs.members
        return replace(replica, strong=replace(mine, members=members))
    copied = next_replica_row(replica, stretch, has_job=replica.status == "UPDATING")
    return replace(copied, status="CREATING") if replica.status == "CREATING" else copied


def as_answered(replica: TableDescription, shown: TableDescription) -> TableDescription:
    """Return a region's row with the settings and the status that the answer to a shared change shows."""
    return replace(with_all_settings(replica, shown), status=shown.status)


def as_global_table(table: TableDescription) -> TableDescription:
    """Return a strong table as an eventual one with the same replicas and no overrides, which is shown alike."""
    strong = table.strong
    assert strong is not None, "it is a row of a strong table"
    others = tuple(
        TableReplica(each.region, each.status)
        for each in strong.replicas
        if each.region != strong.region
    )
    return replace(table, replication=Replication(strong.global_id, strong.region, others))


def render_members(table: TableDescription) -> dict[str, Any]:
    """Return the members of a table's description that only strong tables have; none for another table."""
    strong = table.strong
    if strong is None:
        return {}
    shown = render_replicas(as_global_table(table))
    shown.pop("DisassociationProtectionEnabled", None)
    shown["MultiRegionConsistency"] = "STRONG"
    witnesses = [
        {"RegionName": each.region, "WitnessStatus": each.status}
        for each in strong.members
        if each.is_witness
    ]
    return shown | ({"GlobalTableWitnesses": witnesses} if witnesses else {})

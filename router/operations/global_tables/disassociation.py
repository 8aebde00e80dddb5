"""The two forms of UpdateTable by which a replica leaves its global table: its protection, and `Disassociate`."""

import asyncio
from collections.abc import Sequence

from catalog.global_tables.disassociation import (
    begin_disassociation,
    cannot_disassociate,
    with_protection,
)
from catalog.job_kinds import DISASSOCIATE
from catalog.jobs import change_jobs
from catalog.regions import Replication
from catalog.tables.table_descriptions import TableDescription, table_not_found
from datamodel.api.requests.tables import UpdateTableInput
from router.call import Call
from router.tables.lookup import fetch_table
from router.tables.management import change_table, left_s, now_ms
from router.tables.other_regions import RegionUnavailable, describe_elsewhere
from runtime.cluster.catalog import RowWrite, insert


def is_about_disassociation(request: UpdateTableInput) -> bool:
    """Return whether a checked request is of one of the two forms. Neither comes with another change."""
    updates = request.ReplicaUpdates or ()
    return request.DisassociationProtectionEnabled is not None or any(
        each.Disassociate for each in updates
    )


async def update_disassociation(
    request: UpdateTableInput, name: str, call: Call
) -> TableDescription:
    """Switch the protection, or begin the disassociation. Return the table as it was written."""
    is_enabled = request.DisassociationProtectionEnabled
    if is_enabled is None:
        assert request.ReplicaUpdates, "it is of the other form"
        action = request.ReplicaUpdates[0].Disassociate
        assert action is not None, "all updates are of one kind"
        return await _disassociate(action.RegionName, name, call)

    def switch(table: TableDescription) -> tuple[TableDescription, Sequence[RowWrite]]:
        changed = with_protection(table, now_ms(call), is_enabled=is_enabled)
        return changed, [insert(job) for job in change_jobs(table, changed, now_ms(call))]

    return await change_table(name, call, lambda: table_not_found(name), switch)


async def _disassociate(region: str, name: str, call: Call) -> TableDescription:
    def begin(table: TableDescription) -> tuple[TableDescription, Sequence[RowWrite]]:
        changed = begin_disassociation(table, region)
        job = DISASSOCIATE.new(
            (table.table_id, changed.version), name, table.table_id, now_ms(call)
        )
        return changed, [insert(job)]

    table = await fetch_table(name, call, left_s(call))
    if table is None:
        raise table_not_found(name)
    begin(table)  # what can be refused here needs no other region
    replication = table.replication
    assert replication is not None, "it has passed the checks"
    asked = (_why_not_ready(each, name, replication, call) for each in replication.peers)
    for reason in await asyncio.gather(*asked):
        if reason:
            raise cannot_disassociate(table, reason)
    return await change_table(name, call, lambda: table_not_found(name), begin)


async def _why_not_ready(region: str, name: str, ours: Replication, call: Call) -> str:
    """Return why another region's replica cannot take this one's last changes; empty if it can."""
    try:
        found = await describe_elsewhere(region, name, call)
    except RegionUnavailable:
        return f"the replica in {region} cannot be reached"
    theirs = None if found is None else found.table.replication
    if found is None or theirs is None or theirs.global_id != ours.global_id:
        return f"{region} has no replica of it any more"
    is_changing = theirs.regions != ours.regions or not found.table.serves_items
    return f"replicas are being added or removed in {region}" if is_changing else ""

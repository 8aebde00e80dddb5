"""UpdateTable: throughput and billing mode, indexes, the stream, deletion protection, table class, the KMS key,
replicas in other regions.

What needs work elsewhere (an index to be made or taken apart, partitions that have to learn of a stream) is left
to a job, in one write with the table. What the regions of a strong table share is changed in its stretch row.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from typing import Any

from catalog.global_tables.replica_updates import check_replica_updates, check_replicas_are_settled
from catalog.global_tables.shared_settings import noted
from catalog.jobs import change_jobs
from catalog.strong_tables.descriptions import as_answered
from catalog.strong_tables.member_updates import is_about_members
from catalog.strong_tables.recordings import check_is_not_behind
from catalog.strong_tables.refusals import (
    check_can_be_shared,
    check_replica_can_change,
    is_about_one_replica,
)
from catalog.tables.encryption import KeyName, requested_key
from catalog.tables.global_index_updates import with_indexes
from catalog.tables.shortened_descriptions import deleted_part
from catalog.tables.table_descriptions import TableDescription, check_is_filled, table_not_found
from catalog.tables.table_updates import TableUpdate, check_update, update_table
from datamodel.api.requests.tables import UpdateTableInput
from router.call import Call
from router.operations.global_tables.disassociation import (
    is_about_disassociation,
    update_disassociation,
)
from router.operations.global_tables.member_changes import change_members
from router.operations.global_tables.replica_changes import (
    new_index_scaling,
    replica_change,
    with_scaling,
)
from router.operations.global_tables.replicas import set_targets
from router.operations.kms_keys import find_key
from router.routing.clusters import Cluster
from router.routing.table_sizes import TableSize
from router.tables.lookup import fetch_table
from router.tables.management import (
    change_table,
    hold,
    hold_until_shared,
    last_sizes,
    left_s,
    named_table,
    now_ms,
    show,
    stream_writes,
    with_billing_mode,
)
from router.tables.own_settings import with_protection_version
from router.tables.stretch_rows import (
    change_shared_settings,
    fetch_if_strong,
    fetch_settled_stretch_row,
    hold_until_copied,
    share_protection,
    stretch_cluster,
)
from runtime.cluster.catalog import RowWrite, insert


async def handle(request: UpdateTableInput, call: Call) -> Mapping[str, Any]:
    """Change the table; the answer says UPDATING where the service's does.

    It comes when the table is ACTIVE again, an index to delete is gone and other regions know what their replicas
    shall have as well, or when that has taken long.
    """
    request = with_billing_mode(request)
    name = named_table(request.TableName, call)
    check_update(request)
    change_replicas = None
    if request.ReplicaUpdates:
        found = await fetch_table(name, call, left_s(call))
        if is_about_members(request, found):
            return _answer(await change_members(request, name, found, call), call)
        check_replica_updates(request)
        if found is None:
            raise table_not_found(name)
        if not is_about_disassociation(request):
            change_replicas = await replica_change(request.ReplicaUpdates, found, call)
    elif replica := await fetch_if_strong(name, call):
        if not is_about_one_replica(request):
            return await _update_stretch_row(request, replica, call)
        if request.StreamSpecification is not None:
            # The row here may not know of a conversion yet, or of its own stream.
            check_is_not_behind(replica, await fetch_settled_stretch_row(replica, call))
    if is_about_disassociation(request):
        return _answer(await update_disassociation(request, name, call), call)
    return await _update_row(request, name, change_replicas, call)


async def _update_row(
    request: UpdateTableInput,
    name: str,
    change_replicas: Callable[[TableDescription], TableUpdate] | None,
    call: Call,
) -> Mapping[str, Any]:
    """Change the table's row in this region's catalog."""
    scaling = await new_index_scaling(request, name, call)
    key = await _new_key(request, name, call)
    services = call.services
    updates: list[TableUpdate] = []

    def change(table: TableDescription) -> tuple[TableDescription, Sequence[RowWrite]]:
        check_replica_can_change(request, table)
        check_is_filled(table)
        now = now_ms(call)
        if change_replicas is not None:
            updated = change_replicas(table)
        else:
            if request.StreamSpecification is None:
                check_replicas_are_settled(table)
            updated = update_table(request, table, now, services.change_limits, key)
            changed = with_scaling(noted(table, updated.table, now), scaling, call)
            if request.DeletionProtectionEnabled is not None:
                changed = with_protection_version(table, changed, call)
            updated = replace(updated, table=changed)
        updates[:] = [updated]
        writes = [insert(job) for job in change_jobs(table, updated.table, now)]
        return updated.table, writes + stream_writes(table, updated.table, call)

    table = await change_table(
        name,
        call,
        lambda: table_not_found(name),
        change,
        with_stream=request.StreamSpecification is not None,
    )
    if request.DeletionProtectionEnabled is not None:
        await share_protection(table, call)
    await set_targets(((each.place, each.wanted) for each in scaling), call)
    sizes = last_sizes(table, call)
    if table.status == "UPDATING" and not request.ReplicaUpdates:
        await _hold_until_settled(table, services.regional, call)
    if request.SSESpecification is not None:
        await hold(call, lambda: _has_its_key(table, call))
    await hold_until_shared(table, call)
    return _answer_update(updates[0], sizes, call)


async def _update_stretch_row(
    request: UpdateTableInput, replica: TableDescription, call: Call
) -> Mapping[str, Any]:
    """Change settings that all regions of a strong table share."""
    check_can_be_shared(request)
    updates: list[TableUpdate] = []

    def change(table: TableDescription) -> TableDescription:
        updates[:] = [update_table(request, table, now_ms(call), call.services.change_limits)]
        return updates[0].table

    stretch = await change_shared_settings(replica, call, change)
    sizes = last_sizes(replica, call)
    if stretch.status == "UPDATING":
        await _hold_until_settled(stretch, stretch_cluster(call), call)
    await hold_until_copied(replica.name, call)
    shown = as_answered(replica, updates[0].shown)
    return _answer_update(replace(updates[0], shown=shown), sizes, call)


def _answer(table: TableDescription, call: Call) -> Mapping[str, Any]:
    return {"TableDescription": show(table, call, last_sizes(table, call))}


def _answer_update(update: TableUpdate, sizes: TableSize, call: Call) -> Mapping[str, Any]:
    answer = show(update.shown, call, sizes)
    if update.is_warming:
        answer["WarmThroughput"]["Status"] = "UPDATING"
    for index, shown in zip(
        update.shown.global_secondary_indexes, answer.get("GlobalSecondaryIndexes", ()), strict=True
    ):
        if index.number in update.warming_indexes:
            shown["WarmThroughput"]["Status"] = "UPDATING"
    if indexes := answer.get("GlobalSecondaryIndexes"):
        indexes[:] = [deleted_part(i) if i["IndexStatus"] == "DELETING" else i for i in indexes]
        staying = [each for each in update.shown.global_indexes if each.status != "DELETING"]
        used = dict(with_indexes(update.shown, staying).attribute_definitions)
        defined = answer["AttributeDefinitions"]
        defined[:] = [each for each in defined if each["AttributeName"] in used]
    return {"TableDescription": answer}


async def _new_key(request: UpdateTableInput, name: str, call: Call) -> KeyName | None:
    if not (reference := requested_key(request.SSESpecification)):
        return None
    if await fetch_table(name, call, left_s(call)) is None:
        raise table_not_found(name)
    return await find_key(reference, name, call)


def _has_its_key(table: TableDescription, call: Call) -> bool:
    known = call.services.catalog.view.tables_by_id.get(table.table_id)
    return known is None or known.encryption is None or not known.encryption.is_updating


async def _hold_until_settled(table: TableDescription, cluster: Cluster, call: Call) -> None:
    """Wait while the table is UPDATING or an index of it that shall go is there; not for an index to be filled."""
    tables = cluster.catalog.view.tables_by_id
    going = {index.number for index in table.global_indexes if index.status == "DELETING"}

    def is_settled() -> bool:
        known = tables.get(table.table_id)
        if known is None:
            return True
        if known.version <= table.version or known.status == "UPDATING":
            return False
        return not any(index.number in going for index in known.global_indexes)

    await hold(call, is_settled, cluster)

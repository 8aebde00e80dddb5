"""Creates, changes or drops this region's replica of a global table at another region's request."""

from collections.abc import Sequence
from dataclasses import replace
from typing import Final

import msgspec

from datamodel.catalog.global_tables.departures import (
    are_apart,
    last_departure_ms,
    with_new_copies,
)
from datamodel.catalog.global_tables.legacy import differences, joined
from datamodel.catalog.global_tables.new_replicas import with_copy_ended
from datamodel.catalog.global_tables.replica_scaling import targets_to_set
from datamodel.catalog.global_tables.replica_updates import detached, replica_of
from datamodel.catalog.global_tables.shared_settings import aligned, merged
from datamodel.catalog.global_tables.watching import WATCHED, Watched, state_of
from datamodel.catalog.jobs import change_jobs, sharing_job
from datamodel.catalog.regions import Replication, TableReplica
from datamodel.catalog.resource_policies.rows import ResourcePolicyRow, policy_row_name
from datamodel.catalog.rows import NEXT_TABLE_ID, SettingRow
from datamodel.catalog.stored_rows import parse_row, row_item
from datamodel.catalog.tables.table_descriptions import TableDescription
from datamodel.errors import AccessDeniedError, ServiceUnavailableError, ValidationError
from proto.replication_pb2 import (
    DescribeTableRequest,
    DescribeTableResponse,
    ShareTableRequest,
)
from router.context import Call, RequestContext, Services
from router.operations.global_tables.replicas import set_targets
from router.operations.kms_keys import find_key
from router.operations.tables.delete_table import begin_deletion
from router.services.scaling.target_rows import fetch_table_targets
from router.tables.lookup import fetch_table
from router.tables.management import change_table, fetch_stream, left_s, new_uuid, now_ms
from runtime.cluster.catalog import RowWrite, WriteConflict, insert
from runtime.cluster.new_tables import check_nodes_can_hold, creation, why_nodes_are_old

OPERATION: Final = "ShareTable"


class NotShared(Exception):
    """There is another table of that name here."""


async def share_table(request: ShareTableRequest, services: Services) -> str:
    """Create, change or drop this region's replica, or begin to. Return its status, empty if there is none.

    Raises:
        NotShared: The name is another table's.
        DynamoDBError, CatalogUnavailable: It cannot be done now.
    """
    call = _call(services, OPERATION, request)
    theirs = parse_row(msgspec.json.decode(request.description))
    assert isinstance(theirs, TableDescription), "regions send tables"
    is_wanted = services.region not in request.leaving
    table = await fetch_table(theirs.name, call, left_s(call))
    is_ours = (
        table is not None
        and table.replication is not None
        and table.replication.global_id == request.global_id
    )
    if table is None or not is_ours:
        if not is_wanted or request.is_update:
            return ""
        if theirs.replication is not None and theirs.replication.legacy_ms:
            return await _join(theirs, request, call)
        if table is not None:
            raise NotShared(f"there is a table {theirs.name} in {services.region} already")
        return await _create(theirs, request, call)
    if _are_apart(table, theirs):
        raise NotShared(f"one of both regions was let go: {theirs.name} goes on without it")
    if table.status in ("CREATING", "DELETING"):
        return table.status
    if request.is_copied and table.awaits_copy:
        await _check_copy_is_here(request, call)

    def change(found: TableDescription) -> tuple[TableDescription, Sequence[RowWrite]]:
        if found.replication is None or found.replication.global_id != request.global_id:
            raise NotShared(f"{found.name} is another table by now")
        if not is_wanted and _stays(found, request):
            changed = detached(found)
            return changed, [insert(job) for job in change_jobs(found, changed, now_ms(call))]
        if not is_wanted:
            return begin_deletion(found, call)
        asking = None if theirs.replication is None else theirs.replication.region
        # A disassociated replica repeats the regions that it knew when it left. Some may have left since.
        is_disassociated = (
            asking in request.leaving and theirs.status != "DELETING" and not request.keeps_tables
        )
        named = () if is_disassociated else request.regions
        changed = _with_regions(found, found.replication, named, request.leaving, asking)
        changed = _with_settings(changed, theirs, now_ms(call))
        if asking in request.leaving and _is_any_left_out(changed, request):
            changed = with_new_copies(changed, f"{asking}:{theirs.uuid}", now_ms(call))
        if request.is_copied:
            changed = with_copy_ended(changed, now_ms(call))
        if changed is not found or _is_creating(found.replication, asking):
            # (Also if nothing is new: a job may just be noting that this replica could not be made.)
            changed = replace(changed, version=found.version + 1)
        return changed, [insert(job) for job in change_jobs(found, changed, now_ms(call))]

    if not is_wanted:
        await fetch_stream(table, call)
    elif theirs.replication is not None and table.replication is not None:
        # A new index may have to wait for its turn here, and the job that adds it then can refuse nothing.
        check_nodes_can_hold(replace(theirs, encryption=None), services.catalog.view, table)
        # (First, because the table's row is what says that it is done.)
        known = merged(table.replication.settings, theirs.replication.settings)
        updated = replace(table, replication=replace(table.replication, settings=known))
        await set_targets(targets_to_set(updated, table.replication), call)
    table = await change_table(
        table.name, call, lambda: NotShared("the table has just gone"), change
    )
    return "" if table.replication is None else table.status


async def _check_copy_is_here(request: ShareTableRequest, call: Call) -> None:
    """Refuse the report of a copy that a later state of this region has received, before a restore."""
    row = await call.services.catalog.fetch(SettingRow, WATCHED + request.region, left_s(call))
    if state_of(row, Watched).beat < request.copied_beat:
        raise ServiceUnavailableError("this region was restored during the copy")


class _Region(RequestContext):
    """Another region."""

    __slots__ = ()

    is_region = True


ANOTHER_REGION: Final = _Region(b"")


def _call(
    services: Services, operation: str, request: ShareTableRequest | DescribeTableRequest
) -> Call:
    """Make a `Call` as if a client had sent the request. The other region is answered by another path."""
    metrics = services.metrics.operation(operation)
    call = Call(services, metrics, ANOTHER_REGION, lambda _status, _body: None)
    call.request = request
    return call


def _stays(table: TableDescription, request: ShareTableRequest) -> bool:
    """Whether a table that is to be no replica any more stays, on its own. One that is protected does, if it was so
    while the other region could not ask.
    """
    return request.keeps_tables or table.deletion_protection


async def describe_table(
    request: DescribeTableRequest, services: Services
) -> DescribeTableResponse:
    """Describe the table that has a name in this region, or the KMS key that it is to get.

    Raises:
        CatalogUnavailable: The catalog does not answer.
    """
    call = _call(services, "DescribeTable", request)
    name = request.table_name
    if request.kms_key:
        try:
            return DescribeTableResponse(
                kms_key=msgspec.json.encode(await find_key(request.kms_key, name, call))
            )
        except (AccessDeniedError, ValidationError) as error:
            return DescribeTableResponse(kms_key_refusal=error.message)
    table = await fetch_table(name, call, left_s(call))
    if table is None:
        return DescribeTableResponse(why_nodes_are_old=why_nodes_are_old(services.catalog.view))
    sizes = await services.regional.size_of(table)
    targets = await fetch_table_targets(name, call)
    policy = await services.catalog.fetch(
        ResourcePolicyRow, policy_row_name(table.table_id), left_s(call)
    )
    return DescribeTableResponse(
        why_nodes_are_old=why_nodes_are_old(services.catalog.view),
        resource_policy="" if policy is None else policy.document,
        description=msgspec.json.encode(row_item(table)),
        item_count=sizes.item_count,
        scalable_targets=[msgspec.json.encode(target) for target in targets],
    )


def _are_apart(ours: TableDescription, theirs: TableDescription) -> bool:
    if ours.replication is None or theirs.replication is None:
        return False
    return are_apart(ours.replication, theirs.replication)


async def _join(theirs: TableDescription, request: ShareTableRequest, call: Call) -> str:
    """Let the table that is here be part of a global table of the older version."""

    def change(found: TableDescription) -> tuple[TableDescription, Sequence[RowWrite]]:
        known = found.replication
        if known is not None and known.global_id == request.global_id:
            return found, ()  # another job has asked meanwhile
        if known is not None or differences(found, theirs):
            raise NotShared(f"{found.name} is another table here")
        changed = joined(found, theirs, request.regions, call.services.region)
        return changed, [insert(job) for job in change_jobs(found, changed, now_ms(call))]

    table = await change_table(
        theirs.name, call, lambda: NotShared(f"there is no table {theirs.name} here"), change
    )
    return table.status


async def _create(theirs: TableDescription, request: ShareTableRequest, call: Call) -> str:
    services = call.services
    # A region that already has the table needs only the changes from now on.
    others = [region for region in request.regions if region != services.region]
    replication = Replication(
        request.global_id,
        services.region,
        tuple(TableReplica(region, "ACTIVE") for region in sorted(others)),
        () if theirs.replication is None else theirs.replication.settings,
        awaits_copy=request.HasField("is_copied"),
    )
    draft = replica_of(theirs, replication, uuid=new_uuid(call), now_ms=now_ms(call))
    check_nodes_can_hold(draft, services.catalog.view)  # before auto scaling is set up for it
    await set_targets(targets_to_set(draft, None), call)
    counter = await services.catalog.fetch(SettingRow, NEXT_TABLE_ID, left_s(call))
    table, rows = creation(draft, counter, services.catalog.view)
    # A region that failed to make a replica here, before that was possible, has to learn that there is one.
    rows.append(insert(sharing_job(table, now_ms(call))))
    try:
        await services.catalog.write(rows, left_s(call))
    except WriteConflict:
        return "CREATING"  # another table took the number, or somebody has just made this one: ask again
    return table.status


def _is_creating(replication: Replication, region: str | None) -> bool:
    return any(r.region == region and r.status == "CREATING" for r in replication.replicas)


def _is_any_left_out(table: TableDescription, request: ShareTableRequest) -> bool:
    """Whether a third region may lack the last changes of the asking one, which leaves.

    The request names the regions that have them all. Changes are not sent on, so any other region needs a copy.
    """
    replication = table.replication
    assert replication is not None, "it is a replica"
    return not {replication.region, *request.regions}.issuperset(replication.regions)


def _with_regions(
    table: TableDescription,
    replication: Replication,
    named: Sequence[str],
    leaving: Sequence[str],
    asking: str | None,
) -> TableDescription:
    """The table with the replicas that the asking region knows of, and without those that shall go; itself if that
    is what it has.
    """
    replicas = {each.region: each for each in replication.replicas}
    for region in named:
        if region != replication.region and region not in replicas:
            replicas[region] = TableReplica(region, "CREATING")
    if asking in replicas and replicas[asking].status == "CREATION_FAILED":
        # The asking region has a replica after all: another region made it. Only its own report counts, or two
        # regions that both failed would hand it to each other for ever.
        replicas[asking] = TableReplica(asking, "CREATING")
    for region in leaving:
        if region in replicas:
            replicas[region] = replace(replicas[region], status="DELETING")
    changed = tuple(replicas[region] for region in sorted(replicas))
    if changed == replication.replicas:
        return table
    return replace(
        table,
        replication=replace(replication, replicas=changed),
        rules_version=table.rules_version + 1,
    )


def _with_settings(
    table: TableDescription, theirs: TableDescription, now_ms: int
) -> TableDescription:
    """The table with the settings that another region knows to be newer; itself if there are none."""
    replication = table.replication
    assert replication is not None, "it is a replica"
    known = () if theirs.replication is None else theirs.replication.settings
    settings = merged(replication.settings, known)
    if settings == replication.settings:
        return table
    changed = replace(table, replication=replace(replication, settings=settings))
    if last_departure_ms(changed.replication) != last_departure_ms(replication):
        changed = replace(changed, rules_version=table.rules_version + 1)
    return aligned(changed, now_ms)

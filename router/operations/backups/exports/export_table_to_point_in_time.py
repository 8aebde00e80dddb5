"""ExportTableToPointInTime: note the export; a job reads the table's archive and writes the files.

The stretch cluster makes the export of a strong table, with its own access to buckets.
"""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from catalog.backups.arns import new_id
from catalog.backups.export_requests import (
    RUNNING_MAX,
    asked_time_ms,
    check_export,
    exported_table,
    new_export,
)
from catalog.backups.exports import ExportRow, render_export
from catalog.backups.jobs import READS_ARCHIVE
from catalog.job_kinds import EXPORT
from catalog.tables.encryption import check_is_accessible
from catalog.tables.table_descriptions import TableDescription
from datamodel.api.requests.bulk import ExportTableToPointInTimeInput
from datamodel.errors import (
    ExportConflictError,
    LimitExceededError,
    ServiceUnavailableError,
    TableNotFoundError,
)
from router.call import Call
from router.operations.backups.backup_access import fetch_call_us
from router.operations.backups.client_tokens import claim_token
from router.operations.backups.holders import change_either_catalog, find_archive
from router.routing.clusters import Cluster
from router.tables.lookup import fetch_table
from router.tables.management import hold, left_s, now_ms
from runtime.cluster.catalog import RowWrite, insert, unchanged


async def handle(request: ExportTableToPointInTimeInput, call: Call) -> Mapping[str, Any]:
    """Start the export. The answer says IN_PROGRESS, but waits briefly so that a waiter finds a small one done."""
    services = call.services
    name = exported_table(request.TableArn, services.region, services.account_id)
    check_export(request)

    async def plan() -> tuple[Cluster, list[RowWrite], ExportRow]:
        table = await fetch_table(name, call, left_s(call))
        now = now_ms(call)
        export_id = new_id(now, services.client.next_request_id())
        cluster = await _cluster_for(request, table, call)
        catalog = cluster.catalog
        claim = await claim_token(
            call, request.ClientToken, request, export_id, ExportConflictError(), cluster
        )
        if claim.earlier_id and (
            earlier := await catalog.fetch(ExportRow, claim.earlier_id, left_s(call))
        ):
            return cluster, [], earlier
        if table is None or not table.for_clients.serves_items:
            raise TableNotFoundError(f"Table not found: {request.TableArn}")
        check_is_accessible(table.encryption)
        asked_ms = asked_time_ms(request)
        call_us = await fetch_call_us(table, call, rounds_up=True) if asked_ms is None else 0
        archive = await find_archive(table, asked_ms, call)
        row = new_export(request, export_id, table, archive and archive.row, now)
        row = replace(row, moment=replace(row.moment, call_us=call_us))
        assert archive is not None, "recovery is on"
        if archive.cluster is not cluster:
            raise ServiceUnavailableError  # a conversion has just moved the table
        if cluster is not services.regional:
            row = replace(row, region=services.region, account_id=services.account_id)
        if sum(map(EXPORT.matches, catalog.view.jobs.values())) >= RUNNING_MAX:
            raise LimitExceededError(
                f"Subscriber limit exceeded: Only {RUNNING_MAX} exports can be in progress at a time"
            )
        table_id = archive.row.table_id
        arguments: dict[str, str | int] = {"export": export_id, READS_ARCHIVE: table_id}
        job = EXPORT.new((export_id,), name, table_id, now, arguments)
        return cluster, [insert(row), insert(job), unchanged(archive.row), *claim.writes], row

    cluster, row = await change_either_catalog(call, plan)
    jobs = cluster.catalog.view.jobs
    await hold(call, lambda: EXPORT.job_id(row.export_id) not in jobs, cluster)
    return {"ExportDescription": render_export(row, services.region, services.account_id)}


async def _cluster_for(
    request: ExportTableToPointInTimeInput, table: TableDescription | None, call: Call
) -> Cluster:
    """Return the cluster that makes the export, and so remembers its token: the one that has its time."""
    services = call.services
    if table is None or services.stretch is None:
        return services.regional
    archive = await find_archive(table, asked_time_ms(request), call)
    if archive is not None:
        return archive.cluster
    return services.stretch if table.is_remote else services.regional

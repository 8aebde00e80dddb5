"""ExportTableToPointInTime: note the export; a job reads the table's archive and writes the files."""

from collections.abc import Mapping
from typing import Any

from datamodel.api.requests import ExportTableToPointInTimeInput
from datamodel.catalog.backups.arns import new_id
from datamodel.catalog.backups.export_requests import (
    RUNNING_MAX,
    check_export,
    exported_table,
    new_export,
)
from datamodel.catalog.backups.exports import ExportRow, render_export
from datamodel.catalog.backups.jobs import READS_ARCHIVE
from datamodel.catalog.backups.rows import ArchiveRow, row_name
from datamodel.catalog.job_kinds import EXPORT
from datamodel.catalog.tables.encryption import check_is_accessible
from datamodel.errors import ExportConflictError, LimitExceededError, TableNotFoundError
from router.context import Call
from router.operations.backups.client_tokens import claim_token
from router.tables.lookup import fetch_table
from router.tables.management import change_catalog, hold, left_s, now_ms
from runtime.cluster.catalog import WritePlan, insert, unchanged


async def handle(request: ExportTableToPointInTimeInput, call: Call) -> Mapping[str, Any]:
    """Start the export. The answer says IN_PROGRESS, but waits briefly so that a waiter finds a small one done."""
    services = call.services
    catalog = services.catalog
    name = exported_table(request.TableArn, services.region, services.account_id)
    check_export(request)

    async def plan() -> WritePlan[ExportRow]:
        table = await fetch_table(name, call, left_s(call))
        now = now_ms(call)
        export_id = new_id(now, services.client.next_request_id())
        claim = await claim_token(
            call, request.ClientToken, request, export_id, ExportConflictError()
        )
        if claim.earlier_id and (
            earlier := await catalog.fetch(ExportRow, claim.earlier_id, left_s(call))
        ):
            return [], earlier
        if table is None or not table.serves_items:
            raise TableNotFoundError(f"Table not found: {request.TableArn}")
        check_is_accessible(table.encryption)
        archive = await catalog.fetch(ArchiveRow, row_name(table.table_id), left_s(call))
        row = new_export(request, export_id, table, archive, now)
        assert archive is not None, "recovery is on"
        if sum(map(EXPORT.matches, catalog.view.jobs.values())) >= RUNNING_MAX:
            raise LimitExceededError(
                f"Subscriber limit exceeded: Only {RUNNING_MAX} exports can be in progress at a time"
            )
        arguments: dict[str, str | int] = {"export": export_id, READS_ARCHIVE: table.table_id}
        job = EXPORT.new((export_id,), name, table.table_id, now, arguments)
        return [insert(row), insert(job), unchanged(archive), *claim.writes], row

    row = await change_catalog(call, plan)
    await hold(call, lambda: EXPORT.job_id(row.export_id) not in catalog.view.jobs)
    return {"ExportDescription": render_export(row, services.region, services.account_id)}

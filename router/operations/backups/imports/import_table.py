"""ImportTable: the new table, the import's row and the job that fills the table, in one write."""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from catalog.backups.arns import new_id
from catalog.backups.import_requests import check_can_import, is_repeated, new_import, table_request
from catalog.backups.imports import ImportRow, render_import
from catalog.job_kinds import IMPORT_TABLE
from catalog.quotas.checks import check_can_begin
from datamodel.api.requests.bulk import ImportTableInput
from datamodel.errors import ImportConflictError, ResourceInUseError
from router.call import Call
from router.operations.backups.client_tokens import claim_token
from router.operations.kms_keys import with_key
from router.tables.lookup import fetch_table
from router.tables.management import change_catalog, draft_table, hold, left_s, now_ms
from runtime.cluster.catalog import WritePlan, insert
from runtime.cluster.new_tables import creation
from runtime.cluster.quotas import admit_table


async def handle(request: ImportTableInput, call: Call) -> Mapping[str, Any]:
    """Start the import. The answer says IN_PROGRESS, but waits briefly so that a waiter finds a small one done."""
    services = call.services
    catalog = services.catalog
    asked = table_request(request)
    name, now = asked.TableName, now_ms(call)
    draft = draft_table(asked, name, call, now)
    import_id = new_id(now, services.client.next_request_id())

    async def plan() -> WritePlan[ImportRow]:
        # The table is read before the token: they are written together, so its token is not overlooked.
        existing = await fetch_table(name, call, left_s(call))
        # For a repeated request, the service compares only the table's name.
        claim = await claim_token(call, request.ClientToken, name, import_id, ImportConflictError())
        if claim.earlier_id:
            earlier = await catalog.fetch(ImportRow, claim.earlier_id, left_s(call))
            if earlier is not None and is_repeated(earlier, existing, now):
                return [], earlier
        if existing is not None:
            raise ResourceInUseError(f"Table already exists: {name}")
        check_can_import(catalog.view.jobs.values())
        counter = await admit_table(catalog, draft, services.region, left_s(call))
        check_can_begin(catalog.view.tables.values())
        keyed = await with_key(draft, asked.SSESpecification, call)
        table, writes = creation(replace(keyed, is_loading=True), counter)
        row, job = new_import(request, import_id, table)
        return [*writes, insert(row), insert(job), *claim.writes], row

    row = await change_catalog(call, plan)
    await hold(call, lambda: IMPORT_TABLE.job_id(row.import_id) not in catalog.view.jobs)
    return {"ImportTableDescription": render_import(row, services.region, services.account_id)}

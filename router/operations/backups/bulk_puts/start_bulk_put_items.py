"""StartBulkPutItems: note the bulk put; a job reads the objects and writes their items."""

from collections.abc import Mapping
from typing import Any

from catalog.backups.arns import new_id
from catalog.backups.bulk_puts import (
    BulkRow,
    check_bulk_put,
    new_bulk_put,
    render_bulk_put,
    with_defaults,
)
from catalog.backups.jobs import why_no_archives
from catalog.backups.wording import invalid_request
from catalog.job_kinds import BULK_PUT
from catalog.rows import JobRow
from catalog.tables.encryption import check_is_accessible
from catalog.tables.table_descriptions import table_not_found
from datamodel.api.requests.bulk import StartBulkPutItemsInput
from datamodel.errors import IdempotentParameterMismatchError, ResourceInUseError
from router.call import Call
from router.operations.backups.client_tokens import claim_token
from router.tables.lookup import fetch_table
from router.tables.management import change_catalog, left_s, named_table, now_ms
from runtime.cluster.catalog import WritePlan, insert, unchanged

_MISMATCH = (
    "Specified idempotent token was already used with different request parameters within the "
    "idempotency window"
)


async def handle(request: StartBulkPutItemsInput, call: Call) -> Mapping[str, Any]:
    """Start the bulk put, unless another one runs on the table."""
    services = call.services
    catalog = services.catalog
    name = named_table(request.TableName, call)
    check_bulk_put(request)
    compared = with_defaults(request, name, services.account_id)

    async def plan() -> WritePlan[BulkRow]:
        table = await fetch_table(name, call, left_s(call))
        now = now_ms(call)
        operation_id = new_id(now, services.client.next_request_id())
        # Read before the token: a twin of this request writes both at once, and must be found by its token.
        running = table and await catalog.fetch(
            JobRow, BULK_PUT.job_id(table.table_id), left_s(call)
        )
        mismatch = IdempotentParameterMismatchError(_MISMATCH)
        claim = await claim_token(call, request.ClientToken, compared, operation_id, mismatch)
        if claim.earlier_id and (
            earlier := await catalog.fetch(BulkRow, claim.earlier_id, left_s(call))
        ):
            return [], earlier
        if table is None:
            raise table_not_found(name)
        check_is_accessible(table.encryption)
        if table.strong is not None:
            raise invalid_request(
                "Bulk operations are not supported for global tables with MultiRegionConsistency set to STRONG. "
                "Use BatchWriteItem, or `quorate copy`"
            )
        row = new_bulk_put(request, operation_id, table, now)
        if running:
            raise ResourceInUseError("Table has ongoing bulk operations, please wait and try again")
        if reason := why_no_archives(catalog.view.current_nodes()):
            raise invalid_request(f"Bulk operations are not available: {reason}")
        # The table's next bulk put has the same job id, so the version starts above all earlier ones.
        arguments = {"operation": operation_id}
        job = BULK_PUT.new((table.table_id,), name, table.table_id, now, arguments, version=now)
        return [insert(row), insert(job), unchanged(table), *claim.writes], row

    row = await change_catalog(call, plan)
    return {"BulkOperationDescription": render_bulk_put(row, services.region, services.account_id)}

"""DescribeBulkOperation: the status of a bulk put."""

from collections.abc import Mapping
from typing import Any

from catalog.backups.arns import bulk_operation_not_found, parse_bulk_operation_arn
from catalog.backups.bulk_puts import BulkRow, render_bulk_put
from datamodel.api.requests.bulk import DescribeBulkOperationInput
from router.call import Call
from router.tables.management import left_s


async def handle(request: DescribeBulkOperationInput, call: Call) -> Mapping[str, Any]:
    """Describe the bulk put from its current row."""
    services = call.services
    row = await fetch_bulk_put(request.BulkOperationArn, call)
    return {"BulkOperationDescription": render_bulk_put(row, services.region, services.account_id)}


async def fetch_bulk_put(arn: str, call: Call) -> BulkRow:
    """The row behind an ARN. Raises the service's errors for a wrong ARN, and for an unknown one."""
    services = call.services
    named = parse_bulk_operation_arn(arn, services.region, services.account_id)
    row = await services.catalog.fetch(BulkRow, named.id, left_s(call))
    if row is None:
        raise bulk_operation_not_found(arn)
    return row

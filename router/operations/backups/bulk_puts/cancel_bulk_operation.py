"""CancelBulkOperation: tell a bulk put to stop. What it has written stays."""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from catalog.backups.wording import invalid_request
from datamodel.api.requests.bulk import CancelBulkOperationInput
from router.call import Call
from router.operations.backups.bulk_puts.describe_bulk_operation import fetch_bulk_put
from router.tables.management import change_catalog
from runtime.cluster.catalog import WritePlan, update


async def handle(request: CancelBulkOperationInput, call: Call) -> Mapping[str, Any]:
    """Mark the bulk put CANCELLING. Its job then writes the reports and marks it CANCELLED."""

    async def plan() -> WritePlan[None]:
        row = await fetch_bulk_put(request.BulkOperationArn, call)
        if row.ended_ms:
            raise invalid_request(f"Operation already in terminal state: {row.status}")
        if row.status == "CANCELLING":
            return [], None
        return [update(replace(row, status="CANCELLING", version=row.version + 1))], None

    await change_catalog(call, plan)
    return {"BulkOperationArn": request.BulkOperationArn, "BulkOperationStatus": "CANCELLING"}

"""DescribeExport: the status of an export, also after its table is gone."""

from collections.abc import Mapping
from typing import Any

from catalog.backups.arns import export_not_found, parse_export_arn
from catalog.backups.exports import ExportRow, render_export
from datamodel.api.requests.bulk import DescribeExportInput
from router.call import Call
from router.tables.management import left_s


async def handle(request: DescribeExportInput, call: Call) -> Mapping[str, Any]:
    """Describe the export from its current row."""
    services = call.services
    arn = parse_export_arn(request.ExportArn, services.region, services.account_id)
    row = await services.catalog.fetch(ExportRow, arn.id, left_s(call))
    if row is None and services.stretch is not None:
        row = await services.stretch.catalog.fetch(ExportRow, arn.id, left_s(call))
        row = row if row is not None and row.region == services.region else None
    if row is None or row.table_name != arn.table_name:
        raise export_not_found(request.ExportArn)
    return {"ExportDescription": render_export(row, services.region, services.account_id)}

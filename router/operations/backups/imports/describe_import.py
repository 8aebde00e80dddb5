"""DescribeImport: the status of an import, also after its table is gone."""

from collections.abc import Mapping
from typing import Any

from catalog.backups.arns import import_not_found, parse_import_arn
from catalog.backups.imports import ImportRow, render_import
from datamodel.api.requests.bulk import DescribeImportInput
from router.call import Call
from router.tables.management import fetch_or_recall_row


async def handle(request: DescribeImportInput, call: Call) -> Mapping[str, Any]:
    """Describe the import; as last known while the catalog is unavailable."""
    services = call.services
    arn = parse_import_arn(request.ImportArn, services.region, services.account_id)
    row = await fetch_or_recall_row(ImportRow, arn.id, call)
    if row is None or row.table_name != arn.table_name:
        raise import_not_found(request.ImportArn)
    return {"ImportTableDescription": render_import(row, services.region, services.account_id)}

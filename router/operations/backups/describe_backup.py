"""DescribeBackup: a backup, and its table as it was, from the backup's row."""

from collections.abc import Mapping
from typing import Any

from catalog.backups.arns import parse_backup_arn
from catalog.backups.descriptions import render_backup
from catalog.backups.rows import BackupRow
from datamodel.api.requests.backups import DescribeBackupInput
from router.access.authorisation import authorise
from router.access.permissions.backups import check_table_of_part
from router.call import Call
from router.operations.backups.backup_access import if_shown_here, named_backup
from router.tables.management import fetch_or_recall_row


async def handle(request: DescribeBackupInput, call: Call) -> Mapping[str, Any]:
    """Describe a backup of this region. As the service does, the answer repeats whatever region the ARN has."""
    account_id = call.services.account_id
    arn = parse_backup_arn(request.BackupArn, account_id)
    row = await fetch_or_recall_row(BackupRow, arn.id, call)
    if row is None and (stretch := call.services.stretch) is not None:
        row = if_shown_here(
            await fetch_or_recall_row(BackupRow, arn.id, call, stretch), stretch, call
        )
    backup = named_backup(row, arn, call)
    authorise(check_table_of_part, call, "dynamodb:DescribeTable", call.services.region, backup)
    return {"BackupDescription": render_backup(backup, arn.region, account_id)}

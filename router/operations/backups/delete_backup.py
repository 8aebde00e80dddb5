"""DeleteBackup: the backup is gone for clients at once; the acting admin's reconciler frees what it holds."""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from catalog.backups.arns import parse_backup_arn
from catalog.backups.descriptions import check_can_delete_backup, render_backup
from catalog.backups.rows import BackupRow, RestoreRow
from datamodel.api.requests.backups import DeleteBackupInput
from router.call import Call
from router.operations.backups.backup_access import arn_text, fetch_backup
from router.operations.backups.holders import change_either_catalog
from router.routing.clusters import Cluster
from router.tables.management import left_s, now_ms
from runtime.cluster.catalog import RowWrite, update


async def handle(request: DeleteBackupInput, call: Call) -> Mapping[str, Any]:
    """Delete a backup of this region, whatever region the ARN has."""
    services = call.services
    arn = parse_backup_arn(request.BackupArn, services.account_id)

    async def plan() -> tuple[Cluster, list[RowWrite], BackupRow]:
        # In this order: a restore that begins after the first read changes the backup's row.
        cluster, backup = await fetch_backup(arn, call)
        restores = await cluster.catalog.fetch_all(RestoreRow, timeout_s=left_s(call))
        if cluster is not services.regional:
            # The stretch cluster hears of a restore a moment after the region's catalog.
            own = await services.catalog.fetch_all(RestoreRow, timeout_s=left_s(call))
            restores = [*restores, *own]
        own_arn = arn_text(arn._replace(region=services.region), call)
        check_can_delete_backup(backup, own_arn, restores, now_ms(call))
        deleted = replace(backup, status="DELETED", version=backup.version + 1)
        return cluster, [update(deleted)], deleted

    _, deleted = await change_either_catalog(call, plan)
    return {"BackupDescription": render_backup(deleted, arn.region, services.account_id)}

"""CreateBackup: the backup's row and the job that makes it, in one write.

A strong table is backed up by the stretch cluster, once for all its regions.
"""

from collections.abc import Mapping
from typing import Any

from catalog.backups.arns import new_id
from catalog.backups.descriptions import check_can_add_backup, render_details
from catalog.backups.jobs import backup_job
from catalog.backups.rows import BackupRow
from catalog.backups.wording import no_such_table
from catalog.json_rows import table_text
from catalog.strong_tables.archives import check_is_not_converting
from catalog.tables.encryption import check_is_accessible
from datamodel.api.requests.backups import CreateBackupInput
from datamodel.errors import ServiceUnavailableError
from router.call import Call
from router.operations.backups.backup_access import check_can_archive, fetch_call_us
from router.operations.backups.holders import change_either_catalog
from router.routing.clusters import Cluster
from router.tables.lookup import fetch_table
from router.tables.management import hold, left_s, named_table, now_ms
from runtime.cluster.catalog import RowWrite, insert, unchanged


async def handle(request: CreateBackupInput, call: Call) -> Mapping[str, Any]:
    """Begin the backup, and answer when it is AVAILABLE or the wait times out. The answer always says CREATING."""
    name = named_table(request.TableName, call)
    services = call.services

    async def plan() -> tuple[Cluster, list[RowWrite], BackupRow]:
        table = await fetch_table(name, call, left_s(call))
        if table is None or not table.for_clients.serves_items:
            raise no_such_table(name)
        check_is_accessible(table.encryption)
        check_is_not_converting(table)
        if table.converts_to and table.is_fenced:
            raise ServiceUnavailableError(
                f"Table {name} is paused for the conversion of its keys, so no backup was made. "
                "Send the request again"
            )
        at_us = await fetch_call_us(table, call)
        cluster, table = await services.tables.fetch_location(table, left_s(call))
        check_is_not_converting(table)
        check_can_archive(name, cluster, call)
        check_can_add_backup(cluster.catalog.view.rows(BackupRow).values())
        sizes = await cluster.size_of(table)
        now = now_ms(call)
        backup = BackupRow(
            new_id(now, services.client.next_request_id()),
            request.BackupName,
            table.table_id,
            name,
            table_text(table),
            now,
            at_us=at_us,
            item_count=sizes.item_count,
            size_bytes=sizes.size_bytes,
        )
        return cluster, [insert(backup), insert(backup_job(backup)), unchanged(table)], backup

    cluster, backup = await change_either_catalog(call, plan)
    backups = cluster.catalog.view.rows(BackupRow)

    def is_done() -> bool:
        known = backups.get(backup.backup_id)
        return known is None or known.status != "CREATING"

    await hold(call, is_done, cluster)
    return {"BackupDetails": render_details(backup, services.region, services.account_id)}

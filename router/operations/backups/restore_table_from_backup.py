"""RestoreTableFromBackup: a new table with the items of a backup, and with the settings that it recorded."""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from catalog.backups.arns import Arn, parse_backup_arn
from catalog.backups.descriptions import check_is_available
from catalog.backups.restores import check_across_regions
from catalog.backups.rows import BackupRow, Moment
from catalog.backups.wording import invalid_request
from catalog.json_rows import table_of_text
from catalog.strong_tables.archives import is_shown_in
from datamodel.api.requests.backups import RestoreTableFromBackupInput
from router.access.authorisation import authorise
from router.access.permissions.backups import check_restore_of_part
from router.call import Call
from router.operations.backups.backup_access import arn_text, fetch_backup
from router.operations.backups.foreign_sources import foreign_backup
from router.operations.backups.restoring import Source, restore
from runtime.cluster.catalog import update


async def handle(request: RestoreTableFromBackupInput, call: Call) -> Mapping[str, Any]:
    """Restore a backup of this region, or of another one that uses the same store."""
    arn = parse_backup_arn(request.BackupArn, call.services.account_id)
    is_foreign = arn.region != call.services.region
    if is_foreign:
        check_across_regions(request)

    async def find_source() -> Source:
        is_elsewhere = is_foreign and not _is_of_strong_table(arn, call)
        source = await (foreign_backup if is_elsewhere else _own_backup)(arn, call)
        if reason := source.why_no_store(call):
            raise invalid_request(f"The backup cannot be restored: {reason}")
        return source

    return await restore(request, call, find_source)


def _is_of_strong_table(arn: Arn, call: Call) -> bool:
    """Whether the stretch cluster has the backup, and the ARN's region sees it."""
    stretch = call.services.stretch
    if stretch is None:
        return False
    row = stretch.catalog.view.rows(BackupRow).get(arn.id)
    return row is not None and is_shown_in(arn.region, row, stretch.catalog.view)


async def _own_backup(arn: Arn, call: Call) -> Source:
    (cluster, backup), text = await fetch_backup(arn, call), arn_text(arn, call)
    # (A strong table's backup can be named by the ARN of any region.)
    for region in dict.fromkeys((call.services.region, arn.region)):
        authorise(check_restore_of_part, call, region, backup)
    check_is_available(backup, text)
    moment = Moment(backup.table_id, backup.at_us, backup=backup.manifest)
    # The new version forces a concurrent DeleteBackup that has already checked for restores to check again.
    touched = update(replace(backup, version=backup.version + 1))
    return Source(arn.region, table_of_text(backup.table), moment, text, [touched]).held_by(
        cluster, call
    )

"""Backups and archives of other regions, which a restore finds in the store that both regions use.

The store alone is enough, so a region that is lost can be restored elsewhere. Only the resource policy of a table
is not in the store: its region is asked for that.
"""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress

from catalog.backups.arns import Arn, backup_not_found
from catalog.backups.recovery import foreign_moment, recovery_is_off
from catalog.backups.restores import SourceTable
from catalog.backups.rows import Moment
from catalog.backups.times import restorable
from catalog.backups.wording import invalid_request, no_such_table
from catalog.json_rows import table_of_text
from catalog.strong_tables.archives import replica_regions
from datamodel.errors import DynamoDBError, ServiceUnavailableError
from router.access.authorisation import authorise, is_checked
from router.access.permissions.backups import (
    check_foreign_table,
    check_restore_of_part,
    check_unasked_table,
)
from router.call import Call
from router.operations.backups.backup_access import arn_text, named_backup
from router.operations.backups.restoring import Source
from router.tables.management import HOLD_MARGIN_S, left_s, now_ms
from router.tables.other_regions import RegionUnavailable, describe_elsewhere
from runtime.archive import listing
from runtime.archive.formats import Damaged, backup_key
from runtime.objects.store import NoSuchObject, ObjectStore, StoreError, StoreUnavailable


async def foreign_backup(arn: Arn, call: Call) -> Source:
    """Another region's backup.

    Raises:
        AccessDeniedError: It is a part of a cluster backup, which the caller may not restore.
        BackupNotFoundError: The store does not have it; the text says so if the store is not shared.
        ServiceUnavailableError: The store does not answer.
    """
    text = arn_text(arn, call)
    missing = backup_not_found(text)
    async with _store_prefixes(arn.region, call, missing) as (store, prefixes):
        for prefix in prefixes:
            key = backup_key(prefix, arn.id)
            with suppress(NoSuchObject):
                backup = named_backup((await listing.read_backup(store, key)).row, arn, call)
                authorise(check_restore_of_part, call, arn.region, backup)
                moment = Moment(0, backup.at_us, backup=key)
                return Source(arn.region, table_of_text(backup.table), moment, text)
    raise missing


async def foreign_past(named: SourceTable, at_ms: int | None, call: Call) -> Source:
    """Another region's table at a time, or at the latest that the store has.

    Raises:
        AccessDeniedError: The caller may not restore it.
        TableNotFoundError: The store has no archive of it; the text says so if the store is not shared.
        PointInTimeRecoveryUnavailableError, InvalidRestoreTimeError: The time cannot be restored.
        ServiceUnavailableError: The store does not answer.
    """
    if is_checked(call):
        await _authorise(named, call)
    stretch = call.services.stretch
    if stretch and named.region in replica_regions(stretch.catalog.view.tables.get(named.name)):
        raise _is_strong(named)
    async with _store_prefixes(named.region, call, no_such_table(named.name)) as (store, prefixes):
        damage: list[str] = []
        found = [
            each
            for prefix in prefixes
            for each in await listing.archives(store, prefix, damage.append, named.name)
        ]
        if damage and (at_ms is None or not found):
            raise Damaged(damage[0])  # the latest time of the rest may lack writes
    if not found:
        raise await _why_no_archive(named, call)
    # A region that was made anew has several store prefixes. The table that was archived last is the one that has
    # the name.
    now = now_ms(call)
    newest = max(found, key=lambda each: restorable(each.row, now).latest_ms)
    table = table_of_text(newest.table)
    if table.strong is not None and at_ms is None:
        raise _is_strong(named)  # the archive ends where the table became strong
    return Source(named.region, table, foreign_moment(newest.row, at_ms, now))


def _is_strong(named: SourceTable) -> DynamoDBError:
    return invalid_request(
        f"Table {named.name} in {named.region} has MultiRegionConsistency set to STRONG, and cannot be restored "
        "to a point in time across regions. Restore it by its name, in a region that has a replica"
    )


async def _authorise(named: SourceTable, call: Call) -> None:
    try:
        there = await describe_elsewhere(named.region, named.name, call)
    except RegionUnavailable:
        authorise(check_unasked_table, call, named)
    else:
        tags, policy = ((), "") if there is None else (there.table.tags, there.resource_policy)
        authorise(check_foreign_table, call, named, tags, policy)


async def _why_no_archive(named: SourceTable, call: Call) -> DynamoDBError:
    try:
        there = await describe_elsewhere(named.region, named.name, call)
    except RegionUnavailable:
        reason = f"the backup store has no archive of such a table in {named.region}"
        return _because(no_such_table(named.name), reason)
    return no_such_table(named.name) if there is None else recovery_is_off(named.name)


@asynccontextmanager
async def _store_prefixes(
    region: str, call: Call, missing: DynamoDBError
) -> AsyncIterator[tuple[ObjectStore, list[str]]]:
    """The store and a region's prefixes in it, until the request's deadline. What cannot be read is `missing`."""
    store, here = call.services.archive_store, call.services.region
    if store is None:
        raise _because(missing, f"{here} has no backup store")
    try:
        async with asyncio.timeout(max(left_s(call) - HOLD_MARGIN_S, 0.001)):
            prefixes = await listing.store_prefixes(store, region)
            if not prefixes:
                raise _because(
                    missing,
                    f"the backup store of {here} holds nothing of {region}, "
                    "and a restore to another region needs one store for both",
                )
            yield store, prefixes
    except (TimeoutError, StoreUnavailable) as error:
        raise ServiceUnavailableError("The backup store does not answer") from error
    except (StoreError, Damaged) as error:
        raise _because(missing, f"the backup store cannot be read: {error}") from error


def _because(error: DynamoDBError, reason: str) -> DynamoDBError:
    return type(error)(f"{error.message}: {reason}")

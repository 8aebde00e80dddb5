"""RestoreTableToPointInTime: a new table with the items that a table had, and with the settings that it has."""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from catalog.backups.recovery import (
    asked_time_ms,
    check_not_both_times,
    own_moment,
    recovery_is_off,
)
from catalog.backups.restores import check_across_regions, source_table
from catalog.backups.wording import no_such_table
from datamodel.api.requests.backups import RestoreTableToPointInTimeInput
from datamodel.errors import PointInTimeRecoveryUnavailableError
from router.call import Call
from router.operations.backups.backup_access import fetch_call_us
from router.operations.backups.foreign_sources import foreign_past
from router.operations.backups.holders import find_archive
from router.operations.backups.restoring import Source, restore
from router.tables.lookup import fetch_table
from router.tables.management import left_s, now_ms
from runtime.cluster.catalog import unchanged


async def handle(request: RestoreTableToPointInTimeInput, call: Call) -> Mapping[str, Any]:
    """Restore a table of this region, or of another one that uses the same store."""
    named = source_table(request, call.services.region, call.services.account_id)
    is_foreign = named.region != call.services.region
    if is_foreign:
        check_across_regions(request)
    check_not_both_times(request)

    async def find_source() -> Source:
        if is_foreign:
            source = await foreign_past(named, asked_time_ms(request), call)
        else:
            source = await _own_past(named.name, request, call)
        if reason := source.why_no_store(call):
            raise PointInTimeRecoveryUnavailableError(
                f"Point in time recovery is not available for table '{named.name}': {reason}"
            )
        return source

    return await restore(request, call, find_source)


async def _own_past(name: str, request: RestoreTableToPointInTimeInput, call: Call) -> Source:
    table = await fetch_table(name, call, left_s(call))
    if table is None or not table.serves_items:
        raise no_such_table(name)
    at_ms = asked_time_ms(request)
    call_us = await fetch_call_us(table, call) if at_ms is None else 0
    archive = await find_archive(table, at_ms, call)
    if archive is None:
        raise recovery_is_off(name)
    moment = replace(own_moment(archive.row, at_ms, now_ms(call)), call_us=call_us)
    guards = [unchanged(archive.row), unchanged(table)]
    return Source(call.services.region, table, moment, guards=guards).held_by(archive.cluster, call)

"""UpdateTimeToLive: whether and by which attribute items expire. A job updates the partitions."""

from collections.abc import Mapping, Sequence
from typing import Any

from catalog.global_tables.shared_settings import noted
from catalog.jobs import change_jobs
from catalog.strong_tables.refusals import check_is_not_strong, no_time_to_live
from catalog.tables.encryption import check_is_accessible
from catalog.tables.table_descriptions import TableDescription, check_is_filled, table_not_found
from catalog.tables.time_to_live_requests import update_time_to_live
from datamodel.api.requests.tables import UpdateTimeToLiveInput
from router.call import Call
from router.tables.management import (
    change_table,
    hold,
    hold_until_shared,
    named_table,
    now_ms,
)
from router.tables.stretch_rows import change_shared_settings, fetch_if_strong, stretch_cluster
from runtime.cluster.catalog import RowWrite, insert


async def handle(request: UpdateTimeToLiveInput, call: Call) -> Mapping[str, Any]:
    """Change the time to live, and answer with that setting once the partitions have it or the wait times out."""
    name = named_table(request.TableName, call)
    asked = request.TimeToLiveSpecification
    interval_ms = int(call.services.ttl_change_interval_s * 1000)

    def change_shared(stretch: TableDescription) -> TableDescription:
        return update_time_to_live(asked, stretch, now_ms(call), interval_ms)

    def change(table: TableDescription) -> tuple[TableDescription, Sequence[RowWrite]]:
        check_is_not_strong(table)
        check_is_filled(table)
        check_is_accessible(table.encryption)
        now = now_ms(call)
        changed = update_time_to_live(asked, table, now, interval_ms)
        if changed is table:
            return table, []
        changed = noted(table, changed, now)
        return changed, [insert(job) for job in change_jobs(table, changed, now)]

    replica = await fetch_if_strong(name, call)
    if replica is None:
        cluster = call.services.regional
        table = await change_table(name, call, lambda: table_not_found(name), change)
    elif call.services.has_aws_strong_limits:
        raise no_time_to_live()
    else:
        cluster = stretch_cluster(call)
        table = await change_shared_settings(replica, call, change_shared)
    tables = cluster.catalog.view.tables_by_id

    def is_done() -> bool:
        known = None if table.status == "DELETING" else tables.get(table.table_id)
        if known is None or known.time_to_live is None:
            return known is None
        return known.version > table.version and not known.time_to_live.is_changing

    await hold(call, is_done, cluster)
    await hold_until_shared(table, call)
    return {
        "TimeToLiveSpecification": {
            "Enabled": asked.Enabled,
            "AttributeName": asked.AttributeName,
        }
    }

"""Stores the heartbeats of another region (`catalog.global_tables.watching`)."""

import logging
from typing import Final

from catalog.global_tables.shared_settings import settings_digest
from catalog.global_tables.watching import WATCHED, Watch, Watched, after_beat, next_row, state_of
from catalog.migrations.m3_stale_copies import sweep_order
from catalog.rows import SettingRow, TableRow
from proto.replication_pb2 import BeatRequest, BeatResponse
from runtime.cluster.catalog import CatalogClient, WritePlan, insert, update

log = logging.getLogger(__name__)

ATTEMPTS_MAX: Final = 3


async def take_beat(
    request: BeatRequest, catalog: CatalogClient, cluster_id: str, now_us: int
) -> BeatResponse:
    """Store a heartbeat durably, unless this region lacks an earlier one, and say which tables differ.

    Raises:
        CatalogUnavailable: It cannot be done now.
    """
    name = WATCHED + request.region
    theirs = Watch(request.cluster_id, request.beat, stage=request.stage, found_ms=request.found_ms)

    async def plan() -> WritePlan[tuple[Watched, Watched, bool]]:
        row = await catalog.fetch(SettingRow, name)
        before = state_of(row, Watched)
        after, is_taken = after_beat(before, theirs, cluster_id, now_us)
        write = insert if row is None else update
        if order := sweep_order(name, row, theirs, catalog.view.tables.values()):
            return [] if order is row else [write(order)], (before, state_of(order, Watched), False)
        writes = [] if after == before else [write(next_row(name, row, after))]
        return writes, (before, after, is_taken)

    before, after, is_taken = await catalog.change(plan, ATTEMPTS_MAX)
    if after.found_ms != before.found_ms:
        log.warning(
            "this region was restored from an older copy, or founded anew",
            extra={"region": request.region},
        )
    tables = catalog.view.tables
    differing = [each.name for each in request.tables if _differs(tables.get(each.name), each)]
    return BeatResponse(
        cluster_id=cluster_id,
        beat=after.beat,
        is_taken=is_taken,
        beat_us=now_us,
        differing=differing,
    )


def _differs(table: TableRow | None, theirs: BeatRequest.Table) -> bool:
    ours = None if table is None else table.replication
    return ours is None or (ours.global_id, settings_digest(ours)) != (
        theirs.global_id,
        theirs.digest,
    )

"""When an upgraded cluster begins to give shards ids with a time."""

import asyncio
from contextlib import nullcontext
from dataclasses import replace
from types import SimpleNamespace

import pytest

from admin.control.tables.shard_ids import LEAD_MS, RUNS_IN_A_ROW, ShardIdReconciler
from datamodel.catalog.rows import NEXT_TABLE_ID
from proto.wire.features import INSPECTIONS, TIMED_SHARD_IDS
from runtime.inspection.asking import UNREACHABLE, Process
from runtime.streams.stream_ids import parse_shard_id, shard_id

UP, DOWN = Process("storagenode", "a"), Process("storagenode", "b", error=UNREACHABLE)
ROUTER, ADMIN = (Process(role, role, features=TIMED_SHARD_IDS) for role in ("router", "admin"))
UPGRADED = [UP, UP, DOWN, ROUTER, ADMIN]


@pytest.mark.parametrize(
    "doubtful",
    [
        [*UPGRADED, replace(ROUTER, features=INSPECTIONS)],
        [*UPGRADED, replace(ADMIN, features=INSPECTIONS)],
        [UP, UP, UP, ADMIN],
        [*UPGRADED, DOWN],
    ],
)
def test_ids_change_only_after_several_runs_without_an_older_process(doubtful):
    settings, found = {NEXT_TABLE_ID: None}, SimpleNamespace()

    async def write(writes):
        settings.update((each.row.name, each.row) for each in writes)

    catalog = SimpleNamespace(view=SimpleNamespace(settings=settings), write=write)
    reconciler = ShardIdReconciler(catalog, lambda: 100.0, lambda: nullcontext(found))
    for processes in [UPGRADED] * (RUNS_IN_A_ROW - 1) + [doubtful] + [UPGRADED] * RUNS_IN_A_ROW:
        assert reconciler.has_work
        found.processes = processes
        asyncio.run(reconciler.reconcile())
    assert not reconciler.has_work
    from_ms = 100_000 + LEAD_MS
    for group in (7, (1 << 64) - 1):
        older, newer = (shard_id(group, 9, at, settings) for at in (from_ms - 1, from_ms))
        assert older == shard_id(group, 9, from_ms, {}) < newer
        assert parse_shard_id(older) == (group, 9, None)
        assert parse_shard_id(newer) == (group, 9, from_ms)

"""When an upgraded cluster begins to give shards ids with a time."""

from admin.control.tables.migrations import MigrationReconciler
from catalog.migrations.m5_shard_ids import LEAD_MS
from catalog.rows import NEXT_TABLE_ID, TIMED_SHARD_IDS, SettingRow
from runtime.streams.stream_ids import parse_shard_id, shard_id
from tests.unit.admin.harness import run


def test_only_shards_from_after_the_migration_get_ids_with_a_time():
    async def scenario(control):
        migrations = MigrationReconciler(control.catalog, None, None, lambda: 100.0)
        assert not migrations.has_work, "the first table brings the setting"
        control.ask(SettingRow(NEXT_TABLE_ID, {"next": 20}))
        await control.until(lambda view: NEXT_TABLE_ID in view.settings)
        assert migrations.has_work
        await migrations.reconcile()
        await control.until(lambda view: TIMED_SHARD_IDS in view.settings)
        assert not migrations.has_work
        from_ms, settings = 100_000 + LEAD_MS, control.catalog.view.settings
        for group in (7, (1 << 64) - 1):
            older, newer = (shard_id(group, 9, at, settings) for at in (from_ms - 1, from_ms))
            assert older == shard_id(group, 9, from_ms, {}) < newer
            assert parse_shard_id(older) == (group, 9, None)
            assert parse_shard_id(newer) == (group, 9, from_ms)

    run(scenario)

"""`quorate local` brings a stretch cluster with three regions, and with no fewer."""

import asyncio

import pytest

from admin.control.regions.known import RegionReconciler
from catalog.rows import REGIONS_AT_START
from catalog.strong_tables.regions import is_one_process
from quorate._local.flags import parse_flags
from tests.local.database import on_loop, started
from tests.support.strong_tables import HERE, REGIONS, THERE

FOURTH = "eu-west-1"


def stretch_seen_from(db, region):
    connection = db._instance.regions[region].admin.stretch
    return connection and connection.regions


@on_loop
async def test_two_regions_get_none():
    async with started(f"--regions={HERE},{THERE}") as db:
        assert (db.stretch, stretch_seen_from(db, HERE)) == (None, None)


@on_loop
async def test_it_keeps_its_first_three_regions_through_restarts_and_resets(tmp_path):
    ids = []
    for names in ((*REGIONS, FOURTH), (FOURTH, *reversed(REGIONS))):
        async with started(f"--data-dir={tmp_path}", f"--regions={','.join(names)}") as db:
            assert [stretch_seen_from(db, name) for name in REGIONS] == [REGIONS] * 3
            assert stretch_seen_from(db, FOURTH) is None
            ids.append(db.stretch.store_prefix())
            if len(ids) == 2:
                await db.advance(3600)
                await db.reset()
                assert stretch_seen_from(db, HERE) == REGIONS
                assert is_one_process(db.stretch.admin.catalog.view.settings)
                assert ids[0] == ids[1] != db.stretch.store_prefix()


def test_a_damaged_list_of_regions_is_named(tmp_path, capsys):
    (tmp_path / "local.stretch").mkdir()
    (tmp_path / "local.stretch/stretch-regions.json").write_text('["us-east-1"]')
    with pytest.raises(SystemExit):
        parse_flags([f"--data-dir={tmp_path}"])
    assert "stretch-regions.json is damaged" in capsys.readouterr().err


@on_loop
async def test_regions_start_though_their_admins_store_the_regions_at_the_same_time(monkeypatch):
    reconcile = RegionReconciler.reconcile
    monkeypatch.setattr(
        RegionReconciler, "reconcile", lambda it: asyncio.gather(reconcile(it), reconcile(it))
    )
    async with started(f"--regions={HERE},{THERE}") as db:
        catalog = db._instance.regions[HERE].admin.catalog
        await catalog.catch_up()
        assert THERE in catalog.view.settings[REGIONS_AT_START].values

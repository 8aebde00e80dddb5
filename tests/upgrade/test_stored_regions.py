"""Today's code finishes what two regions of an earlier release have left half done (`stored_regions.py`)."""

import shutil

import pytest
from botocore.exceptions import ClientError

from tests.cluster.harness import ROOT
from tests.damage.old_data import MASTER_KEY
from tests.upgrade.regions import (
    A,
    B,
    Region,
    await_deletion,
    await_items,
    await_replicas,
    await_up_to_date,
    linked,
    live,
    until,
)
from tests.upgrade.samples import commits_of, unpack
from tests.upgrade.stored_regions import BEFORE_THE_CUT, EARLIER, FEW, IN_A, THREE_NODES

pytestmark = pytest.mark.timeout(600)

LAST_OF_0_X = "732bc981"
STAY_GLOBAL = ("backlog", "filling", "asked", "large")


@pytest.fixture
def regions(tmp_path, monkeypatch):
    monkeypatch.setenv("QUORATE_MASTER_KEY", MASTER_KEY)
    return Region(tmp_path, A, ROOT, *THREE_NODES), Region(tmp_path, B, ROOT)


@pytest.mark.parametrize("commit", commits_of("regions"))
def test_both_regions_end_with_what_the_clients_wrote(tmp_path, regions, commit):
    expected = unpack("regions", commit, tmp_path)
    staged = [each.stat().st_size for each in tmp_path.glob("*/*/snapshots/*.snapshot")]
    assert commit != LAST_OF_0_X or max(staged) > 1_000_000
    with linked(*regions) as (a, b):
        for table, items in expected.items():
            for region in regions:
                if region.region not in items:
                    await_deletion(table, region)
                elif table not in STAY_GLOBAL:
                    await_replicas(table, region)
        for table in STAY_GLOBAL:
            await_replicas(table, a, b)
            await_up_to_date(table, a, b)
        a.wait_for_replicas()
        # Nothing is awaited here: a replica that is up to date, or has outlived its peer, lacks nothing.
        for table, items in expected.items():
            assert {r.region: r.items(table) for r in regions if r.shown(table)} == items, table

        changes = {"later": 1, "item 5": None}
        for writer, table in ((a, "backlog"), (b, "filling")):
            writer.write(table, changes)
            await_items(table, live(expected[table][A] | changes), a, b)


def test_a_restored_copy_from_0_x_brings_no_item_back(tmp_path, regions):
    """Releases 0.x forgot deletions without a horizon, so nothing proves which of its items are deleted."""
    unpack("regions", LAST_OF_0_X, tmp_path)
    shutil.rmtree(tmp_path / B)
    (tmp_path / EARLIER).rename(tmp_path / B)
    kept = live(FEW | BEFORE_THE_CUT | IN_A)
    with linked(*regions) as (a, b):
        until(lambda: a.states("backlog").get(B) == "stale", "the copy is refused")
        with pytest.raises(ClientError):
            b.items("backlog")
        assert a.items("backlog") == kept
        a.update("backlog", "Delete", b)
        await_deletion("backlog", b)
        await_replicas("backlog", a)
        a.update("backlog", "Create", b)
        await_replicas("backlog", a, b)
        await_up_to_date("backlog", a, b)
        assert a.items("backlog") == b.items("backlog") == kept

"""New tables get a secret only when no process of the previous release is left."""

import asyncio
from contextlib import nullcontext
from dataclasses import replace
from types import SimpleNamespace

import pytest

from admin.control.jobs import NotYet
from admin.control.tables.partitions import PartitionLifecycle
from admin.control.tables.upgrades import RUNS_IN_A_ROW, UpgradeReconciler, are_upgraded
from catalog.rows import DRAINED_NODES, UPGRADING, NodeRow, SettingRow, setting_key
from catalog.stored_rows import row_key
from proto.wire.features import KEYED_DIGESTS, TIMED_SHARD_IDS
from runtime.cluster.catalog_view import CatalogView
from runtime.cluster.new_tables import new_secret, why_no_secrets, with_secret
from runtime.inspection.asking import Process
from storagenode.joining.registration import register
from tests.unit.admin.harness import CREATE, TABLE, run
from tests.unit.catalog_fakes import FakeCluster

NODE = NodeRow("x.1", "x", "az1", "h:1")
OLD_NODE = replace(NODE, knows_digests=False)
UP, DOWN = Process("storagenode", "a"), Process("storagenode", "b", error="it cannot be reached")
NEW, OLD = (Process("router", "r", features=bits) for bits in (KEYED_DIGESTS, TIMED_SHARD_IDS))


def view_of(*rows):
    view = CatalogView()
    for row in rows:
        view.apply(row_key(row), row)
    return view


@pytest.mark.parametrize(
    ("rows", "reason"),
    [
        ([NODE], ""),
        ([OLD_NODE], "storage node x must be upgraded first"),
        ([OLD_NODE, replace(NODE, node_id="x.2", started_ms=1)], ""),
        ([OLD_NODE, SettingRow(DRAINED_NODES, {"x": "left x.1"})], ""),
        ([NODE, SettingRow(UPGRADING, {})], "all routers and admins must be upgraded first"),
    ],
)
def test_a_table_gets_a_secret_unless_there_is_a_reason(rows, reason):
    view = view_of(*rows)
    assert why_no_secrets(view) == reason
    assert new_secret(view, b"r".__mul__, is_in_memory=False) == (b"" if reason else b"r" * 32)


def test_in_memory_the_secret_is_always_the_same():
    assert new_secret(view_of(), b"r".__mul__, is_in_memory=True) == bytes(32)


@pytest.mark.parametrize("before", [[], [NODE], [OLD_NODE], [OLD_NODE, SettingRow(UPGRADING, {})]])
def test_a_node_that_comes_from_the_previous_release_begins_an_upgrade(before):
    cluster = FakeCluster(before)
    asyncio.run(register(cluster, NODE))
    assert cluster.row(row_key(NODE)).knows_digests
    assert (cluster.row(setting_key(UPGRADING)) is not None) == (OLD_NODE in before)


@pytest.mark.parametrize(
    ("found", "expected"),
    [
        ([UP, UP, DOWN, NEW], True),
        ([UP, DOWN, NEW], False),
        ([UP, NEW, OLD], False),
        ([UP, NEW, replace(OLD, role="admin")], False),
    ],
)
def test_what_an_inspection_must_show(found, expected):
    assert are_upgraded(found) is expected


def test_the_upgrade_ends_after_several_looks_in_a_row_without_an_older_process():
    async def scenario(control):
        found = SimpleNamespace(processes=[UP, NEW])
        upgrade = UpgradeReconciler(control.catalog, lambda: nullcontext(found))

        async def is_over_after(runs, router):
            found.processes = [UP, router]
            for _ in range(runs):
                await upgrade.reconcile()
            return await control.catalog.fetch(SettingRow, UPGRADING) is None

        assert not upgrade.has_work
        control.ask(SettingRow(UPGRADING, {}), OLD_NODE)
        await control.until(lambda view: UPGRADING in view.settings and "x.1" in view.nodes)
        assert upgrade.has_work
        assert not await is_over_after(RUNS_IN_A_ROW, NEW)
        control.ask(replace(NODE, version=2))
        await control.until(lambda view: view.nodes["x.1"].knows_digests)
        assert not await is_over_after(RUNS_IN_A_ROW - 1, NEW)
        assert not await is_over_after(1, OLD)
        assert not await is_over_after(RUNS_IN_A_ROW - 1, NEW)
        assert await is_over_after(1, NEW)
        assert not upgrade.has_work

    run(scenario)


def test_a_table_with_a_secret_is_not_placed_while_a_node_is_old():
    async def scenario(control):
        control.ask(OLD_NODE)
        await control.until(lambda view: "x.1" in view.nodes)
        partitions = PartitionLifecycle(control.catalog, control.cluster, control.nodes)
        with pytest.raises(NotYet, match="storage node x must be upgraded first"):
            await partitions.place_next(CREATE, with_secret(TABLE, b"s" * 32), {0: 1}, "open")

    run(scenario)

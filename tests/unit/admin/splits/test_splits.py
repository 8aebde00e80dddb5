"""Passes that look for partitions to split, over a catalog and storage nodes in memory."""

from dataclasses import replace

from prometheus_client import CollectorRegistry

from admin.control.splits.choice import HOT_POLLS, SplitLimits
from admin.control.splits.splitter import FEW_ITEMS, Splits
from catalog.rows import REFUSED_SPLITS
from datamodel.items.key_encoding import partition_bounds
from tests.unit.admin.harness import TABLE, index, run

SMALL = replace(TABLE, tags=())
LIMITS = SplitLimits(size_bytes=1_000_000, read_units=300, write_units=100)


def reconciler(control, registry=None):
    return Splits(
        control.catalog,
        control.nodes,
        lambda: 0.0,
        lambda: control.seconds,
        LIMITS,
        registry or CollectorRegistry(),
    )


def load(control, group, **figures):
    """Every replica reports this."""
    for open_ in control.nodes.replicas.values():
        for name, value in figures.items():
            setattr(open_[group], name, value)


async def settled(control):
    await control.until(lambda view: not view.jobs)
    control.check_consistent()
    return control.catalog.view.partitions(256).rows


def test_a_large_partition_is_split_in_one_pass_and_a_hot_one_in_three():
    async def scenario(control):
        await control.created(SMALL)
        splits = reconciler(control)
        await splits.reconcile()
        (row,) = await settled(control)
        load(control, row.group, size_bytes=LIMITS.size_bytes, item_count=FEW_ITEMS)
        await splits.reconcile()
        (job,) = control.catalog.view.jobs.values()
        assert job.args["reason"] == "size"
        assert "at" not in job.args, "its leader looks for the median of bytes"
        lower, upper = await settled(control)
        load(control, lower.group, size_bytes=0)
        # (The fake gives the child the parent's figures: a third of the reads on each replica.)
        load(control, upper.group, size_bytes=0, read_units_s=101.0)
        for _ in range(HOT_POLLS - 1):
            await splits.reconcile()
            assert not control.catalog.view.jobs
        await splits.reconcile()
        (job,) = control.catalog.view.jobs.values()
        assert (job.args["reason"], job.args["by_load"]) == ("reads", 1)
        assert len(await settled(control)) == 3

    run(scenario)


def test_a_hot_key_is_reported_and_let_be_for_a_while():
    async def scenario(control):
        await control.created(SMALL)
        registry = CollectorRegistry()
        splits = reconciler(control, registry)
        (row,) = await settled(control)
        load(control, row.group, write_units_s=900.0)
        control.nodes.unsplittable[row.group] = "one key has 80 % of the load"
        for _ in range(HOT_POLLS):
            await splits.reconcile()
        await settled(control)
        assert REFUSED_SPLITS in control.catalog.view.settings
        for _ in range(2 * HOT_POLLS):
            await splits.reconcile()
            assert not control.catalog.view.jobs
        assert registry.get_sample_value("quorate_admin_partitions_not_split") == 1
        assert (
            registry.get_sample_value("quorate_admin_partition_splits_total", {"reason": "writes"})
            == 1
        )
        control.seconds += 601
        del control.nodes.unsplittable[row.group]
        await splits.reconcile()
        assert len(await settled(control)) == 2

    run(scenario)


def test_more_throughput_for_a_table_with_few_items_halves_its_hashes():
    async def scenario(control):
        await control.created(replace(SMALL, global_indexes=(index(1),), next_index_number=2))
        splits = reconciler(control)
        await splits.reconcile()
        assert not control.catalog.view.jobs
        table = control.table()
        control.ask(replace(table, warm_write_units=8_000, version=table.version + 1))
        await control.until(lambda view: view.tables["orders"].warm_write_units == 8_000)
        for _ in range(5):
            await splits.reconcile()
            await settled(control)
        rows = control.catalog.view.partitions(256).rows
        assert [row.start for row in rows] == partition_bounds(256, 8)[:-1]
        assert len(control.catalog.view.partitions(256, 1)) == 1, "it asked for nothing"
        await splits.reconcile()
        assert not control.catalog.view.jobs

    run(scenario)

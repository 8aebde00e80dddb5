"""Many tables created at the same time, where everything takes its time: none holds up the others."""

import asyncio
import random
from collections import Counter
from dataclasses import replace

import pytest

from admin.control.splits.split_jobs import leave_split
from admin.control.tables.group_numbers import write_with_groups
from catalog.rows import NEXT_GROUP_ID, NodeRow, SettingRow, setting_key
from proto.wire.messages import Write
from runtime.cluster.catalog import WriteConflict, insert, unchanged
from tests.unit.admin.harness import CREATE, TABLE, run

TABLES = [
    replace(TABLE, name=f"t{n}", table_id=256 + n, tags=(("quorate:partitions", "2"),))
    for n in range(8)
]
JOBS = [
    replace(CREATE, job_id=f"create-table-{t.table_id}", table_name=t.name, table_id=t.table_id)
    for t in TABLES
]
SIX = [
    NodeRow(f"n{i}.disk", f"n{i}", f"az{i % 3}", f"h:{i}", f"g:{i}", started_ms=1) for i in range(6)
]


def slow_down(control, seed=1):
    """Nodes answer late, each time as late as chance has it."""
    chance, status = random.Random(seed), control.nodes.status

    async def answer_late(*args):
        await asyncio.sleep(chance.uniform(0.001, 0.03))
        return await status(*args)

    control.nodes.status = answer_late


def all_active(view):
    return not view.jobs and all(view.tables[t.name].status == "ACTIVE" for t in TABLES)


def retries(control):
    return control.metrics.get_sample_value(
        "quorate_admin_job_retries_total", {"kind": "create_table"}
    )


def test_no_job_begins_anew_because_of_another():
    async def scenario(control):
        slow_down(control)
        control.ask(*TABLES, *JOBS)
        await control.until(all_active)
        assert not retries(control)
        groups = sorted(row.group for row in control.catalog.view.groups())
        assert groups == list(range(1, 17))
        assert control.cluster.row(setting_key(NEXT_GROUP_ID)).values == {"value": 17}

    run(scenario)


def test_each_sees_what_the_others_have_placed():
    async def scenario(control):
        slow_down(control)
        control.ask(*TABLES, *JOBS)
        await control.until(all_active)
        held = Counter(r.node_id for row in control.catalog.view.groups() for r in row.replicas)
        assert held == {node.node_id: 8 for node in SIX}

    run(scenario, SIX)


@pytest.mark.parametrize("seed", range(5))
def test_two_admins_that_act_at_once_place_each_partition_once(seed):
    """As when one was held up for longer than its lease."""

    async def scenario(control):
        slow_down(control, seed)
        other = control.new_runner()
        other.act(True)
        control.ask(*TABLES, *JOBS)
        await control.until(all_active)
        await other.stop()
        counts = Counter(row.table_id for row in control.catalog.view.groups())
        assert counts == {table.table_id: 2 for table in TABLES}
        opened = {group for groups in control.nodes.replicas.values() for group in groups}
        assert opened == {row.group for row in control.catalog.view.groups()}

    run(scenario)


def others_first(control, times):
    """Let somebody take a number of a group just before each of so many writes."""
    left = [times]

    def on_request(request):
        if isinstance(request, Write) and left[0]:
            left[0] -= 1
            row = control.cluster.row(setting_key(NEXT_GROUP_ID))
            following = SettingRow(
                NEXT_GROUP_ID, {"value": row.values["value"] + 1}, row.version + 1
            )
            control.cluster.put(following)

    control.cluster.on_request = on_request


def test_a_split_takes_the_next_number_when_another_was_first():
    async def scenario(control):
        await control.created()
        others_first(control, 3)
        row = control.catalog.view.partitions(256).rows[0]
        assert await leave_split(control.catalog, row, 7, reason="size") == 10

    run(scenario)


def test_what_else_does_not_hold_is_not_tried_again():
    async def scenario(control):
        await control.created()
        control.cluster.requests.clear()
        gone = replace(control.table(), version=1)
        with pytest.raises(WriteConflict) as conflict:
            await write_with_groups(
                control.catalog, 1, lambda first: [insert(JOBS[0]), unchanged(gone)]
            )
        assert conflict.value.failed == (1,)
        assert sum(isinstance(each, Write) for each in control.cluster.requests) == 1

    run(scenario)

"""Jobs on tables and the repair pass, against a catalog and storage nodes in memory."""

import asyncio
from collections import Counter
from dataclasses import replace

import pytest

from admin.control.moves.repair import REPLACEMENTS_MAX, compare
from admin.control.tables.endings import LAST_VERSION
from admin.control.tables.partitions import PartitionLifecycle
from catalog.rows import (
    NEXT_GROUP_ID,
    NodeRow,
    PartitionRow,
    ReplicaRow,
    SettingRow,
    job_key,
    setting_key,
    table_key,
)
from datamodel.items.key_encoding import table_range
from proto.control_pb2 import OpenTransaction
from proto.wire.feed_messages import HIDDEN, TableRules
from runtime.cluster.catalog import WriteConflict
from tests.unit.admin.fakes import NODES
from tests.unit.admin.harness import CREATE, DELETE, TABLE, is_active, run


def test_a_table_is_created_with_replicas_in_each_zone_and_leaders_on_all_nodes():
    async def scenario(control):
        await control.created()
        rows = control.catalog.view.partitions(256)
        assert len(rows) == 6
        assert rows.is_whole(*table_range(256))
        assert sorted(row.group for row in rows) == [1, 2, 3, 4, 5, 6]
        for row in rows:
            assert {replica.node_id for replica in row.replicas} == {n.node_id for n in NODES}
            assert sorted(replica.replica_id for replica in row.replicas) == [1, 2, 3]
            for replica in row.replicas:
                assert (
                    control.nodes.replicas[replica.node_id][row.group].replica_id
                    == replica.replica_id
                )
        leaders = Counter(node for _, node in control.nodes.campaigns)
        assert leaders == {node.node_id: 2 for node in NODES}
        assert control.cluster.row(setting_key(NEXT_GROUP_ID)) == SettingRow(
            NEXT_GROUP_ID, {"value": 7}
        )
        await asyncio.sleep(0.01)
        assert not control.runner.running

    run(scenario)


def test_the_one_that_stands_for_election_opens_last():
    async def scenario(control):
        await control.created()
        opens = [(group, node) for what, node, group in control.nodes.calls if what == "open"]
        for group, first in control.nodes.campaigns:
            assert [node for g, node in opens if g == group][-1] == first

    run(scenario)


def test_group_numbers_go_on_where_they_were():
    async def scenario(control):
        control.cluster.put(SettingRow(NEXT_GROUP_ID, {"value": 40}, 9))
        await control.created()
        assert min(row.group for row in control.catalog.view.partitions(256)) == 40
        assert control.cluster.row(setting_key(NEXT_GROUP_ID)).values == {"value": 46}

    run(scenario)


def test_a_node_that_is_down_does_not_hold_up_a_table_and_is_repaired_later():
    async def scenario(control):
        control.nodes.down = {"n2.disk"}
        await control.created()
        assert "n2.disk" not in {node for _, node in control.nodes.campaigns}
        await control.repair.reconcile()
        assert "n2.disk" not in control.nodes.replicas
        control.nodes.down = set()
        await control.repair.reconcile()
        assert sorted(control.nodes.replicas["n2.disk"]) == [1, 2, 3, 4, 5, 6]
        ids = {
            row.group: replica.replica_id
            for row in control.catalog.view.partitions(256)
            for replica in row.replicas
            if replica.node_id == "n2.disk"
        }
        opened = control.nodes.replicas["n2.disk"]
        assert {group: status.replica_id for group, status in opened.items()} == ids

    run(scenario)


def test_without_a_majority_a_table_waits():
    async def scenario(control):
        control.nodes.down = {"n1.disk", "n2.disk"}
        control.ask(TABLE, CREATE)
        await control.until(lambda view: len(view.partitions(256)) == 6)
        await asyncio.sleep(0.3)
        assert control.catalog.view.tables["orders"].status == "CREATING"
        control.nodes.down = set()
        await control.until(is_active)

    run(scenario)


def test_a_partition_whose_disks_are_gone_before_it_was_opened_is_placed_anew():
    async def scenario(control):
        control.nodes.down = {"n1.disk", "n2.disk"}
        control.ask(TABLE, CREATE)
        await control.until(lambda view: len(view.partitions(256)) == 6)
        for name, az in (("n1", "az1"), ("n2", "az2")):
            control.cluster.put(NodeRow(f"{name}.new", name, az, "h:9", "g:9", started_ms=9))
        await control.until(is_active)
        rows = control.catalog.view.partitions(256)
        assert rows.is_whole(*table_range(256))
        assert sorted(row.group for row in rows) == [7, 8, 9, 10, 11, 12]
        for row in rows:
            assert {r.node_id for r in row.replicas} == {"n1.new", "n2.new", "n3.disk"}
        assert control.cluster.row(setting_key(NEXT_GROUP_ID)).values == {"value": 13}
        await control.repair.reconcile()
        assert sorted(control.nodes.replicas["n3.disk"]) == [7, 8, 9, 10, 11, 12]

    run(scenario)


def test_what_another_admin_has_opened_is_not_placed_anew():
    async def scenario(control):
        await control.created()
        rows = control.catalog.view.partitions(256)
        for name in ("n1", "n2"):
            control.cluster.put(NodeRow(f"{name}.new", name, "az", "h:9", "g:9", started_ms=9))
        await control.until(lambda view: "n2.new" in view.nodes)
        partitions = PartitionLifecycle(control.catalog, control.cluster, control.nodes)
        with pytest.raises(WriteConflict):
            await partitions.open(replace(CREATE, step="open", version=2), list(rows))
        assert control.catalog.view.partitions(256).rows == rows.rows

    run(scenario)


def test_a_node_that_has_not_registered_counts():
    async def scenario(control):
        await control.created()
        for row in control.catalog.view.partitions(256):
            assert {replica.node_id for replica in row.replicas} == {n.node_id for n in NODES}
        assert "n3.disk" not in control.nodes.replicas
        control.cluster.put(NODES[2])
        await control.until(lambda view: "n3.disk" in view.nodes)
        await control.repair.reconcile()
        assert len(control.nodes.replicas["n3.disk"]) == 6

    run(scenario, NODES[:2])


@pytest.mark.parametrize("lost", range(1, 3))
def test_a_step_whose_outcome_was_lost_is_not_done_twice(lost):
    async def scenario(control):
        writes = []

        def lose(request):
            if type(request).__name__ == "Write":
                writes.append(request)
                if len(writes) == lost:
                    control.cluster.lose_answers = 1

        control.cluster.on_request = lose
        await control.created()
        assert len(control.catalog.view.partitions(256)) == 6
        assert control.cluster.row(setting_key(NEXT_GROUP_ID)).values == {"value": 7}

    run(scenario)


def test_another_admin_goes_on_where_the_first_stopped():
    async def scenario(control):
        control.nodes.down = {"n1.disk", "n2.disk"}
        control.ask(TABLE, CREATE)
        await control.until(lambda view: len(view.partitions(256)) == 6)
        await control.runner.stop()
        control.nodes.down = set()
        await asyncio.sleep(0.05)
        assert control.cluster.row(job_key(CREATE.job_id)).step == "open"
        control.runner = control.new_runner()
        control.runner.act(True)
        await control.until(is_active)
        assert len(control.catalog.view.partitions(256)) == 6

    run(scenario)


def test_a_job_whose_table_is_gone_ends():
    async def scenario(control):
        control.ask(CREATE)
        await control.until(lambda view: not view.jobs)
        assert not control.nodes.replicas

    run(scenario)


def test_a_table_is_deleted_with_all_it_had():
    async def scenario(control):
        await control.created()
        table = control.cluster.row(table_key("orders"))
        control.ask(table.with_status("DELETING"), DELETE)
        await control.until(lambda view: "orders" not in view.tables and not view.jobs)
        assert not control.catalog.view.partitions(256)
        assert not any(control.nodes.replicas.values())

    run(scenario)


@pytest.mark.parametrize(
    "version", [1, LAST_VERSION + 1], ids=["plain", "after an undone deletion"]
)
def test_a_decision_keeps_its_partition_behind_a_fence_and_an_intent_does_not(version):
    async def scenario(control):
        await control.created()
        control.nodes.rules[1] = TableRules(version, ["pk"])
        control.nodes.transactions = {
            1: [OpenTransaction(is_decision=True)],
            2: [OpenTransaction()],
        }
        table = control.cluster.row(table_key("orders"))
        control.ask(table.with_status("DELETING"), DELETE)
        await control.until(lambda view: "orders" not in view.tables)
        assert [row.group for row in control.catalog.view.partitions(256)] == [1]
        assert [list(each) for each in control.nodes.replicas.values()] == [[1]] * 3
        assert control.nodes.rules[1].fence == HIDDEN
        control.nodes.transactions.clear()
        await control.until(lambda view: not view.jobs)
        assert not any(control.nodes.replicas.values())

    run(scenario)


def test_what_a_node_missed_of_a_deletion_is_closed_by_repair():
    async def scenario(control):
        await control.created()
        control.nodes.down = {"n3.disk"}
        table = control.cluster.row(table_key("orders"))
        control.ask(table.with_status("DELETING"), DELETE)
        await control.until(lambda view: "orders" not in view.tables)
        control.nodes.down = set()
        await control.until(lambda view: not view.jobs)
        assert len(control.nodes.replicas["n3.disk"]) == 4, "the two that it led have waited for it"
        await control.repair.reconcile()
        assert not control.nodes.replicas["n3.disk"]

    run(scenario)


def test_many_partitions_are_deleted_in_several_writes():
    async def scenario(control):
        many = replace(TABLE, tags=(("quorate:partitions", "200"),))
        control.ask(many, CREATE)
        await control.until(is_active)
        assert len(control.catalog.view.partitions(256)) == 200
        table = control.cluster.row(table_key("orders"))
        control.ask(table.with_status("DELETING"), DELETE)
        await control.until(lambda view: "orders" not in view.tables and not view.jobs)
        assert not control.catalog.view.partitions(256)

    run(scenario)


def test_replicas_on_a_lost_disk_are_reported_and_replaced_a_few_at_a_time():
    async def scenario(control):
        await control.created()
        control.cluster.put(NodeRow("n2.new", "n2", "az2", "h:2", "g:2", started_ms=2))
        await control.until(lambda view: "n2.new" in view.nodes)
        view = control.catalog.view
        reports = {node.node_id: await control.nodes.status(node) for node in view.current_nodes()}
        findings = compare(view, reports)
        assert sorted((r.group, r.node_id) for r in findings.lost) == [
            (group, "n2.disk") for group in range(1, 7)
        ]
        assert not findings.missing
        assert not findings.leftover
        control.runner.act(False)
        await control.repair.reconcile()
        assert control.registry.get_sample_value("quorate_admin_replicas_lost") == 6
        jobs = [job for job in view.jobs.values() if job.kind == "replace_replica"]
        assert 0 < len(jobs) <= REPLACEMENTS_MAX
        assert {job.args["target"] for job in jobs} == {"n2.new"}
        assert len({job.args["new"] for job in jobs}) == len(jobs), "ids are never used twice"

    run(scenario)


def test_repair_asks_the_catalog_itself_before_it_closes_anything():
    async def scenario(control):
        row = PartitionRow(9, 256, b"a", b"b", 1, (ReplicaRow(1, "n1.disk"),))
        await control.nodes.open_replica(NODES[0], row, [], 1, campaign=False)
        control.catalog._follower.cancel()
        control.cluster.put(row)
        assert control.catalog.view.group(9) is None, "the copy lags"
        await control.repair.reconcile()
        assert 9 in control.nodes.replicas["n1.disk"]

    run(scenario)

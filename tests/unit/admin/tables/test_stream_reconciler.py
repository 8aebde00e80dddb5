"""Streams that outlive their table, and what becomes of them and of its partitions."""

import asyncio
from dataclasses import replace

import pytest

from admin.control.moves.repair import compare
from admin.control.tables.partition_owners import PartitionOwners
from admin.control.tables.stream_reconciler import StreamReconciler
from catalog.rows import NodeRow
from catalog.tables.table_descriptions import StreamSetting, TimeToLive
from proto.wire.messages import Write
from runtime.cluster.catalog import WriteConflict
from tests.unit.admin.harness import CREATE, LABEL, RETENTION_S, TABLE, index, is_settled, run

STREAMED = replace(
    TABLE,
    tags=(("quorate:partitions", "2"),),
    global_indexes=(index(1),),
    next_index_number=2,
    stream=StreamSetting(LABEL, "NEW_IMAGE"),
    last_stream_label=LABEL,
)
LATER = "2026-01-02T00:00:00.000"


def is_deleted(view):
    return not view.jobs and not view.tables


async def deleted(control):
    """A table with a stream and an index is made and deleted."""
    await control.created(STREAMED)
    control.delete_table()
    await control.until(is_deleted)


def test_a_deleted_tables_partitions_stay_while_its_stream_can_be_read():
    async def scenario(control):
        await control.created(STREAMED)
        live = TimeToLive("until", is_enabled=True, is_changing=True, changed_ms=2)
        control.change(time_to_live=live)
        await control.until(is_settled)
        control.delete_table()
        await control.until(is_deleted)
        row = control.stream()
        assert (row.status, row.disabled_ms) == ("DISABLED", int(control.seconds * 1000))
        rows = list(control.catalog.view.groups())
        assert [row.index for row in rows] == [0, 0]
        control.check_consistent()
        for row in rows:
            rules = control.nodes.rules[row.group]
            assert (rules.stream, rules.expiry_attribute) == (None, None)
            assert rules.global_indexes == [], "its groups are closed: nobody must wait for them"

    run(scenario)


def test_a_table_waits_with_going_until_every_shard_is_closed():
    async def scenario(control):
        await control.created(STREAMED)
        group, leader = control.nodes.campaigns[0]
        control.nodes.replicas[leader][group].role = "follower"
        control.delete_table()
        await asyncio.sleep(0.15)
        assert control.table().status == "DELETING"
        assert control.stream().status == "DISABLING"
        control.nodes.replicas[leader][group].role = "leader"
        await control.until(is_deleted)
        assert control.stream().status == "DISABLED"

    run(scenario)


def test_after_the_retention_everything_goes():
    async def scenario(control):
        await deleted(control)
        control.seconds += RETENTION_S - 1
        await control.reconciler.reconcile()
        assert control.stream() is not None
        control.seconds += 2
        await control.reconciler.reconcile()
        assert control.stream() is None
        await control.until(lambda view: not view.jobs)
        assert not list(control.catalog.view.groups())
        assert not any(control.nodes.replicas.values())

    run(scenario)


def test_a_table_without_partitions_of_indexes_or_streams_leaves_nothing_to_the_reconciler():
    async def scenario(control):
        await control.created(replace(STREAMED, stream=None, last_stream_label=None))
        control.delete_table()
        await control.until(is_deleted)
        assert not any(control.nodes.replicas.values())
        control.seconds += RETENTION_S * 2
        await control.reconciler.reconcile()
        assert not control.catalog.view.jobs

    run(scenario)


def test_a_disabled_stream_of_a_table_that_stays_goes_alone():
    async def scenario(control):
        await control.created(STREAMED)
        control.disable_stream()
        await control.until(is_settled)
        control.seconds += RETENTION_S + 1
        await control.reconciler.reconcile()
        assert control.stream() is None
        assert not control.catalog.view.jobs
        control.check_consistent()

    run(scenario)


def test_of_two_streams_the_last_one_takes_the_partitions_along():
    async def scenario(control):
        await control.created(STREAMED)
        control.disable_stream()
        await control.until(is_settled)
        control.seconds += 1000
        control.enable_stream(LATER)
        await control.until(is_settled)
        control.delete_table()
        await control.until(is_deleted)
        control.seconds += RETENTION_S - 500
        await control.reconciler.reconcile()
        assert control.stream() is None
        assert control.stream(LATER) is not None
        assert len(list(control.catalog.view.groups())) == 2
        control.seconds += RETENTION_S
        await control.reconciler.reconcile()
        await control.until(lambda view: not view.jobs)
        assert not list(control.catalog.view.groups())

    run(scenario)


def test_a_table_of_the_same_name_is_another_one():
    async def scenario(control):
        await deleted(control)
        another = replace(TABLE, table_id=300, tags=())
        job = replace(CREATE, job_id="create-table-300", table_id=300)
        control.ask(another, job)
        await control.until(is_settled)
        control.seconds += RETENTION_S + 1
        await control.reconciler.reconcile()
        await control.until(lambda view: not view.jobs)
        assert {row.table_id for row in control.catalog.view.groups()} == {300}
        assert control.table().status == "ACTIVE"

    run(scenario)


def test_a_table_whose_row_cannot_be_seen_loses_nothing():
    async def scenario(control):
        await control.created(STREAMED)
        control.disable_stream()
        await control.until(is_settled)
        # As if this process did not know of the table: a lagging copy, or a row that it cannot read.
        view = control.catalog.view
        del view.tables["orders"], view.tables_by_id[256]
        control.seconds += RETENTION_S + 1
        await control.reconciler.reconcile()
        assert control.stream() is None
        assert not any(job.kind == "delete_table" for job in view.jobs.values())
        assert len(control.nodes.rules) == 2

    run(scenario)


@pytest.mark.parametrize("is_written", [False, True], ids=["unwritten", "written"])
def test_a_stream_that_goes_while_its_table_is_deleted_leaves_nothing_behind(is_written):
    """The stream expires at each question of the job that deletes the table."""
    points = []

    async def scenario(control):
        await control.created(STREAMED)
        control.disable_stream()
        await control.until(is_settled)
        control.seconds += RETENTION_S + 1
        asked, rounds = [], []

        def count(*_):
            asked.append(1)
            if len(asked) == len(points) + 1:
                loop = asyncio.get_running_loop()
                rounds.append(loop.create_task(control.reconciler.reconcile()))

        control.nodes.on_call = count
        control.cluster.on_request = lambda request: isinstance(request, Write) and count()
        control.delete_table()
        await control.until(is_deleted)
        points.append(len(asked))
        await asyncio.gather(*rounds)
        await control.reconciler.reconcile()
        await control.until(lambda view: not view.jobs)
        assert control.stream() is None
        assert not list(control.catalog.view.groups())
        assert not any(control.nodes.replicas.values())

    while not points or points[-1] >= len(points):
        run(scenario)
    assert len(points) > 5


def test_a_round_whose_outcome_is_unknown_or_that_cannot_be_is_made_again():
    async def scenario(control):
        await deleted(control)
        control.seconds += RETENTION_S + 1
        control.cluster.is_away = True
        await control.reconciler.reconcile()
        control.cluster.is_away = False
        assert control.stream() is not None
        control.cluster.lose_answers = 1
        await control.reconciler.reconcile()
        await control.reconciler.reconcile()
        await control.until(lambda view: not view.jobs)
        assert not list(control.catalog.view.groups())

    run(scenario)


class LateCatalog:
    """The catalog for somebody whose writes come late."""

    def __init__(self, control, before_writing):
        self._catalog = control.catalog
        self._before_writing = before_writing

    def __getattr__(self, name):
        return getattr(self._catalog, name)

    async def write(self, rows):
        await self._before_writing()
        await self._catalog.write(rows)


def test_two_reconcilers_that_take_another_stream_each_do_not_both_see_the_other_one_left():
    async def scenario(control):
        await control.created(STREAMED)
        control.disable_stream()
        await control.until(is_settled)
        control.enable_stream(LATER)
        await control.until(is_settled)
        control.delete_table()
        await control.until(is_deleted)
        control.seconds += RETENTION_S + 1

        async def other_one_first():
            await control.reconciler._let_go(control.stream(LATER), 1)

        late = StreamReconciler(LateCatalog(control, other_one_first), lambda: control.seconds)
        with pytest.raises(WriteConflict):
            await late._let_go(control.stream(), 1)
        assert control.stream() is not None
        await control.reconciler.reconcile()
        await control.until(lambda view: not view.jobs and not view.streams)
        assert not list(control.catalog.view.groups())
        assert not any(control.nodes.replicas.values())

    run(scenario)


def test_a_reconciler_that_saw_the_table_leaves_the_last_stream_once_it_is_gone():
    async def scenario(control):
        await control.created(STREAMED)
        control.disable_stream()
        await control.until(is_settled)
        control.seconds += RETENTION_S + 1

        async def table_first():
            control.delete_table()
            await control.until(is_deleted)

        late = StreamReconciler(LateCatalog(control, table_first), lambda: control.seconds)
        await late.reconcile()
        assert control.stream() is not None
        await control.reconciler.reconcile()
        await control.until(lambda view: not view.jobs and not view.streams)
        assert not list(control.catalog.view.groups())

    run(scenario)


def test_the_last_closing_is_taken_up_by_another_admin():
    points = []

    async def scenario(control):
        await deleted(control)
        control.seconds += RETENTION_S + 1
        await control.runner.stop()
        await control.reconciler.reconcile()
        control.die_at(len(points), is_written=False)
        control.runner = control.new_runner()
        control.runner.act(True)
        await control.until(is_deleted)
        points.append(control.points)
        assert not list(control.catalog.view.groups())
        await control.repair.reconcile()  # their rows have gone before them
        assert not any(control.nodes.replicas.values())

    while not points or points[-1] >= len(points):
        run(scenario)
    assert len(points) > 5


# --- repair ---


def test_partitions_that_stay_for_a_stream_are_repaired():
    async def scenario(control):
        await deleted(control)
        mine = control.nodes.replicas["n2.disk"]
        control.nodes.closed.clear()
        del mine[1]
        await control.repair.reconcile()
        control.check_consistent()
        control.cluster.put(NodeRow("n2.new", "n2", "az2", "h:2", "g:2", started_ms=2))
        await control.until(lambda view: "n2.new" in view.nodes)
        view = control.catalog.view
        reports = {node.node_id: await control.nodes.status(node) for node in view.current_nodes()}
        assert {lost.group for lost in compare(view, reports).lost} == {1, 2}

    run(scenario)


def test_partitions_of_indexes_are_repaired_while_their_tables_deletion_waits():
    async def scenario(control):
        await control.created(STREAMED)
        control.ask(control.table().with_status("DELETING"))
        await control.until(lambda view: view.tables["orders"].status == "DELETING")
        view = control.catalog.view
        assert PartitionOwners(view).is_in_service(view.partitions(256, 1).rows[0])

    run(scenario)


def test_partitions_of_indexes_are_repaired_unless_a_job_is_at_them():
    async def scenario(control):
        await control.created(STREAMED)
        view = control.catalog.view
        first = view.partitions(256, 1).rows[0]
        assert PartitionOwners(view).is_in_service(first)
        table = control.table()
        for changes, expected in (
            ({"status": "DELETING"}, False),
            ({"status": "CREATING"}, False),
            ({"status": "CREATING", "is_backfilling": True}, True),
            ({"status": "UPDATING"}, True),
        ):
            table = replace(
                table,
                version=table.version + 1,
                global_indexes=(replace(table.global_indexes[0], **changes),),
            )
            control.ask(table)
            await control.until(lambda view, table=table: view.tables["orders"] == table)
            assert PartitionOwners(view).is_in_service(first) == expected
            assert PartitionOwners(view).is_in_service(view.partitions(256).rows[0])
        del control.nodes.replicas["n3.disk"][first.group]
        await control.repair.reconcile()
        control.check_consistent()

    run(scenario)

"""Splitting partitions, against a catalog and storage nodes in memory: admins that die between any two steps, and
all that happens to a table meanwhile.
"""

import asyncio
from dataclasses import replace

import pytest

from admin.control.moves.mover import survey
from admin.control.moves.repair import compare
from admin.control.moves.replica_jobs import leave_job
from admin.control.nodes import NodeUnreachable, fetch_statuses
from admin.control.placing.lost_disks import LostReplica
from admin.control.placing.split_state import (
    REFUSALS_MAX,
    REFUSED_FOR_S,
    SplitRefusal,
    new_job,
    refusals,
    with_refusal,
)
from admin.control.splits.split_jobs import SPLITS_MAX, SPLITS_PER_NODE, leave_split
from catalog.job_kinds import Step
from catalog.rows import REFUSED_SPLITS, PartitionRow, job_key
from catalog.stored_rows import row_key
from catalog.tables.table_descriptions import StreamSetting
from proto import control_pb2
from proto.wire.messages import Write
from runtime.cluster.catalog import remove
from runtime.cluster.catalog_view import CatalogView
from tests.support.waiting import until
from tests.unit.admin.fakes import NODES, middle
from tests.unit.admin.harness import LABEL, TABLE, index, is_settled, run

SMALL = replace(TABLE, tags=(("quorate:partitions", "1"),))
INDEXED = replace(SMALL, global_indexes=(index(1),), next_index_number=2)


async def begin_split(control, number=0, place=0, **options):
    """Leave a job for one partition of the table, or of an index; the partition."""
    row = control.catalog.view.partitions(256, number).rows[place]
    assert await leave_split(control.catalog, row, 7, reason="size", **options)
    return row


async def split(control, number=0, place=0, **options):
    row = await begin_split(control, number, place, **options)
    await control.until(lambda view: not view.jobs)
    return row


def test_the_catalog_has_both_parts_and_the_next_number_is_another_one():
    async def scenario(control):
        await control.created(SMALL)
        before = await split(control)
        lower, upper = control.catalog.view.partitions(256)
        assert (lower.group, lower.start, lower.end) == (before.group, before.start, upper.start)
        assert (upper.end, upper.parents) == (before.end, (before.group,))
        assert upper.epoch == lower.epoch == before.epoch + 1
        assert upper.replicas == lower.replicas == before.replicas
        await split(control)
        await split(control, place=2, at=middle(middle(upper.start, upper.end), upper.end))
        groups = [row.group for row in control.catalog.view.partitions(256)]
        assert len(groups) == len(set(groups)) == 4
        assert control.catalog.view.partitions(256).rows[3].start > middle(upper.start, upper.end)
        control.check_consistent()
        assert not control.catalog.view.settings.get(REFUSED_SPLITS)

    run(scenario)


def test_a_split_that_waits_for_a_majority_does_not_keep_repair_from_making_one():
    async def scenario(control):
        await control.created(SMALL)
        (row,) = control.catalog.view.partitions(256)
        nodes = control.nodes
        lacking, *others = (replica.node_id for replica in row.replicas)
        del nodes.replicas[lacking][row.group]
        for node_id in others:
            nodes.replicas[node_id][row.group].role = "follower"
        await begin_split(control)
        await control.until(lambda view: [j.step for j in view.jobs.values()] == [Step.DIVIDE])
        found = compare(control.catalog.view, await fetch_statuses(nodes, NODES))
        assert [(m.partition.group, m.node.node_id) for m in found.missing] == [
            (row.group, lacking)
        ]

    run(scenario)


def test_a_leader_that_is_too_busy_to_tell_its_status_is_named_by_its_followers():
    async def scenario(control):
        await control.created(SMALL)
        (row,) = control.catalog.view.partitions(256)
        nodes = control.nodes
        nodes.late = {n for n, held in nodes.replicas.items() if held[row.group].role == "leader"}
        assert len(nodes.late) == 1
        await split(control)
        assert len(control.catalog.view.partitions(256).rows) == 2

    run(scenario)


@pytest.mark.parametrize("is_written", [False, True])
@pytest.mark.parametrize("point", range(6))
def test_an_admin_that_dies_anywhere_is_followed_by_one_that_goes_on(point, is_written):
    async def scenario(control):
        await control.created(SMALL)
        control.runner.act(False)
        await begin_split(control)
        control.die_at(point, is_written=is_written)
        control.nodes.on_call = fail_once(control)
        control.runner.act(True)
        await control.until(lambda view: not view.jobs)
        assert len(control.catalog.view.partitions(256)) == 2
        control.check_consistent()

    def fail_once(control):
        failed = []
        counted = control.nodes.on_call

        def on_call(what, group):
            counted(what, group)
            if what == "split" and not failed:
                failed.append(group)
                raise NodeUnreachable("no leader any more")

        return on_call

    run(scenario)


def test_two_admins_that_both_think_they_act_do_it_once(caplog):
    async def scenario(control):
        await control.created(SMALL)
        other = control.new_runner()
        other.act(True)
        for _ in range(3):
            await split(control)
            await asyncio.sleep(0.05)
        await other.stop()
        control.check_consistent()
        assert len(control.catalog.view.partitions(256)) == 4
        assert "job failed" not in caplog.text

    run(scenario)


def test_for_a_job_that_is_no_more_nothing_is_split():
    """The catalog would never hear of the new partition."""

    async def scenario(control):
        await control.created(SMALL)
        control.runner.act(False)
        await begin_split(control)
        (job,) = control.catalog.view.jobs.values()
        await control.catalog.write([remove(job)])

        async def never(node, request):
            raise AssertionError(request)

        control.nodes.split_group = never
        split_once = control.runner._handlers[job.kind]
        assert await split_once(replace(job, step=Step.DIVIDE, version=job.version + 1)) is None

    run(scenario)


def test_a_child_is_published_only_with_all_of_its_replicas():
    async def scenario(control):
        await control.created(SMALL)
        divide, answers = control.nodes.split_group, []

        async def forgetful(node, request):
            answer = control_pb2.SplitGroupResponse()
            answer.CopyFrom(await divide(node, request))
            if len(answers) < 2:
                del answer.child.replicas[0]
            answers.append(answer)
            return answer

        control.nodes.split_group = forgetful
        await split(control)
        assert len(answers) == 3
        control.check_consistent()

    run(scenario)


def test_what_cannot_be_split_is_remembered_for_a_while():
    async def scenario(control):
        await control.created(replace(SMALL, tags=(("quorate:partitions", "3"),)))
        rows = control.catalog.view.partitions(256).rows
        for row in rows:
            control.nodes.unsplittable[row.group] = f"one item in {row.group}"
            assert await leave_split(control.catalog, row, 7, reason="size")
        await control.until(lambda view: not view.jobs)
        assert control.catalog.view.partitions(256).rows == rows
        now_ms = int(control.seconds * 1000)
        found = refusals(control.catalog.view.settings, now_ms)
        assert {group: each.reason for group, each in found.items()} == control.nodes.unsplittable
        assert not refusals(control.catalog.view.settings, now_ms + int(REFUSED_FOR_S * 1000))

    run(scenario)


def test_refusals_are_bounded():
    row = None
    for group in range(REFUSALS_MAX + 10):
        row = with_refusal(row, group, SplitRefusal(group, "x" * 1_000))
    assert sorted(map(int, row.values)) == list(range(10, REFUSALS_MAX + 10))
    assert row.version == REFUSALS_MAX + 10
    later = with_refusal(row, 1, SplitRefusal(10**9, "y"))
    assert later.values == {"1": "1000000000 size y"}


# --- beside other jobs ---


def hold_answers(control):
    """Partitions are split, and nobody hears of it before the event is set that this returns."""
    held = asyncio.Event()
    divide = control.nodes.split_group

    async def slow(node, request):
        answer = await divide(node, request)
        await held.wait()
        return answer

    control.nodes.split_group = slow
    return held


@pytest.mark.parametrize("goes", ["table", "index"])
def test_what_goes_waits_for_what_is_being_split(goes):
    async def scenario(control):
        await control.created(INDEXED)
        held = hold_answers(control)
        await begin_split(control, number=goes == "index")
        await control.until(lambda view: any(job.step == Step.DIVIDE for job in view.jobs.values()))
        await asyncio.sleep(0.05)
        if goes == "table":
            control.delete_table()
        else:
            control.delete_index(1)
        await asyncio.sleep(0.3)
        assert control.catalog.view.partitions(256, int(goes == "index")), "it is still there"
        held.set()
        await control.until(lambda view: not view.jobs)
        if goes == "table":
            assert not any(control.nodes.replicas.values()), "what was born is closed too"
        else:
            control.check_consistent()

    run(scenario)


@pytest.mark.parametrize("point", range(9))
def test_a_table_that_is_deleted_meanwhile_leaves_nothing(point):
    async def scenario(control):
        await control.created(INDEXED)
        seen = []

        def on_request(request):
            if isinstance(request, Write) or request == "split":
                seen.append(request)
                if len(seen) == point + 1:
                    control.delete_table()

        control.cluster.on_request = on_request
        control.nodes.on_call = lambda what, group: on_request(what)
        for number in (0, 1):
            row = control.catalog.view.partitions(256, number).rows[0]
            await leave_split(control.catalog, row, 7, reason="size")
        await asyncio.sleep(0.05)
        if len(seen) <= point:
            control.delete_table()
        await control.until(lambda view: not view.jobs and "orders" not in view.tables)
        assert not [row for row in control.catalog.view.groups() if row.table_id == 256]
        assert not any(control.nodes.replicas.values()), "what was born is closed too"

    run(scenario)


@pytest.mark.parametrize("change", ["stream", "new index", "no index"])
@pytest.mark.parametrize("point", range(16))
def test_a_partition_that_is_born_meanwhile_knows_the_rules_too(point, change):
    """The split begins at each moment of the change; and the other way round: it is under way already."""

    async def scenario(control):
        await control.created(INDEXED)
        seen = 0
        tasks = []

        def count(*_):
            nonlocal seen
            seen += 1
            if seen == point + 1:
                tasks.append(asyncio.get_running_loop().create_task(begin_split_if_possible()))

        async def begin_split_if_possible():
            row = control.catalog.view.partitions(256).rows[0]
            await until(lambda: leave_split(control.catalog, row, 7, reason="size"))

        control.cluster.on_request = count
        control.nodes.on_call = count
        match change:
            case "stream":
                control.enable_stream()
            case "new index":
                control.add_index()
            case "no index":
                control.delete_index(1)
        await control.until(is_settled)
        await asyncio.gather(*tasks or [begin_split_if_possible()])
        await control.until(lambda view: is_settled(view) and len(view.partitions(256)) == 2)
        control.check_consistent()
        if change == "stream":
            assert control.stream().status == "ENABLED"

    run(scenario)


@pytest.mark.parametrize("is_ahead", [False, True])
def test_rules_wait_for_a_split_that_may_have_happened_and_new_splits_for_rules(is_ahead):
    async def scenario(control):
        await control.created(replace(SMALL, tags=(("quorate:partitions", "2"),)))
        held = hold_answers(control)
        first = await begin_split(control)
        await control.until(lambda view: any(job.step == Step.DIVIDE for job in view.jobs.values()))
        await asyncio.sleep(0.05)
        control.enable_stream()
        await control.until(lambda view: len(view.jobs) == 2)
        await begin_split(control, place=1)
        await asyncio.sleep(0.3)
        steps = sorted(job.step for job in control.catalog.view.jobs.values())
        assert steps == ["begin", "configure", "divide"]
        assert control.stream().status == "ENABLING"
        if is_ahead:
            # The write that began the second one comes late, and nobody had heard of it.
            second = next(job for job in control.catalog.view.jobs.values() if job.step == "begin")
            control.ask(replace(second, step=Step.DIVIDE, version=second.version + 1))
        held.set()
        await control.until(is_settled)
        control.check_consistent()
        assert len(control.catalog.view.partitions(256)) == 4
        assert control.catalog.view.group(first.group).end < first.end

    run(scenario)


def test_a_partition_is_moved_or_split_never_both():
    async def scenario(control):
        await control.created(SMALL)
        control.runner.act(False)
        row = control.catalog.view.partitions(256).rows[0]
        sound = LostReplica(row.group, 1, row.replicas[0].node_id)
        assert await leave_split(control.catalog, row, 7, reason="size")
        assert not await leave_job(control.catalog, sound, 256, "n4.disk", "balance")
        assert not await leave_split(control.catalog, row, 7, reason="size")
        for job in list(control.catalog.view.jobs.values()):
            control.cluster.remove(job)
        await control.until(lambda view: not view.jobs)
        assert await leave_job(control.catalog, sound, 256, "n4.disk", "balance")
        assert not await leave_split(control.catalog, row, 7, reason="size")

    run(scenario)


def test_what_is_being_born_is_no_left_over_and_what_is_being_split_is_let_be():
    async def scenario(control):
        await control.created(SMALL)
        row = control.catalog.view.partitions(256).rows[0]
        control.runner.act(False)
        assert await leave_split(control.catalog, row, 7, reason="size")
        (job,) = control.catalog.view.jobs.values()
        child = int(job.args["child"])
        leader = next(
            node
            for node in NODES
            if control.nodes.replicas[node.node_id][row.group].role == "leader"
        )
        request = control_pb2.SplitGroupRequest(
            group=row.group, child=child, epoch=int(job.args["epoch"])
        )
        await control.nodes.split_group(leader, request)
        view = control.catalog.view
        reports = await fetch_statuses(control.nodes, NODES)
        findings = compare(view, reports)
        assert not findings.leftover
        assert not findings.missing
        placed = {each.group: each for each in survey(view, reports).partitions}
        assert placed[row.group].leader == "", "it does not move"
        # An admin that has not heard of the job yet.
        view.apply_removal(job_key(job.job_id), job)
        assert {each.group for each in compare(view, reports).leftover} == {child}
        await control.repair.reconcile()
        assert all(child in groups for groups in control.nodes.replicas.values())
        control.runner.act(True)
        control.ask(replace(job, version=job.version + 1))
        await control.until(lambda view: not view.jobs and len(view.partitions(256)) == 2)
        await control.repair.reconcile()
        control.check_consistent()

    run(scenario)


def test_so_many_at_a_time():
    async def scenario(control):
        await control.created(replace(SMALL, tags=(("quorate:partitions", "12"),)))
        running, most = {}, {}
        divide = control.nodes.split_group

        async def slow(node, request):
            running[node.node_id] = running.get(node.node_id, 0) + 1
            most[node.node_id] = max(most.get(node.node_id, 0), running[node.node_id])
            most["all"] = max(most.get("all", 0), sum(running.values()))
            await asyncio.sleep(0.02)
            running[node.node_id] -= 1
            return await divide(node, request)

        control.nodes.split_group = slow
        for row in control.catalog.view.partitions(256).rows:
            assert await leave_split(control.catalog, row, 7, reason="asked")
        await control.until(lambda view: not view.jobs)
        assert len(control.catalog.view.partitions(256)) == 24
        assert most.pop("all") <= SPLITS_MAX
        assert max(most.values()) <= SPLITS_PER_NODE
        control.check_consistent()

    run(scenario)


def test_an_index_and_a_table_with_a_stream_are_split_and_go():
    async def scenario(control):
        stream = StreamSetting(LABEL, "KEYS_ONLY")
        await control.created(replace(INDEXED, stream=stream, last_stream_label=LABEL))
        await split(control, 1)
        await split(control)
        control.check_consistent()
        assert len(control.catalog.view.partitions(256, 1)) == 2
        await begin_split(control)
        control.delete_table()
        await control.until(lambda view: not view.jobs and "orders" not in view.tables)
        assert all(not row.index for row in control.catalog.view.groups())
        for row in control.catalog.view.partitions(256):
            assert control.nodes.rules[row.group].stream is None, "its shards are closed"
        assert control.catalog.view.has_whole(256), "a reader of the stream finds all of it"

    run(scenario)


def test_a_late_report_of_an_earlier_split_does_not_end_the_next_one_of_that_partition():
    partition = PartitionRow(7, 300, b"a", b"z", 1, ())
    view = CatalogView()
    first, second = (new_job(partition, "t", child, 0, reason="asked") for child in (8, 9))
    assert first.job_id == second.job_id
    view.apply(row_key(second), second)
    ended = replace(first, version=first.version + 5)
    assert view.apply_removal(row_key(ended), ended) is None
    assert view.jobs == {second.job_id: second}

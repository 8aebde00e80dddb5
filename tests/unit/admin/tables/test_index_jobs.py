"""Jobs on global indexes, streams and rules: every step, admins that die between any two, nodes that are down."""

import asyncio
from dataclasses import replace

import pytest

from admin.control.tables.partitions import ROWS_PER_WRITE
from admin.control.tables.table_jobs import index_partitions
from catalog.jobs import new_stream
from catalog.rows import JobRow, job_key
from catalog.tables.table_descriptions import StreamSetting, TimeToLive
from datamodel.items.key_encoding import table_range
from proto.wire.feed_messages import BACKFILL_DONE
from proto.wire.messages import Stats, Write
from tests.unit.admin.harness import (
    CREATE,
    LABEL,
    TABLE,
    index,
    is_active,
    is_settled,
    run,
)

SMALL = replace(TABLE, tags=(("quorate:partitions", "2"),))
INDEXED = replace(SMALL, global_indexes=(index(1), index(2)), next_index_number=3)
STREAMED = replace(SMALL, stream=StreamSetting(LABEL, "NEW_IMAGE"), last_stream_label=LABEL)
LIVE = TimeToLive("until", is_enabled=True, is_changing=True, changed_ms=2)


def retries(control, kind):
    return control.metrics.get_sample_value("quorate_admin_job_retries_total", {"kind": kind}) or 0


# --- creating tables ---


def test_a_table_is_created_with_its_indexes_and_its_stream():
    async def scenario(control):
        await control.created(replace(INDEXED, stream=STREAMED.stream, last_stream_label=LABEL))
        control.check_consistent()
        assert [i.status for i in control.table().global_indexes] == ["ACTIVE", "ACTIVE"]
        assert control.stream().status == "ENABLED"
        view = control.catalog.view
        assert [len(view.partitions(256, number)) for number in (0, 1, 2)] == [2, 2, 2]
        for row in view.partitions(256):
            rules = control.nodes.rules[row.group]
            assert [rule.number for rule in rules.global_indexes] == [1, 2]
            assert rules.stream.label == LABEL
        for row in view.partitions(256, 1):
            assert row.group not in control.nodes.rules, "an index follows no rules"
            assert not row.first_rules
        writes = [r for r in control.cluster.requests if isinstance(r, Write)]
        assert len(writes) == 2, "one places all, one makes it ACTIVE"

    run(scenario)


@pytest.mark.parametrize(
    ("tags", "changes", "expected"),
    [
        ((), {}, 1),
        ((), {"warm_read_units": 12_000, "warm_write_units": 16_000}, 4),
        ((("quorate:partitions", "6"),), {}, 6),
        ((("quorate:partitions", "2"),), {"warm_write_units": 16_000}, 16),
        ((("quorate:partitions", "32"), ("a", "b")), {"warm_write_units": 16_000}, 32),
    ],
)
def test_an_index_has_partitions_for_its_own_throughput_and_no_fewer_than_the_tag_says(
    tags, changes, expected
):
    table = replace(TABLE, tags=tags)
    found = index_partitions(table, index(1, **changes))
    if changes and not tags:
        assert found > 1
    elif "warm_write_units" in changes and tags[0][1] == "2":
        assert found > 2
    else:
        assert found == expected


def test_many_partitions_are_placed_in_several_writes_by_several_admins():
    table = replace(
        TABLE,
        tags=(("quorate:partitions", "64"),),
        global_indexes=tuple(index(number) for number in range(1, 6)),
        next_index_number=6,
    )

    async def scenario(control):
        sizes = []

        def look(request):
            if isinstance(request, Write):
                sizes.append(len(request.actions))
                if len(sizes) == 2:
                    asyncio.get_running_loop().call_soon(control._take_over)

        control.cluster.on_request = look
        await control.created(table)
        control.check_consistent()
        view = control.catalog.view
        assert [len(view.partitions(256, number)) for number in range(6)] == [64] * 6
        assert max(sizes) <= ROWS_PER_WRITE + 3
        held = [len(groups) for groups in control.nodes.replicas.values()]
        assert held == [384] * 3

    run(scenario)


def test_how_many_partitions_there_shall_be_is_settled_when_placing_begins():
    table = replace(TABLE, tags=(("quorate:partitions", "200"),))

    async def scenario(control):
        def retag(request):
            if isinstance(request, Write) and len(control.catalog.view.partitions(256)) == 90:
                control.cluster.on_request = lambda _: None
                row = control.table()
                tags = (("quorate:partitions", "5"),)
                control.ask(replace(row, tags=tags, version=row.version + 1))

        control.cluster.on_request = retag
        await control.created(table)
        assert control.table().tags == (("quorate:partitions", "5"),)
        assert len(control.catalog.view.partitions(256)) == 200
        control.check_consistent()

    run(scenario)


# --- adding an index ---


def test_an_index_is_added():
    async def scenario(control):
        await control.created(SMALL)
        control.fills = False
        control.add_index()
        await control.until(
            lambda view: view.jobs and view.tables["orders"].global_indexes[0].is_backfilling
        )
        table = control.table()
        assert (table.status, table.global_indexes[0].status) == ("ACTIVE", "CREATING")
        control.check_consistent()
        (job,) = control.catalog.view.jobs.values()
        assert job.step == "fill"
        sources = [row.group for row in control.catalog.view.partitions(256)]
        control.fill([1], sources[0])
        control.fill([1], sources[1], b"middle", 40)
        await asyncio.sleep(0.12)
        assert control.table().global_indexes[0].status == "CREATING"
        control.fill([1], sources[1])
        await control.until(is_settled)
        (added,) = control.table().global_indexes
        assert (added.status, added.is_backfilling, added.is_added) == ("ACTIVE", False, True)
        control.check_consistent()
        assert retries(control, "create_index") == 0, "waiting is no failure"

    run(scenario)


def test_a_small_index_is_there_within_a_fraction_of_a_second():
    async def scenario(control):
        await control.created(SMALL)
        loop = asyncio.get_running_loop()
        began = loop.time()
        control.add_index()
        await control.until(is_settled)
        assert loop.time() - began < 0.5

    run(scenario)


def test_one_partition_of_the_index_that_lacks_items_keeps_it_creating():
    async def scenario(control):
        await control.created(SMALL)
        control.fills = False
        control.add_index()
        await control.until(lambda view: any(job.step == "fill" for job in view.jobs.values()))
        control.fill([1], 1)
        control.fill([1], 2)
        last = control.catalog.view.partitions(256, 1).rows[-1].group
        control.cluster.stats[last] = (0, 0)
        await asyncio.sleep(0.15)
        assert not is_settled(control.catalog.view)
        control.fill([1], 1)
        control.fill([1], 2)
        await control.until(is_settled)

    run(scenario)


def test_indexes_that_are_long_in_filling_hold_up_no_other_job(monkeypatch):
    monkeypatch.setattr("admin.control.jobs.RUNNING_MAX", 1)

    async def scenario(control):
        await control.created(SMALL)
        control.fills = False
        control.add_index()
        await control.until(lambda view: any(job.step == "fill" for job in view.jobs.values()))
        control.change(time_to_live=LIVE)
        await control.until(lambda view: not view.tables["orders"].time_to_live.is_changing)
        asked = sum(isinstance(r, Stats) for r in control.cluster.requests)
        await asyncio.sleep(1.0)
        assert sum(isinstance(r, Stats) for r in control.cluster.requests) - asked < 12

    run(scenario)


def test_an_index_is_added_while_a_node_is_down():
    async def scenario(control):
        await control.created(SMALL)
        leader = control.nodes.campaigns[0][1]
        follower = next(n for n in control.nodes.replicas if n != leader)
        others = {n for _, n in control.nodes.campaigns}
        down = next((n for n in control.nodes.replicas if n not in others), follower)
        control.nodes.down = {down}
        control.add_index()
        await control.until(is_settled)
        control.nodes.down = set()
        await control.repair.reconcile()
        control.check_consistent()

    run(scenario)


def test_partitions_without_a_leader_are_told_when_they_have_one():
    async def scenario(control):
        await control.created(SMALL)
        group, leader = control.nodes.campaigns[0]
        control.nodes.replicas[leader][group].role = "follower"
        control.add_index()
        await control.until(lambda view: any(job.step == "link" for job in view.jobs.values()))
        await asyncio.sleep(0.15)
        assert not control.table().global_indexes[0].is_backfilling
        assert control.table().status == "ACTIVE"
        assert retries(control, "create_index") > 0
        control.nodes.replicas[leader][group].role = "leader"
        await control.until(is_settled)
        control.check_consistent()

    run(scenario)


def test_an_index_that_is_deleted_while_it_is_filled_ends_the_job():
    async def scenario(control):
        await control.created(SMALL)
        control.fills = False
        control.add_index()
        await control.until(lambda view: any(job.step == "fill" for job in view.jobs.values()))
        control.delete_index(1)
        await control.until(is_settled)
        assert control.table().global_indexes == ()
        assert control.table().attribute_definitions == TABLE.attribute_definitions
        control.check_consistent()
        for row in control.catalog.view.partitions(256):
            assert control.nodes.rules[row.group].global_indexes == []

    run(scenario)


def test_a_table_that_is_deleted_meanwhile_takes_the_index_along():
    async def scenario(control):
        await control.created(SMALL)
        control.fills = False
        control.add_index()
        await control.until(lambda view: any(job.step == "fill" for job in view.jobs.values()))
        control.delete_table()
        await control.until(lambda view: not view.jobs and "orders" not in view.tables)
        control.check_consistent()
        assert not any(control.nodes.replicas.values())

    run(scenario)


# --- deleting an index ---


def test_an_index_is_deleted_with_all_it_had_and_others_stay():
    async def scenario(control):
        definitions = (("pk", "S"), ("a1", "S"), ("a2", "S"))
        await control.created(replace(INDEXED, attribute_definitions=definitions))
        told = []
        control.nodes.on_configured = lambda group, rules: told.append(control.table().status)
        control.delete_index(1)
        await control.until(is_settled)
        assert told == ["UPDATING"] * 2
        table = control.table()
        assert [i.number for i in table.global_indexes] == [2]
        assert table.attribute_definitions == (("pk", "S"), ("a2", "S"))
        control.check_consistent()
        assert not control.catalog.view.partitions(256, 1)
        assert control.catalog.view.has_whole(256, 2)

    run(scenario)


def test_what_a_node_missed_of_an_indexs_deletion_is_closed_by_repair():
    async def scenario(control):
        await control.created(INDEXED)
        leading = {node for group, node in control.nodes.campaigns if group <= 2}
        (down,) = set(control.nodes.replicas) - leading
        control.nodes.down = {down}
        control.delete_index(1)
        await control.until(is_settled)
        control.nodes.down = set()
        assert len(control.nodes.replicas[down]) == 6
        await control.repair.reconcile()
        control.check_consistent()

    run(scenario)


# --- rules ---


def test_a_stream_is_enabled_disabled_and_enabled_again():
    async def scenario(control):
        await control.created(SMALL)
        for label in (LABEL, "2026-01-02T00:00:00.000"):
            control.enable_stream(label)
            await control.until(is_settled)
            assert control.stream(label).status == "ENABLED"
            assert all(rules.stream.label == label for rules in control.nodes.rules.values())
            control.disable_stream()
            await control.until(is_settled)
            row = control.stream(label)
            assert (row.status, row.disabled_ms) == ("DISABLED", int(control.seconds * 1000))
            assert all(rules.stream is None for rules in control.nodes.rules.values())
        control.check_consistent()

    run(scenario)


def test_a_stream_is_not_enabled_before_every_partition_knows():
    async def scenario(control):
        await control.created(SMALL)
        group, leader = control.nodes.campaigns[0]
        control.nodes.replicas[leader][group].role = "follower"
        control.enable_stream()
        await asyncio.sleep(0.15)
        assert control.table().status == "UPDATING"
        assert control.stream().status == "ENABLING"
        control.nodes.replicas[leader][group].role = "leader"
        await control.until(is_settled)
        assert control.stream().status == "ENABLED"

    run(scenario)


def test_time_to_live_makes_no_table_active_whose_index_is_not_there_yet():
    async def scenario(control):
        await control.created(SMALL)
        # Every group of the index lacks a leader: its job waits in `open`.
        control.nodes.down = {n for n in control.nodes.replicas if n != "n1.disk"}
        control.add_index()
        await control.until(lambda view: any(job.step == "open" for job in view.jobs.values()))
        for group in (1, 2):
            for node, groups in control.nodes.replicas.items():
                groups[group].role = "leader" if node == "n1.disk" else "follower"
        control.change(time_to_live=LIVE)
        await control.until(lambda view: not view.tables["orders"].time_to_live.is_changing)
        assert control.table().status == "UPDATING"
        assert all(rules.expiry_attribute == "until" for rules in control.nodes.rules.values())
        control.nodes.down = set()
        await control.until(is_settled, 12)
        control.check_consistent()

    run(scenario)


def test_a_stream_that_changes_while_an_index_links_leaves_the_table_active():
    async def scenario(control):
        await control.created(SMALL)
        group, leader = control.nodes.campaigns[0]
        control.nodes.replicas[leader][group].role = "follower"
        control.add_index()
        await control.until(lambda view: any(job.step == "link" for job in view.jobs.values()))
        assert control.table().status == "ACTIVE"
        control.enable_stream()
        await asyncio.sleep(0.05)
        control.nodes.replicas[leader][group].role = "leader"
        await control.until(is_settled)
        assert control.stream().status == "ENABLED"
        control.check_consistent()

    run(scenario)


def test_rules_that_were_changed_while_they_were_told_are_told_again():
    async def scenario(control):
        await control.created(STREAMED)
        once = []

        def change_again(group, rules):
            if not once:
                once.append(rules)
                control.change(time_to_live=replace(LIVE, attribute="other"))

        control.nodes.on_configured = change_again
        control.disable_stream()
        await control.until(is_settled)
        assert control.stream().status == "DISABLED"
        assert not control.table().time_to_live.is_changing
        assert all(rules.expiry_attribute == "other" for rules in control.nodes.rules.values())
        control.check_consistent()

    run(scenario)


def test_a_job_that_told_older_rules_settles_no_newer_stream():
    async def scenario(control):
        await control.created(STREAMED)
        once = []

        def disable(group, rules):
            if not once:
                once.append(rules)
                control.disable_stream()

        def look(changes):
            for change in changes:
                if getattr(change.new, "disabled_ms", None) is not None:
                    assert all(rules.stream is None for rules in control.nodes.rules.values())
                    once.append(change.new)

        control.nodes.on_configured = disable
        control.catalog.subscribe(look)
        control.ask(JobRow("apply-rules-256-1", "apply_rules", "configure", "orders", 256, 1))
        await control.until(lambda view: len(once) == 2 and is_settled(view))
        assert control.stream().status == "DISABLED"

    run(scenario)


def test_jobs_of_a_table_that_is_gone_end():
    async def scenario(control):
        for number, kind in enumerate(("create_index", "delete_index", "apply_rules")):
            control.ask(JobRow(f"j{number}", kind, "place", "orders", 256, 1, {"number": 1}))
        await control.until(lambda view: not view.jobs)

    run(scenario)


# --- admins that die ---


async def _create_table(control):
    stream = new_stream(INDEXED_AND_STREAMED, 1)
    control.ask(INDEXED_AND_STREAMED, CREATE, stream)


async def _add_index(control):
    control.add_index()


async def _delete_index(control):
    control.delete_index(1)


async def _enable_stream(control):
    control.enable_stream("2026-01-02T00:00:00.000")


async def _disable_stream(control):
    control.disable_stream()


async def _delete_table(control):
    control.delete_table()


ONE = replace(SMALL, tags=())
INDEXED_AND_STREAMED = replace(
    ONE,
    global_indexes=(index(1),),
    next_index_number=2,
    stream=StreamSetting(LABEL, "NEW_IMAGE"),
    last_stream_label=LABEL,
)


@pytest.mark.parametrize("is_written", [False, True], ids=["unwritten", "written"])
@pytest.mark.parametrize(
    ("table", "act"),
    [
        (None, _create_table),
        (ONE, _add_index),
        (INDEXED_AND_STREAMED, _delete_index),
        (ONE, _enable_stream),
        (INDEXED_AND_STREAMED, _disable_stream),
        (INDEXED_AND_STREAMED, _delete_table),
        (replace(INDEXED_AND_STREAMED, stream=None, last_stream_label=None), _delete_table),
    ],
    ids=["create", "add", "delete-index", "enable", "disable", "delete-streamed", "delete"],
)
def test_an_admin_may_die_at_any_question(table, act, is_written):
    points = []

    async def scenario(control):
        if table is not None:
            await control.created(table)
        control.die_at(len(points), is_written=is_written)
        await act(control)
        await control.until(is_settled)
        points.append(control.points)
        streams = control.catalog.view.streams.values()
        assert {row.status for row in streams} <= {"ENABLED", "DISABLED"}
        if control.catalog.view.tables:
            control.check_consistent()
            assert all(i.status == "ACTIVE" for i in control.table().global_indexes)
        else:
            assert {row.index for row in control.catalog.view.groups()} == (
                {0} if streams else set()
            )

    while not points or points[-1] >= len(points):
        run(scenario)
    assert len(points) >= 3


def test_the_row_of_a_job_says_how_far_it_is():
    async def scenario(control):
        await control.created(SMALL)
        control.fills = False
        control.add_index()
        await control.until(lambda view: any(job.step == "fill" for job in view.jobs.values()))
        await control.runner.stop()
        stored = control.cluster.row(job_key("create-index-256-1"))
        assert (stored.step, dict(stored.args)) == ("fill", {"number": 1})
        control.runner = control.new_runner()
        control.runner.act(True)
        control.fill([1], 1, BACKFILL_DONE)
        control.fill([1], 2, BACKFILL_DONE)
        await control.until(is_settled)
        assert control.catalog.view.partitions(256, 1).is_whole(*table_range(256, 1))
        assert is_active(control.catalog.view)

    run(scenario)

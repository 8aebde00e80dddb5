"""Triggers go on after `quorate recover`, whatever it has lost or set back; one that cannot says why."""

import pytest

from admin.control.moves.mover import Moves
from tests.simulation.clusters.copies import call
from tests.simulation.triggers.scenes import KEYS, STREAM, TABLE, staged_scene

KINDS = pytest.mark.parametrize("kind", ["mapping", "destination"])
"""Kinesis and Kafka differ only in how they send a batch."""


@KINDS
@pytest.mark.parametrize("admin_survives", [False, True])
def test_the_children_of_a_partition_that_lost_all_replicas_are_still_delivered(
    tmp_path, kind, admin_survives
):
    with staged_scene(tmp_path, kind) as scene:
        (parent,) = scene.partitions()
        scene.split(scene.split(parent))
        scene.wait(1.0)
        scene.stop_victims()
        scene.drop_last_copies([parent])
        if not admin_survives:
            scene.admin.end(machine=False)
        assert [row.group for row in scene.recover().vanished] == [parent.group]
        scene.check_delivery()
        scene.check_restart_repeats_nothing()


def test_a_partition_whose_parent_is_lost_waits_for_its_grandparent(tmp_path):
    with staged_scene(tmp_path) as scene:
        scene.switch(is_on=False, BatchSize=6)
        scene.write(KEYS * 3)
        parent = scene.split(scene.partitions()[0])
        last = scene.split(parent)
        scene.wait(1.0)  # the disk that survives must have the new child
        scene.stop_victims()
        scene.drop_last_copies([parent])
        assert [row.group for row in scene.recover().vanished] == [parent.group]
        changes = scene.write()
        scene.target.is_slow_for = scene.partitions()[0].group
        scene.switch(is_on=True)
        scene.check_delivery([each for each in changes if scene.is_in(each[0], last)])


@KINDS
def test_the_child_of_a_partition_that_is_set_back_to_before_the_split_goes_on(tmp_path, kind):
    with staged_scene(tmp_path, kind, nodes=4) as scene:
        (parent,) = scene.partitions()
        scene.keeper_of(parent).end(machine=False)
        scene.write(KEYS * 4)
        scene.move_within_zone(scene.split(parent))
        scene.admin.end(machine=False)
        plan = scene.recover()
        assert not plan.vanished
        assert plan.survivors[parent.group].copy.held.item_count == len(KEYS)
        scene.check_delivery()


@KINDS
@pytest.mark.parametrize("admin_survives", [False, True])
def test_positions_and_states_that_are_set_back_are_stored_again(tmp_path, kind, admin_survives):
    with staged_scene(tmp_path, kind) as scene:
        scene.cluster.nodes[0].end(machine=False)
        for _ in range(4):
            scene.restart_admin()
            scene.check_delivery()
        if not admin_survives:
            scene.admin.end(machine=False)
        assert scene.recover().has_lost_catalog
        scene.check_delivery()
        scene.check_restart_repeats_nothing()


def test_a_trigger_that_is_ahead_of_its_feed_skips_no_shard_of_the_new_history(tmp_path):
    with staged_scene(tmp_path, nodes=4) as scene:
        keeper = scene.keeper_of(scene.partitions()[0])
        scene.move_away_from(keeper, [*scene.position_partitions()])
        keeper.end(machine=False)
        for _ in range(3):  # the shard rolls over meanwhile
            scene.check_delivery(scene.write(KEYS * 2))
            scene.wait(2.0)
        scene.admin.end(machine=False)
        scene.recover(starts_admin=False)
        changes = []
        for _ in range(2):
            changes += scene.write()
            scene.wait(4.0)
        scene.restart_admin()
        scene.check_delivery(changes)


def test_positions_that_are_newer_than_the_catalog_can_be_replaced(tmp_path):
    with staged_scene(tmp_path, nodes=4) as scene:
        keeper = scene.cluster.nodes[0]
        assert 0 in keeper.replicas
        scene.move_away_from(keeper, [*scene.position_partitions(), *scene.partitions()])
        keeper.end(machine=False)
        for _ in range(8):
            scene.restart_admin()
            scene.check_delivery()
        scene.admin.end(machine=False)
        assert scene.recover().has_lost_catalog
        scene.check_delivery()
        scene.check_restart_repeats_nothing()


@KINDS
def test_a_trigger_without_its_positions_begins_at_the_oldest_change(tmp_path, kind):
    with staged_scene(tmp_path, kind) as scene:
        scene.split(scene.partitions()[0])
        changes = scene.write()
        scene.wait(1.0)  # the disk that survives must have them, also those of the new child
        scene.stop_victims()
        scene.admin.end(machine=False)
        scene.drop_last_copies(scene.position_partitions())
        scene.target.taken.clear()
        assert scene.recover().holes
        scene.check_delivery(changes)
        scene.check_restart_repeats_nothing()


def test_a_running_trigger_stores_all_its_positions_again_when_only_they_are_lost(tmp_path):
    with staged_scene(tmp_path, nodes=6) as scene:
        child = scene.split(scene.partitions()[0])
        scene.victims = scene.cluster.nodes[4:]
        for kept, lost in zip(scene.cluster.nodes[1:3], scene.victims, strict=True):
            scene.move_away_from(lost, scene.partitions())
            scene.move_away_from(kept, scene.position_partitions())
        scene.check_delivery()
        scene.wait(5.0)
        scene.stop_victims()
        scene.drop_last_copies(scene.position_partitions())
        plan = scene.recover()
        assert plan.holes
        assert not plan.has_lost_catalog
        scene.check_delivery(scene.write([key for key in KEYS if scene.is_in(key, child)]))
        scene.check_restart_repeats_nothing()


def test_a_running_trigger_reports_again_when_only_its_state_is_set_back(tmp_path, monkeypatch):
    monkeypatch.setattr(Moves, "has_work", False)  # the balancer would undo the moves below
    with staged_scene(tmp_path, nodes=6) as scene:
        keeper, *scene.victims = scene.cluster.nodes[:3]
        for node in (keeper, *scene.victims):
            scene.move_away_from(node, scene.partitions())
            scene.move_away_from(node, scene.position_partitions())
        scene.target.is_up = False
        changes = scene.write()
        scene.until(scene.said, "silent")
        scene.wait(1.0)
        keeper.end(machine=False)
        scene.target.is_up = True
        scene.check_delivery(changes)
        scene.wait(3.0)
        assert scene.recover().has_lost_catalog
        scene.wait(10.0)
        assert (scene.said(), scene.trigger().delivered) == ("", 2 * len(KEYS))


def test_a_stream_whose_end_is_undone_is_read_again(tmp_path):
    with staged_scene(tmp_path) as scene:
        scene.cluster.nodes[0].end(machine=False)
        off = {"StreamEnabled": False}
        call(scene.cluster, "UpdateTable", TableName=TABLE, StreamSpecification=off)
        scene.until(lambda: "has ended" in scene.said(), "silent")
        scene.recover()
        table = call(scene.cluster, "DescribeTable", TableName=TABLE)["Table"]
        assert table["StreamSpecification"] == STREAM
        scene.check_delivery()


def test_a_partition_that_waits_long_for_its_parent_says_so(tmp_path):
    with staged_scene(tmp_path) as scene:
        (parent,) = scene.partitions()
        scene.switch(is_on=False, BatchSize=1)
        scene.write(KEYS * 10)
        child = scene.split(parent)
        scene.target.is_slow_for = parent.group
        scene.switch(is_on=True)
        scene.wait(35.0)
        assert scene.said() == (
            f"It waits: table {TABLE} has split, and its earlier changes must reach the target first "
            f"(partition {child.group} follows {parent.group})"
        )
        scene.target.is_slow_for = None
        scene.check_delivery()


def test_a_trigger_that_cannot_read_its_positions_says_so(tmp_path):
    with staged_scene(tmp_path) as scene:
        scene.switch(is_on=False)
        for node in scene.cluster.nodes:
            scene.close_replicas(node, scene.position_partitions())
        scene.switch(is_on=True, waits=False)
        scene.wait(60.0)
        assert scene.said().startswith(
            "It waits: the trigger cannot start, so changes are not delivered. Run `quorate status`: "
        )
        assert "of table quorate-system-triggers" in scene.said()


def test_a_trigger_that_cannot_read_its_table_names_it(tmp_path):
    with staged_scene(tmp_path) as scene:
        (row,) = scene.partitions()
        for node in scene.cluster.nodes:
            scene.close_replicas(node, [row])
        scene.until(lambda: "cannot be read" in scene.said(), "silent")
        assert scene.said().startswith(f"Partition {row.group} of table {TABLE} cannot be read")
        assert scene.said().endswith("so its changes wait: run `quorate status`")

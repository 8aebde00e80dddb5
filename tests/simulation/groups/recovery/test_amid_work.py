"""Two disks are lost amid a move, a split, a replay or batches. The command may stop early, or be a year off."""

import asyncio
from itertools import count
from unittest import mock

import grpc
import pytest

from admin.control.moves.mover import Moves
from admin.control.nodes import StorageNodes
from admin.control.splits.split_jobs import leave_split
from catalog.rows import GIVEN_UP_DISKS
from cli.recovery.survey import CannotRecover, Disks
from datamodel.items.items import decode_item
from datamodel.items.stored_items import open_record, record_timestamp
from proto.control_pb2_grpc import StorageControlStub
from raft.pacing import Pacing
from runtime.process import waiting
from storagenode.engines.engine import data_range
from storagenode.groups.replay import Replay
from storagenode.repair.recovery import Recovery
from storagenode.snapshots.installing import Installation
from tests.simulation.clusters import processes
from tests.simulation.clusters.clocks import YEAR_S
from tests.simulation.clusters.copies import call, contents, create, put
from tests.simulation.clusters.faults import Fate
from tests.simulation.groups.recovery.operator import Operator, lose_and_recover
from tests.simulation.groups.recovery.scenes import await_whole, view_of
from tests.simulation.parts import finish
from tests.simulation.scenes.calm import calm_cluster
from tests.simulation.scenes.test_lost_zones import TABLE, Scene, skipped


@pytest.fixture
def cluster(tmp_path, monkeypatch):
    monkeypatch.setattr(processes, "SNAPSHOT_RATE", 0)
    monkeypatch.setattr(processes, "SCRUB_INTERVAL_S", 0.0)
    with calm_cluster(tmp_path, 0.0005) as (_, cluster):
        yield cluster


def until(cluster, condition):
    assert cluster.world.run(cluster.world.now + 60.0, lambda: bool(condition()))


def sleep(cluster, seconds):
    cluster.world.run(cluster.world.now + seconds)


def lose(cluster, victims):
    """Give these nodes empty disks; return the command that may give the old ones up."""
    command = Operator(cluster)
    command.lost = {node.node_id for node in victims}
    for node in victims:
        node.end(machine=True)
        node.machine.wipe()
    for node in victims:
        node.restart()
    sleep(cluster, 3.0)  # until the others have lost their links to the old disks
    return command


def stop_before(cluster, command, stop):
    """Run the command up to the order `stop`, a method and how often it was given before. Then let time pass."""
    order, given = Disks.order, []

    async def order_or_stop(disks, node_id, method, request):
        if (method, given.count(method)) == stop:
            raise CannotRecover("stopped")
        given.append(method)
        await order(disks, node_id, method, request)

    with mock.patch.object(Disks, "order", order_or_stop):
        command.start()
        until(cluster, lambda: command.outcome is not None)
    assert command.outcome == "stopped"
    command.end(machine=False)
    sleep(cluster, 12.0)


def shared_partition(cluster):
    """Create the table. Return the row of its first partition, and the nodes with that one's leader last."""
    sleep(cluster, 2.0)
    create(cluster, TABLE, Tags=[{"Key": "quorate:partitions", "Value": "2"}])
    sleep(cluster, 6.0)
    view = view_of(cluster)
    row, _ = view.partitions(view.tables[TABLE].table_id)
    assert all(node.replicas[row.group].status.group.home for node in cluster.nodes)
    return row, sorted(cluster.nodes, key=lambda node: node.replicas[row.group].status.is_leading)


def numbered(count):
    return {f"k{number}": number for number in range(count)}


@pytest.mark.parametrize("error_s", [YEAR_S, -YEAR_S])
def test_the_command_goes_by_the_survivors_time(cluster, error_s):
    _, (keeper, *victims) = shared_partition(cluster)
    command = lose(cluster, victims)
    command.wall_error_s = error_s
    command.recover()
    until(cluster, lambda: GIVEN_UP_DISKS in view_of(cluster).settings)
    for at_ms in view_of(cluster).settings[GIVEN_UP_DISKS].values.values():
        assert at_ms / 1000 == pytest.approx(keeper.wall_s(), abs=60)


# --- moves ---

STOPS = [("CommitLogs", 0), ("RestartGroups", 1)]
"""When the other replicas are closed, and when the catalog is back but no partition."""


def move_up_to(cluster, step):
    """Begin a move, and stop the admin at a step. Return the scene, and the nodes by their part in it."""
    with mock.patch.object(Moves, "reconcile", skipped):
        scene = Scene(cluster.world, cluster, "move", "follower")
        if step == "joint":
            scene.until(lambda: any(each.joint for each in scene.configurations()))
        else:
            scene.until(lambda: scene.step == step)
        scene.admin.end(machine=True)
    sleep(cluster, 0.3)
    scene.is_writing = False
    sleep(cluster, 0.5)
    assert scene.acknowledged
    assert [bool(each.joint) for each in scene.configurations()] == [step == "joint"] * 4
    old = next(node for node in cluster.nodes if node.node_id == scene.old.node_id)
    first, second = (node for node in cluster.nodes if node not in (old, scene.target))
    return scene, {"old": old, "new": scene.target, "first": first, "second": second}


def assert_move_is_over(scene):
    await_whole(scene.cluster)
    items = call(scene.cluster, "Scan", TableName=TABLE, ConsistentRead=True)["Items"]
    assert scene.acknowledged <= {item["pk"]["S"] for item in items}
    assert not any(each.joint for each in scene.configurations())


@pytest.mark.parametrize("lost", ["first second", "first old", "first new", "old new"])
def test_two_of_a_joint_configurations_four_disks_are_lost(cluster, lost):
    scene, nodes = move_up_to(cluster, "joint")
    plan = lose_and_recover(cluster, [nodes[each] for each in lost.split()])
    assert (scene.group in plan.survivors) == (lost != "old new"), "the staying two are a quorum"
    scene.admin.restart()
    assert_move_is_over(scene)


@pytest.mark.parametrize("stop", STOPS)
@pytest.mark.parametrize("step", ["catch_up", "joint"])
def test_a_move_ends_although_the_command_stops_early(cluster, step, stop):
    scene, nodes = move_up_to(cluster, step)
    command = lose(cluster, [nodes["first"], nodes["second"]])
    scene.admin.restart()
    stop_before(cluster, command, stop)
    command.recover()
    assert_move_is_over(scene)


def test_a_move_whose_new_replica_was_closed_is_given_up(cluster):
    scene, nodes = move_up_to(cluster, "catch_up")
    command = Operator(cluster)
    command.start()
    disks = Disks(processes.platform(command), scene.admin.options.catalog)
    copies = finish(command, disks.survey()).replicas[scene.group]
    finish(
        command, disks.close_replica(next(c for c in copies if c.node_id == nodes["new"].node_id))
    )
    scene.admin.restart()
    assert_move_is_over(scene)


# --- splits ---


def begin_split(cluster, row):
    (admin,) = cluster.admins
    put(cluster, TABLE, **numbered(20))
    return finish(admin, leave_split(admin.product.catalog, row, 0, reason="asked for"))


@pytest.mark.parametrize("stop", STOPS)
def test_a_split_ends_although_the_command_stops_early(cluster, stop):
    row, (*victims, keeper) = shared_partition(cluster)
    child = begin_split(cluster, row)
    until(cluster, lambda: keeper.replicas[row.group].end < row.end)
    command = lose(cluster, victims)
    stop_before(cluster, command, stop)
    command.recover()
    await_whole(cluster)
    assert view_of(cluster).group(child)
    assert contents(cluster, TABLE) == numbered(20)


def test_an_order_to_split_that_arrives_after_the_recovery_is_refused(cluster):
    row, (*victims, keeper) = shared_partition(cluster)
    orders = []

    async def hold_back(_, node, request):
        orders.append((node, request))
        await asyncio.Future()

    with mock.patch.object(StorageNodes, "split_group", hold_back):
        child = begin_split(cluster, row)
        until(cluster, lambda: orders)
    cluster.admins[0].end(machine=True)
    lose_and_recover(cluster, victims)
    until(cluster, lambda: keeper.replicas[row.group].status.is_leading)
    ((node, request),) = orders

    async def deliver():
        async with processes.platform(cluster.routers[0]).open_channel(node.grpc) as channel:
            with pytest.raises(grpc.aio.AioRpcError, match="recovered meanwhile"):
                await StorageControlStub(channel).SplitGroup(request, timeout=10.0)

    finish(cluster.routers[0], deliver())
    assert child not in keeper.replicas
    cluster.admins[0].restart()
    await_whole(cluster)
    assert contents(cluster, TABLE) == numbered(20)


# --- logs ---


def write_in_turn(cluster, count, batch=1, between=lambda: None):
    """Put items with BatchWriteItem, one request after the other."""
    for first in range(0, count, batch):
        items = (
            {"pk": {"S": f"k{n}"}, "v": {"N": str(n)}, "pad": {"S": "." * 500}}
            for n in range(first, first + batch)
        )
        puts = [{"PutRequest": {"Item": item}} for item in items]
        assert not call(cluster, "BatchWriteItem", RequestItems={TABLE: puts})["UnprocessedItems"]
        if between():
            return first + batch
    return count


def stored(node, row):
    return sum(each.item_count for each in node.replicas.values() if each.table_id == row.table_id)


def stamps_on(node, row):
    """Return the group and the stamp of each item that a node has, by `pk`."""
    return {
        decode_item(open_record(record))["pk"]["S"]: (group, record_timestamp(record))
        for group, each in node.replicas.items()
        if each.table_id == row.table_id
        for _, record in node.machine.engine.raw(*data_range(each.start, each.end))
    }


def assert_losses_were_announced(cluster, plan, stamps):
    """Return the items that are left. All others are later than the times in the plan."""
    await_whole(cluster)
    left = contents(cluster, TABLE)
    for name, (group, stamp_us) in stamps.items():
        assert name in left or stamp_us > plan.survivors[group].copy.held.complete_us
    return left


@pytest.mark.parametrize("batch", [1, 25])
@pytest.mark.parametrize("is_deferred", [False, True])
def test_only_the_follower_that_gets_batches_lacks_the_last_writes(cluster, batch, is_deferred):
    row, (quick, slow, leader) = shared_partition(cluster)
    for node in cluster.nodes:
        node.disk_delay = lambda node=node: 0.001 if node is slow else 0.0001
    pacings, is_prompt, requests = set(), Pacing.is_prompt, count(1)

    def noting(pacing, *arguments):
        pacings.add(pacing)
        return is_prompt(pacing, *arguments)

    def waits():
        return next(requests) > 3 and any(each.deferred for each in pacings)

    with mock.patch.object(Pacing, "is_prompt", noting):
        written = write_in_turn(cluster, 30 * batch, batch, waits)
    assert waits()
    stamps = stamps_on(leader, row)
    plan = lose_and_recover(cluster, [leader, quick if is_deferred else slow])
    left = assert_losses_were_announced(cluster, plan, stamps)
    assert left
    assert left.items() <= numbered(written).items()
    assert (len(left) < written) == is_deferred


def take_checkpoints(cluster):
    for node in cluster.nodes:
        node.post(lambda n=node: n.product.core.checkpoints.ask(n.product.core.spawn))
    sleep(cluster, 0.1)


def test_a_survivor_that_is_being_sent_the_held_log_keeps_what_has_arrived(cluster):
    row, (keeper, third, leader) = shared_partition(cluster)
    keeper.end(machine=True)
    write_in_turn(cluster, 80, between=lambda: take_checkpoints(cluster))
    assert leader.product.core.host.held.size_bytes
    stamps = stamps_on(leader, row)
    keeper.restart()
    until(cluster, lambda: stored(keeper, row) >= 10)
    arrived = stored(keeper, row)
    assert not keeper.product.core.receiver.bytes_received
    left = assert_losses_were_announced(cluster, lose_and_recover(cluster, [third, leader]), stamps)
    assert arrived <= len(left) < 80
    assert left == numbered(len(left))


@pytest.mark.parametrize("loses_power", [False, True])
def test_a_survivor_that_replays_its_own_held_log_behind_a_copy_loses_nothing(cluster, loses_power):
    row, (keeper, *victims) = shared_partition(cluster)

    def cut_logs():
        take_checkpoints(cluster)
        Fate(cluster)._cut_shared_logs()

    keeper.end(machine=True)
    write_in_turn(cluster, 30, between=cut_logs)
    complete, commit_logs, apply_some = (
        Installation.complete,
        Recovery.commit_logs,
        Replay._apply_some,
    )
    copied, may_complete, may_replay = [], [], []

    async def complete_late(copy):
        copied.append(copy)
        await waiting.until(lambda: bool(may_complete))
        await complete(copy)

    def is_replaying():
        return keeper.replicas[row.group].status.group.is_replaying

    async def commit_amid_replay(recovery, *arguments):
        may_replay.append(is_replaying())
        await commit_logs(recovery, *arguments)

    def replay_late(replay, after):
        return apply_some(replay, after) if may_replay else after

    with (
        mock.patch.object(Installation, "complete", complete_late),
        mock.patch.object(Recovery, "commit_logs", commit_amid_replay),
        mock.patch.object(Replay, "_apply_some", replay_late),
    ):
        keeper.restart()
        until(cluster, lambda: len(copied) >= 2)
        write_in_turn(cluster, 60, between=lambda: take_checkpoints(cluster))
        may_complete.append(True)
        until(cluster, is_replaying)
        sleep(cluster, 2.0)
        assert keeper.product.core.host.held.size_bytes
        assert stored(keeper, row) == 30
        if loses_power:
            keeper.end(machine=True)
        lose_and_recover(cluster, victims)
    assert may_replay == [True]
    await_whole(cluster)
    assert contents(cluster, TABLE) == numbered(60)

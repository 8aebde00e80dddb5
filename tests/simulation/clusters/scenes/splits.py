"""Splits, and what arrives, waits or is missed in their moments."""

from contextlib import AbstractContextManager
from itertools import combinations
from unittest import mock

from msgspec import structs

import admin.control.moves.repair
import storagenode.serving.splitting
from admin.control.jobs import NotYet
from admin.control.splits.split_jobs import SplitJobs
from proto.wire.messages import Get
from tests.simulation.clusters.scenes.feeds import add_index, add_stream, begin_index
from tests.simulation.clusters.scenes.stage import Scene
from tests.simulation.clusters.splits import LED_WITHIN_S
from tests.simulation.patching import mutated
from tests.simulation.scenes.counters import addition


def _split(scene: Scene) -> int:
    scene.await_child(child := scene.ask_split_off_high())
    return child


def _await_proposal(scene: Scene) -> int:
    """Have `high` split off, and stop when that is proposed but not applied. Return the child's group."""
    child, parent = scene.ask_split_off_high(), scene.group(scene.high)
    scene.wait(lambda: (replica := scene.leading(parent)) and replica.splitting.number)
    return child


def _counted_up_to(items: int) -> AbstractContextManager[None]:
    return mutated(((storagenode.serving.splitting, "SMALL_ITEMS_MAX", items),))


def _kept_from_the_catalog() -> AbstractContextManager[None]:
    return mutated(((SplitJobs, "_publish", mock.AsyncMock(side_effect=NotYet("held up"))),))


def _await_repairs(scene: Scene) -> None:
    """Let the admin compare the catalog with the nodes twice."""
    scene.run(2.5 * admin.control.moves.repair.INTERVAL_S)


# --- requests ---


def write_arrives_behind_the_proposal(scene: Scene) -> None:
    write = scene.unsent(addition(scene.high))
    child = _await_proposal(scene)
    scene.deliver(scene.roles(scene.high)[0], write)
    scene.await_child(child)
    scene.expect(scene.high, 1)


def read_waits_at_a_follower(scene: Scene) -> None:
    _await_proposal(scene)
    after = scene.replica(scene.high).applied_index + 1
    get = Get(1, scene.group(scene.high), scene.key(scene.high), False, after=after)
    answers = scene.deliver(scene.roles(scene.high)[1], get)
    scene.wait(lambda: answers)


def eventual_read_comes_to_the_parent(scene: Scene) -> None:
    _split(scene)
    scene.answer_to(Get(1, scene.group(scene.high), scene.key(scene.high), False))


def write_is_repeated_to_the_child(scene: Scene) -> None:
    write = scene.unsent(addition(scene.high))
    scene.answer_to(write)
    child = _split(scene)
    scene.expect(scene.high, 2)
    scene.answer_to(structs.replace(write, group=child, is_repeated=True))
    scene.expect(scene.high, 2)


# --- counters ---


def items_are_counted_under_writes(scene: Scene) -> None:
    for node in scene.nodes:
        node.added_sync_s = 0.02  # so the log is never empty by itself
    with _counted_up_to(100), scene.busy(scene.high):
        _split(scene)


def items_are_estimated(scene: Scene) -> None:
    with scene.busy(scene.high):
        scene.run(0.5)
    with _counted_up_to(0):
        _split(scene)


# --- indexes and streams ---


def source_of_an_index_is_split(scene: Scene) -> None:
    add_index(scene)
    scene.add(scene.high)
    _split(scene)
    for name in scene.writes:
        scene.add(name)


def source_is_split_during_a_backfill(scene: Scene) -> None:
    readers = [node.product._indexes.feeder.reader for node in scene.nodes]
    for reader in readers:
        reader.bucket._rate = 2.0
    begin_index(scene)
    scene.wait(lambda: any(reader.running for reader in readers))
    _split(scene)


def partition_with_a_stream_is_split(scene: Scene) -> None:
    stream = add_stream(scene)
    scene.add(scene.high)
    _split(scene)
    scene.add(scene.high)
    shards = scene.must("DescribeStream", StreamArn=stream)["StreamDescription"]["Shards"]
    parents = {each.get("ParentShardId") for each in shards}
    for each in shards:
        if each["ShardId"] in parents and "EndingSequenceNumber" not in each["SequenceNumberRange"]:
            scene.world.violate("shards", ("a parent is open", each))


# --- replicas ---


def child_is_led_at_once(scene: Scene) -> None:
    child = _await_proposal(scene)
    if not scene.world.run(scene.world.now + LED_WITHIN_S, lambda: bool(scene.leading(child))):
        scene.world.violate("led-late", child)


def follower_lags_behind_a_split(scene: Scene) -> None:
    """The admin finds the child missing on a node whose parent still has the child's keys."""
    *_, node = scene.roles(scene.high)
    scene.cut_off(node)
    _split(scene)
    _await_repairs(scene)
    for one, other in combinations(node.replicas.values(), 2):
        if one.start < other.end and other.start < one.end:
            scene.world.violate("keys-held-twice", (node.name, one.group_id, other.group_id))
    scene.network.heal()


def follower_misses_a_split(scene: Scene) -> None:
    with scene.left_behind() as node:
        child = scene.view.group(_split(scene))
    parent = scene.group(scene.high)
    scene.await_copy(node, parent)
    if node.replicas[parent].end > child.start:
        scene.world.violate("keys-held-twice", (node.name, parent, child.group))


def leader_changes_before_the_catalog_knows(scene: Scene) -> None:
    with _kept_from_the_catalog():
        child = _await_proposal(scene)
        scene.wait(lambda: scene.leading(child))
        scene.hand_over(scene.group(scene.high), scene.roles(scene.high)[1])
    scene.settle()
    scene.expect(scene.high, 1)


def repair_comes_before_the_catalog_knows(scene: Scene) -> None:
    with _kept_from_the_catalog():
        _await_proposal(scene)
        _await_repairs(scene)
    scene.expect(scene.high, 1)

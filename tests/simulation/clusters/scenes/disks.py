"""Disks that are full, damaged, replaced or behind, each just when the cluster depends on them."""

from collections.abc import Callable

from storagenode.engines.engine import DATA
from storagenode.groups import grouping
from tests.simulation.clusters.copies import create
from tests.simulation.clusters.processes import StorageProcess
from tests.simulation.clusters.scenes.stage import FOR_GOOD_S, SETTLE_S, Scene
from tests.simulation.parts import wait
from tests.simulation.scenes.counters import addition

ELECTION_S = 3.0
"""Within this time two nodes that can elect a leader have done so."""
STAYS_ALONE = grouping, "REST_S", FOR_GOOD_S
"""The patch for scenes in which a partition needs a log of its own."""


def power_cut_after_a_restart(scene: Scene) -> None:
    """A process dies with a batch in the page cache. Its next life builds on that, and then the machine goes."""
    *_, node = scene.roles(scene.high)
    node.hung_until = FOR_GOOD_S
    scene.add(scene.high)
    scene.wait(lambda: node.files.in_flight)
    file = node.machine.log[max(node.machine.log)]
    file.data += node.files.in_flight
    node.files.in_flight, node.hung_until = None, 0.0
    node.end(machine=False)
    node.restart()
    scene.wait(lambda: any(each.synced for each in node.machine.log.values() if each is not file))
    scene.run(0.3)
    del file.data[file.synced :]
    node.end(machine=True)
    node.restart()
    scene.run(0.5)
    scene.expect(scene.high, 2)


def write_while_the_followers_are_full(scene: Scene) -> None:
    write = scene.unsent(addition(scene.high))
    leader, *followers = scene.roles(scene.high)
    scene.world.has_broken_disks = True
    for node in followers:
        node.machine.is_full = node.machine.may_end_process = True
    answers = scene.deliver(leader, write)
    is_acknowledged = scene.world.run(scene.world.now + 0.1, answers.__len__)
    for node in scene.nodes:
        node.end(machine=True)
        node.machine.is_full = False
    for node in followers:
        node.restart()
    scene.expect(scene.high, 1 + is_acknowledged)
    leader.restart()


def _second_copy_is_lost(scene: Scene, damage: Callable[[StorageProcess], None]) -> None:
    """Two nodes have a write. One is away, and the other must not help the third to forget it."""
    write = scene.unsent(addition(scene.high))
    leader, holder, third = scene.roles(scene.high)
    third.end(machine=False)
    answers = scene.deliver(leader, write)
    scene.wait(lambda: answers)
    for node in (leader, holder):
        node.end(machine=False)
    scene.world.has_broken_disks = True
    damage(holder)
    for node in (holder, third):
        node.restart()
    scene.run(ELECTION_S)
    leader.restart()
    scene.expect(scene.high, 2)


def last_batch_of_the_log_rots(scene: Scene) -> None:
    def flip(node: StorageProcess) -> None:
        file = node.machine.log[max(n for n, each in node.machine.log.items() if each.batches)]
        start, end = file.batches[-1]
        file.data[(start + end) // 2] ^= 1
        node.machine.was_damaged = True

    _second_copy_is_lost(scene, flip)


def disk_with_the_second_copy_is_wiped(scene: Scene) -> None:
    _second_copy_is_lost(scene, lambda node: node.machine.wipe())


def digit_of_an_item_rots(scene: Scene) -> None:
    scene.await_checkpoints()
    machine, key = scene.roles(scene.high)[0].machine, DATA + scene.key(scene.high)
    head, _, tail = machine.engine.get(key).rpartition(b'"1"')
    machine.store.durable[key] = machine.flipped[key] = head + b'"3"' + tail
    machine.engine.rot(key, machine.flipped[key])
    machine.was_damaged = scene.world.has_broken_disks = True
    if (found := scene.read(scene.high)) != 1:
        scene.world.violate("never-written", found)


def replica_has_a_false_record(scene: Scene) -> None:
    scene.await_checkpoints()
    *_, node = scene.roles(scene.high)
    replica = node.replicas[scene.group(scene.high)]
    node.machine.falsify(scene.world.rng, replica.start, replica.end)
    scene.world.has_broken_disks = True


def snapshot_is_installed_under_writes(scene: Scene) -> None:
    scene.leave(scene.low)
    *_, node = scene.roles(scene.low)
    replica = node.replicas[scene.group(scene.low)]
    scene.world.has_broken_disks = True
    with scene.busy(scene.low):
        node.run(lambda: replica.fail("damaged"))
        scene.await_copy(node, replica.group_id)
        scene.run(0.2)


def majority_needs_a_snapshot_of_a_restarted_node(scene: Scene) -> None:
    """The node's log does not say that its last entry is committed, and no commit is possible without the copy."""
    scene.leave(scene.low)
    leader, away, behind = scene.roles(scene.low)
    behind.end(machine=False)
    scene.cut_logs()
    scene.add(scene.low)
    value = scene.read(scene.low)
    for node in (leader, away):
        node.end(machine=False)
    for node in (leader, behind):
        node.restart()
    scene.run(ELECTION_S)
    scene.expect(scene.low, value)
    away.restart()


def disk_is_replaced_after_the_clocks_went_back(scene: Scene) -> None:
    for process in scene.cluster.processes:
        process.wall_offset_s -= 100.0
    scene.run(3.0)
    *_, node = scene.roles(scene.high)
    node.end(machine=True)
    node.machine.wipe()
    node.restart()


def all_machines_are_replaced_in_turn(scene: Scene) -> None:
    cluster, admin = scene.cluster, scene.cluster.admins[0]

    def why_not() -> bool:
        # Until a job has ended, the other nodes may still need the vote of the next one that goes.
        is_whole = all(map(cluster.is_whole_but_for, scene.nodes))
        return bool(admin.product.catalog.view.jobs) or not is_whole

    for node in list(scene.nodes):
        cluster.add_node(f"new-{node.name}", node.az).send_at_once()
        scene.run(0.5)
        cluster.remove_node(node)
        wait(scene.world, why_not, "not-repaired", SETTLE_S)
    create(cluster, "afterwards")

"""Writes that come twice or late, and reads at a replica that does not have the newest state."""

from msgspec import structs

from proto.wire.messages import Get, Refused, Value, Written
from raft.group import Role
from tests.simulation.clusters.clients import definition, item_of
from tests.simulation.clusters.copies import call
from tests.simulation.clusters.scenes.stage import FOR_GOOD_S, Scene
from tests.simulation.clusters.walks import TABLE
from tests.simulation.scenes.counters import addition


def write_repeated_after_a_clock_jump(scene: Scene) -> None:
    write = scene.unsent(addition(scene.high))
    scene.answer_to(write)
    for process in scene.cluster.processes:
        process.wall_offset_s += 100.0
    scene.run(1.0)
    scene.add(scene.high)
    scene.answer_to(structs.replace(write, is_repeated=True))
    scene.expect(scene.high, 3)


def write_repeated_to_a_leader_that_is_not_ready(scene: Scene) -> None:
    write = scene.unsent(addition(scene.high))
    scene.answer_to(write)
    leader, *others = scene.roles(scene.high)
    leader.end(machine=False)

    def elected() -> list:
        return [node for node in others if node.replicas[write.group].role is Role.LEADER]

    scene.wait(elected)
    answers = scene.deliver(elected()[0], structs.replace(write, is_repeated=True))
    scene.wait(lambda: answers)
    leader.restart()
    scene.expect(scene.high, 2)


def first_copy_behind_a_refusal(scene: Scene) -> None:
    write = scene.unsent(addition(scene.high, at_least=2))
    assert isinstance(scene.answer_to(structs.replace(write, is_repeated=True)), Refused)
    scene.add(scene.high)
    if isinstance(answer := scene.answer_to(write), Written):
        scene.world.violate("refused-but-done", answer)
    scene.expect(scene.high, 2)


def condition_fails_by_a_write_that_is_lost(scene: Scene) -> None:
    lost = scene.unsent(addition(scene.high))
    if_one = scene.unsent(addition(scene.high) | {"ConditionExpression": "n = :one"})
    leader, *others = scene.roles(scene.high)
    scene.cut_off(leader)
    scene.deliver(leader, lost)
    answers = scene.deliver(leader, if_one)
    scene.wait(lambda: any(node.replicas[lost.group].status.is_leading for node in others))
    scene.network.heal()
    scene.wait(lambda: answers)
    scene.expect(scene.high, 1)
    if isinstance(answers[0], Refused):
        scene.world.violate("refused-without-cause", answers[0])


def read_at_a_leader_that_was_paused(scene: Scene) -> None:
    group = scene.group(scene.high)
    leader, *others = scene.roles(scene.high)
    leader.pause(FOR_GOOD_S)
    scene.wait(lambda: any(node.replicas[group].status.is_leading for node in others))
    scene.add(scene.high)
    answers = scene.deliver(leader, Get(1, group, scene.key(scene.high), True))
    if answers and isinstance(answers[0], Value):
        scene.world.violate("old-read", answers[0])
    leader.end(machine=False)
    leader.restart()


def _hold_up_the_nearest_replica(scene: Scene) -> None:
    """The node in the router's zone, which gets its eventual reads, hears of no further write."""
    nearest, leader, _ = scene.nodes
    scene.hand_over(scene.group(scene.high), leader)
    scene.values()
    scene.run(0.2)
    scene.network.block(leader, nearest, 0.3)


def _glance(scene: Scene, known: int) -> None:
    if (found := scene.read(scene.high, is_strong=False)) != known:
        scene.world.violate("session", f"{found} after {known}")


def eventual_read_behind_a_write(scene: Scene) -> None:
    _hold_up_the_nearest_replica(scene)
    scene.add(scene.high)
    _glance(scene, 2)


def eventual_read_behind_a_strong_one(scene: Scene) -> None:
    of_another_router = scene.unsent(addition(scene.high))
    _hold_up_the_nearest_replica(scene)
    answers = scene.deliver(scene.roles(scene.high)[0], of_another_router)
    scene.wait(lambda: answers)
    scene.expect(scene.high, 2)
    _glance(scene, 2)


def key_of_a_local_index_changes(scene: Scene) -> None:
    scene.must("CreateTable", **definition(TABLE, 1, has_indexes=True))
    for number in (1, 2):
        call(scene.cluster, "PutItem", TableName=TABLE, Item=item_of("a", number))

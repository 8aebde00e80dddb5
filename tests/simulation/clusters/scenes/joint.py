"""Transactions over partitions of one shared group: one entry, and done once."""

from collections.abc import Callable

from msgspec import structs

from datamodel.items.stored_items import record_timestamp
from proto.wire.messages import Answer
from proto.wire.transaction_messages import CANCEL, DECIDE, JOINT, PREPARE
from router.routing.joint_routes import APART_S
from storagenode.engines.engine import DATA
from storagenode.groups.generations import FIRST_SLOT
from storagenode.groups.shared_group import SharedGroup
from storagenode.replicas.request_memory import RequestMemory
from tests.simulation.patching import mutated, no
from tests.simulation.scenes.counters import Counters, Json, addition


def codes(reply: tuple[int, Json]) -> list[str]:
    return [reason["Code"] for reason in reply[1].get("CancellationReasons", ())]


def _require(counters: Counters, holds: bool, kind: str) -> None:
    if not holds:
        counters.world.violate(kind, counters.values())


def is_one_entry(counters: Counters) -> None:
    node, replica = counters.leader(counters.low)
    shared: SharedGroup = replica.status.group.home
    # One partition has heard of a clock that is ahead.
    ahead = counters.replica(counters.high)
    ahead.deciding.follow(ahead.timestamp + 10_000_000)
    index, counters.steps = shared.index, []
    assert counters.transact()[0] == 200
    assert counters.steps == [JOINT]
    _require(counters, shared.index == index + 1, "several-entries")
    names = counters.low, counters.high
    records = [node.machine.engine.get(DATA + counters.key(name)) for name in names]
    _require(counters, len(set(map(record_timestamp, records))) == 1, "several-times")
    for name in names:
        seen = counters.client.route(counters.group(name)).position
        _require(counters, seen == counters.replica(name).applied_index, "position-not-seen")


def meets_an_intent(counters: Counters) -> None:
    counters.step(PREPARE)
    reply = counters.transact()
    _require(counters, reply[0] != 200, "intent-passed")
    assert codes(reply) == ["TransactionConflict", "None"]
    counters.step(CANCEL)  # heard of, and in no entry yet
    counters.steps = []
    _require(counters, counters.transact()[0] == 200, "refused-without-cause")
    assert counters.steps == [JOINT]


def answer_is_lost(counters: Counters, meanwhile: Callable[[], None] = lambda: None) -> None:
    low, high = counters.values()
    request, on_answer, replies = counters.hold_joint()
    lost: list[Answer] = []
    counters.send(request, lost.append)
    counters.wait(lambda: lost)
    position = counters.replica(counters.high).applied_index
    meanwhile()
    counters.send(structs.replace(request, is_repeated=True), on_answer)
    counters.wait(lambda: replies)
    assert replies[0][0] == 200
    assert counters.client.route(counters.group(counters.high)).position >= position
    _require(counters, counters.values() == (low + 1, high + 1), "done-twice")


def first_copy_comes_behind_the_other_protocol(counters: Counters) -> None:
    counters.world.run(counters.world.now + APART_S)
    counters.come_together()
    low, high = counters.values()
    request, on_answer, replies = counters.hold_joint()
    counters.move(counters.high, FIRST_SLOT)  # it leaves, and comes back
    counters.send(structs.replace(request, is_repeated=True), on_answer)
    counters.wait(lambda: replies)
    assert replies[0][0] == 200
    assert DECIDE in counters.steps
    counters.come_together()
    answers: list[Answer] = []
    counters.send(request, answers.append)
    counters.wait(lambda: answers)
    _require(counters, counters.values() == (low + 1, high + 1), "done-twice")


def first_copy_comes_behind_a_refusal(counters: Counters) -> None:
    low, high = counters.values()
    request, on_answer, replies = counters.hold_joint(at_least=high + 1)
    counters.send(structs.replace(request, is_repeated=True), on_answer)
    counters.wait(lambda: replies)
    assert codes(replies[0]) == ["ConditionalCheckFailed", "None"]
    counters.call("UpdateItem", addition(counters.high))
    # So late that the primary partition remembers no request of that time.
    counters.replica(counters.low).memory.expire(1 << 60)
    answers: list[Answer] = []
    # The floor under forgotten requests would refuse the copy too.
    with mutated(((RequestMemory, "may_have_forgotten", no),)):
        counters.send(request, answers.append)
        counters.wait(lambda: answers)
    _require(counters, counters.values() == (low, high + 1), "refused-but-done")


def key_of_a_part_is_split_off(counters: Counters) -> None:
    request, on_answer, replies = counters.hold_joint()
    counters.split(counters.high)
    counters.send(request, on_answer)
    counters.wait(lambda: replies)
    assert replies[0][0] == 200
    assert DECIDE in counters.steps
    assert counters.values() == (2, 2)

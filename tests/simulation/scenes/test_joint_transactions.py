"""Transactions over partitions of one shared group, in a simulated cluster: one entry, and done once.

Each scenario must hold, and must fail when its rule is switched off (`clusters.mutations.joint`).
"""

from collections.abc import Callable

import pytest
from msgspec import structs

from datamodel.items.stored_items import record_timestamp
from proto.wire.messages import Answer
from proto.wire.transaction_messages import ASK, CANCEL, COMMIT, DECIDE, JOINT, PREPARE
from router.routing.joint_routes import APART_S
from storagenode.engines.engine import DATA
from storagenode.groups.generations import FIRST_SLOT
from storagenode.groups.shared_group import SharedGroup
from storagenode.replicas.request_memory import RequestMemory
from tests.simulation.clusters.mutations.joint import DIRECTED_MUTATIONS, JOINT_MUTATIONS
from tests.simulation.options import Violation
from tests.simulation.patching import mutated, no
from tests.simulation.scenes.counters import Counters, Json, addition


def codes(reply: tuple[int, Json]) -> list[str]:
    return [reason["Code"] for reason in reply[1].get("CancellationReasons", ())]


def check(counters: Counters, scenario: Callable[[Counters], None], *bugs: str) -> None:
    """The scenario holds, and then fails with each of these rules switched off."""
    scenario(counters)
    for bug in bugs:
        patch = (JOINT_MUTATIONS | DIRECTED_MUTATIONS)[f"joint: {bug}"]
        with mutated((patch,)), pytest.raises(AssertionError, match="harm"):
            scenario(counters)


def is_one_entry(counters: Counters) -> None:
    node, replica = counters.leader(counters.low)
    shared: SharedGroup = replica.status.group.home
    # One partition has heard of a clock that is ahead.
    ahead = counters.replica(counters.high)
    ahead.deciding.follow(ahead.timestamp + 10_000_000)
    index, counters.steps = shared.index, []
    assert counters.transact()[0] == 200
    assert counters.steps == [JOINT]
    assert shared.index == index + 1, "harm"
    names = counters.low, counters.high
    records = [node.machine.engine.get(DATA + counters.key(name)) for name in names]
    assert record_timestamp(records[0]) == record_timestamp(records[1]), "harm"
    for name in names:
        seen = counters.client.route(counters.group(name)).position
        assert seen == counters.replica(name).applied_index, "harm"


def test_a_transaction_is_one_entry_with_one_time_that_its_router_has_seen(counters):
    loads = [counters.replica(name).status.load for name in (counters.low, counters.high)]
    before = [load.writes for load in loads]
    is_one_entry(counters)
    assert [load.writes for load in loads] == [each + 1 for each in before]
    assert [load.joint_transactions for load in loads] == [1, 0]
    check(
        counters,
        is_one_entry,
        "shares at their own times",
        "forgotten by its router",
        "shares in several entries",
    )


def test_a_part_that_a_node_cannot_read_fails_its_transaction_once_and_whole(counters, monkeypatch):
    failures, before = [], counters.values()
    monkeypatch.setattr(
        "storagenode.replicas.failures.log.error", lambda *_, **said: failures.append(said)
    )
    request, on_answer, replies = counters.hold_joint()
    (part,) = request.others
    part.actions[0] = structs.replace(part.actions[0], values=b"{")
    counters.send(request, on_answer)
    counters.wait(lambda: replies)
    assert (replies[0][0], len(failures), counters.values()) == (500, 1, before)
    assert counters.transact()[0] == 200


def test_reasons_tokens_and_capacity_are_as_with_intents(counters):
    counters.bring_tokens_together()
    assert codes(counters.transact(at_least=9)) == ["ConditionalCheckFailed", "None"]
    first = counters.transact(ClientRequestToken="once", ReturnConsumedCapacity="TOTAL")
    assert first[1]["ConsumedCapacity"][0]["CapacityUnits"] == 4
    assert counters.transact(ClientRequestToken="once", ReturnConsumedCapacity="TOTAL")[0] == 200
    assert counters.steps[-4:] == [JOINT, JOINT, COMMIT, COMMIT]
    assert counters.values() == (2, 2)
    # The other protocol knows the token too.
    counters.leave(counters.high)
    assert counters.transact(ClientRequestToken="once", ReturnConsumedCapacity="TOTAL")[0] == 200
    assert PREPARE in counters.steps
    assert counters.values() == (2, 2)


@pytest.mark.parametrize("is_joint", [True, False])
def test_a_router_that_has_only_repeated_a_transaction_has_seen_it(counters, is_joint):
    counters.bring_tokens_together()
    if not is_joint:
        counters.leave(counters.high)
    assert counters.transact(ClientRequestToken="once")[0] == 200
    routes = [counters.client.route(counters.group(name)) for name in (counters.low, counters.high)]
    written = [route.position for route in routes]
    for route in routes:
        route.position = 0
    assert counters.transact(ClientRequestToken="once")[0] == 200
    assert all(route.position >= at > 0 for route, at in zip(routes, written, strict=True))


def meets_an_intent(counters: Counters) -> None:
    counters.step(PREPARE)
    reply = counters.transact()
    assert codes(reply) == ["TransactionConflict", "None"], "harm"
    counters.step(CANCEL)  # heard of, and in no entry yet
    counters.steps = []
    assert counters.transact()[0] == 200, "harm"
    assert counters.steps == [JOINT]


def test_an_intent_is_in_the_way_until_its_end_is_received(counters):
    check(counters, meets_an_intent, "before what was heard of", "passes intents")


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
    assert counters.values() == (low + 1, high + 1), "harm"


def test_a_retry_is_not_done_again(counters):
    check(counters, answer_is_lost, "not remembered")
    answer_is_lost(counters, lambda: counters.leave(counters.high))


def test_a_retry_is_not_done_again_when_the_primary_has_split_and_left(counters):
    def meanwhile() -> None:
        counters.split(counters.low)
        counters.leave(counters.low)

    answer_is_lost(counters, meanwhile)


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
    assert counters.values() == (low + 1, high + 1), "harm"


def test_a_late_first_copy_does_nothing_behind_the_other_protocol(counters):
    check(counters, first_copy_comes_behind_the_other_protocol, "a first copy is not ruled out")
    assert ASK in counters.steps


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
    counters.send(request, answers.append)
    counters.wait(lambda: answers)
    assert counters.values() == (low, high + 1), "harm"


def test_a_late_first_copy_does_nothing_behind_a_refusal(counters, monkeypatch):
    # The floor under forgotten requests would refuse the copy too.
    monkeypatch.setattr(RequestMemory, "may_have_forgotten", no)
    check(counters, first_copy_comes_behind_a_refusal, "given up and done all the same")


@pytest.mark.parametrize("has_rule", [True, False])
def test_a_part_whose_key_was_split_off_goes_the_other_way(counters, has_rule, caplog):
    request, on_answer, replies = counters.hold_joint()
    counters.split(counters.high)
    counters.send(request, on_answer)
    if not has_rule:
        with (
            mutated((JOINT_MUTATIONS["joint: done behind a split"],)),
            pytest.raises(Violation, match="fatal"),
        ):
            counters.wait(lambda: False)
        assert "an entry writes outside the partition" in caplog.text
        return
    counters.wait(lambda: replies)
    assert replies[0][0] == 200
    assert DECIDE in counters.steps
    assert counters.values() == (2, 2)


def test_a_partition_at_its_limit_refuses_its_part(counters):
    mark = counters.replica(counters.high).status.load.write_mark
    mark.stop -= 100_000
    assert codes(counters.transact()) == ["ThrottlingError", "None"]
    assert counters.values() == (1, 1)


def test_indexes_and_the_stream_get_what_one_entry_did_in_two_tables(counters):
    def keys(*names: str) -> list[Json]:
        kinds = zip(names, ("HASH", "RANGE"), strict=False)
        return [{"AttributeName": name, "KeyType": kind} for name, kind in kinds]

    def index(name: str, *names: str) -> list[Json]:
        return [
            {"IndexName": name, "KeySchema": keys(*names), "Projection": {"ProjectionType": "ALL"}}
        ]

    item = {name: {"S": name} for name in ("pk", "sk", "day")}
    orders = {
        "TableName": "orders",
        "KeySchema": keys("pk", "sk"),
        "AttributeDefinitions": [{"AttributeName": name, "AttributeType": "S"} for name in item],
        "LocalSecondaryIndexes": index("local", "pk", "day"),
        "GlobalSecondaryIndexes": index("global", "day"),
        "StreamSpecification": {"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"},
        "BillingMode": "PAY_PER_REQUEST",
    }
    stream = {
        "StreamArn": counters.call("CreateTable", orders)[1]["TableDescription"]["LatestStreamArn"]
    }
    counters.world.run(counters.world.now + 1.0)
    counters.call("Scan", {"TableName": "orders", "ConsistentRead": True})  # it learns who leads
    counters.steps = []
    actions = [{"Put": {"TableName": "orders", "Item": item}}, {"Update": addition(counters.low)}]
    assert counters.call("TransactWriteItems", {"TransactItems": actions})[0] == 200
    assert (counters.steps, counters.values()) == ([JOINT], (2, 1))
    for name in ("local", "global"):
        assert counters.call("Scan", {"TableName": "orders", "IndexName": name})[1]["Items"] == [
            item
        ]
    shards = counters.call("DescribeStream", stream)[1]["StreamDescription"]["Shards"]
    records = []
    for shard in shards:
        start = stream | {"ShardId": shard["ShardId"], "ShardIteratorType": "TRIM_HORIZON"}
        records += counters.call("GetRecords", counters.call("GetShardIterator", start)[1])[1][
            "Records"
        ]
    assert [record["dynamodb"]["NewImage"] for record in records] == [item]

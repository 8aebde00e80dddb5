"""Transactions over partitions of one shared group, in a simulated cluster: one entry, and done once."""

import pytest
from msgspec import structs

from proto.wire.transaction_messages import ASK, COMMIT, JOINT, PREPARE
from tests.simulation.clusters.scenes import joint
from tests.simulation.clusters.scenes.joint import answer_is_lost, codes
from tests.simulation.scenes.counters import Json, addition


def test_a_transaction_is_one_entry_with_one_time_that_its_router_has_seen(counters):
    loads = [counters.replica(name).status.load for name in (counters.low, counters.high)]
    before = [load.writes for load in loads]
    joint.is_one_entry(counters)
    assert [load.writes for load in loads] == [each + 1 for each in before]
    assert [load.joint_transactions for load in loads] == [1, 0]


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


def test_an_intent_is_in_the_way_until_its_end_is_received(counters):
    joint.meets_an_intent(counters)


def test_a_retry_is_not_done_again(counters):
    answer_is_lost(counters)
    answer_is_lost(counters, lambda: counters.leave(counters.high))


def test_a_retry_is_not_done_again_when_the_primary_has_split_and_left(counters):
    def meanwhile() -> None:
        counters.split(counters.low)
        counters.leave(counters.low)

    answer_is_lost(counters, meanwhile)


def test_a_late_first_copy_does_nothing_behind_the_other_protocol(counters):
    joint.first_copy_comes_behind_the_other_protocol(counters)
    assert ASK in counters.steps


def test_a_late_first_copy_does_nothing_behind_a_refusal(counters):
    joint.first_copy_comes_behind_a_refusal(counters)


def test_a_part_whose_key_was_split_off_goes_the_other_way(counters):
    joint.key_of_a_part_is_split_off(counters)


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

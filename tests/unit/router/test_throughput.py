"""Requests to tables that have no throughput left: what each operation answers, and that nothing was asked for."""

from dataclasses import replace
from unittest import mock

import pytest

from catalog.throughput.refusals import INDEX_WRITES_EXCEEDED
from datamodel.items.global_indexes import GlobalIndex
from proto.wire.messages import Refused, Unavailable, WrongPartition
from proto.wire.transaction_messages import PREPARE
from tests.unit.router.harness import Harness, NoLedger, table, thing

ARN = "arn:aws:dynamodb:us-east-1:000000000000:table/Things"
TABLE_TEXT = (
    "The level of configured provisioned throughput for the table was exceeded. "
    "Consider increasing your provisioning level with the UpdateTable API."
)
EXCEEDED = "com.amazonaws.dynamodb.v20120810#ProvisionedThroughputExceededException"
LARGE = {"S": "x" * 20_000}


def provisioned(read=1, write=1, **more):
    return replace(table(**more), billing_mode="PROVISIONED", read_units=read, write_units=write)


def harness_with(row, *, enforces=True):
    return Harness(enforces=enforces).add_table(row)


@pytest.fixture
def spent():
    """A table whose reads and writes are used up; it holds the item `a`."""
    things = harness_with(provisioned())
    things.put(thing("a", x=LARGE))
    things.ok("GetItem", Key=thing("a"), ConsistentRead=True)
    things.storage.requests.clear()
    return things


def exceeded(reason, resource=ARN):
    return {
        "__type": EXCEEDED,
        "message": TABLE_TEXT,
        "ThrottlingReasons": [{"reason": reason, "resource": resource}],
    }


def transact_put(pk):
    return {"Put": {"TableName": "Things", "Item": thing(pk)}}


WRITES = [
    ("PutItem", {"Item": thing("b")}),
    ("DeleteItem", {"Key": thing("a")}),
    ("UpdateItem", {"Key": thing("a"), "UpdateExpression": "REMOVE x"}),
    ("BatchWriteItem", {"RequestItems": {"Things": [{"PutRequest": {"Item": thing("b")}}]}}),
    ("ExecuteStatement", {"Statement": "INSERT INTO Things VALUE {'pk': 'b'}"}),
    ("TransactWriteItems", {"ClientRequestToken": "t", "TransactItems": [transact_put("b")]}),
]
READS = [
    ("GetItem", {"Key": thing("a")}),
    ("Query", {"KeyConditionExpression": "pk = :p", "ExpressionAttributeValues": {":p": {"S": "a"}}}),
    ("Scan", {}),
    ("BatchGetItem", {"RequestItems": {"Things": {"Keys": [thing("a")]}}}),
    ("ExecuteStatement", {"Statement": "SELECT * FROM Things"}),
]  # fmt: skip


@pytest.mark.parametrize(
    ("operation", "members", "reason"),
    [(*write, "TableWriteProvisionedThroughputExceeded") for write in WRITES]
    + [(*read, "TableReadProvisionedThroughputExceeded") for read in READS],
)
def test_nothing_is_asked_for_when_nothing_is_left(spent, operation, members, reason):
    named = {} if "Items" in str(members) or "Statement" in members else {"TableName": "Things"}
    assert spent.request(operation, {**named, **members}) == (400, exceeded(reason))
    assert not spent.storage.requests


def test_reads_and_writes_are_apart():
    things = harness_with(provisioned())
    things.put(thing("a", x=LARGE))
    things.ok("GetItem", Key=thing("a"))


def test_time_brings_new_units(spent):
    usage = spent.tables.get("Things").usage
    usage.writes.go_on_alone(spent.time)  # no other router wants any
    spent.time += 18
    assert spent.error("PutItem", Item=thing("b"))[1] == "ProvisionedThroughputExceededException"
    spent.time += 2
    spent.put(thing("b"))


def test_what_is_wrong_is_said_first(spent):
    assert spent.error("PutItem", Item={"other": {"S": "a"}})[1] == "ValidationException"
    assert spent.error("GetItem", Key={"pk": {"N": "1"}})[1] == "ValidationException"


def test_transactions_are_cancelled_with_the_reason(spent):
    spent.add_table(table(name="Others", table_id=301), first_group=9)
    other = {"Put": {"TableName": "Others", "Item": thing("b")}}
    status, body = spent.request(
        "TransactWriteItems", {"TransactItems": [other, transact_put("b")]}
    )
    assert status == 400
    assert body["CancellationReasons"] == [
        {"Code": "None"},
        {"Code": "ProvisionedThroughputExceeded", "Message": TABLE_TEXT},
    ]
    get = {"Get": {"TableName": "Things", "Key": thing("a")}}
    status, body = spent.request("TransactGetItems", {"TransactItems": [get]})
    assert body["CancellationReasons"][0]["Code"] == "ProvisionedThroughputExceeded"
    assert not spent.storage.requests


def test_members_of_a_batch_of_statements_fail_by_themselves(spent):
    statements = [{"Statement": "INSERT INTO Things VALUE {'pk': 'b'}"}]
    body = spent.request("BatchExecuteStatement", {"Statements": statements})[1]
    assert body["Responses"][0]["Error"] == {
        "Code": "ProvisionedThroughputExceeded",
        "Message": TABLE_TEXT,
    }


def test_a_batch_does_what_it_can():
    things = harness_with(provisioned(read=3, write=5))
    requests = [{"PutRequest": {"Item": thing(str(n))}} for n in range(8)]
    body = things.request("BatchWriteItem", {"RequestItems": {"Things": requests}})[1]
    assert body["UnprocessedItems"] == {"Things": requests[5:]}
    keys = [thing(str(n)) for n in range(8)]
    wanted = {"Keys": keys, "ConsistentRead": True}
    body = things.request("BatchGetItem", {"RequestItems": {"Things": wanted}})[1]
    assert len(body["Responses"]["Things"]) == 3
    assert body["UnprocessedKeys"]["Things"]["Keys"] == keys[3:]


def test_a_page_ends_where_throughput_does():
    things = harness_with(provisioned(read=20, write=1000))
    things.put(*(thing(f"{n:02}", x=LARGE) for n in range(40)))
    body = things.ok("Scan", ConsistentRead=True, ReturnConsumedCapacity="TOTAL")
    # 20 units are 80 KB, and the item that crosses that is in the page.
    assert (body["Count"], body["ConsumedCapacity"]["CapacityUnits"]) == (5, 25.0)
    assert "LastEvaluatedKey" in body
    assert things.error("Scan")[1] == "ProvisionedThroughputExceededException"


INDEX = GlobalIndex(
    "byg", 1, (("g", "S"),), status="ACTIVE", read_units=1, write_units=1, projection="ALL"
)


def test_an_index_throttles_its_table_and_is_read_by_itself():
    things = harness_with(provisioned(read=100, write=100, global_indexes=(INDEX,)))
    things.put(thing("a", g={"S": "x"}, x=LARGE))
    status, body = things.request("PutItem", {"TableName": "Things", "Item": thing("b")})
    assert status == 400
    assert body["message"].startswith(
        "The level of configured provisioned throughput for one or more"
    )
    assert body["ThrottlingReasons"] == [
        {"reason": "IndexWriteProvisionedThroughputExceeded", "resource": f"{ARN}/index/byg"}
    ]
    query = {
        "TableName": "Things",
        "IndexName": "byg",
        "KeyConditionExpression": "g = :g",
        "ExpressionAttributeValues": {":g": {"S": "x"}},
    }
    assert things.request("Query", query)[0] == 200
    resource = f"{ARN}/index/byg"
    assert things.request("Query", query) == (
        400,
        exceeded("IndexReadProvisionedThroughputExceeded", resource),
    )
    things.ok("GetItem", Key=thing("a"))


def test_a_partition_that_is_full_says_so_by_billing_mode():
    def answer(row, operation, *, is_write, **members):
        things = harness_with(row)
        group = things.tables.get("Things").partitions.groups[0]
        refused = lambda id_: Refused(id_, "X", "", limited=(group, is_write))  # noqa: E731
        things.storage.weather = [refused]
        return things.request(operation, {"TableName": "Things", **members})[1]

    body = answer(provisioned(), "PutItem", is_write=True, Item=thing("a"))
    assert body == exceeded("TableWriteKeyRangeThroughputExceeded")
    body = answer(table(), "PutItem", is_write=True, Item=thing("a"))
    assert body["__type"] == "com.amazon.coral.availability#ThrottlingException"
    assert body["throttlingReasons"] == [
        {"reason": "TableWriteKeyRangeThroughputExceeded", "resource": ARN}
    ]
    body = answer(table(), "GetItem", is_write=False, Key=thing("a"))
    assert "throttlingReasons" not in body


def test_what_is_sent_again_is_not_refused():
    things = harness_with(provisioned(), enforces=True)
    entry = things.tables.get("Things")

    def moved(id_):
        entry.usage.writes.used += 100  # others were faster
        things.add_table(provisioned(version=2), first_group=5)
        return WrongPartition(id_, 1)

    things.storage.weather = [moved]
    things.put(thing("a"))


def test_nothing_is_refused_when_it_is_only_reported():
    things = harness_with(provisioned(), enforces=False)
    for n in range(5):
        things.put(thing(str(n), x=LARGE))
    things.ok("Scan")
    usage = things.metrics.table("Things")
    assert (usage.writes.refused, usage.writes.used) == (4, 100.0)


def test_a_transaction_that_meets_a_full_partition_is_cancelled():
    things = harness_with(table()).add_table(table(name="Others", table_id=301), first_group=9)
    actions = [transact_put("a"), {"Put": {"TableName": "Others", "Item": thing("a")}}]

    def answer(request):
        if request.step.kind == PREPARE:
            return Refused(request.id, "X", "", limited=(request.group, True))
        return None

    things.storage.intercept = answer
    status, body = things.request("TransactWriteItems", {"TransactItems": actions})
    assert status == 400
    assert [reason["Code"] for reason in body["CancellationReasons"]].count("ThrottlingError") == 1


@pytest.mark.parametrize(
    ("row", "code", "reason"),
    [
        (provisioned(100, 100, global_indexes=(INDEX,)), "Provisioned", "IndexWriteProvisioned"),
        (table(global_indexes=(INDEX,)), "Throttling", "IndexWriteKeyRange"),
        (table(global_indexes=(INDEX, replace(INDEX, name="other", number=2))), "Throttling", None),
    ],
)
def test_indexes_that_are_too_far_behind_are_named_if_known(row, code, reason):
    things = harness_with(row)
    things.storage.weather = [lambda id_: Refused(id_, "X", INDEX_WRITES_EXCEEDED)]
    status, body = things.request("PutItem", {"TableName": "Things", "Item": thing("a")})
    assert status == 400
    assert f"#{code}" in body["__type"]
    reasons = body.get("ThrottlingReasons") or body.get("throttlingReasons") or [{}]
    assert reasons[0].get("reason") == (reason and f"{reason}ThroughputExceeded")


def test_a_report_that_is_answered_after_the_stop_is_the_last_one():
    with (
        mock.patch.object(NoLedger, "call_later") as call_later,
        mock.patch.object(NoLedger, "call") as call,
    ):
        things = harness_with(provisioned())
        things.put(thing("a"))
        _, ring = call_later.call_args.args
        ring()
        _, on_answer, _ = call.call_args.args
        things.services.throughput.stop()
        call_later.reset_mock()
        on_answer(Unavailable(1, "shutting down"))
        call_later.assert_not_called()

"""Faults on request: which requests they hit, what clients get, and what is stored afterwards."""

from concurrent.futures import ThreadPoolExecutor
from decimal import Decimal

import grpc
import pytest
from botocore.exceptions import ConnectionClosedError

from quorate import dynamodb_pb2, dynamodb_pb2_grpc
from tests.local.testing.calls import (
    PAGES,
    READS,
    RED,
    RED_ONES,
    THINGS,
    TRANSACTED_READS,
    WRITES,
    failure,
    insert,
    key,
    puts,
    select,
    stored,
)


def test_every_operation_is_matched_by_direction_table_and_key(db, client):
    client.put_item(**THINGS, Item=RED)
    others = [db.faults.error(table="other"), db.faults.error(key={"pk": "b"})]
    reads = db.faults.error(operation="reads", table="things", key={"pk": "a"})
    writes = db.faults.error(operation="writes", table="things", key=key())
    for name, request in READS + TRANSACTED_READS + WRITES:
        assert failure(getattr(client, name), **request)["Error"]["Code"] == "InternalServerError"
    assert (reads.hits, writes.hits) == (len(READS + TRANSACTED_READS), len(WRITES))
    assert [fault.hits for fault in others] == [0, 0]
    assert client.scan(**THINGS)["Items"] == [RED]


def test_counting_and_chance(db, client):
    def pattern(count, **selection):
        with db.faults.throttle(**selection):
            return [bool(failure(client.get_item, **THINGS, Key=key())) for _ in range(count)]

    assert pattern(4, skip=1, times=2) == [False, True, True, False]
    first = pattern(12, probability=0.5, seed=1)
    assert first == pattern(12, probability=0.5, seed=1) != pattern(12, probability=0.5, seed=2)


def test_throttling_of_a_provisioned_table_by_number_and_binary_key(db, client):
    db.create_table(
        TableName="fixed",
        AttributeDefinitions=[
            {"AttributeName": "pk", "AttributeType": "N"},
            {"AttributeName": "sk", "AttributeType": "B"},
        ],
        ProvisionedThroughput={"ReadCapacityUnits": 5, "WriteCapacityUnits": 5},
    )
    arn = client.describe_table(TableName="fixed")["Table"]["TableArn"]
    db.faults.throttle(table="fixed", key={"pk": Decimal("1.0E1"), "sk": b"\xff"})
    answer = failure(client.put_item, TableName=arn, Item={"pk": 10, "sk": b"\xff"})
    assert answer["Error"]["Code"] == "ProvisionedThroughputExceededException"
    reason = {"reason": "TableWriteProvisionedThroughputExceeded", "resource": arn}
    assert answer["ThrottlingReasons"] == [reason]
    assert db.requests()[-1].tables == ("fixed",)


def test_throttling_of_an_index_and_of_other_operations(db, client):
    db.faults.throttle(index="by-colour", key={"colour": "red"})
    assert failure(client.query, **RED_ONES)["Error"]["Code"] == "ThrottlingException"
    assert not failure(client.put_item, **THINGS, Item=RED)
    db.faults.throttle()
    assert not failure(client.list_tables)
    db.faults.throttle(operation="ListTables")
    assert failure(client.list_tables)["Error"]["Code"] == "ThrottlingException"


def test_batches_do_what_is_not_refused(db, client):
    db.faults.throttle(key={"pk": "b"})
    assert client.batch_write_item(RequestItems=puts("abc"))["UnprocessedItems"] == puts("b")
    assert failure(client.batch_write_item, RequestItems=puts("b"))
    wanted = {"Keys": [key("a"), key("b")], "ProjectionExpression": "pk"}
    answer = client.batch_get_item(RequestItems={"things": wanted})
    assert answer["Responses"] == {"things": [{"pk": "a"}]}
    assert answer["UnprocessedKeys"] == {"things": {**wanted, "Keys": [key("b")]}}
    answer = client.batch_execute_statement(Statements=[{"Statement": "?!"}, *map(insert, "bd")])
    codes = [each.get("Error", {}).get("Code") for each in answer["Responses"]]
    assert codes == ["ValidationError", "ThrottlingError", None]
    assert stored(client) == ["a", "c", "d"]


def test_a_batch_with_unprocessed_items_always_makes_progress(db, client):
    db.faults.unprocessed(items=2)
    for sent, left in (("abcd", puts("cd")), ("cd", puts("d")), ("d", {})):
        assert client.batch_write_item(RequestItems=puts(sent))["UnprocessedItems"] == left
    assert stored(client) == list("abcd")


def test_an_invalid_request_gets_its_own_error_and_writes_nothing(db, client):
    faults = db.faults.unprocessed(), db.faults.error()
    answer = failure(client.batch_write_item, RequestItems=puts("aba"))
    assert "duplicates" in answer["Error"]["Message"]
    answer = failure(client.get_item, TableName="missing", Key=key())
    assert answer["Error"]["Code"] == "ResourceNotFoundException"
    assert [fault.hits for fault in faults] == [0, 0]
    db.faults.clear()
    assert stored(client) == []


def test_conflicts(db, client):
    db.faults.conflict(key={"pk": "b"})
    answer = failure(client.execute_transaction, TransactStatements=[*map(insert, "ab")])
    assert answer["CancellationReasons"] == [
        {"Code": "None"},
        {"Code": "TransactionConflict", "Message": "Transaction is ongoing for the item"},
    ]
    answer = failure(client.put_item, **THINGS, Item=key("b"))
    assert answer["Error"]["Code"] == "TransactionConflictException"
    assert not failure(client.execute_statement, **select("b"))
    assert stored(client) == []


def test_a_conflict_with_another_region_is_one_that_boto3_retries(db, client):
    with db.faults.conflict(replicated=True, key={"pk": "b"}):
        answer = failure(client.batch_write_item, RequestItems=puts("ab"))
        assert answer["Error"]["Code"] == "ReplicatedWriteConflictException"
        assert (answer["ResponseMetadata"]["HTTPStatusCode"], stored(client)) == (409, [])
        assert not failure(client.execute_transaction, TransactStatements=[insert("b")])
    with db.faults.conflict(replicated=True, times=1) as once:
        db.resource().meta.client.delete_item(**THINGS, Key=key("b"))
    assert (once.hits, stored(client)) == (1, [])
    with pytest.raises(ValueError, match="cannot hit TransactWriteItems"):
        db.faults.conflict(replicated=True, operation="TransactWriteItems")


@pytest.mark.parametrize("after", [False, True])
def test_failures_before_and_after_the_write(db, client, after):
    with db.faults.error(after=after):
        answer = failure(client.put_item, **THINGS, Item=key("a"))
    assert answer["ResponseMetadata"]["HTTPStatusCode"] == 500
    with db.faults.disconnect(after=after) as cut, pytest.raises(ConnectionClosedError):
        client.put_item(**THINGS, Item=key("b"))
    assert cut.hits == 1
    assert stored(client) == (["a", "b"] if after else [])


@pytest.mark.parametrize("after", [False, True])
def test_a_delay_holds_one_request_and_a_reset_ends_it(db, client, after):
    with db.faults.delay(0.01, after=after):
        client.put_item(**THINGS, Item=key("a"))
    delay = db.faults.delay(200, after=after, operation="writes")
    with ThreadPoolExecutor() as pool:
        held = pool.submit(failure, client.put_item, **THINGS, Item=key("b"))
        while not delay.hits or stored(client) != (["a", "b"] if after else ["a"]):
            assert not held.done()
        db.reset()
        assert held.result()["Error"]["Code"] == "InternalServerError"


def test_stale_reads_see_the_data_of_the_moment_of_the_fault(db, client):
    def answers():
        found = (getattr(client, name)(**request) for name, request in READS + PAGES)
        return [answer | {"ResponseMetadata": None} for answer in found]

    client.put_item(**THINGS, Item=RED)
    with db.faults.stale():
        client.delete_item(**THINGS, Key=key())
        stale = answers()
        assert stored(client) == []
    assert "red" not in str(answers())
    client.put_item(**THINGS, Item=RED)
    assert stale == answers()


def test_one_key_of_a_batch_is_stale(db, client):
    db.faults.stale(key={"pk": "a"})
    client.batch_write_item(RequestItems=puts("ab"))
    answer = client.batch_get_item(RequestItems={"things": {"Keys": [*map(key, "ab")]}})
    assert answer["Responses"] == {"things": [key("b")]}
    answer = client.batch_execute_statement(Statements=[*map(select, "ab")])
    assert [each.get("Item") for each in answer["Responses"]] == [None, key("b")]


def test_faults_and_log_over_grpc(db):
    request = dynamodb_pb2.ScanRequest(table_name="things")
    options = [("grpc.enable_http_proxy", 0)]
    with grpc.insecure_channel(db.grpc_endpoint, options) as channel, db.record() as requests:
        stub = dynamodb_pb2_grpc.DynamoDBStub(channel)
        for add, code in (
            (db.faults.throttle, grpc.StatusCode.RESOURCE_EXHAUSTED),
            (db.faults.error, grpc.StatusCode.INTERNAL),
            (db.faults.disconnect, grpc.StatusCode.UNAVAILABLE),
        ):
            with add(), pytest.raises(grpc.RpcError) as failed:
                stub.Scan(request)
            assert failed.value.code() is code
        stub.Scan(request)
    seen = [(each.fault, each.status) for each in requests]
    assert seen == [("throttle", 400), ("error", 500), ("disconnect", None), (None, 200)]

"""The log of slow requests in `quorate local`: what each kind of request leaves there, and who may read it."""

import asyncio
import json
import logging
from contextlib import closing, suppress

import msgspec
import pytest

from catalog.tables.system_tables import TOKENS_TABLE
from cli.main import main
from datamodel.api.operations import BY_NAME, Access
from runtime.inspection.slow_requests import Question
from tests.local.backups.operators import operated
from tests.local.console.calls import allow, call, create_table
from tests.local.database import HERE, INDEX, STREAM, Refused, on_loop, started
from tests.support.enforcing import ROOT_KEY, running_with_root_key
from tests.support.keyed_tables import INACCESSIBLE, create, settled, under
from tests.support.waiting import wait_until

MARK = "MARKED"
KEY = {"pk": {"S": MARK}}
ITEM = KEY | {"g": {"S": MARK}, MARK: {"S": MARK}}
ONE = {"TableName": "items", "Key": KEY}
NAMED = {"ExpressionAttributeValues": {f":{MARK}": {"S": MARK}}}
SELECT = {"Statement": f"SELECT {MARK} FROM items WHERE pk = '{MARK}'"}
UPDATE = {"Statement": f"UPDATE items SET {MARK} = '{MARK}' WHERE pk = '{MARK}'"}
VECTOR = {"IndexName": MARK, "SearchVector": [{"N": "1"}], "TopK": 1}
ON_ITEMS = [
    ("PutItem", {"TableName": "items", "Item": ITEM}),
    ("GetItem", ONE | {"ProjectionExpression": MARK}),
    ("UpdateItem", ONE | NAMED | {"UpdateExpression": f"SET {MARK} = :{MARK}"}),
    (
        "Query",
        NAMED
        | {"TableName": "items", "IndexName": "byg", "KeyConditionExpression": f"g = :{MARK}"},
    ),
    ("Scan", NAMED | {"TableName": "items", "FilterExpression": f"{MARK} = :{MARK}"}),
    ("BatchGetItem", {"RequestItems": {"items": {"Keys": [KEY]}}}),
    ("BatchWriteItem", {"RequestItems": {"items": [{"PutRequest": {"Item": ITEM}}]}}),
    ("TransactGetItems", {"TransactItems": [{"Get": ONE}]}),
    (
        "TransactWriteItems",
        {
            "TransactItems": [{"Put": {"TableName": "items", "Item": ITEM}}],
            "ClientRequestToken": MARK,
        },
    ),
    ("ExecuteStatement", SELECT),
    ("BatchExecuteStatement", {"Statements": [SELECT]}),
    ("ExecuteTransaction", {"TransactStatements": [UPDATE]}),
    ("DeleteItem", ONE),
]
FAILING = [
    (
        "DeleteItem",
        ONE | {"ConditionExpression": f"attribute_exists({MARK})"},
        "ConditionalCheckFailed",
        ["items"],
    ),
    ("UpdateItem", ONE | {"UpdateExpression": f"SET {MARK} {MARK}"}, "Validation", ["items"]),
    ("Scan", {"TableName": "items", "IndexName": MARK}, "Validation", ["items"]),
    ("SearchVectors", {"TableName": "items", **VECTOR}, "Validation", ["items"]),
    ("GetItem", {"TableName": MARK, "Key": KEY}, "ResourceNotFound", []),
    ("GetItem", {"TableName": [MARK]}, "Serialization", []),
    ("ExecuteStatement", {"Statement": f"SELECT * FROM {MARK}"}, "ResourceNotFound", []),
    ("ExecuteStatement", {"Statement": MARK}, "Validation", []),
    ("GetRecords", {"ShardIterator": MARK}, "Validation", []),
]


@on_loop
async def test_every_operation_is_logged_once_without_anything_of_its_request(caplog):
    caplog.set_level(logging.INFO, "router.slow_requests")
    async with started() as db:
        stream = {"StreamArn": (await db.create(**INDEX, **STREAM))["LatestStreamArn"]}
        router, seen = db.router(HERE), set()
        router.services.slow_s = 0.0

        async def logged(operation, members):
            before, answer = len(router.slow_log.report(Question()).requests), None
            with suppress(Refused):
                answer = await db.call(operation, **members)
            entry, *older = router.slow_log.report(Question()).requests
            assert (entry.operation, len(older)) == (operation, before)
            assert sum(part.ms for part in entry.spent) == entry.duration_ms
            seen.add(operation)
            return entry, answer

        for operation, members in ON_ITEMS:
            entry, _ = await logged(operation, members)
            assert (entry.error, entry.tables) == ("", ["items"]), operation
            partition = next(each for each in entry.partitions if each.table != TOKENS_TABLE)
            assert (partition.table, partition.index) == ("items", members.get("IndexName", ""))
            assert entry.attempts >= partition.attempts >= 1
        for operation, members, error, tables in FAILING:
            entry, _ = await logged(operation, members)
            assert (entry.error, entry.tables) == (f"{error}Exception", tables), operation

        await logged("ListStreams", {})
        _, described = await logged("DescribeStream", stream)
        shard = {"ShardId": described["StreamDescription"]["Shards"][0]["ShardId"]}
        entry, iterator = await logged(
            "GetShardIterator", stream | shard | {"ShardIteratorType": "TRIM_HORIZON"}
        )
        assert entry.tables == ["items"]
        entry, _ = await logged("GetRecords", iterator)
        assert (entry.tables, entry.partition_count) == (["items"], 1)
        assert seen == {name for name, each in BY_NAME.items() if each.access is not Access.MANAGE}

        report = router.slow_log.report(Question())
    lines = [vars(each) for each in caplog.records if each.name.startswith("router.slow_requests")]
    assert [line["msg"] for line in lines] == ["slow request"] * len(report.requests)
    assert MARK not in msgspec.json.encode(report).decode() + repr(lines)


@on_loop
async def test_a_threshold_of_zero_switches_the_log_off():
    async with started("--slow-request-ms=0") as db:
        await db.create()
        await db.put("one")
        report = db.router(HERE).slow_log.report(Question())
    assert (report.threshold_ms, report.requests) == (0, [])


# --- reading it ---

READ = allow("quorate:SlowRequests")
TABLES = "arn:aws:dynamodb:us-east-1:000000000000:table"
LARGE = KEY | {f"{MARK}{number}": {"N": "1"} for number in range(6000)}
"""An item whose put takes several milliseconds on any machine."""


def read(server, key=ROOT_KEY, **request):
    return call(server.http, "SlowRequests", request, key)


def tables_in(answer):
    return {table for each in answer["requests"] for table in each["tables"]}


@pytest.fixture(scope="module")
def server():
    """It has slow requests of the user `writer` on the tables `open`, `tagged`, `guarded` and `keyed`."""
    with running_with_root_key("--audit", "table:trail", "--slow-request-ms=1") as running:
        writer = running.new_user("writer", allow("*"))
        with (
            closing(running.client("dynamodb", writer)) as dynamodb,
            closing(running.client("kms")) as kms,
        ):
            create_table(dynamodb, "trail", "pk", "sk")
            create_table(dynamodb, "open")
            create_table(dynamodb, "tagged", Tags=[{"Key": "team", "Value": "other"}])
            deny = {
                "Effect": "Deny",
                "Action": "dynamodb:DescribeTable",
                "Resource": f"{TABLES}/guarded",
                "Principal": "*",
                "Condition": {"StringEquals": {"aws:username": "limited"}},
            }
            create_table(
                dynamodb,
                "guarded",
                ResourcePolicy=json.dumps({"Version": "2012-10-17", "Statement": [deny]}),
            )
            key = kms.create_key()["KeyMetadata"]["Arn"]
            create(dynamodb, "keyed", under(key))
            for table in ("open", "tagged", "guarded", "keyed"):
                dynamodb.put_item(TableName=table, Item=LARGE)
            both = {table: [{"PutRequest": {"Item": LARGE}}] for table in ("open", "tagged")}
            dynamodb.batch_write_item(RequestItems=both)
            kms.disable_key(KeyId=key)
            settled(dynamodb, "keyed", INACCESSIBLE)
        yield running


def test_a_reader_learns_only_of_tables_that_it_may_describe(server):
    assert tables_in(read(server)) == {"open", "tagged", "guarded", "keyed"}
    not_others = {"StringNotEquals": {"aws:ResourceTag/team": "other"}}
    describe = allow("dynamodb:DescribeTable", Condition=not_others)
    limited = server.new_user("limited", READ, describe)
    answer = read(server, limited)
    assert tables_in(answer) == {"open", "keyed"}
    assert answer["hidden"] == 3
    assert not any(name in json.dumps(answer) for name in ("tagged", "guarded"))
    assert tables_in(read(server, limited, table_name="open")) == {"open"}

    blind = server.new_user("blind", READ)
    assert read(server, blind)["requests"] == []
    refusals = [read(server, blind, table_name=name) for name in ("open", "missing")]
    assert refusals[0] == refusals[1]
    assert refusals[0]["code"] == "AccessDeniedException"


def test_callers_are_named_only_to_readers_of_the_audit_trail(server):
    describe = allow("dynamodb:DescribeTable")
    auditor = server.new_user("auditor", READ, describe, allow("quorate:ReadAuditTable"))
    callers = {(each["caller"], each["source_ip"]) for each in read(server, auditor)["requests"]}
    assert callers == {("arn:aws:iam::000000000000:user/writer", "127.0.0.1")}
    answer = read(server, server.new_user("developer", READ, describe))
    assert answer["requests"]
    assert not answer["shows_callers"]
    assert not any(text in json.dumps(answer) for text in ("writer", "127.0.0.1"))


def test_the_entries_of_a_locked_table_hold_nothing_that_its_key_protects(server):
    answer = read(server, table_name="keyed")
    assert tables_in(answer) == {"keyed"}
    assert MARK not in json.dumps(answer)


def test_reading_needs_its_permission_and_is_audited(server):
    stranger = server.new_user("stranger", allow("dynamodb:*"), allow("quorate:ClusterStatus"))
    assert "quorate:SlowRequests" in read(server, stranger)["message"]
    assert "code" not in read(server, server.new_user("noted", READ), min_duration_ms=77)

    def event_of(user):
        events = call(server.http, "AuditTrail", {"contains": f"user/{user}"})["events"]
        return next((each for each in events if each["eventName"] == "SlowRequests"), None)

    assert wait_until(lambda: event_of("stranger"), every_s=0.3)["errorCode"] == "AccessDenied"
    event = wait_until(lambda: event_of("noted"), every_s=0.3)
    assert (event["readOnly"], event["requestParameters"]) == (True, {"minDurationMs": 77})


@pytest.mark.parametrize(
    "wrong",
    [{"limit": 501}, {"limit": -1}, {"since_s": "NaN"}, {"until_s": -1}, {"table_name": "x" * 256}],
    ids=lambda wrong: str(wrong)[:20],
)
def test_a_wrong_request_gets_a_reason(server, wrong):
    answer = read(server, **wrong)
    assert answer["code"] == "ValidationException"
    assert answer["message"]


@on_loop
async def test_the_command_says_that_a_table_is_unknown(tmp_path, capsys):
    async with operated(tmp_path) as cluster:
        await cluster.database.create()
        for name, is_told in (("items", False), ("itmes", True)):
            assert (
                await asyncio.to_thread(main, ["slow-requests", name, "--admin", cluster.address])
                == 0
            )
            assert (f"the admin knows no table {name}" in capsys.readouterr().err) == is_told

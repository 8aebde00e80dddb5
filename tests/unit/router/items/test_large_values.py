"""Requests with very many values: no turn of the router's loop works on all of them, and answers stay the same."""

import asyncio
import json
import sys
from math import inf

import pytest

from datamodel.api import invalid_values, json_members
from router import dispatch
from tests.unit.router.harness import Harness, thing

COUNT = 3000
KEY = {"TableName": "Things", "Key": thing("a")}


def values(count):
    numbers = [{"N": str(number % 90 + 1)} for number in range(count)]
    return {
        "list": {"L": numbers},
        "map": {"M": {f"{count - place:x}": each for place, each in enumerate(numbers)}},
        "set": {"NS": [f"{count - number}.0" for number in range(count)]},
        "invalid": {"L": [*numbers, {"N": "1e999"}, {"N": "x"}]},
    }


def update(value, key="a"):
    return KEY | {
        "Key": thing(key),
        "UpdateExpression": "SET v = :v",
        "ExpressionAttributeValues": {":v": value},
    }


def transaction(actions):
    return "TransactWriteItems", {"TransactItems": actions, "ClientRequestToken": "token"}


def requests(value):
    """Return an operation and its request for each place where a value can stand."""
    table, placeholders = {"TableName": "Things"}, {"ExpressionAttributeValues": {":v": value}}
    differs = {"v": {"ComparisonOperator": "NE", "AttributeValueList": [value]}}
    is_key = {"pk": {"ComparisonOperator": "EQ", "AttributeValueList": [{"S": "a"}]}}

    def statement(text, parameter=value):
        return {"Statement": text, "Parameters": [parameter]}

    change = statement("UPDATE Things SET v = ? WHERE pk = 'a'")
    return {
        "update": ("UpdateItem", update(value)),
        "condition": ("DeleteItem", KEY | placeholders | {"ConditionExpression": "v <> :v"}),
        "filter": ("Scan", table | placeholders | {"FilterExpression": "v <> :v"}),
        "key": ("GetItem", table | {"Key": {"pk": value}}),
        "batched key": ("BatchGetItem", {"RequestItems": {"Things": {"Keys": [{"pk": value}]}}}),
        "deleted key": (
            "BatchWriteItem",
            {"RequestItems": {"Things": [{"DeleteRequest": {"Key": {"pk": value}}}]}},
        ),
        "transacted key": (
            "TransactGetItems",
            {"TransactItems": [{"Get": table | {"Key": {"pk": value}}}]},
        ),
        "start key": ("Scan", table | {"ExclusiveStartKey": {"pk": value}}),
        "AttributeUpdates": ("UpdateItem", KEY | {"AttributeUpdates": {"v": {"Value": value}}}),
        "Expected": ("PutItem", table | {"Item": thing("c"), "Expected": differs}),
        "ScanFilter": ("Scan", table | {"ScanFilter": differs}),
        "QueryFilter": ("Query", table | {"KeyConditions": is_key, "QueryFilter": differs}),
        "transacted update": transaction([{"Update": update(value)}]),
        "transacted put": transaction([{"Put": table | {"Item": thing("c", v=value)}}]),
        "SELECT": (
            "ExecuteStatement",
            statement("SELECT pk FROM Things WHERE v <> ?") | {"Limit": 1},
        ),
        "INSERT": ("ExecuteStatement", statement("INSERT INTO Things VALUE {'pk': 'c', 'v': ?}")),
        "INSERT of a map": (
            "ExecuteStatement",
            statement("INSERT INTO Things VALUE ?", {"M": thing("c", v=value)}),
        ),
        "batch": ("BatchExecuteStatement", {"Statements": [change]}),
        "transacted statement": (
            "ExecuteTransaction",
            {"TransactStatements": [change], "ClientRequestToken": "token"},
        ),
    }


def new_harness():
    harness = Harness().add_table().add_tokens()
    harness.put(thing("a"), thing("b"))
    return harness


def most_calls_in_a_turn(harness, operation, request):
    """Execute a request, and count the router's calls of functions in each turn of the loop."""
    body, turns, call_storage = json.dumps(request).encode(), [0], harness.storage.call

    def count(_frame, event, _argument):
        turns[-1] += event in ("call", "c_call")

    def uncounted(*arguments, **options):
        before = sys.getprofile()
        sys.setprofile(None)
        try:
            return call_storage(*arguments, **options)
        finally:
            sys.setprofile(before)

    async def execute():
        sys.setprofile(count)
        try:
            harness.start(operation, body)
            while not harness.replies:
                turns.append(0)
                await asyncio.sleep(0)
        finally:
            sys.setprofile(None)

    harness.storage.call = uncounted
    harness.replies.clear()
    asyncio.run(asyncio.wait_for(execute(), 60))
    return max(turns)


def check_in_steps(monkeypatch, operation, request):
    """Compare the request in steps with the same one at once, and return the calls of its longest turn."""
    at_once, in_steps = new_harness(), new_harness()
    monkeypatch.setattr(dispatch, "SMALL_BODY_BYTES", inf)
    expected = at_once.request(operation, request)
    with monkeypatch.context() as patch:
        patch.setattr(dispatch, "SMALL_BODY_BYTES", 0)
        patch.setattr(dispatch, "VALUES_AT_ONCE", 0)
        patch.setattr(json_members, "PIECE_CHARS", 600)
        calls = most_calls_in_a_turn(in_steps, operation, request)
    assert in_steps.replies == [expected]
    assert in_steps.ok("Scan") == at_once.ok("Scan")
    if "ClientRequestToken" in request:  # a repeat is recognised, however it is read
        assert in_steps.request(operation, request) == at_once.request(operation, request)
    return calls


@pytest.mark.parametrize(
    ("place", "kind"),
    [(place, "list") for place in requests({})]
    + [(place, kind) for place in ("transacted update", "SELECT") for kind in ("map", "set")]
    + [(place, "invalid") for place in ("update", "filter", "transacted put", "INSERT")],
)
def test_no_turn_works_on_every_member(monkeypatch, place, kind):
    monkeypatch.setattr(invalid_values, "QUOTED_VALUES", 10)
    monkeypatch.setattr("datamodel.protocols.steps.VALUES_PER_STEP", 50)
    operation, request = requests(values(COUNT)[kind])[place]
    request |= {"ReturnConsumedCapacity": "TOTAL"}  # which shows the sizes
    # Checking one member takes about ten calls.
    assert check_in_steps(monkeypatch, operation, request) < 2 * COUNT


def test_short_values_do_not_add_up(monkeypatch):
    short = {f":{number}": values(40)["list"] for number in range(COUNT // 40)}
    request = update({}) | {"ExpressionAttributeValues": short}
    assert check_in_steps(monkeypatch, "UpdateItem", request) < 2 * COUNT


def nested(levels, value):
    return nested(levels - 1, {"L": [value]}) if levels else value


@pytest.mark.parametrize("place", ["update", "filter", "transacted update", "INSERT of a map"])
@pytest.mark.parametrize(
    "last",
    [
        {"B": "AQ"},
        {"S": "a", "N": None},
        {"S": "a", "N": "1"},
        {"N": 1},
        {"M": {"": {"N": "1"}}},
        *(nested(levels, {"N": "1"}) for levels in (30, 31, 32, 70)),
    ],
)
def test_an_odd_last_member_gets_the_usual_answer(monkeypatch, place, last):
    monkeypatch.setattr(invalid_values, "QUOTED_VALUES", 10)
    check_in_steps(monkeypatch, *requests({"L": [*values(60)["list"]["L"], last]})[place])


def test_a_value_that_only_a_transaction_accepts_stays_whole(monkeypatch):
    monkeypatch.setattr(invalid_values, "QUOTED_VALUES", 10)
    shorter, longer = (
        {"L": [*values(count)["list"]["L"], nested(31, {"N": "1"})]} for count in (60, 61)
    )
    check = {
        "ConditionExpression": "size(:a) < size(:b)",
        "ExpressionAttributeValues": {":a": shorter, ":b": longer},
    }
    check_in_steps(monkeypatch, *transaction([{"ConditionCheck": KEY | check}]))


@pytest.mark.parametrize("last", [{"N": "1"}, {"N": "x"}])
def test_a_fault_behind_the_limit_of_size_is_still_reported_first(monkeypatch, last):
    check_in_steps(monkeypatch, "UpdateItem", update({"L": [{"S": "x" * 300_000}] * 8 + [last]}))


def test_errors_quote_values_as_they_were_sent(monkeypatch):
    value = {"L": [{"N": "1.0"}, {"BOOL": False}, {"S": "é"}] * 30}
    actions = [{"Update": update(value)}] + [{"Delete": KEY}] * 100
    check_in_steps(monkeypatch, *transaction(actions))
    check_in_steps(monkeypatch, "BatchGetItem", {"RequestItems": {"?": {"Keys": [{"pk": value}]}}})

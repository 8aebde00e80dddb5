"""A write on the condition that the item is exactly a known one."""

import threading
import uuid
from contextlib import closing

import pytest

from cli.base.failures import CommandFailed
from cli.client.endpoints import Endpoint, Refused, Timing
from cli.client.replacing import digest_or_absent, replace_item
from datamodel.expressions.digests import DIGEST_HEADER, DIGEST_TEXT, NEVER
from runtime.process.key_files import KeyPair
from tests.support.enforcing import REGION, ROOT_KEY
from tests.support.keyed_tables import KEY, definition
from tests.support.waiting import wait_until

ITEM = KEY | {"tags": {"SS": ["a", "b"]}, "map": {"M": {"x": {"N": "1"}, "y": {"NULL": True}}}}
OLD = KEY | {"was": {"S": "before"}}


class Table:
    def __init__(self, endpoint):
        self.endpoint, self.name = endpoint, f"t-{uuid.uuid4().hex}"
        endpoint.call("CreateTable", definition(self.name))
        wait_until(
            lambda: self.call("DescribeTable")["Table"]["TableStatus"] == "ACTIVE",
            60,
            "the table",
            0.01,
        )

    def call(self, operation, headers=None, **members):
        return self.endpoint.call(operation, {"TableName": self.name, **members}, headers=headers)

    def hold(self, item):
        self.call("PutItem", Item=item) if item else self.call("DeleteItem", Key=KEY)

    def item(self):
        return self.call("GetItem", Key=KEY, ConsistentRead=True).get("Item")

    def replace(self, expected, wanted):
        return replace_item(self.endpoint, self.name, KEY, digest_or_absent(expected), wanted)


@pytest.fixture(scope="module")
def table(enforcing):
    key, timing = (
        KeyPair(ROOT_KEY.access_key, ROOT_KEY.secret_key),
        Timing(wait=lambda _stop, _seconds: False),
    )
    with closing(
        Endpoint(enforcing.http, REGION, key, threading.Event(), timing=timing)
    ) as endpoint:
        table = Table(endpoint)
        yield table
        table.call("DeleteTable")


@pytest.mark.parametrize("wanted", [OLD, None])
@pytest.mark.parametrize(
    "found", [ITEM | {"added": {"NULL": True}}, KEY, ITEM | {"tags": {"SS": ["a"]}}]
)
def test_an_item_that_differs_in_any_way_is_left_alone(table, found, wanted):
    table.hold(found)
    assert not table.replace(ITEM, wanted)
    assert table.item() == found


def test_an_item_that_came_or_went_is_left_alone(table):
    table.hold(ITEM)
    assert not table.replace(None, OLD)
    table.hold(None)
    assert not table.replace(ITEM, OLD)
    assert table.item() is None


@pytest.mark.parametrize(("expected", "wanted"), [(ITEM, OLD), (ITEM, None), (None, OLD)])
def test_a_write_that_is_repeated_is_done(table, expected, wanted):
    table.hold(expected)
    assert table.replace(expected, wanted)
    assert table.replace(expected, wanted)
    assert table.item() == wanted


def test_the_order_of_attributes_and_sets_does_not_count(table):
    table.hold(
        {"map": {"M": {"y": {"NULL": True}, "x": {"N": "1.0"}}}, "tags": {"SS": ["b", "a"]}} | KEY
    )
    assert table.replace(ITEM, OLD)


def test_an_item_may_have_thousands_of_attributes_and_400_kb(table):
    large = KEY | {f"a{number:04}": {"S": "x" * 75} for number in range(5000)}
    table.hold(large | {"one more": {"BOOL": True}})
    assert not table.replace(large, OLD)
    table.hold(large)
    assert table.replace(large, OLD)


def test_without_the_header_or_the_item_in_return_dynamodbs_rules_hold(table):
    table.hold(ITEM)
    header = {DIGEST_HEADER: digest_or_absent(ITEM)}
    named = {"Item": OLD, "ExpressionAttributeNames": {"#key": "pk"}}
    returning = {"ReturnValuesOnConditionCheckFailure": "ALL_OLD"}
    for headers, members, error in [
        (None, {"ConditionExpression": NEVER, **returning}, "ConditionalCheckFailed"),
        (header, {"ConditionExpression": NEVER}, "ConditionalCheckFailed"),
        (
            header,
            {"ConditionExpression": "attribute_not_exists(#key)", **returning},
            "ConditionalCheck",
        ),
        (header, {"ConditionExpression": DIGEST_TEXT, **returning}, "Syntax error"),
    ]:
        with pytest.raises(Refused, match=error):
            table.call("PutItem", headers, **named, **members)
    assert table.item() == ITEM


def test_an_endpoint_that_gets_no_digest_writes_nothing(table, monkeypatch):
    table.hold(ITEM)
    monkeypatch.setattr("cli.client.replacing.DIGEST_HEADER", "x-unknown")
    with pytest.raises(CommandFailed, match="cannot compare whole items"):
        table.replace(ITEM, OLD)
    assert table.item() == ITEM

"""The table of operations: whole, and right about where requests name their tables."""

import json

import pytest

from datamodel.api.operations import (
    BY_NAME,
    GLOBAL_TABLE_OPERATIONS,
    IMPLEMENTED_OPERATIONS,
    ITEM_OPERATIONS,
    SCALING_PREFIX,
    STREAM_OPERATIONS,
    Access,
    Service,
)
from datamodel.api.shapes import OPERATIONS, REQUEST_TYPES, decode_request
from services.scaling.requests import REQUEST_TYPES as SCALING_REQUEST_TYPES

KEY = {"pk": {"S": "a"}}
A, B = {"TableName": "first", "Key": KEY}, {"TableName": "second", "Key": KEY}


def test_every_request_type_has_its_row_and_every_row_its_type():
    scaling = {SCALING_PREFIX + name for name in SCALING_REQUEST_TYPES}
    assert set(BY_NAME) == set(REQUEST_TYPES) | scaling
    assert set(IMPLEMENTED_OPERATIONS) <= OPERATIONS
    assert {
        name for name, each in BY_NAME.items() if each.service is Service.AUTO_SCALING
    } == scaling


def test_the_sets_are_what_their_names_say():
    assert {
        "PutItem",
        "GetItem",
        "UpdateItem",
        "DeleteItem",
        "Query",
        "Scan",
        "SearchVectors",
    } == ITEM_OPERATIONS
    assert {"ListStreams", "DescribeStream", "GetShardIterator", "GetRecords"} == STREAM_OPERATIONS
    assert len(GLOBAL_TABLE_OPERATIONS) == 8


def test_what_writes_is_no_read():
    writes = {name for name, each in BY_NAME.items() if each.access is Access.WRITE}
    assert writes == {
        "PutItem",
        "UpdateItem",
        "DeleteItem",
        "BatchWriteItem",
        "TransactWriteItems",
    }


@pytest.mark.parametrize(
    ("operation", "members", "named"),
    [
        ("GetItem", A, {("first", None)}),
        ("Scan", {"TableName": "first", "IndexName": "some"}, {("first", "some")}),
        ("Query", {"TableName": "first"}, {("first", None)}),
        (
            "BatchGetItem",
            {"RequestItems": {"first": {"Keys": [KEY]}, "second": {"Keys": [KEY]}}},
            {("first", None), ("second", None)},
        ),
        (
            "TransactGetItems",
            {"TransactItems": [{"Get": A}, {"Get": B}, {"Get": A}]},
            {("first", None), ("second", None)},
        ),
        (
            "TransactWriteItems",
            {"TransactItems": [{"Delete": A}, {"Put": {"TableName": "second", "Item": KEY}}]},
            {("first", None), ("second", None)},
        ),
        ("DescribeTable", {"TableName": "first"}, {("first", None)}),
        ("ListStreams", {}, set()),
        ("DescribeGlobalTable", {"GlobalTableName": "first"}, {("first", None)}),
        ("ListTables", {}, set()),
    ],
)
def test_where_a_request_names_its_tables(operation, members, named):
    request = decode_request(operation, json.dumps(members).encode())
    assert set(BY_NAME[operation].names(request)) == named

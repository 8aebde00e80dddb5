"""Checks requests by the rules that routers apply, so that a mistake is found before the first change. Pure."""

import json
from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from catalog.tables.table_descriptions import render_table
from catalog.tables.table_requests import new_table
from cli.client.definitions import Members
from datamodel.api.requests.tables import CreateTableInput
from datamodel.api.shape_checks import check_table_name
from datamodel.api.shapes import decode_request


def check_request(operation: str, request: Members) -> Any:
    """Return a request of DynamoDB, decoded. Raises `DynamoDBError` if a member breaks its constraints."""
    return decode_request(operation, json.dumps(request).encode())


def described(creation: Members) -> Members:
    """What DescribeTable would say once this CreateTable has ended. Raises the `DynamoDBError` of its refusal."""
    name = creation["TableName"]
    check_table_name(name)
    request = check_request("CreateTable", {key: it for key, it in creation.items() if it != []})
    assert isinstance(request, CreateTableInput), "that is the operation's shape"
    table = new_table(request, name, table_id=0, uuid="", now_ms=0)
    indexes = tuple(replace(each, status="ACTIVE") for each in table.global_indexes)
    table = replace(table, status="ACTIVE", global_indexes=indexes)
    return render_table(table, region="region", account_id="account", now_ms=0)


def listed_tags(tags: Mapping[str, str]) -> list[Members]:
    """Tags as requests have them."""
    return [{"Key": key, "Value": value} for key, value in tags.items()]

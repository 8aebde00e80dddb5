"""Requests for a table that serves as a queue under one partition key, with a local and a global index."""

from typing import Any

from tests.conformance.tables import create_request

INDEXES = (None, "local", "global")
"""What can be polled; None is the table."""


def creation(table: str) -> dict[str, Any]:
    """CreateTable. Both indexes are sorted by `due`."""
    request = create_request(table, "SN")
    request["AttributeDefinitions"].append({"AttributeName": "due", "AttributeType": "N"})
    index = {
        "KeySchema": [request["KeySchema"][0], {"AttributeName": "due", "KeyType": "RANGE"}],
        "Projection": {"ProjectionType": "ALL"},
    }
    return request | {
        "LocalSecondaryIndexes": [index | {"IndexName": "local"}],
        "GlobalSecondaryIndexes": [index | {"IndexName": "global"}],
    }


def key(number: int) -> dict[str, Any]:
    """The key of an item."""
    return {"pk": {"S": "queue"}, "sk": {"N": str(number)}}


def item(number: int) -> dict[str, Any]:
    """An item that has the same place in the table and in its indexes."""
    return key(number) | {"due": {"N": str(number)}}


def puts(numbers: range) -> list[dict[str, Any]]:
    """Puts for BatchWriteItem."""
    return [{"PutRequest": {"Item": item(number)}} for number in numbers]


def deletions(numbers: range) -> list[dict[str, Any]]:
    """Deletions for BatchWriteItem."""
    return [{"DeleteRequest": {"Key": key(number)}} for number in numbers]


def poll(
    index: str | None, is_forward: bool, queue: str = "queue", limit: int = 1
) -> dict[str, Any]:
    """A Query for the first or the last items, without the table's name."""
    return {
        "KeyConditionExpression": "pk = :queue",
        "ExpressionAttributeValues": {":queue": {"S": queue}},
        "ScanIndexForward": is_forward,
        "Limit": limit,
    } | ({"IndexName": index} if index else {})

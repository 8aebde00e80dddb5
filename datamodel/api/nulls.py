"""JSON's null as an element of a request's list or map, outside of attribute values.

The service does not count it as a broken constraint. It reads a null name as an empty one, and has a text for
each of the other places.

Source: answers of the service, published by the authors of dynoxide (November 2026).
"""

from collections.abc import Iterator, Mapping
from typing import Any, Final

from datamodel.errors import ValidationError

_NULL_CONDITION: Final = "The filter condition for an attribute cannot be null: {}"
_NULL_ENTRIES: Final = {
    "AttributeUpdates": (
        "Supplied AttributeValueUpdate is empty, must contain one of the supported actions: {} is null"
    ),
    "Expected": (
        "One or more parameter values were invalid: ExpectedAttributeValue must not be null for Attribute: {}"
    ),
    "KeyConditions": _NULL_CONDITION,
    "QueryFilter": _NULL_CONDITION,
    "ScanFilter": _NULL_CONDITION,
}
_KEYS: Final = "The list of keys in RequestItems for BatchGetItem"
_NO_WRITES: Final = "The batch write request list for a table cannot be null or empty"


def check_nulls(operation: str, members: Mapping[str, Any]) -> None:
    """Refuse a null among a request's conditions, updates, keys, writes or actions.

    Raises:
        ValidationError: With the service's text.
    """
    for member, text in _NULL_ENTRIES.items():
        for name, entry in members.get(member, {}).items():
            if entry is None:
                raise ValidationError(text.format(name))
    if operation == "TransactWriteItems" and None in members.get("TransactItems", ()):
        raise ValidationError("TransactItems can't be null")
    if operation not in ("BatchGetItem", "BatchWriteItem"):
        return
    if "RequestItems" not in members:
        raise ValidationError(f"The requestItems parameter is required for {operation}")
    for table, asked in members["RequestItems"].items():
        if operation == "BatchWriteItem":
            if asked is None:
                raise ValidationError(f"{_NO_WRITES}: {table}")
            if None in asked:
                raise ValidationError(_NO_WRITES)
        elif asked is None:
            raise ValidationError(f"{_KEYS} is required: {table} has empty list")
        elif None in asked.get("Keys", ()):
            raise ValidationError(
                f"{_KEYS} may not contain null or empty values: {table} has one or more empty keys"
            )


def make_null_names_empty(members: Mapping[str, Any]) -> None:
    """Replace each null in the request's ExpressionAttributeNames by an empty name."""
    for part in _parts(members):
        names = part.get("ExpressionAttributeNames", {})
        for placeholder, name in names.items():
            if name is None:
                names[placeholder] = ""


def _parts(members: Mapping[str, Any]) -> Iterator[Mapping[str, Any]]:
    """Yield the request, and those of its parts that have expressions of their own."""
    yield members
    yield from (each for each in members.get("RequestItems", {}).values() if isinstance(each, dict))
    for item in members.get("TransactItems", ()):
        yield from (item or {}).values()

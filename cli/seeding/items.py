"""Turns the items of a file into DynamoDB JSON. Pure.

A key is never a map. So a plain item has a string or a number at its top, and one in DynamoDB JSON has none.
"""

import base64
from collections.abc import Iterator, Sequence
from typing import Any, Final, TypeAlias

from cli.templates.errors import SeedError
from cli.templates.values import ExactFloat, kind_of
from datamodel.errors import DynamoDBError
from datamodel.items.attribute_values import TYPES, normalise_value
from datamodel.items.items import normalise_item

FoundItem: TypeAlias = tuple[str, Any]
"""An item's place, and its decoded JSON."""

_TYPE_NAMES: Final = {name: name for name in TYPES} | {
    # As AWS Data Pipeline and Amazon EMR write them.
    **{name[0].lower() + name[1:]: name for name in TYPES},
    "nULLValue": "NULL",
}


def is_typed(value: Any) -> bool:
    """Whether a value has the form of DynamoDB JSON."""
    return isinstance(value, dict) and bool(value) and value.keys() <= _TYPE_NAMES.keys()


def typed_items(items: Sequence[FoundItem]) -> Iterator[FoundItem]:
    """The items of one file in DynamoDB JSON. The first decides whether all are plain. Raises `SeedError`."""
    is_plain = bool(items) and _untyped_name(*items[0]) is not None
    for place, item in items:
        untyped = _untyped_name(place, item)
        if untyped is not None and not is_plain:
            raise SeedError(
                place,
                f'{untyped!r} needs a type, as in {{"S": "a"}} or {{"N": "1"}}, '
                "since the first item of the file is in DynamoDB JSON",
            )
        if untyped is None and is_plain and any(map(is_typed, item.values())):
            problem = "the item is in DynamoDB JSON, but the first item of the file is plain JSON"
            raise SeedError(place, problem)
        if is_plain and any(map(is_typed, item.values())):
            place += f" (plain JSON, since {untyped!r} has no type)"
        try:
            if is_plain:
                item = {name: _from_plain(value) for name, value in item.items()}
            yield place, _checked(item, place)
        except (ValueError, RecursionError) as error:
            raise SeedError(place, error) from error


def _untyped_name(place: str, item: Any) -> str | None:
    if not isinstance(item, dict):
        raise SeedError(place, f"an item must be a JSON object, not {kind_of(item)}")
    return next((name for name, value in item.items() if not isinstance(value, dict)), None)


def _from_plain(value: Any) -> dict[str, Any]:
    match value:
        case str():
            return {"S": value}
        case bool():
            return {"BOOL": value}
        case int():
            return {"N": str(value)}
        case ExactFloat():
            return {"N": value.text}
        case float():
            raise ValueError("DynamoDB has no NaN and no Infinity")
        case list():
            return {"L": [_from_plain(each) for each in value]}
        case dict():
            return {"M": {name: _from_plain(each) for name, each in value.items()}}
        case _:
            return {"NULL": True}


def _checked(item: dict[str, Any], place: str) -> dict[str, Any]:
    try:
        return normalise_item(item)[0]
    except DynamoDBError:
        item = {name: _from_dialect(value) for name, value in item.items()}
    name = ""
    try:
        for name in item:
            normalise_value(item[name])
        name = ""
        return normalise_item(item)[0]
    except DynamoDBError as error:
        raise SeedError(f"{place} {name}".rstrip(), error.message) from None


def _from_dialect(value: Any) -> Any:
    """DynamoDB JSON as dump tools write it, in AWS's spelling. Anything else is left to be refused."""
    if not is_typed(value) or len(value) > 1:
        return value
    ((name, content),) = value.items()
    match kind := _TYPE_NAMES[name], content:
        case "M", dict():
            content = {key: _from_dialect(each) for key, each in content.items()}
        case "L", list():
            content = [_from_dialect(each) for each in content]
        case "BS", list():
            content = [_from_buffer(each) for each in content]
        case "B", _:
            content = _from_buffer(content)
        case _:
            pass
    return {kind: content}


def _from_buffer(content: Any) -> Any:
    """Base64 for what JavaScript's `JSON.stringify` makes of a Buffer or a Uint8Array."""
    match content:
        case {"type": "Buffer", "data": list(numbers)}:
            pass
        case dict():
            numbers = [content.get(str(at)) for at in range(len(content))]
        case _:
            return content
    if all(type(each) is int and 0 <= each < 256 for each in numbers):
        return base64.b64encode(bytes(numbers)).decode()
    return content

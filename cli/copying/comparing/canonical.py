"""The canonical form of an item, in which equal items have the same bytes whichever endpoint sent them. Pure.

Endpoints may spell one value in several ways: `1.50` or `15E-1`, sets and maps in any order, base64 without
padding. The canonical form is DynamoDB's JSON with numbers in their normal form, padded base64, and sorted sets and
maps. Strings count code point by code point, and lists in their order, as they do for DynamoDB.
"""

import hashlib
import re
from binascii import a2b_base64, b2a_base64
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

import msgspec

from datamodel.errors import ValidationError
from datamodel.items.attribute_values import AttributeValue
from datamodel.items.items import Item
from datamodel.items.numbers import normalise_number

_encode: Final = msgspec.json.Encoder(order="sorted").encode
_find_other_spelling: Final = re.compile(
    rb'\{"(?:[SNB]S"|B"|N":(?!"(?:0|-?[1-9][0-9]*|-?(?:0|[1-9][0-9]*)\.[0-9]*[1-9])"))'
).search
"""Finds, in what `_encode` has written, each value that may not be canonical: a set, a binary or an odd number."""


class NoItem(Exception):
    """What an endpoint sent is not an item of the table, in DynamoDB's JSON."""


def canonical_item(item: Mapping[str, Any]) -> Item:
    """Return the canonical form of a decoded item or key. Raises `NoItem`."""
    try:
        return {name: _value(value) for name, value in item.items()}
    except (AttributeError, TypeError, ValueError, RecursionError):
        raise NoItem from None


def _value(value: AttributeValue) -> AttributeValue:
    ((kind, content),) = value.items()
    if kind in ("S", "BOOL", "NULL"):
        return value
    if kind == "N":
        return {kind: _number(content)}
    if kind == "M":
        return {kind: {name: _value(each) for name, each in content.items()}}
    if kind == "L":
        return {kind: [_value(each) for each in content]}
    if kind == "B":
        return {kind: _base64(content)}
    if kind == "SS":
        return {kind: sorted(content)}
    if kind == "NS":
        return {kind: sorted(map(_number, content))}
    if kind == "BS":
        return {kind: sorted(map(_base64, content))}
    raise NoItem


def _number(text: str) -> str:
    try:
        return normalise_number(text)
    except ValidationError:
        # Some emulators store numbers that DynamoDB refuses. Rounding one could hide a difference.
        return text


def _base64(text: str) -> str:
    data = a2b_base64(text + "=" * (-len(text) % 4), strict_mode=True)
    return b2a_base64(data, newline=False).decode()


def key_of(item: Item, names: Sequence[str]) -> bytes:
    """Return the key of a canonical item as JSON, which a request can carry as it is. Raises `NoItem`."""
    try:
        return _encode({name: item[name] for name in names})
    except KeyError:
        raise NoItem from None


def digest_of(item: Item) -> bytes:
    """Return the SHA-256 of a canonical item."""
    return hashlib.sha256(_encode(item)).digest()


def quick_digest(item: Item) -> tuple[Item, bytes]:
    """Return `canonical_item` and its digest. An item that is canonical is not walked. Raises `NoItem`."""
    text = _encode(item)
    if _find_other_spelling(text):
        text = _encode(item := canonical_item(item))
    return item, hashlib.sha256(text).digest()


def differing_paths(one: Item, other: Item, prefix: str = "") -> Iterator[str]:
    """Yield the paths at which two canonical items differ, such as `address.lines[2]`, in the order of names."""
    for name in sorted(one.keys() | other.keys()):
        yield from _paths(one.get(name, {}), other.get(name, {}), prefix + name)


def _paths(one: AttributeValue, other: AttributeValue, path: str) -> Iterator[str]:
    if one == other:
        return
    if "M" in one and "M" in other:
        yield from differing_paths(one["M"], other["M"], f"{path}.")
    elif "L" in one and "L" in other and len(one["L"]) == len(other["L"]):
        for place, (left, right) in enumerate(zip(one["L"], other["L"], strict=True)):
            yield from _paths(left, right, f"{path}[{place}]")
    else:
        yield path

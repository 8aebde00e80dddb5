"""Normalises a long item of a large request piece by piece, and keeps the result as JSON.

Each piece goes through `normalise_value`, like any value, and is encoded again at once. This file only joins the
pieces and adds up their sizes. It gives up on an item that is invalid or oddly spelled. That item is then read as
plain values, so that the usual checks decide what it means and word its fault.
"""

from collections.abc import Callable
from typing import Any, Final

import msgspec

from datamodel.api.json_members import JsonText, Long, Steps
from datamodel.errors import SerializationError, ValidationError
from datamodel.items.attribute_values import ORDER_KEYS, SET_TYPES, AttributeValue, normalise_value
from datamodel.items.encoded_items import EncodedItem
from datamodel.items.items import check_item_size
from datamodel.limits import ITEM_SIZE_BYTES_MAX

READ_BYTES_MAX: Final = 2 * ITEM_SIZE_BYTES_MAX
"""The size beyond which an item is refused without reading on, and so before the request's other faults."""

_CONTAINER_BYTES: Final = 3
"""The bytes that a list or map counts for beside its members."""
_OF_NO_SIZE: Final = {"S": ""}

_encode = msgspec.json.encode


def read_item(text: JsonText, key_names: frozenset[str]) -> Steps[EncodedItem | None]:
    """Read the item at the text's position. Return None, at the same position, if it must be read as plain values.

    Args:
        text: The request, at the opening brace of an item.
        key_names: Attributes that the item is likely to be asked for.

    Raises:
        ValidationError: The item is far too large.
        ValueError: The text is no JSON.
    """
    start = text.position
    reader = _ItemReader(text, key_names)
    try:
        body = yield from reader.members("M", 0)
    except _Unusual:
        text.position = start
        return None
    return EncodedItem(body, text.since(start).encode(), reader.size, reader.keys)


class _Unusual(Exception):
    """The item has a fault, a name twice, or a long value with several members."""


class _ItemReader:
    """Reads one item, as a map at depth 0. Each method returns the normal JSON of what it has read.

    Attributes:
        size: The bytes that all which was read counts for.
        keys: The attributes with the given names, or None for those that were not met.
    """

    def __init__(self, text: JsonText, key_names: frozenset[str]) -> None:
        self.size = 0
        self.keys: dict[str, AttributeValue | None] = dict.fromkeys(key_names)
        self._text = text

    def members(self, kind: str, depth: int) -> Steps[bytes]:
        """Read the members of a list, a map or the item."""
        texts: list[bytes] = []
        names: set[str] = set()
        for piece in self._text.members():
            if isinstance(piece, Long):
                # The member's name and depth are checked and counted here, and its value on the way down.
                alone = {piece.name: _OF_NO_SIZE} if kind == "M" else [_OF_NO_SIZE]
                self._normal({kind: alone}, depth)
                value = msgspec.Raw((yield from self._value(depth + 1)))
                members: Any = {piece.name: value} if kind == "M" else [value]
            else:
                members = self._normal({kind: piece}, depth)[kind]
            self.size -= _CONTAINER_BYTES  # each piece was counted as a container of its own
            if kind == "M":
                _add_new(names, members)
            if depth == 0:
                self.size -= len(members)  # an attribute takes one byte less than a member of a map
                for name in self.keys.keys() & members.keys():
                    self.keys[name] = msgspec.json.decode(_encode(members[name]))
            texts.append(_encode(members)[1:-1])
            yield
        return (b"{%b}" if kind == "M" else b"[%b]") % b",".join(texts)

    def _value(self, depth: int) -> Steps[bytes]:
        """Read an attribute value that is longer than a piece."""
        text = self._text
        if text.peek() != "{":
            raise _Unusual
        pieces = text.members()
        first = next(pieces, None)
        if not isinstance(first, Long):
            value = self._normal(first, depth)
        elif (first.name, text.peek()) in (("L", "["), ("M", "{")):
            self.size += _CONTAINER_BYTES
            value = {first.name: msgspec.Raw((yield from self.members(first.name, depth)))}
        elif first.name in SET_TYPES and text.peek() == "[":
            value = {first.name: msgspec.Raw((yield from self._set(first.name)))}
        else:
            value = self._normal({first.name: self._scalar()}, depth)
        if next(pieces, None) is not None:
            raise _Unusual
        return _encode(value)

    def _set(self, kind: str) -> Steps[bytes]:
        """Read the members of a set, and put them in order."""
        runs: list[list[str]] = []
        seen: set[str] = set()
        for piece in self._text.members():
            members = [self._scalar()] if isinstance(piece, Long) else piece
            runs.append(self._normal({kind: members}, 1)[kind])
            _add_new(seen, runs[-1])
            yield
        if not runs:
            raise _Unusual
        return _encode((yield from _merged(runs, ORDER_KEYS[kind])))

    def _scalar(self) -> Any:
        if self._text.peek() in ("{", "["):
            raise _Unusual
        return self._text.scalar()

    def _normal(self, raw: object, depth: int) -> AttributeValue:
        """Normalise one piece, and add its size."""
        if self.size > READ_BYTES_MAX:
            check_item_size(self.size)
        try:
            value, size = normalise_value(raw, depth)
        except (SerializationError, ValidationError):
            raise _Unusual from None
        self.size += size
        return value


def _add_new(seen: set[str], members: list[str] | dict[str, Any]) -> None:
    """Note the names or set members of a piece, none of which may have been in an earlier piece."""
    if not seen.isdisjoint(members):
        raise _Unusual
    seen.update(members)


def _merged(runs: list[list[str]], key: Callable[[str], Any] | None) -> Steps[list[str]]:
    """Merge sorted runs of a set's members. No step merges more than two neighbouring runs."""
    keyed: list[list[Any]] = []
    for run in runs:
        keyed.append([(key(member), member) for member in run] if key else run)
        yield
    while len(keyed) > 1:
        merged = []
        for index in range(0, len(keyed), 2):
            pair = [member for run in keyed[index : index + 2] for member in run]
            pair.sort()  # which finds the two runs
            merged.append(pair)
            yield
        keyed = merged
    return [member for _, member in keyed[0]] if key else keyed[0]

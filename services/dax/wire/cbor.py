"""The CBOR (RFC 8949) of DAX: `Scanner` finds where values end in a stream, and `decode_all` reads them.

cbor2 only encodes. Its decoder would build objects for tags that no client of DAX sends, such as regular
expressions. Here a tag stays a `CBORTag`, unless it is that of a big integer.
"""

import struct
from collections.abc import Sequence
from typing import Any, Final

from cbor2 import CBORTag, dumps

from datamodel.errors import ValidationError
from datamodel.protocols.cbor import head

UNSIGNED, NEGATIVE, BYTES, TEXT, ARRAY, MAP, TAG, SIMPLE = range(8)
BREAK: Final = 0xFF
DEPTH_MAX: Final = 320
"""An expression nests once for each of its 300 operators."""
SCANNED_DEPTH_MAX: Final = 80
"""The deepest nesting of a request's arguments.

Items and expressions arrive as bytes, so real requests have few levels.
"""
SCANNED_VALUES_MAX: Final = 50_000
"""The most CBOR values in a request's arguments, which are decoded without a pause.

Items and expressions arrive as bytes and count as one value each, so real requests have far fewer.
"""
BIG_INTEGER_BYTES_MAX: Final = 128
"""The longest big integer. DynamoDB's numbers need less than half of this, and converting a huge one is slow."""

_STREAMED: Final = -1
_BIG_TAGS: Final = (2, 3)
_CONSTANTS: Final = {0xF4: False, 0xF5: True, 0xF6: None, 0xF7: None}
_FLOATS: Final = {0xF9: ">e", 0xFA: ">f", 0xFB: ">d"}


class Malformed(ValidationError):
    """Bytes are not what a DAX client sends. The reason never quotes them."""

    def __init__(self, reason: str) -> None:
        super().__init__(f"Malformed DAX request: {reason}")


def _head(data: bytes | bytearray, at: int) -> tuple[int, int, int]:
    """Return a head's major type, its number, and its end, which may lie beyond the data."""
    first = data[at]
    major, info = first >> 5, first & 31
    if info < 24:
        return major, info, at + 1
    if info < 28:
        end = at + 1 + (1 << info - 24)
        return major, int.from_bytes(data[at + 1 : end]), end
    if info == 31 and BYTES <= major <= MAP:
        return major, _STREAMED, at + 1
    raise Malformed("no such CBOR type")


class Scanner:
    """Finds the end of some values while their bytes arrive. It reads each byte once, and builds nothing."""

    __slots__ = ("_at", "_bytes_max", "_left", "_values")

    def __init__(self, count: int, bytes_max: int) -> None:
        self._left = [count]  # values still to come in each open container; negative until a break
        self._at = self._values = 0
        self._bytes_max = bytes_max

    def scan(self, data: bytes | bytearray) -> int | None:
        """Return where the values end in `data`, which only grows; None if not yet. Raises `Malformed`."""
        left, at, size = self._left, self._at, len(data)
        while left:
            if not left[-1]:
                left.pop()
            elif at >= size:
                break
            elif left[-1] < 0 and data[at] == BREAK:
                left.pop()
                at += 1
            else:
                major, number, end = _head(data, at)
                if end > size:
                    break
                at = end
                left[-1] -= 1
                if number == _STREAMED or ARRAY <= major <= TAG:
                    left.append(1 if major == TAG else number * 2 if major == MAP else number)
                elif BYTES <= major <= TEXT:
                    at += number
                self._values += 1
                if (
                    at > self._bytes_max
                    or self._values > SCANNED_VALUES_MAX
                    or len(left) > SCANNED_DEPTH_MAX
                ):
                    raise Malformed("too large, or nested too deeply")
        self._at = at
        return None if left or at > size else at

    def discard_scanned(self, data: bytearray) -> None:
        """Delete from `data` what was scanned, for values that are only skipped. Their limit stays the same."""
        size = min(self._at, len(data))
        del data[:size]
        self._at -= size
        self._bytes_max -= size


def decode_all(data: bytes) -> list[Any]:
    """Return all values in `data`. Raises `Malformed`."""
    values, at = [], 0
    while at < len(data):
        value, at = decode(data, at)
        values.append(value)
    return values


def decode(data: bytes, at: int = 0) -> tuple[Any, int]:
    """Return the value at `at`, and its end. Raises `Malformed`."""
    try:
        value, at = _value(data, at, DEPTH_MAX)
    except (IndexError, KeyError, TypeError, ValueError, struct.error):
        raise Malformed("invalid CBOR") from None
    if at > len(data):
        raise Malformed("a value is cut short")
    return value, at


def _value(data: bytes, start: int, depth: int) -> tuple[Any, int]:
    major, number, at = _head(data, start)
    if major <= NEGATIVE:
        return ~number if major else number, at
    if major <= TEXT and number != _STREAMED:
        raw = data[at : at + number]
        return raw.decode() if major == TEXT else raw, at + number
    if major == SIMPLE:
        form = _FLOATS.get(data[start])
        return struct.unpack_from(form, data, start + 1)[0] if form else _CONSTANTS[data[start]], at
    if not depth:
        raise Malformed("nested too deeply")
    if major == TAG:
        inner, at = _value(data, at, depth - 1)
        return _tagged(number, inner), at
    values: list[Any] = []
    count = 2 * number if major == MAP else number
    while data[at] != BREAK if count < 0 else len(values) < count:
        inner, at = _value(data, at, depth - 1)
        values.append(inner)
    return _joined(major, values), at + (count < 0)


def _tagged(tag: int, value: Any) -> Any:
    if tag not in _BIG_TAGS:
        return CBORTag(tag, value)
    if not isinstance(value, bytes) or len(value) > BIG_INTEGER_BYTES_MAX:
        raise Malformed("a number has too many digits")
    return int.from_bytes(value) if tag == _BIG_TAGS[0] else ~int.from_bytes(value)


def _joined(major: int, values: list[Any]) -> Any:
    if major == ARRAY:
        return values
    if major != MAP:
        return "".join(values) if major == TEXT else b"".join(values)
    keys = values[::2]
    # Large numbers could be chosen to collide in a dictionary.
    if not all(type(key) is str or (type(key) is int and 0 <= key < 1 << 16) for key in keys):
        raise Malformed("a map has an invalid key")
    return dict(zip(keys, values[1::2], strict=True))


def encode(*values: object) -> bytes:
    """Return the CBOR of some values, one after another. An integer that may be large comes from `integer`."""
    return dumps(values)[len(head(ARRAY, len(values))) :]


def encode_array(elements: Sequence[bytes]) -> bytes:
    """Return the CBOR of an array whose elements are CBOR already."""
    return head(ARRAY, len(elements)) + b"".join(elements)


def integer(value: int) -> int | CBORTag:
    """Return an integer for `encode`. It is a big one beyond what JavaScript reads exactly."""
    if -(1 << 53) <= value < 1 << 53:
        return value
    number = max(value, ~value)
    return CBORTag(_BIG_TAGS[value < 0], number.to_bytes((number.bit_length() + 7) // 8))

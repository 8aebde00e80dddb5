"""Attribute values, keys and items between DynamoDB's JSON and DAX's CBOR. Decoding raises `ValidationError`.

An item travels as its key and its *values*: the id of its attribute list, then each value in that list's order.
"""

from base64 import b64decode, b64encode
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final, TypeAlias

from cbor2 import CBORTag

from datamodel.errors import ValidationError
from datamodel.items.attribute_values import AttributeValue
from datamodel.items.key_encoding import KeySchema
from datamodel.items.numbers import normalise_number
from services.dax.wire.cbor import Malformed, decode, decode_all, encode, integer
from services.dax.wire.sort_numbers import decode_sort_number, encode_sort_number

Item: TypeAlias = dict[str, Any]
Path: TypeAlias = tuple[str | int, ...]

NESTED_BYTES_MAX: Final = 2 << 20
"""The most that an item or an expression takes."""

_DECIMAL: Final = 4
_SETS: Final = {3321: "SS", 3322: "NS", 3323: "BS"}
_SET_TAGS: Final = {kind: tag for tag, kind in _SETS.items()}


def nested(data: bytes) -> list[Any]:
    """Return the values inside a byte string."""
    if len(data) > NESTED_BYTES_MAX:
        raise ValidationError("Item size has exceeded the maximum allowed size")
    return decode_all(data)


def from_cbor(value: object) -> AttributeValue:
    """Return the attribute value that a CBOR value stands for."""
    match value:
        case str():
            return {"S": value}
        case bool():
            return {"BOOL": value}
        case int() | float():
            return {"N": normalise_number(repr(value))}
        case bytes():
            return {"B": b64encode(value).decode()}
        case None:
            return {"NULL": True}
        case list():
            return {"L": list(map(from_cbor, value))}
        case dict() if all(isinstance(name, str) for name in value):
            return {"M": {name: from_cbor(each) for name, each in value.items()}}
        case CBORTag(tag=tag, value=[int(exponent), int(mantissa)]) if tag == _DECIMAL:
            return {"N": normalise_number(f"{mantissa}E{exponent}")}
        case CBORTag(tag=tag, value=list(members)) if tag in _SETS:
            found = [each.get(_SETS[tag][0]) for each in map(from_cbor, members)]
            if None not in found:
                return {_SETS[tag]: found}
    raise Malformed("no attribute value")


def to_cbor(value: AttributeValue) -> object:
    """Return the CBOR value of a normal attribute value."""
    ((kind, content),) = value.items()
    match kind:
        case "S" | "BOOL":
            return content
        case "N":
            whole, _, fraction = content.partition(".")
            number = integer(int(whole + fraction))
            return CBORTag(_DECIMAL, [-len(fraction), number]) if fraction else number
        case "B":
            return b64decode(content)
        case "L":
            return list(map(to_cbor, content))
        case "M":
            return {name: to_cbor(each) for name, each in content.items()}
        case "NULL":
            return None
        case _:
            return CBORTag(_SET_TAGS[kind], [to_cbor({kind[0]: each}) for each in content])


# --- keys ---


def decode_key(data: bytes, schema: KeySchema) -> Item:
    """Return the key attributes in a key's bytes."""
    try:
        if schema.sort_name is None and schema.partition_type != "N":
            return {schema.partition_name: _from_tail(data, schema.partition_type)}
        first, at = decode(data[: 1 << 16])
        key = {schema.partition_name: from_cbor(first)}
        if schema.sort_name is not None:
            key[schema.sort_name], at = _from_tail(data[at:], schema.sort_type), len(data)
        if at == len(data) and schema.partition_type in key[schema.partition_name]:
            return key
    except (Malformed, UnicodeDecodeError):
        pass
    raise ValidationError("The provided key element does not match the schema")


def _from_tail(data: bytes, kind: str | None) -> AttributeValue:
    if kind == "N":
        return {"N": normalise_number(decode_sort_number(data))}
    return {"S": data.decode()} if kind == "S" else from_cbor(data)


def encode_key(item: Item, schema: KeySchema) -> bytes:
    """Return the bytes of an item's key. Equal keys get equal bytes."""
    first = item[schema.partition_name]
    if schema.sort_name is None:
        return encode(to_cbor(first)) if "N" in first else _tail(first)
    return encode(to_cbor(first)) + _tail(item[schema.sort_name])


def _tail(value: Mapping[str, str]) -> bytes:
    if "N" in value:
        return encode_sort_number(value["N"])
    return value["S"].encode() if "S" in value else b64decode(value["B"])


def decode_index_key(data: bytes) -> Item:
    """Return the ExclusiveStartKey of an index."""
    match nested(data):
        case [dict(attributes)]:
            return dict(from_cbor(attributes)["M"])
        case _:
            raise Malformed("no start key")


def encode_index_key(key: Item) -> bytes:
    """Return the LastEvaluatedKey of an index. The Go client reads only a map of unknown length."""
    return b"\xbf%b\xff" % b"".join(encode(name, to_cbor(value)) for name, value in key.items())


# --- items ---


def decode_values(data: bytes) -> tuple[int, list[AttributeValue]]:
    """Return the id of an item's attribute list, and its values."""
    match nested(data):
        case [int(list_id), *values]:
            return list_id, list(map(from_cbor, values))
        case _:
            raise Malformed("no item")


def encode_values(list_id: int, names: Iterable[str], item: Item) -> bytes:
    """Return the values of an item whose attribute list has these names."""
    return encode(list_id, *(to_cbor(item[name]) for name in names))


def project(item: Item, paths: Sequence[Path]) -> dict[int, object]:
    """Return what an item has of these paths, by their positions. Clients rebuild the nesting."""
    found = {}
    for position, path in enumerate(paths):
        value: Any = {"M": item}
        try:
            for step in path:
                value = value["L" if isinstance(step, int) else "M"][step]
        except LookupError:
            continue
        found[position] = to_cbor(value)
    return found

"""Attribute values in DynamoDB's JSON: their normal form, order and size, and paths into them."""

from base64 import b64decode, b64encode
from collections.abc import Iterable
from decimal import Context, Decimal
from functools import lru_cache
from typing import Any

Value = dict[str, Any]
Item = dict[str, Value]
Path = tuple[str | int, ...]

KEY_TYPES = ("S", "N", "B")
SET_TYPES = ("SS", "NS", "BS")
TYPES = (*KEY_TYPES, *SET_TYPES, "L", "M", "BOOL", "NULL")
ITEM_BYTES_MAX = 400 * 1024
EXACT = Context(prec=300)
"""Arithmetic that rounds no sum of two of DynamoDB's numbers."""


class Invalid(Exception):
    """DynamoDB answers with a ValidationException."""


def type_of(value: Value | None) -> str:
    """Return a value's type, or the empty string for an absent value."""
    return next(iter(value)) if value else ""


def binary(data: bytes) -> Value:
    return {"B": b64encode(data).decode()}


def rank(value: Value) -> Any:
    """Return what a string, number or binary is ordered by."""
    ((kind, content),) = value.items()
    return {"S": str.encode, "N": Decimal, "B": b64decode}[kind](content)


def members(value: Value) -> list[Value]:
    """Return the elements of a list or a set."""
    ((kind, content),) = value.items()
    return content if kind == "L" else [{kind[0]: each} for each in content]


@lru_cache(maxsize=4096)
def _normal_number(text: str) -> str:
    number = Decimal(text).normalize(EXACT)
    if len(number.as_tuple().digits) > 38 or not -130 <= number.adjusted() <= 125:
        raise Invalid
    return f"{number:f}" if number else "0"


def normal(value: Value) -> Value:
    """Return a value as DynamoDB returns it. Two values are equal if their normal forms are."""
    ((kind, content),) = value.items()
    if kind == "N":
        return {"N": _normal_number(content)}
    if kind == "L":
        return {"L": list(map(normal, content))}
    if kind == "M":
        return {"M": normal_item(content)}
    if kind in SET_TYPES:
        return {kind: [normal(each)[kind[0]] for each in sorted(members(value), key=rank)]}
    return value


def normal_item(item: Item) -> Item:
    return {name: normal(value) for name, value in item.items()}


@lru_cache(maxsize=4096)
def _number_size(text: str) -> int:
    """A number takes a byte for each digit in base 100, one for the exponent, and one if it is negative."""
    number = Decimal(text).normalize(EXACT)
    if not number:
        return 1
    digits = number.adjusted() // 2 - number.as_tuple().exponent // 2 + 1
    return digits + 1 + (number < 0)


def size(value: Value) -> int:
    """Return the bytes that a value counts towards DynamoDB's limits."""
    ((kind, content),) = value.items()
    match kind:
        case "N":
            return _number_size(content)
        case "S" | "B":
            return len(rank(value))
        case "L":
            return 3 + len(content) + sum(map(size, content))
        case "M":
            return 3 + len(content) + item_size(content)
        case "BOOL" | "NULL":
            return 1
    return sum(map(size, members(value)))


def item_size(item: Item) -> int:
    return sum(len(name.encode()) + size(value) for name, value in item.items())


def container_of(element: str | int) -> str:
    """Return the type of value that a path's element leads into."""
    return "L" if isinstance(element, int) else "M"


def look_up(item: Item, path: Path) -> Value | None:
    value = {"M": item}
    try:
        for element in path:
            value = value[container_of(element)][element]
    except LookupError:
        return None
    return value


def only(item: Item, names: Iterable[str]) -> Item:
    return {name: item[name] for name in names if name in item}


def project(item: Item, paths: Iterable[Path]) -> Item:
    """Return what an item has of these paths, in its nesting."""
    return nest({path: value for path in paths if (value := look_up(item, path))})


def nest(parts: dict[Path, Value]) -> Item:
    """Return the item with these values at these paths. Elements of lists close up, in their order."""

    def value_at(first: str | int) -> Value:
        below = {path[1:]: value for path, value in parts.items() if path[0] == first}
        if () in below:
            return below[()]
        children = nest(below)
        return {"L": [*children.values()]} if isinstance(min(children), int) else {"M": children}

    return {first: value_at(first) for first in sorted({path[0] for path in parts})}

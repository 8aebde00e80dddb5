"""Vectors in items: which ones a vector index accepts, and their packed form in its entries.

An item holds a vector as a list of numbers. An entry holds it under the same name as a binary value of
little-endian 32-bit floats. These bytes are stored, so the form may not change.

Source: texts as measured on the service by the authors of ExtendDB in August 2026.
"""

import math
import struct
from collections.abc import Iterable, Mapping, Sequence
from decimal import Decimal
from typing import Any, Final, Literal, NamedTuple, Protocol, TypeAlias

from datamodel.errors import ValidationError
from datamodel.items.attribute_values import AttributeValue, type_of
from datamodel.items.items import item_size
from datamodel.items.local_indexes import empty_key, key_value_size
from datamodel.items.numbers import as_floats
from datamodel.limits import INLINE_FILTER_SIZE_BYTES_MAX, PARTITION_KEY_SIZE_BYTES_MAX

DistanceFunction: TypeAlias = Literal["COSINE", "DOT_PRODUCT", "EUCLIDEAN"]

FLOAT_BYTES: Final = 4
METERED_BYTES_MIN: Final = 1024
"""The least that a search, or a change of an entry, counts for."""

QUANTISED_DIMENSIONS_MIN: Final = 64
"""The fewest dimensions at which a storage node's memory holds a coordinate in one byte instead of four.

With fewer, most of the memory goes to keys anyway, and many vectors would be too close for a byte to tell apart.
"""

_INVALID: Final = "One or more parameter values were invalid"
_NOT_VALID: Final = f"One or more parameter values are not valid. {_INVALID} ."


class VectorSpec(NamedTuple):
    """What makes a global index a vector index. `filters` has the name and type of each inline filter."""

    attribute: str
    dimensions: int
    distance: DistanceFunction
    filters: tuple[tuple[str, str], ...] = ()


class CheckedIndex(Protocol):
    """The parts of a global index that `check_vectors` needs."""

    @property
    def name(self) -> str:
        """The index's name."""

    @property
    def partition_keys(self) -> Sequence[tuple[str, str]]:
        """The name and type of its HASH attribute, if it has one."""

    @property
    def vector(self) -> VectorSpec | None:
        """None unless it is a vector index."""


def coordinate_bytes(spec: VectorSpec) -> int:
    """Return the bytes that a coordinate takes in a storage node's memory."""
    return 1 if spec.dimensions >= QUANTISED_DIMENSIONS_MIN else FLOAT_BYTES


def row_bytes(spec: VectorSpec) -> int:
    """Return a vector's bytes in a storage node's memory, without its key: coordinates, three measures, filters."""
    return coordinate_bytes(spec) * spec.dimensions + 8 * (3 + len(spec.filters))


def pack(numbers: Sequence[AttributeValue]) -> bytes | None:
    """Return checked values as 32-bit floats; None if one is no number or out of range."""
    try:
        return struct.pack(f"<{len(numbers)}f", *[float(each["N"]) for each in numbers])
    except (KeyError, OverflowError):
        return None


def pack_unchecked(values: Sequence[Any]) -> bytes | None:
    """Return what a client sent as 32-bit floats; None if a value is no number or out of range.

    A number may be too small or too precise for an item. Each check is one call for the whole list.
    """
    try:
        floats = as_floats([each["N"] for each in values])
        vector = struct.pack(f"<{len(floats)}f", *floats)
    except (KeyError, TypeError, ValueError, OverflowError):
        return None
    # A value may name other types as null.
    has_other_types = sum(map(len, values)) > len(values) and any(
        kind != "N" and content is not None for each in values for kind, content in each.items()
    )
    return None if has_other_types or not math.isfinite(sum(floats)) else vector


def has_distance(vector: bytes, distance: DistanceFunction) -> bool:
    """Whether the distance to a packed vector is defined. The zero vector has no cosine, and so gets no entry."""
    return distance != "COSINE" or any(each for (each,) in struct.iter_unpack("<f", vector))


def vector_of(item: Mapping[str, AttributeValue], spec: VectorSpec) -> bytes | None:
    """Return an item's packed vector; None if it has none that the index can hold."""
    numbers = item.get(spec.attribute, {}).get("L", ())
    vector = pack(numbers) if len(numbers) == spec.dimensions else None
    return vector if vector is not None and has_distance(vector, spec.distance) else None


def unmetered_bytes(
    item: Mapping[str, AttributeValue] | None, dimensions: Mapping[str, int]
) -> int:
    """Return how much less than its size an item counts for in a write, where vectors count as packed."""
    return sum(
        item_size({"": item[name]}) - FLOAT_BYTES * count
        for name, count in dimensions.items()
        if item is not None and len(item.get(name, {}).get("L", ())) == count
    )


def check_vectors(
    indexes: Iterable[CheckedIndex],
    item: Mapping[str, AttributeValue],
    before: Mapping[str, AttributeValue] | None = None,
) -> None:
    """Refuse an item whose vector, HASH or filter attributes do not fit a vector index.

    Attributes that an update leaves as they were `before` are not checked: they may be older than the index.
    """
    if before:
        item = {name: value for name, value in item.items() if before.get(name) != value}
    for index in indexes:
        spec = index.vector
        if spec is None:
            continue
        if spec.attribute in item and (fault := _fault(item[spec.attribute], spec)):
            raise ValidationError(f"{fault}. IndexName: {index.name}")
        for name, kind in (*index.partition_keys, *spec.filters):
            if name in item:
                _check_scalar(index, name, kind, item[name])


def _fault(value: AttributeValue, spec: VectorSpec) -> str | None:
    name = spec.attribute
    if "L" not in value:
        return (
            f"{_NOT_VALID} Invalid type for parameter {name}, Expected: L, Actual: {type_of(value)}"
        )
    if (count := len(value["L"])) != spec.dimensions:
        return f"{_NOT_VALID} Invalid size for parameter {name}, Expected: {spec.dimensions}, Actual: {count}"
    if pack(value["L"]) is not None:
        return None
    for at, each in enumerate(value["L"]):
        if "N" not in each:
            return (
                f"{_INVALID}. Invalid type for parameter {name}[{at}], Expected: 32-bit floating point number, "
                f"Actual: {type_of(each)}"
            )
        if pack([each]) is None:
            return (
                f"{_NOT_VALID} Invalid value for parameter {name}[{at}], Value: "
                f"{Decimal(each['N']).normalize()} is outside valid range [-3.4028235E38, 3.4028235E38]"
            )
    raise AssertionError("a list that cannot be packed has an element that cannot")


def _check_scalar(index: CheckedIndex, name: str, kind: str, value: AttributeValue) -> None:
    if kind not in value:
        raise ValidationError(
            f"{_INVALID}. Attribute '{name}' type mismatch. Expected: {kind}, Actual: {type_of(value)}. "
            f"IndexName: {index.name}"
        )
    size = key_value_size(value)
    if not size:
        raise empty_key(index.name, name, value)
    if size > PARTITION_KEY_SIZE_BYTES_MAX and (name, kind) in index.partition_keys:
        raise ValidationError(
            f"{_INVALID}: Aggregate size for HASH key attributes exceeds the maximum of "
            f"{PARTITION_KEY_SIZE_BYTES_MAX} bytes"
        )
    if size > INLINE_FILTER_SIZE_BYTES_MAX:
        raise ValidationError(
            f"{_INVALID}: Size limit exceeded for SearchSchema attribute '{name}': maximum "
            f"{INLINE_FILTER_SIZE_BYTES_MAX} bytes"
        )

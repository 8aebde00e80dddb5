"""Local secondary indexes: what one is, what of an item is in it, and which items may be.

An index holds an entry for every item that has its sort key (it is sparse): the item's key attributes, the
index's sort key, and what the index projects besides. An entry is an item by itself: it has a body and a size.

Sources: projections and sparseness from the developer guide; texts as observed on the service by the authors of
dynalite and of the parity suite for DynamoDB; that of a key that is too long from error reports about global
indexes (2,048 bytes there), that of an empty one in a query from an error report.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Final, Literal, NamedTuple, Protocol, TypeAlias

from datamodel.errors import ValidationError
from datamodel.items.attribute_values import AttributeValue, binary
from datamodel.items.key_encoding import KeySchema
from datamodel.limits import PARTITION_KEY_SIZE_BYTES_MAX, SORT_KEY_SIZE_BYTES_MAX

ProjectionType: TypeAlias = Literal["ALL", "INCLUDE", "KEYS_ONLY"]

_INVALID: Final = "One or more parameter values were invalid: "
_UPDATED: Final = "The update expression attempted to"
_NOT_VALID: Final = "One or more parameter values are not valid. "
_EMPTY: Final = "The AttributeValue for a key attribute cannot contain an empty"


@dataclass(frozen=True, slots=True)
class LocalIndex:
    """A local secondary index of a table. Its number is its place among the table's indexes, from 1.

    Attributes:
        name: Unique in the table.
        sort_name: Its sort key; its partition key is the table's.
        sort_type: S, N or B.
        projection: What entries have besides the keys.
        non_key_attributes: What INCLUDE includes, as the client gave it.
    """

    name: str
    sort_name: str
    sort_type: str
    projection: ProjectionType
    non_key_attributes: tuple[str, ...] = ()

    def schema(self, table: KeySchema) -> KeySchema:
        """The index's own key schema."""
        return replace(table, sort_name=self.sort_name, sort_type=self.sort_type)

    def projected(self, table: KeySchema) -> frozenset[str] | None:
        """Names of the attributes that entries have; None for all of the item's."""
        if self.projection == "ALL":
            return None
        return frozenset((*table.names, self.sort_name, *self.non_key_attributes))


class IndexKey(Protocol):
    """The parts of an index that are needed to check a value of its sort key."""

    @property
    def name(self) -> str:
        """The index's name."""

    @property
    def sort_name(self) -> str:
        """The name of the index's sort key."""

    @property
    def sort_type(self) -> str:
        """The type of the sort key: S, N or B."""


class GlobalIndexKeys(Protocol):
    """The parts of a global index that are needed to check values of its keys."""

    @property
    def name(self) -> str:
        """The index's name."""

    @property
    def partition_keys(self) -> Sequence[tuple[str, str]]:
        """The name and type of each partition key attribute."""

    @property
    def sort_keys(self) -> Sequence[tuple[str, str]]:
        """The name and type of each sort key attribute."""

    @property
    def vector(self) -> object:
        """None unless it is a vector index, whose attributes `vectors.check_vectors` checks."""


class _Key(NamedTuple):
    """One key attribute of a global index, as an `IndexKey`."""

    name: str
    sort_name: str
    sort_type: str
    size_max: int


def keys_of_global_indexes(indexes: Iterable[GlobalIndexKeys]) -> list[_Key]:
    """All key attributes of global indexes, for `check_item_index_keys` and `check_updated_index_keys`."""
    return [
        _Key(index.name, name, kind, size_max)
        for index in indexes
        if index.vector is None
        for keys, size_max in (
            (index.partition_keys, PARTITION_KEY_SIZE_BYTES_MAX),
            (index.sort_keys, SORT_KEY_SIZE_BYTES_MAX),
        )
        for name, kind in keys
    ]


def project(
    item: Mapping[str, AttributeValue], names: Collection[str]
) -> dict[str, AttributeValue]:
    """The part of an item that an entry has."""
    return {name: value for name, value in item.items() if name in names}


def check_item_index_keys(
    indexes: Collection[IndexKey], item: Mapping[str, AttributeValue]
) -> None:
    """Check an item to be put: what it has of indexes' keys must be of the right type, not empty, not too long.

    Raises:
        ValidationError: With the service's text.
    """
    for index, value, fault in _faults(indexes, item):
        match fault:
            case "type":
                raise type_mismatch(index, next(iter(value)))
            case "empty":
                raise empty_key(index.name, index.sort_name, value)
            case "long":
                raise ValidationError(
                    f"{_INVALID}Size limit exceeded for Index Key {index.sort_name} Actual Size: "
                    f"{key_value_size(value)} bytes Max Size: {_size_max(index)} bytes "
                    f"IndexName: {index.name}"
                )


def check_updated_index_keys(
    indexes: Collection[IndexKey], item: Mapping[str, AttributeValue]
) -> None:
    """Check the index keys of an item as an update leaves it: of the right type, not empty, not too long.

    Raises:
        ValidationError: With the service's text.
    """
    for _, value, fault in _faults(indexes, item):
        match fault:
            case "type":
                raise ValidationError(
                    f"{_UPDATED} update the secondary index key to unsupported type"
                )
            case "empty":
                raise ValidationError(
                    f"{_NOT_VALID}{_UPDATED} update a secondary index key to a value that is not "
                    f"supported. {_EMPTY} {_spoken(value)} value."
                )
            case "long":
                raise ValidationError(
                    f"{_UPDATED} update the secondary index key beyond allowed size limits"
                )


def _faults(
    indexes: Collection[IndexKey], item: Mapping[str, AttributeValue]
) -> Iterator[tuple[IndexKey, AttributeValue, Literal["type", "empty", "long"]]]:
    """What of an item cannot be in its indexes, in the order of these: index, value, and what is wrong with it."""
    for index in indexes:
        value = item.get(index.sort_name)
        if value is None:
            continue
        if index.sort_type not in value:
            yield index, value, "type"
            continue
        size = key_value_size(value)
        if size == 0:
            yield index, value, "empty"
        elif size > _size_max(index):
            yield index, value, "long"


def _size_max(index: IndexKey) -> int:
    return index.size_max if isinstance(index, _Key) else SORT_KEY_SIZE_BYTES_MAX


def type_mismatch(index: IndexKey, actual: str) -> ValidationError:
    """The error for a value of another type than an index's key has."""
    return ValidationError(
        f"{_INVALID}Type mismatch for Index Key {index.sort_name} Expected: {index.sort_type} "
        f"Actual: {actual} IndexName: {index.name}"
    )


def empty_key(index_name: str, name: str, value: AttributeValue) -> ValidationError:
    """Return the error for an empty value of an index's key attribute."""
    return ValidationError(
        f"{_NOT_VALID}A value specified for a secondary index key is not supported. "
        f"{_EMPTY} {_spoken(value)} value. IndexName: {index_name}, IndexKey: {name}"
    )


def key_value_size(value: AttributeValue) -> int:
    """Size in bytes of a key's value; 1 for a number, which is neither empty nor too long."""
    ((kind, content),) = value.items()
    if kind == "S":
        return len(content) if content.isascii() else len(content.encode())
    return len(binary(value)) if kind == "B" else 1


def _spoken(value: AttributeValue) -> str:
    return "string" if "S" in value else "binary"

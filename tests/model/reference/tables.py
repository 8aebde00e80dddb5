"""The definitions of tables and indexes."""

from dataclasses import dataclass
from typing import Any

from tests.model.reference.values import (
    ITEM_BYTES_MAX,
    Invalid,
    Item,
    item_size,
    only,
    rank,
    size,
    type_of,
)

PARTITION_KEY_BYTES_MAX = 2048
SORT_KEY_BYTES_MAX = 1024


def ranks(item: Item, names: tuple[str, ...]) -> tuple[Any, ...]:
    return tuple(rank(item[name]) for name in names)


@dataclass(frozen=True)
class Index:
    """A secondary index or, without a name, the table's primary index.

    Attributes:
        partition: The attributes of its partition key. Only a global index can have several.
        sort: Those of its sort key.
        included: The attributes that it projects beside keys; None for all.
    """

    partition: tuple[str, ...]
    sort: tuple[str, ...]
    name: str = ""
    is_global: bool = False
    included: tuple[str, ...] | None = None

    @property
    def keys(self) -> tuple[str, ...]:
        return self.partition + self.sort

    @property
    def kind(self) -> str:
        return "global index" if self.is_global else "local index" if self.name else "table"

    def has(self, item: Item) -> bool:
        return all(name in item for name in self.keys)


@dataclass(frozen=True, eq=False)
class Table:
    """A table's definition.

    Attributes:
        types: The type of each attribute in a key of the table or of an index.
        partitions: How many it begins with.
        units: Its provisioned read and write units, and those of its global indexes; 0 for on-demand.
        stream: The view type of its stream, if it has one. That changes how it is written; no step reads it.
    """

    name: str
    types: dict[str, str]
    primary: Index
    secondary: tuple[Index, ...]
    partitions: int
    units: int
    stream: str

    @property
    def indexes(self) -> tuple[Index, ...]:
        return self.primary, *self.secondary

    def key_of(self, item: Item) -> Item:
        return only(item, self.primary.keys)

    def identity(self, item: Item) -> tuple[Any, ...]:
        """Return what tells an item from all others of all tables, however its numbers are written."""
        return self.name, *ranks(item, self.primary.keys)

    def projects(self, index: Index, name: str) -> bool:
        return index.included is None or name in self.primary.keys + index.keys + index.included

    def entry(self, index: Index, item: Item) -> Item:
        """Return what an index holds of an item."""
        return {name: value for name, value in item.items() if self.projects(index, name)}

    def size(self, item: Item) -> int:
        """Return the bytes of an item with its entries in local indexes, which share its limit."""
        return sum(
            item_size(self.entry(each, item))
            for each in self.indexes
            if not each.is_global and each.has(item)
        )

    def check(self, item: Item) -> None:
        """Raise `Invalid` if an item is too large, or has a key attribute that is empty or of the wrong type."""
        if self.size(item) > ITEM_BYTES_MAX:
            raise Invalid
        for name, value in only(item, self.types).items():
            if type_of(value) != self.types[name] or not size(value):
                raise Invalid

"""Draws tables, and keys and items that fit them."""

from random import Random

from tests.model.drawing.values import (
    NAMES,
    key_value,
    large_value,
    longest_key_values,
    small_value,
)
from tests.model.reference.tables import PARTITION_KEY_BYTES_MAX, SORT_KEY_BYTES_MAX, Index, Table
from tests.model.reference.values import (
    ITEM_BYTES_MAX,
    KEY_TYPES,
    SET_TYPES,
    Item,
    Value,
)


class Population:
    """A drawn table with the pools that its items are drawn from.

    Attributes:
        table: Its definition.
        names: All attributes that its items can have.
        ordinary: Those that are in no key.
    """

    def __init__(self, rng: Random, name: str) -> None:
        self._rng = rng
        self.names = rng.sample(NAMES, 9)
        self.table = _table(rng, name, self.names)
        self.ordinary = [each for each in self.names if each not in self.table.types]
        self._key_values = {each: self._pool(each) for each in self.table.types}
        usual_types = ("S", "N", "L", "M", rng.choice(SET_TYPES), "")
        self._usual_types = {each: rng.choice(usual_types) for each in self.ordinary}
        self._large_share = rng.choice((0, 0.03, 0.15, 0.5))

    def _pool(self, name: str) -> list[Value]:
        rng, table = self._rng, self.table
        kind = table.types[name]
        count = rng.choice((6, 20, 40) if name == table.primary.keys[-1] else (1, 3, 5))
        pool = [key_value(rng, kind) for _ in range(count)]
        keys = [key for each in table.indexes for key in (each.partition, each.sort) if name in key]
        if kind != "N" and max(map(len, keys)) == 1 and rng.random() < 0.3:
            is_sort_key = any(name in each.sort for each in table.indexes)
            pool += longest_key_values(
                rng, kind, SORT_KEY_BYTES_MAX if is_sort_key else PARTITION_KEY_BYTES_MAX
            )
        return pool

    def value(self, name: str) -> Value:
        """Draw a small value that an attribute can have."""
        rng = self._rng
        if name in self._key_values:
            return rng.choice(self._key_values[name])
        return small_value(rng, self._usual_types[name] if rng.random() < 0.8 else "")

    def key(self) -> Item:
        return {name: self.value(name) for name in self.table.primary.keys}

    def item(self, key: Item, *, may_be_invalid: bool) -> Item:
        """Draw an item. An invalid one is a byte too large, or has an unfit value in a key of an index."""
        rng = self._rng
        item = {
            name: self.value(name) for name in rng.sample(self.names, rng.choice((0, 5, 7, 8, 9)))
        }
        if may_be_invalid and rng.random() < 0.05:
            item[rng.choice(list(self.table.types))] = small_value(rng)
        item |= key
        if rng.random() < self._large_share:
            name = rng.choice(self.ordinary)
            if rng.random() < 0.85:
                item[name] = large_value(rng)
            else:
                room = ITEM_BYTES_MAX - self.table.size(item | {name: {"S": ""}})
                item[name] = {"S": rng.choice("x,") * (room + rng.randint(0, may_be_invalid))}
        return item


def _table(rng: Random, name: str, names: list[str]) -> Table:
    def included() -> tuple[str, ...] | None:
        return rng.choice((None, (), tuple(rng.sample(names[5:], 2))))

    primary = Index((names[0],), (names[1],) if rng.random() < 0.65 else ())
    indexes = [
        Index(primary.partition, (sort,), f"local-{number}", included=included())
        for number, sort in enumerate(
            rng.sample(names[2:5], rng.choice((0, 1, 2, 2)) if primary.sort else 0)
        )
    ]
    for number in range(rng.randint(0, 2)):
        partition, sort = rng.choice(((1, 0), (1, 0), (1, 1), (1, 1), (1, 1), (2, 2), (1, 3)))
        keys = tuple(rng.sample(names[:5], partition + sort))
        indexes.append(
            Index(keys[:partition], keys[partition:], f"global-{number}", True, included())
        )
    types = {key: rng.choice(KEY_TYPES) for index in (primary, *indexes) for key in index.keys}
    return Table(
        name,
        types,
        primary,
        tuple(indexes),
        partitions=rng.choice((1, 1, 2, 3, 8)),
        units=rng.choice((0, 0, 1, 1, 20)),
        stream=rng.choice(("", "", "KEYS_ONLY", "NEW_AND_OLD_IMAGES")),
    )

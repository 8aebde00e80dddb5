"""Turns the records of a bulk put into actions, with the checks of PutItem, and orders their writes. Pure."""

from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Any, Final, NamedTuple, TypeAlias

import msgspec

from catalog.tables.table_descriptions import TableDescription
from datamodel.errors import SerializationError, ValidationError
from datamodel.expressions import (
    check_placeholders,
    check_placeholders_allowed,
    parse_condition,
    read_placeholders,
)
from datamodel.expressions.placeholders import check_scalar_keys
from datamodel.expressions.statement_sizes import check_value_sizes
from datamodel.files.records import Entry, Fault, Record, cut
from datamodel.items.global_indexes import entry_of
from datamodel.items.items import Item, check_item_size, encode_item, item_size
from datamodel.items.key_encoding import check_item_key, encode_key
from datamodel.items.local_indexes import (
    IndexKey,
    check_item_index_keys,
    keys_of_global_indexes,
    project,
)
from datamodel.items.vectors import check_vectors
from datamodel.limits import ITEM_SIZE_BYTES_MAX
from proto.wire.messages import PUT, Action

UNIT_BYTES: Final = 1024
"""One write unit, and the least that a write counts for in BulkPutBytes."""
SLICE_ENTRIES_MAX: Final = 500
SLICE_OLD_ITEMS_MAX: Final = 64
"""Maximum puts in a slice that may return the existing item. Those items stay in memory until it is counted."""
REPEATS_MAX: Final = 16
"""Maximum records with the same key in a slice. Each takes a round of its own, and a slice should end soon."""


class _Others(msgspec.Struct, rename="pascal"):
    condition_expression: str | None = None
    expression_attribute_names: dict[str, str] | None = None
    expression_attribute_values: dict[str, Any] | None = None


class Put(NamedTuple):
    """A record that may be written.

    Attributes:
        item_index: Its place in its object.
        action: The write to send to the partition.
        entries: Name, whether it is global, and BulkPutBytes of each index that gets an entry.
        units: Write units of the item and those entries.
        vectors: Name and BulkPutVectorBytes of each vector index that gets an entry.
    """

    item_index: int
    action: Action
    entries: tuple[tuple[str, bool, int], ...]
    units: int
    vectors: tuple[tuple[str, int], ...] = ()


Checked: TypeAlias = Put | Fault


class Checker:
    """Checks records against one state of a table."""

    def __init__(self, table: TableDescription, *, wants_old_items: bool) -> None:
        """Create a checker. With `wants_old_items`, a put whose condition fails returns the existing item."""
        self._table = table
        self._wants_old_items = wants_old_items
        schema = table.key_schema
        kept = [index for index in table.global_indexes if index.status != "DELETING"]
        self._index_keys: list[IndexKey] = [
            *keys_of_global_indexes(kept[::-1]),
            *table.local_indexes[::-1],
        ]
        self._indexes = [
            *((i.name, False, (i.sort_name,), i.projected(schema)) for i in table.local_indexes),
            *((i.name, True, i.key_names, i.projected(schema)) for i in kept if not i.vector),
        ]
        self._vector_indexes = [index for index in kept if index.vector]

    def check(self, entry: Entry) -> Checked:
        """The put for an entry, or why there is none."""
        if isinstance(entry, Fault):
            return entry
        try:
            action = self._action(entry)
        except (SerializationError, ValidationError, msgspec.ValidationError) as error:
            message = str(error) if isinstance(error, msgspec.ValidationError) else error.message
            shown = entry.item if entry.size <= ITEM_SIZE_BYTES_MAX else None
            return Fault(entry.item_index, entry.line, cut(message), item=shown)
        entries = self._entries(entry.item, entry.size) if self._indexes else ()
        units = -(-entry.size // UNIT_BYTES) + sum(-(-size // UNIT_BYTES) for _, _, size in entries)
        return Put(entry.item_index, action, entries, units, tuple(self._vectors(entry.item)))

    def _action(self, record: Record) -> Action:
        schema, item = self._table.key_schema, record.item
        check_item_size(record.size)
        check_item_key(schema, item)
        if self._index_keys:
            check_item_index_keys(self._index_keys, item)
        check_vectors(self._vector_indexes, item)
        key, body = encode_key(self._table.table_id, schema, item), encode_item(item)
        if record.others is None:
            return Action(PUT, key, body, record.size)
        text, names, raw_values = msgspec.structs.astuple(msgspec.convert(record.others, _Others))
        check_placeholders_allowed(names, raw_values, {"ConditionExpression": text})
        if text is None:
            return Action(PUT, key, body, record.size)
        values = read_placeholders(names, raw_values)
        condition = parse_condition(text, names)
        condition.check_values(values)
        condition.check_size("ConditionExpression", text, values)
        check_value_sizes(values)
        check_placeholders(names, raw_values, condition.names_used, condition.values_used)
        check_scalar_keys(condition.nested_attributes, schema.names)
        index_keys = [each.sort_name for each in self._index_keys]
        index_keys += [name for index in self._vector_indexes for name in index.key_names]
        check_scalar_keys(index_keys, condition.nested_attributes)
        encoded = encode_item(values) if values else None
        return Action(
            PUT,
            key,
            body,
            record.size,
            text,
            names=names,
            values=encoded,
            return_on_failure=self._wants_old_items,
        )

    def _vectors(self, item: Item) -> Iterator[tuple[str, int]]:
        for index in self._vector_indexes:
            entry = entry_of(item, index.projected(self._table.key_schema), index.vector)
            if entry is not None and all(name in item for name in index.key_names):
                yield index.name, max(UNIT_BYTES, item_size(entry))

    def _entries(self, item: Item, size: int) -> tuple[tuple[str, bool, int], ...]:
        return tuple(
            (name, is_global, max(UNIT_BYTES, item_size(project(item, kept)) if kept else size))
            for name, is_global, keys, kept in self._indexes
            if all(key in item for key in keys)
        )


class Slice(NamedTuple):
    """Records that follow one another in an object.

    Attributes:
        entries: In their order.
        rounds: Their puts. Keys are distinct within a round, and a later record of a key is in a later round.
        units: Write units of all.
    """

    entries: list[Checked]
    rounds: list[list[Put]]
    units: int


def slices(entries: Sequence[Checked], units_max: float) -> Iterator[Slice]:
    """Divide entries, in order. A slice ends with the put that brings it to `units_max`."""
    at = 0
    while at < len(entries):
        taken: list[Checked] = []
        rounds: list[list[Put]] = []
        seen: Counter[bytes] = Counter()
        units = old_items = 0
        for entry in entries[at : at + SLICE_ENTRIES_MAX]:
            taken.append(entry)
            if isinstance(entry, Fault):
                continue
            number = seen[entry.action.key]
            seen[entry.action.key] = number + 1
            if number == len(rounds):
                rounds.append([])
            rounds[number].append(entry)
            units += entry.units
            old_items += entry.action.return_on_failure
            if units >= units_max or len(rounds) == REPEATS_MAX or old_items == SLICE_OLD_ITEMS_MAX:
                break
        at += len(taken)
        yield Slice(taken, rounds, units)

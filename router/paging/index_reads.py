"""The target of a Query or Scan: a table or an index, and for a local index perhaps the items behind it.

A local index is read like the table it belongs to, strongly if asked. What it does not project is fetched from
the table, item by item, at the table's price.

A global index is a keyspace of its own, whose entries are items: nothing is fetched for them, and nothing is read
strongly.

Source: rules, texts and their order as observed on the service by the authors of dynalite; what a global index does
not project, as in DynamoDB Local (Query: filter, then Select, then projection; Scan: no word about the filter) and,
the same texts, in PartiQL on the service.
"""

from collections.abc import Iterable, Sequence
from typing import Any

import msgspec

from datamodel.errors import ValidationError
from datamodel.expressions import Condition, Projection
from datamodel.items.global_indexes import GlobalIndex, KeyAttribute, index_entry_key
from datamodel.items.key_encoding import (
    ITEMS_PART,
    KEY_MISMATCH,
    KeySchema,
    check_key,
    check_partition_value,
    check_sort_value,
    encode_entry_key,
    encode_key,
)
from router.routing.partition_map import TableEntry

Item = dict[str, dict[str, Any]]

ESK_INVALID = "The provided starting key is invalid"
_NOT_CONSISTENT = "Consistent reads are not supported on global secondary indexes"


class ReadTarget(msgspec.Struct, frozen=True):
    """A table or an index as Query and Scan see it.

    Attributes:
        part: The part of each item collection: `ITEMS_PART`, or the local index's number.
        index_name: None for the table.
        schema: The keys by which it is ordered; of a global index the first ones.
        start_names: Attributes of LastEvaluatedKey and ExclusiveStartKey.
        projected: Names of the attributes that it has; None for all.
        global_index: The global index that it is.
    """

    part: int
    index_name: str | None
    schema: KeySchema
    start_names: tuple[str, ...]
    projected: frozenset[str] | None = None
    global_index: GlobalIndex | None = None

    @property
    def number(self) -> int:
        """Number of the index in the keyspace; 0 for the table and its local indexes."""
        return 0 if self.global_index is None else self.global_index.number

    @property
    def key_names(self) -> tuple[str, ...]:
        """Names of all key attributes by which it is ordered."""
        return self.schema.names if self.global_index is None else self.global_index.key_names

    @property
    def partition_keys(self) -> tuple[KeyAttribute, ...]:
        """The target's partition key attributes."""
        if self.global_index is not None:
            return self.global_index.partition_keys
        return ((self.schema.partition_name, self.schema.partition_type),)

    @property
    def sort_keys(self) -> tuple[KeyAttribute, ...]:
        """The target's sort key attributes."""
        if self.global_index is not None:
            return self.global_index.sort_keys
        if self.schema.sort_name is None or self.schema.sort_type is None:
            return ()
        return ((self.schema.sort_name, self.schema.sort_type),)


def read_target(entry: TableEntry, index_name: str | None) -> ReadTarget | None:
    """The target that a request names; None if the table has no such index, no more or not yet.

    An index that is being deleted is none any more, one that is added is none until its backfill begins.

    Source: the latter as observed by the authors of ExtendDB.
    """
    schema = entry.schema
    if index_name is None:
        return ReadTarget(ITEMS_PART, None, schema, schema.names)
    for number, index in enumerate(entry.description.local_indexes, 1):
        if index.name == index_name:
            names = tuple(dict.fromkeys((*schema.names, index.sort_name)))
            return ReadTarget(
                number, index_name, index.schema(schema), names, index.projected(schema)
            )
    for global_index in entry.global_indexes.values():
        if global_index.name == index_name and global_index.vector is None:
            if global_index.status == "CREATING" and not global_index.is_backfilling:
                return None
            return _global_target(entry, global_index)
    return None


def refuse_vector_index(
    entry: TableEntry, index_name: str | None, operation: str, *, strong: bool = False
) -> None:
    """Refuse a Query or Scan of a vector index."""
    if any(index.name == index_name for index in entry.vector_indexes):
        if strong:
            raise ValidationError(_NOT_CONSISTENT)
        stop = "." if operation == "Query" else ""  # as on the service
        raise ValidationError(f"{operation} operation not supported on this index type{stop}")


def _global_target(entry: TableEntry, index: GlobalIndex) -> ReadTarget:
    partition_name, partition_type = index.partition_keys[0]
    sort_name, sort_type = index.sort_keys[0] if index.sort_keys else (None, None)
    return ReadTarget(
        ITEMS_PART,
        index.name,
        KeySchema(partition_name, partition_type, sort_name, sort_type, entry.schema.secret),
        tuple(dict.fromkeys((*entry.schema.names, *index.key_names))),
        index.projected(entry.schema),
        index,
    )


def check_readable(index: GlobalIndex) -> None:
    """Check that an index is complete enough to be read.

    Raises:
        ValidationError: It is being filled.
    """
    if index.status == "CREATING":
        raise ValidationError(f"Cannot read from backfilling global secondary index: {index.name}")


def check_global_read(target: ReadTarget, strong: bool) -> None:
    """Run the first checks of a Query or Scan on a global index. Other targets always pass.

    Raises:
        ValidationError: With the service's text.
    """
    if target.global_index is None:
        return
    if strong:
        raise ValidationError(_NOT_CONSISTENT)
    check_readable(target.global_index)


def check_global_filter(target: ReadTarget, item_filter: Condition | None) -> None:
    """Check that a filter of a Query names only what a global index has. Other targets always pass.

    Raises:
        ValidationError: With the service's text.
    """
    if target.global_index is None or target.projected is None or item_filter is None:
        return
    missing = sorted(set(item_filter.top_level_attributes) - target.projected)
    if missing:
        raise ValidationError(
            f"One or more parameter values were invalid: Secondary index {target.index_name} does not "
            f"project one or more filter attributes: [{', '.join(missing)}]"
        )


def check_global_select(target: ReadTarget, select: str | None) -> None:
    """Check that a global index has what `Select` wants. Other targets always pass.

    Raises:
        ValidationError: With the service's text.
    """
    if (
        target.global_index is not None
        and target.projected is not None
        and select == "ALL_ATTRIBUTES"
    ):
        raise ValidationError(
            "One or more parameter values were invalid: Select type ALL_ATTRIBUTES is not supported for "
            f"global secondary index {target.index_name} because its projection type is not ALL"
        )


def check_global_projection(target: ReadTarget, names: Iterable[str]) -> None:
    """Check that a global index has the attributes that are asked for. Other targets always pass.

    Raises:
        ValidationError: With the service's text.
    """
    if target.global_index is None or target.projected is None:
        return
    missing = [name for name in dict.fromkeys(names) if name not in target.projected]
    if missing:
        raise ValidationError(
            "One or more parameter values were invalid: "
            f"Global secondary index {target.index_name} does not project [{', '.join(missing)}]"
        )


def names_to_get(
    projection: Projection | None, attributes_to_get: Sequence[str] | None
) -> Sequence[str]:
    """Top-level attributes that a request asks for, in its order; empty if it names none."""
    return attributes_to_get or () if projection is None else projection.top_level_attributes


def unknown_index(index_name: str | None) -> ValidationError:
    """The error for an index that the table does not have."""
    return ValidationError(f"The table does not have the specified index: {index_name}")


def invalid_start_key(fault: ValidationError) -> ValidationError:
    """The error for a start key with this fault. The newer layer names either the start key or the fault."""
    newer = ESK_INVALID if fault.message == KEY_MISMATCH else fault.newest
    return ValidationError(f"{ESK_INVALID}: {fault.message}", newer=newer)


def check_index_start_key(target: ReadTarget, start_key: Item) -> None:
    """Check that a normal start key has the right number of attributes, among them the target's keys, well-typed.

    Raises:
        ValidationError: The start key does not fit.
    """
    if len(start_key) != len(target.start_names):
        raise ValidationError(ESK_INVALID)
    # (For a table: observed by the authors of ExtendDB.)
    of_other_type = ESK_INVALID if target.index_name is None else KEY_MISMATCH
    for name, kind in (*target.partition_keys, *target.sort_keys):
        _check_piece(name, kind, start_key, of_other_type)
    try:
        # Each attribute is measured by itself, as in a put: the key of every stored entry is a position.
        for name, _ in target.partition_keys:
            check_partition_value(name, start_key[name])
        for name, _ in target.sort_keys:
            check_sort_value(name, start_key[name])
    except ValidationError as error:
        raise invalid_start_key(error) from error


def _check_piece(name: str, kind: str, start_key: Item, of_other_type: str) -> None:
    value = start_key.get(name)
    if value is None:
        raise ValidationError(ESK_INVALID)
    if kind not in value:
        raise ValidationError(of_other_type, newer=ESK_INVALID)


def check_table_start_key(schema: KeySchema, start_key: Item) -> None:
    """Check that a start key has the table's key.

    Raises:
        ValidationError: The start key does not fit.
    """
    try:
        check_key(schema, {name: start_key[name] for name in schema.names if name in start_key})
    except ValidationError as error:
        raise invalid_start_key(error) from error


def encode_position(entry: TableEntry, target: ReadTarget, start_key: Item) -> bytes:
    """The keyspace key of a checked start key."""
    key = encode_key(entry.table_id, entry.schema, start_key)
    index = target.global_index
    if index is not None:
        position = index_entry_key(
            entry.table_id,
            index.number,
            index.partition_keys,
            index.sort_keys,
            start_key,
            key,
            secret=entry.schema.secret,
        )
        assert position is not None, "checked start keys can be entries"
        return position
    if target.part == ITEMS_PART:
        return key
    assert target.schema.sort_name is not None, "local indexes have sort keys"
    return encode_entry_key(key, target.part, start_key[target.schema.sort_name])

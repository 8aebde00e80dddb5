"""Which keys a SELECT has to read: its WHERE clause against the key of a table.

A condition that holds only for certain partition keys (equality or IN on the partition key, in every branch of
every OR) becomes a query of those keys' items, with what it says of the sort key as the range; any other
condition becomes a scan. What the ranges do not say by themselves is left as a filter.

Conditions are spread into branches, one for each combination of alternatives that name key attributes. Everything
else stays in the filter, so the plan is right however it was made. Too many branches are refused where the service
reads by key, and become a scan where it scans.

Source: texts and limits as recorded on the service by the authors of floci and of dynamodb-conformance.
"""

from collections.abc import Sequence
from functools import cmp_to_key
from itertools import pairwise
from typing import Final, cast

import msgspec

from datamodel.errors import ValidationError
from datamodel.expressions.syntax_tree import And, ConditionTree, Or
from datamodel.items.attribute_values import AttributeValue, compare, equal
from datamodel.items.global_indexes import index_collection_range
from datamodel.items.items import Item
from datamodel.items.key_encoding import (
    ITEMS_PART,
    KeySchema,
    SortCondition,
    SortOperator,
    collection_range,
)
from datamodel.partiql.key_conditions import (
    READS_MAX,
    TOO_MANY_READS,
    KeyedRead,
    Leaf,
    check_paths,
    key_type,
    keyed_reads,
    leaf_of,
)

OVERLAP: Final = "Overlapping conditions with range keys are not supported in where clause"
NO_FULL_KEY: Final = "Where clause does not contain a mandatory equality on all key attributes"

Range = tuple[bytes, bytes]
_Branch = tuple[Leaf, ...]
"""One way for a condition to hold: what it says of key attributes."""


class _Collection(msgspec.Struct):
    """The reads of one item collection: for each branch, the sort key conditions that must all hold."""

    partition_value: AttributeValue
    branches: list[tuple[SortCondition, ...]]


class KeyPlan(msgspec.Struct, frozen=True):
    """The keys that a SELECT reads, and the filter on their items.

    Attributes:
        is_scan: Whether the whole table is read.
        filter: The condition to test on each item read, if any.
        partition_values: The partition keys of a query, in the order of the statement.
        keyed_reads: The Queries that the service would make of the condition; none if it would scan.
    """

    is_scan: bool
    filter: ConditionTree | None
    partition_values: tuple[AttributeValue, ...]
    keyed_reads: tuple[KeyedRead, ...]
    _collections: tuple[_Collection, ...]
    _schema: KeySchema
    _part: int
    _index: int

    def check_reads(self, table_id: int) -> None:
        """Check that the keyed reads ask for no item twice, and are not too many.

        Raises:
            ValidationError: They may, or they are.
        """
        if len(self.keyed_reads) < 2:
            return
        ranges = sorted(
            self._range_of(
                table_id,
                read.partition.values[0],
                None if read.sort is None else _sort_condition(read.sort),
            )
            for read in self.keyed_reads
        )
        ranges = [(start, end) for start, end in ranges if start < end]
        if any(start < end for (_, end), (start, _) in pairwise(ranges)):
            raise ValidationError(OVERLAP)
        if len(self.keyed_reads) > READS_MAX:
            raise ValidationError(TOO_MANY_READS)

    def ranges(
        self, table_id: int, *, descending: bool = False, order: str | None = None
    ) -> list[Range]:
        """The ranges of a query, disjoint, in the order in which to read them.

        Args:
            table_id: The table's number.
            descending: Each partition key's items from the end.
            order: `asc` or `desc` to order by the partition key; None for the order of the statement.
        """
        assert len(self.keyed_reads) <= READS_MAX, "`check_reads` refuses a plan that may lack keys"
        collections = list(self._collections)
        if order is not None:
            collections.sort(
                key=lambda entry: _ORDERED(entry.partition_value), reverse=order == "desc"
            )
        ranges: list[Range] = []
        for collection in collections:
            merged: list[Range] = []
            for start, end in sorted(
                self._range(table_id, collection, conditions) for conditions in collection.branches
            ):
                if start >= end:
                    continue
                if merged and start <= merged[-1][1]:
                    merged[-1] = (merged[-1][0], max(end, merged[-1][1]))
                else:
                    merged.append((start, end))
            ranges.extend(reversed(merged) if descending else merged)
        return ranges

    def _range(
        self, table_id: int, collection: _Collection, conditions: Sequence[SortCondition]
    ) -> Range:
        first = conditions[0] if conditions else None
        start, end = self._range_of(table_id, collection.partition_value, first)
        for condition in conditions[1:]:
            lower, upper = self._range_of(table_id, collection.partition_value, condition)
            start, end = max(start, lower), min(end, upper)
        return start, end

    def _range_of(
        self, table_id: int, value: AttributeValue, condition: SortCondition | None
    ) -> Range:
        if self._index:
            return index_collection_range(
                table_id, self._index, (value,), (), condition, secret=self._schema.secret
            )
        return collection_range(table_id, self._schema, value, condition, part=self._part)


def _compare_keys(one: AttributeValue, other: AttributeValue) -> int:
    return compare(one, other) or 0


_ORDERED = cmp_to_key(_compare_keys)


def plan_keys(
    where: ConditionTree | None, schema: KeySchema, part: int = ITEMS_PART, index: int = 0
) -> KeyPlan:
    """Plan the reads of a SELECT.

    Args:
        where: Its condition with the values put in (Literals).
        schema: The key of the table, or of the index that is read (a global one has one attribute of each kind).
        part: Number of that local index, else `ITEMS_PART`.
        index: Number of that global index, else 0.

    Raises:
        ValidationError: A key attribute is compared with a value of another type.
    """
    reads = () if where is None else keyed_reads(where, schema)
    branches: list[_Branch] | None = None
    if where is not None and _pins_partition(where, schema):
        branches = [
            (read.partition,) if read.sort is None else (read.partition, read.sort)
            for read in reads
        ] or _spread(where, schema)
    if where is None or branches is None:
        return KeyPlan(True, where, (), (), (), schema, part, index)
    collections: list[_Collection] = []
    for branch in branches:
        _add_branch(collections, branch, schema)
    return KeyPlan(
        False,
        _residual(where, schema),
        tuple(collection.partition_value for collection in collections),
        reads,
        tuple(collections),
        schema,
        part,
        index,
    )


def _add_branch(collections: list[_Collection], branch: _Branch, schema: KeySchema) -> None:
    partition: AttributeValue | None = None
    sort: list[SortCondition] = []
    for leaf in branch:
        kind = key_type(leaf, schema)
        for value in leaf.values:
            if kind not in value:
                return  # no key compares with a value of another type
        if leaf.name == schema.partition_name:
            if partition is not None and not equal(partition, leaf.values[0]):
                return  # no item has two partition keys
            partition = leaf.values[0]
        else:
            sort.append(_sort_condition(leaf))
    assert partition is not None, "every branch pins the partition key"
    entry = tuple(sort)
    for collection in collections:
        if equal(collection.partition_value, partition):
            if entry not in collection.branches:
                collection.branches.append(entry)
            return
    collections.append(_Collection(partition, [entry]))


def _sort_condition(leaf: Leaf) -> SortCondition:
    return SortCondition(cast("SortOperator", leaf.operator), leaf.values)


def _residual(where: ConditionTree, schema: KeySchema) -> ConditionTree | None:
    """Return the part of the condition that must still be tested on the items read."""
    terms = where.terms if isinstance(where, And) else (where,)
    rest = tuple([term for term in terms if leaf_of(term, schema) is None])
    if not rest:
        return None
    if any(isinstance(term, Or | And) and _names_key(term, schema) for term in rest):
        return where
    return rest[0] if len(rest) == 1 else And(rest)


def _pins_partition(tree: ConditionTree, schema: KeySchema) -> bool:
    """Whether the condition holds for certain partition keys only."""
    if isinstance(tree, And):
        return any(_pins_partition(term, schema) for term in tree.terms)
    if isinstance(tree, Or):
        return all(_pins_partition(term, schema) for term in tree.terms)
    leaf = leaf_of(tree, schema)
    return leaf is not None and leaf.name == schema.partition_name


def _names_key(tree: ConditionTree, schema: KeySchema) -> bool:
    if isinstance(tree, And | Or):
        return any(_names_key(term, schema) for term in tree.terms)
    return leaf_of(tree, schema) is not None


def _spread(tree: ConditionTree, schema: KeySchema) -> list[_Branch] | None:
    """The branches of a condition; None if they are too many."""
    if isinstance(tree, And):
        branches: list[_Branch] = [()]
        for term in tree.terms:
            further = _spread(term, schema)
            if further is None or len(branches) * len(further) > READS_MAX:
                return None
            branches = [one + other for one in branches for other in further]
        return branches
    if (leaf := leaf_of(tree, schema)) is not None:
        return [(each,) for each in leaf.alternatives()] if len(leaf.values) <= READS_MAX else None
    if isinstance(tree, Or) and _names_key(tree, schema):
        alternatives: list[_Branch] = []
        for term in tree.terms:
            further = _spread(term, schema)
            if further is None or len(alternatives) + len(further) > READS_MAX:
                return None
            alternatives.extend(further)
        return alternatives
    return [()]


# --- the key of one item -----------------------------------------------------------------------------------


def split_key(
    where: ConditionTree | None, schema: KeySchema, *, is_check: bool = False
) -> tuple[Item, ConditionTree | None]:
    """The key that the condition of a write pins, and what else it says.

    In an EXISTS, which `is_check`, a second value for a key attribute is one more condition, and so fails.

    Raises:
        ValidationError: It does not say what each key attribute equals, says two things, or looks into one.
    """
    if where is None:
        raise ValidationError(NO_FULL_KEY)
    key: Item = {}
    rest: list[ConditionTree] = []
    for term in where.terms if isinstance(where, And) else (where,):
        leaf = leaf_of(term, schema)
        if leaf is None or leaf.operator != "=":
            if not isinstance(term, Or):
                check_paths(term, schema)
            rest.append(term)
        elif equal(key.setdefault(leaf.name, leaf.values[0]), leaf.values[0]):
            continue
        elif is_check:
            rest.append(term)
        else:
            raise ValidationError(
                f"Multiple conditions on same key {leaf.name}. "
                "Only single item Update/Insert/Delete are supported"
            )
    if len(key) != len(schema.names):
        raise ValidationError(NO_FULL_KEY)
    if not rest:
        return key, None
    return key, rest[0] if len(rest) == 1 else And(tuple(rest))


def whole_key(where: ConditionTree | None, schema: KeySchema) -> Item | None:
    """Return the key if the condition is a whole key and no more, as a SELECT in a batch must; else None."""
    key: Item = {}
    terms = where.terms if isinstance(where, And) else (where,)
    for term in terms:
        leaf = None if term is None else leaf_of(term, schema)
        if leaf is None or leaf.operator not in ("=", "IN") or len(leaf.values) != 1:
            return None
        if not equal(key.setdefault(leaf.name, leaf.values[0]), leaf.values[0]):
            return None
    return key if len(key) == len(schema.names) else None

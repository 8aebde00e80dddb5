"""The plan of a Query: the range of keys that its condition and its start key leave."""

from collections.abc import Mapping, Sequence

import msgspec

from datamodel.api.requests.items import QueryInput
from datamodel.errors import ValidationError
from datamodel.expressions import KeyCondition, bind_to_index, bind_to_key, check_scalar_keys
from datamodel.items.attribute_values import AttributeValue
from datamodel.items.global_indexes import index_collection_range
from datamodel.items.key_encoding import KeySchema, SortCondition, collection_range
from router.paging.index_reads import (
    Item,
    ReadTarget,
    check_global_filter,
    check_global_projection,
    check_global_read,
    check_global_select,
    check_index_start_key,
    check_table_start_key,
    encode_position,
    names_to_get,
    read_target,
    refuse_vector_index,
    unknown_index,
)
from router.paging.page_plans import PagePlan
from router.paging.page_requests import PageRequest, check_filter_values, fit_to_target
from router.routing.partition_map import TableEntry

_ONE_ROW = "The query can return at most one row and cannot be restarted"
_OUTSIDE = "The provided starting key is outside query boundaries based on provided conditions"
_NOT_IN_RANGE = "The provided starting key does not match the range key predicate"
_NOTHING_FOLLOWS = "The provided exclusive start key is invalid"
# Conditions that name the last sort key that can meet them, by direction.
_ENDS_FORWARD = frozenset(("=", "<=", "BETWEEN"))
_ENDS_BACKWARD = frozenset(("=", ">=", "BETWEEN", "begins_with"))
# What is said of a start key with that sort key, in the partition that is asked for. With other conditions it is
# `_NOT_IN_RANGE`, in whatever partition.
_AT_THE_END = {"=": _NOTHING_FOLLOWS, "begins_with": _OUTSIDE}


class CheckedQuery(msgspec.Struct, frozen=True):
    """A Query that has passed all checks that do not depend on its table.

    Attributes:
        members: The request as it came.
        page: What it asks of each partition.
        start_key: Its normal ExclusiveStartKey.
        terms: Its key condition, by attribute.
    """

    members: QueryInput
    page: PageRequest
    start_key: Item | None
    terms: Mapping[str, SortCondition]


def plan(entry: TableEntry, request: CheckedQuery) -> PagePlan:
    """Decide which keys a page of a Query reads.

    Raises:
        ValidationError: The request does not fit the table. Faults are found in the service's order.
    """
    members, page, start_key = request.members, request.page, request.start_key
    target = read_target(entry, members.IndexName)
    if target is None:
        refuse_vector_index(entry, members.IndexName, "Query", strong=page.strong)
        raise unknown_index(members.IndexName)
    check_filter_values(members, page)
    condition = last_item = None
    if target.global_index is None:
        condition = bind_to_key(request.terms, target.schema)
        if target.index_name is None:
            last_item = _last_item(target.schema, condition, page.reverse)
        start, end = collection_range(
            entry.table_id,
            target.schema,
            condition.partition_value,
            condition.sort,
            part=target.part,
        )
        partition_values: tuple[AttributeValue, ...] = (condition.partition_value,)
        partition_key = {target.schema.partition_name: condition.partition_value}
        has_sort_condition = condition.sort is not None
    else:
        check_global_read(target, page.strong)
        index_condition = bind_to_index(request.terms, target.global_index)
        partition_values = index_condition.partition_values
        start, end = index_collection_range(
            entry.table_id,
            target.number,
            partition_values,
            index_condition.equal,
            index_condition.sort,
            secret=entry.schema.secret,
        )
        partition_key = dict(zip(target.key_names, partition_values, strict=False))
        has_sort_condition = index_condition.has_sort_condition
    _check_keys(target, members, page)
    if start_key is not None:
        check_index_start_key(target, start_key)
        if condition is not None and last_item is not None:
            _check_goes_on(target.schema, condition, last_item, start_key)
        position = _position(
            entry, target, start_key, partition_values, has_sort_condition, start, end
        )
        if page.reverse:
            end = position
        else:
            start = position + b"\x00"
    if target.global_index is not None:
        check_global_filter(target, page.filter)
        check_global_select(target, members.Select)
        check_global_projection(target, names_to_get(page.projection, members.AttributesToGet))
    page, fetch = fit_to_target(target, members, page)
    return PagePlan(
        target, ((start, end),), page, fetch, last_item=last_item, partition_key=partition_key
    )


def _check_keys(target: ReadTarget, members: QueryInput, page: PageRequest) -> None:
    """Check what projection and filter do with the keys of the table and of the index that is read."""
    if page.projection is not None:
        check_scalar_keys(page.projection.nested_attributes, target.start_names)
    if page.filter is not None:
        for name in target.key_names:
            if name in page.filter.top_level_attributes:
                what = "QueryFilter" if members.FilterExpression is None else "Filter Expression"
                raise ValidationError(
                    f"{what} can only contain non-primary key attributes: "
                    f"Primary key attribute: {name}"
                )
        check_scalar_keys(page.filter.nested_attributes, target.start_names)


def _last_item(
    schema: KeySchema, condition: KeyCondition, reverse: bool
) -> tuple[str, AttributeValue] | None:
    """Key attribute and value by which to know the last item of a table that can meet a condition.

    None if a condition does not say which one that would be. Indexes have none: their keys repeat.

    Source: observed by the authors of ExtendDB and, of tables without a sort key, of dynoxide.
    """
    if schema.sort_name is None:
        return schema.partition_name, condition.partition_value
    sort = condition.sort
    if sort is None or sort.op not in (_ENDS_BACKWARD if reverse else _ENDS_FORWARD):
        return None
    return schema.sort_name, sort.operands[0 if reverse else -1]


def _check_goes_on(
    schema: KeySchema,
    condition: KeyCondition,
    last_item: tuple[str, AttributeValue],
    start_key: Item,
) -> None:
    """Check that a table can have something behind a start key that meets the condition."""
    if condition.sort is None:
        # The table has no sort key; one with a sort key has no last item then.
        raise ValidationError(_NOTHING_FOLLOWS)
    name, value = last_item
    if start_key[name] != value:
        return
    message = _AT_THE_END.get(condition.sort.op)
    if message is None:
        raise ValidationError(_NOT_IN_RANGE)
    if start_key[schema.partition_name] == condition.partition_value:
        raise ValidationError(message)


def _position(
    entry: TableEntry,
    target: ReadTarget,
    start_key: Item,
    partition_values: Sequence[AttributeValue],
    has_sort_condition: bool,
    start: bytes,
    end: bytes,
) -> bytes:
    """The start key as a keyspace key, which must lie where the query looks."""
    check_table_start_key(entry.schema, start_key)
    names = [name for name, _ in target.partition_keys]
    partition = dict(zip(names, partition_values, strict=True))
    if any(start_key[name] != partition[name] for name in names[:-1]):
        raise ValidationError(_ONE_ROW)  # observed by the authors of dynoxide
    same_partition = all(start_key[name] == value for name, value in partition.items())
    if not has_sort_condition:
        if not same_partition:
            raise ValidationError(_OUTSIDE)
    else:
        # The sort key is checked by itself first, whatever the partition key.
        as_asked = {**start_key, **partition}
        if not start <= encode_position(entry, target, as_asked) < end:
            raise ValidationError(_NOT_IN_RANGE)
        if not same_partition:
            raise ValidationError(_ONE_ROW)
    return encode_position(entry, target, start_key)

"""The plan of a Scan: the range of keys that its segment and its start key leave."""

import msgspec

from datamodel.api.requests.items import ScanInput
from datamodel.errors import ValidationError
from datamodel.expressions import check_scalar_keys
from datamodel.items.attribute_values import type_of
from datamodel.items.key_encoding import KeySchema, check_key, segment_range, table_range
from router.paging.index_reads import (
    ESK_INVALID,
    Item,
    ReadTarget,
    check_global_projection,
    check_global_read,
    check_global_select,
    check_index_start_key,
    check_table_start_key,
    encode_position,
    invalid_start_key,
    names_to_get,
    read_target,
    refuse_vector_index,
    unknown_index,
)
from router.paging.page_plans import PagePlan
from router.paging.page_requests import PageRequest, check_filter_values, fit_to_target
from router.routing.partition_map import TableEntry


class CheckedScan(msgspec.Struct, frozen=True):
    """A Scan that has passed all checks that do not depend on its table.

    Attributes:
        members: The request as it came.
        page: What it asks of each partition.
        start_key: Its normal ExclusiveStartKey.
    """

    members: ScanInput
    page: PageRequest
    start_key: Item | None


def plan(entry: TableEntry, request: CheckedScan) -> PagePlan:
    """Decide which keys a page of a Scan reads.

    Raises:
        ValidationError: The request does not fit the table. Faults are found in the service's order.
    """
    members, page, start_key = request.members, request.page, request.start_key
    target = read_target(entry, members.IndexName)
    if target is None:
        refuse_vector_index(entry, members.IndexName, "Scan")
        raise unknown_index(members.IndexName)
    check_filter_values(members, page)
    check_global_read(target, page.strong)
    check_global_select(target, members.Select)
    for expression in (page.projection, page.filter):
        if expression is not None:
            check_scalar_keys(expression.nested_attributes, target.start_names)
    number = target.number
    if members.Segment is None or members.TotalSegments is None:
        start, end = table_range(entry.table_id, number)
    else:
        start, end = segment_range(entry.table_id, members.Segment, members.TotalSegments, number)
    if start_key is not None:
        _check_start_key(entry, target, start_key)
        position = encode_position(entry, target, start_key)
        if not start <= position < end:
            raise ValidationError(
                f"{ESK_INVALID}: Invalid ExclusiveStartKey. Please use ExclusiveStartKey with "
                f"correct Segment. TotalSegments: {members.TotalSegments} "
                f"Segment: {members.Segment}"
            )
        start = position + b"\x00"
    check_global_projection(target, names_to_get(page.projection, members.AttributesToGet))
    part = target.part if entry.local_indexes and not number else -1
    page, fetch = fit_to_target(target, members, page)
    return PagePlan(target, ((start, end),), page, fetch, part)


def _check_start_key(entry: TableEntry, target: ReadTarget, start_key: Item) -> None:
    try:
        if target.index_name is None:
            _check_whole_key(entry.schema, start_key)
        else:
            check_index_start_key(target, start_key)
            check_table_start_key(entry.schema, start_key)
    except ValidationError as error:
        newer = _index_key_mismatch(entry, target, start_key) or error.newer
        raise ValidationError(error.message, newer=newer) from error


def _check_whole_key(schema: KeySchema, start_key: Item) -> None:
    try:
        check_key(schema, start_key)
    except ValidationError as error:
        raise invalid_start_key(error) from error


def _index_key_mismatch(entry: TableEntry, target: ReadTarget, start_key: Item) -> str | None:
    """The newer layer's text for a value of another type than a global index has, whose keys include the table's.

    Source: observed by the authors of dynoxide (October 2026).
    """
    schema = entry.schema
    of_table = list(zip(schema.names, (schema.partition_type, schema.sort_type), strict=False))
    indexes = [each for each in entry.global_indexes.values() if not each.vector]
    for index in [target.global_index] if target.global_index else indexes:
        for name, kind in (*index.partition_keys, *index.sort_keys, *of_table):
            if name in start_key and kind not in start_key[name]:
                return (
                    f"One or more parameter values were invalid: Type mismatch for Index Key {name} "
                    f"Expected: {kind} Actual: {type_of(start_key[name])} IndexName: {index.name}"
                )
    return None

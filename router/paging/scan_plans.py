"""The plan of a Scan: the range of keys that its segment and its start key leave."""

import msgspec

from datamodel.api.requests import ScanInput
from datamodel.errors import ValidationError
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
    names_to_get,
    read_target,
    refuse_vector_index,
    unknown_index,
)
from router.paging.page_plans import PagePlan
from router.paging.page_requests import PageRequest, fit_to_target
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
    schema = entry.schema
    target = read_target(entry, members.IndexName)
    if target is None:
        refuse_vector_index(entry, members.IndexName, "Scan")
        raise unknown_index(members.IndexName)
    check_global_read(target, page.strong)
    if start_key is not None and target.index_name is not None:
        check_index_start_key(target, start_key)
    check_global_select(target, members.Select)
    number = target.number
    if members.Segment is None or members.TotalSegments is None:
        start, end = table_range(entry.table_id, number)
    else:
        start, end = segment_range(entry.table_id, members.Segment, members.TotalSegments, number)
    if start_key is not None:
        _check_start_key(schema, target, start_key)
        position = encode_position(entry, target, start_key)
        if not start <= position < end:
            raise ValidationError(
                f"{ESK_INVALID}: Invalid ExclusiveStartKey. Please use ExclusiveStartKey with "
                f"correct Segment. TotalSegments: {members.TotalSegments} "
                f"Segment: {members.Segment}"
            )
        start = position + b"\x00"
    if page.projection is not None:
        entry.check_scalar_keys(page.projection.nested_attributes)
    if page.filter is not None:
        entry.check_scalar_keys(page.filter.nested_attributes)
    check_global_projection(target, names_to_get(page.projection, members.AttributesToGet))
    part = target.part if entry.local_indexes and not number else -1
    page, fetch = fit_to_target(target, members, page)
    return PagePlan(target, ((start, end),), page, fetch, part)


def _check_start_key(schema: KeySchema, target: ReadTarget, start_key: Item) -> None:
    if target.index_name is not None:
        check_table_start_key(schema, start_key)
        return
    try:
        check_key(schema, start_key)
    except ValidationError as error:
        raise ValidationError(f"{ESK_INVALID}: {error.message}") from error

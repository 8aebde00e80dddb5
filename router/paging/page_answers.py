"""The steps that Query and Scan share: open the table, plan, read the page, reply."""

from collections.abc import Callable
from typing import Final, TypeVar

import msgspec

from datamodel.api.requests.items import QueryInput, ScanInput
from datamodel.items.items import encode_item
from router.admission.capacity import consumed_capacity
from router.call import Call
from router.paging.converted_order import check_order, last_evaluated_key, unmarked
from router.paging.index_reads import Item
from router.paging.item_pages import PageReader, PageResult
from router.paging.page_plans import PagePlan
from router.paging.query_plans import CheckedQuery
from router.paging.scan_plans import CheckedScan
from router.routing.partition_map import TableEntry
from router.tables.lookup import open_table
from runtime.time_slice import own_turn

LARGE_PAGE_BYTES: Final = 256 << 10
"""A larger page is sent in a turn of its own: to receive it, and to send it, each take about a time slice."""

_Checked = TypeVar("_Checked", CheckedQuery, CheckedScan)


def serve_page(
    call: Call, checked: _Checked, make_plan: Callable[[TableEntry, _Checked], PagePlan]
) -> None:
    """Answer a call with the page that `make_plan` plans for the request's table, or with its error."""
    request = checked.members

    def plan_for(entry: TableEntry) -> PagePlan:
        table, given = entry.stored, checked.start_key
        if table.keys_converted_ms is None and table.replication is None:
            return make_plan(entry, checked)
        is_converted = table.keys_converted_ms is not None
        start_key = unmarked(given) if given and is_converted else given
        plan = make_plan(entry, msgspec.structs.replace(checked, start_key=start_key))
        if _follows_digests(request, plan, entry):
            named = call.context.table_uuid()
            check_order(
                table,
                given,
                is_segment=isinstance(request, ScanInput) and (request.TotalSegments or 1) > 1,
                is_same_id=named == entry.description.shown_uuid if named else None,
            )
        return plan

    def read(entry: TableEntry) -> None:
        plan = plan_for(entry)
        if entry.usage.is_watched and plan.partition_key:
            values = tuple(text for value in plan.partition_key.values() for text in value.values())
            call.watched = entry, values, plan.target.number
        PageReader(call, plan, reply, plan_for).read(entry)

    def reply(plan: PagePlan, page: PageResult) -> None:
        key, end, table = page.last_key, plan.last_item, page.entry.stored
        if key is None or (end is not None and key[end[0]] == end[1]):
            key = None
        elif (table.may_have_old_scans or table.replication) and _follows_digests(
            request, plan, page.entry
        ):
            key = last_evaluated_key(table, key)
        body = _body(request, plan, page, key)
        if len(body) > LARGE_PAGE_BYTES:
            own_turn(call.services.now).add_done_callback(call.guard(lambda _: call.succeed(body)))
        else:
            call.succeed(body)

    open_table(call, request.TableName, read)


def _follows_digests(request: QueryInput | ScanInput, plan: PagePlan, entry: TableEntry) -> bool:
    """Whether the order of a page depends on digests, and not on sort keys alone."""
    index = plan.target.global_index
    # No two entries of an index have equal keys if those include the table's.
    has_ties = index is not None and not set(entry.schema.names) <= set(index.key_names)
    return isinstance(request, ScanInput) or has_ties


def _body(
    request: QueryInput | ScanInput, plan: PagePlan, page: PageResult, key: Item | None
) -> bytes:
    parts = [b'"Count":%d,"ScannedCount":%d' % (page.count, page.scanned)]
    if not plan.request.count_only:
        parts.append(b'"Items":[%b]' % b",".join(page.items))
    if key is not None:
        parts.append(b'"LastEvaluatedKey":' + encode_item(key))
    if request.ReturnConsumedCapacity is not None:
        capacity = consumed_capacity(
            request.ReturnConsumedCapacity, request.TableName, page.units, page.indexes
        )
        if capacity:
            parts.append(capacity)
    return b"{%b}" % b",".join(parts)

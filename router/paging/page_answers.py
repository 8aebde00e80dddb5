"""The steps that Query and Scan share: open the table, plan, read the page, reply."""

from collections.abc import Callable

from datamodel.api.requests.items import QueryInput, ScanInput
from datamodel.items.items import encode_item
from router.admission.capacity import consumed_capacity
from router.context import Call
from router.paging.item_pages import PageReader, PageResult
from router.paging.page_plans import PagePlan
from router.routing.partition_map import TableEntry
from router.tables.lookup import open_table


def serve_page(
    call: Call, request: QueryInput | ScanInput, plan_for: Callable[[TableEntry], PagePlan]
) -> None:
    """Answer a call with the page that `plan_for` plans for the request's table, or with its error."""

    def read(entry: TableEntry) -> None:
        plan = plan_for(entry)
        if entry.usage.is_watched and plan.partition_key:
            values = tuple(text for value in plan.partition_key.values() for text in value.values())
            call.watched = entry, values, plan.target.number
        PageReader(call, plan, reply, plan_for).read(entry)

    def reply(plan: PagePlan, page: PageResult) -> None:
        call.succeed(_body(request, plan, page))

    open_table(call, request.TableName, read)


def _body(request: QueryInput | ScanInput, plan: PagePlan, page: PageResult) -> bytes:
    parts = [b'"Count":%d,"ScannedCount":%d' % (page.count, page.scanned)]
    if not plan.request.count_only:
        parts.append(b'"Items":[%b]' % b",".join(page.items))
    key, end = page.last_key, plan.last_item
    if key is not None and (end is None or key[end[0]] != end[1]):
        parts.append(b'"LastEvaluatedKey":' + encode_item(key))
    if request.ReturnConsumedCapacity is not None:
        capacity = consumed_capacity(
            request.ReturnConsumedCapacity, request.TableName, page.units, page.indexes
        )
        if capacity:
            parts.append(capacity)
    return b"{%b}" % b",".join(parts)

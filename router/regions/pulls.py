"""Answers another region's `Pull` with pages from this region's partitions, whose bounds that region does not know.

A storage node reads only one short page at a time. Joining them here saves round trips between the regions.
"""

from typing import Final

from catalog.tables.table_descriptions import TableDescription
from proto.replication_pb2 import PullRequest, PullResponse
from proto.wire.region_messages import NOT_WHOLE, AskRepair, RepairPage
from runtime.cluster.catalog import CatalogClient
from runtime.cluster.groups import GroupClient
from runtime.cluster.item_versions import NotReadable, TableKeys, without_withheld
from runtime.cluster.table_client import TableClient
from runtime.cluster.table_rules import repair_rule

RANGES_MAX: Final = 256
"""A request with more ranges is refused."""
PAGES_MAX: Final = 16
VERSIONS_MAX: Final = 500
BYTES_MAX: Final = 512 << 10
"""An answer ends with the page that reaches one of these limits."""


async def answer_pull(
    catalog: CatalogClient,
    client: GroupClient,
    table: TableDescription,
    request: PullRequest,
    now_us: int,
) -> PullResponse:
    """Answer for the request's first ranges. The request is used up.

    Raises:
        NotReadable: Nothing can be given now, or the ranges are malformed.
    """
    if table.awaits_copy:
        raise NotReadable(NOT_WHOLE)
    if repair_rule(table) is None:
        raise NotReadable("the source's region has yet to migrate the table")
    keys = TableKeys(table.table_id)
    _complete_ranges(request, keys)
    bytes_max = min(request.bytes_max, BYTES_MAX)
    response = PullResponse(now_us=now_us)
    source = TableClient(catalog, client, table, NotReadable)
    for number in range(PAGES_MAX):
        request.bytes_max = max(bytes_max - response.ByteSize(), 0)
        answer, _ = await source.ask(
            keys.full(request.ranges[0].start),
            lambda row: AskRepair(0, row.group, request.SerializeToString()),
            RepairPage,
        )
        page = PullResponse.FromString(answer.response)
        response.differs.extend(page.differs)
        response.versions.extend(without_withheld(table, page.versions))
        response.upto = page.upto
        response.fresh_us = min(response.fresh_us, page.fresh_us) if number else page.fresh_us
        response.rest_s = max(response.rest_s, page.rest_s)
        upto = keys.full_end(page.upto)
        del request.ranges[: sum(keys.full_end(each.end) <= upto for each in request.ranges)]
        is_full = len(response.versions) >= VERSIONS_MAX or response.ByteSize() >= bytes_max
        if not request.ranges or (response.versions and is_full):
            break
        request.ranges[0].start = max(request.ranges[0].start, page.upto)
    return response


def _complete_ranges(request: PullRequest, keys: TableKeys) -> None:
    """Give each range its start, and check their order."""
    if not 1 <= len(request.ranges) <= RANGES_MAX:
        raise NotReadable("too many ranges, or none")
    at = keys.full(b"")
    for each in request.ranges:
        each.start = each.start or keys.short(at)
        if not at <= keys.full(each.start) < keys.full_end(each.end):
            raise NotReadable("the ranges are empty, or out of order")
        at = keys.full_end(each.end)

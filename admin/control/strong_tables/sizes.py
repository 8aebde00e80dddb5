"""The sizes of a region's strong tables. The region's own nodes cannot report them, so the partitions are asked."""

import asyncio
from collections.abc import Iterable

from admin.control.tables.backfills import CALLS_MAX, STATS_TIMEOUT_S
from catalog.tables.table_descriptions import TableDescription
from proto.wire.messages import Stats, StatsReply
from runtime.cluster.stretch import StretchConnection


async def fetch_strong_sizes(
    stretch: StretchConnection | None, tables: Iterable[TableDescription]
) -> dict[tuple[int, int], tuple[int, int]]:
    """Return items and bytes of those tables that are in the stretch cluster, and of their global indexes.

    The keys are a table's id in the region, and the number of its index or 0. The first partition that does not
    answer ends the search, so that a region that is cut off waits only once. No size is ever a partial sum.
    """
    found: dict[tuple[int, int], tuple[int, int]] = {}
    if stretch is None:
        return found
    for table in tables:
        if not table.is_remote or (row := stretch.row_of(table)) is None:
            continue
        for number in (0, *(index.number for index in row.global_indexes)):
            groups = [each.group for each in stretch.catalog.view.partitions(row.table_id, number)]
            if (size := await _fetch_sum(stretch, groups)) is None:
                return found
            found[table.table_id, number] = size
    return found


async def _fetch_sum(stretch: StretchConnection, groups: list[int]) -> tuple[int, int] | None:
    items = size_bytes = 0
    for first in range(0, len(groups), CALLS_MAX):
        asked = groups[first : first + CALLS_MAX]
        for answer in await asyncio.gather(
            *(stretch.client.request(Stats(0, group), STATS_TIMEOUT_S) for group in asked)
        ):
            if not isinstance(answer, StatsReply):
                return None
            items, size_bytes = items + answer.item_count, size_bytes + answer.size_bytes
    return items, size_bytes

"""Tags of a stream: its own, whatever its table has, for as long as it can be read. Its catalog row has them.

Source: the developer guide (up to 50 tags and 10 KB, none of them the table's). That they are served while the
table is being deleted was seen on the service by the authors of ExtendDB in October 2026.
"""

from collections.abc import Callable, Mapping
from dataclasses import replace

from catalog.rows import StreamRow
from catalog.tables.table_descriptions import resource_not_found
from catalog.tables.tags import check_tag_set
from router.call import Call
from router.streams.stream_access import fetch_newest_part, look_for_stream
from router.tables.management import change_catalog, left_s
from runtime.cluster.catalog import (
    CatalogUnavailable,
    WritePlan,
    update,
)

_TIMEOUT_S = 1.5


async def stream_tags(
    table_name: str, label: str, arn: str, call: Call
) -> tuple[tuple[str, str], ...]:
    """The stream's tags as they are now, or as last known while the catalog does not answer.

    Raises:
        ResourceNotFoundError: There is no such stream (any more).
    """
    row = await _known(table_name, label, arn, call)
    try:
        return (await _current(row, arn, call, min(_TIMEOUT_S, left_s(call)))).tags
    except CatalogUnavailable:
        return row.tags


async def change_stream_tags(
    table_name: str,
    label: str,
    arn: str,
    call: Call,
    change: Callable[[Mapping[str, str]], Mapping[str, str]],
) -> None:
    """Change the tags of a stream, however many others change its row at the same time.

    Args:
        table_name: The name of its table.
        label: The stream's label.
        arn: As the request has it.
        call: The request.
        change: From the tags as they are to those that are to be; called again when somebody else was faster.

    Raises:
        ResourceNotFoundError: There is no such stream (any more).
        ValidationError: More tags than a stream can have.
    """
    known = await _known(table_name, label, arn, call)

    async def plan() -> WritePlan[None]:
        row = await _current(known, arn, call, left_s(call))
        tags = change(dict(row.tags))
        check_tag_set(tags)
        pairs = tuple(sorted(tags.items()))
        if pairs == row.tags:
            return [], None
        changed = replace(row, tags=pairs, version=row.version + 1)
        return [update(changed)], None

    await change_catalog(call, plan)


async def _known(table_name: str, label: str, arn: str, call: Call) -> StreamRow:
    row = await look_for_stream(table_name, label, call, call.deadline)
    if row is None:
        raise resource_not_found(arn)
    return row


async def _current(known: StreamRow, arn: str, call: Call, timeout_s: float) -> StreamRow:
    row = await fetch_newest_part(known, call.services, timeout_s)
    if row is None:
        raise resource_not_found(arn)
    return row

"""ListStreams: the streams of all tables, or of one, table by table and the newest of each first.

Source: order, start and end of pages as seen on the service by the authors of ExtendDB in October and November
2026; of the order of tables nothing is on record.
"""

from collections.abc import Mapping
from typing import Any

from catalog.tables.table_descriptions import INVALID, stream_arn
from datamodel.api.requests.streams import ListStreamsInput
from datamodel.api.stream_arns import StreamArn, invalid_stream_arn, split_stream_arn
from datamodel.errors import ValidationError
from datamodel.listings import if_more, page_of
from router.call import Call
from router.streams.stream_access import looking_up

_LIMIT_MAX = 100


async def handle(request: ListStreamsInput, call: Call) -> Mapping[str, Any]:
    """A page of streams; those of deleted tables are among them while they can be read.

    A page that is full says where to go on, also when nothing follows.
    """
    services = call.services
    name = request.TableName
    limit = request.Limit or _LIMIT_MAX
    if limit > _LIMIT_MAX:
        raise ValidationError(
            f"{INVALID}Limit cannot be greater than the maximum allowed size: {_LIMIT_MAX}"
        )
    start = _start(request)
    if not services.catalog.is_ready:
        async with looking_up(services, call.deadline):
            pass
    found = {
        _key(row.table_name, row.label): row
        for row in services.catalog.view.streams.values()
        if name in (None, row.table_name)
    }
    page, _ = page_of(found, None if start is None else _key(start.table_name, start.label), limit)
    streams = [
        {
            "StreamArn": stream_arn(
                services.region, services.account_id, row.table_name, row.label
            ),
            "TableName": row.table_name,
            "StreamLabel": row.label,
        }
        for row in page
    ]
    last = streams[-1]["StreamArn"] if len(streams) == limit else None
    return {"Streams": streams, **if_more("LastEvaluatedStreamArn", last)}


def _start(request: ListStreamsInput) -> StreamArn | None:
    """Return the stream after which the page begins. It may be any stream, even of another region or account."""
    arn = request.ExclusiveStartStreamArn
    if arn is None:
        return None
    start = split_stream_arn(arn)
    if start is None:
        raise invalid_stream_arn()
    if request.TableName not in (None, start.table_name):
        raise ValidationError(f"{INVALID}ExclusiveStartStreamArn provided is invalid: {arn}")
    return start


def _key(table_name: str, label: str) -> tuple[str | int, ...]:
    """Return a key by which names ascend and labels descend. The 1 puts a label before its prefixes."""
    return table_name, *(-ord(each) for each in label), 1

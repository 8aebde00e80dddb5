"""DescribeStream: a stream and its shards, page by page, or the children of one shard."""

from collections.abc import Mapping
from typing import Any

from catalog.rows import StreamRow
from catalog.tables.table_descriptions import INVALID, render_key_schema
from datamodel.api.requests.streams import DescribeStreamInput
from datamodel.errors import ResourceNotFoundError, ValidationError
from datamodel.listings import page_of
from router.call import Call
from router.context import Services
from router.streams.stream_access import Shard, cluster_of, find_stream, shards_of
from runtime.streams.stream_ids import NO_SHARD, parse_shard_id

_LIMIT_MAX = 100


async def handle(request: DescribeStreamInput, call: Call) -> Mapping[str, Any]:
    """Describe the stream with one page of its shards, in the order of their ids."""
    limit = request.Limit or _LIMIT_MAX
    chosen = request.ShardFilter
    if chosen is not None:
        if request.ExclusiveStartShardId is not None:
            raise ValidationError(
                "ShardFilter and ExclusiveStartShardId both should not be specified in the request."
            )
        limit = _LIMIT_MAX  # nobody could ask for a second page
    if limit > _LIMIT_MAX:
        raise ValidationError(f"{INVALID}Limit cannot be greater than the maximum: {_LIMIT_MAX}")
    stream = await find_stream(request.StreamArn, call, call.deadline)
    if request.ExclusiveStartShardId is not None:
        parse_shard_id(request.ExclusiveStartShardId)
    every = await shards_of(stream, call.services, call.deadline)
    shards = _listed(stream, every, call.services)
    is_going_on = stream.status == "ENABLING" and stream.former_table_id
    if chosen is not None:
        if chosen.Type is None or chosen.ShardId is None:
            raise ValidationError("ShardFilter must have a Type and a ShardId when it is specified")
        if not any(chosen.ShardId in (each.name, each.parent) for each in every):
            raise ResourceNotFoundError(NO_SHARD)
        shards = [shard for shard in shards if shard.parent == chosen.ShardId]
    page, last = page_of({each.name: each for each in shards}, request.ExclusiveStartShardId, limit)
    described: dict[str, Any] = {
        "StreamArn": request.StreamArn,
        "StreamLabel": stream.label,
        "StreamStatus": "ENABLED" if is_going_on else stream.status,
        "StreamViewType": stream.view,
        "CreationRequestDateTime": stream.created_ms / 1000,
        "TableName": stream.table_name,
        "KeySchema": render_key_schema(stream.key_schema),
        "Shards": [_shown(shard) for shard in page],
    }
    if last is not None:
        described["LastEvaluatedShardId"] = last
    return {"StreamDescription": described}


def _listed(stream: StreamRow, shards: list[Shard], services: Services) -> list[Shard]:
    """Return a stream's shards, but those of its newest part only once readers can rely on them."""
    earlier = [each for each in shards if each.part.is_continued]
    if any(each.shard.last is None for each in earlier):
        return earlier  # consumers such as the KCL refuse an open shard that has children
    partitions = cluster_of(stream, services).catalog.view.partitions(stream.shard_table_id)
    if stream.status == "ENABLING" and {e.group for e in partitions} - {e.group for e in shards}:
        # A reader that lists once would take these for all, and the others are nobody's children.
        return earlier
    return shards


def _shown(found: Shard) -> dict[str, Any]:
    shard = found.shard
    numbers = {"StartingSequenceNumber": found.sequence_number(shard.first)}
    if shard.last is not None:
        last = max(shard.first, shard.last)
        numbers["EndingSequenceNumber"] = found.sequence_number(last)
    shown: dict[str, Any] = {"ShardId": found.name, "SequenceNumberRange": numbers}
    if found.parent is not None:
        shown["ParentShardId"] = found.parent
    return shown

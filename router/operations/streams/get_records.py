"""GetRecords: the records of a shard from an iterator's position on."""

from collections.abc import Mapping
from dataclasses import replace
from functools import partial
from typing import Any

from catalog.tables.table_descriptions import INVALID
from datamodel.api.requests.streams import GetRecordsInput
from datamodel.errors import TrimmedDataAccessError, ValidationError
from router.admission.stream_reads import admitted, units_of
from router.admission.targets import StreamRead
from router.call import Call
from router.measuring.events import count_records, involve
from router.streams.stream_access import RECORDS_MAX, find_part, iterator_time_ms, read, stream_of
from router.tables.lookup import known_table
from runtime.streams.stream_ids import decode_iterator, encode_iterator
from runtime.streams.stream_records import fitting_records
from runtime.time_slice import TimeSlice


async def handle(request: GetRecordsInput, call: Call) -> Mapping[str, Any]:
    """Return up to 1,000 records or 1 MB, but at least one record whatever its size.

    At the end of an open shard the answer is empty and comes at once.
    """
    services = call.services
    now_ms = iterator_time_ms(services)
    iterator = decode_iterator(request.ShardIterator, now_ms)
    limit = request.Limit or RECORDS_MAX
    if limit > RECORDS_MAX:
        raise ValidationError(f"{INVALID}Limit should be less than or equal to {RECORDS_MAX}")
    stream = await stream_of(iterator.table_id, iterator.label, call, call.deadline)
    if not call.context.is_exempt:  # a client can write any partition into an iterator
        stream = await find_part(stream, iterator.group, services, call.deadline)
    position = iterator.position
    read_from = partial(
        read, stream, iterator.group, iterator.first, timeline=call.context.timeline
    )
    entry = known_table(call, stream.table_name)
    call.tally = involve([entry], StreamLabel=stream.label)
    wanted = StreamRead(stream.table_name, iterator.group)
    async with admitted(services.admission, wanted, call.context, call.waits_until, services.now):
        call.resume()
        page = await read_from(position, services, call.deadline, limit)
        if page.trimmed:
            if not iterator.is_horizon:
                raise TrimmedDataAccessError
            position = page.position + 1
            page = await read_from(position, services, call.deadline, limit)
        call.context.read_units += units_of(page)
        records, time_slice = [], TimeSlice(services.now)
        for record in fitting_records(
            page.records, iterator.group, page.recoveries, stream, services.region
        ):
            records.append(record)
            await time_slice.give_way()
    size = sum(record["dynamodb"]["SizeBytes"] for record in records)
    count_records(entry, stream.label, len(records), size)
    fits = len(records) == len(page.records)
    next_position = page.position + 1 if fits else page.records[len(records)].position
    answer: dict[str, Any] = {"Records": records}
    # The last page of a closed shard has no next iterator unless it is full; observed by the authors of ExtendDB.
    if not (fits and page.has_ended) or len(records) == limit:
        following = replace(
            iterator,
            position=max(next_position, position),
            is_horizon=iterator.is_horizon and not page.records,
            issued_ms=now_ms,
        )
        answer["NextShardIterator"] = encode_iterator(following)
    return answer

"""How much of a stream an answer has."""

import asyncio
from types import SimpleNamespace

import msgspec
import pytest

from catalog.rows import StreamRow
from datamodel.api.requests.streams import GetRecordsInput
from datamodel.errors import ExpiredIteratorError
from datamodel.items.key_encoding import KeySchema
from proto.wire.feed_messages import FeedPage, FeedRecord
from router.operations.streams import get_records
from router.streams.stream_access import iterator_time_ms
from runtime.streams import stream_records
from runtime.streams.stream_ids import (
    ITERATOR_LIFE_MS,
    ShardIterator,
    decode_iterator,
    encode_iterator,
)
from runtime.streams.stream_records import PAGE_BYTES_MAX, fitting_records
from runtime.time_slice import SLICE_S
from tests.support.turns import WorkClock

STREAM = StreamRow(
    256, "2026-01-01T00:00:00.000", "orders", "NEW_IMAGE", KeySchema("pk", "S"), "ENABLED", 5
)


def record(position, size):
    # 3 bytes of key are in SizeBytes twice.
    item = {
        "pk": {"S": "a"},
        "x": {"S": "x" * (size - 7)},
    }
    return FeedRecord(position, b"a", None, msgspec.json.encode(item), 1)


@pytest.mark.parametrize(
    ("sizes", "fit"),
    [
        ([200_000] * 6, 5),
        ([PAGE_BYTES_MAX // 2] * 3, 2),
        ([PAGE_BYTES_MAX // 2, PAGE_BYTES_MAX // 2 + 1], 1),
        ([PAGE_BYTES_MAX + 1, 10], 1),
        ([], 0),
    ],
)
def test_an_answer_has_a_megabyte_of_records_or_one(sizes, fit):
    records = [record(position, size) for position, size in enumerate(sizes, 1)]
    shown = fitting_records(records, 7, 0, STREAM, "us-east-1")
    assert [each["dynamodb"]["SizeBytes"] for each in shown] == sizes[:fit]


def get_records_of(monkeypatch, records, has_ended=False, now=float):
    """Return a GetRecords, still to be awaited, whose partition answers with these records."""

    async def read(*_, **__):
        return FeedPage(0, records, 2 + len(records), has_ended=has_ended)

    async def stream_of(*_):
        return STREAM

    monkeypatch.setattr(get_records, "read", read)
    monkeypatch.setattr(get_records, "stream_of", stream_of)
    monkeypatch.setattr(get_records, "known_table", lambda *_: None)
    catalog = SimpleNamespace(view=SimpleNamespace(tables_by_id={}))
    services = SimpleNamespace(
        wall_clock=lambda: 5.0,
        is_time_agreed=lambda: True,
        region="us-east-1",
        catalog=catalog,
        admission=None,
        now=now,
    )
    iterator = encode_iterator(ShardIterator(256, STREAM.label, 7, 1, 3, False, 5000))
    call = SimpleNamespace(
        context=SimpleNamespace(is_exempt=True, timeline=[], read_units=0),
        services=services,
        deadline=9.0,
        waits_until=9.0,
        resume=lambda: None,
    )
    return get_records.handle(GetRecordsInput(ShardIterator=iterator), call)


@pytest.mark.parametrize(("cost_s", "turns"), [(0.6 * SLICE_S, 50), (SLICE_S / 1000, 1)])
def test_records_are_converted_in_time_slices_and_all_are_in_the_answer(monkeypatch, cost_s, turns):
    clock, records = WorkClock(), [record(position, 9) for position in range(3, 103)]
    monkeypatch.setattr(
        stream_records, "stream_record", clock.costing(cost_s, stream_records.stream_record)
    )
    answer = clock.run(get_records_of(monkeypatch, records, now=clock.now))
    assert (len(answer["Records"]), len(clock.spent_s)) == (100, turns)


@pytest.mark.parametrize("has_ended", [False, True])
@pytest.mark.parametrize(("sizes", "goes_on_at"), [([], 3), ([9, 9], 5), ([600_000] * 3, 4)])
def test_a_closed_shard_ends_with_its_last_page(monkeypatch, sizes, goes_on_at, has_ended):
    """Not a page later; and what did not fit is still to come."""
    records = [record(position, size) for position, size in enumerate(sizes, 3)]
    answer = asyncio.run(get_records_of(monkeypatch, records, has_ended))
    following = answer.get("NextShardIterator")
    if has_ended and len(answer["Records"]) == len(sizes):
        assert following is None
    else:
        assert decode_iterator(following, 5000).position == goes_on_at


def test_an_iterator_expires_only_by_the_time_that_the_cluster_agrees_on():
    def time_ms(after_s, *, is_agreed=True):
        clock = SimpleNamespace(
            wall_clock=lambda: 1.7e9 + after_s, is_time_agreed=lambda: is_agreed
        )
        return iterator_time_ms(clock)

    def use(issued_ms, now_ms):
        text = encode_iterator(ShardIterator(256, STREAM.label, 7, 1, 3, False, issued_ms))
        return decode_iterator(text, now_ms).position

    life_s, year_s = ITERATOR_LIFE_MS / 1000, 365 * 86_400
    assert use(time_ms(-year_s, is_agreed=False), time_ms(0)) == 3
    assert use(time_ms(0), time_ms(year_s, is_agreed=False)) == 3
    assert use(time_ms(0), time_ms(life_s)) == 3
    with pytest.raises(ExpiredIteratorError):
        use(time_ms(0), time_ms(life_s + 1))

"""A call that is behind another one falls into step with it, whichever read is answered first."""

import asyncio
from unittest import mock

import pytest

from proto.wire.feed_messages import FeedPage, StreamShard
from router.streams import shared_reader
from router.streams.stream_access import Shard

SHARD = Shard("shard", None, 7, StreamShard("label", 1), 9, 1, mock.Mock())


@pytest.mark.parametrize("order", [(1, 4), (4, 1)])
def test_a_page_ends_where_another_read_begins(monkeypatch, order):
    asked, stream = [], mock.Mock()

    async def read(_stream, _group, _first, position, *_, **__):
        asked.append(position)
        await asyncio.sleep(0)
        return FeedPage(0, [], 9, has_ended=True)

    async def scenario():
        with shared_reader.SharedReaders(mock.Mock(now=float, admission=None)).reader_of(
            stream
        ) as reader:
            pages = await asyncio.gather(*(reader.page(stream, SHARD, at, 1.0) for at in order))
            pages.append(await reader.page(stream, SHARD, 4, 1.0))
        return sorted((each.first, each.last, each.has_ended) for each in pages)

    monkeypatch.setattr(shared_reader, "read", read)
    assert asyncio.run(scenario()) == [(1, 3, False), (4, 9, True), (4, 9, True)]
    assert tuple(asked) == order

"""The reads of watches in their table's window."""

import asyncio
from math import inf
from unittest import mock

import pytest

from datamodel.errors import OverloadError, ServiceUnavailableError
from proto.wire.feed_messages import FeedPage, StreamShard
from router.admission.flows import TICK_S
from router.streams import follow, shared_reader
from router.streams.stream_access import Shard
from runtime.time_bounds import WAIT_S_MAX
from tests.unit.router.admission.test_flows import Router

WINDOW = 16
NEWEST = 9


class Readers:
    """Reads of partitions that answer only when the test says so."""

    def __init__(self, monkeypatch):
        self.router, self.begun = Router(), []
        self.router.services.admission = self.router.admission
        self._reader = shared_reader.SharedReader((1, ""), self.router.services, mock.Mock())
        monkeypatch.setattr(shared_reader, "read", self._read)

    async def _read(self, *_, **__):
        self.begun.append(answered := asyncio.Event())
        await answered.wait()
        return FeedPage(0, [], NEWEST)

    async def start(self, count, table="Things", position=NEWEST):
        stream = mock.Mock(table_name=table)
        shard = Shard("shard", None, 7, StreamShard("label", 1), NEWEST, 1, stream)
        reads = (self._reader._ask(stream, shard, position, inf) for _ in range(count))
        tasks = list(map(asyncio.create_task, reads))
        await self.settle()
        return tasks

    async def settle(self, seconds=0.0):
        for step_s in (0, seconds, 0, 0):
            self.router.pass_time(step_s)
            await asyncio.sleep(0)


def test_reads_of_old_records_wait_and_are_refused_but_no_others(monkeypatch):
    async def scenario():
        readers = Readers(monkeypatch)
        *_, last = await readers.start(WINDOW + 2)
        assert len(readers.begun) == WINDOW
        await readers.start(1, table="Quiet")
        await readers.start(1, position=NEWEST + 1)
        assert len(readers.begun) == WINDOW + 2
        readers.begun[0].set()
        await readers.settle()
        assert len(readers.begun) == WINDOW + 3
        await readers.settle(WAIT_S_MAX + 2 * TICK_S)
        assert isinstance(last.exception(), OverloadError)

    asyncio.run(scenario())


def test_a_watch_that_ends_leaves_no_place_taken(monkeypatch):
    async def scenario():
        readers = Readers(monkeypatch)
        for task in await readers.start(2 * WINDOW):
            task.cancel()
        for _ in range(WINDOW):
            await readers.settle()
        readers.begun.clear()
        await readers.start(WINDOW)
        assert len(readers.begun) == WINDOW

    asyncio.run(scenario())


def test_a_watch_repeats_a_refused_read_and_at_last_ends_so_that_it_is_resumed(monkeypatch):
    monkeypatch.setattr(follow, "RETRY_S", 0)
    attempt = mock.AsyncMock(side_effect=OverloadError)
    services = mock.Mock(
        now=iter((0, 0, follow.UNAVAILABLE_S_MAX, follow.UNAVAILABLE_S_MAX + 1)).__next__
    )
    with pytest.raises(ServiceUnavailableError, match="capacity of the cluster"):
        asyncio.run(follow._retried(attempt, services))
    assert attempt.await_count == 3

"""DAX's server under load: it throttles, keeps the connection, and does not work for clients that have left."""

import asyncio
import time
from contextlib import asynccontextmanager

import pytest

from proto.wire.link import unwrapped
from router.transports import shedding
from router.transports.dax import call, connection, server
from router.transports.proxies import NO_PROXIES
from runtime.process.waiting import until
from runtime.time_bounds import DEADLINE_S
from services.dax.wire.answers import SUCCESS
from services.dax.wire.cbor import decode_all, encode
from services.dax.wire.methods import MAGIC, METHODS
from tests.local.database import HERE, on_loop, started
from tests.support.dax import CLUSTER, first_of_free_ports

NUMBERS = {method.name: number for number, method in METHODS.items()}
GET = encode(1, NUMBERS["GetItem"], b"items", b"a", None)
THROTTLED = [4, 37, 38, 39, 50]


class Stage:
    """A real server, whose requests to DynamoDB get `answer`, or none."""

    def __init__(self, port, metrics):
        self.port, self.metrics = port, metrics
        self.answer, self.contexts, self.writers = (200, b"{}"), [], []

    def dispatch(self, operation, body, context, reply):
        self.contexts.append(context)
        if self.answer is not None:
            reply(*self.answer)

    async def connect(self):
        self.reader, self.writer = await asyncio.open_connection("127.0.0.1", self.port)
        self.writers.append(self.writer)
        self.writer.write(encode(MAGIC, 0, None, {}, 0))

    async def error_of(self, data=b""):
        """Send on the last connection, and return the numbers of the answer's error."""
        if data:
            self.writer.write(data)
        answer = await asyncio.wait_for(self.reader.read(1 << 16), 20)
        return [] if answer.startswith(SUCCESS) else decode_all(answer)[0]


@asynccontextmanager
async def staged():
    port = first_of_free_ports(1)
    async with started(f"--dax-ports={port}") as db:
        await db.create()
        await db.call("DAX.CreateCluster", ClusterName="cache", **CLUSTER)
        services = db.router(HERE).services
        stage = Stage(port, services.metrics)
        dax = server.DaxServer(
            lambda: services, stage.dispatch, lambda: b"0" * 52, time.time, unwrapped, NO_PROXIES
        )
        await dax.serve("127.0.0.1")
        try:
            await stage.connect()
            yield stage
        finally:
            for writer in stage.writers:
                writer.close()
            await dax.stop(0)


@on_loop
async def test_each_limit_throttles(monkeypatch):
    async with staged() as stage:
        stage.answer = shedding.OVERLOAD_REPLY
        assert await stage.error_of(GET) == THROTTLED
        stage.answer = (200, b"{}")
        with monkeypatch.context() as patch:
            patch.setattr(call, "DEADLINE_S", 0)
            assert await stage.error_of(GET) == THROTTLED
        monkeypatch.setattr(connection, "HELD_BYTES_MAX", 100_000)
        large = encode(1, NUMBERS["GetItem"], b"items", bytes(500_000), [bytes(999)] * 500)
        assert await stage.error_of(large) == THROTTLED
        assert await stage.error_of(GET) == []
        monkeypatch.setattr(server, "CONNECTIONS_MAX", 1)
        await stage.connect()
        assert await stage.error_of(GET) == THROTTLED
        assert await stage.reader.read() == b""
        assert len(stage.contexts) == 2
        assert stage.metrics.operation("GetItem").overload_refusals == 3


@on_loop
async def test_a_waiting_request_knows_its_remaining_time_and_that_its_client_has_left():
    async with staged() as stage:
        stage.answer = None
        stage.writer.write(GET)
        await until(lambda: stage.contexts)
        assert 0 < stage.contexts[0].time_remaining_s < DEADLINE_S
        assert not stage.contexts[0].has_left()
        stage.writer.close()
        await asyncio.wait_for(until(stage.contexts[0].has_left), 20)


@pytest.mark.parametrize("has_closed", [False, True])
@on_loop
async def test_after_a_stall_the_request_of_a_closed_connection_is_not_begun(
    monkeypatch, has_closed
):
    monkeypatch.setattr(shedding, "ABANDONED_AFTER_S", 0.02)
    async with staged() as stage:
        stage.writer.write(GET)
        if has_closed:
            stage.writer.write_eof()
        time.sleep(0.05)  # noqa: ASYNC251 - the stall
        assert await stage.error_of() == (THROTTLED if has_closed else [])
        assert stage.metrics.abandoned_requests == has_closed == (not stage.contexts)

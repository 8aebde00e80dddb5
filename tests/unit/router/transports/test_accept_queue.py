"""New connections are opened as fast as the loop can afford, and addresses take turns."""

import pytest

from router.admission.pacing import LATE_S
from router.transports import accept_queue
from router.transports.accept_queue import (
    BURST,
    IN_ORDER_MAX,
    PER_CPU_SECOND,
    PLAIN_FACTOR,
    AcceptQueue,
)
from router.transports.shedding import ABANDONED_AFTER_S
from tests.support.waiting import until
from tests.unit.router.transports.http_harness import request, run


class Socket:
    has_left = is_closed = False

    def close(self):
        self.is_closed = True


class Server:
    def __init__(self, has_tls=True):
        self.time, self.timers, self.opened = 0.0, [], []
        self.queue = AcceptQueue(
            self.now, lambda *timer: self.timers.append(timer), self.now, has_tls=has_tls
        )

    def now(self):
        return self.time

    def connect(self, count, address="crowd"):
        sockets = [Socket() for _ in range(count)]
        for each in sockets:
            self.queue.add(each, address, self.opened.append)
        return sockets

    def run_until(self, time, late_s=2 * LATE_S):
        while self.timers and self.time < time:
            delay_s, tick = self.timers.pop()
            self.time += delay_s + late_s
            tick()


@pytest.fixture(autouse=True)
def _sockets_say_who_left(monkeypatch):
    monkeypatch.setattr("runtime.system.has_peer_closed", lambda it: getattr(it, "has_left", False))


@pytest.mark.parametrize(("has_tls", "factor"), [(True, 1), (False, PLAIN_FACTOR)])
def test_a_saturated_loop_opens_a_burst_and_then_a_few(has_tls, factor):
    server = Server(has_tls)
    server.connect(2000)
    assert len(server.opened) == factor * BURST
    server.run_until(2, 1.1 * LATE_S)
    assert len(server.opened) == pytest.approx(factor * (BURST + 2 * PER_CPU_SECOND), rel=0.02)


def test_a_punctual_loop_opens_a_crowd_and_then_rests():
    server = Server()
    server.connect(2000)
    server.run_until(2, 0.9 * LATE_S)
    assert (len(server.opened), server.timers) == (2000, [])


@pytest.mark.parametrize(("count", "first"), [(IN_ORDER_MAX, 0), (IN_ORDER_MAX + 1, -1)])
def test_addresses_take_turns_and_a_crowd_is_served_from_its_end(count, first):
    server = Server()
    server.connect(BURST)
    crowd, probe = server.connect(count), server.connect(1, "another")
    server.queue.note_served()
    server.queue.note_served()
    assert server.opened[BURST:] == [crowd[first], *probe]
    server.queue.open_all()
    assert len(server.opened) == BURST + count + 1


def test_a_connection_whose_client_has_left_is_closed_unopened():
    server = Server()
    gone = server.connect(1000)[BURST]
    gone.has_left = True
    server.run_until(ABANDONED_AFTER_S - 0.1)
    assert not gone.is_closed
    server.run_until(ABANDONED_AFTER_S)
    assert gone.is_closed
    assert gone not in server.opened


def test_the_address_with_most_connections_makes_room(monkeypatch):
    monkeypatch.setattr(accept_queue, "WAITING_MAX", 3)
    server = Server()
    server.connect(BURST)
    sockets = server.connect(1, "another") + server.connect(3)
    assert [each.is_closed for each in sockets] == [False, True, False, False]


@pytest.mark.parametrize("is_served", [False, True])
def test_only_a_connection_that_was_served_makes_way_for_another(monkeypatch, is_served):
    noted = []
    monkeypatch.setattr(AcceptQueue, "note_served", lambda _: noted.append(None))

    async def scenario(world):
        world.dispatcher.kept = []
        (client := await world.connect()).send(request())
        await until(lambda: world.dispatcher.calls)
        exchange = world.dispatcher.calls[0][2]
        if not is_served:
            client.writer.write_eof()
            await until(exchange.has_left)
        exchange.reply(200, b"{}")
        await client.reply()
        client.writer.close()
        await until(lambda: not world.server.connections)
        assert len(noted) == is_served

    run(scenario)


def test_a_retry_is_known_by_the_header_of_sdks():
    async def scenario(world):
        client = await world.connect()
        for value in (
            "",
            "attempt=1; max=3",
            "attempt=10",
            "ttl=20270102T000000Z; attempt=2; max=3",
        ):
            client.send(request(**{"Amz-Sdk-Request": value}))
            await client.reply()
        assert [call[2].is_retry() for call in world.dispatcher.calls] == [False, False, True, True]

    run(scenario)

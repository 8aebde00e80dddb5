"""A crowd of TLS handshakes gets a share of the loop, and none of it goes to clients that have left."""

import asyncio
import ssl
from contextlib import ExitStack, suppress
from itertools import count

import pytest

from runtime.process.tls import handshakes
from runtime.process.tls.handshakes import HandshakeQueue
from runtime.process.tls.ports import EndpointTls
from runtime.process.tls.transport import TlsTransport
from tests.local.database import on_loop
from tests.support.waiting import until
from tests.unit.router.transports.http_harness import request, run
from tests.unit.router.transports.test_crowds import connect_unnoticed
from tests.unit.tls.test_https import connect


class Crowd:
    """Handshakes whose steps take 9 ms of a clock that the test moves."""

    def __init__(self, size):
        self.time, self.served, self.closed = 0.0, [], []
        self.queue = HandshakeQueue(lambda: self.time)
        for number in range(size):
            self.queue.add(Member(self, number), has_begun=False)

    async def turn(self, other_work_s):
        self.time, self.served = self.time + other_work_s, []
        await asyncio.sleep(0)
        return self.served


class Member:
    def __init__(self, crowd, name):
        self.crowd, self.name = crowd, name

    def continue_handshake(self):
        self.crowd.time += 0.009
        self.crowd.served.append(self.name)

    def abort(self):
        self.crowd.closed.append(self.name)


@on_loop
async def test_handshakes_get_as_much_time_as_other_work_up_to_a_limit():
    crowd = Crowd(20)
    assert await crowd.turn(0) == [0]
    assert await crowd.turn(0.02) == [1, 2, 3]
    assert await crowd.turn(0.2) == [4, 5, 6, 7, 8, 9]


@on_loop
async def test_an_old_queue_serves_those_that_have_begun_and_then_the_newest():
    crowd = Crowd(20)
    crowd.queue.add(Member(crowd, "begun"), has_begun=True)
    crowd.queue.add(gone := Member(crowd, "gone"), has_begun=False)
    crowd.queue.discard(gone)
    assert await crowd.turn(handshakes.NEWEST_FIRST_AFTER_S) == ["begun", 19, 18, 17, 16, 15]
    assert await crowd.turn(handshakes.WAIT_S_MAX) == []
    assert crowd.closed == list(range(15))


@pytest.fixture
def steps(monkeypatch):
    """The server's transports, once for each step of a handshake."""
    taken, shake_hands = [], TlsTransport._shake_hands
    monkeypatch.setattr(
        TlsTransport, "_shake_hands", lambda it: (taken.append(it), shake_hands(it))
    )
    return taken


def client_session(certs):
    """Return a session that has written its first message, and its incoming and outgoing bytes."""
    incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
    context = ssl.create_default_context(cafile=certs / "ca.crt")
    session = context.wrap_bio(incoming, outgoing, server_hostname="127.0.0.1")
    with suppress(ssl.SSLWantReadError):
        session.do_handshake()
    return session, incoming, outgoing


def test_a_probe_is_answered_in_the_midst_of_a_crowd(certs, steps):
    hello = client_session(certs)[2].read()

    async def scenario(world):
        probe = await connect(world, certs)
        with ExitStack() as stack:
            for _ in range(40):
                stack.enter_context(connect_unnoticed(world)).sendall(hello)
            while len(set(steps)) < 2:  # noqa: ASYNC110 - it looks in each turn
                await asyncio.sleep(0)
            probe.send(b"GET /readyz HTTP/1.1\r\n\r\n")
            assert (await probe.reply())[0] == 200
            assert len(set(steps)) < 20
            await until(lambda: len(set(steps)) == 41)

    run(scenario, EndpointTls(certs, "require", count(0, 0.06).__next__).accept_http)


def test_a_client_that_has_left_gets_no_handshake(certs, steps):
    async def scenario(world):
        with connect_unnoticed(world) as gone:
            gone.sendall(client_session(certs)[2].read())
        await connect(world, certs)
        assert len(set(steps)) == 1

    run(scenario, EndpointTls(certs, "require").accept_http)


@pytest.mark.parametrize("size", [2, 500_000])
def test_a_request_right_behind_the_handshake_is_served_even_if_the_client_sends_no_more(
    certs, size
):
    async def scenario(world):
        client, (session, incoming, outgoing) = await world.connect(), client_session(certs)
        while session.version() is None:
            client.send(outgoing.read())
            incoming.write(await client.reader.read(1 << 16))
            with suppress(ssl.SSLWantReadError):
                session.do_handshake()
        session.write(request(b" " * size))
        client.send(outgoing.read())
        client.writer.write_eof()
        incoming.write(await asyncio.wait_for(client.reader.read(), 20))
        assert session.read().startswith(b"HTTP/1.1 200")

    run(scenario, EndpointTls(certs, "require").accept_http)

"""The HTTP server behind TLS: the same answers and bounds as without, and plain clients by mode."""

import asyncio
import random
import socket
import ssl
from ipaddress import ip_network

import pytest

from router.transports import http_server
from router.transports.proxies import Proxies
from runtime.process.tls.ports import EndpointTls
from tests.support.waiting import until
from tests.unit.router.transports.http_harness import Client, request, run
from tests.unit.router.transports.test_body_room import with_room


async def connect(world, certs, version=ssl.TLSVersion.TLSv1_3):
    context = ssl.create_default_context(cafile=certs / "ca.crt")
    context.verify_flags |= ssl.VERIFY_X509_STRICT  # the default from Python 3.13 on
    context.maximum_version = version
    world.clients.append(
        Client(*await asyncio.open_connection("127.0.0.1", world.port, ssl=context))
    )
    return world.clients[-1]


@pytest.mark.parametrize("version", [None, ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
def test_pipelined_bodies_of_all_sizes_arrive_whole(certs, version):
    tls = EndpointTls(certs, "allow")
    sizes = (1, 16_383, 16_385, 70_000, 1_000_000, *range(2, 300))
    bodies = [random.Random(size).randbytes(size) for size in sizes]

    async def scenario(world):
        world.dispatcher.answer = lambda _, body: (200, bytes(body))
        client = await (connect(world, certs, version) if version else world.connect())
        client.send(b"".join(map(request, bodies)))
        for body in bodies:
            assert (await client.reply())[2] == body
        assert tls.connections.plain_open == (version is None)
        client.send(request(Connection="close"))
        assert (await client.reply())[0] == 200
        assert await client.closed()

    run(scenario, tls.accept_http)
    assert tls.connections.plain_open == tls.connections.refused == 0


def test_a_body_that_waited_for_the_budget_is_read_to_its_end(certs):
    body = b" " * 150_000

    async def scenario(world):
        room, calls = with_room(world, len(body)), world.dispatcher.calls
        for _ in range(2):
            (await connect(world, certs)).send(request(body))
        await until(lambda: room.waiting == 1 and len(calls) == 1)
        world.dispatcher.kept[0](200, b"{}")
        await until(lambda: len(calls) == 2)
        assert calls[1][1] == body

    run(scenario, EndpointTls(certs, "require").accept_http)


def test_plain_broken_and_unfinished_connections_end(certs):
    async def scenario(world):
        plain, broken, unfinished = [await world.connect() for _ in range(3)]
        unfinished.send(b"\x16\x03\x01")
        plain.send(request(b" " * 1_000_000))
        status, _, body = await plain.reply()
        assert status == 400
        assert b"use https://" in body
        assert await plain.closed()
        broken.send(b"\x16\x03\x01\x00\x10" + bytes(16))
        assert (await broken.reader.read())[:1] == b"\x15"  # an alert
        world.time += 3600
        assert await unfinished.closed()
        assert not world.dispatcher.calls

    run(scenario, EndpointTls(certs, "require").accept_http)


@pytest.mark.parametrize("header", [b"", b"PROXY UNKNOWN\r\n"])
def test_a_stopping_server_waits_for_a_proxys_header_and_for_a_handshake(
    certs, monkeypatch, header
):
    monkeypatch.setattr(http_server, "IDLE_GRACE_S", 60.0)

    async def scenario(world):
        world.server._proxies = Proxies([ip_network("127.0.0.1")], use_protocol=bool(header))
        early = socket.create_connection(("127.0.0.1", await world.server.serve("127.0.0.1", 0)))
        stopping = asyncio.ensure_future(world.server.stop(60.0))
        await world.settle()
        has_waited = not stopping.done()
        early.sendall(header)
        trust = ssl.create_default_context(cafile=certs / "ca.crt")
        client = Client(
            *await asyncio.open_connection(sock=early, ssl=trust, server_hostname="localhost")
        )
        world.clients.append(client)
        client.send(request())
        status, headers, _ = await client.reply()
        assert (status, headers["connection"]) == (200, "close")
        stopping.cancel()
        assert has_waited

    run(scenario, EndpointTls(certs, "require").accept_http)

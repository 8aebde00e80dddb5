"""Channels and servers of gRPC as all processes make them: real ones, through proxies that lose and delay."""

import asyncio
import re
import socket
import struct
from contextlib import asynccontextmanager
from pathlib import Path

import grpc
import pytest

from runtime.process import channels
from tests.unit.proxies import proxy_to

ROOT = Path(__file__).parents[3]
PROXY_VARIABLES = ("http_proxy", "https_proxy", "all_proxy", "grpc_proxy")


@asynccontextmanager
async def serving(make=channels.cluster_server):
    """A server of a method that answers with what it gets, and of one whose ten answers outlast two connections."""
    seen, has_third = set(), asyncio.Event()

    async def echo(request, call):
        seen.add(call.peer())
        if len(seen) > 2:
            has_third.set()
        return request

    async def count(request, call):
        for number in range(10):
            yield bytes([number])
            await has_third.wait()

    server = make()
    methods = {
        "Echo": grpc.unary_unary_rpc_method_handler(echo),
        "Count": grpc.unary_stream_rpc_method_handler(count),
    }
    server.add_generic_rpc_handlers((grpc.method_handlers_generic_handler("test", methods),))
    port = server.add_insecure_port("127.0.0.1:0")
    await server.start()
    try:
        yield port, seen
    finally:
        await server.stop(0)


async def ask(channel, request=b"x", timeout_s=5.0):
    return await channel.unary_unary("/test/Echo")(request, timeout=timeout_s)


async def ask_until_answered(channel):
    async with asyncio.timeout(10):
        while True:
            try:
                return await ask(channel, timeout_s=0.4)
            except grpc.aio.AioRpcError:
                await asyncio.sleep(0.05)


@pytest.mark.parametrize("rest_s", [0.0, 0.2])
def test_a_connection_that_fell_silent_is_replaced(monkeypatch, rest_s):
    """Also when a ping was on its way with which gRPC measures the connection, as behind each answer."""
    monkeypatch.setattr(channels, "KEEPALIVE_S", 0.2)
    monkeypatch.setattr(channels, "KEEPALIVE_TIMEOUT_S", 0.5)

    async def main():
        async with (
            serving() as (port, _),
            proxy_to(port) as proxy,
            channels.open_channel(f"127.0.0.1:{proxy.port}") as channel,
        ):
            await ask(channel)
            await asyncio.sleep(rest_s)
            proxy.fall_silent()
            assert await ask_until_answered(channel) == b"x"
            assert proxy.connections == 2

    asyncio.run(main())


def test_a_channel_can_have_a_connection_of_its_own():
    async def main():
        async with serving() as (port, _), proxy_to(port) as proxy:
            address = f"127.0.0.1:{proxy.port}"
            async with channels.open_channel(address, channels.OWN_CONNECTION) as old:
                await ask(old)
                proxy.fall_silent()
                async with channels.open_channel(address, channels.OWN_CONNECTION) as new:
                    assert await ask(new) == b"x"

    asyncio.run(main())


def test_a_far_server_is_reached_with_the_first_attempt():
    async def main():
        async with (
            serving() as (port, _),
            proxy_to(port, delay_s=0.25) as proxy,
            channels.open_channel(f"127.0.0.1:{proxy.port}") as channel,
        ):
            assert await ask(channel) == b"x"
            assert proxy.connections == 1

    asyncio.run(main())


def frame(kind, payload=b"", flags=0):
    """Of HTTP/2, on stream 0."""
    return struct.pack(">I", len(payload))[1:] + bytes([kind, flags]) + bytes(4) + payload


@pytest.mark.parametrize("make", [channels.cluster_server, channels.client_server])
def test_clients_may_ping_while_they_wait(monkeypatch, make):
    monkeypatch.setattr(channels, "PING_INTERVAL_S", 0.02)
    settings, ping, goaway = 4, 6, 7

    async def main():
        async with serving(make) as (port, _):
            reader, writer = await asyncio.open_connection("127.0.0.1", port)
            writer.write(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + frame(settings))
            answered = 0
            for number in range(8):
                await asyncio.sleep(0.05)
                writer.write(frame(ping, struct.pack(">Q", number)))
            async with asyncio.timeout(5):
                while answered < 8:
                    head = await reader.readexactly(9)
                    await reader.readexactly(int.from_bytes(head[:3], "big"))
                    assert head[3] != goaway
                    answered += head[3] == ping and head[4] == 1
            writer.close()

    asyncio.run(main())


def test_clients_connect_anew_and_lose_no_call(monkeypatch):
    monkeypatch.setattr(channels, "CONNECTION_AGE_S", 0.15)

    async def main():
        async with serving(channels.client_server) as (port, seen):
            async with channels.open_channel(f"127.0.0.1:{port}") as channel:
                counted = []

                async def follow():
                    counting = channel.unary_stream("/test/Count")(b"")
                    counted.extend([number async for number in counting])

                following = asyncio.create_task(follow())
                while not following.done():
                    await asyncio.gather(*(ask(channel) for _ in range(5)))
                await following
                assert len(counted) == 10
            assert len(seen) > 2

    asyncio.run(main())


def test_no_proxy_is_used(monkeypatch):
    with socket.create_server(("127.0.0.1", 0)) as proxy:
        proxy.settimeout(0.01)
        for name in PROXY_VARIABLES:
            monkeypatch.setenv(name, f"http://127.0.0.1:{proxy.getsockname()[1]}")

        def ask_blocking(port):
            with channels.open_blocking_channel(f"127.0.0.1:{port}") as channel:
                return channel.unary_unary("/test/Echo")(b"x", timeout=5)

        async def main():
            async with serving() as (port, _):
                async with channels.open_channel(f"127.0.0.1:{port}") as channel:
                    assert await ask(channel) == b"x"
                assert await asyncio.to_thread(ask_blocking, port) == b"x"

        asyncio.run(main())
        with pytest.raises(TimeoutError):
            proxy.accept()


def test_commands_take_what_a_large_cluster_has_to_say():
    async def main():
        async with serving() as (port, _):

            def ask_blocking():
                with channels.open_blocking_channel(f"127.0.0.1:{port}") as channel:
                    return channel.unary_unary("/test/Echo")(bytes(5 << 20), timeout=10)

            assert len(await asyncio.to_thread(ask_blocking)) == 5 << 20

    asyncio.run(main())


def test_all_of_grpc_is_opened_here():
    """A channel without these options uses proxies, and does not notice that the other end is gone."""
    opened = re.compile(r"grpc\.(aio\.)?((in)?secure_channel|server)\(")
    found = [
        f"{path.relative_to(ROOT)}: {each[0]}"
        for package in ("admin", "cli", "proto", "runtime", "router", "storagenode")
        for path in (ROOT / package).rglob("*.py")
        if path.name != "channels.py" and "_pb2" not in path.name
        for each in opened.finditer(path.read_text())
    ]
    assert not found

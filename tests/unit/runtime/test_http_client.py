"""The contract of `HttpClient`, on the real client and on the simulator's; then what only sockets can show."""

import asyncio
import re
import socket
from contextlib import asynccontextmanager, suppress

import pytest

from runtime.http import connection as http_connection
from runtime.http import pool as http_pool
from runtime.http.client import (
    AnswerTooLarge,
    ConnectTimeout,
    HttpRequest,
    HttpResponse,
    HungUp,
    NotHttp,
)
from runtime.http.pool import PooledHttpClient
from tests.local.database import on_loop
from tests.simulation.clusters.fake_http import HANG_UP, NEVER, FakeHttpClient, FakeServer, Step
from tests.support.waiting import until

LIMIT = 1000
EMPTY = b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n"


def request(url, **changes):
    usual = {"method": "POST", "timeout_s": 60, "answer_bytes_max": LIMIT}
    return HttpRequest(url=url, **usual | changes)


class SocketServer(FakeServer):
    """Follows the same script on a socket. A step may also be bytes, which are sent as they are."""

    def __init__(self):
        super().__init__()
        self.writers, self.tasks, self.accepted = [], [], 0

    async def serve(self, reader, writer):
        self.accepted += 1
        self.writers.append(writer)
        self.tasks.append(asyncio.current_task())
        with suppress(asyncio.IncompleteReadError, ConnectionError, asyncio.CancelledError):
            while await self._answer(reader, writer):
                pass
        self.writers.remove(writer)
        writer.close()

    async def _answer(self, reader, writer):
        head = (await reader.readuntil(b"\r\n\r\n")).decode()
        headers = dict(re.findall(r"\n([\w-]+): ([^\r]*)", head))
        body = await reader.readexactly(int(headers.get("content-length", 0)))
        method, target, *_ = head.split()
        url = f"http://{headers['host']}{target}"
        self.requests.append(request(url, method=method, headers=headers, body=body))
        step = self.next_step()
        if isinstance(step, bytes):
            writer.write(step)
            return True
        await asyncio.sleep(step.delay_s)
        if (answer := step.response) is not None:
            fields = {**answer.headers, "content-length": len(answer.body)}
            lines = "".join(f"{name}: {value}\r\n" for name, value in fields.items())
            writer.write(f"HTTP/1.1 {answer.status} X\r\n{lines}\r\n".encode() + answer.body)
        return answer is not None


@asynccontextmanager
async def real():
    client, server = PooledHttpClient(), SocketServer()
    async with await asyncio.start_server(server.serve, "127.0.0.1", 0) as listener:
        try:
            yield client, server, f"http://127.0.0.1:{listener.sockets[0].getsockname()[1]}"
        finally:
            client.close()
            for task in server.tasks:
                task.cancel()
            await asyncio.gather(*server.tasks)


@asynccontextmanager
async def fake():
    server = FakeServer()
    yield FakeHttpClient({("hook.test", 80): server}), server, "http://hook.test"


both = pytest.mark.parametrize("kind", [real, fake])


@both
@on_loop
async def test_a_request_arrives_and_any_status_is_returned(kind):
    async with kind() as (client, server, url):
        server.script.append(Step(HttpResponse(503, b"later", {"retry-after": "1"}), 0.002))
        answer = await client.send(request(f"{url}/a?b=c", headers={"x-a": "1"}, body=b"hello"))
    assert (answer.status, answer.body, answer.headers["retry-after"]) == (503, b"later", "1")
    [got] = server.requests
    assert (got.url, got.headers["x-a"], got.body) == (f"{url}/a?b=c", "1", b"hello")


@both
@on_loop
async def test_neither_a_redirect_nor_a_proxy_is_used(kind, monkeypatch):
    async with kind() as (client, server, url), real() as (_, other, elsewhere):
        for name in ("http_proxy", "HTTP_PROXY", "ALL_PROXY"):
            monkeypatch.setenv(name, elsewhere)
        server.script.append(Step(HttpResponse(307, headers={"location": elsewhere})))
        assert (await client.send(request(url))).status == 307
    assert (len(server.requests), other.accepted) == (1, 0)


@both
@on_loop
async def test_a_failed_call_is_not_repeated_and_the_next_one_works(kind):
    async with kind() as (client, server, url):
        server.script.append(HANG_UP)
        with pytest.raises(HungUp) as failure:
            await client.send(request(url))
        assert (failure.value.partial, len(server.requests)) == (None, 1)
        assert (await client.send(request(url))).is_success
        server.script.append(NEVER)
        with pytest.raises(TimeoutError):
            await client.send(request(url, timeout_s=0.02))
        server.script.clear()
        assert (await client.send(request(url))).is_success


@both
@on_loop
async def test_an_answer_has_a_limit_unless_its_body_is_not_wanted(kind):
    async with kind() as (client, server, url):
        server.script += [Step(HttpResponse(200, b"x" * (LIMIT + 1)))] * 2
        with pytest.raises(AnswerTooLarge) as failure:
            await client.send(request(url))
        assert failure.value.partial.status == 200
        assert 0 < len(failure.value.partial.body) <= LIMIT
        answer = await client.send(request(url, reads_success_body=False))
        assert (answer.status, answer.body) == (200, b"")


@both
@on_loop
async def test_a_closed_port_and_a_bad_url_are_refused(kind):
    async with kind() as (client, _, url):
        with socket.socket() as nobody:  # bound, and nobody listens
            nobody.bind(("127.0.0.1", 0))
            with pytest.raises(ConnectionRefusedError):
                await client.send(request(f"http://127.0.0.1:{nobody.getsockname()[1]}"))
        for bad in (url.replace("http", "ftp"), "http:///path"):
            with pytest.raises(ValueError, match="not an http"):
                await client.send(request(bad))


@both
@on_loop
async def test_closing_ends_a_call_under_way(kind):
    async with kind() as (client, server, url):
        server.script.append(NEVER)
        call = asyncio.create_task(client.send(request(url)))
        await until(lambda: server.requests)
        client.close()
        with pytest.raises(HungUp):
            await call
        assert (await client.send(request(url))).is_success


@pytest.mark.parametrize(
    ("answer", "failure"),
    [
        (b"SSH-2.0\r\n", NotHttp),
        (b"HTTP/1.1 abc\r\n\r\n", NotHttp),
        (b"HTTP/1.1 101 Switching\r\nupgrade: x\r\nconnection: upgrade\r\n\r\n", NotHttp),
        (b"HTTP/1.1 100 Continue\r\n\r\n" * LIMIT, AnswerTooLarge),
        (b"HTTP/1.1 200 OK\r\nx: " + b"x" * LIMIT, AnswerTooLarge),
        (b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nx", TimeoutError),
    ],
    ids=["ssh", "no status", "upgrade", "endless 100", "endless head", "stalled body"],
)
@on_loop
async def test_a_bad_answer_fails_the_call_and_closes_the_connection(answer, failure):
    async with real() as (client, server, url):
        server.script.append(answer)
        with pytest.raises(failure):
            await client.send(request(url, timeout_s=0.05 if failure is TimeoutError else 60))
        await until(lambda: not server.writers)


@on_loop
async def test_a_header_cannot_add_another_and_is_not_quoted():
    async with real() as (client, server, url):
        with pytest.raises(ValueError, match="not valid") as failure:
            await client.send(request(url, headers={"x-a": "secret\r\nx-b: 1"}))
    assert "secret" not in str(failure.value)
    assert not server.requests


@on_loop
async def test_a_connection_is_used_again_only_while_it_is_sound(monkeypatch):
    async with real() as (client, server, url):

        async def connections_after_a_call(**changes):
            assert (await client.send(request(url, **changes))).is_success
            return server.accepted

        assert [await connections_after_a_call() for _ in range(2)] == [1, 1]
        server.writers[-1].write(EMPTY.replace(b"200", b"408"))
        await until(lambda: not client._idle[0].is_reusable)
        assert await connections_after_a_call() == 2
        server.writers[-1].close()
        await until(lambda: not client._idle[0].is_reusable)
        assert await connections_after_a_call(headers={"connection": "close"}) == 3
        monkeypatch.setattr(http_connection, "IDLE_S_MAX", -1)
        assert [await connections_after_a_call() for _ in range(2)] == [4, 5]


@on_loop
async def test_calls_and_idle_connections_are_bounded(monkeypatch):
    monkeypatch.setattr(http_pool, "CALLS_MAX", 3)
    monkeypatch.setattr(http_pool, "IDLE_CONNECTIONS_MAX", 2)
    async with real() as (client, server, url):
        server.script += [b""] * 3
        calls = [asyncio.create_task(client.send(request(url))) for _ in range(3)]
        await until(lambda: len(server.requests) == 3)
        with pytest.raises(TimeoutError):
            await client.send(request(url, timeout_s=0.02))
        assert server.accepted == 3
        for writer in server.writers:
            writer.write(EMPTY)
        await asyncio.gather(*calls)
        await until(lambda: len(server.writers) == 2)
        client.close()
        await until(lambda: not server.writers)


@on_loop
async def test_a_silent_connection_is_probed_before_a_gateway_drops_it():
    async with real() as (client, _, url):
        await client.send(request(url))
        link = client._idle[0]._stream.transport.get_extra_info("socket")
        idle = getattr(socket, "TCP_KEEPIDLE", None) or socket.TCP_KEEPALIVE
        assert link.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE)
        assert link.getsockopt(socket.IPPROTO_TCP, idle) < 350


@pytest.mark.parametrize("limit", ["timeout_s", "connect_timeout_s"])
@on_loop
async def test_a_timeout_says_that_the_request_was_not_sent(limit):
    with socket.create_server(("127.0.0.1", 0)) as silent:  # it never answers the TLS handshake
        url = f"https://127.0.0.1:{silent.getsockname()[1]}"
        with pytest.raises(ConnectTimeout):
            await PooledHttpClient().send(request(url, **{limit: 0.05}))


@on_loop
async def test_a_server_that_hangs_up_in_the_handshake_has_not_got_the_request():
    async with await asyncio.start_server(
        lambda _, writer: writer.transport.abort(), "127.0.0.1", 0
    ) as listener:
        url = f"https://127.0.0.1:{listener.sockets[0].getsockname()[1]}"
        with pytest.raises(ConnectionAbortedError):
            await PooledHttpClient().send(request(url))

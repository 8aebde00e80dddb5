"""One connection of `pool.PooledHttpClient`: httpcore's HTTP/1.1 on an asyncio transport.

The transport is asyncio's rather than anyio's, which httpcore would choose. So a failure keeps its own `OSError`,
every byte of an answer counts towards the limit, and closing never waits for the server.
"""

import asyncio
import socket
import ssl
from collections.abc import AsyncGenerator
from contextlib import aclosing, suppress
from dataclasses import replace
from typing import Final, NamedTuple, Self, cast
from urllib.parse import urlsplit

import httpcore

from runtime.bulkheads.resolver import OUTSIDE_NAMES
from runtime.http.client import (
    AnswerTooLarge,
    BadAnswer,
    HttpRequest,
    HttpResponse,
    HungUp,
    NotHttp,
)

IDLE_S_MAX: Final = 4.0
"""A connection that was idle for longer is not used again. Many servers close one after 5 seconds."""
KEEPALIVE_S: Final = 60
"""The silence after which TCP sends a probe. AWS's NAT gateways and load balancers drop a connection that is silent
for 350 seconds, and a function may take 900 to answer."""

_ANSWER_PREFIX: Final = b"HTTP/"


class Peer(NamedTuple):
    """Where a connection leads, and the context that verified the server, if it has TLS."""

    host: str
    port: int
    tls: ssl.SSLContext | None


class _Reader(asyncio.StreamReader):
    """A reader that notices what arrives between two calls."""

    is_idle = False
    is_spoiled = False

    def feed_data(self, data: bytes) -> None:  # type: ignore[override]
        # Such bytes, often a 408 before the server closes, would be read as the next call's answer.
        self.is_spoiled |= self.is_idle
        super().feed_data(data)


class _Stream(httpcore.AsyncNetworkStream):
    """The bytes of a connection, with the limit for the current answer."""

    def __init__(self, reader: _Reader, transport: asyncio.Transport) -> None:
        self.reader = reader
        self.transport = transport
        self.saw_eof = False
        self._bytes_left = 0
        self._prefix = b""

    def expect_answer(self, bytes_max: int) -> None:
        self._bytes_left, self._prefix = bytes_max, b""

    async def read(self, max_bytes: int, timeout: float | None = None) -> bytes:  # noqa: ASYNC109
        # At the limit, one more byte tells a longer answer from one that the connection's end delimits.
        data = await self.reader.read(min(max_bytes, self._bytes_left) or 1)
        self.saw_eof = not data
        self._bytes_left -= len(data)
        if self._bytes_left < 0:
            raise AnswerTooLarge("the answer is too large")
        # httpcore would wait for a whole head, which a server of another protocol never sends.
        self._prefix += data[: len(_ANSWER_PREFIX) - len(self._prefix)]
        if not _ANSWER_PREFIX.startswith(self._prefix):
            raise NotHttp("the answer is not HTTP")
        return data

    async def write(self, buffer: bytes, timeout: float | None = None) -> None:  # noqa: ASYNC109
        if buffer and not self.transport.is_closing():  # if it is, the next read says why
            self.transport.write(buffer)

    async def aclose(self) -> None:
        self.transport.abort()


class Connection:
    """A connection that carries one call at a time."""

    def __init__(self, peer: Peer, stream: _Stream) -> None:
        self.peer = peer
        self._stream = stream
        scheme = b"http" if peer.tls is None else b"https"
        self._origin = httpcore.Origin(scheme, peer.host.encode(), peer.port)
        self._http = httpcore.AsyncHTTP11Connection(self._origin, stream, IDLE_S_MAX)

    @classmethod
    async def open(cls, peer: Peer) -> Self:
        """Connect, with the TLS handshake if there is one. Raises `OSError`."""
        reader = _Reader()
        try:
            transport, _ = await OUTSIDE_NAMES.connect(
                lambda: asyncio.StreamReaderProtocol(reader), peer.host, peer.port, peer.tls
            )
        except (ConnectionResetError, BrokenPipeError, ssl.SSLEOFError):
            # To a caller, those errors would mean that its request may have arrived.
            raise ConnectionAbortedError("the server hung up before the request was sent") from None
        _keep_alive(transport)
        return cls(peer, _Stream(reader, transport))

    @property
    def is_reusable(self) -> bool:
        """Whether the last call ended cleanly, not long ago, and the server has been silent since."""
        reader = self._stream.reader
        return (
            reader.is_idle
            and self._http.is_idle()
            and not self._http.has_expired()
            and not (reader.is_spoiled or reader.at_eof() or self._stream.transport.is_closing())
        )

    def abort(self) -> None:
        """Close the connection at once."""
        self._stream.transport.abort()

    async def exchange(self, request: HttpRequest) -> HttpResponse:
        """Send a request and read its answer. Raises what `HttpClient.send` does, but has no deadline."""
        self._stream.reader.is_idle = False
        self._stream.expect_answer(request.answer_bytes_max)
        head, body = None, bytearray()
        try:
            answer = await self._http.handle_async_request(self._encode(request))
            head = _head_of(answer)
            if head.is_success and not request.reads_success_body:
                return head
            chunks = cast("AsyncGenerator[bytes]", answer.aiter_stream())
            async with aclosing(chunks):
                async for chunk in chunks:
                    body += chunk
            await answer.aclose()
        except httpcore.LocalProtocolError:
            # httpcore's message quotes the header, which may be a secret.
            raise ValueError("the URL or a header is not valid in HTTP") from None
        except (httpcore.RemoteProtocolError, BadAnswer) as error:
            failure = error if isinstance(error, BadAnswer) else self._protocol_failure()
            failure.partial = None if head is None else replace(head, body=bytes(body))
            raise failure from None
        self._stream.reader.is_idle = True
        return replace(head, body=bytes(body))

    def _protocol_failure(self) -> BadAnswer:
        if self._stream.saw_eof:
            return HungUp("the server hung up before the end of its answer")
        return NotHttp("the answer is not HTTP")

    def _encode(self, request: HttpRequest) -> httpcore.Request:
        url = urlsplit(request.url)
        target = f"{url.path or '/'}{'?' * bool(url.query)}{url.query}"
        headers = {"host": url.netloc.rpartition("@")[2]}
        headers |= {name.lower(): value for name, value in request.headers.items()}
        if request.body or request.method not in ("GET", "HEAD"):
            headers["content-length"] = str(len(request.body))
        origin = self._origin
        return httpcore.Request(
            request.method,
            httpcore.URL(
                scheme=origin.scheme, host=origin.host, port=origin.port, target=target.encode()
            ),
            headers=[(name.encode(), value.encode()) for name, value in headers.items()],
            content=request.body,
        )


def _keep_alive(transport: asyncio.Transport) -> None:
    """Have TCP probe a silent connection. By default Linux would begin after two hours."""
    if (link := transport.get_extra_info("socket")) is None:
        return
    with suppress(OSError):  # the server has already hung up, which the first read reports
        link.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        for name in (
            "TCP_KEEPIDLE",
            "TCP_KEEPALIVE",
            "TCP_KEEPINTVL",
        ):  # macOS has the second for the first
            if hasattr(socket, name):
                link.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), KEEPALIVE_S)


def _head_of(answer: httpcore.Response) -> HttpResponse:
    if answer.status < 200:
        raise NotHttp("the server switches to another protocol")
    headers = {name.decode().lower(): value.decode("latin-1") for name, value in answer.headers}
    return HttpResponse(answer.status, headers=headers)

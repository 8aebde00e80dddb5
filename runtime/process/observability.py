"""The small HTTP server on which every process serves `/metrics`, `/healthz` and `/readyz`.

Clients' requests never go through it.
"""

import asyncio
import contextlib
import logging
import re
from collections.abc import Awaitable, Callable

from prometheus_client import CONTENT_TYPE_LATEST, REGISTRY, CollectorRegistry

from runtime.process.exposition import exposition
from runtime.process.web_pages import is_private_host
from runtime.settings.addresses import is_loopback
from runtime.time_slice import TimeSlice

log = logging.getLogger(__name__)

REQUEST_BYTES_MAX = 16 << 10
REQUEST_TIMEOUT_S = 5.0
CONNECTIONS_MAX = 64
PIECE_BYTES = 128 << 10
"""Bytes of an answer that are handed to its connection in one turn of the loop."""

_TEXT = "text/plain; charset=utf-8"


async def serve_metrics(
    host: str,
    port: int,
    readiness: Callable[[], bool],
    registry: CollectorRegistry = REGISTRY,
    has_copies: Callable[[], bool] = lambda: True,
    *,
    cluster_id: Callable[[], str],
) -> asyncio.Server:
    """Serve `/metrics`, `/healthz` (200 while the loop turns) and `/readyz` (200 or 503) over HTTP/1.1.

    Metrics are written in time slices, one answer at a time, however much there is to write. One answer per
    connection. At most `CONNECTIONS_MAX` connections, each `REQUEST_TIMEOUT_S` and
    `REQUEST_BYTES_MAX` of request at most; beyond that a connection is closed. Whatever arrives, nothing but
    that connection is affected.

    Args:
        host: Address to listen on.
        port: Port, 0 for a free one (`server.sockets[0].getsockname()[1]` tells which).
        readiness: Whether the process can do its work now.
        registry: What `/metrics` shows.
        has_copies: Whether a storage node has all its copies. `/readyz?exclude=copies` does not ask that.
        cluster_id: Returns the id that every series is labelled with; empty while the process knows no cluster.
    """
    connections = 0
    writing = asyncio.Lock()

    async def metrics() -> list[bytes]:
        async with writing:
            return await _metrics(registry, cluster_id())

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        nonlocal connections
        if connections >= CONNECTIONS_MAX:
            writer.close()
            return
        connections += 1
        try:
            async with asyncio.timeout(REQUEST_TIMEOUT_S):
                head = await reader.readuntil(b"\r\n\r\n")
            if is_loopback(host) and not _has_private_host(head):
                answer = _answer("403 Forbidden", b"use this port's IP address, or localhost\n")
            else:
                answer = await _respond(head, readiness, has_copies, metrics)
            async with asyncio.timeout(REQUEST_TIMEOUT_S):
                for piece in answer:
                    writer.write(piece)
                    await writer.drain()
                    await asyncio.sleep(0)
        except (
            OSError,
            TimeoutError,
            asyncio.IncompleteReadError,
            asyncio.LimitOverrunError,
            asyncio.CancelledError,
        ):
            # A prober that left, no HTTP at all, or the loop is closing; the task ends here either way, and
            # asyncio's stream server would report a cancelled one as an error.
            pass
        except Exception:
            log.exception("metrics request failed")
        finally:
            connections -= 1
            writer.close()
            with contextlib.suppress(OSError, asyncio.CancelledError):
                await writer.wait_closed()

    return await asyncio.start_server(serve, host, port, limit=REQUEST_BYTES_MAX)


def _has_private_host(head: bytes) -> bool:
    """Whether the request cannot be from a web page that has pointed its name here, to read the tables' names."""
    found = re.search(rb"\r\nhost:([^\r]*)", head, re.IGNORECASE)
    return found is None or is_private_host(found[1].decode("latin-1").strip())


async def _respond(
    head: bytes,
    readiness: Callable[[], bool],
    has_copies: Callable[[], bool],
    metrics: Callable[[], Awaitable[list[bytes]]],
) -> list[bytes]:
    words = head.split(b"\r\n", 1)[0].split(b" ")
    if len(words) != 3 or not words[2].startswith(b"HTTP/1."):
        return _answer("400 Bad Request", b"not HTTP/1\n")
    method, target, _ = words
    if method not in (b"GET", b"HEAD"):
        return _answer("405 Method Not Allowed", b"only GET and HEAD\n")
    with_body = method == b"GET"
    path, _, query = target.partition(b"?")
    match path:
        case b"/metrics":
            body = await metrics()
            return _answer("200 OK", *body, content_type=CONTENT_TYPE_LATEST, with_body=with_body)
        case b"/healthz":
            return _answer("200 OK", b"ok\n", with_body=with_body)
        case b"/readyz":
            if readiness() and (b"exclude=copies" in query.split(b"&") or has_copies()):
                return _answer("200 OK", b"ready\n", with_body=with_body)
            return _answer("503 Service Unavailable", b"not ready\n", with_body=with_body)
        case _:
            return _answer("404 Not Found", b"/metrics, /healthz or /readyz\n", with_body=with_body)


async def _metrics(registry: CollectorRegistry, cluster_id: str) -> list[bytes]:
    """The text in pieces of about `PIECE_BYTES`: to join megabytes at once would be a long turn."""
    time_slice = TimeSlice(asyncio.get_running_loop().time)
    pieces, piece = [], bytearray()
    for line in exposition(registry, cluster_id):
        piece += line.encode()
        if len(piece) >= PIECE_BYTES:
            pieces.append(bytes(piece))
            piece.clear()
        if time_slice.is_over():
            await time_slice.next_slice()
    return [*pieces, bytes(piece)]


def _answer(
    status: str, *body: bytes, content_type: str = _TEXT, with_body: bool = True
) -> list[bytes]:
    head = (
        f"HTTP/1.1 {status}\r\nContent-Type: {content_type}\r\n"
        f"Content-Length: {sum(map(len, body))}\r\nConnection: close\r\n\r\n"
    ).encode()
    return [head + body[0], *body[1:]] if with_body else [head]

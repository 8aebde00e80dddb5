"""The `HttpClient` of a real process, with its pool of connections."""

import asyncio
import ssl
from typing import TYPE_CHECKING, Final

from runtime.bulkheads.threads import MOUNTED_FILES
from runtime.http.client import ConnectTimeout, HttpRequest, HttpResponse
from runtime.trust import https_context

if TYPE_CHECKING:
    from runtime.http.connection import Connection

CALLS_MAX: Final = 128
"""Calls under way at a time. Another one waits, within its deadline."""
IDLE_CONNECTIONS_MAX: Final = 16
"""Connections that are kept for later calls. The least recently used one is closed."""


class PooledHttpClient:
    """An `HttpClient` on the machine's network that keeps connections for later calls.

    httpcore's own pool is not used: it has one TLS context for all calls, and a call that is cancelled while its
    connection is being set up can occupy a place in it for ever.
    """

    def __init__(self) -> None:
        self._calls = asyncio.Semaphore(CALLS_MAX)
        self._busy: set[Connection] = set()
        self._idle: list[Connection] = []  # the least recently used one first
        self._system_tls: ssl.SSLContext | None = None

    async def send(self, request: HttpRequest) -> HttpResponse:
        """Make one call, as `HttpClient.send` describes."""
        connection = None
        try:
            async with asyncio.timeout(request.timeout_s), self._calls:
                async with asyncio.timeout(request.connect_timeout_s):
                    connection = await self._connection_for(request)
                self._busy.add(connection)
                try:
                    return await connection.exchange(request)
                finally:
                    self._busy.remove(connection)
                    self._release(connection)
        except TimeoutError:
            if connection is None:
                raise ConnectTimeout("no connection in time") from None
            raise

    def close(self) -> None:
        """Close all connections, as `HttpClient.close` describes."""
        for connection in (*self._busy, *self._idle):
            connection.abort()
        self._idle.clear()

    async def _connection_for(self, request: HttpRequest) -> "Connection":
        from runtime.http.connection import Connection, Peer  # httpcore is slow to import

        scheme, host, port = request.address()
        peer = Peer(host, port, await self._tls_for(request) if scheme == "https" else None)
        for connection in self._idle[::-1]:
            if not connection.is_reusable:
                self._idle.remove(connection)
                connection.abort()
            elif connection.peer == peer:
                self._idle.remove(connection)
                return connection
        return await Connection.open(peer)

    async def _tls_for(self, request: HttpRequest) -> ssl.SSLContext:
        if request.tls is not None:
            return request.tls
        if self._system_tls is None:
            loaded = await MOUNTED_FILES.run(https_context)
            # Connections are shared by their context, so the first one that was loaded stays.
            self._system_tls = self._system_tls or loaded
        return self._system_tls

    def _release(self, connection: "Connection") -> None:
        if not connection.is_reusable:
            connection.abort()
            return
        self._idle.append(connection)
        if len(self._idle) > IDLE_CONNECTIONS_MAX:
            self._idle.pop(0).abort()

"""Listens at a router's DAX ports, ends connections that take too long, and lets them drain when it stops."""

import asyncio
import logging
from collections.abc import Callable
from functools import partial
from typing import Final

from proto.wire.link import Wrap
from router.context import Dispatch, Services
from router.transports.dax.connection import SMALL_BYTES, Connection, Shared
from router.transports.dax.node import Node
from router.transports.http_server import IDLE_GRACE_S, SWEEP_INTERVAL_S
from router.transports.listeners import Listener, listen, new_accept_queue
from router.transports.proxies import Proxies
from router.transports.shedding import SURPLUS_CONNECTIONS_MAX
from services.dax.wire.cbor import Malformed

log = logging.getLogger(__name__)

CONNECTIONS_MAX: Final = 4096
"""The most DAX connections of a router.

Each takes a file descriptor and buffers even before it has signed in, and the router's HTTP clients need those too.
"""


class DaxServer:
    """All DAX connections of one router."""

    def __init__(
        self,
        services: Callable[[], Services],
        dispatch: Dispatch,
        new_request_id: Callable[[], bytes],
        wall_clock: Callable[[], float],
        wrap: Wrap,
        proxies: Proxies,
    ) -> None:
        """Create it. `services` returns the router's, which change when `quorate local` is reset."""
        self._services, self._dispatch, self._wrap, self._proxies = (
            services,
            dispatch,
            wrap,
            proxies,
        )
        self._node = Node(services(), dispatch)
        self._shared = Shared(self._current_node, new_request_id, wall_clock)
        self._accepted = new_accept_queue(services().now, wrap)
        self._listeners: list[Listener] = []
        self._without_header: set[asyncio.Transport] = set()
        self._connections: dict[Connection, asyncio.Task[None]] = {}
        self._may_warn = True
        self._sweep()

    def _current_node(self) -> Node:
        if (services := self._services()) is not self._node.services:
            self._node.task.cancel()
            self._node = Node(services, self._dispatch, self._node)
        return self._node

    async def serve(self, host: str) -> None:
        """Listen at all ports. Raises `OSError`."""
        for index, port in enumerate(self._services().dax.ports):
            accept = partial(
                self._proxies.accept, partial(self._protocol, index), self._without_header
            )
            self._listeners += await listen(host, port, accept, self._accepted)

    def _protocol(self, port_index: int, source: str) -> asyncio.BaseProtocol:
        def connected(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            address = source or (writer.get_extra_info("peername") or ("",))[0]
            if not address or len(self._connections) >= CONNECTIONS_MAX + SURPLUS_CONNECTIONS_MAX:
                self._warn(address, "too many connections" if address else "the client is gone")
                writer.transport.abort()
                return
            connection = Connection(self._shared, port_index, address, reader, writer)
            connection.is_surplus = len(self._connections) >= CONNECTIONS_MAX
            self._connections[connection] = asyncio.create_task(self._run(connection, address))

        return self._wrap(
            asyncio.StreamReaderProtocol(asyncio.StreamReader(SMALL_BYTES), connected)
        )

    async def _run(self, connection: Connection, address: str) -> None:
        try:
            await connection.serve()
            # The end of its last answer may still be in our buffer.
            connection.writer.close()
            await connection.writer.wait_closed()
        except Malformed as error:
            self._warn(address, str(error))
        except (EOFError, OSError):
            pass
        finally:
            del self._connections[connection]
            connection.writer.transport.abort()

    def _warn(self, address: str, reason: str) -> None:
        """Log why a connection was closed, at most once per sweep, so that a client cannot flood the log."""
        if self._may_warn:
            self._may_warn = False
            log.warning(
                "the router has closed a DAX connection",
                extra={"source_ip": address, "reason": reason},
            )

    def _sweep(self) -> None:
        """Advance the connections' shared clock, and abort those that are past their deadline."""
        self._shared.time, self._may_warn = self._current_node().services.now(), True
        for connection in self._connections:
            if connection.deadline < self._shared.time:
                connection.writer.transport.abort()
        self._sweeper = asyncio.get_running_loop().call_later(SWEEP_INTERVAL_S, self._sweep)

    async def stop(self, grace_s: float) -> None:
        """Stop listening, and give requests under way `grace_s` seconds."""
        self._shared.is_draining = True
        self._sweeper.cancel()
        while self._listeners:
            await self._listeners.pop().close()
        while self._without_header:
            self._without_header.pop().abort()
        # A busy router has not yet read all requests that were sent. Their connections still look idle.
        idle_s = min(IDLE_GRACE_S, grace_s)
        await self._wait_empty(idle_s)
        # Otherwise an idle connection could begin a request, which the end of the wait would cut off.
        for connection in self._connections:
            if connection.is_idle:
                connection.writer.close()
        await self._wait_empty(grace_s - idle_s)
        tasks = [self._current_node().task, *self._connections.values()]
        for task in tasks:
            task.cancel()
        await asyncio.wait(tasks)
        await self._node.peers.leave()

    async def _wait_empty(self, timeout_s: float) -> None:
        if self._connections:
            await asyncio.wait(self._connections.values(), timeout=timeout_s)

"""A router's HTTP/1.1 server. It listens, and lets connections drain when it stops.

One `http_connection.Connection` per client socket does all else.
"""

import asyncio
import contextlib
import socket
from collections.abc import Callable, Collection
from functools import partial

from datamodel.policies.vpc_endpoints import VpcEndpoint
from proto.wire.link import Wrap, unwrapped
from router.admission.answer_budget import ByteBudget
from router.context import Dispatch
from router.transports.http_connection import Connection, Routes
from router.transports.http_context import Origin
from router.transports.listeners import Listener, listen, new_accept_queue
from router.transports.origin_check import OriginCheck
from router.transports.proxies import NO_PROXIES, Proxies
from router.transports.responses import Responses
from router.transports.screening import Screen
from router.transports.server_state import BODIES_BYTES_MAX, ServerState
from router.transports.shedding import CountShed, count_nothing
from runtime.process.web_pages import LOOPBACK_PAGES, WebPages

SWEEP_INTERVAL_S = 1.0
# How long a stopping router leaves connections open that have nothing in flight: a client that comes back in this
# time is served once more with `Connection: close`, instead of finding its connection closed under its request.
IDLE_GRACE_S = 0.5


class HttpServer:
    """All connections of one router. `serve` listens; several processes may share the port."""

    def __init__(
        self,
        dispatch: Dispatch,
        is_ready: Callable[[], bool],
        new_request_id: Callable[[], bytes],
        now: Callable[[], float],
        wall_clock: Callable[[], float],
        region: str,
        screen: Screen,
        bodies_bytes_max: int = BODIES_BYTES_MAX,
        wrap: Wrap = unwrapped,
        proxies: Proxies = NO_PROXIES,
        count_shed: CountShed = count_nothing,
        pages: WebPages = LOOPBACK_PAGES,
    ) -> None:
        """Create.

        Args:
            dispatch: Executes requests.
            is_ready: What `/readyz` says.
            new_request_id: 52 characters of [0-9A-Z], different each time.
            now: Monotonic seconds, for timeouts.
            wall_clock: Unix seconds, for the `Date` header.
            region: In the name that the answer to GET has for a client that gives none.
            screen: Checks signatures early.
            bodies_bytes_max: The budget for large bodies, until their requests are answered, over all connections.
            wrap: Puts TLS around each connection.
            proxies: Who may name a caller's address.
            count_shed: Counts the requests that are refused for overload here.
            pages: The web pages that may call while no signatures are checked.
        """
        host_name = f"dynamodb.{region}.amazonaws.com".encode()
        self._now = now
        self._wrap = wrap
        self._proxies = proxies
        self._empty = asyncio.Event()
        self._server_state: ServerState[Connection] = ServerState(
            dispatch,
            is_ready,
            new_request_id,
            Responses(wall_clock),
            host_name,
            now,
            ByteBudget(now, _call_later, bodies_bytes_max),
            bodies_bytes_max,
            screen,
            OriginCheck(pages, screen, now).refuses,
            self._empty.set,
            count_shed,
        )
        self._accepted = new_accept_queue(now, wrap)
        self._server_state.on_served = self._accepted.note_served
        self._listeners: list[Listener] = []
        self._without_header: set[asyncio.Transport] = set()
        self._sweeper: asyncio.TimerHandle | None = None

    @property
    def connections(self) -> Collection[Connection]:
        """The connections that are open."""
        return self._server_state.connections

    @property
    def screen(self) -> Screen:
        """The early check of signatures."""
        return self._server_state.screen

    def add_routes(self, routes: Routes) -> None:
        """Serve paths beside DynamoDB's own, unless routes that were added earlier take them."""
        earlier = self._server_state.routes
        self._server_state.routes = lambda *request: earlier(*request) or routes(*request)

    async def serve(
        self,
        host: str,
        port: int,
        endpoint: VpcEndpoint | None = None,
        inherited: socket.socket | None = None,
    ) -> int:
        """Listen (SO_REUSEPORT: other routers on this machine may listen on the same port).

        `inherited` is a socket that listens there already.

        Returns:
            The port, chosen by the system if 0 was asked for.
        """
        accept = partial(
            self._proxies.accept, partial(self._protocol, endpoint), self._without_header
        )
        listeners = await listen(host, port, accept, self._accepted, inherited)
        self._listeners += listeners
        if self._sweeper is None:
            self._sweep()
        return listeners[0].port

    async def stop(self, grace_s: float) -> None:
        """Listen no more, let requests in flight finish for at most `grace_s`, then close everything.

        Every reply from now on says that its connection ends. Connections that the kernel has accepted but we have
        not are served too: closing the socket would reset them. Bodies that wait for memory are throttled.
        """
        self._server_state.is_draining = True
        self._server_state.bodies.refuse_waiting()
        while self._listeners:
            await self._listeners.pop().close()
        idle_s = min(IDLE_GRACE_S, grace_s)
        # A connection is not among ours until its PROXY header has come.
        await (asyncio.sleep if self._without_header else self._wait_empty)(idle_s)
        while self._without_header:
            self._without_header.pop().abort()
        for connection in list(self.connections):
            connection.close_when_idle()
        await self._wait_empty(grace_s - idle_s)
        for connection in list(self.connections):
            connection.abort()
        if self._sweeper is not None:
            self._sweeper.cancel()

    def _protocol(self, endpoint: VpcEndpoint | None, source: str) -> asyncio.BaseProtocol:
        return self._wrap(Connection(self._server_state, Origin(source, endpoint, self._proxies)))

    async def _wait_empty(self, timeout_s: float) -> None:
        if self.connections:
            self._empty.clear()
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(self._empty.wait(), timeout_s)

    @property
    def in_flight(self) -> int:
        """Requests that wait for their reply."""
        return sum(connection.waiting for connection in self.connections)

    def _sweep(self) -> None:
        server_state = self._server_state
        server_state.time = self._now()
        server_state.responses.tick()
        for connection in list(server_state.connections):
            connection.check_timeouts(server_state.time)
        self._sweeper = asyncio.get_running_loop().call_later(SWEEP_INTERVAL_S, self._sweep)


def _call_later(delay_s: float, run: Callable[[], None]) -> asyncio.TimerHandle:
    return asyncio.get_running_loop().call_later(delay_s, run)

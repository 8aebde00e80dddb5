"""All servers through which clients and other regions reach a router. They start and stop together."""

import argparse
import asyncio
import socket
import time
from collections.abc import Callable, Sequence
from functools import partial
from typing import TYPE_CHECKING, NamedTuple, Protocol

from proto.wire.link import unwrapped
from router.context import Dispatch, RequestContext, Services
from router.transports.console_routes import route_console
from router.transports.grpc_calls.following import Follow
from router.transports.grpc_server import GrpcServer, serve_grpc, serve_regions
from router.transports.http_server import HttpServer
from router.transports.proxies import Proxies
from router.transports.screening import Screen
from router.transports.shedding import count_shed
from runtime.process.tls.grpc_ports import bind_plain
from runtime.process.web_pages import WebPages
from runtime.settings.addresses import format_address, is_loopback, parse_listen
from runtime.settings.listeners import PROXY_PROTOCOL, load_vpc_endpoints, parse_networks

if TYPE_CHECKING:
    from router.transports.dax.server import DaxServer
    from runtime.process.tls.ports import EndpointTls


class Backend(Protocol):
    """What the servers need of `router.composition.Router`."""

    @property
    def services(self) -> Services:
        """What its handlers use."""

    def services_for(self, context: RequestContext, /) -> Services:
        """Return the services of the router that takes a request."""

    @property
    def dispatch(self) -> Dispatch:
        """Executes a request."""

    @property
    def follow_stream(self) -> Follow:
        """Follows a stream."""

    @property
    def add_region_service(self) -> Callable[..., Sequence[str]]:
        """Adds the service for other regions: `router.regions.service.add_region_service` without its first
        argument.
        """


class Addresses(NamedTuple):
    """Where the servers listen, each as `host:port`."""

    http: str
    grpc: str
    regions: str


class Endpoints:
    """The HTTP, gRPC and DAX servers of one router.

    Attributes:
        http: The server of the AWS protocol.
        is_listening: Whether `start` has opened all ports.
    """

    def __init__(
        self,
        flags: argparse.Namespace,
        backend: Backend,
        is_ready: Callable[[], bool],
        new_request_id: Callable[[], bytes],
        now: Callable[[], float],
        wall_clock: Callable[[], float],
        bodies_bytes_max: int,
        tls: "EndpointTls | None" = None,
    ) -> None:
        """Create them from a router's flags and its TLS; `HttpServer` describes the other arguments."""
        self.is_listening = False
        self._flags = flags
        self._bind_grpc = bind_plain if tls is None else tls.bind_grpc
        self._backend = backend
        self._is_ready = is_ready
        self._new_request_id = new_request_id
        self._wall_clock = wall_clock
        self._servers: list[GrpcServer] = []
        self._dax: DaxServer | None = None
        self._wrap = unwrapped if tls is None else tls.accept_http
        networks = parse_networks(flags.trusted_proxies)
        self._proxies = Proxies(networks, bool(networks) and flags.proxy_header == PROXY_PROTOCOL)
        self.http = HttpServer(
            backend.dispatch,
            is_ready,
            new_request_id,
            now,
            wall_clock,
            flags.region,
            Screen(lambda: backend.services.access, lambda each: backend.services_for(each).access),
            bodies_bytes_max,
            self._wrap,
            self._proxies,
            self._count_shed,
            WebPages(
                frozenset(flags.allowed_origins.split(",")),
                frozenset(filter(None, flags.console_hosts.split(","))),
                is_loopback(parse_listen(flags.http_listen)[0]),
            ),
        )
        self.http.add_routes(route_console)

    def _count_shed(self, operation: str, has_left: bool) -> None:
        count_shed(self._backend.services.metrics, operation, has_left)

    async def start(self, inherited: socket.socket | None = None) -> Addresses:
        """Listen. `inherited` is a socket that listens at HTTP's address already.

        Raises:
            OSError: An address cannot be used.
        """
        flags, backend, servers = self._flags, self._backend, self._servers
        http_port = await self.http.serve(*parse_listen(flags.http_listen), inherited=inherited)
        await self._start_further_listeners()
        tls = flags.region_tls
        try:
            if flags.region_listen is not None:
                servers.append(
                    await serve_regions(
                        flags.region_listen,
                        backend.add_region_service,
                        self._is_ready,
                        bind_plain if tls is None else tls.bind_grpc,
                    )
                )
            grpc = await serve_grpc(
                flags.grpc_listen,
                backend.dispatch,
                self._is_ready,
                self._new_request_id,
                bind=self._bind_grpc,
                follow=backend.follow_stream,
                add_services=(lambda _: ())
                if servers
                else partial(backend.add_region_service, is_public=True),
                wall_clock=self._wall_clock,
                screen=self.http.screen,
                services_for=backend.services_for,
                cpu_time=time.process_time,
                count_shed=self._count_shed,
            )
            servers.append(grpc)
        except RuntimeError as error:  # what grpc raises for an address in use
            raise OSError(str(error)) from error
        self.is_listening = True
        return Addresses(
            _with_port(flags.http_listen, http_port),
            _with_port(flags.grpc_listen, grpc.port),
            _with_port(flags.region_listen or flags.grpc_listen, servers[0].port),
        )

    async def _start_further_listeners(self) -> None:
        flags, backend = self._flags, self._backend
        endpoints, dax_ports = load_vpc_endpoints(flags.vpc_endpoints), backend.services.dax.ports
        addresses = (flags.http_listen, flags.grpc_listen, *(each.listen for each in endpoints))
        ports = [*dax_ports, *filter(None, (parse_listen(each)[1] for each in addresses))]
        if (endpoints or dax_ports) and len(set(ports)) < len(
            ports
        ):  # sockets share ports: no bind would fail
            raise OSError("HTTP, gRPC, DAX and each VPC endpoint need ports of their own")
        for endpoint in endpoints:
            await self.http.serve(*parse_listen(endpoint.listen), endpoint)
        if dax_ports:
            from router.transports.dax.server import DaxServer

            self._dax = DaxServer(
                lambda: backend.services,
                backend.dispatch,
                self._new_request_id,
                self._wall_clock,
                self._wrap,
                self._proxies,
            )
            await self._dax.serve(parse_listen(flags.http_listen)[0])

    async def stop(self, grace_s: float, refuse_waiting: Callable[[], None] = lambda: None) -> None:
        """Stop listening, call `refuse_waiting`, and give requests in flight `grace_s` seconds to finish."""
        stopping = asyncio.gather(
            self.http.stop(grace_s),
            *(server.stop(grace_s) for server in self._servers),
            *([self._dax.stop(grace_s)] if self._dax else ()),
        )
        # The servers begin first. Each refusal then ends its connection, and the retry goes to another router.
        await asyncio.sleep(0)
        refuse_waiting()
        await stopping


def _with_port(address: str, port: int) -> str:
    return format_address(parse_listen(address)[0], port)

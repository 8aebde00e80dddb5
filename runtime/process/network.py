"""How a process reaches the others of its cluster by links, and where it listens. `TcpNetwork` uses sockets."""

import asyncio
from collections.abc import Callable
from typing import NamedTuple, Protocol

from prometheus_client import CollectorRegistry

from proto.wire.link import Connect, LinkHandler, Wrap, serve_links, unwrapped
from proto.wire.messages import Hello
from runtime.bulkheads.resolver import CLUSTER_NAMES
from runtime.cluster.environment import Dial, tcp_dial
from runtime.process.observability import serve_metrics
from runtime.settings.addresses import format_address, parse_listen


class Listener(NamedTuple):
    """A server's `host:port`, and the function that stops it from accepting connections."""

    address: str
    close: Callable[[], object]


class Network(Protocol):
    """Connections inside a cluster, apart from gRPC. Call it on the running loop."""

    def dial(self, hello: Callable[[], Hello]) -> Dial:
        """Return a maker of links that introduce this process with `hello`."""

    async def serve_links(
        self, address: str, hello: Callable[[], Hello], handler: LinkHandler
    ) -> Listener:
        """Accept links. Raises `OSError` if the address cannot be used."""

    async def serve_metrics(
        self,
        address: str,
        is_ready: Callable[[], bool],
        registry: CollectorRegistry,
        has_copies: Callable[[], bool],
        cluster_id: Callable[[], str],
    ) -> Listener:
        """Serve metrics and health. Raises `OSError` if the address cannot be used."""


class TcpNetwork:
    """`Network` on the sockets of the running loop."""

    def __init__(
        self,
        wrap_dialled: Wrap = unwrapped,
        wrap_accepted: Wrap = unwrapped,
        connect: Connect | None = None,
    ) -> None:
        """Create the network.

        Args:
            wrap_dialled: Puts TLS around the links that this process dials.
            wrap_accepted: Likewise, around those that it accepts.
            connect: Opens connections; None: the loop does, also if it is a simulated one.
        """
        self._connect = connect
        self._wrap_dialled = wrap_dialled
        self._wrap_accepted = wrap_accepted

    def dial(self, hello: Callable[[], Hello]) -> Dial:
        """Return a maker of TCP links."""
        return tcp_dial(hello, asyncio.get_running_loop(), self._wrap_dialled, self._connect)

    async def serve_links(
        self, address: str, hello: Callable[[], Hello], handler: LinkHandler
    ) -> Listener:
        """Accept TCP links."""
        loop = asyncio.get_running_loop()
        return _listener(
            await serve_links(*parse_listen(address), hello, handler, loop, self._wrap_accepted)
        )

    async def serve_metrics(
        self,
        address: str,
        is_ready: Callable[[], bool],
        registry: CollectorRegistry,
        has_copies: Callable[[], bool],
        cluster_id: Callable[[], str],
    ) -> Listener:
        """Serve `/metrics`, `/healthz` and `/readyz` over HTTP."""
        return _listener(
            await serve_metrics(
                *parse_listen(address), is_ready, registry, has_copies, cluster_id=cluster_id
            )
        )


def machine_network(wrap_dialled: Wrap = unwrapped, wrap_accepted: Wrap = unwrapped) -> TcpNetwork:
    """Return the network of a real process, in which a name that hangs holds up no other."""
    return TcpNetwork(wrap_dialled, wrap_accepted, CLUSTER_NAMES.connect)


def _listener(server: asyncio.Server) -> Listener:
    return Listener(format_address(*server.sockets[0].getsockname()[:2]), server.close)

"""Links between parts of one process: `runtime.process.network.Network` without sockets."""

import asyncio
import logging
from collections.abc import Callable
from functools import partial

import msgspec
from prometheus_client import CollectorRegistry

from proto.wire.link import DIAL_BACKOFF_S, LinkHandler
from proto.wire.messages import Hello, Message
from runtime.cluster.environment import Dial
from runtime.process.network import Listener

log = logging.getLogger(__name__)

_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(list[Message]).decode


class MemoryLink:
    """One end of a link. What is sent in one turn of the loop arrives in the next, so no queue builds up."""

    is_congested = False
    unsent_bytes = 0
    age_s = 0.0  # no message is ever late
    other: "MemoryLink"

    def __init__(self, peer: Hello, handler: LinkHandler, on_closed: Callable[[], object]) -> None:
        self.peer = peer
        self.is_up = True
        self._handler = handler
        self._on_closed = on_closed
        self._call_soon = asyncio.get_running_loop().call_soon
        self._out: list[Message] = []

    def send(self, message: Message) -> None:
        """Queue a message for the next turn."""
        if not self._out:
            self._call_soon(self.deliver)
        self._out.append(message)

    def send_now(self, message: Message) -> None:
        """Queue a message like any other: delivering it within this call would run the peer inside the sender."""
        self.send(message)

    def flush(self) -> None:
        """Do nothing: no bytes ever wait."""

    def close(self, reason: str) -> None:
        """End the link; both handlers are notified in the next turn."""
        del reason
        if self.is_up:
            for end in (self, self.other):
                end.is_up = False
                self._call_soon(end._handler.on_down, end)
                self._call_soon(end._on_closed)

    def deliver(self) -> None:
        """Hand the queued messages to the other end now."""
        out, self._out = self._out, []
        if not (out and self.is_up):
            return
        try:
            # Messages are mutable. The receiver gets copies, with the types that the wire would give it.
            self.other._handler.on_messages(self.other, _decode(_encode(out)))
        except Exception:
            log.exception("link handler failed", extra={"peer": self.peer.name})
            self.close("handler failed")


class MemoryNetwork:
    """The listeners of one process. Their addresses are only names."""

    def __init__(self) -> None:
        self.listeners: dict[str, tuple[Callable[[], Hello], LinkHandler]] = {}

    def dial(self, hello: Callable[[], Hello]) -> Dial:
        """Return a maker of links to this network's listeners."""
        return partial(_Dialer, self, hello)

    async def serve_links(
        self, address: str, hello: Callable[[], Hello], handler: LinkHandler
    ) -> Listener:
        """Accept links under a name."""
        self.listeners[address] = hello, handler
        return Listener(address, partial(self.listeners.pop, address, None))

    async def serve_metrics(
        self,
        address: str,
        is_ready: Callable[[], bool],
        registry: CollectorRegistry,
        has_copies: Callable[[], bool],
        cluster_id: Callable[[], str],
    ) -> Listener:
        """Serve nothing: no scraper can reach this network."""
        del is_ready, registry, has_copies, cluster_id
        return Listener(address, lambda: None)


class _Dialer:
    """Keeps one link to an address, and connects again when it ends."""

    def __init__(
        self, network: MemoryNetwork, hello: Callable[[], Hello], address: str, handler: LinkHandler
    ) -> None:
        self._network = network
        self._hello = hello
        self._address = address
        self._handler = handler
        self._link: MemoryLink | None = None
        self._is_stopped = False
        self.failures = 0

    def start(self) -> None:
        self._connect()

    def hurry(self) -> None:
        """Do nothing: this dialer's pauses are short anyway."""

    def stop(self) -> None:
        self._is_stopped = True
        if self._link is not None:
            self._link.close("stopped")

    def _retry(self) -> None:
        self._link = None
        self.failures += 1
        if not self._is_stopped:
            asyncio.get_running_loop().call_later(DIAL_BACKOFF_S[0], self._connect)

    def _connect(self) -> None:
        if self._is_stopped or self._link is not None:
            return
        if self._address not in self._network.listeners:
            self._retry()
            return
        their_hello, their_handler = self._network.listeners[self._address]
        ours = self._link = MemoryLink(their_hello(), self._handler, self._retry)
        theirs = MemoryLink(self._hello(), their_handler, lambda: None)
        ours.other, theirs.other = theirs, ours
        their_handler.on_up(theirs)
        self._handler.on_up(ours)
        # A client first asks where the catalog is. Without the answer, its first request would back off for 20 ms.
        ours.deliver()
        theirs.deliver()

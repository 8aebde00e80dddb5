"""The framed link: long-lived, multiplexed, with as few frames as each turn of the event loop allows.

`Link` is the interface that everything above is written against; `TcpLink` is the real one, the simulator
has its own. A link guarantees that its messages arrive in order and whole, or the link goes down. It does not
guarantee that a sent message arrives, and nothing is resent on its behalf.

Back-pressure: queued data is sent in order, so a sender of bulk data checks `unsent_bytes` before each piece and
holds back the rest: small messages then overtake it. `flush` makes that figure include what was sent in this turn.
The kernel is given no more than `KERNEL_UNSENT_BYTES` ahead of the network. `is_congested` says that more than
`CONGESTED_BYTES` wait. Past `QUEUED_BYTES_MAX` the link is closed.

A network that loses everything for a while is noticed by missing acknowledgements: TCP would retry after ever
longer pauses, and go on with that long after the network has healed. So a connection is given up after
`UNACKED_S`, and one that is being made after `DIAL_S`; the next one is made as soon as one can be.

The same option ends the connection to a peer that acknowledges and does not read: once its buffers are full, it
takes nothing more from us, and `UNACKED_S` counts that too (tcp(7), TCP_USER_TIMEOUT). So a process that stalls
for longer loses the links on which more waits for it than its kernel takes, some hundred KB, long before
`QUEUED_BYTES_MAX`. Quieter links outlast the pause.
"""

import asyncio
import logging
import socket
from collections.abc import Awaitable, Callable
from typing import Protocol, TypeAlias, cast, runtime_checkable

from msgspec.structs import replace

from catalog.cluster_version import NEWEST
from proto.wire.frames import FRAME_BYTES_MAX, BadFrame, FrameReader, encode_frames
from proto.wire.messages import (
    PROTOCOL_VERSION,
    Hello,
    Message,
    Page,
    Query,
    Refused,
    Traced,
    Values,
    Write,
)
from proto.wire.releases import RELEASE, TOO_OLD, is_too_old
from proto.wire.transaction_messages import Together

log = logging.getLogger(__name__)

CONGESTED_BYTES = 4 << 20
QUEUED_BYTES_MAX = 256 << 20
KERNEL_UNSENT_BYTES = 256 << 10
HELLO_TIMEOUT_S = 5.0
UNACKED_S = 3.0
"""Timeout for unacknowledged data: four retransmissions, at 0.2, 0.6, 1.4 and 3.0 s. Linux only; elsewhere TCP
decides.
"""
DIAL_S = 1.5
"""Timeout for making a connection: it allows one retransmission, after a second."""
DIAL_BACKOFF_S = (0.05, *[0.1] * 30, 0.2, 0.5, 1.0)
"""Pauses between attempts. They stay short for as long as a process takes to start again."""
PEER_ROLES = "peer_roles"
"""Extra information of a transport that has authenticated its peer: the roles that the peer's hello may name."""

Wrap: TypeAlias = Callable[[asyncio.BaseProtocol], asyncio.BaseProtocol]
"""Gives the protocol of a new socket, which may put TLS around the given one."""
Connect: TypeAlias = Callable[[Callable[[], asyncio.BaseProtocol], str, int], Awaitable[object]]
"""Connects a new protocol to a host and port, as `loop.create_connection` does."""


def unwrapped(protocol: asyncio.BaseProtocol) -> asyncio.BaseProtocol:
    """The `Wrap` of plain connections."""
    return protocol


class Link(Protocol):
    """One side of a connection to a peer process."""

    @property
    def peer(self) -> Hello:
        """The peer's hello. Under mutual TLS its certificate proves the role."""

    @property
    def is_up(self) -> bool:
        """Whether messages can still be sent."""

    @property
    def age_s(self) -> float:
        """The seconds since this side said hello. The peer waits for that, so none of its messages is older."""

    @property
    def is_congested(self) -> bool:
        """Whether the peer is slower than what is being sent to it."""

    @property
    def unsent_bytes(self) -> int:
        """The bytes that wait here to be sent, without the messages of this turn (see `flush`)."""

    def send(self, message: Message) -> None:
        """Queue a message; it leaves with the frame of this loop turn. Does nothing on a link that is down."""

    def send_now(self, message: Message) -> None:
        """Send a message after those that are queued, without waiting for the end of the turn."""
        self.send(message)
        self.flush()

    def flush(self) -> None:
        """Make a frame of the turn's messages now, so that `unsent_bytes` includes them."""

    def close(self, reason: str) -> None:
        """End the link; `on_down` follows."""


class LinkHandler(Protocol):
    """The callbacks of a link's owner. An exception from one closes that link and harms no other."""

    def on_up(self, link: Link) -> None:
        """Pass a new link on to the owner."""

    def on_messages(self, link: Link, messages: list[Message]) -> None:
        """Pass a frame's messages on to the owner."""

    def on_part(self, link: Link) -> None:
        """Handle the arrival of part of a frame, which shows that the peer is alive."""

    def on_down(self, link: Link) -> None:
        """Handle the end of a link that had been up."""


@runtime_checkable
class ClusterWatcher(Protocol):
    """A `LinkHandler` that also wants to know of links that were refused for their cluster."""

    def on_other_cluster(self, cluster_id: str) -> None:
        """Handle the hello of a peer of another cluster."""


class TcpLink(asyncio.Protocol):
    """A `Link` over one TCP connection (optionally TLS)."""

    __slots__ = (
        "_closing",
        "_handler",
        "_has_greeted",
        "_hello",
        "_hello_timer",
        "_loop",
        "_on_refused",
        "_opened",
        "_out",
        "_paused",
        "_reader",
        "_scheduled",
        "_transport",
        "_up",
        "peer",
    )

    peer: Hello
    """The other side's hello. It is set once the link is up."""

    def __init__(
        self,
        hello: Hello,
        handler: LinkHandler,
        loop: asyncio.AbstractEventLoop,
        on_refused: Callable[[], None] | None = None,
    ) -> None:
        """Create. `on_refused` is called if the connection ends before both sides have said hello."""
        self._on_refused = on_refused
        self._hello = replace(hello, release=RELEASE, newest=NEWEST)
        self._handler = handler
        self._loop = loop
        self._opened = loop.time()
        self._reader = FrameReader()
        self._out: list[Message] = []
        self._scheduled = False
        self._transport: asyncio.Transport | None = None
        self._has_greeted = False
        self._up = False
        self._closing = False
        self._hello_timer: asyncio.TimerHandle | None = None

    @property
    def is_up(self) -> bool:
        """True between `on_up` and `on_down`."""
        return self._up

    @property
    def age_s(self) -> float:
        """The seconds since the connection was made."""
        return self._loop.time() - self._opened

    @property
    def is_congested(self) -> bool:
        """True while more than `CONGESTED_BYTES` wait in the socket's write buffer."""
        transport = self._transport
        return transport is None or transport.get_write_buffer_size() > CONGESTED_BYTES

    @property
    def unsent_bytes(self) -> int:
        """The bytes that the socket has not taken yet."""
        transport = self._transport
        return 0 if transport is None else transport.get_write_buffer_size()

    def send(self, message: Message) -> None:
        """Queue a message for this turn's frame."""
        self._out.append(message)
        if not self._scheduled:
            self._scheduled = True
            self._loop.call_soon(self._end_turn)

    def send_now(self, message: Message) -> None:
        """Write what is queued, and this message."""
        self._out.append(message)
        self.flush()

    def _end_turn(self) -> None:
        self._scheduled = False
        self.flush()

    def flush(self) -> None:
        """Write what was queued in this turn."""
        out, self._out = self._out, []
        transport = self._transport
        if transport is None or self._closing or not out:
            return
        try:
            for frame in encode_frames(out):
                if len(frame) <= FRAME_BYTES_MAX or not self._refuse_oversized(frame):
                    transport.write(frame)
        except Exception:  # the messages are of many senders, so the caller is not to blame
            log.exception("cannot send a frame", extra={"peer": self._peer_name()})
            self.close("frame not sent")
            return
        if transport.get_write_buffer_size() > QUEUED_BYTES_MAX:
            self.close("peer does not read")

    def _refuse_oversized(self, frame: bytes) -> bool:
        """Refuse the request whose message, or whose answer, is too large for a frame. False for other messages.

        The peer would close the link, under all other requests. A valid request can be that large, because a
        number such as 1E+125 counts for two bytes of its item, and is written with all its digits.
        """
        ((message,),) = FrameReader(len(frame)).feed(frame)
        if isinstance(message, Traced):
            message = message.request
        if not isinstance(message, Write | Query | Values | Together | Page | Refused):
            return False
        reason = (
            f"The values of the request or its answer exceed {FRAME_BYTES_MAX >> 20} MB as JSON"
        )
        refusal = Refused(message.id, "ValidationException", reason)
        if isinstance(message, Write | Query):
            self._loop.call_soon(self._answer_own, refusal)
        else:
            self.send(refusal)
        return True

    def _answer_own(self, refusal: Refused) -> None:
        if not self._closing:
            self._handler.on_messages(self, [refusal])

    def close(self, reason: str) -> None:
        """Close at once; what is queued is dropped."""
        if not self._closing:
            self._closing = True
            log.info("link closed", extra={"peer": self._peer_name(), "reason": reason})
            if self._transport is not None:
                self._transport.abort()

    def abandon(self) -> None:
        """End without touching the socket, which its dialer has given up."""
        self._on_refused = None
        self.connection_lost(None)

    def _peer_name(self) -> str:
        return self.peer.name if self._has_greeted else "?"

    # asyncio.Protocol

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Send our hello on the new socket, and wait for the peer's."""
        self._transport = cast("asyncio.Transport", transport)
        self._transport.set_write_buffer_limits(high=CONGESTED_BYTES)
        connection = transport.get_extra_info("socket")
        if connection is not None and hasattr(socket, "TCP_USER_TIMEOUT"):
            milliseconds = int(UNACKED_S * 1000)
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, milliseconds)
        if connection is not None and hasattr(socket, "TCP_NOTSENT_LOWAT"):
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NOTSENT_LOWAT, KERNEL_UNSENT_BYTES)
        self._hello_timer = self._loop.call_later(HELLO_TIMEOUT_S, self.close, "no hello in time")
        self.send(self._hello)

    def data_received(self, data: bytes) -> None:
        """Process received bytes. Anything that is not the protocol closes this link and nothing else."""
        # What is answered at once leaves when all of `data` is handled, which saves a turn of the loop.
        was_scheduled, self._scheduled = self._scheduled, True
        try:
            frames = self._reader.feed(data)
            if not frames and self._up:
                self._handler.on_part(self)
            for messages in frames:
                if not self._has_greeted:
                    messages = self._greet(messages)
                if messages and not self._closing:
                    self._handler.on_messages(self, messages)
        except BadFrame as error:
            log.warning("bad frame", extra={"peer": self._peer_name(), "reason": str(error)})
            self.close(str(error))
        except Exception:
            log.exception("link handler failed", extra={"peer": self._peer_name()})
            self.close("handler failed")
        self._scheduled = was_scheduled
        if self._out and not was_scheduled:
            self.flush()

    def _greet(self, messages: list[Message]) -> list[Message]:
        first = messages[0] if messages else None
        if not isinstance(first, Hello):
            raise BadFrame("the first message is no hello")
        if first.version != PROTOCOL_VERSION:
            raise BadFrame(f"protocol version {first.version}, expected {PROTOCOL_VERSION}")
        ours = self._hello.cluster_id
        if ours and first.cluster_id and first.cluster_id != ours:
            self.flush()  # our hello tells the peer why it is refused
            if isinstance(self._handler, ClusterWatcher):
                self._handler.on_other_cluster(first.cluster_id)
            raise BadFrame(f"cluster {first.cluster_id!r}, expected {ours!r}")
        assert self._transport is not None
        roles = self._transport.get_extra_info(PEER_ROLES)
        if roles is not None and first.role not in roles:
            raise BadFrame(f"the peer's certificate does not allow the role {first.role!r}")
        if is_too_old(first):
            log.error("refused the %s %s: %s", first.role, first.name, TOO_OLD)
            raise BadFrame("its release is too old")
        self.peer = first
        self._up = self._has_greeted = True
        if self._hello_timer is not None:
            self._hello_timer.cancel()
        self._handler.on_up(self)
        return messages[1:]

    def connection_lost(self, exc: Exception | None) -> None:
        """Handle the end of the socket."""
        self._closing = True
        if self._hello_timer is not None:
            self._hello_timer.cancel()
        if self._up:
            self._up = False
            self._handler.on_down(self)
        elif self._on_refused is not None:
            self._on_refused()


class LinkDialer:
    """Keeps one link to an address alive: dials, and dials again with backoff when it goes down."""

    def __init__(
        self,
        address: str,
        hello: Callable[[], Hello],
        handler: LinkHandler,
        loop: asyncio.AbstractEventLoop,
        wrap: Wrap = unwrapped,
        connect: Connect | None = None,
    ) -> None:
        self.address = address
        self.link: Link | None = None
        self._hello = hello
        self._handler = handler
        self._loop = loop
        self._wrap = wrap
        self._connect: Connect = connect or loop.create_connection
        self._attempt = 0
        self._stopped = False
        self._is_pausing = False
        self._was_refused = False  # since a link was last up
        self._task: asyncio.Task[None] | None = None
        self._timer: asyncio.TimerHandle | None = None

    @property
    def failures(self) -> int:
        """Connections that could not be made, or have ended, since a link was last up."""
        return self._attempt

    def start(self) -> None:
        """Begin dialling. Idempotent."""
        if self._task is None and self._timer is None and self.link is None and not self._stopped:
            self._task = self._loop.create_task(self._dial())

    def hurry(self) -> None:
        """End any pause before the next attempt, because the peer is known to be back."""
        if self._is_pausing and self._timer is not None:
            self._timer.cancel()
            self._check()

    def stop(self) -> None:
        """Close the link and dial no more."""
        self._stopped = True
        if self._timer is not None:
            self._timer.cancel()
        if self._task is not None:
            self._task.cancel()
        if self.link is not None:
            self.link.close("stopped")

    async def _dial(self) -> None:
        host, _, port = self.address.rpartition(":")
        made: list[TcpLink] = []

        def protocol() -> asyncio.BaseProtocol:
            made.append(TcpLink(self._hello(), self, self._loop, self._refused))
            return self._wrap(made[-1])

        connected = False
        try:
            async with asyncio.timeout(DIAL_S):
                await self._connect(protocol, host.strip("[]"), int(port))
            connected = True
        except (OSError, TimeoutError):
            pass
        finally:
            # If the time ends in the turn in which the connection is made, uvloop closes the socket and tells
            # nobody. The link may be up by then, and would stay so for ever.
            for link in () if connected else made:
                link.abandon()
        self._task = None
        if not connected:
            self._retry()
        elif self._timer is None:
            # If the connection ends before both hellos, on_down is not called: check again.
            self._timer = self._loop.call_later(HELLO_TIMEOUT_S + 0.5, self._check)

    def _check(self) -> None:
        self._timer = None
        self._is_pausing = False
        if self.link is None:
            self.start()

    def _refused(self) -> None:
        """Handle a refused link. The first time, the peer may have just died; after that it probably rejects us."""
        if not self._was_refused and self.link is None:
            self._was_refused = True
            self._pause(DIAL_BACKOFF_S[0])

    def _retry(self) -> None:
        self._pause(DIAL_BACKOFF_S[min(self._attempt, len(DIAL_BACKOFF_S) - 1)])
        self._attempt += 1

    def _pause(self, delay_s: float) -> None:
        if self._stopped:
            return
        if self._timer is not None:
            self._timer.cancel()
        self._is_pausing = True
        self._timer = self._loop.call_later(delay_s, self._check)

    # LinkHandler, passed on to the owner

    def on_up(self, link: Link) -> None:
        """Both sides said hello."""
        self._attempt = 0
        self._was_refused = False
        self.link = link
        self._handler.on_up(link)

    def on_messages(self, link: Link, messages: list[Message]) -> None:
        """One frame arrived."""
        self._handler.on_messages(link, messages)

    def on_part(self, link: Link) -> None:
        """Tell the owner that part of a frame has arrived."""
        self._handler.on_part(link)

    def on_other_cluster(self, cluster_id: str) -> None:
        """Tell an owner that wants to know it that the address belongs to another cluster."""
        if isinstance(self._handler, ClusterWatcher):
            self._handler.on_other_cluster(cluster_id)

    def on_down(self, link: Link) -> None:
        """Dial again soon."""
        if self.link is link:
            self.link = None
        self._handler.on_down(link)
        self._retry()


async def serve_links(
    host: str,
    port: int,
    hello: Callable[[], Hello],
    handler: LinkHandler,
    loop: asyncio.AbstractEventLoop,
    wrap: Wrap = unwrapped,
) -> asyncio.Server:
    """Accept links on `host:port` (0 picks a free port); every link reports to `handler`."""
    return await loop.create_server(lambda: wrap(TcpLink(hello(), handler, loop)), host, port)

"""Forwards requests to another storage node, for a client that cannot reach it.

The client's side is `runtime.cluster.routing.forwarding`. Each forwarding has a link of its own to the other node.
So requests keep their ids and their order, this node remembers none of them and repeats none, and Raft's links
carry nothing more. When that link ends the forwarding ends, and the client knows as little of its requests as after
the end of its own link.

Forwarding gives a client nothing that its own link would not. It goes only to a known storage node of this cluster,
carries only requests, and is never chained. Its hello names the client's role (`Hello.acts_for`), which the
client's certificate has proved here.
"""

from collections.abc import Callable
from typing import Final

from msgspec.structs import replace

from proto.wire.link import Link
from proto.wire.messages import Forward, Forwarded, Hello, Message, Unavailable
from proto.wire.route_messages import EndForwarding, ForwardingOpen, OpenForwarding
from runtime.cluster.environment import Dial, Environment
from storagenode.data_directory import Peer
from storagenode.network.peers import STORAGE_ROLE

CLIENT_ROLE: Final = "client"
"""What a storage node calls itself on a link that is not for Raft. Only its certificate allows that."""
FORWARDINGS_MAX: Final = 256
"""Maximum forwardings through one node. More are refused."""
OPEN_S: Final = 1.0
"""Timeout for the other node's hello, after which a forwarding ends."""
IDLE_S: Final = 60.0
"""Idle time after which a forwarding ends: its client may have gone silently."""
UNSENT_BYTES_MAX: Final = 32 << 20
"""Maximum bytes waiting for the client, beyond which a forwarding ends. New requests are refused long before."""


class Forwarding:
    """The forwardings through one node."""

    def __init__(
        self,
        environment: Environment,
        dial_as: Callable[[Callable[[], Hello]], Dial],
        client_hello: Callable[[], Hello],
        find: Callable[[str], Peer | None],
    ) -> None:
        """Create a node's forwarding service.

        Args:
            environment: Timers.
            dial_as: Makes links that begin with a given hello.
            client_hello: What this node says as a client of its cluster.
            find: The storage node with a node id, if this node reaches it now.
        """
        self._environment = environment
        self._dial_as = dial_as
        self._client_hello = client_hello
        self._find = find
        self._forwardings: dict[tuple[Link, int], _ForwardedLink] = {}
        self._is_stopped = False

    def take(self, client: Link, message: OpenForwarding | Forward | EndForwarding) -> None:
        """Handle a client's forwarding message. Whatever cannot be done is answered with `EndForwarding`."""
        forwarding = self._forwardings.get((client, message.forwarding))
        if isinstance(message, OpenForwarding):
            if forwarding is None:
                self._open(client, message)
        elif isinstance(message, EndForwarding):
            if forwarding is not None:
                forwarding.end()
        elif forwarding is not None:
            forwarding.forward(message)
        else:
            client.send(EndForwarding(message.forwarding))

    def _open(self, client: Link, message: OpenForwarding) -> None:
        peer, caller = self._find(message.node_id), client.peer
        is_full = self._is_stopped or len(self._forwardings) >= FORWARDINGS_MAX
        if peer is None or is_full or caller.acts_for:
            client.send(EndForwarding(message.forwarding))
            return
        key = client, message.forwarding
        self._forwardings[key] = _ForwardedLink(
            self._environment,
            client,
            message.forwarding,
            peer,
            self._dial_as(lambda: replace(self._client_hello(), acts_for=caller.role)),
            lambda: self._forwardings.pop(key),
        )

    def forget(self, client: Link) -> None:
        """End the forwardings of a client whose link has ended."""
        for key in [key for key in self._forwardings if key[0] is client]:
            self._forwardings[key].end()

    def stop(self) -> None:
        """End all forwardings, and open no more."""
        self._is_stopped = True
        for forwarding in list(self._forwardings.values()):
            forwarding.end()


class _ForwardedLink:
    """One client's forwarding to one node: the `LinkHandler` of the link to that node."""

    def __init__(
        self,
        environment: Environment,
        client: Link,
        number: int,
        peer: Peer,
        dial: Dial,
        on_end: Callable[[], object],
    ) -> None:
        self._environment = environment
        self._client = client
        self._number = number
        self._node_id = peer.node_id
        self._on_end = on_end
        self._link: Link | None = None
        self._is_used = False
        self._is_ended = False
        self._timer = environment.call_later(OPEN_S, self._end_unless_used)
        self._dialer = dial(peer.address, self)
        self._dialer.start()

    def _end_unless_used(self) -> None:
        if self._is_used:
            self._is_used = False
            self._timer = self._environment.call_later(IDLE_S, self._end_unless_used)
        else:
            self.end()

    def end(self) -> None:
        """Close the link, and notify the client. Idempotent."""
        if not self._is_ended:
            self._is_ended = True
            self._timer.cancel()
            self._dialer.stop()
            self._client.send(EndForwarding(self._number))
            self._on_end()

    def forward(self, message: Forward) -> None:
        """Forward a request, or refuse it while either link is congested."""
        link, request = self._link, message.request
        if link is None:
            self.end()
        elif not (link.is_congested or self._client.is_congested):
            self._is_used = True
            link.send(request)
        else:
            self._client.send(
                Forwarded(self._number, Unavailable(request.id, "the detour is busy"))
            )

    def on_up(self, link: Link) -> None:
        """Check the node that answered at the address."""
        peer = link.peer
        is_meant = (peer.role, peer.node_id) == (STORAGE_ROLE, self._node_id)
        if self._is_ended or not is_meant:
            link.close("no detour")
            self.end()
            return
        self._link = link
        self._is_used = True
        self._client.send(ForwardingOpen(self._number))

    def on_messages(self, link: Link, messages: list[Message]) -> None:
        """Pass answers back."""
        if self._client.unsent_bytes > UNSENT_BYTES_MAX:
            self.end()
        if not self._is_ended:
            for message in messages:
                self._client.send(Forwarded(self._number, message))  # type: ignore[arg-type]

    def on_part(self, link: Link) -> None:
        """Ignore a partial message: answers are forwarded whole."""

    def on_down(self, link: Link) -> None:
        """End the forwarding: a new link would hide from the client that requests were lost."""
        self.end()

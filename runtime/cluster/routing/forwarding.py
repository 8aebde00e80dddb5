"""Forwards requests to an unreachable leader through a node that can reach it (`storagenode.network.forwarding`).

A forwarded link replaces the node's own link and gives the same guarantees, so attempts, repeated writes and
unknown outcomes follow the same rules on both. It opens only when the leader has said hello at its far end: nothing
is sent towards a dead node. It is dropped as soon as a message arrives on the node's own link.

A cut link and a slow leader are both silent. To tell them apart, the leader is asked on its own link while
forwarded links are being opened. If its hello through another node comes first, its own link is at fault.
"""

from collections.abc import Callable
from typing import Final, cast

from proto.wire.messages import Forward, Forwarded, Message, Request
from proto.wire.route_messages import AskLeaders, EndForwarding, ForwardingOpen, OpenForwarding
from runtime.cluster.environment import Environment
from runtime.cluster.groups import NodeLink

OPEN_S: Final = 1.0
"""Timeout for opening a forwarded link."""
AGAIN_S: Final = 0.5
"""Minimum interval between two attempts to open a forwarded link to one node through the same other one."""
LINGER_S: Final = 4.0
"""How long a forwarded link stays open after its last use, for answers in transit."""


class ForwardedLink:
    """A link to `node` through `via`. It implements `groups.Way`.

    Attributes:
        heard_tick: When the node was last heard before this link was requested; None if it could not be used then.
    """

    def __init__(
        self, forwardings: "ForwardedLinks", number: int, node: NodeLink, via: NodeLink
    ) -> None:
        assert via.link is not None
        self.number = number
        self.node = node
        self.via = via
        self.is_open = False
        self.heard_tick = node.received_tick if node.usable else None
        self._forwardings = forwardings
        self._link = via.link
        self._on_end: Callable[[], None] = lambda: node.forwarding_ended(self)

    @property
    def is_needed(self) -> bool:
        """Whether the node is still of interest, and no other way to it has worked meanwhile."""
        node = self.node
        if node.dialer is None or node.is_forwarded or node.is_held:
            return False
        return not node.usable or node.received_tick == self.heard_tick

    def send(self, message: Message) -> None:
        """Send a request to the node."""
        self._link.send(Forward(self.number, cast("Request", message)))

    def close(self, reason: str) -> None:
        """Close the link at both ends. Idempotent."""
        del reason
        if self._forwardings.forget(self):
            self._link.send(EndForwarding(self.number))
            self._on_end()

    def leave(self, on_end: Callable[[], None]) -> None:
        """Close the link after `LINGER_S`, so that outstanding answers can arrive.

        `on_end` is called when it closes, which its other end may do sooner.
        """
        self._on_end = on_end
        self._forwardings.call_later(LINGER_S, lambda: self.close("left"))


class ForwardedLinks:
    """All forwarded links of one client. At most one per node is in use.

    Attributes:
        call_later: The environment's timers.
    """

    def __init__(
        self,
        environment: Environment,
        next_id: Callable[[], int],
        on_open: Callable[[ForwardedLink], None],
        round_trip_s: float = 0.0,
    ) -> None:
        """Create; `on_open` is called with a link that has opened, and that its node is to use from now on."""
        self._on_open = on_open
        self._round_trip_s = round_trip_s
        self._just_tried: set[tuple[NodeLink, NodeLink]] = set()  # a node, and the one asked
        self.call_later = environment.call_later
        self._next_id = next_id
        self._forwardings: dict[int, ForwardedLink] = {}

    @property
    def in_use(self) -> int:
        """How many nodes are reached through another one now."""
        return sum(d.node.forwarding is d for d in list(self._forwardings.values()))

    def open(self, node: NodeLink, node_id: str, via: NodeLink) -> None:
        """Try to reach a node that is silent or cannot be used, through one that has named it as a leader.

        All such nodes are tried at once, since some may lie behind the same cut as this process.
        """
        way = node, via
        if node.is_forwarded or node.is_held or way in self._just_tried:
            return
        if not via.usable or via.is_forwarded:
            return
        if any(
            (each.node, each.via) == way and not each.is_open for each in self._forwardings.values()
        ):
            return
        assert via.link is not None
        self._just_tried.add(way)
        self.call_later(AGAIN_S, lambda: self._just_tried.discard(way))
        if node.link is not None and node.usable:
            node.link.send(AskLeaders(self._next_id(), []))
        forwarding = ForwardedLink(self, self._next_id(), node, via)
        self._forwardings[forwarding.number] = forwarding
        via.link.send(OpenForwarding(forwarding.number, node_id))
        self.call_later(
            OPEN_S + self._round_trip_s,
            lambda: None if forwarding.is_open else forwarding.close("not opened"),
        )

    def handle(self, via: NodeLink, message: ForwardingOpen | Forwarded | EndForwarding) -> None:
        """Handle a message from `via` about a link that it forwards."""
        forwarding = self._forwardings.get(message.forwarding)
        if forwarding is None or forwarding.via is not via:
            return
        if isinstance(message, Forwarded):
            forwarding.node.on_forwarded(message.answer)
        elif isinstance(message, EndForwarding):
            forwarding.close("ended")
        elif forwarding.is_needed:
            forwarding.is_open = True
            self._on_open(forwarding)
        else:
            # Probe: a forwarded link opens after its node was reached another way.
            forwarding.close("not needed")

    def end_through(self, via: NodeLink) -> None:
        """Close all links forwarded through a node that is down or silent."""
        for forwarding in [each for each in self._forwardings.values() if each.via is via]:
            forwarding.close("its node is gone")

    def forget(self, forwarding: ForwardedLink) -> bool:
        """Stop accepting messages for a forwarded link. Return False if it was already forgotten."""
        return self._forwardings.pop(forwarding.number, None) is not None

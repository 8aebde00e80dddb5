"""Takes an admin's questions about processes: answers those for this node, and relays those for others."""

from collections.abc import Callable
from typing import Final

from msgspec import json
from msgspec.structs import replace

from proto.wire.features import INSPECTIONS, OF_A_REGION
from proto.wire.inspection_messages import (
    CLOCK,
    CONTACTS,
    Contact,
    Inspect,
    Inspected,
    ProcessHeartbeat,
)
from proto.wire.link import Link
from runtime.process.platform import OnInspect
from runtime.settings.setting import ADMIN, ROUTER
from storagenode.network.peers import STORAGE_ROLE, Peers
from storagenode.serving.roster import Roster

RELAYED_MAX: Final = 256
"""Maximum number of relayed questions that wait for an answer. One more makes the node forget the oldest."""


class Inspections:
    """The node's part in `runtime.inspection`. It has no timer: the asker's own timeout ends each wait."""

    def __init__(self, peers: Peers, on_inspect: OnInspect, roster: Roster) -> None:
        self._roster = roster
        self._peers = peers
        self._on_inspect = on_inspect
        self._clients: dict[str, Link] = {}  # routers and admins, by the id in their hello
        self._relayed: dict[int, tuple[Link, int, Callable[[Inspected], None]]] = {}
        self._last_id = 0

    def accept(self, link: Link) -> None:
        """Note a new link, if it is that of a router or an admin process of this cluster."""
        peer = link.peer
        if peer.role in (ROUTER, ADMIN) and peer.node_id and not peer.features & OF_A_REGION:
            self._clients[peer.node_id] = link
            if peer.features & INSPECTIONS:  # which a command that only acts as an admin lacks
                self._roster.accept(link)

    def forget(self, link: Link) -> None:
        """Forget a link that has ended, and fail the questions that wait for it."""
        self._roster.forget(link)
        if self._clients.get(link.peer.node_id) is link:
            del self._clients[link.peer.node_id]
        for number in [n for n, (asked, _, _) in self._relayed.items() if asked is link]:
            self._pass_back(link, Inspected(number, error="its link has closed"))

    def take(self, link: Link, message: Inspect | Inspected | ProcessHeartbeat) -> None:
        """Handle a heartbeat, a question, or the answer to one that was relayed."""
        if isinstance(message, ProcessHeartbeat):
            self._roster.hear(link, message)
        elif isinstance(message, Inspected):
            self._pass_back(link, message)
        elif link.peer.role != ADMIN and (message.topic != CLOCK or message.process):
            # Under mutual TLS the role is proved. Other nodes only read the clock, to time a round trip.
            link.send(Inspected(message.id, error="only an admin may ask that"))
        elif message.process:
            self._relay(link, message)
        elif message.topic == CONTACTS:
            link.send(Inspected(message.id, json.encode(self._contacts())))
        else:
            self._on_inspect(message, link.send)

    def _contacts(self) -> list[Contact]:
        nodes = [each for each in self._peers.known() if each.node_id not in self._peers.given_up]
        clients = [link.peer for link in self._clients.values()]
        return [
            *(Contact(STORAGE_ROLE, n.node_id, n.name, n.az, n.address) for n in nodes),
            *(Contact(c.role, c.node_id, c.name, c.az, features=c.features) for c in clients),
        ]

    def _relay(self, asker: Link, request: Inspect) -> None:
        asked = self._clients.get(request.process)
        if asked is None or not asked.peer.features & INSPECTIONS:
            asker.send(Inspected(request.id, error="its link has closed"))
            return
        if len(self._relayed) >= RELAYED_MAX:
            del self._relayed[next(iter(self._relayed))]
        self._last_id += 1
        self._relayed[self._last_id] = asked, request.id, asker.send
        asked.send(replace(request, id=self._last_id, process=""))

    def _pass_back(self, link: Link, answer: Inspected) -> None:
        if answer.id in self._relayed and self._relayed[answer.id][0] is link:
            _, asker_id, send = self._relayed.pop(answer.id)
            send(replace(answer, id=asker_id))

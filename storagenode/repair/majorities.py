"""Finds out whether the cluster can do without a damaged disk, before that is set aside.

Nothing on the disk can be relied on, so the node asks as a client. The catalog names its partitions, and their
other voters say whom they follow.
"""

import asyncio
from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from catalog.rows import CATALOG_GROUP
from proto.wire.link import Link
from proto.wire.messages import Catalog, Discover, Message
from proto.wire.route_messages import ASKED_GROUPS_MAX, AskLeaders, Leaders
from runtime.cluster.catalog import CatalogClient
from runtime.cluster.client import ClusterClient
from runtime.cluster.environment import Dial, Dialer
from storagenode.repair.damage import is_disk_of, is_served_without

ROUND_S: Final = 0.5
"""How long the answers to one round of questions are collected, beyond the round trip. Older ones are void."""
PATIENCE_S = 30.0
"""How long a node asks. Then it exits, so that its absence is noticed, and its next start reads the disk anew."""


class Majorities:
    """The questions of one node whose disk is damaged."""

    def __init__(self, name: str, node_id: str, client: ClusterClient, dial: Dial) -> None:
        """Create.

        Args:
            name: The node's name.
            node_id: Its disk's id; empty if that cannot be read.
            client: A client of its cluster, not started.
            dial: Makes links in the role of a client.
        """
        self._name, self._node_id = name, node_id
        self._client, self._dial = client, dial
        self._catalog = CatalogClient(client)
        self._dialers: dict[str, Dialer] = {}
        self._links: list[Link] = []
        self._round = 0
        self._leaders: dict[int, dict[str, str]] = {}
        self._newest = Catalog(0, "", [])
        self._is_given_up = False

    async def why_needed(
        self, addresses: Iterable[str], round_trip_s: float, stop: asyncio.Event
    ) -> str:
        """Ask until the disk is not needed, and return nothing. After `PATIENCE_S` or a stop, say why it is."""
        round_s = ROUND_S + round_trip_s
        reason = "no other node was asked"
        self._client.start()
        self._catalog.start()
        try:
            self._reach(addresses)
            for _ in range(round(PATIENCE_S / round_s)):
                self._ask()
                await asyncio.sleep(round_s)
                if stop.is_set() or not (reason := self._reason()):
                    break
        finally:
            for dialer in self._dialers.values():
                dialer.stop()
            await self._catalog.stop()
            self._client.stop()
        return reason

    def _partitions(self) -> Mapping[int, Sequence[str]]:
        """Return the voters of the catalog, and of each partition that has a replica on this node."""
        found = {CATALOG_GROUP: [replica.node_id for replica in self._newest.replicas]}
        for row in self._catalog.view.groups():
            voters = [replica.node_id for replica in row.replicas]
            if any(is_disk_of(self._name, voter) for voter in voters):
                found[row.group] = voters
        return found

    def _reason(self) -> str:
        if self._is_given_up:
            return ""
        lacking = [
            group
            for group, voters in self._partitions().items()
            if not is_served_without(self._name, voters, self._leaders.get(group, {}))
        ]
        if CATALOG_GROUP in lacking or not self._catalog.is_current:
            return "the catalog has no majority without it"
        if lacking:
            return f"{len(lacking)} partitions have no majority without it, such as group {min(lacking)}"
        return ""

    def _reach(self, addresses: Iterable[str]) -> None:
        for address in sorted(set(addresses) - self._dialers.keys() - {""}):
            self._dialers[address] = self._dial(address, self)
            self._dialers[address].start()

    def _ask(self) -> None:
        partitions, nodes = self._partitions(), self._catalog.view.nodes
        voters = {voter for each in partitions.values() for voter in each}
        self._reach(nodes[voter].address for voter in voters & nodes.keys())
        self._reach(replica.address for replica in self._newest.replicas)
        self._round += 1
        self._leaders = {}
        for link in self._links:
            link.send(Discover(self._round))
            groups = [group for group, each in partitions.items() if link.peer.node_id in each]
            for first in range(0, len(groups), ASKED_GROUPS_MAX):
                link.send(AskLeaders(self._round, groups[first : first + ASKED_GROUPS_MAX]))

    # --- LinkHandler ---

    def on_up(self, link: Link) -> None:
        """Include a node in the next rounds."""
        self._links.append(link)

    def on_messages(self, link: Link, messages: list[Message]) -> None:
        """Note a node's answers."""
        for message in messages:
            if isinstance(message, Catalog):
                self._is_given_up |= self._node_id in message.given_up
                if message.replicas and message.position >= self._newest.position:
                    self._newest = message
            elif isinstance(message, Leaders) and message.id == self._round:
                for group, leader, _ in message.leaders:
                    self._leaders.setdefault(group, {})[link.peer.node_id] = leader

    def on_part(self, link: Link) -> None:
        """Ignore a partial message: the answers are small."""

    def on_down(self, link: Link) -> None:
        """Leave a node out of the next rounds."""
        self._links.remove(link)

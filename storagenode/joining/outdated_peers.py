"""Keeps storage nodes from before the previous release out of Raft, where their hello does not give them away.

The previous release names itself in no hello, and neither does the one before it (`proto.wire.releases`). But only
the former sets `can_repair` in its row of the catalog. So such a peer takes part until the catalog has answered.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Iterable
from contextlib import suppress
from typing import Final

from datamodel.catalog.rows import NodeRow
from proto.wire.releases import TOO_OLD
from raft.group import NodeId
from runtime.cluster.catalog import CatalogClient, CatalogUnavailable
from runtime.cluster.client import ClusterClient
from storagenode.network.peers import Peers

log = logging.getLogger(__name__)

POLL_S: Final = 2.0
TIMEOUT_S: Final = 5.0


class OutdatedPeers:
    """Keeps `Peers.outdated` true. It asks the catalog only while a peer is in doubt."""

    def __init__(
        self,
        peers: Peers,
        connect: Callable[[], ClusterClient],
        spawn: Callable[[Awaitable[None]], object],
    ) -> None:
        self._peers, self._connect, self._spawn = peers, connect, spawn
        self._accepted: set[tuple[str, int]] = set()  # node ids, each with the number of a start
        self._is_running = False

    def start(self) -> None:
        """Look at the peers that are reached now, and at all that come."""
        self._peers.listen(self)
        self._look()

    def peer_up(self, node: NodeId) -> None:
        """See `PeerListener`."""
        del node
        self._look()

    def peer_down(self, node: NodeId) -> None:
        """See `PeerListener`."""

    def _in_doubt(self) -> set[tuple[str, int]]:
        unnamed = {(hello.node_id, hello.starts) for hello in self._peers.up() if not hello.release}
        return unnamed - self._accepted

    def _look(self) -> None:
        self._peers.outdated &= {node_id for node_id, _ in self._in_doubt()}
        if self._in_doubt() and not self._is_running:
            self._is_running = True
            self._spawn(self._run())

    async def _run(self) -> None:
        client = self._connect()
        client.start()
        try:
            while self._in_doubt():
                with suppress(CatalogUnavailable):
                    self._judge(await CatalogClient(client).fetch_nodes(TIMEOUT_S))
                await asyncio.sleep(POLL_S)
        finally:
            self._is_running = False
            client.stop()

    def _judge(self, rows: Iterable[NodeRow]) -> None:
        doubted = dict(self._in_doubt())
        for row in (each for each in rows if each.node_id in doubted):
            if row.can_repair:
                self._accepted.add((row.node_id, doubted[row.node_id]))
                self._peers.outdated.discard(row.node_id)
            elif row.node_id not in self._peers.outdated:
                self._peers.outdated.add(row.node_id)
                log.error("refused the storage node %s: %s", row.name, TOO_OLD)

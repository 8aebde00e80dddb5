"""Keeps storage nodes from before the previous release out of Raft, where their hello does not give them away.

The previous release names itself in no hello, and neither does the one before it (`proto.wire.releases`). But only
the former sets `can_repair` in its row of the catalog. So such a peer takes part until the catalog has answered.

A row may be that of an earlier process, and the catalog may need the present one for its majority. So a verdict
ends with its process, and needs two looks, between which the peer can register.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Iterable
from contextlib import suppress
from typing import Final

from catalog.rows import NodeRow
from proto.wire.releases import TOO_OLD
from raft.group import NodeId
from runtime.cluster.catalog import CatalogClient, CatalogUnavailable
from runtime.cluster.client import ClusterClient
from storagenode.network.peers import Peers

log = logging.getLogger(__name__)

POLL_S: Final = 2.0
POLL_S_MAX: Final = 30.0
"""Shortest and longest interval between looks."""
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
        self._delay_s = POLL_S
        self._is_running = False
        self._suspects: set[tuple[str, int]] = (
            set()
        )  # the processes whose rows were old at the last look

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
        """Return the processes that name no release, each as its node's id and the number of its start."""
        return {(hello.node_id, hello.starts) for hello in self._peers.up() if not hello.release}

    def _look(self) -> None:
        self._suspects &= self._in_doubt()
        self._peers.outdated &= {node_id for node_id, _ in self._suspects}
        self._delay_s = POLL_S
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
                await asyncio.sleep(self._delay_s)
                self._delay_s = min(2 * self._delay_s, POLL_S_MAX)
        finally:
            self._is_running = False
            client.stop()

    def _judge(self, rows: Iterable[NodeRow]) -> None:
        names = {row.node_id: row.name for row in rows if not row.can_repair}
        found = {(node_id, start) for node_id, start in self._in_doubt() if node_id in names}
        refused = {node_id for node_id, _ in found & self._suspects}
        for node_id in sorted(refused - self._peers.outdated):
            log.error("refused the storage node %s: %s", names[node_id], TOO_OLD)
        self._suspects, self._peers.outdated = found, refused

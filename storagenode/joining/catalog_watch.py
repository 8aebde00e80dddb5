"""Keeps a node without a replica of the catalog up to date on where the catalog is.

Starting nodes, and clients that have no other seed, ask any node for the catalog. Group 0's members change, so the
node polls its peers, and the newest answer wins (`Node.handle_catalog`). While it reaches all members that it
knows of, it asks only those and one other peer in turn.
"""

import asyncio
from itertools import count

from runtime.rotation import in_turn
from storagenode.network.peers import Peers
from storagenode.node import CATALOG_GROUP, Node

INTERVAL_S = 5.0


async def watch_catalog(node: Node, peers: Peers) -> None:
    """Poll the peers for the catalog's location until cancelled."""
    unsubscribe = peers.subscribe_to_catalogs(lambda _hello, catalog: node.handle_catalog(catalog))
    try:
        for round_number in count():
            await asyncio.sleep(INTERVAL_S)
            replica = node.replicas.get(CATALOG_GROUP)
            if replica is None or replica.status.is_blank:
                up = [hello.node_id for hello in peers.up()]
                members = {each.node_id for each in node.catalog}
                is_in_place = members and members <= {*up} and not members & peers.given_up
                peers.discover({*members, *in_turn(up, round_number, 1)} if is_in_place else None)
    finally:
        unsubscribe()

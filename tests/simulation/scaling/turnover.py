"""Storage nodes that join, are drained, are decommissioned, or lose their machine for good.

No zone loses its last node, and a machine is lost only while all copies on the others are sound. So every partition
can always have three replicas in three zones.
"""

import itertools

from admin.control.placing.drains import order_for
from admin.control.placing.order_names import DECOMMISSION, DRAIN, LEFT
from tests.simulation.campaigns.effects import took_effect

RETRY_S = 0.4
"""The pause before an order is given again, or a loss is tried again. Faults swallow many orders."""
REPLACED_SHARE = 0.6
"""How often a new node joins the zone of one that leaves, so that many runs end with zones of equal size."""


class Turnover:
    """Changes the nodes of a cluster.

    Attributes:
        staying: The nodes that are to hold replicas in the end.
        unfinished: Names of the nodes whose drain, decommission or loss has not happened yet.
    """

    def __init__(self, cluster, drains, on_join):
        self._cluster, self._world, self._drains = cluster, cluster.world, drains
        self._on_join = on_join
        self._numbers = itertools.count(len(cluster.nodes))
        self.staying = list(cluster.nodes)
        self.unfinished = set()

    def join(self, az):
        """Start a new node in this zone."""
        node = self._cluster.add_node(f"s{next(self._numbers)}", az)
        self.staying.append(node)
        self._on_join(node)

    def change(self):
        """Let some node leave in one of three ways, and perhaps another one join."""
        rng = self._world.rng
        members = [node for node in self.staying if node.has_cluster]
        spare = [
            node for node in members if any(o is not node and o.az == node.az for o in members)
        ]
        if not spare:
            return
        node = rng.choice(spare)
        self.staying.remove(node)
        self.unfinished.add(node.name)
        if rng.random() < REPLACED_SHARE:
            self._world.after(rng.random(), self.join, node.az)
        rng.choice((self._drain, self._decommission, self._lose))(node)

    def _order_for(self, node):
        router = self._cluster.routers[0]
        return order_for(router.product.catalog.view, node.node_id) if router.is_running else None

    def _done(self, node, what):
        self.unfinished.remove(node.name)
        self._world.log("TURNOVER", node.name, what)
        self._world.stats[f"nodes {what}"] += 1

    def _drain(self, node):
        if self._order_for(node) == DRAIN:
            self._done(node, "drained")
            return
        self._drains.give("drain", node.name)
        self._world.after(RETRY_S, self._drain, node)

    def _decommission(self, node):
        """Switch the node off as soon as the cluster says that it may be, as `quorate decommission --wait` does."""
        order = self._order_for(node)
        if order == LEFT:
            self._cluster.remove_node(node)
            took_effect("a decommissioned node was switched off")
            self._done(node, "decommissioned")
            return
        if order != DECOMMISSION:
            self._drains.give("decommission", node.name)
        self._world.after(RETRY_S, self._decommission, node)

    def _lose(self, node):
        """Take the machine away without a word. Its replicas are replaced once it has been silent for long."""
        if not self._cluster.is_whole_but_for(node):
            self._world.after(RETRY_S / 4, self._lose, node)
            return
        if node.replicas:
            took_effect("a machine with replicas was lost for good")
        self._world.has_broken_disks = True
        self._cluster.remove_node(node)
        self._done(node, "lost")

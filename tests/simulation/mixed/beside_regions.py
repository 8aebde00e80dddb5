"""Which runs with regions have drains and vector indexes, and the parts that play them."""

from tests.simulation.clusters.copies import call
from tests.simulation.clusters.drains import Drains
from tests.simulation.parts import wait
from tests.simulation.strong.installation import A, B
from tests.simulation.vectors.play import Vectors


def has_drains(seed):
    """Return whether a run with regions has a spare storage node, and drains. A third of them do."""
    return seed // 5 % 6 in (3, 5)


def has_vectors(seed):
    """Return whether a run with regions has vector indexes. A third of them do."""
    return seed // 5 % 6 in (4, 5)


class SpareDrains(Drains):
    """Orders only for the two nodes that share a zone, because those for any other node are refused."""

    def candidates(self):
        return self._cluster.nodes[::3]


class SharedVectors(Vectors):
    """The table is strong, or has an eventual replica. Searches must be exact in a second region too."""

    def __init__(self, regions):
        super().__init__(regions.clusters[A])
        self._regions, self._is_strong = regions, self.rng.random() < 0.5

    def set_up(self):
        super().set_up()
        self._regions.await_start()
        if self._is_strong:
            self._regions.make_strong(self.table, A)
            self.holder = self._regions.stretch
        else:
            self._call("UpdateTable", ReplicaUpdates=[{"Create": {"RegionName": B}}])

    def check(self):
        super().check()
        there = self._regions.clusters[B]

        def items_of(cluster):
            return call(cluster, "Scan", TableName=self.table, ConsistentRead=True)["Items"]

        wait(self.world, lambda: items_of(there) != items_of(self.cluster), "regions-differ")
        self.cluster = there
        wait(self.world, self._difference, "not-exact", poll_s=2.0)
        self.world.stats[
            f"exact searches of a {'strong' if self._is_strong else 'global'} table"
        ] += 1

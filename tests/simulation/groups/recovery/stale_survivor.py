"""A directed run: the table's last replica has missed writes that its index and the reader of its stream have."""

from unittest import mock

from admin.control.moves.choice import _Plan
from admin.control.tables import partitions
from tests.simulation.clusters.copies import call
from tests.simulation.groups.recovery import play
from tests.simulation.groups.recovery.play import TABLE, Run
from tests.simulation.groups.recovery.scenes import await_whole
from tests.simulation.patching import nothing

MISSED = 20
"""More writes than the run makes after the recovery, so the table's feed does not catch up with its consumers."""


class StaleSurvivor(Run):
    """The table is on three nodes, of which two lose their disks. Its index is on three others."""

    bounds = (
        *Run.bounds,
        (play, "NODES", [6]),
        (play, "SETTLE_S", 20.0),
        (_Plan, "_balance", nothing),
        (_Plan, "_gather_strays", nothing),
    )

    @classmethod
    def draws_limits(cls, seed: int) -> bool:
        return False

    def play(self, has_stream: bool) -> None:
        """With a stream, the recovery's filler records take the feed past the index's position."""
        self._has_stream = has_stream
        keeper, *victims = self.cluster.nodes[:3]
        self._create_table_apart_from_its_index()
        keeper.end(machine=False)
        for number in range(MISSED):
            name = f"k{number}"
            call(self.cluster, "PutItem", TableName=TABLE, Item=self._item(name, name))
        self._wait(0.5)
        if has_stream:
            self._stream_keys()
        self._checker.expect_recovery()
        self.operator.lost = {node.node_id for node in victims}
        for node in victims:
            node.end(machine=True)
            node.machine.wipe()
        for node in self.cluster.nodes:
            node.restart()
        self._wait(1.0)
        self._losses.read_disks([node for node in self.cluster.nodes if node not in victims])
        self.operator.recover()
        self._recovered_s = self.world.now
        self._check(set())

    def _create_table_apart_from_its_index(self) -> None:
        self._wait(2.0)
        ids = [node.node_id for node in self.cluster.nodes]

        def place(_candidates: object, count: int, *_: object) -> list[tuple[str, ...]]:
            return [tuple(ids[:3])] + [tuple(ids[3:])] * (count - 1)

        with mock.patch.object(partitions, "place_partitions", place):
            self._create_table()
        await_whole(self.cluster)

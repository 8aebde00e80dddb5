"""Directed scenes with the checkers of `play.py`, for what its seeds seldom bring about."""

from collections.abc import Callable, Iterator
from dataclasses import replace
from typing import Any
from unittest import mock

from catalog.backups.rows import Moment
from router.routing.joint_routes import JointRoutes
from router.transactions.write_coordinator import WriteTransaction
from storagenode.workers.abandoned_transactions.resolver import TransactionResolver
from tests.simulation.archives import play
from tests.simulation.parts import wait
from tests.simulation.patching import Patch, no

LATE_S = 1.5
"""Longer than a round of the archivers and one of the admin together."""


class Scene(play.CalmRun):
    """An archived table of three partitions, with writers at work. Its transactions take all their steps."""

    partitions = (3,)

    def patches(self) -> Iterator[Patch]:
        yield from super().patches()
        yield JointRoutes, "is_worth_trying", no

    def play(self, script: Callable[["Scene"], None]) -> None:
        """Play a script once the first time is offered, and check all that it has read."""
        self._create_table()
        self._switch_on()
        wait(self.world, lambda: not self.readers.windows(), "no-archive")
        self.writers.begin()
        script(self)
        self.readers.check()

    def sleep(self, seconds: float) -> None:
        self.world.run(self.world.now + seconds)

    def rest(self) -> None:
        """End the writes, and wait until the archive has them."""
        self.stop()
        self.sleep(LATE_S)
        wait(self.world, self._unrest, "not-converged")

    def latest(self) -> Moment:
        window = self.readers.windows()[-1]
        return Moment(self.readers.table_id, window.latest_us, window.folder)

    def read_every_change(self) -> None:
        """Read the table at each time at which it has changed."""
        window, table_id = self.readers.windows()[-1], self.readers.table_id
        for at_us in self.truth.times(table_id):
            if window.earliest_us <= at_us <= window.latest_us:
                self.readers.finish([self.readers.read(Moment(table_id, at_us, window.folder))])

    def read_the_latest_times(self, seconds: float) -> None:
        until = self.world.now + seconds
        while self.world.now < until:
            if self.readers.windows():  # there is none for a while after a gap
                self.readers.finish([self.readers.read(self.latest())])
            self.sleep(0.3)


class ShortDays(Scene):
    """The same with the short days and the frequent base copies of `play.py`, so that objects are swept."""

    bounds = play.SMALL


def the_earliest_times(scene: Scene) -> None:
    """The first time of the period stays readable while newer base copies come."""
    for _ in range(play.DAY_S):
        scene.sleep(0.5)
        window = scene.readers.windows()[-1]
        moment = Moment(scene.readers.table_id, window.earliest_us, window.folder)
        scene.readers.finish([scene.readers.read(moment)])
    scene.rest()


def every_change(scene: Scene) -> None:
    scene.sleep(1.5)
    scene.rest()
    scene.read_every_change()


def commits_without_times(scene: Scene) -> None:
    tell = WriteTransaction._tell_participants

    def without_time(coordinator: WriteTransaction, transaction: bytes, _: int, *rest: Any) -> None:
        tell(coordinator, transaction, 0, *rest)

    with mock.patch.object(WriteTransaction, "_tell_participants", without_time):
        every_change(scene)


def late_commits(scene: Scene) -> None:
    """Participants keep their intents for several rounds of the archive, while their other items change."""
    tell = WriteTransaction._tell_participants

    def late(coordinator: WriteTransaction, *arguments: Any) -> None:
        process = scene.world.process
        scene.world.after(LATE_S, process.post, lambda: tell(coordinator, *arguments))

    with (
        mock.patch.object(WriteTransaction, "_tell_participants", late),
        mock.patch.object(TransactionResolver, "look"),
    ):
        scene.read_the_latest_times(4.0)
    scene.rest()


def partitions_with_fast_clocks(scene: Scene) -> None:
    """Some partitions write while the clocks are ahead for a moment. Their stamps then lead those of the others."""
    for _ in range(4):
        for node in scene.cluster.nodes:
            node.wall_offset_s += 2.0
        scene.writers.crowd(3, 0.0)
        scene.sleep(0.02)
        for node in scene.cluster.nodes:
            node.wall_offset_s -= 2.0
        scene.sleep(0.5)
    scene.rest()
    scene.read_every_change()


def store_away_for_a_while(scene: Scene) -> None:
    """The nodes keep what the store does not take, so the archive has no gap."""
    scene.store.is_faulty = True
    scene.store.go_away(2.0)
    scene.sleep(2.0)
    scene.store.is_faulty = False
    scene.sleep(1.0)
    scene.rest()
    if scene.world.stats["log: the archive has a gap"]:
        scene.world.violate("gap", scene.readers.windows())


def writes_that_nobody_sees(scene: Scene) -> None:
    scene.store.unseen = range(1 << 30)
    scene.sleep(1.0)
    scene.store.unseen = range(0)
    scene.read_the_latest_times(2.0)


def each_segment_missing(scene: Scene) -> None:
    """Without any one of its segments, the latest time is read right or said to be lost."""
    scene.sleep(1.5)
    scene.rest()
    content, moment = scene.store.content, scene.latest()
    for key in [each for each in content if "/changes/" in each]:
        whole = content.pop(key)
        scene.readers.read_beside_damage(replace(moment, accepts_loss=True))
        content[key] = whole

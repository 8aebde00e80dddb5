"""Directed scenes with the checkers of `play.py`, for what its seeds seldom bring about."""

from collections.abc import Callable
from pathlib import Path
from string import ascii_lowercase
from unittest import mock

from tests.simulation.clusters.copies import call
from tests.simulation.clusters.walks import TABLE
from tests.simulation.clusters.world import ErrorLog, World
from tests.simulation.parts import wait
from tests.simulation.regions.membership import table_of
from tests.simulation.regions.play import REGIONS, Region, Run
from tests.simulation.regions.truth import AHEAD_MAX_S
from tests.simulation.regions.writers import key_of, table

A, B, C = REGIONS.values()
AGREE_S = 10.0
"""Without faults, the regions agree within this time."""
DAY_S = 25 * 3600.0
"""After this time the table's stream needs a change no more."""
EXPIRY = {"Enabled": True, "AttributeName": "e"}


class Scene(Run):
    """Three regions of one node, with replicas of an empty table. No repair makes up for a change that is lost."""

    nodes = 1

    @classmethod
    def draws_limits(cls, seed: int) -> bool:
        return False

    def __init__(self, world: World, directory: Path, error_log: ErrorLog) -> None:
        super().__init__(world, directory, error_log)
        self.network.twice = self.network.late = 0.0

    def play(self, script: Callable[["Scene"], None], ahead_s: float = 0.0) -> None:
        """Play a script. The clocks of C are ahead by `ahead_s`, and the others agree."""
        offset_s = self.regions[A].nodes[0].wall_offset_s
        for name, region in self.regions.items():
            for process in region.processes:
                process.wall_offset_s = offset_s + ahead_s * (name == C)
        self.sleep(0.5)
        call(self.regions[A], "ListTables")
        call(self.regions[A], "CreateTable", **table(1, has_indexes=False))
        self.membership.leaves = 0
        self.membership.begin()
        self._await(lambda: self.membership.difference() or self._unrepaired(), "no-replicas")
        self.network.loses_pulls = True
        script(self)

    def sleep(self, seconds: float) -> None:
        self.world.run(self.world.now + seconds)

    def ask(self, region: str, operation: str, **members: object) -> None:
        call(self.regions[region], operation, TableName=TABLE, **members)

    def put(self, region: str, name: str) -> None:
        members, _ = self.writers[region]._put(name)
        self.writers[region].asked.note("PutItem", members)
        self.ask(region, "PutItem", Item=members["Item"])

    def delete(self, region: str, name: str) -> None:
        self.writers[region].asked.note("DeleteItem", {"TableName": TABLE, "Key": key_of(name)})
        self.ask(region, "DeleteItem", Key=key_of(name))

    def agree(self) -> None:
        wait(self.world, self._difference, "regions-differ", AGREE_S, 0.3)

    def await_gone(self, region: Region, kind: str) -> None:
        wait(self.world, lambda: table_of(region) and region.region, kind, 3 * AGREE_S)

    def delete_replica_of_c(self) -> None:
        self.membership.is_on = self.network.loses_pulls = False
        self.ask(C, "DeleteTable")
        self.await_gone(self.regions[C], "not-deleted")
        self.sleep(2.0)  # until the others have heard that it is gone

    def let_items_expire(self) -> None:
        """End as a run with time to live does: each region leaves an item, and hours pass."""
        self._enable_expiry(self.regions[A].routers[0], TABLE)
        self.network.loses_pulls = False
        self._recover()


def late_writes(scene: Scene) -> None:
    """Writes of B arrive in A long after it has replaced or deleted their items."""
    scene.put(A, "deleted")
    scene.agree()
    scene.network.cut("b", "a")
    for name in ("deleted", "replaced", "own"):
        scene.put(B, name)
    scene.sleep(1.0)
    scene.delete(A, "deleted")
    scene.put(A, "replaced")
    scene.sleep(4.0)
    scene.network.reconnect("b", "a")
    scene.agree()
    scene.sleep(2.0)


def writes_behind_a_fast_clock(scene: Scene) -> None:
    """A and B replace an item from C, whose clocks are ahead. So both writes get the time just after that one's."""
    scene.put(C, "x")
    scene.agree()
    links = ("a", "b"), ("b", "a"), ("a", "c"), ("b", "c")
    for link in links:
        scene.network.cut(*link)
    scene.put(A, "x")
    scene.put(B, "x")
    for link in links:
        scene.network.reconnect(*link)
    scene.agree()


def write_by_a_wrong_clock(scene: Scene) -> None:
    scene.put(C, "x")
    scene.sleep(2.0)
    scene.faults.pass_time(2 * AHEAD_MAX_S)
    scene.agree()


def two_versions_at_once(scene: Scene) -> None:
    """A's node finds the newer version before it has committed the older one."""
    scene.regions[A].nodes[0].pause(0.8)
    scene.put(B, "x")
    scene.sleep(0.3)
    scene.put(C, "x")
    scene.agree()


def split_with_unsent_changes(scene: Scene) -> None:
    scene.network.cut("a", "b")
    for name in ascii_lowercase[:12]:
        scene.put(A, name)
    home = scene.regions[A]
    view = home.routers[0].product.catalog.view
    scene.splits[0].split_any()
    wait(scene.world, lambda: len(view.partitions(table_of(home).table_id)) < 2, "no-split")
    scene.sleep(1.0)
    scene.network.reconnect("a", "b")
    scene.agree()


def address_of_another_region(scene: Scene) -> None:
    _, of_b, of_c = scene.network.balanced
    scene.network.astray[of_b] = of_c
    scene.put(A, "x")
    scene.sleep(1.0)
    scene.network.astray.clear()
    scene.agree()


def writes_after_a_replica_has_left(scene: Scene) -> None:
    """A keeps no change for C, which has no replica any more."""
    scene.delete_replica_of_c()
    scene.put(A, "x")
    scene.sleep(1.0)
    scene.faults.pass_time(DAY_S)
    home = scene.regions[A]
    replicas = home.nodes[0].replicas.values()
    (replica,) = (each for each in replicas if each.table_id == table_of(home).table_id)
    wait(
        scene.world, lambda: not replica.feed.trimmed and replica.feed.sent, "changes-stay", AGREE_S
    )


def last_peer_dropped_with_an_unsent_write(scene: Scene) -> None:
    """B drops A, which can send no item for a while. Meanwhile the partitions of B get new rules."""
    network, delays = scene.network, scene.network.call_delays

    def without_items(client, address, path):
        return () if path.endswith(("/Apply", "/Pull")) else delays(client, address, path)

    scene.delete_replica_of_c()
    with mock.patch.object(network, "call_delays", without_items):
        scene.put(A, "x")
        scene.ask(B, "UpdateTable", ReplicaUpdates=[{"Delete": {"RegionName": A}}])
        scene.ask(B, "UpdateTimeToLive", TimeToLiveSpecification=EXPIRY)
        scene.sleep(5.0)
    scene.await_gone(scene.regions[A], "not-handed-over")

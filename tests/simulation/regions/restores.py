"""Directed runs of three regions, one of which comes back with older data, with none, or twice.

python -m tests.simulation.regions.restores SEEDS plays each of them with so many seeds.
"""

import sys
from collections.abc import Callable
from dataclasses import replace
from itertools import product
from pathlib import Path
from typing import Any

import router.regions.service
from admin.control.regions import horizon
from admin.control.regions.restores import restore_notes
from proto import admin_pb2
from storagenode.engines.engine import tombstone_range
from storagenode.workers.regions import puller
from tests.simulation.clusters.cluster import Cluster, Site
from tests.simulation.clusters.copies import (
    Image,
    call,
    contents,
    create,
    delete,
    images_of,
    put,
    replace_disks,
    restore,
)
from tests.simulation.clusters.workload import staged
from tests.simulation.clusters.world import ErrorLog, Process, World
from tests.simulation.parts import finish
from tests.simulation.patching import Patch, mutated
from tests.simulation.regions.links import RegionNetwork, region_of
from tests.simulation.regions.play import REGIONS, SMALL

TABLE = "songs"
ENDPOINTS = {name: f"{name}:7200" for name in REGIONS.values()}
TIMEOUT_S = 60.0
LONG_S = 15.0
"""Long enough for all that regions do at once, with their retries."""
HOURS_S = 2 * 3600.0
"""After this time a repair is due by the schedule."""
WAKEFUL = ((horizon, "INTERVAL_S", 2.0), (puller, "IDLE_S", 2.0))
"""The schedule and the retention are the product's. Only a jump of the clocks is noticed sooner."""


class LossyNetwork(RegionNetwork):
    """Loses the `lost_calls`, which are given by the calling region's letter and the method.

    It also loses all heartbeats to the regions whose letters are in `without_beats`, all items for those in
    `without_items`, and all items from those in `withholding`.
    """

    def __init__(self, world: World) -> None:
        super().__init__(world)
        self.lost_calls: set[tuple[str, str]] = set()
        self.without_beats = self.without_items = self.withholding = ""

    def call_delays(self, client: Process, address: str, path: str) -> tuple[float, ...]:
        caller, method = region_of(client), path.rpartition("/")[2]
        for called, region in REGIONS.items():
            if address == ENDPOINTS[region] and self._is_lost(caller, called, method):
                return ()
        return super().call_delays(client, address, path)

    def _is_lost(self, caller: str, called: str, method: str) -> bool:
        if (caller, method) in self.lost_calls:
            return True
        if method in ("Apply", "Pull"):
            giver, taker = (caller, called) if method == "Apply" else (called, caller)
            return giver in self.withholding or taker in self.without_items
        return method == "Beat" and called in self.without_beats


class Scene:
    """Regions with a table, which has a replica in each of `members`, or else in all.

    The region `b` is the one that is usually restored. With only two regions, `c` is `a`.
    """

    def __init__(
        self, world: World, directory: Path, letters: str = "abc", members: str = ""
    ) -> None:
        self.world = world
        self.network = LossyNetwork(world)
        self._directory = directory
        self.clusters: list[Cluster] = []
        self.a, self.b, *others = (self._cluster(each, REGIONS[each]) for each in letters)
        self.c = others[0] if others else self.a
        for cluster, letter in zip(self.clusters, letters, strict=True):
            self.network.balanced[ENDPOINTS[REGIONS[letter]]] = [cluster.routers[0].name]
        members = members or letters
        self.share(TABLE, *members[1:])
        put(self.a, TABLE, stays=1, changed=1, forgotten=1, remembered=1)
        put(self.b if "b" in members else self.a, TABLE, forgotten_own=1)
        self.items = dict.fromkeys(
            ("stays", "changed", "forgotten", "remembered", "forgotten_own"), 1
        )
        self.agree(among=members)

    def _cluster(self, letter: str, region: str) -> Cluster:
        site = Site(region, f"{letter}.", ENDPOINTS, 3, 1)
        cluster = Cluster(self.world, self._directory, site, self.network)
        for process in cluster.processes if self.clusters else ():
            process.wall_offset_s = self.clusters[0].nodes[0].wall_offset_s
        self.clusters.append(cluster)
        return cluster

    def create(self, cluster: Cluster, table: str, **members: Any) -> None:
        """Create a table. In two regions it has one partition."""
        tags = [{"Key": "quorate:partitions", "Value": "1"}]
        create(cluster, table, **members, **({"Tags": tags} if self.c is self.a else {}))

    def share(self, table: str, *letters: str) -> None:
        self.create(self.a, table)
        for letter in letters:
            self.order(self.a, "Create", letter, table)
            self.until(lambda: self.is_settled(self.a, table), "no-replicas")

    @staticmethod
    def order(cluster: Cluster, change: str, letter: str, table: str = TABLE) -> None:
        """Ask a region to `Create` or `Delete` the replica in another one."""
        updates = [{change: {"RegionName": REGIONS[letter]}}]
        call(cluster, "UpdateTable", TableName=table, ReplicaUpdates=updates)

    def error_of(self, cluster: Cluster, operation: str, **members: Any) -> str:
        """Send a request once, and return the name of its error; empty if it succeeds."""
        answers = []
        cluster.routers[0].call(operation, members, lambda _, body: answers.append(body))
        self.world.run(self.world.now + TIMEOUT_S, answers.__len__)
        return answers[0].get("__type", "").rpartition("#")[2]

    def is_closed(self, cluster: Cluster) -> bool:
        """Whether the region has the table, and refuses to read its items."""
        return (
            self.has_table(cluster)
            and self.error_of(cluster, "Scan", TableName=TABLE) == "ResourceNotFoundException"
        )

    @staticmethod
    def has_table(cluster: Cluster, name: str = TABLE) -> bool:
        return name in call(cluster, "ListTables")["TableNames"]

    @staticmethod
    def replicas(cluster: Cluster, name: str = TABLE) -> dict[str, str]:
        """The status of each other replica that a region lists, by its region's letter."""
        letters = {region: letter for letter, region in REGIONS.items()}
        listed = call(cluster, "DescribeTable", TableName=name)["Table"].get("Replicas", ())
        return {letters[each["RegionName"]]: each["ReplicaStatus"] for each in listed}

    def command(self, cluster: Cluster, method: str, **fields: Any) -> Any:
        """Call a region's admin as `quorate regions` does, and return the answer."""
        admin = cluster.admins[0]
        self.until(lambda: admin.is_running and admin.product.catalog.is_ready, "no-admin")
        request = getattr(admin_pb2, f"{method}Request")(**fields)
        return finish(admin, getattr(admin.product.api, method)(request, None))

    def verdict(self, cluster: Cluster, letter: str) -> str:
        """What `quorate regions` says of the table's replica in a region; empty if it lists none."""
        regions = self.command(cluster, "Regions").regions
        states = {(v.region, v.table_name): v.state for each in regions for v in each.verdicts}
        return states.get((REGIONS[letter], TABLE), "")

    def await_verdict(self, cluster: Cluster, letters: str, state: str = "up to date") -> None:
        self.until(
            lambda: all(self.verdict(cluster, each) == state for each in letters),
            "other-verdict",
            lambda: (letters, state, self.command(cluster, "Regions")),
        )

    @staticmethod
    def is_settled(cluster: Cluster, name: str) -> bool:
        table = call(cluster, "DescribeTable", TableName=name)["Table"]
        statuses = {table["TableStatus"], *(each["ReplicaStatus"] for each in table["Replicas"])}
        return statuses == {"ACTIVE"}

    def wait(self, seconds: float) -> None:
        self.world.run(self.world.now + seconds)

    def until(
        self,
        holds: Callable[[], bool],
        kind: str,
        detail: Callable[[], object] = str,
        every_s: float = 0.5,
    ) -> None:
        deadline = self.world.now + TIMEOUT_S
        while not holds():
            if self.world.now > deadline:
                self.world.violate(kind, detail())
            self.wait(every_s)

    def agree(
        self, table: str = TABLE, items: dict[str, int] | None = None, among: str = "abc"
    ) -> None:
        """Wait until these regions have the items."""
        expected = items or self.items

        def found() -> list[object]:
            return [contents(getattr(self, each), table) for each in among]

        self.until(lambda: found() == [expected] * len(among), "regions-differ", found)

    @staticmethod
    def notes(cluster: Cluster, *, with_past: bool = False) -> list[str]:
        product = cluster.routers[0].product
        settings = product.catalog.view.settings
        return list(restore_notes(settings, product.client.cluster_id, with_past=with_past))

    def write(self, cluster: Cluster, **values: int) -> None:
        put(cluster, TABLE, **values)
        self.items |= values

    def delete(self, cluster: Cluster, *keys: str) -> None:
        for key in keys:
            delete(cluster, TABLE, key)
            del self.items[key]

    def pass_time(self, seconds: float) -> None:
        self.network.lose()
        for process in (each for cluster in self.clusters for each in cluster.processes):
            process.wall_offset_s += seconds

    @property
    def retention_s(self) -> float:
        return self.a.admins[0].options.region_deletion_retention_s

    def deletions(self) -> int:
        """The most deletions that a storage node of `a` or `c` remembers."""
        engines = (node.machine.engine for each in (self.a, self.c) for node in each.nodes)
        everything = tombstone_range(b"", b"\xff")
        return max(len(list(each.raw(*everything))) for each in engines if each is not None)

    def forget_deletions(self, among: str = "abc") -> None:
        """So much time passes that no region remembers one. All earlier copies are too old afterwards."""
        self.agree(among=among)
        self.pass_time(self.retention_s + HOURS_S)
        # A pass that was under way counts from before the jump, so the next scheduled one must come too.
        self.wait(8.0)
        self.pass_time(HOURS_S)
        self.until(lambda: not self.deletions(), "deletions-stay")

    def go_on(self) -> list[Image]:
        """A snapshot of `b` with a write that is not sent yet, and everything that it is going to lack."""
        self.cut_off(self.network.cut)
        self.write(self.b, unsent_then_deleted=1)
        images = images_of(self.b)
        self.cut_off(self.network.reconnect)
        self.agree()
        self.write(self.a, changed=2, theirs=2)
        self.write(self.b, own=2)
        self.delete(self.c, "forgotten", "forgotten_own", "unsent_then_deleted")
        self.delete(self.a, "remembered")
        self.agree()
        return images

    def cut_off(self, do: Callable[[str, str], None]) -> None:
        for other in "a" if self.c is self.a else "ac":
            do("b", other)
            do(other, "b")

    def cut(self, these: str, those: str) -> None:
        """Cut the links between two groups of regions, in both directions."""
        for pair in (*product(these, those), *product(those, these)):
            self.network.cut(*pair)

    def mend(self) -> None:
        """All calls arrive again."""
        network = self.network
        for pair in product(REGIONS, REGIONS):
            network.reconnect(*pair)
        network.lost_calls.clear()
        network.without_beats = network.without_items = network.withholding = ""

    @staticmethod
    def stop(cluster: Cluster) -> None:
        for process in cluster.processes:
            process.end(machine=True)

    def bring_back(self, images: list[Image] | None, cluster: Cluster | None = None) -> None:
        """A region, by default `b`, stops, and starts on these disks or on empty ones."""
        cluster = cluster or self.b
        replace_disks(cluster, images)
        for process in cluster.processes:
            self.world.after(self.world.rng.random(), process.restart)

    def start_copy(self, images: list[Image], token: str) -> Cluster:
        """A copy of `b` that reaches the other regions, but not its original."""
        copied = self._cluster("d", REGIONS["b"])
        self.network.cut("d", "b")
        pairs = zip(self.b.nodes, copied.nodes[0].initial, strict=True)
        initial = [replace(each, name=model.name) for model, each in pairs]
        for node, image, model in zip(copied.nodes, images, self.b.nodes, strict=True):
            restore(node.machine, image, token)
            node.own_name, node.initial = model.name, initial
        return copied


def restored(scene: Scene) -> None:
    """It also lacks a table, takes a write before anybody notices, and loses processes while it is repaired."""
    images = scene.go_on()
    scene.share("later", "b", "c")
    put(scene.b, "later", one=1)
    scene.agree("later", {"one": 1})
    scene.cut_off(scene.network.cut)
    scene.bring_back(images)
    scene.write(scene.b, since=3)
    assert "forgotten" in contents(scene.b, TABLE)
    scene.cut_off(scene.network.reconnect)
    found = "eu-west-1 was restored"
    scene.until(lambda: found in str(scene.notes(scene.a, with_past=True)), "unnoticed")
    rng = scene.world.rng
    for _ in range(3):
        scene.wait(1.5 * rng.random())
        process = rng.choice(rng.choice((scene.a, scene.b)).processes)
        process.end(machine=False)
        process.restart()
    scene.wait(2.0)
    scene.agree()
    scene.agree("later", {"one": 1})
    scene.await_verdict(scene.b, "abc")
    scene.write(scene.b, afterwards=4)
    scene.forget_deletions()
    scene.agree()


def founded_anew(scene: Scene) -> None:
    scene.bring_back(None)
    scene.until(lambda: call(scene.b, "ListTables")["TableNames"] == [TABLE], "unnoticed")
    scene.agree()
    scene.write(scene.b, afterwards=4)
    scene.agree()


def copy_without_identity(scene: Scene) -> None:
    """Somebody forgot `quorate new-identity`."""
    images = images_of(scene.b)
    scene.wait(8.0)
    copied = scene.start_copy(images, "")
    put(copied, TABLE, experiment=1)
    scene.wait(4.0)
    _check_untouched(scene)


def copy_takes_over(scene: Scene) -> None:
    """Its write waits for the operator's word, although the region's address leads to it."""
    images = scene.go_on()
    copied, original = scene.start_copy(images, "drill"), scene.b
    put(copied, TABLE, waiting=1)
    scene.network.balanced[ENDPOINTS[REGIONS["b"]]] = [copied.routers[0].name]
    scene.wait(4.0)
    _check_untouched(scene)
    assert "is a copy" in scene.notes(copied)[0]
    scene.command(copied, "TakeOver")
    scene.b = copied
    scene.items["waiting"] = 1
    scene.agree()
    put(original, TABLE, too_late=1)
    scene.wait(3.0)
    assert contents(scene.a, TABLE) == scene.items


def _check_untouched(scene: Scene) -> None:
    for cluster in (scene.a, scene.c):
        found = contents(cluster, TABLE), scene.notes(cluster, with_past=True)
        if found != (scene.items, []):
            scene.world.violate("written-by-a-copy", found)


SCRIPTS = (restored, founded_anew, copy_without_identity, copy_takes_over)


BUGS: dict[str, tuple[Callable[[Scene], None], Patch]] = {
    "any sender is believed": (
        copy_without_identity,
        (router.regions.service, "why_refused", lambda *_, **__: ""),
    ),
    "a copy answers at once": (
        copy_takes_over,
        (router.regions.service, "stands_apart", lambda *_: False),
    ),
}
"""Rules that are switched off, and the run that must fail then."""


def play(
    script: Callable[[Scene], None],
    seed: int,
    *,
    letters: str = "abc",
    members: str = "",
    is_tracing: bool = False,
) -> World:
    """One run; what it raises carries the world as `.world`."""

    def staging(world: World, directory: Path, error_log: ErrorLog) -> None:
        with mutated((*SMALL, *WAKEFUL)):
            script(Scene(world, directory, letters, members))
        assert not error_log.found, error_log.found

    return staged(seed, staging, is_tracing=is_tracing)


if __name__ == "__main__":
    for each_seed in range(int(sys.argv[1])):
        for each_script in SCRIPTS:
            print(
                each_script.__name__,
                each_seed,
                f"{play(each_script, each_seed).now:.0f} s",
                flush=True,
            )

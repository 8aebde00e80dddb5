"""Directed runs of three regions, one of which comes back with older data, with none, or twice.

python -m tests.simulation.regions.restores SEEDS plays each of them with so many seeds.
"""

import sys
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path
from unittest import mock

import admin.control.regions.sweeper
import router.regions.beats
import router.regions.service
from admin.control.regions.restores import restore_notes, take_over
from admin.control.regions.sweeper import Verdict
from datamodel.catalog.global_tables import watching
from datamodel.catalog.global_tables.watching import Watch, Watched
from storagenode.engines.engine import deleted_range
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
from tests.simulation.patching import Patch
from tests.simulation.regions.links import RegionNetwork, region_of
from tests.simulation.regions.play import MARGIN_S, REGIONS, SMALL

TABLE = "songs"
ENDPOINTS = {name: f"{name}:7200" for name in REGIONS.values()}
TIMEOUT_S = 45.0


class LossyNetwork(RegionNetwork):
    """Loses the `lost_calls`, which are given by the calling region's letter and the method.

    It also loses all heartbeats to the region whose letter is `without_beats`, and all items for `without_items`.
    """

    def __init__(self, world: World) -> None:
        super().__init__(world)
        self.lost_calls: set[tuple[str, str]] = set()
        self.without_beats = self.without_items = ""

    def call_delays(self, client: Process, address: str, path: str) -> tuple[float, ...]:
        if (region_of(client), path.rpartition("/")[2]) in self.lost_calls:
            return ()
        for letter, method in ((self.without_beats, "/Beat"), (self.without_items, "/Apply")):
            if letter and path.endswith(method) and address == ENDPOINTS[REGIONS[letter]]:
                return ()
        return super().call_delays(client, address, path)


class Scene:
    """A table in all regions. The region `b` is the one that is restored. With only two regions, `c` is `a`."""

    def __init__(self, world: World, directory: Path, letters: str = "abc") -> None:
        self.world = world
        self.network = LossyNetwork(world)
        self._directory = directory
        self.clusters: list[Cluster] = []
        self.a, self.b, *others = (self._cluster(each, REGIONS[each]) for each in letters)
        self.c = others[0] if others else self.a
        for cluster, letter in zip(self.clusters, letters, strict=True):
            self.network.balanced[ENDPOINTS[REGIONS[letter]]] = [cluster.routers[0].name]
        self.share(TABLE, *letters[1:])
        put(self.a, TABLE, stays=1, changed=1, forgotten=1, remembered=1)
        put(self.b, TABLE, forgotten_own=1)
        self.items = dict.fromkeys(
            ("stays", "changed", "forgotten", "remembered", "forgotten_own"), 1
        )
        self.agree()

    def _cluster(self, letter: str, region: str) -> Cluster:
        site = Site(region, f"{letter}.", ENDPOINTS, 3, 1)
        cluster = Cluster(self.world, self._directory, site, self.network)
        for process in cluster.processes if self.clusters else ():
            process.wall_offset_s = self.clusters[0].nodes[0].wall_offset_s
        self.clusters.append(cluster)
        return cluster

    def create(self, cluster: Cluster, table: str) -> None:
        """Create a table. In two regions it has one partition, so all its items are under one `forgotten_us`."""
        tags = [{"Key": "quorate:partitions", "Value": "1"}]
        create(cluster, table, **({"Tags": tags} if self.c is self.a else {}))

    def share(self, table: str, *letters: str) -> None:
        self.create(self.a, table)
        for letter in letters:
            updates = [{"Create": {"RegionName": REGIONS[letter]}}]
            call(self.a, "UpdateTable", TableName=table, ReplicaUpdates=updates)
            self.until(lambda: self.is_settled(self.a, table), "no-replicas")

    @staticmethod
    def is_settled(cluster: Cluster, name: str) -> bool:
        table = call(cluster, "DescribeTable", TableName=name)["Table"]
        statuses = {table["TableStatus"], *(each["ReplicaStatus"] for each in table["Replicas"])}
        return statuses == {"ACTIVE"}

    def wait(self, seconds: float) -> None:
        self.world.run(self.world.now + seconds)

    def until(
        self, holds: Callable[[], bool], kind: str, detail: Callable[[], object] = str
    ) -> None:
        deadline = self.world.now + TIMEOUT_S
        while not holds():
            if self.world.now > deadline:
                self.world.violate(kind, detail())
            self.wait(0.5)

    def agree(self, table: str = TABLE, items: dict[str, int] | None = None) -> None:
        """Wait until all regions have the items, and say of none that it is not up to date."""
        expected, regions = items or self.items, (self.a, self.b, self.c)

        def found() -> list[object]:
            return [(contents(each, table), self.notes(each)) for each in regions]

        self.until(lambda: found() == [(expected, [])] * 3, "regions-differ", found)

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

    def forget_deletions(self) -> None:
        """So much time passes that no region remembers one."""
        self.agree()
        self.pass_time(MARGIN_S)

        def are_gone() -> bool:
            engines = (node.machine.engine for each in (self.a, self.c) for node in each.nodes)
            return not any(
                list(each.raw(*deleted_range(b"", b"\xff"))) for each in engines if each is not None
            )

        self.until(are_gone, "deletions-stay")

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
        self.forget_deletions()
        self.delete(self.a, "remembered")
        self.agree()
        return images

    def cut_off(self, do: Callable[[str, str], None]) -> None:
        for other in "a" if self.c is self.a else "ac":
            do("b", other)
            do(other, "b")

    def bring_back(self, images: list[Image] | None) -> None:
        """`b` stops, and starts on these disks or on empty ones."""
        replace_disks(self.b, images)
        for process in self.b.processes:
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
    scene.until(lambda: bool(scene.notes(scene.b)), "unnoticed")
    assert "eu-west-1 was restored" in "".join(scene.notes(scene.a) + scene.notes(scene.c))
    rng = scene.world.rng
    for _ in range(3):
        scene.wait(1.5 * rng.random())
        process = rng.choice(rng.choice((scene.a, scene.b)).processes)
        process.end(machine=False)
        process.restart()
    scene.wait(2.0)
    scene.agree()
    scene.agree("later", {"one": 1})
    assert all("up to date" in each for each in scene.notes(scene.b, with_past=True))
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
    process = copied.admins[0]
    scene.until(lambda: process.product.catalog.is_ready, "no-admin")
    word = take_over(process.product.catalog, copied.routers[0].product.client.cluster_id)
    process.post(lambda: process.loop.create_task(word))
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


def _no_sweep(*_: object) -> Verdict:
    return Verdict()


def _take_any_beat(own: Watched, theirs: Watch, _: str, now_us: int) -> tuple[Watched, bool]:
    return Watched(max(own.beat, theirs.beat + 1), beat_us=now_us), True


BUGS: dict[str, tuple[Callable[[Scene], None], Patch]] = {
    "lost time is not noticed": (
        founded_anew,
        (router.regions.beats, "after_beat", _take_any_beat),
    ),
    "deleted items stay": (restored, (admin.control.regions.sweeper, "judged", _no_sweep)),
    "nothing is copied again": (restored, (watching, "with_new_copies", lambda table, *_: table)),
    "any sender is believed": (
        copy_without_identity,
        (router.regions.service, "why_refused", lambda *_: ""),
    ),
    "a copy answers at once": (
        copy_takes_over,
        (router.regions.service, "stands_apart", lambda *_: False),
    ),
}
"""Rules that are switched off, and the run that must fail then."""


def play(
    script: Callable[[Scene], None], seed: int, *, letters: str = "abc", is_tracing: bool = False
) -> World:
    """One run; what it raises carries the world as `.world`."""

    def staging(world: World, directory: Path, error_log: ErrorLog) -> None:
        with ExitStack() as stack:
            for module, name, value in (*SMALL, (admin.control.regions.sweeper, "PAGE_ITEMS", 2)):
                stack.enter_context(mock.patch.object(module, name, value))
            script(Scene(world, directory, letters))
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

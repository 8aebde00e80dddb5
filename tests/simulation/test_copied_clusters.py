"""A copy of a cluster's disks is started on the network of its running original."""

from collections.abc import Callable
from pathlib import Path

import pytest

import storagenode.joining.twins
from runtime.process.own_cluster import OwnClusterOnly
from tests.simulation.clusters.cluster import Cluster, Site
from tests.simulation.clusters.copies import call, contents, create, images_of, put, restore
from tests.simulation.clusters.network import Network
from tests.simulation.clusters.workload import staged
from tests.simulation.clusters.world import ErrorLog, Process, Violation, World
from tests.simulation.patching import mutated


class Scene:
    """An original with a table, and a snapshot of its disks that lacks the last write."""

    def __init__(self, world: World, directory: Path) -> None:
        self.world = world
        self._directory = directory
        self.network = Network(world)
        self.original = self._cluster("a.")
        world.after_turn = self._after_turn
        create(self.original, "songs")
        put(self.original, "songs", before=1)
        self._images = images_of(self.original)
        put(self.original, "songs", after=2)

    def _cluster(self, prefix: str) -> Cluster:
        site = Site("us-east-1", prefix, {}, 3, 1)
        return Cluster(self.world, self._directory, site, self.network)

    def start_copy(self, token: str) -> Cluster:
        """At addresses of its own, which its command lines name."""
        copied = self._cluster("b.")
        for node, image, model in zip(copied.nodes, self._images, self.original.nodes, strict=True):
            restore(node.machine, image, token)
            node.is_copy = True
            node.own_name = model.name
        pairs = zip(self.original.nodes[0].initial, copied.nodes[0].initial, strict=True)
        initial = [type(new)(old.name, new.az, new.address) for old, new in pairs]
        for node in copied.nodes:
            node.initial = initial
        return copied

    def check_undisturbed(self, seconds: float) -> None:
        """The original serves all the time."""
        for number in range(round(seconds * 2)):
            item = {"pk": {"S": "after"}, "v": {"N": str(number)}}
            call(self.original, "PutItem", 5.0, TableName="songs", Item=item)
            self.world.run(self.world.now + 0.5)

    def _after_turn(self, process: Process) -> None:
        if process in self.original.nodes and b'"b.s' in process.machine.peers:
            self.world.violate("mixed", "the original takes a node of the copy for its own")


def play(script: Callable[[Scene], None], seed: int = 0) -> None:
    def staging(world: World, directory: Path, error_log: ErrorLog) -> None:
        script(Scene(world, directory))
        assert not error_log.found

    staged(seed, staging)


def with_identity(scene: Scene) -> None:
    copied = scene.start_copy("one")
    scene.check_undisturbed(2.0)
    put(copied, "songs", copy=3)
    create(copied, "more")
    assert contents(copied, "songs") == {"before": 1, "copy": 3}
    call(copied, "DeleteTable", TableName="songs")
    scene.check_undisturbed(2.0)
    assert contents(scene.original, "songs") == {"before": 1, "after": 3}
    assert call(scene.original, "ListTables")["TableNames"] == ["songs"]


def with_a_node_missing(scene: Scene) -> None:
    """The copy's catalog keeps the original's address of that node: its router and admin turn there."""
    copied = scene.start_copy("one")
    copied.nodes[2].is_running = True  # (so it is never started)
    scene.world.run(scene.world.now + 0.3)
    copied.nodes[2].is_running = False
    held = set(scene.original.nodes[2].replicas)
    put(copied, "songs", copy=3)
    call(copied, "DeleteTable", TableName="songs")
    scene.check_undisturbed(8.0)
    if set(scene.original.nodes[2].replicas) != held:
        scene.world.violate("mixed", "the copy has closed a replica of the original")
    assert not copied.routers[0].product.client.links().get("a.s2:7000")


def forgotten(scene: Scene) -> None:
    copied = scene.start_copy("")
    scene.check_undisturbed(3.0)
    for node, model in zip(copied.nodes, scene.original.nodes, strict=True):
        assert node.refusal == f"{model.node_id} runs at {model.name}:7000"
    assert contents(scene.original, "songs") == {"before": 1, "after": 5}


def forgotten_while_a_node_is_down(scene: Scene) -> None:
    node, world = scene.original.nodes[1], scene.world
    node.end(machine=False)
    node.restart()
    world.run(world.now + 2.0)
    node.end(machine=True)
    copied = scene.start_copy("")
    scene.check_undisturbed(4.0)
    assert "has met a later state" in copied.nodes[1].refusal


def moved(scene: Scene) -> None:
    """The same disks at the same new addresses, but the original is gone."""
    for process in scene.original.processes:
        process.end(machine=True)
    copied = scene.start_copy("")
    assert contents(copied, "songs") == {"before": 1}
    assert not any(node.refusal for node in copied.nodes)


@pytest.mark.parametrize(
    "script",
    [with_identity, with_a_node_missing, forgotten, forgotten_while_a_node_is_down, moved],
)
def test_a_copy_does_no_harm(script: Callable[[Scene], None]) -> None:
    play(script)


async def _nothing(*_: object, **__: object) -> list[object]:
    return []


@pytest.mark.parametrize(
    ("script", "patch"),
    [
        (forgotten, (storagenode.joining.twins, "_rule_out_twin", _nothing)),
        (with_a_node_missing, (OwnClusterOnly, "_check", _nothing)),
    ],
)
def test_each_check_is_needed(script: Callable[[Scene], None], patch: tuple) -> None:
    with mutated([patch]), pytest.raises(Violation, match="mixed"):
        play(script)

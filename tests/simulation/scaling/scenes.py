"""Directed scenes for the planted bugs of moves: a calm cluster of three nodes gets three more."""

from unittest import mock

from admin.control.moves import choice
from admin.control.tables import partitions
from catalog.rows import CATALOG_GROUP
from tests.cluster.copysets import why_not_on_copysets
from tests.simulation.clusters.copies import create
from tests.simulation.clusters.scenes.stage import SETTLE_S, Scene
from tests.simulation.parts import wait
from tests.simulation.patching import nothing, rewritten
from tests.simulation.scaling import placement

PARTITIONS = 8
ONE_MOVE_TO_A_NODE = (
    (choice, "TRANSFERS_PER_NODE", 1),
    (placement, "BOUNDS", placement.BOUNDS | {"moves to a node": 1}),
    rewritten(choice._Plan, "_step", "self.sent[partition.leader] >= TRANSFERS_PER_NODE", "False"),
)
"""The patches for a bound that so few partitions reach. One node leads them all, so what it sends has no bound."""


def _add_three_nodes(scene: Scene) -> None:
    placement.Placement(scene.cluster, scene.nodes, nothing)  # it watches every turn from now on
    for number in range(3):
        scene.cluster.add_node(f"new{number}", f"az{number}").send_at_once()
    scene.wait(lambda: len(scene.view.nodes) == len(scene.nodes))


def _await_copysets(scene: Scene) -> None:
    def why_not() -> str:
        homes = {group: frozenset(nodes) for group, nodes in scene.cluster.homes().items()}
        catalog, zones = homes.pop(CATALOG_GROUP), {each.node_id: each.az for each in scene.nodes}
        return why_not_on_copysets(zones, list(homes.values()), catalog)

    wait(scene.world, why_not, "copysets", 2 * SETTLE_S)


def cluster_doubles(scene: Scene) -> None:
    create(scene.cluster, "many", Tags=[{"Key": "quorate:partitions", "Value": str(PARTITIONS)}])
    _add_three_nodes(scene)
    _await_copysets(scene)


def table_begins_astray(scene: Scene) -> None:
    _add_three_nodes(scene)
    _await_copysets(scene)
    astray = tuple(node.node_id for node in scene.nodes[1:4])
    with mock.patch.object(partitions, "place_partitions", return_value=[astray]):
        create(scene.cluster, "astray", Tags=[{"Key": "quorate:partitions", "Value": "1"}])
    _await_copysets(scene)

"""The stored orders to drain or decommission storage nodes. Pure.

All orders are in one row of settings, so that the second of two concurrent orders is checked against the first. Its
values, by node name:

    drain              nothing is placed there, what is there moves away
    decommission       the same; once the node is empty, its rows are removed
    left <node id>     that disk was removed. It never gets anything again; a new disk of the name is a new node

In a stretch cluster, a node whose zone is none of the regions counts as drained without an order. So a node with a
mistyped zone gets no vote, and the replicas of a region that is replaced move to the new one.

The node's own row could not hold its order, because the node writes that row anew at every start.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace

from admin.control.placing.failure_domains import FailureDomain, voting_regions
from admin.control.placing.order_names import DRAIN, LEFT
from admin.control.placing.placement import Candidate, replica_count
from admin.control.placing.space import Fullness
from catalog.rows import DRAINED_NODES, NodeRow, SettingRow
from runtime.cluster.catalog_view import CatalogView


def node_name(view: CatalogView, node_id: str) -> str:
    """The name of a disk's node; a disk that never registered has it in its id."""
    row = view.nodes.get(node_id)
    return node_id.rpartition(".")[0] if row is None else row.name


def order_for(view: CatalogView, node_id: str) -> str:
    """Return the order for a disk: `DRAIN`, `DECOMMISSION`, `LEFT`, or empty."""
    row = view.settings.get(DRAINED_NODES)
    order = "" if row is None else _order(row, node_name(view, node_id), node_id)
    node = view.nodes.get(node_id)
    return order or (DRAIN if node is not None and is_outside(view, node.az) else "")


def disks_of(view: CatalogView) -> list[NodeRow]:
    """Return the disks that belong to the cluster."""
    return [node for node in view.current_nodes() if order_for(view, node.node_id) != LEFT]


def is_outside(view: CatalogView, zone: str) -> bool:
    """Whether this is a stretch cluster, and the zone is none of its regions."""
    regions = voting_regions(view)
    return bool(regions) and zone not in regions


def _order(row: SettingRow, name: str, node_id: str) -> str:
    order, _, disk = str(row.values.get(name, "")).partition(" ")
    return order if disk in ("", node_id) else ""


def drained_names(row: SettingRow | None, disks: Mapping[str, str]) -> list[str]:
    """Return the names of the drained nodes among `disks` (node ids by name)."""
    return [] if row is None else [name for name in disks if _order(row, name, disks[name])]


def with_order(row: SettingRow | None, name: str, order: str, disk: str = "") -> SettingRow:
    """Return the next version of the setting, with this order for a node (empty: none)."""
    known = SettingRow(DRAINED_NODES, {}, 0) if row is None else row
    values = {each: value for each, value in known.values.items() if each != name}
    if order:
        values[name] = f"{order} {disk}".rstrip()
    return replace(known, values=values, version=known.version + 1)


def why_not(
    name: str, nodes: Mapping[str, Candidate], drained: Sequence[str], kind: FailureDomain
) -> str:
    """Why a node cannot be emptied; empty if it can.

    Args:
        name: The node.
        nodes: All nodes by name, also this one.
        drained: Names of those that are to be empty already.
        kind: What the nodes' failure domains are.
    """
    rest = {each: node for each, node in nodes.items() if each != name and each not in drained}
    held = replica_count(_domains(nodes.values()))
    if len(rest) < held:
        return (
            f"{len(rest)} storage nodes would be left for {held} replicas of each partition:"
            " add a storage node first"
        )
    zones = {node.az for each, node in nodes.items() if each == name or each in rest}
    own = nodes[name].az
    if len(zones) <= held and all(node.az != own for node in rest.values()):
        return (
            f"{name} is the last storage node in {own}, and replicas are kept in {len(zones)} zones:"
            f" add a storage node in {own} first"
        )
    if (left := _domains(rest.values())) < held:
        return (
            f"{left} {kind}s would be left for {held} replicas of each partition, and a {kind} may hold only one:"
            f" add a storage node in another {kind} first"
        )
    live = [node for node in rest.values() if node.is_live]
    with_room = [node for node in live if node.space.fullness < Fullness.FULL]
    for takers, trouble in ((live, "do not answer"), (with_room, "are full")):
        # The nodes of other zones only keep what they have, so they need no room.
        can_take = any(node.az == own or len(zones) > held for node in takers)
        if _domains(live) < held or not can_take:
            return f"the storage nodes that could take the replicas of {name} {trouble}"
    return ""


def _domains(nodes: Iterable[Candidate]) -> int:
    return len({node.domain for node in nodes})

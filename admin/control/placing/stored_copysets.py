"""The cluster's copysets as the catalog keeps them. Pure.

Copysets are chosen by where the partitions are, and partitions then move by the copysets. If the choice were made
anew each time, a partition that is halfway to another copyset could change it, and moves might never end. So the
choice is stored, and made again only when the nodes change. A cluster of up to three nodes has no choice and stores
nothing. The row of settings has these values:

    format    1. A row of another format counts as absent, so it is replaced
    nodes     a digest of the ids, zones and failure domains of the nodes that the choice was made for
    sets      JSON: a list of copysets, each a list of node ids
"""

import hashlib
import json
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from admin.control.placing.copysets import choose_copysets
from admin.control.placing.drains import order_for
from admin.control.placing.failure_domains import FailureDomain
from admin.control.placing.lost_disks import is_gone
from admin.control.placing.placement import REPLICAS, Candidate, Copyset
from catalog.rows import COPYSETS, NodeRow, SettingRow
from runtime.cluster.catalog_view import CatalogView

FORMAT: Final = 1


@dataclass(frozen=True, slots=True)
class CopysetPlan:
    """The sets of nodes on which the partitions belong.

    Attributes:
        copysets: All of them.
        unstored: The row's next version if the catalog does not have these copysets yet, and should.
    """

    copysets: Sequence[Copyset]
    unstored: SettingRow | None = None


def stored_copysets(view: CatalogView) -> list[Copyset]:
    """Return the copysets that the catalog has; none in a cluster that has never had more than three nodes."""
    return [frozenset(members) for members in json.loads(str(_values(view).get("sets", "[]")))]


def _values(view: CatalogView) -> Mapping[str, str | int]:
    row = view.settings.get(COPYSETS)
    return row.values if row is not None and row.values.get("format") == FORMAT else {}


def plan_copysets(
    view: CatalogView,
    rows: Sequence[NodeRow],
    live: Collection[str],
    domain: FailureDomain,
    given_up: Collection[str] = (),
) -> CopysetPlan:
    """Return the stored copysets if they are those of the present nodes, and else new ones.

    A node that does not answer keeps its place until it is given up, so a restart changes nothing. Once it has no
    place and no replicas, it must answer to get a place.

    Args:
        view: The catalog.
        rows: The current nodes.
        live: Node ids of those that answer.
        domain: What never gets two replicas of a partition.
        given_up: Node ids of those that have been silent for so long that their replicas are replaced.
    """
    domain = domain.in_force(view)
    row = view.settings.get(COPYSETS)
    values, stored = _values(view), stored_copysets(view)
    held = Counter(frozenset(r.node_id for r in each.replicas) for each in view.groups())
    placed = frozenset().union(*stored, *held)
    nodes = [
        Candidate(node.node_id, node.az, failure_domain=domain.of(node))
        for node in rows
        if not order_for(view, node.node_id)
        and not is_gone(view, node.node_id)
        and (node.node_id in live or node.node_id not in given_up)
    ]
    present = [node for node in nodes if node.node_id in live or node.node_id in placed]
    # A silent node is better than a partition with too few replicas, or in too few zones.
    if _spread(present) == _spread(nodes):
        nodes = present
    digest = _digest(nodes)
    if values.get("nodes") == digest:
        return CopysetPlan(stored)
    copysets = choose_copysets(nodes, held)
    if row is None and len(nodes) <= REPLICAS:
        return CopysetPlan(copysets)
    values = {"format": FORMAT, "nodes": digest, "sets": json.dumps(list(map(sorted, copysets)))}
    return CopysetPlan(copysets, SettingRow(COPYSETS, values, row.version + 1 if row else 1))


def _spread(nodes: Sequence[Candidate]) -> tuple[int, int]:
    """Return over how many zones and failure domains these nodes can spread a partition."""
    zones, domains = {node.az for node in nodes}, {node.domain for node in nodes}
    return min(len(zones), REPLICAS), min(len(domains), REPLICAS)


def _digest(nodes: Sequence[Candidate]) -> str:
    described = json.dumps(sorted((node.node_id, node.az, node.domain) for node in nodes))
    return hashlib.sha256(described.encode()).hexdigest()

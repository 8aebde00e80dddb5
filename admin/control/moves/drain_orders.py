"""Records an operator's order to drain or decommission a storage node in the catalog. `mover` carries it out."""

from typing import Final

from admin.control.nodes import StorageNodes, fetch_statuses, leaders
from admin.control.placing.drains import drained_names, is_outside, why_not, with_order
from admin.control.placing.failure_domains import FailureDomain
from admin.control.placing.order_names import DECOMMISSION, DRAIN
from admin.control.placing.placement import Candidate
from admin.control.placing.space import space_of
from catalog.rows import CATALOG_GROUP, DRAINED_NODES, SettingRow, node_key
from runtime.cluster.catalog import (
    CatalogClient,
    CatalogUnavailable,
    WritePlan,
    insert,
    unchanged,
    update,
)

ATTEMPTS_MAX: Final = 5
"""Maximum attempts to store an order, which may conflict with other orders."""


class UnknownNode(Exception):
    """There is no storage node of that name."""


class OrderRefused(Exception):
    """The other nodes cannot hold what this one has; the message says why."""


async def give_order(
    catalog: CatalogClient,
    nodes: StorageNodes,
    name: str,
    *,
    leaves: bool,
    domain: FailureDomain = FailureDomain.HOST,
) -> None:
    """Order a node to be drained, and decommissioned if it `leaves`. Returns once the order is stored.

    Raises:
        UnknownNode: No such node.
        OrderRefused: The others cannot hold its replicas.
        CatalogUnavailable: The catalog did not answer, or knows only some of the nodes that hold it.
    """

    async def plan() -> WritePlan[None]:
        # Check against the stored setting: two concurrent orders must see each other.
        row = await catalog.fetch(SettingRow, DRAINED_NODES)
        view = catalog.view
        rows = {each.name: each for each in view.current_nodes()}
        # The node may have left without this admin's copy knowing it, or may leave before the order is written.
        # That order would never end, and would hit the next node of its name.
        node = await catalog.fetch_row(node_key(rows[name].node_id)) if name in rows else None
        if node is None:
            raise UnknownNode(f"there is no storage node {name}")
        reports = await fetch_statuses(nodes, rows.values())
        leader = leaders(reports.values()).get(CATALOG_GROUP)
        if leader is None or any(each.node_id not in view.nodes for each in leader[1].members):
            # Those that are still to come may be in zones that would need this one.
            raise CatalogUnavailable("not all storage nodes have registered in the catalog yet")
        kind = domain.in_force(view)
        known = {
            each.name: Candidate(
                each.node_id,
                each.az,
                is_live=not isinstance(reports[each.node_id], str),
                failure_domain=kind.of(each),
                space=space_of(reports[each.node_id]),
            )
            for each in rows.values()
            if each.name == name or not is_outside(view, each.az)
        }
        drained = drained_names(row, {n: c.node_id for n, c in known.items()})
        # A node outside a stretch cluster's regions is being drained anyway.
        reason = "" if is_outside(view, rows[name].az) else why_not(name, known, drained, kind)
        if reason:
            raise OrderRefused(reason)
        following = with_order(row, name, DECOMMISSION if leaves else DRAIN)
        return [insert(following) if row is None else update(following), unchanged(node)], None

    await catalog.change(plan, ATTEMPTS_MAX)


async def take_order_back(catalog: CatalogClient, name: str) -> None:
    """Let a node hold replicas again. One that was decommissioned registers when its process starts next.

    Raises:
        UnknownNode: No such node, and no order for one.
        CatalogUnavailable: The catalog did not answer.
    """

    async def plan() -> WritePlan[None]:
        row = await catalog.fetch(SettingRow, DRAINED_NODES)
        if row is None or name not in row.values:
            if all(node.name != name for node in catalog.view.current_nodes()):
                raise UnknownNode(f"there is no storage node {name}")
            return [], None
        return [update(with_order(row, name, ""))], None

    await catalog.change(plan, ATTEMPTS_MAX)

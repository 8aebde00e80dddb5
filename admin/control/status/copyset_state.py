"""The part of a status that says how far the partitions are on their copysets. Pure."""

from collections.abc import Mapping, Sequence

from admin.control.moves.choice import choose_moves
from admin.control.moves.holdings import Placed, count_strays, holders, measure
from admin.control.moves.pausing import is_balancing_paused
from admin.control.placing.failure_domains import FailureDomain, voting_regions
from admin.control.placing.stored_copysets import plan_copysets
from catalog.job_kinds import REPLACE_REPLICA
from catalog.rows import CATALOG_GROUP
from catalog.tables.system_tables import TOKENS_TABLE
from proto import admin_pb2, control_pb2
from runtime.cluster.catalog_view import CatalogView


def copyset_state(
    view: CatalogView,
    reports: Mapping[str, control_pb2.NodeStatusResponse | str],
    states: Sequence[admin_pb2.PartitionState],
    domain: FailureDomain,
    *,
    is_whole: bool,
) -> admin_pb2.CopysetState:
    """Compare the partitions with the copysets, and decide as the acting admin would whether a move is due.

    Args:
        view: The catalog.
        reports: By node id of the current nodes; text for one that did not answer.
        states: All partitions.
        domain: What never gets two replicas of a partition.
        is_whole: Whether the catalog is current, and every partition has a leader and all its replicas.
    """
    live = {node_id for node_id, report in reports.items() if not isinstance(report, str)}
    plan = plan_copysets(view, view.current_nodes(), live, domain)
    tokens = view.tables.get(TOKENS_TABLE)
    with_tokens = {row.group for row in view.partitions(tokens.table_id)} if tokens else set()
    partitions = [
        Placed(
            state.group,
            state.size_bytes,
            {replica.replica_id: replica.node_id for replica in state.replicas},
            state.leader_node_id,
            is_settled=state.group == CATALOG_GROUP,
            has_tokens=state.group in with_tokens,
        )
        for state in states
    ]
    strays = count_strays(partitions, plan.copysets)
    nodes = holders(view, reports, domain)
    return admin_pb2.CopysetState(
        planned=len(plan.copysets),
        in_use=len({frozenset(p.members.values()) for p in partitions if not p.is_settled}),
        stray_partitions=strays,
        is_balancing_paused=is_balancing_paused(view),
        nearly_full_nodes=[view.nodes[n.node_id].name for n in nodes if n.space.bytes_to_shed],
        is_settled=is_whole
        and not strays
        # The table of tokens splits until each copyset has a part, and those parts then move.
        and not 0 < len(with_tokens) < len(plan.copysets)
        and plan.unstored is None
        and not any(map(REPLACE_REPLICA.matches, view.jobs.values()))
        and not choose_moves(
            nodes,
            partitions,
            plan.copysets,
            measure(nodes, partitions),
            is_stretch=bool(voting_regions(view)),
        ),
    )

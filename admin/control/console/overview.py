"""The console's first page as one answer. Its size depends on the number of nodes only. Pure."""

from collections import Counter, defaultdict
from collections.abc import Iterable, Sequence
from itertools import chain
from typing import Any, Final

from admin.control.console.findings import findings_of
from admin.control.console.survey import Figures, Survey
from admin.control.node_reports import RATE_MIN, NodeSummary
from admin.control.placing.order_names import LEFT
from admin.control.status.cluster_status import node_states
from admin.control.status.health import Facts, Replicated, is_healthy, judge
from catalog.tables.system_tables import users_tables
from proto import admin_pb2
from runtime.cluster.catalog_view import CatalogView

TABLES_SHOWN: Final = 6
"""Number of tables on the first page: the busiest, then the largest idle ones."""


def overview_of(
    view: CatalogView,
    survey: Survey,
    *,
    is_catalog_current: bool,
    cluster_id: str,
    now_ms: int,
    stretch: admin_pb2.StretchState | None = None,
    region: str = "",
    verdicts: Sequence[admin_pb2.ReplicaVerdict] = (),
    triggers: Sequence[admin_pb2.Trigger] = (),
) -> dict[str, Any]:
    """Nodes, totals of the clients' tables, the busiest tables, findings, and health as in `quorate status`."""
    assigned = Counter(chain.from_iterable(each.node_ids for each in survey.partitions))
    heads = survey.heads()
    nodes = [node for node in node_states(view, heads, assigned) if node.is_current]
    health = judge(
        Facts(
            view=view,
            is_catalog_current=is_catalog_current,
            nodes=nodes,
            reports=heads,
            partitions=[
                Replicated(p.table_id, p.node_ids, bool(p.leader), p.silent, p.broken)
                for p in survey.partitions
                if p.is_in_service
            ],
            triggers=triggers,
            stretch=stretch,
        )
    )
    by_table: defaultdict[int, list[Figures]] = defaultdict(list)
    for each in survey.partitions:
        by_table[each.table_id].append(each)
    rows = users_tables(view.tables.values())
    # The partitions that a table has left here when it became strong do not count.
    tables = [
        {"name": table.name, **totals_of(by_table[table.table_id])}
        for table in rows
        if not table.is_remote
    ]
    tables.sort(
        key=lambda table: (-(table["load"] or 0), -(table["size_bytes"] or 0), table["name"])
    )
    return {
        "cluster_id": cluster_id,
        "is_healthy": is_healthy(health),
        "summary": health.summary,
        "findings": findings_of(
            view,
            survey,
            nodes,
            health.problems,
            cluster_id=cluster_id,
            now_ms=now_ms,
            region=region,
            verdicts=verdicts,
        ),
        "nodes": [
            _node(node, survey.reports.get(node.node_id, ""))
            for node in nodes
            if node.order != LEFT
        ],
        "tables": len(rows),
        "strong_tables": len(rows) - len(tables),
        "totals": {name: _sum([table[name] for table in tables]) for name in totals_of(())},
        "busiest": tables[:TABLES_SHOWN],
        "jobs": len(view.jobs),
    }


def totals_of(partitions: Sequence[Figures]) -> dict[str, Any]:
    """Sums over partitions. Entries of global indexes count as bytes, not as items.

    Only leaders report sizes and writes, so the figures are None while a partition in service has no leader.
    """
    figures = {
        "item_count": sum(each.items for each in partitions if not (each.row and each.row.index)),
        "size_bytes": sum(each.size for each in partitions),
        "read_units_s": _rate(each.reads for each in partitions),
        "write_units_s": _rate(each.writes for each in partitions),
        "load": _rate(each.load for each in partitions),
    }
    is_known = all(each.leader for each in partitions if each.is_in_service)
    return {"partitions": len(partitions), **(figures if is_known else dict.fromkeys(figures))}


def _sum(figures: Sequence[Any]) -> Any:
    return None if None in figures else sum(figures)


def _rate(rates: Iterable[float]) -> float:
    total = sum(rates)
    return round(total, 1) if total >= RATE_MIN else 0.0


def _node(node: admin_pb2.Node, report: NodeSummary | str) -> dict[str, Any]:
    shown: dict[str, Any] = {
        "name": node.name,
        "az": node.az,
        "address": node.address,
        "started_s": node.started_ms / 1000,
        "is_reachable": node.is_reachable,
        "order": node.order,
        "replicas": node.assigned_replicas,
        "leaders": 0,
    }
    if not isinstance(report, str):
        head = report.head
        shown["leaders"], shown["stored_bytes"] = report.leaders, report.stored_bytes
        shown["busy"] = round(head.busy, 3)
        shown["free_bytes"] = head.free_bytes if head.HasField("free_bytes") else None
    return shown

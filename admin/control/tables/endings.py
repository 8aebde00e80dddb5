"""Finds out when a table's partition may be closed without harm to the transactions of other tables.

A participant that finds no partition under its primary's key cancels its intent. So a partition may lose
its row only when nobody can need a decision of it, now or later. There are two proofs of that:

    final   a fence is in its log, and its leader has then reported that it holds no decision
    lost    it has no majority that could decide anything, and all other leaders report no intent that names it

Silence proves neither. The partition's own intents do not count, since its items go with it. Whoever keeps the
items waits for `intents` first. docs/decisions/0009 has the reasons.
"""

import asyncio
from collections.abc import Mapping, Sequence
from typing import Final, TypeAlias

from admin.control.jobs import NotYet
from admin.control.nodes import NodeRefused, NodeUnreachable, StorageNodes, fetch_statuses
from admin.control.placing.lost_disks import is_gone
from admin.control.tables.partition_owners import PartitionOwners
from catalog.rows import PartitionRow
from proto import control_pb2
from proto.wire.feed_messages import HIDDEN, Fence, TableRules
from runtime.cluster.catalog import CatalogClient
from runtime.cluster.table_rules import encode_rules

LAST_VERSION: Final = 1 << 32
"""The version of a partition's last rules. No table counts that far, so no late rules lift their fence."""

_Statuses: TypeAlias = Mapping[str, Mapping[int, control_pb2.ReplicaStatus]]
"""The replicas on the nodes that have answered, by node id and group."""


class Endings:
    """Fences partitions, and asks leaders for their transactions. Every call may be repeated."""

    def __init__(self, catalog: CatalogClient, nodes: StorageNodes) -> None:
        self._catalog = catalog
        self._nodes = nodes

    async def fence(self, rows: Sequence[PartitionRow], fence: Fence = HIDDEN) -> dict[int, str]:
        """Fence partitions of one table for good. Return those that must not be closed yet, with the reasons."""
        statuses = await self._statuses(rows)
        reasons = await asyncio.gather(*(self._why_not_final(row, statuses, fence) for row in rows))
        kept = {row.group: reason for row, reason in zip(rows, reasons, strict=True) if reason}
        if lost := [row for row in rows if row.group in kept and self._is_lost(row, statuses)]:
            kept |= await self._why_needed(lost)
        return {group: reason for group, reason in kept.items() if reason}

    async def intents(self, rows: Sequence[PartitionRow]) -> list[control_pb2.OpenTransaction]:
        """Return the intents in these partitions.

        Raises:
            NotYet: A partition does not report.
        """
        statuses = await self._statuses(rows)
        intents = []
        for report in await asyncio.gather(*(self._report(row, statuses) for row in rows)):
            if isinstance(report, str):
                raise NotYet(report)
            intents += [each for each in report.transactions if not each.is_decision]
        return intents

    async def _why_not_final(self, row: PartitionRow, statuses: _Statuses, fence: Fence) -> str:
        version = LAST_VERSION
        while not isinstance(report := await self._report(row, statuses, version, fence), str):
            if report.rules_version > version:
                # `quorate recover` has undone an earlier end, and the table's versions have gone on from there.
                version += LAST_VERSION
            elif any(each.is_decision for each in report.transactions):
                # Probe: a partition is kept because it holds a decision.
                return f"its partition {row.group} has decided a transaction that is not done everywhere"
            else:
                return ""
        # Probe: a partition is kept because it does not report.
        return report

    def _is_lost(self, row: PartitionRow, statuses: _Statuses) -> bool:
        """Whether half of a partition's replicas are known to be gone. A damaged one still votes."""

        def may_vote(node_id: str) -> bool:
            if node_id not in statuses:
                return not is_gone(self._catalog.view, node_id)
            return row.group in statuses[node_id]

        return 2 * sum(may_vote(each.node_id) for each in row.replicas) <= len(row.replicas)

    async def _why_needed(self, lost: Sequence[PartitionRow]) -> dict[int, str]:
        """Return why another table may need each of these lost partitions; empty for one that none needs."""
        view = self._catalog.view
        tables = view.tables_by_id.keys() - {lost[0].table_id}
        others = (row for row in view.groups() if row.table_id in tables and not row.index)
        try:
            intents = await self.intents(list(filter(PartitionOwners(view).is_in_service, others)))
        except NotYet as error:
            return {row.group: f"its partition {row.group} is lost, and {error}" for row in lost}
        return {
            row.group: f"its partition {row.group} is lost, and blocks items of other tables: run `quorate recover`"
            if any(row.start <= each.anchor < row.end for each in intents)
            else ""
            for row in lost
        }

    async def _report(
        self, row: PartitionRow, statuses: _Statuses, fence_version: int = 0, fence: Fence = HIDDEN
    ) -> control_pb2.ReportTransactionsResponse | str:
        """Return a leader's report, or why there is none. With a version, the leader commits the fence first."""
        seen = (each[row.group] for each in statuses.values() if row.group in each)
        # Followers name a leader too that is busy, or that a move has not yet written into the row.
        named = ((each.term, each.leader_node_id) for each in seen if each.leader_node_id)
        leader = self._catalog.view.nodes.get(max(named, default=(0, ""))[1])
        silent = (
            f"{self._shown(row)} has no leader that reports its transactions: run `quorate status`"
        )
        if leader is None:
            return silent
        try:
            if fence_version:
                rules = TableRules(fence_version, [], is_closing=True, fence=fence)
                await self._nodes.configure_group(leader, row.group, encode_rules(rules))
            report = await self._nodes.report_transactions(leader, row.group)
        except (NodeUnreachable, NodeRefused):
            return silent
        return report if report.end >= row.end else f"{self._shown(row)} is being split"

    def _shown(self, row: PartitionRow) -> str:
        """Name a partition with its table, which need not be the one that is being deleted."""
        table = self._catalog.view.tables_by_id.get(row.table_id)
        return f"partition {row.group} of {f'table {table.name}' if table else 'a deleted table'}"

    async def _statuses(self, rows: Sequence[PartitionRow]) -> _Statuses:
        known = self._catalog.view.nodes
        holders = sorted({each.node_id for row in rows for each in row.replicas} & known.keys())
        answers = await fetch_statuses(
            self._nodes, [known[each] for each in holders], [row.group for row in rows]
        )
        return {
            node_id: {each.partition.group: each for each in answer.replicas}
            for node_id, answer in answers.items()
            if not isinstance(answer, str)
        }

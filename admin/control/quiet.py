"""Skips the runs of reconcilers that go over all partitions while nothing happens in the cluster.

Such a reconciler decides by the catalog and by the nodes' reports. When both have stayed the same for a few runs,
another run would find the same again. The nodes are then only polled for changes, which costs the same however many
partitions there are.
"""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final

from admin.control.node_reports import ReportChange
from admin.control.nodes import NodeRefused, NodeUnreachable, StorageNodes
from catalog.rows import ADMIN_LEASE, JobRow, NodeRow, PartitionRow, SettingRow, TableRow
from runtime.cluster.catalog import CatalogClient
from runtime.cluster.catalog_view import RowChange

SAME_RUNS: Final = 4
"""Number of runs with the same input before runs are skipped. Some reconcilers act only on repeated findings."""
SKIP_S_MAX: Final = 60.0
"""Maximum time for which runs are skipped, since work may be due by the clock or may have failed without a
trace. A large cluster adds some of its pauses.
"""

_DECIDED_BY: Final = (JobRow, NodeRow, PartitionRow, SettingRow, TableRow)


class Quiet:
    """Detects whether anything has changed in the cluster. All reconcilers share one."""

    def __init__(
        self, catalog: CatalogClient, nodes: StorageNodes, now: Callable[[], float]
    ) -> None:
        """Create; `now` is monotonic seconds."""
        self.now = now
        self._catalog = catalog
        self._nodes = nodes
        self._catalog_changes = 0
        self._asked_at = -float("inf")
        catalog.subscribe(self._handle_changes)

    def count(self, least: ReportChange) -> int:
        """Return a counter of the catalog's changes and of nodes' changes of the kind `least` or above."""
        return self._catalog_changes + sum(
            n for kind, n in self._nodes.change_counts.items() if kind >= least
        )

    async def has_lasted(self, least: ReportChange, count: int, age_s: float) -> bool:
        """Whether no job runs and `count` is unchanged.

        Nodes are polled unless that was done within `age_s`. A node that does not answer counts as a change.
        """
        view = self._catalog.view
        if view.jobs or count != self.count(least):
            return False
        if self.now() - self._asked_at >= age_s:
            self._asked_at = self.now()
            await asyncio.gather(*map(self._ask, view.current_nodes()))
        return count == self.count(least)

    async def _ask(self, node: NodeRow) -> None:
        with suppress(NodeUnreachable, NodeRefused):
            await self._nodes.catch_up(node)

    def _handle_changes(self, changes: list[RowChange]) -> None:
        for change in changes:
            row = change.new or change.old
            is_lease = isinstance(row, SettingRow) and row.name == ADMIN_LEASE
            self._catalog_changes += isinstance(row, _DECIDED_BY) and not is_lease


class RunSkipper:
    """Decides which runs of one reconciler can be skipped, because they would find what the last ones found."""

    def __init__(self, quiet: Quiet, woken_by: ReportChange) -> None:
        """Create. Nodes' changes of a kind below `woken_by` reach the reconciler only every `SKIP_S_MAX`."""
        self._quiet, self._woken_by = quiet, woken_by
        # The count of changes at which the last run began, and how many runs in a row have succeeded at that count.
        self._count = 0
        self._same_runs = 0
        self._ran_at = 0.0

    def forget(self) -> None:
        """Drop what earlier runs have seen."""
        self._same_runs = 0

    async def may_skip(self, interval_s: float, pause_s: float) -> bool:
        """Return whether the run that is due can be skipped.

        Args:
            interval_s: The reconciler's interval.
            pause_s: The pause after a run in a cluster of this size. A poll of the nodes that is younger than
                half of either is good enough, so that the reconcilers share their polls.
        """
        return (
            self._same_runs >= SAME_RUNS
            and self._quiet.now() - self._ran_at < SKIP_S_MAX + SAME_RUNS * pause_s
            and await self._quiet.has_lasted(
                self._woken_by, self._count, max(interval_s, pause_s) / 2
            )
        )

    async def run(self, reconcile: Callable[[], Awaitable[None]]) -> None:
        """Make a run, and note whether its input was that of the last one."""
        same_runs, self._same_runs = self._same_runs, 0  # a run that fails does not count
        count, self._ran_at = self._quiet.count(self._woken_by), self._quiet.now()
        await reconcile()
        self._same_runs = same_runs + 1 if count == self._count else 1
        self._count = count

"""Splits partitions that are too large or too busy, and those of tables whose throughput needs more partitions.

`choice` decides what is split, and each split is a job (`split_jobs`). A run begins every `INTERVAL_S`, but runs
take at most a tenth of the time.
"""

import asyncio
import logging
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

from prometheus_client import REGISTRY, CollectorRegistry, Counter, Gauge

from admin.control.node_reports import ReportChange
from admin.control.nodes import StorageNodes, fetch_statuses, leaders
from admin.control.placing.split_state import refusals, splitting_groups
from admin.control.placing.stored_copysets import stored_copysets
from admin.control.reconcilers import Reconciler, over_all_partitions
from admin.control.schedule import Schedule
from admin.control.splits.choice import (
    HotStreak,
    MeasuredPartition,
    Place,
    PlannedSplit,
    SplitLimits,
    choose_splits,
    update_streaks,
)
from admin.control.splits.split_jobs import leave_split
from admin.control.tables.partition_owners import is_established
from admin.control.tables.table_jobs import wanted_partitions
from catalog.job_kinds import REPLACE_REPLICA
from catalog.rows import PartitionRow
from catalog.tables.system_tables import TOKENS_TABLE
from datamodel.items.key_encoding import hash_share, middle_bound
from datamodel.items.vectors import row_bytes
from proto import control_pb2
from runtime.cluster.catalog import CatalogClient
from runtime.cluster.catalog_view import CatalogView

log = logging.getLogger(__name__)

INTERVAL_S: Final = 5.0
"""Seconds between runs. Each run fetches every node's report, and samples the load of the partitions."""
PAUSE_FACTOR: Final = 10
"""The interval is at least this multiple of a run's computing time, which keeps that to a tenth of a core."""
FEW_ITEMS: Final = 1_000
"""Item count below which a split for throughput cuts the hash range in the middle, to halve the items to come."""
VECTOR_KEY_BYTES: Final = 200
"""An estimate of what a vector takes in memory beside its row: a short key, and spare room."""
VECTORS_MIN: Final = 1_000
"""Vectors below which a partition is not split for memory, or a tiny budget would make countless ones."""

Report = control_pb2.NodeStatusResponse


@dataclass(frozen=True, slots=True)
class Catalogued:
    """What the catalog says of partitions at one moment.

    Attributes:
        partitions: All of them.
        wanted: The tables and indexes that may be split, and how many partitions the throughput of each needs.
        splitting: Groups that are being split, or made by that.
        moving: Groups of which a replica moves.
        refused: Groups that could not be split lately, each with whether that was by load.
        vector_bytes: The memory that one vector takes, for each vector index.
    """

    partitions: Sequence[PartitionRow]
    wanted: Mapping[Place, int]
    splitting: Collection[int] = ()
    moving: Collection[int] = ()
    refused: Collection[tuple[int, bool]] = ()
    vector_bytes: Mapping[Place, int] = field(default_factory=dict)


def measure_partitions(
    known: Catalogued, reports: Mapping[str, Report | str]
) -> list[MeasuredPartition]:
    """The partitions that may be split, by the catalog and the nodes' reports. Pure.

    Args:
        known: The catalog.
        reports: By node id of the current nodes; text for one that did not answer.
    """
    reads: dict[int, float] = {}
    for report in reports.values():
        if isinstance(report, str):
            continue
        for replica in report.replicas:
            group = replica.partition.group
            # What was refused would have been served if the partition were two.
            read_units_s = replica.read_units_s + replica.refused_reads_s
            reads[group] = reads.get(group, 0.0) + read_units_s
    leader_of = leaders(reports.values())
    found = []
    for row in known.partitions:
        place = row.table_id, row.index
        if place not in known.wanted:
            continue
        leader, status = leader_of.get(row.group, ("", None))
        found.append(
            MeasuredPartition(
                row.group,
                place,
                row.end,
                0 if status is None else status.size_bytes,
                hash_share(row.start, row.end),
                reads.get(row.group, 0.0),
                0.0 if status is None else status.write_units_s + status.refused_writes_s,
                leader,
                is_split=row.group in known.splitting,
                is_busy=row.group in known.moving,
                vector_share=_vector_share(
                    known.vector_bytes.get(place, 0), status, reports.get(leader)
                ),
            )
        )
    return found


def _vector_share(
    vector_bytes: int, status: control_pb2.ReplicaStatus | None, report: Report | str | None
) -> float:
    if status is None or status.item_count < VECTORS_MIN or not isinstance(report, Report):
        return 0.0
    return vector_bytes and float(vector_bytes * status.item_count / report.vector_bytes_max)


def _item_counts(reports: Mapping[str, Report | str]) -> dict[int, int]:
    return {group: status.item_count for group, (_, status) in leaders(reports.values()).items()}


class Splits(Reconciler):
    """The reconciler that starts splits."""

    name = "splits"
    woken_by = ReportChange.FIGURES

    def __init__(
        self,
        catalog: CatalogClient,
        nodes: StorageNodes,
        now: Callable[[], float],
        wall_clock: Callable[[], float],
        limits: SplitLimits,
        registry: CollectorRegistry = REGISTRY,
    ) -> None:
        """Create the reconciler.

        Args:
            catalog: Which partitions there are.
            nodes: What they hold and serve.
            now: Monotonic seconds.
            wall_clock: Unix seconds.
            limits: What one partition may have.
            registry: Receives the metrics.
        """
        self.schedule = Schedule(self._interval_s)
        self._catalog = catalog
        self._nodes = nodes
        self._now = now
        self._wall_clock = wall_clock
        self._limits = limits
        self._streaks: dict[int, HotStreak] = {}
        self._wanted: dict[int, _Wanted] = {}
        self._computing_s = 0.0
        self._begun = Counter(
            "quorate_admin_partition_splits",
            "Splits of partitions begun, by reason: size, vectors, reads, writes (load), throughput (promised).",
            ["reason"],
            registry=registry,
        )
        self._refused = Gauge(
            "quorate_admin_partitions_not_split",
            "Partitions beyond a limit that could not be split lately, for a hot key mostly.",
            registry=registry,
        )

    def _interval_s(self) -> float:
        """Seconds between runs, in proportion to what a run costs."""
        return max(INTERVAL_S, PAUSE_FACTOR * self._computing_s)

    def forget(self) -> None:
        """Reset the counts of consecutive polls that found a partition overloaded."""
        self._streaks = {}

    async def reconcile(self) -> None:
        """Poll the nodes, and begin the splits that are due.

        Raises:
            CatalogUnavailable: The catalog did not answer a question that had to be asked.
        """
        view = self._catalog.view
        reports = await fetch_statuses(self._nodes, view.current_nodes())
        known = self._look_up(view)
        # With many thousand partitions this takes seconds, and the lease must be renewed meanwhile.
        splits = await asyncio.to_thread(self._choose, known, reports)
        if not splits:
            return
        items = await over_all_partitions(view, lambda _: _item_counts(reports))
        for split in splits:
            row = view.group(split.group)
            if row is None:
                continue  # gone meanwhile
            is_sparse = (
                split.reason == "throughput" and items.get(split.group, FEW_ITEMS) < FEW_ITEMS
            )
            child = await leave_split(
                self._catalog,
                row,
                int(self._wall_clock() * 1000),
                reason=split.reason,
                at=middle_bound(row.start, row.end) if is_sparse else b"",
                by_load=split.by_load,
                above=self._nodes.highest_group,
            )
            if child:
                self._begun.labels(split.reason).inc()
                log.info(
                    "partition is to be split", extra={"group": split.group, "reason": split.reason}
                )

    def _choose(self, known: Catalogued, reports: Mapping[str, Report | str]) -> list[PlannedSplit]:
        began = self._now()
        found = measure_partitions(known, reports)
        self._streaks = update_streaks(found, self._limits, self._streaks)
        chosen = choose_splits(found, self._limits, self._streaks, known.wanted, known.refused)
        self._computing_s = self._now() - began
        return chosen

    def _look_up(self, view: CatalogView) -> Catalogued:
        refused = refusals(view.settings, int(self._wall_clock() * 1000))
        self._refused.set(len(refused))
        return Catalogued(
            list(view.groups()),
            self._places(view),
            splitting_groups(view),
            {int(j.args["group"]) for j in view.jobs.values() if REPLACE_REPLICA.matches(j)},
            {(group, refusal.by_load) for group, refusal in refused.items()},
            {
                (table.table_id, index.number): row_bytes(index.vector) + VECTOR_KEY_BYTES
                for table in view.tables.values()
                for index in table.global_indexes
                if index.vector
            },
        )

    def _places(self, view: CatalogView) -> dict[Place, int]:
        """Tables and indexes that stay, and how many partitions the throughput needs that each has asked for.

        The table of tokens needs one for each copyset, and `admin.control.moves.destinations` takes them there.
        """
        for table_id in self._wanted.keys() - view.tables_by_id.keys():
            del self._wanted[table_id]
        places = {}
        for table in view.tables.values():
            known = self._wanted.get(table.table_id)
            if known is None or known.version != table.version:
                counts = {
                    k: n for k, n in wanted_partitions(table).items() if is_established(table, k)
                }
                known = self._wanted[table.table_id] = _Wanted(table.version, counts)
            for index, count in known.counts.items():
                places[table.table_id, index] = count
        tokens = view.tables.get(TOKENS_TABLE)
        if tokens is not None and (tokens.table_id, 0) in places:
            places[tokens.table_id, 0] = max(len(stored_copysets(view)), 1)
        return places


@dataclass(frozen=True, slots=True)
class _Wanted:
    """How many partitions a table and its indexes need that stay, by number, as of a version of the table's row."""

    version: int
    counts: Mapping[int, int]

"""The admin's metrics of the verdicts on replicas, by table and region."""

from collections.abc import Callable, Iterator, Sequence
from typing import Final

from prometheus_client.core import GaugeMetricFamily, Metric
from prometheus_client.registry import Collector

from admin.control.reconcilers import Reconciler
from admin.control.regions.survey import ReplicaSurvey
from admin.control.regions.verdicts import WORST_FIRST
from admin.control.schedule import Schedule
from catalog.rows import TableRow
from proto.admin_pb2 import ReplicaVerdict
from runtime.cluster.catalog import CatalogClient

INTERVAL_S: Final = 15.0
TIMEOUT_S: Final = 60.0
"""Nobody waits for this survey, so it has time for thousands of tables."""

_LABELS: Final = ("table", "region")
_GAUGES: Final[Sequence[tuple[str, str, Callable[[ReplicaVerdict], float | None]]]] = (
    (
        "quorate_admin_replica_proof_age_seconds",
        "A replica has all that the others had this long ago. Absent while it gives no proof.",
        lambda each: each.proof_age_ms / 1000 if each.complete_ms else None,
    ),
    (
        "quorate_admin_replica_repair_ratio",
        "How far the repair or filling of a replica has come; 1 if none is due.",
        lambda each: each.progress,
    ),
    (
        "quorate_admin_replica_disagreement_seconds",
        "For how long a replica's settings or members have differed from this region's.",
        lambda each: each.disagreed_ms / 1000,
    ),
    (
        "quorate_admin_replica_deletion_bytes",
        "The size of the deletions that a replica remembers.",
        lambda each: each.deletion_bytes,
    ),
    (
        "quorate_admin_replica_deletion_ratio",
        "How near the remembered deletions of a replica are to their bound, which is 1.",
        lambda each: each.deletion_share,
    ),
)


class ReplicaGauges(Reconciler, Collector):
    """Surveys all replicas regularly, and shows the result as metrics.

    Attributes:
        verdicts: Those of the last survey; none unless this admin acts.
    """

    name = "replica_gauges"

    def __init__(self, catalog: CatalogClient, survey: ReplicaSurvey) -> None:
        self.schedule = Schedule(INTERVAL_S)
        self.verdicts: Sequence[ReplicaVerdict] = ()
        self._catalog, self._survey = catalog, survey
        catalog.watch(TableRow, self._handle_table)

    def _handle_table(self, _old: TableRow | None, new: TableRow | None) -> None:
        if new is not None and new.replication is not None and not self.verdicts:
            self.schedule.wake()

    @property
    def has_work(self) -> bool:
        """Whether there is a global table, or the metrics still show one."""
        tables = self._catalog.view.tables.values()
        return bool(self.verdicts) or any(each.replication is not None for each in tables)

    async def reconcile(self) -> None:
        """Ask all replicas."""
        self.verdicts = await self._survey.verdicts(timeout_s=TIMEOUT_S)

    def forget(self) -> None:
        """Drop the metrics, which another admin keeps now."""
        self.verdicts = ()

    def collect(self) -> Iterator[Metric]:
        """Yield all metrics. Without a current catalog no survey is made, so the last one is not shown."""
        verdicts = self.verdicts if self._catalog.is_current else ()
        states = GaugeMetricFamily(
            "quorate_admin_replica_state",
            "1 for the state in which `quorate regions` shows a replica of a global table; else 0.",
            labels=(*_LABELS, "state"),
        )
        for each in verdicts:
            for state in WORST_FIRST:
                states.add_metric((each.table_name, each.region, state), state == each.state)
        yield states
        for name, text, read in _GAUGES:
            gauge = GaugeMetricFamily(name, text, labels=_LABELS)
            for each in verdicts:
                if (value := read(each)) is not None:
                    gauge.add_metric((each.table_name, each.region), value)
            yield gauge

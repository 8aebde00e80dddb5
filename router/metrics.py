"""What a router counts: requests and their latency per operation and status, consumed capacity per table.

Requests count into plain integers; a collector turns them into Prometheus series when they are scraped. That
costs a fraction of a microsecond per request, where the client library's histogram costs several.
"""

from bisect import bisect_left
from collections import Counter
from collections.abc import Callable, Collection, Iterator

from prometheus_client.core import (
    CounterMetricFamily,
    GaugeMetricFamily,
    HistogramMetricFamily,
    Metric,
)
from prometheus_client.registry import Collector
from prometheus_client.samples import Sample

from catalog.throughput.meters import Meter
from runtime.history.tallies import Tally
from runtime.process.exposition import lazily

LATENCY_BUCKETS_S = (
    0.0005,
    0.001,
    0.0025,
    0.005,
    0.01,
    0.025,
    0.05,
    0.1,
    0.25,
    0.5,
    1.0,
    2.5,
    5.0,
)


_OPERATION_LABELS = ("operation", "status", "code")


class _Series:
    """Count and latency of one operation's answers with one status and error code."""

    __slots__ = ("buckets", "sum_s")

    def __init__(self) -> None:
        self.buckets = [0] * (len(LATENCY_BUCKETS_S) + 1)
        self.sum_s = 0.0


class OperationMetrics:
    """Counts of one operation.

    Attributes:
        operation: Its name.
        overload_refusals: Its requests that were refused for overload, wholly or in part.
    """

    __slots__ = ("_series", "_success", "operation", "overload_refusals")

    def __init__(self, operation: str) -> None:
        self.operation = operation
        self.overload_refusals = 0
        self._success = _Series()
        self._series: dict[tuple[int, str], _Series] = {(200, ""): self._success}

    def observe(self, status: int, seconds: float, code: str = "") -> None:
        """Count one answer; `code` is the exception's name and must come from our own closed list."""
        series = self._success
        if status != 200:
            series = self._series.get((status, code)) or self._add((status, code))
        series.buckets[bisect_left(LATENCY_BUCKETS_S, seconds)] += 1
        series.sum_s += seconds

    def _add(self, key: tuple[int, str]) -> _Series:
        series = self._series[key] = _Series()
        return series

    @property
    def is_used(self) -> bool:
        """Whether any answer has been counted."""
        return len(self._series) > 1 or any(self._success.buckets)

    def collect(self) -> Iterator[tuple[int, str, list[tuple[str, float]], float]]:
        """Status, code, cumulative buckets as Prometheus wants them, and the sum, of each series in use."""
        for (status, code), series in self._series.items():
            total = 0
            buckets: list[tuple[str, float]] = []
            for bound, count in zip((*LATENCY_BUCKETS_S, "+Inf"), series.buckets, strict=True):
                total += count
                buckets.append((str(bound), float(total)))
            if total:
                yield status, code, buckets, series.sum_s


class TableUsage:
    """This router's usage of a table, its local indexes included, or of a global index.

    Attributes:
        reads: Its meter of reads.
        writes: Its meter of writes.
        tally: What goes into the cluster's history; None if none is kept.
        is_watched: For a table, whether Contributor Insights are on for it or one of its indexes.
    """

    __slots__ = ("is_watched", "reads", "tally", "writes")

    def __init__(self, index: int = 0) -> None:
        """Create an empty usage. `index` is the number of the global index, 0 for the table itself."""
        self.reads = Meter(index, is_write=False)
        self.writes = Meter(index, is_write=True)
        self.tally: Tally | None = None
        self.is_watched = False


class RouterMetrics(Collector):
    """All counts of one router; register it with a Prometheus registry."""

    def __init__(self) -> None:
        self._operations: dict[str, OperationMetrics] = {}
        self._usages: dict[str, dict[str, TableUsage]] = {}  # by table and index
        self._gauges: list[tuple[str, str, Callable[[], float]]] = []
        self._counters: list[tuple[str, str, Callable[[], float]]] = []
        self._transactions: Counter[tuple[str, str]] = Counter()
        self.refusals: Counter[tuple[str, str]] = Counter()  # by mode and code
        self.slow_requests = {"logged": 0, "dropped": 0}
        self.abandoned_requests = 0

    def operation(self, name: str) -> OperationMetrics:
        """The counts of an operation; keep it, the name must come from a closed list."""
        metrics = self._operations.get(name)
        if metrics is None:
            metrics = self._operations[name] = OperationMetrics(name)
        return metrics

    def table(self, name: str, index_name: str = "", index: int = 0) -> TableUsage:
        """The usage of a table, or of one of its global indexes; keep it for as long as that is there.

        Args:
            name: The table's name.
            index_name: The index's name; empty for the table itself.
            index: The index's number.
        """
        usages = self._usages.setdefault(name, {})
        usage = usages.get(index_name)
        if usage is None or usage.reads.index != index:
            usage = usages[index_name] = TableUsage(index)
        return usage

    def keep_indexes(self, name: str, index_names: Collection[str]) -> None:
        """Forget what is counted of a table's other global indexes: they are gone."""
        usages = self._usages.get(name, {})
        for gone in usages.keys() - {"", *index_names}:
            del usages[gone]

    def forget_table(self, name: str) -> None:
        """Forget what is counted of a table that is gone."""
        self._usages.pop(name, None)

    def count_transaction(self, kind: str, outcome: str) -> None:
        """Count a transaction that has ended.

        Args:
            kind: `read` or `write`.
            outcome: `committed`, `repeated` (done before, under its token), or why it was cancelled: the code of
                its first reason.
        """
        self._transactions[kind, outcome] += 1

    def gauge(self, name: str, documentation: str, read: Callable[[], float]) -> None:
        """Export a gauge whose value is read at each scrape."""
        self._gauges.append((name, documentation, read))

    def watch_admission(self, requests: Callable[[], float], delay_s: Callable[[], float]) -> None:
        """Export the number of requests that wait for admission, and how long the oldest has waited."""
        self.gauge(
            "quorate_router_admission_queue_requests",
            "Requests that wait for their turn because the cluster is at its capacity.",
            requests,
        )
        self.gauge(
            "quorate_router_admission_queue_delay_seconds",
            "How long the oldest request in the admission queue has waited; 0 if none waits.",
            delay_s,
        )

    def counter(self, name: str, documentation: str, read: Callable[[], float]) -> None:
        """Export a count since the start as `<name>_total`, read at each scrape.

        It is also exported as a gauge under the plain name, as in the first releases.
        """
        self._counters.append((name, documentation, read))
        self.gauge(name, f"As {name}_total, which takes its place.", read)

    def collect(self) -> Iterator[Metric]:
        """Everything as Prometheus metrics; most of it is read while the text is made."""
        latency = HistogramMetricFamily(
            "quorate_router_request_duration_seconds",
            "Time from a request's arrival to its answer; its count is the request count.",
        )
        yield lazily(latency, self._latency_samples)
        requests = CounterMetricFamily("quorate_router_requests", "Answered requests.")
        yield lazily(requests, self._request_samples)
        yield from self._collect_usages()
        yield from self._collect_overload()
        transactions = CounterMetricFamily(
            "quorate_router_transactions",
            "Transactions by what became of them; of a cancelled one the code of its first reason.",
            labels=("kind", "outcome"),
        )
        for (kind, outcome), count in list(self._transactions.items()):
            transactions.add_metric((kind, outcome), count)
        yield transactions
        refusals = CounterMetricFamily(
            "quorate_router_auth_refusals",
            "Requests without a valid signature or a permission. In the mode report they were served.",
            labels=("mode", "code"),
        )
        for labels, count in list(self.refusals.items()):
            refusals.add_metric(labels, count)
        yield refusals
        slow = CounterMetricFamily(
            "quorate_router_slow_requests",
            "Requests that took --slow-request-ms or more: logged, or dropped because of the log's rate limit.",
            labels=("outcome",),
        )
        for outcome, count in self.slow_requests.items():
            slow.add_metric((outcome,), count)
        yield slow
        for name, documentation, value in self._counters:
            yield CounterMetricFamily(name, documentation, value=value())
        for name, documentation, value in self._gauges:
            yield GaugeMetricFamily(name, documentation, value=value())

    def _latency_samples(self) -> Iterator[Sample]:
        for operation in list(self._operations.values()):
            for status, code, buckets, sum_s in operation.collect():
                one = HistogramMetricFamily(
                    "quorate_router_request_duration_seconds", "", labels=_OPERATION_LABELS
                )
                one.add_metric((operation.operation, str(status), code), buckets, sum_s)
                yield from one.samples

    def _request_samples(self) -> Iterator[Sample]:
        for operation in list(self._operations.values()):
            for status, code, buckets, _ in operation.collect():
                labels = (operation.operation, str(status), code)
                named = dict(zip(_OPERATION_LABELS, labels, strict=True))
                yield Sample("quorate_router_requests_total", named, buckets[-1][1])

    def _collect_overload(self) -> Iterator[Metric]:
        refusals = CounterMetricFamily(
            "quorate_router_overload_refusals",
            "Requests that were refused, wholly or in part, because the cluster was at its capacity.",
            labels=("operation",),
        )
        for operation in list(self._operations.values()):
            # A series begins at 0, since `rate` would miss a first burst of refusals otherwise.
            if operation.is_used or operation.overload_refusals:
                refusals.add_metric((operation.operation,), operation.overload_refusals)
        yield refusals
        yield CounterMetricFamily(
            "quorate_router_abandoned_requests",
            "Requests that were not begun because their client had left.",
            value=self.abandoned_requests,
        )

    def _collect_usages(self) -> Iterator[Metric]:
        """Yield the usage metrics of tables and global indexes. `index` is empty for a table itself."""
        used = "Capacity units consumed by requests through this router."
        yield self._of_usages(
            CounterMetricFamily("quorate_router_consumed_read_capacity_units", used),
            lambda meter: None if meter.is_write else meter.used,
            has_kind=False,
        )
        yield self._of_usages(
            CounterMetricFamily("quorate_router_consumed_write_capacity_units", used),
            lambda meter: meter.used if meter.is_write else None,
            has_kind=False,
        )
        yield self._of_usages(
            CounterMetricFamily(
                "quorate_router_throttled_requests",
                "Requests through this router for which a table, an index or one of its partitions had no "
                "throughput left. With --throughput report they were served all the same.",
            ),
            lambda meter: meter.refused or None,
        )
        yield self._of_usages(
            GaugeMetricFamily(
                "quorate_router_throughput_limit_units",
                "What a table or index that is in use may have per second, over all routers.",
            ),
            lambda meter: meter.limit if meter.is_open else None,
        )
        yield self._of_usages(
            GaugeMetricFamily(
                "quorate_router_throughput_left_units",
                "What this router has left of it: unused capacity for bursts; below zero: overdrawn.",
            ),
            lambda meter: meter.level if meter.is_open else None,
        )

    def _of_usages(
        self, family: Metric, read: Callable[[Meter], float | None], *, has_kind: bool = True
    ) -> Metric:
        """The family, with what is read of each meter, if anything."""
        name = family.name + ("_total" if family.type == "counter" else "")

        def samples() -> Iterator[Sample]:
            for table, usages in list(self._usages.items()):
                for index, usage in list(usages.items()):
                    for meter in (usage.reads, usage.writes):
                        value = read(meter)
                        if value is None:
                            continue
                        labels = {"table": table, "index": index}
                        if has_kind:
                            labels["kind"] = "write" if meter.is_write else "read"
                        yield Sample(name, labels, value)

        return lazily(family, samples)

"""A storage node's metrics of replication to other regions, by table and region: latency and backlog."""

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from typing import Final

from prometheus_client.core import GaugeMetricFamily, HistogramMetricFamily, Metric
from prometheus_client.registry import Collector
from prometheus_client.samples import Sample

from proto.wire.region_messages import SentTo
from runtime.cluster.catalog_view import CatalogView
from runtime.process.exposition import lazily
from storagenode.engines.engine import View
from storagenode.node import Node
from storagenode.replicas.replica import Replica
from storagenode.replicas.stats import oldest_unsent, sending_of, stand_of

LATENCY_BUCKETS_S: Final = (0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1, 2, 5, 10, 60, 600, 3600)
_BOUNDS: Final = [*map(str, LATENCY_BUCKETS_S), "+Inf"]
_PREFIX: Final = "quorate_storagenode_"
_LABELS: Final = ("table", "region")


@dataclass(slots=True)
class _Latencies:
    counts: list[int] = field(default_factory=lambda: [0] * len(_BOUNDS))
    sum_s: float = 0.0


class RegionCollector(Collector):
    """Metrics of one node."""

    def __init__(
        self,
        node: Node,
        engine: View,
        view: Callable[[], CatalogView],
        wall_clock: Callable[[], float],
        on_latency: Callable[[int, str, float], None] = lambda *_: None,
    ) -> None:
        """Create a node's collector of replication metrics.

        Args:
            node: The node that has the partitions.
            engine: The store.
            view: The copy of the catalog, which has the names of tables.
            wall_clock: Unix seconds.
            on_latency: Called with the table's id, the region and the seconds that a change took to get there.
        """
        self._on_latency = on_latency
        self._node = node
        self._engine = engine
        self._view = view
        self._wall_clock = wall_clock
        self._latencies: defaultdict[tuple[int, str], _Latencies] = defaultdict(_Latencies)

    def observe(self, table_id: int, region: str, latency_s: float) -> None:
        """Note how long the oldest change of a batch took to get there."""
        found = self._latencies[table_id, region]
        found.counts[bisect_left(LATENCY_BUCKETS_S, latency_s)] += 1
        found.sum_s += latency_s
        self._on_latency(table_id, region, latency_s)

    def describe(self) -> list[Metric]:
        """Describe no metrics, so that the registry does not collect them to check for duplicates."""
        return []

    def collect(self) -> Iterator[Metric]:
        """Yield all metrics; their figures are read while the text is made."""
        latency = HistogramMetricFamily(
            f"{_PREFIX}replication_latency_seconds",
            "From a change until another region has it; of each batch the oldest.",
        )
        yield lazily(latency, self._latency_samples)
        yield from self._unsent()

    def _latency_samples(self) -> Iterator[Sample]:
        for (table_id, region), found in list(self._latencies.items()):
            name = self._table_name(table_id)
            if not name:
                self._latencies.pop((table_id, region), None)
                continue
            total = 0
            buckets = []
            for bound, count in zip(_BOUNDS, found.counts, strict=True):
                total += count
                buckets.append((bound, float(total)))
            one = HistogramMetricFamily(f"{_PREFIX}replication_latency_seconds", "", labels=_LABELS)
            one.add_metric([name, region], buckets, found.sum_s)
            yield from one.samples

    def _unsent(self) -> Iterator[Metric]:
        places: defaultdict[tuple[str, str], list[tuple[Replica, SentTo]]] = defaultdict(list)
        unplaced = list(self._node.replicas.values())

        def find_places() -> Iterator[None]:
            while unplaced:
                replica = unplaced.pop()
                is_sent = replica.status.is_leading and replica.feed.sent
                if is_sent and (name := self._table_name(replica.table_id)):
                    for sent in replica.feed.sent:
                        places[name, sent.region].append((replica, stand_of(replica, sent)))
                yield None

        def pending(replica: Replica, stand: SentTo) -> float:
            return replica.feed_position - stand.position

        def age_s(replica: Replica, stand: SentTo) -> float:
            oldest = oldest_unsent(replica.group_id, stand, self._engine)
            now_us = int(self._wall_clock() * 1_000_000)
            return (
                (now_us - sending_of(replica, stand).since_us(oldest, now_us)) / 1e6
                if oldest
                else 0.0
            )

        def is_copying(replica: Replica, stand: SentTo) -> float:
            rule = replica.feed.repair_rule
            filling = () if rule is None else [p.region for p in rule.peers if not p.is_source]
            # Only the replicated state, not the sender, notes when a repair was requested for skipped changes.
            skipped = [each.region for each in replica.feed.sent if each.skipped_us]
            return stand.region in (*filling, *skipped)

        def gauge(
            name: str,
            text: str,
            read: Callable[[Replica, SentTo], float],
            combine: Callable[[Iterable[float]], float] = sum,
        ) -> Metric:
            name = _PREFIX + name

            def samples() -> Iterator[Sample | None]:
                yield from find_places()
                for place, members in sorted(places.items()):
                    figures = []
                    for member in members:
                        figures.append(read(*member))
                        yield None
                    yield Sample(name, dict(zip(_LABELS, place, strict=True)), combine(figures))

            return lazily(GaugeMetricFamily(name, text), samples)

        yield gauge(
            "replication_pending_changes",
            "Changes of the partitions led here that another region does not have yet.",
            pending,
        )
        yield gauge(
            "replication_pending_seconds", "Age of the oldest of them; 0: none.", age_s, max
        )
        yield gauge(
            "replication_copying_partitions",
            "Partitions led here whose items another region does not have all yet.",
            is_copying,
        )

    def _table_name(self, table_id: int) -> str:
        table = self._view().tables_by_id.get(table_id)
        return "" if table is None else table.name

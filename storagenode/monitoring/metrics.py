"""What a storage node shows at `/metrics`: read at scrape time from what the node keeps anyway.

Nothing here is called per request. Names begin with `quorate_storagenode_`.
"""

from bisect import bisect_left
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence

from prometheus_client.core import (
    CounterMetricFamily,
    GaugeMetricFamily,
    HistogramMetricFamily,
    Metric,
)
from prometheus_client.registry import Collector
from prometheus_client.samples import Sample

from raft.group import GroupId, GroupStatus, LogStorage, Role
from runtime.process.exposition import lazily
from storagenode.engines.cold_reads.threads import Lane
from storagenode.engines.cold_reads.waits import DiskWaits
from storagenode.engines.engine import DATA, FEED, TOMBSTONES, Engine
from storagenode.groups.metrics import group_metrics
from storagenode.node import Node
from storagenode.replicas.apply_round import ApplyRound
from storagenode.replicas.checkpoints import Checkpoints
from storagenode.replicas.replica import Replica
from storagenode.snapshots.snapshot_receiving import SnapshotReceiver
from storagenode.snapshots.snapshot_sending import SnapshotSender

LATENCY_BUCKETS_S = (0.0005, 0.001, 0.002, 0.004, 0.008, 0.016, 0.032, 0.064, 0.128, 0.256, 1.0)
_PREFIX = "quorate_storagenode_"
_COUNTED: dict[str, tuple[str, Callable[[Replica], int]]] = {
    "reads_beyond_partition_limit": (
        "Reads that came when their partition had as much to do as it may.",
        lambda r: r.status.load.refused_reads + r.status.load.passed_reads,
    ),
    "writes_beyond_partition_limit": (
        "Writes that came when their partition had as much to do as it may.",
        lambda r: r.status.load.refused_writes + r.status.load.passed_writes,
    ),
    "writes_throttled_by_indexes": (
        "Writes refused because a global index of their table is too far behind.",
        lambda r: r.status.load.throttled_writes,
    ),
    "transaction_conflicts": (
        "Writes that met an item of an undecided transaction.",
        lambda r: r.status.load.conflicts,
    ),
    "joint_transactions": (
        "Transactions over several partitions that were one log entry.",
        lambda r: r.status.load.joint_transactions,
    ),
}
"""The counters that each replica keeps itself."""
_OF_RAFT = ("term", "commit_index", "last_index", "log_bytes")
"""Fields of `GroupStatus` that are shown."""


class MeasuredLog:
    """A `LogStorage` that measures how long batches take to become durable, hand-over to the thread included.

    Attributes:
        batches: Counts of durable batches, by bucket of `LATENCY_BUCKETS_S`; the last counts the slower ones.
        duration_s: The sum of their durations.
        appended_bytes: Bytes appended so far.
    """

    def __init__(self, storage: LogStorage, now: Callable[[], float]) -> None:
        self.batches = [0] * (len(LATENCY_BUCKETS_S) + 1)
        self.duration_s = 0.0
        self.appended_bytes = 0
        self._now = now
        self._append = storage.append
        self.roll = storage.roll
        self.segments = storage.segments
        self.read = storage.read
        self.rewrite_tail = storage.rewrite_tail
        self.remove = storage.remove
        self.is_removing = storage.is_removing

    def append(self, data: bytes, on_durable: Callable[[], None], receipt: bytes) -> None:
        """Append to the wrapped storage, and time it."""
        began = self._now()
        self.appended_bytes += len(data) + len(receipt)

        def measured() -> None:
            duration_s = self._now() - began
            self.duration_s += duration_s
            self.batches[bisect_left(LATENCY_BUCKETS_S, duration_s)] += 1
            on_durable()

        self._append(data, measured, receipt)


def counter(name: str, text: str, value: float) -> Metric:
    """Return a counter of the whole node. `name` lacks the prefix, and `text` is the help text."""
    return CounterMetricFamily(_PREFIX + name, text, value=value)


def gauge(name: str, text: str, value: float) -> Metric:
    """Return a gauge of the whole node. `name` lacks the prefix, and `text` is the help text."""
    return GaugeMetricFamily(_PREFIX + name, text, value=value)


def snapshot_metrics(sender: SnapshotSender, receiver: SnapshotReceiver) -> Iterator[Metric]:
    """Yield the metrics of snapshots sent and received."""
    yield counter("snapshots_sent", "Snapshots sent to their end.", sender.sent)
    yield counter("snapshot_sent_bytes", "Bytes of snapshots sent.", sender.bytes_sent)
    yield counter(
        "snapshots_sent_on",
        "Snapshots of which the rest was sent after a cut.",
        sender.continued,
    )
    yield gauge("snapshots_held", "Snapshots held for receivers.", sender.held)
    yield counter("snapshots_received", "Snapshots received whole.", receiver.received)
    yield counter(
        "snapshot_received_bytes", "Bytes of snapshots received.", receiver.bytes_received
    )
    yield counter(
        "snapshots_resumed",
        "Transfers that went on where an earlier one had stopped.",
        receiver.continued,
    )


def cold_read_metrics(waits: DiskWaits) -> Iterator[Metric]:
    """Yield the metrics of reads that waited for the disk."""
    for kind, name, text, values in (
        (CounterMetricFamily, "cold_reads", "Reads that waited for the disk off the event loop.", waits.ended),
        (CounterMetricFamily, "cold_read_seconds", "Time that these reads took.", waits.waited_s),
        (GaugeMetricFamily, "cold_reads_waiting", "Reads that wait for the disk now.", waits.waiting),
    ):  # fmt: skip
        family = kind(_PREFIX + name, text, labels=["kind"])
        for lane in Lane:
            family.add_metric([lane.value], values[lane])
        yield family
    yield counter(
        "cold_reads_refused",
        "Requests refused because too many waited for the disk.",
        waits.refused,
    )
    yield counter(
        "cold_reads_on_loop", "Reads that waited for the disk on the event loop.", waits.loop_waits
    )


class NodeCollector(Collector):
    """Metrics of one node: those of its core, then those that the functions in `sources` return."""

    def __init__(
        self,
        node: Node,
        engine: Engine,
        apply_round: ApplyRound,
        checkpoints: Checkpoints,
        measured_log: MeasuredLog,
        sources: Sequence[Callable[[], Iterable[Metric]]] = (),
        free_bytes: Callable[[], int | None] = lambda: None,
        elections: Callable[[], int] = lambda: 0,
    ) -> None:
        self._elections = elections
        self._node = node
        self._engine = engine
        self._round = apply_round
        self._checkpoints = checkpoints
        self._log = measured_log
        self._sources = sources
        self._free_bytes = free_bytes
        self._closed: Counter[str] = Counter()
        node.close_listeners.append(self._keep_counts)

    def _keep_counts(self, replica: Replica) -> None:
        """Remember what a closed replica has counted, so that the node's counters never go down."""
        self._closed.update({name: read(replica) for name, (_, read) in _COUNTED.items()})

    def _of_all(
        self,
        family: Metric,
        read: Callable[[Replica], float],
        combine: Callable[[Iterable[float]], float] = sum,
    ) -> Metric:
        """A family of one sample, whose value is combined with a figure of every replica while it is read."""
        (sample,) = family.samples
        replicas = list(self._node.replicas.values())

        def samples() -> Iterator[Sample | None]:
            value = sample.value
            for replica in replicas:
                value = combine((value, read(replica)))
                yield None
            yield sample._replace(value=value)

        return lazily(family, samples)

    def describe(self) -> list[Metric]:
        """Describe no metrics, so that the registry does not collect them to check for duplicates."""
        return []

    def collect(self) -> Iterator[Metric]:
        """Yield all metrics of the node."""
        yield from self._groups()
        yield from group_metrics(self._node.groups)
        yield from self._whole_node()
        yield from cold_read_metrics(self._node.disk_waits)
        yield from self._vectors()
        yield self._item_collections()
        for source in self._sources:
            yield from source()

    def _groups(self) -> Iterator[Metric]:
        """Yield each replica's metrics. They are read while the text is made, since there may be thousands."""
        here = self._node.replicas
        known = list(here.values())
        # Plain numbers: thousands of objects that live as long as the scrape would set off the garbage collector.
        figures: dict[str, dict[GroupId, int]] = {field: {} for field in _OF_RAFT}

        def replicas() -> Iterator[tuple[dict[str, str], Replica]]:
            return (({"group": str(r.group_id)}, r) for r in known if here.get(r.group_id) is r)

        def of_raft(replica: Replica, field: str) -> int:
            if replica.group_id not in figures[field]:
                status = replica.status.group.status()
                for each, by_group in figures.items():
                    by_group[replica.group_id] = getattr(status, each)
            return figures[field][replica.group_id]

        def per_replica(name: str, text: str, read: Callable[[Replica], float]) -> Metric:
            name = _PREFIX + name

            def samples() -> Iterator[Sample]:
                for labels, replica in replicas():
                    yield Sample(name, labels, read(replica))

            return lazily(GaugeMetricFamily(name, text), samples)

        def roles() -> Iterator[Sample]:
            for labels, replica in replicas():
                for role in Role:
                    is_its = float(role is replica.role)
                    yield Sample(f"{_PREFIX}raft_role", {**labels, "role": role.value}, is_its)

        text = "1 for the role that the replica has."
        yield lazily(GaugeMetricFamily(f"{_PREFIX}raft_role", text), roles)
        yield per_replica(
            "raft_has_leader", "1 while the replica knows who leads.", self._knows_leader
        )
        yield per_replica("raft_term", "Current term.", lambda r: of_raft(r, "term"))
        yield per_replica(
            "raft_commit_index",
            "Last log index known to be committed.",
            lambda r: of_raft(r, "commit_index"),
        )
        yield per_replica(
            "raft_applied_index", "Last log index applied.", lambda r: r.applied_index
        )
        yield per_replica(
            "raft_last_index", "Last log index held.", lambda r: of_raft(r, "last_index")
        )
        yield per_replica(
            "raft_log_bytes",
            "Bytes of log entries held in memory and on disk.",
            lambda r: of_raft(r, "log_bytes"),
        )
        yield per_replica(
            "queued_writes", "Writes waiting to be proposed.", lambda r: r.queued_writes
        )
        yield per_replica(
            "proposed_entries",
            "Log entries proposed and not yet decided.",
            lambda r: r.proposed_entries,
        )
        yield per_replica(
            "remembered_requests",
            "Write requests whose outcome is remembered.",
            lambda r: r.remembered_requests,
        )
        yield per_replica("partition_items", "Items in the partition.", lambda r: r.item_count)
        yield per_replica(
            "partition_size_bytes", "Size of the partition's items.", lambda r: r.size_bytes
        )

    def _knows_leader(self, replica: Replica) -> bool:
        """Whether the replica knows its leader. One that trails its shared group goes by that group's."""
        if replica.status.leader is not None:
            return True
        log = self._node.groups.logs.get(replica.group_id)
        home = None if log is None else log.home
        return home is not None and home.leader is not None and home.role is not Role.LEADER

    def _entries_behind(self) -> Metric:
        """The longest lag of a replica or a shared group here, behind what its leader has named as committed."""

        def lag(status: GroupStatus, applied: int) -> int:
            return max(status.commit_index, status.leader_commit_index, applied) - applied

        def of_replica(replica: Replica) -> int:
            is_open = self._node.replicas.get(replica.group_id) is replica
            return lag(replica.status.group.status(), replica.applied_index) if is_open else 0

        shared = (each.raft.status() for each in self._node.groups.shared.values() if each.is_used)
        longest = max((lag(each, each.applied_index) for each in shared), default=0)
        text = "Committed log entries that the replica which is most behind has yet to apply."
        return self._of_all(gauge("entries_behind", text, longest), of_replica, max)

    def _whole_node(self) -> Iterator[Metric]:
        fsync = HistogramMetricFamily(
            f"{_PREFIX}log_sync_seconds", "Time until a batch of the raft log was durable."
        )
        total = 0
        buckets = []
        bounds = [*map(str, LATENCY_BUCKETS_S), "+Inf"]
        for bound, count in zip(bounds, self._log.batches, strict=True):
            total += count
            buckets.append((bound, float(total)))
        fsync.add_metric([], buckets, self._log.duration_s)
        yield fsync
        yield counter("log_bytes", "Bytes written to the raft log.", self._log.appended_bytes)
        yield counter(
            "applied_entries", "Log entries applied, all groups.", self._round.applied_entries
        )
        yield counter(
            "elections",
            "How often a replica here stood for election because its leader was silent.",
            self._elections(),
        )
        yield counter("checkpoints", "Checkpoints taken.", self._checkpoints.taken)
        yield counter(
            "engine_waits",
            "How often entries waited because the engine had too much to merge.",
            self._engine.budget.waits,
        )
        yield gauge(
            "checkpoint_seconds",
            "Duration of the newest checkpoint.",
            self._checkpoints.last_duration_s,
        )
        yield counter(
            "request_handler_failures",
            "Requests that failed by an exception of our own.",
            self._node.failures.count,
        )
        yield gauge(
            "replicas_being_deleted",
            "Closed replicas whose data is being deleted.",
            self._node.deleting,
        )
        yield self._entries_behind()
        yield gauge("pages_waiting", "Query pages waiting for a turn.", self._node.scans.pages)
        yield self._of_all(
            gauge("replicas_out_of_service", "Replicas that found their data damaged.", 0),
            lambda r: r.status.fault is not None,
        )
        for name, (text, read) in _COUNTED.items():
            # (With what closed replicas have counted: a counter never falls.)
            yield self._of_all(counter(name, text, self._closed[name]), read)
        yield from self._transactions()
        size = GaugeMetricFamily(
            f"{_PREFIX}engine_size_bytes", "About what the engine has on disk.", labels=["content"]
        )
        for name, prefix in (("items", DATA), ("feed", FEED), ("deletions", TOMBSTONES)):
            end = bytes([prefix[0] + 1])
            size.add_metric([name], self._engine.approximate_size_bytes(prefix, end))
        yield size
        blobs = self._engine.blob_figures()
        yield gauge("blob_files", "Blob files in use.", blobs.files)
        yield gauge(
            "blob_size_bytes", "Size of the blob files, garbage included.", blobs.size_bytes
        )
        yield counter("blob_written_bytes", "Bytes appended to blob files.", blobs.moved_bytes)
        yield counter(
            "blob_files_collected", "Blob files that were rewritten.", blobs.collected_files
        )
        if (free := self._free_bytes()) is not None:
            yield gauge("disk_free_bytes", "Free on the file system of the data directory.", free)

    def _item_collections(self) -> Metric:
        family = GaugeMetricFamily(
            _PREFIX + "item_collection_used_ratio",
            "The share of its limit that a led partition's largest written item collection uses, from 0.5 on.",
            labels=["group"],
        )
        for group, replica in self._node.replicas.items():
            leadership = replica.leadership
            if leadership and (ratio := leadership.evaluator.collections.used_ratio(replica.end)):
                family.add_metric([str(group)], ratio)
        return family

    def _vectors(self) -> Iterator[Metric]:
        vectors, searches = self._node.vectors, self._node.vectors.searches
        yield GaugeMetricFamily(
            "quorate_storagenode_vector_memory_bytes",
            "Memory that searched vectors take",
            searches.memory.size_bytes,
        )
        yield GaugeMetricFamily(
            "quorate_storagenode_vector_ranges_unsettled",
            "Ranges of vectors being loaded or sorted",
            searches.unsettled,
        )
        yield CounterMetricFamily(
            "quorate_storagenode_vector_evictions",
            "Ranges of vectors dropped for lack of memory",
            searches.evictions,
        )
        yield CounterMetricFamily(
            "quorate_storagenode_vector_searches_relayed",
            "Searches of a range that a follower has answered for this node",
            vectors.relayed,
        )
        yield CounterMetricFamily(
            "quorate_storagenode_vector_searches_refused",
            "Searches of a range for which no replica had the memory",
            vectors.refused,
        )

    def _transactions(self) -> Iterator[Metric]:
        text = (
            "Transactions that span partitions and are not done everywhere, in partitions led here."
        )
        yield self._of_all(
            gauge("transactions_open", text, 0),
            lambda r: r.deciding.open if r.status.is_leading else 0,
        )
        text = "For how long the oldest of them is known here."
        yield self._of_all(
            gauge("transaction_age_seconds", text, 0),
            lambda r: r.deciding.oldest_s if r.status.is_leading else 0,
            max,
        )

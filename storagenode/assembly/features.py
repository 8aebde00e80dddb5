"""The features of a storage node. Each builds its parts from the core and says what the process must run for it.

To add a feature, subclass `Feature` and put an instance into the list in `composition.py`.
"""

from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping
from typing import Any

from prometheus_client.core import Metric

from proto.wire.archive_messages import AskArchive
from proto.wire.copy_messages import AskCopy
from proto.wire.erasure_messages import AskErasure
from proto.wire.link import Link
from proto.wire.region_messages import AskRepair, AskVersions
from runtime.process.stores import new_sightings
from storagenode.assembly.core import Core, LazyCluster
from storagenode.feed.consumers import Consumer
from storagenode.monitoring.counting import Counting
from storagenode.monitoring.metrics import counter, gauge
from storagenode.repair.healing import Healer
from storagenode.repair.recounting import Recounter
from storagenode.repair.scrubbing import Scrubber
from storagenode.replicas.replica import Replica
from storagenode.serving.control_service import GrpcDigests, GrpcEntryDigests
from storagenode.workers.abandoned_transactions.resolver import TransactionResolver
from storagenode.workers.archive.archiver import ArchiveDependencies, Archiver
from storagenode.workers.archive.base_copies import BaseCopies
from storagenode.workers.archive.uploads import Uploads
from storagenode.workers.conversions.reports import CopyReports
from storagenode.workers.erasures.pages import ErasurePages
from storagenode.workers.expiry.expirer import Expirer
from storagenode.workers.expiry.other_regions import OtherRegions
from storagenode.workers.global_indexes.comparing import IndexComparer
from storagenode.workers.global_indexes.feeder import IndexFeeder
from storagenode.workers.global_indexes.schedule import IndexSchedule
from storagenode.workers.regions.pace import Pace
from storagenode.workers.regions.puller import RegionPuller
from storagenode.workers.regions.sender import RegionChannels, RegionSender
from storagenode.workers.regions.source import RepairSource
from storagenode.workers.regions.steps import Shared
from storagenode.workers.regions.tombstones import TombstoneKeeper, default_bytes_max
from storagenode.workers.regions.version_pages import VersionPages
from storagenode.workers.streams.destinations import DestinationBacklogs
from storagenode.workers.streams.retention import StreamRetention
from storagenode.workers.streams.trimming import FeedTrimmer

Handlers = Mapping[type[Any], Callable[[Replica, Link, Any], None]]


class Feature:
    """What a feature adds to the process. By default it adds nothing."""

    def consumers(self) -> Iterable[Consumer[Replica]]:
        """Return its consumers of the partitions' change feeds."""
        return ()

    def handlers(self) -> Handlers:
        """Return its handlers of requests on links, by the type of the request."""
        return {}

    def tasks(self) -> Iterable[Callable[[], Awaitable[None]]]:
        """Return its background tasks, which run from the node's start until its stop."""
        return ()

    def metrics(self) -> Iterable[Metric]:
        """Return its metrics as of now."""
        return ()

    async def stop(self) -> None:
        """Release what it holds. All background tasks have ended by now."""


class GlobalIndexes(Feature):
    """Sends changes to global indexes, and compares the indexes with their tables."""

    def __init__(self, core: Core, cluster: LazyCluster, scrubber: Scrubber) -> None:
        self.feeder = IndexFeeder(
            core.node,
            core.engine,
            core.environment,
            cluster.reach,
            core.options.backfill_rate,
            core.environment.round_trip_s,
        )
        self.comparer = IndexComparer(
            core.node,
            core.engine,
            self.feeder,
            GrpcEntryDigests(core.open_channel),
            scrubber.why_suspect,
            core.platform.now,
        )
        self._schedule = IndexSchedule(
            core.node, self.comparer, core.platform.wall_clock, core.options.scrub_interval_s
        )

    def consumers(self) -> Iterable[Consumer[Replica]]:
        """Return the feeder."""
        return (self.feeder,)

    def tasks(self) -> Iterable[Callable[[], Awaitable[None]]]:
        """Return the task that starts scheduled comparisons."""
        return (self._schedule.run,)

    def metrics(self) -> Iterator[Metric]:
        """Yield the backlog, and the counts of entries, backfills and comparisons."""
        yield gauge(
            "index_backlog",
            "Changes that a global index does not have yet, of the partition led here that is most behind.",
            self.feeder.backlog,
        )
        yield counter("index_entries", "Entries sent to global indexes.", self.feeder.entries)
        yield counter(
            "backfill_items", "Items read to fill new indexes.", self.feeder.reader.scanned
        )
        yield counter(
            "backfill_items_skipped",
            "Items that cannot be in a new index: a key attribute has a wrong type or size.",
            self.feeder.skipped,
        )
        yield counter(
            "index_scrubs",
            "Comparisons of a table's partition with its global indexes.",
            self.comparer.comparisons,
        )
        yield counter(
            "index_mismatches",
            "Entries of global indexes that were not what their tables say.",
            self.comparer.mismatches,
        )


class GlobalTables(Feature):
    """Replicates changes to other regions."""

    def __init__(self, core: Core, cluster: LazyCluster, counting: Counting) -> None:
        options, platform = core.options, core.platform
        self.channels = RegionChannels(cluster.reach, platform.open_region_channel, core.cluster_id)
        self.sender = RegionSender(
            core.node,
            core.engine,
            self.channels,
            platform.now,
            platform.wall_clock,
            platform.registry,
            core.spawn,
            options.region_backlog_max,
            on_latency=counting.replicated,
        )
        self._tombstones = TombstoneKeeper(
            core.node,
            core.engine,
            platform.deletion_clock,
            options.region_deletions_max or default_bytes_max(core.disk.size_bytes),
        )
        self._versions = VersionPages(core.engine, core.apply_round.flush)

    def consumers(self) -> Iterable[Consumer[Replica]]:
        """Return the sender."""
        return (self.sender,)

    def handlers(self) -> Handlers:
        """Return the handler that lists the versions of items."""
        return {AskVersions: self._versions.answer}

    def tasks(self) -> Iterable[Callable[[], Awaitable[None]]]:
        """Return the tasks that forget and bound tombstones."""
        return (self._tombstones.run, self._tombstones.watch_bound)

    async def stop(self) -> None:
        """Close the channels to other regions."""
        await self.channels.close()


class RegionRepairs(Feature):
    """Repairs the partitions of global tables from other regions, and serves those regions' repairs."""

    def __init__(self, core: Core, channels: RegionChannels) -> None:
        options, flush = core.options, core.apply_round.flush
        pace = Pace(core.platform.now, options.region_copy_rate)
        shared = Shared(core.engine, flush, channels, pace, core.reserve.refuses)
        self._source = RepairSource(core.engine, flush, pace, core.node.failures)
        self._puller = RegionPuller(
            shared, core.wall_micros, core.spawn, options.region_repair_interval_s
        )

    def consumers(self) -> Iterable[Consumer[Replica]]:
        """Return the puller."""
        return (self._puller,)

    def handlers(self) -> Handlers:
        """Return the handler of other regions' pulls."""
        return {AskRepair: self._source.answer}

    def metrics(self) -> Iterator[Metric]:
        """Yield the counts of passes, and of the items, bytes and time that they took."""
        shared = self._puller.shared
        yield counter(
            "region_repairs", "Repairs of one partition from one other region.", self._puller.passes
        )
        yield counter(
            "region_repair_items",
            "Items and deletions that repairs have pulled from other regions.",
            shared.pulled_items,
        )
        yield counter(
            "region_repair_bytes",
            "Bytes that this node's repairs have sent to other regions and received from them.",
            shared.link_bytes,
        )
        yield counter(
            "region_repair_read_seconds",
            "Time spent on reading items for this region's repairs and for those of others.",
            shared.pace.read_s,
        )


class Archive(Feature):
    """Writes changes and base copies to the backup store, if there is one."""

    def __init__(self, core: Core) -> None:
        options, platform = core.options, core.platform
        dependencies = None
        if core.archive_store is not None:
            uploads = Uploads(core.archive_store, new_sightings(platform), platform.registry)
            dependencies = ArchiveDependencies(
                engine=core.engine,
                uploads=uploads,
                copies=BaseCopies(
                    core.snapshot, uploads, platform.now, options.archive_copy_rate, core.jobs
                ),
                cluster_id=core.cluster_id,
                spawn=core.spawn,
                interval_s=options.archive_interval_s,
                backlog_max=options.archive_backlog_max,
                room_bytes=core.reserve.room_bytes,
            )
        self.archiver = Archiver(dependencies)

    def consumers(self) -> Iterable[Consumer[Replica]]:
        """Return the archiver."""
        return (self.archiver,)

    def handlers(self) -> Handlers:
        """Return the handler of the admin's requests about archives."""
        return {AskArchive: self.archiver.answer}


class Streams(Feature):
    """Keeps the records of streams for their retention period, and trims the change feeds."""

    def __init__(self, core: Core) -> None:
        options = core.options
        self._retention = StreamRetention(
            core.engine, core.deletion_micros, options.stream_retention_s
        )
        self.trimmer = FeedTrimmer(
            core.node,
            core.wall_micros,
            core.deletion_micros,
            options.stream_retention_s,
            options.stream_shard_age_s,
            self._retention.holds_until_ms,
            self._retention.needs_from,
        )
        self._destinations = DestinationBacklogs(core.engine, core.reserve.room_bytes)

    def consumers(self) -> Iterable[Consumer[Replica]]:
        """Return the consumers that hold records back for readers of streams, and for destinations."""
        return self._retention, self._destinations

    def tasks(self) -> Iterable[Callable[[], Awaitable[None]]]:
        """Return the task that trims feeds and closes shards."""
        return (self.trimmer.run,)


class Conversions(Feature):
    """Serves the admin that copies a table into another cluster."""

    def __init__(self, core: Core, feeder: IndexFeeder) -> None:
        self.reports = CopyReports(core.engine, core.apply_round.flush, feeder.hurry)

    def consumers(self) -> Iterable[Consumer[Replica]]:
        """Return the consumer that holds records back for the copy."""
        return (self.reports,)

    def handlers(self) -> Handlers:
        """Return the handler of the admin's questions."""
        return {AskCopy: self.reports.answer}


class ItemErasures(Feature):
    """Serves the admin that erases partition keys from a table."""

    def __init__(self, core: Core, feeder: IndexFeeder, sender: RegionSender) -> None:
        self._pages = ErasurePages(
            core.engine,
            core.apply_round.flush,
            core.spawn,
            feeder,
            sender,
            core.node.job_writes,
            core.platform.now,
        )

    def handlers(self) -> Handlers:
        """Return the handler that counts and deletes erased items."""
        return {AskErasure: self._pages.answer}


class TimeToLive(Feature):
    """Deletes expired items."""

    def __init__(self, core: Core, counting: Counting, channels: RegionChannels) -> None:
        platform = core.platform
        other_regions = OtherRegions(
            channels, platform.now, platform.wall_clock, core.spawn, core.options.ttl_interval_s
        )
        self.expirer = Expirer(
            core.node,
            core.engine,
            core.environment,
            core.platform.deletion_clock,
            other_regions,
            core.node.job_writes,
            core.options.ttl_interval_s,
            on_deleted=counting.expired,
        )

    def tasks(self) -> Iterable[Callable[[], Awaitable[None]]]:
        """Return the task that polls for expired items."""
        return (self.expirer.run,)

    def metrics(self) -> Iterator[Metric]:
        """Yield the count of expired items."""
        yield counter("items_expired", "Items deleted by time to live.", self.expirer.deleted)


class AbandonedTransactions(Feature):
    """Ends transactions whose coordinator has gone, and forgets old request tokens."""

    def __init__(self, core: Core, cluster: LazyCluster) -> None:
        self.resolver = TransactionResolver(
            core.node,
            core.engine,
            core.platform.now,
            cluster.reach,
            core.spawn,
            core.options.transaction_tokens_s,
            core.environment.round_trip_s,
        )

    def tasks(self) -> Iterable[Callable[[], Awaitable[None]]]:
        """Return the tasks for transactions and for tokens."""
        return self.resolver.run, self.resolver.keep_tokens

    def metrics(self) -> Iterator[Metric]:
        """Yield the count of resolved transactions."""
        yield counter(
            "transactions_recovered",
            "Parts of transactions that were ended here because nobody else did.",
            self.resolver.resolved,
        )


class Repair(Feature):
    """Finds damaged replicas by scrubbing, and repairs them from their leaders."""

    def __init__(self, core: Core) -> None:
        self._healer = Healer(core.node, core.engine, core.spawn)
        self.scrubber = Scrubber(
            core.node,
            core.engine,
            core.peers,
            GrpcDigests(core.open_channel),
            core.spawn,
            core.platform.now,
            core.options.scrub_interval_s,
        )
        self._recounter = Recounter(core.node, core.engine)

    def tasks(self) -> Iterable[Callable[[], Awaitable[None]]]:
        """Return the tasks that scrub, and that correct estimated counters."""
        return (self.scrubber.run, self._recounter.run)

    def metrics(self) -> Iterator[Metric]:
        """Yield the counts of repairs, scrubs and mismatches."""
        yield counter(
            "replicas_repaired",
            "Damaged replicas repaired from their leaders.",
            self._healer.healed,
        )
        yield counter(
            "replicas_returned",
            "Replicas that returned to service because their own data checked out.",
            self._healer.rechecker.returned,
        )
        yield counter("scrubs", "Comparisons of replicas.", self.scrubber.scrubs)
        yield counter(
            "scrub_mismatches",
            "Replicas that scrubbing found damaged or different.",
            self.scrubber.mismatches,
        )


class DiskSpace(Feature):
    """Watches the free space of the node's disk."""

    def __init__(self, core: Core) -> None:
        self._reserve, self._held = core.reserve, core.host.held
        self._snapshots = core.engine.snapshots

    def tasks(self) -> Iterable[Callable[[], Awaitable[None]]]:
        """Return the task that measures it."""
        return (self._reserve.run,)

    def metrics(self) -> Iterator[Metric]:
        """Yield whether the disk is full, the expired snapshots of the engine, and the figures of the held log."""
        is_full = int(self._reserve.is_full)
        yield gauge("disk_full", "1 while the disk has less free space than its reserve.", is_full)
        yield counter(
            "engine_snapshots_expired",
            "Snapshots of the engine that were released because they pinned too much of the disk.",
            self._snapshots.expired,
        )
        held = self._held
        yield gauge("held_log_bytes", "Log on disk that replicas still lack.", held.size_bytes)
        yield gauge(
            "held_log_limit_bytes", "The held log's share of the disk.", held.room.bytes_max
        )
        yield counter(
            "held_log_given_up_bytes",
            "Held log that was removed although a replica lacked it.",
            held.given_up_bytes,
        )


class Stamps(Feature):
    """Shows whether a wrong clock has left stamps in the future."""

    def __init__(self, core: Core) -> None:
        self._core = core

    def metrics(self) -> Iterator[Metric]:
        """Yield how far the newest stamp of a table's partition is ahead."""
        # The catalog's stamps never reach a table, and nothing is restored or trimmed by them.
        stamps = (each.timestamp for group, each in self._core.node.replicas.items() if group)
        yield gauge(
            "stamps_ahead_seconds",
            "How far the newest stamp of any partition here lies in the future.",
            max(max(stamps, default=0) - self._core.wall_micros(), 0) / 1_000_000,
        )

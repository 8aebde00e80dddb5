"""A storage node, assembled from the parts in `assembly/`, and how it starts and stops.

`main.py` gives it the machine's sockets, clocks and files; the simulator gives it others. Start: recover the
replicas from the log, listen, dial the others, and find or found the cluster. Stop: hand leadership away, refuse
requests, take a checkpoint, close. A disk error or a bug in the consensus core ends the process at once; it
restarts from its log.
"""

import asyncio
import errno
import logging
import socket
from collections.abc import Callable
from functools import partial

from proto import control_pb2_grpc
from runtime.cluster.catalog_view import RowChange
from runtime.process.network import Listener
from runtime.process.own_cluster import OwnClusterOnly
from runtime.process.platform import Platform
from runtime.process.role_metric import RoleMetric
from runtime.process.tls.grpc_ports import GrpcPort
from runtime.settings.addresses import format_address, parse_listen
from storagenode.assembly.core import Core, LazyCluster
from storagenode.assembly.disk import Disk
from storagenode.assembly.encryption import Encryption
from storagenode.assembly.features import (
    AbandonedTransactions,
    Archive,
    Conversions,
    DiskSpace,
    Feature,
    GlobalIndexes,
    GlobalTables,
    ItemErasures,
    RegionRepairs,
    Repair,
    Stamps,
    Streams,
    TimeToLive,
)
from storagenode.assembly.health import NodeHealth
from storagenode.assembly.options import Options
from storagenode.assembly.supervisor import EXIT_CONFIGURATION
from storagenode.engines.engine import (
    DATA,
    Maintenance,
    Range,
    Snapshot,
    data_range,
    feed_range,
    group_of_key,
)
from storagenode.health.judgement import LEADERLESS_S
from storagenode.joining import seen_time
from storagenode.joining.bootstrap import Belong
from storagenode.joining.joining import Joining
from storagenode.joining.leaving import hand_over
from storagenode.joining.rollbacks import Rollbacks
from storagenode.joining.twins import Place, note_start
from storagenode.monitoring.counting import Counting
from storagenode.monitoring.metrics import NodeCollector, snapshot_metrics
from storagenode.monitoring.table_names import TableNames
from storagenode.network.forwarding import Forwarding
from storagenode.repair.recovery import Recovery
from storagenode.serving.control_service import ControlService
from storagenode.serving.inspections import Inspections
from storagenode.serving.recovery_service import RecoveryService
from storagenode.serving.requests import Requests
from storagenode.serving.roster import Roster
from storagenode.serving.splitting import Splitter
from storagenode.throughput.partition_limits import PartitionLimits
from storagenode.workers.time_travel import TimeTravel

log = logging.getLogger(__name__)

GRPC_GRACE_S = 0.5


class StorageNode:
    """One storage node process: a core, its features and its listeners.

    Attributes:
        core: What the features build on.
        node: Its replicas.
        apply_round: What they apply, on its way into the engine.
        health: Whether it makes progress, and may lead.
        copies: Whether it has all its copies, so that another node may be stopped.
        time_travel: Does its periodic work at once.
        table_names: Finds the names of tables for log records.
    """

    def __init__(self, options: Options, platform: Platform, disk: Disk) -> None:
        """Open what is on the disk. Call this on the event loop that the node is to run on.

        Raises:
            ForeignDirectory, MasterKeyMissing, EngineFailure: The disk cannot be used.
        """
        self.core = core = Core(options, platform, disk)
        self.node = core.node
        self.apply_round = core.apply_round
        self._has_vectors = False
        self._cluster = cluster = LazyCluster(core, self._handle_catalog)
        self._counting = Counting(cluster.reach, core.clock.read, options.history_days, core.spawn)
        self._repair = Repair(core)
        self._indexes = GlobalIndexes(core, cluster, self._repair.scrubber)
        global_tables = GlobalTables(core, cluster, self._counting)
        archive = Archive(core)
        streams = Streams(core)
        time_to_live = TimeToLive(core, self._counting, global_tables.channels)
        transactions = AbandonedTransactions(core, cluster)
        self._encryption = Encryption(core)
        work = {
            "copy": core.node.copies.progress,
            "base_copy": archive.archiver.progress,
            "scrub": self._repair.scrubber.progress,
        }
        health = NodeHealth(core, cluster, work)
        self.health, self.copies, self._work = health.monitor, health.copies, health.work
        # Consumers are notified, and tasks are started, in this order.
        self._features: tuple[Feature, ...] = (
            self._repair,
            archive,
            self._indexes,
            streams,
            time_to_live,
            global_tables,
            RegionRepairs(core, global_tables.channels),
            transactions,
            Stamps(core),
            DiskSpace(core),
            health,
            self._encryption,
            Conversions(core, self._indexes.feeder),
            ItemErasures(core, self._indexes.feeder, global_tables.sender),
        )
        for feature in self._features if options.is_in_service else ():
            core.node.consumers.join(*feature.consumers())
        self.time_travel = TimeTravel(
            core.node,
            time_to_live.expirer,
            streams.trimmer,
            transactions.resolver,
            self._indexes.feeder,
            global_tables.sender,
        )
        self._forwarding = Forwarding(
            core.environment,
            platform.network.dial,
            core.presence.client_hello,
            core.peers.reachable,
        )
        self._requests = self._build_requests()
        self._joining = self._build_joining()
        self._rollbacks = self._build_rollbacks()
        self.table_names = TableNames(core.node, core.engine, cluster.view)
        # The names are read from the node, so the node cannot be given this callback earlier.
        core.node.write_turns.find_history = self.table_names.history_table_id
        self._grpc = platform.grpc_server()
        self._grpc_port = GrpcPort(self._grpc, 0)  # until it is bound
        self._servers: list[Listener] = []

    def _build_requests(self) -> Requests:
        core, options = self.core, self.core.options
        limits = PartitionLimits(
            core.platform.now,
            read_units=options.partition_read_units,
            write_units=options.partition_write_units,
            enforces=options.enforces_throughput,
        )
        handlers = {
            kind: handler
            for feature in self._features
            for kind, handler in feature.handlers().items()
        }
        on_inspect = core.platform.on_inspect
        self._roster = Roster(core.platform.now)
        requests = Requests(
            core.node,
            core.host,
            core.peers,
            limits,
            core.reserve,
            self._forwarding,
            self._encryption.master_key_id,
            handlers,
            None if on_inspect is None else Inspections(core.peers, on_inspect, self._roster),
            on_health=self.health.receive,
        )
        core.taps.connect(core.node.replicas, requests)
        return requests

    def _build_joining(self) -> Joining:
        core = self.core
        return Joining(
            core.presence,
            core.options.initial_cluster,
            core.node,
            core.peers,
            core.environment,
            core.platform.wall_clock,
            core.connect,
            core.spawn,
            lambda: core.disk.exit(EXIT_CONFIGURATION),
            can_archive=core.platform.archive_store is not None,
            on_found=self._handle_found,
            on_encrypted=self._encryption.require_key,
        )

    async def _handle_found(self, belong: Belong) -> None:
        if belong.created:
            self.core.clock.note_founding()
        await self._encryption.join(belong)

    def _build_rollbacks(self) -> Rollbacks | None:
        core = self.core
        if core.disk.watermarks is None or not core.options.meets_peers:
            return None
        set_aside = core.supervisor.disk_damaged if core.options.is_in_service else None
        return Rollbacks(core.presence, core.node, core.peers, core.disk.watermarks, set_aside)

    def _handle_catalog(self, changes: list[RowChange]) -> None:
        self._indexes.feeder.handle_catalog(changes)

    def snapshot(self) -> Snapshot:
        """Return all data that the node has applied so far. The caller closes it before the node stops."""
        return self.core.snapshot()

    # --- start ---

    async def start(self) -> None:
        """Start the node, and return once it serves what it has; joining a cluster may take longer.

        Raises:
            OSError: It cannot listen.
            CopiedDisk: The cluster uses another disk with this one's id.
            NewerRelease: A newer release has written here.
            EngineFailure, UnknownFormat, BadSnapshot, node_log.Corruption: What is on the disk cannot be used.
        """
        core = self.core
        options, presence, network = core.options, core.presence, core.platform.network
        if core.cluster_id():
            self._encryption.refuse_plain()
        if core.disk.starts is not None and options.meets_peers:
            address = options.advertise or _reachable(options.link_listen)
            place = Place(address, bool(options.advertise), options.initial_cluster)
            dial = network.dial(presence.client_hello)
            core.peers.learn(await note_start(presence, core.disk.starts, place, dial))
        if options.is_in_service:
            self._start_maintenance()
        core.node.recover()
        if (file := core.disk.seen_time) is not None:
            stamps = (replica.timestamp for replica in core.node.replicas.values())
            core.clock.seen = seen_time.recall(file, max(stamps, default=0))
            core.spawn(seen_time.keep(file, core.clock, options.clock_jump_s_max))
        hello, run = presence.hello, ""
        if self._rollbacks is not None:
            hello, run = self._rollbacks.hello, core.platform.random_bytes(8).hex()
            self._rollbacks.start(run)
            core.spawn(self._rollbacks.run())
        links = await network.serve_links(options.link_listen, hello, self._requests)
        self._servers.append(links)
        self._bind_grpc(run)
        presence.link = options.advertise or _reachable(links.address)
        presence.grpc = format_address(parse_listen(presence.link)[0], self._grpc_port.number)
        await self._grpc_port.start()
        await self._serve_metrics()
        core.clock.start(core.platform.registry)
        core.host.start()
        core.node.groups.start()
        if options.meets_peers:
            core.peers.start(presence.link, [node.address for node in options.initial_cluster])
        core.spawn(core.checkpoints.run())
        core.spawn(core.peers_file.run())
        if options.is_in_service:
            for feature in self._features:
                for task in feature.tasks():
                    core.spawn(task())
            self._joining.start()
        log.info(
            "storage node listening",
            extra={
                "node": presence.identity.node_id,
                "link": presence.link,
                "grpc": presence.grpc,
                "metrics": presence.metrics,
            },
        )

    def _start_maintenance(self) -> None:
        core = self.core
        upkeep = Maintenance(self._partition_ranges, self._applying_groups)
        for work in core.engine.maintenance(upkeep):
            core.spawn(work)

    def _partition_ranges(self) -> list[Range]:
        return [
            each
            for group, replica in self.node.replicas.items()
            for each in (data_range(replica.start, replica.end), feed_range(group))
        ]

    def _applying_groups(self, first: bytes, last: bytes) -> list[int]:
        """Return the partitions with these items or with these records of one feed, and their shared groups."""
        logs = self.node.groups.logs.values()
        if first.startswith(DATA):
            low, high = first[len(DATA) :], last[len(DATA) :]
            found = [each for each in logs if each.replica.start <= high and low < each.replica.end]
        else:
            group = group_of_key(first)
            found = [each for each in logs if each.group_id == group]
        partitions = [each.group_id for each in found]
        return [*partitions, *filter(None, map(self.node.groups.shared_group_of, partitions))]

    def _bind_grpc(self, run: str) -> None:
        core, listen = self.core, self.core.options.grpc_listen
        address = format_address(*parse_listen(listen))
        service = ControlService(
            core.node,
            core.sender,
            core.peers,
            core.presence.hello,
            self._repair.scrubber,
            self._indexes.comparer,
            Splitter(core.node, core.engine, core.spawn),
            core.platform.random_bytes(8),
            core.reserve.report,
            self._encryption.why_no_replicas,
            self._awaits_vectors,
            health=self.health,
            progress=self._work.report,
            roster=None if core.platform.on_inspect is None else self._roster,
        )
        control_pb2_grpc.add_StorageControlServicer_to_server(  # type: ignore[no-untyped-call]
            OwnClusterOnly(service, core.cluster_id, run), self._grpc
        )
        control_pb2_grpc.add_StorageRecoveryServicer_to_server(  # type: ignore[no-untyped-call]
            OwnClusterOnly(self._recovery_service(), core.cluster_id), self._grpc
        )
        control_pb2_grpc.add_StorageKeysServicer_to_server(  # type: ignore[no-untyped-call]
            OwnClusterOnly(self._encryption, core.cluster_id, run), self._grpc
        )
        try:
            self._grpc_port = core.platform.bind_grpc(self._grpc, address)
        except RuntimeError as error:  # whatever the reason was
            raise OSError(errno.EADDRINUSE, f"cannot listen on {listen}") from error

    def _recovery_service(self) -> RecoveryService:
        core = self.core
        recovery = Recovery(
            core.node,
            core.presence.identity.node_id,
            core.engine,
            core.host,
            core.checkpoints,
            self.core.given_up,
            core.wall_micros,
            core.clock.hold_deletions,
        )
        return RecoveryService(
            recovery,
            core.node,
            core.peers,
            core.presence.hello,
            core.snapshot,
            core.spawn,
            self._requests.clients,
            self._rollbacks,
            core.wall_micros,
        )

    async def _serve_metrics(self) -> None:
        core, platform = self.core, self.core.platform
        snapshots = partial(snapshot_metrics, core.sender, core.receiver)
        platform.registry.register(
            NodeCollector(
                core.node,
                core.engine,
                core.apply_round,
                core.checkpoints,
                core.log,
                [snapshots, *(feature.metrics for feature in self._features)],
                core.disk.free_bytes,
                lambda: core.host.moment.elections,
            )
        )
        platform.registry.register(RoleMetric("storagenode"))
        server = await platform.network.serve_metrics(
            core.options.metrics_listen,
            self._is_ready,
            platform.registry,
            self.copies.are_whole,
            core.cluster_id,
        )
        self._servers.append(server)
        core.presence.metrics = server.address

    def watch_files(self, engine_interval_s: float, log_interval_s: float) -> None:
        """Start checking files whose damage would otherwise go unnoticed.

        LevelDB reports a missing table as "not found". The log is read only at the next start, when other disks may
        be damaged too.

        Args:
            engine_interval_s: How often the engine's files are compared with the directory.
            log_interval_s: How often the next segment of the log is verified.
        """

        async def watch(check: Callable[[], None], interval_s: float) -> None:
            while True:
                await asyncio.sleep(interval_s)
                await asyncio.to_thread(check)

        self.core.spawn(watch(self.core.engine.check_files, engine_interval_s))
        self.core.spawn(watch(self.core.log_files.check_next, log_interval_s))

    def _is_ready(self) -> bool:
        """Whether the node has joined and every replica follows a leader, and after a start has its vectors.

        It must also make progress. A node that has been ready stays so while a replica is briefly without a
        leader. `/readyz` also asks `copies`.
        """
        excused_since = self.node.now() - (LEADERLESS_S if self._has_vectors else 0.0)
        follows = bool(self.core.cluster_id()) and all(
            replica.status.leader is not None
            or not replica.status.is_sound
            or replica.status.leaderless_since > excused_since
            for replica in self.node.replicas.values()
        )
        self._has_vectors |= follows and not self.node.vectors.searches.is_catching_up
        return follows and self._has_vectors and self.health.makes_progress

    def _awaits_vectors(self) -> bool:
        """Whether the node is still loading the vectors without which it is not ready."""
        if self._has_vectors or self._is_ready():
            return False
        return self.node.vectors.searches.is_catching_up

    # --- stop ---

    async def stop(self) -> None:
        """Stop the node: transfer leaderships, refuse requests, take a checkpoint, and close."""
        log.info("stopping")
        core = self.core
        core.supervisor.is_stopping = True
        self._joining.stop()
        await self._counting.stop()
        await hand_over(core.node, core.platform.now)
        core.node.stop()
        await self._cluster.stop()
        await core.supervisor.end_tasks()
        for feature in reversed(self._features):
            await feature.stop()
        await core.checkpoints.take()
        await core.node.durable()
        for server in self._servers:
            server.close()
        await self._grpc_port.stop(GRPC_GRACE_S)
        self._forwarding.stop()
        core.clock.stop()
        core.peers.stop()
        core.host.stop()
        # Entries were applied until here, and that can start a task, such as a check of the engine's backlog. No
        # thread may still use the engine when it is closed.
        await core.supervisor.end_tasks()
        await core.platform.join_threads()
        core.peers_file.stop()
        if self._rollbacks is not None:
            self._rollbacks.stop()
        core.close()
        log.info("stopped")


def _reachable(address: str) -> str:
    """Return the address to advertise: the socket's, or the host name if it listens on every interface."""
    host, port = parse_listen(address)
    return format_address(socket.gethostname(), port) if host in ("0.0.0.0", "::") else address

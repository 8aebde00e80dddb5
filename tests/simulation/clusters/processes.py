"""The three kinds of processes, as the product assembles them. What stands in for sockets, clocks and disks is in
the modules beside this one.
"""

import asyncio
import json
from collections.abc import Callable, Mapping
from dataclasses import replace
from functools import partial
from itertools import count
from pathlib import Path
from types import MappingProxyType
from typing import Any, NoReturn

from prometheus_client import CollectorRegistry

import admin.composition
import router.composition
from proto.wire.messages import Write
from raft.group import Settings
from raft.node_log import Corruption
from router.context import RequestContext
from runtime.cluster.groups import GroupRequest, OnAnswer
from runtime.process.platform import Platform
from runtime.settings import backups, general
from storagenode.assembly.disk import Disk
from storagenode.assembly.options import Options
from storagenode.assembly.supervisor import EXIT_CONFIGURATION, EXIT_DISK
from storagenode.composition import StorageNode
from storagenode.engines.blobs.engine import BlobEngine
from storagenode.engines.cold_reads.threads import NoThreads, ReadThreads
from storagenode.engines.engine import Engine, EngineFailure, NodeCipher, Store
from storagenode.engines.hidden.conversion import ConvertingStore
from storagenode.joining import rollbacks
from storagenode.joining.bootstrap import InitialNode
from storagenode.joining.twins import EXIT_IS_COPY, CopiedDisk
from storagenode.repair.damage import Cause, judge
from storagenode.replicas.replica import Replica
from storagenode.snapshots.snapshots import BadSnapshot
from tests.simulation.blobs.cold_reads import SimReadThreads, has_cold_reads
from tests.simulation.campaigns.effects import took_effect
from tests.simulation.clusters.disk import LogFiles, Machine, SimEngine, read_error
from tests.simulation.clusters.fake_http import FakeHttpClient
from tests.simulation.clusters.hiding import Level, TrueKeys
from tests.simulation.clusters.late_copies import LateCopies
from tests.simulation.clusters.network import Network, SimChannel, SimGrpcServer
from tests.simulation.clusters.world import Exited, Process, World
from tests.simulation.history.calls import Call
from tests.simulation.raft.held import SimHeldStorage

# Small, so that a few seconds see segments freed, followers left behind and snapshots cut into pieces.
SETTINGS = Settings(
    log_segment_bytes=12_000, log_slack_entries=8, log_slack_bytes=3_000, log_block_bytes=4_000
)
# Bytes per second: transfers take long enough to be cut.
SNAPSHOT_RATE = 4_000


REGION = "us-east-1"
REPLACE_AFTER_S = 4.0
SCRUB_INTERVAL_S = 3.0
FILES_CHECK_S = 1.0
SHARD_AGE_S = 2.5
STREAM_RETENTION_S = general.STREAM_RETENTION.default
TTL_INTERVAL_S = 0.4
DELETION_PAUSE_S = 0.0
CLOCK_JUMP_S_MAX = 0.0  # runs let days pass by setting all clocks
BACKFILL_RATES = (6.0, 30.0)
TOKENS_KEPT_S = 15.0
# Changes that are kept for a region; bytes per second, where an item counts as 1 KB.
REGION_BACKLOG_MAX = 40
REGION_COPY_RATE = 10_000
REGION_REPAIR_INTERVAL_S = general.REGION_REPAIR_INTERVAL.default
REGION_DELETION_RETENTION_S = general.REGION_DELETION_RETENTION.default
ARCHIVE_INTERVAL_S = 0.6
ARCHIVE_COPY_RATE = backups.ARCHIVE_COPY_RATE.default


def address(name: str) -> str:
    return f"{name}:7000"


def grpc_address(name: str) -> str:
    return f"{name}:7100"


def platform(process: Process) -> Platform:
    """What the product gets of one life of a process."""
    return Platform(
        now=process.now,
        wall_clock=lambda: process.wall_s() + process.wall_error_s,
        random_bytes=process.random.randbytes,
        grpc_server=lambda **_: SimGrpcServer(process.network, process),
        open_channel=lambda where, options=(), **_: SimChannel(
            process.network, process, where, options
        ),
        http=FakeHttpClient(process.world.http_servers),
        new_http=lambda: FakeHttpClient(process.world.http_servers),
        registry=CollectorRegistry(),
        archive_store=process.world.archive_store,
        buckets=process.world.buckets,
        cpu_seconds=lambda: process.computed_s,
        process_cpu_seconds=lambda: process.computed_s,
        cpu_pressure=lambda: process.world.cpu_pressure,
        restart=partial(_start_again, process),
    )


def _start_again(process: Process) -> NoReturn:
    """A process gives up what it knows of its cluster. Only a disk that was emptied or put back is a reason."""
    world = process.world
    machines = [
        each.machine
        for each in process.network.processes.values()
        if isinstance(each, StorageProcess)
    ]
    if not any(each.wipes or each.has_gone_back for each in machines):
        world.violate("taken-for-another-cluster", process.name)
    world.stats["processes that left a lost history"] += 1
    world.after(0.0, process.restart)
    raise Exited(0)


class StorageProcess(Process):
    """A storage node and its machine.

    Attributes:
        host: Where it listens: its name, and another one after each move.
        own_name: What it calls itself; a copy has the name of its original.
        initial: The nodes that its command line names.
        is_copy: Whether its disk is a copy of another one.
        refusal: Why it last refused to start as such.
        scrubs: Whether it compares its replicas with the others' unasked.
    """

    history_days = 0
    host_name = ""
    round_trip_ms = 0

    is_copy = False
    refusal = ""
    archive_backlog_max = 1_000_000
    scrubs = True

    def __init__(self, world: World, network: Network, name: str, az: str, directory: Path) -> None:
        super().__init__(world, network, name)
        self.az = az
        self.host = name
        self.own_name = name
        self.machine = Machine(name)
        self.machine.on_sync = self._check_off_loop
        self._serves = -1  # the life whose start has ended
        self.initial: list[InitialNode] = []
        self.on_sync: Callable[[StorageProcess], None] | None = None
        self.files: LogFiles
        self.product: StorageNode
        self._is_set_aside = self._has_failed = False
        self._stops = 0  # the life that is being ended in order
        # So slow that a partition is split while an index is filled from it.
        self._backfill_rate = BACKFILL_RATES[world.seed // 2 % 2]
        self._snapshot_rate = SNAPSHOT_RATE
        self._log_share: int | None = None

    def set_free_space(self, free_bytes: int) -> None:
        """Change the disk's free space. The node measures it at once, as it would near its reserve."""
        if free_bytes != self.machine.free_bytes:
            self.machine.free_bytes = free_bytes
            self.post(lambda: self.product.core.reserve.look())

    def set_log_share(self, size_bytes: int | None) -> None:
        """Let the held log take so much, which a whole percent of the disk cannot express; None: the default."""
        self._log_share = size_bytes
        if self.is_running and size_bytes is not None:
            held = self.product.core.host.held
            held.room = replace(held.room, bytes_max=size_bytes)

    def send_at_once(self) -> None:
        """Snapshots take no time any more: there is nothing left that could come between."""
        self._snapshot_rate = 0
        if self.is_running:
            self.product.core.sender._bucket._rate = 0.0
            self.product.core.receiver._bucket._rate = 0.0

    def build(self) -> None:
        options = Options(
            name=self.own_name,
            az=self.az,
            link_listen=address(self.host),
            grpc_listen=grpc_address(self.host),
            metrics_listen=f"{self.name}:9100",
            initial_cluster=self.initial,
            scrub_interval_s=SCRUB_INTERVAL_S if self.scrubs else 0.0,
            snapshot_rate=self._snapshot_rate,
            stream_shard_age_s=SHARD_AGE_S,
            stream_retention_s=STREAM_RETENTION_S,
            deletion_pause_s=DELETION_PAUSE_S,
            clock_jump_s_max=CLOCK_JUMP_S_MAX,
            ttl_interval_s=TTL_INTERVAL_S,
            backfill_rate=self._backfill_rate,
            transaction_tokens_s=TOKENS_KEPT_S,
            region_backlog_max=REGION_BACKLOG_MAX,
            region_copy_rate=REGION_COPY_RATE,
            region_repair_interval_s=REGION_REPAIR_INTERVAL_S,
            archive_interval_s=ARCHIVE_INTERVAL_S,
            archive_copy_rate=ARCHIVE_COPY_RATE,
            archive_backlog_max=self.archive_backlog_max,
            history_days=self.history_days,
            host_name=self.host_name,
            round_trip_ms=self.round_trip_ms,
            encrypts=self.encrypts,
            master_keys=self.master_keys,
            raft=SETTINGS,
        )
        disk = Disk(
            directory=self.machine,
            open_engine=self._open_engine,
            open_log=self._open_log,
            open_held=self._open_held,
            exit=self._exit,
            replace=self._replace,
            note_failure=self._note_failure,
            starts=self.machine,
            watermarks=self.machine,
            seen_time=self.machine if DELETION_PAUSE_S else None,
            size_bytes=self.machine.SIZE_BYTES,
            free_bytes=lambda: self.machine.free_bytes,
            open_read_threads=self._open_read_threads,
        )
        self._reread()
        try:
            self.product = StorageNode(options, platform(self), disk)
        except (EngineFailure, OSError) as error:
            self._fail(error)
        host = self.product.core.host
        self.set_log_share(self._log_share)
        turn = host._turn

        def noted() -> None:
            self.has_raft_turned = True
            turn()

        host._turn = noted  # type: ignore[method-assign]

    def _open_engine(self, cipher: NodeCipher) -> Engine:
        self.machine.engine = SimEngine(
            self.machine,
            self.at_sync,
            lambda: self.is_in_thread,
            lambda: self.world.now < self.slow_until,
            TrueKeys(lambda: cipher.node_keys) if self.machine.hides_keys else None,
        )
        store: Store = self.machine.engine
        if self.machine.hides_keys:
            store = ConvertingStore(Level(store), cipher, count().__next__, cache_bytes=4_000)
        if (blobs := self.machine.blobs) is None:
            return store
        self.world.stats["blob files at a start"] += len(blobs.files)
        engine = BlobEngine(
            store,
            blobs,
            count().__next__,
            large_bytes=300,
            queued_bytes_max=4_000,
            cipher=cipher,
        )
        self.machine.engine.buffered = lambda: engine._buffer.values if engine._buffer else {}
        return engine

    def _open_read_threads(self) -> ReadThreads:
        may_wait = has_cold_reads(self.world.seed) or self.machine.has_blobs
        return SimReadThreads(self) if may_wait else NoThreads()

    def _open_log(self, segment_bytes: int) -> LogFiles:
        self.files = LogFiles(self, self.machine)
        return self.files

    def _open_held(self) -> SimHeldStorage:
        life, machine = self.life, self.machine

        def later(function: Callable[[], None]) -> None:
            self.world.after(
                self.disk_delay() / 2, lambda: self.life == life and self.post(function)
            )

        return SimHeldStorage(machine.held, later, lambda: machine.is_full, self.world.stats)

    async def begin(self) -> None:
        try:
            await self.product.start()
            self.product.watch_files(FILES_CHECK_S, FILES_CHECK_S)
        except CopiedDisk as error:
            if (
                self.machine.has_gone_back
            ):  # and has moved: the operator empties it, as the log says
                self._replace(str(error))
            if not self.is_copy:
                self.world.violate("taken-for-a-copy", f"{self.name}: {error}")
            self.refusal = str(error)
            raise Exited(EXIT_IS_COPY) from error
        except (EngineFailure, BadSnapshot, Corruption, OSError) as error:
            self._fail(error)
        self._serves = self.life
        self.network.restarted(self)

    encrypts = False
    master_keys = tuple
    has_raft_turned = False
    """Whether anything of raft's can be another thing than when this was last set back."""

    @property
    def node_id(self) -> str:
        """Of its disk, empty while it has none yet."""
        identity = self.machine.identity
        return "" if identity is None else identity.node_id

    @property
    def has_cluster(self) -> bool:
        """Whether the disk says to which cluster it belongs."""
        identity = self.machine.identity
        return identity is not None and bool(identity.cluster_id)

    @property
    def replicas(self) -> dict[int, Replica]:
        return self.product.node.replicas if self.is_running else {}

    # the end

    def _fail(self, error: Exception) -> NoReturn:
        """End a start as `main` does."""
        cause = judge(error)
        if cause is Cause.DAMAGE:
            self._replace(str(error))
        self._note_failure(str(error))
        self._exit(EXIT_DISK if cause is Cause.PASSING else EXIT_CONFIGURATION)

    def _note_failure(self, reason: str) -> None:
        self._has_failed = True

    def _reread(self) -> None:
        """Read the log after an error of the disk, as `data_directory.reread` does."""
        if self._has_failed:
            self._has_failed = False
            for file in self.machine.log.values():
                if file.is_unreadable and judge(read_error(), is_reread=True) is Cause.DAMAGE:
                    self._replace(str(read_error()))

    def _exit(self, status: int) -> NoReturn:
        """The product ends its process by itself: only a disk gives it a reason to."""
        is_unreadable = any(file.is_unreadable for file in self.machine.log.values())
        if not (self.machine.may_end_process or is_unreadable):
            self.world.violate("fatal", f"{self.name}: exit {status}")
        raise Exited(status)

    def _replace(self, reason: str) -> NoReturn:
        """The product sets its disk aside and begins again with an empty one."""
        self.world.log("SET ASIDE", self.name, reason)
        self.world.stats["disks set aside"] += 1
        if reason == rollbacks.REASON:
            if not self.machine.has_gone_back:
                self.world.violate("taken-for-gone-back", self.name)
            took_effect("a disk that went back in time was set aside")
        if not self.machine.was_damaged:
            self.world.violate("set-aside", f"{self.name}: {reason}")
        self._is_set_aside = True
        raise Exited(0)

    def exited(self, status: int) -> None:
        super().exited(status)
        if self._is_set_aside:
            self._is_set_aside = False
            self.machine.wipe()

    def _end(self, *, machine: bool) -> None:
        self.files.crash(self.world.rng, machine=machine)
        super()._end(machine=machine)
        self.machine.engine = None
        if machine:
            self.machine.crash(self.world.rng)

    def stop_planned(self, then: Callable[[], None]) -> None:
        """SIGTERM: everything in order, then gone."""
        if not self.is_running or self._stops == self.life:
            return
        self._stops = self.life
        self.world.log("STOP", self.name)
        self.world.stats["planned stops"] += 1
        life = self.life

        async def stop() -> None:
            try:
                await self.product.stop()
            except EngineFailure:  # as in `main`
                self._exit(EXIT_DISK)
            # (Its own turn is still running.)
            self.world.after(0.0, gone)

        def gone() -> None:
            if self.life == life:
                super(StorageProcess, self)._end(machine=False)
                self.machine.engine = None
                then()

        def begin() -> None:
            self.__dict__["stopping"] = self.loop.create_task(stop())

        self.post(begin)

    def at_sync(self) -> None:
        """The engine syncs: a moment that is followed by others which rely on it."""
        self._check_off_loop()
        if self.on_sync is not None:
            self.on_sync(self)

    def _check_off_loop(self) -> None:
        """A loop that serves never syncs."""
        is_serving = self._serves == self.life != self._stops
        if is_serving and asyncio._get_running_loop() is self.loop:
            self.world.violate("sync-on-loop", self.name)

    def thread_began(self, args: Any) -> object:
        if _calls(args, "make_durable") or _calls(args, "sync_log"):
            return partial(self.machine.store.settle, self.machine.store.written)
        return None

    def thread_done(self, args: Any, promise: Any) -> None:
        if promise is not None:
            promise()


def _calls(args: Any, name: str) -> bool:
    """Whether what `asyncio.to_thread` was given is this function."""
    return bool(args) and getattr(args[0], "__name__", "") == name


class RouterProcess(Process):
    """A router, entered at its dispatcher.

    Attributes:
        serves_regions: Whether others can call it.
    """

    serves_regions = False

    def __init__(
        self,
        world: World,
        network: Network,
        name: str,
        az: str,
        seeds: list[str],
        region: str = REGION,
    ) -> None:
        super().__init__(world, network, name)
        self.options = router.composition.Options(
            name=name,
            az=az,
            catalog=seeds,
            region=region,
            account_id="000000000000",
            ttl_change_interval_s=0.5,
            history_days=0,
            slow_request_ms=0,
        )
        self.product: router.composition.Router
        self.on_write: Callable[[Write, OnAnswer], OnAnswer] = lambda request, on_answer: on_answer
        self.late_copies: LateCopies | None = None

    def build(self) -> None:
        self.product = router.composition.Router(self.options, platform(self))
        client = self.product.client
        call = client.call

        def watched(request: GroupRequest, on_answer: OnAnswer, *rest: Any) -> None:
            if isinstance(request, Write):
                on_answer = self.on_write(request, on_answer)
                if self.late_copies is not None:
                    request, on_answer = self.late_copies.take(self, call, request, on_answer)
            call(request, on_answer, *rest)

        client.call = watched  # type: ignore[method-assign]
        self._requests = 0
        self._open: dict[RequestContext, Callable[[int, dict[str, Any]], None]] = {}

    async def begin(self) -> None:
        self.product.start()
        if self.serves_regions:
            server = SimGrpcServer(self.network, self)
            self.product.add_region_service(server)
            server.add_insecure_port(grpc_address(self.name))
            await server.start()

    def _end(self, *, machine: bool) -> None:
        super()._end(machine=machine)
        for call in self.world.calls:
            if call.router == self.name:
                call.ended = min(call.ended, self.world.now)
        for then in self._open.values():
            self.world.after(0.01 + 0.1 * self.world.rng.random(), then, 0, {})

    def call(
        self, operation: str, members: dict[str, Any], then: Callable[[int, dict[str, Any]], None]
    ) -> None:
        """One request, as the HTTP server passes it on; status 0 if the router dies before its reply.

        A refusal for overload promises what a 503 does: nothing was done, and the client may try again.
        If the world `merges_refusals`, clients get it as a 503, so every checker holds it to that promise.
        `World.calls` has the original.
        """
        if not self.is_running:
            self.world.after(0.1, then, 0, {})  # connection refused
            return
        self._requests += 1
        context = RequestContext(b"%052d" % self._requests)
        body = json.dumps(members).encode()
        replies: list[int] = []
        self.world.calls.append(call := Call(self.name, operation, body, self.world.now))

        def reply(status: int, answer: bytes) -> None:
            replies.append(status)
            if len(replies) > 1:
                self.world.violate("two-replies", operation)
            self._open.pop(context, None)
            call.ended, call.status, call.reply = self.world.now, status, answer
            if self.world.merges_refusals and call.is_refused_for_overload:
                self.world.stats["refusals for overload"] += 1
                then(503, {"__type": "ServiceUnavailable"})
            else:
                then(status, json.loads(answer or "{}"))

        self._open[context] = then
        self.post(lambda: self.product.dispatch(operation, body, context, reply))


class AdminProcess(Process):
    """An admin: jobs, lease, repair and balance."""

    def __init__(
        self,
        world: World,
        network: Network,
        name: str,
        seeds: list[str],
        region: str = REGION,
        regions: Mapping[str, str] = MappingProxyType({}),
    ) -> None:
        super().__init__(world, network, name)
        self.options = admin.composition.Options(
            name=name,
            grpc_listen=grpc_address(name),
            catalog=seeds,
            region=region,
            account_id="000000000000",
            replace_after_s=REPLACE_AFTER_S,
            regions=regions,
            region_deletion_retention_s=REGION_DELETION_RETENTION_S,
            history_days=0,
            backup_interval_s=0.0,  # the plays make their own backups, and count them
        )
        if world.archive_store is not None:
            self.options = replace(self.options, archive_interval_s=ARCHIVE_INTERVAL_S)
        self.product: admin.composition.Admin

    def build(self) -> None:
        self.product = admin.composition.Admin(self.options, platform(self))

    async def begin(self) -> None:
        await self.product.start()
        await self.product.run()

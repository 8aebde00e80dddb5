"""One run: a table is written, split and moved under faults while it is archived, backed up and restored.

A day lasts six seconds here and recovery reaches one day back, so objects are deleted while others are read.
"""

import asyncio
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from typing import Any

from msgspec.structs import replace

import admin.control.backups.loads
import admin.control.backups.publisher
import admin.control.backups.restore_jobs
import admin.control.backups.sweeper
import catalog.backups.times
import runtime.archive.overlay
import storagenode.workers.archive.archiver
import storagenode.workers.archive.base_copies
from router.transactions.write_coordinator import WriteTransaction
from runtime.archive.formats import Segment, decode_document
from runtime.cluster.client import ClusterClient
from storagenode.replicas.replica import Replica
from storagenode.workers.archive.base_copies import BaseCopies
from tests.simulation.archives.operators import Operators
from tests.simulation.archives.readers import Readers
from tests.simulation.archives.store import SimStore
from tests.simulation.archives.truth import Truth
from tests.simulation.archives.writers import Writers
from tests.simulation.campaigns.effects import took_effect
from tests.simulation.clusters import workload
from tests.simulation.clusters.clients import definition
from tests.simulation.clusters.cluster import Cluster
from tests.simulation.clusters.drains import Drains
from tests.simulation.clusters.faults import Fate
from tests.simulation.clusters.splits import Splits
from tests.simulation.clusters.walks import TABLE
from tests.simulation.clusters.world import ErrorLog, World
from tests.simulation.parts import Preset, wait
from tests.simulation.patching import Patch
from tests.support.expiring import ShortLived

FAULTS_S = 5.0
MOMENTS = 8
IDLE_TRIES = 10
"""Clocks are seconds apart, and progress is written until the slowest has passed the last change."""
DAY_S = 6
SMALL = (
    (storagenode.workers.archive.archiver, "SEGMENT_BYTES", 500),
    (storagenode.workers.archive.base_copies, "PART_BYTES", 300),
    (storagenode.workers.archive.base_copies, "SLICE_RECORDS", 2),
    (storagenode.workers.archive.base_copies, "COPIES_MAX", 1),
    (storagenode.workers.archive.base_copies, "CHANGED_BYTES_MIN", 1_500),
    (storagenode.workers.archive.base_copies, "AGE_US_MAX", DAY_S * 1_000_000),
    (runtime.archive.overlay, "PAGE_ROWS_MAX", 3),
    (runtime.archive.overlay, "RUN_BYTES", 4_000),
    (admin.control.backups.loads, "WRITE_ACTIONS_MAX", 2),
    (admin.control.backups.loads, "LOAD_ACTIONS_MAX", 2),
    (admin.control.backups.publisher, "MISSING_S_MAX", 1.5),
    (admin.control.backups.restore_jobs, "CHECKPOINT_S", 0.01),
    (admin.control.backups.sweeper, "INTERVAL_S", 1.0),
    (admin.control.backups.sweeper, "SOON_S", 1.0),
    (admin.control.backups.sweeper, "DELETE_KEYS", 3),
    (catalog.backups.times, "MS_PER_DAY", DAY_S * 1000),
)
LASTING = (
    (catalog.backups.times, "MS_PER_DAY", 1_000_000),
    (storagenode.workers.archive.base_copies, "CHANGED_BYTES_MIN", 1 << 20),
    (storagenode.workers.archive.base_copies, "AGE_US_MAX", 1 << 40),
)
"""With these, only the first base copies are made, and no change leaves the period."""


class ArchiveFate(Fate):
    """A cluster's faults, and the store's. Clocks are set by seconds at most, or few times would be in the
    period.
    """

    def kinds(self) -> tuple[tuple[float, Callable[[], None]], ...]:
        return (*super().kinds(), (0.3, self._world.archive_store.go_away))

    def _set_clock(self, node: Any, jump: float) -> None:
        super()._set_clock(node, jump if abs(jump) <= 3.0 else jump % 2.0 - 1.0)


def _with_short_snapshots(world: World) -> Callable[..., Any]:
    """Let the snapshot of a base copy expire after a part or a few, so that copies are made in pieces."""
    copy_parts = BaseCopies._copy_parts

    async def shortened(copies: BaseCopies, copy: Any, snapshot: Any, *rest: Any) -> Any:
        reads = world.rng.choice((3, 5, 8, 12, 40))
        await asyncio.sleep(0.1 * world.rng.random())  # so that the partition changes under it
        return await copy_parts(copies, copy, ShortLived(snapshot, reads), *rest)

    return shortened


class Run(Preset):
    """One seed.

    Attributes:
        refusing_share: The share of the runs whose store refuses deletes.
        indexed_share: The share of those whose table has local indexes.
        partitions: The numbers of partitions from which the table draws its own.
    """

    bounds = SMALL
    has_lossy_store = True
    refusing_share, indexed_share = 0.2, 0.3
    partitions = (1, 2, 3)

    def __init__(self, world: World, directory: Path, error_log: ErrorLog) -> None:
        self.world = world
        self.store = world.archive_store = SimStore(world)
        self.cluster = cluster = Cluster(world, directory)
        has_short_backlog = self.has_lossy_store and world.rng.random() < 0.2
        if has_short_backlog:
            for node in cluster.nodes:
                node.archive_backlog_max = 12
        self.store.refuses_deletes = world.rng.random() < self.refusing_share
        if self.has_lossy_store and world.rng.random() < 0.4:
            first = world.rng.randrange(1, 30)
            self.store.unseen = range(first, first + world.rng.choice((1, 1, 4)))
        self.truth = Truth(cluster)
        self.fate = ArchiveFate(cluster)
        self.writers = Writers(cluster)
        self.readers = Readers(cluster, self.truth, self.store)
        self.operators = Operators(cluster, self.truth, self.writers, self.readers)
        self.operators.may_have_gaps = has_short_backlog or bool(self.store.unseen)
        self.splits = Splits(cluster, self.fate, self.writers)
        self.drains = Drains(cluster)
        self.parts = [self.writers, self.operators, self.splits, self.drains]
        self._is_recovery_on = False
        world.after_turn = lambda _: error_log.found and world.violate(*error_log.found[0])

    def patches(self) -> Iterator[Patch]:
        yield Replica, "_perform", self.truth.watched(Replica._perform)
        yield WriteTransaction, "_tell_participants", _sometimes_without_time(self)
        yield WriteTransaction, "_commit", _sometimes_from_memory(self.world)
        yield ClusterClient, "request", self.operators.watched(ClusterClient.request, self.fate)
        yield from self.expiring_snapshots()

    def expiring_snapshots(self) -> Iterator[Patch]:
        if self.world.seed % 4 == 2:
            yield BaseCopies, "_copy_parts", _with_short_snapshots(self.world)

    def play(self) -> None:
        world, rng = self.world, self.world.rng
        self._create_table()
        self.writers.begin()
        self.splits.begin()
        self.drains.begin()
        self.store.holds_copies = world.seed % 3 == 0
        world.after(rng.choice((0.0, 0.5, 2.0)) * rng.random(), self._switch_on)
        world.run(world.now + 0.6)
        self.store.is_faulty = True
        self.fate.begin()
        self.operators.begin()
        self._read_now_and_then()
        world.run(world.now + FAULTS_S * (0.6 + 0.6 * rng.random()))
        self.fate.end()
        self.store.is_faulty = self.store.holds_copies = False
        world.run(world.now + 1.0)
        self.store.unseen = range(0)
        self.stop()
        for node in self.cluster.nodes:
            node.send_at_once()
        wait(world, self._unrest, "not-converged", self.settle_s, 0.3)
        self._stay_idle()
        self._check()

    def _create_table(self) -> None:
        world, rng = self.world, self.world.rng
        members = definition(
            TABLE, rng.choice(self.partitions), has_indexes=rng.random() < self.indexed_share
        )
        router = self.cluster.routers[0]
        while world.now < 20.0:
            world.run(world.now + 0.5)
            table = router.product.catalog.view.tables.get(TABLE)
            if table is None:
                router.call("CreateTable", members, lambda *_: None)
            elif table.status == "ACTIVE":
                self.readers.table_id = table.table_id
                return
        world.violate("no-table", "after 20 s without faults")

    def _switch_on(self) -> None:
        def answered(status: int, _body: dict[str, Any]) -> None:
            self._is_recovery_on = status == 200
            if status != 200:
                self.world.after(0.2, self._switch_on)

        recovery = {"PointInTimeRecoveryEnabled": True, "RecoveryPeriodInDays": 1}
        members = {"TableName": TABLE, "PointInTimeRecoverySpecification": recovery}
        self.world.rng.choice(self.cluster.routers).call(
            "UpdateContinuousBackups", members, answered
        )

    def _read_now_and_then(self) -> None:
        if self.writers.is_on:
            self.readers.read_offered()
            self.world.after(self.world.rng.expovariate(3.0), self._read_now_and_then)

    def _unrest(self) -> str:
        view = self.cluster.routers[0].product.catalog.view
        if not all(process.is_running for process in self.cluster.processes):
            return "a process is down"
        views = [
            each.product.catalog.view for each in (*self.cluster.routers, *self.cluster.admins)
        ]
        jobs = [
            job.job_id
            for each in views
            for job in each.jobs.values()
            if job.kind != "replace_replica"
        ]
        if (
            jobs
            or self.operators.open_calls
            or not self._is_recovery_on
            or TABLE not in view.tables
        ):
            return f"jobs {jobs}"
        windows, times = self.readers.windows(), self.truth.times(self.readers.table_id)
        if not windows or windows[-1].latest_us < max(times, default=0):
            return f"the archive is behind: {windows}"
        return ""

    def _stay_idle(self) -> None:
        """Without changes the latest time moves on, and few rounds write progress."""
        world = self.world
        for _ in range(IDLE_TRIES):
            writes, latest_us = self.store.progress_writes, self.readers.windows()[-1].latest_us
            world.run(world.now + 1.5)
            has_moved = self.readers.windows()[-1].latest_us > latest_us
            if has_moved and self.store.progress_writes == writes:
                return
        world.violate("idle-table-written", self.readers.windows())

    def _pass_days(self) -> None:
        """Newer base copies are made, and then what only backups need is all that is left of the old objects."""
        for _ in range(2):
            for process in self.cluster.processes:
                process.wall_offset_s += DAY_S + 3
            self.world.run(self.world.now + 1.5)

    def _check(self) -> None:
        readers, rng = self.readers, self.world.rng
        self.truth.check_stamps(readers.table_id, TABLE)
        for key, data in self.store.content.items():
            if (
                "/changes/" in key
                and f"/changes/{decode_document(data, Segment, key).group}/" not in key
            ):
                self.world.violate("segment-without-partition", key)
        if self.world.stats["log: the archive has a gap"]:
            took_effect("an archive got a gap")
        windows = readers.windows()
        moments = [readers.random_moment(rng.choice(windows)) for _ in range(MOMENTS)]
        readings = list(map(readers.read, moments))
        pair = sorted((readers.random_moment(windows[-1]) for _ in "ab"), key=lambda m: m.at_us)
        readers.finish([*readings, readers.read_by_differences(*pair)])
        readers.check()
        readers.damage_one(readers.random_moment(readers.windows()[-1]))
        if rng.random() < 0.5:
            self._pass_days()
        self.operators.check()


class CalmRun(Run):
    """The base of short runs without faults."""

    bounds = (*SMALL, *LASTING)
    has_lossy_store = False

    @classmethod
    def draws_limits(cls, seed: int) -> bool:
        return False


def _sometimes_without_time(run: Run) -> Callable[..., None]:
    """A router of an older release tells no times. That does no harm once all partitions are archived."""
    tell = WriteTransaction._tell_participants

    def telling(self: WriteTransaction, transaction: bytes, timestamp: int, *rest: Any) -> None:
        is_older = run.world.rng.random() < 0.1 and run.readers.windows()
        if is_older and timestamp:
            took_effect("participants were told no time of their decision")
        tell(self, transaction, 0 if is_older else timestamp, *rest)

    return telling


def _sometimes_from_memory(world: World) -> Callable[..., None]:
    """A primary partition answers as it does when it is asked a second time."""
    commit = WriteTransaction._commit

    def committing(self: WriteTransaction) -> None:
        if world.rng.random() < 0.1:
            if len(self._members) > 1:
                took_effect("a coordinator had to ask for the time of its decision")
            self._members[0].answer = replace(self._members[0].answer, timestamp=0)
        commit(self)

    return committing


simulate = partial(workload.simulate, preset=Run)

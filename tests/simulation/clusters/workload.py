"""One whole run of a simulated cluster: a table, clients, faults, recovery, and what must hold in the end."""

import asyncio
import gc
import shutil
import tempfile
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from types import MappingProxyType
from typing import Any
from unittest import mock
from weakref import WeakSet

import admin.control.moves.balance
import admin.control.moves.mover
import admin.control.moves.repair
import storagenode.engines.cold_reads.readers
import storagenode.engines.cold_reads.waits
import storagenode.engines.write_budget
import storagenode.feed.change_cache
import storagenode.feed.readers
import storagenode.groups.catching_up
import storagenode.groups.grouping
import storagenode.groups.groups
import storagenode.groups.replay
import storagenode.groups.shared_group
import storagenode.groups.shares
import storagenode.groups.tails
import storagenode.repair.healing
import storagenode.repair.recounting
import storagenode.repair.scrubbing
import storagenode.replicas.apply_round
import storagenode.replicas.checkpoints
import storagenode.replicas.replica
import storagenode.replicas.write_turns
import storagenode.serving.splitting
import storagenode.snapshots.installing
import storagenode.snapshots.snapshot_sending
import storagenode.snapshots.snapshots
import storagenode.snapshots.spare_ranges
import storagenode.workers.abandoned_transactions.resolver
import storagenode.workers.erasures.pages
import storagenode.workers.expiry.expirer
import storagenode.workers.global_indexes.backfill
import storagenode.workers.global_indexes.comparing
import storagenode.workers.global_indexes.entry_digests
import storagenode.workers.global_indexes.feeder
import storagenode.workers.streams.trimming
from admin.control.moves.mover import Moves
from catalog.rows import CATALOG_GROUP
from runtime.time_bounds import REQUEST_TIMEOUT_S
from runtime.time_slice import SLICE_S, TimeSlice
from tests.simulation.campaigns.limits import drawn_limits
from tests.simulation.clusters.changes import GLOBAL_INDEXES, TYPES, Changers, global_index
from tests.simulation.clusters.checks import Checker, check_histories
from tests.simulation.clusters.clients import COUNTERS, REGISTERS, Clients, definition
from tests.simulation.clusters.cluster import Cluster, Site
from tests.simulation.clusters.copies import call
from tests.simulation.clusters.drains import Drains
from tests.simulation.clusters.faults import Fate
from tests.simulation.clusters.feeds import Feeds
from tests.simulation.clusters.index_scrubs import IndexScrubs
from tests.simulation.clusters.late_copies import LateCopies
from tests.simulation.clusters.processes import RouterProcess
from tests.simulation.clusters.splits import Splits
from tests.simulation.clusters.streams import RecordingReader
from tests.simulation.clusters.transactions import SimulatedTransactions
from tests.simulation.clusters.walks import TABLE
from tests.simulation.clusters.world import ErrorLog, Exited, World
from tests.simulation.garbage import collect
from tests.simulation.history.tables import TableHistory
from tests.simulation.options import Violation
from tests.simulation.parts import Part, Patch, Preset, wait

RECOVERY_S = 60.0
READS_S = 10.0
REPAIR_S = 40.0
REPAIR_GROUP_S = 2.0
"""Within this time, and this for each partition, what is wrong with one disk is found and repaired, when nothing
else is: all that the disk had may have to be sent again, at the rate of snapshots."""
PIECES_PER_SLICE = 4


def _is_over_after_a_piece(time_slice: TimeSlice) -> bool:
    """Stands for `TimeSlice.is_over`. Work takes no simulated time, so without a charge no slice would ever end."""
    time_slice._ends_at -= 1.01 * SLICE_S / PIECES_PER_SLICE
    return time_slice._now() >= time_slice._ends_at


class _UnchargedSlice(TimeSlice):
    """For pages of erasures. Each costs a round trip, and their scenes give them a clock of their own."""

    is_over = TimeSlice.is_over


# Bounds made small, so that seconds of simulated life reach them: each is (module, name, value).
SMALL = (
    (TimeSlice, "is_over", _is_over_after_a_piece),
    (storagenode.workers.erasures.pages, "TimeSlice", _UnchargedSlice),
    (storagenode.snapshots.snapshot_sending, "CHUNK_BYTES", 400),
    (storagenode.snapshots.installing, "BUFFER_BYTES", 700),
    (storagenode.snapshots.spare_ranges, "KEPT_S", 6.0),
    (storagenode.snapshots.snapshots, "DELETE_BATCH_KEYS", 3),
    (storagenode.replicas.replica, "CATCH_UP_BYTES", 300),
    (storagenode.replicas.apply_round, "TURN_BYTES", 600),
    (storagenode.replicas.apply_round, "OVERDRAFT_BYTES", 3_000),
    (storagenode.replicas.write_turns, "STALLED_BYTES_MAX", 1_000),
    (storagenode.engines.write_budget, "BUDGET_BYTES", 8_000),
    (storagenode.replicas.checkpoints, "CHECKPOINT_BYTES", 4_000),
    (storagenode.replicas.checkpoints, "CHECKPOINT_IDLE_S", 1.0),
    (storagenode.replicas.checkpoints, "POLL_INTERVAL_S", 0.2),
    (storagenode.engines.cold_reads.readers, "WARM_AFTER", 4),
    (storagenode.engines.cold_reads.readers, "FIRST_ITEMS", 1),
    (storagenode.engines.cold_reads.readers, "TIMED_ITEMS", 2),
    (storagenode.engines.cold_reads.waits, "RECENT_KEYS", 2),
    (storagenode.feed.readers, "RECORDS_KEPT", 12),
    (storagenode.replicas.replica, "RECORDS_KEPT", 12),
    (storagenode.workers.global_indexes.feeder, "BATCH_RECORDS_MAX", 4),
    (storagenode.workers.global_indexes.backfill, "PAGE_ITEMS", 2),
    (storagenode.feed.change_cache, "CHANGES_KEPT", 6),
    (storagenode.workers.global_indexes.feeder, "ADVANCE_S", 0.3),
    (storagenode.workers.global_indexes.entry_digests, "BUCKETS", 8),
    (storagenode.workers.global_indexes.comparing, "STEP_ENTRIES", 3),
    (storagenode.workers.global_indexes.comparing, "CHUNK_ENTRIES", 2),
    (storagenode.workers.global_indexes.comparing, "TARGETS_MAX", 2),
    (storagenode.workers.global_indexes.comparing, "STOP_S", 4.0),
    (storagenode.workers.streams.trimming, "TRIM_RECORDS_MAX", 7),
    (storagenode.workers.streams.trimming, "INTERVAL_S", 0.3),
    (storagenode.workers.expiry.expirer, "DELETES_MAX", 2),
    (storagenode.workers.expiry.expirer, "PAGE_ITEMS", 2),
    (storagenode.workers.expiry.expirer, "FORGET_KEYS", 2),
    (storagenode.workers.abandoned_transactions.resolver, "DROP_ROUNDS", 2),
    (storagenode.workers.abandoned_transactions.resolver, "DROP_KEYS", 2),
    (storagenode.repair.recounting, "SLICE_ITEMS", 2),
    (storagenode.serving.splitting, "SMALL_ITEMS_MAX", 6),
    (storagenode.repair.scrubbing, "STEP_RECORDS", 3),
    (storagenode.repair.scrubbing, "POLL_S", 0.2),
    (storagenode.repair.scrubbing, "TIMEOUT_S", 4.0),
    (storagenode.repair.healing, "RETRY_S", 0.3),
    (storagenode.groups.catching_up, "RETRY_S", 0.3),
    (storagenode.groups.catching_up, "FETCHES_MAX", 2),
    (storagenode.groups.catching_up, "LARGE_BYTES", 4_000),
    (storagenode.groups.replay, "STEP_BYTES", 300),
    (storagenode.groups.replay, "STEP_BYTES_MAX", 3_000),
    (storagenode.groups.shared_group, "MEMORY_BYTES", 6_000),
    (storagenode.groups.tails, "POSITIONS_MAX", 4),
    (storagenode.groups.grouping, "REST_S", 3.0),
    (storagenode.groups.grouping, "CALM_S", 3.0),
    (storagenode.groups.groups, "UNUSED_S", 2.5),
    (storagenode.groups.shares, "ENTRY_BYTES_EASY", 1_500),
    (storagenode.groups.shares, "CHANGES_MAX", 2),
    (admin.control.moves.repair, "INTERVAL_S", 2.0),
    (admin.control.moves.balance, "INTERVAL_S", 1.5),
    (admin.control.moves.mover, "INTERVAL_S", 1.5),
    (admin.control.moves.mover, "LET_GO_AFTER_S", 8.0),
)


@contextmanager
def small_bounds() -> Iterator[None]:
    with ExitStack() as stack:
        for module, name, value in SMALL:
            stack.enter_context(mock.patch.object(module, name, value))
        yield


class Run(Preset):
    """One seed."""

    fate_class = Fate
    shares = MappingProxyType(
        {"local indexes": 0.7, "global indexes": 0.7, "stream": 0.5, "transactions": 0.5}
    )
    """The share of the seeds that have each feature."""

    def __init__(
        self, world: World, directory: Path, error_log: ErrorLog, site: Site | None = None
    ) -> None:
        self.world = world
        self.cluster = Cluster(world, directory, site)
        self._has_indexes = self._draws("local indexes")
        self.clients = Clients(world, self.cluster.routers, has_indexes=self._has_indexes)
        self.fate = self.fate_class(self.cluster)
        self.feeds = Feeds(world, self.cluster.nodes)
        self.checker = Checker(world, self.cluster.nodes, error_log, self.feeds)
        self.history = TableHistory(world, TABLE)
        self._has_globals = self._draws("global indexes")
        self._has_stream = self._draws("stream")
        self.reader = RecordingReader(self.cluster)
        self.index_scrubs = IndexScrubs(self.cluster)
        self.drains = Drains(self.cluster)
        self.splits = Splits(self.cluster, self.fate, self.clients)
        for router in self.cluster.routers:
            router.late_copies = LateCopies(world)
        self.changers = Changers(self.cluster, self.clients, self.splits.split_sources)
        self.transactors = (
            SimulatedTransactions(self.cluster, self.clients)
            if self._draws("transactions")
            else None
        )
        self._is_table_active = False
        self._choosing: WeakSet[Moves] = WeakSet()

    def _draws(self, feature: str) -> bool:
        return self.world.rng.random() < self.shares[feature]

    def patches(self) -> Iterator[Patch]:
        """Also note which admins are choosing moves."""
        reconcile, choosing = Moves.reconcile, self._choosing

        async def noted(moves: Moves) -> None:
            choosing.add(moves)
            try:
                await reconcile(moves)
            finally:
                choosing.discard(moves)

        yield from super().patches()
        yield Moves, "reconcile", noted

    @property
    def parts(self) -> list[Part]:
        always = [self.checker, self.clients, self.changers, self.drains, self.splits]
        return always if self.transactors is None else [*always, self.transactors]

    def play(self) -> None:
        world, rng = self.world, self.world.rng
        is_rough_start = rng.random() < 0.3
        world.after(0.5, self._create_table)
        if rng.random() < 0.3:
            world.after(3.0, self._other_tables)
        if self.transactors is not None:
            world.after(1.0, self.transactors.begin)
        if not is_rough_start and not world.run(20.0, lambda: self._is_table_active):
            world.violate("no-table", "after 20 s without faults")
        self.disturb()
        self._recover()
        if rng.random() < 0.3:
            self.splits.split_in_calm()
            self.converge(world.now + REPAIR_S)
        are_left = self._check_clients()
        if rng.random() < 0.4:
            if are_left:
                # Routers go on with what nobody waits for; it must not meet what is broken now.
                world.run(world.now + REQUEST_TIMEOUT_S + 1.0)
            self._break_one()
        self._check_reads()

    # the table

    def _definition(self) -> dict[str, Any]:
        members = definition(TABLE, self.world.rng.choice((1, 2, 3)), has_indexes=self._has_indexes)
        self._add_consumers(members)
        return members

    def _create_table(self) -> None:
        members = self._definition()
        router = self.world.rng.choice(self.cluster.routers)
        router.call("CreateTable", members, lambda *answer: self._answered("CreateTable", *answer))
        router.call(
            "DescribeTable",
            {"TableName": TABLE},
            lambda *answer: self._answered("DescribeTable", *answer),
        )
        if not self._is_table_active:
            self.world.after(0.5, self._create_table)

    def _add_consumers(self, members: dict[str, Any]) -> None:
        """The table's own global indexes and stream."""
        if self._has_globals:
            members["GlobalSecondaryIndexes"] = [global_index(name) for name in GLOBAL_INDEXES]
            known = {d["AttributeName"] for d in members["AttributeDefinitions"]}
            members["AttributeDefinitions"] += [
                {"AttributeName": name, "AttributeType": kind}
                for name, kind in TYPES.items()
                if name not in known
            ]
        if self._has_stream:
            members["StreamSpecification"] = {
                "StreamEnabled": True,
                "StreamViewType": "NEW_AND_OLD_IMAGES",
            }

    def _other_tables(self) -> None:
        """Somebody creates and deletes another table again and again."""
        rng = self.world.rng
        if self.fate.is_on:
            members = definition("others", rng.choice((1, 2)), has_indexes=self._has_indexes)
            operation = rng.choice(("CreateTable", "DeleteTable"))
            if operation == "DeleteTable":
                members = {"TableName": "others"}
            rng.choice(self.cluster.routers).call(
                operation, members, lambda *answer: self._answered(operation, *answer)
            )
            self.world.after(rng.expovariate(1.0), self._other_tables)

    def _answered(self, operation: str, status: int, body: dict[str, Any]) -> None:
        code = str(body.get("__type", "")).rpartition("#")[2]
        self.world.log("TABLE", operation, status, code)
        if status == 200:
            table = body.get("Table") or body["TableDescription"]
            is_ours = table["TableName"] == TABLE
            if is_ours and table["TableStatus"] == "ACTIVE" and not self._is_table_active:
                self._is_table_active = True
                self._begin_clients()
        elif status and code not in (
            "ResourceInUseException",
            "ResourceNotFoundException",
            "ServiceUnavailable",
            "InternalServerError",
        ):
            self.world.violate("answer", (operation, status, body))

    def _begin_clients(self) -> None:
        self.clients.begin(4)
        self.drains.begin()
        self.splits.begin()
        if self._has_globals or self._has_stream:
            self.changers.begin()
            self.reader.begin()
            self.index_scrubs.begin()

    # the end

    def _recover(self) -> None:
        """End the clients' work, and wait until every key is served and all replicas agree."""
        world = self.world
        deadline = world.now + RECOVERY_S
        if not world.run(deadline, lambda: self._is_table_active):
            world.violate("no-table", "after healing")
        world.run(world.now + 1.5)
        self.stop()
        served: set[tuple[str, str]] = set()
        for router in self.cluster.routers:
            for key in REGISTERS + COUNTERS:
                self._serve(router, key, served)
        expected = len(self.cluster.routers) * len(REGISTERS + COUNTERS)
        if not world.run(deadline, lambda: len(served) == expected):
            world.violate("not-served", f"{len(served)} of {expected}")
        # Calls that were under way when faults ended.
        world.run(world.now + 0.5)
        for node in self.cluster.nodes:
            node.send_at_once()
        # (A move that was begun when clients ended may send a whole partition, and then another one.)
        self.converge(deadline + REPAIR_S)

    def _check_clients(self) -> bool:
        """Check all that clients were told. Return whether some of their requests are still unanswered."""
        world = self.world
        self.feeds.check()
        self.feeds.check_streams()
        table_id = self.cluster.routers[0].product.catalog.view.tables[TABLE].table_id
        changes = self.feeds.changes_by_item(table_id)
        self.history.check_changes(changes)
        if self.reader.is_on:
            self.history.check_streams(changes, self.reader.by_stream())
        self.reader.is_on = False
        self.index_scrubs.finish()
        are_left = self.clients.give_up()
        check_histories(world, self.clients.histories)
        self.clients.sessions.check(self.clients.histories)
        self.check()
        return are_left

    def _check_reads(self) -> None:
        """Check that a client finds the items, indexes and settings that were asked for."""
        why_not = partial(self.history.why_reads_differ, partial(call, self.cluster))
        wait(self.world, why_not, "not-as-asked", READS_S, poll_s=2.0)

    def _break_one(self) -> None:
        """Whatever happens to one disk, when nothing else is wrong, is found and repaired: also what is sound in
        itself, and only not what the other replicas have.
        """
        world, rng = self.world, self.world.rng
        choices = [
            (node, replica)
            for node in self.cluster.nodes
            for replica in node.replicas.values()
            if replica.item_count and replica.group_id != CATALOG_GROUP
        ]
        node, replica = rng.choice(choices)
        machine = node.machine
        draw = rng.random()
        # A move copies a partition from one replica, which may be the wrong one. So none may begin from here on.
        admins = [process.product for process in self.cluster.admins if process.is_running]
        movers = [each for it in admins for each in it._reconcilers if type(each) is Moves]
        may_move = self._choosing.intersection(movers) or any(it.catalog.view.jobs for it in admins)
        # A replica from a snapshot adds no vote until a scrub has passed, so the wrong one could not be outvoted.
        others = [each for host, each in choices if host is not node]
        is_tied = any(each.is_copy for each in others if each.group_id == replica.group_id)
        if draw < 0.5 and not (may_move or is_tied):
            what = "false " + machine.falsify(rng, replica.start, replica.end)
            world.falsified_groups.add(replica.group_id)
            for moves in movers:
                moves.reconcile = lambda: asyncio.sleep(0)
        elif draw < 0.8:
            damage = rng.choice((machine.flip_record, machine.lose_block, machine.flip_log))
            what = damage(rng)
        else:
            node.end(machine=True)
            machine.wipe()
            world.after(1.0, node.restart)
            what = "wipe"
        world.log("DAMAGE", node.name, what)
        world.stats[f"damage in the end: {what.partition(' ')[0]}"] += 1
        world.has_broken_disks = True
        groups = len(list(self.cluster.routers[0].product.catalog.view.groups()))
        self.converge(world.now + REPAIR_S + groups * REPAIR_GROUP_S)

    def _serve(self, router: RouterProcess, key: str, served: set[tuple[str, str]]) -> None:
        kinds = iter(("add" if key in COUNTERS else "write", "read", "glance"))
        kind = next(kinds)

        def done(ok: bool) -> None:
            nonlocal kind
            if ok:
                kind = next(kinds, "")
            if kind:
                self.world.after(0.05, self.clients.perform, router, kind, key, done)
            else:
                served.add((router.name, key))

        self.clients.perform(router, kind, key, done)

    def difference(self) -> object:
        view = self.cluster.routers[0].product.catalog.view
        if view.jobs or any(table.status != "ACTIVE" for table in view.tables.values()):
            return f"jobs {sorted(view.jobs)}"
        return (
            self.checker.differences(self.cluster.homes())
            or super().difference()
            or self.feeds.difference()
            or (self.feeds.reading_difference(self.reader.by_stream()) if self.reader.is_on else "")
        )


def simulate(seed: int, *, preset: Any = Run, is_tracing: bool = False, **plot: Any) -> World:
    """Play one seed of a `Preset`, whose `play` gets `plot`. What it raises carries the world as `.world`."""
    with stage(seed, is_tracing=is_tracing) as (world, directory, error_log), ExitStack() as stack:
        for patch in preset.bounds_of(seed):
            stack.enter_context(mock.patch.object(*patch))
        if preset.draws_limits(seed):
            stack.enter_context(drawn_limits(world))
        run = preset(world, directory, error_log)
        for patch in run.patches():
            stack.enter_context(mock.patch.object(*patch))
        run.play(**plot)
        del run  # the stage collects its processes
    return world


def staged(
    seed: int, play: Callable[[World, Path, ErrorLog], None], *, is_tracing: bool = False
) -> World:
    """Play on a `stage`, and return its world; as `simulate`."""
    with stage(seed, is_tracing=is_tracing) as (world, directory, error_log):
        play(world, directory, error_log)
    return world


@contextmanager
def stage(seed: int, *, is_tracing: bool = False) -> Iterator[tuple[World, Path, ErrorLog]]:
    """Yield a world, a directory for its disks and its log; then end them. Errors carry the world as `.world`."""
    world = World(seed, is_tracing=is_tracing)
    world.merges_refusals = True
    directory = Path(tempfile.mkdtemp(prefix="quorate-simulation-"))
    # The dead end their links when they are collected: when that is must not depend on how much is allocated.
    was_collecting = gc.isenabled()
    gc.disable()
    try:
        with ErrorLog(world) as error_log, small_bounds():
            yield world, directory, error_log
    except Exited as exit_:  # it would end the whole command without a word
        escaped = Violation("escaped-exit", str(exit_.code))
        escaped.world = world  # type: ignore[attr-defined]
        raise escaped from exit_
    except Exception as error:
        error.world = world  # type: ignore[attr-defined]
        raise
    finally:
        world.end()
        shutil.rmtree(directory, ignore_errors=True)
        collect()
        if was_collecting:
            gc.enable()

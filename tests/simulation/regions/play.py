"""One run of three regions: a table in one of them, replicas in the others, clients and faults everywhere; and what
must hold when all is quiet again.
"""

from collections import Counter
from collections.abc import Callable, Collection, Iterator
from functools import partial
from pathlib import Path
from string import ascii_letters
from typing import Any

import admin.control.tables.exchanges
import admin.control.tables.region_jobs
import storagenode.replicas.leading.versions
import storagenode.workers.expiry.other_regions
import storagenode.workers.expiry.turns
import storagenode.workers.regions.batches
import storagenode.workers.regions.sender
import storagenode.workers.regions.tombstones
from admin.control.regions import horizon, requests
from admin.control.tables.table_jobs import TableJobs
from catalog.regions import region_number
from catalog.rows import JobRow
from datamodel.items.items import decode_item
from datamodel.items.key_encoding import ITEMS_PART, KEYSPACE_SIZE, index_of_key, part_of
from datamodel.items.stored_items import open_record, record_region, record_timestamp
from router.regions import pulls
from storagenode.engines.engine import DATA, data_range, tombstone_range
from storagenode.replicas.replica import Replica
from storagenode.workers.regions import puller, source, steps
from tests.simulation.clusters import checks as cluster_checks
from tests.simulation.clusters import processes as cluster_processes
from tests.simulation.clusters import workload
from tests.simulation.clusters.checks import Checker
from tests.simulation.clusters.cluster import Cluster, Site
from tests.simulation.clusters.copies import call
from tests.simulation.clusters.feeds import Feeds
from tests.simulation.clusters.splits import Splits
from tests.simulation.clusters.walks import TABLE
from tests.simulation.clusters.world import ErrorLog, Process, World
from tests.simulation.parts import Preset, wait
from tests.simulation.patching import Patch
from tests.simulation.regions.expiries import Expiries
from tests.simulation.regions.faults import SKEW_MAX_S, RegionFaults
from tests.simulation.regions.links import RegionNetwork, region_of
from tests.simulation.regions.membership import Membership, table_of
from tests.simulation.regions.truth import Truth, Written, shown
from tests.simulation.regions.writers import MORTAL_S, Writers, table

REGIONS = {"a": "us-east-1", "b": "eu-west-1", "c": "ap-south-1"}
FAULTS_S = 6.0
RECOVERY_S = 60.0
STEP_S = 50.0
MARGIN_S = 1000.0
"""Deletions that are older can be forgotten, whatever clocks say."""
# As `clusters.workload.SMALL`, and less often what one cluster is tried with.
SMALL = (
    (storagenode.workers.regions.sender, "SEND_TIMEOUT_S", 1.0),
    (storagenode.workers.regions.sender, "RETRY_S", (0.05, 0.2, 0.5)),
    (storagenode.workers.regions.sender, "NOTE_S", 0.3),
    (storagenode.workers.regions.sender, "BYTES_MAX", 3_000),
    (storagenode.workers.regions.batches, "RECORDS_MAX", 4),
    (storagenode.workers.regions.tombstones, "INTERVAL_S", 0.7),
    (storagenode.workers.regions.tombstones, "FORGOTTEN_MAX", 2),
    (storagenode.workers.expiry.other_regions, "ASK_TIMEOUT_S", 2.0),
    (storagenode.workers.expiry.turns, "TIMEOUT_S", 7.0),
    (admin.control.tables.exchanges, "TIMEOUT_S", 2.0),
    (cluster_checks, "SAMPLE_S", 1.0),
    (cluster_processes, "SNAPSHOT_RATE", 100_000),
    (cluster_processes, "SCRUB_INTERVAL_S", 20.0),
    (cluster_processes, "SHARD_AGE_S", 4000.0),
)

QUICK_REPAIRS = (
    (cluster_processes, "REGION_REPAIR_INTERVAL_S", 900.0),
    (cluster_processes, "REGION_DELETION_RETENTION_S", 600.0),
    (horizon, "INTERVAL_S", 2.0),
    (horizon, "ASK_TIMEOUT_S", 2.0),
    (requests, "INTERVAL_S", 3.0),
    (puller, "IDLE_S", 2.0),
    (puller, "NOTE_S", 0.2),
    (puller, "FIRST_STRIDE", steps.Stride(4, compares=True)),
    (steps, "PAGE_ENTRIES", 4),
    (steps, "RANGE_ENTRIES", 2),
    (steps, "FINE_RANGE_ENTRIES", 1),
    (steps, "STEP_PAGES", 3),
    (steps, "COMPARE_TIMEOUT_S", 2.0),
    (steps, "FETCH_TIMEOUT_S", 2.0),
    (source, "PAGE_ENTRIES", 4),
    (pulls, "PAGES_MAX", 3),
    (pulls, "VERSIONS_MAX", 5),
)
"""With these, a pass over a few items takes several steps, and `MARGIN_S` brings a repair and a new horizon."""


class Region(Cluster):
    """A cluster, and what is known of it."""

    def __init__(
        self, world: World, directory: Path, letter: str, network: RegionNetwork, nodes: int
    ) -> None:
        regions = {name: f"{name}:7200" for name in REGIONS.values()}
        routers = world.rng.choice((1, 1, 2))
        site = Site(REGIONS[letter], f"{letter}.", regions, nodes, routers)
        super().__init__(world, directory, site, network)
        self.region = site.region
        network.balanced[regions[self.region]] = [router.name for router in self.routers]
        self.feeds = Feeds(world, self.nodes)
        self.checker: Checker

    def items(self) -> tuple[dict[bytes, Written], int]:
        """Items of the table by key, and how many deletions are remembered, as the leaders have them.

        (Partitions of an earlier table of that name may still be there, while its stream can be read.)
        """
        found: dict[bytes, Written] = {}
        deletions = 0
        description = table_of(self)
        table_id = 0 if description is None else description.table_id
        number = region_number(self.region)
        for node in self.nodes:
            for replica in node.replicas.values():
                is_part = replica.table_id == table_id and not index_of_key(replica.start)
                if not is_part or not replica.status.is_leading:
                    continue
                engine = node.machine.engine
                assert engine is not None
                for key, record in engine.raw(*data_range(replica.start, replica.end)):
                    if part_of(key, len(DATA)) == ITEMS_PART:
                        version = record_timestamp(record), record_region(record) or number
                        found[key[len(DATA) + KEYSPACE_SIZE :]] = version, open_record(record)
                deletions += len(list(engine.raw(*tombstone_range(replica.start, replica.end))))
        return found, deletions

    def difference(self) -> str:
        """Why it is not whole and at rest; empty if it is."""
        return self.checker.differences(self.homes()) or self.feeds.difference()


def await_forgetting(
    world: World, remembered: Callable[[], object], pass_time: Callable[[float], None]
) -> None:
    """Let time pass until no deletion is remembered.

    One jump of the clocks is not enough: a pass that is under way then began too early for the last deletions.
    """
    for patience_s in (8.0, 16.0):
        if remembered():
            pass_time(MARGIN_S)
        deadline = world.now + patience_s
        while remembered() and world.now < deadline:
            world.run(world.now + 0.5)
    wait(world, remembered, "deletions-stay", 20.0)


def _has_only_senders(seed: int) -> bool:
    """Return whether the regions must agree without a repair, which would hide a change that a sender has lost."""
    return seed % 3 == 2


class Run(Preset):
    """One seed."""

    nodes = 3
    """The storage nodes of each region."""

    @classmethod
    def bounds_of(cls, seed: int) -> tuple[Patch, ...]:
        backlog = [(cluster_processes, "REGION_BACKLOG_MAX", 10**6)] * _has_only_senders(seed)
        return (*SMALL, *QUICK_REPAIRS, *backlog)

    def __init__(self, world: World, directory: Path, error_log: ErrorLog) -> None:
        self.world = world
        self.network = RegionNetwork(world)
        self.regions = {
            name: Region(world, directory, letter, self.network, self.nodes)
            for letter, name in REGIONS.items()
        }
        self._by_letter = {letter: self.regions[name] for letter, name in REGIONS.items()}
        self.expiries = Expiries(world)
        for region in self.regions.values():
            region.checker = Checker(world, region.nodes, error_log, region.feeds)
        world.after_turn = self._after_turn
        self.faults = RegionFaults(world, self.regions, self.network)
        self.membership = Membership(world, self.regions)
        numbers = [0]
        self.writers = {
            name: Writers(region, name, numbers) for name, region in self.regions.items()
        }
        asked = {name: writers.asked for name, writers in self.writers.items()}
        self.truth = Truth(world, self.regions, asked)
        self.splits = [
            Splits(region, self.faults.fates[name], self.writers[name])
            for name, region in self.regions.items()
        ]
        self._has_expiry = False
        self._has_indexes = world.rng.random() < 0.4

    def patches(self) -> Iterator[Patch]:
        yield Replica, "_perform", self.watched(Replica._perform)
        yield TableJobs, "delete", self.watched_deletion(TableJobs.delete)

    def _after_turn(self, process: Process) -> None:
        self._by_letter[region_of(process)].checker.after_turn(process)

    def watched(self, perform: Any) -> Any:
        """`Replica._perform`, with the truth taken from it."""

        def watching(replica: Replica, entry: Any, index: int) -> None:
            process = self.world.process
            assert process is not None
            region = self._by_letter[region_of(process)]
            self.truth.applied(region.region, replica, entry, index)
            self.expiries.applied(region.region, replica, entry, index)
            region.feeds.applied(replica, entry, index)
            perform(replica, entry, index)

        return watching

    def watched_deletion(self, delete: Any) -> Any:
        """`TableJobs.delete`, which tells the truth that a replica goes."""

        def watching(jobs: TableJobs, job: JobRow) -> Any:
            process = self.world.process
            assert process is not None
            self.truth.dropped(self._by_letter[region_of(process)].region, job.table_id)
            return delete(jobs, job)

        return watching

    def play(self) -> None:
        world, rng = self.world, self.world.rng
        home = rng.choice(list(self.regions))
        self._create(home)
        world.run(world.now + FAULTS_S * (0.8 + 0.6 * rng.random()))
        self.faults.end()
        self._recover()

    def _create(self, home: str) -> None:
        """The table, in one region; then everything begins."""
        world, rng = self.world, self.world.rng
        members = table(rng.choice((1, 1, 2)), has_indexes=self._has_indexes)
        router = self.regions[home].routers[0]
        world.run(0.5)
        call(self.regions[home], "ListTables")
        call(self.regions[home], "CreateTable", **members)
        call(self.regions[home], "Scan", TableName=members["TableName"])
        if rng.random() < 0.6:
            self._enable_expiry(router, members["TableName"])
        # A repair waits for writes that are too far ahead, so it does not end while a fast region goes on writing.
        repairs_first = _has_only_senders(world.seed) and self.faults.may_hold_writes_back()
        if not repairs_first:
            self._begin_writing()
        self.membership.begin()
        if _has_only_senders(world.seed):
            self.membership.leaves = 0
            self._await(lambda: self.membership.difference() or self._unrepaired(), "no-replicas")
            self.network.loses_pulls = True
            for writers in self.writers.values():
                writers.names = ascii_letters  # a later write would hide a lost one too
            if repairs_first:
                self._begin_writing()
        elif rng.random() < 0.3:  # all replicas are there before anything goes wrong
            world.run(world.now + 10.0, lambda: not self.membership.difference())
        self.faults.begin()
        for splits in self.splits:
            splits.begin()

    def _begin_writing(self) -> None:
        for writers in self.writers.values():
            writers.begin(2)

    def _enable_expiry(self, router: Any, name: str) -> None:
        members = {
            "TableName": name,
            "TimeToLiveSpecification": {"Enabled": True, "AttributeName": "e"},
        }

        def answered(status: int, _body: object) -> None:
            self._has_expiry = status == 200

        self.truth.may_expire = True
        router.call("UpdateTimeToLive", members, answered)
        self.world.run(self.world.now + 0.5)

    # the end

    def _recover(self) -> None:
        world = self.world
        for splits in self.splits:
            splits.is_on = False
        world.run(world.now + 1.0)
        for writers in self.writers.values():
            writers.is_on = False
        if self._has_expiry:
            # Random writes seldom leave an item that expires only when all is quiet, which `Expiries` needs.
            for writers in self.writers.values():
                writers.leave_mortal()
        world.run(world.now + 0.5)
        # What a clock that is ahead has written waits for its time; who lets a replica go waits for that as well.
        for _ in range(round(2 * SKEW_MAX_S / STEP_S)):
            self.faults.pass_time(STEP_S)
            world.run(world.now + 0.3)
        self._await(self.membership.difference, "no-replicas")
        self.membership.is_on = False
        self._await(self._unsent, "regions-differ")
        self.network.loses_pulls = False
        self._await(self._difference, "regions-differ")
        self._await(self._unrepaired, "not-repaired")
        # Whoever stood in for another one is done.
        world.run(world.now + storagenode.workers.expiry.turns.TIMEOUT_S)
        clocks_s = {r.region: [node.wall_s() for node in r.nodes] for r in self.regions.values()}
        self.expiries.begin(self.truth.items(), clocks_s)
        for _ in range(2):  # what is left expires, and then its deletions can go
            self.faults.pass_time(MORTAL_S + MARGIN_S)
            self._await(self._unexpired, "never-expired")
            self._await(self._difference, "regions-differ")
            self._await(self._whole, "not-whole")
        await_forgetting(world, self._remembered, self.faults.pass_time)
        for region in self.regions.values():
            region.feeds.check()
            region.feeds.check_streams()
            self._check_scan(region)
        if world.stats["log: a region was restored from an older copy, or founded anew"]:
            world.violate("false-alarm", "no region was restored")
        deletions: Counter[str] = Counter()
        for writers in self.writers.values():
            deletions += writers.deletions
        self.truth.check_stamps()
        self.truth.check_answers(
            set().union(*(writers.puts for writers in self.writers.values())), deletions
        )

    def _check_scan(self, region: Region) -> None:
        """A client reads what was written last."""
        found, members = [], {"TableName": TABLE, "ConsistentRead": True}
        while True:
            page = call(region, "Scan", **members)
            found += page["Items"]
            if "LastEvaluatedKey" not in page:
                break
            members["ExclusiveStartKey"] = page["LastEvaluatedKey"]
        expected = [decode_item(body) for _, body in self.truth.items().values()]
        if len(found) != len(expected) or any(each not in found for each in expected):
            self.world.violate("regions-differ", (region.region, expected, found))

    def _await(self, difference: Callable[[], str], kind: str) -> None:
        wait(self.world, difference, kind, RECOVERY_S, 0.3)

    def _unsent(self) -> str:
        """As `_difference`. But a sender leaves an expiry to a repair if a split has taken the item's key."""
        return self._difference(self.truth.expired_last() if self.truth.has_skipped else ())

    def _difference(self, ignored: Collection[bytes] = ()) -> str:
        """Why regions do not have what was written last."""
        expected = self.truth.items()
        for name, region in self.regions.items():
            items = {key: it for key, it in region.items()[0].items() if key not in ignored}
            if items != expected:
                missing = {k: v for k, v in expected.items() if items.get(k) != v}
                surplus = {k: v for k, v in items.items() if expected.get(k) != v}
                return f"{name}: expected {shown(missing)}, found {shown(surplus)}"
        return ""

    def _unrepaired(self) -> str:
        """Return a partition that has not ended the repairs of its present epoch."""
        for region in self.regions.values():
            for replica in (each for node in region.nodes for each in node.replicas.values()):
                rule, repairs = replica.feed.repair_rule, replica.feed.repairs
                if rule and replica.status.is_leading and not replica.feed.rules.is_closing:
                    epochs = {repairs.pulled_from(each).last.epoch for each in rule.sources}
                    if epochs != {rule.epoch}:
                        return f"{region.region}, group {replica.group_id}: {replica.repair_waits}"
        return ""

    def _unexpired(self) -> str:
        """Which items with a time to live no region has deleted."""
        items = self.truth.items().items()
        left = {key: it for key, it in items if it[1] is not None and "e" in decode_item(it[1])}
        return f"{shown(left)} have not expired" if left and self._has_expiry else ""

    def _remembered(self) -> str:
        """Which region remembers a deletion."""
        for name, region in self.regions.items():
            if deletions := region.items()[1]:
                return f"{name} remembers {deletions} deletions"
        return ""

    def _whole(self) -> str:
        reasons = (region.difference() for region in self.regions.values())
        return self.membership.difference() or next(filter(None, reasons), "")


simulate = partial(workload.simulate, preset=Run)

"""One run of parts that its seed draws: the size of the installation, the operator's events, and the faults.

The clients of `books.py` work all along. Every fifth seed has three regions and a stretch cluster. Two seeds
in five play `global_tables/` instead.
"""

from functools import partial
from itertools import chain

from catalog.rows import CATALOG_GROUP
from tests.simulation.archives.store import SimStore
from tests.simulation.clusters import checks, processes, workload
from tests.simulation.clusters.checks import Checker
from tests.simulation.clusters.cluster import Cluster, Site
from tests.simulation.clusters.drains import Drains
from tests.simulation.clusters.feeds import Feeds
from tests.simulation.clusters.splits import Splits
from tests.simulation.encryption.play import readable_records
from tests.simulation.groups.recovery.losses import Losses
from tests.simulation.mixed.beside_regions import (
    SharedVectors,
    SpareDrains,
    has_drains,
    has_vectors,
)
from tests.simulation.mixed.books import Books
from tests.simulation.mixed.events import Backup, Conversion, Deletion, LockedKey, Recovery, Replica
from tests.simulation.mixed.faults import AllFaults, BadDisks, OpenTransactions
from tests.simulation.mixed.global_tables.play import Run as GlobalTableRun
from tests.simulation.operator.installation import SMALL as QUICK_OPERATIONS
from tests.simulation.parts import Preset, wait
from tests.simulation.strong.checks import Votes
from tests.simulation.strong.faults import Staleness, Storm
from tests.simulation.strong.installation import RELAXED, A, B, C, Installation, Layout
from tests.simulation.strong.play import SMALL as SMALL_CONVERSIONS
from tests.simulation.triggers.play import Triggers
from tests.simulation.vectors.play import Vectors

EVENTS = 3
STORM_S = 3.0
FURTHER_S = 12.0
"""For so long the workloads of other simulators run, which cost more than the books."""
ROUND_TRIPS = {(A, B): 0.02, (B, C): 0.05, (A, C): 0.07}


class Run(Preset):
    """One seed.

    Attributes:
        cluster: The cluster in which the tables are created.
        regions: The installation that it is a part of; None if it is alone.
        has_had_trouble: Whether a fault or an earlier event may still have an effect.
        sizes: The numbers of nodes from which a cluster that is alone draws its own.
    """

    sizes = (3, 3, 6)
    has_had_trouble = False

    @classmethod
    def bounds_of(cls, seed):
        return (
            *RELAXED,
            *QUICK_OPERATIONS,
            *SMALL_CONVERSIONS,
            *readable_records(),
            (checks, "SAMPLE_S", 1.0),
            # Damage is found by these two, and the run waits for that.
            (processes, "SCRUB_INTERVAL_S", 15.0),
            (processes, "FILES_CHECK_S", 5.0),
            (processes, "TOKENS_KEPT_S", 15.0 if seed % 7 == 6 else 600.0),
        )

    def __init__(self, world, directory, error_log):
        self.world, world.archive_store = world, SimStore(world)
        self._fates, self._further, self.losses = [], [], Losses()
        draw = self._draw_regions if world.seed % 5 == 4 else self._draw_cluster
        kinds, others = draw(directory, error_log)
        self.books = Books(self.cluster, self.losses)
        self.open_transactions = OpenTransactions(self.cluster)
        self._splits = Splits(self.cluster, None, self.books)
        events = {kind: kind(self) for kind in dict.fromkeys(kinds)}
        self._events = [events[kind] for kind in kinds]
        self.parts = [self.losses, *events.values(), self.books, self.open_transactions, *others]

    def _draw_cluster(self, directory, error_log):
        """Build one cluster, and return the kinds of events and the further parts."""
        world, rng = self.world, self.world.rng
        site = Site(A, "", {}, rng.choice(self.sizes), 2, rng.choice((1, 2)))
        self.regions, self.cluster = None, (cluster := Cluster(world, directory, site))
        self.checker = Checker(world, cluster.nodes, error_log, Feeds(world, cluster.nodes))
        self._weathers = [partial(kind, cluster) for kind in (AllFaults, AllFaults, BadDisks)]
        kinds = rng.choices((Deletion, Backup, LockedKey, Recovery), (3, 1, 1, 1), k=EVENTS)
        # These parts have no rule for what a recovery may lose.
        further = () if Recovery in kinds else (Drains, Triggers, Vectors)
        self._further = [kind(cluster) for kind in further if rng.random() < 0.15]
        return kinds, [self.checker, *self._further]

    def _draw_regions(self, directory, error_log):
        """Build three regions, and return the kinds of events and the further parts."""
        world, rng = self.world, self.world.rng
        nodes, stretch_nodes = rng.choice((1, 1, 3)), 3
        if has_drains(world.seed):
            nodes, stretch_nodes = rng.choice(((4, 3), (1, 4)))
        layout = Layout(ROUND_TRIPS, {A: nodes}, routers={A: 2}, stretch_nodes=stretch_nodes)
        self.regions = regions = Installation(world, directory, error_log, layout)
        self.cluster, staleness = regions.clusters[A], Staleness(world)
        Votes(regions)
        self._weathers = [partial(Storm, regions, staleness), partial(BadDisks, regions.stretch)]
        kinds = [
            rng.choice((Conversion, Conversion, Replica)),
            rng.choice((Deletion, Backup, Replica)),
        ]
        drains = [SpareDrains(it) for it in regions.all_clusters() if len(it.nodes) > 3]
        self._further = [*drains, *([SharedVectors(regions)] if has_vectors(world.seed) else ())]
        return rng.sample(kinds, len(kinds)), [regions, staleness, *self._further]

    def play(self, only=""):
        """Play the run. A search saves time with `only`: just the first event is played, if it is of that kind."""
        if only:
            self._events = [each for each in self._events[:1] if type(each).__name__ == only]
        if self._events:
            super().play()

    def disturb(self):
        for part in self._further:
            self.world.after(FURTHER_S, part.stop)
        for event in self._events:
            self.books.rush(12, 1.0)
            self.world.run(self.world.now + 1.0)
            self.world.log("STEP", type(event).__name__)
            event.happen()
            self.has_had_trouble = True
            self.world.stats[f"events: {type(event).__name__}"] += 1
            self.await_calm()
            for _ in range(6):
                self.books.journals.repeat_one()

    def make_trouble(self, table):
        """Return at a bad moment for the operator: amid transactions on a table, and mostly just before faults."""
        world, rng = self.world, self.world.rng
        self.books.rush(25, 1.5)
        if rng.random() < 0.3:
            self._splits.split_any()
        self.open_transactions.await_decision(table)
        if (draw := rng.random()) < 0.4:
            self.open_transactions.abandon(table)
        elif draw < 0.8:
            world.after(0.3 * rng.random() ** 2, self.open_transactions.abandon, table)
        if rng.random() < 0.7:
            self._fates.append(fate := rng.choice(self._weathers)())
            world.archive_store.is_faulty = True
            fate.begin()
            world.after(STORM_S * (0.3 + rng.random()), fate.end)

    def await_calm(self):
        """Wait until the faults have ended, and all processes of the cluster run."""
        world = self.world
        wait(world, lambda: any(fate.is_on for fate in self._fates), "never")
        world.archive_store.is_faulty = False
        world.run(world.now + 0.5)
        wait(world, lambda: not all(each.is_running for each in self.cluster.processes), "never")

    def difference(self):
        if self.regions is not None:
            reasons = (
                each.difference() or each.open_transactions()
                for each in self.regions.all_clusters()
            )
            further = (part.difference() for part in self._further)
            return next(filter(None, chain(reasons, further)), "")
        if jobs := self.cluster.routers[0].product.catalog.view.jobs:
            return f"jobs {sorted(jobs)}"
        return super().difference() or self.checker.differences(self.cluster.homes())


class DeletionRun(Run):
    """The only event deletes a journal, of which a partition has just lost all its nodes while it held a decision.

    Those are the three of six nodes that have no copy of the catalog. The transaction's router dies too.
    """

    sizes = (6,)

    def __init__(self, world, directory, error_log):
        super().__init__(world, directory, error_log)
        self._events, self.books.partitions = [Deletion(self)], (2,)

    def _draw_regions(self, directory, error_log):
        return self._draw_cluster(directory, error_log)

    def make_trouble(self, table):
        far = [node for node in self.cluster.nodes if CATALOG_GROUP not in node.replicas]
        self.books.rush(60, 6.0)
        self.open_transactions.await_new_decision(table, far, 6.0)
        for victims, down_s in ((self.cluster.routers, 0.1), (far, 4.0)):
            for process in victims:
                process.end(machine=False)
                self.world.after(down_s, process.restart)


def simulate(seed, **options):
    """Play a seed, and return its world. A search that names an event gets the kind of run that has it."""
    is_global = "event" in options or ("only" not in options and seed % 5 in (0, 3))
    options.setdefault("preset", GlobalTableRun if is_global else Run)
    return workload.simulate(seed, **options)

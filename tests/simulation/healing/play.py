"""One run: three storage nodes do long work under steady writes. python -m tests.simulation healing --seeds 0:1000

A copy of the table takes about eight seconds here, and the writes of that time are larger than the table. The
seed's remainder chooses the first event, so that any nine seeds in a row have all kinds.
"""

import random
from dataclasses import dataclass
from functools import partial

from storagenode.engines import snapshot_bounds
from storagenode.repair import scrub_pace, scrubbing
from storagenode.snapshots import installing, snapshot_receiving, snapshot_sending
from storagenode.workers.archive import base_copies
from tests.simulation.archives.store import SimStore
from tests.simulation.clusters import checks, processes, workload
from tests.simulation.clusters.checks import Checker
from tests.simulation.clusters.cluster import Cluster, Site
from tests.simulation.clusters.feeds import Feeds
from tests.simulation.healing import events
from tests.simulation.healing.faults import Faults
from tests.simulation.healing.space import Space
from tests.simulation.healing.states import States
from tests.simulation.healing.work import Work
from tests.simulation.healing.writers import Writers
from tests.simulation.parts import Preset, wait

EVENTS = (
    events.LostDisk,
    events.LongOutage,
    events.ShortOutage,
    events.Backup,
    events.Backfill,
    events.Scrub,
    events.Recovery,
    events.Move,
    events.SecondLoss,
)
COPY_RATE = 14_000
LAG_MAX = 5
"""A replica that is no more entries behind the newest one has caught up."""


@dataclass(frozen=True)
class Limits:
    """What a seed draws.

    Attributes:
        events: The kinds of its events.
        log_bytes: The log's share of each disk.
        pinned_bytes: What a snapshot of the engine may pin.
    """

    events: tuple[type[events.Event], ...]
    log_bytes: int
    pinned_bytes: int

    @classmethod
    def of(cls, seed):
        chance = random.Random(f"healing {seed}")
        kinds = (EVENTS[seed % len(EVENTS)],)
        if chance.random() < 0.4:  # a copy of what the first event has left
            kinds += (chance.choice((events.LongOutage, events.LostDisk)),)
        if events.ShortOutage in kinds:
            shares = (250_000,) if events.LongOutage in kinds else (250_000, 450_000)
        elif {events.LongOutage, events.Recovery, events.SecondLoss}.intersection(kinds):
            shares = (50_000, 100_000)
        else:
            shares = (50_000, 100_000, 1_000_000)
        pinned = chance.choice((40_000, 100_000, 1_000_000))
        return cls(kinds, chance.choice(shares), pinned)


class Run(Preset):
    """One seed."""

    settle_s = 30.0

    @classmethod
    def bounds_of(cls, seed):
        draw = random.Random(f"copies {seed}").choice
        return (
            (snapshot_sending, "CHUNK_BYTES", draw((1_500, 2_500))),
            (snapshot_sending, "CHANGES_BYTES", draw((1_500, 1_000_000))),
            (snapshot_sending, "CHANGED_KEYS_MAX", draw((16, 1_000, 1_000))),
            (snapshot_receiving, "WINDOW_CHUNKS", draw((1, 8))),
            (installing, "BUFFER_BYTES", draw((0, 3_000))),
            (installing, "SAVE_S", draw((0.0, 0.3, 2.0))),
            (processes, "SNAPSHOT_RATE", COPY_RATE),
            (processes, "ARCHIVE_COPY_RATE", COPY_RATE),
            (base_copies, "PART_BYTES", 5_000),
            (base_copies, "SLICE_RECORDS", 2),
            (scrub_pace, "BYTES_PER_S", 2 * COPY_RATE),
            (scrubbing, "PIECE_BYTES_MIN", 5_000),
            (scrubbing, "TIMEOUT_S", 30.0),
            (processes, "BACKFILL_RATES", (15.0, 15.0)),
            (processes, "REPLACE_AFTER_S", 600.0),
            # Other simulators run these all the time. Here they would only cost time.
            (checks, "SAMPLE_S", 2.0),
            (processes, "SCRUB_INTERVAL_S", 0.0),
            (processes, "TTL_INTERVAL_S", 20.0),
            (processes, "FILES_CHECK_S", 5.0),
        )

    def __init__(self, world, directory, error_log):
        self.world, world.archive_store = world, SimStore(world)
        self.limits = Limits.of(world.seed)
        world.log("LIMITS", self.limits)
        self.cluster = cluster = Cluster(world, directory, Site(processes.REGION, "", {}, 3, 1))
        for node in cluster.nodes:
            node.set_log_share(self.limits.log_bytes)
        self.checker = Checker(world, cluster.nodes, error_log, Feeds(world, []))
        self.fate, self.writers, self.states = Faults(cluster), Writers(cluster), States(cluster)
        self.space = Space(cluster, self.limits, self.writers)
        self.work = Work(cluster, self.states)
        self.parts = [self.writers, self.states, self.space, self.work]

    def patches(self):
        # These come after the limits that all simulators draw, since the checkers must know them.
        yield snapshot_bounds, "ROOM_SHARE", 0.0
        yield snapshot_bounds, "PINNED_BYTES_MIN", self.limits.pinned_bytes
        yield from super().patches()

    def disturb(self):
        world = self.world
        for kind in self.limits.events:
            world.run(world.now + 0.5 + world.rng.random())
            wait(world, self.why_not_whole, "never-ends", poll_s=0.1)
            world.log("STEP", kind.__name__)
            self.work.reset()
            world.stats[f"events: {kind.__name__}"] += 1
            kind(self).happen()

    def why_not_whole(self):
        """Return why not every partition has three voters that serve and keep up; empty if all have."""
        nodes = {node.node_id: node for node in self.cluster.nodes}
        for group, homes in self.cluster.homes().items():
            replicas = [nodes[each].replicas.get(group) for each in homes & nodes.keys()]
            indexes = [each.applied_index for each in replicas if each and each.status.serves]
            if len(homes) != 3 or len(indexes) != 3 or max(indexes) - min(indexes) > LAG_MAX:
                return f"group {group} lacks a replica"
        jobs = self.cluster.routers[0].product.catalog.view.jobs
        return f"jobs {sorted(jobs)}" if jobs else ""

    def difference(self):
        homes = self.cluster.homes()
        return self.why_not_whole() or self.checker.differences(homes) or super().difference()


simulate = partial(workload.simulate, preset=Run)

"""One run: a cluster's capacity is measured, then it is overloaded, and then it must serve as before.

Seeds take the plots and the kinds of requests in turn, and draw the rest. No other fault happens, so whatever a
client suffers is the doing of the load.
"""

from dataclasses import replace
from functools import partial

from admin.composition import SplitLimits
from raft.group import Settings
from storagenode.engines.cold_reads import readers
from tests.simulation.clusters import processes, workload
from tests.simulation.clusters.cluster import Cluster, Site
from tests.simulation.overload.checks import Leaders, summary, unserved, wrong_writes
from tests.simulation.overload.clients import DONE, HASTY, ONCE, PATIENT, Clients
from tests.simulation.overload.costs import Costs
from tests.simulation.overload.requests import BUSY, PLACES, QUIET, Tables
from tests.simulation.parts import Preset, wait
from tests.simulation.patching import no

PLOTS = ("stall", "surge", "crowd", "surge")
KINDS = ("batch", "query", "scan", "single", "mixed", "transaction", "put")
CHEAP_KINDS = ("single", "transaction", "put")
"""These overload the routers, which are slower in their runs. The others overload storage nodes."""

HOT_SHARE = 0.3
"""In this share of the runs the load meets a single partition."""
PATIENCES = (PATIENT, HASTY)
WORKERS = 8
"""Capacity is what so many waiting workers get."""
USUAL_LOAD = 0.7
SURGE_GOODPUT = {2: 0.8, 5: 0.6}
"""The least successes at each load, both as multiples of the capacity."""
CROWD_GOODPUT = 0.9
QUEUED_S = 2.0
"""A crowd that the cluster can serve within this time must not be refused."""
BYSTANDERS_RATE = 3.0
CALM_S, OVERLOAD_S, STALL_S, RETURN_S = 3.0, 10.0, 3.0, 10.0
CROWD_CALM_S, CROWD_S = 12.0, 30.0
"""A crowd's goodput is held to within a tenth of the capacity, so both are measured for longer. Writes end in
groups, which makes a rate over a few seconds uncertain by a twentieth."""
ONSET_S = 2.0
"""Goodput counts from so long after the overload began."""


class Run(Preset):
    bounds = (
        # The product's own limits hold. Only a page looks at the clock more often, since its items are so slow.
        *((at, name, getattr(at, name)) for at, name, _ in workload.SMALL if at is not readers),
        (processes, "SETTINGS", Settings(log_segment_bytes=1 << 20)),
        (processes, "REPLACE_AFTER_S", 600.0),
        (processes, "has_cold_reads", no),
        (processes.StorageProcess, "scrubs", False),
    )
    draws_limits = staticmethod(no)

    def __init__(self, world, directory, error_log):
        rng, self.world, self._error_log = world.rng, world, error_log
        self._plot, kind = PLOTS[world.seed % len(PLOTS)], KINDS[world.seed % len(KINDS)]
        routers, is_hot = rng.randint(1, 3), rng.random() < HOT_SHARE
        self._patience = rng.choice(PATIENCES)
        self._times, self._workers = rng.choice(list(SURGE_GOODPUT)), rng.choice((64, 256))
        self._cluster = cluster = steady_cluster(world, directory, routers)
        costs = Costs(world, 0.004 * routers if kind in CHEAP_KINDS else 0.0002)
        self._tables, self._leaders = tables, leaders = Tables(cluster), Leaders(world)
        self.parts = tables, leaders, costs

        def clients(make, table, places):
            return Clients(cluster, costs, partial(make, table, places))

        self._load = clients(getattr(tables, kind), BUSY, PLACES[:1] if is_hot else PLACES)
        self._bystanders = {"quiet-table": clients(tables.single, QUIET, PLACES)}
        if is_hot:
            # They ask as the load does, so only their keys tell them apart. A Scan names no key.
            alike = getattr(tables, "query" if kind == "scan" else kind)
            self._bystanders["other-partitions"] = clients(alike, BUSY, PLACES[1:])
        self._title = f"{kind}, {routers} routers, timeout {self._patience.timeout_s:.0f} s"
        self._title += ", hot partition" * is_hot
        self._served = []  # for each time without refusals: the kind of violation, its start and end
        self._found = []  # judged in the end, so that a failing seed shows all that went wrong
        self._excused = (0.0, 0.0)

    def disturb(self):
        world = self.world
        measured_s = CROWD_CALM_S if self._plot == "crowd" else CALM_S
        self._load.work(WORKERS, 1 + measured_s)
        began = self._pass(2 + measured_s)
        self._capacity = self._load.goodput(began + 1, began + 1 + measured_s)
        self._title += f", capacity {self._capacity:.0f}/s"
        self._load.arrive(USUAL_LOAD * self._capacity, CALM_S, self._patience)
        self._served.append(("refused-below-capacity", began, world.now + CALM_S))
        self._pass(CALM_S + 0.5)
        getattr(self, f"_{self._plot}")()
        self._served.append(("service-not-back", world.now - CALM_S, world.now))
        everybody = self._load, *self._bystanders.values()
        self._attempts = [each for clients in everybody for each in clients.attempts]
        wait(world, lambda: not all(each.outcome for each in self._attempts), "no-answer")
        for since in range(int(began), int(world.now)):
            world.log("SENT AT", since, summary(self._load.sent(since, since + 1)))

    def _pass(self, seconds):
        """Let time pass while the bystanders call, and return when it began."""
        began = self.world.now
        for clients in self._bystanders.values():
            clients.arrive(BYSTANDERS_RATE, seconds, ONCE)
        self.world.run(began + seconds)
        return began

    def _surge(self):
        self._title += f", surge of {self._times} times"
        self._load.arrive(self._times * self._capacity, OVERLOAD_S, self._patience)
        self._endure(OVERLOAD_S, SURGE_GOODPUT[self._times])

    def _crowd(self):
        self._title += f", crowd of {self._workers}"
        self._load.work(self._workers, CROWD_S)
        if self._workers < QUEUED_S * self._capacity:
            now = self.world.now
            self._served.append(("waiting-workers-refused", now, now + CROWD_S))
        self._endure(CROWD_S, CROWD_GOODPUT)

    def _endure(self, seconds, least):
        """Let the overload pass, judge its goodput, and go on at half the capacity."""
        began = self._pass(seconds)
        share = self._load.goodput(began + ONSET_S, self.world.now) / self._capacity
        self._title += f", goodput {share:.2f}"
        if share < least:
            self._found.append(("goodput", f"{share:.2f} of the capacity, not {least}"))
        # A crowd is there until its last worker has an answer. The backlog of a surge is the cluster's to shed.
        while self._plot == "crowd" and not all(each.outcome for each in self._load.attempts):
            self._pass(1.0)
        self._load.arrive(self._capacity / 2, RETURN_S + CALM_S, self._patience)
        self._pass(RETURN_S + CALM_S)

    def _stall(self):
        """Pause all storage nodes or all routers under the usual load, which excuses failures for a while."""
        world, kind = self.world, self.world.rng.choice(("nodes", "nodes", "routers"))
        self._title += f", stall of {kind}"
        self._load.arrive(USUAL_LOAD * self._capacity, STALL_S + RETURN_S + CALM_S, self._patience)
        self._excused = world.now - ONSET_S, world.now + STALL_S + RETURN_S
        if kind == "nodes":
            self._leaders.stop()
        for process in getattr(self._cluster, kind):
            process.pause(STALL_S)
        self._pass(STALL_S + RETURN_S + CALM_S)

    def check(self):
        found = self._error_log.found[:1]
        found += list(wrong_writes(self._attempts, self._tables.stored()))[:1]
        for kind, since, until in self._served:
            if text := unserved(self._load.sent(since, until)):
                found.append((kind, text))
        found += self._found
        for name, clients in self._bystanders.items():
            since, until = self._excused
            judged = [each for each in clients.attempts if not since <= each.sent < until]
            self.world.log("BYSTANDERS", name, summary(judged))
            if {each.outcome for each in judged} != {DONE}:
                found.append((f"{name}-failed", summary(judged)))
        if self._leaders.changes:
            found.append(("election-by-load", self._leaders.changes[:3]))
        self.world.log("RUN", self._title)
        if found:
            self.world.violate(found[0][0], f"{self._title}: {found}")


def steady_cluster(world, directory, routers):
    """Return a cluster whose network and disks have no hiccups, and whose partitions stay as they are."""
    cluster = Cluster(world, directory, Site(processes.REGION, "", {}, 3, routers))
    cluster.network.delay = lambda: 0.0002 + 0.001 * world.rng.random()
    for node in cluster.nodes:
        node.disk_delay = lambda: 0.0003 + 0.004 * world.rng.random()
    for admin in cluster.admins:
        admin.options = replace(admin.options, split_limits=SplitLimits(0, 0, 0))
    return cluster


simulate = partial(workload.simulate, preset=Run)

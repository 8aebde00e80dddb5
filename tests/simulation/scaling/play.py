"""One run: a cluster has or grows to twelve storage nodes, and some of them leave, under load and faults.

The clients, the faults and their checks are those of `clusters`. In the end the cluster must come to rest on its
copysets.
"""

from dataclasses import dataclass, replace
from functools import partial
from unittest import mock

import grpc

from admin.control import nodes, status_timeouts
from admin.control.moves import choice, mover, repair
from admin.control.moves.repair import Repair
from admin.control.tables import partitions
from proto.admin_pb2 import ClusterStatusRequest, CopysetState
from proto.admin_pb2_grpc import AdminServiceStub
from runtime.cluster.routing import group_map, leader_search
from storagenode.replicas import checkpoints
from storagenode.workers.streams import trimming
from tests.simulation.campaigns.effects import took_effect
from tests.simulation.clusters import processes, workload
from tests.simulation.clusters.changes import global_index
from tests.simulation.clusters.clients import definition
from tests.simulation.clusters.cluster import Site
from tests.simulation.clusters.faults import Fate
from tests.simulation.clusters.network import SimChannel
from tests.simulation.clusters.processes import REGION, grpc_address
from tests.simulation.clusters.splits import CROWD, CROWD_S
from tests.simulation.clusters.transactions import SimulatedTransactions
from tests.simulation.clusters.walks import TABLE
from tests.simulation.clusters.workload import REPAIR_S, Run
from tests.simulation.parts import finish
from tests.simulation.patching import mutated
from tests.simulation.scaling.placement import BOUNDS, Placement
from tests.simulation.scaling.turnover import Turnover

FAULTS_S = 3.5
GROWTH_S = 1.0
"""Within this time the nodes of a growing cluster start."""
START_S = 20.0
STATUS_S = 5.0
STILL_RUNS = 2.2
"""For so many runs of the reconciler a settled cluster is watched. It acts on what it has seen twice."""
CLIENT_RATE = 4.0
"""Steps of a client in a second. It is low, because the CPU of a run is better spent on moves."""
PARTITIONS = 3
"""Of the clients' table, and as many of its index. With the tables of transactions, each set gets about three."""
REPLACE_AFTER_S = 2.0
DAMAGE_EVERY = 4
"""Only every so many seeds damage disks. Damage needs frequent scrubs, and those are dear."""
PRESSURE_EVERY = 3
"""In every so many seeds all processes are short of cores, and a crowd of clients comes."""
# Bounds that a dozen partitions reach. They end with the faults, since the rest would come much later under them.
TIGHT_BOUNDS = BOUNDS | {"moves": 6, "moves to a node": 2}
TIGHT = (
    (choice, "MOVES_MAX", TIGHT_BOUNDS["moves"]),
    (choice, "TRANSFERS_PER_NODE", TIGHT_BOUNDS["moves to a node"]),
)
# Pauses so short that many moves meet faults.
SMALL = (
    (mover, "INTERVAL_S", 0.6),
    (mover, "SETTLE_S", 0.1),
    (mover, "LET_GO_AFTER_S", 3.0),
    (repair, "INTERVAL_S", 1.0),
    (status_timeouts, "STATUS_TIMEOUT_S_MIN", 0.3),
    (nodes, "CALL_TIMEOUT_S", 0.5),
    (nodes, "CHANGE_TIMEOUT_S", 1.0),
)
# Polls made rarer. At their usual pace they are a third of all messages.
RARE = (
    (group_map, "DISCOVER_INTERVAL_S", 1.0),
    (group_map, "ASKED_NODES", 3),
    (leader_search, "ASK_S_MIN", 0.02),
    (leader_search, "ASK_S_MAX", 0.1),
    (checkpoints, "POLL_INTERVAL_S", 0.5),
    (processes, "TTL_INTERVAL_S", 60.0),
    (trimming, "INTERVAL_S", 2.0),
)


@dataclass(frozen=True)
class Shape:
    """How a cluster begins.

    Attributes:
        name: For the run's figures.
        zones: How many nodes each zone gets.
        grows: Whether all but three of them join only when the tables are in use.
        is_scattered: Whether each partition begins on any node of each zone, as older releases can leave it.
    """

    name: str
    zones: tuple[int, ...]
    grows: bool = False
    is_scattered: bool = False


SHAPES = (
    Shape("new", (4, 4, 4)),
    Shape("grown", (4, 4, 4), grows=True),
    Shape("scattered", (4, 4, 4), is_scattered=True),
    Shape("unequal", (5, 4, 3)),
    Shape("grown unequal", (6, 4, 2), grows=True),
    Shape("scattered unequal", (2, 5, 5), is_scattered=True),
    Shape("four zones", (3, 3, 3, 3), is_scattered=True),
)
"""Seeds take them in turn. Their number is prime, so that each meets all else that a seed's remainder decides."""


def has_damage(world):
    return world.seed % DAMAGE_EVERY == 0


class ScalingFate(Fate):
    """The faults of a cluster, and crashes of those who take part in a move."""

    def kinds(self):
        # Moves wait while a replica is down, so at the full rates few would run before the faults end.
        left_out = (self._move, *(() if has_damage(self._world) else (self._damage,)))
        return tuple((rate / 2, fault) for rate, fault in super().kinds() if fault not in left_out)

    def watch(self, node):
        """Let a node that joins crash behind its syncs, as the others do."""
        node.on_sync = self._at_sync

    def strike_move(self, job):
        """Now and then, end a move's source, target, leader or admin while it is under way."""
        world = self._world
        if not self.is_on or world.rng.random() > 0.15:
            return
        world.stats["moves struck"] += 1
        parties = [n for n in self._cluster.nodes if n.node_id in job.args.values()]
        draw = world.rng.random()
        if parties and draw < 0.6:
            world.after(0.5 * world.rng.random(), self._crash_party, job, world.rng.choice(parties))
        elif draw < 0.85:
            self.strike(job.args["group"])
        else:
            self.end_admins()

    def _crash_party(self, job, node):
        jobs = self._cluster.admins[0].product.catalog.view.jobs
        if self.is_on and node.is_running and job.job_id in jobs:
            took_effect("the source or the target of a move died amid it")
        self._crash_one(node)


class ScalingRun(Run):
    """One seed."""

    bounds = (*SMALL, *RARE)

    def __init__(self, world, directory, error_log):
        site = Site(REGION, "", {}, nodes=3, routers=2, admins=world.rng.choice((1, 2)))
        super().__init__(world, directory, error_log, site)
        self.shape = SHAPES[world.seed % len(SHAPES)]
        world.cpu_pressure = world.seed % PRESSURE_EVERY == 0
        self.fate = ScalingFate(self.cluster)
        self.fate.is_on = False
        self.turnover = Turnover(self.cluster, self.drains, self._equip)
        for node in self.cluster.nodes:
            self._equip(node)
        for admin in self.cluster.admins:
            admin.options = replace(admin.options, replace_after_s=REPLACE_AFTER_S)
        self.placement = Placement(self.cluster, self.turnover.staying, self.fate.strike_move)
        self.transactors = SimulatedTransactions(self.cluster, self.clients)
        self.transactors.tables = {"lists": 2, "accounts": 2}
        self.clients.rate = self.transactors.rate = CLIENT_RATE
        self.reader.is_on = self.index_scrubs.is_on = False

    def patches(self):
        yield from super().patches()
        yield Repair, "_replace", self.placement.watched(Repair._replace)

    def _equip(self, node):
        node.scrubs = has_damage(self.world)
        if self.fate.is_on:
            self.fate.watch(node)

    def play(self):
        with mutated((*TIGHT, (self.placement, "bounds", TIGHT_BOUNDS))):
            self._change_under_faults()
        for node in self.cluster.nodes:
            node.send_at_once()
        self._recover()
        self._come_to_rest()
        self._check_clients()
        self._check_reads()

    def _change_under_faults(self):
        world, rng = self.world, self.world.rng
        world.stats[f"clusters {self.shape.name}"] += 1
        founded = [node.az for node in self.cluster.nodes]
        zones = [
            az
            for number, count in enumerate(self.shape.zones)
            for az in [f"az{number}"] * (count - founded.count(f"az{number}"))
        ]
        if not self.shape.grows:
            for az in zones:
                self.turnover.join(az)
        self._create_tables()
        if self.shape.grows:
            for az in zones:
                world.after(GROWTH_S * rng.random(), self.turnover.join, az)
        else:
            self.turnover.change()
        world.after(GROWTH_S + rng.random(), self.turnover.change)
        # Faults begin with the first move, so that they meet moves at all of their steps.
        world.run(world.now + REPLACE_AFTER_S, lambda: bool(self.placement.moves))
        self.fate.is_on = True
        self.fate.begin()
        world.after(FAULTS_S * rng.random(), self.splits.split_any)
        if world.cpu_pressure:
            world.after(FAULTS_S * rng.random(), self.clients.crowd, CROWD, CROWD_S)
        world.run(world.now + FAULTS_S)
        self.fate.end()
        world.stats["moves begun under faults"] += len(self.placement.moves)

    def _create_tables(self):
        world, view = self.world, lambda: self.cluster.routers[0].product.catalog.view
        world.run(0.3)
        if not world.run(START_S, lambda: len(view().nodes) == len(self.cluster.nodes)):
            world.violate("not-registered", sorted(view().nodes))
        place = self._scatter if self.shape.is_scattered else partitions.place_partitions
        with mock.patch.object(partitions, "place_partitions", place):
            self._create_table()
            self.transactors.begin()
            if not world.run(START_S, lambda: self._is_table_active):
                world.violate("no-table", f"after {START_S} s without faults")

    def _scatter(self, candidates, count, *_):
        rng, zones = self.world.rng, {}
        for each in candidates:
            zones.setdefault(each.az, []).append(each.node_id)
        return [
            tuple(rng.choice(zones[az]) for az in rng.sample(sorted(zones), 3))
            for _ in range(count)
        ]

    def _definition(self):
        members = definition(TABLE, PARTITIONS, has_indexes=self._has_indexes)
        members["GlobalSecondaryIndexes"] = [global_index("of-v")]
        if not self._has_indexes:
            members["AttributeDefinitions"].append({"AttributeName": "v", "AttributeType": "N"})
        return members

    def _begin_clients(self):
        self.clients.begin(3)

    def difference(self):
        if self.turnover.unfinished:
            return f"{sorted(self.turnover.unfinished)} have not left"
        return super().difference()

    def _come_to_rest(self):
        """Once `quorate status` calls the copysets settled, they must be the right ones, and nothing may move."""
        world = self.world
        deadline = world.now + REPAIR_S
        while not (state := self._copyset_state()).is_settled:
            if world.now > deadline:
                world.violate("not-settled", str(state))
            world.run(world.now + mover.INTERVAL_S / 2)
        self.placement.check_rest(self.turnover.staying)
        world.run(world.now + STILL_RUNS * mover.INTERVAL_S)
        self.converge(deadline)

    def _copyset_state(self):
        client = self.cluster.routers[0]
        channel = SimChannel(
            self.cluster.network, client, grpc_address(self.cluster.admins[0].name)
        )
        ask = partial(AdminServiceStub(channel).ClusterStatus, timeout=STATUS_S)

        async def copysets():
            return (await ask(ClusterStatusRequest())).copysets

        try:
            return finish(client, copysets())
        except grpc.aio.AioRpcError:
            return CopysetState()


simulate = partial(workload.simulate, preset=ScalingRun)

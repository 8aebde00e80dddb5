"""Regions in which a replica is being filled, while calls between them are lost and regions are restored."""

from functools import partial
from itertools import permutations

from tests.simulation.clusters.cluster import Cluster, Site
from tests.simulation.clusters.copies import call, create, images_of, put, replace_disks
from tests.simulation.clusters.workload import staged
from tests.simulation.patching import mutated
from tests.simulation.regions.links import RegionNetwork, region_of
from tests.simulation.regions.play import SMALL
from tests.simulation.regions.restores import TABLE, Scene

REGIONS = {"a": "us-east-1", "b": "eu-west-1", "c": "ap-south-1"}
ENDPOINTS = {name: f"{name}:7200" for name in REGIONS.values()}
PLACE = {"TableName": TABLE, "Key": {"pk": {"S": "stock"}}}
ADD = PLACE | {"UpdateExpression": "ADD v :one", "ExpressionAttributeValues": {":one": {"N": "1"}}}
LONG_S = 15.0
SETTLING_S = 90.0
METHODS = ("Apply", "Beat", "ShareTable", "DescribeTable")


class HeldCopies(RegionNetwork):
    """Loses the items that the regions in `held` send, and the `held_calls`: (from, to, method)."""

    held = ""
    held_calls = ()
    lost = 0

    def reach(self, client, address, path, called_at):
        method = path.rpartition("/")[2]
        calls = [(source, ENDPOINTS[REGIONS[to]], name) for source, to, name in self.held_calls]
        is_held = method == "Apply" and region_of(client) in self.held
        if is_held or (region_of(client), address, method) in calls:
            self.lost += 1
            return "lost"
        return super().reach(client, address, path, called_at)


class Regions:
    """The table has one item in region a. Once `add_held` has returned, b has a replica that lacks it."""

    def __init__(self, world, directory, letters):
        self.world, self.network = world, HeldCopies(world)
        self.network.late = 0.0
        for letter in letters:
            site = Site(REGIONS[letter], f"{letter}.", ENDPOINTS, 3, 1)
            cluster = Cluster(world, directory, site, self.network)
            self.network.balanced[ENDPOINTS[REGIONS[letter]]] = [cluster.routers[0].name]
            setattr(self, letter, cluster)
        create(self.a, TABLE)
        put(self.a, TABLE, stock=100)

    def add(self, letter):
        updates = [{"Create": {"RegionName": REGIONS[letter]}}]
        call(self.a, "UpdateTable", TableName=TABLE, ReplicaUpdates=updates)

    def add_held(self):
        self.network.held = "ac"
        self.add("b")
        self.wait()
        assert self.network.lost

    def await_active(self, cluster):
        deadline = self.world.now + 60
        while not Scene.is_settled(cluster, TABLE):
            assert self.world.now < deadline
            self.world.run(self.world.now + 0.02)

    def error_in_b(self, operation, members):
        answers = []
        self.b.routers[0].call(operation, members, lambda _, body: answers.append(body))
        self.world.run(self.world.now + 30, answers.__len__)
        return answers[0].get("__type", "").rpartition("#")[2]

    def status_in_b(self):
        return call(self.b, "DescribeTable", TableName=TABLE)["Table"]["TableStatus"]

    def wait(self, seconds=LONG_S):
        self.world.run(self.world.now + seconds)

    def add_c(self):
        self.add("c")
        self.await_active(self.a)

    def check_waits_then_serves(self, cluster):
        """The region's replica is closed while its copy is held, and has the item when it opens."""
        self.wait()
        assert call(cluster, "DescribeTable", TableName=TABLE)["Table"]["TableStatus"] == "CREATING"
        self.network.held, self.network.held_calls = "", ()
        added = call(cluster, "UpdateItem", 60, **ADD, ReturnValues="ALL_NEW")
        assert added["Attributes"]["v"] == {"N": "101"}
        self.await_active(self.a)
        self.await_active(self.b)

    def lose_a(self):
        for process in self.a.processes:
            process.end(machine=True)
        self.wait()
        assert self.status_in_b() == "CREATING"


def bring_back(cluster, images=()):
    """Stop a region, and start it on these disks or on empty ones."""
    replace_disks(cluster, images)
    for process in cluster.processes:
        process.restart()


def play(scene, letters="ab", seed=0, is_tracing=False):
    with mutated(SMALL):
        return staged(
            seed,
            lambda world, directory, _: scene(Regions(world, directory, letters)),
            is_tracing=is_tracing,
        )


def simulate(seed, *, is_tracing=False):
    """Run a seed, and return its world."""
    return play(restores_while_filling, "abc", seed, is_tracing)


def restores_while_filling(regions):
    """Add a replica under seeded faults. No region may ever say that the item is missing, and all must settle.

    Regions a and c have the item from the start, and a never loses its disks, so the item always exists.
    """
    world, network, rng = regions.world, regions.network, regions.world.rng
    clusters = {letter: getattr(regions, letter) for letter in REGIONS}
    calls = [(*pair, method) for pair in permutations(REGIONS, 2) for method in METHODS]
    regions.add_c()
    images = {letter: [images_of(cluster)] for letter, cluster in clusters.items()}

    def check(letter, status, body):
        world.stats["reads"] += status == 200
        if status == 200 and "Item" not in body:
            world.violate("opened-unfilled", letter)

    def read_for(seconds):
        until = world.now + seconds
        while world.now < until:
            for letter, cluster in clusters.items():
                request = PLACE | {"ConsistentRead": True}
                cluster.routers[0].call("GetItem", request, partial(check, letter))
            regions.wait(0.5)

    network.held = "ac"
    regions.add("b")
    for _ in range(rng.randint(3, 6)):
        read_for(rng.choice((0.5, 3.0, 8.0, 12.0)))
        network.held = rng.choice(("", "a", "c", "abc", "abc"))
        network.held_calls = rng.sample(calls, rng.choice((0, 1, 4)))
        letter = rng.choice("abbc")
        world.log("REPLICAS", "held", network.held, network.held_calls)
        if rng.random() < 0.5:
            disks = rng.choice(images[letter] if letter == "a" else [*images[letter], ()])
            world.log("REPLICAS", "restored", letter, disks and images[letter].index(disks))
            world.stats["restores"] += 1
            bring_back(clusters[letter], disks)
        else:
            for letter, cluster in clusters.items():
                images[letter].append(images_of(cluster))
    network.held, network.held_calls = "", ()
    deadline = world.now + SETTLING_S
    while True:
        read_for(5.0)
        # A restore may have undone the request for b's replica before any other region heard of it.
        having = {REGIONS[k]: each for k, each in clusters.items() if k != "b" or table_of(each)}
        if not (difference := _unsettled(having)):
            return
        if world.now > deadline:
            world.violate("unsettled", difference)


def table_of(cluster):
    return cluster.routers[0].product.catalog.view.tables.get(TABLE)


def _unsettled(clusters):
    """Describe the regions unless all serve the table, know one another, and have no work left."""
    found, is_settled = {}, True
    for region, cluster in clusters.items():
        table, jobs = table_of(cluster), cluster.routers[0].product.catalog.view.jobs
        replicas = table and {each.region: each.status for each in table.replication.replicas}
        steps = {name: job.step for name, job in jobs.items()}
        # Only the region that has found a restore ends the note about it, and b may have lost all that it knew.
        notes = [note for note in Scene.notes(cluster) if any(name in note for name in clusters)]
        found[region] = table and table.for_clients.status, replicas, steps, notes
        others = dict.fromkeys(clusters.keys() - {region}, "ACTIVE")
        is_settled &= found[region] == ("ACTIVE", others, {}, [])
    return None if is_settled else found

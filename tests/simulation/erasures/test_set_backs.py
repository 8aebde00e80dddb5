"""A regional table goes back in time, and a client updates its items before the erasure is repeated."""

import asyncio
from dataclasses import replace
from itertools import permutations

import pytest

from admin.control.access.gate import Gate
from admin.control.backups.erasures import records
from admin.control.erasures import eraser
from admin.control.jobs import NotYet
from admin.control.recovery import jobs
from catalog.erasures import set_backs, sharing
from catalog.erasures.rows import ProgressRow
from catalog.rows import CATALOG_GROUP
from proto.admin_pb2 import EraseRequest
from runtime.cluster.catalog import insert
from tests.simulation.archives.store import SimStore
from tests.simulation.clusters.cluster import Cluster, Site
from tests.simulation.clusters.copies import call, create, images_of, put, replace_disks
from tests.simulation.clusters.processes import REGION
from tests.simulation.clusters.workload import staged
from tests.simulation.groups.recovery.operator import lose_and_recover
from tests.simulation.parts import finish
from tests.simulation.patching import mutated, nothing, rewritten
from tests.support.erasing import erase_fields

NAME = "own"
PREFIXES = ("a#", "b#")
KEYS = [f"{prefix}{number}" for prefix in PREFIXES for number in range(5)]
NEIGHBOUR = "c#0"
OLD, LATER = 1, 2


async def held(*_):
    raise NotYet("the test holds it")


class Scene:
    """One cluster, whose table has the value `OLD` under every key."""

    def __init__(self, world, directory, nodes, partitions):
        self.world = world
        self.cluster = cluster = Cluster(world, directory, Site(REGION, "", {}, nodes, 1))
        cluster.network.delay = lambda: 0.001
        world.run(3.0)
        create(cluster, NAME, Tags=[{"Key": "quorate:partitions", "Value": str(partitions)}])
        put(cluster, NAME, **dict.fromkeys((*KEYS, NEIGHBOUR), OLD))
        world.run(world.now + 1.0)

    @property
    def catalog(self):
        return self.cluster.admins[0].product.catalog

    def settled(self):
        return sum(each.is_settled for each in self.catalog.view.rows(ProgressRow).values())

    def is_recovering(self):
        return any(map(jobs.RECOVER_TABLE.matches, self.catalog.view.jobs.values()))

    def await_end(self, count):
        def has_ended():
            is_idle = self.settled() == count and not self.is_recovering()
            return is_idle and not self.catalog.view.tables[NAME].erasing

        assert self.world.run(self.world.now + 90.0, has_ended)

    def request(self, prefix):
        admin, request = (
            self.cluster.admins[0],
            EraseRequest(**erase_fields(NAME, prefixes=[prefix])),
        )
        finish(admin, admin.product.api.Erase(request, None))

    def erase(self):
        for count, prefix in enumerate(PREFIXES, 1):
            self.request(prefix)
            self.await_end(count)

    def values(self):
        items = call(self.cluster, "Scan", TableName=NAME, ConsistentRead=True)["Items"]
        return {each["pk"]["S"]: int(each["v"]["N"]) for each in items if "v" in each}

    def update_all(self):
        for key in (*KEYS, NEIGHBOUR):
            update = {"touched": {"Value": {"BOOL": True}}}
            members = {"Key": {"pk": {"S": key}}, "AttributeUpdates": update}
            call(self.cluster, "UpdateItem", TableName=NAME, **members)

    def nodes_of_a_partition(self):
        """Return a partition's three nodes, so that the catalog outlasts the loss of the last two."""
        view, nodes = self.catalog.view, {each.node_id: each for each in self.cluster.nodes}
        return next(
            [nodes[each.node_id] for each in replicas]
            for row in view.partitions(view.tables[NAME].table_id)
            for replicas in permutations(row.replicas)
            if not all(CATALOG_GROUP in nodes[each.node_id].replicas for each in replicas[1:])
        )

    def check(self, later):
        self.await_end(len(PREFIXES))
        found = self.values()
        assert OLD not in map(found.get, KEYS), "an erased item is back"
        assert found == dict.fromkeys(later, LATER) | {NEIGHBOUR: OLD}, "a later write is lost"


def older_directories(world, directory):
    """The records come from a slow store. A later recovery, which loses nothing, takes no later write."""
    world.archive_store = SimStore(world)
    scene = Scene(world, directory, 3, 2)
    cluster, images = scene.cluster, images_of(scene.cluster)
    scene.erase()
    replace_disks(cluster, images)
    is_away, read = [True], records.read_erasure

    async def slowly(*arguments):
        await asyncio.sleep(1.0)
        while is_away:  # noqa: ASYNC110  # the scene ends it from outside the admin's loop
            await asyncio.sleep(0.5)
        return await read(*arguments)

    with mutated([(records, "read_erasure", slowly)]):
        for process in cluster.processes:
            process.restart()
        scene.update_all()
        assert scene.values().keys() > set(KEYS)
        is_away.clear()
        scene.check([])
    put(cluster, NAME, **dict.fromkeys(KEYS, LATER))
    job = jobs.recovery_job(scene.catalog.view.tables[NAME], None, 0, 0, has_lost_items=True)
    finish(cluster.admins[0], scene.catalog.write([insert(job)]))
    world.run(world.now + 1.0)
    scene.check(KEYS)


def some_partitions_are_recovered(world, directory):
    """The others keep the items that were written after the erasure, though these are updated too."""
    scene = Scene(world, directory, 6, 8)
    cluster, (keeper, *victims) = scene.cluster, scene.nodes_of_a_partition()
    keeper.end(machine=False)
    world.run(world.now + 3.0)
    scene.erase()
    put(cluster, NAME, **dict.fromkeys(KEYS, LATER))
    with mutated([(jobs, "repeat_erasures", held)]):
        lose_and_recover(cluster, victims)
        scene.update_all()
        later = [key for key, value in scene.values().items() if value == LATER]
        assert 0 < len(later) < len(KEYS)
    scene.check(later)


def a_survivor_has_not_swept(world, directory):
    """It has the erasures' rules, and keeps them though the recovery is quicker than the repetition."""
    scene = Scene(world, directory, 6, 8)
    keeper, *victims = scene.nodes_of_a_partition()
    with mutated([(eraser.Eraser, "_sweep", held)]):
        for prefix in PREFIXES:
            scene.request(prefix)
        world.run(world.now + 3.0)
        keeper.end(machine=False)
    scene.await_end(len(PREFIXES))
    with mutated([(eraser.Eraser, "_advance", held)]):
        lose_and_recover(scene.cluster, victims)
        assert world.run(world.now + 60.0, lambda: not (scene.settled() or scene.is_recovering()))
        assert OLD in map(scene.values().get, KEYS)
        scene.update_all()
    scene.check([])


def play(script):
    def staging(world, directory, _error_log):
        with mutated([(Gate, "require", nothing)]):  # a scene calls admins without gRPC
            script(world, directory)

    staged(0, staging)


@pytest.mark.parametrize(
    "script", [older_directories, some_partitions_are_recovered, a_survivor_has_not_swept]
)
def test_an_update_keeps_no_erased_item_and_no_later_write_is_lost(script):
    play(script)


def without_rules(context, table):
    return eraser.repeat_erasures(context, replace(table, status="CREATING"))


NO_FURTHER_CUT = eraser, "with_set_back", lambda progress, *_: progress


@pytest.mark.parametrize(
    ("script", "planted", "fault"),
    [
        (older_directories, NO_FURTHER_CUT, "is back"),
        (some_partitions_are_recovered, NO_FURTHER_CUT, "is back"),
        (
            older_directories,
            rewritten(eraser.Eraser, "reconcile", "was_learning or self._records.is_learning", "0"),
            "is back",
        ),
        (
            a_survivor_has_not_swept,
            (jobs, "repeat_erasures", without_rules),
            "is back",
        ),
        (older_directories, (sharing, "cut_rules_version", lambda *_: 0), "is lost"),
        (
            some_partitions_are_recovered,
            (set_backs, "cut_rules_version", lambda *_: 1000),
            "is lost",
        ),
    ],
)
def test_the_check_finds(script, planted, fault):
    with mutated([planted]), pytest.raises(AssertionError, match=fault):
        play(script)

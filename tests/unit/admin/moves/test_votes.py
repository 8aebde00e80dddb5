"""No region of a stretch cluster decides alone, whatever flags the acting admin has."""

from dataclasses import replace
from itertools import product

import pytest

from admin.control.jobs import NotYet
from admin.control.moves.drain_orders import OrderRefused, give_order
from admin.control.moves.holdings import Holder
from admin.control.moves.replica_jobs import job_id, new_job
from admin.control.placing.drains import DRAIN, order_for
from admin.control.placing.lost_disks import LostReplica
from admin.control.placing.votes import why_not_promote, why_not_spread
from admin.control.status.placement_notes import lone_region_notes, zone_notes
from admin.control.tables.partitions import PartitionLifecycle
from catalog.job_kinds import Step
from catalog.rows import JobRow, NodeRow, ReplicaRow
from catalog.strong_tables.regions import stretch_setting
from proto import admin_pb2
from tests.unit.admin.fakes import catalog_replicas
from tests.unit.admin.harness import CREATE
from tests.unit.admin.moves.test_replica_jobs import OLD_NODES, ROW, TABLE, run
from tests.unit.admin.moves.test_spreading import drained, placed, plan

REGIONS = ("az1", "az2", "az3")
STRETCH = stretch_setting(REGIONS)
SECOND = NodeRow("n4.disk", "n4", "az1", "h:4", "g:4")
OUTSIDE = NodeRow("n5.disk", "n5", "az9", "h:5", "g:5")


async def add(world, *rows):
    """Put rows into the catalog, and wait until the admin's copy has them."""
    marker = NodeRow("n1.older", "n1", "az1", "", "", started_ms=-1)
    for row in (*rows, marker):
        world.cluster.put(row)
    await world.until(lambda view: marker.node_id in view.nodes)
    return world.catalog.view


@pytest.mark.parametrize("zones", ["ab", "abc"])
def test_no_promotion_gives_a_zone_a_majority_or_two_lasting_votes(zones):
    voters = dict(enumerate(zones, 1))
    for old, zone in product((0, *voters), "abcd"):
        during = [*zones, zone]
        after = [zone, *(each for replica_id, each in voters.items() if replica_id != old)]
        is_safe = 2 * during.count(zone) <= len(during) and after.count(zone) == 1
        assert is_safe == (not why_not_promote(voters, old, zone))


def test_a_survivor_gets_a_second_replica_at_once_and_two_do_not_move_within_a_region():
    nodes = [Holder(name, name[0], failure_domain=name[0]) for name in ("a0", "a1", "b0")]
    assert [m.target for m in plan(nodes, [placed(1, "a0")], is_stretch=True)] == ["b0"]
    assert plan(drained(nodes, "a0"), [placed(1, "a0", "b0")], is_stretch=True) == []


def test_an_admin_without_the_flag_does_not_repair_into_another_region():
    async def scenario(world):
        view = await add(world, STRETCH, SECOND, OUTSIDE)
        world.nodes.down.add("n3.disk")
        for world.time in (0.0, 700.0):
            await world.repair.reconcile()
        assert world.repair.is_given_up("n3.disk")
        assert not await world.catalog.fetch(JobRow, job_id(9))
        assert order_for(view, OUTSIDE.node_id) == DRAIN

    run(scenario)


@pytest.mark.parametrize("target", [SECOND, OUTSIDE], ids=["second", "outside"])
def test_a_job_that_was_planned_under_another_rule_is_given_up(target):
    async def scenario(world):
        await add(
            world, STRETCH, target, new_job(LostReplica(9, 3, "n3.disk"), 256, 1000, target.node_id)
        )
        runner = world.runner()
        runner.act(True)
        await world.until(lambda view: not view.jobs)
        assert sorted(world.homes(9).values()) == OLD_NODES
        await runner.stop()

    run(scenario)


def test_a_node_outside_the_regions_makes_no_room_for_a_drain_and_may_always_leave():
    async def scenario(world):
        await add(world, STRETCH, OUTSIDE)
        with pytest.raises(OrderRefused, match="2 storage nodes would be left"):
            await give_order(world.catalog, world.nodes, "n3", leaves=True)
        await give_order(world.catalog, world.nodes, OUTSIDE.name, leaves=True)

    run(scenario)


def test_new_partitions_wait_for_a_region_that_has_no_node():
    async def scenario(world):
        await add(world, stretch_setting(("az1", "az2", "az4")), SECOND, CREATE)
        partitions = PartitionLifecycle(world.catalog, world.cluster, world.nodes)
        with pytest.raises(NotYet, match="a region of the stretch cluster has no storage node"):
            await partitions.place_next(CREATE, TABLE, {0: 1}, Step.OPEN)

    run(scenario)


def test_only_lasting_voters_in_three_regions_count_as_spread():
    def on(*node_ids):
        return [replace(ROW, replicas=tuple(ReplicaRow(*each) for each in enumerate(node_ids, 1)))]

    async def scenario(world):
        view, catalog = await add(world, STRETCH, SECOND, OUTSIDE), catalog_replicas()
        assert why_not_spread(view, [ROW], catalog) == ""
        assert why_not_spread(view, on("n1.disk", "n2.disk", "n4.disk"), catalog) == (
            "group 9 has its replicas in az1, az1, az2, and needs one in each of az1, az2, az3"
        )
        assert why_not_spread(view, on("n1.disk", "n2.disk", "n5.disk"), catalog)
        assert why_not_spread(view, [ROW], catalog[:2]).startswith("the catalog has")
        # Replica 3 is a learner that is being added.
        world.cluster.put(new_job(LostReplica(9, 0, ""), 256, 3, "n3.disk", "copies"))
        await world.until(lambda view: view.jobs)
        assert why_not_spread(view, [ROW], catalog)

    run(scenario)


def test_status_names_partitions_that_a_recovery_has_left_in_one_region():
    replica = admin_pb2.ReplicaState()
    partitions = [admin_pb2.PartitionState(group=n, replicas=[replica] * n) for n in (1, 2, 3)]
    (note,) = lone_region_notes(partitions)
    assert note.startswith("group 1 has one replica: the loss of its region loses all")


def test_status_names_zones_that_look_mistyped():
    nodes = [admin_pb2.Node(az=zone, is_current=True) for zone in ("az1", "az2", "az9")]
    assert zone_notes(nodes, (), "az1") == []
    assert [note.partition(":")[0] for note in zone_notes(nodes, REGIONS, "az3")] == [
        "storage nodes in az9 get no replicas",
        "no storage node is in az3",
        "no storage node is in the preferred zone az3",
    ]

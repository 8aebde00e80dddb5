"""A replica is dropped while it has acknowledged writes that it cannot send."""

from unittest import mock

import pytest

from runtime.clocks.cluster_clock import POLL_S
from tests.simulation.clusters import walks
from tests.simulation.clusters.copies import call, contents
from tests.simulation.options import Violation
from tests.simulation.regions.mutations import MUTATIONS
from tests.simulation.regions.play import REGIONS, Run, simulate
from tests.simulation.regions.restores import TABLE, Scene, play
from tests.simulation.regions.writers import key_of, table

A_DAY_S = 86_400.0


def has_table(cluster) -> bool:
    return TABLE in call(cluster, "ListTables")["TableNames"]


def dropped_while_cut_off(scene: Scene) -> None:
    """`b` is the last region. It drops `a`, which hears of that but can give no item for a day."""
    a, b = scene.a, scene.b
    call(scene.c, "DeleteTable", TableName=TABLE)
    scene.until(lambda: not has_table(scene.c) and scene.is_settled(b, TABLE), "no-replicas")
    scene.network.withholding = "a"
    scene.write(a, unsent=2, changed=2)
    for process in b.processes:  # clocks drift, and the deletion is to be the later write
        process.wall_offset_s += 20.0
    scene.wait(1.1 * POLL_S)  # until the region's time has followed its clocks
    scene.delete(b, "changed")
    updates = [{"Delete": {"RegionName": REGIONS["a"]}}]
    call(b, "UpdateTable", TableName=TABLE, ReplicaUpdates=updates)
    # This gives the partitions of `b` new rules, while `a` is their only peer and is to go.
    expiry = {"Enabled": True, "AttributeName": "e"}
    call(b, "UpdateTimeToLive", TableName=TABLE, TimeToLiveSpecification=expiry)
    scene.wait(1.0)
    for process in (*a.processes, *b.processes, *scene.c.processes):
        process.wall_offset_s += A_DAY_S
    scene.wait(4.0)
    assert call(a, "DescribeTable", TableName=TABLE)["Table"]["TableStatus"] == "DELETING"
    scene.mend()
    scene.until(lambda: not has_table(a), "not-handed-over")
    if contents(b, TABLE) != scene.items:
        scene.world.violate("not-handed-over", contents(b, TABLE))


def test_the_last_region_gets_the_writes_of_a_dropped_replica_however_late():
    play(dropped_while_cut_off, 0)


def test_the_scene_notices_partitions_that_refuse_a_dropped_replica():
    with (
        mock.patch.object(*MUTATIONS["replicas that go are no peers"]),
        pytest.raises(Violation, match="not-handed-over"),
    ):
        play(dropped_while_cut_off, 0)


def deleted_with_an_unsent_write(run: Run) -> None:
    """In place of a seed's clients and faults."""
    world, home = run.world, run.regions[REGIONS["a"]]
    call(home, "CreateTable", **table(1, has_indexes=False))
    updates = [{"Create": {"RegionName": REGIONS["b"]}}]
    call(home, "UpdateTable", TableName=walks.TABLE, ReplicaUpdates=updates)
    while not Scene.is_settled(home, walks.TABLE):
        world.run(world.now + 0.3)
    network = home.network
    delays = network.call_delays

    def without_items(client, address, path):
        return () if path.endswith(("/Apply", "/Pull")) else delays(client, address, path)

    with mock.patch.object(network, "call_delays", without_items):
        put = {"TableName": walks.TABLE, "Item": key_of("a") | {"v": {"N": "1"}}}
        run.writers[home.region].asked.note("PutItem", put)
        call(home, "PutItem", **put)
        call(home, "DeleteTable", TableName=walks.TABLE)
        world.run(world.now + 5.0)


def test_the_checker_notices_a_replica_that_goes_with_an_unsent_write():
    with (
        mock.patch.object(Run, "play", deleted_with_an_unsent_write),
        mock.patch.object(*MUTATIONS["changes gone with their table"]),
        pytest.raises(Violation, match="dropped-with-changes"),
    ):
        simulate(0)

"""A replica whose deletion waits for another region holds the only copies of some writes, so it is repaired."""

from tests.simulation.clusters.cluster import Cluster, Site
from tests.simulation.clusters.copies import call, create, put
from tests.simulation.clusters.workload import staged
from tests.simulation.patching import mutated
from tests.simulation.regions.links import RegionNetwork
from tests.simulation.regions.play import SMALL
from tests.simulation.regions.restores import TABLE, Scene

REGIONS = {"a": "us-east-1", "b": "eu-west-1"}
ENDPOINTS = {name: f"{name}:7200" for name in REGIONS.values()}


def lose_a_disk_while_the_deletion_waits(world, directory, _log):
    network, clusters = RegionNetwork(world), []
    for letter, name in REGIONS.items():
        clusters.append(
            Cluster(world, directory, Site(name, f"{letter}.", ENDPOINTS, 3, 1), network)
        )
        network.balanced[ENDPOINTS[name]] = [clusters[-1].routers[0].name]
    here, there = clusters
    create(here, TABLE)
    updates = [{"Create": {"RegionName": REGIONS["b"]}}]
    call(here, "UpdateTable", TableName=TABLE, ReplicaUpdates=updates)
    while not Scene.is_settled(here, TABLE):
        assert world.now < 60
        world.run(world.now + 0.1)

    for process in there.processes:
        process.end(machine=True)
    put(here, TABLE, unsent=1)
    call(here, "DeleteTable", TableName=TABLE)
    world.run(world.now + 2.0)

    node = here.nodes[0]
    node.end(machine=True)
    node.machine.wipe()
    node.restart()
    world.run(world.now + 30.0)
    table = here.admins[0].product.catalog.view.tables[TABLE]
    assert table.status == "DELETING"
    assert any(r.table_id == table.table_id and r.status.serves for r in node.replicas.values())


def test_a_lost_replica_is_replaced_while_the_deletion_waits_for_another_region():
    with mutated(SMALL):
        staged(0, lose_a_disk_while_the_deletion_waits)

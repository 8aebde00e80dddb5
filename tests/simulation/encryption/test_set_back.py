"""A table gets a KMS key while one node is cut off. Then `quorate recover` goes on from that node's catalog."""

import pytest

from admin.control.encryption import reconciler
from tests.simulation.clusters.copies import call, contents, create, put
from tests.simulation.encryption.scenes import keyed_cluster
from tests.simulation.groups.recovery.operator import lose_and_recover


def new_key(cluster):
    return call(cluster, "KMS.CreateKey")["KeyMetadata"]["Arn"]


def change_key_and_recover(world, cluster, make_key):
    """The survivor hears nothing of the other nodes, but it still gets the admin's orders about keys."""
    survivor, *victims = cluster.nodes
    for victim in victims:
        cluster.network.block(survivor, victim, 60.0)
        cluster.network.block(victim, survivor, 60.0)
    world.run(world.now + 5.0)
    wish = {"SSEType": "KMS", "KMSMasterKeyId": make_key()}
    call(cluster, "UpdateTable", TableName="songs", SSESpecification=wish)
    world.run(world.now + 5.0)
    troubles = list(cluster.admins[0].product.encryption.state().troubles)
    for node in cluster.nodes:  # and with them the messages that the network has held back
        node.end(machine=True)
    cluster.network.heal()
    lose_and_recover(cluster, victims)
    world.run(world.now + 20.0)
    for process in cluster.processes:
        process.end(machine=False)
        process.restart()
    world.run(world.now + 1.0)
    assert contents(cluster, "songs") == {"one": 1}
    return troubles


def test_a_table_waits_for_its_new_key_until_every_catalog_has_the_kms_key(tmp_path):
    with keyed_cluster(tmp_path) as (world, cluster):
        world.run(1.0)
        create(cluster, "songs")
        put(cluster, "songs", one=1)
        world.run(world.now + 1.0)
        (trouble,) = change_key_and_recover(world, cluster, lambda: new_key(cluster))
        assert f"waiting for {cluster.nodes[0].node_id}" in trouble


@pytest.mark.parametrize("encrypts", [True, False])
def test_a_table_key_that_only_a_disk_knows_is_taken_into_the_catalog(
    tmp_path, monkeypatch, encrypts
):
    async def none_lags(_context):  # as if the node had been cut off just after it had answered
        return []

    monkeypatch.setattr(reconciler, "lagging_catalog_nodes", none_lags)
    with keyed_cluster(tmp_path, encrypts=encrypts) as (world, cluster):
        world.run(1.0)
        create(cluster, "songs")
        put(cluster, "songs", one=1)
        key = new_key(cluster)
        world.run(world.now + 1.0)
        change_key_and_recover(world, cluster, lambda: key)
        described = call(cluster, "DescribeTable", TableName="songs")["Table"]
        assert described["SSEDescription"]["KMSMasterKeyArn"] == key

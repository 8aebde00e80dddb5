"""A table whose deletion waits for its disabled key is repaired meanwhile."""

from tests.simulation.clusters.copies import call, contents, put
from tests.simulation.encryption.scenes import keyed_cluster
from tests.simulation.operator.volume import Volume
from tests.support.keyed_tables import definition, under


def test_a_lost_replica_is_replaced_while_the_last_backup_waits_for_the_key(tmp_path):
    with keyed_cluster(tmp_path) as (world, cluster):
        world.archive_store = store = Volume(world)
        world.run(1.0)
        key = call(cluster, "KMS.CreateKey")["KeyMetadata"]["Arn"]
        call(cluster, "CreateTable", **definition("songs", SSESpecification=under(key)))
        contents(cluster, "songs")
        recovery = {"PointInTimeRecoverySpecification": {"PointInTimeRecoveryEnabled": True}}
        call(cluster, "UpdateContinuousBackups", TableName="songs", **recovery)
        store.unmount("away")
        put(cluster, "songs", unarchived=1)
        call(cluster, "KMS.DisableKey", KeyId=key)
        world.run(world.now + 2.0)
        store.mount()
        call(cluster, "DeleteTable", TableName="songs")
        world.run(world.now + 2.0)

        node = cluster.nodes[0]
        node.end(machine=True)
        node.machine.wipe()
        node.restart()
        world.run(world.now + 30.0)
        table = cluster.admins[0].product.catalog.view.tables["songs"]
        assert table.status == "DELETING"
        assert any(r.table_id == table.table_id and r.status.serves for r in node.replicas.values())

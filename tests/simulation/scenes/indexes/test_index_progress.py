"""What a leader knows of its indexes, for which restores and imports wait."""

from storagenode.groups.generations import ALONE
from tests.conformance.tables import create_request
from tests.simulation.clusters.copies import call, contents, put
from tests.simulation.scenes.calm import calm_cluster

INDEX = {
    "IndexName": "all",
    "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}],
    "Projection": {"ProjectionType": "ALL"},
}
# The stream keeps the feed from being trimmed, which would tell a new leader how far the index is.
STREAM = {"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"}


def test_a_replica_that_leads_anew_learns_without_a_write_that_its_index_is_level(tmp_path):
    with calm_cluster(tmp_path, 0.001) as (world, cluster):
        world.run(1.0)
        members = {"GlobalSecondaryIndexes": [INDEX], "StreamSpecification": STREAM}
        call(cluster, "CreateTable", **create_request("songs", "S", **members))
        contents(cluster, "songs")
        put(cluster, "songs", one=1)
        world.run(world.now + 3.0)
        ((node, replica),) = (
            (node, replica)
            for node in cluster.nodes
            for replica in node.replicas.values()
            if replica.status.is_leading and replica.feed.rules
        )
        leadership, groups = replica.leadership, node.product.node.groups
        node.post(lambda: groups.grouping.move(groups.logs[replica.group_id], ALONE))
        world.run(world.now + 3.0)
        assert replica.leadership not in (None, leadership)
        assert replica.indexed == replica.feed_position > replica.feed.trimmed

"""A reader of a feed does not stay at a replica that is cut off from its group, and so hears of no change."""

from catalog.rows import CATALOG_GROUP
from tests.simulation.clusters.copies import call, create
from tests.simulation.triggers.scenes import TABLE, staged_scene


def cut_leader_off(scene, *, of_catalog=False):
    """Part the table's or the catalog's leader from the other nodes and the writing router, but no reader."""
    cluster, (row,) = scene.cluster, scene.partitions()
    group = CATALOG_GROUP if of_catalog else row.group
    leader = next(node for node in cluster.nodes if node.replicas[group].status.is_leading)
    for other in (*cluster.nodes, cluster.routers[0]):
        if other is not leader:
            cluster.network.block(leader, other, 600.0)
            cluster.network.block(other, leader, 600.0)


def test_a_trigger_goes_on_at_the_new_leader(tmp_path):
    with staged_scene(tmp_path) as scene:
        scene.wait(5.0)  # the shard is rolled over, and the next one stays open while it is empty
        cut_leader_off(scene)
        scene.check_delivery()


def test_get_records_goes_on_at_the_new_leader(tmp_path):
    with staged_scene(tmp_path, routers=2) as scene:
        cluster = scene.cluster
        scene.wait(5.0)

        def read(operation, **members):
            answers = []
            cluster.routers[1].call(operation, members, lambda *answer: answers.append(answer))
            scene.until(answers.__len__, "not-answered")
            scene.wait(0.2)
            return answers[0][1]

        arn = call(cluster, "DescribeTable", TableName=TABLE)["Table"]["LatestStreamArn"]
        shard = read("DescribeStream", StreamArn=arn)["StreamDescription"]["Shards"][-1]["ShardId"]
        iterator = read(
            "GetShardIterator", StreamArn=arn, ShardId=shard, ShardIteratorType="LATEST"
        )
        assert read("GetRecords", **iterator)["Records"] == []
        cut_leader_off(scene)
        scene.write("a")
        assert any(read("GetRecords", **iterator).get("Records") for _ in range(10))


def test_a_copy_of_the_catalog_goes_on_at_the_new_leader(tmp_path):
    """The second router gets no request, so only the catalog's feed can tell it of the table."""
    with staged_scene(tmp_path, routers=2) as scene:
        follower = scene.cluster.routers[1].product.catalog
        cut_leader_off(scene, of_catalog=True)
        create(scene.cluster, "later")
        scene.until(lambda: "later" in follower.view.tables, "not-followed")

"""A reader of a stream does not stay at a replica that is cut off from its group, and so hears of no change."""

from tests.simulation.clusters.copies import call
from tests.simulation.triggers.scenes import TABLE, staged_scene


def cut_leader_off(scene):
    """Part the table's leader from the other nodes and the writing router, but not from readers."""
    cluster, (row,) = scene.cluster, scene.partitions()
    leader = next(node for node in cluster.nodes if node.replicas[row.group].status.is_leading)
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

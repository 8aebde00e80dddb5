"""A whole simulated cluster has little to apply again after all its machines have died, and loses nothing."""

from unittest import mock

import pytest

from storagenode.replicas import checkpoints
from storagenode.replicas.replica import Replica
from tests.simulation.scenes.calm import calm_cluster

TABLE = {"TableName": "loaded"}
DEFINITION = {
    **TABLE,
    "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}],
    "AttributeDefinitions": [{"AttributeName": "pk", "AttributeType": "S"}],
    "BillingMode": "PAY_PER_REQUEST",
    "Tags": [{"Key": "quorate:partitions", "Value": "2"}],
}
BATCHES, BATCH_ITEMS = 12, 25


@pytest.mark.parametrize(
    ("bound", "rest_s", "again_max"),
    [("CHECKPOINT_RECORDS", 0.0, 200), ("LULL_BACKLOG_RECORDS", checkpoints.LULL_S + 1.5, 0)],
    ids=["under writes", "in a lull, while the control plane renews its lease"],
)
def test_few_items_lie_behind_the_last_checkpoint(tmp_path, bound, rest_s, again_max):
    with (
        mock.patch.object(checkpoints, bound, 100),
        mock.patch.object(checkpoints, "LULL_RECORDS_MAX", 20),
        calm_cluster(tmp_path, 0.0002) as (world, cluster),
    ):

        def ask(operation, **members):
            """Until it is done."""
            for _ in range(100):
                answers = []
                cluster.routers[0].call(operation, members, lambda *a, to=answers: to.append(a))
                world.run(world.now + 10.0, answers.__len__)
                if answers and answers[0][0] == 200:
                    return answers[0][1]
                world.run(world.now + 0.2)
            raise AssertionError(answers)

        def replicas(node):
            return [each for each in node.replicas.values() if each.group_id]

        ask("CreateTable", **DEFINITION)
        assert world.run(
            world.now + 20.0,
            lambda: all(
                [each.status.group.own for each in replicas(node)] == [None, None]
                for node in cluster.nodes
            ),
        ), "the checkpoints of the way into the shared group are over"
        for batch in range(BATCHES):
            items = [{"pk": {"S": f"{batch}-{n}"}} for n in range(BATCH_ITEMS)]
            puts = [{"PutRequest": {"Item": item}} for item in items]
            assert not ask("BatchWriteItem", RequestItems={"loaded": puts})["UnprocessedItems"]
            world.run(world.now + 0.15)
        world.run(world.now + rest_s)

        for node in cluster.nodes:
            node.end(machine=True)
        kept = []
        real_attach = Replica.attach

        def attach(replica, group):
            kept.append(replica.item_count if replica.group_id else 0)
            real_attach(replica, group)

        with mock.patch.object(Replica, "attach", attach):
            for node in cluster.nodes:
                kept.clear()
                node.start()
                assert world.run(world.now + 5.0, lambda node=node: len(replicas(node)) == 2)
                assert BATCHES * BATCH_ITEMS - sum(kept) <= again_max
        found = ask("Scan", **TABLE, Select="COUNT", ConsistentRead=True)
        assert found["Count"] == BATCHES * BATCH_ITEMS

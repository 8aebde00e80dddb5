"""A large partition is split on an estimate. Its counters become exact, though every machine dies in between."""

from unittest import mock

from admin.control.splits.split_jobs import leave_split
from storagenode.repair import recounting
from storagenode.serving import splitting
from tests.simulation.scenes.calm import calm_cluster

DEFINITION = {
    "TableName": "large",
    "KeySchema": [
        {"AttributeName": "pk", "KeyType": "HASH"},
        {"AttributeName": "sk", "KeyType": "RANGE"},
    ],
    "AttributeDefinitions": [
        {"AttributeName": name, "AttributeType": "S"} for name in ("pk", "sk", "rank")
    ],
    "LocalSecondaryIndexes": [
        {
            "IndexName": "by-rank",
            "KeySchema": [
                {"AttributeName": "pk", "KeyType": "HASH"},
                {"AttributeName": "rank", "KeyType": "RANGE"},
            ],
            "Projection": {"ProjectionType": "KEYS_ONLY"},
        }
    ],
    "BillingMode": "PAY_PER_REQUEST",
}


def totals(replicas):
    figures = ((each.item_count, each.size_bytes, *each.index_sizes) for each in replicas)
    return [sum(column) for column in zip(*figures, strict=True)]


def test_both_parts_are_recounted_after_a_crash(tmp_path):
    with (
        mock.patch.object(splitting, "SMALL_ITEMS_MAX", 10),
        mock.patch.object(recounting, "SLICE_ITEMS", 2),
        calm_cluster(tmp_path, 0.0002) as (world, cluster),
    ):

        def ask(operation, **members):
            for _ in range(100):
                answers = []
                cluster.routers[0].call(operation, members, lambda *a, to=answers: to.append(a))
                world.run(world.now + 10.0, answers.__len__)
                if answers and answers[0][0] == 200:
                    return
                world.run(world.now + 0.2)
            raise AssertionError(answers)

        def parts(node):
            return [each for each in node.replicas.values() if each.group_id]

        def are_all(*, estimated):
            found = [parts(node) for node in cluster.nodes]
            return all([each.is_estimated for each in some] == [estimated] * 2 for some in found)

        # A node that registered later would get its replicas by slow snapshots, and miss the split.
        admin = cluster.admins[0]
        assert world.run(
            10.0, lambda: admin.is_running and len(admin.product.catalog.view.nodes) == 3
        )
        ask("CreateTable", **DEFINITION)
        for number in range(40):
            item = {
                "pk": str(number % 8),
                "sk": str(number),
                "rank": "r",
                "text": "t" * (number**3 // 40),
            }
            ask("PutItem", TableName="large", Item={name: {"S": v} for name, v in item.items()})
        # The follower that no majority needs may be behind.
        assert world.run(
            world.now + 1.0, lambda: all(totals(parts(node))[0] == 40 for node in cluster.nodes)
        )
        whole = totals(parts(cluster.nodes[0]))

        (row,) = admin.product.catalog.view.groups()
        tasks, job = [], leave_split(admin.product.catalog, row, 0, reason="test")
        with mock.patch.object(recounting.Recounter, "look", mock.AsyncMock()):
            admin.post(lambda: tasks.append(admin.loop.create_task(job)))
            assert world.run(world.now + 10.0, lambda: are_all(estimated=True))
            world.run(world.now + 0.1)
            estimates = sorted(totals([each]) for each in parts(cluster.nodes[0]))
            for node in cluster.nodes:
                node.end(machine=True)
        for node in cluster.nodes:
            node.start()

        assert world.run(world.now + 20.0, lambda: are_all(estimated=False))
        for node in cluster.nodes:
            assert totals(parts(node)) == whole
            counts = sorted(each.item_count for each in parts(node))
            assert sorted(totals([each]) for each in parts(node)) != estimates
            assert [count % 5 for count in counts] == [0, 0], "whole collections of five items"
            assert all(each.index_sizes[0] == each.item_count for each in parts(node))

"""Recoveries: planted bugs and directed runs; `make simulate` runs more."""

from unittest.mock import AsyncMock

import pytest

from admin.control.recovery.jobs import recovery_job
from catalog.global_tables import watching
from proto.wire.feed_messages import FeedBatch
from proto.wire.messages import Write, Written
from runtime.cluster.catalog import insert
from storagenode.engines.engine import DATA, RESTARTING, data_range, group_key
from storagenode.groups import restarts
from storagenode.repair.recovery import Survivor
from tests.simulation.clusters.copies import call, create, put
from tests.simulation.groups.recovery.mutations import MUTATIONS
from tests.simulation.groups.recovery.operator import Operator
from tests.simulation.planted import find_bug
from tests.simulation.regions.restores import Scene, play
from tests.simulation.scenes.calm import calm_cluster


@pytest.mark.parametrize("rule", MUTATIONS)
def test_a_planted_bug_is_found(rule):
    find_bug("recoveries", rule)


def test_a_survivor_gives_up_the_keys_that_others_have_also_across_a_crash(tmp_path):
    with calm_cluster(tmp_path, 0.001) as (world, cluster):
        world.run(1.0)
        create(cluster, "songs")
        put(cluster, "songs", **{f"k{n}": n for n in range(30)})
        world.run(world.now + 0.5)
        keeper, *victims = cluster.nodes
        for process in (*victims, *cluster.admins):
            process.end(machine=True)
        old = max(keeper.replicas.values(), key=lambda each: each.group_id and each.item_count)

        def stored() -> list[bytes]:
            return [key for key, _ in keeper.machine.engine.raw(*data_range(old.start, old.end))]

        keys = stored()
        recovery = keeper.product._recovery_service()._recovery

        async def restart() -> None:
            await recovery.give_up({node.node_id for node in victims})
            await recovery.restart([Survivor(old.group_id, old.replica_id, keys[3][len(DATA) :])])

        keeper.post(lambda: world.bury(keeper.loop.create_task(restart())))
        note = group_key(RESTARTING, old.group_id)
        assert world.run(world.now + 5.0, lambda: keeper.machine.engine.get(note) is not None)
        keeper.end(machine=False)
        keeper.start()
        world.run(world.now + 3.0)
        new = keeper.replicas[old.group_id]
        assert (new.status.is_leading, new.item_count, stored()) == (True, 3, keys[:3])


def test_a_reader_that_is_past_the_end_of_a_cut_shard_is_at_its_end(tmp_path, monkeypatch):
    monkeypatch.setattr(restarts, "FILLER_RECORDS", 2)  # a single one is the filler of a split
    with calm_cluster(tmp_path, 0.001) as (world, cluster):
        world.run(1.0)
        create(cluster, "songs")
        stream = {"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"}
        table = call(cluster, "UpdateTable", TableName="songs", StreamSpecification=stream)
        arn = table["TableDescription"]["LatestStreamArn"]
        world.run(world.now + 0.5)
        keeper, *victims = cluster.nodes
        keeper.end(machine=False)
        for value in range(5):
            put(cluster, "songs", one=value)

        def read(shard: str, kind: str, **where: str) -> dict:
            members = {"StreamArn": arn, "ShardId": shard, "ShardIteratorType": kind, **where}
            return call(cluster, "GetRecords", **call(cluster, "GetShardIterator", 5.0, **members))

        shards = call(cluster, "DescribeStream", StreamArn=arn)["StreamDescription"]["Shards"]
        pages = {each["ShardId"]: read(each["ShardId"], "TRIM_HORIZON") for each in shards}
        shard = max(pages, key=lambda name: len(pages[name]["Records"]))
        last = pages[shard]["Records"][-1]["dynamodb"]["SequenceNumber"]
        operator = Operator(cluster)
        operator.lost = {node.node_id for node in victims}
        for node in victims:
            node.end(machine=True)
        keeper.start()
        operator.recover()
        assert read(shard, "AFTER_SEQUENCE_NUMBER", SequenceNumber=last) == {"Records": []}


def test_an_index_that_is_ahead_of_its_table_takes_changes_again(tmp_path):
    with calm_cluster(tmp_path, 0.001) as (world, cluster):
        world.run(1.0)
        call(
            cluster,
            "CreateTable",
            TableName="songs",
            BillingMode="PAY_PER_REQUEST",
            KeySchema=[{"AttributeName": "pk", "KeyType": "HASH"}],
            AttributeDefinitions=[
                {"AttributeName": "pk", "AttributeType": "S"},
                {"AttributeName": "v", "AttributeType": "N"},
            ],
            GlobalSecondaryIndexes=[
                {
                    "IndexName": "by-v",
                    "KeySchema": [{"AttributeName": "v", "KeyType": "HASH"}],
                    "Projection": {"ProjectionType": "ALL"},
                }
            ],
            Tags=[{"Key": "quorate:partitions", "Value": "1"}],
        )
        put(cluster, "songs", first=1)
        world.run(world.now + 2.5)
        admin = cluster.admins[0]
        catalog, client = admin.product.catalog, admin.product._client
        table = catalog.view.tables["songs"]
        (source,) = catalog.view.partitions(table.table_id)

        async def get_ahead() -> None:
            for row in catalog.view.partitions(table.table_id, table.global_indexes[0].number):
                batch = FeedBatch(source.group, 1, 50, end=row.end)
                answer = await client.request(Write(0, row.group, b"", [], batch=batch), 2.0)
                assert isinstance(answer, Written)

        def indexed() -> set[str]:
            world.run(world.now + 2.0)
            items = call(cluster, "Scan", TableName="songs", IndexName="by-v")["Items"]
            return {item["pk"]["S"] for item in items}

        admin.post(lambda: world.bury(admin.loop.create_task(get_ahead())))
        world.run(world.now + 0.5)
        put(cluster, "songs", second=2)
        assert indexed() == {"first"}
        job = insert(recovery_job(table, None, 0, 0, True))
        admin.post(lambda: world.bury(admin.loop.create_task(catalog.write([job]))))
        assert indexed() == {"first", "second"}
        put(cluster, "songs", third=3)
        assert indexed() == {"first", "second", "third"}


@pytest.mark.parametrize("is_too_old", [False, True])
def test_other_regions_bring_back_what_was_lost_unless_the_survivor_is_too_old(
    is_too_old, monkeypatch
):
    # As when the catalog has lost nothing and few nodes have restarted, only the recovery itself requests a repair.
    monkeypatch.setattr(watching, "BEATS_LATE_MAX", 1000)
    for module in ("requests", "watcher"):
        monkeypatch.setattr(f"admin.control.regions.{module}.request_repair", AsyncMock())

    def script(scene: Scene) -> None:
        keeper, *victims = scene.b.nodes
        scene.wait(5.0)
        keeper.end(machine=False)
        scene.write(scene.a, changed=2, theirs=2)
        scene.write(scene.b, own=2)
        scene.delete(scene.c, "forgotten", "forgotten_own")
        if is_too_old:
            scene.forget_deletions()
        scene.delete(scene.a, "remembered")
        scene.agree()
        operator = Operator(scene.b)
        operator.lost = {node.node_id for node in victims}
        for node in victims:
            node.end(machine=True)
            node.machine.wipe()
        for node in scene.b.nodes:
            node.restart()
        operator.recover()
        if is_too_old:
            scene.until(lambda: scene.is_closed(scene.b), "serves")
        scene.agree(among="ac" if is_too_old else "abc")

    play(script, 0)

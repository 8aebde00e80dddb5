"""The scheduled repair finds what no event has announced, and writes nothing else."""

import json
from dataclasses import replace

import pytest

from catalog.triggers.rows import Code, FunctionRow, MappingRow, MappingSettings
from datamodel.items.key_encoding import encode_key
from runtime.cluster.catalog import insert
from runtime.http.client import HttpResponse
from storagenode.engines.engine import DATA
from tests.simulation.clusters.cluster import Cluster
from tests.simulation.clusters.copies import call, contents
from tests.simulation.clusters.fake_http import FakeServer, Step
from tests.simulation.parts import finish
from tests.simulation.regions.restores import HOURS_S, LONG_S, TABLE, Scene, play
from tests.simulation.triggers.scenes import OPTIONS


def keys_of(records: list[dict]) -> list[str]:
    return [each["dynamodb"]["Keys"]["pk"]["S"] for each in records]


def stream_of(cluster: Cluster) -> str:
    return call(cluster, "DescribeTable", TableName=TABLE)["Table"]["LatestStreamArn"]


def recorded(cluster: Cluster) -> list[str]:
    """Return the key of each record in a region's stream, sorted."""
    stream, keys = {"StreamArn": stream_of(cluster)}, []
    for shard in call(cluster, "DescribeStream", **stream)["StreamDescription"]["Shards"]:
        start = {"ShardId": shard["ShardId"], "ShardIteratorType": "TRIM_HORIZON"}
        iterator = call(cluster, "GetShardIterator", **stream, **start)
        keys += keys_of(call(cluster, "GetRecords", **iterator)["Records"])
    return sorted(keys)


class Function(FakeServer):
    """A function that the stream of `b` triggers. It notes the keys that it gets."""

    def __init__(self, scene: Scene) -> None:
        super().__init__()
        self.keys: list[str] = []
        scene.world.http_servers["target", 80] = self
        admin = scene.b.admins[0]
        admin.options = replace(admin.options, triggers=OPTIONS)
        admin.end(machine=False)
        admin.restart()
        scene.await_verdict(scene.b, "ab")
        table = admin.product.catalog.view.tables[TABLE]
        function = FunctionRow("f", {"Timeout": 1}, Code("", "http://target/"), "1", 0)
        mapping = MappingRow(
            id="mapping",
            table_id=table.table_id,
            table_name=TABLE,
            label=table.stream.label,
            function="f",
            settings=MappingSettings(StartingPosition="TRIM_HORIZON"),
            transition="Changing",
            modified_ms=0,
        )
        finish(admin, admin.product.catalog.write([insert(function), insert(mapping)]))

    def next_step(self) -> Step:
        self.keys += keys_of(json.loads(self.requests.pop().body).get("Records", []))
        return Step(HttpResponse(200, b"{}"), 0.002)


def remove_from_disks(cluster: Cluster, name: str) -> None:
    """Take an item from all storage nodes alike, so that the region cannot notice it by itself."""
    table = cluster.routers[0].product.catalog.view.tables[TABLE]
    key = DATA + encode_key(table.table_id, table.key_schema, {"pk": {"S": name}})
    for node in cluster.nodes:
        engine = node.machine.engine
        assert engine.get(key) is not None
        engine.write([(key, None)], sync=True)


@pytest.mark.parametrize("lost", ["stays", "forgotten_own"], ids=["of the other region", "its own"])
def test_an_item_that_vanishes_from_one_region_comes_back_and_no_other_is_written(lost):
    def script(scene: Scene) -> None:
        function = Function(scene)
        scene.delete(scene.a, "remembered")
        scene.agree()
        before = recorded(scene.a)
        scene.until(lambda: sorted(function.keys) == before, "not-delivered")

        remove_from_disks(scene.b, lost)
        assert lost not in contents(scene.b, TABLE)
        scene.pass_time(HOURS_S)
        scene.agree()
        scene.wait(LONG_S)
        assert recorded(scene.a) == before
        assert recorded(scene.b) == sorted(function.keys) == sorted([*before, lost])

    play(script, 0, letters="ab")

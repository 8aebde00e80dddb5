"""`quorate scrub --indexes`: what is wrong with an index on all replicas is found and put right under load."""

import itertools
import random
import threading
from collections.abc import Callable
from typing import Any

import pytest

from datamodel.items.items import decode_item, encode_item, item_size
from datamodel.items.key_encoding import index_of_key
from datamodel.items.stored_items import open_record, pack_record
from runtime.process.leveldb_binding import plyvel
from tests.cluster.harness import LocalCluster, data_directory, http_get, running_cluster, scrub
from tests.support.waiting import wait_until

TABLE = "orders"
TYPES = {"pk": "S", "sk": "S", "g": "S", "h": "N"}
INDEXES: dict[str, tuple[list[str], list[str], dict[str, Any]]] = {
    "all": (["g"], [], {"ProjectionType": "ALL"}),
    "keys": (["h"], ["sk"], {"ProjectionType": "KEYS_ONLY"}),
    "several": (["g", "h"], ["sk", "pk"], {"ProjectionType": "INCLUDE", "NonKeyAttributes": ["v"]}),
}
ITEMS = 300
Engine = Any


def random_item(chance: random.Random, number: int) -> dict[str, Any]:
    item: dict[str, Any] = {"pk": {"S": f"customer-{number % 40}"}, "sk": {"S": f"{number:04}"}}
    item["v"] = {"SS": chance.sample(["a", "b", "c", "d"], 3)}
    item["w"] = {"M": {"x": {"N": str(chance.randrange(9))}, "a": {"BOOL": True}}}
    if chance.random() < 0.8:
        item["g"] = {"S": chance.choice("xyz")}
    if chance.random() < 0.8:
        item["h"] = {"N": str(chance.randrange(5))}
    return item


def create(client: Any) -> None:
    client.create_table(
        TableName=TABLE,
        KeySchema=[
            {"AttributeName": "pk", "KeyType": "HASH"},
            {"AttributeName": "sk", "KeyType": "RANGE"},
        ],
        AttributeDefinitions=[{"AttributeName": n, "AttributeType": t} for n, t in TYPES.items()],
        GlobalSecondaryIndexes=[
            {
                "IndexName": name,
                "KeySchema": [
                    *({"AttributeName": each, "KeyType": "HASH"} for each in partition),
                    *({"AttributeName": each, "KeyType": "RANGE"} for each in sort),
                ],
                "Projection": projection,
            }
            for name, (partition, sort, projection) in INDEXES.items()
        ],
        BillingMode="PAY_PER_REQUEST",
        Tags=[{"Key": "quorate:partitions", "Value": "2"}],
    )
    client.get_waiter("table_exists").wait(TableName=TABLE, WaiterConfig={"Delay": 1})


class Writer:
    """Puts and deletes items until it is over."""

    def __init__(self, client: Any) -> None:
        self.writes = 0
        self._client = client
        self._is_over = threading.Event()
        self._thread = threading.Thread(target=self._write)

    def __enter__(self) -> "Writer":
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._is_over.set()
        self._thread.join()

    def _write(self) -> None:
        chance = random.Random(5)
        while not self._is_over.wait(0.01):
            item = random_item(chance, ITEMS + chance.randrange(ITEMS))
            if chance.random() < 0.3:
                key = {name: item[name] for name in ("pk", "sk")}
                self._client.delete_item(TableName=TABLE, Key=key)
            else:
                self._client.put_item(TableName=TABLE, Item=item)
            self.writes += 1


def entries(engine: Engine, number: int) -> list[tuple[bytes, bytes]]:
    """Keyspace keys and records of the table's index of that number."""
    found = engine.iterator(start=b"d" + (256).to_bytes(8, "big"), stop=b"e")
    return [(key[1:], record) for key, record in found if index_of_key(key[1:]) == number]


def harm(engine: Engine) -> None:
    """The same on every replica: records that are whole in themselves, and not what the table says."""
    first, second, third, *_ = entries(engine, 1)
    engine.delete(b"d" + first[0])
    item = decode_item(open_record(second[1]))
    item["w"] = {"S": "not what was written"}
    engine.put(b"d" + second[0], pack_record(encode_item(item), item_size(item), 1, 1))
    # Of an item that there never was.
    ghost = decode_item(open_record(third[1])) | {"sk": {"S": "ghost"}}
    key = third[0][:-5] + b"ghost"
    engine.put(b"d" + key, pack_record(encode_item(ghost), item_size(ghost), 1, 1))
    for key, _ in entries(engine, 3)[:5]:
        engine.delete(b"d" + key)


def on_all_disks(cluster: LocalCluster, change: Callable[[Engine], None]) -> None:
    names = [process["name"] for process in cluster.processes("storagenode")]
    for name in names:
        cluster.terminate(name)
    for name in names:
        engine = plyvel().DB(str(data_directory(cluster, name) / "engine"))
        change(engine)
        engine.close()
    for name in names:
        cluster.restart(name)
    for name in names:
        cluster.wait_process_ready(name)


def mismatches(cluster: LocalCluster) -> float:
    return sum(
        float(line.rpartition(" ")[2])
        for process in cluster.processes("storagenode")
        for line in http_get(process["metrics"])[1].splitlines()
        if line.startswith("quorate_storagenode_index_mismatches_total ")
    )


def scanned(client: Any, **members: Any) -> dict[tuple[str, str], Any]:
    pages = client.get_paginator("scan").paginate(TableName=TABLE, **members)
    items = [item for page in pages for item in page["Items"]]
    found = {(item["pk"]["S"], item["sk"]["S"]): item for item in items}
    assert len(found) == len(items)
    return found


def assert_indexes_are_right(client: Any) -> None:
    table = scanned(client, ConsistentRead=True)
    for name, (partition, sort, projection) in INDEXES.items():
        keys = {*partition, *sort}
        kept = keys | {"pk", "sk", *projection.get("NonKeyAttributes", ())}
        expected = {
            key: item if name == "all" else {n: v for n, v in item.items() if n in kept}
            for key, item in table.items()
            if keys <= item.keys()
        }
        assert scanned(client, IndexName=name) == expected


@pytest.fixture
def plain_cluster(tmp_path):
    """A cluster whose records a test can forge."""
    with running_cluster(tmp_path / "data", "--no-restart", "--encryption=off") as running:
        yield running


def test_indexes_that_are_wrong_on_every_replica_are_put_right_while_writes_go_on(
    plain_cluster: LocalCluster,
):
    cluster = plain_cluster
    client = cluster.client(retries={"total_max_attempts": 10})
    create(client)
    chance = random.Random(3)
    for number in range(ITEMS):
        client.put_item(TableName=TABLE, Item=random_item(chance, number))
    status, text = scrub(cluster, "--indexes")
    assert status == 0, text
    assert "3 indexes compared, 3 of them equal to their tables" in text
    on_all_disks(cluster, harm)
    with Writer(client) as writer:
        status, text = scrub(cluster, "--indexes", "--table", TABLE)
        print(text)
        assert status == 1
        lines = text.splitlines()
        assert "3 indexes compared, 1 of them equal to their tables" in lines[-1]
        assert found(text) == {"missing": 6, "surplus": 1, "wrong": 1}
        assert mismatches(cluster) == 8
        for _ in range(3):
            before = writer.writes
            status, text = scrub(cluster, "--indexes")
            assert status == 0, text
            assert writer.writes > before
        assert mismatches(cluster) == 8
    status, text = scrub(cluster, "--indexes")
    assert status == 0, text
    assert_indexes_are_right(client)
    add_late_index(client)
    status, text = scrub(cluster, "--indexes")
    assert status == 0, text
    assert f"index late of {TABLE}: {ITEMS} entries, equal to its table" in text


def add_late_index(client: Any) -> None:
    """One that finds items that it cannot hold."""
    for number in range(5):
        item = {"pk": {"S": "unfit"}, "sk": {"S": str(number)}, "u": {"N": "1"}}
        client.put_item(TableName=TABLE, Item=item)
    chance = random.Random(4)
    for number in range(ITEMS):
        item = random_item(chance, number) | {"u": {"S": str(number % 7)}}
        client.put_item(TableName=TABLE, Item=item)
    client.update_table(
        TableName=TABLE,
        AttributeDefinitions=[{"AttributeName": "u", "AttributeType": "S"}],
        GlobalSecondaryIndexUpdates=[
            {
                "Create": {
                    "IndexName": "late",
                    "KeySchema": [{"AttributeName": "u", "KeyType": "HASH"}],
                    "Projection": {"ProjectionType": "ALL"},
                }
            }
        ],
    )

    def is_active() -> bool:
        found = client.describe_table(TableName=TABLE)["Table"]["GlobalSecondaryIndexes"]
        return all(index["IndexStatus"] == "ACTIVE" for index in found)

    wait_until(is_active, 60, "index filled", 0.3)


def found(text: str) -> dict[str, int]:
    """What the lines on differences say, added up."""
    counts: dict[str, int] = {}
    for line in text.splitlines():
        words = line.replace(",", "").split()
        for number, word in itertools.pairwise(words):
            if line.startswith("  ") and word in ("missing", "surplus", "wrong"):
                counts[word] = counts.get(word, 0) + int(number)
    return counts

"""The files of a cluster as it is encrypted and rotates its keys, and what happens when somebody changes them."""

import shutil

import pytest

from cli.main import main as command
from runtime.process.leveldb_binding import plyvel
from storagenode.encryption.key_file import KeyFile, encode_key_file
from tests.cluster.encryption.operating import (
    encryption_of,
    places_with,
    quorate,
    wait_until_settled,
)
from tests.cluster.harness import LocalCluster, running_cluster, scrub, split_partitions
from tests.damage.harm import flip
from tests.support.keyed_tables import (
    ITEM,
    STREAM,
    back_up,
    create,
    definition,
    item_of,
    keep_history,
    settled,
)
from tests.support.stored_bytes import spellings
from tests.support.waiting import wait_until

NODE = "storage-az1-0"
FEATURES = {
    "AttributeDefinitions": [
        {"AttributeName": name, "AttributeType": "S"} for name in ("pk", "sk", "by")
    ],
    "KeySchema": [
        {"AttributeName": "pk", "KeyType": "HASH"},
        {"AttributeName": "sk", "KeyType": "RANGE"},
    ],
    "GlobalSecondaryIndexes": [
        {
            "IndexName": "global",
            "KeySchema": [{"AttributeName": "by", "KeyType": "HASH"}],
            "Projection": {"ProjectionType": "ALL"},
        }
    ],
    "LocalSecondaryIndexes": [
        {
            "IndexName": "local",
            "KeySchema": [
                {"AttributeName": "pk", "KeyType": "HASH"},
                {"AttributeName": "by", "KeyType": "RANGE"},
            ],
            "Projection": {"ProjectionType": "ALL"},
        }
    ],
    **STREAM,
}
TABLES = {"default": {}, "managed": {"Enabled": True}}


VALUES = spellings(b"MARKED-VALUE")


def key(number):
    return {"pk": {"S": f"MARKED-KEY-{number}"}, "sk": {"S": "MARKED-KEY"}}


def item(number):
    return key(number) | {
        "by": {"S": f"MARKED-KEY-{number % 3}"},
        "text": {"S": "MARKED-VALUE " * (1 + number % 2 * 100)},
    }


def use_all_features(cluster):
    client = cluster.client()
    for name, specification in TABLES.items():
        client.create_table(**definition(name, SSESpecification=specification, **FEATURES))
        settled(client, name)
        keep_history(client, name)
        client.update_contributor_insights(TableName=name, ContributorInsightsAction="ENABLE")
        for number in [*range(30), *range(10)]:
            client.put_item(TableName=name, Item=item(number), ReturnValues="ALL_OLD")
            client.get_item(TableName=name, Key=key(0) | {"pk": {"S": "NEVER-WRITTEN"}})
        assert split_partitions(cluster, name)
        client.delete_item(TableName=name, Key=key(29), ReturnValues="ALL_OLD")
    client.transact_write_items(
        TransactItems=[{"Put": {"TableName": name, "Item": item(30)}} for name in TABLES]
    )
    client.restore_table_from_backup(TargetTableName="gone", BackupArn=back_up(client, "default"))
    settled(client, "gone")
    client.delete_table(TableName="gone")
    quorate(cluster, "backup", "all")


def assert_items_are_whole(cluster):
    expected = sorted(
        (item(number) for number in [*range(29), 30]), key=lambda each: each["pk"]["S"]
    )
    for name in TABLES:
        for members in ({"ConsistentRead": True}, {"IndexName": "local"}, {"IndexName": "global"}):
            found = cluster.client().scan(TableName=name, **members)["Items"]
            assert sorted(found, key=lambda each: each["pk"]["S"]) == expected


def test_a_plain_cluster_is_encrypted_while_it_serves_and_then_rotates_every_key(
    tmp_path, monkeypatch
):
    monkeypatch.setenv("QUORATE_BLOBS_FROM_MB", "0")
    master = tmp_path / "master.key"
    with running_cluster(tmp_path, "--encryption=off") as cluster:
        use_all_features(cluster)
        assert places_with(tmp_path, *VALUES) == {"engine", "log", "backups"}
        assert quorate(cluster, "encryption").startswith("encryption at rest is off")
        assert quorate(cluster, "encryption", "on").startswith("encrypted under the master key")
        assert places_with(tmp_path, *VALUES) == set()
        assert_items_are_whole(cluster)
        assert quorate(cluster, "encryption", "rotate").startswith("encrypted under the master key")
        assert command(["auth", "new-master-key", str(master)]) == 0
        old_id = encryption_of(cluster)["master_key_id"]
        said = quorate(cluster, "auth", "rotate-master-key")
        assert f"master key {old_id} is needed by:\n  cluster backup: all" in said
        quorate(cluster, "backup", "later")
        quorate(cluster, "backups", "--delete", "all")
        released = f"master key {old_id} can be removed"
        wait_until(lambda: released in quorate(cluster, "encryption"), 60, released, 0.5)
    master.write_text(master.read_text().split()[-1])
    with running_cluster(tmp_path, "--encryption=off") as cluster:
        assert_items_are_whole(cluster)
        assert scrub(cluster)[0] == 0
        quorate(cluster, "backups", "--verify", "later")


@pytest.mark.parametrize("what", ["plain data", "readable keys"])
def test_what_was_set_aside_keeps_a_cluster_from_counting_as_encrypted(tmp_path, what):
    with running_cluster(tmp_path, "--storage-nodes=1") as cluster:
        aside = tmp_path / f"{NODE}.damaged-1"
        aside.mkdir()
        if what == "readable keys":
            (aside / "keys").write_bytes(encode_key_file(KeyFile(generation=1, converted=1)))
        wait_until(
            lambda: f"has {what} in {aside}" in str(encryption_of(cluster)["work"]),
            60,
            "the folder is named",
            0.5,
        )
        assert "NOT FULLY ENCRYPTED" in quorate(cluster, "status")
        shutil.rmtree(aside)
        wait_until_settled(cluster)
        assert encryption_of(cluster)["is_complete"]


def test_without_its_master_key_a_cluster_does_not_start_and_loses_nothing(tmp_path):
    master = tmp_path / "master.key"
    with running_cluster(tmp_path, "--storage-nodes=1") as cluster:
        create(cluster.client(), "orders", {})
        assert "master.key: keep a copy of it" in cluster.log()
        key_id = wait_until(lambda: encryption_of(cluster)["master_key_id"], 30, "the key's id")
    master.rename(tmp_path / "copy")
    with pytest.raises(AssertionError, match=f"encrypted under the master key {key_id}"):
        LocalCluster(tmp_path, "--storage-nodes=1").start()
    (tmp_path / "copy").replace(master)
    with running_cluster(tmp_path, "--storage-nodes=1") as cluster:
        assert item_of(cluster.client(), "orders") == ITEM


@pytest.mark.parametrize("harm", ["swapped", "flipped", "old file", "old engine"])
@pytest.mark.damages
def test_what_is_changed_on_a_disk_is_repaired_and_never_served(tmp_path, harm):
    engine, old = tmp_path / "data" / NODE / "engine", tmp_path / "old"
    size = 20_000  # keys are digests, so the items are found by a size that no other record has
    items = [{"pk": {"S": f"item-{n}"}, "text": {"S": f"new {n}".ljust(size)}} for n in range(2)]
    with running_cluster(tmp_path / "data", "--no-restart") as cluster:
        client = cluster.client()
        for name, specification in TABLES.items():
            create(client, name, specification)
            for each in items:
                client.put_item(TableName=name, Item=each | {"text": {"S": "old"}})
        cluster.terminate(NODE)
        shutil.copytree(engine, old)
        cluster.restart(NODE)
        for name in TABLES:
            for each in items:
                client.put_item(TableName=name, Item=each)
        wait_until(lambda: scrub(cluster)[0] == 0, 60, "all replicas are level")
        cluster.terminate(NODE)
        if harm == "old engine":
            shutil.rmtree(engine)
            shutil.copytree(old, engine)
        elif harm == "old file":
            shutil.copy(max(old.glob("*.ldb")), max(engine.glob("*.ldb")))
        else:
            with plyvel().DB(
                str(engine), compression=None
            ) as store:  # so LevelDB's own checksums are right
                keys = [key for key, value in store.iterator(prefix=b"d") if len(value) > size]
                values = [store.get(key) for key in keys]
                assert len(keys) == len(TABLES) * len(items)
                for at, value in enumerate(values):
                    store.put(
                        keys[at], values[at ^ 1] if harm == "swapped" else flip(60, 0).change(value)
                    )
        before = cluster.log_path.stat().st_size
        cluster.restart(NODE)

        def is_repaired():
            for name in TABLES:
                for each in items:  # the router asks the node in its own zone first
                    assert client.get_item(TableName=name, Key={"pk": each["pk"]})["Item"] == each
            said = cluster.log_path.read_bytes()[before:]
            return (b"replica repaired" in said or b"set aside" in said) and scrub(cluster)[0] == 0

        wait_until(is_repaired, 120, "the repair")

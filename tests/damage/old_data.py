"""What a cluster of an earlier commit has stored, and that today's serves all of it.

`python -m tests.damage.old_data COMMIT` makes `stored/COMMIT.tar.xz`: it takes the commit's code, fills a small
cluster with it, kills it and keeps the storage nodes' directories.
"""

import argparse
import os
import signal
import subprocess
import sys
import tarfile
import tempfile
from pathlib import Path
from typing import Any

from tests.cluster.harness import LocalCluster, split_partitions
from tests.support.keyed_tables import settled
from tests.support.waiting import wait_until
from tests.upgrade.releases import check_out

STORED = Path(__file__).parent / "stored"
AS_ON_AWS = ("--stream-retention", "900000000")
"""Flags of the cluster: what was recorded then can still be read, years later."""
MASTER_KEY = "the-master-key-of-the-stored-test-data"
NEW = "NEW_AND_OLD_IMAGES"

KINDS: dict[str, Any] = {
    "text": {"S": "grüße 🙂"},
    "amount": {"N": "-12345678901234567890.123456789"},
    "bytes": {"B": b"\x00\xff\x10"},
    "yes": {"BOOL": True},
    "nothing": {"NULL": True},
    "list": {"L": [{"N": "1"}, {"S": "two"}, {"M": {"three": {"N": "3"}}}]},
    "map": {"M": {"a": {"S": "b"}}},
    "texts": {"SS": ["x", "y"]},
    "numbers": {"NS": ["1", "2.5"]},
    "binaries": {"BS": [b"\x01", b"\x02"]},
}
"""One attribute of each type."""


def _order(customer: str, number: int, **more: Any) -> dict[str, Any]:
    return {
        "customer": {"S": customer},
        "number": {"N": str(number)},
        "day": {"S": f"2026-12-{number % 7 + 10}"},
        "city": {"S": ("Oslo", "Bern")[number % 2]},
        **more,
    }


ORDERS = [_order(name, number) for name in ("ada", "bob", "cem") for number in range(3)]
KEPT = [
    *(order for order in ORDERS if order not in (ORDERS[0], ORDERS[4])),
    _order("ada", 0, **KINDS),
    _order("dee", 7),
    _order("eve", 8),
]
"""Orders in the end: one was replaced, one deleted, two came with a transaction."""
LARGE = [{"id": {"B": b"t%d" % n}, "text": {"S": f"{n} " * 400 * n}} for n in range(1, 6)]
"""Sessions that only the data of format 4 and later has."""


def create_orders(client: Any, *index_keys: str, **members: Any) -> None:
    """Make the table `orders`, with its local index and its tag."""
    kinds = {"customer": "S", "number": "N"} | dict.fromkeys(("day", *index_keys), "S")
    client.create_table(
        TableName="orders",
        KeySchema=[_key("customer", "HASH"), _key("number", "RANGE")],
        AttributeDefinitions=[
            {"AttributeName": name, "AttributeType": kind} for name, kind in kinds.items()
        ],
        LocalSecondaryIndexes=[_index("by_day", "customer", "day")],
        BillingMode="PAY_PER_REQUEST",
        Tags=[{"Key": "team", "Value": "shop"}],
        **members,
    )


def fill(client: Any) -> None:
    """Make the tables and write most of the items."""
    create_orders(
        client,
        "city",
        GlobalSecondaryIndexes=[_index("by_city", "city", "day")],
        StreamSpecification={"StreamEnabled": True, "StreamViewType": NEW},
    )
    client.create_table(
        TableName="sessions",
        KeySchema=[_key("id", "HASH")],
        AttributeDefinitions=[{"AttributeName": "id", "AttributeType": "B"}],
        ProvisionedThroughput={"ReadCapacityUnits": 7, "WriteCapacityUnits": 5},
    )
    for name in ("orders", "sessions"):
        client.get_waiter("table_exists").wait(TableName=name, WaiterConfig={"Delay": 1})
    client.update_time_to_live(
        TableName="sessions", TimeToLiveSpecification={"Enabled": True, "AttributeName": "ends"}
    )
    client.put_item(TableName="sessions", Item={"id": {"B": b"s1"}, "ends": {"N": "9999999999"}})
    for order in ORDERS:
        client.put_item(TableName="orders", Item=order)


def add_large(client: Any) -> None:
    """Write the items that format 4 keeps in blob files."""
    for item in LARGE:
        client.put_item(TableName="sessions", Item=item)


def go_on(client: Any) -> None:
    """Write the rest, behind a split and its checkpoint: it is in the log only."""
    client.put_item(TableName="orders", Item=_order("ada", 0, **KINDS))
    client.delete_item(TableName="orders", Key={k: ORDERS[4][k] for k in ("customer", "number")})
    client.transact_write_items(
        TransactItems=[
            {"Put": {"TableName": "orders", "Item": _order(*order)}}
            for order in (("dee", 7), ("eve", 8))
        ]
    )


def _key(name: str, kind: str) -> dict[str, str]:
    return {"AttributeName": name, "KeyType": kind}


def _index(name: str, first: str, second: str) -> dict[str, Any]:
    keys = [_key(first, "HASH"), _key(second, "RANGE")]
    return {"IndexName": name, "KeySchema": keys, "Projection": {"ProjectionType": "ALL"}}


# --- reading all of it ------------------------------------------------------------------------------------


def check(cluster: LocalCluster, *, has_large: bool = False) -> None:
    """Everything that `fill` left is there: through tables, indexes and stream."""
    client = cluster.client()
    table = client.describe_table(TableName="orders")["Table"]
    assert (table["ItemCount"] >= 0, table["TableStatus"]) == (True, "ACTIVE")
    assert client.list_tags_of_resource(ResourceArn=table["TableArn"])["Tags"] == [
        {"Key": "team", "Value": "shop"}
    ]
    assert in_order(client.scan(TableName="orders", ConsistentRead=True)["Items"]) == in_order(KEPT)
    for order in KEPT:
        key = {name: order[name] for name in ("customer", "number")}
        assert client.get_item(TableName="orders", Key=key, ConsistentRead=True)["Item"] == order
    for index, name, value in (("by_day", "customer", "ada"), ("by_city", "city", "Oslo")):
        found = client.query(
            TableName="orders",
            IndexName=index,
            KeyConditionExpression=f"{name} = :value",
            ExpressionAttributeValues={":value": {"S": value}},
        )["Items"]
        assert in_order(found) == in_order(o for o in KEPT if o[name] == {"S": value}), index

    sessions = client.describe_table(TableName="sessions")["Table"]
    assert sessions["ProvisionedThroughput"]["ReadCapacityUnits"] == 7
    ttl = client.describe_time_to_live(TableName="sessions")["TimeToLiveDescription"]
    assert ttl == {"TimeToLiveStatus": "ENABLED", "AttributeName": "ends"}
    session, *large = sorted(client.scan(TableName="sessions")["Items"], key=lambda s: s["id"]["B"])
    assert large == (LARGE if has_large else [])
    assert session == {"id": {"B": b"s1"}, "ends": {"N": "9999999999"}}

    events = _stream(cluster, table["LatestStreamArn"])
    kinds = sorted(event["eventName"] for event in events)
    assert kinds == ["INSERT"] * 11 + ["MODIFY", "REMOVE"]
    changed = next(e["dynamodb"] for e in events if e["eventName"] == "MODIFY")
    assert (changed["OldImage"], changed["NewImage"]) == (ORDERS[0], _order("ada", 0, **KINDS))


def _stream(cluster: LocalCluster, arn: str) -> list[dict[str, Any]]:
    import boto3

    from tests.cluster.harness import CREDENTIALS

    streams = boto3.client("dynamodbstreams", endpoint_url=cluster.http, **CREDENTIALS)
    events: list[dict[str, Any]] = []
    for shard in streams.describe_stream(StreamArn=arn)["StreamDescription"]["Shards"]:
        iterator = streams.get_shard_iterator(
            StreamArn=arn, ShardId=shard["ShardId"], ShardIteratorType="TRIM_HORIZON"
        )["ShardIterator"]
        for _ in range(20):
            page = streams.get_records(ShardIterator=iterator)
            events += page["Records"]
            iterator = page.get("NextShardIterator")
            if iterator is None or not page["Records"]:
                break
    return events


def in_order(items: Any) -> list[dict[str, Any]]:
    return sorted(items, key=lambda item: (item["customer"]["S"], float(item["number"]["N"])))


# --- the files --------------------------------------------------------------------------------------------


def unpack(commit: str, directory: Path, node: str = "storage-") -> None:
    """Storage nodes' directories as that commit left them: of all, or of one."""
    extract(STORED / f"{commit}.tar.xz", directory, node)


def extract(file: Path, directory: Path, prefix: str = "") -> None:
    """Undo `pack`, for the names that begin with `prefix`."""
    with tarfile.open(file) as archive:
        # (Without it, newer Pythons warn. The first ones of 3.11 do not know it.)
        archive.extraction_filter = getattr(tarfile, "data_filter", None)
        members = [member for member in archive if member.name.startswith(prefix)]
        archive.extractall(directory, members)


def make(commit: str) -> Path:
    """Run that commit's code, and keep what it stores."""
    target = STORED / f"{commit}.tar.xz"
    with tempfile.TemporaryDirectory(prefix="quorate-old-") as name:
        source, data = Path(name) / "source", Path(name) / "data"
        check_out(commit, source)
        os.environ.update(QUORATE_BLOBS_FROM_MB="0", QUORATE_MASTER_KEY=MASTER_KEY)
        cluster = LocalCluster(data, *AS_ON_AWS, source=source)
        cluster.start()
        try:
            fill(cluster.client())
            cluster.client().update_table(TableName="orders", SSESpecification={"Enabled": True})
            settled(cluster.client(), "orders")
            add_large(cluster.client())
            assert split_partitions(cluster, "orders") > 0
            go_on(cluster.client())
            wait_until(lambda: _is_served(cluster), 30, "everything that was written")
            cluster.up_process.send_signal(signal.SIGSTOP)  # it would start again what dies
            for node in cluster.processes("storagenode"):
                cluster.kill(node["name"])
            pack(data, target, "storage-*")
        finally:
            cluster.up_process.send_signal(signal.SIGCONT)
            cluster.stop()
    return target


def pack(data: Path, target: Path, *patterns: str) -> None:
    """What matches in `data`, without locks and LevelDB's messages; preallocated zeros as holes."""
    nodes = sorted(path.name for pattern in patterns for path in data.glob(pattern))
    subprocess.run(
        ["tar", "--create", "--xz", "--sparse", "--hole-detection=raw", "--format=gnu"]
        + ["--sort=name", "--owner=0", "--group=0", "--numeric-owner", "--mtime=2026-12-23"]
        + [f"--exclude={name}" for name in ("lock", "LOCK", "LOG", "LOG.old")]
        + ["--file", str(target), "--directory", str(data), *nodes],
        env={"XZ_OPT": "-9e", "PATH": "/usr/bin:/bin"},
        check=True,
    )


def _is_served(cluster: LocalCluster) -> bool:
    try:
        check(cluster, has_large=True)
    except AssertionError:
        return False  # an index that follows, say
    return True


def main() -> int:
    """Make one."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("commit", help="as `git` knows it; the file is named after it")
    target = make(parser.parse_args().commit)
    print(f"{target}: {target.stat().st_size} bytes")
    return 0


if __name__ == "__main__":
    sys.exit(main())

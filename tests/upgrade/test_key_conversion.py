"""A global table of 1.0.0rc1 gets keyed digests, under writes and kills, and equals a model."""

import json
import random
import subprocess
import sys
import time
from collections import defaultdict
from contextlib import closing, suppress
from itertools import count, groupby

import boto3
import pytest
from botocore.exceptions import BotoCoreError, ClientError

from tests.cluster.harness import CREDENTIALS, ROOT
from tests.cluster.lineage import shards_of
from tests.cluster.regions import quorate
from tests.support.keyed_tables import keep_history
from tests.support.stored_bytes import found, traces
from tests.upgrade.load import _index, _schema
from tests.upgrade.regions import A, B, Region, await_replicas, linked, until, upgrade_at_once
from tests.upgrade.releases import FIRST_CANDIDATE, check_out
from tests.upgrade.rolling import STEP_S
from tests.upgrade.test_regions import writing

pytestmark = pytest.mark.timeout(1500)

TABLE = "orders"
CUSTOMERS = [f"MARKED-CUSTOMER-{n:02}" for n in range(20)]
GROUPS = [f"MARKED-GROUP-{n}" for n in range(3)]
KEYS = [(customer, order) for customer in CUSTOMERS for order in "abc"]
TRACES = traces(*({"S": each} for each in (*CUSTOMERS, *GROUPS)))
NUMBERS = count(1)
"""Each put has its own, so the local index has no equal keys."""
COMMAND = "encryption", "convert-keys"


def create(region):
    types = {"pk": "S", "sk": "S", "n": "N", "g": "S"}
    region.db.create_table(
        TableName=TABLE,
        BillingMode="PAY_PER_REQUEST",
        KeySchema=_schema("pk", "sk"),
        AttributeDefinitions=[{"AttributeName": k, "AttributeType": v} for k, v in types.items()],
        LocalSecondaryIndexes=[_index("local", "pk", "n")],
        GlobalSecondaryIndexes=[_index("global", "g")],
        StreamSpecification={"StreamEnabled": True, "StreamViewType": "NEW_AND_OLD_IMAGES"},
        Tags=[{"Key": "quorate:partitions", "Value": "2"}],
    )
    await_replicas(TABLE, region)


def key_of(item):
    return item["pk"]["S"], item["sk"]["S"]


def item_of(key, number):
    """Return the item that a write leaves; None for a deletion. Every fifth is in no global index."""
    if number is None:
        return None
    group = {"g": {"S": GROUPS[number % len(GROUPS)]}} if number % 5 else {}
    return {"pk": {"S": key[0]}, "sk": {"S": key[1]}, "n": {"N": str(number)}, **group}


class Writer:
    """Writes keys that nobody else does, each until it is acknowledged. `history` has all values of each key."""

    def __init__(self, region, keys, history):
        self.region, self.keys, self.history, self.count = region, keys, history, 0

    def run(self, stop):
        chance = random.Random(self.region.region)
        while not stop.wait(0.1):
            self.write(chance.choice(self.keys), is_deletion=chance.random() < 0.25)

    def write(self, key, *, is_deletion=False):
        item = item_of(key, None if is_deletion else next(NUMBERS))

        def attempt():
            with suppress(BotoCoreError, ClientError):
                if item is None:
                    named = {"pk": {"S": key[0]}, "sk": {"S": key[1]}}
                    return self.region.db.delete_item(TableName=TABLE, Key=named)
                return self.region.db.put_item(TableName=TABLE, Item=item)
            return None

        until(attempt, "a write is acknowledged")
        self.history[key].append(item)
        self.count += 1


def newest(history):
    return {key: items[-1] for key, items in history.items() if items[-1]}


def read(region, operation, table, **members):
    pages = region.db.get_paginator(operation).paginate(TableName=table, Limit=7, **members)
    return list(pages.search("Items"))


def by_key(items):
    assert len({key_of(each) for each in items}) == len(items), "an item came twice"
    return {key_of(each): each for each in items}


def check_table(region, table, model):
    """The items, and both indexes by Scan and by Query, are those of the model."""

    def query(name, attribute, value):
        return read(
            region,
            "query",
            table,
            IndexName=name,
            KeyConditionExpression=f"{attribute} = :v",
            ExpressionAttributeValues={":v": {"S": value}},
        )

    until(lambda: by_key(read(region, "scan", table, ConsistentRead=True)) == model, "the items")
    grouped = {key: item for key, item in model.items() if "g" in item}
    until(lambda: by_key(read(region, "scan", table, IndexName="global")) == grouped, "the index")
    assert by_key([each for group in GROUPS for each in query("global", "g", group)]) == grouped
    for customer in CUSTOMERS:
        own = [item for key, item in model.items() if key[0] == customer]
        assert query("local", "pk", customer) == sorted(own, key=lambda item: int(item["n"]["N"]))


def changes(region, arn):
    """Return a stream's changes, shard by shard in the order in which they were opened."""
    signing = CREDENTIALS | {"region_name": region.region}
    with closing(boto3.client("dynamodbstreams", endpoint_url=region.http, **signing)) as streams:
        left, records = shards_of(streams, arn), []
        while left:
            shard = min(left)
            is_open = "EndingSequenceNumber" not in left.pop(shard)["SequenceNumberRange"]
            iterator = streams.get_shard_iterator(
                StreamArn=arn, ShardId=shard, ShardIteratorType="TRIM_HORIZON"
            )["ShardIterator"]
            while iterator:
                page = streams.get_records(ShardIterator=iterator)
                records += [each["dynamodb"] for each in page["Records"]]
                iterator = page.get("NextShardIterator") if page["Records"] or not is_open else None
    return records


def check_streams(writer, old_arn, history):
    """The stream has each of the region's writes once, and ends at the model."""
    region = writer.region
    new_arn = region.db.describe_table(TableName=TABLE)["Table"]["LatestStreamArn"]
    assert new_arn == old_arn
    replayed = defaultdict(lambda: [None])
    for change in changes(region, old_arn):
        items = replayed[key_of(change["Keys"])]
        assert change.get("OldImage") == items[-1], f"a change is missing before {change}"
        items.append(change.get("NewImage"))
    assert newest(replayed) == newest(history)
    for key, items in history.items():
        written = [item for item, _ in groupby([None, *items])]
        if key in writer.keys:
            assert replayed[key] == written
        else:  # a repair brings only the newest of the other region's writes
            rest = iter(written)
            assert all(item in rest for item in replayed[key] if item), key


def restorable_now(region):
    """Return a time after all writes so far, once it can be restored."""
    at_s = int(time.time()) + 1

    def offered():
        shown = region.db.describe_continuous_backups(TableName=TABLE)
        recovery = shown["ContinuousBackupsDescription"]["PointInTimeRecoveryDescription"]
        first_s = max(recovery["EarliestRestorableDateTime"].timestamp(), at_s)
        return recovery["LatestRestorableDateTime"].timestamp() > first_s and first_s

    return until(offered, "the archive")


def check_restore(region, name, at_s, model):
    region.db.restore_table_to_point_in_time(
        SourceTableName=TABLE, TargetTableName=name, RestoreDateTime=at_s
    )
    await_replicas(name, region)
    check_table(region, name, model)


def run(region, *arguments):
    return quorate(*arguments, "--data-dir", str(region.data_dir), timeout_s=2 * STEP_S)


def doctor_on_encryption(region):
    checks = json.loads(run(region, "doctor", "--json").stdout)["checks"]
    return next(each for each in checks if each["check"] == "encryption")


def crash(region, role):
    name = region.processes(role)[0]["name"]
    region.kill(name)
    region.restart(name)
    region.wait_process_ready(name, STEP_S)


def test_a_global_table_is_converted_under_writes_and_kills(tmp_path):
    check_out(FIRST_CANDIDATE, source := tmp_path / "old")
    flags = "--archive-interval", "1"
    regions = (
        Region(tmp_path, A, source, "--storage-nodes", "3", *flags),
        Region(tmp_path, B, source, *flags),
    )
    with linked(*regions) as (a, b):
        create(a)
        a.update(TABLE, "Create", b)
        await_replicas(TABLE, a, b)
        keep_history(a.db, TABLE)
        history = defaultdict(list)
        writers = [Writer(region, KEYS[n::2], history) for n, region in enumerate(regions)]
        for writer in writers:
            for key in writer.keys:
                writer.write(key)
        check_table(a, TABLE, before := newest(history))
        before_s = restorable_now(a)
        old_arns = [
            r.db.describe_table(TableName=TABLE)["Table"]["LatestStreamArn"] for r in regions
        ]

        upgrade_at_once(a, b)
        assert found(b.data_dir, TRACES)
        for region in regions:
            verdict = doctor_on_encryption(region)
            assert verdict["state"] == "found"
            assert "quorate encryption convert-keys" in str(verdict)
        refused = run(a, *COMMAND)
        assert (refused.returncode, "--yes" in refused.stderr) == (1, True), refused

        with writing(writers):
            # No region commits while another lacks its copy, so these kills are sure to meet the job.
            (absent,) = (each["name"] for each in b.processes("admin"))
            b.kill(absent)
            until(
                lambda: "in the background" in run(a, *COMMAND, "--yes", "--timeout=0.1").stderr,
                "the upgrade has ended, and the conversion begins",
            )
            until(lambda: a.row(TABLE).converts_to, "the copy")
            argv = [sys.executable, "-m", "admin", *COMMAND, "--data-dir", str(a.data_dir)]
            with subprocess.Popen(argv, cwd=ROOT, stderr=subprocess.PIPE, text=True) as command:
                is_waiting = any(
                    line.startswith(f"{TABLE}: being copied") for line in command.stderr
                )
                command.kill()
            assert is_waiting
            crash(a, "storagenode")
            crash(a, "admin")
            assert not a.row(TABLE).converted_from

            a.kill(down := a.processes("storagenode")[-1]["name"])
            b.restart(absent)
            until(lambda: (row := b.row(TABLE)).converts_to or row.converted_from, "the other copy")
            crash(b, "storagenode")
            until(lambda: a.row(TABLE).converted_from, "the commit point")
            # The node that is down still has the old keys, so nothing may report success.
            ran = run(a, *COMMAND, "--timeout=3")
            assert (ran.returncode, "old files are not gone" in ran.stderr) == (1, True), ran
            assert "has not ended" in str(doctor_on_encryption(a))
            crash(a, "admin")
            a.restart(down)
            for region in regions:
                ran = run(region, *COMMAND)
                assert ran.returncode == 0, ran
        for region in regions:
            assert not found(region.data_dir, TRACES)

        after = newest(history)
        for writer, arn in zip(writers, old_arns, strict=True):
            check_table(writer.region, TABLE, after)
            check_streams(writer, arn, history)
        check_restore(a, "before", before_s, before)
        check_restore(a, "after", restorable_now(a), after)
        for region in regions:
            assert doctor_on_encryption(region)["state"] == "passed"

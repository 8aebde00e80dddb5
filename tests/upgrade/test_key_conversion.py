"""Key conversions that 1.0.0rc2 has begun for tables of 1.0.0rc1 end safely in this release, and equal a model."""

import json
import random
import subprocess
import time
from collections import defaultdict
from contextlib import closing, contextmanager, suppress
from itertools import count, groupby

import boto3
import pytest
from botocore.exceptions import BotoCoreError, ClientError

from tests.cluster.harness import CREDENTIALS
from tests.cluster.lineage import shards_of
from tests.cluster.regions import quorate
from tests.support.keyed_tables import keep_history
from tests.support.stored_bytes import found, traces
from tests.upgrade.load import _index, _schema
from tests.upgrade.regions import A, B, Region, await_replicas, linked, until, upgrade_at_once
from tests.upgrade.releases import FIRST_CANDIDATE, SECOND_CANDIDATE, check_out, python_of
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


def create(region, table=TABLE):
    types = {"pk": "S", "sk": "S", "n": "N", "g": "S"}
    region.db.create_table(
        TableName=table,
        BillingMode="PAY_PER_REQUEST",
        KeySchema=_schema("pk", "sk"),
        AttributeDefinitions=[{"AttributeName": k, "AttributeType": v} for k, v in types.items()],
        LocalSecondaryIndexes=[_index("local", "pk", "n")],
        GlobalSecondaryIndexes=[_index("global", "g")],
        StreamSpecification={"StreamEnabled": True, "StreamViewType": "NEW_AND_OLD_IMAGES"},
        Tags=[{"Key": "quorate:partitions", "Value": "2"}],
    )
    await_replicas(table, region)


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
    """Kill the processes of a role one by one, and start them with today's code."""
    for name in (each["name"] for each in region.processes(role)):
        region.kill(name)
        region.restart(name)
        region.wait_process_ready(name, STEP_S)


@pytest.fixture(scope="module")
def releases(tmp_path_factory):
    folder = tmp_path_factory.mktemp("releases")
    for commit in (FIRST_CANDIDATE, SECOND_CANDIDATE):
        check_out(commit, folder / commit)
    return folder / FIRST_CANDIDATE, folder / SECOND_CANDIDATE


@contextmanager
def with_plain_keys(folder, source, *flags):
    """Yield two regions of 1.0.0rc1 with a full global table, a writer for each, and the history of each key."""
    with linked(Region(folder, A, source, *flags), Region(folder, B, source)) as (a, b):
        create(a)
        a.update(TABLE, "Create", b)
        await_replicas(TABLE, a, b)
        history = defaultdict(list)
        writers = [Writer(region, KEYS[n::2], history) for n, region in enumerate((a, b))]
        for writer in writers:
            for key in writer.keys:
                writer.write(key)
        for region in (a, b):
            check_table(region, TABLE, newest(history))
        yield a, b, writers, history


def begin_conversion(source, region, table):
    """Run the command of 1.0.0rc2, which refuses until its own upgrade has ended."""
    words = "encryption", "convert-keys", table, "--yes", "--timeout=0.1"
    argv = [python_of(source), "-m", "admin", *words, "--data-dir", str(region.data_dir)]

    def has_begun():
        ran = subprocess.run(argv, cwd=source, capture_output=True, text=True, check=False)
        return "in the background" in ran.stderr

    until(has_begun, "the conversion begins")


def kill_admin(region):
    (name,) = (each["name"] for each in region.processes("admin"))
    region.kill(name)
    return name


def restart_old(region, name):
    region.gone_back |= {name}
    region.restart(name)
    region.wait_process_ready(name, STEP_S)


def is_ready(region, other, table=TABLE):
    """Whether a region has heard that another one has a copy, and would commit."""
    return region.row(table).replication.setting(f"ready@{other.region}")


def names_of(region, table=TABLE):
    """Return what a client may hold of a table: its TableId, its stream's ARN, and a position of a Scan."""
    shown = region.db.describe_table(TableName=table)["Table"]
    position = region.db.scan(TableName=table, Limit=7)["LastEvaluatedKey"]
    return shown["TableId"], shown["LatestStreamArn"], position


def check_mark(region, position):
    """The table refuses a position from before its conversion, until an operator allows it."""
    with pytest.raises(ClientError, match=f"Begin again.*encryption allow-scans {TABLE}"):
        region.db.scan(TableName=TABLE, ExclusiveStartKey=position)
    ran = run(region, "encryption", "allow-scans", TABLE, "--yes")
    assert ran.returncode == 0, ran
    until(lambda: names_of(region)[2].keys() == {"pk", "sk"}, "positions have only keys")


def test_a_region_follows_one_that_has_converted_under_writes_and_kills(tmp_path, releases):
    first, second = releases
    flags = "--storage-nodes", "3", "--archive-interval", "1"
    with with_plain_keys(tmp_path, first, *flags) as (a, b, writers, history):
        keep_history(a.db, TABLE)
        before, before_s = newest(history), restorable_now(a)
        (_, arn, position), (*_, other_position) = names_of(a), names_of(b)
        upgrade_at_once(a, b, source=second)
        assert found(a.data_dir, TRACES)

        with writing(writers):
            # No region commits while another lacks its copy, nor without an admin.
            absent = kill_admin(b)
            begin_conversion(second, a, TABLE)
            until(lambda: is_ready(b, a), "the first copy")
            kill_admin(a)
            restart_old(b, absent)
            until(lambda: b.row(TABLE).converted_from, "the other region's commit point")
            until(lambda: not_converting(b), "the other region's end")
            copy_id = a.row(TABLE).converts_to
        upgrade_at_once(a, b)
        with writing(writers):
            crash(a, "storagenode")
            crash(a, "admin")
            until(lambda: a.row(TABLE).table_id == copy_id, "the commit point")
            crash(a, "admin")
            until(lambda: not_converting(a), "the end")

        after = newest(history)
        for region in (a, b):
            check_table(region, TABLE, after)
            until(lambda r=region: doctor_on_encryption(r)["state"] == "passed", "the doctor")
            assert not found(region.data_dir, TRACES)
        check_streams(writers[0], arn, history)
        check_restore(a, "before", before_s, before)
        check_restore(a, "after", restorable_now(a), after)
        check_mark(a, position)
        check_mark(b, other_position)


def not_converting(region):
    ran = run(region, "jobs")
    return ran.returncode == 0 and "convert_keys" not in ran.stdout


def test_conversions_that_no_region_has_committed_are_given_up(tmp_path, releases):
    first, second = releases
    # The fence of a table with recovery waits for its archive.
    with with_plain_keys(tmp_path, first, "--archive-interval", "3600") as (a, b, writers, history):
        items = {key: item_of(key, next(NUMBERS)) for key in KEYS}
        for table in ("regional", "later"):
            create(a, table)
            for item in items.values():
                a.db.put_item(TableName=table, Item=item)
        a.update("later", "Create", b)
        await_replicas("later", a, b)
        keep_history(a.db, "regional")
        tables = [(a, "regional"), *((region, t) for region in (a, b) for t in (TABLE, "later"))]
        before = [names_of(*each) for each in tables]
        upgrade_at_once(a, b, source=second)

        with writing(writers):
            kill_admin(b)
            for table in (TABLE, "regional"):
                begin_conversion(second, a, table)
            until(lambda: is_ready(b, a), "the first copy")
            until(lambda: "its archive does not reach" in run(a, "jobs").stdout, "the other copy")
        upgrade_at_once(a, b)
        with writing(writers):
            until(lambda: not_converting(a) and not_converting(b), "both are given up")

        for (region, table), (table_id, arn, position) in zip(tables, before, strict=True):
            check_table(region, table, newest(history) if table == TABLE else items)
            *names, newer = names_of(region, table)
            assert (names, newer.keys()) == ([table_id, arn], {"pk", "sk"})
            assert table == TABLE or newer == position
            assert region.db.scan(TableName=table, ExclusiveStartKey=position)["Count"]
            if table == TABLE:
                check_streams(writers[region is b], arn, history)
        a.update("later", "Delete", b)
        await_replicas("later", a)
        for region in (a, b):
            until(lambda r=region: doctor_on_encryption(r)["state"] == "passed", "the doctor")

"""Disks of earlier releases hide their keys under writes and kills. Clients see no change."""

import json
import random
from collections import defaultdict
from contextlib import closing, suppress
from itertools import count

import boto3
import pytest
from botocore.exceptions import BotoCoreError, ClientError
from pynamodb.attributes import UnicodeAttribute
from pynamodb.models import Model

from tests.cluster.encryption.operating import encryption_of, wait_until_settled
from tests.cluster.harness import CREDENTIALS, scrub
from tests.cluster.lineage import shards_of
from tests.cluster.regions import quorate
from tests.support.stored_bytes import found, found_with_key, traces
from tests.upgrade.load import _index, _schema
from tests.upgrade.regions import A, Region, await_replicas, linked, until
from tests.upgrade.releases import FIRST_CANDIDATE, SECOND_CANDIDATE, check_out
from tests.upgrade.rolling import STEP_S
from tests.upgrade.test_regions import writing

pytestmark = pytest.mark.timeout(1200)

TABLES = {"orders": False, "keyed": True}
"""Whether each has a KMS key."""
CUSTOMERS = [f"MARKED-CUSTOMER-{n}" for n in range(3)]
ORDERS = [f"MARKED-ORDER-{n:03}" for n in range(150)]
KEYS = [(customer, order) for customer in CUSTOMERS for order in ORDERS]
TRACES = traces(*({"S": each} for each in (*CUSTOMERS, *ORDERS[::10], "MARKED-ORDER")))
BEGINS = "begins to hide the keys on this disk"
ENDS = "all keys on this disk are hidden"


def create(region, name):
    region.db.create_table(
        TableName=name,
        BillingMode="PAY_PER_REQUEST",
        KeySchema=_schema("pk", "sk"),
        AttributeDefinitions=[{"AttributeName": k, "AttributeType": "S"} for k in ("pk", "sk")],
        GlobalSecondaryIndexes=[_index("inverted", "sk", "pk")],
        StreamSpecification={"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"},
        SSESpecification={"Enabled": TABLES[name]},
    )
    await_replicas(name, region)
    region.db.update_time_to_live(
        TableName=name, TimeToLiveSpecification={"Enabled": True, "AttributeName": "expires"}
    )


def key_of(item):
    return item["pk"]["S"], item["sk"]["S"]


class Writer:
    """Writes a table, each item until that is acknowledged. `model` is what the table must have."""

    def __init__(self, region, table):
        self.region, self.table, self.model, self.count = region, table, {}, 0
        self._numbers = count()
        self.written = defaultdict(set)

    def item(self, key):
        number = next(self._numbers)
        self.written[key].add(str(number))
        self.model[key] = {
            "pk": {"S": key[0]},
            "sk": {"S": key[1]},
            "n": {"N": str(number)},
            "expires": {"N": str(4_000_000_000 + number % 7)},
            "text": {"S": "x" * (1000 if number % 3 else 10)},  # large ones go to blob files
        }
        return self.model[key]

    def fill(self):
        left = [{"PutRequest": {"Item": self.item(key)}} for key in KEYS]
        while left:
            answer = self.region.db.batch_write_item(RequestItems={self.table: left[:25]})
            left[:25] = answer["UnprocessedItems"].get(self.table, [])

    def run(self, stop):
        chance = random.Random(self.table)
        while not stop.wait(0.05):
            # The first customer's items stay, so that cursors into them have one right continuation.
            self.write(chance.choice(KEYS[len(ORDERS) :]), is_deletion=chance.random() < 0.25)

    def write(self, key, *, is_deletion):
        item = None if is_deletion else self.item(key)

        def attempt():
            with suppress(BotoCoreError, ClientError):
                if item is not None:
                    return self.region.db.put_item(TableName=self.table, Item=item)
                self.model.pop(key, None)
                named = {"pk": {"S": key[0]}, "sk": {"S": key[1]}}
                return self.region.db.delete_item(TableName=self.table, Key=named)
            return None

        until(attempt, "a write is acknowledged")
        self.count += 1


def read(region, operation, table, **members):
    items = []
    while True:
        page = getattr(region.db, operation)(TableName=table, Limit=40, **members)
        items += page["Items"]
        if "LastEvaluatedKey" not in page:
            return items
        members["ExclusiveStartKey"] = page["LastEvaluatedKey"]


def check_table(region, table, model):
    def scanned(**members):
        return sorted(read(region, "scan", table, **members), key=key_of)

    expected = [model[key] for key in sorted(model)]
    assert scanned(ConsistentRead=True) == expected
    until(lambda: scanned(IndexName="inverted") == expected, "the index")
    for customer in CUSTOMERS:
        backwards = read(
            region,
            "query",
            table,
            KeyConditionExpression="pk = :v",
            ExpressionAttributeValues={":v": {"S": customer}},
            ScanIndexForward=False,
            ConsistentRead=True,
        )
        assert backwards[::-1] == [each for each in expected if key_of(each)[0] == customer]


def streamed_numbers(region, arn):
    """Return the numbers that a stream has for each key."""
    numbers, signing = defaultdict(set), CREDENTIALS | {"region_name": region.region}
    with closing(boto3.client("dynamodbstreams", endpoint_url=region.http, **signing)) as streams:
        for shard, described in shards_of(streams, arn).items():
            is_open = "EndingSequenceNumber" not in described["SequenceNumberRange"]
            iterator = streams.get_shard_iterator(
                StreamArn=arn, ShardId=shard, ShardIteratorType="TRIM_HORIZON"
            )["ShardIterator"]
            while iterator:
                page = streams.get_records(ShardIterator=iterator)
                for image in filter(None, (e["dynamodb"].get("NewImage") for e in page["Records"])):
                    numbers[key_of(image)].add(image["n"]["N"])
                iterator = page.get("NextShardIterator") if page["Records"] or not is_open else None
    return numbers


def names_of(region):
    tables = (region.db.describe_table(TableName=each)["Table"] for each in TABLES)
    return {each["TableName"]: (each["TableId"], each["LatestStreamArn"]) for each in tables}


def pynamodb_orders(cluster):
    class Order(Model):
        class Meta:
            table_name, host, region = "orders", cluster.http, cluster.region
            aws_access_key_id = CREDENTIALS["aws_access_key_id"]
            aws_secret_access_key = CREDENTIALS["aws_secret_access_key"]

        pk = UnicodeAttribute(hash_key=True)
        sk = UnicodeAttribute(range_key=True)

    return Order


def doctor_on_encryption(region):
    ran = quorate("doctor", "--json", "--data-dir", str(region.data_dir), timeout_s=STEP_S)
    return next(each for each in json.loads(ran.stdout)["checks"] if each["check"] == "encryption")


def crash(region, name):
    region.kill(name)
    region.restart(name)
    region.wait_process_ready(name, STEP_S)


@pytest.mark.parametrize("commit", [FIRST_CANDIDATE, SECOND_CANDIDATE])
def test_old_disks_hide_their_keys_under_writes_and_kills(tmp_path, monkeypatch, commit):
    monkeypatch.setenv("QUORATE_BLOBS_FROM_MB", "0")
    check_out(commit, source := tmp_path / "old")
    with linked(Region(tmp_path, A, source, "--storage-nodes=3", "--encryption=on")) as (region,):
        writers = [Writer(region, table) for table in TABLES]
        for writer in writers:
            create(region, writer.table)
            writer.fill()
        folder, names = region.data_dir, names_of(region)
        until(lambda: len({e.parent for e in folder.rglob("*.blob")}) == 3, "blob files")
        order = [key_of(each) for each in read(region, "scan", "orders")]
        middle = order.index((CUSTOMERS[0], ORDERS[70]))
        cursor = region.db.scan(TableName="orders", Limit=middle + 1)["LastEvaluatedKey"]
        begun = pynamodb_orders(region).query(CUSTOMERS[0], limit=70, page_size=50)
        assert [each.sk for each in begun] == ORDERS[:70]

        region.stop()
        shown = {name.rpartition(".")[2] for name in found(folder, TRACES)}
        assert "blob" in shown
        assert shown & {"ldb", "log"}
        region.upgrade_at_once()

        nodes = [each["name"] for each in region.processes("storagenode")]
        with writing(writers):
            # The rewriting of blob files takes seconds, so these kills meet the work.
            until(lambda: BEGINS in region.log_path.read_text(), "the first node begins")
            region.kill(nodes[0])
            assert not encryption_of(region)["is_complete"]
            assert doctor_on_encryption(region)["state"] == "found"
            region.restart(nodes[0])
            region.wait_process_ready(nodes[0], STEP_S)
            until(lambda: ENDS in region.log_path.read_text(), "a node is done")
            crash(region, region.processes("admin")[0]["name"])
            crash(region, nodes[2])
            wait_until_settled(region, 2 * STEP_S)
        assert encryption_of(region)["is_complete"]
        assert doctor_on_encryption(region)["state"] == "passed"
        assert found(folder, TRACES) == {}

        assert names_of(region) == names
        for writer in writers:
            check_table(region, writer.table, writer.model)
            assert streamed_numbers(region, names[writer.table][1]) == writer.written
        rest = read(region, "scan", "orders", ExclusiveStartKey=cursor, ConsistentRead=True)
        assert list(map(key_of, rest)) == [k for k in order[middle + 1 :] if k in writers[0].model]
        resumed = pynamodb_orders(region).query(
            CUSTOMERS[0], last_evaluated_key=begun.last_evaluated_key, page_size=50
        )
        assert [each.sk for each in resumed] == ORDERS[70:]
        assert scrub(region)[0] == 0
    assert len(found_with_key(folder, [ORDERS[0].encode()])) >= len(nodes)

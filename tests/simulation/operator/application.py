"""The application: tables with every feature, a writer, the consumers of its triggers, and what it was told."""

import json
import re
from base64 import b64decode, b64encode
from dataclasses import dataclass, field
from itertools import count

from runtime.http.client import HttpResponse
from tests.simulation.campaigns.effects import took_effect
from tests.simulation.clusters.fake_http import FakeServer, Step
from tests.simulation.clusters.processes import REGION
from tests.support import vectors
from tests.support.dax import CLUSTER

ACCOUNT = "000000000000"
STREAM = {"StreamEnabled": True, "StreamViewType": "NEW_AND_OLD_IMAGES"}
SECRET = "what-only-the-application-may-read"
"""Every item has this text, and so has what the application encrypts with KMS."""
WRITES_PER_S = 2.0


@dataclass
class Table:
    """What the application knows of a table. Each write makes a new item, which is never deleted.

    Attributes:
        created_at: When the table was ready, with its triggers.
        sent: When each write was sent, by key, whatever became of it.
        acknowledged: When each write was acknowledged, by key. A write whose loss was announced is taken out.
        delivered: The keys that each consumer has got.
        watched_from: For each consumer, the time from which it is owed the table's changes.
        locked_at: When its KMS key was seen to be refused; None while that may be usable.
    """

    name: str
    created_at: float
    table_id: int = 0
    is_deleted: bool = False
    sent: dict[str, float] = field(default_factory=dict)
    acknowledged: dict[str, float] = field(default_factory=dict)
    delivered: dict[str, set[str]] = field(default_factory=dict)
    watched_from: dict[str, float] = field(default_factory=dict)
    locked_at: float | None = None

    def sent_before(self, time):
        return {key for key, at in self.sent.items() if at < time}

    def excuse(self, until, was_announced):
        """Forget the writes from before a time whose possible loss the product has announced."""
        self.acknowledged = {
            key: at
            for key, at in self.acknowledged.items()
            if self.sent[key] > until or not was_announced(key)
        }


class Consumer(FakeServer):
    """A function, or a Kinesis stream. While `is_failing` it refuses all changes, so that they are tried again."""

    def __init__(self, application, name):
        super().__init__()
        self._application, self._name, self.is_failing = application, name, False
        application.world.http_servers[name, 80] = self

    def next_step(self):
        records = json.loads(self.requests.pop().body).get("Records", [])
        for record in records:
            change = json.loads(b64decode(record["Data"])) if "Data" in record else record
            key = change["dynamodb"]["Keys"]["pk"]["S"]
            self._application.got(self._name, key, is_taken=not self.is_failing)
        if self.is_failing and records:
            took_effect("a consumer refused the changes of a table that was being locked")
            return Step(HttpResponse(500))
        return Step(HttpResponse(200, json.dumps({"Records": [{}] * len(records)}).encode()))


class Application:
    """It uses the installation `site`, which the operator may replace.

    Attributes:
        ciphertext: `SECRET`, encrypted with a KMS key that no table has.
        access_key_id: Of its IAM user.
        replica: A table that has a replica in another region, and that region's installation; or None.
    """

    LOCKING_S = 1.5
    """A batch that was sent just before a table was locked may still arrive for so long."""

    def __init__(self, site):
        self.world, self.site = site.world, site
        self.tables = {}
        self.replica = None
        self.is_writing = self.expects_calls = True
        self.consumers = {name: Consumer(self, name) for name in ("function", "kinesis")}
        self._numbers = count()
        self.key_id = site.call("KMS.CreateKey")["KeyMetadata"]["KeyId"]
        plain = b64encode(SECRET.encode()).decode()
        encrypted = site.call("KMS.Encrypt", KeyId=self.key_id, Plaintext=plain)
        self.ciphertext = encrypted["CiphertextBlob"]
        site.call("IAM.CreateUser", UserName="application")
        created = site.call("IAM.CreateAccessKey", UserName="application")
        self.access_key_id = re.search("<AccessKeyId>(.*?)<", created)[1]
        site.call("DAX.CreateCluster", ClusterName="cache", **CLUSTER)
        site.call(
            "Lambda.CreateFunction",
            FunctionName="function",
            PackageType="Image",
            Code={"ImageUri": "http://function/"},
            Role=f"arn:aws:iam::{ACCOUNT}:role/functions",
            Environment={"Variables": {"PASSWORD": SECRET}},
        )
        self._write_again()

    def live_tables(self):
        return [table for table in self.tables.values() if not table.is_deleted]

    def create_table(self, key_specification, *, has_recovery, has_triggers):
        """Create a table with a stream, time to live, and a vector index or a global one."""
        site, name = self.site, f"table{len(self.tables)}"
        members = vectors.table(vectors.index(), name=name)
        if self.world.rng.random() < 0.5:
            members = vectors.table(name=name, GlobalSecondaryIndexes=[_GLOBAL_INDEX])
        members |= {"StreamSpecification": STREAM, "SSESpecification": key_specification}
        site.call("CreateTable", is_done=["ResourceInUse"], **members)
        site.keys_in(name)
        expiry = {"Enabled": True, "AttributeName": "expires"}
        site.call(
            "UpdateTimeToLive", is_done=["already"], TableName=name, TimeToLiveSpecification=expiry
        )
        if has_recovery:
            recovery = {"PointInTimeRecoveryEnabled": True}
            site.call(
                "UpdateContinuousBackups", TableName=name, PointInTimeRecoverySpecification=recovery
            )
        table = Table(name, self.world.now, site.id_of(name))
        if has_triggers:
            self._add_triggers(table)
        table.created_at = self.world.now
        self.tables[name] = table

    def _add_triggers(self, table):
        site, name = self.site, table.name
        site.call(
            "Lambda.CreateEventSourceMapping",
            is_done=["already exists"],
            FunctionName="function",
            EventSourceArn=site.tables()[name]["LatestStreamArn"],
            StartingPosition="TRIM_HORIZON",
        )
        arn = f"arn:aws:kinesis:{REGION}:{ACCOUNT}:stream/changes"
        site.call("EnableKinesisStreamingDestination", TableName=name, StreamArn=arn)

        def is_enabling():
            shown = site.call("DescribeKinesisStreamingDestination", TableName=name)
            return shown["KinesisDataStreamDestinations"][0]["DestinationStatus"] != "ACTIVE"

        site.until(is_enabling, "no-destination")
        table.watched_from = dict.fromkeys(self.consumers, self.world.now)

    def add_replica(self, table, other):
        """Make a table global. If it has a customer's key, its replica needs one of the other region."""
        replica = {"RegionName": other.region}
        if "SSEDescription" in self.site.tables()[table.name]:
            replica["KMSMasterKeyId"] = other.call("KMS.CreateKey")["KeyMetadata"]["Arn"]
        self.site.call("UpdateTable", TableName=table.name, ReplicaUpdates=[{"Create": replica}])
        self.site.until(
            lambda: self.site.tables()[table.name]["Replicas"][0]["ReplicaStatus"] != "ACTIVE",
            "no-replica",
        )
        self.replica = table, other

    def forget_replica(self):
        if self.replica is not None:
            self.replica[1].destroy()
            self.replica = None

    def new_item(self, table):
        key = f"{table.name}/{next(self._numbers)}"
        table.sent[key] = self.world.now
        return key, vectors.item(key, [self.world.rng.randint(1, 9), 1], text=SECRET)

    def write(self, table):
        """Write one item, or two in a transaction, without waiting for the answer."""
        items = dict(self.new_item(table) for _ in range(self.world.rng.choice((1, 1, 2))))
        puts = [{"TableName": table.name, "Item": item} for item in items.values()]
        locked_at = table.locked_at

        def answered(status, _answer):
            if status != 200:
                return
            self.world.stats["writes"] += 1
            table.acknowledged = dict.fromkeys(items, self.world.now) | table.acknowledged
            if locked_at is not None and locked_at == table.locked_at:
                self.world.note("written-while-locked", sorted(items))

        if len(puts) == 1:
            self.site.router.call("PutItem", puts[0], answered)
            # Nodes remember the answer to a write for a while, and this one has an item in it.
            self.site.router.call("PutItem", puts[0] | {"ReturnValues": "ALL_OLD"}, answered)
        else:
            transaction = {"TransactItems": [{"Put": put} for put in puts]}
            self.site.router.call("TransactWriteItems", transaction, answered)

    def _write_again(self):
        if self.is_writing and (tables := self.live_tables()):
            self.write(self.world.rng.choice(tables))
        self.world.after(self.world.rng.expovariate(WRITES_PER_S), self._write_again)

    def got(self, consumer, key, *, is_taken):
        table = self.tables[key.partition("/")[0]]
        if table.locked_at is not None and self.world.now > table.locked_at + self.LOCKING_S:
            self.world.note("delivered-while-locked", (consumer, key))
        if not self.expects_calls:
            self.world.note("called-by-a-drill", (consumer, key))
        if is_taken:
            self.world.stats["changes delivered"] += 1
            table.delivered.setdefault(consumer, set()).add(key)


_GLOBAL_INDEX = {
    "IndexName": "all",
    "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}],
    "Projection": {"ProjectionType": "ALL"},
}

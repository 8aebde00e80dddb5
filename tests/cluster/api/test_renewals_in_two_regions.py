"""Items that are renewed in one region while the other is stopped survive their first expiry."""

import time
from contextlib import ExitStack, contextmanager

import boto3

from tests.cluster.harness import CREDENTIALS, ROOT, LocalCluster
from tests.cluster.regions import HERE, ONE_NODE, THERE, quorate
from tests.support.waiting import wait_until

TABLE = "sessions"
DAY_S = 86_400


class Region(LocalCluster):
    """A region with the table of sessions."""

    def __init__(self, directory, name, source):
        super().__init__(directory / name, "--region", name, *ONE_NODE, source=source)
        self.name = name

    def dynamodb(self):
        settings = CREDENTIALS | {"region_name": self.name}
        return boto3.client("dynamodb", endpoint_url=self.http, **settings)

    def regions(self, *arguments):
        ran = quorate("regions", *arguments, "--data-dir", str(self.data_dir), timeout_s=120)
        assert ran.returncode == 0, ran.stdout + ran.stderr
        return ran.stdout

    def write(self, names, expiry):
        client, until = self.dynamodb(), {"until": {"N": str(expiry)}}
        left = [{"PutRequest": {"Item": {"pk": {"S": name}} | until}} for name in names]
        while left:
            answer = client.batch_write_item(RequestItems={TABLE: left[:25]})
            left[:25] = answer["UnprocessedItems"].get(TABLE, [])

    def expiries(self):
        pages = self.dynamodb().get_paginator("scan").paginate(TableName=TABLE, ConsistentRead=True)
        return {item["pk"]["S"]: int(item["until"]["N"]) for item in pages.search("Items")}


@contextmanager
def sharing_sessions(directory, first_source=ROOT):
    """Two regions with a global table whose items expire. The first makes it."""
    first, second = Region(directory, HERE, first_source), Region(directory, THERE, ROOT)
    with ExitStack() as running:
        for region in (first, second):
            running.callback(region.stop)
            region.start()
        first.regions("add", THERE, second.grpc)
        second.regions("add", HERE, first.grpc)
        client = first.dynamodb()

        def is_active():
            table = client.describe_table(TableName=TABLE)["Table"]
            replicas = (each["ReplicaStatus"] for each in table.get("Replicas", ()))
            return {table["TableStatus"], *replicas} == {"ACTIVE"}

        client.create_table(
            TableName=TABLE,
            BillingMode="PAY_PER_REQUEST",
            KeySchema=[{"AttributeName": "pk", "KeyType": "HASH"}],
            AttributeDefinitions=[{"AttributeName": "pk", "AttributeType": "S"}],
        )
        wait_until(is_active, 60, "the table")
        setting = {"Enabled": True, "AttributeName": "until"}
        client.update_time_to_live(TableName=TABLE, TimeToLiveSpecification=setting)
        client.update_table(TableName=TABLE, ReplicaUpdates=[{"Create": {"RegionName": THERE}}])
        wait_until(is_active, 60, "its replica")
        yield first, second


def check_renewals_survive(stopped, other, count, life_s):
    """Write items in one region and stop it. Renew all but one in the other, and start it after their expiry."""
    names, expiry = [f"session {n}" for n in range(count)], int(time.time()) + life_s
    stopped.write([*names, "not renewed"], expiry)
    stopped.stop()
    other.write(names, expiry + DAY_S)
    wait_until(lambda: time.time() > expiry + 1, 2 * life_s, "the first expiry")
    stopped.start()

    def are_settled():
        found = stopped.expiries()
        return expiry not in found.values() and found == other.expiries()

    wait_until(are_settled, 120, "both regions have the same, and nothing that has expired", 1.0)
    assert "identical" in stopped.regions("compare", TABLE)
    for region in (stopped, other):
        found = region.expiries()
        assert len(found) == count
        assert found == dict.fromkeys(names, expiry + DAY_S)


def test_a_region_that_returns_deletes_no_renewed_item(tmp_path):
    with sharing_sessions(tmp_path) as (first, second):
        check_renewals_survive(first, second, 5000, life_s=20)

"""Small regions of two releases that know one another, and what their tests do with tables."""

import json
from contextlib import ExitStack, contextmanager
from functools import cached_property
from itertools import permutations

import grpc
import msgspec

from catalog.stored_rows import parse_row
from proto import replication_pb2, replication_pb2_grpc
from tests.cluster.harness import ROOT, wait_until
from tests.cluster.regions import ONE_NODE, quorate
from tests.upgrade.rolling import STEP_S, UpgradedCluster

A, B, C = "us-east-1", "eu-west-1", "ap-south-1"


def until(condition, what):
    return wait_until(condition, STEP_S, what, 0.3)


class Region(UpgradedCluster):
    """A region, by default with one process of each kind. Its tables map the key `pk` to the number `n`."""

    def __init__(self, directory, name, source, *flags):
        flags = "--region", name, *ONE_NODE, "--routers", "1", "--no-restart", *flags
        super().__init__(directory / name, *flags, source=source)

    @cached_property
    def db(self):
        return self.client()

    def regions(self, *arguments):
        ran = quorate("regions", *arguments, "--data-dir", str(self.data_dir))
        assert ran.returncode == 0, ran.stdout + ran.stderr

    def upgrade(self, *roles):
        for role in roles:
            for process in self.processes(role):
                self.replace(process["name"])

    def start(self, timeout_s=STEP_S):
        self.__dict__.pop("db", None)  # the port may change
        super().start(timeout_s)

    def create(self, table, items=None, **settings):
        self.db.create_table(
            TableName=table,
            BillingMode="PAY_PER_REQUEST",
            KeySchema=[{"AttributeName": "pk", "KeyType": "HASH"}],
            AttributeDefinitions=[{"AttributeName": "pk", "AttributeType": "S"}],
            **settings,
        )
        await_replicas(table, self)
        self.write(table, items or {})

    def write(self, table, items):
        """Put items, and delete those whose number is None."""
        left = [
            {"DeleteRequest": {"Key": {"pk": {"S": key}}}}
            if number is None
            else {"PutRequest": {"Item": {"pk": {"S": key}, "n": {"N": str(number)}}}}
            for key, number in items.items()
        ]
        while left:
            answer = self.db.batch_write_item(RequestItems={table: left[:25]})
            left[:25] = answer["UnprocessedItems"].get(table, [])

    def items(self, table):
        pages = self.db.get_paginator("scan").paginate(TableName=table, ConsistentRead=True)
        return {item["pk"]["S"]: int(item["n"]["N"]) for item in pages.search("Items")}

    def update(self, table, action, other, **more):
        update = {action: {"RegionName": other.region, **more}}
        self.db.update_table(TableName=table, ReplicaUpdates=[update])

    def shown(self, table):
        """Return a table's status and those of its replicas; None if there is no such table."""
        try:
            found = self.db.describe_table(TableName=table)["Table"]
        except self.db.exceptions.ResourceNotFoundException:
            return None
        replicas = found.get("Replicas", ())
        return found["TableStatus"], {
            each["RegionName"]: each["ReplicaStatus"] for each in replicas
        }

    def call(self, method, **fields):
        """Call the service for other regions."""
        request = getattr(replication_pb2, f"{method}Request")(**fields)
        with grpc.insecure_channel(self.grpc) as channel:
            return getattr(replication_pb2_grpc.ReplicationStub(channel), method)(
                request, timeout=30, wait_for_ready=True
            )

    def row(self, table):
        return parse_row(
            msgspec.json.decode(self.call("DescribeTable", table_name=table).description)
        )

    def is_half_filled(self, table, count):
        """Whether a new replica has some of its `count` items, and serves none."""
        is_new = (self.shown(table) or [""])[0] == "CREATING"
        return is_new and 0 < self.call("DescribeTable", table_name=table).item_count < count

    def states(self, table):
        """Return what `quorate regions` says of each replica of a table, by region."""
        ran = quorate("regions", "--json", "--data-dir", str(self.data_dir))
        shown = json.loads(ran.stdout or "[]")
        regions = shown if isinstance(shown, list) else []  # else an error: the admin is starting
        verdicts = (each for region in regions for each in region["verdicts"])
        return {each["region"]: each["state"] for each in verdicts if each["table_name"] == table}


@contextmanager
def linked(*regions):
    """Start regions, and tell each of the others."""
    with ExitStack() as running:
        for region in regions:
            running.callback(region.stop)
            region.start()
        introduce(*regions)
        yield regions


def introduce(*regions):
    for one, other in permutations(regions, 2):
        one.regions("add", other.region, other.grpc)


def upgrade_at_once(*regions, source=ROOT):
    """Stop all regions, and start today's code, or that of a checkout, on their directories."""
    for region in regions:
        region.stop()
    for region in regions:
        region.upgrade_at_once(source)
    introduce(*regions)


def await_replicas(table, *regions):
    """Wait until these regions show a table as ACTIVE, with ACTIVE replicas in one another and nowhere else."""
    for region in regions:
        expected = "ACTIVE", {each.region: "ACTIVE" for each in regions if each is not region}
        until(
            lambda r=region, e=expected: r.shown(table) == e,
            f"{table} in {region.region}: {expected}",
        )


def await_items(table, items, *regions):
    for region in regions:
        until(lambda r=region: r.items(table) == items, f"the items of {table} in {region.region}")


def await_up_to_date(table, *regions):
    expected = {each.region: "up to date" for each in regions}
    for region in regions:
        until(lambda r=region: r.states(table) == expected, f"{region.region} proves {table}")


def live(model):
    """Return the items that a history of writes leaves."""
    return {key: number for key, number in model.items() if number is not None}


def await_deletion(table, region):
    until(lambda: region.shown(table) is None, f"{table} is gone in {region.region}")

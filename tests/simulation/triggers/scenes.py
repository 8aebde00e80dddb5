"""The stage of directed scenes: one table with one trigger on a calm cluster, which loses disks.

Every write sets an item to a number that no earlier write has used. So whatever a recovery has lost, each later
write must arrive, and the last number to arrive for an item must be its newest.
"""

import json
from base64 import b64decode
from contextlib import contextmanager
from dataclasses import replace
from itertools import count

from admin.control.moves.replica_jobs import leave_job
from admin.control.placing.lost_disks import LostReplica
from admin.control.splits.split_jobs import leave_split
from admin.triggers.context import TriggerOptions, all_triggers
from admin.triggers.status import TriggerMetrics, describe_triggers
from catalog.tables.system_tables import TRIGGERS_TABLE
from catalog.triggers.rows import Code, DestinationRow, FunctionRow, MappingRow, MappingSettings
from datamodel.items.key_encoding import encode_key
from runtime.cluster.catalog import insert, update
from runtime.http.client import HttpResponse
from storagenode.groups import restarts
from tests.simulation.clusters import processes
from tests.simulation.clusters.cluster import Cluster, Site
from tests.simulation.clusters.copies import call
from tests.simulation.clusters.fake_http import FakeServer, Step
from tests.simulation.clusters.processes import REGION
from tests.simulation.clusters.workload import collect
from tests.simulation.clusters.world import World
from tests.simulation.groups.recovery.operator import lose_and_recover
from tests.simulation.patching import mutated
from tests.simulation.triggers.consumers import change_of

TABLE = "numbers"
KEYS = "abcdefghijkl"
STREAM = {"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"}
OPTIONS = TriggerOptions(
    hosts="target", endpoints="kinesis=http://target,lambda=http://target,sqs=http://target"
)
FILLER_RECORDS = 2
"""So few that the writes of a scene are a loss of more."""
PATIENCE_S = 25.0


class Target(FakeServer):
    """A function or a Kinesis stream that takes everything. It `is_slow_for` the records of one partition.

    As a function it `fails_for` some keys. It is a queue for failures too.
    """

    def __init__(self):
        super().__init__()
        self.taken, self.is_slow_for = [], None
        self.fails_for, self.reports = set(), []
        self.sequence_numbers = {}  # as a function gets them, by the value that was written

    def next_step(self):
        request = json.loads(self.requests.pop().body)
        if "MessageBody" in request:
            self.reports.append(json.loads(request["MessageBody"])["DDBStreamBatchInfo"])
        if "MessageBody" in request or "QueueName" in request:
            return Step(HttpResponse(200, b'{"QueueUrl": "queue", "MessageId": "id"}'), 0.002)
        records = request.get("Records", [])
        if self.fails_for and self.fails_for & dict(map(change_of, records)).keys():
            return Step(HttpResponse(500), 0.002)
        for each in records:
            self.taken.append(
                change_of(json.loads(b64decode(each["Data"])) if "Data" in each else each)
            )
            if "dynamodb" in each:
                self.sequence_numbers[self.taken[-1][1]] = int(each["dynamodb"]["SequenceNumber"])
        answer = json.dumps({"Records": [{}] * len(records)}).encode()
        is_slow = self.is_slow_for is not None and any(
            each["dynamodb"]["SequenceNumber"].endswith(f"{self.is_slow_for:010d}")
            for each in records
        )
        return Step(HttpResponse(200, answer), 0.5 if is_slow else 0.002)


class Scene:
    """The cluster and its operator. Zone az0 keeps its disks; with four nodes it has two."""

    def __init__(self, world, cluster):
        self.world, self.cluster, self.admin = world, cluster, cluster.admins[0]
        self.target = world.http_servers["target", 80] = Target()
        self.victims = [node for node in cluster.nodes if node.az != "az0"]
        retention = {"stream_retention_s": processes.STREAM_RETENTION_S}
        self.admin.options = replace(
            self.admin.options,
            triggers=replace(OPTIONS, **retention),
            replace_after_s=600.0,
            **retention,
        )
        self._numbers = count(1)

    @property
    def view(self):
        return self.admin.product.catalog.view

    def partitions(self, table=TABLE):
        return list(self.view.partitions(self.view.tables[table].table_id).rows)

    def is_in(self, key, row):
        schema = self.view.tables[TABLE].key_schema
        return row.start <= encode_key(row.table_id, schema, {"pk": {"S": key}}) < row.end

    def wait(self, seconds):
        self.world.run(self.world.now + seconds)

    def until(self, holds, what):
        deadline = self.world.now + PATIENCE_S
        while not holds():
            if self.world.now > deadline:
                self.world.violate(what, self.trigger())
            self.wait(0.1)

    def at_admin(self, step):
        """Run `step(catalog)` in the admin, and return its result."""
        results = []

        async def run():
            results.append(await step(self.admin.product.catalog))

        self.admin.post(lambda: self.world.bury(self.admin.loop.create_task(run())))
        assert self.world.run(self.world.now + PATIENCE_S, results.__len__)
        return results[0]

    # the table and its trigger

    def begin(self, kind):
        """Create the table, with a `mapping` or a `destination`."""
        self.wait(1.0)
        call(
            self.cluster,
            "CreateTable",
            TableName=TABLE,
            KeySchema=[{"AttributeName": "pk", "KeyType": "HASH"}],
            AttributeDefinitions=[{"AttributeName": "pk", "AttributeType": "S"}],
            BillingMode="PAY_PER_REQUEST",
            Tags=[{"Key": "quorate:partitions", "Value": "1"}],
            **({"StreamSpecification": STREAM} if kind == "mapping" else {}),
        )
        call(self.cluster, "Scan", TableName=TABLE)
        table = self.view.tables[TABLE]
        shared = {"id": kind, "table_id": table.table_id, "table_name": TABLE}
        shared |= {"transition": "Changing", "modified_ms": 0}
        rows = [DestinationRow(**shared, arn=f"arn:aws:kinesis:{REGION}:000000000000:stream/all")]
        if kind == "mapping":
            rows = [
                FunctionRow("f", {"Timeout": 1}, Code("", "http://target/"), "1", 0),
                MappingRow(
                    **shared, label=table.stream.label, function="f", settings=MappingSettings()
                ),
            ]
        self.at_admin(lambda catalog: catalog.write(list(map(insert, rows))))
        self.until(lambda: self.trigger().state != "Changing", "not-started")
        self.check_delivery()

    def trigger(self):
        """Return the trigger as `quorate triggers` has it."""
        (described,) = describe_triggers(self.admin.product.triggers._context)
        return described

    def said(self):
        """Return the trigger's problem, after checking that the metric of the alert agrees."""
        problem = self.trigger().problem
        metrics = TriggerMetrics(self.admin.product.triggers._context).collect()
        failing = next(each for each in metrics if each.name == "quorate_trigger_failing")
        assert [sample.value for sample in failing.samples] == [bool(problem)]
        return problem

    def switch(self, *, is_on, waits=True, **settings):
        (row,) = all_triggers(self.view)
        if settings:
            row = replace(row, settings=MappingSettings(**settings))
        row = replace(row, is_enabled=is_on, generation=row.generation + 1, version=row.version + 1)
        self.at_admin(lambda catalog: catalog.write([update(row)]))
        self.until(lambda: not waits or self.trigger().state != "Changing", "not-switched")

    def write(self, keys=KEYS):
        changes = [(key, next(self._numbers)) for key in keys]
        for key, number in changes:
            item = {"pk": {"S": key}, "n": {"N": str(number)}}
            call(self.cluster, "PutItem", TableName=TABLE, Item=item)
        return changes

    def check_delivery(self, changes=()):
        """Check that these changes arrive, or else new ones, each item's last, and that the trigger is well."""
        changes = changes or self.write()
        self.until(lambda: set(changes) <= set(self.target.taken), "not-delivered")
        self.until(lambda: not self.trigger().problem, "held-up")
        self.wait(1.0)
        if not dict(self.target.taken).items() >= dict(changes).items():
            self.world.violate("out-of-order", self.target.taken)

    def check_restart_repeats_nothing(self):
        self.wait(1.0)
        before = len(self.target.taken)
        self.restart_admin()
        changes = self.write()
        self.check_delivery(changes)
        if sorted(self.target.taken[before:]) != sorted(changes):
            self.world.violate("repeat", self.target.taken[before:])

    def split(self, row):
        """Split a partition, and return its child."""
        child = self.at_admin(lambda catalog: leave_split(catalog, row, 0, reason="test"))
        self.until(lambda: self.view.group(child) and not self.view.jobs, "not-split")
        return self.view.group(child)

    # disks

    def keeper_of(self, row, az="az0"):
        held = {each.node_id for each in row.replicas}
        return next(node for node in self.cluster.nodes if node.az == az and node.node_id in held)

    def move_within_zone(self, row, az="az0"):
        """Give a zone's replica to its other node."""
        old = self.keeper_of(row, az)
        new = next(node for node in self.cluster.nodes if node.az == az and node is not old)
        replica = next(each for each in row.replicas if each.node_id == old.node_id)
        lost = LostReplica(row.group, replica.replica_id, old.node_id)
        assert self.at_admin(lambda catalog: leave_job(catalog, lost, row.table_id, new.node_id))
        self.until(
            lambda: self.keeper_of(self.view.group(row.group), az) is new and not self.view.jobs,
            "not-moved",
        )

    def move_away_from(self, node, rows):
        for row in rows:
            if self.keeper_of(row, node.az) is node:
                self.move_within_zone(row, node.az)

    def drop_last_copies(self, rows):
        """Close the replicas in az0, so that the recovery finds no copy of these partitions."""
        for row in rows:
            self.close_replicas(self.keeper_of(row), [row])

    def close_replicas(self, node, rows):
        async def close():
            for row in rows:
                await node.product.node.close_replica(row.group)

        node.post(lambda: self.world.bury(node.loop.create_task(close())))
        self.wait(0.1)

    def position_partitions(self):
        return self.partitions(TRIGGERS_TABLE)

    def stop_victims(self):
        for node in self.victims:
            node.end(machine=True)

    def recover(self, *, starts_admin=True):
        plan = lose_and_recover(self.cluster, self.victims)
        if starts_admin:
            self.admin.restart()
        self.wait(2.0)
        return plan

    def restart_admin(self):
        self.admin.end(machine=False)
        self.admin.restart()
        self.wait(1.0)


@contextmanager
def staged_scene(
    directory, kind="mapping", nodes=3, routers=1, retention_s=processes.STREAM_RETENTION_S
):
    world = World(2)
    try:
        with mutated(
            (
                (restarts, "FILLER_RECORDS", FILLER_RECORDS),
                (processes, "STREAM_RETENTION_S", retention_s),
            )
        ):
            cluster = Cluster(world, directory, Site(REGION, "", {}, nodes, routers))
            cluster.network.delay = lambda: 0.0002 + 0.001 * world.rng.random()
            scene = Scene(world, cluster)
            scene.begin(kind)
            yield scene
    finally:
        world.end()
        collect()

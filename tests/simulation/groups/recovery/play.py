"""One run: a table with an index, a stream and an archive loses several disks at once, and is recovered.

The command and the nodes crash in the middle of that. In the end nothing is missing that no plan had warned of, and
index, stream and archive agree with the table.
"""

from collections.abc import Callable
from dataclasses import replace
from functools import partial
from itertools import count
from math import inf
from pathlib import Path
from typing import Any

from admin.control.splits.split_jobs import leave_split
from catalog.rows import CATALOG_GROUP
from runtime.cluster.catalog import CatalogUnavailable
from storagenode.groups import restarts
from tests.simulation.archives.store import SimStore
from tests.simulation.campaigns.effects import took_effect
from tests.simulation.clusters import workload
from tests.simulation.clusters.checks import Checker
from tests.simulation.clusters.cluster import Cluster, Site
from tests.simulation.clusters.copies import call, contents, create, put
from tests.simulation.clusters.faults import Fate
from tests.simulation.clusters.feeds import Feeds
from tests.simulation.clusters.processes import REGION, StorageProcess
from tests.simulation.clusters.world import ErrorLog, World
from tests.simulation.groups.recovery.losses import Losses
from tests.simulation.groups.recovery.operator import Operator
from tests.simulation.history.writes import Write, last_states, writes_by_item
from tests.simulation.parts import Preset, spawn, wait
from tests.simulation.patching import no

TABLE = "songs"
INDEX = "by-genre"
STREAM = {"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"}
NODES = (3, 3, 5, 6)
COMEBACKS = ("empty at once", "empty later", "as they were")
"""How the lost disks come back. Seeds take these, and the numbers of nodes, in turn."""
SETTLE_S = 45.0
FILLER_RECORDS = 120
"""More than a partition loses in a run."""


class MildFate(Fate):
    """Faults that harm no disk, but for a snapshot that a crash finds half installed."""

    def kinds(self) -> tuple[tuple[float, Callable[[], None]], ...]:
        return (
            (0.3, self._isolate),
            (0.2, self._crash),
            (1.0, self._regroup),
            (3.0, self._cut_shared_logs),
        )


class Run(Preset):
    """One seed."""

    bounds = ((restarts, "FILLER_RECORDS", FILLER_RECORDS),)

    def __init__(self, world: World, directory: Path, error_log: ErrorLog) -> None:
        self.world = world
        world.archive_store = SimStore(world)
        self.cluster = Cluster(
            world, directory, Site(REGION, "", {}, NODES[world.seed % len(NODES)], 1)
        )
        admin = self.cluster.admins[0]
        admin.options = replace(admin.options, on_demand_partitions=2)
        self.operator = Operator(self.cluster)
        self._losses = Losses()
        self.parts = [self._losses]
        self.acknowledged: list[list[str]] = []
        self.is_writing = True
        self._unanswered = 0
        self._recovered_at = 0  # how many writes were acknowledged by then
        self._recovered_s = inf
        self._written: set[str] = set()  # the items that a replica had written by then
        self._checker = Checker(world, self.cluster.nodes, error_log, Feeds(world, []))
        # Without a stream, feeds are trimmed behind what a recovered index has.
        self._has_stream = world.seed % 8 not in (0, 2, 3)
        self._numbers = count()
        self._read: dict[str, str] = {}
        for node in self.cluster.nodes:
            node.send_at_once()

    def play(self) -> None:
        world, rng, cluster = self.world, self.world.rng, self.cluster
        self._create_table()
        self._write()
        first_disks = {node.node_id for node in cluster.nodes}
        fate = MildFate(cluster)
        fate.begin()
        self._wait(1.0 + 3 * rng.random())
        fate.end()
        victims = self._fall_behind()
        self._checker.expect_recovery()
        set_aside = first_disks - {node.node_id for node in cluster.nodes}
        self.operator.lost = {node.node_id for node in victims} | set_aside
        come_back = COMEBACKS[world.seed % len(COMEBACKS)]
        for node in victims:
            node.end(machine=True)
            node.machine.was_damaged = True
            if come_back != "as they were":
                node.machine.wipe()
            node.restart = lambda: None  # type: ignore[method-assign]
            if come_back == "empty at once":
                node.start()
        cluster.network.heal()
        for process in cluster.processes:
            process.restart()
        self._wait(1.0)
        self._losses.read_disks([node for node in cluster.nodes if node not in victims])
        for _ in range(rng.choice((0, 1, 2, 3))):
            self._crash_in_recovery([node for node in cluster.nodes if node not in victims])
        self.operator.recover()
        self._recovered_at = len(self.acknowledged)
        self._recovered_s = world.now
        self._written = self._losses.names()
        given_up = {node_id for plan in self.operator.shown for node_id in plan.given_up}
        self._wait(2 * rng.random())
        for node in victims:
            del node.restart
            node.restart()
        self._check(given_up)
        if come_back == "as they were" and given_up:
            took_effect("a disk that was given up came back and was set aside")
        for plan in self.operator.shown[:1]:
            for name in ("survivors", "holes", "vanished", "forgotten", "closed"):
                world.stats[f"plans with {name}"] += bool(getattr(plan, name))
            if plan.has_lost_catalog:
                took_effect("a recovery set the catalog back")
            if plan.holes:
                took_effect("a recovery found no copy of a range")
            if plan.forgotten:
                took_effect("a recovery deleted partitions that its catalog had missed")
            world.stats["lost catalogs"] += plan.has_lost_catalog

    def _wait(self, seconds: float) -> None:
        self.world.run(self.world.now + seconds)

    def _until(self, why_not: Callable[[], object], kind: str) -> None:
        wait(self.world, why_not, kind, SETTLE_S)

    # --- before ---

    def _create_table(self) -> None:
        self._wait(0.5)
        index = {
            "IndexName": INDEX,
            "KeySchema": [{"AttributeName": "genre", "KeyType": "HASH"}],
            "Projection": {"ProjectionType": "ALL"},
        }
        call(
            self.cluster,
            "CreateTable",
            TableName=TABLE,
            BillingMode="PAY_PER_REQUEST",
            KeySchema=[{"AttributeName": "pk", "KeyType": "HASH"}],
            AttributeDefinitions=[
                {"AttributeName": n, "AttributeType": "S"} for n in ("pk", "genre")
            ],
            GlobalSecondaryIndexes=[index],
            **({"StreamSpecification": STREAM} if self._has_stream else {}),
            Tags=[{"Key": "quorate:partitions", "Value": str(self.world.rng.choice((1, 2, 3)))}],
        )
        contents(self.cluster, TABLE)
        recovery = {"PointInTimeRecoveryEnabled": True}
        call(
            self.cluster,
            "UpdateContinuousBackups",
            TableName=TABLE,
            PointInTimeRecoverySpecification=recovery,
        )
        self._wait(1.0)

    def _write(self) -> None:
        """Write new items, alone or in a transaction, and overwrite a few old ones, which moves their entries."""
        rng = self.world.rng
        if not self.is_writing:
            return
        names = [f"k{next(self._numbers)}" for _ in range(rng.choice((1, 1, 2)))]
        is_new = rng.random() < 0.8
        puts = [
            {
                "TableName": TABLE,
                "Item": self._item(name if is_new else f"hot{place}{rng.randrange(3)}", name),
            }
            for place, name in enumerate(names)
        ]

        def answered(status: int, _: object) -> None:
            self._unanswered -= 1
            if status == 200 and is_new:
                self.acknowledged.append(names)

        self._unanswered += 1
        router = self.cluster.routers[0]
        if len(puts) == 1:
            router.call("PutItem", puts[0], answered)
        else:
            router.call(
                "TransactWriteItems", {"TransactItems": [{"Put": p} for p in puts]}, answered
            )
        is_outage = self.operator.lost and self.operator.outcome != ""
        self.world.after(rng.expovariate(1.0 if is_outage else 10.0), self._write)

    def _item(self, name: str, write: str) -> dict[str, Any]:
        """Return an item that differs from those of all other writes."""
        genre = f"g{self.world.rng.randrange(50)}"
        return {"pk": {"S": name}, "genre": {"S": genre}, "v": {"N": write.removeprefix("k")}}

    def _fall_behind(self) -> list[StorageProcess]:
        """Let a node miss writes, splits and a new table; return the nodes whose disks are lost then."""
        rng, cluster = self.world.rng, self.cluster
        self._wait(1.0)
        keepers = [
            n
            for n in cluster.nodes
            if n.replicas.get(CATALOG_GROUP) and n.replicas[0].status.serves
        ]
        keeper = rng.choice(keepers)
        others = [node for node in cluster.nodes if node is not keeper]
        victims = rng.sample(others, 2 if len(others) < 4 else rng.choice((2, 3)))
        apart = [
            [node for node in others if group in node.replicas]
            for group in sorted(
                {g for node in others for g in node.replicas} - set(keeper.replicas)
            )
        ]
        if len(others) > 4 and apart and rng.random() < 0.7:
            victims = rng.choice(apart)  # no copy of a partition is left
        if rng.random() < 0.7:
            keeper.end(machine=rng.random() < 0.5)
        for _ in range(rng.choice((0, 1, 2))):
            self._wait(1.5 * rng.random())
            self._split()
        if rng.random() < 0.3:
            create(cluster, "late")
        self._wait(2 * rng.random())
        if self._has_stream:
            self._stream_keys()
        if rng.random() < 0.3:  # it is back for a moment, and still lacks partitions
            keeper.restart()
            self._wait(0.7 * rng.random())
        return victims

    def _split(self) -> None:
        admin = self.cluster.admins[0]

        async def split() -> None:
            catalog = admin.product.catalog
            rows = list(catalog.view.groups())
            try:
                await leave_split(catalog, self.world.rng.choice(rows), 0, reason="asked for")
            except CatalogUnavailable:
                return

        spawn(admin, split)

    # --- the recovery ---

    def _crash_in_recovery(self, nodes: list[StorageProcess]) -> None:
        """Begin the command, and end it or a node: at some moment, or just after a node has synced its engine."""
        world, rng, operator = self.world, self.world.rng, self.operator
        shown, syncs = len(operator.shown), []
        operator.start()
        world.run(
            world.now + 30.0, lambda: len(operator.shown) > shown or operator.outcome is not None
        )
        for node in nodes:
            node.on_sync = syncs.append
        wanted = rng.randrange(1, 6 + len(nodes))
        world.run(world.now + 10.0, lambda: len(syncs) >= wanted or operator.outcome is not None)
        self._wait(rng.choice((0.001, 0.005, 0.02)) * rng.random())
        world.stats["crashes in a recovery"] += operator.outcome is None
        if syncs and rng.random() < 0.8:
            if operator.outcome is None:
                took_effect("a node died amid a recovery")
            syncs[-1].end(machine=rng.random() < 0.7)
        if rng.random() < 0.5:
            self._wait(rng.random())
        if operator.outcome is None:
            took_effect("the command died amid a recovery")
        operator.end(machine=False)
        for node in nodes:
            node.on_sync = None
            node.restart()
        self._wait(1.0 + 2 * rng.random())

    # --- afterwards ---

    def _check(self, given_up: set[str]) -> None:
        world, cluster = self.world, self.cluster
        self._wait(2.0)
        self.is_writing = False
        self._until(lambda: self._unanswered, "no-answer")
        self._until(
            lambda: given_up & {node.node_id for node in cluster.nodes}, "given-up-disk-runs"
        )
        self._until(self._lack, "not-whole")
        put(cluster, TABLE, **{f"hot{place}{n}": 2 for place in (0, 1) for n in range(2)})
        items = self._scan(TableName=TABLE, ConsistentRead=True)
        since_recovery = self._since_recovery()
        table_id = cluster.routers[0].product.catalog.view.tables[TABLE].table_id

        def may_be_lost(name: str, write: Write) -> bool:
            is_early = write.sent < self._recovered_s and name not in since_recovery
            return is_early and self._losses.was_announced(
                self.operator.shown, table_id, name, write.value.__eq__
            )

        writes = writes_by_item(world.calls, TABLE)
        for name in sorted(writes.keys() | items.keys()):
            own = writes.get(name, [])
            if items.get(name) not in last_states(own, no):
                took_effect("a recovery lost an acknowledged write")
                own = [
                    replace(each, acknowledged=inf) if may_be_lost(name, each) else each
                    for each in own
                ]
                if items.get(name) not in last_states(own, no):
                    world.violate("lost", (name, items.get(name)))
        indexed = {name: item for name, item in items.items() if "genre" in item}
        self._until(
            lambda: self._scan(TableName=TABLE, IndexName=INDEX) != indexed, "index-differs"
        )
        if self._has_stream:
            self._check_stream()
        create(cluster, "afterwards")
        self._wait(3.0)
        call(
            cluster,
            "RestoreTableToPointInTime",
            SourceTableName=TABLE,
            TargetTableName="restored",
            UseLatestRestorableTime=True,
        )
        if self._scan(TableName="restored", ConsistentRead=True) != self._scan(
            TableName=TABLE, ConsistentRead=True
        ):
            world.violate("archive-differs")

    def _lack(self) -> str:
        """Why not every partition has three equal replicas, with no job or transaction left."""
        view, expected = self.cluster.routers[0].product.catalog.view, self.cluster.homes()
        if view.jobs or any(len(members) != 3 for members in expected.values()):
            return (
                f"jobs {[(job.job_id, job.step) for job in view.jobs.values()]}, members {expected}"
            )
        return self.cluster.open_transactions() or self._checker.differences(expected)

    def _scan(self, **members: Any) -> dict[str, Any]:
        page = call(self.cluster, "Scan", 60.0, **members)
        assert "LastEvaluatedKey" not in page
        items = {item["pk"]["S"]: item for item in page["Items"]}
        if len(items) != len(page["Items"]):
            self.world.violate("item-twice", members)
        return items

    def _check_stream(self) -> None:
        """A reader that goes on where it was before the loss gets every write since the recovery."""
        names = {f"new{n}" for n in range(8)}
        put(self.cluster, TABLE, **dict.fromkeys(sorted(names), 1))
        self._wait(1.0)
        if missed := (names | self._since_recovery()) - self._stream_keys():
            self.world.violate("stream-misses", sorted(missed))

    def _since_recovery(self) -> set[str]:
        """Items of the writes acknowledged after the recovery, unless a replica had applied them before it."""
        late = self.acknowledged[self._recovered_at :]
        return {name for names in late for name in names} - self._written

    def _stream_keys(self) -> set[str]:
        """Read each shard on from the last record that was read of it."""
        cluster, keys = self.cluster, set()
        arn = call(cluster, "DescribeTable", TableName=TABLE)["Table"]["LatestStreamArn"]
        for shard in call(cluster, "DescribeStream", StreamArn=arn)["StreamDescription"]["Shards"]:
            name = shard["ShardId"]
            where = {"ShardIteratorType": "TRIM_HORIZON"}
            if name in self._read:
                where = {
                    "ShardIteratorType": "AFTER_SEQUENCE_NUMBER",
                    "SequenceNumber": self._read[name],
                }
            iterator = call(cluster, "GetShardIterator", 5.0, StreamArn=arn, ShardId=name, **where)
            for record in call(cluster, "GetRecords", **iterator)["Records"]:
                self._read[name] = record["dynamodb"]["SequenceNumber"]
                keys.add(record["dynamodb"]["Keys"]["pk"]["S"])
        return keys


simulate = partial(workload.simulate, preset=Run)

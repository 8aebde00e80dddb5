"""One run: counters are raised while partitions split, mappings change, and admins come and go.

Every change must reach each consumer in order, and the last one to arrive must be the newest. Every fourth seed has
no faults, and then nothing may arrive twice.
"""

from dataclasses import replace
from functools import partial

from admin.control.splits.split_jobs import leave_split
from admin.triggers.context import TriggerOptions, all_triggers
from admin.triggers.delivery import lane, reader
from catalog.triggers.rows import (
    Code,
    DestinationRow,
    FunctionRow,
    MappingRow,
    MappingSettings,
    TriggerState,
)
from runtime.cluster.catalog import insert, update
from tests.simulation.campaigns.effects import took_effect
from tests.simulation.clusters import workload
from tests.simulation.clusters.cluster import Cluster, Site
from tests.simulation.clusters.faults import Fate
from tests.simulation.clusters.processes import REGION
from tests.simulation.one_table import TableWorkload
from tests.simulation.parts import Preset, wait
from tests.simulation.triggers.consumers import (
    Function,
    Kinesis,
    PoisonedFunction,
    WindowedFunction,
)

TABLE = "counters"
KEYS = "abcdefgh"
RECOVERY_S = 90.0
CONSUMERS = {
    "plain": Function,
    "poisoned": PoisonedFunction,
    "windowed": WindowedFunction,
    "kinesis": Kinesis,
}
OPTIONS = TriggerOptions(
    hosts=",".join(CONSUMERS), endpoints="sqs=http://poisoned,kinesis=http://kinesis", concurrency=4
)
SMALL = ((reader, "PAGE_RECORDS_MIN", 3), (lane, "BACKOFF_S", 0.3), (lane, "BACKOFF_S_MAX", 2.0))


class TriggerFate(Fate):
    """The faults of processes and networks, with more of them for admins."""

    def kinds(self):
        return (
            (0.3, self._block),
            (0.15, self._isolate),
            (0.4, self._reset),
            (0.15, self._kill),
            (0.15, self._crash),
            (0.2, self._pause),
            (0.3, self._kill_admin),
            (0.15, self._cut_admin_off),
            (0.1, lambda: self._any(self._cluster.admins).pause(12 * self._world.rng.random())),
        )

    def _kill_admin(self):
        admin = self._any(self._cluster.admins)
        if admin.is_running and admin.product.triggers.is_used:
            took_effect("an admin died while triggers ran")
        admin.end(machine=False)
        self._world.after(self._world.rng.choice((0.1, 1, 10)), admin.restart)

    def _cut_admin_off(self):
        admin, seconds = self._any(self._cluster.admins), 15 * self._world.rng.random()
        for node in self._cluster.nodes:
            self._cluster.network.block(admin, node, seconds)


class Triggers(TableWorkload):
    """Raises counters, and changes the triggers on their table. If `is_calm`, no change may arrive twice.

    The seed draws the consumers, unless `names` has some of `CONSUMERS`.
    """

    table = TABLE

    def __init__(self, cluster, *, is_calm=False, names=()):
        super().__init__(cluster)
        world = self.world
        for admin in cluster.admins:
            admin.options = replace(admin.options, triggers=OPTIONS)
        if not names:
            names = ["kinesis"] if world.seed % 5 == 0 else self.rng.sample(list(CONSUMERS), 2)
        self.consumers = {name: CONSUMERS[name](world, name, is_calm) for name in names}
        self._has_stream = names != ["kinesis"]

    def patches(self):
        return SMALL

    def begin(self):
        self._every(12, self._write)
        self._every(0.4, lambda: self._at_admin(self._split))
        self._every(0.2, self._restart_admin)
        self._every(
            0.6, (lambda: self._at_admin(self._update)) if self._has_stream else self._switch_stream
        )

    def stop(self):
        super().stop()
        for consumer in self.consumers.values():
            consumer.failing = 0

    def check(self):
        for pause_s in (0, 2.0):  # what an earlier owner still had must not arrive afterwards
            self.world.run(self.world.now + pause_s)
            wait(self.world, self._difference, "not-delivered", RECOVERY_S, 1.0)

    def _difference(self):
        self._at_admin(self._enable_all)
        items = self._checked_items()
        counters = {item["pk"]["S"]: int(item["n"]["N"]) for item in items}
        return [
            (name, each.last, counters)
            for name, each in self.consumers.items()
            if each.last != counters
        ]

    # the beginning

    def set_up(self):
        self._call("ListTables")
        self._call(
            "CreateTable",
            KeySchema=[{"AttributeName": "pk", "KeyType": "HASH"}],
            AttributeDefinitions=[{"AttributeName": "pk", "AttributeType": "S"}],
            BillingMode="PAY_PER_REQUEST",
            **(
                {"StreamSpecification": {"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"}}
                if self._has_stream
                else {}
            ),
        )
        self._call("Scan")
        failing = {each: self.consumers[each].failing for each in self.consumers}
        for consumer in self.consumers.values():
            consumer.failing = 0
        view = self.cluster.routers[0].product.catalog.view
        while sum(state.generation for state in view.rows(TriggerState).values()) < len(
            self.consumers
        ):
            if self.world.now > 60:
                self.world.violate("not-started", view.rows(TriggerState))
            self._at_admin(self._create_triggers)
            self.world.run(self.world.now + 0.5)
        for name, share in failing.items():
            self.consumers[name].failing = share

    async def _create_triggers(self, catalog):
        table, rows = catalog.view.tables[TABLE], []
        for name in self.consumers:
            shared = {
                "id": name,
                "table_id": table.table_id,
                "table_name": TABLE,
                "transition": "",
                "modified_ms": 0,
            }
            if name == "kinesis":
                rows.append(
                    DestinationRow(
                        **shared, arn=f"arn:aws:kinesis:{REGION}:000000000000:stream/changes"
                    )
                )
            else:
                rows.append(FunctionRow(name, {"Timeout": 1}, Code("", f"http://{name}/"), "1", 0))
                rows.append(
                    MappingRow(
                        **shared,
                        label=table.stream.label,
                        function=name,
                        settings=self._settings(name),
                    )
                )
        await catalog.write(list(map(insert, rows)))

    def _settings(self, name):
        choice, is_poisoned = self.rng.choice, name == "poisoned"
        return MappingSettings(
            StartingPosition=choice(("LATEST", "TRIM_HORIZON")),
            BatchSize=choice((1, 3, 100)),
            MaximumBatchingWindowInSeconds=choice((0, 0, 1)),
            ParallelizationFactor=choice((1, 2, 5)),
            MaximumRetryAttempts=choice((0, 1)) if is_poisoned else -1,
            BisectBatchOnFunctionError=is_poisoned or choice((False, True)),
            TumblingWindowInSeconds=choice((1, 3)) if name == "windowed" else 0,
            FunctionResponseTypes=["ReportBatchItemFailures"],
            DestinationConfig={
                "OnFailure": {"Destination": f"arn:aws:sqs:{REGION}:000000000000:failures"}
            },
        )

    # clients and operators

    def _write(self):
        key = {"pk": {"S": self.rng.choice(KEYS)}}
        self._send(
            "UpdateItem",
            Key=key,
            UpdateExpression="ADD n :one",
            ExpressionAttributeValues={":one": {"N": "1"}},
        )

    def _switch_stream(self):
        wish = self.rng.choice(
            ({"StreamEnabled": False}, {"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"})
        )
        self._send("UpdateTable", StreamSpecification=wish)

    async def _split(self, catalog):
        rows = catalog.view.partitions(catalog.view.tables[TABLE].table_id).rows
        await leave_split(catalog, self.rng.choice(rows), 0, reason="test")

    async def _update(self, catalog):
        if rows := list(catalog.view.rows(MappingRow).values()):
            row = self.rng.choice(rows)
            await self._change(
                catalog,
                replace(row, settings=self._settings(row.id), is_enabled=self.rng.random() < 0.8),
            )

    async def _enable_all(self, catalog):
        for row in all_triggers(catalog.view):
            if not row.is_enabled:
                await self._change(catalog, replace(row, is_enabled=True))

    async def _change(self, catalog, row):
        await catalog.write(
            [update(replace(row, generation=row.generation + 1, version=row.version + 1))]
        )
        self.world.log("UPDATED", row)
        self.world.stats["updates"] += 1

    def _restart_admin(self):
        process = self.rng.choice(self.cluster.admins)

        async def stop(_catalog):
            if process.product.triggers.is_used:
                await process.product.triggers.stop_acting()
                took_effect("an admin handed its triggers over")
                self.world.stats["planned stops of admins"] += 1
                self.world.after(0, lambda: process.end(machine=False))
                self.world.after(0.1 + 2 * self.rng.random(), process.restart)

        self._at_admin(stop, process)


class Run(Preset):
    faults_s = 11.0
    calm_every = 4
    consumers = ()

    def __init__(self, world, directory, _error_log):
        cluster = Cluster(world, directory, Site(REGION, "", {}, 3, 1, 2))
        is_calm = world.seed % self.calm_every == 0
        self.world, self.fate = world, TriggerFate(cluster)
        self.fate.is_on = not is_calm
        self.parts = [Triggers(cluster, is_calm=is_calm, names=self.consumers)]


class CalmRun(Run):
    """A run in which every repeat is a violation. Poisoned changes hold some lanes back."""

    calm_every = 1
    consumers = ("poisoned", "kinesis")


simulate = partial(workload.simulate, preset=Run)

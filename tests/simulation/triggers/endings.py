"""One run: the retention is a few seconds, targets are away and a mapping is disabled for longer, and then the
stream is switched off or its table deleted.

The checker knows how often clients raised the counters, and what the targets got. Each change must reach the
function, or be counted in a report to its queue. Kinesis must get all. Every other seed has no faults of processes,
and then the counts must be exact, also those that `quorate triggers` shows.
"""

import json
from dataclasses import replace
from functools import partial

from msgspec import structs

from admin.triggers.status import describe_triggers
from catalog.triggers.rows import STREAM_ENDED, MappingRow
from tests.simulation.campaigns.effects import took_effect
from tests.simulation.clusters import processes, workload
from tests.simulation.clusters.cluster import Cluster, Site
from tests.simulation.parts import Preset, wait
from tests.simulation.triggers.consumers import Consumer, Kinesis, change_of
from tests.simulation.triggers.play import OPTIONS, RECOVERY_S, TriggerFate, Triggers

RETENTION_S = 3.0
FILTERED_KEY = "a"


class LossyFunction(Consumer):
    """Takes changes with gaps between them. It is its own queue for failures too."""

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.changes, self.reports, self.stuck_key = set(), {}, None

    def answer(self, request):
        if "QueueName" in request:
            return {"QueueUrl": "queue"}
        if "MessageBody" in request:
            batch = json.loads(request["MessageBody"])["DDBStreamBatchInfo"]
            self.world.log("REPORTED", batch)
            self.world.stats["reports"] += 1
            self.reports[batch["startSequenceNumber"], batch["endSequenceNumber"]] = batch
            if batch["approximateArrivalOfFirstRecord"] is None:
                took_effect("changes that were dropped unread reached the queue of failures")
            return {"MessageId": "id"}
        changes = list(map(change_of, request["Records"]))
        if self.fails() or self.stuck_key in dict(changes):
            return None
        self.world.log("TAKEN", self.name, changes)
        self.changes.update(changes)
        return {}

    @property
    def reported(self):
        return sum(each["batchSize"] for each in self.reports.values())


class Endings(Triggers):
    """Raises counters while triggers fall behind, and then ends their stream.

    Attributes:
        rates: The writes in a second, of which a run draws one.
        kinesis_up_share: The share of the runs in which Kinesis is there all the time.
        enabling_share: The share of the mapping's updates that leave it enabled.
        pauses_s: The pauses before and after the stream's end, likewise drawn.
    """

    rates = (1, 8)
    kinesis_up_share, enabling_share = 0.3, 0.4
    pauses_s = (0, 3 * RETENTION_S), (0, 4 * RETENTION_S)

    def __init__(self, cluster, *, is_calm):
        super().__init__(cluster, is_calm=is_calm)
        self.is_calm, self._has_stream = is_calm, True
        self.function = LossyFunction(self.world, "poisoned", is_calm)
        self.kinesis = Kinesis(self.world, "kinesis", is_calm)
        self.consumers = {"poisoned": self.function, "kinesis": self.kinesis}
        self._filters = self.rng.random() < 0.3
        options = replace(OPTIONS, stream_retention_s=RETENTION_S)
        for admin in cluster.admins:
            admin.options = replace(admin.options, triggers=options, stream_retention_s=RETENTION_S)

    def _settings(self, name):
        pattern = json.dumps(
            {"dynamodb": {"Keys": {"pk": {"S": [{"anything-but": [FILTERED_KEY]}]}}}}
        )
        return structs.replace(
            super()._settings(name),
            MaximumRetryAttempts=-1,
            BisectBatchOnFunctionError=False,
            FilterCriteria={"Filters": [{"Pattern": pattern}]} if self._filters else {},
        )

    def begin(self):
        self._every(self.rng.choice(self.rates), self._write)
        self._every(0.3, lambda: self._at_admin(self._split))
        self._every(0.1, self._restart_admin)
        self._every(0.3, lambda: self._at_admin(self._update))
        self._every(0.3, self._stick)
        self.kinesis.is_up = self.rng.random() < self.kinesis_up_share

    def _stick(self):
        self.function.stuck_key = self.rng.choice((None, "b", "c"))

    async def _update(self, catalog):
        for row in catalog.view.rows(MappingRow).values():
            is_enabled = self.rng.random() < self.enabling_share
            await self._change(
                catalog, replace(row, settings=self._settings(row.id), is_enabled=is_enabled)
            )
            return

    def check(self):
        world, rng = self.world, self.rng
        counters = {item["pk"]["S"]: int(item["n"]["N"]) for item in self._checked_items()}
        world.run(world.now + rng.choice(self.pauses_s[0]))
        if not self.kinesis.is_up and counters:
            took_effect("Kinesis was away for longer than the retention")
        self.kinesis.is_up = True
        if is_deleted := rng.random() < 0.4:  # that drops what waits for a destination
            self._await_kinesis(counters)
            self._call("DeleteTable")
        else:
            self._call("UpdateTable", StreamSpecification={"StreamEnabled": False})
        world.run(world.now + rng.choice(self.pauses_s[1]))
        self.function.stuck_key = None
        wait(world, partial(self._unaccounted, counters), "lost-in-silence", RECOVERY_S, 1.0)
        if not is_deleted:
            self._await_kinesis(counters)
        wait(world, partial(self._unbalanced, counters), "not-balanced", RECOVERY_S, 1.0)

    def _await_kinesis(self, counters):
        wait(self.world, lambda: self.kinesis.last != counters, "not-delivered", RECOVERY_S, 1.0)

    def _knows_table(self, view):
        return super()._knows_table(view) or not self.is_on  # in the end it may be deleted

    def _owed(self, counters):
        """Return how many changes pass the mapping's filter."""
        return sum(n for key, n in counters.items() if not (self._filters and key == FILTERED_KEY))

    def _unaccounted(self, counters):
        self._at_admin(self._enable_all)
        known = len(self.function.changes) + self.function.reported
        return known < self._owed(counters) and f"{known} of {self._owed(counters)} changes"

    def _unbalanced(self, counters):
        """Return how the mapping's account differs from what the clients and the targets know."""
        self._at_admin(self._enable_all)
        admin = self.rng.choice(self.cluster.admins)
        if not admin.is_running:
            return "an admin is down"
        shown = {each.id: each for each in describe_triggers(admin.product.triggers._context)}
        if (mapping := shown.get("poisoned")) is None or "has ended" not in mapping.problem:
            return f"not finished: {mapping}"
        taken = len(self.function.changes)
        if mapping.problem == STREAM_ENDED and taken < self._owed(counters):
            self.world.violate("all-read-is-false", (taken, counters))
        total = mapping.delivered + mapping.filtered + mapping.given_up + mapping.waiting
        if total != sum(counters.values()) or mapping.waiting:
            return f"{sum(counters.values())} changes, but {mapping}"
        if self.is_calm and (mapping.delivered, mapping.given_up) != (
            taken,
            self.function.reported,
        ):
            return f"{taken} taken and {self.function.reported} reported, but {mapping}"
        return ""


class LateEndings(Endings):
    """Both triggers stand still until the stream has ended and expired."""

    rates = (2,)
    kinesis_up_share = enabling_share = 0.0
    pauses_s = (3 * RETENTION_S,), (4 * RETENTION_S,)

    def begin(self):
        super().begin()
        self._at_admin(self._update)


class Run(Preset):
    faults_s = 11.0
    calm_every, endings = 2, Endings
    bounds = ((processes, "STREAM_RETENTION_S", RETENTION_S),)

    def __init__(self, world, directory, _error_log):
        cluster = Cluster(world, directory, Site(processes.REGION, "", {}, 3, 1, 2))
        is_calm = world.seed % self.calm_every == 0
        self.world, self.fate = world, TriggerFate(cluster)
        self.fate.is_on = not is_calm
        self.parts = [self.endings(cluster, is_calm=is_calm)]


class LateRun(Run):
    """A run without faults whose triggers are as late as they can be."""

    calm_every, endings = 1, LateEndings


simulate = partial(workload.simulate, preset=Run)

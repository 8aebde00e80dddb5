"""One run with a strong table: the operator takes some steps at random, while admins and storage nodes crash.

Each cluster has master keys of its own, and every key that can be removed is destroyed. What must hold:

- No strong read in any region misses an acknowledged write, and none is lost, unless the product has said so.
- Each region reads back the recovery setting that it has made, and keeps its tags, its policy and its stream.
- Every backup, and every time that was offered, restores whole in each region that may ask for it, also after
  conversions. No staging table stays behind.
- Every rotation of keys ends.
"""

from functools import partial

from runtime.objects.memory import MemoryStore
from tests.simulation.campaigns.effects import took_effect
from tests.simulation.clusters import workload
from tests.simulation.clusters.checks import Checker, check_log
from tests.simulation.clusters.world import Process
from tests.simulation.encryption.play import readable_records
from tests.simulation.operator.installation import SMALL
from tests.simulation.operator.strong.steps import ARN, NAME, Operator
from tests.simulation.parts import Preset
from tests.simulation.patching import nothing
from tests.simulation.strong.installation import A, Installation, Layout

STEPS = 7
CRASHES_PER_S = (0.0, 0.02, 0.05)
PATCHES = ((Checker, "_sample", nothing), (Process, "DRIFT", 0.0))
"""The checks of replicas assume that no disk is lost for good, and a time to restore needs clocks that agree.
The simulator `strong` has those checks, and clocks that are off."""


class StrongRun(Preset):
    """One seed."""

    bounds = (*SMALL, *PATCHES)

    @classmethod
    def bounds_of(cls, seed):
        return (*cls.bounds, *readable_records())

    def __init__(self, world, directory, error_log):
        self.world = world
        world.archive_store = MemoryStore()
        self.regions = Installation(world, directory, error_log, Layout(nodes={A: 3}))
        world.after_turn = lambda _: check_log(world, error_log)
        self.operator = Operator(self.regions)
        self.parts = [self.operator.losses]
        self._crashes_per_s = world.rng.choice(CRASHES_PER_S)

    def _crash_again(self):
        """End an admin, or a storage node of a cluster that has all its nodes, and start it again soon."""
        world, rng = self.world, self.world.rng
        if not self._crashes_per_s:
            return
        operated = rng.choice(self.operator.clusters)
        nodes = operated.cluster.nodes
        is_whole = all(node.is_running and node.has_cluster for node in nodes)
        victim = rng.choice([*operated.cluster.admins, *(nodes if is_whole else ())])
        if victim.is_running and self.operator.is_strong:
            took_effect("a process died under a strong table's operator")
        victim.end(machine=False)
        world.after(2 * rng.random(), victim.restart)
        world.after(rng.expovariate(self._crashes_per_s), self._crash_again)

    def draw_steps(self):
        operator, rng = self.operator, self.world.rng
        steps = operator.steps()
        weights = [weight * rng.choice((0, 1, 1, 3)) for weight in steps.values()]
        chosen = [operator.convert, *rng.choices(list(steps), weights, k=STEPS)]
        if rng.random() < 0.5:
            chosen.insert(0, operator.note_a_time)
        return chosen

    def play(self, step_names=()):
        """Take the operator's steps of these names, or random ones, and check the outcome."""
        operator, rng, chosen = self.operator, self.world.rng, self.draw_steps()
        if step_names:
            chosen = [getattr(operator, name) for name in step_names]
        else:
            self.world.after(0.0, self._crash_again)
        for step in chosen:
            self.world.log("STEP", step.__name__)
            self.world.stats[f"step: {step.__name__}"] += 1
            step()
            self.regions.run(rng.random())
            for cluster in operator.clusters:
                cluster.destroy_what_can_go()
            self._check_settings()
        self._put_right()
        self._check_items()

    def _check_settings(self):
        operator = self.operator
        for region in operator.replicas:
            is_on = operator.recovery_in(region)["PointInTimeRecoveryStatus"] == "ENABLED"
            if is_on != (region in operator.recovery):
                self.world.violate("recovery-switched", (region, is_on))
        if A in operator.replicas:
            shown = self.regions.must(A, "ListTagsOfResource", ResourceArn=ARN.format(region=A))
            if {each["Key"]: each["Value"] for each in shown["Tags"]} != operator.tags:
                self.world.violate("tags-lost", (shown, operator.tags))
            if operator.tags:
                self.regions.must(A, "GetResourcePolicy", ResourceArn=ARN.format(region=A))

    def _put_right(self):
        self.world.log("PUT RIGHT")
        self._crashes_per_s, self.operator.is_writing = 0.0, False
        for cluster in self.operator.clusters:
            self.regions.wait(cluster.unfinished, "never-finished")
            cluster.destroy_what_can_go()
            cluster.restart_all()
        self.operator.await_table()

    def _check_stream(self):
        """If the table has a stream in region A, a write in any region arrives there."""
        regions, table = self.regions, self.regions.describe(NAME, A) or {}
        if "StreamSpecification" not in table:
            return
        stream, item = {"StreamArn": table["LatestStreamArn"]}, {"pk": {"S": "the last"}}
        regions.must(self.operator.replicas[-1], "PutItem", TableName=NAME, Item=item)

        def lacks_it():
            for shard in regions.must(A, "DescribeStream", **stream)["StreamDescription"]["Shards"]:
                start = {"ShardId": shard["ShardId"], "ShardIteratorType": "TRIM_HORIZON"}
                iterator = regions.must(A, "GetShardIterator", **stream, **start)["ShardIterator"]
                if "the last" in str(regions.must(A, "GetRecords", ShardIterator=iterator)):
                    return ""
            return stream["StreamArn"]

        regions.wait(lacks_it, "stream-is-silent")

    def _check_items(self):
        operator, regions = self.operator, self.regions
        for region in operator.replicas:
            if lost := operator.table.acknowledged.keys() - operator.keys_in(region):
                self.world.violate("lost", (region, sorted(lost)))
        self._check_stream()
        for state in operator.states:
            operator.restore(state)

        def staging_tables():
            names = regions.stretch.view.tables
            return ", ".join(name for name in names if name.startswith("restore."))

        regions.wait(staging_tables, "staging-table-stays")


class StrongRecovery(StrongRun):
    """A run with one recovery and nothing else. Among all steps, a campaign would meet too few of them."""

    def draw_steps(self):
        recoveries = [each for each in self.operator.steps() if each.__name__.startswith("recover")]
        return [recoveries[self.world.seed % len(recoveries)]]


simulate_recovery = partial(workload.simulate, preset=StrongRecovery)

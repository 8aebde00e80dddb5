"""One run: the operator takes some steps at random, and after each one destroys every key that can be removed.

Then everything is put right: the store is mounted, keys are enabled, nodes run, and every process starts anew
with the keys that are left. What must hold:

- The cluster serves every acknowledged write whose loss no recovery has announced. In every fifth run one table
  has a replica in a second region, which has them too.
- Every trigger has delivered those writes, or says that its stream has ended.
- Nothing was delivered from, or written to, a table whose key was disabled, and no disk had an item in plain text.
- Every backup that was called complete or verified restores whole on a new cluster, and that calls no function.
  A table of the oldest one is also restored in the running cluster.

Every tenth seed is a run with a strong table instead (`strong/play.py`).
"""

from dataclasses import replace
from itertools import count

from runtime.access.secret_cipher import MasterKey
from runtime.objects.buckets import MemoryBuckets
from tests.simulation.clusters import workload
from tests.simulation.clusters.checks import check_log
from tests.simulation.clusters.cluster import Site
from tests.simulation.clusters.network import Network
from tests.simulation.clusters.processes import REGION, grpc_address
from tests.simulation.encryption.play import readable_records
from tests.simulation.operator import drills
from tests.simulation.operator.installation import SMALL, Installation
from tests.simulation.operator.steps import LOCKED, Operator
from tests.simulation.operator.strong.play import StrongRun
from tests.simulation.operator.volume import Volume
from tests.simulation.parts import Preset

STEPS = 9
STRONG_SEEDS = 3
"""The last digit of the seeds that have a strong table."""
OTHER_REGION = "eu-west-1"
REGIONS = {REGION: grpc_address("c0.r0"), OTHER_REGION: grpc_address("c1.r0")}


class Run(Preset):
    """One seed."""

    bounds = SMALL

    @classmethod
    def bounds_of(cls, seed):
        return (*cls.bounds, *readable_records())

    def __init__(self, world, directory, error_log):
        self.world, self._directory = world, directory
        world.archive_store, world.buckets = Volume(world), MemoryBuckets()
        world.after_turn = lambda _: check_log(world, error_log)
        self._network, self._numbers = Network(world), count()
        self._has_regions = world.seed % 5 == 4
        self.operator = Operator(world, self._found)
        self.parts = [self.operator.losses]

    def _found(self, key_file, region=REGION):
        """Found a cluster. In a run with two regions, the first two clusters know each other."""
        number = next(self._numbers)
        regions = REGIONS if self._has_regions and number < len(REGIONS) else {}
        site = Site(region, f"c{number}.", regions, 3, 1)
        return Installation(self.world, self._directory, self._network, site, key_file)

    def _chosen_steps(self):
        """Draw the steps. Each seed has its own habits, so that rare sequences of a few kinds of steps come up."""
        rng = self.world.rng
        steps = self.operator.steps()
        weights = [weight * rng.choice((0, 1, 1, 3)) for weight in steps.values()]
        return rng.choices(list(steps), weights, k=STEPS)

    def play(self, step_names=()):
        """Take the operator's steps of these names, or random ones, and check the outcome."""
        operator, rng = self.operator, self.world.rng
        operator.create_table()
        if self._has_regions:
            other = self._found([MasterKey.from_text("of the other region")], OTHER_REGION)
            operator.application.add_replica(*operator.application.live_tables(), other)
        operator.create_table()
        operator.site.crashes.begin()
        for step in [getattr(operator, name) for name in step_names] or self._chosen_steps():
            self.world.log("STEP", step.__name__)
            self.world.stats[f"step: {step.__name__}"] += 1
            step()
            operator.site.wait(rng.random())
            operator.destroy_what_can_go()
        self._put_right()
        self._check_cluster()
        self._restore_in_place()
        operator.site.destroy()
        operator.application.forget_replica()
        self._drill()

    def _put_right(self):
        operator, site = self.operator, self.operator.site
        self.world.log("PUT RIGHT")
        if operator.down is not None:
            operator.switch_node_off_or_on()
        site.crashes.end()
        operator.store.mount()
        operator.enable_keys()
        site.until(self._unfinished, "never-finished")
        operator.application.is_writing = False
        operator.verify()
        operator.destroy_what_can_go()
        for process in site.cluster.processes:
            process.end(machine=False)
            process.restart()

    def _unfinished(self):
        site = self.operator.site
        shown = [site.quorate(each, is_logged=False).shown for each in ("encryption", "auth")]
        if None in shown:
            return "the admin does not answer"
        encryption, access = shown
        if self.operator.has_recovered and "delete such backups" in str(encryption):
            # The plan of the recovery has said that deleted backups and windows may be listed again.
            self.operator.give_up_windows(encryption, self.operator.undeleted)
            self.operator.delete_lost_backups()
        states = {name: each["TableStatus"] for name, each in site.tables().items()}
        return (
            encryption["work"]
            or encryption["troubles"]
            or (access["is_rotating"] and access)
            or ({LOCKED, "DELETING"} & set(states.values()) and states)
        )

    def _check_cluster(self):
        operator, site = self.operator, self.operator.site
        for table in operator.application.live_tables():
            if lost := table.acknowledged.keys() - site.keys_in(table.name):
                self.world.violate("lost", sorted(lost))
        if operator.application.replica is not None:
            table, other = operator.application.replica
            site.until(
                lambda: table.acknowledged.keys() - other.keys_in(table.name), "not-replicated"
            )
        site.until(self._undelivered, "trigger-is-silent")
        for node in site.nodes:
            operator.check_is_encrypted(node)

    def _undelivered(self):
        operator = self.operator
        shown = operator.site.quorate("triggers", is_logged=False).shown
        if shown is None:
            return "the admin does not answer"
        for table in operator.application.live_tables():
            triggers = [each for each in shown["triggers"] if each["table_name"] == table.name]
            says_so = any("has ended" in each["problem"] for each in triggers)
            if table.name in operator.ended_streams and not says_so:
                return f"the stream of {table.name} has ended", triggers
            for consumer, since in table.watched_from.items():
                owed = table.acknowledged.keys() - table.sent_before(since)
                if waiting := owed - table.delivered.get(consumer, set()):
                    return consumer, sorted(waiting), triggers
        return None

    def _restore_in_place(self):
        """Restore a table of the oldest promised backup into the running cluster, where its key may be retired."""
        operator = self.operator
        own = [
            each
            for each in operator.promised()
            if each.store_prefix == operator.store_prefix and each.owed
        ]
        if own:
            operator.site.await_admin()
            table = self.world.rng.choice(sorted(own[0].owed))
            drills.restore(operator.site, operator.application, replace(own[0], table=table))

    def _drill(self):
        """Restore every promised backup, and the latest state. Each cluster backup needs an empty cluster."""
        operator, application = self.operator, self.operator.application
        promised = operator.promised()
        of_tables = [each for each in promised if each.table]
        own = [each for each in promised if each.store_prefix == operator.store_prefix]
        for backup in (each for each in promised if not each.table):
            site = self._found(operator.key_file)
            drills.restore(site, application, backup)
            drills.check_nobody_is_called(site, application)
            site.destroy()
        if own or of_tables:
            site = self._found(operator.key_file)
            if any(not each.table for each in own):
                may_fail = operator.was_warned
                drills.restore_latest(
                    site, application, operator.store_prefix, own, may_fail=may_fail
                )
            for backup in of_tables:
                drills.restore(site, application, backup)


def simulate(seed, **options):
    """One run, as `workload.simulate`. With `step_names` the operator takes those steps instead of random ones."""
    options.setdefault("preset", StrongRun if seed % 10 == STRONG_SEEDS else Run)
    return workload.simulate(seed, **options)

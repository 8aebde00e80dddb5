"""One run: clients switch each region's streams, destinations, recovery and protection, and catalogs go back.

The disks of all four clusters are copied at random moments, also amid a change or the conversion. A cluster goes
back by starting from such a copy, or by `quorate recover` from a node that was switched off. It does so only when
the last change has had time to reach the other catalog: what only the lost disks knew, nobody can know.
"""

from dataclasses import replace
from functools import partial
from itertools import count

from runtime.objects.memory import MemoryStore
from tests.conformance.tables import create_request
from tests.simulation.campaigns.effects import took_effect
from tests.simulation.clusters import workload
from tests.simulation.clusters.checks import check_log
from tests.simulation.clusters.copies import images_of, restore
from tests.simulation.operator.installation import TRIGGERS
from tests.simulation.operator.strong.clusters import Operated
from tests.simulation.operator.strong.play import StrongRun
from tests.simulation.parts import Preset
from tests.simulation.strong.installation import REGIONS, A, Installation, Layout
from tests.simulation.strong.set_backs.client import NAME, Clients

STRETCH = "stretch"
ROUNDS = 3
PASSED_ON_S = 3.0
"""Within this time a region's admin has told the stretch cluster of a change."""


class Scene:
    """A table that begins in region A, its clients, and the operator of its four clusters."""

    def __init__(self, regions):
        self.regions, self.world, self.rng = regions, regions.world, regions.world.rng
        self.world.archive_store = MemoryStore()
        self.clusters = {
            name: Operated(regions, cluster, name)
            for name, cluster in (regions.clusters | {STRETCH: regions.stretch}).items()
        }
        for admin in (each for cluster in regions.clusters.values() for each in cluster.admins):
            admin.options = replace(admin.options, triggers=TRIGGERS)
        self.clients, self._tokens, self._strong_at = Clients(regions), count(), 0.0

    def create(self, *, has_stream):
        stream = {"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"}
        members = {"StreamSpecification": stream} if has_stream else {}
        self.regions.create(A, create_request(NAME, "S", **members))
        self.clients.write_again()

    def make_strong(self):
        self.regions.make_strong(NAME, A)
        self._strong_at = self.world.now
        if self.clients.shown_stream(A):
            self.clients.follow_stream(A)

    def copy(self, name):
        """Return the time, and a copy of a cluster's disks."""
        self.world.log("COPIED", name)
        return self.world.now, images_of(self.clusters[name].cluster)

    def start_from(self, name, copy, *, has_new_identity=True, away_s=2.0):
        """Stop a cluster while the others go on, and start it from a copy. A region waits for `let_adopt`."""
        self.regions.run(PASSED_ON_S)
        (copied_at, images), operated = copy, self.clusters[name]
        self.world.log("SET BACK", name, "to", copied_at, "new identity:", has_new_identity)
        if name == A and copied_at < self._strong_at:
            self.clients.avoided = A
        token = f"token{next(self._tokens)}" if has_new_identity else ""
        for process in operated.cluster.processes:
            process.is_removed = True
            process.end(machine=True)
        self.regions.run(away_s)
        for node, image in zip(operated.cluster.nodes, images, strict=True):
            node.machine.wipe()
            restore(node.machine, image, token)
        started_at = self.world.now
        is_held = name != STRETCH and not has_new_identity
        for process in operated.cluster.processes:
            process.is_removed = is_held and process in operated.cluster.admins
            process.restart()
        if name == STRETCH:
            for cluster in self.regions.clusters.values():
                for process in (*cluster.routers, *cluster.admins):
                    process.end(machine=False)
                    self.world.after(4 * self.rng.random(), process.restart)
            self.clients.excuse(copied_at, started_at)

    def let_adopt(self, region, *, takes_over=True):
        """Let a region's admin reach the stretch cluster: it starts, and takes over if it has a new identity."""
        for admin in self.clusters[region].cluster.admins:
            admin.is_removed = False
            admin.restart()

        def difference():
            result = self.clusters[region].quorate("regions", "take-over", patience_s=30)
            return str(result) if result.code else ""

        if takes_over:
            self.regions.wait(difference, "no-take-over")


class Run(Preset):
    """One seed."""

    @classmethod
    def bounds_of(cls, seed):
        return StrongRun.bounds_of(seed)

    @classmethod
    def draws_limits(cls, seed):
        return False  # a stream must keep its records, and an archive its times, for the whole run

    def __init__(self, world, directory, error_log):
        self.world, self.rng = world, world.rng
        self.regions = Installation(world, directory, error_log, Layout(nodes={A: 3}))
        world.after_turn = lambda _: check_log(world, error_log)
        self.scene = Scene(self.regions)
        self.clients = self.scene.clients
        self._copies = {name: [] for name in self.scene.clusters}

    def play(self, script=None):
        """Play the run, or a script of `scenes.py`; a violation is raised."""
        if script is None:
            self._play_rounds()
        else:
            script(self.scene)
            for each in REGIONS:
                self.clients.check_settings(each)
        self.clients.check_all()

    def _play_rounds(self):
        scene, rng = self.scene, self.rng
        scene.create(has_stream=rng.random() < 0.6)
        if rng.random() < 0.4:
            self.clients.switch_recovery(A)
        for region in REGIONS:
            self._copy_within(region, rng.choice((0.0, 6.0)))
        self.regions.run(0.1)
        scene.make_strong()
        for _ in range(ROUNDS):
            name = rng.choice((A, STRETCH, *self._copies))
            region = rng.choice(REGIONS) if name == STRETCH else name
            if name in (A, STRETCH) and rng.random() < 0.25:
                self._recover(name, region)
            else:
                self._start_from_a_copy(name, region)
            for each in REGIONS:
                self.clients.check_settings(each)
            self.regions.run(1.0)

    def _copy_within(self, name, seconds):
        def copy():
            self._copies[name].append(self.scene.copy(name))

        self.world.after(seconds * self.rng.random(), copy)

    def _change(self, region, changes):
        """Make changes, most of them in one region."""
        clients, rng = self.clients, self.rng
        steps = {
            clients.switch_stream: 4,
            clients.switch_recovery: 2,
            clients.note_a_time: 1.5,
            clients.switch_destination: 2,
            clients.switch_protection: 1,
        }
        for step in rng.choices(list(steps), list(steps.values()), k=changes):
            step(region if rng.random() < 0.8 else rng.choice(REGIONS))
            self.regions.run(rng.random())

    def _recover(self, name, region):
        operated = self.scene.clusters[name]
        operated.switch_a_node_off()
        _, off_at = operated.down
        self._change(region, self.rng.randint(1, 4))
        self.regions.run(PASSED_ON_S)
        self.world.log("RECOVER", name)
        operated.recover()
        took_effect("a strong table's catalog went back by a recovery")
        if name == STRETCH:
            self.clients.excuse(off_at, operated.lost_at)
            self._copies[name].clear()

    def _start_from_a_copy(self, name, region):
        scene, rng, copies = self.scene, self.rng, self._copies[name]
        self._change(region, rng.randint(0, 2))
        self._copy_within(name, 3.0)
        began = self.world.now
        self._change(region, rng.randint(2, 4))
        self.regions.run(max(began + 6.0 - self.world.now, 0.0))
        copy = rng.choice((copies[-1], rng.choice(copies)))
        has_new_identity = name == STRETCH or rng.random() < 0.6
        scene.start_from(name, copy, has_new_identity=has_new_identity, away_s=3 * rng.random())
        if name == STRETCH:
            took_effect("the stretch cluster started from older disks")
            copies[:] = [each for each in copies if each[0] <= copy[0]]
            return
        took_effect("a region of a strong table started from older disks")
        if rng.random() < 0.5:
            self._change_before_adoption(name, is_apart=has_new_identity)
        scene.let_adopt(name, takes_over=has_new_identity)

    def _change_before_adoption(self, region, *, is_apart):
        """Change what a region lets its clients change: a regional table if it is apart, and else a strong one."""
        table = self.regions.must(region, "ListTables")["TableNames"] and self.regions.describe(
            NAME, region
        )
        is_strong = table and "MultiRegionConsistency" in table
        if table and table["TableStatus"] == "ACTIVE" and is_strong != is_apart:
            took_effect("a client changed a setting in a region that had gone back")
            self.clients.set_recovery(region, self.rng.choice((0, 7, 35)))
            self.clients.set_protection(region, is_on=self.rng.random() < 0.5)


simulate = partial(workload.simulate, preset=Run)

"""What clients and operators do to the replicas of a global table, and what goes wrong meanwhile.

An event returns when its request has an answer, so the next one meets the work that it has begun.
"""

from itertools import permutations
from typing import NamedTuple

from catalog.rows import CATALOG_GROUP
from proto.replication_pb2 import DESCRIPTOR
from tests.simulation.campaigns.effects import took_effect
from tests.simulation.clusters.copies import images_of
from tests.simulation.clusters.splits import Splits
from tests.simulation.clusters.walks import TABLE
from tests.simulation.groups.recovery.operator import Operator as RecoverCommand
from tests.simulation.mixed.global_tables.answers import LOOK_S
from tests.simulation.mixed.global_tables.installation import (
    HOURS_S,
    WRONG_S,
    has_recoveries,
    has_rewinds,
    has_wrong_clocks,
)
from tests.simulation.mixed.global_tables.lifecycle import (
    ABANDON,
    ACCEPT_LOSS,
    CREATE,
    DELETE_TABLE,
    DISASSOCIATE,
    DROP,
    RECOVER,
    REMOVE,
    RESTORE,
)
from tests.simulation.mixed.global_tables.rewinds import CLOCKS_S, Rewinds
from tests.simulation.parts import attempt
from tests.simulation.regions.membership import MAY_BE_REFUSED
from tests.simulation.regions.play import MARGIN_S
from tests.support.clients.environment import NO_ANSWER, error_code

METHODS = tuple(DESCRIPTOR.services_by_name["Replication"].methods_by_name)


class Course(NamedTuple):
    """What happens between a copy and its restore.

    Attributes:
        leavers: So many replicas are missing when the copy is made.
        they_fail: Whether those have failed. Otherwise they are deleted.
        forgets: Whether the deletions are forgotten before the missing replicas are made again.
        restores: So many of the copied replicas are restored, at most.
        apart_s: For so long they reach no other region.
    """

    leavers: int
    they_fail: bool
    forgets: bool
    restores: int
    apart_s: float


def draw_course(rng):
    they_fail = rng.random() < 0.5
    return Course(
        rng.choice((1, 2, 2) if they_fail else (0, 1, 1, 1, 2)),
        they_fail,
        rng.random() < (0.2 if they_fail else 0.85),
        rng.choice((1, 2, 3, 3)),
        rng.choice((0.0, 6.0, 6.0, 6.0)),
    )


class Events:
    """The events of a `play.Run`. Each takes two different regions, of which the first mostly has a replica.

    Attributes:
        copied: The regions that have ever got a new identity.
    """

    def __init__(self, run):
        self._run, self._world, self._rng = run, run.world, run.world.rng
        self._installation, self._links = run.installation, run.installation.links
        self._regions, self._sleep = run.installation.regions, run.installation.sleep
        self._history, self._lifecycle = run.history, run.lifecycle
        self._copies = {region: [] for region in self._regions}
        self._splits = {each: Splits(each, None, run.clients[each]) for each in self._regions}
        self._rewinds = Rewinds(run)
        self.copied = []
        weights = {
            self.create: 3,
            self.create_in_trouble: 5,
            self.drop: 2,
            self.drop_each_other: 2,
            self.drop_protected: 1,
            self.delete_table: 2,
            self.disassociate: 2,
            self.abandon_changes: 2,
            self.remove_region: 2,
            self.accept_loss: 1,
            self.repair: 2,
            self.compare: 2,
            self.restore: 3,
            self.restore_together: 1,
            self.restore_too_old: 2,
            self.restore_after_changes: 5,
            self.fail_replica: 1,
            self.found_anew: 1,
            self.take_over: 1,
            self.pass_time: 1,
        }
        seed = self._world.seed
        special = {self.recover: 10} if has_recoveries(seed) else {}
        if has_wrong_clocks(seed):
            special |= {self.set_clocks: 4, self.restore_with_wrong_clocks: 4}
        if has_rewinds(seed):
            special[self.rewind] = 10
        self._possible = {*weights, *special}
        # No seed draws these. They aim at planted bugs.
        self._possible |= {self.set_clocks_ahead} if has_wrong_clocks(seed) else set()
        self._possible |= {self.rewind_late_arrivals} if has_rewinds(seed) else set()
        # A restore or a removal excuses much that is otherwise a violation, so many runs have none.
        self._weights = {it: n for it, n in weights.items() if self._rng.random() < 0.6} or weights
        self._weights |= special

    def can_draw(self, name):
        """Return whether the run has the nodes and settings for an event."""
        return getattr(self, name) in self._possible

    def draw(self, only=""):
        """Let one event happen, mostly after a fault and some writes that it holds up."""
        rng = self._rng
        [event] = rng.choices(list(self._weights), self._weights.values())
        if len(self._run.members()) < 2 and rng.random() < 0.7:
            event = rng.choice((self.create, self.create_in_trouble, self.restore))
        event = getattr(self, only) if only else event
        if rng.random() < 0.3:
            self._installation.mend()
        if rng.random() < 0.4:
            self.copy_disks()
        if has_rewinds(self._world.seed):
            self._rewinds.note_moment()
        pair = self._pair()
        faults = (self._cut, self._isolate, self._lose_calls, self._kill, self._split)
        faults += (self._set_clocks,) * has_wrong_clocks(self._world.seed)
        for fault in rng.sample(faults, rng.choice((0, 1, 1, 2))):
            fault(*rng.choice((pair, pair, self._pair())))
        for region in self._regions:
            if region.drains.is_on:
                region.drains.order_any()
        self._rush()
        self._world.log("STEP", event.__name__, *pair)
        self._world.stats[f"events: {event.__name__}"] += 1
        event(*pair)
        self._pause()
        if rng.random() < 0.4:
            self._run.claims.read_verdicts(rng.choice(self._regions))

    def _pair(self):
        first = self._rng.choice(self._run.members() or [*self._history.tables] or self._regions)
        return first, self._rng.choice([each for each in self._regions if each is not first])

    def _rush(self):
        for clients in self._run.clients.values():
            clients.crowd(8, 0.3)
            if self._rng.random() < 0.2:
                clients.keep_one()
        self._sleep(0.3)

    def _pause(self):
        self._sleep(self._rng.choice((0.2, 2.0, 5.0)) * self._rng.random())

    def _await(self, holds, within_s=8.0):
        """Wait for something that the present faults may prevent, and return whether it holds."""
        deadline = self._world.now + within_s
        while not holds() and self._world.now < deadline:
            self._sleep(0.1)
        return holds()

    # --- faults ---

    def _cut(self, first, second):
        self._links.cut(first.letter, second.letter)
        if self._rng.random() < 0.5:
            self._links.cut(second.letter, first.letter)

    def _isolate(self, region, _=None):
        for source, target in permutations(self._regions, 2):
            if region in (source, target):
                self._links.cut(source.letter, target.letter)

    def _lose_calls(self, first, second):
        for source, target in ((first, second), (second, first)):
            methods = [each for each in METHODS if self._rng.random() < 0.35]
            if self._rng.random() < 0.5:
                methods = ["Apply", "Pull"]  # the regions agree on everything but their items
            self._world.log("LOSES", source, target, methods)
            self._links.lost_calls |= {(source.letter, target.endpoint, it) for it in methods}

    def _kill(self, region, _):
        """End one process of a region, or all of them, amid the next event."""
        rng, after_s = self._rng, 2 * self._rng.random()
        victims = rng.choice((region.processes, [rng.choice(region.processes)]))
        self._run.faults_until = self._world.now + after_s
        for process in victims:
            self._world.after(after_s, lambda process=process: process.end(machine=True))
            self._world.after(after_s + 2 * rng.random(), process.restart)

    def _split(self, *regions):
        for region in regions:
            self._world.after(self._rng.random(), self._splits[region].split_any)

    def _set_clocks(self, region, _=None):
        for_s = WRONG_S * (0.5 + 0.5 * self._rng.random())
        self._installation.set_clocks(region, self._rng.choice((HOURS_S, -HOURS_S)), for_s)

    def set_clocks(self, region, other):
        """Write by wrong clocks and after their correction, and ask whether the other regions have all that."""
        self._set_clocks(region)
        self._write_by_wrong_clocks(region, other)

    def set_clocks_ahead(self, region, other):
        """Leave writes that the other regions refuse for hours, and ask often whether those have them."""
        self._installation.mend()
        self._installation.set_clocks(region, HOURS_S, WRONG_S)
        self._write_by_wrong_clocks(region, other)
        for each in (region, other) * 3:
            self._sleep(1.0)
            self._run.claims.read_verdicts(each)

    def _write_by_wrong_clocks(self, region, other):
        while self._world.now < self._installation.wrong_until:
            self._run.clients[region].crowd(8, 1.0)
            self._run.clients[region].keep_one()
            self._sleep(1.5)
        self._installation.mend()
        self._sleep(self._rng.choice((1.5, 5.0)))
        self._run.claims.read_verdicts(self._rng.choice((region, other)))

    # --- clients ---

    def ask(self, region, operation, order=None, **members):
        """Send one request about the table, and return whether it has succeeded."""
        status, body = attempt(region.routers[0], operation, **{"TableName": TABLE} | members)
        self._world.log("ANSWER", region, operation, status, body.get("message", ""))
        if status not in (NO_ANSWER, 200) and error_code(body) not in MAY_BE_REFUSED:
            self._world.violate("answer", (operation, status, body))
        if status == 400:
            self._lifecycle.refused(order)
        return status == 200

    def _update(self, kind, region, target, **members):
        updates = [{kind: {"RegionName": target.name, **members}}]
        order = self._lifecycle.note(kind, region, target)
        return self.ask(region, "UpdateTable", order, ReplicaUpdates=updates)

    def add_replica(self, region, target):
        return self._update(CREATE, region, target)

    def create(self, region, other):
        """Add a replica, and return its region. If all regions have a table, one is deleted first."""
        tables = self._history.tables
        target = next((it for it in self._regions if it not in tables and it is not region), other)
        if target in tables:
            if self._rng.random() < 0.5 or not self.drop(region, target):
                self.delete_table(target)
            self._await(lambda: target not in tables)
        self._await(lambda: region in tables and tables[region].row.status == "ACTIVE", 3.0)
        self.add_replica(region, target)
        if self._rng.random() < 0.3:
            self.add_replica(self._pair()[0], target)
        return target

    def create_in_trouble(self, region, other):
        """Interrupt the filling of a replica, and restore or remove one of the regions."""
        self._installation.mend()
        target, rng = self.create(region, other), self._rng
        self._await(lambda: target in self._history.tables, 3.0)
        self._sleep(0.5 * rng.random())
        self._isolate(target)
        self.copy_disks()
        if rng.random() < 0.5:
            self._installation.mend()
            self._sleep(rng.choice((0.3, 3.0)))
        trouble = (self.restore, self.restore, self.found_anew, self.remove_region)
        rng.choice((*trouble, self.abandon_changes))(*rng.sample((region, target), 2))

    def drop(self, region, target):
        return self._update(DROP, region, target)

    def drop_each_other(self, *_):
        """Let each member drop the next one, before any hears of that."""
        members = self._run.members()
        for region in members:
            self._isolate(region)
        for region, target in zip(members, members[1:] + members[:1], strict=True):
            self.drop(region, target)
        self._installation.mend()

    def drop_protected(self, region, target):
        """Drop a replica whose protection the request may be unable to see."""
        if self._rng.random() < 0.8:
            self._cut(region, target)
        self.ask(target, "UpdateTable", DeletionProtectionEnabled=True)
        self.drop(region, target)

    def delete_table(self, region, _=None):
        table = self._history.tables.get(region)
        if table and table.row.deletion_protection:
            self.ask(region, "UpdateTable", DeletionProtectionEnabled=False)
        return self.ask(region, DELETE_TABLE, self._lifecycle.note(DELETE_TABLE, region))

    def disassociate(self, region, other):
        self._installation.mend()  # or the request is refused
        self._links.lost_calls.add((region.letter, other.endpoint, "Apply"))
        self._rush()
        self.ask(region, "UpdateTable", DisassociationProtectionEnabled=False)
        self._update(DISASSOCIATE, region, region, DisassociationMode="WAIT_FOR_REPLICATION")
        if self._rng.random() < 0.5:
            self._lose_calls(region, other)

    # --- operators ---

    def command(self, kind, region, *arguments, target=None):
        """Run a subcommand of `quorate regions` that gives something up."""
        order = self._lifecycle.note(kind, region, target)
        result = region.terminal.quorate("regions", kind, *arguments)
        if result.is_refused:
            self._lifecycle.refused(order)

    def abandon_changes(self, region, other):
        self._rng.choice((self._isolate, self._cut))(region, other)
        self._rush()
        if self._rng.random() < 0.7:
            self.delete_table(region)
        else:
            self.drop(region, other)
        self._pause()
        self.command(ABANDON, region, TABLE)

    def remove_region(self, region, target):
        self.command(REMOVE, region, target.name, "--force", target=target)
        if self._rng.random() < 0.5:
            self._pause()
            self.add_region(region, target)

    def add_region(self, region, target):
        arguments = "regions", "add", target.name, target.endpoint, "--unchecked"
        return region.terminal.quorate(*arguments).code == 0

    def accept_loss(self, region, _=None):
        withheld = [it for it, table in self._history.tables.items() if table.is_withheld]
        self.command(ACCEPT_LOSS, self._rng.choice(withheld or [region]), TABLE)

    def repair(self, region, _=None):
        if self._check_success("repair", region):
            took_effect("the command repair succeeded, and the replicas bore it out")

    def compare(self, region, _=None):
        if self._check_success("compare", region):
            took_effect("the command compare found no difference, and the replicas bore it out")

    def _check_success(self, command, region):
        """Run a command whose success says that the region and its peers have what each other had before it."""
        table, began = self._history.tables.get(region), self._installation.now()
        if not (table and table.global_id):
            return False
        known = [it.region for it in table.row.replication.replicas if it.status == "ACTIVE"]
        peers = [it for it in self._lifecycle.steady_peers(table) if it.region.name in known]
        self._world.after(4.0, self._installation.mend)  # it may wait for a region
        try:
            if region.terminal.quorate("regions", command, TABLE).code or not table.global_id:
                return False
        except TimeoutError:
            return False  # its admin has crashed, or it waits for a region that stands apart
        for peer in peers:
            self._run.claims.check_has(f"false-{command}", table, peer.region, began)
            self._run.claims.check_has(f"false-{command}", peer, region, began)
        return bool(peers)

    def pass_time(self, region, other):
        """Let deletions grow old that may not have reached all regions."""
        self._lose_calls(region, other)
        self._run.clients[region].delete_many()
        self._sleep(0.5)
        self._installation.pass_time(MARGIN_S)
        self._run.claims.read_verdicts(region)

    def rewind(self, region, other):
        """Rewind a region that may have heard late of the writes before the time, which is mostly a new one."""
        rewinds, rng = self._rewinds, self._rng
        self._sleep(2.0)  # until a new table's archive has begun
        faults = self._isolate, self._lose_calls, self._kill, self._split, self._split
        rng.choice(faults)(region, other)
        self._run.clients[other].keep_one()
        self._rush()
        self._sleep(CLOCKS_S + 0.5)
        rewinds.note_moment()
        # Meanwhile a region can prove that it has all earlier writes.
        self._sleep(rng.choice((0.0, 3.0, 3.0)))
        self._run.clients[rng.choice((region, other))].delete_many()
        self._rush()
        self._installation.mend()
        self._pause()
        if rewinds.moments:
            moment = rng.choice(rewinds.moments[rng.choice((-1, -1, 0)) :])
            rewinds.rewind(rng.choice((region, region, other)), moment)

    def rewind_late_arrivals(self, region, other):
        """Rewind a region to a time at which it had yet to hear of another's writes."""
        self._sleep(2.0)  # until a new table's archive has begun
        self._isolate(region)
        for _ in range(3):
            self._run.clients[other].keep_one()
        self._sleep(self._installation.skew_s + CLOCKS_S + 1.0)
        self._rewinds.note_moment()
        self._sleep(1.0)
        self._installation.mend()
        self._sleep(3.0)
        for moment in self._rewinds.moments[-1:]:
            self._rewinds.rewind(region, moment)

    # --- restores ---

    def copy_disks(self):
        for region, copies in self._copies.items():
            if all(node.has_cluster for node in region.nodes):
                self._world.log("COPIED", region, len(copies))
                known = self._run.answers.readers[region].save()
                copies.append((images_of(region), self._history.save(region), known))

    def _bring_back(self, region, number, token=""):
        images, saved, known = ((), (), ()) if number is None else self._copies[region][number]
        self._lifecycle.note(RESTORE, region)
        self._world.log("RESTORED", region, number, token)
        region.bring_back(images, token)
        self._run.answers.readers[region].go_back(*known)
        self._go_back(region, saved)

    def _go_back(self, region, saved):
        self._history.restore(region, *saved)
        # A transaction is acknowledged before its writes are applied.
        self._run.clients[region].puts &= self._history.numbers

    def restore_together(self, *regions):
        """Restore two regions, which can then repair each other before they hear of a third."""
        for third in (each for each in self._regions if each not in regions):
            self._isolate(third)
        for region in regions:
            self.restore(region)
        self._sleep(4.0)

    def restore(self, region, _=None, token=""):
        count = len(self._copies[region])
        self._bring_back(region, self._rng.choice((count - 1, self._rng.randrange(count))), token)

    def restore_too_old(self, region, other):
        """Restore a copy with items, some of them unsent, whose deletions the regions have forgotten since."""
        self._isolate(region)
        self._rush()
        self.copy_disks()
        self._run.settle()
        self._run.clients[other].delete_many()
        self._sleep(1.0)
        self._run.forget_deletions()
        self._run.resume()
        self._bring_back(region, -1)

    def restore_after_changes(self, region, _):
        """Copy all regions, delete items, change the members or let time pass, and restore some of the regions."""
        run, course = self._run, draw_course(self._rng)
        self._installation.mend()
        others = [each for each in run.members() if each is not region]
        for other in self._rng.sample(others, len(others))[: course.leavers]:
            (self.fail_replica if course.they_fail else self._delete_replica)(region, other)
        self.copy_disks()
        copies = [(each, len(self._copies[each]) - 1) for each in run.members()]
        run.clients[region].delete_many()
        self._sleep(1.0)
        run.settle()
        if course.forgets:
            run.forget_deletions()
        run.spread()
        run.settle()
        run.resume()
        restored = dict(self._rng.sample(copies, len(copies))[: course.restores])
        for spared in (each for each in self._regions if each not in restored):
            if course.apart_s:
                self._isolate(spared)
        for each, number in restored.items():
            self._bring_back(each, number)
        if course.apart_s:
            self._sleep(course.apart_s)
            self._installation.mend()
            self._sleep(2 * LOOK_S)  # clients read before an operator looks

    def _delete_replica(self, _, target):
        self.delete_table(target)
        self._await(lambda: target not in self._history.tables)
        self._sleep(2.0)  # until the others have heard that it is gone

    def restore_with_wrong_clocks(self, region, other):
        if self._rng.random() < 0.6:  # its partitions then have no stamp of the present
            self.copy_disks()
            self._installation.pass_time(HOURS_S)
            self._sleep(3.0)
        self._set_clocks(region)
        self.restore(region)
        self._write_by_wrong_clocks(region, other)

    def found_anew(self, region, _):
        """Start a region on empty disks."""
        self._bring_back(region, None)

    def fail_replica(self, region, target):
        """Found a region anew, and let a client take the table's name before the others notice."""
        self._isolate(target)
        self._bring_back(target, None)
        self._run.create_table(target)
        if self._rng.random() < 0.8:
            self._installation.mend()
            self._await(lambda: target in self._run.failed_beside(region))

    def take_over(self, region, _):
        """Restore a region with a new identity. It stands apart until the operator's word, now or later."""
        self.copied.append(region)
        self.restore(region, token=f"copy{len(self.copied)}")
        self._sleep(3.0)
        if self._rng.random() < 0.5:
            region.terminal.quorate("regions", "take-over")

    # --- recoveries ---

    def recover(self, *_):
        """Lose all disks of a region but one, which may have missed writes, and run `quorate recover`."""
        run, rng, world = self._run, self._rng, self._world
        region = rng.choice(
            [it for it in self._regions if len(it.nodes) > 1 and not it.drains.is_on]
        )
        if rng.random() < 0.6:
            run.settle()
            run.resume()
        keeper = self._await_keeper(region)
        if keeper is None:
            return
        victims = [each for each in region.nodes if each is not keeper]
        command = RecoverCommand(region)
        command.lost = {it.node_id for it in victims} | {
            *region.routers[0].product.catalog.view.nodes
        }
        command.lost.remove(keeper.node_id)
        saved = self._history.save(region)
        self._lifecycle.note(RECOVER, region)
        keeper.end(machine=False)
        run.clients[region].crowd(8, 0.5)
        self._sleep(rng.choice((0.0, 1.5)) * rng.random())
        for node in victims:
            node.end(machine=True)
            node.machine.wipe()
        self._sleep(0.2)  # until the last answers have arrived
        run.answers.recover(region)
        self._go_back(region, saved)
        other = rng.choice([each for each in self._regions if each is not region])
        rng.choice((self._isolate, self._isolate, self._lose_calls, self._cut))(region, other)
        for node in region.nodes:
            node.restart()
        self._sleep(1.0)
        command.on_plan = lambda plan: self._history.empty(region, plan.holes)
        command.recover()
        world.stats["recoveries"] += bool(command.shown[0].survivors)
        for _ in range(8):
            run.clients[region].touch_kept(3)
            self._sleep(0.4)

    def _await_keeper(self, region):
        """Return a node with a copy of the catalog when it is in step, and no copy is missing; else None."""
        self._world.run(self._run.faults_until + 2.0)
        node = self._rng.choice(region.nodes)
        if not self._await(lambda: all(map(region.is_whole_but_for, region.nodes))):
            return None
        keepers = [each for each in region.nodes if CATALOG_GROUP in each.replicas]
        node = min(keepers, key=lambda each: (len(each.replicas), each is not node))
        is_in_step = self._world.run(
            self._world.now + 3.0, lambda: self._history.is_in_step(region, node)
        )
        return node if is_in_step else None

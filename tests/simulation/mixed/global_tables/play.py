"""One run of a global table whose replicas come and go, are cut off, given up and restored.

A round gives every region a replica, draws some events, and mends all faults. The operator then does only what the
manual asks for, and the regions must come to rest without a scheduled repair.
"""

from itertools import permutations

from catalog.global_tables.members import State, members_of
from catalog.rows import REGIONS
from datamodel.items.items import decode_item
from runtime.cluster.copies import stands_apart
from tests.simulation.campaigns.effects import took_effect
from tests.simulation.clusters import processes
from tests.simulation.clusters.copies import call
from tests.simulation.clusters.walks import TABLE
from tests.simulation.clusters.world import Process
from tests.simulation.mixed.beside_regions import has_vectors
from tests.simulation.mixed.global_tables.answers import Answers
from tests.simulation.mixed.global_tables.application import VECTOR_INDEX, Clients, Function
from tests.simulation.mixed.global_tables.claims import UP_TO_DATE, Claims
from tests.simulation.mixed.global_tables.events import Events
from tests.simulation.mixed.global_tables.history import History
from tests.simulation.mixed.global_tables.installation import (
    WRONG_S,
    Installation,
    has_rewinds,
    has_wrong_clocks,
    retention_s,
)
from tests.simulation.mixed.global_tables.lifecycle import (
    ABANDON,
    ACCEPT_LOSS,
    CREATE_TABLE,
    REMOVE,
    RESTORE,
    SETBACKS,
    Lifecycle,
    state_of,
)
from tests.simulation.parts import Preset, attempt, wait
from tests.simulation.regions import writers
from tests.simulation.regions.play import MARGIN_S, QUICK_REPAIRS, SMALL, await_forgetting
from tests.simulation.strong.installation import RELAXED

ROUNDS = 2
STREAM = {"StreamEnabled": True, "StreamViewType": "NEW_AND_OLD_IMAGES"}
EXPIRY = {"Enabled": True, "AttributeName": "e"}
RECOVERY = {"PointInTimeRecoveryEnabled": True}
OPERATOR_S = 6.0
"""The operator looks so often for a replica that cannot go on by itself."""


class Run(Preset):
    """One seed.

    Attributes:
        faults_until: When the last fault that is planned strikes.
    """

    bounds = (
        *SMALL,
        *QUICK_REPAIRS,
        *RELAXED,
        (processes, "SCRUB_INTERVAL_S", 1e6),
        (processes, "TTL_INTERVAL_S", 1.0),
        # A proof names a time, and is checked only as closely as the clocks agree.
        (Process, "WALL_DRIFT_S_MAX", 0.2),
    )
    settle_s = 60.0
    faults_until = 0.0

    @classmethod
    def bounds_of(cls, seed):
        return (
            *cls.bounds,
            (processes, "DELETION_PAUSE_S", WRONG_S + 2.0 if has_wrong_clocks(seed) else 0.0),
            (processes, "REGION_DELETION_RETENTION_S", retention_s(seed)),
        )

    def __init__(self, world, directory, error_log):
        self.world, rng = world, world.rng
        self.installation = Installation(world, directory)
        self.history = History(self.installation)
        self.answers = Answers(self.installation)
        self.lifecycle = Lifecycle(self.installation, self.history, self.answers)
        self.claims = Claims(self.installation, self.history, self.lifecycle, self.answers)
        self.parts = [self.history, self.claims]
        self._regions, self._tables, numbers = self.installation.regions, self.history.tables, [0]
        self.clients = {
            each: Clients(each, numbers, self.history, self.answers) for each in self._regions
        }
        self._functions = {each: Function(each) for each in self._regions if rng.random() < 0.3}
        self._events = Events(self)
        self._helped_at = 0.0
        world.after_turn = lambda _: error_log.found and world.violate(*error_log.found[0])

    def play(self, event=""):
        """Play the run. A search saves time with `event`, the name of the only one that happens."""
        rng = self.world.rng
        if event and not self._events.can_draw(event):
            return
        for region in self._regions:
            call(region, "ListTables")
            self.clients[region].begin(1)
        for _ in range(1 if event else ROUNDS):
            self.spread()
            for _ in range(1 if event else rng.randint(2, 5)):
                self._events.draw(event)
            self.settle()
        self.forget_deletions()

    def members(self):
        """Return the regions whose tables are replicas."""
        return [region for region, table in self._tables.items() if table.global_id]

    def resume(self):
        for clients in self.clients.values():
            clients.is_on = True

    def create_table(self, region):
        rng = self.world.rng
        members = writers.table(rng.choice((1, 1, 2)), has_indexes=rng.random() < 0.25)
        if has_vectors(self.world.seed):
            members["VectorIndexes"] = [VECTOR_INDEX]
        call(region, "ListTables")
        order = self.lifecycle.note(CREATE_TABLE, region)
        self._events.ask(region, CREATE_TABLE, order, **members, StreamSpecification=STREAM)

    def failed_beside(self, region):
        """Return the regions whose replicas a region lists as failed."""
        table = self._tables.get(region)
        members = members_of(table.row.replication) if table and table.global_id else {}
        return [
            self.installation.named(name)
            for name, it in members.items()
            if it.state == State.FAILED and name != region.name
        ]

    def spread(self):
        """Give all regions replicas of one table, and delete the regional tables that are in the way."""
        rng, events, tables = self.world.rng, self._events, self._tables
        self.resume()
        if not tables:
            self.create_table(home := rng.choice(self._regions))
            call(home, "Scan", TableName=TABLE)
            if rng.random() < 0.5:
                call(home, "UpdateTimeToLive", TableName=TABLE, TimeToLiveSpecification=EXPIRY)
            self.clients[home].crowd(60, 0.5)
            for _ in range(4):
                self.clients[home].keep_one()
        home = rng.choice(self.members() or list(tables))
        others = [each for each in self._regions if each not in (home, *self.members())]
        for region in others:
            if region in tables:
                events.delete_table(region)
        self._wait(lambda: tables.keys() & others, "table-stays")
        for region in others:
            self._await_stamps()
            if rng.random() < 0.3:
                events.copy_disks()
            self._wait(lambda region=region: not events.add_replica(home, region), "not-accepted")
            self._wait(self._unsettled_members, "no-replica")
        for region, function in self._functions.items():
            function.follow(tables[region], self.installation.now)
        for region in self._regions if has_rewinds(self.world.seed) else ():
            call(
                region,
                "UpdateContinuousBackups",
                TableName=TABLE,
                PointInTimeRecoverySpecification=RECOVERY,
            )
        events.copy_disks()

    def _wait(self, why_not, kind):
        wait(self.world, why_not, kind, self.settle_s)

    # --- rest ---

    def settle(self):
        """End the faults and pause the clients. Wait until the regions agree, and say so."""
        world, events = self.world, self._events
        world.log("STEP", "settle")
        world.run(max(self.faults_until, self.installation.wrong_until))
        self.installation.mend()
        for region, clients in self.clients.items():
            clients.is_on = False
            call(region, "ListTables")
        self._helped_at = world.now - OPERATOR_S + 1.0
        self._wait(lambda: self._help() or self.difference(), "not-converged")
        restores = self.lifecycle.sent(RESTORE, since=self.lifecycle.calm_at)
        if any(each.by in events.copied and each.by in self.members() for each in restores):
            took_effect("a copy with a new identity took its region's place")
        self.lifecycle.calm_at = self.installation.now()
        self.answers.rest(self.members())

    def _help(self):
        """Do what only an operator or a client can."""
        if self.world.now < self._helped_at + OPERATOR_S:
            return
        self._helped_at, events = self.world.now, self._events
        for table in list(self._tables.values()):
            if table.is_withheld and table.row.status != "DELETING":
                self._help_withheld(table)
            elif table.global_id and table.row.status == "DELETING":
                self._save_last(table)
            elif table.global_id:
                self._replace_failed(table)
        self._help_refused()
        for region in events.copied:
            region.terminal.quorate("regions", "take-over")
        for region, other in self._strangers():
            events.add_region(region, other)
        self._await_stamps()

    def _await_stamps(self):
        """Wait until no stamp lies ahead, as the manual says. No other region takes such an item before."""
        if (lead_s := self.installation.ahead_until - self.installation.now()) > 0:
            self.installation.pass_time(lead_s)

    def _help_refused(self):
        """Act on what only `quorate regions` shows: items that others refuse, and keys that no replica has left."""
        if not self.members():
            return
        verdicts = self.claims.read_verdicts(self.world.rng.choice(self.members()))
        restored = {each.by for each in self.lifecycle.sent(RESTORE, since=self.lifecycle.calm_at)}
        for region in sorted(verdicts, key=lambda each: each not in restored):
            table, verdict = self._tables.get(region), verdicts[region]
            if (
                table is None
                or table.is_withheld
                or not (verdict["is_refused"] or verdict["state"] == "stranded")
            ):
                continue
            calm_at = self.lifecycle.calm_at
            if (
                not self.lifecycle.sent(*SETBACKS, REMOVE, since=calm_at)
                and self.installation.wrong_until < self.answers.rested_at
            ):
                self.world.violate("refused-without-cause", verdict)
            if not verdict["is_refused"]:
                self._events.command(ACCEPT_LOSS, region, TABLE)
                return
            took_effect("a replica was replaced because the others refused its old items")
            self.world.stats["replicas with refused items"] += 1
            self._events.delete_table(region)
            self._events.command(ABANDON, region, TABLE)
            return

    def _strangers(self):
        """Yield each region with another one whose address it lacks."""
        for region, other in permutations(self._regions, 2):
            known = region.routers[0].product.catalog.view.settings.get(REGIONS)
            if known is None or other.name not in known.values:
                yield region, other

    def _copies_apart(self):
        """Yield the copies that have not taken over. One without a replica shows that in no table."""
        for region in self._events.copied:
            router = region.routers[0].product
            if stands_apart(router.client.cluster_id, router.catalog.view.settings):
                yield region

    def _help_withheld(self, table):
        """Give up a replica that is stale, was removed, or has none left to fill it."""
        others = self.history.replicas(table.global_id)
        if state_of(table) in (State.STALE, State.GONE) or all(it.is_withheld for it in others):
            self.installation.sleep(0.5)  # until the router has the row
            status, _ = attempt(table.region.routers[0], "Scan", TableName=TABLE)
            if status == 200 and table.is_withheld:
                self.world.violate("withheld-serves", table)
            if self.world.rng.random() < 0.5:
                self._events.command(ACCEPT_LOSS, table.region, TABLE)
            else:
                self._events.delete_table(table.region)

    def _save_last(self, table):
        """Make a new replica of a dropped one whose heirs have lost their tables, and have others of that name."""
        members = members_of(table.row.replication)
        states = {members[each.region].state for each in table.row.replication.replicas}
        if states == {State.FAILED} and self.history.replicas(table.global_id) == [table]:
            heir = self.installation.named(table.row.replication.replicas[0].region)
            if heir in self._tables:
                self._events.delete_table(heir)
            else:
                self._events.add_replica(table.region, heir)

    def _replace_failed(self, table):
        """Remove a failed replica, or make it again once its name is free."""
        for region in self.failed_beside(table.region):
            took_effect("a replica failed because its name was taken")
            if self.world.rng.random() < 0.4:
                self._events.drop(table.region, region)
            elif region not in self._tables or not self._tables[region].global_id:
                self._events.create(table.region, region)

    def difference(self):
        return (
            list(self._strangers())
            or list(self._copies_apart())
            or self._unsettled_members()
            or self._undrained()
            or next(filter(None, map(self._unsettled_items, list(self._tables.values()))), "")
            or next(filter(None, (each.unapplied() for each in self.clients.values())), "")
            or self._unproven()
        )

    def _unsettled_members(self):
        for table in self._tables.values():
            replicas = table.row.replication.replicas if table.global_id else ()
            listed = {each.region: each.status for each in replicas}
            peers = [it for it in self.history.replicas(table.global_id) if it is not table]
            if table.row.status != "ACTIVE" or table.is_withheld:
                return f"{table} is {table.row.for_clients.status}"
            if listed != {each.region.name: "ACTIVE" for each in peers}:
                return f"{table} lists {listed}, but its peers are {peers}"
        for region in self._regions:
            if jobs := region.routers[0].product.catalog.view.jobs:
                return f"{region} has the jobs {sorted(jobs)}"
        return ""

    def _undrained(self):
        reasons = (each.drains.difference() for each in self._regions if each.drains.is_on)
        return next(filter(None, reasons), "")

    def _unsettled_items(self, table):
        region, bodies = table.region, table.bodies()
        for peer in self.history.replicas(table.global_id):
            if peer.bodies() != bodies:
                lacking = self.history.lacks(table, [peer]), self.history.lacks(peer, [table])
                return f"{table} and {peer} differ, and lack {lacking}"
        if any(each != bodies for each in region.stored_items(table.row.table_id)):
            return f"an engine of {table} differs from its log"
        function = self._functions.get(region)
        return (function and function.difference(table)) or self.clients[region].difference(table)

    def _unproven(self):
        if members := self.members():
            verdicts = self.claims.read_verdicts(region := self.world.rng.choice(members))
            if {it for it, each in verdicts.items() if each["state"] == UP_TO_DATE} != {*members}:
                shown = {it: (each["state"], each["reason"]) for it, each in verdicts.items()}
                return f"{region} says {shown}"
            if unbound := {*members} - self.answers.held:
                return f"the clients of {sorted(map(str, unbound))} have yet to see their table"
        return ""

    def forget_deletions(self):
        """Let so much time pass that all mortal items expire, and no deletion is remembered any more."""
        self.world.log("STEP", "forget")
        if any(map(self._unexpired, self._tables.values())):
            self.installation.pass_time(writers.MORTAL_S + MARGIN_S)
            self._wait(lambda: any(map(self._unexpired, self._tables.values())), "never-expired")
        self._wait(self.difference, "not-converged")
        if self._remembering():
            if (kept_s := retention_s(self.world.seed)) > MARGIN_S:
                self.installation.pass_time(kept_s)
            await_forgetting(self.world, self._remembering, self.installation.pass_time)
            took_effect("the regions of a mixed run forgot their deletions")

    def _unexpired(self, table):
        mortals = ("e" in decode_item(body) for body in table.bodies().values())
        return table.row.time_to_live and any(mortals)

    def _remembering(self):
        return [it for it in self._tables.values() if it.region.stored_deletions(it.row.table_id)]

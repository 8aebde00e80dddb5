"""What the operator of a mixed run does. Each event begins in calm, meets faults, and lasts until it is done."""

import math
from dataclasses import replace
from functools import partial

from catalog.rows import CATALOG_GROUP
from runtime.access.secret_cipher import MasterKey
from tests.simulation.campaigns.effects import took_effect
from tests.simulation.clusters.copies import call
from tests.simulation.groups.recovery.operator import Operator as RecoverCommand
from tests.simulation.mixed.books import ALL_TABLES, TABLES, items_of
from tests.simulation.mixed.journals import JOURNALS
from tests.simulation.parts import Part, attempt, wait
from tests.simulation.strong.installation import REGIONS, A, B, C, regional_request, strong_request
from tests.support.clients.environment import error_code

PATIENCE_S = 120.0
OUTAGE_S = 5.0
"""A recovery begins after the last late copy of a write, which could bring that back in another order."""
MOMENT_S_MAX = 60.0
"""Under faults, a backup's moment lies within this time after its call."""
UNLOCKS_S = 5.0
"""Without faults, every process uses a key again within this time after its table is shown as active."""


class Event(Part):
    """A part of a `play.Run` that the run lets `happen` once or more."""

    def __init__(self, run):
        self.run, self.world, self.rng = run, run.world, run.world.rng
        self.cluster, self.books = run.cluster, run.books
        self.call = partial(call, self.cluster, timeout_s=PATIENCE_S)
        self.until = partial(wait, self.world, within_s=PATIENCE_S)

    def sleep(self, seconds):
        self.world.run(self.world.now + seconds)

    def insist(self, operation, done_before, cluster=None, **members):
        """Repeat a request until it succeeds, or gets one of the errors that an earlier success explains."""

        def why_not():
            router = max((cluster or self.cluster).routers, key=lambda each: each.is_running)
            status, body = attempt(router, operation, **members)
            return status != 200 and error_code(body) not in done_before and f"{operation}: {body}"

        self.until(why_not, "not-accepted")

    def await_status(self, name, status):
        self.until(
            lambda: self.books.status_of(name) != status and f"{name} is not {status}", "never"
        )

    def delete(self, *journals):
        """Delete journals, and wait until they are gone."""
        for name in journals:
            self.books.journals.since[name] = math.inf
            self.insist("DeleteTable", ["ResourceNotFoundException"], TableName=name)
        for name in journals:
            self.await_status(name, "ResourceNotFoundException")

    def create_again(self, *journals):
        self.run.await_calm()  # or a late DeleteTable could meet the new table
        for name in journals:
            self.books.create(name)
            self.books.journals.since[name] = self.world.now


class Deletion(Event):
    """A journal is deleted while transactions use it, and is created again."""

    def happen(self):
        since = self.books.journals.since
        name = min(JOURNALS, key=since.get)
        if self.rng.random() < 0.2:
            recovery = {"PointInTimeRecoveryEnabled": True}
            self.call(
                "UpdateContinuousBackups", TableName=name, PointInTimeRecoverySpecification=recovery
            )
        self.run.make_trouble(name)
        self.delete(name)
        self.create_again(name)


class Backup(Event):
    """A table is backed up and restored. The copy has whole transactions, and is of the time of the call."""

    def happen(self):
        world, name, journal = self.world, self.rng.choice(TABLES), self.rng.choice(JOURNALS)
        # Before any trouble an admin reaches all partitions, so the moment lies before the answer.
        is_calm = not self.run.has_had_trouble and self.rng.random() < 0.6
        if is_calm:
            self.books.rush(10, 0.5)
        else:
            self.run.make_trouble(journal)
        world.archive_store.holds_copies = is_calm
        began, copy = world.now, f"copy-{world.now:.0f}"
        running = [(each, each.life) for each in self.cluster.processes if each.is_running]
        backup = self.call("CreateBackup", TableName=name, BackupName=copy)["BackupDetails"]
        # The part for triggers kills processes even before any trouble.
        survivors = [each for each, life in running if each.life == life]
        is_held = is_calm and survivors == list(self.cluster.processes)
        arn, until = backup["BackupArn"], world.now if is_held else world.now + MOMENT_S_MAX
        world.stats["backups held to their answer"] += is_held
        if is_calm:  # the trouble comes while the table is still being copied
            self.run.make_trouble(journal)
            self.sleep(1.5)
            world.archive_store.holds_copies = False
        in_use = ["TableInUseException", "TableAlreadyExistsException"]
        self.insist("RestoreTableFromBackup", in_use, BackupArn=arn, TargetTableName=copy)
        self.await_status(copy, "ACTIVE")
        self.books.lists.check_copy(self.world, name, items_of(self.cluster, copy), began, until)


class LockedKey(Event):
    """The key of a table is disabled. If that is a journal, all journals can be deleted while it is."""

    def __init__(self, run):
        super().__init__(run)
        self._table = self.rng.choice((JOURNALS[-1], *ALL_TABLES[:3]))
        masters = [MasterKey.from_text("the cluster's")]
        for node in self.cluster.nodes:
            node.encrypts, node.master_keys = True, masters.copy
        for each in (*self.cluster.routers, *self.cluster.admins):
            access = replace(each.options.access, master_keys=masters.copy)
            each.options = replace(each.options, access=access)

    def set_up(self):
        self._key = self.call("KMS.CreateKey")["KeyMetadata"]["Arn"]
        self.books.settings[self._table]["SSESpecification"] = {
            "Enabled": True,
            "SSEType": "KMS",
            "KMSMasterKeyId": self._key,
        }

    def happen(self):
        self.run.make_trouble(JOURNALS[0])
        self.books.locked_until[self._table] = math.inf
        self.call("KMS.DisableKey", KeyId=self._key)
        self.await_status(self._table, "INACCESSIBLE_ENCRYPTION_CREDENTIALS")
        deleted = JOURNALS if self._table in JOURNALS and self.rng.random() < 0.7 else ()
        self.delete(*deleted)
        self.run.await_calm()
        self.call("KMS.EnableKey", KeyId=self._key)
        self.create_again(*deleted)
        self.await_status(self._table, "ACTIVE")
        self.sleep(UNLOCKS_S)
        self.books.locked_until[self._table] = self.world.now


class Recovery(Event):
    """A partition loses two or three disks amid transactions, and `quorate recover` runs."""

    def happen(self):
        cluster, books, rng, nodes = self.cluster, self.books, self.rng, self.cluster.nodes
        old_tokens = list(books.journals.repeatable)
        self._await_whole()
        self.sleep(1.0)
        keeper = rng.choice(
            [node for node in nodes if node.node_id in cluster.homes()[CATALOG_GROUP]]
        )
        homes = rng.choice(list(cluster.homes().values()))
        victims = [node for node in nodes if node.node_id in homes and node is not keeper]
        victims = victims[: rng.choice((2, 3))]
        command = RecoverCommand(cluster)
        command.lost = set(cluster.routers[0].product.catalog.view.nodes)
        command.lost -= {node.node_id for node in nodes if node not in victims}
        books.rush(30, 2.0)
        self.sleep(0.5)
        if rng.random() < 0.6:  # the copy that is left has missed writes
            rng.choice(
                [n for n in nodes if n.node_id in homes and n not in victims] or [keeper]
            ).end(machine=True)
            self.sleep(1.5 * rng.random())
        self.run.open_transactions.await_decision(rng.choice(JOURNALS))
        self.run.checker.expect_recovery()
        for node in victims:
            node.end(machine=True)
            node.machine.wipe()
        books.await_answers()
        self.sleep(OUTAGE_S)
        for node in nodes:
            node.restart()
        self.sleep(1.0)
        self.run.losses.read_disks([node for node in nodes if node not in victims])
        command.recover()
        self._await_whole()
        if any(plan.partial for plan in command.shown):
            took_effect("a recovery has listed an open transaction")
        books.close(command.shown)
        # Tokens are lost as writes are: the recent ones, and those in a range without any copy.
        books.journals.repeatable = [] if any(plan.holes for plan in command.shown) else old_tokens
        books.open()

    def _await_whole(self):
        cluster = self.cluster

        def why_not():
            if jobs := cluster.routers[0].product.catalog.view.jobs:
                return f"jobs {sorted(jobs)}"
            disks = {node.node_id for node in cluster.nodes}
            has_three = all(len(homes & disks) == 3 for homes in cluster.homes().values())
            return not (has_three and all(map(cluster.is_whole_but_for, cluster.nodes)))

        self.until(why_not, "not-whole")


class Replica(Event):
    """A journal gets an eventual replica, and is deleted in its first region. The replica has all its entries."""

    def happen(self):
        regions, name = self.run.regions, min(JOURNALS, key=self.books.journals.since.get)
        self.call("UpdateTable", TableName=name, ReplicaUpdates=[{"Create": {"RegionName": B}}])

        def is_creating():
            return (
                self.call("DescribeTable", TableName=name)["Table"]["Replicas"][0]["ReplicaStatus"]
                != "ACTIVE"
            )

        self.until(is_creating, "no-replica")
        since = self.books.journals.since[name]
        self.run.make_trouble(name)
        self.delete(name)
        self.run.await_calm()
        owed = self.books.journals.acknowledged(name, since)
        self.until(
            lambda: sorted(owed - items_of(regions.clusters[B], name).keys()), "not-handed-over"
        )
        self.insist(
            "DeleteTable", ["ResourceNotFoundException"], regions.clusters[B], TableName=name
        )
        self.until(lambda: regions.describe(name, B) is not None, "replica-stays")
        self.create_again(name)


class Conversion(Event):
    """All tables become strong together, are used in each of their regions, and become regional again."""

    def happen(self):
        regions, witness = self.run.regions, self.rng.choice(("", C))
        self._convert(strong_request, witness, lambda name: regions.why_not_strong(name, witness))
        self.books.visited = [
            regions.clusters[name].routers[0] for name in REGIONS[1:] if name != witness
        ]
        self.run.make_trouble(JOURNALS[0])
        self.run.await_calm()
        self.books.visited = []
        self._convert(regional_request, witness, lambda name: regions.why_not_regional(name, A))

    def _convert(self, request, witness, why_not):
        router = self.cluster.routers[0]

        def ask(name):
            def answered(status, body):
                self.world.log("UPDATE", name, status, body.get("message"))
                if status == 200:
                    unanswered.remove(name)
                else:
                    self.world.after(0.1, ask, name)

            router.call("UpdateTable", request(name, A, witness), answered)

        unanswered = list(ALL_TABLES)
        for name in ALL_TABLES:
            ask(name)
        self.until(lambda: unanswered, "not-accepted", poll_s=0.1)
        self.sleep(3 * self.rng.random())
        self.run.make_trouble(JOURNALS[0])
        for name in ALL_TABLES:
            self.until(partial(why_not, name), "not-converted")
        self.run.await_calm()

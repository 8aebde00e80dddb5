"""The long work of a run. Each event begins in a whole cluster, meets faults, and must end under steady writes."""

from functools import partial

from catalog.rows import CATALOG_GROUP
from datamodel.items.stored_items import open_record, pack_record, record_size, record_timestamp
from storagenode.engines.engine import DATA
from tests.simulation.campaigns.effects import took_effect
from tests.simulation.clusters.copies import call
from tests.simulation.clusters.drains import Drains
from tests.simulation.groups.recovery.operator import lose_and_recover
from tests.simulation.healing.space import LOG_SLACK_BYTES
from tests.simulation.healing.states import records_of
from tests.simulation.healing.writers import COLD_ITEMS, RESTING
from tests.simulation.parts import attempt, spawn, wait
from tests.support.memory_engine import MemoryEngine
from tests.support.stored_bytes import record_log_index

PATIENCE_S = 60.0
"""Undisturbed, no work takes a quarter of this."""
REPEATS_PER_FAULT = 8
"""The records that one fault may cost: what was under way or not yet durable, a twelfth of the table."""


def _wipe(node):
    node.end(machine=True)
    node.machine.wipe()
    node.restart()


class Event:
    """One piece of long work.

    Attributes:
        node: The storage node that it happens to.
        faults: How many faults it has met.
    """

    def __init__(self, run):
        self.run, self.world, self.rng = run, run.world, run.world.rng
        self.cluster, self.writers, self.work = run.cluster, run.writers, run.work
        self.call = partial(call, self.cluster, timeout_s=PATIENCE_S)
        self.until = partial(wait, self.world, within_s=PATIENCE_S, poll_s=0.1)
        self.node = self.rng.choice([each for each in self.cluster.nodes if self._has_items(each)])
        self.faults = 0

    @staticmethod
    def _has_items(node):
        return any(group and each.item_count for group, each in node.replicas.items())

    def sleep(self, seconds):
        self.world.run(self.world.now + seconds)

    def strike(self, nodes):
        """Let one fault happen, to one of these nodes if it needs one."""
        fault = self.rng.choice(self.run.fate.all)
        node = self.rng.choice([each for each in nodes if each.is_running])
        self.world.log("FAULT", fault.__name__, node.name)
        self.world.stats[f"faults in long work: {fault.__name__}"] += 1
        self.faults += 1
        fault(node)

    def disturb(self, done, is_running, nodes, total=COLD_ITEMS):
        """Strike several times while the work runs, each time after `done` has counted a further part of it."""
        for _ in range(self.rng.randint(2, 4)):
            goal = done() + 1 + int(total * 0.35 * self.rng.random())
            self.until(lambda goal=goal: done() < goal and is_running(), "never-ends", poll_s=0.03)
            if not is_running():
                break
            self.strike(nodes())
        self.until(is_running, "never-ends")

    def disturb_copies(self, total=COLD_ITEMS, is_running=None):
        """Strike both sides of the copies, and wait until the cluster is whole."""
        work, faults = self.work, self.faults
        self.disturb(
            work.received.total,
            is_running or self.run.why_not_whole,
            lambda: [*work.senders, *work.senders.values()],
            total,
        )
        if self.faults - faults > 2:
            took_effect("a copy has outlasted three faults")

    def check_repeats(self):
        repeats, received = self.work.repeats.total(), self.work.received.total()
        self.world.stats["records copied"] += received
        self.world.stats["records copied twice"] += repeats
        if repeats > REPEATS_PER_FAULT * (self.faults + 1):
            self.world.violate("copied-twice", f"{repeats} of {received}, in {self.faults} faults")

    def stay_away(self, log_bytes, faults=0):
        """Keep the node down until writes of so many bytes have been acknowledged."""
        space, others = self.run.space, [n for n in self.cluster.nodes if n is not self.node]
        before = len(self.world.calls)

        def missed():
            return sum(len(each.body) for each in self.world.calls[before:] if each.status == 200)

        self.node.end(machine=self.rng.random() < 0.5)
        for share in sorted(self.rng.random() for _ in range(faults)):
            self.until(lambda share=share: missed() < share * log_bytes, "writes-stop")
            self.strike(others)
        self.until(lambda: missed() < log_bytes, "writes-stop")
        space.weigh(self.rng.choice(others))
        self.node.restart()

    def fall_behind(self, faults=0):
        """Keep the node down for longer than any log is kept for it, while a part of the table changes."""
        self.writers.cold_share, usual = 0.35, self.writers.cold_share
        self.stay_away(self.run.limits.log_bytes + LOG_SLACK_BYTES, faults)
        self.writers.cold_share = usual


class ShortOutage(Event):
    """A node misses less than the log's share. It needs no copy, whatever the others went through meanwhile."""

    def happen(self):
        log_bytes = min(self.run.limits.log_bytes // 2, 200_000)
        self.stay_away(log_bytes, self.rng.randint(0, 3))
        if self.rng.random() < 0.5:
            self.sleep(0.5 * self.rng.random())
            self.strike(self.cluster.nodes)
        self.until(self.run.why_not_whole, "never-ends")
        if self.work.chunks:
            self.world.violate("needless-copy", [node.name for node in self.work.chunks])
        took_effect("a node has caught up from a log that was kept for it")


class LongOutage(Event):
    """A node misses more than the log's share. It is sent what has changed, over its old records."""

    def happen(self):
        self.fall_behind(self.rng.randint(0, 2))
        self.disturb_copies(COLD_ITEMS // 4)
        self.check_repeats()
        if self.work.received[self.node]:
            took_effect("a stale replica was overwritten by a copy")


class LostDisk(Event):
    """A node comes back with an empty disk. Sometimes it loses that one too, in the middle of its rebuild."""

    def happen(self):
        _wipe(self.node)
        if self.rng.random() < 0.15:
            # After a recovery that lost the table's items, the whole rebuild may copy fewer.
            self.until(
                lambda: self.work.received.total() < 5 and self.run.why_not_whole(), "never-ends"
            )
            _wipe(self.node)
        self.disturb_copies()
        self.check_repeats()


class SecondLoss(Event):
    """A disk is lost whose last writes only a stale node has acknowledged, in the middle of that node's copy.

    Those writes then rest on the stale node's log and the third node's older state. None may be lost.
    """

    def happen(self):
        away, lost = self.rng.sample([n for n in self.cluster.nodes if n is not self.node], 2)
        self.fall_behind()
        self.until(
            lambda: not self.work.received and self.run.why_not_whole(), "never-ends", poll_s=0.02
        )
        away.end(machine=True)
        since = self.world.now
        for _ in range(self.rng.randint(1, 3)):  # its copies crawl meanwhile
            self.cluster.network.hold_calls(self.node, 1.5)
            self.sleep(1.5)
        is_stale = not all(each.status.is_sound for each in self.node.replicas.values())
        if is_stale and any(each.sent > since and each.status == 200 for each in self.world.calls):
            took_effect("a disk was lost while writes rested on the log of an overwritten replica")
        _wipe(lost)
        if self.rng.random() < 0.5:
            self.run.fate.cut_power(self.node)
        away.restart()
        self.faults += 3
        self.disturb_copies()
        self.check_repeats()


class Move(Event):
    """A node is drained, and a new one takes its replicas."""

    def happen(self):
        cluster, node = self.cluster, self.node
        new = cluster.add_node(f"{node.name}n", node.az)
        new.set_log_share(self.run.limits.log_bytes)
        catalog = cluster.routers[0].product.catalog
        self.until(lambda: new.node_id not in catalog.view.nodes, "not-joined")

        def order():
            Drains(cluster).give("decommission", node.name)
            self.sleep(1.0)
            return self.world.stats["decommission"] == orders

        orders = self.world.stats["decommission"]
        self.until(order, "not-accepted")
        self.disturb_copies(is_running=lambda: self.run.why_not_whole() or len(node.replicas))
        self.check_repeats()
        cluster.remove_node(node)


class Scrub(Event):
    """A record is wrong on one disk, with its old index and a right checksum. A scrub must get it mended."""

    def happen(self):
        machine, self._scrubs = self.node.machine, []
        self.sleep(1.0)
        self._key = key = next(
            key
            for key, record in machine.engine.raw(DATA, DATA + b"\xff")
            if RESTING.encode() in record and b"..." in record
        )
        # Beside a copy that no scrub has passed, nobody could tell which replica is right.
        self.until(lambda: any(each.is_copy for each in self._replicas()) and self._ask(), "a-copy")
        right = machine.engine.get(key)
        header = record_size(right), record_timestamp(right), record_log_index(right)
        wrong = pack_record(open_record(right).replace(b"...", b"???"), *header)
        machine.store.settle(machine.store.written)
        MemoryEngine.write(machine.engine, [(key, wrong)])
        machine.store.durable[key] = machine.flipped[key] = wrong
        machine.was_damaged = self.world.has_broken_disks = True
        self.disturb(
            lambda: self.work.reads["scrub"].total() // 3 + self.work.received.total(),
            lambda: self.run.why_not_whole() or (machine.is_damaged and self._ask()),
            lambda: [self.node, *self.cluster.nodes],
        )
        self.check_repeats()
        took_effect("a scrub under steady writes has found a wrong record")

    def _replicas(self):
        key = self._key[len(DATA) :]
        held = (replica for node in self.cluster.nodes for replica in node.replicas.values())
        return [each for each in held if each.start <= key < each.end]

    def _ask(self):
        """Have the leader scrub the partition, unless a scrub that was asked for is still running."""
        if self._scrubs:
            node, life, tasks = self._scrubs
            if node.life == life and not (tasks and tasks[0].done()):
                return "the wrong record is still there"
        for node in self.cluster.nodes:
            for group, replica in node.replicas.items():
                if (
                    replica.status.is_leading
                    and replica.start <= self._key[len(DATA) :] < replica.end
                ):
                    scrub = partial(node.product._repair.scrubber.why_suspect, group)
                    self._scrubs = node, node.life, spawn(node, scrub)
        return "the wrong record is still there"


class Backup(Event):
    """A backup is made, often while its store is away for longer than a snapshot may be held."""

    def happen(self):
        world, store, name = self.world, self.world.archive_store, f"at-{self.world.now:.0f}"
        since = world.now
        backup = self.call("CreateBackup", TableName=self.writers.table, BackupName=name)
        arn, until, reads = (
            backup["BackupDetails"]["BackupArn"],
            world.now,
            self.work.reads["backup"],
        )
        if self.rng.random() < 0.6:
            self.sleep(self.rng.choice((0.0, 2.0)) * self.rng.random())
            store.is_faulty, self.faults = True, 1
            store.go_away(8.0)
            self.sleep(8.0)
            store.is_faulty = False
            writes = world.calls.on_table(self.writers.table, "PutItem")
            if not any(world.now - 3.0 < each.acknowledged <= world.now for each in writes):
                world.violate("writes-stop", "while the store is away")
            took_effect("a table took writes while its backup waited for the store")

        def is_running():
            self.sleep(0.2)
            status, body = attempt(self.cluster.routers[0], "DescribeBackup", BackupArn=arn)
            if status == 400:
                world.violate("backup-failed", body)
            return "'AVAILABLE'" not in str(body) and "the backup is not available"

        self.disturb(reads.total, is_running, lambda: self.cluster.nodes)
        # A new leader or a split may begin a base copy anew. Writes alone may not.
        if not 0 < reads.total() <= 1.5 * COLD_ITEMS * (self.faults + 1):
            world.violate("read-twice", f"{reads.total()} records in {self.faults} faults")
        self.until(self.run.why_not_whole, "never-ends")
        self.run.space.is_steady = False
        self.call("RestoreTableFromBackup", BackupArn=arn, TargetTableName=name)
        self.writers.check_items(self.writers.scan(name, ConsistentRead=True), since, until + 1.0)
        self.call("DeleteTable", TableName=name)
        self.sleep(1.0)
        self.run.space.is_steady = True


class Backfill(Event):
    """An index of several partitions is added. The table is read once for all of them."""

    def happen(self):
        table, reads = self.writers.table, self.work.reads["backfill"]
        index = {
            "IndexName": "by-kind",
            "KeySchema": [{"AttributeName": "kind", "KeyType": "HASH"}],
            "Projection": {"ProjectionType": "KEYS_ONLY"},
            "WarmThroughput": {"ReadUnitsPerSecond": 12_000, "WriteUnitsPerSecond": 4_000},
        }
        self.call(
            "UpdateTable",
            TableName=table,
            AttributeDefinitions=[{"AttributeName": "kind", "AttributeType": "S"}],
            GlobalSecondaryIndexUpdates=[{"Create": index}],
        )

        def is_running():
            self.sleep(0.2)
            (shown,) = self.call("DescribeTable", TableName=table)["Table"][
                "GlobalSecondaryIndexes"
            ]
            return shown["IndexStatus"] != "ACTIVE" and "the index is not active"

        self.disturb(reads.total, is_running, lambda: self.cluster.nodes)
        repeats = reads.total() - len(reads)
        self.world.stats["records read twice for an index"] += repeats
        if not reads or repeats > 3 * REPEATS_PER_FAULT * (self.faults + 1):
            self.world.violate("read-twice", f"{repeats} of {len(reads)}, in {self.faults} faults")
        self.writers.pause()
        scan = self.writers.scan
        self.until(
            lambda: sorted(scan(IndexName="by-kind").keys() ^ scan(ConsistentRead=True).keys()),
            "index-differs",
        )
        self.writers.is_paused = False


class Recovery(Event):
    """The two other disks are lost while a stale replica is being overwritten, and `quorate recover` runs.

    Whatever serves afterwards is a state that its range once had, or is empty and was announced as lost.
    """

    def happen(self):
        run, node, work = self.run, self.node, self.work
        self.fall_behind()
        self.writers.pause()
        # Sometimes the copies have just ended, so that the run goes on behind the recovery.
        goal = self.rng.randint(2, COLD_ITEMS // 5) if self.rng.random() < 0.6 else 2 * COLD_ITEMS

        def is_early():
            catalog = node.replicas.get(CATALOG_GROUP)
            has_catalog = catalog is not None and catalog.status.is_sound
            return not has_catalog or (work.received[node] < goal and run.why_not_whole())

        self.until(is_early, "never-ends", poll_s=0.01)
        ranges = [(each.start, each.end) for group, each in node.replicas.items() if group]
        if not all(run.states.has_had(records_of(node, *each), *each) for each in ranges):
            took_effect("the last replica of a partition was half overwritten")
        run.checker.expect_recovery()
        run.states.is_watching = False
        if self.rng.random() < 0.6:
            node.end(machine=True)
        plan = lose_and_recover(self.cluster, [n for n in self.cluster.nodes if n is not node])
        self._check_survivors(plan)
        self.until(run.why_not_whole, "never-ends")
        self.until(lambda: run.checker.differences(self.cluster.homes()), "not-converged")
        run.states.begin_anew()
        self.writers.begin_anew()

    def _check_survivors(self, plan):
        self.sleep(2.0)
        for group, replica in self.node.replicas.items():
            start, end = replica.start, replica.end
            if group and replica.status.serves:
                records = records_of(self.node, start, end)
                if records and not self.run.states.has_had(records, start, end):
                    self.world.violate("mixed-survivor", group)
                if not (records or any(each.start <= start < each.end for each in plan.holes)):
                    self.world.violate("lost", f"group {group} is empty")
        if any(each.held.fault for each in plan.closed) and not self.work.chunks[self.node]:
            self.world.violate("lost", "a replica that no copy has touched was given up")

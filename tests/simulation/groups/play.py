"""One run: partitions come together, are flooded, suffer faults, and in the end often lose a disk for good."""

from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

from datamodel.items.key_encoding import table_range
from raft.group import Configuration, GroupId, Member, NodeId, ReplicaId
from storagenode.groups.generations import ALONE
from storagenode.joining.bootstrap import InitialNode
from storagenode.replicas.log_entries import STATE_VERSION, ReplicaState
from tests.simulation.campaigns.effects import took_effect
from tests.simulation.clusters import workload
from tests.simulation.clusters.checks import Checker
from tests.simulation.clusters.faults import Fate
from tests.simulation.clusters.feeds import Feeds
from tests.simulation.clusters.network import Network
from tests.simulation.clusters.processes import StorageProcess, address
from tests.simulation.clusters.world import ErrorLog, Process, World
from tests.simulation.groups.writers import Writers, table_of
from tests.simulation.parts import Preset, wait

FIRST_PARTITION = 100
PLOTS = ("flood", "lacking", "era", "faults", "flood", "faults", "faults", "faults")
FAULTS_S = 9.0
RECOVERY_S = 60.0
FLOOD_TURNS = 120
"""Writes that others get acknowledged, for each partition, while one partition gets none."""


class Nodes:
    """What `Fate` needs of a cluster."""

    def __init__(self, world: World, directory: Path) -> None:
        self.world = world
        self.network = Network(world)
        self.nodes = [
            StorageProcess(world, self.network, f"s{n}", f"az{n}", directory) for n in range(3)
        ]
        self.processes: list[Process] = list(self.nodes)
        self.may_damage = False
        initial = [InitialNode(n.name, n.az, address(n.name)) for n in self.nodes]
        for node in self.nodes:
            node.initial = initial
            node.restart()

    def is_whole_but_for(self, node: StorageProcess) -> bool:
        """Never: nobody replaces a disk that is set aside here."""
        return False


def _lacks_partitions(nodes: list[StorageProcess]) -> bool:
    running = (node.product.node.groups for node in nodes if node.is_running)
    return any(each.lacking for groups in running for each in groups.shared.values())


class GroupFate(Fate):
    """The faults of storage nodes, with many more changes of group and long absences."""

    def kinds(self) -> tuple[tuple[float, Callable[[], None]], ...]:
        return (
            (0.3, self._block),
            (0.2, self._isolate),
            (0.3, self._reset),
            (0.15, self._kill),
            (0.15, self._crash),
            (0.05, self._crash_many),
            (0.2, self._pause),
            (0.2, self._slow_disk),
            (0.1, self._stop),
            (0.6, self._relay),
            (1.0, self._doubt),
            (2.0, self._regroup),
            # Where logs are seldom cut, absences and tails are served from the disk.
            (0.5 if self._world.seed % 8 in (3, 4, 5) else 6.0, self._cut_shared_logs),
            (6.0, self.checkpoint),
        )

    def checkpoint(self) -> None:
        """Some node takes one."""
        node = self._world.rng.choice(self._cluster.nodes)
        node.post(lambda: node.product.core.checkpoints.ask(node.product.core.spawn))

    def _relay(self) -> None:
        """One node is away until logs are cut, and another one goes just when it is back."""
        world, rng = self._world, self._world.rng
        if not all(node.is_running for node in self._cluster.nodes):
            return
        first, second = rng.sample(self._cluster.nodes, 2)
        first.end(machine=rng.random() < 0.5)
        away_s = 1.5 + 1.5 * rng.random()
        world.after(away_s, first.restart)
        if rng.random() < 0.7:
            world.after(away_s + 0.3 * rng.random(), self._go_away, second)

    def _go_away(self, node: StorageProcess) -> None:
        if self.is_on:
            if node.is_running and _lacks_partitions(self._cluster.nodes):
                took_effect("a node left while another one still lacked partitions")
            node.end(machine=True)
            self._world.after(1.5 + 3 * self._world.rng.random(), node.restart)

    def _doubt(self) -> None:
        """One partition is found damaged on one node, while the two others have it whole."""
        rng, nodes = self._world.rng, self._cluster.nodes
        node = rng.choice(nodes)
        if not self._cluster.may_damage or not all(each.is_running for each in nodes):
            return
        if not all(each.replicas for each in nodes):
            return  # a node has just been started, and has not opened its disk yet
        partition = rng.choice([p for p in node.replicas if p])
        if all(each.replicas[partition].status.group.is_level for each in nodes):
            self._world.has_broken_disks = True
            self._world.stats["damaged partitions"] += 1
            node.run(lambda: node.replicas[partition].fail("damaged on purpose"))
            if not node.replicas[partition].status.serves:
                took_effect("one partition of a shared group left service")


class Run(Preset):
    """One seed."""

    def __init__(self, world: World, directory: Path, error_log: ErrorLog, count: int = 0) -> None:
        self.world = world
        self.cluster: Any = Nodes(world, directory)
        self.nodes: list[StorageProcess] = list(self.cluster.nodes)
        count = count or world.rng.choice((2, 4, 7))
        self.partitions = list(range(FIRST_PARTITION, FIRST_PARTITION + count))
        self.writers = Writers(world, self.nodes, self.partitions)
        self.fate = GroupFate(self.cluster)
        self.checker = Checker(world, self.nodes, error_log, Feeds(world, self.nodes))
        world.after_turn = self._after_turn

    def _after_turn(self, process: Any) -> None:
        """Whoever would answer a strong read by its lease has all that was acknowledged."""
        if process.has_raft_turned and process.is_running:
            for partition, position in self.writers.positions.items():
                replica = process.replicas.get(partition)
                is_old = replica is not None and replica.applied_index < position
                if is_old and replica.status.is_leading and replica.status.group.lease_is_valid():
                    self.world.violate("stale-read", (process.name, partition, position))
        self.checker.after_turn(process)

    def begin(self) -> None:
        if not self.world.run(20.0, lambda: all(node.has_cluster for node in self.nodes)):
            self.world.violate("no-cluster")
        self.open_partitions()

    def play(self, plot: str = "") -> None:
        """Play one of `PLOTS`. By default the seed's remainder chooses it."""
        plot = plot or PLOTS[self.world.seed % len(PLOTS)]
        world, rng = self.world, self.world.rng
        self.begin()
        if plot == "flood":
            self._flood()
        for partition in self.partitions:
            self.writers.begin(partition, rng.choice((0.03, 0.1, 0.1, 3.0)), rng.choice((5, 80)))
        if plot == "lacking":
            self._count_while_lacking()
        elif plot == "era":
            self._sleep_through_an_era()
        else:
            loses_disk = rng.random() < 0.5
            self.cluster.may_damage = not loses_disk
            self.fate.begin()
            world.run(world.now + FAULTS_S * (0.4 + rng.random()))
            if loses_disk:
                self._lose_disk(self._best() if rng.random() < 0.7 else rng.choice(self.nodes))
        self.fate.end()
        self.recover()

    def cut_logs(self, seconds: float) -> None:
        """Time passes, and logs are cut as early as may be."""
        until = self.world.now + seconds
        while self.world.now < until:
            self.fate.checkpoint()
            self.fate._cut_shared_logs()
            self.world.run(self.world.now + 0.1)

    def _count_while_lacking(self) -> None:
        """A member that still lacks partitions is half of the majority. Then the other half loses its disk."""
        world, rng = self.world, self.world.rng
        world.run(world.now + 10.0, self.are_together)
        keeper, late, third = rng.sample(self.nodes, 3)
        late.end(machine=True)
        self.writers.begin(self.partitions[0], 0.02, 5)
        self.cut_logs(2.5)
        late._snapshot_rate = 1
        late.restart()
        groups = late.product.node.groups.shared
        world.run(world.now + 5.0, lambda: any(each.lacking for each in groups.values()))
        self.cut_logs(0.5 * rng.random())
        third.end(machine=True)
        self.cut_logs(3.0)
        if rng.random() < 0.5:
            third._snapshot_rate = 1
            third.restart()
            self.cut_logs(2.0)
        self._lose_disk(keeper)
        for node in (late, third):  # (transfers at that rate would go on for hours)
            node.end(machine=False)
            node.send_at_once()

    def _sleep_through_an_era(self) -> None:
        """A member ends when a partition's log is closed, and is back when that has come and gone."""
        world, rng = self.world, self.world.rng
        world.run(world.now + 10.0, self.are_together)
        partition, sleeper = self.partitions[0], rng.choice(self.nodes)
        self.writers.begin(partition, 0.02, 5)
        log: Any = sleeper.replicas[partition].status.group
        generation = log.generation + (5 if rng.random() < 0.7 else 3)
        self._move(partition, 2)
        world.run(world.now + 5.0, lambda: log.generation >= generation and not log.is_behind)
        if rng.random() < 0.7:
            for other in self.nodes:
                if other is not sleeper:
                    self.cluster.network.block(other, sleeper, 1.0)
            sleeper.post(lambda: sleeper.product.core.checkpoints.ask(sleeper.product.core.spawn))
            world.run(world.now + 0.1)
        if log.generation >= generation:
            took_effect("a node ended when a partition's log was closed")
        sleeper.end(machine=False)
        self.cut_logs(2.0)
        self._move(partition, ALONE)
        self.cut_logs(0.5 + 1.5 * rng.random())

    def _move(self, partition: int, slot: int) -> None:
        for node in self.nodes:
            if node.is_running:
                groups = node.product.node.groups
                node.post(lambda g=groups: g.grouping.move(g.logs[partition], slot))

    def open_partitions(self) -> None:
        world = self.world
        for partition in self.partitions:
            order = world.rng.sample(self.nodes, 3)
            members = [Member(ReplicaId(n), NodeId(e.node_id)) for n, e in enumerate(order, 1)]
            state = ReplicaState(
                STATE_VERSION, table_of(partition), *table_range(table_of(partition)), 1, False
            )
            for member, node in zip(members, order, strict=True):
                given = (
                    GroupId(partition),
                    member.replica_id,
                    Configuration(tuple(members)),
                    state,
                )
                node.run(
                    lambda n=node, g=given: n.product.node.open_replica(*g, campaign=g[1] == 3)
                )
        durable = []
        for node in self.nodes:
            node.run(lambda n=node: n.product.core.host.when_durable(lambda: durable.append(True)))
        world.run(world.now + 5.0, lambda: len(durable) == len(self.nodes))

    def _flood(self) -> None:
        """All partitions have more to say than an entry takes: each gets its turn."""
        world, writers = self.world, self.writers
        # A writer that finds no leader pauses for about as long as the whole flood takes.
        if not world.run(world.now + 10.0, lambda: self.are_together() and self._are_led()):
            world.violate("not-together", "without faults")
        for partition in self.partitions * 5:
            writers.begin(partition, 0.0, 700)
        world.run(world.now + 5.0, lambda: world.stats["acknowledged"] >= FLOOD_TURNS)
        counts = {p: len(keys) for p, keys in writers.acknowledged.items()}
        if min(counts.values()) * 4 < max(counts.values()):
            world.violate("starved", counts)
        writers.end()

    def are_together(self) -> bool:
        logs = [node.replicas[p].status.group for node in self.nodes for p in self.partitions]
        return all(log.home is not None and log.home.has(log) for log in logs)

    def _are_led(self) -> bool:
        nodes = self.nodes
        return all(any(n.replicas[p].status.is_leading for n in nodes) for p in self.partitions)

    def _best(self) -> StorageProcess:
        return max(self.nodes, key=lambda n: sum(r.applied_index for r in n.replicas.values()))

    def _lose_disk(self, lost: StorageProcess) -> None:
        """At any moment, whatever the others lack: two disks must be enough."""
        world = self.world
        if _lacks_partitions(self.nodes):
            took_effect("a disk was lost while a node lacked partitions")
        lost.end(machine=True)
        lost.restart = lambda: None  # type: ignore[method-assign]
        lost.start = lambda: None  # type: ignore[method-assign]
        world.log("DISK LOST", lost.name)
        world.stats["lost disks"] += 1
        self.nodes = [node for node in self.nodes if node is not lost]

    def recover(self) -> None:
        world, writers = self.world, self.writers
        healed_at, deadline = world.now, world.now + RECOVERY_S
        writers.end()
        for partition in self.partitions:
            writers.begin(partition, 0.3, 5)
        for node in self.nodes:
            node.send_at_once()
        if not world.run(deadline, lambda: min(writers.answered_at.values()) > healed_at):
            world.violate("not-served", writers.answered_at)
        writers.end()
        homes = {node.node_id for node in self.nodes}
        wait(world, lambda: self._difference(homes), "not-converged", deadline - world.now, 0.25)
        for node in self.nodes:
            for partition in self.partitions:
                if missing := writers.missing(node, partition):
                    world.violate("lost", (node.name, partition, len(missing)))

    def _difference(self, homes: set[str]) -> str:
        if reason := self.checker.differences(dict.fromkeys(self.partitions, homes)):
            return reason
        for node in self.nodes:
            for partition, position in self.writers.positions.items():
                if node.replicas[partition].applied_index < position:
                    return f"{node.name} has not applied {position} of {partition}"
            groups = node.product.node.groups
            if len(groups.catching_up) or any(each.lacking for each in groups.shared.values()):
                return f"{node.name} is not settled"
        is_whole = len(self.nodes) < 3 or self.are_together()
        return "" if is_whole else "partitions have not come together"


simulate = partial(workload.simulate, preset=Run)

"""A calm cluster of three nodes, the checkers of whole clusters, and the steps that scripts are made of."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import admin.control.moves.balance
from admin.control.splits.split_jobs import leave_split
from catalog.rows import PartitionRow
from proto.wire.messages import Answer, Get, Write
from storagenode.replicas.replica import Replica
from storagenode.workers.local_link import LocalLink
from tests.simulation.clusters.checks import Checker
from tests.simulation.clusters.cluster import Cluster, Site
from tests.simulation.clusters.faults import Fate
from tests.simulation.clusters.feeds import Feeds
from tests.simulation.clusters.processes import REGION, StorageProcess
from tests.simulation.clusters.world import ErrorLog, Process, World
from tests.simulation.options import Violation
from tests.simulation.parts import Preset, finish, wait
from tests.simulation.patching import mutated, nothing
from tests.simulation.planted import Harm, Patches
from tests.simulation.scenes.counters import Counters, Json, addition, place

SETTLE_S = 15.0
FOR_GOOD_S = 1000.0


def _steady_disk_delay(process: Process) -> float:
    """A disk has no hiccups of its own, which would move the moment that a script waits for."""
    hung_s = max(process.hung_until - process.world.now, 0.0)
    return hung_s + process.added_sync_s + 0.0003 + 0.004 * process.world.rng.random()


class Staged(Preset):
    """Plays a script in a `Scene`, and then checks that the cluster comes to rest."""

    scrubs = False
    bounds = (
        (Process, "disk_delay", _steady_disk_delay),
        (admin.control.moves.balance, "INTERVAL_S", FOR_GOOD_S),
    )

    @classmethod
    def draws_limits(cls, seed: int) -> bool:
        return False

    def __init__(self, world: World, directory: Path, error_log: ErrorLog) -> None:
        self.world, self.cluster = world, Cluster(world, directory, Site(REGION, "", {}, 3, 1))
        self.cluster.network.delay = lambda: 0.0002 + 0.0005 * world.rng.random()
        for node in self.cluster.nodes:
            node.send_at_once()
            node.scrubs = self.scrubs
        self.feeds = Feeds(world, self.cluster.nodes)
        self.checker = Checker(world, self.cluster.nodes, error_log, self.feeds)
        self.parts = [self.checker]
        self._error_log = error_log

    def play(self, script: Callable[["Scene"], None]) -> None:
        scene = Scene(self)
        try:
            script(scene)
            scene.settle()
        except Violation as violation:
            if violation.kind == "fatal":  # the exit status alone does not say why
                raise Violation("fatal", self._error_log.found) from violation
            raise


def in_scene(script: Callable[["Scene"], None], *violations: str, aim: Patches = ()) -> Harm:
    """Return the harm of a bug that this script shows."""
    return Harm(*violations, aim=aim, preset=Staged, script=script)


class Scene(Counters):
    """The counters `low` and `high`, which are 1, and a hand on the nodes that have them."""

    def __init__(self, staged: Staged) -> None:
        self._checker, self._feeds = staged.checker, staged.feeds
        self.nodes, self.network = staged.cluster.nodes, staged.cluster.network
        super().__init__(staged.world, staged.cluster)

    # --- time, and what must hold ---

    def run(self, seconds: float) -> None:
        self.world.run(self.world.now + seconds)

    def settle(self) -> None:
        """Wait until no job is left, all replicas agree, and indexes and streams have every change."""

        def difference() -> str:
            if self.view.jobs:
                return f"jobs {sorted(self.view.jobs)}"
            return self._checker.differences(self.cluster.homes()) or self._feeds.difference()

        wait(self.world, difference, "not-converged", SETTLE_S, poll_s=0.2)
        self._feeds.check()
        self._feeds.check_streams()

    def read(self, name: str, *, is_strong: bool = True) -> int | None:
        """Return a counter; None if the read is refused."""
        status, body = self.call("GetItem", place(name) | {"ConsistentRead": is_strong})
        return int(body["Item"]["n"]["N"]) if status == 200 else None

    def expect(self, name: str, value: int) -> None:
        """A counter must be served, and have each acknowledged addition once."""
        found = self.read(name)
        if found != value:
            kind = "not-served" if found is None else "lost" if found < value else "done-twice"
            self.world.violate(kind, f"{name} is {found}, not {value}")

    # --- requests ---

    @property
    def view(self) -> Any:
        return self._view

    def must(self, operation: str, **members: Any) -> Json:
        status, body = self.call(operation, members)
        if status != 200:
            self.world.violate("not-served", (operation, status, body))
        return body

    def add(self, name: str) -> None:
        self.must("UpdateItem", **addition(name))

    def intercept(
        self, operation: str, members: Json, is_meant: Callable[[Any], bool] = bool
    ) -> tuple[Any, Callable[[Answer], None], list[tuple[int, Json]]]:
        """Begin a request, and keep the router's first message about it back. Return what `hold` does."""
        held: list[Any] = []

        def watch(request: Any, on_answer: Any, *rest: Any) -> None:
            if not held and request.group and is_meant(request):
                held.extend((request, on_answer))
            else:
                self._watch(request, on_answer, *rest)

        with mutated(((self.client, "call", watch),)):
            replies = self.begin(operation, members)
            self.wait(lambda: held)
        return held[0], held[1], replies

    def unsent(self, members: Json) -> Write:
        """Return the write that the router makes of an UpdateItem."""
        return self.intercept("UpdateItem", members)[0]

    def answer_to(self, request: Write | Get) -> Answer:
        """Send a message through the router's client, and wait for its answer."""
        answers: list[Answer] = []
        self.send(request, answers.append)
        self.wait(lambda: answers)
        return answers[0]

    def deliver(self, node: StorageProcess, request: Write | Get) -> list[Answer]:
        """Let a message arrive at a node this instant, and never again. Return the list for its answer."""
        answers: list[Answer] = []
        replica = node.replicas[request.group]
        take = replica.on_write if isinstance(request, Write) else replica.on_get
        node.run(lambda: take(LocalLink(answers.append), request))
        return answers

    @contextmanager
    def busy(self, name: str) -> Iterator[None]:
        """Keep writes of an item under way, each of which changes its size."""
        is_on, sizes = True, iter(range(1, 10_000))

        def write() -> None:
            if is_on:
                pad = {":pad": {"S": "." * next(sizes)}}
                update = {"UpdateExpression": "SET filler = :pad", "ExpressionAttributeValues": pad}
                self.router.call("UpdateItem", place(name) | update, nothing)
                self.world.after(0.01, write)

        write()
        yield
        is_on = False

    # --- nodes ---

    def roles(self, name: str) -> tuple[StorageProcess, ...]:
        """Return the leader of a counter, and then the other nodes."""
        self.wait(lambda: self.leader(name))
        leader, _ = self.leader(name)
        return leader, *(node for node in self.nodes if node is not leader)

    def hand_over(self, group: int, to: StorageProcess) -> None:
        def why_not() -> bool:
            for node in self.nodes:
                replica = node.replicas.get(group)
                if replica is not None and replica.status.is_leading and node is not to:
                    log, successor = replica.status.group, to.replicas[group].replica_id
                    node.post(lambda log=log, it=successor: log.transfer_leadership(it))
            return not to.replicas[group].status.is_leading

        wait(self.world, why_not, "not-leading", SETTLE_S, poll_s=0.1)

    def cut_off(self, node: StorageProcess) -> None:
        """Until the network heals, a node and the other nodes do not hear each other."""
        for other in self.nodes:
            if other is not node:
                self.network.block(node, other, FOR_GOOD_S)
                self.network.block(other, node, FOR_GOOD_S)

    def await_checkpoints(self) -> None:
        """Wait until a checkpoint has taken the place of all that the running nodes have applied."""
        applied = [
            (each, each.applied_index) for node in self.nodes for each in node.replicas.values()
        ]
        self.wait(lambda: all(it.status.group.checkpoint_index >= index for it, index in applied))
        self.run(0.05)  # until the log has it on disk

    def restart_nodes(self) -> None:
        """Let all nodes lose what they have only in memory."""
        for node in self.nodes:
            node.end(machine=False)
            node.restart()
        self.wait(lambda: self.leader(self.low) and self.leader(self.high))

    def cut_logs(self) -> None:
        """Write so much that a node which is away needs a snapshot of the partitions that have changed."""
        for node in self.nodes:
            node.set_log_share(0)
        for _ in range(2):
            for _ in range(12):
                self.add(self.low)
            self.await_checkpoints()
            Fate(self.cluster)._cut_shared_logs()

    @contextmanager
    def left_behind(self) -> Iterator[StorageProcess]:
        """Let a follower miss what happens meanwhile, and start when the logs no longer have that."""
        *_, node = self.roles(self.low)
        node.end(machine=False)
        yield node
        self.cut_logs()
        node.restart()

    def await_copy(self, node: StorageProcess, group: int) -> None:
        self.wait(lambda: group in node.replicas and node.replicas[group].status.copies)

    # --- splits ---

    def ask_split(self, row: PartitionRow, at: bytes = b"") -> int:
        """Leave the job, and return the child's group."""
        admin = self.cluster.admins[0]
        return finish(admin, leave_split(admin.product.catalog, row, 0, reason="test", at=at))

    def ask_split_off_high(self) -> int:
        return self.ask_split(self.view.group(self.group(self.high)))

    def await_child(self, child: int) -> None:
        """Wait until the router's catalog has the child of a split, and a node leads it."""
        self.wait(lambda: self.view.group(child) and self.leading(child))

    def leading(self, group: int) -> Replica | None:
        replicas = (node.replicas.get(group) for node in self.nodes)
        return next((each for each in replicas if each and each.status.is_leading), None)

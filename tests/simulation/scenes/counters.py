"""A table of counters in two partitions, and a hand on what its router sends."""

from collections.abc import Callable
from typing import Any

from msgspec import structs

from admin.control.splits.split_jobs import leave_split
from proto.wire.messages import Answer, Write
from proto.wire.transaction_messages import CANCEL, JOINT, PREPARE, TransactionStep
from storagenode.groups.generations import ALONE
from storagenode.replicas.replica import Replica
from tests.simulation.clusters.cluster import Cluster
from tests.simulation.clusters.processes import StorageProcess
from tests.simulation.clusters.world import World

Json = dict[str, Any]

CREATE = {
    "TableName": "counters",
    "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}],
    "AttributeDefinitions": [{"AttributeName": "pk", "AttributeType": "S"}],
    "BillingMode": "PAY_PER_REQUEST",
    "Tags": [{"Key": "quorate:partitions", "Value": "2"}],
}


def place(name: str) -> Json:
    return {"TableName": "counters", "Key": {"pk": {"S": name}}}


def addition(name: str, at_least: int | None = None) -> Json:
    update = place(name) | {"UpdateExpression": "ADD n :one"}
    update["ExpressionAttributeValues"] = {":one": {"N": "1"}}
    if at_least is not None:
        update["ConditionExpression"] = "n >= :least"
        update["ExpressionAttributeValues"][":least"] = {"N": str(at_least)}
    return update


class Counters:
    """A cluster of three nodes with a table of two partitions, and counters in both.

    Attributes:
        low: A counter in the primary partition.
        high: The counter with the greatest key of the other partition: a split takes it away.
        steps: Kinds of the steps that the router has sent.
        takers: By kind of step: gets the next one and who waits for its answer, instead of the client.
    """

    def __init__(self, world: World, cluster: Cluster) -> None:
        self.world, self.cluster = world, cluster
        (self.router,) = cluster.routers
        self.steps: list[int] = []
        self.takers: dict[int, Callable[[Write, Callable[[Answer], None]], None]] = {}
        world.run(1.0)
        while self.call("CreateTable", CREATE)[0] != 200 and "counters" not in self._view.tables:
            world.run(world.now + 0.3)
        while self.call("GetItem", place("k"))[0] != 200:
            world.run(world.now + 0.3)
        self.client = self.router.product.client
        self._send, self.client.call = self.client.call, self._watch
        self.writes: dict[str, Write] = {}
        for name in "abcdefghij":
            self.call("UpdateItem", addition(name))
            self.writes[name] = self._last
        self.low, *_, self.high = sorted(self.writes, key=self.key)
        assert self.group(self.low) != self.group(self.high)
        self.come_together()

    @property
    def _view(self) -> Any:
        return self.router.product.catalog.view

    def _watch(self, request: Any, on_answer: Any, *rest: Any) -> None:
        if isinstance(request, Write) and request.group:
            self._last = request
            if request.step is not None:
                self.steps.append(request.step.kind)
                if take := self.takers.pop(request.step.kind, None):
                    take(request, on_answer)
                    return
        self._send(request, on_answer, *rest)

    def send(self, request: Write, on_answer: Callable[[Answer], None] = lambda _: None) -> None:
        """Send a copy of a request under a new id, as the client does for a further attempt."""
        copy = structs.replace(request, id=self.client.next_id())
        self.router.post(lambda: self._send(copy, on_answer, self.client.now() + 3.0))

    def begin(self, operation: str, members: Json) -> list[tuple[int, Json]]:
        """Send a request; its reply is appended to the list that is returned."""
        replies: list[tuple[int, Json]] = []
        self.router.call(operation, members, lambda *reply: replies.append(reply))
        return replies

    def wait(self, until: Callable[[], object]) -> None:
        assert self.world.run(self.world.now + 20.0, lambda: bool(until()))

    def call(self, operation: str, members: Json) -> tuple[int, Json]:
        replies = self.begin(operation, members)
        self.wait(lambda: replies)
        return replies[0]

    def transaction(self, at_least: int | None = None, **more: Any) -> Json:
        """Add to both counters; the high one comes first, and may have a condition."""
        updates = addition(self.high, at_least), addition(self.low)
        return {"TransactItems": [{"Update": each} for each in updates], **more}

    def transact(self, at_least: int | None = None, **more: Any) -> tuple[int, Json]:
        return self.call("TransactWriteItems", self.transaction(at_least, **more))

    def hold_joint(self, at_least: int | None = None) -> tuple[Write, Any, list[tuple[int, Json]]]:
        return self.hold(JOINT, at_least)

    def hold(
        self, kind: int, at_least: int | None = None
    ) -> tuple[Write, Any, list[tuple[int, Json]]]:
        """Begin a transaction; returns that step unsent, who waits for the answer, and the list for the reply."""
        held: list[Any] = []
        self.takers[kind] = lambda *both: held.extend(both)
        replies = self.begin("TransactWriteItems", self.transaction(at_least))
        self.wait(lambda: held)
        return held[0], held[1], replies

    def values(self) -> tuple[int, ...]:
        reads = (place(name) | {"ConsistentRead": True} for name in (self.low, self.high))
        return tuple(int(self.call("GetItem", each)[1]["Item"]["n"]["N"]) for each in reads)

    def key(self, name: str) -> bytes:
        return self.writes[name].actions[0].key

    def group(self, name: str) -> int:
        return self.writes[name].group

    def leader(self, name: str) -> tuple[StorageProcess, Replica] | None:
        for node in self.cluster.nodes:
            replica = node.replicas.get(self.group(name))
            if replica is not None and replica.status.is_leading:
                return node, replica
        return None

    def replica(self, name: str) -> Replica:
        return self.leader(name)[1]

    def is_shared(self, name: str) -> bool | None:
        return self.leader(name) and self.replica(name).leadership.shared is not None

    def come_together(self) -> None:
        """Wait until both partitions are in one group, and the router knows its leader."""
        self.wait(lambda: self.is_shared(self.low) and self.is_shared(self.high))
        self.values()

    def bring_tokens_together(self) -> None:
        """Let the table of tokens be created, and wait until it is in the counters' group."""
        for _ in range(20):
            self.steps = []
            self.transact(at_least=1 << 30, ClientRequestToken="never done")
            if self.steps == [JOINT]:
                return
            self.world.run(self.world.now + 0.5)
        raise AssertionError(self.steps)

    def move(self, name: str, slot: int) -> None:
        node, replica = self.leader(name)
        node.post(lambda: node.product.node.groups.grouping.move(replica.status.group, slot))
        self.wait(lambda: not replica.status.is_leading)

    def leave(self, name: str) -> None:
        self.move(name, ALONE)
        self.wait(lambda: self.is_shared(name) is False)

    def split(self, name: str) -> None:
        admin, replica = self.cluster.admins[0], self.replica(name)
        row, tasks = self._view.group(self.group(name)), []
        job = leave_split(admin.product.catalog, row, 0, reason="test")
        admin.post(lambda: tasks.append(admin.loop.create_task(job)))
        self.wait(lambda: replica.past_splits)

    def step(self, kind: Any) -> None:
        """Take a step of somebody else's transaction for the high counter, and wait for its first answer."""
        write, answers = self.writes[self.high], []
        step = TransactionStep(kind, b"t" * 16, [self.key(self.high)], primary=self.key(self.low))
        if kind == CANCEL:
            intent = self.replica(self.high).transactions.prepared[step.transaction].intent
            step = structs.replace(step, intent=intent)
        actions = write.actions if kind == PREPARE else []
        self.send(Write(0, write.group, b"", actions, step=step), answers.append)
        self.wait(lambda: answers)

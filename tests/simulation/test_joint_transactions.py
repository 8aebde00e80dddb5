"""Transactions over partitions of one shared group, in a simulated cluster: one entry, and done once.

Each scenario must hold, and must fail when its rule is switched off (`clusters.mutations.joint`).
"""

from collections.abc import Callable, Iterator
from typing import Any

import pytest
from msgspec import structs

from admin.control.splits.split_jobs import leave_split
from datamodel.items.stored_items import record_timestamp
from proto.wire import features
from proto.wire.messages import Answer, Write, WrongPartition
from proto.wire.transaction_messages import ASK, CANCEL, DECIDE, JOINT, PREPARE, TransactionStep
from router.joint_routes import APART_S
from storagenode.engines.engine import DATA
from storagenode.groups.eras import ALONE, FIRST_LANE
from storagenode.groups.shared_group import SharedGroup
from storagenode.replicas.replica import Replica
from tests.simulation.clusters.cluster import Cluster, Site
from tests.simulation.clusters.disk import DiskPath
from tests.simulation.clusters.mutations.joint import DIRECTED_MUTATIONS, JOINT_MUTATIONS
from tests.simulation.clusters.processes import REGION, StorageProcess
from tests.simulation.clusters.workload import collect
from tests.simulation.clusters.world import World
from tests.simulation.options import Violation
from tests.simulation.patching import mutated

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
        low: A counter in the anchor's partition.
        high: The counter with the greatest key of the other partition: a split takes it away.
        steps: Kinds of the steps that the router has sent.
        on_joint: Gets the next JOINT and who waits for its answer, instead of the client.
    """

    def __init__(self, world: World, cluster: Cluster) -> None:
        self.world, self.cluster = world, cluster
        (self.router,) = cluster.routers
        self.steps: list[int] = []
        self.on_joint: Callable[[Write, Callable[[Answer], None]], None] | None = None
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

    def _watch(self, request: Any, on_answer: Any, deadline: float, leader: bool = True) -> None:
        if isinstance(request, Write) and request.group:
            self._last = request
            if request.step is not None:
                self.steps.append(request.step.kind)
            if request.others is not None and self.on_joint is not None:
                take, self.on_joint = self.on_joint, None
                take(request, on_answer)
                return
        self._send(request, on_answer, deadline, leader)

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
        """Begin a transaction; returns its JOINT unsent, who waits for the answer, and the list for the reply."""
        held: list[Any] = []
        self.on_joint = lambda *both: held.extend(both)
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

    def move(self, name: str, lane: int) -> None:
        node, replica = self.leader(name)
        node.post(lambda: node.product.node.groups.grouping.move(replica.status.group, lane))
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
        step = TransactionStep(kind, b"t" * 16, [self.key(self.high)], anchor=self.key(self.low))
        if kind == CANCEL:
            mark = self.replica(self.high).transactions.prepared[step.transaction].mark
            step = structs.replace(step, mark=mark)
        actions = write.actions if kind == PREPARE else []
        self.send(Write(0, write.group, b"", actions, step=step), answers.append)
        self.wait(lambda: answers)


@pytest.fixture
def counters(tmp_path) -> Iterator[Counters]:
    world = World(2)
    try:
        cluster = Cluster(world, tmp_path, Site(REGION, "", {}, 3, 1))
        cluster.network.delay = lambda: 0.0002 + 0.0005 * world.rng.random()
        yield Counters(world, cluster)
    finally:
        world.end()
        DiskPath.machines.clear()
        collect()


def codes(reply: tuple[int, Json]) -> list[str]:
    return [reason["Code"] for reason in reply[1].get("CancellationReasons", ())]


def check(counters: Counters, scenario: Callable[[Counters], None], *bugs: str) -> None:
    """The scenario holds, and then fails with each of these rules switched off."""
    scenario(counters)
    for bug in bugs:
        patch = (JOINT_MUTATIONS | DIRECTED_MUTATIONS)[f"joint: {bug}"]
        with mutated((patch,)), pytest.raises(AssertionError, match="harm"):
            scenario(counters)


def is_one_entry(counters: Counters) -> None:
    node, replica = counters.leader(counters.low)
    shared: SharedGroup = replica.status.group.home
    # One partition has heard of a clock that is ahead.
    ahead = counters.replica(counters.high)
    ahead.deciding.follow(ahead.timestamp + 10_000_000)
    index, counters.steps = shared.index, []
    assert counters.transact()[0] == 200
    assert counters.steps == [JOINT]
    assert shared.index == index + 1, "harm"
    names = counters.low, counters.high
    records = [node.machine.engine.get(DATA + counters.key(name)) for name in names]
    assert record_timestamp(records[0]) == record_timestamp(records[1]), "harm"
    for name in names:
        seen = counters.client.route(counters.group(name)).position
        assert seen == counters.replica(name).applied_index, "harm"


def test_a_transaction_is_one_entry_with_one_time_that_its_router_has_seen(counters):
    loads = [counters.replica(name).status.load for name in (counters.low, counters.high)]
    before = [load.writes for load in loads]
    is_one_entry(counters)
    assert [load.writes for load in loads] == [each + 1 for each in before]
    assert [load.joint_transactions for load in loads] == [1, 0]
    check(
        counters,
        is_one_entry,
        "shares at their own times",
        "forgotten by its router",
        "shares in several entries",
    )


def test_reasons_tokens_and_capacity_are_as_with_marks(counters):
    assert codes(counters.transact(at_least=9)) == ["ConditionalCheckFailed", "None"]
    first = counters.transact(ClientRequestToken="once", ReturnConsumedCapacity="TOTAL")
    assert first[1]["ConsumedCapacity"][0]["CapacityUnits"] == 4
    assert counters.transact(ClientRequestToken="once", ReturnConsumedCapacity="TOTAL")[0] == 200
    assert set(counters.steps) == {JOINT}
    assert counters.values() == (2, 2)
    # The other protocol knows the token too.
    counters.leave(counters.high)
    assert counters.transact(ClientRequestToken="once", ReturnConsumedCapacity="TOTAL")[0] == 200
    assert DECIDE in counters.steps
    assert counters.values() == (2, 2)


def meets_a_mark(counters: Counters) -> None:
    counters.step(PREPARE)
    reply = counters.transact()
    assert codes(reply) == ["TransactionConflict", "None"], "harm"
    counters.step(CANCEL)  # heard of, and in no entry yet
    counters.steps = []
    assert counters.transact()[0] == 200, "harm"
    assert counters.steps == [JOINT]


def test_a_mark_is_in_the_way_until_its_end_is_heard_of(counters):
    check(counters, meets_a_mark, "before what was heard of", "passes marks")


def answer_is_lost(counters: Counters, meanwhile: Callable[[], None] = lambda: None) -> None:
    low, high = counters.values()
    request, on_answer, replies = counters.hold_joint()
    lost: list[Answer] = []
    counters.send(request, lost.append)
    counters.wait(lambda: lost)
    position = counters.replica(counters.high).applied_index
    meanwhile()
    counters.send(structs.replace(request, is_repeated=True), on_answer)
    counters.wait(lambda: replies)
    assert replies[0][0] == 200
    assert counters.client.route(counters.group(counters.high)).position >= position
    assert counters.values() == (low + 1, high + 1), "harm"


def test_a_retry_is_not_done_again(counters):
    check(counters, answer_is_lost, "not remembered")
    answer_is_lost(counters, lambda: counters.leave(counters.high))


def test_a_retry_is_not_done_again_when_the_anchor_has_split_and_left(counters):
    def meanwhile() -> None:
        counters.split(counters.low)
        counters.leave(counters.low)

    answer_is_lost(counters, meanwhile)


def first_copy_comes_behind_the_other_protocol(counters: Counters) -> None:
    counters.world.run(counters.world.now + APART_S)
    counters.come_together()
    low, high = counters.values()
    request, on_answer, replies = counters.hold_joint()
    counters.move(counters.high, FIRST_LANE)  # it leaves, and comes back
    counters.send(structs.replace(request, is_repeated=True), on_answer)
    counters.wait(lambda: replies)
    assert replies[0][0] == 200
    assert DECIDE in counters.steps
    counters.come_together()
    answers: list[Answer] = []
    counters.send(request, answers.append)
    counters.wait(lambda: answers)
    assert counters.values() == (low + 1, high + 1), "harm"


def test_a_late_first_copy_does_nothing_behind_the_other_protocol(counters):
    check(counters, first_copy_comes_behind_the_other_protocol, "a first copy is not ruled out")
    assert ASK in counters.steps


def first_copy_comes_behind_a_refusal(counters: Counters) -> None:
    low, high = counters.values()
    request, on_answer, replies = counters.hold_joint(at_least=high + 1)
    counters.send(structs.replace(request, is_repeated=True), on_answer)
    counters.wait(lambda: replies)
    assert codes(replies[0]) == ["ConditionalCheckFailed", "None"]
    counters.call("UpdateItem", addition(counters.high))
    # So late that the anchor remembers no request of that time.
    counters.replica(counters.low).memory.expire(1 << 60)
    answers: list[Answer] = []
    counters.send(request, answers.append)
    counters.wait(lambda: answers)
    assert counters.values() == (low, high + 1), "harm"


def test_a_late_first_copy_does_nothing_behind_a_refusal(counters):
    check(counters, first_copy_comes_behind_a_refusal, "given up and done all the same")


@pytest.mark.parametrize("has_rule", [True, False])
def test_a_part_whose_key_was_split_off_goes_the_other_way(counters, has_rule):
    request, on_answer, replies = counters.hold_joint()
    counters.split(counters.high)
    counters.send(request, on_answer)
    if not has_rule:
        with mutated((JOINT_MUTATIONS["joint: done behind a split"],)), pytest.raises(Violation):
            counters.wait(lambda: False)
        return
    counters.wait(lambda: replies)
    assert replies[0][0] == 200
    assert DECIDE in counters.steps
    assert counters.values() == (2, 2)


def test_a_partition_at_its_limit_refuses_its_part(counters):
    mark = counters.replica(counters.high).status.load.write_mark
    mark.stop -= 100_000
    assert codes(counters.transact()) == ["ThrottlingError", "None"]
    assert counters.values() == (1, 1)


def test_no_joint_is_sent_while_a_node_of_the_anchor_does_not_know_it(counters):
    route = counters.client.route(counters.group(counters.low))
    follower = next(node for node in route.nodes if node is not route.leader)
    follower.features &= ~features.JOINT_TRANSACTIONS
    assert counters.transact()[0] == 200
    assert JOINT not in counters.steps


def test_indexes_and_the_stream_get_what_one_entry_did_in_two_tables(counters):
    def keys(*names: str) -> list[Json]:
        kinds = zip(names, ("HASH", "RANGE"), strict=False)
        return [{"AttributeName": name, "KeyType": kind} for name, kind in kinds]

    def index(name: str, *names: str) -> list[Json]:
        return [
            {"IndexName": name, "KeySchema": keys(*names), "Projection": {"ProjectionType": "ALL"}}
        ]

    item = {name: {"S": name} for name in ("pk", "sk", "day")}
    orders = {
        "TableName": "orders",
        "KeySchema": keys("pk", "sk"),
        "AttributeDefinitions": [{"AttributeName": name, "AttributeType": "S"} for name in item],
        "LocalSecondaryIndexes": index("local", "pk", "day"),
        "GlobalSecondaryIndexes": index("global", "day"),
        "StreamSpecification": {"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"},
        "BillingMode": "PAY_PER_REQUEST",
    }
    stream = {
        "StreamArn": counters.call("CreateTable", orders)[1]["TableDescription"]["LatestStreamArn"]
    }
    counters.world.run(counters.world.now + 1.0)
    counters.call("Scan", {"TableName": "orders", "ConsistentRead": True})  # it learns who leads
    counters.steps = []
    actions = [{"Put": {"TableName": "orders", "Item": item}}, {"Update": addition(counters.low)}]
    assert counters.call("TransactWriteItems", {"TransactItems": actions})[0] == 200
    assert (counters.steps, counters.values()) == ([JOINT], (2, 1))
    for name in ("local", "global"):
        assert counters.call("Scan", {"TableName": "orders", "IndexName": name})[1]["Items"] == [
            item
        ]
    shards = counters.call("DescribeStream", stream)[1]["StreamDescription"]["Shards"]
    records = []
    for shard in shards:
        start = stream | {"ShardId": shard["ShardId"], "ShardIteratorType": "TRIM_HORIZON"}
        records += counters.call("GetRecords", counters.call("GetShardIterator", start)[1])[1][
            "Records"
        ]
    assert [record["dynamodb"]["NewImage"] for record in records] == [item]


@pytest.mark.parametrize("operation", ["DeleteItem", "BatchWriteItem"])
def test_a_single_write_from_before_a_redirect_does_nothing_when_it_comes_late(counters, operation):
    stranded, send = [], counters._send

    def redirect_once(request, on_answer, deadline, leader=True):
        if isinstance(request, Write) and request.group and not stranded:
            stranded.append(request)
            on_answer(WrongPartition(request.id, request.group))
        else:
            send(request, on_answer, deadline, leader)

    counters._send, absent = redirect_once, place("absent")
    batch = {"RequestItems": {"counters": [{"DeleteRequest": {"Key": absent["Key"]}}]}}
    assert counters.call(operation, absent if operation == "DeleteItem" else batch)[0] == 200
    counters.call("UpdateItem", addition("absent"))
    answers: list[Answer] = []
    counters.send(stranded[0], answers.append)
    counters.wait(lambda: answers)
    assert "Item" in counters.call("GetItem", absent | {"ConsistentRead": True})[1]

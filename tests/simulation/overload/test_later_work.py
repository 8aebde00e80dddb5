"""Work that a write leaves for later: its index entries, a backfill beside it, and the readers of its stream."""

from contextlib import ExitStack, contextmanager
from functools import partial
from statistics import median
from unittest import mock

import pytest

from admin.control.moves import balance
from proto.wire.feed_messages import FeedPage
from proto.wire.link import TcpLink
from storagenode.groups import slots
from storagenode.groups.generations import ALONE
from storagenode.replicas.leading.evaluating import Evaluator
from storagenode.replicas.leading.writing import Writes
from storagenode.workers.global_indexes import backfill
from storagenode.workers.global_indexes.feeder import BACKFILL_RATE, STALL_S
from tests.simulation.clusters import processes, workload
from tests.simulation.clusters.copies import call
from tests.simulation.overload import costs
from tests.simulation.overload.checks import summary
from tests.simulation.overload.clients import DONE, HASTY, ONCE, PATIENT, THROTTLED, Clients
from tests.simulation.overload.costs import Costs
from tests.simulation.overload.play import Run, steady_cluster
from tests.simulation.overload.requests import BUSY, PLACES, QUIET, Request, Tables
from tests.simulation.parts import wait

BOUNDS = (
    (processes, "BACKFILL_RATES", (BACKFILL_RATE / 2,) * 2),
    (backfill, "WINDOW_PAGES_MAX", 8),  # about as many seconds of work as on a real machine
    (costs, "RECORD_S", 0.0002),
    (costs, "GET_S", 0.0001),
    # Leaders stay where a scene has put them.
    (slots, "stays_alone", lambda *_: True),
    (balance, "follow_load", lambda *_: []),
)
ENTRY_S = 0.001
"""What an entry costs the leader of its index, beyond storing it. The table alone is six times as fast."""
CHANGE_S = 0.001
"""What a record of a stream costs the node that sends it."""
CAPACITY = 30
"""The batches a second that two such indexes can take."""
QUIET_RATE = 5.0


class Scene:
    """The busy table and the quiet one, on machines whose work takes time from `costs.begin` on."""

    def __init__(self, world, directory):
        self.world, self.cluster = world, steady_cluster(world, directory, 1)
        self.costs, self.tables = Costs(world, 0.0002), Tables(self.cluster)
        self.quiet = self.clients(self.tables.single, QUIET)
        self.stalled = set()
        self.backlogs = []

    def patches(self):
        evaluate, take = Evaluator.evaluate, Writes.take

        def costly_evaluate(evaluator, request, kind):
            if request.batch is not None:
                self.costs.charge(ENTRY_S * len(request.actions))
            return evaluate(evaluator, request, kind)

        def take_unless_stalled(writes, link, request, arrived):
            if request.group not in self.stalled:
                take(writes, link, request, arrived)

        yield from self.costs.patches()
        send = TcpLink.send

        def costly_send(link, message):
            if isinstance(message, FeedPage) and message.records:
                self.costs.charge(CHANGE_S * len(message.records))
            send(link, message)

        yield TcpLink, "send", costly_send
        yield Evaluator, "evaluate", costly_evaluate
        yield Writes, "take", take_unless_stalled

    def clients(self, make, table=BUSY):
        return Clients(self.cluster, self.costs, partial(make, table, PLACES))

    def add_index(self, name):
        keys = [{"AttributeName": "sk", "KeyType": "HASH"}]
        index = {"IndexName": name, "KeySchema": keys, "Projection": {"ProjectionType": "ALL"}}
        call(
            self.cluster,
            "UpdateTable",
            TableName=BUSY,
            AttributeDefinitions=[{"AttributeName": "sk", "AttributeType": "S"}],
            GlobalSecondaryIndexUpdates=[{"Create": index}],
        )

    def unfilled(self):
        indexes = call(self.cluster, "DescribeTable", TableName=BUSY)["Table"]
        return [
            each for each in indexes["GlobalSecondaryIndexes"] if each["IndexStatus"] != "ACTIVE"
        ]

    def leaders(self):
        replicas = (each for node in self.cluster.nodes for each in node.replicas.values())
        return [each for each in replicas if each.status.is_leading]

    def sources(self):
        return [
            each for each in self.leaders() if each.feed.rules and each.feed.rules.global_indexes
        ]

    def lead_apart(self):
        """Let another node lead the busy table than its indexes and the quiet table, as a full node would."""
        world, groups = self.world, {each.group_id for each in self.sources()}
        (first,) = (
            node for node in self.cluster.nodes if node.replicas[min(groups)].status.is_leading
        )
        shared = first.product.node.groups
        for group in sorted(groups):
            first.post(partial(shared.grouping.move, shared.logs[group], ALONE))
        world.run(world.now + 3)
        for group in sorted(groups):
            first.post(first.replicas[group].status.group.transfer_leadership)
        world.run(world.now + 3)
        assert not any(first.replicas[group].status.is_leading for group in groups)

    def pass_time(self, seconds):
        """Let the quiet table be called, note the indexes' backlog each second, and return when that began."""
        began = self.world.now
        self.quiet.arrive(QUIET_RATE, seconds, ONCE)
        for second in range(1, seconds + 1):
            self.world.run(began + second)
            self.backlogs.append(sum(each.feed_position - each.indexed for each in self.sources()))
        return began

    def keys(self, **members):
        found = []
        while True:
            page = call(self.cluster, "Scan", TableName=BUSY, **members)
            found += (item["sk"]["S"] for item in page["Items"])
            if "LastEvaluatedKey" not in page:
                return sorted(found)
            members["ExclusiveStartKey"] = page["LastEvaluatedKey"]


@contextmanager
def staged(*indexes, seed=1):
    with workload.stage(seed) as (world, directory, error_log), ExitStack() as stack:
        for patch in (*Run.bounds_of(seed), *BOUNDS):
            stack.enter_context(mock.patch.object(*patch))
        scene = Scene(world, directory)
        for patch in scene.patches():
            stack.enter_context(mock.patch.object(*patch))
        scene.tables.set_up()
        for name in indexes:
            scene.add_index(name)
            wait(world, scene.unfilled, "not-filled")
        world.run(world.now + 5)
        yield scene
        assert not error_log.found


def times(attempts):
    """Return how long each of these attempts took. All must have succeeded."""
    assert {each.outcome for each in attempts} == {DONE}, summary(attempts)
    return [each.ended - each.sent for each in attempts]


def assert_indexed(scene, *indexes):
    wait(
        scene.world,
        lambda: any(each.feed_position > each.indexed for each in scene.sources()),
        "behind",
    )
    scene.costs.is_on = False
    items = scene.keys(ConsistentRead=True)
    assert all(scene.keys(IndexName=name) == items for name in indexes)


def test_a_surge_cannot_borrow_from_indexes_that_are_led_elsewhere():
    with staged("one", "two") as scene:
        scene.lead_apart()
        scene.costs.begin()
        load = scene.clients(scene.tables.batch)
        load.arrive(2 * CAPACITY, 12, PATIENT)
        began = scene.pass_time(12)
        load.arrive(CAPACITY / 2, 8, PATIENT)
        fell = scene.pass_time(8)
        scene.pass_time(1)

        assert max(scene.backlogs) < 2 * CAPACITY * 12, "the items of two seconds"
        assert load.goodput(began + 2, fell) > 0.8 * CAPACITY
        assert THROTTLED in {each.outcome for each in load.attempts}
        assert median(times(scene.quiet.sent(began, fell))) < 0.3
        for clients in (load, scene.quiet):
            assert max(times(clients.sent(fell + 4, fell + 8))) < 0.1
        assert_indexed(scene, "one", "two")


def test_a_stalled_index_stops_no_table_and_catches_up_beside_new_writes():
    with staged("one") as scene:
        scene.lead_apart()
        scene.costs.begin()
        scene.stalled = {next(each.group_id for each in scene.leaders() if each.sources)}
        load = scene.clients(scene.tables.batch)
        load.arrive(CAPACITY, 20, ONCE)
        began = scene.pass_time(10)
        scene.stalled = set()
        back = scene.pass_time(11)

        assert max(times(load.sent(began + STALL_S + 1, back))) < 0.1
        assert max(times(scene.quiet.sent(began, back))) < 0.5
        assert scene.backlogs[9] > 9 * CAPACITY * 12, "the index did stand still"
        assert max(times(load.sent(back, back + 10))) < 1.0
        assert scene.backlogs[-2] < CAPACITY * 12
        assert_indexed(scene, "one")


def test_a_backfill_yields_to_clients_that_wait_for_indexes():
    with staged("one") as scene:
        load = scene.clients(scene.tables.batch)
        load.arrive(100, 5, ONCE)
        scene.pass_time(6)
        scene.lead_apart()
        scene.add_index("two")
        scene.costs.begin()
        load.arrive(CAPACITY / 2, 12, ONCE)
        began = scene.pass_time(12)
        assert scene.unfilled()
        scene.pass_time(1)

        for clients in (load, scene.quiet):
            assert median(times(clients.sent(began + 6, began + 12))) < 0.3
        wait(scene.world, scene.unfilled, "not-filled")
        assert_indexed(scene, "one", "two")


def test_readers_of_a_stream_are_throttled_and_leave_room_for_others():
    with staged() as scene:
        cluster = scene.cluster
        stream = {"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"}
        table = call(cluster, "UpdateTable", TableName=BUSY, StreamSpecification=stream)
        arn = table["TableDescription"]["LatestStreamArn"]
        scene.pass_time(2)
        scene.clients(scene.tables.batch).arrive(20, 1, ONCE)
        scene.world.run(scene.world.now + 1.1)
        shard = call(cluster, "DescribeStream", StreamArn=arn)["StreamDescription"]["Shards"][0]
        oldest = {"ShardId": shard["ShardId"], "ShardIteratorType": "TRIM_HORIZON"}
        members = call(cluster, "GetShardIterator", StreamArn=arn, **oldest) | {"Limit": 20}
        assert len(call(cluster, "GetRecords", **members)["Records"]) == 20
        capacity = 1 / (20 * CHANGE_S)
        scene.costs.begin()
        readers = scene.clients(lambda *_: Request("GetRecords", members))
        readers.arrive(3 * capacity, 10, HASTY)
        began = scene.pass_time(10)
        readers.arrive(capacity / 2, 5, HASTY)
        fell = scene.pass_time(6)

        assert readers.goodput(began + 4, fell) > 0.8 * capacity
        assert {each.outcome for each in readers.sent(began + 4, fell - 1)} == {DONE, THROTTLED}
        assert max(times(scene.quiet.sent(began, fell))) < 0.5
        assert max(times(readers.sent(fell + 3, fell + 5))) < 0.2


@pytest.mark.parametrize("is_apart", [False, True], ids=["in one entry", "in steps"])
def test_transactions_wait_for_indexes_too(is_apart):
    with staged("one") as scene:
        if is_apart:
            scene.lead_apart()
        scene.stalled = {each.group_id for each in scene.leaders() if each.sources}
        load = scene.clients(scene.tables.transaction)
        load.arrive(100, STALL_S + 1, ONCE)
        began = scene.pass_time(4)

        assert max(times(load.sent(began, began + 0.2))) < 0.1
        assert max(times(load.sent(began, began + STALL_S))) > 0.5
        assert max(times(load.sent(began + STALL_S + 0.5, began + 4))) < 0.1

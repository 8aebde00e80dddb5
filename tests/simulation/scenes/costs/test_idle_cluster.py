"""In a whole simulated cluster periodic work passes by idle partitions, and still does what is due in them."""

from collections import Counter
from contextlib import ExitStack
from unittest import mock

from admin.control.moves.balance import Balance
from admin.control.moves.mover import Moves
from admin.control.moves.repair import Repair
from admin.control.splits import splitter
from admin.control.splits.splitter import Splits
from storagenode.attention.agenda import Agenda
from storagenode.replicas import load
from storagenode.serving import reports
from tests.simulation.clusters import processes
from tests.simulation.clusters.cluster import Cluster, Site
from tests.simulation.clusters.workload import staged
from tests.simulation.clusters.world import Process

PASSES = (Repair, Balance, Moves, Splits)
TABLE = {"TableName": "idle"}
DEFINITION = {
    **TABLE,
    "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}],
    "AttributeDefinitions": [{"AttributeName": name, "AttributeType": "S"} for name in ("pk", "g")],
    "BillingMode": "PAY_PER_REQUEST",
    "GlobalSecondaryIndexes": [
        {
            "IndexName": "by-g",
            "KeySchema": [{"AttributeName": "g", "KeyType": "HASH"}],
            "Projection": {"ProjectionType": "ALL"},
        }
    ],
    "StreamSpecification": {"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"},
    "Tags": [{"Key": "quorate:partitions", "Value": "3"}],
}


class Looks:
    """Counts who is looked at: replicas by group, without the catalog's, and passes by name."""

    def __init__(self, stack):
        self.replicas, self.reconcilers = Counter(), Counter()
        self.skipped_s = 0.0  # of the wall clock
        take, status = Agenda.take, reports.Reports._status

        def counted_take(agenda, now=0.0):
            found = take(agenda, now)
            self.replicas.update(replica.group_id for replica in found if replica.group_id)
            return found

        def counted_status(of, replica, hottest):
            self.replicas.update([replica.group_id] if replica.group_id else [])
            return status(of, replica, hottest)

        stack.enter_context(mock.patch.object(Agenda, "take", counted_take))
        stack.enter_context(mock.patch.object(reports.Reports, "_status", counted_status))
        stack.enter_context(mock.patch.object(reports, "RETOLD", 0))
        for kind in PASSES:
            stack.enter_context(mock.patch.object(kind, "reconcile", self._counted(kind)))

    def _counted(self, kind):
        make = kind.reconcile

        async def reconcile(each):
            self.reconcilers[each.name] += 1
            await make(each)

        return reconcile

    def during(self, world, seconds):
        self.replicas.clear()
        self.reconcilers.clear()
        world.run(world.now + seconds)
        return set(self.replicas), set(self.reconcilers)


def play(world, directory, looks):
    cluster = Cluster(world, directory, Site(processes.REGION, "", {}, 3, 1))
    (router,), (admin,) = cluster.routers, cluster.admins

    def ask(operation, **members):
        """Until it is done."""
        answers = []
        for _ in range(100):
            answers.clear()
            router.call(operation, {**TABLE, **members}, lambda *answer: answers.append(answer))
            world.run(world.now + 10.0, lambda: bool(answers))
            if answers and answers[0][0] == 200:
                return answers[0][1]
            world.run(world.now + 0.2)
        raise AssertionError(answers)

    def replicas():
        return [each for node in cluster.nodes for each in node.replicas.values() if each.group_id]

    def holding():
        return {each.group_id for each in replicas() if each.item_count}

    def come_to_rest():
        assert any(looks.during(world, 6.0) == (set(), set()) for _ in range(12)), vars(looks)
        for node in cluster.nodes:
            known = admin.product._nodes._known[node.own_name].report()
            assert {
                (each.partition.group, each.role, each.applied_index, each.item_count)
                for each in known.replicas
                if each.partition.group
            } == {
                (group, each.role.value, each.applied_index, each.item_count)
                for group, each in node.replicas.items()
                if group
            }

    world.run(2.0)
    ask("CreateTable", **DEFINITION)
    while ask("DescribeTable")["Table"]["TableStatus"] != "ACTIVE":
        world.run(world.now + 0.2)
    ask("UpdateTimeToLive", TimeToLiveSpecification={"Enabled": True, "AttributeName": "until"})
    come_to_rest()

    until = {"N": str(int(router.wall_s()) + 3600)}
    ask("PutItem", Item={"pk": {"S": "a"}, "g": {"S": "b"}, "until": until})
    looked_at, reconcilers = looks.during(world, 6.0)
    assert len(holding()) == 2, "one partition of the table and one of the index"
    assert holding() <= looked_at
    untouched = {r.group_id for r in replicas() if r.feed.rules and not r.item_count}
    assert len(untouched) == 2
    assert not looked_at & untouched
    assert {Splits.name, Balance.name} <= reconcilers
    come_to_rest()

    looks.skipped_s = 3700.0
    world.run(world.now + 3.0)
    assert not holding(), "the item has expired, and the index knows"
    assert {each.feed_position - each.feed.trimmed for each in replicas()} == {0, 2}

    looks.skipped_s += 86_400.0
    world.run(world.now + 3.0)
    assert {each.feed_position - each.feed.trimmed for each in replicas()} == {0}


def test_idle_partitions_are_not_looked_at_until_something_changes_or_is_due():
    with ExitStack() as stack:
        looks = Looks(stack)
        wall_s = Process.wall_s
        for where, name, value in (
            (Process, "wall_s", lambda process: wall_s(process) + looks.skipped_s),
            (processes, "SCRUB_INTERVAL_S", 0.0),
            (processes, "TOKENS_KEPT_S", 600.0),
            (processes, "SHARD_AGE_S", 14_400.0),
            (splitter, "INTERVAL_S", 1.5),
            (load, "RATE_S", 0.5),
        ):
            stack.enter_context(mock.patch.object(where, name, value))
        staged(1, lambda world, directory, error_log: play(world, directory, looks))

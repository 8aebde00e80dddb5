"""One request outlasts the loss of a majority and the whole recovery. It is acknowledged only if it is whole."""

from contextlib import contextmanager

import pytest
from msgspec.structs import replace

import router.call
from datamodel.items.key_encoding import table_id_of
from proto.wire.transaction_messages import COMMIT, DECIDE, FORGET
from storagenode.node import Node
from storagenode.replicas.leading.transactions import LeaderTransactions
from storagenode.workers.abandoned_transactions.resolver import TransactionResolver
from tests.simulation.clusters.copies import contents
from tests.simulation.groups.recovery.operator import Operator, lose_and_recover
from tests.simulation.patching import mutated, no, nothing, yes
from tests.simulation.scenes.calm import calm_cluster
from tests.simulation.scenes.late_copies.test_endings import OTHER, PRIMARY, THIRD, Scene

NOBODY_ASKS = ((TransactionResolver, "look", nothing),)
GONE_MEANS_DONE = (LeaderTransactions, "_was_committed", yes)
OLD_INTENTS_COUNT = (Node, "distrust_intents", nothing)
UNKNOWN_MEANS_UNDECIDED = (LeaderTransactions, "_may_have_lost_decision", no)
WARNING = "a transaction may be done in part"


class Outage(Scene):
    """One transaction with a token sets `x` to 1 in three tables. The table `apart` is alone on the nodes `far`."""

    def __init__(self, world, cluster, apart):
        super().__init__(world, cluster, is_apart=True, apart=apart)
        self.router, self.replies, self.held = cluster.routers[0], [], []
        self.send = self.router.product.client.call
        with self.placing(cluster.nodes[:3]):  # the table of tokens
            self.begin("another token", 0)
            assert self.status() == 200
        self.run(2.0)

    def begin(self, token="token", value=1):
        item = {"pk": {"S": "x"}, "v": {"N": str(value)}}
        puts = [{"Put": {"TableName": name, "Item": item}} for name in self.ids]
        members = {"TransactItems": puts, "ClientRequestToken": token}
        self.router.call("TransactWriteItems", members, lambda *reply: self.replies.append(reply))

    def status(self):
        self.wait(lambda: self.replies)
        return self.replies.pop()[0]

    def repeat(self):
        self.begin()
        return self.status()

    def begin_up_to(self, kind):
        """Begin the transaction, and hold back all steps of a kind."""

        def hold(request, *rest):
            if getattr(request, "step", None) is not None and request.step.kind == kind:
                self.held.append((request, *rest))
            else:
                self.send(request, *rest)

        self.router.product.client.call = hold
        self.begin()
        self.wait(lambda: self.held)
        self.run(0.1)

    def stop_one(self):
        """Stop a node of `far`, so that it misses what follows."""
        self.far[0].end(machine=False)
        self.run(3.0)

    def recover(self, disks=2):
        """Return the tables of each transaction that the plan names."""
        plan = lose_and_recover(self.cluster, self.far[-disks:])
        return [set(map(table_id_of, keys)) for keys in plan.partial.values()]

    def release(self):
        self.router.product.client.call = self.send
        for each in self.held:
            self.router.post(lambda each=each: self.send(*each))
        return self.status()

    def values(self):
        self.wait(lambda: not self.cluster.open_transactions())
        return [contents(self.cluster, name).get("x") for name in (PRIMARY, OTHER, THIRD)]


@contextmanager
def outage(directory, apart, *bugs):
    patient = [(router.call, name, 60.0) for name in ("REQUEST_TIMEOUT_S", "DEADLINE_S")]
    with mutated((*patient, *bugs)), calm_cluster(directory, 0.0005) as stage:
        yield Outage(*stage, apart)


@pytest.mark.parametrize(
    ("bugs", "status", "values"),
    [
        ((), 200, [1, 1, 1]),
        ((OLD_INTENTS_COUNT,), 500, [1, 0, 1]),
        ((OLD_INTENTS_COUNT, GONE_MEANS_DONE), 200, [1, 0, 1]),
    ],
)
def test_an_undecided_transaction_whose_intent_is_lost_is_prepared_anew(
    tmp_path, bugs, status, values
):
    with outage(tmp_path, OTHER, *bugs) as scene:
        scene.stop_one()
        with mutated(NOBODY_ASKS):
            scene.begin_up_to(DECIDE)
            scene.recover()
            assert scene.release() == status
        assert scene.values() == values


@pytest.mark.parametrize("disks", [2, 3])
@pytest.mark.parametrize(("bugs", "status"), [((), 500), ((GONE_MEANS_DONE,), 200)])
def test_a_decided_transaction_whose_intent_is_lost_is_named_and_never_acknowledged(
    tmp_path, caplog, disks, bugs, status
):
    with outage(tmp_path, OTHER, *bugs) as scene:
        scene.stop_one()
        with mutated(NOBODY_ASKS):
            scene.begin_up_to(COMMIT)
            (named,) = scene.recover(disks)
            assert named >= set(scene.ids.values())
            assert scene.release() == status
            assert scene.repeat() == status, "while the primary has its decision"
        assert scene.values() == [1, 0 if disks == 2 else None, 1]
        assert scene.repeat() == status, "when it has only the token"
        logged = [each.table_ids for each in caplog.records if WARNING in each.getMessage()]
        assert logged == ([] if bugs else [[scene.ids[OTHER]]])


@pytest.mark.parametrize(("bugs", "status"), [((), 500), ((GONE_MEANS_DONE,), 200)])
def test_a_transaction_whose_decision_is_lost_is_not_acknowledged_but_can_be_repeated(
    tmp_path, bugs, status
):
    with outage(tmp_path, PRIMARY, *bugs) as scene:
        scene.stop_one()
        with mutated(NOBODY_ASKS):
            scene.begin_up_to(COMMIT)
            scene.recover()
        assert scene.values() == [0, 0, 0]
        assert scene.release() == status
        assert (scene.repeat(), scene.values()) == (200, [1, 1, 1])


@pytest.mark.parametrize(("bugs", "status"), [((), 500), ((UNKNOWN_MEANS_UNDECIDED,), 200)])
def test_a_router_that_never_heard_of_a_lost_decision_does_not_begin_anew(tmp_path, bugs, status):
    with outage(tmp_path, PRIMARY, *bugs) as scene:
        scene.stop_one()
        scene.begin_up_to(DECIDE)
        ((request, on_answer, *rest),) = scene.held
        scene.router.post(lambda: scene.send(request, nothing, *rest))
        scene.run(0.1)
        assert scene.values() == [1, 1, 1]
        scene.recover()
        scene.held = [(replace(request, is_repeated=True), on_answer, *rest)]
        assert scene.release() == status
        scene.run(1.0)
        assert (scene.repeat(), scene.values()) == (status, [0, 1, 1])


def test_an_intent_that_has_survived_is_committed_and_says_so_again_after_a_restart(
    tmp_path, caplog
):
    with outage(tmp_path, OTHER) as scene:
        with mutated(NOBODY_ASKS):
            scene.begin_up_to(COMMIT)
            assert scene.recover() == []
        assert scene.values() == [1, 1, 1]
        scene.far[0].end(machine=False)
        scene.far[0].restart()
        assert (scene.release(), scene.repeat()) == (200, 200)
        assert WARNING not in caplog.text


def test_a_part_that_the_survivor_had_done_counts(tmp_path, caplog):
    with outage(tmp_path, OTHER) as scene:
        with mutated(NOBODY_ASKS):
            scene.begin_up_to(FORGET)
            assert scene.status() == 200
            scene.recover()
        assert (scene.values(), scene.repeat()) == ([1, 1, 1], 200)
        assert WARNING not in caplog.text


def test_the_plan_names_the_items_that_a_disk_still_has(tmp_path):
    with outage(tmp_path, OTHER) as scene:
        scene.begin_up_to(COMMIT)
        operator = Operator(scene.cluster)
        for node in scene.far:
            operator.lost.add(node.node_id)
            node.end(machine=True)
            node.machine.wipe()
            node.restart()
        operator.recover()
    (line,) = (each for each in operator.lines if f"{OTHER} (unknown, at " in each)
    assert all(f'{name} {{"pk": {{"S": "x"}}}}' in line for name in (PRIMARY, THIRD))

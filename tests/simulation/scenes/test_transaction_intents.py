"""Transactions with intents, at moments that random faults seldom hit.

Each scenario must hold, and must fail when its rule is switched off (`clusters.mutations.transactions`).
"""

from collections.abc import Iterator
from unittest import mock

import pytest

import storagenode.replicas.checkpoints
from proto.wire.messages import Answer, Unavailable
from proto.wire.transaction_messages import COMMIT, DECIDE, StepReceived
from router.routing.joint_routes import JointRoutes
from storagenode.workers.abandoned_transactions.resolver import TransactionResolver
from tests.simulation.clusters.mutations.transactions import TRANSACTION_MUTATIONS
from tests.simulation.clusters.processes import StorageProcess
from tests.simulation.patching import mutated, no, nothing
from tests.simulation.scenes.calm import calm_cluster
from tests.simulation.scenes.counters import Counters, place


@pytest.fixture(autouse=True)
def with_intents_and_checkpoints() -> Iterator[None]:
    checkpoints = storagenode.replicas.checkpoints
    patches = (
        (JointRoutes, "is_worth_trying", no),
        (checkpoints, "CHECKPOINT_IDLE_S", 0.3),
        (checkpoints, "POLL_INTERVAL_S", 0.2),
    )
    with mutated(patches):
        yield


def restart_nodes(counters: Counters) -> None:
    """Leaders lose what they only had in memory."""
    for node in counters.cluster.nodes:
        node.end(machine=False)
        node.restart()
    counters.wait(lambda: counters.leader(counters.low) and counters.leader(counters.high))


def has_intent(counters: Counters) -> bool:
    return bool(counters.replica(counters.high).transactions.prepared)


def read_high(counters: Counters) -> int | None:
    """The high counter by a strongly consistent read; None if that fails."""
    status, body = counters.call("GetItem", place(counters.high) | {"ConsistentRead": True})
    return int(body["Item"]["n"]["N"]) if status == 200 else None


def acknowledge_with_commit_lost(counters: Counters) -> None:
    """The participant's leader says that it has heard of COMMIT, and never writes it to its log."""
    request, on_answer, replies = counters.hold(COMMIT)
    counters.router.post(lambda: on_answer(StepReceived(request.id)))
    counters.wait(lambda: replies)
    assert replies[0][0] == 200


def decision_arrives_after_a_restart(counters: Counters) -> None:
    before = counters.values()
    request, _, _ = counters.hold(DECIDE)
    counters.wait(lambda: not has_intent(counters))  # the participant has had it given up
    counters.world.run(counters.world.now + 1.0)  # a checkpoint takes that entry's place
    restart_nodes(counters)
    answers: list[Answer] = []
    counters.values()  # the router finds the leaders
    counters.send(request, answers.append)
    counters.wait(lambda: answers)
    assert counters.values() == before, "harm"


def test_a_distant_coordinator_has_more_time(tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(StorageProcess, "round_trip_ms", 250)
    with calm_cluster(tmp_path, 0.0005) as stage:
        counters = Counters(*stage)
        counters.hold(DECIDE)
        counters.world.run(counters.world.now + 2.0)
        assert has_intent(counters)
        counters.wait(lambda: not has_intent(counters))


def token_is_repeated_to_a_new_leader(counters: Counters) -> None:
    low, high = counters.values()
    token = f"once after {low}"
    assert counters.transact(ClientRequestToken=token)[0] == 200
    # A primary partition that still has its decision answers the repeat without any memory of tokens.
    counters.wait(lambda: not counters.cluster.open_transactions())
    restart_nodes(counters)
    assert counters.values() == (low + 1, high + 1)
    assert counters.transact(ClientRequestToken=token)[0] == 200
    assert counters.values() == (low + 1, high + 1), "harm"


def participant_asks_after_the_answer(counters: Counters) -> None:
    low, high = counters.values()
    acknowledge_with_commit_lost(counters)
    # The participant asks first: the primary's own reminder is late.
    late = mock.AsyncMock(return_value=Unavailable(0, "late"))
    with mock.patch.object(TransactionResolver, "_commit", late):
        counters.wait(lambda: not has_intent(counters))
    assert counters.values() == (low + 1, high + 1), "harm"


def new_leader_is_read_before_it_has_asked(counters: Counters) -> None:
    low, high = counters.values()
    acknowledge_with_commit_lost(counters)
    with mutated(((TransactionResolver, "look", nothing),)):
        restart_nodes(counters)
        assert has_intent(counters)
        assert read_high(counters) is None, "harm"
    assert counters.values() == (low + 1, high + 1)


def client_reads_while_commit_is_under_way(counters: Counters) -> None:
    _, high = counters.values()
    request, on_answer, replies = counters.hold(COMMIT)
    counters.world.run(counters.world.now + 0.1)
    assert not replies or read_high(counters) == high + 1, "harm"
    counters.send(request, on_answer)
    counters.wait(lambda: replies)
    assert (replies[0][0], read_high(counters)) == (200, high + 1)


SCENARIOS = {
    "given up, but not in snapshots": decision_arrives_after_a_restart,
    "tokens known to one leader": token_is_repeated_to_a_new_leader,
    "forgotten when heard of": participant_asks_after_the_answer,
    "new leaders show before they ask": new_leader_is_read_before_it_has_asked,
    "answered before it can be seen": client_reads_while_commit_is_under_way,
}


@pytest.mark.parametrize("bug", SCENARIOS)
def test_a_scenario_holds_and_notices_its_bug(counters, bug):
    SCENARIOS[bug](counters)
    with mutated((TRANSACTION_MUTATIONS[bug],)), pytest.raises(AssertionError, match="harm"):
        SCENARIOS[bug](counters)

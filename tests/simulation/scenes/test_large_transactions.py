"""Transactions that one log entry does not take, while the processes that carry them out die."""

import pytest

from proto.wire.transaction_messages import COMMIT, DECIDE, PREPARE
from tests.simulation.clusters.mutations.harms import TRANSACTIONS
from tests.simulation.planted import planted
from tests.simulation.running import reach
from tests.simulation.scenes.counters import Counters, addition, place
from tests.support import thresholds

LARGE = {"S": "\1" * 400_000}
"""2.4 MB as JSON."""


def fill(counters: Counters) -> list[str]:
    """Make the counters of one partition large, and return their names."""
    group = max(
        map(counters.group, counters.writes), key=[*map(counters.group, counters.writes)].count
    )
    names = [name for name in counters.writes if counters.group(name) == group]
    for name in names:
        item = place(name)["Key"] | {"n": {"N": "1"}, "v": LARGE}
        while (reply := counters.call("PutItem", {"TableName": "counters", "Item": item}))[
            0
        ] != 200:
            assert "Throughput" in str(reply) or "Throttl" in str(reply), reply
            counters.world.run(counters.world.now + 1.0)
    counters.world.run(counters.world.now + 5.0)
    return names


def values(counters: Counters, names: list[str]) -> set[str]:
    found = set()
    for name in names:
        read = place(name) | {"ConsistentRead": True, "ProjectionExpression": "n"}
        while (reply := counters.call("GetItem", read))[0] != 200:
            counters.world.run(counters.world.now + 0.3)
        found.add(reply[1]["Item"]["n"]["N"])
    return found


@pytest.mark.parametrize(("lost", "value"), [(PREPARE, "1"), (DECIDE, "1"), (COMMIT, "2")])
def test_a_partition_ends_it_alone_after_router_and_leader_are_gone(
    counters: Counters, lost: int, value: str
) -> None:
    names, held = fill(counters), []

    def after_prepare(request, on_answer) -> None:
        counters.takers[lost] = lambda *both: held.append(both)
        counters.send(request, held.append if lost == PREPARE else on_answer)

    counters.takers[PREPARE] = after_prepare
    actions = [{"Update": addition(name)} for name in names]
    counters.begin("TransactWriteItems", {"TransactItems": actions})
    counters.wait(lambda: held)
    counters.takers.clear()
    node, replica = counters.leader(names[0])
    assert replica.transactions.prepared
    assert bool(replica.transactions.decided) == (lost == COMMIT)
    if lost == COMMIT:  # the leader dies between two entries of the commit
        counters.wait(lambda: replica.leadership.proposals)
        index = replica.status.position
        counters.wait(lambda: replica.status.position > index)
        assert replica.transactions.prepared
    node.end(machine=True)
    counters.wait(lambda: (now := counters.leader(names[0])) and not now[1].transactions)
    assert values(counters, names) == {value}


def test_clients_are_told_the_truth_when_every_transaction_is_that_large() -> None:
    with thresholds.applied({"proto.wire.large_actions.STEP_BYTES": 1}), planted(TRANSACTIONS):
        reach("clusters", "transactions")

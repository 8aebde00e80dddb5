"""The planner of moves on a whole fleet, until it comes to rest."""

from admin.control.moves.holdings import measure
from tests.simulation.planning import Fleet


def test_a_fleet_is_evened_out_with_few_moves_and_rests():
    """`python -m tests.simulation.planning` does this for a thousand nodes."""
    fleet = Fleet.build(7, nodes=30, partitions=900)
    assert fleet.settle(1e6) < 1e6
    assert max(fleet.unevenness()) <= 0.05
    fleet.moves.clear()
    for _ in range(20):
        assert fleet.reconcile() == []  # whatever the noise
    joined = fleet.add("az0")
    fleet.settle(1e6)
    share = measure(fleet.nodes.values(), fleet.partitions)[joined].count
    assert sum(fleet.moves.values()) <= 1.15 * share
    fleet.moves.clear()
    fleet.drain("n4")
    fleet.settle(1e6)
    assert fleet.misplaced() == 0
    assert fleet.moves["drain"] <= 100
    assert max(fleet.unevenness()) <= 0.06

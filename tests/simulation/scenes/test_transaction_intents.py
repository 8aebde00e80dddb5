"""Transactions with intents between distant zones. Their rules have scenes in `clusters/scenes/`."""

from proto.wire.transaction_messages import DECIDE
from router.routing.joint_routes import JointRoutes
from tests.simulation.clusters.processes import StorageProcess
from tests.simulation.patching import no
from tests.simulation.scenes.calm import calm_cluster
from tests.simulation.scenes.counters import Counters


def has_intent(counters: Counters) -> bool:
    return bool(counters.replica(counters.high).transactions.prepared)


def test_a_distant_coordinator_has_more_time(tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(JointRoutes, "is_worth_trying", no)
    monkeypatch.setattr(StorageProcess, "round_trip_ms", 250)
    with calm_cluster(tmp_path, 0.0005) as stage:
        counters = Counters(*stage)
        counters.hold(DECIDE)
        counters.world.run(counters.world.now + 2.0)
        assert has_intent(counters)
        counters.wait(lambda: not has_intent(counters))

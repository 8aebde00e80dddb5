"""Runs one scenario on one empty cluster."""

from collections import Counter
from dataclasses import dataclass

from tests.model.checking.gets import check_gets
from tests.model.checking.pages import check_read
from tests.model.checking.session import INDEX_WAIT_MS, Cluster, Malfunction, Mismatch, Session
from tests.model.checking.writes import check_writes
from tests.model.reference.steps import Disturbance, Gets, Read, Route, Scenario, Step, Writes

STALE_READS_MAX = 5
"""So many stale reads in a run are put down to a busy machine. More mean that an index does not follow."""
STALE_WAIT_S_MIN = INDEX_WAIT_MS / 1000 / 2
"""Half of the wait is asked for, since a busy event loop counts its timers from an earlier moment."""


@dataclass(frozen=True)
class Failure:
    """A mismatch, and the scenario up to the step that showed it."""

    mismatch: Mismatch
    scenario: Scenario


def run_scenario(scenario: Scenario, cluster: Cluster, reached: Counter[str]) -> Failure | None:
    """Check each step, then the content of all tables and indexes, then that all replicas serve."""
    session, begun = Session(cluster, reached), []
    scans = [Read(Route(), table, index) for table in scenario.tables for index in table.indexes]
    try:
        cluster.create(scenario.tables)
        for step in (*scenario.steps, *scans):
            begun.append(step)
            _check(session, step)
        reached.update(f"concurrent {each.kind}" for each in cluster.settle() if each.is_concurrent)
        cluster.check_health()
    except Mismatch as mismatch:
        return Failure(mismatch, Scenario(scenario.tables, tuple(begun)))
    return None


def _check(session: Session, step: Step) -> None:
    if isinstance(step, Disturbance):
        session.cluster.disturb(step)
    elif isinstance(step, Writes):
        check_writes(session, step)
    else:
        _check_until_fresh(session, step)


def _check_until_fresh(session: Session, step: Gets | Read) -> None:
    """Check a read. An eventual one is repeated if the client has had to wait, and the router has counted that."""
    for _ in session.attempts():
        try:
            (check_gets if isinstance(step, Gets) else check_read)(session, step)
            return
        except Malfunction:
            raise
        except Mismatch:
            before, session.stale_reads = session.stale_reads, session.cluster.stale_reads()
            waited_s, session.longest_wait_s = session.longest_wait_s, 0.0
            may_be_stale = not step.is_strong and waited_s >= STALE_WAIT_S_MIN
            if not may_be_stale or not before < session.stale_reads <= STALE_READS_MAX:
                raise
            session.reached["stale read"] += 1

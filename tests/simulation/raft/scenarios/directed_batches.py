"""Scenarios of `raft.pacing`. A leads, B answers at once, and C is the follower that no majority needs."""

from functools import partial

from raft.pacing import PROMPT_S, QUICK_ACK_S, ROUND_ENTRIES, ROUND_S
from tests.simulation.options import SETTINGS
from tests.simulation.raft.scenarios.directed import Stage

NOTICE_S = SETTINGS.commit_notice_s


def _lag(stage: Stage) -> int:
    """Deliver what was sent to C, and return how many entries it still lacks."""
    stage.deliver("A", "C")
    return stage.end("A")[0] - stage.end("C")[0]


def _stream(stage: Stage, puts: int, ack_s: float = 0.0, pause_s: float = 0.0) -> list[int]:
    """Commit puts one after the other, and return C's lag after each."""
    lags = []
    for _ in range(puts):
        stage.pause(pause_s)
        operation = stage.put("A")
        stage.pause(ack_s)
        stage.deliver("A", "B")
        stage.deliver("B", "A")
        assert operation.acked_at is not None
        lags.append(_lag(stage))
        stage.deliver("C", "A")
    return lags


def _led() -> Stage:
    stage = Stage()
    stage.lead("A")
    return stage


def _deferring() -> Stage:
    stage = _led()
    assert _stream(stage, 3) == [0, 1, 2]
    return stage


def _expect(found: object, expected: object) -> str:
    return "" if found == expected else f"{found}, not {expected}"


def rounds_end_by_count_and_by_time() -> str:
    """C's lag grows up to either limit of a round, and no further."""
    by_count = _stream(_led(), ROUND_ENTRIES + 2)
    by_time = _stream(_led(), 8, pause_s=ROUND_S / 5.5)
    return _expect((by_count, by_time), ([*range(ROUND_ENTRIES), 0, 1], [*range(6), 0, 1]))


def no_notice_within_a_stream() -> str:
    """Each commit and each put comes just before the notice is due."""
    return _expect(_stream(_led(), 3, 0.9 * NOTICE_S, 0.9 * NOTICE_S), [0, 1, 2])


def the_rest_follows() -> str:
    """C gets the last entries together with their commit, when the notice is due."""
    stage = _deferring()
    stage.pause(0.9 * NOTICE_S)
    before = _lag(stage)
    stage.pause(0.2 * NOTICE_S)
    found = (before, _lag(stage), stage.replica("C").status().applied_index)
    return _expect(found, (2, 0, stage.end("A")[0]))


def stalled_follower_is_bypassed() -> str:
    """B falls silent while puts keep coming. The first waits for one notice, and C goes first in the next round."""
    stage = _deferring()
    first = stage.put("A")
    for _ in range(3):
        stage.pause(0.3 * NOTICE_S)
        stage.put("A")
    stage.exchange("AC", 0.2 * NOTICE_S, 0.01 * NOTICE_S)
    if first.acked_at is None:
        return "a write waits for B"
    stage.pause(ROUND_S)
    for _ in range(3):
        later = stage.put("A")
        stage.deliver("A", "C")
        stage.deliver("C", "A")
        if later.acked_at is None:
            return "B still goes first"
    return ""


def successor_gets_all_at_once() -> str:
    """A transfer to C waits for no timer."""
    stage = _deferring()
    stage.node("A").step(partial(stage.replica("A").transfer_leadership, 3))
    stage.exchange("ABC", 0.1 * NOTICE_S, 0.01 * NOTICE_S)
    return "" if stage.leads("C") else "the transfer waits"


def reads_end_the_batches() -> str:
    """A read waits on C. C gets what it lacks at once, and so it goes on for `PROMPT_S`."""
    stage = _deferring()
    stage.node("C").step(partial(stage.replica("C").ask_commit, stage.end("A")[0]))
    stage.pause(0.0)
    stage.deliver("C", "A")
    lags = [_lag(stage)]
    for share in (0.9, 0.2):
        stage.exchange("ABC", share * PROMPT_S)
        lags.append(_stream(stage, 3)[-1])
    return _expect(lags, [0, 0, 2])


def slow_majority_defers_nothing() -> str:
    """B answers the first entry of a round just in time, or just too late."""
    lags = []
    for share in (0.9, 1.1):
        stage = _led()
        _stream(stage, 1, share * QUICK_ACK_S)
        lags += _stream(stage, 1)
    return _expect(lags, [1, 0])


def closed_link_defers_nothing() -> str:
    """A's link to B closes within a round."""
    stage = _deferring()
    stage.node("A").step(partial(stage.node("A").host.peer_down, "B"))
    stage.put("A")
    return _expect(_lag(stage), 0)

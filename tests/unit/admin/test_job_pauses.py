"""How long a job waits after a failure."""

from types import SimpleNamespace

from admin.control.jobs import BACKOFF_S, CONFLICT_S, CONFLICTS_SOON, pause_s


def test_jobs_that_conflict_get_out_of_step_and_do_not_hurry_for_ever():
    one, other = (SimpleNamespace(job_id=f"replicate-{n}-2", created_ms=5) for n in (264, 266))
    pauses = [
        [pause_s(job, failures, is_conflict=True) for failures in range(CONFLICTS_SOON)]
        for job in (one, other)
    ]
    assert all(0 < pause <= CONFLICT_S for each in pauses for pause in each)
    assert sum(abs(a - b) > 0.04 for a, b in zip(*pauses, strict=True)) >= CONFLICTS_SOON / 2
    assert pause_s(one, CONFLICTS_SOON, is_conflict=True) == BACKOFF_S[-1]
    assert pause_s(one, 1, is_conflict=False) == BACKOFF_S[1]

"""A few seeds of a table that is archived and restored under faults; `make simulate` runs more."""

import pytest

from tests.simulation.running import find_planted, passing


@pytest.mark.parametrize("seed", range(2))
def test_every_moment_is_what_the_table_held(seed):
    passing("archives", seed)


@pytest.mark.parametrize(
    "bug",
    [
        "parts of a transaction at their own times",
        "a page that came twice",
        "items that are put again taken for new",
    ],
)
def test_a_planted_bug_is_found(bug):
    find_planted("archives", bug, range(20))


@pytest.mark.parametrize("seed", range(2))
def test_every_answer_about_the_past_is_what_the_table_held(seed):
    stats = passing("past", seed).stats
    assert stats["past versions compared"] + stats["past changes compared"] > 0


def test_a_long_job_has_the_table_as_it_was_at_its_call():
    runs = [passing("moments", seed).stats for seed in range(4)]
    assert all(stats["CreateBackup compared"] + stats["backups failed"] == 1 for stats in runs)
    assert any(stats["CreateBackup compared"] for stats in runs), "every seed's backup failed"


@pytest.mark.parametrize(
    "bug",
    [
        "a backup slides to a base copy that began again",
        "the latest time slides to a base copy that began again",
        "the moment is chosen when the job runs",
        "only an item's last change is undone",
    ],
)
def test_a_planted_bug_is_found_in_moments(bug):
    find_planted("moments", bug, range(30))

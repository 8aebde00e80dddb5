"""What the simulators `archives`, `past` and `moments` must compare, and the bugs that they must find."""

import pytest

from tests.simulation.archives import moments, mutations, past
from tests.simulation.planted import find_bug
from tests.simulation.running import passing

pytestmark = pytest.mark.timeout(900)


@pytest.mark.parametrize("seed", range(2))
def test_every_answer_about_the_past_is_what_the_table_held(seed):
    stats = passing("past", seed).stats
    assert stats["past versions compared"] + stats["past changes compared"] > 0


def test_a_long_job_has_the_table_as_it_was_at_its_call():
    runs = [passing("moments", seed).stats for seed in range(4)]
    assert all(stats["CreateBackup compared"] + stats["backups failed"] == 1 for stats in runs)
    assert any(stats["CreateBackup compared"] for stats in runs), "every seed's backup failed"


@pytest.mark.parametrize("bug", mutations.MUTATIONS)
def test_a_planted_bug_is_found(bug):
    find_bug("archives", bug)


@pytest.mark.parametrize("bug", past.MUTATIONS)
def test_a_planted_bug_is_found_in_the_past(bug):
    find_bug("past", bug)


@pytest.mark.parametrize("bug", moments.MUTATIONS)
def test_a_planted_bug_is_found_in_moments(bug):
    find_bug("moments", bug)

"""A trigger judges the age of a record by the deletion clock."""

from unittest.mock import Mock

import pytest

from admin.triggers.delivery.lane import Lane


@pytest.mark.parametrize(
    ("clock_s", "given_up"), [(0, 0), (1600, 0), (1601, 1)], ids=["paused", "corrected", "old"]
)
def test_an_attempt_that_was_due_at_a_wrong_time_gives_up_only_what_is_old_now(clock_s, given_up):
    sender = Mock()
    sender.target.settings.MaximumRecordAgeInSeconds = 600
    sender.context.platform.deletion_clock = lambda: clock_s
    lane = Lane(sender, Mock())
    lane.changes.append(Mock(time_s=1000))
    assert lane._too_old(1, at_s=9000) == given_up

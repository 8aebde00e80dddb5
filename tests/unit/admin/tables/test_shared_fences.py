"""How many conversions share a fence, and which ones it waits for."""

from contextlib import ExitStack

import pytest

from admin.control.conversions.together import TOGETHER_MAX, Together
from admin.control.jobs import RUNNING_MAX, Waits


def test_a_fence_waits_for_as_many_tables_as_can_share_it():
    *first, last, further = names = [f"table{number:02}" for number in range(TOGETHER_MAX + 1)]
    together = Together(lambda: names)
    with ExitStack() as stack:
        for name in first:
            stack.enter_context(together.joined(name))
            reason = together.why_wait(name, "")
        assert last in reason
        stack.enter_context(together.joined(last))
        with pytest.raises(Waits):
            stack.enter_context(together.joined(further))
        assert not together.why_wait(last, "")
        assert list(together.fences) == [*first, last]


def test_a_table_that_falls_behind_again_is_waited_for():
    together = Together(list)
    with together.joined("busy"), together.joined("idle"):
        assert "idle" in together.why_wait("busy", "")
        assert together.why_wait("busy", "behind") == "behind"
        assert "busy" in together.why_wait("idle", "")


def test_waiting_conversions_leave_slots_to_the_jobs_that_they_wait_for():
    assert 2 * TOGETHER_MAX < RUNNING_MAX

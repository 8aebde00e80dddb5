"""One timer serves the commit notices of several leaders."""

from unittest import mock

import pytest

from raft.commit_notices import CommitNotices


@pytest.mark.parametrize("early_s", [0.0, 0.5])
def test_notices_leave_together_when_the_first_that_is_still_needed_is_due(early_s):
    environment, sent = mock.Mock(), []
    notices = CommitNotices(environment, 5.0, sent.extend)

    def fire(due_at):
        environment.now.return_value = due_at - early_s
        environment.call_later.call_args.args[1]()

    for leader, now in (("a", 0.0), ("b", 2.0), ("c", 3.0), ("b", 4.0)):
        notices.add(leader, now)
    notices.discard("a")
    fire(5.0)
    assert not sent
    fire(7.0)
    assert sent == ["b", "c"]
    assert [each.args[0] for each in environment.call_later.call_args_list] == [5.0, 2.0 + early_s]

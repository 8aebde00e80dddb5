"""Which jumps of most clocks a storage node follows."""

import pytest

from runtime.clocks.jump_limit import SETTLING_S, JumpLimit

LIMIT_S = 100


@pytest.mark.parametrize(
    ("running_s", "jump_s", "is_followed"),
    [
        (SETTLING_S, LIMIT_S + 1, True),
        (SETTLING_S + 1, LIMIT_S + 1, False),
        (SETTLING_S + 1, LIMIT_S, True),
    ],
)
def test_the_limit_holds_once_a_cold_start_has_settled(running_s, jump_s, is_followed):
    now = 0
    limit = JumpLimit(lambda: now, LIMIT_S)
    assert limit.admit(0)
    now = running_s
    assert limit.admit(jump_s) == is_followed


def test_a_node_that_joins_refuses_at_once_says_so_once_and_follows_a_peer(caplog):
    limit = JumpLimit(lambda: 0, LIMIT_S)
    limit.hear([0])
    assert not limit.admit(9 * LIMIT_S)
    assert not limit.admit(9 * LIMIT_S)
    assert caplog.text.count("--clock-jump-max") == 1
    limit.hear([0, 9 * LIMIT_S])
    assert limit.admit(9 * LIMIT_S)


def test_clocks_may_jump_back_and_return():
    limit = JumpLimit(lambda: 0, LIMIT_S)
    limit.hear([0])
    assert limit.admit(-9 * LIMIT_S)
    assert limit.admit(0)

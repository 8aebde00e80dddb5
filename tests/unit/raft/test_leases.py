"""What a leader may conclude from its followers' acks, for each number of voters."""

import pytest

from raft.group import Settings
from raft.leases import Leadership

SETTINGS = Settings()
LEASE_S = (1 - SETTINGS.clock_drift_margin) * SETTINGS.election_min_s


@pytest.mark.parametrize(("voters", "followers_needed"), [(2, 1), (3, 1), (4, 2), (5, 2), (6, 3)])
def test_half_of_the_voters_are_no_majority(voters, followers_needed):
    """A group has an even number of voters while a replica moves."""
    leadership, others = Leadership(term=1), range(1, voters)
    for voter in others:
        leadership.progress[voter].ack_sent_at = 100.0 - voter
        leadership.progress[voter].ack_sequence = 100 - voter
    last = 100 - followers_needed
    assert leadership.quorum_time(others, 100.0) == leadership.quorum_sequence(others) == last
    assert leadership.lease_end(others, 100.0, SETTINGS) == pytest.approx(last + LEASE_S)


def test_a_read_waits_both_for_its_round_and_for_its_index():
    leadership = Leadership(term=1)
    leadership.reads = [(5, 10, "ready"), (6, 10, "unconfirmed"), (5, 11, "unapplied")]
    assert leadership.take_ready_reads(5, 10) == ["ready"]
    assert leadership.take_ready_reads(6, 11) == ["unconfirmed", "unapplied"]
    assert leadership.take_ready_reads(6, 11) == []

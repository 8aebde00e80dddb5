"""A leadership is thrown away when it ends: nothing of it reaches the next one."""

from proto.wire.messages import OutcomeUnknown, Unavailable, Written
from raft.group import LogIndex, Outcome, Role
from tests.support.partition import ABSENT, MEMBERS, World, put, read


def lead_again_before_the_outcome(world):
    """Begin another leadership; returns the callback of the proposal that the old one has in flight."""
    _, on_outcome = world.group.proposals.pop()
    world.group.follow()
    world.lead()
    return on_outcome


def test_a_follower_holds_no_leadership():
    world = World()
    assert world.replica.leadership is None
    world.lead().written(put("b"))
    world.group.follow()
    assert world.replica.leadership is None


def test_a_late_outcome_does_not_end_the_next_leadership():
    world = World().lead()
    lost = world.write(put("b"))
    world.environment.turn()
    on_outcome = lead_again_before_the_outcome(world)
    queued = world.write(put("b", ABSENT, n={"N": "2"}))
    on_outcome(Outcome.UNKNOWN, LogIndex(0))
    world.environment.turn()
    world.group.commit()
    answers = [(type(each), each.id) for each in world.link.take()]
    assert answers == [(OutcomeUnknown, lost), (Written, queued)]
    assert read(world, "b")["n"] == {"N": "2"}


def test_the_next_leadership_confirms_no_refusal_of_the_old_one():
    world = World().lead()
    world.write(put("b"))
    refused = world.write(put("b", ABSENT))
    world.environment.turn()
    lead_again_before_the_outcome(world)(Outcome.COMMITTED, LogIndex(12))
    assert world.link.take()[-1] == Unavailable(refused, "leadership not confirmed")


def test_a_replica_may_be_told_again_that_it_leads():
    world = World().lead()
    world.written(put("b"))
    world.replica.role_changed(Role.LEADER, world.group.term, MEMBERS.members[0])
    assert world.replica.status.is_leading
    world.replica.leader_ready(world.group.term)
    assert isinstance(world.written(put("c")), Written)
    assert world.replica.item_count == 2

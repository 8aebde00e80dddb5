"""Writes that were sent twice, and whose first copy arrives when the second one has been refused."""

import pytest
from msgspec import structs

from proto.wire.messages import OutcomeUnknown, Refused, Unavailable, Write, Written
from tests.support.partition import World, delete, put, read

ABSENT = "attribute_not_exists(pk)"
ID = b"r" * 16


def send(world, action, *, is_repeated, link=None):
    """Write, and commit whatever came of it; returns the answers."""
    link = link or world.link
    number = world.next_id()
    world.replica.on_write(link, Write(number, 7, ID, [action], is_repeated=is_repeated))
    world.environment.turn()
    world.group.pass_barriers()
    world.group.commit()
    return link.take()


@pytest.mark.parametrize("has_new_leader", [False, True])
def test_a_refused_write_is_not_done_by_its_late_first_copy(has_new_leader):
    world = World().lead()
    world.written(put("b", text={"S": "old"}))
    create = put("b", condition=ABSENT, text={"S": "new"})
    (refused,) = send(world, create, is_repeated=True)
    assert isinstance(refused, Refused)
    assert refused.code == "ConditionalCheckFailedException"
    world.written(delete("b"))
    if has_new_leader:
        other = World().lead()
        for entry in world.group.log:
            other.group.give(*entry)
        other.round.flush()
        world = other
    (late,) = send(world, create, is_repeated=False)
    assert isinstance(late, Refused)
    assert (late.code, late.message) == (refused.code, refused.message)
    assert read(world, "b") is None


def test_a_deletion_of_nothing_does_not_delete_what_came_later():
    world = World().lead()
    (idle,) = send(world, delete("b"), is_repeated=True)
    assert isinstance(idle, Written)
    assert not idle.is_idle  # it is remembered
    world.written(put("b"))
    (late,) = send(world, delete("b"), is_repeated=False)
    assert late.results == idle.results
    assert read(world, "b") is not None


def test_a_refusal_of_what_was_sent_once_needs_no_entry():
    world = World().lead()
    world.written(put("b"))
    entries = len(world.group.log)
    (refused,) = send(world, put("b", condition=ABSENT), is_repeated=False)
    assert isinstance(refused, Refused)
    assert len(world.group.log) == entries


def test_a_retry_does_not_share_a_refusal_that_leaves_no_trace():
    """The first copy is being refused when the third one comes; the second may still arrive."""
    world = World().lead()
    world.written(put("b"))
    create = put("b", condition=ABSENT)
    world.replica.on_write(world.link, Write(91, 7, ID, [create]))
    world.group.lease = False
    world.environment.turn()  # evaluated, and waits for leadership to be confirmed
    world.replica.on_write(world.link, Write(93, 7, ID, [create], is_repeated=True))
    answers = world.link.take()
    assert [(type(each), each.id) for each in answers] == [(Unavailable, 93)]


def test_what_was_sent_before_is_not_throttled():
    """That would be a refusal without a trace as well."""
    world = World().lead()
    feed = world.replica.leadership.feed
    feed.is_behind = lambda position: True
    (refused,) = send(world, put("b"), is_repeated=False)
    assert refused.code == "ProvisionedThroughputExceededException"
    (done,) = send(world, put("b"), is_repeated=True)
    assert isinstance(done, Written)


def test_a_large_refusal_is_remembered_without_what_it_said():
    world = World().lead()
    world.written(put("b", text={"S": "x" * 100}))
    create = structs.replace(put("b", condition=ABSENT), return_on_failure=True)
    (refused,) = send(world, create, is_repeated=True)
    assert refused.reasons[0].item is not None
    world.written(delete("b"))
    (late,) = send(world, create, is_repeated=False)
    assert isinstance(late, OutcomeUnknown)
    assert read(world, "b") is None

"""Items of a batch at their partition: in one message, each with an outcome of its own."""

import pytest

from proto.wire.messages import GetEach, OutcomeUnknown, Values, Write, Written, WrongPartition
from storagenode.replicas.log_entries import decode_entry
from tests.support.partition import ABSENT, World, delete, item, put, read


@pytest.fixture
def world():
    return World().lead()


def write_each(world, *actions, request_id=b"r" * 16):
    world.replica.on_write(
        world.link, Write(world.next_id(), 7, request_id, list(actions), each=True)
    )
    world.environment.turn()


def get_each(world, *keys, size_max=1 << 20, strong=True):
    request = GetEach(world.next_id(), 7, [key.encode() for key in keys], strong, size_max)
    world.replica.on_query(world.link, request)
    return world.link.take()[0]


def test_all_are_one_outcome_of_one_entry(world):
    world.written(put("c"))
    write_each(world, put("b", size=20), delete("c"), put("d"), delete("e"))
    world.group.commit()
    (answer,) = world.link.take()
    sizes = [(result.old_size, result.new_size) for result in answer.results]
    assert sizes == [(0, 20), (10, 0), (0, 10), (0, 0)]
    assert not answer.reasons
    assert len(decode_entry(world.group.log[-1][2]).outcomes) == 1
    assert world.replica.item_count == 2


def test_one_that_fails_leaves_the_others_alone(world):
    world.written(put("c"))
    write_each(world, put("b"), put("c", condition=ABSENT, x={"S": "new"}), put("d"))
    world.group.commit()
    (answer,) = world.link.take()
    codes = [reason.code for reason in answer.reasons]
    assert codes == ["None", "ConditionalCheckFailedException", "None"]
    assert [read(world, key) for key in "bcd"] == [item("b"), item("c"), item("d")]


def test_a_retry_is_not_done_again(world):
    write_each(world, put("b"), put("c"))
    write_each(world, put("b"), put("c"))
    world.group.commit()
    first, second = world.link.take()
    assert first.results == second.results
    world.written(delete("b"))
    write_each(world, put("b"), put("c"))
    (answer,) = world.link.take()
    assert isinstance(answer, Written)
    assert answer.results == first.results
    assert read(world, "b") is None


def test_a_retry_of_a_partly_failed_batch_is_told_that_it_was_done(world):
    write_each(world, put("b"), put("c", condition="attribute_exists(pk)"))
    world.group.commit()
    world.link.take()
    write_each(world, put("b"), put("c", condition="attribute_exists(pk)"))
    assert isinstance(world.link.take()[0], OutcomeUnknown)


def test_a_part_of_what_was_done_is_not_done_again(world):
    """The partition was split between the two."""
    write_each(world, put("b"), put("c"), put("d"))
    world.group.commit()
    world.link.take()
    world.written(delete("b"))
    write_each(world, put("b"), put("c"))
    assert isinstance(world.link.take()[0], OutcomeUnknown)
    assert read(world, "b") is None


def test_when_all_fail_nothing_is_written(world):
    write_each(world, put("b", condition="attribute_exists(pk)"), delete("c"))
    assert not world.group.proposals
    (answer,) = world.link.take()
    assert [reason.code for reason in answer.reasons] == ["ConditionalCheckFailedException", "None"]


def test_a_key_of_another_partition_refuses_all(world):
    write_each(world, put("b"), put("zz"))
    assert isinstance(world.link.take()[0], WrongPartition)
    assert isinstance(get_each(world, "b", "zz"), WrongPartition)


def test_items_are_read_until_there_are_enough(world):
    for key in "bcd":
        world.written(put(key, size=100))
    answer = get_each(world, "d", "x", "b")
    assert isinstance(answer, Values)
    assert [value is None for value in answer.values] == [False, True, False]
    assert answer.position == world.replica.applied_index
    assert len(get_each(world, "b", "c", "d", size_max=150).values) == 2
    assert len(get_each(world, "b", "c", "d", strong=False).values) == 3

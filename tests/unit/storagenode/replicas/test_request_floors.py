"""What the memory of requests keeps of the ids that it forgets."""

import math

import msgspec
import pytest

from storagenode.replicas.request_memory import (
    FLOOR_US,
    FLOORS_MAX,
    MEMORY_US,
    RememberedRequests,
    RequestMemory,
)


def id_of(sender, number):
    return sender.to_bytes(8) + number.to_bytes(8)


def forget(memory, *ids, now=0):
    for each in ids:
        memory.remember(each, now, [], now)
    memory.expire(now + MEMORY_US + 1)


def test_the_floor_is_the_highest_forgotten_id_of_its_sender_also_after_a_restart():
    memory = RequestMemory()
    memory.remember(id_of(2, 7), 0, [], 0)
    memory.expire(MEMORY_US)
    assert not memory.may_have_forgotten(id_of(2, 6))
    forget(memory, id_of(2, 5))
    stored = msgspec.msgpack.encode(memory.content())
    for each in memory, RequestMemory(msgspec.msgpack.decode(stored, type=RememberedRequests)):
        assert [each.may_have_forgotten(id_of(2, n)) for n in (5, 6, 7, 8)] == [
            True,
            True,
            True,
            False,
        ]
        assert not each.may_have_forgotten(id_of(1, 1))


@pytest.mark.parametrize(("later", "is_kept"), [(FLOOR_US, True), (FLOOR_US + 1, False)])
def test_a_floor_lasts_for_a_day(later, is_kept):
    memory = RequestMemory()
    forget(memory, id_of(1, 1))
    forget(memory, id_of(2, 1), now=later)
    assert memory.may_have_forgotten(id_of(1, 1)) == (True if is_kept else None)
    oldest_link_s = math.inf if is_kept else later / 1e6
    assert memory.link_age_s_max(later + MEMORY_US + 1) == oldest_link_s
    assert RequestMemory(memory.content(), now=7).link_age_s_max(7) == oldest_link_s


def test_ten_thousand_restarts_leave_the_floors_of_the_latest_senders():
    memory = RequestMemory()
    for life in range(1, 10_001):
        forget(memory, id_of(life, 1))
        if life % 500 == 1:  # a router that stays
            forget(memory, id_of(0, life))
        assert memory.may_have_forgotten(id_of(0, 1))
    assert len(memory.content().floors) == FLOORS_MAX
    assert memory.may_have_forgotten(id_of(10_002 - FLOORS_MAX, 1))
    assert memory.may_have_forgotten(id_of(10_001 - FLOORS_MAX, 1)) is None


def test_releases_with_and_without_floors_read_each_others_checkpoints():
    earlier = msgspec.defstruct("Earlier", ["runs", "ids", "results"], array_like=True)
    content = earlier([[5, 1]], [id_of(1, 1)], [b"\x90"])
    read = msgspec.msgpack.decode(msgspec.msgpack.encode(content), type=RememberedRequests)
    assert RequestMemory(read).get(id_of(1, 1)) == []
    stored = msgspec.msgpack.encode(msgspec.structs.replace(read, floors=[id_of(2, 1)]))
    assert msgspec.msgpack.decode(stored, type=earlier) == content

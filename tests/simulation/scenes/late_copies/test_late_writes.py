"""A connection stalls with a write in it. The router sends it another way, and the first copy comes later."""

import pytest
from msgspec import structs

from proto.wire.messages import OutcomeUnknown, Written
from storagenode.replicas import request_memory
from storagenode.replicas.request_memory import MEMORY_US
from tests.simulation.scenes.counters import addition


@pytest.mark.parametrize("late_s", [0.4 * MEMORY_US / 1e6, 1.6 * MEMORY_US / 1e6])
@pytest.mark.parametrize("is_transaction", [False, True])
def test_an_acknowledged_write_is_not_done_again(counters, late_s, is_transaction):
    world, (node, _) = counters.world, counters.leader(counters.low)
    arrives = world.now + late_s
    counters.cluster.network.strand(counters.router, node, 0.1, late_s)
    if is_transaction:
        assert counters.transact()[0] == 200
    else:
        assert counters.call("UpdateItem", addition(counters.low))[0] == 200
    world.run(arrives - 1)
    assert counters.transact()[0] == 200  # a partition forgets when it applies an entry
    assert not world.stats["stranded data read"]
    world.run(arrives + 1)
    assert world.stats["stranded data read"]
    assert counters.values() == (3, 2 + is_transaction)


def test_nor_is_it_when_its_floor_has_been_dropped(counters, monkeypatch):
    monkeypatch.setattr(request_memory, "FLOORS_MAX", 1)
    world, (node, replica) = counters.world, counters.leader(counters.low)
    memory_s, write = MEMORY_US / 1e6, counters.writes[counters.low]
    counters.cluster.network.strand(counters.router, node, 0.1, 2 * memory_s)
    assert counters.call("UpdateItem", addition(counters.low))[0] == 200
    for number in (1, 2):  # the second write of another sender leaves only that sender's floor
        counters.send(structs.replace(write, request_id=b"stranger" + number.to_bytes(8)))
        world.run(world.now + 1.2 * memory_s)
    assert replica.memory.may_have_forgotten(write.request_id) is None
    assert world.stats["stranded data read"]
    assert counters.values() == (4, 1)
    # The router's link is too old as well, and its client does not notice.
    assert counters.call("UpdateItem", addition(counters.low))[0] == 200
    assert counters.values() == (5, 1)


@pytest.mark.parametrize(("later", "expected"), [(0.0, Written), (1.2, OutcomeUnknown)])
def test_a_split_partition_does_not_redirect_what_it_may_have_done(counters, later, expected):
    """A redirect says that nothing was done, and a transaction then begins anew under another id."""
    world, answers = counters.world, []
    counters.split(counters.high)
    world.run(world.now + later * MEMORY_US / 1e6)
    for name in counters.writes:  # a partition forgets when it applies an entry
        assert counters.call("UpdateItem", addition(name))[0] == 200
    counters.send(counters.writes[counters.high], answers.append)
    counters.wait(lambda: answers)
    assert type(answers[0]) is expected
    # Nor may it be refused for lack of space or throughput.
    assert counters.replica(counters.high).knows(counters.writes[counters.high].request_id)

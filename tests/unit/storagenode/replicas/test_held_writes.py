"""Writes whose old items are not in memory."""

from proto.wire.messages import NotLeader, Refused, Unavailable, Write, Written
from proto.wire.transaction_messages import CANCEL, COMMIT, PREPARE, TransactionStep
from storagenode.engines.cold_reads import waits
from storagenode.replicas.leading import writing
from tests.support.partition import ABSENT, put, read, update
from tests.unit.storagenode.replicas.slow_engine import cold_world

ONE = {":one": {"N": "1"}}


def settle(world):
    world.environment.turn()
    while world.group.proposals:
        world.group.commit()
        world.environment.turn()
    return [(type(answer), answer.id) for answer in world.link.take()]


def test_old_items_are_read_in_threads_at_once_and_no_write_waits_for_another_item():
    world = cold_world("b", "c", "d")
    ids = [world.write(update(name, "ADD n :one", ONE)) for name in "bcd"]
    assert settle(world) == []
    assert (len(world.engine.jobs), world.replica.queued_writes) == (3, 3)
    for at in (2, 0, 0):
        world.engine.work(at)()
        assert settle(world) == [(Written, ids.pop(at))]
    assert world.engine.loop_waits == 0
    assert world.replica.leadership.writes.queued_bytes == 0


def test_keys_that_are_known_to_be_absent_take_no_thread():
    world = cold_world("b")
    world.engine.lacks = lambda key: b"new" in key
    all_new = world.write(put("new 1", ABSENT), put("new 2"))
    assert (settle(world), world.engine.jobs) == ([(Written, all_new)], [])
    mixed = world.write(put("new 3"), update("b", "ADD n :one", ONE), put("new 4"))
    assert (settle(world), len(world.engine.jobs)) == ([], 1)
    world.engine.finish()
    assert (settle(world), world.engine.loop_waits) == ([(Written, mixed)], 0)


def test_writes_of_one_item_keep_their_order_however_their_reads_end():
    world = cold_world("b", "c")
    first = world.write(put("b", n={"N": "10"}), put("c"))
    second = world.write(update("b", "ADD n :one", ONE))
    settle(world)
    while len(world.engine.jobs) > 1:
        world.engine.work(-1)()
        assert settle(world) == []
    world.engine.finish()
    assert settle(world) == [(Written, first), (Written, second)]
    world.replica._reads._reader._cold_reads = 0
    assert read(world, "b")["n"] == {"N": "11"}


def test_a_condition_is_evaluated_after_the_wait_and_a_retry_joins_the_held_write():
    world = cold_world()
    first = world.write(put("b", ABSENT), request_id=b"r" * 16)
    settle(world)
    again = world.write(put("b", ABSENT), request_id=b"r" * 16)
    other = world.write(put("b", ABSENT))
    assert settle(world) == []
    world.engine.finish()
    assert settle(world) == [(Written, first), (Written, again), (Refused, other)]


def test_held_writes_are_refused_once_when_the_leadership_ends():
    world = cold_world("b")
    ids = [world.write(put("b")), world.write(put("b"))]
    settle(world)
    world.group.follow()
    assert settle(world) == [(NotLeader, each) for each in ids]
    world.group.lead()
    world.engine.finish()
    assert settle(world) == []


def test_a_write_whose_deadline_passes_during_its_wait_is_not_done():
    world = cold_world("b")
    number = world.write(put("b"), timeout_ms=100)
    settle(world)
    world.environment.advance(0.2)
    world.engine.finish()
    assert settle(world) == [(Unavailable, number)]


def test_held_writes_are_bounded(monkeypatch):
    monkeypatch.setattr(writing, "QUEUE_REQUESTS_MAX", 2)
    monkeypatch.setattr(waits, "WAITING_MAX", 1)
    world = cold_world("b", "c")
    held, no_thread = world.write(put("b")), world.write(put("c"))
    assert settle(world) == [(Unavailable, no_thread)]
    behind = world.write(put("b"))
    settle(world)
    no_room = world.write(put("d"))
    assert settle(world) == [(Unavailable, no_room)]
    world.engine.finish()
    assert settle(world) == [(Written, held), (Written, behind)]


def step(world, kind, *actions, intent=0):
    step = TransactionStep(kind, b"t" * 16, [b"b"], intent, primary=b"a")
    world.replica.on_write(world.link, Write(world.next_id(), 7, b"", list(actions), step=step))


def test_a_cancellation_does_not_overtake_its_cold_transaction():
    world = cold_world("b")
    step(world, PREPARE, put("b"))
    step(world, CANCEL)
    assert settle(world) == []
    world.engine.finish()
    assert len(settle(world)) == 2
    assert not world.replica.transactions.prepared


def test_a_commit_that_was_acknowledged_waits_for_no_held_write():
    world = cold_world("b", "c")
    step(world, PREPARE, put("b"))
    settle(world)
    world.engine.finish()
    settle(world)
    world.write(put("c"), put("b"))
    step(world, PREPARE, put("b"))  # a late copy, which waits behind that write
    settle(world)
    assert world.replica.queued_writes == 2
    step(world, COMMIT, intent=world.replica.transactions.prepared[b"t" * 16].intent)
    world.environment.advance(0.01)
    settle(world)
    assert not world.replica.transactions.prepared

"""A request that meets a bug gets a final answer and is counted. The replica and other requests go on."""

import pytest
from msgspec.structs import replace

from datamodel.items.stored_items import pack_record
from proto.wire.feed_messages import FeedPage, ReadFeed
from proto.wire.messages import PUT, Action, Query, Refused, Unavailable, Value, Write, Written
from proto.wire.transaction_messages import COMMIT, GetTogether
from storagenode.engines.engine import DATA
from tests.support.partition import PRESENT, World, delete, get, item, put, read
from tests.unit.storagenode.replicas.test_transactions import ask, commit, decide, prepare

NO_JSON = b'{":v":{"S":"a"},{"S":"b"}}'
BAD_ACTIONS = [
    replace(put("b", PRESENT), values=NO_JSON),
    Action(PUT, b"b", NO_JSON, 10),
    Action(PUT, b"b", b"[]", 10),
    put("b", size=-1),
]


@pytest.fixture
def world():
    world = World(feed=True).lead()
    world.written(put("b"))
    return world


def bug(*_, **__):
    raise RuntimeError("bug")


def assert_failed_alone(world, answer):
    assert (type(answer), answer.code) == (Refused, "InternalServerError")
    assert world.context.failures.count == 1
    assert read(world, "b") == item("b")
    assert isinstance(world.written(put("b")), Written)


@pytest.mark.parametrize("members", [{}, {"fetch": True}])
def test_a_page_with_values_that_are_no_json(world, members):
    query = Query(9, 7, b"a", b"z", True, filter="v = :v", values=NO_JSON, **members)
    world.replica.on_query(world.link, query)
    assert_failed_alone(world, *world.link.take())


@pytest.mark.parametrize("each", [False, True])
@pytest.mark.parametrize("action", BAD_ACTIONS)
def test_a_write_between_two_others_of_one_entry(world, action, each):
    before = world.write(put("c"))
    world.replica.on_write(world.link, Write(99, 7, b"i" * 16, [put("x"), action], each=each))
    after = world.write(put("d"))
    world.environment.turn()
    assert len(world.group.proposals) == 1
    world.group.commit()
    answers = {answer.id: answer for answer in world.link.take()}
    assert type(answers[before]) is type(answers[after]) is Written
    assert [read(world, key) for key in "cxd"] == [item("c"), None, item("d")]
    assert world.replica.item_count == world.replica.feed_position == 3
    assert_failed_alone(world, answers[99])


@pytest.mark.parametrize("step", [prepare, decide])
def test_a_step_of_a_transaction_leaves_no_intent_and_no_decision(world, step):
    assert_failed_alone(world, step(world, put("x"), BAD_ACTIONS[0]))
    assert not world.replica.transactions
    assert read(world, "x") is None


def test_a_commit_is_never_refused(world, monkeypatch):
    intent = prepare(world, put("x")).position
    with monkeypatch.context() as patch:
        patch.setattr("storagenode.replicas.leading.evaluating.evaluate", bug)
        assert isinstance(ask(world, COMMIT, intent=intent)[-1], Unavailable)
    commit(world, intent)
    assert read(world, "x") == item("x")


def test_a_late_copy_of_a_failed_write_does_nothing(world, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr("storagenode.replicas.leading.evaluating.evaluate", bug)
        world.replica.on_write(world.link, Write(9, 7, b"i" * 16, [delete("b")], is_repeated=True))
        world.environment.turn()
    world.group.commit()
    world.link.take()
    assert_failed_alone(world, world.written(delete("b"), request_id=b"i" * 16))


def test_a_transactional_read_that_shares_a_barrier(world, monkeypatch):
    monkeypatch.setattr("storagenode.replicas.reads.reading.read_together", bug)
    world.group.lease = False
    world.replica.on_get_together(world.link, GetTogether(9, 7, [b"b"]))
    get(world, "b")
    world.environment.turn()
    world.group.pass_barriers()
    world.group.lease = True
    failed, other = world.link.take()
    assert isinstance(other, Value)
    assert_failed_alone(world, failed)


def test_a_reader_of_the_feed_that_is_woken_while_the_log_is_applied(world):
    world.replica.on_feed(world.link, ReadFeed(98, 7, 1, None, 1000))
    world.replica.on_feed(world.link, ReadFeed(99, 7, 1, 10, 1000))
    world.write(put("c"))
    world.environment.turn()
    world.group.commit()
    written, failed, page = world.link.take()
    assert (type(page), type(written)) == (FeedPage, Written)
    assert_failed_alone(world, failed)


def test_a_malformed_body_under_a_right_checksum_is_no_damage_and_can_be_deleted(world):
    world.engine.write([(DATA + b"c", pack_record(NO_JSON, 10, 1, 1))])
    world.replica.on_query(world.link, Query(9, 7, b"a", b"z", True, filter=PRESENT))
    assert_failed_alone(world, *world.link.take())
    assert isinstance(world.written(delete("c")), Written)
    assert read(world, "c") is None

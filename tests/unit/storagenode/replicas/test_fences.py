"""A partition of a table that moves between clusters: what its fence refuses, and the rounds of the copy."""

import pytest

from datamodel.items.key_encoding import escaped
from proto.wire.copy_messages import TOKENS_DONE, AskCopy, Token, TokenCursor, round_batch
from proto.wire.feed_messages import (
    CAUSE_EXPIRY,
    CAUSE_LOAD,
    FENCED,
    HIDDEN,
    NO_FENCE,
    TableRules,
)
from proto.wire.messages import (
    CHECK,
    Action,
    NotLeader,
    Page,
    Query,
    Refused,
    Value,
    Write,
    Written,
    WrongPartition,
)
from proto.wire.transaction_messages import (
    ASK,
    FORGET,
    PREPARE,
    REPEATED,
    GetTogether,
)
from storagenode.engines.engine import primary_and_token, token_key
from storagenode.replicas.log_entries import decode_state, encode_state
from storagenode.transactions import transaction_state
from storagenode.workers.conversions import reports
from storagenode.workers.conversions.reports import CopyReports
from tests.support.partition import World, delete, get, item, put, read
from tests.unit.storagenode.replicas.test_transactions import (
    DIGEST,
    OTHER,
    TOKEN,
    commit,
    decide,
    prepare,
    step,
)


def propose_rules(world, **rules):
    known = world.replica.feed.rules
    version = 1 if known is None else known.version + 1
    world.replica.configure_rules(TableRules(version, ["pk"], **rules), lambda done: None)
    world.environment.turn()


def configured(world, **rules):
    propose_rules(world, **rules)
    world.group.commit()
    return world


@pytest.fixture
def world():
    world = World().lead()
    world.written(put("b"), request_id=b"r" * 16)
    return world


def is_fenced(answer):
    return isinstance(answer, WrongPartition) and answer.child is None


def answer_to(world, send, request):
    send(world.link, request)
    world.environment.turn()
    world.group.commit()
    (answer,) = world.link.take()
    return answer


def report(world, **members):
    answerer = CopyReports(world.engine, lambda: None, lambda replica: None)
    answerer.answer(world.replica, world.link, AskCopy(0, 7, **members))
    (answer,) = world.link.take()
    return answer


def load(world, *actions, number=1, writer=1, timestamp=0):
    batch = round_batch(writer, number, timestamp)
    write = Write(world.next_id(), 7, b"", list(actions), cause=CAUSE_LOAD, batch=batch)
    return answer_to(world, world.replica.on_write, write)


# --- the fence ---


def test_a_fence_refuses_writes_expiry_and_strong_reads_until_it_is_lifted(world):
    configured(world, fence=FENCED)
    replica = world.replica
    assert is_fenced(world.written(put("c")))
    expiry = Write(1, 7, b"e" * 16, [delete("b")], cause=CAUSE_EXPIRY)
    assert is_fenced(answer_to(world, replica.on_write, expiry))
    get(world, "b")
    assert is_fenced(*world.link.take())
    assert is_fenced(answer_to(world, replica.on_query, Query(1, 7, b"a", b"z", True)))
    assert is_fenced(answer_to(world, replica.on_get_together, GetTogether(1, 7, [b"b"])))
    assert read(world, "b", strong=False) == item("b")
    configured(world, fence=NO_FENCE)
    assert isinstance(world.written(put("c")), Written)
    assert read(world, "c") == item("c")


def test_a_hidden_partition_shows_its_items_only_to_the_copy(world):
    configured(world, fence=HIDDEN)
    get(world, "b", strong=False)
    assert is_fenced(*world.link.take())
    scan = Query(1, 7, b"a", b"z", True, passes_fence=True)
    page = answer_to(world, world.replica.on_query, scan)
    assert (type(page), page.count, world.replica.status.load.reads) == (Page, 1, 0)


def test_a_write_that_was_done_before_the_fence_gets_its_outcome_again(world):
    configured(world, fence=FENCED)
    assert isinstance(world.written(put("b"), request_id=b"r" * 16), Written)


def test_a_fence_that_is_only_proposed_refuses_writes_but_is_not_reported(world):
    propose_rules(world, fence=FENCED)
    world.group.synced()
    world.write(put("c"))
    world.environment.turn()
    assert is_fenced(*world.link.take())
    assert not report(world).is_final


def test_a_read_that_has_waited_for_leadership_meets_the_fence_that_came_meanwhile(world):
    world.group.lease = False
    get(world, "b")
    configured(world, fence=FENCED)
    world.group.pass_barriers()
    assert is_fenced(*world.link.take())


def test_a_replica_that_starts_from_a_checkpoint_has_the_fence(world):
    capture = configured(world, fence=FENCED).replica.capture()
    state = decode_state(encode_state(capture.state))
    again = World(state=state, index=capture.index, term=capture.term).lead()
    get(again, "b")
    assert is_fenced(*again.link.take())
    assert is_fenced(again.written(put("c")))


def test_a_prepared_transaction_ends_behind_the_fence_and_no_other_begins(world):
    intent = prepare(world, put("c")).position
    configured(world, fence=FENCED)
    assert step(world, PREPARE, put("c"), primary=b"a").position == intent
    assert is_fenced(prepare(world, put("d"), transaction=OTHER))
    assert is_fenced(decide(world, put("d"), transaction=OTHER))
    assert isinstance(step(world, ASK, transaction=OTHER), Written)
    assert not report(world).is_final
    assert isinstance(commit(world, intent), Written)
    assert read(world, "c", strong=False) == item("c")
    assert report(world).is_final


def test_a_table_that_is_being_deleted_treats_transactions_as_a_fence_does(world):
    """Its last backup and its other regions have been promised all that was acknowledged."""
    intent = prepare(world, put("c")).position
    configured(world, is_closing=True)
    assert is_fenced(prepare(world, put("d"), transaction=OTHER))
    assert is_fenced(decide(world, put("d"), transaction=OTHER, participants=[]))
    assert is_fenced(decide(world, put("d"), transaction=OTHER))
    assert isinstance(commit(world, intent), Written)
    assert (read(world, "c"), read(world, "d")) == (item("c"), None)


def test_a_primary_is_final_as_soon_as_it_may_forget_its_decisions(world):
    decide(world, put("c"))
    configured(world, fence=FENCED)
    step(world, FORGET)
    assert not report(world).is_final
    world.environment.turn()
    world.group.commit()
    assert report(world).is_final


def test_a_transaction_that_was_done_under_its_token_is_recognised_behind_the_fence(world):
    members = {"token": TOKEN, "digest": DIGEST, "participants": []}
    decide(world, put("c"), **members)
    configured(world, fence=FENCED)
    assert decide(world, put("c"), transaction=OTHER, **members).outcome == REPEATED


def test_a_leader_without_a_lease_reports_only_once_it_is_confirmed(world):
    world.group.lease = False
    CopyReports(world.engine, lambda: None, lambda replica: None).answer(
        world.replica, world.link, AskCopy(0, 7)
    )
    world.environment.turn()
    assert world.link.take() == []
    world.group.follow()
    world.group.pass_barriers(confirmed=False)
    assert [type(answer) for answer in world.link.take()] == [NotLeader]


# --- rounds ---


@pytest.fixture
def target():
    return configured(World().lead(), fence=HIDDEN, is_loading=True)


def test_a_target_takes_no_write_of_an_earlier_round_or_writer_nor_any_after_the_load(target):
    assert isinstance(load(target, put("b"), put("c"), number=5), Written)
    assert isinstance(load(target, delete("c"), number=5), Written)
    assert isinstance(load(target, put("c"), number=4), Refused)
    assert isinstance(load(target, writer=2), Written)
    assert isinstance(load(target, put("c"), number=6), Refused)
    assert is_fenced(target.written(put("c")))
    configured(target)
    assert isinstance(load(target, put("c"), writer=3), Refused)
    assert (read(target, "b"), read(target, "c"), target.replica.item_count) == (item("b"), None, 1)


def test_a_round_moves_the_clock_of_the_target_past_that_of_the_source(target):
    ahead = target.replica.timestamp + 3_600_000_000
    load(target, timestamp=ahead)
    configured(target).written(put("b"))
    assert target.replica.timestamp > ahead


def test_a_token_that_came_with_a_round_is_known_to_the_target(target):
    load(target, Action(CHECK, b"c", TOKEN + DIGEST))
    configured(target)
    repeated = decide(target, put("c"), token=TOKEN, digest=DIGEST, participants=[])
    assert repeated.outcome == REPEATED
    get(target, "c")
    assert target.link.take() == [Value(target.next_id() - 1, None, target.group.index)]


# --- the source ---


def done_under_token(world, number):
    token = bytes([number]) * 16
    decide(world, put("c"), transaction=token, token=token, digest=DIGEST, participants=[])
    return Token(b"c", token, DIGEST)


def test_tokens_are_reported_page_by_page_and_as_they_come(world, monkeypatch):
    old = [done_under_token(world, number) for number in (5, 6, 7)]
    first = report(world, tokens=TokenCursor(), tokens_max=2)
    assert first.tokens == old[:2]
    new = done_under_token(world, 1)
    second = report(world, tokens=first.token_cursor, tokens_max=2)
    assert (second.tokens, second.token_cursor.after) == ([new, old[2]], TOKENS_DONE)
    assert report(world, tokens=second.token_cursor, tokens_max=2).tokens == []
    # Notes that have grown too many are given up, and the pages begin again.
    monkeypatch.setattr(transaction_state, "RECENT_TOKENS_MAX", 1)
    newer = [done_under_token(world, number) for number in (2, 3)]
    assert report(world, tokens=second.token_cursor, tokens_max=9).tokens == [new, *newer, *old]


@pytest.mark.parametrize("primary", [b"c", b"\0\1\0\xff\0", escaped(b"a\0") + b"\1"])
def test_a_tokens_key_gives_its_primary_back(primary):
    token = b"\0\1" * 8
    assert primary_and_token(token_key(1, primary, token)) == (primary, token)


def test_the_feed_is_kept_for_the_copy_up_to_a_bound(world, monkeypatch):
    consumer, replica = CopyReports(world.engine, lambda: None, lambda _: None), world.replica
    assert consumer.needs_from(replica) is None
    configured(world, is_copied=True)
    replica.flushed_feed_position = 100
    assert consumer.needs_from(replica) == 1
    for copied in (40, 30):
        consumer.answer(replica, world.link, AskCopy(0, 7, copied))
        assert consumer.needs_from(replica) == 41
    monkeypatch.setattr(reports, "BACKLOG_MAX", 10)
    assert consumer.needs_from(replica) == 91

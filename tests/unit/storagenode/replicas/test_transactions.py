"""Steps of transactions at a participant: intents, decisions, tokens, and what all others see of them."""

import msgspec
import pytest

from proto.wire.feed_messages import GlobalIndexRule, StreamRule, TableRules
from proto.wire.items import unpack_item
from proto.wire.messages import CHECK, Action, Behind, Refused, Unavailable, Value, Write, Written
from proto.wire.transaction_messages import (
    ABANDONED_S,
    ASK,
    CANCEL,
    CANCELLED,
    CHANGING,
    COMMIT,
    COMMITTED,
    DECIDE,
    FORGET,
    PART_LOST,
    PREPARE,
    REPEATED,
    TRY,
    GetTogether,
    Participant,
    StepReceived,
    Together,
    TransactionAt,
    TransactionStep,
)
from storagenode.engines.engine import TOKENS
from storagenode.replicas.leading.deferred_steps import WAIT_S
from storagenode.replicas.log_entries import decode_state, encode_state
from storagenode.replicas.reads.reading import BEHIND_WAIT_S, INTENT_WAIT_S
from storagenode.transactions import transaction_state
from tests.support.partition import ABSENT, World, delete, get, item, put, read, update

ROUTER = b"a router"
T, OTHER = (ROUTER + number.to_bytes(8, "big") for number in (5, 6))
OLDER, ELSEWHERE_BEGUN = ROUTER + bytes(8), b"another " + bytes(8)
TOKEN, DIGEST = b"k" * 16, b"d" * 16
ELSEWHERE = [Participant(77, [b"elsewhere"])]


@pytest.fixture
def world():
    world = World().lead()
    world.written(put("b", n={"N": "1"}))
    world.written(put("c", n={"N": "1"}))
    return world


def ask(world, kind, *actions, transaction=T, link=None, request_id=b"", **members):
    """Send a step; what is answered at once."""
    members.setdefault("keys", [] if actions else [b"b"])
    step = TransactionStep(kind, transaction, **members)
    link = link or world.link
    world.replica.on_write(link, Write(world.next_id(), 7, request_id, list(actions), step=step))
    world.environment.turn()
    return link.take()


def step(world, kind, *actions, **members):
    """Send a step, commit what it does, and return its answer."""
    answers = ask(world, kind, *actions, **members)
    if not answers or isinstance(answers[-1], StepReceived):
        world.environment.advance(WAIT_S)
        world.group.commit()
        answers = world.link.take()
    (answer,) = answers
    return answer


def prepare(world, *actions, **members):
    """As at a participant."""
    return step(world, PREPARE, *actions, primary=b"a", **members)


def decide(world, *actions, transaction=T, **members):
    """As at the primary partition, with a participant elsewhere."""
    members.setdefault("request_id", transaction)
    members.setdefault("participants", ELSEWHERE)
    return step(world, DECIDE, *actions, transaction=transaction, **members)


def commit(world, intent, **members):
    return step(world, COMMIT, intent=intent, **members)


def shown(answer):
    assert isinstance(answer, Value)
    return msgspec.json.decode(unpack_item(answer.value)[0])


def more(key, **kwargs):
    return update(key, "ADD n :one", {":one": {"N": "1"}}, **kwargs)


def test_what_is_prepared_is_seen_by_nobody_until_it_is_committed(world):
    prepared = prepare(world, more("b"), put("d"))
    assert isinstance(prepared, Written)
    assert [(r.old_size, r.new_size > 0) for r in prepared.results] == [(10, True), (0, True)]
    assert prepared.position == world.group.index
    assert read(world, "b") == item("b", n={"N": "1"})
    assert read(world, "d") is None
    assert world.replica.item_count == 2
    assert isinstance(commit(world, prepared.position), Written)
    assert read(world, "b") == item("b", n={"N": "2"})
    assert read(world, "d") == item("d")
    assert world.replica.item_count == 3


def test_a_write_that_meets_an_intent_is_refused_and_one_beside_it_is_not(world):
    intent = prepare(world, more("b"), Action(CHECK, b"c", b"{}")).position
    for action in (put("b"), more("b"), delete("b"), put("c")):
        answer = world.written(action) if action is None else None
        world.write(action)
        world.environment.turn()
        (answer,) = world.link.take()
        assert (answer.code, answer.message) == (
            "TransactionConflictException",
            "Transaction is ongoing for the item",
        )
    assert isinstance(world.written(put("e")), Written)
    step(world, CANCEL, intent=intent)
    assert isinstance(world.written(put("b", n={"N": "9"})), Written)
    assert isinstance(world.written(put("c")), Written)
    assert read(world, "b") == item("b", n={"N": "9"})


def test_transactions_that_meet_are_told_item_by_item(world):
    prepare(world, more("b"))
    answer = prepare(world, more("b"), put("c", condition=ABSENT), put("d"), transaction=OTHER)
    assert isinstance(answer, Refused)
    assert answer.code != "TransactionCanceledException" or [r.code for r in answer.reasons] == [
        "TransactionConflict",
        "ConditionalCheckFailed",
        "None",
    ]


def test_a_refusal_by_an_intent_that_is_only_proposed_waits_for_it(world):
    assert ask(world, PREPARE, more("b"), primary=b"b") == []
    world.group.synced()
    world.write(put("b"))
    world.environment.turn()
    assert world.link.take() == []
    world.group.commit()
    prepared, refused = world.link.take()
    assert isinstance(prepared, Written)
    assert refused.code == "TransactionConflictException"


def test_an_intent_that_is_lost_with_its_leader_is_no_intent(world):
    assert ask(world, PREPARE, more("b"), primary=b"b") == []
    world.group.follow()
    world.link.take()
    world.group.lead()
    assert isinstance(world.written(put("b")), Written)


def test_preparing_twice_is_preparing_once(world):
    first = prepare(world, more("b"))
    again = prepare(world, more("b"))
    assert (again.position, again.results) == (first.position, first.results)
    commit(world, first.position)
    assert read(world, "b") == item("b", n={"N": "2"})


def test_a_decision_does_the_primarys_own_part_once_however_often_it_comes(world):
    for _ in range(3):
        answer = decide(world, more("b"), put("d"))
        assert [r.new_size > 0 for r in answer.results] == [True, True]
    assert world.replica.transactions.decided[T].primary == b"b"
    step(world, FORGET)
    world.written(put("e"))
    assert not world.replica.transactions.decided
    assert isinstance(decide(world, more("b"), put("d")), Written)
    assert read(world, "b") == item("b", n={"N": "2"})


def test_the_primary_decides_nothing_that_it_cannot_do(world):
    prepare(world, put("c"), transaction=ELSEWHERE_BEGUN)
    for kind in (TRY, DECIDE):
        answer = step(
            world, kind, put("b", condition=ABSENT), put("c"), put("d"), participants=ELSEWHERE
        )
        assert [r.code for r in answer.reasons] == [
            "ConditionalCheckFailed",
            "TransactionConflict",
            "None",
        ]
    assert not world.replica.transactions.decided


def test_a_try_returns_the_outcome_and_changes_nothing(world):
    answer = step(world, TRY, more("b"))
    assert [r.new_size > 0 for r in answer.results] == [True]
    assert read(world, "b") == item("b", n={"N": "1"})
    assert not world.replica.transactions


def test_a_late_prepare_makes_an_intent_that_a_commitment_does_not_mean(world):
    intent = prepare(world, more("b")).position
    step(world, CANCEL, intent=intent)
    late = prepare(world, more("b")).position
    assert late > intent
    commit(world, intent)
    assert read(world, "b") == item("b", n={"N": "1"})
    assert world.replica.transactions.prepared[T].intent == late


def test_a_participant_does_its_part_once(world):
    intent = prepare(world, more("c")).position
    for _ in range(3):
        assert isinstance(commit(world, intent, keys=[b"c"]), Written)
    assert read(world, "c") == item("c", n={"N": "2"})
    assert isinstance(world.written(put("c")), Written)


def test_late_copies_of_both_steps_undo_no_write_while_the_commitment_is_only_proposed(world):
    def propose():
        world.environment.turn()
        world.environment.advance(WAIT_S)
        world.group.synced()

    intent = prepare(world, more("b")).position
    ask(world, COMMIT, intent=intent)
    propose()
    world.write(put("b", n={"N": "9"}))
    propose()
    ask(world, PREPARE, more("b"), primary=b"a")
    propose()
    ask(world, COMMIT, intent=intent)
    propose()
    world.group.commit()
    world.link.take()
    assert read(world, "b") == item("b", n={"N": "9"})
    assert not world.replica.transactions


def test_an_ask_returns_the_outcome_of_the_transaction(world):
    decide(world, more("b"))
    answer = step(world, ASK)
    assert (answer.outcome, answer.participants) == (COMMITTED, ELSEWHERE)
    assert isinstance(step(world, ASK, transaction=OTHER), Written)
    assert step(world, ASK, transaction=OTHER).outcome == CANCELLED


def test_what_somebody_was_told_is_not_committed_never_is(world):
    """Nor is what the same router began before it; what it begins later is, and so is what others do."""
    step(world, ASK)
    for late in (T, OLDER):
        assert decide(world, more("b"), transaction=late).outcome == CANCELLED
    assert step(world, ASK, transaction=OLDER).outcome == CANCELLED
    assert read(world, "b") == item("b", n={"N": "1"})
    for transaction in (OTHER, ELSEWHERE_BEGUN):
        assert isinstance(decide(world, more("b"), transaction=transaction), Written)
    assert read(world, "b") == item("b", n={"N": "3"})


def test_a_decision_that_meets_a_question_on_its_way_waits_for_it(world):
    assert ask(world, ASK) == []
    world.group.synced()
    assert ask(world, DECIDE, more("b"), participants=ELSEWHERE, request_id=T) == []
    world.group.commit()
    asked, decided = world.link.take()
    assert isinstance(asked, Written)
    assert decided.outcome == CANCELLED


def test_a_question_under_the_decisions_own_id_keeps_it_from_being_taken_late(world):
    """Who sent a decision several times makes sure of it so: it hears the outcome, or there will be none."""
    done = decide(world, more("b"))
    assert step(world, ASK, request_id=T).results == done.results
    assert step(world, ASK, transaction=OTHER, request_id=OTHER).results == []
    assert not isinstance(decide(world, more("b"), transaction=OTHER), TransactionAt | Refused)
    assert read(world, "b") == item("b", n={"N": "2"})


@pytest.mark.parametrize("participants", [ELSEWHERE, []])
def test_the_same_request_under_a_token_is_done_once_and_another_is_refused(world, participants):
    def send(digest, transaction, kind=DECIDE):
        return step(
            world, kind, more("b"), token=TOKEN, digest=digest, transaction=transaction,
            participants=participants, request_id=transaction if kind == DECIDE else b"",
        )  # fmt: skip

    assert isinstance(send(DIGEST, T), Written)
    for kind in (DECIDE, TRY):
        again = send(DIGEST, OTHER, kind)
        assert again.outcome == REPEATED
        assert (again.participants, again.transaction) == (
            (participants, T) if participants else ([], b"")
        )
        assert send(b"x" * 16, OTHER, kind).code == "IdempotentParameterMismatchException"
    step(world, FORGET)
    world.written(put("e"))
    again = send(DIGEST, OTHER)
    assert (again.outcome, again.participants) == (REPEATED, [])
    assert read(world, "b") == item("b", n={"N": "2"})


def test_a_request_whose_first_try_is_under_way_is_told_so(world):
    members = {"token": TOKEN, "primary": b"a"}
    step(world, PREPARE, more("b"), digest=DIGEST, **members)
    for kind in (PREPARE, TRY, DECIDE):
        answer = step(world, kind, more("b"), digest=DIGEST, transaction=OTHER, **members)
        assert answer.code == "TransactionInProgressException"
        answer = step(world, kind, more("b"), digest=b"x" * 16, transaction=OTHER, **members)
        assert answer.code == "TransactionInProgressException"  # the first may still be cancelled


def test_a_token_that_is_only_proposed_counts(world):
    members = {"token": TOKEN, "digest": DIGEST}
    assert ask(world, DECIDE, more("b"), **members) == []
    world.group.synced()
    assert ask(world, DECIDE, more("b"), **members) == []
    world.group.commit()
    first, second = world.link.take()
    assert isinstance(first, Written)
    assert second.outcome == REPEATED
    assert read(world, "b") == item("b", n={"N": "2"})


def age(world):
    world.replica.deciding.age_tokens()
    world.environment.turn()
    world.group.commit()


def test_tokens_are_forgotten_two_generations_later(world):
    def again():
        return step(world, DECIDE, more("b"), token=TOKEN, digest=DIGEST)

    again()
    for _ in range(2):
        assert isinstance(again(), TransactionAt)
        age(world)
    assert isinstance(again(), Written)
    assert read(world, "b") == item("b", n={"N": "3"})


def test_a_late_decision_is_refused_when_the_tokens_of_its_time_are_forgotten(world):
    step(world, ASK)
    for _ in range(3):
        age(world)
    assert decide(world, put("c")).outcome == CANCELLED


def test_a_late_decision_is_refused_when_its_router_is_forgotten(world):
    step(world, ASK, transaction=OTHER, timestamp=50)
    step(world, ASK, timestamp=70)  # an older transaction, at a participant with a fast clock
    state, most = world.replica.transactions, transaction_state.GIVEN_UP_MAX
    for count in range(1, 10_001):
        state.change([transaction_state.GivenUp(count.to_bytes(8) + bytes(8), intent_us=60)], 0)
        assert (state.is_given_up(T), len(state.given_up)) == (count < most, min(count + 1, most))
    assert state.divide(b"z").floor_us == 70
    stored = decode_state(encode_state(world.replica.capture().state))
    copy = World(engine=world.engine, state=stored, index=world.group.index, term=world.group.term)
    refusal = decide(copy.lead(), put("c"), timestamp=99, oldest_intent_us=70)
    assert (refusal.outcome, refusal.timestamp) == (CANCELLED, 70)
    later = decide(copy, put("c"), transaction=ELSEWHERE_BEGUN, timestamp=99, oldest_intent_us=71)
    assert isinstance(later, Written)


def test_what_an_older_release_has_given_up_is_read():
    stored = msgspec.msgpack.encode([[], [], 3, [[7, T, 2]]])
    state = msgspec.msgpack.decode(stored, type=transaction_state.TransactionState)
    assert transaction_state.Transactions(state).is_given_up(T)


def test_intents_decisions_and_what_was_given_up_go_with_the_state(world):
    intent = prepare(world, more("b")).position
    decide(world, put("c"), transaction=ELSEWHERE_BEGUN)
    step(world, ASK, transaction=OTHER)
    state = decode_state(encode_state(world.replica.capture().state))
    copy = World(engine=world.engine, state=state, index=world.group.index, term=world.group.term)
    copy.lead()
    assert copy.replica.transactions.locked == {b"b": T}
    assert decide(copy, put("c"), transaction=OTHER, request_id=b"").outcome == CANCELLED
    assert step(copy, ASK, transaction=ELSEWHERE_BEGUN).participants == ELSEWHERE
    copy.write(put("b"), request_id=b"another" + bytes(9))
    copy.environment.turn()
    assert copy.link.take()[0].code == "TransactionConflictException"
    assert isinstance(commit(copy, intent), Written)
    assert read(copy, "b") == item("b", n={"N": "2"})


def test_a_partition_without_transactions_keeps_nothing_of_them(world):
    world.written(put("b"))
    assert not world.replica.transactions
    assert not list(world.engine.iterate(TOKENS, TOKENS + b"\xff"))


# --- reads ---


def together(world, *keys, only_versions=False, size_max=0):
    names = [key.encode() for key in keys]
    request = GetTogether(world.next_id(), 7, names, 0, size_max, only_versions)
    world.replica.on_get_together(world.link, request)
    (answer,) = world.link.take()
    assert isinstance(answer, Together)
    return answer


def test_items_are_read_together_with_versions_that_change_with_them(world):
    first = together(world, "b", "c", "x")
    assert [r is None for r in first.records] == [False, False, True]
    assert together(world, "b", "c", "x", only_versions=True).versions == first.versions
    world.written(more("c"))
    second = together(world, "b", "c", "x", only_versions=True)
    assert [a == b for a, b in zip(first.versions, second.versions, strict=True)] == [
        True, False, True,
    ]  # fmt: skip
    assert second.records == []


def test_an_item_that_came_and_went_has_another_version(world):
    before = together(world, "x").versions
    world.written(put("x"))
    world.written(delete("x"))
    assert together(world, "x").versions != before


def test_the_version_of_an_absent_item_is_the_same_in_every_process(world):
    # These two have one CRC-32, modulo 256; Python's own hash differs from process to process.
    before = together(world, "cv", "da", "x").versions
    world.written(put("cv"))
    world.written(delete("cv"))
    after = together(world, "cv", "da", "x").versions
    assert after[0] == after[1] != before[1]
    assert after[2] == before[2]


def test_what_will_change_is_told_and_what_is_only_checked_is_not(world):
    intent = prepare(world, more("b"), Action(CHECK, b"c", b"{}")).position
    versions = together(world, "b", "c").versions
    assert versions[0] == CHANGING
    assert versions[1] != CHANGING
    # Committed and not applied yet: the old item is still what is read, so it must not count.
    ask(world, COMMIT, intent=intent)
    assert together(world, "b").versions == [CHANGING]
    world.environment.turn()
    world.group.commit()
    world.link.take()
    assert together(world, "b").versions != [CHANGING]


# --- what clients may know already ---


def test_a_commit_is_acknowledged_before_it_is_done_and_reads_wait_for_it(world):
    intent = prepare(world, more("b")).position
    get(world, "b")
    assert isinstance(world.link.take()[0], Value)  # nobody can know of a decision yet
    assert isinstance(ask(world, COMMIT, intent=intent)[0], StepReceived)
    get(world, "b")
    get(world, "b", strong=False, after=intent)
    assert world.link.take() == []
    get(world, "c")
    assert isinstance(world.link.take()[0], Value)
    world.environment.turn()
    world.write(put("b", n={"N": "9"}, condition="n = :two", values={":two": {"N": "2"}}))
    world.group.commit()
    first, second, done = world.link.take()
    assert shown(first) == shown(second) == item("b", n={"N": "2"})
    assert isinstance(done, Written)
    world.group.commit()
    assert isinstance(world.link.take()[0], Written)


def test_an_acknowledged_step_is_applied_with_the_next_entry_or_soon(world):
    intent = prepare(world, more("b")).position
    ask(world, COMMIT, intent=intent)
    assert not world.group.proposals
    world.environment.advance(WAIT_S)
    assert len(world.group.proposals) == 1
    world.group.commit()
    world.link.take()
    intent = prepare(world, more("b")).position
    ask(world, COMMIT, intent=intent)
    world.write(more("b"))
    world.environment.turn()
    assert len(world.group.proposals) == 1
    world.group.commit()
    world.link.take()
    assert read(world, "b") == item("b", n={"N": "4"})


def test_a_leader_whose_lease_is_uncertain_says_nothing_before_it_is_done(world):
    intent = prepare(world, more("b")).position
    world.group.lease = False
    assert ask(world, COMMIT, intent=intent) == []


def test_a_new_leader_shows_nothing_that_an_earlier_one_may_have_committed(world):
    intent = prepare(world, more("b")).position
    assert world.replica.deciding.age_s(T, intent) < ABANDONED_S
    ask(world, COMMIT, intent=intent)
    world.group.follow()
    world.link.take()
    world.group.lead()
    assert world.replica.deciding.age_s(T, intent) >= ABANDONED_S
    get(world, "b")
    assert world.link.take() == []
    world.environment.advance(INTENT_WAIT_S)
    assert isinstance(world.link.take()[0], Unavailable)
    get(world, "b")
    ask(world, COMMIT, intent=intent)
    world.group.commit()
    assert shown(world.link.take()[0]) == item("b", n={"N": "2"})


def test_a_follower_shows_no_item_with_an_intent_to_who_may_have_seen_a_newer_one(world):
    intent = prepare(world, more("b")).position
    world.group.follow()
    get(world, "b", strong=False)
    assert isinstance(world.link.take()[0], Value)
    get(world, "b", strong=False, after=intent)
    assert world.link.take() == []
    world.environment.advance(BEHIND_WAIT_S)
    assert isinstance(world.link.take()[0], Behind)


def test_too_much_is_not_read(world):
    assert len(together(world, "b", "c", size_max=10).records) == 1


def test_a_plain_read_is_not_held_up_by_an_intent(world):
    prepare(world, more("b"))
    get(world, "b")
    (answer,) = world.link.take()
    assert shown(answer) == item("b", n={"N": "1"})


def test_an_action_that_could_never_be_committed_is_not_prepared():
    world = World(feed=True).lead()
    world.written(put("b", v={"S": "x" * 600_000}))
    assert prepare(world, put("b", v={"S": "y" * 600_000})).code == "ValidationException"
    assert isinstance(prepare(world, put("b", v={"S": "y" * 400_000})), Written)


@pytest.mark.parametrize("is_deposed", [False, True])
def test_a_commit_that_fills_several_entries_does_each_action_once(is_deposed):
    world, keys = World(feed=True).lead(), "bcdefghi"
    for key in keys:
        world.written(put(key, v={"S": "x" * 300_000}))
    intent = prepare(world, *map(put, keys[::2]), *map(delete, keys[1::2])).position
    ask(world, COMMIT, intent=intent)
    world.group.commit(1)
    assert len(keys) < world.replica.feed_position < 2 * len(keys)
    if is_deposed:
        world.group.follow()
        world.group.lead()
        ask(world, COMMIT, intent=intent)
    number = get(world, "i")
    assert not world.link.take()
    while world.group.proposals:
        world.group.commit()
    value, written = world.link.take()
    assert (value.id, value.value, type(written)) == (number, None, Written)
    assert [read(world, key) for key in keys[::2]] == [item(key) for key in keys[::2]]
    assert (world.replica.item_count, world.replica.feed_position) == (4, 2 * len(keys))
    assert not world.replica.transactions


@pytest.mark.parametrize(
    "consumer",
    [
        {"stream": StreamRule("label", "NEW_AND_OLD_IMAGES")},
        {
            "stream": StreamRule("label", "OLD_IMAGE"),
            "global_indexes": [GlobalIndexRule(1, "index", [("g", "S")], [], ["pk", "g", "v"])],
        },
    ],
    ids=["stream", "index"],
)
@pytest.mark.parametrize(("share", "is_prepared"), [(0.48, True), (0.51, False)])
def test_what_is_prepared_fits_into_the_log_under_any_later_rules(consumer, share, is_prepared):
    world, key = World().lead(), "b" * 20 + "\0\1"
    length = int(share * world.group.payload_bytes_max / len("\\u0001"))
    old, new = ({"g": {"S": "g"}, "v": {"S": each * length}} for each in "\1\2")
    world.written(put(key, **old))
    prepared = prepare(world, put(key, **new))
    world.replica.configure_rules(TableRules(1, ["pk"], **consumer), lambda done: None)
    world.environment.turn()
    world.group.commit()
    commit(world, prepared.position)
    assert not world.replica.transactions
    assert isinstance(prepared, Written) == world.replica.feed_position == is_prepared
    assert read(world, key) == item(key, **(new if is_prepared else old))


# --- after a recovery ---


def test_a_state_of_1_0_0rc1_doubts_nothing_and_that_release_reads_todays():
    class Earlier(msgspec.Struct, array_like=True):
        prepared: list
        decided: list
        generation: int
        given_up: list
        floor_us: int

    earlier = Earlier([], [], 3, [], 9)
    stored = msgspec.msgpack.encode(earlier)
    state = msgspec.msgpack.decode(stored, type=transaction_state.TransactionState)
    assert not transaction_state.Transactions(state).may_have_lost(10, 20)
    stored = msgspec.msgpack.encode(transaction_state.after_loss(state, 10, 20))
    assert msgspec.msgpack.decode(stored, type=Earlier) == earlier


def test_a_partition_doubts_the_decisions_from_its_last_entry_until_some_time_after_its_recovery():
    state = transaction_state.after_loss(transaction_state.TransactionState(), 10, 20)
    may_have_lost = transaction_state.Transactions(state).may_have_lost
    end = 20 + transaction_state.DOUBT_US
    found = [may_have_lost(decided, 2 * end) for decided in (10, 11, end, end + 1)]
    assert found == [False, True, True, False]
    for unknown_or_ahead in (0, 2 * end):
        assert may_have_lost(unknown_or_ahead, end)
        assert not may_have_lost(unknown_or_ahead, end + 1)
    assert transaction_state.after_loss(state, 30, end).doubted_us[0] == 10
    assert transaction_state.after_loss(state, 30, end + 1).doubted_us[0] == 30


def test_each_part_of_a_split_intent_would_find_a_receipt(world):
    world.replica.leadership.transactions._view.doubted_us = (0, 1 << 62)
    intent = prepare(world, more("b"), more("c")).position
    assert isinstance(commit(world, intent), Written)
    for keys in ([b"b", b"c"], [b"b"], [b"c"]):
        assert isinstance(commit(world, intent, keys=keys), Written)
    assert commit(world, intent + 1).code == PART_LOST
    assert isinstance(commit(world, 0), Written), "a question for the position"

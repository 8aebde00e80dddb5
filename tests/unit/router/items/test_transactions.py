"""Transactions in a router: the response that a client gets for each answer of the partitions.

How transactions are carried out under faults is the simulation's to show; wrong requests are the corpus's.
"""

import asyncio
import gc
import json
from contextlib import nullcontext
from types import SimpleNamespace

import pytest

from datamodel.errors import InternalServerError
from proto.wire.messages import (
    ActionResult,
    Get,
    OutcomeUnknown,
    Reason,
    Refused,
    Unavailable,
    Write,
    Written,
    WrongPartition,
)
from proto.wire.transaction_messages import (
    ASK,
    CANCEL,
    CANCELLED,
    CHANGING,
    COMMIT,
    DECIDE,
    FORGET,
    PREPARE,
    REPEATED,
    TRY,
    GetTogether,
    Together,
    TransactionAt,
)
from router.transactions.endings import cancelled
from router.transactions.partition_requests import ask_partition
from router.transactions.read_coordinator import INTENT_PAUSES_S
from router.transactions.write_coordinator import ATTEMPTS_MAX
from runtime.cluster.catalog import CatalogUnavailable
from tests.support.old_forms import spelled_digests
from tests.unit.router.harness import Harness, partitions, table

CONFLICT = "Transaction is ongoing for the item"
MISMATCH = "IdempotentParameterMismatchException"


@pytest.fixture
def harness():
    """A table of one partition, and one of four."""
    return (
        Harness()
        .add_table()
        .add_table(table("Wide", table_id=301), count=4, first_group=10)
        .add_tokens()
    )


def put(pk, name="Things", **attributes):
    return {"Put": {"TableName": name, "Item": {"pk": {"S": pk}, **attributes}}}


def wide(*keys, **attributes):
    return [put(key, "Wide", **attributes) for key in keys]


def get(pk, name="Things"):
    return {"Get": {"TableName": name, "Key": {"pk": {"S": pk}}}}


def transact(harness, *items, **members):
    return harness.request("TransactWriteItems", {"TransactItems": list(items), **members})


def code_of(answer):
    status, body = answer
    return status, body["__type"].split("#")[1]


def steps(harness):
    return [
        r.step.kind for r in harness.storage.requests if isinstance(r, Write) and r.step is not None
    ]


def test_items_of_one_partition_take_one_request(harness):
    assert transact(harness, put("a"), put("b"), put("c")) == (200, {})
    assert steps(harness) == [DECIDE]
    assert [len(r.actions) for r in harness.storage.requests] == [3]


def test_items_of_several_partitions(harness):
    keys = [f"k{number}" for number in range(12)]
    assert transact(harness, put("a"), *wide(*keys)) == (200, {})
    assert steps(harness) == [PREPARE] * 4 + [DECIDE] + [COMMIT] * 4 + [FORGET]
    answer = harness.request("TransactGetItems", {"TransactItems": [get(k, "Wide") for k in keys]})
    assert answer == (200, {"Responses": [{"Item": {"pk": {"S": key}}} for key in keys]})


@pytest.mark.parametrize("is_cancelled", [False, True])
def test_it_leaves_nothing_to_the_garbage_collector(harness, is_cancelled):
    """Fifty objects each did, and every second all clients waited for these to go (see `router.main`)."""
    items = [put("a"), *wide("k0", "k1", "k2")]
    if is_cancelled:
        items[0]["Put"]["ConditionExpression"] = "attribute_exists(nothing)"
    status, _ = transact(harness, *items)  # fills caches
    assert status == (400 if is_cancelled else 200)
    gc.collect()
    gc.disable()
    try:
        for _ in range(10):
            transact(harness, *items)
        assert gc.collect(0) < 10
    finally:
        gc.enable()


def test_whoever_refuses_all_are_asked_and_nothing_is_done(harness):
    """Also the primary partition, which would have been asked last: each item has its reason."""
    harness.put({"pk": {"S": "a"}})
    harness.request("PutItem", {"TableName": "Wide", "Item": {"pk": {"S": "k1"}}})
    harness.storage.requests.clear()
    items = [put("a"), *wide("k0", "k1", "k2")]
    for each in (items[0], items[2]):
        each["Put"]["ConditionExpression"] = "attribute_not_exists(pk)"
    status, body = transact(harness, *items)
    assert (status, [r["Code"] for r in body["CancellationReasons"]]) == (
        400,
        ["ConditionalCheckFailed", "None", "ConditionalCheckFailed", "None"],
    )
    asked = steps(harness)
    assert (asked.count(TRY), asked.count(DECIDE), asked.count(COMMIT)) == (1, 0, 0)
    assert asked.count(CANCEL) == asked.count(PREPARE) - 1
    assert harness.request("GetItem", {"TableName": "Wide", "Key": {"pk": {"S": "k0"}}}) == (
        200,
        {},
    )


def test_a_transaction_that_was_given_up_begins_anew_under_another_id(harness):
    harness.storage.weather = [None, lambda id_: TransactionAt(id_, CANCELLED)]
    assert transact(harness, put("a"), *wide("b")) == (200, {})
    assert steps(harness) == [PREPARE, DECIDE, CANCEL, PREPARE, DECIDE, COMMIT, FORGET]
    assert len({r.step.transaction for r in harness.storage.requests}) == 2


@pytest.mark.parametrize("is_done", [False, True])
def test_a_decision_that_was_sent_twice_and_refused_is_ruled_out_first(harness, is_done):
    """The first one may still arrive, or have done it; its answer has another id than the request that was made."""
    reasons = [Reason("ConditionalCheckFailed")]
    harness.storage.weather = [
        None,
        lambda id_: Refused(id_ + 1, "ConditionalCheckFailedException", "", reasons),
        lambda id_: Written(id_, [ActionResult(0, 9)] if is_done else []),
    ]
    status, _ = transact(harness, put("a"), *wide("b"))
    assert status == (200 if is_done else 400)
    # An answer from memory has no time, so the primary is asked for that.
    ends = [ASK, COMMIT, FORGET] if is_done else [CANCEL]
    assert steps(harness) == [PREPARE, DECIDE, ASK, *ends]
    _, decided, asked, *_ = harness.storage.requests
    assert decided.request_id == asked.request_id == asked.step.transaction


def test_who_does_not_know_whether_it_is_decided_cancels_nothing(harness):
    harness.storage.weather = [None, lambda id_: OutcomeUnknown(id_, "lost")]
    assert code_of(transact(harness, put("a"), *wide("b"))) == (500, "InternalServerError")
    assert steps(harness) == [PREPARE, DECIDE]


def test_transactions_that_may_have_stopped_each_other_lock_in_order(harness):
    """From the last partition up to the primary: of all that do so one gets through."""
    harness.storage.weather = [lambda id_: Refused(id_, "TransactionConflictException", CONFLICT)]
    keys = [f"k{number}" for number in range(12)]
    assert transact(harness, put("a"), *wide(*keys))[0] == 200
    assert steps(harness).count(CANCEL) == 3
    locked = [r.group for r in harness.storage.requests if r.step.kind in (PREPARE, DECIDE)]
    assert locked[-5:] == [13, 12, 11, 10, 1]


@pytest.mark.parametrize(
    ("operation", "members"),
    [
        ("PutItem", {"Item": {"pk": {"S": "a"}}}),
        ("UpdateItem", {"Key": {"pk": {"S": "a"}}}),
        ("DeleteItem", {"Key": {"pk": {"S": "a"}}}),
        (
            "ExecuteStatement",
            {"Statement": "DELETE FROM \"Things\" WHERE pk = 'a'", "TableName": None},
        ),
    ],
)
def test_a_plain_write_that_meets_a_transaction(harness, operation, members):
    reason = Reason("TransactionConflictException", CONFLICT)
    harness.storage.weather = [lambda id_: Refused(id_, reason.code, CONFLICT, [reason])]
    assert harness.error(operation, **members) == (400, "TransactionConflictException", CONFLICT)


def test_a_transaction_that_meets_another_in_one_partition(harness):
    reasons = [Reason("None"), Reason("TransactionConflict", CONFLICT)]
    harness.storage.weather = [
        lambda id_: Refused(id_, "TransactionCanceledException", "", reasons)
    ]
    status, body = transact(harness, put("a"), put("b"))
    assert (status, body["CancellationReasons"]) == (
        400,
        [{"Code": "None"}, {"Code": "TransactionConflict", "Message": CONFLICT}],
    )
    assert body["Message"].endswith("[None, TransactionConflict]")
    metrics = {
        (sample.labels["kind"], sample.labels["outcome"]): sample.value
        for family in harness.metrics.collect()
        for sample in family.samples
        if sample.name == "quorate_router_transactions_total"
    }
    assert metrics == {("write", "TransactionConflict"): 1}


def test_a_read_that_always_meets_a_transaction_is_cancelled(harness):
    harness.put({"pk": {"S": "a"}})
    changing = [lambda id_: Together(id_, [None, None], [1, CHANGING])] * (len(INTENT_PAUSES_S) + 1)
    harness.storage.weather = list(changing)
    gets = {"TransactItems": [get("a"), get("b")]}
    status, body = harness.request("TransactGetItems", gets)
    assert status == 400
    assert body["CancellationReasons"] == [
        {"Code": "None"},
        {"Code": "TransactionConflict", "Message": CONFLICT},
    ]
    harness.storage.weather = changing[1:]
    assert harness.request("TransactGetItems", gets)[0] == 200


def test_transient_failures_of_transactions(harness):
    for answer, expected in (
        (Unavailable, (503, "ServiceUnavailable")),
        (OutcomeUnknown, (500, "InternalServerError")),
    ):
        harness.storage.weather = [lambda id_, answer=answer: answer(id_, "down")]
        assert code_of(transact(harness, put("a"))) == expected
    harness.storage.weather = [lambda id_: Unavailable(id_, "down")]
    answer = harness.request("TransactGetItems", {"TransactItems": [get("a")]})
    assert code_of(answer) == (503, "ServiceUnavailable")


# --- tokens ------------------------------------------------------------------------------------------------


def test_a_cancelled_request_leaves_its_token_free_and_a_done_one_does_not(harness):
    failing = put("a")
    failing["Put"]["ConditionExpression"] = "attribute_exists(pk)"
    assert transact(harness, failing, ClientRequestToken="t")[0] == 400
    assert transact(harness, put("a"), ClientRequestToken="t") == (200, {})
    assert code_of(transact(harness, *wide("b"), ClientRequestToken="t")) == (400, MISMATCH)
    assert transact(harness, *wide("b"), ClientRequestToken="u") == (200, {})


def test_a_request_that_may_have_been_done_keeps_its_token(harness):
    harness.storage.weather = [None, lambda id_: OutcomeUnknown(id_, "lost")]
    assert code_of(transact(harness, put("a"), ClientRequestToken="t"))[0] == 500
    for name in ("Wide", "Missing"):
        answer = transact(harness, put("b", name), ClientRequestToken="t")
        assert code_of(answer) == (400, "TransactionInProgressException")
    harness.storage.weather = [None, lambda id_: Unavailable(id_, "down")]
    assert code_of(transact(harness, put("a"), ClientRequestToken="u"))[0] == 503
    assert transact(harness, put("b"), ClientRequestToken="u") == (200, {})


@pytest.mark.parametrize(
    "fault",
    [
        {"ConditionExpression": "attribute_exists(pk)"},
        {"TableName": "Missing"},
        {"Item": {"no": {"S": "key"}}},
    ],
)
def test_no_request_is_refused_while_its_token_partition_is_silent(harness, fault):
    items = put("a"), {"Put": put("b", "Wide")["Put"] | fault}
    harness.storage.weather = [lambda id_: Unavailable(id_, "down")]
    assert transact(harness, *items, ClientRequestToken="t")[0] == 503
    assert transact(harness, *items, ClientRequestToken="t")[0] == 400


def test_what_partitions_are_told_of_a_token(harness):
    """Members in any order are one request; accounts do not share tokens."""
    attributes = {"x": {"M": {"a": {"S": "1"}, "b": {"S": "2"}}}}
    turned = {"x": {"M": dict(reversed(attributes["x"]["M"].items()))}}
    transact(harness, put("a", **attributes), ClientRequestToken="t")
    transact(harness, put("a", **turned), ClientRequestToken="t")
    transact(harness, put("a"), ClientRequestToken="u")
    transact(harness, put("a"))
    harness.services.account_id = "111111111111"
    transact(harness, put("a"), ClientRequestToken="u")
    first, again, other, without, foreign = (
        (r.step.token, r.step.digest)
        for r in harness.storage.requests
        if r.step.kind in (DECIDE, TRY)
    )
    assert first == again
    assert {len(part) for part in (*first, *other)} == {16}
    assert first[0] != other[0] != foreign[0]
    assert other[1] == foreign[1]
    assert without == (b"", bytes(16))


@pytest.mark.parametrize(
    ("release", "digests"),
    [
        (spelled_digests, ["c62c61a110930ca0aed3f2b09a68eb30", "4ff4a768d1784c5458caa961aaaa0ad0"]),
        (
            nullcontext,
            ["ff2602e4d0485954800fe7e2d43e4dab", "96f9da116526ae03bc100d3872dfb263"],
        ),
    ],
)
def test_stored_digests_stay_as_each_release_made_them(harness, release, digests):
    """Otherwise a request that is repeated across an upgrade would be refused."""
    update = {
        "TableName": "Things",
        "Key": {"pk": {"S": "b"}},
        "UpdateExpression": "SET #x = if_not_exists(y[0], :n) + :n REMOVE z",
        "ConditionExpression": "NOT y IN (:n) OR y BETWEEN :n AND :n AND size(z) > :n",
        "ExpressionAttributeNames": {"#x": "x"},
        "ExpressionAttributeValues": {":n": {"N": "1.0"}},
    }
    statements = [
        {"Statement": "INSERT INTO Things VALUE {'pk': 'c'}"},
        {"Statement": "UPDATE Things SET x = <<2, 1>> WHERE pk = 'a' AND y IS MISSING"},
    ]
    with release():
        transact(
            harness, put("a", x={"SS": ["q", "p"]}), {"Update": update}, ClientRequestToken="t"
        )
        harness.ok("ExecuteTransaction", TransactStatements=statements, ClientRequestToken="u")
    decisions = [r.step for r in harness.storage.requests if r.step.kind == DECIDE]
    assert [step.digest.hex() for step in decisions] == digests


def test_a_repeated_request_reads_its_items_only_for_its_capacity(harness):
    harness.put({"pk": {"S": "a"}, "x": {"S": "x" * 5000}})

    def repeated(id_):
        return TransactionAt(id_, REPEATED)

    harness.storage.requests.clear()
    harness.storage.weather = [None, repeated]
    assert transact(harness, put("a"), ClientRequestToken="t") == (200, {})
    assert [r.step.kind for r in harness.storage.requests] == [PREPARE, DECIDE, CANCEL, COMMIT]
    harness.storage.weather = [None, repeated]
    show = {"ReturnConsumedCapacity": "TOTAL"}
    capacity = {"TableName": "Things", "CapacityUnits": 6.0, "ReadCapacityUnits": 6.0}
    items = [put("a"), put("no")]
    assert transact(harness, *items, ClientRequestToken="u", **show) == (
        200,
        {"ConsumedCapacity": [capacity]},
    )
    # It was done, so it succeeds, also when the items cannot be read now.
    capacity = {"TableName": "Things", "CapacityUnits": 4.0, "ReadCapacityUnits": 4.0}
    harness.storage.weather = [None, repeated, None, None, lambda id_: Unavailable(id_, "down")]
    assert transact(harness, *items, ClientRequestToken="v", **show) == (
        200,
        {"ConsumedCapacity": [capacity]},
    )


def test_what_cancelled_transactions_consume_is_counted(harness):
    harness.put({"pk": {"S": "a"}, "x": {"S": "x" * 1500}})
    usage = harness.metrics.table("Things")
    before = usage.writes.used
    check = {
        "TableName": "Things",
        "Key": {"pk": {"S": "a"}},
        "ConditionExpression": "attribute_not_exists(pk)",
    }
    status, _ = transact(harness, put("b"), {"ConditionCheck": check})
    assert (status, usage.writes.used - before) == (400, 4.0)


# --- statements --------------------------------------------------------------------------------------------


def test_statements_of_a_table_that_is_made_meanwhile(harness):
    (partition,) = partitions(400, first_group=20)
    harness.catalog.hidden = [table("New", table_id=400), partition]
    harness.storage.serve([partition])
    answer = harness.request(
        "ExecuteTransaction",
        {"TransactStatements": [{"Statement": "INSERT INTO \"New\" VALUE {'pk': 'a'}"}]},
    )
    assert answer == (200, {"Responses": []})


def test_statements_when_the_catalog_is_away(harness):
    harness.catalog.failure = CatalogUnavailable("down")
    statement = {"Statement": "SELECT * FROM \"New\" WHERE pk = 'a'"}
    answer = harness.request("ExecuteTransaction", {"TransactStatements": [statement]})
    assert code_of(answer) == (503, "ServiceUnavailable")


@pytest.mark.parametrize("has_catalog", [True, False])
def test_who_asks_a_partition_that_moved_cannot_know_that_nothing_was_done(harness, has_catalog):
    """Its leader may have decided a transaction and died: then others said that the partition is not there."""
    entry = harness.services.tables.get("Things")
    answers = [WrongPartition(1, 1), Unavailable(2, "no leader")]

    def refresh(_entry, then):
        then(entry if has_catalog else InternalServerError())

    client = SimpleNamespace(next_id=int, call=lambda request, then, *_: then(answers.pop(0)))
    services = SimpleNamespace(
        now=lambda: 0.0,
        tables=SimpleNamespace(refresh=refresh),
        clients={entry.cluster: client},
    )
    told = []
    key = entry.partitions.rows[0].start
    ask_partition(services, entry, key, lambda *_: None, lambda *a: told.append(a[2]), 9.0, [])
    assert [type(answer) for answer in told] == [OutcomeUnknown]
    answers[:] = [Unavailable(3, "no leader")]
    ask_partition(services, entry, key, lambda *_: None, lambda *a: told.append(a[2]), 9.0, [])
    assert isinstance(told[-1], Unavailable)


def test_a_partition_that_is_never_found_may_have_done_what_it_was_asked(harness):
    """Whoever was asked first may have done it and died; the others only say that the partition is not there."""
    puts = {"TransactItems": [put("a"), put("b")]}
    harness.storage.weather = [lambda id_: WrongPartition(id_, 1)] * ATTEMPTS_MAX
    assert code_of(harness.request("TransactWriteItems", puts)) == (500, "InternalServerError")
    assert harness.request("TransactWriteItems", puts)[0] == 200


def test_long_statements_are_looked_at_in_several_turns(harness):
    statement = "INSERT INTO \"Things\" VALUE {'pk': '%s', 'x': '" + "x" * 7000 + "'}"
    statements = [{"Statement": statement % number} for number in range(20)]

    async def run():
        harness.start("ExecuteTransaction", {"TransactStatements": statements})
        turns = 0
        while not harness.replies:
            turns += 1
            await asyncio.sleep(0)
        return turns

    assert asyncio.run(run()) > 5
    assert harness.replies == [(200, {"Responses": []})]
    assert not any(isinstance(request, Get | GetTogether) for request in harness.storage.requests)


# --- reasons -----------------------------------------------------------------------------------------------


def test_reasons_as_clients_see_them():
    item = json.dumps({"pk": {"S": "a"}}).encode()
    error = cancelled(
        [
            Reason("ConditionalCheckFailed", "The conditional request failed", item),
            Reason("ValidationError", "first"),
            Reason("None"),
            Reason("ValidationError", "second"),
            Reason("ConditionalCheckFailed", "The conditional request failed"),
        ]
    )
    assert error.code == "TransactionCanceledException"
    assert [reason["Code"] for reason in error.extra["CancellationReasons"]] == [
        "ConditionalCheckFailed",
        "ValidationError",
        "None",
        "None",
        "ConditionalCheckFailed",
    ]
    empty = "One or more parameter values are not valid. The AttributeValue ..."
    error = cancelled([Reason("ConditionalCheckFailed", "x"), Reason("ValidationError", empty)])
    assert (error.code, error.message) == ("ValidationException", empty)


def test_a_transaction_whose_partition_was_split_has_two_parts_now():
    """The leader that says who took over has looked: it has not done it, and nobody will."""
    harness = Harness().add_table()
    harness.split(partitions(300, 2)[0].end)
    names = [str(number) for number in range(20)]
    assert transact(harness, *map(put, names))[0] == 200
    assert {r.group for r in harness.storage.requests if isinstance(r, Write)} == {1, 9}
    assert all(harness.ok("GetItem", Key={"pk": {"S": name}}) for name in names)


@pytest.mark.parametrize("asked", range(5))
def test_items_are_read_together_while_their_partition_is_split(asked):
    """What was asked of one partition is to be asked of two: at any moment of both rounds."""
    harness = Harness().add_table(count=2)
    names = [str(number) for number in range(40)]
    harness.put(*({"pk": {"S": name}} for name in names))
    harness.storage.weather = [None] * asked
    harness.storage.weather.append(lambda _: harness.split(partitions(300, 4)[0].end))
    gets = [{"Get": {"TableName": "Things", "Key": {"pk": {"S": name}}}} for name in names]
    status, body = harness.request("TransactGetItems", {"TransactItems": gets})
    assert status == 200
    assert [answer["Item"]["pk"]["S"] for answer in body["Responses"]] == names


def test_a_partition_that_is_split_while_it_has_an_intent_is_told_in_both_parts():
    harness = Harness().add_table(count=1).add_table(table("First", table_id=299), first_group=20)
    names = [str(number) for number in range(20)]
    harness.storage.weather = [None, None, lambda _: harness.split(partitions(300, 2)[0].end)]
    assert transact(harness, put("a", "First"), *(put(name) for name in names)) == (200, {})
    told = [r for r in harness.storage.requests if r.step.kind == COMMIT]
    assert [r.group for r in told] == [1, 1, 9] or [r.group for r in told] == [1, 9, 1]
    assert sorted(told[1].step.keys + told[2].step.keys) == sorted(told[0].step.keys)
    assert steps(harness)[-1] == FORGET

"""The client repeats a request only where that cannot apply it twice."""

import json
from enum import Enum

import pytest

from proto.dynamodb_pb2 import PipelineAnswer
from quorate import errors
from quorate._client import steps
from quorate._client.batches import Batch
from quorate._client.pipelines import Attempt

LOST, UNSENT, DONE = errors.OutcomeUnknown("lost"), errors.NotExecuted("unsent"), PipelineAnswer()
SELECT, UPDATE = {"Statement": " select 1"}, {"Statement": "UPDATE t SET a = 'SELECT'"}
NAMED = {"Statement": Enum("Selection", {"CLEAR": "DELETE FROM t"}, type=str).CLEAR}


def failed(code, *reasons):
    body = {"CancellationReasons": [{"Code": each} for each in reasons]}
    return PipelineAnswer(error={"code": code}, json=json.dumps(body))


def play(job, *outcomes):
    """Give a job just these outcomes. Return the bodies that it has sent, and its error's name."""
    left, bodies, outcome = list(outcomes), [], None
    try:
        while True:
            if isinstance(step := job.send(outcome), steps.Send):
                bodies.append(json.loads(step.body))
            outcome = left.pop(0) if isinstance(step, steps.Send) else None
    except (StopIteration, errors.Error) as end:
        assert not left
        return bodies, type(end).__name__.replace("StopIteration", "")


@pytest.mark.parametrize(
    ("operation", "members", "outcomes", "error"),
    [
        ("GetItem", {}, [LOST, failed("InternalServerError"), DONE], ""),
        (
            "UpdateItem",
            {},
            [UNSENT, failed("ServiceUnavailable"), failed("ThrottlingException"), DONE],
            "",
        ),
        ("UpdateItem", {}, [LOST], "OutcomeUnknown"),
        ("PutItem", {}, [failed("InternalServerError")], "OutcomeUnknown"),
        ("PutItem", {}, [failed("ValidationException")], "ValidationException"),
        ("PutItem", {}, [failed("OfANewerRelease")], "ServiceError"),
        ("ExecuteStatement", SELECT, [LOST, DONE], ""),
        ("ExecuteStatement", NAMED, [LOST], "OutcomeUnknown"),
        ("BatchExecuteStatement", {"Statements": [SELECT, UPDATE]}, [LOST], "OutcomeUnknown"),
        ("ExecuteTransaction", {"TransactStatements": [UPDATE]}, [LOST, DONE], ""),
        ("TransactWriteItems", {}, [LOST, failed("TransactionInProgressException"), DONE], ""),
        ("TransactWriteItems", {}, [LOST, failed("AccessDeniedException")], "OutcomeUnknown"),
        (
            "TransactWriteItems",
            {},
            [failed("TransactionCanceledException", "None", "TransactionConflict"), DONE],
            "",
        ),
        (
            "TransactWriteItems",
            {},
            [
                failed(
                    "TransactionCanceledException", "ConditionalCheckFailed", "TransactionConflict"
                )
            ],
            "TransactionCanceledException",
        ),
    ],
)
def test_what_is_repeated(operation, members, outcomes, error):
    bodies, ended = play(steps.request(operation, members, 100), *outcomes)
    assert ended == error
    assert bodies == bodies[:1] * len(outcomes)
    assert ("ClientRequestToken" in bodies[0]) == ("Transact" in operation)


@pytest.mark.parametrize(
    ("operation", "outcome", "error"),
    [
        ("GetItem", LOST, "NotExecuted"),
        ("PutItem", UNSENT, "NotExecuted"),
        ("TransactWriteItems", LOST, "OutcomeUnknown"),
    ],
)
def test_nothing_is_repeated_past_its_deadline(operation, outcome, error):
    assert play(steps.request(operation, {}, 0), outcome)[1] == error


def test_unprocessed_writes_and_keys_are_sent_again():
    batch, key = Batch("t", ["k"], 100), {"k": {"N": "2"}}
    batch.is_holding = True
    for number in (1, 2):
        play(batch.add("PutRequest", "Item", {"k": number}))
    left = {"t": [{"PutRequest": {"Item": key}}]}
    bodies, _ = play(
        batch.flush(), PipelineAnswer(json=json.dumps({"UnprocessedItems": left})), DONE
    )
    assert bodies[1] == {"RequestItems": left}
    left = {"t": {"Keys": [key]}}
    answers = [
        PipelineAnswer(json=json.dumps({"Responses": {}, "UnprocessedKeys": each}))
        for each in (left, {})
    ]
    assert play(steps.batch_items("t", [{"k": 1}, {"k": 2}], {}, 100), *answers)[0][1] == {
        "RequestItems": left
    }


REFUSED, BROKEN = (PipelineAnswer(error={"http_status": each}) for each in (400, 500))


@pytest.mark.parametrize(
    ("is_read", "outcomes", "result"),
    [
        (True, [REFUSED], REFUSED),
        (True, [BROKEN, DONE], DONE),
        (False, [DONE], DONE),
        (False, [REFUSED, DONE], DONE),
        (False, [REFUSED, REFUSED], REFUSED),
        (False, [REFUSED, LOST], errors.OutcomeUnknown),
        (False, [LOST, REFUSED], errors.OutcomeUnknown),
        (False, [BROKEN, UNSENT], errors.OutcomeUnknown),
    ],
)
def test_a_write_with_two_copies_is_refused_only_if_both_are(is_read, outcomes, result):
    delivered, carriers = [], (object(), object())
    attempt = Attempt("", b"", 0, 0, is_read, not is_read, delivered.append, carriers=carriers)
    for outcome, carrier in zip(outcomes, carriers, strict=False):
        assert not delivered
        attempt.settle(outcome, carrier)
    assert [type(each) if isinstance(each, Exception) else each for each in delivered] == [result]

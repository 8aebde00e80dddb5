"""A transaction is repeated in other words, or after its spelling's digest was stored: it is done once."""

from contextlib import nullcontext

import pytest

from proto.wire.messages import OutcomeUnknown
from proto.wire.transaction_messages import DECIDE, JOINT
from router.routing.joint_routes import JointRoutes
from tests.simulation.patching import no
from tests.simulation.scenes.counters import Counters, place
from tests.support.clients.environment import error_code
from tests.support.old_forms import spelled_digests

MISMATCH = "IdempotentParameterMismatchException"
OLD, NEW = "1.0.0rc2", "new"


def send(counters: Counters, router: str, token: str, tags: str) -> str:
    """Add to both counters through such a router. Return the error's code; nothing for a success."""
    values = {":one": {"N": "1"}, ":tags": {"SS": list(tags)}}
    update = {"UpdateExpression": "ADD n :one, tags :tags", "ExpressionAttributeValues": values}
    items = [{"Update": place(name) | update} for name in (counters.high, counters.low)]
    with spelled_digests() if router == OLD else nullcontext():
        status, body = counters.call(
            "TransactWriteItems", {"TransactItems": items, "ClientRequestToken": token}
        )
    return "" if status == 200 else error_code(body)


@pytest.mark.parametrize("decision", [JOINT, DECIDE])
def test_a_repeat_after_a_lost_answer_is_done_once(counters, monkeypatch, decision):
    counters.bring_tokens_together()
    if decision == DECIDE:
        monkeypatch.setattr(JointRoutes, "is_worth_trying", no)

    def lose_answer(request, on_answer):
        counters.send(request, lambda _: on_answer(OutcomeUnknown(request.id, "lost")))

    for count, (first, second) in enumerate([(OLD, NEW), (NEW, NEW)], 2):
        token = str(count)
        counters.takers[decision] = lose_answer
        assert send(counters, first, token, "ab") == "InternalServerError"
        assert send(counters, second, token, "ba" if first == NEW else "ab") == "", (first, second)
        assert send(counters, second, token, "ac") == MISMATCH
        assert counters.values() == (count, count)


def test_either_digest_is_found_when_the_table_is_gone(counters):
    counters.bring_tokens_together()
    assert send(counters, OLD, "old", "ab") == send(counters, NEW, "new", "ab") == ""
    assert send(counters, OLD, "new", "ab") == MISMATCH  # so the two digests differ
    counters.call("DeleteTable", {"TableName": "counters"})
    counters.wait(lambda: "counters" not in counters.router.product.catalog.view.tables)
    assert send(counters, NEW, "old", "ab") == send(counters, NEW, "new", "ba") == ""
    assert send(counters, NEW, "old", "ac") == send(counters, NEW, "new", "ac") == MISMATCH
    assert send(counters, NEW, "unused", "ab") == "ResourceNotFoundException"

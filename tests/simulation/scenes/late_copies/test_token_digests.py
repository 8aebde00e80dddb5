"""A transaction is repeated in other words, or while routers go over to digests of meaning: it is done once."""

from unittest import mock

import pytest

from catalog.cluster_version import NEWEST, Version
from proto.wire.messages import OutcomeUnknown
from proto.wire.transaction_messages import DECIDE, JOINT
from router.routing.joint_routes import JointRoutes
from router.transactions.identities import RequestIdentity
from runtime.cluster.catalog_view import CatalogView
from tests.simulation.patching import no
from tests.simulation.scenes.counters import Counters, place
from tests.support.clients.environment import error_code

MISMATCH = "IdempotentParameterMismatchException"
OLD, WAITING, NEW = "1.0.0rc2", "new, before the version rises", "new"


def send(counters: Counters, router: str, token: str, tags: str) -> str:
    """Add to both counters through such a router. Return the error's code; nothing for a success."""
    values = {":one": {"N": "1"}, ":tags": {"SS": list(tags)}}
    update = {"UpdateExpression": "ADD n :one, tags :tags", "ExpressionAttributeValues": values}
    items = [{"Update": place(name) | update} for name in (counters.high, counters.low)]
    view = counters.router.product.catalog.view
    version, real = NEWEST if router == NEW else Version.RC2, CatalogView.is_at_least
    tries_other = no if router == OLD else RequestIdentity.tries_other
    with (
        mock.patch.object(
            CatalogView,
            "is_at_least",
            lambda self, least: version >= least if self is view else real(self, least),
        ),
        mock.patch.object(RequestIdentity, "tries_other", tries_other),
    ):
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

    # No router of 1.0.0rc2 is left once the version has risen, but a new one may not know of the rise yet.
    pairs = [(OLD, WAITING), (WAITING, OLD), (OLD, NEW), (WAITING, NEW), (NEW, WAITING), (NEW, NEW)]
    for count, (first, second) in enumerate(pairs, 2):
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

"""Checks reads by key: single ones, batches and transactions."""

from dataclasses import replace

from tests.model.checking.session import Session, expect, expect_in_any_order
from tests.model.notations.requests import Members, request_of
from tests.model.reference.database import shown
from tests.model.reference.steps import DAX, PARTIQL, TRANSACTION, Get, Gets
from tests.model.reference.values import Item


def check_gets(session: Session, step: Gets) -> None:
    """Send a step's reads, and check the items."""
    route = step.route
    if route.transport == DAX and step.grouping != TRANSACTION and not step.is_strong:
        step = _through_cache(session, step)

    def expected_of(get: Get) -> Item | None:
        item = session.database.item(get.table, get.key)
        has_columns = route.notation == PARTIQL and step.grouping != TRANSACTION
        return shown(item, get.projection, has_columns=has_columns) if item else None

    expected = list(map(expected_of, step.parts))
    operation, members = request_of(step)
    if operation == "BatchGetItem":
        present = [
            (get.table.name, item)
            for get, item in zip(step.parts, expected, strict=True)
            if item is not None
        ]
        expect_in_any_order("items of a batch", _batch(session, step, members), present)
        return
    if operation == "BatchExecuteStatement":
        responses = session.send_statements(route, members["Statements"])
        expect("errors of statements", [each for each in responses if "Error" in each], [])
    else:
        answer = session.send(route, operation, members).of_success()
        responses = (
            answer.get("Responses")
            or [{"Item": each} for each in answer.get("Items", ())]
            or [answer]
        )
    if operation == "TransactGetItems":
        expected = [item or None for item in expected]  # it leaves out an empty projection
    expect("number of responses", len(responses), len(expected))
    for response, item in zip(responses, expected, strict=True):
        expect("item of a key", response.get("Item"), item)


def _through_cache(session: Session, step: Gets) -> Gets:
    """Return the step, as a strong read if DAX's cache may rightly hold an older version of an item."""
    identities = {get.identity for get in step.parts}
    if identities & session.outdated:
        return replace(step, is_strong=True)
    session.cached |= identities
    return step


def _batch(session: Session, step: Gets, members: Members) -> list[tuple[str, Item]]:
    """Send a BatchGetItem, and again what comes back unprocessed. Returns each item with its table."""
    found = []
    for _ in session.attempts():
        answer = session.send(step.route, "BatchGetItem", members).of_success()
        found += [
            (table, item) for table, items in answer.get("Responses", {}).items() for item in items
        ]
        if not (left := answer.get("UnprocessedKeys")):
            break
        for asked in left.values():
            expect(
                "consistency of unprocessed keys",
                asked.get("ConsistentRead", False),
                step.is_strong,
            )
        session.reached["unprocessed keys"] += 1
        members = {"RequestItems": left}
    return found

"""Checks writes: single ones, batches and transactions."""

from tests.model.checking.session import Answer, Session, expect, surplus
from tests.model.notations.requests import Members, Request, request_of
from tests.model.reference.database import CONDITION_FAILED, DUPLICATE, INVALID, Effect
from tests.model.reference.steps import PARTIQL, SINGLE, TRANSACTION, Route, Writes
from tests.model.reference.values import normal_item

DETAIL_BYTES_MAX = 4096
"""By docs/run/grpc.md, only an error's detail that would be larger leaves its items out."""
TEXT_BYTES_MAX = 150
"""More than the codes and messages take in a detail: once for the error, and once for each write."""

_EXCEPTIONS = {
    INVALID: "ValidationException",
    CONDITION_FAILED: "ConditionalCheckFailedException",
    DUPLICATE: "DuplicateItemException",
}


def check_writes(session: Session, step: Writes) -> None:
    """Send a step's writes, check the answers, and apply to the model what succeeded."""
    effects = [session.database.effect(write, step.route.notation) for write in step.parts]
    check = {SINGLE: _single, TRANSACTION: _transaction}.get(step.grouping)
    check = check or (_statements if step.route.notation == PARTIQL else _batch)
    for effect in check(session, step.route, request_of(step), effects):
        session.apply(step.route, effect)


def _single(
    session: Session, route: Route, request: Request, effects: list[Effect]
) -> list[Effect]:
    (effect,) = effects
    answer = session.send(route, *request)
    if effect.errors:
        if answer.code not in (codes := [_EXCEPTIONS[each] for each in effect.errors]):
            expect("error", answer, *codes)
        if answer.code == _EXCEPTIONS[CONDITION_FAILED]:
            _check_old_item(answer, answer.members, effect, effects)
        session.reached[answer.code] += 1
        return []
    members, returned = answer.of_success(), effect.returned
    if route.notation == PARTIQL:
        expect("returned values", members.get("Items", []), [returned] if returned else [])
    else:
        expect("returned values", members.get("Attributes"), returned or None)
    return effects


def _may_be_cut(effects: list[Effect]) -> bool:
    """Return whether the detail of these writes' error may be too large. No item is longer in it than as text."""
    items = [each.old for each in effects if each.errors and each.write.returns_old_on_failure]
    return len(ascii(items)) + TEXT_BYTES_MAX * (1 + len(effects)) > DETAIL_BYTES_MAX


def _check_old_item(
    answer: Answer, failure: Members, effect: Effect, effects: list[Effect]
) -> None:
    if "Item" in failure or not (answer.is_cut and _may_be_cut(effects)):
        old = effect.old if effect.write.returns_old_on_failure else {}
        expect("item of a failed condition", failure.get("Item"), old or None)


def _batch(session: Session, route: Route, request: Request, effects: list[Effect]) -> list[Effect]:
    operation, members = request
    if any(effect.errors for effect in effects):
        expect("error", session.send(route, *request).code, _EXCEPTIONS[INVALID])
        return []
    for _ in session.attempts():
        left = session.send(route, operation, members).of_success().get("UnprocessedItems")
        if not left:
            break
        for table, writes in left.items():
            sent = members["RequestItems"].get(table, [])
            if changed := surplus(writes, sent):
                expect(
                    "unprocessed items that were not sent",
                    surplus(_normal(changed), _normal(sent)),
                    [],
                )
        session.reached[f"unprocessed items over {route.transport}"] += 1
        members = {"RequestItems": left}
    return effects


def _normal(writes: list[Members]) -> list[tuple]:
    return [
        (kind, member, normal_item(item))
        for write in writes
        for kind, target in write.items()
        for member, item in target.items()
    ]


def _statements(
    session: Session, route: Route, request: Request, effects: list[Effect]
) -> list[Effect]:
    responses = session.send_statements(route, request[1]["Statements"])
    for effect, response in zip(effects, responses, strict=True):
        if response.get("Error", {}).get("Code") not in (codes := effect.errors or [None]):
            expect("error of a statement", response, *codes)
        if not effect.errors:
            expect("returned values", response.get("Item"), effect.returned or None)
    return [effect for effect in effects if not effect.errors]


def _transaction(
    session: Session, route: Route, request: Request, effects: list[Effect]
) -> list[Effect]:
    token = request[1].get("ClientRequestToken")
    answer = session.send(route, *request)
    if token in session.tokens:
        is_same = session.tokens[token] == request
        expect(
            "answer to a used token",
            answer.code,
            "" if is_same else "IdempotentParameterMismatchException",
        )
        session.reached[
            "token with the same request" if is_same else "token with another request"
        ] += 1
        return []
    errors = {error for effect in effects for error in effect.errors}
    if not errors:
        answer.of_success()
        if token:
            session.tokens[token] = request
        return effects
    if INVALID not in errors or answer.code != _EXCEPTIONS[INVALID]:
        _check_cancellation(answer, effects)
        session.reached[answer.code] += 1
    return []


def _check_cancellation(answer: Answer, effects: list[Effect]) -> None:
    if answer.code != "TransactionCanceledException":
        expect("error", answer, "TransactionCanceledException")
    reasons = answer.members.get("CancellationReasons", ())
    expect("number of cancellation reasons", len(reasons), len(effects))
    codes = [reason["Code"] for reason in reasons]
    # A write that is invalid whatever is stored cancels the transaction before the others are evaluated.
    ends_early = set(codes) == {INVALID, "None"}
    for at, (effect, reason) in enumerate(zip(effects, reasons, strict=True)):
        # Of several invalid writes, only the first is named.
        is_unnamed = ends_early or (INVALID in effect.errors and INVALID in codes[:at])
        if not (is_unnamed and reason["Code"] == "None"):
            expect("cancellation reason", reason["Code"], *effect.errors or ["None"])
        if reason["Code"] == CONDITION_FAILED:
            _check_old_item(answer, reason, effect, effects)

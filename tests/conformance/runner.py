"""Runs transcripts through a transport and says what differs.

A case's requests go out in order. `<k>` in them is a key of 8 ASCII characters that no other case uses. A read
that is not strongly consistent may lag behind, so it is repeated for a while until it is as expected; so is
what is asked of another region (`There.Scan`), and descriptions where there is one.
`WaitActive` and `WaitGone` are no operations of the service: they wait for a table, as `WaitAvailable` does for a
backup. Nor is `Keep {name: "path"}`: what the last answer has there (`StreamDescription.Shards.0.ShardId`) is the
placeholder `<name>` from then on.
"""

import json
import re
import time
from dataclasses import dataclass
from typing import Any, Final

from datamodel.api.operations import STREAM_OPERATIONS
from services.scaling.requests import PREFIX as SCALING
from tests.conformance.matching import constraint_list_matches, difference, message_matches
from tests.conformance.tables import wait_for_backup, wait_for_table
from tests.conformance.transcripts import Case, Expectation, Step, fill_in, parse_relaxed
from tests.conformance.transports import Outcome, Transport

AS_ON_AWS: Final = (
    "--decrease-interval",
    "3600",
    "--mode-interval",
    "86400",
    "--ttl-change-interval",
    "3600",
)
"""The flags that give a server AWS's limits on changes of a table, which some cases expect."""
EVENTUAL_TIMEOUT_S: Final = 3.0
JOB_FACTOR: Final = 20
"""How much longer a description may lag. It can wait for a job of the admin, as when a table joins others."""
# Operations whose faults by themselves stand behind words of the newer validation layer (2026-10-09).
_IN_ENVELOPE: Final = frozenset({"PutItem", "UpdateItem", "DeleteItem"})
_ACTIVITIES: Final = SCALING + "DescribeScalingActivities"
_READS: Final = frozenset(("GetItem", "BatchGetItem", "Query", "Scan", _ACTIVITIES))
_SELECT: Final = '"Statement": "SELECT '
# Empty maps that gRPC cannot say; an empty item it can.
_MAPS: Final = frozenset(("UnprocessedKeys", "UnprocessedItems"))
_WAITS: Final = {"WaitActive": False, "WaitGone": True}
WAIT_AVAILABLE: Final = "WaitAvailable"
KEEP: Final = "Keep"
AS: Final = "As"
IDENTITY_SERVICES: Final = ("IAM.", "STS.")


@dataclass(frozen=True, slots=True)
class Surroundings:
    """What a run's placeholders stand for.

    Attributes:
        prefix: Of the names of all its tables.
        region: Of ARNs.
        account_id: Of ARNs.
        loose: Allow for the service's rewording (`matching.message_matches`).
        there: Name of another region that knows this one.
        third: Name of the third region of a stretch cluster.
    """

    prefix: str
    region: str = "us-east-1"
    account_id: str = "000000000000"
    loose: bool = False
    there: str = "eu-west-1"
    third: str = "us-west-2"


@dataclass(frozen=True, slots=True)
class Result:
    """What a case came to: `difference` is empty when all was as expected."""

    case: Case
    difference: str = ""
    skipped: bool = False


def run_case(
    case: Case,
    transport: Transport,
    surroundings: Surroundings,
    key: str,
    elsewhere: Transport | None = None,
) -> Result:
    """Run one case.

    Args:
        case: The case.
        transport: Where to.
        surroundings: Values of placeholders.
        key: Value of `<k>`, 8 characters.
        elsewhere: To the other region.
    """
    placeholders = placeholders_of(case, surroundings, key)
    if not can_be_said(case, transport, placeholders):
        return Result(case, skipped=True)
    last: dict[str, Any] = {}
    for step in case.steps:
        body = body_of(step, case, placeholders)
        if step.operation == KEEP:
            for name, path in json.loads(body).items():
                placeholders[name] = _at(last, path)
            continue
        way = elsewhere if step.is_elsewhere else transport
        assert way is not None, "cases with another region have one"
        if step.operation in _WAITS:
            wait_for_table(way, json.loads(body)["TableName"], gone=_WAITS[step.operation])
            continue
        if step.operation == WAIT_AVAILABLE:
            wait_for_backup(way, json.loads(body)["BackupArn"])
            continue
        may_lag = step.is_elsewhere or (elsewhere and step.operation.startswith("Describe"))
        found = _run_step(
            step, body, way, placeholders, last, loose=surroundings.loose, may_lag=bool(may_lag)
        )
        if found:
            return Result(case, f"line {step.line}: {step.operation} {body[:2000]}\n{found}")
    return Result(case)


def _at(answer: Any, path: str) -> str:
    """What an answer has at a path; empty if there is nothing."""
    for name in path.split("."):
        try:
            answer = answer[int(name)] if isinstance(answer, list) else answer[name]
        except (KeyError, IndexError, ValueError):
            return ""
    return str(answer)


def can_be_said(case: Case, transport: Transport, placeholders: dict[str, str]) -> bool:
    """Whether a transport can send each request of a case without changing it."""
    if transport.name != "http" and case.http_only:
        return False
    return all(
        step.operation in (*_WAITS, WAIT_AVAILABLE, KEEP)
        or transport.can_send(step.operation, body_of(step, case, placeholders))
        for step in case.steps
    )


def placeholders_of(case: Case, surroundings: Surroundings, key: str) -> dict[str, str]:
    """What the placeholders in a case's texts stand for."""
    return {
        "k": key,
        "prefix": surroundings.prefix,
        "region": surroundings.region,
        "account": surroundings.account_id,
        "there": surroundings.there,
        "third": surroundings.third,
        "table": surroundings.prefix + case.table,
        "own": f"{surroundings.prefix}own-{key}",
    }


def body_of(step: Step, case: Case, placeholders: dict[str, str]) -> str:
    """The text of a request: JSON, or what the transcript sends as it is."""
    text = fill_in(step.body, placeholders)
    if text.startswith("raw:"):
        return text.removeprefix("raw:").strip()
    members = parse_relaxed(text)
    if step.operation.startswith(SCALING):
        return json.dumps(_named_target(step.operation, case, placeholders) | members)
    names_table = not step.operation.startswith(("List", *IDENTITY_SERVICES)) and not any(
        word in step.operation for word in ("Statement", "Transact")
    )
    if (
        case.table != "none"
        and isinstance(members, dict)
        and names_table
        and step.operation not in (KEEP, AS, *STREAM_OPERATIONS)
    ):
        member = "GlobalTableName" if "GlobalTable" in step.operation else "TableName"
        members = {member: placeholders["table"], **members}
    return json.dumps(members)


def _named_target(operation: str, case: Case, placeholders: dict[str, str]) -> dict[str, str]:
    """What a request to Application Auto Scaling need not say: the reads of the case's table."""
    if case.table == "none" or operation.endswith(("Resource", "Forecast")):
        return {}
    named = {"ServiceNamespace": "dynamodb"}
    if "Describe" not in operation:
        named["ResourceId"] = f"table/{placeholders['table']}"
        named["ScalableDimension"] = "dynamodb:table:ReadCapacityUnits"
    return named


def _run_step(
    step: Step,
    body: str,
    transport: Transport,
    placeholders: dict[str, str],
    last: dict[str, Any],
    *,
    loose: bool,
    may_lag: bool,
) -> str:
    envelope = "1 validation error detected: " if step.operation in _IN_ENVELOPE else ""
    placeholders = {**placeholders, "envelope": envelope}
    reads = step.operation in _READS or _SELECT in body
    may_lag |= reads and '"ConsistentRead": true' not in body
    lag_s = EVENTUAL_TIMEOUT_S * (JOB_FACTOR if "Describe" in step.operation else 1)
    deadline = time.monotonic() + (lag_s if may_lag else 0)
    while True:
        outcome = transport.send(step.operation, body)
        found = compare(
            step.expected,
            outcome,
            placeholders,
            loose=loose,
            shows_empty_lists=transport.shows_empty_lists,
        )
        last.clear()
        last.update(outcome.members)
        # A wrong error will stay wrong; only data lags.
        if not found or outcome.code or time.monotonic() > deadline:
            return found
        time.sleep(0.02)


def compare(
    expected: Expectation,
    outcome: Outcome,
    placeholders: dict[str, str],
    *,
    loose: bool = False,
    shows_empty_lists: bool = True,
) -> str:
    """What differs, in the words of a transcript; empty if nothing does."""
    if outcome.malformed:
        return f"   malformed: {outcome.malformed}\n   got: {shown(outcome)}"
    text = fill_in(expected.text, placeholders)
    if expected.kind == "ok":
        return f"   expected success\n   got: {shown(outcome)}" if outcome.code else ""
    if expected.kind in ("exact", "partial"):
        if outcome.code:
            return f"   expected: = {text}\n   got:      {shown(outcome)}"
        want = parse_relaxed(text)
        if not shows_empty_lists:
            want = {
                name: value
                for name, value in want.items()
                if value != [] and not (value == {} and name in _MAPS)
            }
        found = difference(want, outcome.members, exact=expected.kind == "exact", where="answer")
        return "" if found is None else f"   {found}\n   got: {shown(outcome)}"
    if outcome.code != expected.code or not _message_fits(expected, text, outcome, loose=loose):
        return f"   expected: ! {expected.code}: {text}\n   got:      {shown(outcome)}"
    if expected.members:
        want = parse_relaxed(fill_in(expected.members, placeholders))
        found = difference(want, outcome.members, exact=True, where="error")
        return "" if found is None else f"   {found}"
    return ""


def _message_fits(expected: Expectation, text: str, outcome: Outcome, *, loose: bool) -> bool:
    message = outcome.message
    if expected.kind == "error_pattern":
        return outcome.is_cut or re.fullmatch(text, message, re.DOTALL) is not None
    if expected.kind == "error_list":
        if outcome.is_cut:
            return " validation error" in message
        return constraint_list_matches(text, message, loose=loose)
    if outcome.is_cut:
        return text.startswith(message[:600])
    return message_matches(text, message, loose=loose)


def shown(outcome: Outcome) -> str:
    """An outcome as a transcript would have it."""
    if outcome.code:
        more = f"  {json.dumps(outcome.members)}" if outcome.members else ""
        return f"! {outcome.code}: {outcome.message[:1500]}{more}"
    return f"= {json.dumps(outcome.members)[:1500]}"

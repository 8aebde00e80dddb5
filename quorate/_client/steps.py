"""Decides what a client sends and repeats: single requests, pages, batches of reads and waiters.

Each job is a generator of steps, so that one text serves the clients with and without asyncio.
"""

import random
import re
import uuid
from collections.abc import Generator, Iterable, Iterator, Mapping, Sequence
from itertools import islice
from typing import Any, Final, NamedTuple, TypeAlias

from quorate import errors
from quorate._client.streams import now
from quorate._client.values import decode_answer, encode_request

PAUSE_S_MIN: Final = 0.02
PAUSE_S_MAX: Final = 1.0
PATIENCE_S_MAX: Final = 2.0
"""A request is late after so long, or after a quarter of its timeout. The client then turns to another router."""
REQUEST_BYTES_MAX: Final = 16 << 20
BATCH_GETS_MAX: Final = 100
TOKEN_S: Final = 300.0
"""How long a transaction is repeated: half the time for which the cluster remembers its token."""

_READ: Final = re.compile("Get|BatchGet|TransactGet|Query|Scan|Search|Describe|List")
_TRANSACTIONS: Final = ("TransactWriteItems", "ExecuteTransaction")
# After these nothing was executed, and another attempt may succeed.
_PASSING: Final = (
    errors.NotExecuted,
    errors.ServiceUnavailable,
    errors.ProvisionedThroughputExceededException,
    errors.ThrottlingException,
    errors.RequestLimitExceeded,
    errors.TransactionConflictException,
    errors.TransactionInProgressException,
    errors.ReplicatedWriteConflictException,
)
_PASSING_REASONS: Final = {
    "None",
    "TransactionConflict",
    "ThrottlingError",
    "ProvisionedThroughputExceeded",
}


class Send(NamedTuple):
    """Make a `pipelines.Attempt`, which describes the fields, and resume with its `pipelines.Outcome`."""

    operation: str
    body: bytes
    deadline: float
    patience_s: float
    is_read: bool
    has_token: bool


class Pause(NamedTuple):
    """Wait."""

    seconds: float


class Give(NamedTuple):
    """Hand items to the caller's loop."""

    items: Sequence[Any]


Steps: TypeAlias = Generator[Send | Pause | Give, Any, Any]


def pauses(deadline: float) -> Iterator[Pause]:
    """Yield growing pauses with jitter, for as long as they leave time for another attempt."""
    longest_s = PAUSE_S_MIN
    while now() + 2 * (pause_s := random.uniform(longest_s / 2, longest_s)) < deadline:
        yield Pause(pause_s)
        longest_s = min(2 * longest_s, PAUSE_S_MAX)


def request(operation: str, members: Mapping[str, Any], timeout_s: float) -> Steps:
    """Return the answer to a request with plain values."""
    is_read = _is_read(operation, members)
    if has_token := operation in _TRANSACTIONS:
        timeout_s = min(timeout_s, TOKEN_S)
        if members.get("ClientRequestToken") is None and not is_read:
            members = {**members, "ClientRequestToken": str(uuid.uuid4())}
    body = encode_request(operation, members).encode()
    return (yield from exchange(operation, body, timeout_s, is_read=is_read, has_token=has_token))


def exchange(
    operation: str, body: bytes, timeout_s: float, *, is_read: bool = False, has_token: bool = False
) -> Steps:
    """Return the answer to a request's JSON, which is repeated only where that cannot apply it twice."""
    patience_s = min(timeout_s / 4, PATIENCE_S_MAX)
    send = Send(operation, body, now() + timeout_s, patience_s, is_read, has_token)
    if len(send.body) > REQUEST_BYTES_MAX:  # gRPC would end the stream under all other requests
        raise errors.RequestEntityTooLarge("RequestEntityTooLarge", "A request may have 16 MB")
    waits, is_in_doubt = pauses(send.deadline), False
    while True:
        outcome = yield send
        try:
            if isinstance(outcome, Exception):
                raise outcome
            return decode_answer(operation, outcome)
        except Exception as error:
            may_repeat = _is_passing(error)
            if isinstance(error, errors.OutcomeUnknown | errors.InternalServerError):
                is_in_doubt = not is_read
                may_repeat = has_token or not is_in_doubt
            if not may_repeat or (pause := next(waits, None)) is None:
                # A refusal of a repeat says nothing of the first copy, which may still be on its way.
                if is_in_doubt:
                    raise errors.OutcomeUnknown(
                        f"{operation} may have taken effect: {error}"
                    ) from error
                if isinstance(error, errors.OutcomeUnknown):
                    raise errors.NotExecuted(*error.args) from None
                raise
        yield pause


def _is_read(operation: str, members: Mapping[str, Any]) -> bool:
    if "Execute" not in operation:
        return _READ.match(operation) is not None
    statements = members.get("Statements") or members.get("TransactStatements") or [members]
    texts = (each.get("Statement") for each in statements)
    return all(isinstance(text, str) and text.lstrip()[:6].upper() == "SELECT" for text in texts)


def _is_passing(error: Exception) -> bool:
    if isinstance(error, errors.TransactionCanceledException):
        reasons = {each.get("Code") for each in error.members.get("CancellationReasons", ())}
        return bool(reasons) and reasons <= _PASSING_REASONS
    return isinstance(error, _PASSING)


def items(operation: str, members: Mapping[str, Any], timeout_s: float) -> Steps:
    """Give the items of all pages of a Query, a Scan or a statement."""
    last, first = "LastEvaluatedKey", "ExclusiveStartKey"
    if operation == "ExecuteStatement":
        last = first = "NextToken"
    while True:
        page = yield from request(operation, members, timeout_s)
        yield Give(page.get("Items", ()))
        if last not in page:
            return
        members = {**members, first: page[last]}


def batch_items(
    table: str, keys: Iterable[Any], members: Mapping[str, Any], timeout_s: float
) -> Steps:
    """Give the items of any number of keys."""
    rest = iter(keys)
    while some := list(islice(rest, BATCH_GETS_MAX)):
        left, waits = {table: {**members, "Keys": some}}, pauses(now() + timeout_s)
        while True:
            answer = yield from request("BatchGetItem", {"RequestItems": left}, timeout_s)
            yield from map(Give, answer["Responses"].values())
            if not (left := answer.get("UnprocessedKeys")):
                break
            if any(answer["Responses"].values()):
                waits = pauses(now() + timeout_s)
            yield next_pause(waits, errors.NotExecuted("some keys were not read in time"))


def find_stream(table: str, timeout_s: float) -> Steps:
    """Return the ARN of a table's latest stream."""
    found = yield from request("DescribeTable", {"TableName": table}, timeout_s)
    if not (arn := found["Table"].get("LatestStreamArn")):
        raise errors.ValidationException("ValidationException", f"Table {table} has no stream")
    return arn


def wait_for_table(table: str, wait_s: float, timeout_s: float, *, is_gone: bool) -> Steps:
    """Wait until a table and its indexes are active, or until it `is_gone`."""
    deadline = now() + wait_s
    waits = pauses(deadline)
    while True:
        try:
            found = yield from request(
                "DescribeTable", {"TableName": table}, min(timeout_s, deadline - now())
            )
        except errors.ResourceNotFoundException:
            if is_gone:
                return
        else:
            described = found["Table"]
            indexes = (
                *described.get("GlobalSecondaryIndexes", ()),
                *described.get("VectorIndexes", ()),
            )
            states = {described["TableStatus"], *(each["IndexStatus"] for each in indexes)}
            if states == {"ACTIVE"} and not is_gone:
                return
        yield next_pause(
            waits, TimeoutError(f"{table} is not {'gone' if is_gone else 'active'} in time")
        )


def next_pause(waits: Iterator[Pause], late: Exception) -> Pause:
    """Return the next pause, or raise `late` if no time is left."""
    if (pause := next(waits, None)) is None:
        raise late
    return pause

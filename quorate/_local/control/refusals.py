"""How DynamoDB answers when it refuses parts of a request.

A single request fails, a transaction is cancelled with a reason for each action, and a batch does the rest.
"""

from collections.abc import Callable, Mapping
from itertools import count
from typing import Any, NamedTuple, TypeAlias

from msgspec import json

from datamodel.api.shapes import decode_request
from datamodel.errors import DynamoDBError, ThrottlingError, error_body
from proto.wire.messages import Reason
from quorate._local.control.targets import DATA_OPERATIONS, TRANSACTIONS, Target
from router.context import Reply, Services
from router.operations.batch_execute_statement import statement_error
from router.paging.index_reads import read_target
from router.transactions.endings import cancelled
from router.transactions.write_parts import Unfit


class Refusal(NamedTuple):
    """Why one part of a request is refused, and the name of its table."""

    error: DynamoDBError
    table: str


Refusals: TypeAlias = Mapping[int, Refusal]
"""The refused parts of a request, by `Target.position`."""
Execute: TypeAlias = Callable[[bytes, Reply], None]
"""Runs the operation with another body."""


def fail(reply: Reply, error: DynamoDBError) -> None:
    """Answer with an error."""
    reply(error.http_status, error_body(error))


def throttling_error(operation: str, target: Target, services: Services) -> DynamoDBError:
    """The error of a provisioned table that has used up its capacity, or of a hot key in an on-demand table."""
    entry = services.tables.get(target.table)
    if entry is None or operation not in DATA_OPERATIONS:
        return ThrottlingError()
    read = read_target(entry, target.index)
    return services.throughput.refusal(
        entry,
        0 if read is None else read.number,
        "partition" if entry.description.billing_mode == "PAY_PER_REQUEST" else "provisioned",
        is_write=target.is_write,
    )


def refuse(
    operation: str, body: bytes, refusals: Refusals, total: int, execute: Execute, reply: Reply
) -> None:
    """Answer a valid request of `total` parts, of which some or all are refused."""
    if operation in TRANSACTIONS:
        reasons = [Reason("None")] * total
        for position, refusal in refusals.items():
            reasons[position] = Unfit(refusal.error).reason
        fail(reply, cancelled(reasons))
    elif operation == "BatchExecuteStatement":
        _refuse_statements(_members(operation, body), refusals, execute, reply)
    elif operation in ("BatchGetItem", "BatchWriteItem") and len(refusals) < total:
        is_read = operation == "BatchGetItem"
        _leave_unprocessed(_members(operation, body), is_read, refusals, execute, reply)
    else:
        fail(reply, refusals[min(refusals)].error)


def _members(operation: str, body: bytes) -> Any:
    """The request as the router reads it: without unknown and null members."""
    return json.decode(json.encode(decode_request(operation, body)))


def _amended(reply: Reply, amend: Callable[[Any], None]) -> Reply:
    def answer(status: int, body: bytes) -> None:
        if status == 200:
            members = json.decode(body)
            amend(members)
            body = json.encode(members)
        reply(status, body)

    return answer


def _leave_unprocessed(
    request: Any, is_read: bool, refusals: Refusals, execute: Execute, reply: Reply
) -> None:
    asked = request["RequestItems"]

    def add(tables: dict[str, Any], table: str, part: Any) -> None:
        if is_read:
            tables.setdefault(table, {**asked[table], "Keys": []})["Keys"].append(part)
        else:
            tables.setdefault(table, []).append(part)

    positions = count()
    passed: dict[str, Any] = {}
    held = []
    for table, wanted in asked.items():
        for part in wanted["Keys"] if is_read else wanted:
            if next(positions) in refusals:
                held.append((table, part))
            else:
                add(passed, table, part)

    def amend(answer: Any) -> None:
        for table, part in held:
            add(answer["UnprocessedKeys" if is_read else "UnprocessedItems"], table, part)
            if is_read:
                answer["Responses"].setdefault(table, [])

    execute(json.encode({**request, "RequestItems": passed}), _amended(reply, amend))


def _refuse_statements(request: Any, refusals: Refusals, execute: Execute, reply: Reply) -> None:
    def amend(answer: Any) -> None:
        for position, (error, table) in sorted(refusals.items()):
            response = {"Error": statement_error(error), "TableName": table}
            answer["Responses"].insert(position, response)

    passed = [each for at, each in enumerate(request["Statements"]) if at not in refusals]
    if passed:
        execute(json.encode({**request, "Statements": passed}), _amended(reply, amend))
    else:
        _amended(reply, amend)(200, b'{"Responses":[]}')

"""BatchExecuteStatement: up to 25 PartiQL statements, all reads of one item or all writes.

A batch is no unit: its statements run side by side, and each has its own outcome in the answer, which succeeds
even if none of them did. Two faults refuse the whole: reads beside writes, and an item that is named twice.
Statements that are wrong by themselves have no part in either.
"""

from collections.abc import Mapping
from functools import partial
from typing import Any, Final

import msgspec

from datamodel.api.requests.statements import BatchExecuteStatementInput, BatchStatementRequest
from datamodel.errors import (
    AccessDeniedError,
    ConditionalCheckFailedError,
    DuplicateItemError,
    DynamoDBError,
    ItemCollectionSizeLimitExceededError,
    OverloadError,
    ProvisionedThroughputExceededError,
    RequestLimitExceededError,
    ResourceNotFoundError,
    ThrottlingError,
    TransactionConflictError,
    ValidationError,
)
from datamodel.items.key_encoding import PARTITION_KEY_TOO_LONG, SORT_KEY_TOO_LONG
from datamodel.partiql import Select, Statement, Update, prepare_parameters, prepare_statement
from router.admission.capacity import IndexName, IndexUnits, consumed_capacities
from router.call import Call
from router.items.batches import DUPLICATE_KEYS, count_overload
from router.items.write_path import ALL_OLD
from router.routing.partition_map import TableEntry
from router.statements.preparation import prepare_all
from router.statements.select_plans import SelectOptions
from router.statements.statement_pages import first_fault, select
from router.statements.statements import (
    Outcome,
    StatementCall,
    check_write,
    key_of_statement,
    write,
)
from router.tables.lookup import authorise_table, find_table, known_table

_OPERATION: Final = "BatchExecuteStatement"
_INTERNAL: Final = "InternalServerError"
# The service finds these only when it executes a statement, so their outcomes name the table.
_FOUND_LATE: Final = (
    PARTITION_KEY_TOO_LONG,
    SORT_KEY_TOO_LONG,
    "One or more parameter values were invalid: Cannot update attribute ",
)
# The error code that a statement's outcome shows for each exception. Any other is an internal error.
_CODES: Final = {
    AccessDeniedError.code: "AccessDenied",
    ConditionalCheckFailedError.code: "ConditionalCheckFailed",
    DuplicateItemError.code: "DuplicateItem",
    ItemCollectionSizeLimitExceededError.code: "ItemCollectionSizeLimitExceeded",
    ProvisionedThroughputExceededError.code: "ProvisionedThroughputExceeded",
    RequestLimitExceededError.code: "RequestLimitExceeded",
    ResourceNotFoundError.code: "ResourceNotFound",
    ThrottlingError.code: "ThrottlingError",
    TransactionConflictError.code: "TransactionConflict",
    ValidationError.code: "ValidationError",
}


def handle(request: BatchExecuteStatementInput, call: Call) -> None:
    """Execute every statement that can be; answer when all have ended."""
    prepare = partial(_prepare, call)
    prepare_all(call, request.Statements, prepare, _Batch(request, call).start)


def _prepare(call: Call, member: BatchStatementRequest) -> Statement | DynamoDBError:
    """The statement, or its own mistake; a parameter that is no attribute value fails the whole batch."""
    try:
        statement = prepare_statement(
            member.Statement, lambda: prepare_parameters(member.Parameters)
        )
        check_write(statement)
    except ValidationError as error:
        return first_fault(call, member.Statement, error)
    return statement


class _Batch:
    """The state of a batch of statements until it is answered."""

    def __init__(self, request: BatchExecuteStatementInput, call: Call) -> None:
        self._request = request
        self._call = call
        self._entries: Mapping[str, TableEntry] = {}
        self._busy: list[TableEntry | None] = []
        self._prepared: list[Statement | DynamoDBError] = []
        self._left = len(request.Statements)
        self._responses = [b""] * self._left
        self._tables: list[str] = []  # in the order of the request
        # By table: what statements consumed of it and of each of its indexes, and what failed ones did.
        self._units: dict[str, float] = {}
        self._index_units: dict[str, dict[IndexName, float]] = {}
        self._failed_units: dict[str, float] = {}

    def start(self, prepared: list[Statement | DynamoDBError]) -> None:
        """Execute the valid statements."""
        self._prepared = prepared
        self._call.statements = [
            (one, member)
            for one, member in zip(prepared, self._request.Statements, strict=True)
            if not isinstance(one, DynamoDBError)
        ]
        found = [one for one, _ in self._call.statements]
        if len({isinstance(statement, Select) for statement in found}) > 1:
            raise ValidationError(
                "Read and write requests together in the same batch is not supported."
            )
        self._find_tables(list(dict.fromkeys(one.table for one in found)), {})

    def _find_tables(self, names: list[str], entries: dict[str, TableEntry]) -> None:
        """Look all tables up, then execute. A missing table is reported by its own statements."""
        while names:
            name = names.pop()
            try:
                entry = known_table(self._call, name)
            except DynamoDBError:
                continue
            if entry is None:
                find_table(self._call, name, partial(self._found, name, names, entries))
                return
            entries[name] = entry
        self._execute_all(entries)

    def _found(
        self,
        name: str,
        names: list[str],
        entries: dict[str, TableEntry],
        found: TableEntry | DynamoDBError,
    ) -> None:
        if isinstance(found, TableEntry):
            entries[name] = found
        self._call.guard(partial(self._find_tables, names))(entries)

    def _has_duplicates(self, entries: Mapping[str, TableEntry]) -> bool:
        """Whether two statements name one item.

        Denied ones do not count: that would reveal facts about their table.
        """
        keyed = [
            ((entries[one.table].name, key), one, member)
            for one, member in zip(self._prepared, self._request.Statements, strict=True)
            if not isinstance(one, DynamoDBError)
            and one.table in entries
            and (key := key_of_statement(one, entries[one.table])) is not None
        ]
        if len({key for key, _, _ in keyed}) == len(keyed):
            return False
        keys = [
            key for key, one, member in keyed if self._is_allowed(one, member, entries[one.table])
        ]
        return len(set(keys)) != len(keys)

    def _is_allowed(
        self, statement: Statement, member: BatchStatementRequest, entry: TableEntry
    ) -> bool:
        trial = StatementCall(self._call, _OPERATION, lambda *_: None)
        trial.start(
            statement, member, lambda part: authorise_table(part, entry.name, entry.description)
        )
        return trial.is_open

    def _execute_all(self, entries: Mapping[str, TableEntry]) -> None:
        if self._has_duplicates(entries):
            self._call.fail(ValidationError(DUPLICATE_KEYS))
            return
        self._entries = entries
        named = [one.table for one in self._prepared if not isinstance(one, DynamoDBError)]
        self._tables = list(dict.fromkeys(entries[name].name for name in named if name in entries))
        for place, one in enumerate(self._prepared):
            if isinstance(one, DynamoDBError):
                self._end(place, None, one)
            else:
                self._execute(place, one)

    def _execute(self, place: int, statement: Statement) -> None:
        member = self._request.Statements[place]

        def ended(part: StatementCall, outcome: Outcome | DynamoDBError) -> None:
            if part.failed_units and part.table_name is not None:
                table, failed = part.table_name, self._failed_units
                failed[table] = failed.get(table, 0.0) + part.failed_units
            if isinstance(outcome, OverloadError):
                self._busy.append(self._entries.get(statement.table))
            asked = part.table_name
            if isinstance(outcome, ValidationError) and outcome.message.startswith(_FOUND_LATE):
                asked = (
                    self._entries[statement.table].name
                    if statement.table in self._entries
                    else None
                )
            self._end(place, asked, outcome)

        def run(part: StatementCall) -> None:
            if isinstance(statement, Select):
                options = SelectOptions(strong=member.ConsistentRead is True, in_batch=True)
                select(part, statement, options)
            else:
                # For a DELETE the service returns nothing.
                returns_old = member.ReturnValuesOnConditionCheckFailure == ALL_OLD
                is_update = isinstance(statement, Update)
                write(part, statement, return_on_failure=is_update and returns_old)

        StatementCall(self._call, _OPERATION, ended).start(statement, member, run)

    def _end(self, place: int, table: str | None, outcome: Outcome | DynamoDBError) -> None:
        members: dict[str, Any] = {}
        if isinstance(outcome, DynamoDBError):
            members["Error"] = statement_error(outcome)
        else:
            self._consume(outcome.table, outcome.units, outcome.indexes)
            if outcome.items:
                members["Item"] = msgspec.Raw(outcome.items[0])
        if table is not None:
            members["TableName"] = table
        self._responses[place] = msgspec.json.encode(members)
        self._left -= 1
        if self._left == 0:
            self._answer()

    def _consume(self, table: str, units: float, index_units: IndexUnits) -> None:
        self._units[table] = self._units.get(table, 0.0) + units
        indexes = self._index_units.setdefault(table, {})
        for name, consumed in index_units:
            indexes[name] = indexes.get(name, 0.0) + consumed

    def _answer(self) -> None:
        count_overload(self._call, self._busy)
        parts = [b'"Responses":[%b]' % b",".join(self._responses)]
        # One entry for each table of which a statement succeeded. Failed conditions are in its total, and in no
        # more; as captured from the service by the authors of dynoxide (2026-08; its #188).
        capacity = self._units and consumed_capacities(
            self._request.ReturnConsumedCapacity,
            [(name, self._units[name]) for name in self._tables if name in self._units],
            self._index_units,
            self._failed_units,
        )
        if capacity:
            parts.append(capacity)
        self._call.succeed(b"{%b}" % b",".join(parts))


def statement_error(error: DynamoDBError) -> dict[str, Any]:
    """The member `Error` of the response to a statement that failed."""
    members: dict[str, Any] = {"Code": _CODES.get(error.code, _INTERNAL)}
    if error.message:
        members["Message"] = error.message
    if "Item" in error.extra:
        members["Item"] = error.extra["Item"]
    return members

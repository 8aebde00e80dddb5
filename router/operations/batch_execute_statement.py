"""BatchExecuteStatement: up to 25 PartiQL statements, all reads of one item or all writes.

A batch is no unit: its statements run side by side, and each has its own outcome in the answer, which succeeds
even if none of them did. Two faults refuse the whole: reads beside writes, and an item that is named twice.
A statement has a part in these only as far as it gets (`_Stage`).

Source of the stages: tests of ExtendDB against the service, November and December 2026.
"""

from contextlib import suppress
from enum import IntEnum
from functools import partial
from itertools import compress
from typing import Any, Final

import msgspec

from catalog.tables.table_descriptions import table_name_of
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
from datamodel.partiql import (
    Select,
    Statement,
    Update,
    prepare_parameters,
    prepare_statement,
    projection_of,
)
from router.admission.capacity import IndexName, IndexUnits, consumed_capacities
from router.call import Call
from router.items.batches import DUPLICATE_KEYS, count_overload
from router.items.write_path import ALL_OLD
from router.routing.partition_map import TableEntry
from router.statements.preparation import prepare_all
from router.statements.select_plans import SelectOptions, bind_select, plan, reads_one_item
from router.statements.statement_pages import first_fault, select
from router.statements.statements import (
    Outcome,
    StatementCall,
    bind_write,
    check_write,
    key_of_statement,
    write,
    write_action,
)
from router.tables.lookup import authorise_table, find_table, known_table

_OPERATION: Final = "BatchExecuteStatement"
_INTERNAL: Final = "InternalServerError"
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


class _Stage(IntEnum):
    """How far a statement gets before a partition is asked. Each stage includes those before it."""

    FAILED = 0
    """It is malformed, or does not fit its table or the table's key, or there is no such table."""
    BOUND = 1
    """It counts as a read or a write."""
    KEYED = 2
    """It is a request for one item, so its error names the table."""
    VALID = 3
    """That request is valid, so no other statement may name the item."""


def _stage_in(entry: TableEntry, statement: Statement) -> _Stage:
    stage = _Stage.FAILED
    with suppress(DynamoDBError):
        if isinstance(statement, Select):
            bind_select(entry, statement, SelectOptions(in_batch=True))
            stage = _Stage.KEYED if reads_one_item(entry, statement) else _Stage.BOUND
            plan(entry, statement, SelectOptions(in_batch=True))
        else:
            bind_write(entry.schema, statement)
            stage = _Stage.KEYED
            write_action(entry, statement, return_on_failure=False)
        stage = _Stage.VALID
    return stage


def handle(request: BatchExecuteStatementInput, call: Call) -> None:
    """Execute every statement that can be; answer when all have ended."""
    prepare = partial(_prepare, call)
    prepare_all(call, request.Statements, prepare, _Batch(request, call).start)


def _prepare(call: Call, member: BatchStatementRequest) -> Statement | DynamoDBError:
    """The statement, or its own mistake; a parameter that is no attribute value fails the whole batch."""
    if member.Statement.isspace():
        return ValidationError("The statement was empty.")
    try:
        statement = prepare_statement(
            member.Statement, lambda: prepare_parameters(member.Parameters)
        )
        check_write(statement)
        if isinstance(statement, Select) and statement.columns is not None:
            projection_of(statement.columns)
    except ValidationError as error:
        return first_fault(call, member.Statement, error)
    return statement


class _Batch:
    """The state of a batch of statements until it is answered."""

    def __init__(self, request: BatchExecuteStatementInput, call: Call) -> None:
        self._request = request
        self._call = call
        self._entries: dict[str, TableEntry] = {}
        self._missing: set[str] = set()
        self._busy: list[TableEntry | None] = []
        self._prepared: list[Statement | DynamoDBError] = []
        self._parsed: list[tuple[Statement, BatchStatementRequest]] = []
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
        self._call.statements = self._parsed = [
            (one, member)
            for one, member in zip(prepared, self._request.Statements, strict=True)
            if not isinstance(one, DynamoDBError)
        ]
        self._find_tables(list(dict.fromkeys(one.table for one, _ in self._parsed)))

    def _find_tables(self, names: list[str]) -> None:
        """Look all tables up, then execute. A missing table is reported by its own statements."""
        while names:
            name = names.pop()
            try:
                entry = known_table(self._call, name)
            except DynamoDBError:
                continue
            if entry is None:
                find_table(self._call, name, partial(self._found, name, names))
                return
            self._entries[name] = entry
        self._execute_all()

    def _found(self, name: str, names: list[str], found: TableEntry | DynamoDBError) -> None:
        if isinstance(found, TableEntry):
            self._entries[name] = found
        elif isinstance(found, ResourceNotFoundError):
            self._missing.add(name)
        self._call.guard(self._find_tables)(names)

    def _stage(self, statement: Statement, member: BatchStatementRequest) -> _Stage:
        """Find how far a statement gets. A denied one is `BOUND`, since any other stage tells about its table."""
        if self._is_denied(statement, member):
            return _Stage.BOUND
        entry = self._entries.get(statement.table)
        if entry is None:
            return _Stage.FAILED if statement.table in self._missing else _Stage.BOUND
        return _stage_in(entry, statement)

    def _is_denied(self, statement: Statement, member: BatchStatementRequest) -> bool:
        services, entry = self._call.services, self._entries.get(statement.table)

        def authorise(part: StatementCall) -> None:
            name = table_name_of(statement.table, services.region, services.account_id)
            table = services.catalog.view.tables.get(name) if entry is None else entry.description
            authorise_table(part, name, table)

        trial = StatementCall(self._call, _OPERATION, lambda *_: None)
        trial.start(statement, member, authorise)
        return not trial.is_open

    def _check_whole(self) -> None:
        """Refuse reads beside writes, and an item that is named twice. Most batches need no stages for that."""
        statements, entries = self._parsed, self._entries
        keys = [
            (entry.name, key_of_statement(one, entry) or place)
            if (entry := entries.get(one.table))
            else place
            for place, (one, _) in enumerate(statements)
        ]
        are_reads = [isinstance(one, Select) for one, _ in statements]
        if len(set(are_reads)) <= 1 and len(set(keys)) == len(keys):
            return
        stages = [self._stage(one, member) for one, member in statements]
        if len(set(compress(are_reads, (stage >= _Stage.BOUND for stage in stages)))) > 1:
            raise ValidationError(
                "Read and write requests together in the same batch is not supported."
            )
        keys = list(compress(keys, (stage is _Stage.VALID for stage in stages)))
        if len(set(keys)) != len(keys):
            raise ValidationError(DUPLICATE_KEYS)

    def _execute_all(self) -> None:
        self._check_whole()
        entries = self._entries
        named = [one.table for one, _ in self._parsed]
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
            is_early = asked is None and isinstance(outcome, ValidationError)
            if is_early and self._stage(statement, member) is _Stage.KEYED:
                asked = self._entries[statement.table].name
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

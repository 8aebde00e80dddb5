"""ExecuteTransaction: up to 100 PartiQL statements, all reads of one item each or all writes; all of them or none.

Statements are checked in order, each by itself and then against its table: the first that is wrong refuses the
request. After that, a table that is not there and what does not fit a key cancel the transaction.

Source of texts and their order: tests of ExtendDB against the service, November 2026.
"""

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Final, TypeAlias

from catalog.tables.table_descriptions import table_name_of
from datamodel.api.requests.statements import ExecuteTransactionInput, ParameterizedStatement
from datamodel.errors import DynamoDBError, ResourceNotFoundError, ValidationError
from datamodel.items.attribute_values import AttributeValue, value_size
from datamodel.items.items import Item
from datamodel.items.key_encoding import KEY_MISMATCH, check_key
from datamodel.partiql import (
    NO_FULL_KEY,
    PATH_INTO_KEY,
    Delete,
    Exists,
    Insert,
    Select,
    Update,
    check_returning,
    prepare_parameters,
    prepare_transacted,
    projection_of,
    split_key,
    whole_key,
)
from proto.wire.messages import Action, Reason
from router.access.authorisation import PermissionDenied
from router.call import Call
from router.items.projections import project
from router.items.write_path import ALL_OLD
from router.routing.partition_map import TableEntry
from router.statements.preparation import prepare_all
from router.statements.statements import check_write, key_of_statement, write_action
from router.tables.lookup import authorise_table, find_table, known_table, unless_denied
from router.transactions.endings import cancelled, check_payload
from router.transactions.identities import RequestIdentity
from router.transactions.meanings import meaning_of_statement
from router.transactions.reads import TransactedRead, read_transacted
from router.transactions.writes import TransactedWrite, TransactedWrites

MIXED: Final = (
    "ExecuteTransaction API does not support both read and write operations in the same request."
)
_EXISTS: Final = "EXISTS() must contain a single item read with additional condition"

_Write: TypeAlias = Insert | Update | Delete | Exists
_Statement: TypeAlias = Select | _Write


def handle(request: ExecuteTransactionInput, call: Call) -> None:
    """Parse the statements, find their tables, then execute all of them or none."""
    prepare_all(
        call,
        request.TransactStatements,
        _prepare,
        _Transaction(request, call).start,
        stops_at_fault=True,
    )


class _UnplacedFault(ValidationError):
    """A fault that does not say which statement has it: a blank text, or a parameter that is no value."""


def _prepare(member: ParameterizedStatement) -> _Statement | DynamoDBError:
    """The statement, or what is wrong with it."""

    def read_parameters() -> Sequence[AttributeValue]:
        try:
            return prepare_parameters(member.Parameters)
        except ValidationError as error:
            raise _UnplacedFault(error.message) from error

    if member.Statement.isspace():
        return _UnplacedFault("ExecuteTransaction can not have empty statement.")
    try:
        statement = prepare_transacted(member.Statement, read_parameters)
        if isinstance(statement, Select) and statement.columns is not None:
            projection_of(statement.columns)
        elif isinstance(statement, Insert):
            check_write(statement)
    except ValidationError as error:
        return error
    return statement


class _Transaction:
    """The state of a transaction while its statements and tables are being checked."""

    def __init__(self, request: ExecuteTransactionInput, call: Call) -> None:
        self._request = request
        self._call = call
        self._prepared: Sequence[_Statement | DynamoDBError] = ()

    def start(self, prepared: Sequence[_Statement | DynamoDBError]) -> None:
        """Look all tables up, then go on."""
        self._prepared = prepared
        statements = [one for one in prepared if not isinstance(one, DynamoDBError)]
        self._call.request = statements
        # Preparation stops at a fault, so the statements are those of the first members.
        self._call.statements = list(
            zip(statements, self._request.TransactStatements, strict=False)
        )
        names = [one.table for one in statements]
        self._find_tables(list(dict.fromkeys(names)), {})

    def _find_tables(self, names: list[str], entries: dict[str, TableEntry | None]) -> None:
        while names:
            reference = names.pop()
            entries[reference] = entry = known_table(self._call, reference)
            if entry is None:
                then = partial(self._found, reference, names, entries)
                find_table(self._call, reference, then)
                return
        self._execute(entries)

    def _found(
        self,
        reference: str,
        names: list[str],
        entries: dict[str, TableEntry | None],
        found: TableEntry | DynamoDBError,
    ) -> None:
        def go_on(entry: TableEntry | None) -> None:
            entries[reference] = entry
            self._find_tables(names, entries)

        services = self._call.services
        name = table_name_of(reference, services.region, services.account_id)
        found = unless_denied(self._call, name, found)
        self._call.guard(go_on)(None if isinstance(found, ResourceNotFoundError) else found)

    def _authorise(self, entries: Mapping[str, TableEntry | None]) -> None:
        services = self._call.services
        for reference, entry in reversed(list(entries.items())):  # in the order of the request
            name = table_name_of(reference, services.region, services.account_id)
            authorise_table(self._call, name, None if entry is None else entry.description)

    def _execute(self, entries: Mapping[str, TableEntry | None]) -> None:
        try:
            self._authorise(entries)
        except PermissionDenied:
            if not isinstance(self._prepared[-1], DynamoDBError):
                raise
            # A statement that does not parse is reported first, before any table is checked.
            entries = dict.fromkeys(entries)
        reads: list[Select] = []
        writes: list[_Write] = []
        for place, one in enumerate(self._prepared):
            try:
                if isinstance(one, DynamoDBError):
                    raise one
                _check_form(one, entries[one.table])
            except _UnplacedFault:
                raise
            except ValidationError as error:
                text = f"Validation failed in TransactStatements[{place}]: {error.message}"
                self._refuse_form(ValidationError(text), entries)
                return
            if isinstance(one, Select):
                reads.append(one)
            else:
                writes.append(one)
            if reads and writes:
                raise ValidationError(MIXED)
        found = [entries[one.table] for one in (reads or writes)]
        if reads:
            self._read(reads, found)
        else:
            self._write(writes, found)

    def _refuse_form(
        self, error: ValidationError, entries: Mapping[str, TableEntry | None]
    ) -> None:
        """Refuse a statement's form. That of an EXISTS may have been right for an earlier table of its name."""
        writes = [one for one in self._prepared if isinstance(one, _Write)]
        if len(writes) < len(self._prepared):
            raise error
        self._transaction(self._actions(writes, [entries[one.table] for one in writes])).refuse(
            error
        )

    def _read(self, statements: Sequence[Select], found: Sequence[TableEntry | None]) -> None:
        entries = _fitting(
            [(entry, partial(_key_of, one)) for one, entry in zip(statements, found, strict=True)]
        )
        read_transacted(
            self._call,
            [
                TransactedRead(entry.name, partial(_key_of, one), partial(_shown, one))
                for one, entry in zip(statements, entries, strict=True)
            ],
            self._request.ReturnConsumedCapacity,
        )

    def _write(self, statements: Sequence[_Write], found: Sequence[TableEntry | None]) -> None:
        actions = self._actions(statements, found)
        transaction = self._transaction(actions)
        try:
            _fitting([(entry, each.make) for entry, each in zip(found, actions, strict=True)])
        except DynamoDBError as error:
            transaction.refuse(error)
            return
        check_payload(sum(map(_size_of, statements, self._request.TransactStatements)))
        transaction.start()

    def _actions(
        self, statements: Sequence[_Write], found: Sequence[TableEntry | None]
    ) -> list[TransactedWrite]:
        members = self._request.TransactStatements
        return [
            TransactedWrite(
                one.table if entry is None else entry.name,
                partial(_action, one, member.ReturnValuesOnConditionCheckFailure == ALL_OLD),
                partial(key_of_statement, one),
                is_insert=isinstance(one, Insert),
            )
            for one, member, entry in zip(statements, members, found, strict=True)
        ]

    def _transaction(self, actions: Sequence[TransactedWrite]) -> TransactedWrites:
        request, call = self._request, self._call
        members = request.TransactStatements
        meanings = (
            meaning_of_statement(one, member.ReturnValuesOnConditionCheckFailure == ALL_OLD)
            for one, member in zip(self._prepared, members, strict=True)
            if isinstance(one, _Write)
        )
        return TransactedWrites(
            call,
            actions,
            RequestIdentity(
                call,
                request.ClientRequestToken,
                meanings,
                members,
                request.ReturnConsumedCapacity or "NONE",
            ),
            request.ReturnConsumedCapacity,
            lambda shown: call.succeed(b"{%b}" % b",".join([b'"Responses":[]', *shown])),
        )


def _check_form(statement: _Statement, entry: TableEntry | None) -> None:
    """Check that a statement is allowed in a transaction, as far as possible if its table does not exist.

    Raises:
        ValidationError: It is not allowed.
    """
    if isinstance(statement, Exists) and statement.index is not None:
        raise ValidationError("Operations on indices are not supported in transactions")
    if entry is None:
        return
    match statement:
        case Select():
            if statement.index is not None:
                raise ValidationError("Reads on indices are not supported within transactions.")
            if whole_key(statement.where, entry.schema) is None:
                raise ValidationError(
                    "Select statements within ExecuteTransaction must specify the primary key "
                    "in the where clause."
                )
        case Exists():
            try:
                _, condition = split_key(statement.where, entry.schema, is_check=True)
            except ValidationError as error:
                if error.message != NO_FULL_KEY:
                    raise
                raise ValidationError(_EXISTS) from error
            if condition is None:
                raise ValidationError(_EXISTS)
        case Update() | Delete():
            if isinstance(statement, Delete):
                check_returning(statement)
            if statement.returning:
                raise ValidationError("RETURNING clause is not supported in ExecuteTransaction.")
        case Insert():
            pass


def _fitting(
    wanted: Sequence[tuple[TableEntry | None, Callable[[TableEntry], object]]],
) -> list[TableEntry]:
    """The tables, once all are there and all statements fit them.

    Nothing else is checked before that, not even whether two statements have one item.

    Raises:
        DynamoDBError: A reason for each statement.
    """
    reasons = []
    for entry, make in wanted:
        if entry is None:
            reasons.append(Reason("ResourceNotFound", ResourceNotFoundError.default_message))
            continue
        try:
            make(entry)
        except ValidationError as error:
            reasons.append(Reason("ValidationError", error.message))
        else:
            reasons.append(Reason("None"))
    if any(reason.code != "None" for reason in reasons):
        raise cancelled(reasons, names_all=True)
    return [entry for entry, _ in wanted if entry is not None]


def _key_of(statement: Select, entry: TableEntry) -> Item:
    key = whole_key(statement.where, entry.schema)
    # There is no key if the table is another one by now. An empty value counts as one of another type.
    if key is None or any("" in value.values() for value in key.values()):
        raise ValidationError(KEY_MISMATCH)
    check_key(entry.schema, key)
    return key


def _shown(statement: Select, body: bytes) -> bytes:
    if statement.columns is None:
        return body
    return project(projection_of(statement.columns), body)


def _action(statement: _Write, return_on_failure: bool, entry: TableEntry) -> Action:
    try:
        return write_action(entry, statement, return_on_failure=return_on_failure)
    except ValidationError as error:
        if error.message.startswith((NO_FULL_KEY, PATH_INTO_KEY)):
            raise ValidationError(KEY_MISMATCH) from error
        raise


def _size_of(statement: _Write, member: ParameterizedStatement) -> int:
    """Bytes that a statement brings along, the text itself not counted."""
    if isinstance(statement, Insert):
        return statement.size
    return sum(map(value_size, prepare_parameters(member.Parameters)))

"""Executing PartiQL statements: one `StatementCall` each, alone or as a part of a batch.

A statement becomes what the other operations send: one `Write` to the leader of its partition, or `Query`
requests along the ranges of keys that its condition allows. Nothing here evaluates a condition.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Final, TypeAlias

from datamodel.errors import (
    ConditionalCheckFailedError,
    DuplicateItemError,
    DynamoDBError,
    ValidationError,
)
from datamodel.expressions import read_condition, read_update
from datamodel.expressions.syntax_tree import And, Function, Or, Path
from datamodel.items.items import Item, encode_item
from datamodel.items.key_encoding import KeySchema, check_item_key, check_key, encode_key
from datamodel.limits import ITEM_SIZE_BYTES_MAX
from datamodel.partiql import (
    OTHER_KEY_TYPE,
    Delete,
    Exists,
    ExpressionWriter,
    Insert,
    Select,
    Statement,
    Update,
    split_key,
    whole_key,
)
from proto.wire.messages import (
    CHECK,
    DELETE,
    PUT,
    RETURN_ALL_NEW,
    RETURN_ALL_OLD,
    RETURN_NONE,
    RETURN_UPDATED_NEW,
    RETURN_UPDATED_OLD,
    UPDATE,
    Action,
    ActionResult,
    Answer,
    Refused,
    ReturnKind,
)
from router.access.authorisation import PermissionDenied
from router.admission.capacity import IndexUnits, write_units
from router.call import Call
from router.items.write_path import check_assigned, send_action
from router.routing.partition_map import TableEntry
from runtime.cluster.groups import GroupRequest
from runtime.history.tallies import Involved

_SUM_TYPE: Final = "{HD, N, FLOAT, DOUBLE, INT, DECIMAL}"
_RETURNS: Final[dict[str, ReturnKind]] = {
    "": RETURN_NONE,
    "all old": RETURN_ALL_OLD,
    "modified old": RETURN_UPDATED_OLD,
    "all new": RETURN_ALL_NEW,
    "modified new": RETURN_UPDATED_NEW,
}


@dataclass(slots=True)
class Outcome:
    """The result of a statement.

    Attributes:
        table: Name of its table.
        units: Capacity units that it consumed of the table itself.
        items: JSON bodies of the items read, or of what RETURNING asks for.
        last_key: The page's LastEvaluatedKey, if it has one.
        indexes: What it consumed of indexes.
        next_place: The key behind which the next page begins, or the number of its first range; None at the end.
        is_converted: Whether a key conversion has changed the order of its table.
    """

    table: str
    units: float
    items: Sequence[bytes] = field(default_factory=tuple)
    last_key: bytes | None = None
    indexes: IndexUnits = ()
    next_place: bytes | int | None = None
    is_converted: bool = False


OnEnd: TypeAlias = "Callable[[StatementCall, Outcome | DynamoDBError], None]"


class StatementCall(Call):
    """The execution of one statement. Its parent call is notified of the outcome exactly once.

    Attributes:
        table_name: Name of the table that was asked; None until one was.
        failed_units: Write units of a write that failed on the stored item: those of that item, or of the one that
            was to be inserted if that is larger.
        before_denial: Finds a fault that the service reports even to a caller without permission.
    """

    __slots__ = (
        "_insert_size",
        "_is_insert",
        "_on_end",
        "_parent",
        "before_denial",
        "failed_units",
        "table_name",
    )

    def __init__(self, parent: Call, operation: str, on_end: OnEnd) -> None:
        """Begin a statement's call, with the parent's deadline."""
        metrics = parent.services.metrics.operation(operation)
        super().__init__(parent.services, metrics, parent.context, _no_reply)
        self.started, self.deadline = parent.started, parent.deadline
        self.table_name: str | None = None
        self.failed_units = 0.0
        self.before_denial: Callable[[Call], DynamoDBError | None] | None = None
        self._on_end = on_end
        self._parent = parent
        self._is_insert = False
        self._insert_size = 0

    def start(
        self, statement: Statement, members: object, run: "Callable[[StatementCall], None]"
    ) -> None:
        """Execute a statement that came with these members of the request. What `run` raises is the outcome."""
        self.request = statement
        self.statements = ((statement, members),)
        self.judged = {}
        if isinstance(statement, Insert):
            self._is_insert = True
            self._insert_size = statement.size
        try:
            run(self)
        except DynamoDBError as error:
            self.fail(error)
        except Exception:  # noqa: BLE001 - logged there; the client must get its reply
            self.fail_internally()

    def ask(
        self,
        entry: TableEntry,
        make: Callable[[TableEntry], GroupRequest],
        done: Callable[[TableEntry, Answer], None],
        leader: bool = True,
    ) -> None:
        """See `Call.ask`; notes the table once its request could be made."""

        def make_noted(asked: TableEntry) -> GroupRequest:
            request = make(asked)
            self.table_name = asked.name
            return request

        super().ask(entry, make_noted, done, leader)

    def _error_of(self, answer: Answer) -> DynamoDBError:
        error = super()._error_of(answer)
        if isinstance(error, ConditionalCheckFailedError) and isinstance(answer, Refused):
            stored = answer.reasons[0].old_size if answer.reasons else 0
            self.failed_units = write_units(stored, self._insert_size)
        elif isinstance(error, ValidationError) and isinstance(answer, Refused) and answer.reasons:
            self.failed_units = write_units(answer.reasons[0].old_size, 0)
            self._entry.usage.writes.used += self.failed_units
            self.context.write_units += self.failed_units
        return error

    def end(self, outcome: Outcome) -> None:
        """End the statement with its outcome."""
        self._end()
        self._involve_parent()
        self._on_end(self, outcome)

    def _involve_parent(self) -> None:
        """Let the request count for this statement's table."""
        if self.tally is None:
            return
        parent, kind = self._parent, type(self.request).__name__
        dimension = ("Verb", f"PartiQL{kind}")
        if parent.operation != "ExecuteStatement":
            dimension = ("OperationType", "Read" if kind == "Select" else "Write")
        before = () if parent.tally is None else parent.tally.tallies
        parent.tally = Involved([*before, *self.tally.tallies], (dimension,))

    def fail(self, error: DynamoDBError) -> None:
        """End the statement with an error."""
        self._end()
        self._involve_parent()
        if self._is_insert and isinstance(error, ConditionalCheckFailedError):
            error = DuplicateItemError()
        if self.before_denial is not None and isinstance(error, PermissionDenied):
            error = self.before_denial(self) or error
        self._on_end(self, error)


def _no_reply(_status: int, _body: bytes) -> None:
    msg = "statements answer through their parent"
    raise AssertionError(msg)


def key_of_statement(statement: Statement | Exists, entry: TableEntry) -> bytes | None:
    """The keyspace key of the one item that a statement names; None if it does not, whatever becomes of that."""
    schema = entry.schema
    key: Item | None = None
    try:
        match statement:
            case Insert():
                check_item_key(schema, statement.item)
                return encode_key(entry.table_id, schema, statement.item)
            case Select():
                key = None if statement.index else whole_key(statement.where, schema)
            case Update() | Delete() | Exists():
                key, _ = split_key(statement.where, schema, is_check=isinstance(statement, Exists))
        if key is None:
            return None
        check_key(schema, key)
    except ValidationError:
        return None
    return encode_key(entry.table_id, schema, key)


# --- writes ------------------------------------------------------------------------------------------------


def check_write(statement: Statement) -> None:
    """Run the checks of a write that the service makes before it looks up the table.

    Raises:
        ValidationError: The item is too large.
    """
    if isinstance(statement, Insert) and statement.size > ITEM_SIZE_BYTES_MAX:
        raise ValidationError("Item size has exceeded the maximum allowed size")


def write(
    call: StatementCall, statement: Insert | Update | Delete, *, return_on_failure: bool
) -> None:
    """Execute a write.

    Args:
        call: Ends with the outcome.
        statement: The statement.
        return_on_failure: Whether the error of a failed condition shall have the item.
    """

    def make_action(entry: TableEntry) -> Action:
        try:
            return write_action(entry, statement, return_on_failure=return_on_failure)
        except ValidationError:
            bind_write(entry.schema, statement)
            raise

    def written(
        entry: TableEntry,
        result: ActionResult,
        units: float,
        indexes: IndexUnits,
    ) -> None:
        items = () if result.attributes is None else (result.attributes,)
        call.end(Outcome(entry.name, units, items, indexes=indexes))

    send_action(call, statement.table, make_action, written)


def bind_write(schema: KeySchema, statement: Insert | Update | Delete) -> None:
    """Check that a write outside of transactions names one item. The rest is checked by `write_action`.

    Raises:
        ValidationError: An attribute of the key is not there, or of another type.
    """
    types = list(zip(schema.names, (schema.partition_type, schema.sort_type), strict=False))
    if isinstance(statement, Insert):
        key = statement.item
    else:
        key, _ = split_key(statement.where, schema)
        types.reverse()  # in a WHERE clause the service checks the sort key first
    for name, kind in types:
        if name not in key:
            raise ValidationError(f"Key attribute should be present in the item: Key {name}")
        if kind not in key[name]:
            raise ValidationError(OTHER_KEY_TYPE + name)


def write_action(
    entry: TableEntry, statement: Insert | Update | Delete | Exists, *, return_on_failure: bool
) -> Action:
    """What the partition of a statement's item is asked to do.

    Raises:
        ValidationError: The statement does not fit the table.
    """
    match statement:
        case Insert():
            return _insertion(entry, statement)
        case Update():
            return _change(entry, statement, return_on_failure)
        case Delete():
            return _removal(entry, statement, return_on_failure)
        case Exists():
            return _check(entry, statement)


def _insertion(entry: TableEntry, statement: Insert) -> Action:
    schema, item = entry.schema, statement.item
    check_item_key(schema, item)
    entry.check_indexed(item)
    writer = ExpressionWriter()
    condition = writer.condition(_lacks_item(schema))
    return Action(
        PUT,
        encode_key(entry.table_id, schema, item),
        encode_item(item),
        statement.size,
        condition,
        None,
        writer.names,
    )


def _change(entry: TableEntry, statement: Update, return_on_failure: bool) -> Action:
    schema = entry.schema
    key, rest = split_key(statement.where, schema)
    check_key(schema, key)
    exists = Function("attribute_exists", (Path((schema.partition_name,)),))
    writer = ExpressionWriter()
    update = writer.update(statement.actions)
    condition = writer.condition(exists if rest is None else And((exists, rest)))
    values = encode_item(writer.values) if writer.values else None
    _check_keys(entry, writer, condition, update)
    return Action(
        UPDATE,
        encode_key(entry.table_id, schema, key),
        encode_item(key),
        0,
        condition,
        update,
        writer.names,
        values,
        _RETURNS[statement.returning],
        return_on_failure,
    )


def _removal(entry: TableEntry, statement: Delete, return_on_failure: bool) -> Action:
    schema = entry.schema
    key, rest = split_key(statement.where, schema)
    check_key(schema, key)
    writer = ExpressionWriter()
    # Deleting what is not there succeeds, whatever else the condition says.
    condition = None if rest is None else writer.condition(Or((_lacks_item(schema), rest)))
    values = encode_item(writer.values) if writer.values else None
    _check_keys(entry, writer, condition, None)
    return Action(
        DELETE,
        encode_key(entry.table_id, schema, key),
        encode_item(key),
        0,
        condition,
        None,
        writer.names or None,
        values,
        _RETURNS[statement.returning],
        return_on_failure,
    )


def _check(entry: TableEntry, statement: Exists) -> Action:
    """EXISTS is a ConditionCheck of the terms beside the key, as in DynamoDB Local.

    It can hold without an item, and returns none when it fails.
    """
    schema = entry.schema
    key, rest = split_key(statement.where, schema, is_check=True)
    check_key(schema, key)
    writer = ExpressionWriter()
    condition = None if rest is None else writer.condition(rest)
    values = encode_item(writer.values) if writer.values else None
    _check_keys(entry, writer, condition, None)
    return Action(
        CHECK,
        encode_key(entry.table_id, schema, key),
        encode_item(key),
        0,
        condition,
        None,
        writer.names or None,
        values,
    )


def _check_keys(
    entry: TableEntry,
    writer: ExpressionWriter,
    condition: str | None,
    update: str | None,
) -> None:
    """Check what the expressions do to key attributes of the table and its indexes. The sort key is named first."""
    if update is not None:
        parsed = read_update(update, writer.names)
        for name in reversed(entry.schema.names):
            parsed.check_key((name,))
        check_assigned(parsed, writer.values, entry, _SUM_TYPE)
        entry.check_scalar_keys(
            [str(path.elements[0]) for path in parsed.touched if path.elements[1:]]
        )
        entry.check_scalar_keys(parsed.nested_attributes + parsed.nested_operands)
    if condition is not None:
        entry.check_scalar_keys(read_condition(condition, writer.names).nested_attributes)


def _lacks_item(schema: KeySchema) -> Function:
    return Function("attribute_not_exists", (Path((schema.partition_name,)),))

"""Statements as the service understands them, checked as far as that goes without the table.

`prepare_statement` takes a statement's text and parameters to one of `Select`, `Insert`, `Update`, `Delete`.
The order of complaints is the service's: syntax, the parameters' values, then what the statement says, and only
after that whether the table exists.
"""

from collections.abc import Callable, Sequence
from typing import Final, TypeAlias

import msgspec

from datamodel.errors import ValidationError
from datamodel.expressions import Projection, read_condition, read_update
from datamodel.expressions.checker import check_function, check_tree
from datamodel.expressions.parser import FUNCTIONS, UPDATE_FUNCTIONS
from datamodel.expressions.path_clashes import find_clash
from datamodel.expressions.syntax_tree import (
    Action,
    Arithmetic,
    ConditionTree,
    Function,
    Literal,
    Path,
)
from datamodel.items.attribute_values import AttributeValue
from datamodel.items.items import ReadOnlyItem, item_of_map, normalise_item
from datamodel.limits import EXPRESSION_OPERATORS_MAX, TABLE_NAME_LENGTH_MAX, TABLE_NAME_LENGTH_MIN
from datamodel.partiql.conditions import NO_BOOLEAN, condition_of
from datamodel.partiql.operands import (
    TOO_MANY_OPERATORS,
    OperandReader,
    path_of,
    unrecognised,
    unsupported,
)
from datamodel.partiql.parser import parse_statement
from datamodel.partiql.rendering import ExpressionWriter
from datamodel.partiql.syntax import (
    BagLiteral,
    DeleteStatement,
    Expression,
    FunctionCall,
    InsertStatement,
    Name,
    Operation,
    Parameter,
    PathExpression,
    SelectStatement,
    StructLiteral,
    UpdateStatement,
)
from datamodel.partiql.truths import is_plain, plain
from datamodel.partiql.values import Parameters, fields_of, value_of

AGGREGATES: Final = frozenset(("count", "sum", "avg", "min", "max"))
_ARITHMETIC: Final = {"+": "+", "-": "-", "pos": "+", "neg": "-"}
"""The service takes a sign for arithmetic that lacks an operand."""
_ALIASING: Final = "Aliasing is not supported"
_TYPE_NAMES: Final = "{B,NULL,SS,BOOL,L,BS,N,NS,S,M}"
_TYPE_NAMES_HERE: Final = "{N,BS,L,B,NULL,M,S,SS,NS,BOOL}"
_ON_INDEX: Final = "This operation is not supported on an index"
_ONE_NAME: Final = (
    "FROM clause may only contain a single table name in data manipulation statements"
)
_NAME_CHARACTERS: Final = frozenset(
    "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_."
)


class Column(msgspec.Struct, frozen=True):
    """A column of a SELECT: each item's value at `path`, returned under `name`."""

    name: str
    path: Path


class Select(msgspec.Struct, frozen=True):
    """A read.

    Attributes:
        table: Name or ARN.
        index: Name of the index to read; None for the table itself.
        columns: What to return; None for whole items.
        where: The condition; None for every item.
        order_by: (attribute, whether descending) for each term of ORDER BY.
        nested_attributes: Attributes into which paths of the condition lead.
    """

    table: str
    index: str | None
    columns: tuple[Column, ...] | None
    where: ConditionTree | None
    order_by: tuple[tuple[str, bool], ...]
    nested_attributes: tuple[str, ...]


class Insert(msgspec.Struct, frozen=True):
    """An INSERT of one item. `size` is in bytes, as the service counts them."""

    table: str
    item: ReadOnlyItem
    size: int


class Update(msgspec.Struct, frozen=True):
    """An UPDATE of one existing item. `returning` is empty or a text such as `all old`."""

    table: str
    actions: tuple[Action, ...]
    where: ConditionTree | None
    returning: str
    nested_attributes: tuple[str, ...]


class Delete(msgspec.Struct, frozen=True):
    """A DELETE of one item."""

    table: str
    where: ConditionTree | None
    returning: str
    nested_attributes: tuple[str, ...]


class Exists(msgspec.Struct, frozen=True):
    """A condition on one item, for a transaction that writes: `EXISTS(SELECT …)`."""

    table: str
    index: str | None
    where: ConditionTree | None
    nested_attributes: tuple[str, ...]
    has_projection: bool = False


Statement: TypeAlias = Select | Insert | Update | Delete


def prepare_statement(text: str, parameters: Callable[[], Sequence[AttributeValue]]) -> Statement:
    """What a statement asks for.

    Args:
        text: The statement.
        parameters: Gives the request's parameters as normal values; called once the text is known to be well
            formed.

    Raises:
        SerializationError, ValidationError: With the service's text.
    """
    tree, values = _read(text, parameters)
    if isinstance(tree, FunctionCall) or (isinstance(tree, Operation) and tree.operator != "is"):
        raise ValidationError("EXISTS can only be used in ExecuteTransaction write requests.")
    return _statement(tree, values)


def prepare_transacted(
    text: str, parameters: Callable[[], Sequence[AttributeValue]]
) -> Statement | Exists:
    """Prepare a statement of a transaction, like `prepare_statement`.

    The caller checks what a DELETE returns (`check_returning`), because transactions check the table first.
    """
    tree, values = _read(text, parameters)
    match tree:
        case FunctionCall(name="exists", arguments=(SelectStatement() as select,)):
            # What it would return does not matter.
            read = _select(msgspec.structs.replace(select, items=None), values)
            return Exists(
                read.table, read.index, read.where, read.nested_attributes, select.items is not None
            )
        case _:
            return _statement(tree, values, is_transacted=True)


def check_returning(statement: Delete | DeleteStatement) -> None:
    """Check the RETURNING clause of a DELETE.

    Raises:
        ValidationError: It asks for something other than the old item.
    """
    if statement.returning not in ("", "all old"):
        raise ValidationError(
            f"Invalid returning clause: RETURNING {statement.returning.upper()} *. "
            "Only RETURNING ALL OLD * is allowed in DELETE statements."
        )


def _read(
    text: str, parameters: Callable[[], Sequence[AttributeValue]]
) -> tuple[Expression, Parameters]:
    tree = parse_statement(text)
    if isinstance(tree, UpdateStatement | DeleteStatement) and _index_of(tree) is not None:
        _written_table(
            _sources(tree), has_alias=tree.has_alias
        )  # refuses it, ahead of the parameters
    return tree, parameters()


def index_read_by(text: str) -> tuple[str, str] | None:
    """Table and index of a well-formed SELECT from an index; None if it is none, whatever else is wrong with it."""
    try:
        tree = parse_statement(text)
    except ValidationError:
        return None
    return _index_of(tree) if isinstance(tree, SelectStatement) else None


def _sources(tree: SelectStatement | UpdateStatement | DeleteStatement) -> tuple[Expression, ...]:
    if isinstance(tree, SelectStatement):
        return tree.sources
    return tree.targets if isinstance(tree, UpdateStatement) else (tree.target,)


def _index_of(tree: SelectStatement | UpdateStatement | DeleteStatement) -> tuple[str, str] | None:
    """Table and index, if a statement names an index."""
    match _sources(tree):
        case (PathExpression(root=Name(text=table), steps=(str(index),)),) if table and index:
            return table, index
        case _:
            return None


def _statement(tree: Expression, values: Parameters, *, is_transacted: bool = False) -> Statement:
    match tree:
        case SelectStatement():
            return _select(tree, values)
        case InsertStatement():
            return _insert(tree, values)
        case UpdateStatement() if tree.targets:
            return _update(tree, values)
        case DeleteStatement():
            return _delete(tree, values, is_transacted=is_transacted)
        case _:
            raise unsupported(tree)


def checked_condition(
    expression: Expression | None, parameters: Parameters
) -> tuple[ConditionTree | None, tuple[str, ...]]:
    """The condition that a WHERE clause is, as an expression can say it, and the attributes into which paths lead.

    Raises:
        ValidationError: An operand has the wrong type, there are too many operators, and so on.
    """
    if expression is None:
        return None, ()
    tree = condition_of(expression, parameters)
    try:
        nested = check_tree(tree)
        if isinstance(tree, Function) and tree.name == "size":
            raise ValidationError(NO_BOOLEAN)
        if not is_plain(tree):
            tree, writer = plain(tree), ExpressionWriter()
            read_condition(
                writer.condition(tree), writer.names
            )  # counts the operators, written out
    except ValidationError as error:
        raise _without_member(error) from error
    return tree, nested


def _without_member(error: ValidationError) -> ValidationError:
    """Return the error without the name of a request member, as statements report it."""
    message = error.message
    for member in ("ConditionExpression", "UpdateExpression"):
        message = message.removeprefix(f"Invalid {member}: ")
    return ValidationError(message.replace(_TYPE_NAMES, _TYPE_NAMES_HERE))


# --- tables ------------------------------------------------------------------------------------------------


def _table_of(source: Expression, *, has_alias: bool) -> tuple[str, str | None]:
    """Table and index that a path names."""
    if isinstance(source, Name):
        components: list[str] = [source.text]
    elif isinstance(source, PathExpression) and isinstance(source.root, Name):
        components = [source.root.text]
        for step in source.steps:
            if not isinstance(step, str):
                raise ValidationError(f"Unexpected path component at {source.at}")
            components.append(step)
    else:
        raise ValidationError(f"Unexpected path component at {source.at}")
    table, *indexes = components
    if table and not table.startswith("arn:"):
        _check_name(table)
    if has_alias:
        raise ValidationError(_ALIASING)
    if not all(components):
        raise ValidationError("Path component cannot be an empty string")
    if len(indexes) > 1:
        raise ValidationError("A path may contain at most 2 components in the FROM clause")
    return table, _check_name(indexes[0]) if indexes else None


def _check_name(name: str) -> str:
    """Return the name of a table or index. The service uses one text for the faults of both."""
    if TABLE_NAME_LENGTH_MIN <= len(name) <= TABLE_NAME_LENGTH_MAX and _NAME_CHARACTERS.issuperset(
        name
    ):
        return name
    raise ValidationError(
        "Table name should be within the length [3, 255] and only contain "
        "'a-z', 'A-Z', '0-9', '-', '_', '.'."
    )


def _written_table(
    targets: Sequence[Expression], *, has_alias: bool = False, is_insert: bool = False
) -> str:
    if len(targets) != 1:
        raise ValidationError("Only one table can be written by a statement")
    if is_insert and isinstance(targets[0], PathExpression):
        raise ValidationError(f"{_ONE_NAME} at {targets[0].at}")
    table, index = _table_of(targets[0], has_alias=has_alias)
    if index is not None:
        raise ValidationError(_ON_INDEX)
    return table


# --- SELECT ------------------------------------------------------------------------------------------------


def _select(tree: SelectStatement, parameters: Parameters) -> Select:
    if len(tree.sources) > 1:
        raise ValidationError("Only select from a single table or index is supported.")
    table, index = _table_of(tree.sources[0], has_alias=tree.has_alias)
    if tree.unsupported is not None:
        clause = tree.unsupported
        raise ValidationError(f"Unsupported clause: {clause.name} at {clause.at}")
    columns = None
    if tree.items is not None:
        columns = tuple([_column(item) for item in tree.items])
        _check_distinct(columns)
    where, nested = checked_condition(tree.where, parameters)
    if tree.order_by and where is None:
        raise ValidationError("Must have WHERE clause in the statement when using ORDER BY clause.")
    order_by = []
    for term in tree.order_by:
        if not isinstance(term.expression, Name):
            raise ValidationError(
                "Argument to ORDER BY must be of type VariableReference. "
                f"Type: PATH at {term.expression.at}"
            )
        order_by.append((term.expression.text, term.descending))
    return Select(table, index, columns, where, tuple(order_by), nested)


def projection_of(columns: Sequence[Column]) -> Projection:
    """What a SELECT keeps of an item where the item keeps its shape, as in transactions.

    Raises:
        ValidationError: One column is, or leads through, another.
    """
    paths = [column.path for column in columns]
    _check_paths(paths)
    return Projection(paths)


def _check_paths(paths: Sequence[Path]) -> None:
    clash = find_clash(paths)
    if clash is not None:
        # The order is the reverse of that in expressions' errors.
        raise ValidationError(
            f"Two document paths {clash.what} with each other; must remove or rewrite one of these "
            f"paths; path one: {clash.two}, path two: {clash.one}"
        )


def _check_distinct(columns: Sequence[Column]) -> None:
    names: set[str] = set()
    for column in columns:
        if column.name in names:
            raise ValidationError(f"Duplicate identifiers in select clause: {column.name}")
        names.add(column.name)


def _column(item: Expression) -> Column:
    path = path_of(item)
    name = ""
    for element in path.elements:
        name = f"{name}[{element}]" if isinstance(element, int) else element
    return Column(name, path)


# --- writes ------------------------------------------------------------------------------------------------


def _insert(tree: InsertStatement, parameters: Parameters) -> Insert:
    if tree.returning:
        raise ValidationError(
            f"Invalid returning clause: RETURNING {tree.returning.upper()} *. "
            "RETURNING is not allowed in INSERT statements."
        )
    table = _written_table((tree.target,), is_insert=True)
    value = tree.value
    if tree.is_bag:
        raise ValidationError(
            "Unsupported operation: Inserting multiple items in a single statement is not supported, "
            'use "INSERT INTO tableName VALUE item" instead'
        )
    if not isinstance(value, StructLiteral | Parameter):
        raise unsupported(value)
    if isinstance(value, StructLiteral):
        return Insert(table, *normalise_item(fields_of(value, parameters)))
    given = value_of(value, parameters)
    if "M" not in given:
        raise unsupported(value)
    return Insert(table, *item_of_map(given["M"]))


def _update(tree: UpdateStatement, parameters: Parameters) -> Update:
    table = _written_table(tree.targets, has_alias=tree.has_alias)
    where, nested = checked_condition(tree.where, parameters)
    reader = _AssignedReader(parameters)
    actions = tuple(
        [
            Action("REMOVE", path_of(assignment.target))
            if assignment.value is None
            else _assignment(path_of(assignment.target), assignment.value, reader)
            for assignment in tree.assignments
        ]
    )
    if len(actions) > 1:
        _check_paths([action.path for action in actions])
    writer = ExpressionWriter()
    try:
        try:
            update = read_update(writer.update(actions), writer.names)
            update.check_values(writer.values)
        except ValidationError:
            reader.check_operators()  # an expression names its last fault, a statement its first
            raise
    except ValidationError as error:
        raise _without_member(error) from error
    return Update(
        table,
        actions,
        where,
        tree.returning,
        (*update.nested_attributes, *update.nested_operands, *nested),
    )


class _AssignedReader(OperandReader):
    """Reads the right sides of SET."""

    def operator(self, expression: Expression) -> tuple[str, tuple[Expression, ...]]:
        if isinstance(expression, Operation):
            if expression.operator in _ARITHMETIC:
                return _ARITHMETIC[expression.operator], expression.operands
            if expression.operator == "is":
                raise ValidationError("IS operator is not supported in update expressions")
        raise unsupported(expression)

    def check_name(self, call: FunctionCall) -> None:
        if call.name in UPDATE_FUNCTIONS:
            return
        if call.name in FUNCTIONS:
            raise ValidationError(
                f"The function is not allowed in an update expression; function: {call.name}"
            )
        if call.name in AGGREGATES:
            raise ValidationError(f"Unsupported token in expression: {call.name} at {call.at}")
        raise unrecognised(call)

    def check_operators(self) -> None:
        """Refuse the first operator that has wrong operands, or is one too many."""
        for number, function in enumerate(self.functions, 1):
            if function is not None:
                check_function(function)
            if function is None or number > EXPRESSION_OPERATORS_MAX:
                raise ValidationError(TOO_MANY_OPERATORS)


def _assignment(path: Path, value: Expression, reader: _AssignedReader) -> Action:
    if isinstance(value, FunctionCall) and value.name in ("set_add", "set_delete"):
        return _set_change(path, value, reader.parameters)
    operand = reader.operand(value, 0)
    if isinstance(operand, Function) and operand.name in ("+", "-") and len(operand.arguments) == 2:
        return Action(
            "SET", path, Arithmetic("+" if operand.name == "+" else "-", *operand.arguments)
        )
    return Action("SET", path, operand)


def _set_change(path: Path, call: FunctionCall, parameters: Parameters) -> Action:
    """`a = set_add(a, …)`: the ADD and DELETE of expressions."""
    name = call.name.upper()
    if len(call.arguments) != 2:
        raise ValidationError(f"{name} must have exactly two arguments at {call.at}")
    first, second = call.arguments
    if not isinstance(first, Name | PathExpression) or path_of(first) != path:
        raise ValidationError(
            f"The first argument to {name} must equal the assignment value at {call.at}"
        )
    value = None
    if isinstance(second, BagLiteral | Parameter):
        value = value_of(second, parameters)
    if value is None or not {"SS", "NS", "BS"} & value.keys():
        raise ValidationError(
            f"The second argument to {name} must be a value with type SET at {first.at}"
        )
    return Action("ADD" if name == "SET_ADD" else "DELETE", path, Literal(value))


def _delete(tree: DeleteStatement, parameters: Parameters, *, is_transacted: bool) -> Delete:
    table = _written_table((tree.target,), has_alias=tree.has_alias)
    if not is_transacted:
        check_returning(tree)
    where, nested = checked_condition(tree.where, parameters)
    return Delete(table, where, tree.returning, nested)

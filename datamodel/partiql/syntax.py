"""What a statement says, as immutable trees, before it is known to make sense.

Chains of AND and of OR are one node with many operands. Other trees can be thousands of levels deep, so whoever
walks one recursively must stop at a limit of its own.
"""

from typing import Final, Literal, TypeAlias

import msgspec

from datamodel.partiql.tokens import Position


class Name(msgspec.Struct, frozen=True):
    """An identifier: an attribute or a table."""

    text: str
    at: Position


class Scalar(msgspec.Struct, frozen=True):
    """A literal: S with the string, N with the number as written, BOOL `true` or `false`, NULL, MISSING."""

    kind: Literal["S", "N", "BOOL", "NULL", "MISSING"]
    text: str
    at: Position


class Parameter(msgspec.Struct, frozen=True):
    """A question mark; `index` counts from 0 in the order of the text."""

    index: int
    at: Position


class Wildcard(msgspec.Struct, frozen=True):
    """`*` in a path, after a dot or in brackets."""

    at: Position


Step: TypeAlias = "str | Expression | Wildcard"


class PathExpression(msgspec.Struct, frozen=True):
    """`root.step["step"][0]`: a str is a step after a dot, an expression one in brackets."""

    root: "Expression"
    steps: tuple[Step, ...]
    at: Position


class FunctionCall(msgspec.Struct, frozen=True):
    """A function call; the name in lower case."""

    name: str
    arguments: tuple["Expression", ...]
    at: Position


class ListLiteral(msgspec.Struct, frozen=True):
    """`[a, b]`, or several expressions in parentheses."""

    elements: tuple["Expression", ...]
    at: Position


class BagLiteral(msgspec.Struct, frozen=True):
    """`<<a, b>>`: a set."""

    elements: tuple["Expression", ...]
    at: Position


class DateLiteral(msgspec.Struct, frozen=True):
    """`DATE '…'`: well formed, but no attribute has such a value."""

    at: Position


class StructLiteral(msgspec.Struct, frozen=True):
    """`{'key': value}`: a map."""

    fields: tuple[tuple["Expression", "Expression"], ...]
    at: Position


class Operation(msgspec.Struct, frozen=True):
    """An operator and its operands, such as `and` with at least two.

    `is` has a type's name as `type_name` and one operand; negated operators are `not` around the plain one.
    """

    operator: str
    operands: tuple["Expression", ...]
    at: Position
    type_name: str = ""


class OrderTerm(msgspec.Struct, frozen=True):
    """A term of ORDER BY."""

    expression: "Expression"
    descending: bool


class UnsupportedClause(msgspec.Struct, frozen=True):
    """A clause of PartiQL that the service does not support, such as LIMIT."""

    name: str
    at: Position


class SelectStatement(msgspec.Struct, frozen=True):
    """SELECT; `items` is None for `*`."""

    items: tuple["Expression", ...] | None
    sources: tuple["Expression", ...]
    where: "Expression | None"
    order_by: tuple[OrderTerm, ...]
    has_alias: bool
    unsupported: UnsupportedClause | None
    at: Position


class Assignment(msgspec.Struct, frozen=True):
    """SET target = value, or REMOVE target when there is no value."""

    target: "Expression"
    value: "Expression | None"


class InsertStatement(msgspec.Struct, frozen=True):
    """INSERT INTO target VALUE value."""

    target: "Expression"
    value: "Expression"
    is_bag: bool
    returning: str
    at: Position


class UpdateStatement(msgspec.Struct, frozen=True):
    """UPDATE, in either order of its clauses; `returning` is empty or such as `all old`."""

    targets: tuple["Expression", ...]
    assignments: tuple[Assignment, ...]
    where: "Expression | None"
    returning: str
    has_alias: bool
    at: Position


class DeleteStatement(msgspec.Struct, frozen=True):
    """A DELETE statement."""

    target: "Expression"
    where: "Expression | None"
    returning: str
    has_alias: bool
    at: Position


StatementSyntax: TypeAlias = SelectStatement | InsertStatement | UpdateStatement | DeleteStatement
Expression: TypeAlias = (
    Name
    | Scalar
    | Parameter
    | PathExpression
    | FunctionCall
    | ListLiteral
    | BagLiteral
    | DateLiteral
    | StructLiteral
    | Operation
    | StatementSyntax
)

# What errors call an expression that is out of place.
_OPERATION_NAMES: Final = {
    "and": "And",
    "or": "Or",
    "not": "Not",
    "pos": "Pos",
    "neg": "Neg",
    "+": "Plus",
    "-": "Minus",
    "*": "Times",
    "/": "Divide",
    "%": "Modulo",
    "||": "Concat",
    "=": "Eq",
    "<>": "Ne",
    "<": "Lt",
    "<=": "Lte",
    ">": "Gt",
    ">=": "Gte",
    "is": "IsType",
    "in": "InCollection",
    "between": "Between",
    "like": "Like",
    "union": "Union",
    "except": "Except",
    "intersect": "Intersect",
}


def kind_of(expression: Expression) -> str:
    """What the service's errors call an expression."""
    match expression:
        case Operation():
            return _OPERATION_NAMES[expression.operator]
        case Name():
            return "Id"
        case Scalar():
            return "Missing" if expression.kind == "MISSING" else "Lit"
        case PathExpression():
            return "Path"
        case SelectStatement():
            return "Select"
        case InsertStatement() | UpdateStatement() | DeleteStatement():
            return "Dml"
        case _:
            return type(expression).__name__.removesuffix("Literal")

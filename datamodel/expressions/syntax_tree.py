"""What an expression says, as immutable trees. They can be built without text, as legacy parameters need.

A tree holds resolved attribute names: `#name` has been looked up. Values stay placeholders (`Value`), so that
one tree serves all requests with the same text; a `Literal` holds a value itself, for trees made from legacy
parameters, whose values come with the request.

A tree made from text is bounded: at most `EXPRESSION_OPERATORS_MAX` operators and functions, so walking one
recursively, a frame or two per level, is safe. Whoever builds one without text keeps it shallow: And and Or
take any number of terms for that.
"""

from collections.abc import Iterator
from typing import Literal as OneOf
from typing import TypeAlias

import msgspec

from datamodel.items.attribute_values import AttributeValue

ComparisonOperator: TypeAlias = OneOf["=", "<>", "<", "<=", ">", ">="]
ArithmeticOperator: TypeAlias = OneOf["+", "-"]
Section: TypeAlias = OneOf["SET", "REMOVE", "ADD", "DELETE"]


class Alias(str):
    """An element of a path that is written `#name` and not yet looked up. Only in trees being checked."""

    __slots__ = ()


class Path(msgspec.Struct, frozen=True):
    """A document path.

    Attributes:
        elements: Attribute name first, then map keys (str) and list indexes (int).
    """

    elements: tuple[str | int, ...]

    def __str__(self) -> str:
        """Format the path as the service does in errors: `[a, b, [0]]`."""
        shown = (f"[{part}]" if isinstance(part, int) else part for part in self.elements)
        return f"[{', '.join(shown)}]"


class Value(msgspec.Struct, frozen=True):
    """A placeholder of `ExpressionAttributeValues`, `:` included."""

    name: str


class Literal(msgspec.Struct, frozen=True):
    """A normal attribute value that is part of the tree."""

    value: AttributeValue


class Function(msgspec.Struct, frozen=True):
    """A function call: a condition, or an operand (size, if_not_exists, list_append).

    Arithmetic that is itself an operand, which only PartiQL has, is a call of `+` or `-`.
    """

    name: str
    arguments: tuple["Operand", ...]


Operand: TypeAlias = Path | Value | Literal | Function


# --- conditions --------------------------------------------------------------------------------------------


class Comparison(msgspec.Struct, frozen=True):
    """`left operator right`."""

    operator: ComparisonOperator
    left: Operand
    right: Operand


class Between(msgspec.Struct, frozen=True):
    """`operand BETWEEN low AND high`, both bounds included."""

    operand: Operand
    low: Operand
    high: Operand


class In(msgspec.Struct, frozen=True):
    """`operand IN (candidate, …)`."""

    operand: Operand
    candidates: tuple[Operand, ...]


class And(msgspec.Struct, frozen=True):
    """A conjunction: all terms hold."""

    terms: tuple["ConditionTree", ...]


class Or(msgspec.Struct, frozen=True):
    """A disjunction: at least one term holds."""

    terms: tuple["ConditionTree", ...]


class Not(msgspec.Struct, frozen=True):
    """A negation: the term does not hold."""

    term: "ConditionTree"


ConditionTree: TypeAlias = Comparison | Between | In | Function | And | Or | Not


# --- updates -----------------------------------------------------------------------------------------------


class Arithmetic(msgspec.Struct, frozen=True):
    """`left + right` or `left - right`, on numbers."""

    operator: ArithmeticOperator
    left: Operand
    right: Operand


class Action(msgspec.Struct, frozen=True):
    """One action of an update.

    Attributes:
        section: SET, REMOVE, ADD or DELETE.
        path: What it changes.
        value: The right side of SET, the operand of ADD and DELETE; None for REMOVE.
    """

    section: Section
    path: Path
    value: Operand | Arithmetic | None = None


def operands_in(value: Operand | Arithmetic | None) -> Iterator[Operand]:
    """The paths and values in the right side of an action, in the order of the text."""
    if isinstance(value, Arithmetic):
        yield from operands_in(value.left)
        yield from operands_in(value.right)
    elif isinstance(value, Function):
        for argument in value.arguments:
            yield from operands_in(argument)
    elif value is not None:
        yield value

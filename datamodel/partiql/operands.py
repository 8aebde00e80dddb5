"""Reads paths and operands, for every clause of a statement, into the trees of `datamodel.expressions`."""

from abc import ABC, abstractmethod
from typing import Final

from datamodel.errors import ValidationError
from datamodel.expressions.parser import LIST_INDEX_MAX
from datamodel.expressions.syntax_tree import Function, Literal, Operand, Path
from datamodel.limits import EXPRESSION_OPERATORS_MAX
from datamodel.partiql.syntax import (
    Expression,
    FunctionCall,
    Name,
    PathExpression,
    Scalar,
    Step,
    kind_of,
)
from datamodel.partiql.values import Parameters, is_value, value_of

TOO_MANY_OPERATORS: Final = (
    f"The expression contains too many operators; operator count: {EXPRESSION_OPERATORS_MAX + 1}"
)
"""The service stops counting a statement's operators at the first one too many."""


def unsupported(expression: Expression) -> ValidationError:
    """Return the error for a well-formed expression that the service does not support."""
    return ValidationError(f"Unsupported operation: {kind_of(expression)}")


def unrecognised(call: FunctionCall) -> ValidationError:
    """Return the error for a function that is unknown, or not allowed in this place."""
    return ValidationError(f"Unrecognized function: {call.name} at {call.at}")


def path_of(expression: Expression) -> Path:
    """Convert an expression to a document path.

    Raises:
        ValidationError: It is not a path.
    """
    if isinstance(expression, Name):
        return Path((_named(expression.text),))
    if not isinstance(expression, PathExpression) or not isinstance(expression.root, Name):
        raise ValidationError(f"Unexpected path component at {expression.at}")
    return Path(tuple([_element(step) for step in (expression.root, *expression.steps)]))


def _element(step: Step) -> str | int:
    match step:
        case str(name) | Name(text=name) | Scalar(kind="S", text=name):
            return _named(name)
        case Scalar(kind="N") if step.text.removeprefix("-").isdecimal():
            # Eleven digits are more than any index has; the text of more must not even become a number.
            index = int(step.text.lstrip("-0")[:11] or 0)
            if step.text.startswith("-") or index > LIST_INDEX_MAX:
                raise ValidationError(
                    f"List index is not within the allowable range; index: [{step.text}] at {step.at}"
                )
            return index
        case _:
            raise ValidationError(f"Unexpected path component at {step.at}")


def _named(text: str) -> str:
    if not text:
        raise ValidationError("Path component cannot be an empty string")
    return text


class OperandReader(ABC):
    """Reads the operands of one clause. Clauses differ only in the operators and functions that they take.

    Faults are met in the service's order: an operator before its operands, a function after its arguments.

    Attributes:
        parameters: The request's parameters.
        operators: How many operators and functions have been read.
        functions: Those that are operands, each after its arguments; None for one that was not read whole.
    """

    def __init__(self, parameters: Parameters) -> None:
        """Begin a clause."""
        self.parameters = parameters
        self.operators = 0
        self.functions: list[Function | None] = []

    def operand(self, expression: Expression, depth: int) -> Operand:
        """Read an operand that is inside `depth` operators, using one stack frame per level."""
        if is_value(expression):
            return Literal(value_of(expression, self.parameters))
        if isinstance(expression, (Name, PathExpression)):
            return path_of(expression)
        if isinstance(expression, FunctionCall):
            name, inner = expression.name, expression.arguments
        else:
            name, inner = self.operator(expression)
        arguments = []
        # What lies deeper is not read: the operators around it are too many, so the clause is refused.
        if depth <= EXPRESSION_OPERATORS_MAX:
            for argument in inner:
                arguments.append(self.operand(argument, depth + 1))  # noqa: PERF401  one stack frame less per level
        if isinstance(expression, FunctionCall):
            self.check_name(expression)
        function = Function(name, tuple(arguments))
        self.operators += 1
        self.functions.append(function if depth <= EXPRESSION_OPERATORS_MAX else None)
        return function

    @abstractmethod
    def operator(self, expression: Expression) -> tuple[str, tuple[Expression, ...]]:
        """Return the name and operands of what is no value, path or call, or refuse it."""

    @abstractmethod
    def check_name(self, call: FunctionCall) -> None:
        """Refuse a function that the clause does not take."""

"""Translates WHERE clauses to the trees of `datamodel.expressions`.

IS MISSING becomes attribute_not_exists, and IS with a type's name becomes attribute_type. Unlike in expressions,
function names may have any letter case, and a condition may be an operand (`truths`).
"""

from typing import Final, NoReturn, cast

from datamodel.errors import ValidationError
from datamodel.expressions.parser import CONDITION_FUNCTIONS
from datamodel.expressions.syntax_tree import (
    And,
    Between,
    Comparison,
    ComparisonOperator,
    ConditionTree,
    Function,
    In,
    Literal,
    Not,
    Operand,
    Or,
    Path,
)
from datamodel.items.attribute_values import AttributeValue
from datamodel.limits import EXPRESSION_OPERATORS_MAX
from datamodel.partiql.operands import (
    TOO_MANY_OPERATORS,
    OperandReader,
    path_of,
    unrecognised,
    unsupported,
)
from datamodel.partiql.syntax import (
    BagLiteral,
    Expression,
    FunctionCall,
    ListLiteral,
    Name,
    Operation,
    Parameter,
    PathExpression,
    Scalar,
)
from datamodel.partiql.truths import ALWAYS
from datamodel.partiql.values import Parameters, is_value, value_of

NO_BOOLEAN: Final = "WHERE clause must contain an expression that resolves to a boolean"
_NO_TERM: Final = "The arguments to AND/OR must be Expressions"
_NO_NEGATED: Final = "The argument to NOT must be a Type or Expression"
_FUNCTIONS: Final = CONDITION_FUNCTIONS | {"size"}
_TRUE: Final = Literal({"BOOL": True})
_COMPARISONS: Final = frozenset(("=", "<>", "<", "<=", ">", ">="))
_TESTS: Final = _COMPARISONS | {"and", "or", "not", "is", "in", "between"}
# Types of IS, and the attribute types that they mean.
_TYPES: Final = {
    "missing": "",
    "null": "NULL",
    "bool": "BOOL",
    "boolean": "BOOL",
    "string": "S",
    "numeric": "N",
    "blob": "B",
    "struct": "M",
    "tuple": "M",
    "list": "L",
}
# How errors name the other types of IS, where that is not just the capitalised name.
_OTHER_TYPES: Final = {
    "int": "Integer",
    "int2": "Smallint",
    "integer2": "Smallint",
    "int4": "Integer4",
    "int8": "Integer8",
    "bigint": "Integer8",
    "dec": "Decimal",
    "char": "Character",
    "varchar": "CharacterVarying",
    "character varying": "CharacterVarying",
    "double precision": "DoublePrecision",
}


def _unsupported_here(expression: Expression) -> ValidationError:
    """Return the error for an unsupported expression in a condition, where operators have their own error."""
    match expression:
        case Operation(operator="pos" | "neg" as sign):
            operator = "+" if sign == "pos" else "-"
        case Operation(operator="+" | "-" | "*" | "/" | "%" | "||" | "like" as operator):
            pass
        case Scalar(kind="MISSING"):
            return ValidationError("MISSING must be compared using IS operator")
        case _:
            return unsupported(expression)
    return ValidationError(f"Unsupported operator in Condition Expression. Operator: {operator}")


class _Reader(OperandReader):
    def operator(self, expression: Expression) -> NoReturn:
        raise _unsupported_here(expression)

    def check_name(self, call: FunctionCall) -> None:
        if call.name not in _FUNCTIONS:
            raise unrecognised(call)


def condition_of(expression: Expression, parameters: Parameters) -> ConditionTree:
    """The condition that an expression is, its values put in.

    Operands are not checked for their number and types here; see `statements.checked_condition`.

    Raises:
        ValidationError: The service has no such condition, or it has too many operators.
    """
    reader = _Reader(parameters)
    tree = _condition(expression, reader, 0, NO_BOOLEAN)
    if reader.operators > EXPRESSION_OPERATORS_MAX:
        raise ValidationError(TOO_MANY_OPERATORS)
    return tree


def _condition(expression: Expression, reader: _Reader, depth: int, if_path: str) -> ConditionTree:
    """Read a condition that is inside `depth` operators. `if_path` is the error for a path in its place."""
    if isinstance(expression, FunctionCall):
        return cast("Function", reader.operand(expression, depth))
    if isinstance(expression, (Name, PathExpression)):
        raise ValidationError(if_path)
    if not isinstance(expression, Operation):
        raise _unsupported_here(expression)
    reader.operators += 1
    if depth > EXPRESSION_OPERATORS_MAX:
        return ALWAYS  # stands in until the number of operators is refused
    operands, depth = expression.operands, depth + 1
    match expression.operator:
        case "and" | "or" as operator:
            reader.operators += len(operands) - 2
            terms = []
            for operand in operands:
                terms.append(_condition(operand, reader, depth, _NO_TERM))  # noqa: PERF401  one stack frame less per level
            return And(tuple(terms)) if operator == "and" else Or(tuple(terms))
        case "not":
            return Not(_condition(operands[0], reader, depth, _NO_NEGATED))
        case "is":
            return _type_test(operands[0], expression.type_name)
        case "in":
            return _membership(operands[0], operands[1], reader, depth)
        case "between":
            return Between(*[reader.operand(operand, depth) for operand in operands])
        case "=" | "<>" as operator if _is_test(operands[0]) or _is_test(operands[1]):
            test, other = operands if _is_test(operands[0]) else operands[::-1]
            tree = _condition(test, reader, depth, if_path)
            truth = reader.operand(other, depth)
            if not isinstance(truth, Literal) or "BOOL" not in truth.value:
                raise unsupported(test)
            if truth.value["BOOL"] != (operator == "="):
                return Not(tree)
            if not isinstance(tree, Or):
                return tree
            # The service does not spread such an OR into reads by key, and neither one under NOT.
            reader.operators += 1
            return Not(Not(tree))
        case operator if operator in _COMPARISONS:
            left, right = reader.operand(operands[0], depth), reader.operand(operands[1], depth)
            return Comparison(cast("ComparisonOperator", operator), left, right)
        case _:
            raise _unsupported_here(expression)


def _is_test(expression: Expression) -> bool:
    """Whether an expression is an operator that gives a truth, as the left side of `(n = 1) = true` is."""
    return isinstance(expression, Operation) and expression.operator in _TESTS


def _type_test(operand: Expression, type_name: str) -> ConditionTree:
    is_literal = is_value(operand) and not isinstance(operand, Parameter)
    if not is_literal and not isinstance(operand, Name | PathExpression):
        raise ValidationError(
            "The left hand side argument to IS must be a Variable Reference, Literal, or Path"
        )
    subject = value_of(operand, ()) if is_literal else path_of(operand)
    kind = _TYPES.get(type_name)
    if kind is None:
        name = _OTHER_TYPES.get(type_name, type_name.capitalize())
        raise ValidationError(
            f"Unsupported data type for IS operator: {name}Type. Supported data types are "
            f"[MISSING, NULL, BOOLEAN, BLOB, STRING, NUMERIC, STRUCT, TUPLE, LIST] at {operand.at}"
        )
    if not isinstance(subject, Path):
        return Comparison("=", Literal({"BOOL": kind in subject}), _TRUE)
    if not kind:
        return Function("attribute_not_exists", (subject,))
    return Function("attribute_type", (subject, Literal({"S": kind})))


def _membership(operand: Expression, candidates: Expression, reader: _Reader, depth: int) -> In:
    left = reader.operand(operand, depth)
    found: tuple[Operand, ...] = ()
    if isinstance(candidates, ListLiteral | BagLiteral):
        found = tuple([reader.operand(candidate, depth) for candidate in candidates.elements])
    elif isinstance(candidates, Parameter):
        value: AttributeValue = value_of(candidates, reader.parameters)
        found = tuple([Literal(element) for element in value.get("L", (value,))])
    if not found:
        raise ValidationError(
            "IN operator must have a left hand argument of type Variable Reference and right hand "
            "argument of type Seq with at least one member"
        )
    return In(left, found)

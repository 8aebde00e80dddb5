"""Attribute values of literals and parameters.

Numbers in literals are faulted with the place inside the value (`root`, `root.x`, `root[1]`); in parameters
they are read as Java's BigDecimal reads text, whose exponent has 32 bits and whose range check can wrap around.

Source: texts as recorded on the service in public conformance suites.
"""

from collections.abc import Sequence
from decimal import Decimal
from typing import Final

from datamodel.errors import ValidationError
from datamodel.items.attribute_values import TOO_DEEP, AttributeValue, normalise_value
from datamodel.items.base64_text import check_padding_inside
from datamodel.items.numbers import (
    NOT_A_NUMBER,
    OVERFLOW,
    TOO_MANY_DIGITS,
    UNDERFLOW,
    normalise_number,
)
from datamodel.limits import NESTING_DEPTH_MAX
from datamodel.partiql.syntax import (
    BagLiteral,
    Expression,
    FunctionCall,
    ListLiteral,
    Parameter,
    PathExpression,
    Scalar,
    StructLiteral,
    kind_of,
)

Parameters = Sequence[AttributeValue]

_PARAMETER_COUNT: Final = "Number of parameters in request and statement don't match."
_BAG_TYPES: Final = (
    "Unsupported data type in Bag. DynamoDB only supports either numbers or strings in bags"
)
_ROOT: Final = "root"
_PARAMETER_DEPTH: Final = 0
"""The depth at which parameters count. One that is only compared may nest one level deeper than can be stored."""


def is_value(expression: Expression) -> bool:
    """Whether an expression stands for a value by itself, without an item."""
    if isinstance(expression, Scalar):
        return expression.kind != "MISSING"
    return isinstance(expression, (Parameter, ListLiteral, BagLiteral, StructLiteral))


def value_of(expression: Expression, parameters: Parameters, place: str = _ROOT) -> AttributeValue:
    """The normal value of a literal or parameter.

    Args:
        expression: Any expression.
        parameters: Normal values of the request's parameters.
        place: What an error says of where the value stands.

    Raises:
        ValidationError: It is no value, not one that can be stored, or a parameter that the request lacks.
    """
    value = _value(expression, parameters, place, 0)
    # Depth and duplicates; scalars and parameters are right already.
    if isinstance(expression, (ListLiteral, BagLiteral, StructLiteral)):
        return normalise_value(value)[0]
    return value


def _value(
    expression: Expression, parameters: Parameters, place: str, depth: int
) -> AttributeValue:
    if depth == NESTING_DEPTH_MAX:
        raise ValidationError(f"Nesting Levels have exceeded supported limits under {place}")
    match expression:
        case Scalar():
            return _scalar(expression, place)
        case Parameter() if not depth:
            if expression.index >= len(parameters):
                raise ValidationError(_PARAMETER_COUNT)
            return parameters[expression.index]
        case Parameter():
            raise ValidationError(
                f"Unsupported data type: Parameter under key {place} at {expression.at}"
            )
        case ListLiteral():
            return {
                "L": [
                    _value(element, parameters, f"{place}[{index}]", depth + 1)
                    for index, element in enumerate(expression.elements)
                ]
            }
        case StructLiteral():
            return {"M": _members_of(expression, parameters, place, depth + 1)}
        case BagLiteral():
            return _bag(expression, place)
        case FunctionCall():
            raise ValidationError(
                f"Unsupported data type: {expression.name} under key {place} at {expression.at}"
            )
        case _:
            kind = "Path" if isinstance(expression, PathExpression) else "UNKNOWN"
            raise ValidationError(
                f"Unsupported data type: {kind} under key {place} at {expression.at}"
            )


def fields_of(item: StructLiteral, parameters: Parameters) -> dict[str, AttributeValue]:
    """The attributes of an item's literal."""
    return _members_of(item, parameters, None, 0)


def _members_of(
    struct: StructLiteral, parameters: Parameters, place: str | None, depth: int
) -> dict[str, AttributeValue]:
    members = {}
    for key, value in struct.fields:
        if not isinstance(key, Scalar) or key.kind != "S":
            raise ValidationError(
                f"Tuple keys must be of type String. Actual type: {kind_of(key)} "
                f"under {place or _ROOT} at {key.at}"
            )
        if key.text in members:
            at = key.at if place is None else struct.at
            raise ValidationError(
                f"Duplicate keys in tuple. Key: {key.text} under {place or _ROOT} at {at}"
            )
        inner = _ROOT if place is None else f"{place}.{key.text}"
        members[key.text] = _value(value, parameters, inner, depth)
    return members


def _scalar(scalar: Scalar, place: str) -> AttributeValue:
    match scalar.kind:
        case "S":
            return {"S": scalar.text}
        case "N":
            try:
                number = normalise_number(scalar.text)
            except ValidationError as error:
                message = error.message if error.as_java is None else error.as_java
                raise ValidationError(f"{message} under {place}") from error
            if number == "0" and scalar.text.startswith("-"):
                raise ValidationError(
                    f"Negative zero decimal is not supported under key {place} at {scalar.at}"
                )
            return {"N": number}
        case "BOOL":
            return {"BOOL": scalar.text == "true"}
        case "NULL":
            return {"NULL": True}
        case "MISSING":
            raise ValidationError(
                f"Unsupported data type: MISSING under key {place} at {scalar.at}"
            )


def _bag(bag: BagLiteral, place: str) -> AttributeValue:
    if not bag.elements:
        raise ValidationError("Empty bags are not supported")
    members, written = [], []
    kinds = set()
    for element in bag.elements:
        if not isinstance(element, Scalar) or element.kind not in ("S", "N"):
            is_parameter = isinstance(element, Parameter)
            raise ValidationError(f"{_BAG_TYPES} at {element.at}" if is_parameter else _BAG_TYPES)
        kinds.add(element.kind)
        members.append(_scalar(element, place)[element.kind])
        written.append(element.text)
    if len(kinds) > 1:
        raise ValidationError(_BAG_TYPES)
    if "N" in kinds and len(set(members)) < len(members):
        # Decimal writes a number as Java's BigDecimal does.
        shown = ", ".join(str(Decimal(text)) for text in written)
        raise ValidationError(
            "One or more parameter values were invalid: "
            f"Input collection [{shown}] contains duplicates! under {place}"
        )
    return {f"{kinds.pop()}S": members}


def prepare_parameters(raw: Sequence[object] | None) -> list[AttributeValue]:
    """Return the request's `Parameters` as normal values.

    The first fault in the order of the text is reported, except that sizes of numbers come last: the service
    checks them once it has read all values.

    Raises:
        SerializationError, ValidationError: One is no attribute value, or breaks a rule for values.
    """
    values = []
    for parameter in raw or ():
        try:
            value = normalise_value(parameter, _PARAMETER_DEPTH)[0]
            if value is not parameter:
                check_padding_inside(parameter)
            values.append(value)
        except ValidationError as error:
            if error.message not in (OVERFLOW, UNDERFLOW, TOO_MANY_DIGITS):
                raise
            raise ValidationError(_as_java_says(raw or ()) or error.message) from error
    return values


def _as_java_says(parameters: Sequence[object]) -> str | None:
    """Return the service's error text for parameters that contain a number out of range."""
    out_of_range: str | None = None
    pending = [(parameter, _PARAMETER_DEPTH) for parameter in reversed(parameters)]
    while pending:
        value, depth = pending.pop()
        for kind, content in value.items() if isinstance(value, dict) else ():
            texts: Sequence[object] = ()
            if kind == "N":
                texts = (content,)
            elif kind == "NS" and isinstance(content, list):
                texts = content
            elif kind in ("M", "L") and content and isinstance(content, dict | list):
                if depth >= NESTING_DEPTH_MAX:
                    return TOO_DEEP
                inner = list(content.values()) if isinstance(content, dict) else content
                pending.extend((member, depth + 1) for member in reversed(inner))
            for text in texts:
                fault = _number_fault(str(text))
                if fault is not None and fault.startswith(NOT_A_NUMBER):
                    return fault
                out_of_range = out_of_range or fault
    return out_of_range


def _number_fault(text: str) -> str | None:
    try:
        normalise_number(text)
    except ValidationError as error:
        return error.as_java or error.message
    return None
